//! A size-limited audit timeline. It keeps the first and last entries of each kind, and every important entry, such as
//! those with contradictions.

use std::collections::{BTreeMap, VecDeque};

use handler::ApiError;
use itertools::Itertools;
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    compare::Difference,
    formatting::excerpt,
    report::{Detail, Fact, Kind, Signature, TimelineEntry},
};

/// Number of entries of each kind to keep from each end of the ledger.
const MAX_ENTRIES: usize = 250;
/// Number of entries of each kind whose details are kept in full. Later entries have only excerpts.
const MAX_FULL_TEXT_ENTRIES: usize = 50;

/// A transaction's description for the timeline, with any contradictions found in it.
#[derive(Default)]
pub(crate) struct Description {
    pub(crate) kind: Kind,
    pub(crate) title: String,
    pub(crate) voter: Option<String>,
    pub(crate) facts: Vec<Fact>,
    pub(crate) checked: Vec<String>,
    pub(crate) unchecked: Vec<String>,
    pub(crate) details: Vec<Detail>,
    pub(crate) differences: Vec<Difference>,
    /// Whether the timeline must keep this entry regardless of the ledger's length.
    pub(crate) is_important: bool,
}

impl Description {
    pub(crate) fn new(kind: Kind, title: impl Into<String>) -> Self {
        Self { kind, title: title.into(), ..Self::default() }
    }

    pub(crate) fn fact(&mut self, name: &str, value: impl Into<String>) {
        self.facts.push(Fact::new(name, value));
    }

    /// Adds a fact for each `(label, field)` pair whose field is a string in `record`.
    pub(crate) fn fields(&mut self, record: &Value, fields: &[(&str, &str)]) {
        for (name, field) in fields {
            let value = record.text(field);
            self.facts.extend(value.map(|value| Fact::new(name, value)));
        }
    }

    /// Records a check that passed.
    pub(crate) fn confirm(&mut self, text: impl Into<String>) {
        self.checked.push(text.into());
    }

    /// Records a check as passed, unless the transaction has a contradiction so far.
    pub(crate) fn confirm_if_consistent(&mut self, text: &str) {
        if self.differences.is_empty() {
            self.confirm(text);
        }
    }

    pub(crate) fn contradict(
        &mut self,
        what: impl Into<String>,
        expected: impl Into<String>,
        found: impl Into<String>,
    ) {
        self.differences.push(Difference::new(what, expected, found));
    }

    /// Records the outcome of a check as a contradiction if it found a problem or could not run. Returns whether the
    /// check passed.
    pub(crate) fn record_check(&mut self, what: &str, expected: &str, found: Result<Option<String>, ApiError>) -> bool {
        match found {
            Ok(None) => return true,
            Ok(Some(why)) => self.contradict(what, expected, why),
            Err(error) => self.contradict(what, "readable tables", error.message),
        }
        false
    }
}

/// Timeline entries, grouped by kind.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    kinds: BTreeMap<Kind, Entries>,
    /// Important entries, which are never omitted.
    important: Vec<TimelineEntry>,
}

/// The retained timeline entries of one kind.
#[derive(Debug, Default)]
struct Entries {
    first: Vec<TimelineEntry>,
    last: VecDeque<TimelineEntry>,
    omitted: Option<OmittedEntries>,
}

/// A summary of the entries omitted between the first and last entries of one kind.
#[derive(Debug)]
struct OmittedEntries {
    count: u64,
    /// Number of omitted entries that were only partly verified.
    unchecked: u64,
    /// The first omitted entry, retained for its transaction ID and covering signature.
    from: TimelineEntry,
    to: u64,
}

impl Timeline {
    /// Appends an entry, which must follow all existing entries. Important entries are never omitted.
    pub(crate) fn push(&mut self, mut entry: TimelineEntry, is_important: bool) {
        if is_important {
            if self.important.len() >= MAX_FULL_TEXT_ENTRIES {
                shorten(&mut entry);
            }
            self.important.push(entry);
            return;
        }
        let entries = self.kinds.entry(entry.kind).or_default();
        if entries.first.len() >= MAX_FULL_TEXT_ENTRIES {
            shorten(&mut entry);
        }
        if entries.first.len() < MAX_ENTRIES {
            entries.first.push(entry);
            return;
        }
        entries.last.push_back(entry);
        if entries.last.len() > MAX_ENTRIES {
            entries.omit_oldest();
        }
    }

