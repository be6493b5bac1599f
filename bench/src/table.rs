//! Renders the result tables for `bench/README.md`.

use suites::{Result, repository};

use crate::countersigning::{CountersigningResults, IDLE_SECONDS};
use crate::custody::{CustodyResults, STATE_MEBIBYTES};
use crate::decisions::DecisionResults;
use crate::evidence::EvidenceThroughput;
use crate::lives::StartupTimes;
use crate::load::CaseResults;
use crate::machine::{self, MachineConditions};
use crate::memory::MemoryUsage;
use crate::nodes::{ClusterResults, Outages};
use crate::options::Options;
use crate::pages::PaginationResults;
use crate::proofs::VerificationResults;
use crate::questions::{QuestionResults, RequestTimes};
use crate::recovery::RecoveryResults;
use crate::restart::RestartResults;
use crate::steady::SustainedLoadResults;
use crate::storage::StorageResults;

const BEGIN: &str = "<!-- figures: written by `cargo xtask bench --write` -->";
const END: &str = "<!-- end of figures -->";

// Column headings for each result table.
const RESULTS: [&str; 3] = ["Measurement", "Result", "Goal"];
const REQUESTS: [&str; 8] =
    ["Request", "Connections", "Node", "Baseline", "Throughput ratio (range)", "Latency ratio", "p50 (ms)", "p99 (ms)"];
const RECOVERIES: [&str; 8] = [
    "Ledger",
    "Size (MiB)",
    "Public tables (s)",
    "Private tables (s)",
    "Peak memory (MiB)",
    "`cgs ledger verify` (s)",
    "Ratio of recovery to verification",
    "Goal",
];
const PROOFS: [&str; 6] =
    ["Transactions", "Signatures", "`cgs ledger verify` (s)", "Python `ccf` (s)", "Speed-up", "Goal"];
const EVIDENCE: [&str; 3] = ["Evidence", "Without caches", "With cached chain and endorsement"];

#[derive(Default)]
pub struct BenchmarkResults {
    /// Throughput and latency compared with the baseline server.
    pub load: Vec<CaseResults>,
    pub lives: Option<StartupTimes>,
    pub memory: Option<MemoryUsage>,
    /// Restart time with a long history.
    pub restart: Option<RestartResults>,
    pub recoveries: Vec<RecoveryResults>,
    pub custody: Option<CustodyResults>,
    pub countersigning: Option<CountersigningResults>,
    pub nodes: Option<ClusterResults>,
    /// Time for a three-node cluster to resume after a power cut.
    pub power_cuts: Option<Outages>,
    /// Memory use of a three-node cluster under sustained load.
    pub steady: Option<SustainedLoadResults>,
    /// CPU cost of governance decisions.
    pub decisions: Option<DecisionResults>,
    /// Time to read a page of past events.
    pub pages: Option<PaginationResults>,
    /// Cost of a question and of an audit, with few and with many earlier questions.
    pub questions: Option<QuestionResults>,
    /// Time and memory to read a large file from an owner's storage.
    pub storage: Option<StorageResults>,
    pub proofs: Vec<VerificationResults>,
    pub evidence: Vec<EvidenceThroughput>,
}

/// Formats the machine and run conditions as a Markdown list.
pub fn conditions(options: &Options, before: &MachineConditions, after: &MachineConditions) -> String {
    format!(
        "- **Machine:** {}.\n- **Node:** `cgs-node`, {}.\n- **Rounds:** {}.\n\
         - **Before the run:** {}.\n- **After the run:** {}.\n",
        machine::describe_cpus(),
        std::env::var("CGS_BUILD").unwrap_or_else(|_| "an unknown build".to_owned()),
        options.describe(),
        before.describe(),
        after.describe()
    )
}

