//! Closes a question for good once an owner removes a key that the question reads (D172).
//!
//! Nothing records which file an answer was computed from, so no later grant can show that it covers the same data. The
//! rule compares the versions of two records instead: the question's, and that of the key's latest removal. A closed
//! question can be neither started nor answered, so it never gets an answer that is newer than the removal.
//!
//! A countersigner's departure counts as a removal that is newer than every question. It also closes the results whose
//! data the service cannot tell (D176).

use std::collections::{BTreeMap, btree_map::Entry};

use handler::Result;
use kv::{Tx, TxId};
use protocol::{LEVEL_9, Reason, api::RunState, codes, results::REMOVAL_LEVEL, tables::ACCEPTED_USER_DOCUMENTS};
use serde_json::json;

use super::{RunTable, read_tables::read_tables};
use crate::{
    attested::release::received::{DataRemoval, follows_removed_key},
    countersigning::departure,
    drafts::USER_DOCUMENT,
    format_level::has_level,
    languages::{PEOPLE_1, PEOPLE_2, PEOPLE_3},
    principal::owner_of,
    queries::ApprovedQuery,
    run_record::RunRecord,
    secrets, terms,
};

/// Finds the closed questions of one contract, for one response.
pub(crate) struct Removals<'a> {
    contract: &'a str,
    /// Keyed by the analysis and a query's parameter values. Jobs are large, and many runs can share one.
    known: BTreeMap<(String, Option<String>), Vec<Removal>>,
}

/// The latest removal of a table's key, or of the grant for a job's input.
struct Removal {
    message: String,
    /// The transaction that accepted the table's description. A question that started earlier has not read the table.
    published: Option<TxId>,
    removed: TxId,
}

impl<'a> Removals<'a> {
    pub(crate) fn new(contract: &'a str) -> Self {
        Self { contract, known: BTreeMap::new() }
    }

    /// Records the removal of the secret `id` under every contract that loses it: `contract`, the contracts that it has
    /// replaced, and the replacements that have inherited the secret. An older node would still answer and open closed
    /// questions, so a removal during an upgrade remains a pause. `was_data` says whether the secret was a data grant.
    pub(crate) fn record(tx: &mut Tx, contract: &str, id: &str, was_data: bool) -> Result {
        if has_level(tx, REMOVAL_LEVEL) {
            let mut affected = terms::lineage(tx, contract)?;
            // A replacement with invalid terms releases nothing, and must not prevent a withdrawal.
            let successors = terms::successors(tx, contract).unwrap_or_default();
            affected.extend(successors.into_iter().take_while(|successor| !secrets::table(successor).has(tx, id)));
            for contract in &affected {
                tx.put(&table(contract), id.to_owned(), "{}");
                if was_data && has_level(tx, LEVEL_9) {
                    DataRemoval::record(tx, contract, id)?;
                }
            }
            secrets::pause::end(tx, contract, id)?;
        }
        Ok(())
    }

    /// Returns whether repeating a deletion of the secret `id` would make it final.
    pub(crate) fn is_unrecorded(tx: &mut Tx, contract: &str, id: &str) -> bool {
        has_level(tx, REMOVAL_LEVEL) && !tx.has(&table(contract), id)
    }

    /// Returns why the question or result `id` is closed.
    ///
    /// A waiting run is left to a runner, whose failure report frees it for a new request. [`Self::since`] prevents
    /// its start.
    pub(crate) fn closure(&mut self, tx: &mut Tx, id: &str) -> Result<Option<Reason>> {
        if crate::results::lock::is_abandoned(tx, self.contract, id) {
            let message =
                "An owner has left or lost its profile without unlocking this result, which is closed for good.";
            return Ok(Some(Reason { code: codes::TABLE_KEY_DELETED.into(), message: message.into() }));
        }
        let departure = departure(tx, self.contract, None)?;
        if departure.is_none() && tx.len(&table(self.contract)) == 0 {
            return Ok(None);
        }
        let can_close = |question: &RunRecord| match question.state {
            RunState::Asked => !question.is_job,
            state => matches!(state, RunState::Begun | RunState::Answered),
        };
        let message = match RunRecord::find(tx, self.contract, id)? {
            Some(question) if can_close(&question) => self.since(tx, id, &question)?,
            Some(_) => None,
            None if follows_removed_key(tx, self.contract, id)? => Some(
                "An owner has removed data that a clean room had received before this result was submitted, so the \
                 result is closed for good. Run the workload again."
                    .to_owned(),
            ),
            None => departure.map(|why| why.message),
        };
        Ok(message.map(|message| Reason { code: codes::TABLE_KEY_DELETED.into(), message }))
    }

