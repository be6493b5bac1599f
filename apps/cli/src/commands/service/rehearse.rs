//! `cgs service rehearse`: a recovery drill that reads a copy of the ledger as a recovery would, without changing
//! anything.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use crypto::{Certificate, shell_path};
use hosting::recovery::{
    drills::{RecoveryDrills, read_recovery_drills},
    ledger_copy::ExternalPaths,
    live_service::{self, Comparison},
    loss::DataLoss,
    remains::RecoverableState,
    renewed_keys,
    service_identity::missing_certificate,
    source::LedgerSource,
};
use kv::Tx;
use serde_json::{Value, json};
use tasks::{
    error::{Exit, Result, TaskError},
    files::extend,
};

use crate::{commands::ledger::ExpectedService, context::Context, output::Table, support::job_metrics::MonitoredJob};

/// Run a recovery drill to check that the service can be recovered from a backup
///
/// This command runs the checks of `cgs service recover` and of a recovering node on the backup, and
/// compares it with the running service. It reports what would be lost, how long the backup takes to
/// read, which members are needed, and when each of them last ran `cgs member rehearse`. It does not
/// start a node, or change the backup or the service. Schedule it to run weekly, for example with
/// cron. With --output json, every run prints one line, even if the drill fails.
///
/// Exit codes:
///   11  The backup contains transactions that the running service does not
///   13  --max-loss or --max-time is exceeded, too few members have run a drill in the last 400 days,
///       or the ledger is valid but cannot be recovered, for example because CCF wrote it
///   14  The backup is damaged or incomplete, or belongs to another service
///
///   cgs service rehearse /backups/cgs
///   cgs service rehearse /backups/cgs --max-loss 2h --max-time 5m --output json >> drills.jsonl
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceRehearseArgs {
    /// A backup created by `cgs service backup`, or the directory of a stopped node
    #[arg(value_name = "COPY")]
    copy: PathBuf,
    /// Fail if a recovery could lose a transaction that is older than this, such as 30m, 2h or 1d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    max_loss: Option<Duration>,
    /// Fail if reading the backup takes longer than this
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    max_time: Option<Duration>,
    /// The certificate that must be the ledger's latest service certificate [default: the certificate in your profile]
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
    /// If the drill passes, write its time to this file for the Prometheus node exporter
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
}

pub(super) async fn run(args: &ServiceRehearseArgs, context: &Context) -> Result {
    let started = client::now();
    let report = match DrillReport::create(args, context).await {
        Ok(report) => report,
        Err(why) => {
            show_failure(args, &why, context)?;
            return Err(why);
        }
    };
    let mut faults = report.faults(args, client::now());
    // Write the metrics first, so that the drill's record shows a failure to write them.
    let metrics_file = args.metrics_file.as_deref().filter(|_| faults.is_empty());
    let recorded = metrics_file.map_or(Ok(()), |file| {
        MonitoredJob::Drill.record_success(file, &report.remains.service, &args.copy, started, context)
    });
    if let Err(why) = &recorded {
        faults.push(format!("the metrics file could not be written: {why}"));
    }
    report.show(args, &faults, context)?;
    context.note_each(report.renewed_members.as_deref().and_then(renewed_keys::drill_warning));
    recorded?;
    match report.comparison {
        Comparison::Diverged { .. } => Err(TaskError::Verdict(Exit::Forked)),
        _ if faults.is_empty() => Ok(()),
        _ => Err(TaskError::Verdict(Exit::NotAsExpected)),
    }
}

/// Returns the JSON record of a drill that has found nothing out, so that every record has the same fields.
fn empty_record(args: &ServiceRehearseArgs, faults: &[String]) -> Value {
    json!({
        "rehearsedAt": client::now(),
        "copy": args.copy.to_string_lossy(),
        "remains": null,
        "serviceHas": null,
        "lostTransactions": null,
        "firstLostTransaction": null,
        "lostSeconds": null,
        "readSeconds": null,
        "holders": [],
        "renewedMembers": null,
        "isEndChecked": false,
        "isRecoverable": false,
        "faults": faults,
    })
}

/// Prints the record of a drill that could not read the copy. Auditors read these records, and must see failures too.
fn show_failure(args: &ServiceRehearseArgs, why: &TaskError, context: &Context) -> Result {
    let verdict = match why.exit() {
        _ if matches!(why, TaskError::OtherService(_)) => "NOT recoverable as the expected service",
        Exit::NotAsExpected | Exit::ProofFailed => "NOT recoverable",
        _ => "none, because the drill could not be completed",
    };
    let record = empty_record(args, &[why.to_string()]);
    Ok(context.output.entry(&record, || format!("verdict: {verdict}"))?)
}

/// Parses a duration such as `90s`, `30m`, `2h` or `1d`.
fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("{text:?} is not a valid duration. Use a value such as 90s, 30m, 2h or 1d");
    let unit = text.chars().next_back().ok_or_else(wrong)?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 86_400,
        _ => return Err(wrong()),
    };
    let number = text.strip_suffix(unit).unwrap_or_default();
    let number: u64 = number.trim().parse().map_err(|_| wrong())?;
    number.checked_mul(seconds).map(Duration::from_secs).ok_or_else(wrong)
}