impl BenchmarkResults {
    /// Formats the results as Markdown. Each result appears once, next to its goal if it has one.
    pub fn render(&self) -> String {
        let cluster = self
            .nodes
            .iter()
            .flat_map(cluster_rows)
            .chain(self.power_cuts.iter().flat_map(power_cut_rows))
            .chain(self.steady.iter().flat_map(sustained_load_rows));
        let startup = self
            .lives
            .iter()
            .flat_map(startup_rows)
            .chain(self.restart.iter().filter_map(restart_row))
            .chain(self.memory.iter().flat_map(memory_rows));
        [
            table("Requests", &REQUESTS, self.load.iter().map(figure_row)),
            table("Startup and memory", &RESULTS, startup),
            table("Governance", &RESULTS, self.decisions.iter().flat_map(decision_rows)),
            table("History queries", &RESULTS, self.pages.iter().flat_map(pagination_rows)),
            table("Queries", &RESULTS, self.questions.iter().flat_map(question_rows)),
            table("Owners' storage", &RESULTS, self.storage.iter().flat_map(storage_rows)),
            table("Three nodes", &RESULTS, cluster),
            table("Disaster recovery", &RECOVERIES, self.recoveries.iter().map(recovery_row)),
            table("Custody", &RESULTS, self.custody.iter().flat_map(custody_rows)),
            table("Countersigning", &RESULTS, self.countersigning.iter().flat_map(countersigning_rows)),
            table("Ledger verification", &PROOFS, self.proofs.iter().map(proof_row)),
            table("Evidence verification", &EVIDENCE, self.evidence.iter().map(evidence_row)),
        ]
        .concat()
    }
}

/// Renders a Markdown section containing one table, or an empty string if there are no rows.
fn table(title: &str, columns: &[&str], rows: impl Iterator<Item = String>) -> String {
    let rows: Vec<String> = rows.collect();
    if rows.is_empty() {
        return String::new();
    }
    let rule = "|---".repeat(columns.len());
    format!("\n### {title}\n\n| {} |\n{rule}|\n{}\n", columns.join(" | "), rows.join("\n"))
}

fn row(name: &str, result: f64, digits: usize, goal: &str) -> String {
    format!("| {name} | {result:.digits$} | {goal} |")
}

fn row_with_limit(name: &str, result: f64, digits: usize, most: f64) -> String {
    row(name, result, digits, &at_most(most, result))
}

fn at_least(least: f64, result: f64) -> String {
    format!("≥ {least}, {}", verdict(result >= least))
}

fn at_most(most: f64, result: f64) -> String {
    format!("≤ {most}, {}", verdict(result <= most))
}

fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "**missed**" }
}

fn startup_rows(lives: &StartupTimes) -> [String; 4] {
    let open = "Time until the service is open, after 3 acknowledgements, a proposal and 3 votes (s)";
    [
        row("Time until `/node/network` responds (s)", lives.answering, 3, ""),
        row_with_limit(open, lives.open, 3, 0.3),
        row_with_limit("Time to run `cgs demo` (s)", lives.demo, 2, 5.0),
        row("Restart with 10000 transactions (s)", lives.back, 3, ""),
    ]
}

fn restart_row(restart: &RestartResults) -> Option<String> {
    let name = format!(
        "Restart with {} transactions, {} contracts and {} MiB of snapshots (s)",
        restart.transactions,
        restart.contracts,
        restart.snapshot_bytes >> 20
    );
    Some(row_with_limit(&name, restart.with_snapshot?, 2, 3.0))
}

fn memory_rows(memory: &MemoryUsage) -> [String; 3] {
    let name = format!("Resident memory after {} writes of 1 KiB (MiB)", memory.writes);
    [
        row_with_limit("Private memory at startup (MiB)", memory.at_startup, 1, 8.0),
        row_with_limit(&name, memory.resident, 1, 100.0),
        row("Peak memory during those writes (MiB)", memory.peak, 1, ""),
    ]
}

