//! Describes and checks the charges that clean rooms make to a contract's budgets, by recomputing the totals.

use application::{charges, terms::BUDGETS};
use ledger::entry::Entry;

use crate::{
    attested_records::{check_digest, date_of_evidence},
    decision::ReplayBase,
    formatting::{quoted, readable},
    jobs,
    records::{json, text},
    report::{Detail, Kind},
    timeline::Description,
};

/// The subject of the contradiction that is reported for a forged budget total.
const SUMS: &str = "budget totals";

/// Describes a budget charge, and checks it against the contract's terms, the approved analysis and the previous
/// totals.
pub(crate) fn describe(base: ReplayBase<'_>, entry: &Entry<'_>, contract: &str, value: &[u8]) -> Description {
    let record = json(value);
    let amounts = quoted(&charges::format_amounts(&record));
    let analysis = text(&record, "analysis");
    let by =
        if analysis.is_empty() { String::new() } else { format!(" for the approved analysis {}", quoted(analysis)) };
    let did = if jobs::is_job(base.state, analysis) {
        format!("used one approved run of job {}", quoted(analysis))
    } else {
        format!("charged {amounts}{by}")
    };
    let title = format!("A clean room under contract {} {did}.", quoted(contract));
    let mut description = Description::new(Kind::Charge, title);
    let fields = [
        ("Purpose", "purpose"),
        ("SHA-256 of the approved analysis", "digest"),
        ("Evidence (SHA-256)", "evidenceDigest"),
        ("Satisfied policy", "policy"),
        ("Policy version", "policyVersion"),
        ("Time used to evaluate the terms", "time"),
    ];
    description.fields(&record, &fields);
    description.facts.extend(date_of_evidence(&record));
    if let Some(parameters) = record.get("parameters") {
        description.details = vec![Detail::new("Parameters", readable(parameters))];
    }
    if charges::exact_amounts(&record).is_none() {
        description.contradict("charge record", "an amount for each budget", "unreadable amounts");
    }
    check_digest(&mut description, entry, value, "charge record");
    let mut tx = base.tx();
    let found = charges::inconsistency(&mut tx, contract, &record);
    if !description.record_check(SUMS, "a charge that the terms allow, given the previous charges", found) {
        return description;
    }
    if tx.writes().map(BUDGETS) == entry.public.map(BUDGETS) {
        description.confirm(
            "The record matches the consent, policy and approval in force at that time, and the amounts add up.",
        );
    } else {
        description.contradict(SUMS, "the previous total plus this charge", "different totals");
    }
    description
}