/// Returns the selected profile's URL if the profile trusts the copy's service.
fn profile_url(service: &Certificate, context: &Context) -> Option<String> {
    let profile = context.profiles().ok()?.load(&context.profile().ok()?).ok()?;
    // Compare the keys, because a renewal changes the certificate.
    (profile.service().ok()?.spki_der() == service.spki_der()).then_some(profile.url)
}

struct DrillReport {
    remains: RecoverableState,
    comparison: Comparison,
    loss: DataLoss,
    duration: Duration,
    rehearsals: RecoveryDrills,
    /// The members that renewed their keys after the backup, or `None` if the running service could not be asked.
    renewed_members: Option<Vec<String>>,
    /// Whether a manifest confirms that the copy has not been truncated.
    is_end_checked: bool,
}

impl DrillReport {
    async fn create(args: &ServiceRehearseArgs, context: &Context) -> Result<Self> {
        let expected = ExpectedService::read(args.service_cert.as_deref(), context)?;
        let source = LedgerSource::open(&args.copy, ExternalPaths::Exclude, context.reporter())?;
        let begin = Instant::now();
        let remains = source.check(None, expected.as_ref().map(ExpectedService::parts))?;
        if expected.is_none() && remains.refusal.is_none() {
            return Err(missing_certificate());
        }
        let duration = begin.elapsed();
        let rehearsals = read_recovery_drills(&mut Tx::new(remains.state.clone()), remains.threshold)?;
        let url = profile_url(&remains.service, context);
        let (comparison, renewed_members) = live_service::compare(&remains, url).await;
        let recorded = source.recorded_end(&remains);
        let loss =
            DataLoss::estimate(comparison, recorded.and_then(|end| end.complete_at), remains.signed_at, client::now());
        Ok(Self {
            remains,
            comparison,
            loss,
            duration,
            rehearsals,
            renewed_members,
            is_end_checked: recorded.is_some(),
        })
    }

    /// Returns the reasons why the recovery drill failed, each with its remedy.
    fn faults(&self, args: &ServiceRehearseArgs, now: i64) -> Vec<String> {
        let mut faults = Vec::new();
        faults.extend(self.remains.refusal.clone());
        if let Comparison::Diverged { .. } = self.comparison {
            faults.push(format!(
                "the running service does not have this copy's transaction {}, so the service was rolled back or the \
                 copy belongs to a fork. Keep the copy, tell the other members, and start a new backup in another \
                 directory",
                self.remains.last
            ));
        } else {
            faults.extend(args.max_loss.and_then(|most| self.loss.excess(most)).map(str::to_owned));
        }
        if args.max_time.is_some_and(|most| self.duration > most) {
            faults.push("reading the backup took longer than --max-time".to_owned());
        }
        if !self.rehearsals.are_enough(now) {
            faults.push(
                "too few members have tested their recovery share in the last 400 days. Each share holder should run \
                 `cgs member rehearse`"
                    .to_owned(),
            );
        }
        faults
    }

    fn show(&self, args: &ServiceRehearseArgs, faults: &[String], context: &Context) -> Result {
        let mut value = empty_record(args, faults);
        let found = json!({
            "remains": self.remains.value(),
            "serviceHas": self.comparison.service_has().map(|id| id.to_string()),
            "lostTransactions": self.loss.transactions,
            "firstLostTransaction": self.comparison.first_missing().map(|first| first.id.to_string()),
            "lostSeconds": self.loss.seconds,
            "readSeconds": self.duration.as_secs_f64(),
            "holders": self.rehearsals.value(),
            "renewedMembers": self.renewed_members,
            "isEndChecked": self.is_end_checked,
            "isRecoverable": self.remains.refusal.is_none(),
        });
        extend(&mut value, "", found);
        // Print JSON on a single line, so that the reports of many drills can be appended to one file.
        let shown = context.output.entry(&value, || {
            let mut table = Table::pairs();
            for (label, fact) in self.remains.facts() {
                table.pair(label, fact);
            }
            table.pair("read", format!("in {:.1} s", self.duration.as_secs_f64()));
            table.pair("would be lost", self.loss.text(self.comparison));
            table.pair("last drill", self.rehearsals.text());
            let next = format!(
                "if all nodes are lost: cgs service recover NEW_DIRECTORY --from {} --address HOST:PORT",
                shell_path(&args.copy)
            );
            let verdict = match (&self.remains.refusal, faults) {
                (Some(why), _) => format!("NOT recoverable: {why}"),
                (None, faults) if matches!(self.comparison, Comparison::Diverged { .. }) => {
                    format!("NOT a backup of the running service: {}", faults.join("; "))
                }
                (None, []) => format!("recoverable\n{next}"),
                (None, faults) => format!("recoverable, but {}\n{next}", faults.join("; ")),
            };
            format!("verdict: {verdict}\n\n{}", table.to_string().trim_end())
        });
        Ok(shown?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_with_units() {
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        assert_eq!(parse_duration("1d"), Ok(Duration::from_secs(86_400)));
        for wrong in ["", "2", "h", "2 weeks", "2hh", "-1h", "99999999999999999999d", "2ü"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }
}
