//! Audits the registration of signed statements.
//!
//! The issuer's signature must be valid, the claims digest must match the statement, and any statement that the service
//! makes about a governance decision must agree with its tables.

use application::statements::{REGISTERED_STATEMENT, STATEMENTS, check_record, compose_decision};
use bytes::Bytes;
use crypto::{cose::Sign1, sha256};
use kv::UNIT_KEY;
use ledger::entry::Entry;
use serde_json::Value;

use crate::{
    compare::{Difference, key_text},
    decision::ReplayBase,
    formatting::quoted,
    narrative::Members,
    records::{AuditScope, json, single_write, text, writes_to, written_value},
    report::{Fact, Kind},
    timeline::Description,
};

/// If a transaction writes to the statement tables, checks that it is a valid registration and returns any difference.
pub(crate) fn check(base: ReplayBase<'_>, entry: &Entry<'_>) -> Option<Difference> {
    let tables = [STATEMENTS, REGISTERED_STATEMENT];
    tables.iter().find(|table| writes_to(entry, table))?;
    let fault = registration_error(base, entry)?;
    Some(Difference::new(STATEMENTS, "the registration of a signed statement", fault))
}

/// Describes a statement registration that [`check`] has already verified. A report on a single contract includes only
/// statements about decisions on that contract.
pub(crate) fn describe(scope: AuditScope<'_>, members: &Members, key: &str, record: &Value) -> Option<Description> {
    let subject = text(record, "subject");
    let is_decision = key != text(record, "digest");
    let contract = subject.strip_prefix("contracts/").filter(|_| is_decision);
    if scope.0.is_some() && !contract.is_some_and(|contract| scope.has(contract)) {
        return None;
    }
    let who = match text(record, "by") {
        "" => "An authorised publisher".to_owned(),
        id if text(record, "byType") == "user" => format!("User {}", quoted(id)),
        id => members.display_name(id),
    };
    let title = if is_decision {
        format!("{who} requested a signed statement of the decision on {}.", quoted(subject))
    } else {
        format!("{who} registered a signed statement about {}.", quoted(subject))
    };
    let mut description = Description::new(Kind::Statement, title);
    description.facts = vec![
        Fact::new("Issuer", text(record, "issuer")),
        Fact::new("SHA-256 of the statement", text(record, "digest")),
    ];
    let version = record.get("svn").map(|svn| Fact::new("Version", svn.to_string()));
    description.facts.extend(version);
    Some(description)
}

fn registration_error(base: ReplayBase<'_>, entry: &Entry<'_>) -> Option<String> {
    let Some(statement) = written_value(entry, REGISTERED_STATEMENT, &UNIT_KEY) else {
        return Some("no statement".into());
    };
    let digest = sha256(statement);
    if entry.claims_digest != Some(digest) {
        return Some("a claims digest that does not match the statement".into());
    }
    let Some((key, record)) = single_write(entry, STATEMENTS) else {
        return Some("no record of the statement, or more than one".into());
    };
    let record = json(record);
    if let Err(fault) = check_record(statement, &record) {
        return Some(fault);
    }
    let key = key_text(key);
    if key == text(&record, "digest") {
        return None;
    }
    decision_statement_error(base, &key, statement)
}

/// Checks a statement that the service registered about its decision on `proposal`. Rebuilds the statement from the
/// preceding state, as the service did, and returns a message if the registered statement differs.
fn decision_statement_error(base: ReplayBase<'_>, proposal: &str, statement: &Bytes) -> Option<String> {
    let message = Sign1::from_bytes(statement).ok();
    let stated = message.as_ref().and_then(Sign1::payload);
    match compose_decision(&mut base.tx(), proposal) {
        Ok(decision) if stated == Some(decision.payload.as_slice()) => None,
        Ok(_) => Some(format!("details of proposal {proposal} that do not match the tables")),
        Err(why) => Some(why.message),
    }
}