fn storage_rows(storage: &StorageResults) -> [String; 6] {
    let download = format!("Time to download {} MB from MinIO with `curl` (s)", storage.bytes / 1_000_000);
    let exact = "The same ratio with a grant of one exact file (`--only`)";
    [
        row(&download, storage.download, 2, ""),
        row("Time to decrypt that file with `cgs data decrypt` (s)", storage.decrypt, 2, ""),
        row("Time to read that file through the sidecar (s)", storage.sidecar, 2, ""),
        row_with_limit("Ratio of reading to downloading and decrypting", storage.ratio, 2, 1.5),
        row_with_limit(exact, storage.exact_ratio, 2, 1.5),
        row_with_limit("Peak memory of the sidecar (MiB)", storage.peak_memory, 1, 100.0),
    ]
}

fn decision_rows(decisions: &DecisionResults) -> [String; 5] {
    let activation = "Time to activate a member with 1000 open proposals (s)";
    [
        row_with_limit("CPU time per decision with 3 members (ms)", decisions.of_three, 0, 15.0),
        row_with_limit("CPU time per decision with 50 members (ms)", decisions.of_many, 0, 100.0),
        row_with_limit("Ratio of the two decisions", decisions.of_many / decisions.of_three, 1, 8.0),
        row_with_limit("CPU time per vote with 1000 open proposals (ms)", decisions.vote, 0, 20.0),
        row_with_limit(activation, decisions.activation, 2, 0.5),
    ]
}

fn question_rows(results: &QuestionResults) -> Vec<String> {
    let requests = |what: &str, time: fn(&RequestTimes) -> f64| {
        [&results.few, &results.many].map(|times| {
            let name = format!("Time to {what} after {} queries (ms)", times.questions);
            row(&name, time(times), 2, "")
        })
    };
    let (short, long) = (&results.short_audit, &results.long_audit);
    let audits = [short, long].map(|audit| {
        let name = format!("CPU time to audit {} queries (s)", audit.questions);
        row(&name, audit.seconds, 1, "")
    });
    let mut rows = [
        requests("ask a query", |times| times.ask),
        requests("poll for open queries", |times| times.poll),
        requests("show a query", |times| times.show),
        audits,
    ]
    .concat();
    let ratio = long.seconds / short.seconds;
    rows.push(row_with_limit("Ratio of the two audit times", ratio, 1, 10.0));
    rows
}

fn pagination_rows(pages: &PaginationResults) -> [String; 2] {
    let (few, many) = pages.states;
    let (short, long) = pages.milliseconds;
    [
        row_with_limit(&format!("Time to read 100 states from a history of {many} (ms)"), long, 2, 20.0),
        row_with_limit(&format!("Ratio to the time for a history of {few}"), long / short, 2, 2.0),
    ]
}

fn cluster_rows(nodes: &ClusterResults) -> [String; 7] {
    let (one, three) = nodes.rates();
    let ratio = nodes.ratio();
    let (kills, median, p99) = nodes.failovers.spread();
    let failover = |statistic: &str| format!("Failover time, {statistic} of {kills} (s)");
    let join = format!("Time to join with {} MiB of state (s)", nodes.mebibytes);
    [
        row("Durable writes per second with one node, 64 connections", one, 0, ""),
        row("Durable writes per second with three nodes, 64 connections", three, 0, ""),
        row("Throughput ratio of three nodes to one", ratio, 2, &at_least(0.5, ratio)),
        row(&failover("median"), median, 2, ""),
        row_with_limit(&failover("p99"), p99, 2, 2.0),
        row(&join, nodes.join, 1, ""),
        row("Peak memory while joining (MiB)", nodes.peak, 0, ""),
    ]
}

fn power_cut_rows(outages: &Outages) -> [String; 2] {
    let (cuts, median, p99) = outages.spread();
    let name = |statistic: &str| format!("Time to resume after a power cut, {statistic} of {cuts} (s)");
    [row(&name("median"), median, 2, ""), row_with_limit(&name("p99"), p99, 2, 3.0)]
}

