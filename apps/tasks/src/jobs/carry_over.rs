//! Copies the jobs of a replaced contract to its replacement.
//!
//! An approval covers one contract's reviewers and recipients, so every owner signs the copy like any other job.

use client::Service;
use protocol::{ResultTerms, jobs::GrantedInput, terms::Terms};

use super::{
    catalogue::Catalogue,
    outdated::{missing_view_note, outdated_note},
    proposal::NewJob,
    version::{JobVersion, VersionState},
};
use crate::{
    batches::fetch_all,
    data::tables::{
        ballots::{CastBallots, Item},
        read_terms,
    },
};

/// An approved job of a replaced contract that has runs left.
#[derive(Debug, Clone)]
pub struct CarriedJob {
    /// The replaced contract.
    pub from: String,
    /// The copy, which has the replacement's reviewers and recipients, and only the runs that were left.
    pub job: NewJob,
    pub original: JobVersion,
    /// The replacement's newest proposed or approved job with this name. A draft does not count, because an
    /// interrupted carry-over leaves one behind.
    pub(crate) existing: Option<JobVersion>,
}

impl CarriedJob {
    /// Returns the jobs that can be copied to `contract` from the contract that it has replaced.
    pub async fn read_all(service: &Service, contract: &str) -> client::Result<Vec<Self>> {
        let terms = read_terms(service, contract).await?;
        let mut jobs = Self::read_under(service, contract, &terms, contract).await?;
        jobs.retain(|job| job.existing.is_none());
        Ok(jobs)
    }

    /// Like [`Self::read_all`], for a contract that may only be proposed, and including the jobs whose names it already
    /// has. `current` is the version that is in force. A job that an owner has rejected under `contract` is omitted (D222).
    pub(crate) async fn read_under(
        service: &Service,
        contract: &str,
        terms: &Terms,
        current: &str,
    ) -> client::Result<Vec<Self>> {
        let (Some(from), Some(results)) = (&terms.replaces, &terms.results) else {
            return Ok(Vec::new());
        };
        let earlier = async { Catalogue::read(service, from).await?.jobs().await };
        let (earlier, present, granted) =
            tokio::try_join!(earlier, Catalogue::read(service, contract), service.granted_inputs(current))?;
        let originals = earlier.into_iter().filter_map(|job| job.approved);
        let copies: Vec<_> = originals
            .filter_map(|original| Some((copy(original.clone(), contract, results, &granted)?, original)))
            .collect();
        let is_proposed = |version: &JobVersion| version.state != VersionState::Draft;
        let existing = copies.iter().map(|(job, _)| present.newest_where(&job.name, u32::MAX, is_proposed)).collect();
        let decided = (contract == current && !copies.is_empty()).then_some(contract);
        let (existing, ballots) =
            tokio::try_join!(fetch_all(existing), CastBallots::read(service, decided.as_slice()))?;
        let copies = copies.into_iter().zip(existing);
        let copies = copies.map(|((job, original), existing)| Self { from: from.clone(), job, original, existing });
        let allowed = copies.filter(|copy| {
            let owners = Vec::from_iter(copy.job.definition.job.owners());
            is_allowed(&copy.job, terms) && !ballots.is_rejected(contract, Item::Job(&copy.job.name), &owners)
        });
        Ok(allowed.collect())
    }
}

/// Returns whether a copy could be approved and run under these terms. A contract with a budget refuses jobs (D203).
fn is_allowed(copy: &NewJob, terms: &Terms) -> bool {
    let job = &copy.definition.job;
    let askers = copy.definition.askers.iter().flatten().map(String::as_str);
    job.owners().into_iter().chain(askers).all(|member| terms.has_party(member) != Some(false))
        && terms.budgets.is_empty()
        && (job.workers.is_none() || terms.spark)
        && job.check(&copy.definition.script).is_ok()
}

/// Returns `None` if the version is used up, paused or outdated. The key of a private output belongs to one contract, so
/// such a job must be proposed anew.
fn copy(version: JobVersion, contract: &str, results: &ResultTerms, granted: &[GrantedInput]) -> Option<NewJob> {
    let runs = version.runs_left();
    let mut definition = version.definition;
    let lacks_view = missing_view_note(&definition).is_some();
    // The copy is a new job, so it gets the default askers. Every owner must derive the same ones.
    definition.askers.get_or_insert_with(|| vec![version.document.proposer_id]);
    let job = &mut definition.job;
    let is_outdated = lacks_view || outdated_note(job, granted, &client::Names::default()).is_some();
    if runs == 0 || is_outdated || !version.paused_by.is_empty() || !job.private_outputs.is_empty() {
        return None;
    }
    job.runs = runs;
    job.results = results.clone();
    // A new job must specify the current version of each input, even if it also covers later ones.
    for input in job.inputs.values_mut() {
        let grant = granted.iter().find(|grant| grant.owner == input.owner && grant.data == input.data)?;
        input.version = grant.version.clone()?;
    }
    Some(NewJob { contract: contract.to_owned(), name: version.name, definition })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use crate::jobs::{Lock, inputs::Grants, proposal::JobOptions, script::Script};

    /// Copies a job on Ada's table that Birch has proposed.
    fn copy_with(askers: Option<Vec<String>>) -> NewJob {
        let grant = json!({"owner": "ada", "data": "patients", "format": "csv", "version": "ab".repeat(32)});
        let granted: [GrantedInput; 1] = [serde_json::from_value(grant).unwrap()];
        let ada = json!({"memberId": "ada", "memberData": {"identifier": "ada"}, "recoveryRole": "Participant", "status": "Active"});
        let members = [serde_json::from_value(ada).unwrap()];
        let grants = Grants { contract: "study", members: &members, granted: &granted };
        let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "birch", "idType": "member"}]});
        let results: ResultTerms = serde_json::from_value(results).unwrap();
        let script = Script::from_file("rows.py", b"print(1)\n".to_vec()).unwrap();
        let options = JobOptions { inputs: vec!["ada/patients".parse().unwrap()], ..JobOptions::default() };
        let environment = Lock::named("standard").unwrap().environment().clone();
        let mut job = NewJob::build(script, &options, &grants, results.clone(), environment, BTreeMap::new()).unwrap();
        job.definition.askers = askers;
        let document = json!({
            "id": "study.rows.job-1", "state": "Accepted", "contractId": "study", "proposerId": "birch",
            "data": job.definition.to_document(), "approvers": job.definition.approvers(),
        });
        let version = JobVersion::parse(serde_json::from_value(document).unwrap()).unwrap();
        copy(version, "study-2", &results, &granted).unwrap()
    }

    #[test]
    fn copy_of_a_job_without_askers_can_be_run_only_by_its_author() {
        assert_eq!(copy_with(None).definition.askers.unwrap(), ["birch"]);
        assert_eq!(copy_with(Some(vec!["ada".into()])).definition.askers.unwrap(), ["ada"]);
    }

    #[test]
    fn d203_job_is_not_offered_under_a_replacement_with_a_budget() {
        let mut terms = json!({"parties": ["ada", "birch"]});
        assert!(is_allowed(&copy_with(None), &Terms::from_json_lossy(&terms)));
        terms["budgets"] = json!([{"name": "privacy", "most": 1000}]);
        assert!(!is_allowed(&copy_with(None), &Terms::from_json_lossy(&terms)));
    }
}
