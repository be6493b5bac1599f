//! Reads the last known state of a service from its ledger files.

use std::path::Path;

use ::ledger::{
    LedgerError,
    chunk::Selection,
    entry, files,
    signature::cose_bytes,
    tables,
    verify::{Options, Report, verify_directories},
};
use client::TxId;
use crypto::{Certificate, cose::Sign1};
use governance::members::{self, RecoveryRole, Status};
use kv::{State, Tx, UNIT_KEY};
use serde_json::{Value, json};

use crate::{
    commands::ledger,
    error::{CliError, Result, usage},
    output::{ProgressLine, Table, date, one_line, pluralise, short},
};

/// A service's state as of the last signed transaction in its ledger.
pub(in crate::commands::service) struct RecoverableState {
    pub(in crate::commands::service) service: Certificate,
    /// The last signed transaction.
    pub(in crate::commands::service) last: TxId,
    report: Report,
    /// Time of the last signature in Unix seconds, according to the node's clock.
    pub(in crate::commands::service) signed_at: Option<i64>,
    /// The public tables after the last signed transaction.
    pub(in crate::commands::service) state: State,
    /// The name and recovery role of each active member.
    members: Vec<(String, RecoveryRole)>,
    pub(in crate::commands::service) threshold: u64,
}

impl RecoverableState {
    /// Verifies a ledger and reads the service's final state from it. `log` is a stopped node's Raft log, which may
    /// contain further transactions. `expected` is the expected service certificate and the file that it came from.
    pub(in crate::commands::service) fn read(
        directory: &Path,
        snapshots: &Path,
        log: Option<&Path>,
        expected: Option<(&Path, &Certificate)>,
    ) -> Result<Self> {
        let options = Options {
            incomplete_tail: true,
            ..Options::default()
        };
        let mut line = ProgressLine::for_directory(directory);
        let others = if snapshots.exists() {
            vec![snapshots]
        } else {
            Vec::new()
        };
        let report = verify_directories(directory, &others, options, &mut |progress| {
            line.show(
                progress.bytes,
                format_args!("verified (transaction {})", progress.seqno),
            );
        });
        line.end();
        let report = report?;
        if let Some((file, service)) = expected {
            ledger::check_service(&report, file, service, directory)?;
        }
        let last = report.services.last().map(|seen| seen.certificate.clone());
        let service = last.ok_or_else(|| CliError::usage("the ledger ends before its first signature"))?;
        let (state, signed_at) = match log.and_then(Path::parent) {
            Some(node) => {
                let unreadable = |why: node::NodeError| usage!("{}: {why}", node.display());
                with_time(node::last_signed_state(directory, node).map_err(unreadable)?)?
            }
            None => last_state(directory, report.verified.unwrap_or_default())?,
        };
        let last = state.tx_id();
        let mut tx = Tx::new(state.clone());
        let damaged = |why: governance::GovernanceError| usage!("invalid ledger: {why}");
        let mut members = Vec::new();
        for (id, info) in members::all(&mut tx).map_err(damaged)? {
            if info.status == Status::Active {
                let name = info.name().unwrap_or_else(|| short(&id)).to_owned();
                members.push((name, members::recovery_role(&mut tx, &id, &info)));
            }
        }
        let threshold = governance::service::configuration(&mut tx)
            .map_err(damaged)?
            .recovery_threshold;
        Ok(Self {
            service,
            last,
            report,
            signed_at,
            state,
            members,
            threshold,
        })
    }

    fn with_shares(&self) -> Vec<&str> {
        let holds = |role: RecoveryRole| role != RecoveryRole::NonParticipant;
        self.members
            .iter()
            .filter(|(_, role)| holds(*role))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    pub(super) fn last(&self) -> String {
        self.last.to_string()
    }

    pub(in crate::commands::service) fn value(&self) -> Value {
        json!({
            "service": self.service.id(),
            "lastTransactionId": self.last(),
            "signedAt": self.signed_at,
            "unsignedTransactions": self.unsigned(),
            "members": self.members.iter().map(|(name, _)| name).collect::<Vec<_>>(),
            "recoveryThreshold": self.threshold,
            "withShares": self.with_shares(),
        })
    }

    /// Returns the number of transactions that follow the last signed transaction.
    fn unsigned(&self) -> u64 {
        let last = self.report.last.map_or(0, |last| last.seqno);
        last.saturating_sub(self.last.seqno)
    }

    /// Adds rows that summarise the recoverable state to `table`.
    pub(in crate::commands::service) fn describe(&self, table: &mut Table) {
        let names = |names: Vec<&str>| one_line(&names.join(", ")).into_owned();
        let status = self.report.services.last().map_or("", |seen| &seen.status);
        table.pair("service", format!("{}, {}", self.service.id(), status));
        let signed = self
            .signed_at
            .map(|time| format!(", signed on {} at {}", date(time), time_of_day(time)));
        table.pair(
            "recovered",
            format!("up to transaction {}{}", self.last(), signed.unwrap_or_default()),
        );
        let cut = self.unsigned() + u64::from(self.report.incomplete_tail > 0);
        if cut > 0 {
            table.pair(
                "discarded",
                format!(
                    "{} after the last signature, never confirmed to any client",
                    pluralise(cut, "transaction")
                ),
            );
        }
        table.pair(
            "members",
            names(self.members.iter().map(|(name, _)| name.as_str()).collect()),
        );
        table.pair(
            "shares",
            format!("{} needed, held by {}", self.threshold, names(self.with_shares())),
        );
    }
}

/// Formats a Unix time as `HH:MM UTC`.
fn time_of_day(time: i64) -> String {
    let minutes = time.rem_euclid(86_400) / 60;
    format!("{:02}:{:02} UTC", minutes / 60, minutes % 60)
}

/// Returns `state` together with the time of its last signature.
fn with_time(state: State) -> Result<(State, Option<i64>), LedgerError> {
    let signature = state.get(tables::COSE_SIGNATURES, &UNIT_KEY);
    let signature = signature.map(|signature| cose_bytes(&signature.value)).transpose()?;
    let time = signature.map(|cose| Sign1::from_bytes(&cose)).transpose()?;
    let time = time.and_then(|message| message.issued_at());
    Ok((state, time))
}

/// Replays the ledger up to `last`, and returns the public tables and the time of the last signature.
fn last_state(directory: &Path, last: TxId) -> Result<(State, Option<i64>), LedgerError> {
    let mut state = State::default();
    let mut signed_at = None;
    for name in files::chunks(directory, Selection::default())? {
        let mut chunk = files::open(directory, name)?;
        while state.tx_id().seqno < last.seqno {
            let Some(positioned) = chunk.next_entry()? else { break };
            let entry = entry::decode(&positioned.bytes)?;
            if let Some(json) = entry.public.get(tables::COSE_SIGNATURES, &UNIT_KEY).flatten() {
                signed_at = Sign1::from_bytes(&cose_bytes(json)?)?.issued_at();
            }
            state.apply(entry.tx_id, &entry.public);
        }
    }
    Ok((state, signed_at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_utc() {
        assert_eq!([time_of_day(0), time_of_day(1_700_000_000)], ["00:00 UTC", "22:13 UTC"]);
    }
}
