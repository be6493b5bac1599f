//! `cgs audit`, which audits a ledger offline.

mod source;
#[cfg(feature = "web")]
mod web;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use audit::{
    AnsweredRow, AuditError, AuditInput, Budget, Checklist, ChecklistAnswer, ChecklistAnswers, CommandPaths,
    Contradiction, MAX_CHECKLIST_BYTES, PageOptions, Report, TimeZone, Verdict, rendering,
};
use cgs_node::script_hosts;
use crypto::shell_path;
use itertools::Itertools;
use serde_json::json;
use tasks::{
    error::{Exit, Result, TaskError, argument, bail},
    files::{self, has_extension},
    progress::ProgressLine,
};

use crate::{
    context::Context,
    output::{Table, one_line, pluralise},
    support::expected_programs::ProgramArgs,
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AuditCommand {
    Report(ReportArgs),
}

/// Audit a ledger and report the position and history of a contract
///
/// The audit verifies every signature and replays each decision under the constitution that was in
/// force at the time. It needs only the service certificate and a ledger directory, which can be a
/// backup or belong to a running node. No network access is then required. A member can omit both, to
/// use its profile's certificate and download a temporary copy of the ledger:
///
///   cgs audit report --contract trial -o report.html
///
/// The report starts with the position of the contract and of each contract that replaced it: in force,
/// replaced, expired or suspended, and by whom. Any inconsistencies follow, with their transaction IDs,
/// and then a table of who approved and who received what. Without --contract, the report covers the
/// whole consortium. The entire ledger is always checked, but the timeline lists only the first and
/// last 250 entries of each kind.
///
///   cgs audit report my-service/ledger --service-cert service_cert.pem \
///       --contract trial -o report.html
///   cgs audit report my-service/ledger --service-cert service_cert.pem \
///       --contract trial --output json
///
/// You can use a service certificate from before a recovery, provided that the members voted for the
/// service's current identity.
///
/// The ledger stores only digests of the clean rooms' attestation evidence. Use --evidence to verify
/// the evidence itself against the attestation policy that applied at the time.
///
/// The report lists who could decrypt the ledger in each period, and warns about every constitution
/// that no cgs version shipped.
///
/// The report gives the protection level of every node that this ledger records (see
/// `cgs service verify --help`). To establish that the nodes ran cgs, pass each node image that the
/// service has used with --image, or each Azure container policy's digest with --expect-host-data. The
/// level does not affect the exit code.
///
/// An audit covers only the copy of the ledger that it reads. Unless it reports the service's keys as
/// bound, the founder may have given them to another program in another copy.
///
/// Use --for to add a compliance checklist to the report. For each requirement, the checklist
/// states what the ledger shows, what it does not show, and what a person must confirm. The built-in
/// checklists are `ehds` (secure processing environments for health data), `c5` (cloud services) and
/// `part11` (electronic signatures). To write your own, see "File formats" in the manual.
///
///   cgs audit report copy --service-cert service_cert.pem --for ehds \
///       -o report.html -o entries.jsonl
///
/// Exit codes:
///    1  This machine was too busy to replay every decision
///    2  No verdict was reached, because --service-cert is a member certificate, not the service's
///   14  No verdict was reached, because --service-cert is the certificate of a different service
///   15  The ledger is inconsistent
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ReportArgs {
    /// The ledger directory, or a backup created by `cgs service backup` [default: download the ledger]
    dir: Option<PathBuf>,
    /// The service certificate (PEM). Obtain it from a trusted source, separately from the ledger [default: the
    /// certificate in your profile]
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
    /// The contract to report on, together with its replacements [default: the whole consortium]
    #[arg(long, value_name = "ID")]
    contract: Option<String>,
    /// Also verify the clean room evidence in this directory, as saved by `cgs contract evidence`
    #[arg(long, value_name = "DIR")]
    evidence: Option<PathBuf>,
    #[command(flatten)]
    programs: ProgramArgs,
    /// Add a checklist to the report: ehds, c5, part11, or the path to your own (can be repeated)
    #[arg(long = "for", value_name = "LIST", value_parser = checklist)]
    lists: Vec<Checklist>,
    /// Use a portal's audit log to identify the person behind each action (can be repeated)
    #[cfg(feature = "web")]
    #[arg(long = "record", value_name = "JSONL")]
    records: Vec<PathBuf>,
    /// Include the released constitution, the service signatures and every result in the HTML report, and print its
    /// timeline
    #[arg(long)]
    full: bool,
    /// The time zone for the summary and the HTML report, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::named)]
    time_zone: Option<TimeZone>,
    /// Write the report to a .html or .json file, or write every entry to a .jsonl file (can be repeated)
    #[arg(long = "file", short = 'o', value_name = "FILE", value_parser = parse_report_path)]
    files: Vec<PathBuf>,
}

impl ReportArgs {
    /// Returns the report output files, excluding the `.jsonl` file that lists all entries.
    fn reports(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().filter(|file| !has_extension(file, &["jsonl"]))
    }
}

/// Loads a built-in checklist by name, or otherwise reads a checklist from the file at that path.
fn checklist(name: &str) -> Result<Checklist, String> {
    if let Some(list) = Checklist::named(name) {
        return Ok(list);
    }
    let known = Checklist::names().join(", ");
    let read = File::open(name).and_then(|file| strict_input::text::read(file, MAX_CHECKLIST_BYTES));
    let text = read.map_err(|why| format!("expected a built-in checklist ({known}) or a readable file: {why}"))?;
    Checklist::parse(text.as_bytes()).map_err(|why| why.to_string())
}

/// Parses the name of a report file, whose extension selects the format.
fn parse_report_path(name: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(name);
    if has_extension(&path, &["html", "json", "jsonl"]) {
        Ok(path)
    } else {
        Err("the file name must end in .html or .json for a report, or in .jsonl for a list of all entries".into())
    }
}

pub(crate) fn run(verb: &AuditCommand, context: &Context) -> Result {
    let AuditCommand::Report(args) = verb;
    if let Some(evidence) = args.evidence.as_deref().filter(|evidence| !evidence.is_dir()) {
        bail!(
            "{} is not a directory. --evidence expects the directory created by `cgs contract evidence CONTRACT --to \
             DIR`",
            evidence.display()
        );
    }
    let programs = args.programs.load()?.trusted;
    let entries = EntriesFile::from_args(args)?;
    #[cfg(feature = "web")]
    let records = args.records.iter().map(|record| web::read_portal_audit_log(record)).collect::<Result<Vec<_>>>()?;
    #[cfg(not(feature = "web"))]
    let records = [];
    let source = source::AuditSource::open(args.dir.as_deref(), args.service_cert.as_deref(), context)?;
    let programs = programs.union(&source.programs);
    let service = &source.service;
    let pool = rendering::script_pool(script_hosts()).map_err(TaskError::Audit)?;
    let directory = crate::commands::ledger::resolve_ledger_directory(&source.ledger)?;
    let ledger = args.dir.as_deref().map(shell_path);
    let service_cert = args.service_cert.as_deref().map(shell_path);
    let evidence = args.evidence.as_deref().map(shell_path);
    let names = CommandPaths::default();
    let names = CommandPaths {
        ledger: ledger.as_deref().unwrap_or(names.ledger),
        service_cert: service_cert.as_deref().unwrap_or(names.service_cert),
        evidence: evidence.as_deref().unwrap_or(names.evidence),
    };
    let input = AuditInput {
        contract: args.contract.as_deref(),
        evidence: args.evidence.as_deref(),
        programs: Some(&programs),
        checklists: &args.lists,
        portal_records: &records,
        entries: entries.as_ref().map(|entries| &*entries.unfinished),
        names,
        ..AuditInput::new(&directory, service)
    };
    let line = ProgressLine::for_directory(&directory);
    let report = ::audit::audit(&input, &pool, &mut |bytes| {
        line.show(bytes, "of signatures and decisions checked");
    });
    line.end();
    crate::commands::ledger::note_strays(&directory, context);
    let report = report.map_err(|why| match why {
        AuditError::WrongService(wrong) => {
            hosting::recovery::service_identity::wrong_service(&wrong, &source.origin, service, &directory)
        }
        AuditError::Incomplete { .. } => argument!("{}: {why} with `cgs service backup DIR`", directory.display()),
        AuditError::OtherPortal { .. } => argument!("{why}"),
        other => TaskError::Audit(other.to_string()),
    })?;
    if let Some(entries) = &entries {
        entries.finish()?;
    }
    let options = PageOptions { zone: args.time_zone.clone().unwrap_or_default(), full: args.full };
    for file in args.reports() {
        save(file, &report, &options)?;
    }
    if context.output.is_json() && args.reports().next().is_none() {
        context.output.json(&report)?;
    } else {
        context.show(&summary(&report, args), || text(&report, args, &options.zone, context.verbose))?;
    }
    match report.verdict {
        Verdict::Agrees => Ok(()),
        Verdict::NotFullyChecked => Err(TaskError::Verdict(Exit::Failed)),
        Verdict::Contradicts => Err(TaskError::Verdict(Exit::Contradicted)),
    }
}

/// The `.jsonl` file that lists all entries. It is written under a temporary name and renamed when complete.
struct EntriesFile<'a> {
    file: &'a Path,
    unfinished: PathBuf,
}

