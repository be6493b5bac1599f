//! Supplies results from the ledger that a replay cannot reproduce: scripts that exceeded a time or memory limit (D39,
//! D41), and certificates, which contain random values.

use std::collections::BTreeMap;

use crate::records::{table_writes, utf8};

use bytes::Bytes;
use crypto::{Certificate, certificates_from_pem, issue::Validity};
use governance::{Issuer, PlaceholderIssuer, proposals::ProposalInfo};
use handler::is_truthy;
use ledger::{ballots, entry::Entry, tables};
use parking_lot::Mutex;
use protocol::api::{ProposalState, ScriptFailure};
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};
use serde_json::Value;

const APPLY_FAILED: &str = "Failed to apply(): ";
const CRASHED: &str = "the script ended its interpreter: ";

/// Observations collected while replaying the scripts of one decision.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReplayNotes {
    /// Each member's vote, or `None` if its ballot script failed.
    pub(crate) votes: BTreeMap<String, Option<bool>>,
    /// Messages for the scripts that were skipped because the ledger records that they exceeded a limit.
    pub(crate) limits: Vec<String>,
    /// The reason why the auditor's machine could not run a script, if any.
    pub(crate) unable: Option<String>,
}

/// A script engine for audits. It runs scripts normally, but returns the recorded failure for any script that
/// originally exceeded a limit.
pub(crate) struct ReplayEngine<'a> {
    engine: &'a dyn Engine,
    /// The caller ID passed to the script engine, which runs only one script at a time for each caller. It is the
    /// transaction ID rather than a member ID, so that one member's scripts can run for several decisions concurrently.
    caller: String,
    /// The proposal records that the transaction wrote, by proposal ID.
    proposals: BTreeMap<String, ProposalInfo>,
    notes: Mutex<ReplayNotes>,
}

impl<'a> ReplayEngine<'a> {
    pub(crate) fn new(engine: &'a dyn Engine, entry: &Entry<'_>) -> Self {
        let written = table_writes(entry, tables::PROPOSALS_INFO);
        let record =
            |(id, value): (&Bytes, &Option<Bytes>)| Some((utf8(id), serde_json::from_slice(value.as_ref()?).ok()?));
        Self {
            engine,
            caller: entry.tx_id.to_string(),
            proposals: written.filter_map(record).collect(),
            notes: Mutex::default(),
        }
    }

    pub(crate) fn into_notes(self) -> ReplayNotes {
        let mut notes = self.notes.into_inner();
        for record in self.proposals.values() {
            for (member, ballot) in &record.ballots {
                // Standard ballots with a constant vote are counted without being run, so add their votes here.
                let vote = ballots::constant_vote(ballot).filter(|_| !record.limited_ballots.contains_key(member));
                notes.votes.extend(vote.map(|vote| (member.clone(), Some(vote))));
            }
        }
        notes
    }

    /// Returns the recorded failure if the ledger says that this script call exceeded a time or memory limit.
    fn recorded_limit(&self, call: &Call) -> Option<ScriptError> {
        if let Some((proposal, member)) = parse_ballot_module(&call.module_name) {
            return parse_limit_failure(self.proposals.get(proposal)?.limited_ballots.get(member)?, "");
        }
        let proposal = call.arguments.get(1).and_then(Value::as_str).filter(|_| call.function == "apply")?;
        let record = self.proposals.get(proposal).filter(|record| record.state == ProposalState::Failed)?;
        parse_limit_failure(record.failure.as_ref()?, APPLY_FAILED)
    }

    /// For a call to the constitution's `resolve` function, returns a message for each ballot that gave no vote because
    /// its script exceeded a time or memory limit, in this or a previous transaction.
    fn limited_ballots(&self, call: &Call) -> Vec<String> {
        let proposal = call.arguments.get(3).and_then(Value::as_str).filter(|_| call.function == "resolve");
        let limited = proposal.and_then(|proposal| self.proposals.get(proposal)).map(|record| &record.limited_ballots);
        let missing =
            |(member, failure): (&String, &ScriptFailure)| format!("the ballot of member {member}: {}", failure.reason);
        limited.into_iter().flatten().map(missing).collect()
    }
}

impl ReplayNotes {
    fn record_outcome(&mut self, call: &Call, result: &Result<ScriptOutcome, ScriptError>) {
        if let Some((_, member)) = parse_ballot_module(&call.module_name) {
            self.votes.insert(member.to_owned(), result.as_ref().ok().map(|outcome| is_truthy(&outcome.value)));
        }
        if let Err(why) = result
            && !why.is_scripts_fault()
        {
            self.unable = Some(why.to_string());
        }
    }
}

