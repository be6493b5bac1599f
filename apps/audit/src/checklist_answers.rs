//! The answers to a checklist, as they appear in a report.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::findings::{ChecklistAnswer, ChecklistFinding};

/// A checklist with the ledger's answer to each requirement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChecklistAnswers {
    /// Title of the standard or regulation.
    pub title: String,
    /// URL or citation of the standard.
    pub source: String,
    /// Date or edition of the standard.
    pub date: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The answered requirements, in checklist order.
    pub rows: Vec<AnsweredRow>,
}

/// A checklist requirement with its answer and supporting findings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AnsweredRow {
    /// The requirement's number in the standard.
    pub number: String,
    /// A short summary of the requirement.
    pub asks: String,
    /// Whether the ledger shows that the requirement is met.
    pub answer: ChecklistAnswer,
    /// The evidence from the ledger, with unfavourable findings first.
    pub findings: Vec<ChecklistFinding>,
    /// A feature that cgs lacks for this requirement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
    /// Statements that a person must attest manually, keyed by that person's role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub by_hand: BTreeMap<String, String>,
}

impl ChecklistAnswers {
    pub fn count(&self, answer: &ChecklistAnswer) -> usize {
        self.rows.iter().filter(|row| row.answer == *answer).count()
    }
}