impl<'a> EntriesFile<'a> {
    fn from_args(args: &'a ReportArgs) -> Result<Option<Self>> {
        let mut files = args.files.iter().filter(|file| has_extension(file, &["jsonl"]));
        let Some(file) = files.next() else { return Ok(None) };
        if let Some(other) = files.next() {
            return Err(argument!("cannot also write {}: only one .jsonl file is allowed", other.display()));
        }
        files::refuse_key(file)?;
        let mut unfinished = file.clone().into_os_string();
        unfinished.push(".part");
        Ok(Some(Self { file, unfinished: unfinished.into() }))
    }

    fn finish(&self) -> Result {
        fs::rename(&self.unfinished, self.file).map_err(TaskError::file(self.file))
    }
}

impl Drop for EntriesFile<'_> {
    fn drop(&mut self) {
        // Remove the temporary file. It still exists only if the audit failed, since a complete file has been renamed.
        let _ = fs::remove_file(&self.unfinished);
    }
}

/// Writes the report as HTML or JSON, depending on the file extension.
fn save(file: &Path, report: &Report, options: &PageOptions) -> Result {
    let text = if has_extension(file, &["json"]) {
        rendering::json(report).map_err(TaskError::Audit)?
    } else {
        rendering::html(report, options).map_err(TaskError::Audit)?
    };
    files::save_private(file, &text)
}