fn sustained_load_rows(steady: &SustainedLoadResults) -> [String; 3] {
    let per_node = |part: &str, memory: &[f64]| {
        let values: Vec<String> = memory.iter().map(|mebibytes| format!("{mebibytes:.0}")).collect();
        format!("| Resident memory per node {part} in the sustained load (MiB) | {} |  |", values.join(", "))
    };
    let growth = steady.late.iter().sum::<f64>() / steady.early.iter().sum::<f64>();
    let name = format!("Memory growth factor over {} minutes and {} writes", steady.minutes, steady.writes);
    [per_node("early", &steady.early), per_node("late", &steady.late), row_with_limit(&name, growth, 2, 1.1)]
}

fn figure_row(figure: &CaseResults) -> String {
    let (low, high) = figure.range();
    let (rate, p50) = figure.ratios();
    format!(
        "| {} | {} | {:.0}/s | {:.0}/s | {rate:.2} ({low:.2} to {high:.2}) | {p50:.2} | {:.2} | {:.2} |",
        figure.case.name,
        figure.case.connections,
        figure.median(|round| round.0.rate),
        figure.median(|round| round.1.rate),
        figure.median(|round| round.0.p50),
        figure.median(|round| round.0.p99),
    )
}

fn countersigning_rows(results: &CountersigningResults) -> [String; 2] {
    let idle = format!("Transactions of three idle agents in {IDLE_SECONDS} s");
    [
        row_with_limit("Time that three owners add to a key release (s)", results.added, 3, 0.5),
        row_with_limit(&idle, results.idle_writes, 0, 0.0),
    ]
}

fn custody_rows(custody: &CustodyResults) -> [String; 4] {
    let [short, long] = custody.verification;
    let verification =
        |(length, seconds)| row(&format!("First verification with {length} custody entries (s)"), seconds, 2, "");
    let outage = format!("Outage of a handover with {STATE_MEBIBYTES} MiB of state (s)");
    [
        row_with_limit(&outage, custody.outage, 2, 5.0),
        verification(short),
        verification(long),
        row_with_limit("Ratio of the two verifications", long.1 / short.1, 1, 12.0),
    ]
}

fn recovery_row(recovery: &RecoveryResults) -> String {
    let [verified, public, private] = recovery.seconds();
    let RecoveryResults { name, mebibytes, peak, .. } = recovery;
    let ratio = recovery.ratio();
    let goal = at_most(1.5, ratio);
    format!("| {name} | {mebibytes} | {public:.1} | {private:.1} | {peak:.0} | {verified:.1} | {ratio:.2} | {goal} |")
}

fn proof_row(proof: &VerificationResults) -> String {
    let ratio = proof.ratio();
    format!(
        "| {} | {} | {:.2} | {:.2} | {ratio:.1} | {} |",
        proof.transactions,
        proof.signatures,
        proof.seconds(),
        proof.python_seconds(),
        at_least(5.0, ratio)
    )
}

fn evidence_row(EvidenceThroughput { name, anew, remembered }: &EvidenceThroughput) -> String {
    let remembered = remembered.map(|rate| format!("{rate:.0}/s")).unwrap_or_default();
    format!("| {name} | {anew:.0}/s | {remembered} |")
}

/// Replaces the content between the markers in `bench/README.md` with `text`.
pub fn write(text: &str) -> Result<()> {
    let file = repository().join("bench/README.md");
    let page = std::fs::read_to_string(&file)?;
    let (before, rest) =
        page.split_once(BEGIN).ok_or("the markers around the figures are missing from bench/README.md")?;
    let (_, after) = rest.split_once(END).ok_or("the markers around the figures are missing from bench/README.md")?;
    std::fs::write(file, format!("{before}{BEGIN}\n{text}{END}{after}"))?;
    Ok(())
}
