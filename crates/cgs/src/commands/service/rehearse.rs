//! `cgs service rehearse`: a recovery drill that reads a copy of the ledger as a recovery would, without changing
//! anything.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use client::{Connection, Service, TxId};
use crypto::shell_path;
use governance::{
    members::{self, RecoveryRole, Status},
    recovery,
};
use kv::Tx;
use serde_json::json;
use tokio::time::timeout;

use super::recover::{LedgerSource, remains::RecoverableState};
use crate::{
    context::Context,
    error::{CliError, Exit, Result, usage},
    output::{Table, short},
    support::{
        key_files,
        recovery_drills::{RecoveryDrills, ShareHolder},
    },
};

/// Maximum time to wait for the live service to report its last transaction.
const LIVE_SERVICE_TIMEOUT: Duration = Duration::from_secs(5);

/// Run a recovery drill to check that the service can be recovered from a backup
///
/// This command reads and verifies the backup as `cgs service recover` would, and compares it with the
/// running service. It reports what would be lost, how long the backup takes to read, which members are
/// needed, and when each of them last ran `cgs member rehearse`. It does not start a node, write any
/// files or change the service. Schedule it to run weekly, for example with cron.
///
/// The exit code is 13 if --max-loss or --max-time is exceeded, or if too few members have run a drill
/// in the last 400 days. It is 14 if the backup fails verification.
///
///   cgs service rehearse /backups/cgs
///   cgs service rehearse /backups/cgs --max-loss 2h --max-time 5m --output json >> rehearsals.jsonl
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceRehearseArgs {
    /// A backup created by `cgs ledger backup`, or the directory of a stopped node
    #[arg(value_name = "COPY")]
    copy: PathBuf,
    /// Fail if the data loss in a recovery would exceed this duration, such as 30m, 2h or 1d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    max_loss: Option<Duration>,
    /// Fail if reading the backup takes longer than this
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    max_time: Option<Duration>,
    /// Fail unless the latest service certificate in the ledger matches this PEM file
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
}

pub(super) async fn run(args: &ServiceRehearseArgs, context: &Context) -> Result {
    let expected = args
        .service_cert
        .as_deref()
        .map(key_files::read_service_certificate)
        .transpose()?;
    let expected = args.service_cert.as_deref().zip(expected.as_ref());
    let source = LedgerSource::from_path(&args.copy, context)?;
    let begin = Instant::now();
    let remains = RecoverableState::read(&source.ledger, &source.snapshots, source.log.as_deref(), expected)?;
    let duration = begin.elapsed();
    let mut tx = Tx::new(remains.state.clone());
    let obstacle = recovery::check_recoverable(&mut tx).err().map(|why| why.to_string());
    let rehearsals = read_recovery_drills(&mut tx, remains.threshold)?;
    let living = live_service_commit(&remains).await;
    let rehearsed = DrillReport {
        loss: DataLoss::estimate(&remains, living, client::now()),
        remains,
        living,
        duration,
        rehearsals,
        obstacle,
    };
    let faults = rehearsed.faults(args, client::now());
    rehearsed.show(args, &faults, context)?;
    if faults.is_empty() {
        Ok(())
    } else {
        Err(CliError::Verdict(Exit::NotAsExpected))
    }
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

/// Reads the recovery share holders and the dates of their last recovery drills from the ledger state.
fn read_recovery_drills(tx: &mut Tx, needed: u64) -> Result<RecoveryDrills> {
    let damaged = |why: governance::GovernanceError| usage!("invalid ledger: {why}");
    let mut holders = Vec::new();
    for (id, info) in members::all(tx).map_err(damaged)? {
        let role = members::recovery_role(tx, &id, &info);
        if info.status != Status::Active || role == RecoveryRole::NonParticipant {
            continue;
        }
        let last = recovery::valid_rehearsal(tx, &id).map_err(damaged)?;
        holders.push(ShareHolder {
            name: info.name().map_or_else(|| short(&id).to_owned(), str::to_owned),
            is_owner: role == RecoveryRole::Owner,
            rehearsed: last.map(|rehearsal| rehearsal.at),
        });
    }
    Ok(RecoveryDrills::new(needed, holders))
}

/// Asks the nodes listed in the ledger copy for their last committed transaction. Returns `None` if no node responds as
/// this service.
async fn live_service_commit(remains: &RecoverableState) -> Option<TxId> {
    let urls = node::published_addresses(&remains.state);
    let mut urls = urls.into_iter().map(|address| format!("https://{address}"));
    let first = urls.next()?;
    let connection = Connection::new(&first, remains.service.clone(), None).ok()?;
    let connection = connection.also_at(urls).ok()?;
    let service = Service::without_pin(connection);
    timeout(LIVE_SERVICE_TIMEOUT, service.commit()).await.ok()?.ok()
}

/// The data that would be lost by recovering from the ledger copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct DataLoss {
    /// Number of lost transactions, or `None` if no node responds.
    transactions: Option<u64>,
    /// Seconds since the copy's last signature, or 0 if no transactions have happened since.
    seconds: Option<u64>,
}

