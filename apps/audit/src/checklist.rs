//! Compliance checklists. A checklist maps each requirement of a standard or regulation to the ledger facts that
//! support it and the statements that a person must attest.
//!
//! Checklists are JSON files, so a new edition of a standard needs no software update, and organisations can supply
//! their own.

use std::collections::BTreeMap;

use serde::Deserialize;
use strict_input::json::from_unique_json;
use time::{Duration, OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    checklist_answers::{AnsweredRow, ChecklistAnswers},
    facts::ChecklistEvidence,
    findings::{ChecklistAnswer, ChecklistFinding, CommandPaths, pluralise},
    report::{Report, Verdict},
};

/// The built-in checklists, as pairs of name and JSON source.
const BUILT_IN: [(&str, &str); 3] = [
    ("ehds", include_str!("../checklists/ehds.json")),
    ("c5", include_str!("../checklists/c5.json")),
    ("part11", include_str!("../checklists/part11.json")),
];

/// Maximum size of a checklist file, in bytes.
pub const MAX_BYTES: u64 = 4 << 20;
const MAX_ROWS: usize = 2000;

/// The requirements of a standard or regulation, with the evidence needed for each.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Checklist {
    /// Title of the standard or regulation.
    title: String,
    /// URL or citation of the standard.
    source: String,
    /// Date or edition of the standard on which the checklist is based.
    date: String,
    note: Option<String>,
    rows: Vec<Row>,
}

/// One requirement in a checklist.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Row {
    /// The requirement's number in the standard.
    number: String,
    /// A short summary of the requirement.
    asks: String,
    /// The facts that the ledger must show to satisfy the requirement.
    #[serde(default)]
    facts: Vec<ChecklistFact>,
    /// A feature that cgs would need in order to meet this requirement, but lacks. If set, the report answers the
    /// requirement with "not shown".
    gap: Option<String>,
    /// Statements that a person must attest manually, keyed by that person's role. If there are any, the ledger can at
    /// best show part of the requirement.
    #[serde(default)]
    by_hand: BTreeMap<String, String>,
}

/// A property of the ledger that a checklist can require.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
enum ChecklistFact {
    /// The ledger has no gaps, and is signed up to its last transaction.
    Whole,
    /// The ledger covers at least this many days.
    Kept(u32),
    /// The program of every node is attested, and the join policy admits no other nodes.
    Protected,
    /// The attestation policies restrict the software that clean rooms can run.
    Program,
    /// The attestation policies require a nonce.
    Fresh,
    /// The clean rooms' attestation evidence was supplied and verifies.
    Proven,
    /// Key releases to clean rooms matched what the parties agreed.
    Released,
    /// Withdrawing consent stopped further key releases.
    Stopped,
    /// Recipients received results only after other reviewers had approved them.
    Reviewed,
    /// Every question was signed, approved and charged before it was answered.
    Questions,
    /// Every accepted proposal and user document rests on members' signatures.
    Decided,
    /// Team portal audit logs identify the person behind every action of every member and user.
    People,
    /// Clean rooms have reported events.
    Reported,
    /// Members have completed a recovery drill within this many days.
    Rehearsed(u32),
}

/// An invalid checklist. The message gives the location of the problem.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ChecklistError(String);

impl Checklist {
    pub fn names() -> impl Iterator<Item = &'static str> {
        BUILT_IN.iter().map(|(name, _)| *name)
    }

    /// Returns the built-in checklist called `name`, if there is one.
    pub fn named(name: &str) -> Option<Self> {
        let (_, text) = BUILT_IN.iter().find(|(known, _)| *known == name)?;
        Self::parse(text.as_bytes()).ok()
    }

    /// Parses a checklist.
    ///
    /// # Errors
    /// Fails if the input is not valid JSON, contains an unknown field or fact, or has a row that cannot be answered.
    pub fn parse(json: &[u8]) -> Result<Self, ChecklistError> {
        let size = json.len() as u64;
        if size > MAX_BYTES {
            return Err(ChecklistError(format!("the checklist is {size} bytes long, but the limit is {MAX_BYTES}")));
        }
        let document =
            from_unique_json(json).map_err(|why| ChecklistError(format!("the checklist is not valid JSON: {why}")))?;
        let list: Self = serde_path_to_error::deserialize(document)
            .map_err(|why| ChecklistError(format!("{}: {}", why.path(), why.inner())))?;
        list.check()?;
        Ok(list)
    }

    fn check(&self) -> Result<(), ChecklistError> {
        if self.rows.is_empty() || self.rows.len() > MAX_ROWS {
            let count = self.rows.len();
            return Err(ChecklistError(format!(
                "rows: a checklist must have 1 to {MAX_ROWS} rows, but this one has {count}"
            )));
        }
        for (at, row) in self.rows.iter().enumerate() {
            if row.facts.is_empty() && row.gap.is_none() && row.by_hand.is_empty() {
                let number = &row.number;
                return Err(ChecklistError(format!(
                    "rows[{at}]: requirement {number:?} has no evidence. Add facts, or use byHand to specify a role \
                     and what that role must confirm"
                )));
            }
        }
        Ok(())
    }

    /// Answers each requirement of the checklist from the ledger's evidence. No fact is shown unless the audit has
    /// verified the whole ledger.
    pub(crate) fn answer(
        &self,
        evidence: &ChecklistEvidence,
        report: &Report,
        names: CommandPaths<'_>,
    ) -> ChecklistAnswers {
        let rows = self.rows.iter().map(|row| row.answer(evidence, report, names));
        ChecklistAnswers {
            title: self.title.clone(),
            source: self.source.clone(),
            date: self.date.clone(),
            note: self.note.clone(),
            rows: rows.collect(),
        }
    }
}