fn summary(report: &Report, args: &ReportArgs) -> serde_json::Value {
    json!({
        "verdict": report.verdict, "agrees": report.agrees, "contradictions": report.contradictions,
        "recomputed": report.recomputed, "ledger": report.ledger, "budgets": report.budgets,
        "vouched": report.vouched(), "file": args.files.first(), "files": args.files,
        "checklists": report.checklists, "protection": report.protection.level, "nodes": report.protection.nodes,
        "protectionLimits": report.protection.limits, "trustedHosts": report.trusted_hosts, "jobs": report.jobs,
        "custody": report.custody, "consentChanges": report.consent_changes, "positions": report.positions,
        "approvals": report.approvals,
    })
}

/// Maximum number of inconsistencies printed to the terminal. The report lists more.
const MAX_PRINTED_INCONSISTENCIES: usize = 10;

fn text(report: &Report, args: &ReportArgs, zone: &TimeZone, verbose: bool) -> String {
    let mut table = Table::pairs();
    for position in &report.positions {
        table.pair(if report.agrees { "position" } else { "unverified position" }, position.describe(zone));
    }
    let verdict = report.describe_verdict();
    table.pair("verdict", if report.agrees { verdict.to_owned() } else { verdict.to_uppercase() });
    for contradiction in report.contradictions.iter().take(MAX_PRINTED_INCONSISTENCIES) {
        table.pair("INCONSISTENCY", describe(contradiction));
    }
    let more = report.contradiction_count().saturating_sub(MAX_PRINTED_INCONSISTENCIES as u64);
    if more > 0 {
        table.pair("INCONSISTENCIES", format!("{more} more, which may be caused by the first"));
    }
    for warning in report.warnings() {
        table.pair("WARNING", warning);
    }
    for fact in report.overview(zone, verbose) {
        table.pair(&fact.name, fact.value);
    }
    for budget in &report.budgets {
        table.pair("budget", describe_budget(budget));
    }
    for job in &report.jobs {
        table.pair("job", job.describe());
    }
    if verbose || report.left_out > 0 {
        let listed = pluralise(report.timeline.len() as u64, "transaction");
        let omitted = match report.left_out {
            0 => String::new(),
            omitted => format!(" ({omitted} more checked but not listed)"),
        };
        table.pair("listed", format!("{listed} in the report{omitted}"));
    }
    for list in &report.checklists {
        table.pair("checklist", format_checklist(list));
    }
    for file in &args.files {
        let name = if has_extension(file, &["jsonl"]) { "entries" } else { "report" };
        table.pair(name, file.display());
    }
    table.to_string()
}

/// Describes a budget, such as `privacy of trial: 3.5 of 9 spent, 5.5 left (2 charges)`.
fn describe_budget(budget: &Budget) -> String {
    let Budget { contract, name, agreed, spent, left, charges, .. } = budget;
    format!(
        "{name} of {contract}: {} of {} spent, {} left ({})",
        budget.describe(spent).amount,
        budget.describe(agreed),
        budget.describe(left).amount,
        pluralise(*charges, "charge")
    )
}

/// Lists the outcome of each checklist item, followed by totals. The supporting evidence appears only in the report.
fn format_checklist(list: &ChecklistAnswers) -> String {
    let rows = list.rows.iter();
    let row = |row: &AnsweredRow| format!("{:12}  {}: {}", row.answer.label(), row.number, row.asks);
    let rows = rows.map(|answered| one_line(&row(answered)).into_owned() + "\n");
    let counts = ChecklistAnswer::ALL.map(|answer| format!("{} {}", list.count(&answer), answer.label()));
    format!("{}\n{}{}", one_line(&list.title), rows.collect::<String>(), counts.join(", "))
}

fn describe(Contradiction { transaction, what, expected, found, .. }: &Contradiction) -> String {
    let at = transaction.as_ref().map(|transaction| format!("at {transaction}: ")).unwrap_or_default();
    format!("{at}{what}\nexpected: {expected}\nfound:    {found}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_extension_selects_report_format() {
        assert!(
            parse_report_path("a/report.html").is_ok()
                && parse_report_path("report.JSON").is_ok()
                && parse_report_path("entries.jsonl").is_ok()
        );
        assert!(parse_report_path("report.pdf").is_err() && parse_report_path("report").is_err());
    }
}
