//! Groups the clean room log into runs.
//!
//! The ledger does not identify runs, and a clean room renews its evidence while it works. A run therefore ends where
//! the next must have begun: when a key or consent check is requested again, a party changes its consent, or nothing
//! happens for a day. `cgs room run` also records its workload's start and end, and requests each key twice.

use std::collections::BTreeSet;

use client::{LogEntry, ReleaseDetails, ResultState};
use protocol::owner_access::RENEWAL_KIND;
use tasks::jobs::execution::ExecutionEvent;

use super::phrase::LogPhrase;

/// Seconds of inactivity after which the next log entry starts a new run.
const RUN_GAP_SECONDS: i64 = 24 * 3600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogLine {
    /// When the entry was recorded, in Unix seconds.
    pub(super) at: Option<i64>,
    pub(super) transaction: String,
    pub(super) phrase: LogPhrase,
}

/// What the service's other records add to a log entry.
#[derive(Debug, Default)]
pub(super) struct EntryDetails<'a> {
    /// The state of the result that the entry announces.
    pub(super) result: Option<ResultState>,
    pub(super) release: Option<&'a ReleaseDetails>,
    pub(super) execution: Option<ExecutionEvent>,
}

/// The log lines from the start of one clean room until the start of the next.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) lines: Vec<LogLine>,
    /// Whether the clean room's evidence is known to have satisfied the attestation policy, because the clean room
    /// received a key release or charged a budget during this run.
    pub(super) is_proven: bool,
    /// Whether any key went to a trusted host, or `None` if the details of no key release are known.
    pub(super) is_on_trusted_host: Option<bool>,
    /// Names of the parties whose consent was withdrawn when the run began.
    pub(super) withdrawn: Vec<String>,
    /// The state of the run's most recent result.
    pub(super) result: Option<ResultState>,
    /// The items released to the clean room during this run.
    items: BTreeSet<String>,
    /// The digest of the evidence for the latest key release.
    evidence: Option<String>,
    is_executing: bool,
    is_over: bool,
}

impl Run {
    /// Returns the time of the run's first line.
    pub(super) fn began(&self) -> Option<i64> {
        self.lines.iter().find_map(|line| line.at)
    }

    /// Returns the sequence number of the run's first line.
    pub(super) fn first(&self) -> Option<u64> {
        seqno(&self.lines.first()?.transaction)
    }
}

/// Groups log lines into runs. Lines must be added oldest first.
#[derive(Debug, Default)]
pub(super) struct RunsBuilder {
    runs: Vec<Run>,
    /// The parties whose consent is currently withdrawn.
    withdrawn: Vec<String>,
}

impl RunsBuilder {
    pub(super) fn add(&mut self, entry: &LogEntry, phrase: LogPhrase, details: EntryDetails<'_>) {
        if let (true, LogPhrase::Act(party, _)) = (entry.kind == "consent" && entry.subject.is_none(), &phrase) {
            self.withdrawn.retain(|other| other != party);
            if entry.text.as_deref() == Some("withdrawn") {
                self.withdrawn.push(party.clone());
            }
        }
        let line = LogLine { at: entry.time, transaction: entry.transaction_id.clone(), phrase };
        let is_of_member = matches!(line.phrase, LogPhrase::Act(..));
        // One run can renew its tokens for an owner's services any number of times.
        let is_renewal = entry.kind == "release" && entry.text.as_deref() == Some(RENEWAL_KIND);
        let item = (entry.kind == "release" && !is_renewal).then(|| format!("{:?} {:?}", entry.text, entry.subject));
        let evidence = details.release.map(|details| &details.release.evidence_digest);
        let is_next = self.runs.last().is_none_or(|run| {
            let last = run.lines.iter().rev().find_map(|line| line.at);
            let has_paused = last.zip(line.at).is_some_and(|(last, at)| at.saturating_sub(last) > RUN_GAP_SECONDS);
            let is_same_room = run.is_executing && evidence.is_some() && evidence == run.evidence.as_ref();
            let is_repeated = item.as_ref().is_some_and(|item| run.items.contains(item));
            run.is_over || has_paused || (is_repeated && !is_same_room)
        });
        if is_next && !is_of_member {
            self.runs.push(Run { withdrawn: self.withdrawn.clone(), ..Run::default() });
        }
        // Member actions before the first run do not belong to any run.
        let Some(run) = self.runs.last_mut() else { return };
        run.is_over |= entry.kind == "consent";
        run.is_proven |= item.is_some() || is_renewal || entry.kind == "charge";
        run.items.extend(item);
        if let Some(ReleaseDetails { release, trusted_host, .. }) = details.release {
            run.evidence = Some(release.evidence_digest.clone());
            run.is_on_trusted_host = run.is_on_trusted_host.max(Some(trusted_host.is_some()));
        }
        match details.execution {
            Some(ExecutionEvent::Started { .. }) => run.is_executing = true,
            Some(ExecutionEvent::Ended { .. }) => run.is_over = true,
            None => {}
        }
        // Only clean room entries set the run's result state, because a member's entry can be about reviewing or
        // opening the result of a previous run.
        run.result = details.result.filter(|_| !is_of_member).or(run.result);
        run.lines.push(line);
    }

