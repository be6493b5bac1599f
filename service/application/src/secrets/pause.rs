//! The pause during which an owner decides whether to remove its data (D211). It is separate from consent, so lifting it
//! never undoes a withdrawal.

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Input, List, Output, Result, Table};
use kv::{Tx, TxId};
use protocol::{
    LEVEL_9, SecretId,
    api::{InboxEntry, InboxKind, ResultState},
    codes,
    results::{Dependent, DependentKind},
    tables::ACCEPTED_USER_DOCUMENTS,
};
use serde_json::{Value, json};

use super::{is_data, locate, not_found, owner};
use crate::{
    authorisation::authorise_write,
    drafts::USER_DOCUMENT,
    format_level::require_level,
    jobs::inputs::approval_obstacle,
    queries::job_of,
    records, result_record,
    results::can_be_opened,
    run_consent::Removals,
    run_record::{RunRecord, index::RunIndex},
    terms,
    uptime::Instant,
    withdrawals::Precondition,
};

/// `POST /app/contracts/{contractId}/secrets/{secretName}/pause`: withholds one of the caller's secrets, and the results
/// that its deletion would close, until the caller deletes or resumes it. Returns what the deletion would close.
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `UpgradeIncomplete`; 404 `SecretNotFound`.
pub fn pause_secret(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<Dependent>>> {
    let id = own_secret(tx, caller, input)?;
    let contract = input.param("contractId");
    locate(tx, contract, &id)?.ok_or_else(|| not_found(&id))?;
    end(tx, contract, &id)?;
    let first = terms::first_version(tx, contract)?;
    table(&first).put(tx, &id, &json!({}));
    let (index, key) = index_entry(&first, &id);
    tx.put(&index, key, "{}");
    // The list is read outside the transaction, so that concurrent queries cannot delay the pause.
    let value = dependents(&mut Tx::new(tx.base().clone()), contract, &id, input.now)?;
    Output::from_body(&List { value })
}

/// `POST /app/contracts/{contractId}/secrets/{secretName}/resume`: lifts the pause of one of the caller's secrets, if it
/// has one. A withdrawal of consent stays in force.
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `UpgradeIncomplete`; 412 `PreconditionFailed` (D56).
pub fn resume_secret(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    let id = own_secret(tx, caller, input)?;
    let contract = input.param("contractId");
    let paused = terms::lineage(tx, contract)?.iter().filter_map(|version| table(version).written(tx, &id)).max();
    Precondition::from_query(input)?.check(paused, &format!("The secret '{id}' was paused"))?;
    end(tx, contract, &id)?;
    Ok(Output::empty())
}

/// Lifts the pause of the secret `id`, if it has one.
pub(crate) fn end(tx: &mut Tx, contract: &str, id: &str) -> Result {
    for version in terms::lineage(tx, contract)? {
        if table(&version).has(tx, id) {
            table(&version).remove(tx, id);
            let (index, key) = index_entry(&version, id);
            tx.remove(&index, key);
        }
    }
    Ok(())
}

/// Returns the IDs of a contract's paused secrets.
pub(super) fn paused(tx: &mut Tx, contract: &str) -> Result<BTreeSet<String>> {
    Ok(terms::lineage(tx, contract)?.iter().flat_map(|version| tx.text_keys(&table(version).name)).collect())
}

/// Returns an inbox item for each pause of `owner`, who may have left the question unanswered.
pub(crate) fn inbox_items(tx: &mut Tx, owner: &str) -> Result<Vec<InboxEntry>> {
    let mut items = Vec::new();
    for key in tx.text_keys(&index(owner)) {
        let (first, name): (String, String) = serde_json::from_str(&key).map_err(ApiError::internal)?;
        items.push(InboxEntry::in_contract(InboxKind::Pause, name, terms::latest(tx, &first)?));
    }
    Ok(items)
}

/// Returns the name of the private table that lists an owner's pauses in all contracts.
fn index(owner: &str) -> String {
    format!("owner-pauses-{owner}")
}

/// Returns the [`index`] of the secret `id`, and its key there.
fn index_entry(contract: &str, id: &str) -> (String, String) {
    let (owner, name) = SecretId::parse(id).map_or(("", id), |id| (id.owner, id.name));
    (index(owner), json!([contract, name]).to_string())
}

/// Refuses the release of a paused secret with 403 `UserDocumentRuntimeOptionDisabled`.
pub(super) fn require_unpaused(tx: &mut Tx, contract: &str, id: &str) -> Result {
    if paused(tx, contract)?.contains(id) { Err(refusal(contract, id)) } else { Ok(()) }
}

/// Refuses every step of a question or result that the deletion of a paused secret would close.
pub(crate) fn require_unaffected(tx: &mut Tx, contract: &str, id: &str) -> Result {
    for secret in paused(tx, contract)? {
        if Removals::new(contract).reach(&mut after_removal(tx, contract, &secret)?, id)? {
            return Err(refusal(contract, &secret));
        }
    }
    Ok(())
}

/// Clean rooms treat this code as a pause.
fn refusal(contract: &str, id: &str) -> ApiError {
    let (owner, name) = SecretId::parse(id).map_or(("", id), |id| (id.owner, id.name));
    let message = format!(
        "Member m[{owner}] has paused {name} to decide whether to remove it. That member must remove the data from \
         contract '{contract}', or lift the pause."
    );
    ApiError::forbidden(codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED, message)
}

fn own_secret(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<String> {
    authorise_write(tx, caller)?;
    require_level(tx, LEVEL_9, "pausing data")?;
    Ok(SecretId::new(owner(caller)?, input.param("secretName")).to_string())
}

/// Returns a private table of paused secrets. A pause is stored under the contract's first version, so that it covers
/// every version. An amendment is its own first version until it is accepted, so readers search all versions.
fn table(contract: &str) -> Table<Value, String> {
    Table::new(format!("pauses-{contract}"))
}

/// Returns a copy of the state in which the secret's removal is recorded, so that the rules which enforce a removal
/// also predict it.
fn after_removal(tx: &mut Tx, contract: &str, id: &str) -> Result<Tx> {
    let mut state = tx.base().clone();
    let mut removal = Tx::new(state.clone());
    let latest = terms::latest(tx, contract)?;
    let was_data = is_data(tx, &latest, id)?;
    Removals::record(&mut removal, &latest, id, was_data)?;
    state.apply(TxId::new(state.tx_id().view, state.tx_id().seqno + 1), &removal.into_parts().1);
    Ok(Tx::new(state))
}

/// Lists the results, open questions and jobs with runs left that are usable now, and would not be after a removal.
fn dependents(before: &mut Tx, contract: &str, secret: &str, clock: u64) -> Result<Vec<Dependent>> {
    let after = &mut after_removal(before, contract, secret)?;
    let mut found = Vec::new();
    let mut add = |kind, contract: &str, id| found.push(Dependent { kind, contract_id: contract.to_owned(), id });
    for version in terms::lineage(before, contract)? {
        let mut removals = Removals::new(&version);
        for (id, result) in result_record::table(&version).all::<Vec<_>>(before)? {
            if removals.reach(after, &id)? && can_be_opened(before, &version, &id, clock)? {
                let is_approved = result.state == ResultState::Approved;
                add(
                    if is_approved { DependentKind::ApprovedResult } else { DependentKind::PendingResult },
                    &version,
                    id,
                );
            }
        }
    }
    let now = Instant { date: terms::time(before, contract, clock)?, uptime: None };
    let mut closed = Removals::new(contract);
    let mut closing = Removals::new(contract);
    for (id, question) in RunRecord::open(before, contract, &now)? {
        if closing.reach(after, &id)? && !closed.reach(before, &id)? {
            add(if question.is_job { DependentKind::Run } else { DependentKind::Query }, contract, id);
        }
    }
    for id in records::keys_with_prefix(before, ACCEPTED_USER_DOCUMENTS, &format!("{contract}.")) {
        let document = USER_DOCUMENT.accepted.get_or_default(before, &id)?;
        let started = RunIndex::read(before, contract).started_runs(&id);
        if approval_obstacle(after, &id, &document).is_some()
            && approval_obstacle(before, &id, &document).is_none()
            && job_of(before, &id)?.is_some_and(|job| (started as u64) < job.runs)
        {
            add(DependentKind::Job, contract, id);
        }
    }
    Ok(found)
}
