//! Reads the last known state of a service from its ledger files.

use std::path::Path;

use ::ledger::{
    LedgerError,
    signature::cose_bytes,
    snapshot::SnapshotName,
    tables,
    verify::{Options, Report, VerifyError, verify_directories},
};
use client::TxId;
use crypto::{Certificate, Digest, cose::Sign1};
use governance::members;
use kv::{State, Tx, UNIT_KEY};
use node::{NodeError, RecoveryDryRun, RecoveryFiles, ReplicationError};
use protocol::api::{MemberStatus, RecoveryRole};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, usage},
    format_date, pluralise,
    progress::ProgressLine,
    short,
};
use text_diff::one_line;

use super::{host_names::HostNames, service_identity};

/// Seconds by which a recorded time may be ahead of this machine's clock and still be used.
const MAX_CLOCK_SKEW: i64 = 5;

/// A service's state as of the last signed transaction in its ledger.
pub struct RecoverableState {
    pub service: Certificate,
    /// The last signed transaction.
    pub last: TxId,
    report: Report,
    /// The Merkle root of all transactions up to and including `last`.
    pub root: Digest,
    /// Time of the last signature in Unix seconds, according to the node's clock. `None` if it is in the future.
    pub signed_at: Option<i64>,
    is_signed_in_future: bool,
    /// The reason why a node would refuse to recover the service, although its ledger is valid.
    pub refusal: Option<String>,
    /// The public tables after the last signed transaction.
    pub state: State,
    /// The name and recovery role of each active member.
    members: Vec<(String, RecoveryRole)>,
    pub threshold: u64,
}

impl RecoverableState {
    /// Verifies a ledger and the snapshots in `snapshots`, and then runs a recovering node's startup on `files` without
    /// changing them. `expected` is the expected service certificate and the file that it came from.
    pub fn read(files: RecoveryFiles<'_>, snapshots: &Path, expected: Option<(&Path, &Certificate)>) -> Result<Self> {
        let directory = files.ledger;
        let options = Options { incomplete_tail: true, ..Options::default() };
        let line = ProgressLine::for_directory(directory);
        let others = if snapshots.exists() { vec![snapshots] } else { Vec::new() };
        let report = verify_directories(directory, &others, options, &mut |progress| {
            line.show(progress.bytes, format_args!("verified (transaction {})", progress.seqno));
        });
        line.end();
        let report = report.map_err(verification_error)?;
        if let Some((file, service)) = expected {
            service_identity::check_service(&report, file, service, directory)?;
        }
        let RecoveryDryRun { state, root, refusal } = node::dry_run_recovery(files).map_err(startup_error)?;
        let last = state.tx_id();
        let claimed_time = signature_time(&state)?;
        let signed_at = claimed_time.filter(|time| is_past(*time, client::now()));
        let mut tx = Tx::new(state.clone());
        let damaged = |why: governance::GovernanceError| usage!("invalid ledger: {why}");
        let service = Certificate::from_pem(&governance::service::record(&mut tx).map_err(damaged)?.cert)?;
        let mut members = Vec::new();
        for (id, info) in members::all(&mut tx).map_err(damaged)? {
            if info.status == MemberStatus::Active {
                let name = info.name().unwrap_or_else(|| short(&id)).to_owned();
                members.push((name, members::recovery_role(&mut tx, &id, &info)));
            }
        }
        let threshold = governance::service::configuration(&mut tx).map_err(damaged)?.recovery_threshold;
        Ok(Self {
            service,
            last,
            report,
            root,
            signed_at,
            is_signed_in_future: signed_at != claimed_time,
            refusal: refusal.map(|why| why.to_string()),
            state,
            members,
            threshold,
        })
    }

    fn with_shares(&self) -> Vec<&str> {
        let holds = |role: RecoveryRole| role != RecoveryRole::NonParticipant;
        self.members.iter().filter(|(_, role)| holds(*role)).map(|(name, _)| name.as_str()).collect()
    }

    pub fn last(&self) -> String {
        self.last.to_string()
    }

