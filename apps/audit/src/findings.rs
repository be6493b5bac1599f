//! Checklist findings: statements about what a ledger shows, each with its transaction and a command that reproduces
//! the evidence.

use kv::TxId;
use serde::Serialize;

/// Maximum number of findings listed for each fact and answer. Further findings are only counted.
const MAX_LISTED: usize = 12;

/// Whether the ledger shows that a requirement is met. The auditor decides whether that evidence is sufficient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ChecklistAnswer {
    /// The ledger shows that the requirement is met.
    Shown,
    /// The ledger does not show that the requirement is met, or shows that it is not.
    NotShown,
    /// Nothing has happened yet that would exercise the requirement.
    NoCase,
    /// A person must attest to the requirement manually.
    ByHand,
}

impl ChecklistAnswer {
    /// Combines the findings for one fact. A single unfavourable finding outweighs all the others.
    pub(crate) fn from_findings(findings: &[ChecklistFinding]) -> Self {
        let has = |answer: Self| findings.iter().any(|finding| finding.answer == answer);
        if has(Self::NotShown) {
            Self::NotShown
        } else if has(Self::Shown) {
            Self::Shown
        } else {
            Self::NoCase
        }
    }

    /// Returns the label that the report displays for this answer.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Shown => "shown",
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
        Self {
            ledger: "LEDGER",
            service_cert: "service_cert.pem",
            evidence: "evidence",
        }
    }
}

impl CommandPaths<'_> {
    /// Returns the command that shows the writes to `table` between seqnos `from` and `to`.
    pub(crate) fn show(&self, table: &str, from: u64, to: u64) -> String {
        let seqnos = if from == to {
            from.to_string()
        } else {
            format!("{from}..{to}")
        };
        format!("cgs ledger show {} --table {table} --seqno {seqnos}", self.ledger)
    }

    /// Returns the command that verifies all the ledger's signatures.
    pub(crate) fn verify(&self) -> String {
        format!("cgs ledger verify {} --service-cert {}", self.ledger, self.service_cert)
    }

    /// Returns the command that verifies the clean rooms' attestation evidence.
    pub(crate) fn verify_evidence(&self) -> String {
        format!(
            "cgs audit report {} --service-cert {} --evidence {}",
            self.ledger, self.service_cert, self.evidence
        )
    }
}

/// A finding whose evidence is a range of writes to one ledger table.
#[derive(Debug, Clone)]
pub(crate) struct TableFinding {
    answer: ChecklistAnswer,
    text: String,
    table: &'static str,
    first: TxId,
    last: u64,
}

impl TableFinding {
    pub(crate) fn new(answer: ChecklistAnswer, text: impl Into<String>, table: &'static str, at: TxId) -> Self {
        Self {
            answer,
            text: text.into(),
            table,
            first: at,
            last: at.seqno,
        }
    }

    /// Creates a finding that spans all the transactions counted in `many`.
    pub(crate) fn for_tally(
        answer: ChecklistAnswer,
        text: impl Into<String>,
        table: &'static str,
        many: TransactionTally,
    ) -> Self {
        Self {
            last: many.last,
            ..Self::new(answer, text, table, many.first)
        }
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
#[derive(Debug, Default)]
pub(crate) struct FindingList {
    listed: Vec<TableFinding>,
    /// Findings beyond `MAX_LISTED`, which are not listed individually. For each checklist answer, holds the first such
    /// finding and their total number.
    more: Vec<(TableFinding, u64)>,
}

impl FindingList {
    pub(crate) fn add(&mut self, one: TableFinding) {
        let same = self.listed.iter().filter(|known| known.answer == one.answer).count();
        if same < MAX_LISTED {
            self.listed.push(one);
            return;
        }
        match self.more.iter_mut().find(|(more, _)| more.answer == one.answer) {
            Some((more, count)) => {
                more.last = one.last;
                *count += 1;
            }
            None => self.more.push((one, 1)),
        }
    }

    /// Returns the findings, with unfavourable findings first.
    pub(crate) fn into_findings(self, fact: &'static str, names: CommandPaths<'_>) -> Vec<ChecklistFinding> {
        let more = self.more.into_iter().map(|(more, count)| TableFinding {
            text: format!("{count} more are not listed in this report"),
            ..more
        });
        let mut all: Vec<TableFinding> = self.listed.into_iter().chain(more).collect();
        all.sort_by_key(|table_finding| table_finding.answer != ChecklistAnswer::NotShown);
        all.into_iter()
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