impl Row {
    fn answer(&self, evidence: &ChecklistEvidence, report: &Report, names: CommandPaths<'_>) -> AnsweredRow {
        let findings = self.facts.iter().flat_map(|fact| fact.findings(evidence, report, names));
        let findings: Vec<ChecklistFinding> = findings.collect();
        let answer = match ChecklistAnswer::from_findings(&findings) {
            _ if self.gap.is_some() => ChecklistAnswer::NotShown,
            _ if self.facts.is_empty() => ChecklistAnswer::ByHand,
            ChecklistAnswer::Shown if !self.by_hand.is_empty() => ChecklistAnswer::PartlyShown,
            answer => answer,
        };
        AnsweredRow {
            number: self.number.clone(),
            asks: self.asks.clone(),
            answer,
            findings,
            gap: self.gap.clone(),
            by_hand: self.by_hand.clone(),
        }
    }
}

impl ChecklistFact {
    /// Returns the name that checklist files use for this fact.
    fn name(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::Kept(_) => "kept",
            Self::Protected => "protected",
            Self::Program => "program",
            Self::Fresh => "fresh",
            Self::Proven => "proven",
            Self::Released => "released",
            Self::Stopped => "stopped",
            Self::Reviewed => "reviewed",
            Self::Questions => "questions",
            Self::Decided => "decided",
            Self::People => "people",
            Self::Reported => "reported",
            Self::Rehearsed(_) => "rehearsed",
        }
    }

    /// Explains why the ledger has no evidence for or against this fact, by describing the event that has not occurred
    /// yet.
    fn no_case_reason(self) -> &'static str {
        match self {
            Self::Program | Self::Fresh | Self::Proven | Self::Released | Self::Reported => {
                "nothing has been released to a clean room yet"
            }
            Self::Stopped => "no party has withdrawn consent to a contract after a key release",
            Self::Reviewed => "no results have been approved yet",
            Self::Questions => "no queries have been answered",
            Self::Decided => "the members have not accepted any proposals yet",
            Self::People => "no member has acted yet",
            Self::Rehearsed(_) => "no member holds a recovery share",
            Self::Whole | Self::Kept(_) | Self::Protected => "nothing has happened yet",
        }
    }

    /// Returns the ledger's evidence for or against this fact. There is always at least one finding.
    fn findings(self, evidence: &ChecklistEvidence, report: &Report, names: CommandPaths<'_>) -> Vec<ChecklistFinding> {
        let finding = |answer, text: String, command| ChecklistFinding {
            fact: self.name(),
            answer,
            text,
            transaction: None,
            command: Some(command),
        };
        let without_command =
            |answer, text: String| ChecklistFinding { command: None, ..finding(answer, text, String::new()) };
        if let Some(text) = unverified_reason(report) {
            let first = report.contradictions.first();
            return vec![ChecklistFinding {
                transaction: first.and_then(|first| first.transaction.clone()),
                ..finding(ChecklistAnswer::NotShown, text, names.verify())
            }];
        }
        let found = match self {
            Self::Whole => vec![finding(ChecklistAnswer::Shown, describe_coverage(report), names.verify())],
            Self::Kept(days) => {
                let (answer, text) = check_retention(evidence, days);
                vec![finding(answer, text, names.verify())]
            }
            Self::Proven => {
                let (answer, text) = check_evidence_verified(report);
                match report.evidence {
                    Some(_) => vec![finding(answer, text, names.verify_evidence())],
                    None => vec![without_command(answer, text)],
                }
            }
            Self::People => evidence.people.clone().unwrap_or_else(|| {
                let text = "the ledger only identifies organisations. To identify individuals, pass each portal's \
                     audit log with --record";
                vec![without_command(ChecklistAnswer::NotShown, text.into())]
            }),
            Self::Rehearsed(days) => {
                let last = evidence.kept.as_ref().and_then(|[_, last]| parse_time(last));
                let end = last.map(OffsetDateTime::unix_timestamp);
                let shares = evidence.shares.iter();
                shares.map(|share| share.finding(end, days, names)).collect()
            }
            _ => evidence.found.get(self.name()).cloned().unwrap_or_default(),
        };
        if found.is_empty() {
            return vec![without_command(ChecklistAnswer::NoCase, self.no_case_reason().into())];
        }
        found
    }
}