    pub(super) fn finish(mut self) -> Vec<Run> {
        self.runs.reverse();
        self.runs
    }
}

/// Returns the sequence number of a transaction ID.
pub(super) fn seqno(transaction: &str) -> Option<u64> {
    transaction.parse::<client::TxId>().ok().map(|id| id.seqno)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn runs(entries: &[(&str, &str, i64)]) -> Vec<Run> {
        let mut runs = RunsBuilder::default();
        for (at, (kind, text, time)) in entries.iter().enumerate() {
            let entry = json!({ "transactionId": format!("2.{at}"), "time": time, "kind": kind, "text": text });
            let phrase = match *kind {
                "consent" => LogPhrase::Act("Ada".into(), (*text).into()),
                _ => LogPhrase::Fact((*text).into()),
            };
            runs.add(&serde_json::from_value(entry).unwrap(), phrase, EntryDetails::default());
        }
        runs.finish()
    }

    fn lengths(runs: &[Run]) -> Vec<usize> {
        runs.iter().map(|run| run.lines.len()).collect()
    }

    #[test]
    fn repeated_release_starts_new_run() {
        let one = [("release", "consent", 0), ("event", "opens", 1), ("release", "key", 2), ("event", "trained", 9000)];
        let twice = runs(&[one, one].concat());
        assert_eq!(lengths(&twice), [4, 4]);
        assert!(twice.iter().all(|run| run.is_proven));
        assert_eq!(twice.first().and_then(Run::first), Some(4));
    }

    #[test]
    fn recorded_execution_is_one_run_and_shows_its_trusted_host() {
        let mut runs = RunsBuilder::default();
        // The second clean room is killed, and the third finds no data.
        for (evidence, steps) in [
            ("a", &["consent", "key", "started", "key", "ended"][..]),
            ("b", &["consent", "key", "started", "key"]),
            ("c", &["consent", "started", "ended"]),
        ] {
            for step in steps {
                let execution = serde_json::from_value(json!({ "execution": step, "workload": "sh" })).ok();
                let kind = if execution.is_some() { "event" } else { "release" };
                let entry = json!({ "transactionId": "2.1", "kind": kind, "text": step });
                let release = json!({
                    "seqno": 1, "transactionId": "2.1", "kind": step, "item": "", "evidenceDigest": evidence,
                    "policy": "contract", "policyVersion": "", "trustedHost": "Elm",
                });
                let release: ReleaseDetails = serde_json::from_value(release).unwrap();
                let details =
                    EntryDetails { result: None, release: execution.is_none().then_some(&release), execution };
                runs.add(&serde_json::from_value(entry).unwrap(), LogPhrase::Fact(String::new()), details);
            }
        }
        let runs = runs.finish();
        assert_eq!(lengths(&runs), [3, 4, 5]);
        assert!(runs.iter().all(|run| run.is_on_trusted_host == Some(true)));
    }

    #[test]
    fn token_renewals_continue_the_run() {
        let renewal = ("release", RENEWAL_KIND, 900);
        assert_eq!(lengths(&runs(&[("release", "secret", 0), renewal, renewal])), [3]);
    }

    #[test]
    fn opening_earlier_result_keeps_current_run_state() {
        let entry: LogEntry = serde_json::from_value(json!({ "transactionId": "2.1", "kind": "result" })).unwrap();
        let mut runs = RunsBuilder::default();
        let with_state = |state| EntryDetails { result: Some(state), ..EntryDetails::default() };
        runs.add(&entry, LogPhrase::Fact("announced".into()), with_state(ResultState::Pending));
        runs.add(&entry, LogPhrase::Act("Birch".into(), "opened".into()), with_state(ResultState::Approved));
        assert_eq!(runs.finish()[0].result, Some(ResultState::Pending));
    }

    #[test]
    fn run_after_consent_withdrawal_lists_party() {
        let runs = runs(&[("release", "key", 0), ("consent", "withdrawn", 1), ("event", "was refused", 2)]);
        assert_eq!(lengths(&runs), [1, 2]);
        assert_eq!((runs[0].is_proven, &runs[0].withdrawn), (false, &vec!["Ada".to_owned()]));
        assert!(runs[1].withdrawn.is_empty());
    }

    #[test]
    fn run_ends_after_idle_day_and_ignores_earlier_actions() {
        let runs = runs(&[("consent", "given", 0), ("event", "a", 1), ("event", "b", 2 + RUN_GAP_SECONDS)]);
        assert_eq!(lengths(&runs), [1, 1]);
    }
}
