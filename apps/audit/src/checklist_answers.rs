//! The answers to a checklist, as they appear in a report.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::findings::{Answer, Finding};

/// The answers to a checklist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answers {
    /// Name of the text.
    pub title: String,
    /// Address or place of the text.
    pub source: String,
    /// Date or edition of the text.
    pub date: String,
    /// What a reader has to know before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The requirements in their order.
    pub rows: Vec<AnsweredRow>,
}

/// A requirement with its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AnsweredRow {
    /// Its number in the text.
    pub number: String,
    /// What it asks for.
    pub asks: String,
    /// The answer of the ledger.
    pub answer: Answer,
    /// What the ledger shows, the gaps first.
    pub findings: Vec<Finding>,
    /// What the product lacks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
    /// What a person attests, by role.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub by_hand: BTreeMap<String, String>,
}

impl Answers {
    /// Returns the number of rows with an answer.
    #[must_use]
    pub fn count(&self, answer: &Answer) -> usize {
        self.rows.iter().filter(|row| row.answer == *answer).count()
    }
}