/// Explains why the ledger cannot be used as evidence for any fact, or returns `None` if all of it was verified.
fn unverified_reason(report: &Report) -> Option<String> {
    match (report.verdict, report.ledger.uncovered) {
        (Verdict::Contradicts, _) => Some(
            "the ledger contains inconsistencies, so it cannot be used as evidence. See the top of this report".into(),
        ),
        (Verdict::NotFullyChecked, _) => {
            Some("some decisions could not be replayed. Repeat the audit when this machine is less busy".into())
        }
        (Verdict::Agrees, 0) => None,
        (Verdict::Agrees, uncovered) => Some(format!(
            "{} not covered by a valid service signature. Use a copy from cgs service backup",
            pluralise(uncovered, "transaction is", "transactions are")
        )),
    }
}

fn describe_coverage(report: &Report) -> String {
    let vouched = match report.vouched() {
        0 => "no member has signed any part of the ledger".to_owned(),
        up_to => format!("at least one member has also signed transactions 1 to {up_to}"),
    };
    format!(
        "transactions 1 to {} have no gaps and are signed by the service; {vouched}. A copy cannot show whether later \
         transactions exist",
        report.transactions()
    )
}

fn check_retention(evidence: &ChecklistEvidence, days: u32) -> (ChecklistAnswer, String) {
    let Some([first, last]) = &evidence.kept else {
        return (ChecklistAnswer::NotShown, "none of the signatures has a timestamp".into());
    };
    let passed = parse_time(first).zip(parse_time(last)).map_or(Duration::ZERO, |(first, last)| last - first);
    let covered = passed.whole_days();
    let answer = if covered >= i64::from(days) { ChecklistAnswer::Shown } else { ChecklistAnswer::NotShown };
    let day = |time: &str| time.split('T').next().unwrap_or_default().to_owned();
    let text = format!(
        "by the service's clock, the ledger covers {}, from {} to {}, and the requirement is {days} days",
        pluralise(covered.unsigned_abs(), "day", "days"),
        day(first),
        day(last)
    );
    (answer, text)
}

fn check_evidence_verified(report: &Report) -> (ChecklistAnswer, String) {
    // An operator's signature can be verified, but it is not attestation.
    let used = report.trusted_hosts.iter().filter(|host| host.records > 0);
    let unattested: Vec<String> = used.map(|host| host.describe()).collect();
    if !unattested.is_empty() {
        return (ChecklistAnswer::NotShown, unattested.join("; "));
    }
    let none = ChecklistFact::Proven.no_case_reason();
    match report.evidence {
        None if report.recomputed.releases + report.recomputed.charges == 0 => (ChecklistAnswer::NoCase, none.into()),
        None => {
            let text = "no clean room evidence was provided. A party can save it with cgs contract evidence, and you \
                 can then verify it with --evidence";
            (ChecklistAnswer::NotShown, text.into())
        }
        Some(evidence) if evidence.without > 0 => {
            let of = pluralise(evidence.without, "key release or charge", "key releases and charges");
            (ChecklistAnswer::NotShown, format!("no evidence was provided for {of}"))
        }
        Some(evidence) if evidence.records == 0 => (ChecklistAnswer::NoCase, none.into()),
        Some(evidence) => {
            let text = format!(
                "the evidence for {} is valid, and its claims met the policy in force at the time. Only the service \
                 vouches for nonces, dates and signed statements that came with the evidence",
                pluralise(evidence.records, "key release or charge", "key releases and charges")
            );
            (ChecklistAnswer::Shown, text)
        }
    }
}

fn parse_time(text: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok()
}

#[cfg(test)]
mod tests;
