//! Checklist findings: statements about what a ledger shows, each with its transaction and a command that reproduces
//! the evidence.

use itertools::Itertools;
use kv::TxId;
use serde::Serialize;

/// Default maximum number of findings listed for each fact and answer. Further findings are only counted.
const MAX_LISTED: usize = 12;

/// Whether the ledger shows that a requirement is met. The auditor decides whether that evidence is sufficient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ChecklistAnswer {
    /// The ledger shows all of the requirement, for every member.
    Shown,
    /// The ledger shows its part of the requirement, and a person must attest to the rest.
    PartlyShown,
    /// The ledger does not show that the requirement is met, or shows that it is not.
    NotShown,
    /// Nothing has happened yet that would exercise the requirement.
    NoCase,
    /// A person must attest to the requirement manually.
    ByHand,
}

impl ChecklistAnswer {
    /// Every answer, in the order in which reports count them.
    pub const ALL: [Self; 5] = [Self::Shown, Self::PartlyShown, Self::NotShown, Self::NoCase, Self::ByHand];

    /// Combines findings. The result is `Shown` only if there are findings and all of them are favourable.
    pub(crate) fn from_findings(findings: &[ChecklistFinding]) -> Self {
        let answers = || findings.iter().map(|finding| finding.answer);
        if answers().any(|answer| answer == Self::NotShown) {
            Self::NotShown
        } else if !findings.is_empty() && answers().all(|answer| answer == Self::Shown) {
            Self::Shown
        } else {
            Self::NoCase
        }
    }

    /// Returns the label that the report displays for this answer.
    pub fn label(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::PartlyShown => "partly shown",
            Self::NotShown => "not shown",
            Self::NoCase => "no case",
            Self::ByHand => "by hand",
        }
    }
}

/// One item of evidence for or against a checklist fact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChecklistFinding {
    /// The fact's name, as used in checklist files.
    pub fact: &'static str,
    /// Whether this finding supports the fact.
    pub answer: ChecklistAnswer,
    /// The finding as a sentence, without final punctuation.
    pub text: String,
    /// ID of the transaction that contains the evidence, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    /// A command that reproduces the evidence, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// The paths to use in the commands that a report suggests, ready for use in a shell.
#[derive(Debug, Clone, Copy)]
pub struct CommandPaths<'a> {
    pub ledger: &'a str,
    pub service_cert: &'a str,
    /// Path of the directory that contains the clean rooms' attestation evidence.
    pub evidence: &'a str,
}

impl Default for CommandPaths<'_> {
    fn default() -> Self {
        Self { ledger: "LEDGER", service_cert: "service_cert.pem", evidence: "evidence" }
    }
}

impl CommandPaths<'_> {
    /// Returns the command that shows the writes to `table`, or to any table, between seqnos `from` and `to`.
    pub(crate) fn show(&self, table: Option<&str>, from: u64, to: u64) -> String {
        let seqnos = if from == to { from.to_string() } else { format!("{from}..{to}") };
        let table = table.map(|table| format!(" --table {table}")).unwrap_or_default();
        format!("cgs ledger show {}{table} --seqno {seqnos}", self.ledger)
    }

    /// Returns the command that verifies all the ledger's signatures.
    pub(crate) fn verify(&self) -> String {
        format!("cgs ledger verify {} --service-cert {}", self.ledger, self.service_cert)
    }

    /// Returns the command that verifies the clean rooms' attestation evidence.
    pub(crate) fn verify_evidence(&self) -> String {
        format!("cgs audit report {} --service-cert {} --evidence {}", self.ledger, self.service_cert, self.evidence)
    }
}

/// A finding whose evidence is a range of writes to one ledger table.
#[derive(Debug, Clone)]
pub(crate) struct TableFinding {
    answer: ChecklistAnswer,
    text: String,
    /// The table, or `None` if the writes are private or can be in any table.
    table: Option<&'static str>,
    first: TxId,
    last: u64,
}