impl DataLoss {
    fn estimate(remains: &RecoverableState, living: Option<TxId>, now: i64) -> Self {
        let age = remains.signed_at.and_then(|at| u64::try_from(now - at).ok());
        let transactions = living.map(|living| living.seqno.saturating_sub(remains.last.seqno));
        Self {
            transactions,
            seconds: if transactions == Some(0) { Some(0) } else { age },
        }
    }

    fn text(&self) -> String {
        let age = self
            .seconds
            .map(|seconds| format!(" from the last {}", format_duration(seconds)));
        let age = age.unwrap_or_default();
        match self.transactions {
            Some(0) => "nothing".to_owned(),
            Some(1) => format!("1 transaction{age}"),
            Some(count) => format!("{count} transactions{age}"),
            None => format!(
                "any transactions{age} that are not in the backup (no node responded, so their number is unknown)"
            ),
        }
    }
}

struct DrillReport {
    remains: RecoverableState,
    living: Option<TxId>,
    loss: DataLoss,
    duration: Duration,
    rehearsals: RecoveryDrills,
    /// The reason why a recovery could not start, if there is one.
    obstacle: Option<String>,
}

impl DrillReport {
    /// Returns the reasons why the recovery drill failed, each with its remedy.
    fn faults(&self, args: &ServiceRehearseArgs, now: i64) -> Vec<String> {
        let mut faults = Vec::new();
        faults.extend(self.obstacle.clone());
        let lost = self.loss.seconds.map(Duration::from_secs);
        if let Some(most) = args.max_loss
            && lost.is_none_or(|lost| lost > most)
        {
            faults.push("the data loss would exceed --max-loss. Run `cgs ledger backup` more often".to_owned());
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
        let value = json!({
            "rehearsedAt": client::now(),
            "copy": args.copy,
            "remains": self.remains.value(),
            "serviceHas": self.living.map(|id| id.to_string()),
            "lostTransactions": self.loss.transactions,
            "lostSeconds": self.loss.seconds,
            "readSeconds": self.duration.as_secs_f64(),
            "holders": self.rehearsals.value(),
            "isRecoverable": self.obstacle.is_none(),
            "faults": faults,
        });
        // Print JSON on a single line, so that the reports of many drills can be appended to one file.
        let shown = context.output.entry(&value, || {
            let mut table = Table::pairs();
            self.remains.describe(&mut table);
            table.pair("read", format!("in {:.1} s", self.duration.as_secs_f64()));
            table.pair("would be lost", self.loss.text());
            table.pair("last drill", self.rehearsals.text());
            let next = format!(
                "if all nodes are lost: cgs service recover NEW_DIRECTORY --from {} --address HOST:PORT",
                shell_path(&args.copy)
            );
            let verdict = match (&self.obstacle, faults) {
                (Some(why), _) => format!("NOT recoverable: {why}"),
                (None, []) => format!("recoverable\n{next}"),
                (None, faults) => format!("recoverable, but {}\n{next}", faults.join("; ")),
            };
            format!("verdict: {verdict}\n\n{}", table.to_string().trim_end())
        });
        Ok(shown?)
    }
}

/// Formats a duration in the largest unit that gives a count of at least two, for example `2 hours`.
fn format_duration(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let (number, unit) = units
        .into_iter()
        .find(|(length, _)| seconds >= 2 * length)
        .map_or((seconds, "second"), |(length, unit)| (seconds / length, unit));
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {unit}{plural}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_and_formatted_with_units() {
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        assert_eq!(parse_duration("1d"), Ok(Duration::from_secs(86_400)));
        for wrong in ["", "2", "h", "2 weeks", "2hh", "-1h", "99999999999999999999d", "2ü"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
        assert_eq!(format_duration(1), "1 second");
        assert_eq!(format_duration(7300), "2 hours");
    }
}
