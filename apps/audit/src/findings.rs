//! What a ledger shows of a fact: sentences, each with its transaction and the command that shows the evidence again.

use kv::TxId;
use serde::Serialize;

/// Findings of a fact that are listed, with each answer. Of more, the number is.
const MAX_LISTED: usize = 12;

/// Whether a ledger shows what is asked. Whether that suffices is the judgement of the auditor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Answer {
    /// The ledger shows it.
    Shown,
    /// The ledger does not show it, or shows the opposite.
    NotShown,
    /// Nothing has happened that could show it.
    NoCase,
    /// A person attests it.
    ByHand,
}

impl Answer {
    /// Returns what the findings of one fact say together: one against it outweighs all others.
    pub(crate) fn of_findings(findings: &[Finding]) -> Self {
        let has = |answer: Self| findings.iter().any(|finding| finding.answer == answer);
        if has(Self::NotShown) {
            Self::NotShown
        } else if has(Self::Shown) {
            Self::Shown
        } else {
            Self::NoCase
        }
    }

    /// Returns the answer as the report shows it.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::NotShown => "not shown",
            Self::NoCase => "no case",
            Self::ByHand => "by hand",
        }
    }
}

/// Evidence for a fact, or against it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// Name of the fact, as checklists have it.
    pub fact: &'static str,
    /// What it says about the fact.
    pub answer: Answer,
    /// A sentence without its end.
    pub text: String,
    /// The transaction with the evidence, if it is in one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    /// Shows the evidence again; `None` if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// The names in the commands of a report, as a shell takes them.
#[derive(Debug, Clone, Copy)]
pub struct CommandNames<'a> {
    /// Directory of the ledger.
    pub ledger: &'a str,
    /// Certificate of the service.
    pub service_cert: &'a str,
    /// Directory with the evidence of clean rooms.
    pub evidence: &'a str,
}

impl Default for CommandNames<'_> {
    fn default() -> Self {
        Self {
            ledger: "LEDGER",
            service_cert: "service_cert.pem",
            evidence: "evidence",
        }
    }
}

impl CommandNames<'_> {
    /// Returns the command that shows the writes to a table, from a transaction to another one.
    pub(crate) fn show(&self, table: &str, from: u64, to: u64) -> String {
        let seqnos = if from == to {
            from.to_string()
        } else {
            format!("{from}..{to}")
        };
        format!("cgs ledger show {} --table {table} --seqno {seqnos}", self.ledger)
    }

    /// Returns the command that verifies all signatures.
    pub(crate) fn verify(&self) -> String {
        format!("cgs ledger verify {} --service-cert {}", self.ledger, self.service_cert)
    }

    /// Returns the command that verifies the evidence of clean rooms.
    pub(crate) fn prove(&self) -> String {
        format!(
            "cgs audit report {} --service-cert {} --evidence {}",
            self.ledger, self.service_cert, self.evidence
        )
    }
}

/// A finding in a table of the ledger.
#[derive(Debug, Clone)]
pub(crate) struct InTable {
    answer: Answer,
    text: String,
    table: &'static str,
    first: TxId,
    last: u64,
}

impl InTable {
    /// Creates a finding about one transaction.
    pub(crate) fn new(answer: Answer, text: impl Into<String>, table: &'static str, at: TxId) -> Self {
        Self {
            answer,
            text: text.into(),
            table,
            first: at,
            last: at.seqno,
        }
    }

    /// Creates one about all transactions of a number.
    pub(crate) fn many(answer: Answer, text: impl Into<String>, table: &'static str, many: Many) -> Self {
        Self {
            last: many.last,
            ..Self::new(answer, text, table, many.first)
        }
    }

    /// Returns the finding with its command.
    pub(crate) fn finding(self, fact: &'static str, names: CommandNames<'_>) -> Finding {
        Finding {
            fact,
            answer: self.answer,
            text: self.text,
            transaction: Some(self.first.to_string()),
            command: Some(names.show(self.table, self.first.seqno, self.last)),
        }
    }
}

/// Findings of a fact, of which a long ledger can have any number.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    listed: Vec<InTable>,
    /// Those that are not listed, one for each answer, with their number.
    more: Vec<(InTable, u64)>,
}

impl Findings {
    pub(crate) fn add(&mut self, one: InTable) {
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

    /// Returns the findings, those first that speak against the fact.
    pub(crate) fn into_findings(self, fact: &'static str, names: CommandNames<'_>) -> Vec<Finding> {
        let more = self.more.into_iter().map(|(more, count)| InTable {
            text: format!("{count} more are not listed in this report"),
            ..more
        });
        let mut all: Vec<InTable> = self.listed.into_iter().chain(more).collect();
        all.sort_by_key(|one| one.answer != Answer::NotShown);
        all.into_iter().map(|one| one.finding(fact, names)).collect()
    }
}

/// A number of transactions, with the first and the last.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Many {
    pub(crate) count: u64,
    pub(crate) first: TxId,
    pub(crate) last: u64,
}

impl Many {
    /// Adds other ones, which may be earlier.
    pub(crate) fn add(&mut self, other: Self) {
        if self.count == 0 || other.first < self.first {
            self.first = other.first;
        }
        self.count += other.count;
        self.last = self.last.max(other.last);
    }

    /// Counts a transaction.
    pub(crate) fn note(&mut self, at: TxId) {
        if self.count == 0 {
            self.first = at;
        }
        self.count += 1;
        self.last = at.seqno;
    }
}