    /// Marks all entries after seqno `before`, the previous signature, as covered by `signature`. Returns whether there
    /// were any such entries.
    pub(crate) fn cover(&mut self, signature: &Signature, before: u64) -> bool {
        let covered_by = signature.good.then(|| signature.transaction.clone());
        let mut any = false;
        let mut cover = |entry: &mut TimelineEntry| {
            any = true;
            entry.time.clone_from(&signature.time);
            entry.covered_by.clone_from(&covered_by);
        };
        let is_new = |entry: &&mut TimelineEntry| entry.seqno > before;
        self.important.iter_mut().rev().take_while(is_new).for_each(&mut cover);
        for entries in self.kinds.values_mut() {
            entries.first.iter_mut().rev().take_while(is_new).for_each(&mut cover);
            entries.last.iter_mut().rev().take_while(is_new).for_each(&mut cover);
            entries
                .omitted
                .iter_mut()
                .filter(|omitted| omitted.to > before)
                .for_each(|omitted| cover(&mut omitted.from));
        }
        any
    }

    /// Returns the transaction IDs of the signatures that cover timeline entries.
    pub(crate) fn covering(&self) -> impl Iterator<Item = &str> {
        let kinds = self.kinds.values();
        let entries = kinds.flat_map(|entries| {
            entries.first.iter().chain(&entries.last).chain(entries.omitted.iter().map(|omitted| &omitted.from))
        });
        entries.chain(&self.important).filter_map(|entry| entry.covered_by.as_deref())
    }

    pub(crate) fn omitted(&self) -> u64 {
        self.kinds.values().filter_map(|entries| entries.omitted.as_ref()).map(|omitted| omitted.count).sum()
    }

    /// Returns all entries in ledger order.
    pub(crate) fn into_entries(self) -> Vec<TimelineEntry> {
        let kinds = self.kinds.into_values();
        kinds.flat_map(Entries::into_entries).chain(self.important).sorted_by_key(|entry| entry.seqno).collect()
    }
}

fn shorten(entry: &mut TimelineEntry) {
    entry.details.iter_mut().for_each(|detail| detail.text = excerpt(&detail.text));
}

impl Entries {
    fn omit_oldest(&mut self) {
        let Some(oldest) = self.last.pop_front() else { return };
        let unchecked = u64::from(!oldest.unchecked.is_empty());
        match &mut self.omitted {
            Some(omitted) => {
                omitted.count += 1;
                omitted.unchecked += unchecked;
                omitted.to = oldest.seqno;
                omitted.from.time = oldest.time;
                omitted.from.covered_by = oldest.covered_by;
            }
            None => {
                let to = oldest.seqno;
                let TimelineEntry { transaction, seqno, time, covered_by, kind, title, .. } = oldest;
                let from = TimelineEntry { time, covered_by, ..TimelineEntry::new(transaction, seqno, kind, title) };
                self.omitted = Some(OmittedEntries { count: 1, unchecked, from, to });
            }
        }
    }

    fn into_entries(self) -> impl Iterator<Item = TimelineEntry> {
        self.first.into_iter().chain(self.omitted.map(OmittedEntries::into_entry)).chain(self.last)
    }
}

const OTHERS: &str = "The rest passed the same checks as the listed transactions.";

