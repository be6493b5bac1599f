//! Simulates two years in the life of a three-member consortium, using only the CLI. Certificates expire and keys are
//! lost and stolen, but no member is locked out. Also checks that a clock change alone cannot end the 30-day waiting
//! period before a member's removal, even if the primary fails during that period.
//!
//! All processes load libfaketime, which reads the time from a file, so the test can move the clock while they run.
//! `cargo xtask test` provides the library and passes its path in `CGS_FAKETIME`.
//!
//! The nodes also measure elapsed time with the fake clock, because the waiting period counts uptime. For the audits'
//! tests, `tests/data/member-removed.tar.xz` contains a ledger with a decision that went through this period.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use test_support::review::approval;

use rustix::process::Signal;
use serde_json::Value;
use suites::{
    NodeProcess, ProgramOutput, Result, Settings, cgs_binary, chunks, node_binary, recompute, run, run_accepting,
    scratch,
};

const MEMBERS: [&str; 3] = ["ada", "birch", "cedar"];
const WAIT_TIMEOUT: Duration = Duration::from_secs(150);

/// A consortium whose clock is `day` days ahead of real time.
struct Years {
    directory: PathBuf,
    library: PathBuf,
    url: String,
    day: u32,
    node: Option<NodeProcess>,
}

impl Years {
    fn command(&self, binary: PathBuf) -> Command {
        let mut command = Command::new(binary);
        command.current_dir(&self.directory).env("LD_PRELOAD", &self.library);
        command.env("FAKETIME_TIMESTAMP_FILE", self.directory.join("clock")).env("FAKETIME_CACHE_DURATION", "1");
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        command.env("CGS_PROFILE_DIR", self.directory.join("profiles")).env_remove("CGS_PROFILE");
        command
    }

    /// Runs a `cgs` command line without checking its exit code. The leading `cgs` is optional, so commands can be
    /// copied from `next:` lines.
    fn try_run(&self, line: &str) -> Result<ProgramOutput> {
        let words = line.strip_prefix("cgs ").unwrap_or(line).split_whitespace();
        run_accepting(self.command(cgs_binary()).args(words))
    }

    fn run_ok(&self, line: &str) -> Result<String> {
        self.try_run(line)?.expect_success(&format!("day {}: cgs {line}", self.day))
    }

