//! Describes and checks the lifecycle of a result: its announcement, the reviewers' decisions and its release to
//! recipients.

use application::{RESULT_STEPS, RESULTS, results::audit};
use ledger::entry::Entry;

use crate::{
    decision::ReplayBase,
    formatting::quoted,
    narrative::Members,
    records::{json, text, written_value},
    report::Kind,
    timeline::Description,
};

/// Describes one step of a result, and checks it against the contract's terms, the preceding state and the reviewer's
/// signature.
pub(crate) fn describe(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    members: &Members,
    contract: &str,
    value: &[u8],
) -> Description {
    let record = json(value);
    let id = text(&record, "resultId");
    let step = text(&record, "step");
    let by = record.get("by").map(|by| members.display_name(text(by, "id")));
    let by = by.unwrap_or_else(|| "A clean room".into());
    let did = match step {
        "announced" => "announced result",
        "reviewed" => "received its key share for result",
        "approved" => "approved result",
        "rejected" => "rejected result",
        "opened" => "received the key for result",
        _ => "performed an unknown action on result",
    };
    let title = format!("{by} {did} {} under contract {}.", quoted(id), quoted(contract));
    let mut description = Description::new(Kind::Result, title);
    for (name, field) in [("State", "state"), ("Commitment to the description", "commitment")] {
        description.fact(name, text(&record, field));
    }
    let written = written_value(entry, &format!("{RESULTS}{contract}"), id.as_bytes());
    let mut tx = base.tx();
    let found = audit::inconsistency(&mut tx, contract, &record, written.map(|value| &**value));
    if description.record_check(&format!("result {}", quoted(id)), "a step allowed by the terms", found) {
        let signature =
            if matches!(step, "approved" | "rejected") { " The reviewer’s signature is valid." } else { "" };
        description.confirm(format!("The terms and the state at that time allowed this step.{signature}"));
    }
    // Check the claims digest, except for the step that announces a result. In that transaction, the digest covers the
    // key release record instead.
    if step != "announced" && entry.claims_digest != Some(crypto::sha256(value)) {
        description.contradict(
            "claims digest of a result step",
            "the digest of the step's record",
            "a different digest",
        );
    }
    description
}

/// Returns a contradiction for a transaction that writes to a contract's results without also recording a step in a
/// result's lifecycle, such as an announcement or a reviewer's decision.
pub(crate) fn check_unrecorded_change(entry: &Entry<'_>, contract: &str) -> Option<Description> {
    if written_value(entry, RESULT_STEPS, contract.as_bytes()).is_some() {
        return None;
    }
    let mut description =
        Description::new(Kind::Result, format!("The results of contract {} were changed.", quoted(contract)));
    description.contradict("contract results", "a change with a recorded step", "none");
    Some(description)
}