    /// Returns whether a removal applies to the question or result `id`. Unlike [`Self::closure`], this includes a
    /// waiting run.
    pub(crate) fn reach(&mut self, tx: &mut Tx, id: &str) -> Result<bool> {
        Ok(match RunRecord::find(tx, self.contract, id)? {
            Some(question) => self.since(tx, id, &question)?.is_some(),
            None => self.closure(tx, id)?.is_some(),
        })
    }

    /// Describes a removal of the question's data that is newer than the question's last step. This includes waiting
    /// questions, because a clean room opens the data before it starts one, and the host can delay the start.
    pub(crate) fn since(&mut self, tx: &mut Tx, id: &str, question: &RunRecord) -> Result<Option<String>> {
        let changed = RunRecord::written(tx, self.contract, id);
        let values = (!question.is_job).then(|| json!(question.parameters).to_string());
        let removals = match self.known.entry((question.analysis.clone(), values)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Removal::read_all(tx, self.contract, question)?),
        };
        // A waiting query can still read a table that was published after it was asked.
        let can_read = |removal: &Removal| question.state == RunState::Asked || removal.published <= changed;
        let removal = removals.iter().find(|removal| can_read(removal) && changed < Some(removal.removed));
        Ok(removal.map(|removal| removal.message.clone()))
    }
}

impl Removal {
    /// Ignores consent, because pausing an analysis must not change which of its questions are closed.
    fn read_all(tx: &mut Tx, contract: &str, question: &RunRecord) -> Result<Vec<Self>> {
        let accepted = USER_DOCUMENT.accepted.get_or_default(tx, &question.analysis)?;
        // Nothing is released for a document that is no analysis, and it must not hide the other questions in a list.
        let Ok(approved) = ApprovedQuery::from_record(tx, contract, &question.analysis, &accepted) else {
            return Ok(Vec::new());
        };
        let inputs = approved.analysis.job().into_iter().flat_map(|job| &job.inputs);
        let mut keys: Vec<_> = inputs.map(|(name, input)| (name.as_str(), None, input.secret_id())).collect();
        for name in read_tables(approved.analysis.source(), &question.parameters) {
            if let Some(table) = RunTable::find(tx, contract, name, &approved)? {
                let published = table.documents.first().and_then(|id| tx.written(ACCEPTED_USER_DOCUMENTS, id));
                keys.extend(table.owners.iter().map(|owner| (name, published, table.secret_id(owner))));
            }
        }
        let owners = keys.iter().map(|(_, _, id)| Some(owner_of(id)));
        for owner in owners.chain((keys.is_empty() && !question.is_job).then_some(None)) {
            if let Some(why) = departure(tx, contract, owner)? {
                return Ok(vec![Self {
                    message: why.message,
                    published: None,
                    removed: TxId::new(u64::MAX, u64::MAX),
                }]);
            }
        }
        let data_removals = DataRemoval::table(contract);
        if !question.is_job && ![PEOPLE_1, PEOPLE_2, PEOPLE_3].contains(&approved.analysis.source().0) {
            // A member's own workload can read any data that it receives.
            let released = data_removals.all::<Vec<_>>(tx)?.into_iter().filter(|(_, removal)| removal.was_released);
            keys.extend(released.map(|(id, _)| ("an input", None, id)));
        }
        let kind = if question.is_job { "run" } else { "query" };
        let removals = keys.into_iter().filter_map(|(name, published, id)| {
            let removed = tx.written(&table(contract), &id)?;
            let message = format!(
                "The owner of {name} has removed that data since this {kind} was requested, so the {kind} and its \
                 result are closed for good. If the owner provides data again, request a new {kind}."
            );
            Some(Self { message, published, removed })
        });
        Ok(removals.collect())
    }
}

/// Returns the name of the private table with an entry for each secret that was removed from a contract. An entry's
/// version is the transaction of the latest removal.
fn table(contract: &str) -> String {
    format!("removals-{contract}")
}