    fn run_json(&self, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run_ok(&format!("{line} --output json"))?)?)
    }

    fn approve(&self, profile: &str, selection: &str) -> Result<String> {
        let shown = self.run_ok(&format!("--profile {profile} review {selection}"))?;
        self.run_ok(&format!("--profile {profile} {}", approval(&shown).join(" ")))
    }

    /// Sets the clock of all running processes to `day` days ahead.
    fn set_clock(&mut self, day: u32) -> Result<()> {
        self.day = day;
        std::fs::write(self.directory.join("clock"), format!("+{day}d\n"))?;
        // Wait for the change to take effect. Each process rereads the clock file once per second.
        std::thread::sleep(Duration::from_secs(3));
        Ok(())
    }

    /// Stops the node, moves the clock to `day`, and starts the node again.
    fn restart_on_day(&mut self, day: u32) -> Result<()> {
        if let Some(mut node) = self.node.take() {
            node.signal(Signal::TERM)?;
            node.wait_for_exit()?;
        }
        self.set_clock(day)?;
        self.node = Some(self.start_node("service")?);
        wait_until("the node starts", || self.is_ready(&self.url))
    }

    /// Starts the node in the directory `name`, and writes its log to that directory.
    fn start_node(&self, name: &str) -> Result<NodeProcess> {
        let mut node = NodeProcess::new(&self.directory.join(name));
        let mut command = node.command(self.command(node_binary()));
        // Fake the monotonic clock too, because a 30-day waiting period only ends once the service has been running for
        // that long.
        node.launch(command.env("FAKETIME_DONT_FAKE_MONOTONIC", "0"))?;
        Ok(node)
    }

    fn is_ready(&self, url: &str) -> Result<bool> {
        let ready = format!("{url}/node/ready/gov");
        Ok(run(Command::new("curl").args(["--silent", "--insecure", "--fail", &ready]))?.code == 0)
    }

    /// Starts another node and has all members trust it. Returns the node's process and URL.
    fn join_node(&self, name: &str) -> Result<(NodeProcess, String)> {
        let address = format!("127.0.0.1:{}", Settings::on_free_port()?.port);
        let first = self.url.trim_start_matches("https://");
        self.run_ok(&format!(
            "node init {name} --address {address} --join {first} --service-cert service/service_cert.pem"
        ))?;
        let node = self.start_node(name)?;
        wait_until("the node asks to join", || {
            let nodes = self.run_json("--profile ada node list")?;
            Ok(nodes.as_array().into_iter().flatten().any(|node| node["status"] == "Pending"))
        })?;
        self.run_ok("--profile ada node trust --vote")?;
        for other in ["birch", "cedar"] {
            self.approve(other, "")?;
        }
        let url = format!("https://{address}");
        wait_until("the node joins", || self.is_ready(&url))?;
        Ok((node, url))
    }

    /// Adds and logs in the member `name`, after the existing members in `others` have voted for it.
    fn join(&self, name: &str, others: &[&str]) -> Result<()> {
        let at = if others.is_empty() { "service/" } else { "" };
        if let [founder, rest @ ..] = others {
            self.run_ok(&format!("member keygen {name} --encryption-key"))?;
            let keys = format!("--cert {name}_cert.pem --encryption-key {name}_enc_pubk.pem");
            self.run_ok(&format!("--profile {founder} member add {name} {keys} --vote"))?;
            for other in rest {
                self.approve(other, "")?;
            }
        }
        let identity = format!("--member-cert {at}{name}_cert.pem --member-key {at}{name}_privk.pem");
        self.run_ok(&format!("login {name} --url {} --service-cert service/service_cert.pem {identity}", self.url))?;
        self.run_ok(&format!("--profile {name} service verify --accept virtual-platform"))?;
        self.run_ok(&format!("--profile {name} member activate"))?;
        Ok(())
    }

    /// Has each member run the commands that its inbox suggests until the inbox is empty. Returns the kinds of the
    /// items handled.
    fn clear_inboxes(&self) -> Result<Vec<String>> {
        let mut kinds = Vec::new();
        for name in MEMBERS {
            while let Some(item) = self.run_json(&format!("--profile {name} status"))?["inbox"].get(0).cloned() {
                let commands = item["next"].as_array().into_iter().flatten().filter_map(Value::as_str);
                for command in commands {
                    self.run_ok(command)?;
                }
                if item["kind"] == "proposal" {
                    self.approve(name, item["id"].as_str().unwrap_or_default())?;
                }
                kinds.push(item["kind"].as_str().unwrap_or_default().to_owned());
                assert!(kinds.len() < 20, "{name} cannot clear {item}");
            }
        }
        for name in MEMBERS {
            assert_eq!(
                self.run_json(&format!("--profile {name} status"))?["inbox"],
                Value::Array(Vec::new()),
                "{name}, day {}",
                self.day
            );
        }
        Ok(kinds)
    }

    /// Creates a contract and has all members accept it.
    fn agree(&self, contract: &str) -> Result<()> {
        std::fs::write(self.directory.join("contract.json"), r#"{"purpose": "trial"}"#)?;
        self.run_ok(&format!("--profile ada contract create {contract} --file contract.json --allow-unreviewed"))?;
        self.run_ok(&format!("--profile ada contract propose {contract} --vote"))?;
        for name in ["birch", "cedar"] {
            self.approve(name, contract)?;
        }
        assert_eq!(self.run_json(&format!("--profile ada contract show {contract}"))?["state"], "Accepted");
        Ok(())
    }

    fn ids(&self) -> Result<Vec<String>> {
        let members = self.run_json("--profile ada member list")?;
        let ids = members.as_array().into_iter().flatten().filter_map(|member| member["memberId"].as_str());
        let mut ids: Vec<String> = ids.map(str::to_owned).collect();
        ids.sort_unstable();
        Ok(ids)
    }
}

