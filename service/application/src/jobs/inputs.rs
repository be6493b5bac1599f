//! The checks of a job's inputs against their owners' grants. Audits do not replay them, because grants are private.

use std::collections::BTreeMap;

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{
    PrincipalKind, SecretId, codes,
    jobs::{GrantedInput, Job, JobInput, OutputStore},
    table_documents::contracts_of,
    tables::ACCEPTED_USER_DOCUMENTS,
};
use serde::Deserialize as _;
use serde_json::Value;

use crate::{
    attested::release::received::DataRemoval,
    countersigning::require_no_departure,
    drafts::USER_DOCUMENT,
    principal::{is_voting_member, stored_approvers},
    records::{self, DocumentRecord},
    runtime_options::require_document_consent,
    secrets,
    table_documents::table_key_name,
    terms::{self, EffectiveTerms, departures},
};

/// Rejects a new job unless each of its inputs specifies the version that is currently granted, even if the job also
/// allows later versions.
///
/// # Errors
/// 400 `InputNotGranted`; 403 `InputReplaced`.
pub(super) fn require_current_versions(tx: &mut Tx, contract: &str, job: &Job) -> Result {
    for (name, input) in &job.inputs {
        let granted = secrets::granted_input(tx, contract, &input.secret_id())?;
        let Some(granted) = granted.filter(|granted| granted.version.is_some()) else {
            let message = format!(
                "Input {name}: member m[{}] has not granted a file named {:?} to contract '{contract}'. The owner must \
                 provide that data.",
                input.owner, input.data
            );
            return Err(ApiError::bad_request(codes::INPUT_NOT_GRANTED, message));
        };
        if !is_pinned_version(input, &granted) || granted.format != input.format {
            return Err(replaced(name, input));
        }
        check_store(job, name, &granted)?;
    }
    Ok(())
}

/// Rejects a run unless the job's approval covers the version of each input that is currently granted.
///
/// # Errors
/// 403 `InputReplaced`
pub(crate) fn require_approved_versions(tx: &mut Tx, contract: &str, job: &Job) -> Result {
    let in_force = EffectiveTerms::read(tx, contract)?;
    for (name, input) in &job.inputs {
        let granted = secrets::granted_input(tx, contract, &input.secret_id())?;
        let granted = granted.ok_or_else(|| replaced(name, input))?;
        // A party may have given up its former ID because the key was stolen, and that ID can still store grants.
        let is_later_version = granted.version.as_deref().is_some_and(|version| input.admits(version))
            && granted.format == input.format
            && in_force.current_id(&input.owner) == input.owner;
        if !is_pinned_version(input, &granted) && !is_later_version {
            return Err(replaced(name, input));
        }
        check_store(job, name, &granted)?;
    }
    Ok(())
}

/// Returns the 403 `InputReplaced` error if the accepted document `id` is a job whose approval a removal has ended (D212).
/// The job is as old as its draft, because an owner may have signed before the removal, and the last approver after it.
pub(crate) fn approval_obstacle(tx: &mut Tx, id: &str, accepted: &Value) -> Option<ApiError> {
    let inputs = BTreeMap::<String, JobInput>::deserialize(accepted.pointer("/data/analysis/job/inputs")?).ok()?;
    let contract = DocumentRecord::new(accepted).contract_id?;
    let drafted = USER_DOCUMENT.drafts.written(tx, id);
    let removals = DataRemoval::table(contract);
    let (name, _) = inputs.iter().find(|(_, input)| drafted < removals.written(tx, &input.secret_id()))?;
    let message = format!(
        "The approval of {id} has ended, because the owner of input {name} has removed that data. Once the data is \
         provided again, propose the job again, and have its owners approve the new version."
    );
    Some(ApiError::forbidden(codes::INPUT_REPLACED, message))
}