impl TableFinding {
    pub(crate) fn new(
        answer: ChecklistAnswer,
        text: impl Into<String>,
        table: impl Into<Option<&'static str>>,
        at: TxId,
    ) -> Self {
        Self { answer, text: text.into(), table: table.into(), first: at, last: at.seqno }
    }

    /// Creates a finding that spans all the transactions counted in `many`.
    pub(crate) fn for_tally(
        answer: ChecklistAnswer,
        text: impl Into<String>,
        table: impl Into<Option<&'static str>>,
        many: TransactionTally,
    ) -> Self {
        Self { last: many.last, ..Self::new(answer, text, table, many.first) }
    }

    /// Converts this into a report finding, adding the command that shows the evidence.
    pub(crate) fn into_finding(self, fact: &'static str, names: CommandPaths<'_>) -> ChecklistFinding {
        ChecklistFinding {
            fact,
            answer: self.answer,
            text: self.text,
            transaction: Some(self.first.to_string()),
            command: Some(names.show(self.table, self.first.seqno, self.last)),
        }
    }
}

/// Collects the findings for one fact, with a size limit because a long ledger can produce any number of them.
#[derive(Debug)]
pub(crate) struct FindingList {
    limit: usize,
    listed: Vec<TableFinding>,
    /// Findings beyond the limit, which are not listed individually. For each checklist answer, holds the first such
    /// finding and their total number.
    more: Vec<(TableFinding, u64)>,
}

impl Default for FindingList {
    fn default() -> Self {
        Self::with_limit(MAX_LISTED)
    }
}

impl FindingList {
    /// Creates a list that holds at most `limit` findings for each answer.
    pub(crate) fn with_limit(limit: usize) -> Self {
        Self { limit, listed: Vec::new(), more: Vec::new() }
    }

    pub(crate) fn add(&mut self, one: TableFinding) {
        let same = self.listed.iter().filter(|known| known.answer == one.answer).count();
        if same < self.limit {
            self.listed.push(one);
            return;
        }
        match self.more.iter_mut().find(|(more, _)| more.answer == one.answer) {
            Some((more, count)) => {
                more.first = more.first.min(one.first);
                more.last = more.last.max(one.last);
                more.table = more.table.filter(|table| Some(*table) == one.table);
                *count += 1;
            }
            None => self.more.push((one, 1)),
        }
    }

    /// Returns the findings, with unfavourable findings first.
    pub(crate) fn into_findings(self, fact: &'static str, names: CommandPaths<'_>) -> Vec<ChecklistFinding> {
        let more = self
            .more
            .into_iter()
            .map(|(more, count)| TableFinding { text: format!("{count} more are not listed in this report"), ..more });
        self.listed
            .into_iter()
            .chain(more)
            .sorted_by_key(|table_finding| table_finding.answer != ChecklistAnswer::NotShown)
            .map(|table_finding| table_finding.into_finding(fact, names))
            .collect()
    }
}

/// A count of transactions, with the first and last of them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TransactionTally {
    pub(crate) count: u64,
    pub(crate) first: TxId,
    pub(crate) last: u64,
}

impl TransactionTally {
    /// Merges another tally, whose transactions may precede this tally's.
    pub(crate) fn merge(&mut self, other: Self) {
        if self.count == 0 || other.first < self.first {
            self.first = other.first;
        }
        self.count += other.count;
        self.last = self.last.max(other.last);
    }

    pub(crate) fn note(&mut self, at: TxId) {
        if self.count == 0 {
            self.first = at;
        }
        self.count += 1;
        self.last = at.seqno;
    }
}

/// Formats a count followed by the singular or plural noun.
pub(crate) fn pluralise(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// Formats a count as "once" or, for example, "3 times".
pub(crate) fn how_often(count: u64) -> String {
    match count {
        1 => "once".to_owned(),
        count => format!("{count} times"),
    }
}