    pub fn value(&self) -> Value {
        json!({
            "service": self.service.id(),
            "lastTransactionId": self.last(),
            "signedAt": self.signed_at,
            "isSignedInFuture": self.is_signed_in_future,
            "unsignedTransactions": self.unsigned(),
            "members": self.members.iter().map(|(name, _)| name).collect::<Vec<_>>(),
            "recoveryThreshold": self.threshold,
            "withShares": self.with_shares(),
            "dnsNames": HostNames::from_state(&self.state).dns_names(),
        })
    }

    /// Returns the number of transactions that follow the last signed transaction.
    fn unsigned(&self) -> u64 {
        let last = self.report.last.map_or(0, |last| last.seqno);
        last.saturating_sub(self.last.seqno)
    }

    /// Summarises the recoverable state, with a label for each fact.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = Vec::new();
        let names = |names: Vec<&str>| one_line(&names.join(", ")).into_owned();
        let status = self.report.services.last().map_or("", |seen| &seen.status);
        facts.push(("service", format!("{}, {}", self.service.id(), status)));
        let signed = self.signed_at.map(|time| format!(", signed on {} at {}", format_date(time), time_of_day(time)));
        facts.push(("recovered", format!("up to transaction {}{}", self.last(), signed.unwrap_or_default())));
        if self.is_signed_in_future {
            facts.push((
                "WARNING",
                "the last signature is dated in the future, so its time is ignored. Check the clocks of the nodes \
                 and of this machine"
                    .to_owned(),
            ));
        }
        let cut = self.unsigned() + u64::from(self.report.incomplete_tail > 0);
        if cut > 0 {
            facts.push((
                "discarded",
                format!(
                    "{} after the last signature in this copy. Another copy may have more",
                    pluralise(cut, "transaction")
                ),
            ));
        }
        facts.push(("members", names(self.members.iter().map(|(name, _)| name.as_str()).collect())));
        facts.push(("shares", format!("{} needed, held by {}", self.threshold, names(self.with_shares()))));
        let dns_names = names(HostNames::from_state(&self.state).dns_names());
        if !dns_names.is_empty() {
            facts.push(("DNS names", format!("{dns_names} (must resolve to the recovered node)")));
        }
        facts
    }
}

/// Formats a Unix time as `HH:MM UTC`.
fn time_of_day(time: i64) -> String {
    let minutes = time.rem_euclid(86_400) / 60;
    format!("{:02}:{:02} UTC", minutes / 60, minutes % 60)
}

/// Returns whether `time` has passed, allowing for a small difference between clocks. A time in the future comes from a
/// wrong clock, and says nothing about when something happened.
pub fn is_past(time: i64, now: i64) -> bool {
    time <= now.saturating_add(MAX_CLOCK_SKEW)
}

/// Returns the time that the last signature in `state` claims.
fn signature_time(state: &State) -> Result<Option<i64>, LedgerError> {
    let signature = state.get(tables::COSE_SIGNATURES, &UNIT_KEY);
    let signature = signature.map(|signature| cose_bytes(&signature.value)).transpose()?;
    let message = signature.map(|cose| Sign1::from_bytes(&cose)).transpose()?;
    Ok(message.and_then(|message| message.issued_at()))
}

/// Converts a verification failure, adding the remedy if the damaged file is a snapshot.
fn verification_error(why: VerifyError) -> TaskError {
    let is_snapshot = why.file.parse::<SnapshotName>().is_ok();
    match TaskError::from(why) {
        why @ TaskError::Ledger(_) if is_snapshot => TaskError::DamagedCopy(format!(
            "{why}. If this is the only copy, move the snapshot out of it and try again, because a recovery does not \
             need snapshots"
        )),
        why => why,
    }
}

/// Converts the error with which a recovering node would exit. Unreadable files are not evidence of damage.
fn startup_error(why: NodeError) -> TaskError {
    match why {
        NodeError::NoResumeMode | NodeError::Ledger(ReplicationError::NewerFormat { .. }) => {
            TaskError::NotAsExpected(why.to_string())
        }
        NodeError::Disk(_) | NodeError::Ledger(ReplicationError::Disk(_) | ReplicationError::Log(_)) => {
            TaskError::Node(why.to_string())
        }
        why => TaskError::DamagedCopy(format!("a node could not recover the service from this copy: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_utc() {
        assert_eq!([time_of_day(0), time_of_day(1_700_000_000)], ["00:00 UTC", "22:13 UTC"]);
    }
}