impl OmittedEntries {
    fn into_entry(self) -> TimelineEntry {
        let Self { count, unchecked, from, to } = self;
        let (kind, tables) = match from.kind {
            Kind::Event => ("events", " --table events-"),
            Kind::Release => ("releases", " --table cgs.releases"),
            Kind::Charge => ("charges", " --table cgs.charges"),
            Kind::Question => ("query steps", " --table cgs.questions-"),
            Kind::Result => ("result steps", " --table cgs.result_steps"),
            Kind::Delegation => ("delegations", " --table delegates"),
            Kind::Statement => ("signed statements", " --table cgs.statements"),
            Kind::Draft => ("drafts", ""),
            Kind::DocumentVote => ("votes on user documents", " --table user_proposals_info"),
            Kind::Consent => ("consent changes", ""),
            Kind::Proposal => ("proposals", " --table proposals"),
            Kind::Vote => ("votes", " --table proposals"),
            Kind::Withdrawal => ("withdrawals", " --table proposals"),
            Kind::Acknowledgement => ("acknowledgements", " --table members.acks"),
            Kind::Rehearsal => ("recovery drills", " --table cgs.recovery_rehearsals"),
            Kind::KeyChange => ("key changes", " --table cgs.member_keys"),
            Kind::Restart => ("restarts", " --table cgs.resumes"),
            Kind::Recovery => ("recovery steps", " --table 'cgs.recoveries|submitted_shares'"),
            Kind::Founding | Kind::Custody | Kind::Many | Kind::Other => ("transactions", ""),
        };
        let (checked, unchecked) = match unchecked {
            0 => (vec!["Each passed the same checks as the listed transactions.".to_owned()], Vec::new()),
            some => (Vec::new(), vec![format!("{some} of them could only be partly verified. {OTHERS}")]),
        };
        let command = format!("cgs ledger show LEDGER{tables} --seqno {}..{to}", from.seqno);
        TimelineEntry {
            kind: Kind::Many,
            title: format!("{count} {kind} between this point and transaction {to} are not listed individually."),
            facts: vec![Fact::new("Command to list them", command)],
            checked,
            unchecked,
            ..from
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(seqno: u64) -> TimelineEntry {
        let details = vec![Detail::new("Reported data", "x".repeat(100_000))];
        TimelineEntry { details, ..TimelineEntry::new(format!("2.{seqno}"), seqno, Kind::Event, "An event.".into()) }
    }

    fn signature(seqno: u64, good: bool) -> Signature {
        Signature {
            transaction: format!("2.{seqno}"),
            seqno,
            time: Some(format!("at {seqno}")),
            root: String::new(),
            good,
        }
    }

    #[test]
    fn long_timeline_keeps_first_last_and_important_entries() {
        let mut timeline = Timeline::default();
        for seqno in 1..=10_000 {
            timeline.push(event(seqno), seqno == 5000);
        }
        assert!(timeline.cover(&signature(10_001, true), 0) && !timeline.cover(&signature(10_002, true), 10_001));
        assert_eq!(timeline.omitted(), 9999 - 500);
        let entries = timeline.into_entries();
        assert_eq!((entries.len(), entries[249].seqno, entries.last().unwrap().seqno), (502, 250, 10_000));
        assert_eq!(
            (entries[250].kind, entries[250].seqno, entries[251].seqno, entries[252].seqno),
            (Kind::Many, 251, 5000, 9751)
        );
        assert!(
            entries[250].title.starts_with("9499 events between this point and transaction 9750"),
            "{}",
            entries[250].title
        );
        assert!(entries.iter().all(|entry| entry.covered_by.as_deref() == Some("2.10001")));
        let bytes: usize = entries.iter().flat_map(|entry| &entry.details).map(|detail| detail.text.len()).sum();
        assert!(bytes < 65 * 100_000, "{bytes}");
    }

    #[test]
    fn omitted_entries_keep_their_verification_status() {
        let left_out = |unchecked: u64| {
            let mut timeline = Timeline::default();
            for seqno in 1..=600 {
                let reasons = vec!["Not run again".to_owned(); usize::from((300..300 + unchecked).contains(&seqno))];
                timeline.push(TimelineEntry { unchecked: reasons, ..event(seqno) }, false);
            }
            let mut entries = timeline.into_entries();
            let many = entries.remove(250);
            (many.checked.len(), many.unchecked.concat())
        };
        assert_eq!(left_out(0), (1, String::new()));
        let (checked, unchecked) = left_out(2);
        assert!(checked == 0 && unchecked.starts_with("2 of them could only be partly verified."));
    }

    #[test]
    fn omitted_entries_count_as_covered_only_if_last_is() {
        let mut timeline = Timeline::default();
        (1..=600).for_each(|seqno| timeline.push(event(seqno), false));
        timeline.cover(&signature(601, true), 0);
        (602..=1200).for_each(|seqno| timeline.push(event(seqno), false));
        timeline.cover(&signature(1201, false), 601);
        let entries = timeline.into_entries();
        assert_eq!((entries[0].covered_by.as_deref(), entries[250].kind), (Some("2.601"), Kind::Many));
        assert_eq!((&entries[250].covered_by, &entries[500].covered_by), (&None, &None));
    }
}