/// Waits until `holds` returns `true`. The polling interval backs off, because most checks start a process.
fn wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    let mut pause = Duration::from_millis(100);
    while !holds()? {
        if started.elapsed() > WAIT_TIMEOUT {
            return Err(format!("not within {WAIT_TIMEOUT:?}: {what}").into());
        }
        std::thread::sleep(pause);
        pause = (2 * pause).min(Duration::from_secs(3));
    }
    Ok(())
}

fn start_consortium(library: PathBuf, name: &str) -> Result<Years> {
    let directory = scratch(name)?;
    let address = format!("127.0.0.1:{}", Settings::on_free_port()?.port);
    let mut years = Years { directory, library, url: format!("https://{address}"), day: 0, node: None };
    years.set_clock(0)?;
    // The restarts only serve to move the clock, so they need no confirmation.
    years.run_ok(&format!("node init service --azure-containers --founder ada --address {address}"))?;
    years.run_ok("member keygen ada --dir service --encryption-key")?;
    years.restart_on_day(0)?;
    years.join("ada", &[])?;
    years.run_ok("--profile ada service open")?;
    years.join("birch", &["ada"])?;
    years.join("cedar", &["ada", "birch"])?;
    Ok(years)
}

fn faketime() -> Result<PathBuf> {
    Ok(std::env::var_os("CGS_FAKETIME").ok_or("CGS_FAKETIME is not set")?.into())
}

#[test]
#[ignore = "needs libfaketime"]
fn d43_no_member_is_locked_out_over_two_years() -> Result<()> {
    let library = faketime()?;
    let mut years = start_consortium(library, "years")?;
    let ids = years.ids()?;
    years.agree("first")?;
    years.run_ok("--profile birch member spare-key --spare-key birch_spare_privk.pem --dir safe")?;
    assert_eq!(years.clear_inboxes()?, [""; 0]);

    // Each year, the inboxes list whatever expires within a month, with the command that renews it.
    for (year, day) in [(1, 340), (2, 680)] {
        years.restart_on_day(day)?;
        let kinds = years.clear_inboxes()?;
        let count = |wanted: &str| kinds.iter().filter(|kind| *kind == wanted).count();
        assert_eq!((count("certificate"), count("serviceCertificate")), (3, 1), "{kinds:?}");
        // After the previous certificates expire, members can continue without logging in again.
        years.restart_on_day(day + 40)?;
        for name in MEMBERS {
            assert_eq!(years.run_json(&format!("--profile {name} status"))?["warnings"], Value::Array(Vec::new()));
        }
        years.agree(&format!("of-year-{year}"))?;
        assert_eq!(years.ids()?, ids);
    }

    // An attacker steals birch's signing key and renews the certificate.
    suites::copy_directory(&years.directory.join("profiles"), &years.directory.join("thief"))?;
    let thief = "--profile-dir thief --profile birch";
    years.run_ok(&format!("{thief} member renew --dir stolen"))?;
    let refused = years.try_run("--profile birch contract create mine --file contract.json --allow-unreviewed")?;
    assert!(refused.code == 4 && refused.stderr.contains("member renew --spare-key"), "{}", refused.stderr);
    let refused = years.try_run(&format!("{thief} member spare-key"))?;
    assert!(refused.code == 1 && refused.stderr.contains("you already have a spare key"), "{}", refused.stderr);
    years.run_ok("--profile birch member renew --spare-key safe/birch_spare_privk.pem")?;
    let create = "contract create theirs --file contract.json --allow-unreviewed";
    assert_eq!(years.try_run(&format!("{thief} {create}"))?.code, 4);
    years.agree("after-the-theft")?;
    assert_eq!(years.ids()?, ids);
    let log = years.run_ok("--profile cedar log --count 40")?;
    assert!(log.contains("renewed its certificate, signed with its spare key"), "{log}");

    // Birch loses its spare key. It registers a new spare key with its signing key, and the new key becomes usable
    // after 30 days.
    years.run_ok("--profile birch member spare-key --lost --dir next")?;
    let renewal = "--profile birch member renew --spare-key next/birch_spare_privk.pem";
    let early = years.try_run(renewal)?;
    assert_eq!(early.code, 1, "{}", early.stderr);
    years.restart_on_day(725)?;
    assert_eq!(years.try_run(renewal)?.code, 1, "time in which the service was down does not count");
    years.set_clock(760)?;
    years.agree("after-the-wait")?;
    wait_until("the new spare key counts", || Ok(years.try_run(renewal)?.code == 0))?;

    // Both audits must accept the members' key and certificate changes.
    audit(&years, &years.directory.join("service/ledger"))
}