impl Engine for ReplayEngine<'_> {
    fn run(
        &self,
        _member: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        let limit = self.recorded_limit(call);
        let result = match &limit {
            Some(error) => Err(error.clone()),
            None => self.engine.run(&self.caller, call, tables, budget).map_err(|error| match error {
                // The ledger records no limit, so the node took this for an exception, as versions before 0.4 did.
                ScriptError::MemoryExhausted { reason, trace } => ScriptError::Threw { reason, trace },
                other => other,
            }),
        };
        let mut notes = self.notes.lock();
        notes.limits.extend(self.limited_ballots(call));
        notes
            .limits
            .extend(limit.filter(|_| call.function == "apply").map(|error| format!("applying the proposal: {error}")));
        notes.record_outcome(call, &result);
        result
    }
}

/// A certificate issuer for replays. It returns a certificate from the audited transaction if that certificate matches
/// the request and is signed by the service.
///
/// Certificates issued for a proposal that later failed are not recorded, so a [`PlaceholderIssuer`] generates them. If the
/// transaction should have recorded such a certificate, the replayed writes will differ.
pub(crate) struct RecordedCertificates(Vec<Certificate>);

impl RecordedCertificates {
    pub(crate) fn from_entry(entry: &Entry<'_>) -> Self {
        let values = entry.public.maps().flat_map(|(_, writes)| writes.values().flatten());
        let texts = values
            .filter(|value| value.windows(PEM_CERTIFICATE_HEADER.len()).any(|part| part == PEM_CERTIFICATE_HEADER))
            .flat_map(record_strings);
        Self(texts.flat_map(|text| certificates_from_pem(&text).unwrap_or_default()).collect())
    }

    /// Returns the recorded, service-issued certificate with the key and subject of `model` and the given validity.
    /// Falls back to `model`.
    fn find(&self, model: Certificate, validity: Validity, service: &Certificate) -> Certificate {
        let last = validity.from + i64::from(validity.days) * SECONDS_PER_DAY - 1;
        let is_meant = |recorded: &&Certificate| {
            let is_for = (recorded.spki_der(), recorded.subject()) == (model.spki_der(), model.subject());
            is_for
                && (recorded.not_before(), recorded.not_after()) == (validity.from, last)
                && recorded.verify_issued_by(service).is_ok()
        };
        self.0.iter().find(is_meant).cloned().unwrap_or(model)
    }
}

impl Issuer for RecordedCertificates {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        Ok(self.find(PlaceholderIssuer::new()?.endorse(request, validity, service)?, validity, service))
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        Ok(self.find(PlaceholderIssuer::new()?.renew(service, validity)?, validity, service))
    }
}

/// Extracts the proposal ID and member ID from a ballot's module name.
fn parse_ballot_module(module: &str) -> Option<(&str, &str)> {
    let rest = module.strip_prefix(tables::PROPOSALS_INFO)?.strip_prefix('[')?;
    let (proposal, rest) = rest.split_once("].ballots[m[")?;
    Some((proposal, rest.strip_suffix("]]")?))
}

/// Converts a recorded script failure to the limit that it exceeded. Returns `None` for other failures.
fn parse_limit_failure(failure: &ScriptFailure, prefix: &str) -> Option<ScriptError> {
    let reason = failure.reason.strip_prefix(prefix)?;
    if let Some(how) = reason.strip_prefix(CRASHED) {
        return Some(ScriptError::Crashed { how: how.to_owned() });
    }
    [ScriptError::TimeLimit, ScriptError::MemoryLimit].into_iter().find(|limit| limit.to_string() == reason)
}

const SECONDS_PER_DAY: i64 = 86_400;
const PEM_CERTIFICATE_HEADER: &[u8] = b"-----BEGIN CERTIFICATE-----";

/// Returns the strings in a record: the string fields of a JSON object, or else the record itself.
fn record_strings(value: &Bytes) -> Vec<String> {
    match serde_json::from_slice(value) {
        Ok(Value::Object(members)) => members.values().filter_map(Value::as_str).map(str::to_owned).collect(),
        Ok(Value::String(text)) => vec![text],
        _ => vec![utf8(value)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_ballots_are_identified_by_their_module() {
        let module = format!("{}[p1].ballots[m[ada]]", tables::PROPOSALS_INFO);
        assert_eq!(parse_ballot_module(&module), Some(("p1", "ada")));
        assert_eq!(parse_ballot_module("public:ccf.gov.constitution[0]"), None);
    }

    #[test]
    fn limit_failures_are_recognised_by_their_text() {
        let limit = |reason: &str, prefix| {
            parse_limit_failure(&ScriptFailure { reason: reason.into(), trace: None }, prefix)
                .map(|limit| limit.to_string())
        };
        for error in [ScriptError::TimeLimit, ScriptError::MemoryLimit, ScriptError::Crashed { how: "signal 9".into() }]
        {
            let text = error.to_string();
            assert_eq!(limit(&text, ""), Some(text.clone()));
            assert_eq!(limit(&format!("{APPLY_FAILED}{text}"), APPLY_FAILED), Some(text));
        }
        assert_eq!(limit("Error: no", ""), None);
    }
}