/// Blocks a run and its output while an input's owner has left, has deleted the grant, or has withdrawn consent to a
/// table description of the input.
///
/// # Errors
/// 403 `PartyMissing`, `OwnerLeft`, `TableKeyDeleted` or `UserDocumentRuntimeOptionDisabled`; 503 while an owner has not confirmed a
/// restart or recovery.
pub(crate) fn require_consent(tx: &mut Tx, contract: &str, job: &Job) -> Result {
    let in_force = EffectiveTerms::read(tx, contract)?;
    for (name, input) in &job.inputs {
        // A member that left below format level 3 has no departure record, so its absence must block the job.
        let owner = in_force.current_id(&input.owner);
        if !is_voting_member(tx, owner)? {
            let message = format!(
                "The owner of input {name}, m[{owner}], is no longer a voting member, so the job's runs and outputs \
                 are blocked."
            );
            return Err(ApiError::forbidden(codes::PARTY_MISSING, message));
        }
        require_no_departure(tx, contract, Some(&input.owner))?;
        let id = input.secret_id();
        for holder in terms::lineage(tx, contract)? {
            let table = secrets::table(&holder).name;
            if tx.has(&table, &id) {
                departures::check_secret(tx, &table, &id)?;
                break;
            }
        }
        if secrets::granted_input(tx, contract, &id)?.is_none() {
            let message = format!(
                "Member m[{}] has deleted the grant for input {name}. The job's runs and outputs are blocked.",
                input.owner
            );
            return Err(ApiError::forbidden(codes::TABLE_KEY_DELETED, message));
        }
        if let Some(why) = secrets::owner_obstacle(tx, &id)? {
            return Err(why);
        }
    }
    let keys: Vec<_> = job.inputs.values().map(|input| SecretId::new(&input.owner, &input.data)).collect();
    for document in table_descriptions(tx, contract, &keys)? {
        require_document_consent(tx, contract, &document)?;
    }
    Ok(())
}

/// Returns whether the grant of every input allows trusted hosts.
pub(crate) fn allow_trusted_hosts(tx: &mut Tx, contract: &str, job: &Job) -> Result<bool> {
    for input in job.inputs.values() {
        if secrets::allows_trusted_host(tx, contract, &input.secret_id())? != Some(true) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the IDs of the table descriptions that the owner of one of `keys` has accepted for that key. A table's name can
/// differ from the name of its data, so the descriptions cannot be looked up by ID.
pub(crate) fn table_descriptions(tx: &mut Tx, contract: &str, keys: &[SecretId<'_>]) -> Result<Vec<String>> {
    let in_force = EffectiveTerms::read(tx, contract)?;
    let mut ids = records::keys_with_prefix(tx, ACCEPTED_USER_DOCUMENTS, &format!("{contract}."));
    ids.retain(|id| contracts_of(id).any(|other| other == contract));
    let mut descriptions = Vec::new();
    for id in ids {
        let document = USER_DOCUMENT.accepted.get_or_default(tx, &id)?;
        let Some(key_name) = table_key_name(&document).filter(|_| DocumentRecord::new(&document).belongs_to(contract))
        else {
            continue;
        };
        let mut approvers = stored_approvers(&document)?;
        approvers.retain(|approver| approver.kind == PrincipalKind::Member);
        let is_described = |key: &SecretId<'_>| {
            let owner = in_force.current_id(key.owner);
            key.name == key_name && approvers.iter().any(|approver| in_force.current_id(&approver.id) == owner)
        };
        if keys.iter().any(is_described) {
            descriptions.push(id);
        }
    }
    Ok(descriptions)
}

fn is_pinned_version(input: &JobInput, granted: &GrantedInput) -> bool {
    granted.version.as_ref() == Some(&input.version)
}

/// If the job stores its outputs with the input `name`, checks that the input's grant offers that storage.
fn check_store(job: &Job, name: &str, granted: &GrantedInput) -> Result {
    match &job.store {
        OutputStore::Owner { input, location } if input == name && granted.store.as_ref() != Some(location) => {
            let message = format!(
                "The grant for input {name} does not allow jobs to store outputs at {location:?}. Ask its owner to \
                 allow it, or propose the job with another store."
            );
            Err(ApiError::forbidden(codes::INPUT_REPLACED, message))
        }
        _ => Ok(()),
    }
}

fn replaced(name: &str, input: &JobInput) -> ApiError {
    let message = format!(
        "Input {name}: the file that member m[{}] currently grants as {:?} is not the version or format that the job \
         specifies. Propose the job again for the current file.",
        input.owner, input.data
    );
    ApiError::forbidden(codes::INPUT_REPLACED, message)
}