/// Returns the ledger's latest waiting period record for a proposal.
fn waiting_record(ledger: &Path, proposal: &str) -> Result<Value> {
    let mut wait = Value::Null;
    for entry in chunks::read(ledger)? {
        let tables = entry.public_tables()?;
        let records = tables.get("public:cgs.waiting_decisions");
        if let Some(Some(record)) = records.and_then(|records| records.get(proposal.as_bytes())) {
            wait = serde_json::from_slice(record)?;
        }
    }
    Ok(wait)
}

/// Replays the decisions in a ledger with both audits.
fn audit(years: &Years, ledger: &Path) -> Result<()> {
    let directory = ledger.display();
    years.run_ok(&format!("audit report {directory} --service-cert service/service_cert.pem -o report.html"))?;
    recompute(ledger, &["--ids"])?.expect_success("recompute.mjs").map(drop)
}

#[test]
#[ignore = "needs libfaketime"]
fn d47_removal_wait_survives_failover_and_ignores_date_changes() -> Result<()> {
    let library = faketime()?;
    let mut years = start_consortium(library, "fail-over")?;
    let (second, second_url) = years.join_node("second")?;
    let (third, _) = years.join_node("third")?;
    wait_until("all nodes vote", || {
        let nodes = years.run_json("--profile ada node list")?;
        let votes = |node: &&Value| ["primary", "backup"].iter().any(|role| node["role"] == *role);
        Ok(nodes.as_array().into_iter().flatten().filter(votes).count() == 3)
    })?;
    let proposal = years.run_json("--profile ada member remove cedar --vote")?["proposal"]["proposalId"].clone();
    let proposal = proposal.as_str().ok_or("the proposal has no id")?;
    let decided = years.approve("birch", proposal)?;
    assert!(decided.contains("all other members have voted to remove cedar"), "{decided}");

    // Kill the first node, which is the primary, halfway through the waiting period.
    years.set_clock(15)?;
    years.node = None;
    years.url = second_url;
    for name in ["ada", "birch"] {
        let identity = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
        let identity = if name == "ada" { identity.replace(" ada_", " service/ada_") } else { identity };
        let service = format!("--url {} --service-cert service/service_cert.pem", years.url);
        years.run_ok(&format!("login {name} --replace {service} {identity}"))?;
    }
    assert_eq!(years.ids()?.len(), 3);
    years.set_clock(31)?;
    // Every clock shows that the waiting period is over, and a member signs a request with that date. However, the
    // service has only been running for a minute, so the removal must not take effect.
    years.run_ok("--profile birch service verify --accept virtual-platform")?;
    years.run_ok("--profile birch member activate")?;
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(years.ids()?.len(), 3);

    // The first node returns as a backup. Cedar then signs a request, which cancels its removal.
    let first = years.start_node("service")?;
    let service = format!("--url {} --service-cert service/service_cert.pem", years.url);
    let identity = "--member-cert cedar_cert.pem --member-key cedar_privk.pem";
    years.run_ok(&format!("login cedar --replace {service} {identity}"))?;
    years.run_ok("--profile cedar service verify --accept virtual-platform")?;
    years.run_ok("--profile cedar member activate")?;
    let ledger = |node: &str| years.directory.join(node).join("ledger");
    for node in ["service", "second", "third"] {
        // Retry on errors, because the last ledger entry may be incomplete while it is being written.
        wait_until("the node knows that cedar stays", || {
            Ok(waiting_record(&ledger(node), proposal).is_ok_and(|wait| wait["endedBy"].is_string()))
        })?;
    }
    for process in [first, second, third] {
        drop(process);
    }
    audit(&years, &ledger("service"))
}
