//! Copies the jobs of a replaced contract to its replacement.
//!
//! An approval covers one contract's reviewers and recipients, so every owner signs the copy like any other job.

use client::Service;
use protocol::{ResultTerms, jobs::GrantedInput};

use super::{catalogue::Catalogue, outdated::outdated_note, proposal::NewJob, version::JobVersion};
use crate::tables::read_terms;

/// An approved job with runs left that a replacement does not have yet.
#[derive(Debug, Clone)]
pub struct CarriedJob {
    /// The replaced contract.
    pub from: String,
    /// The copy, which has the replacement's reviewers and recipients, and only the runs that were left.
    pub job: NewJob,
}

impl CarriedJob {
    /// Returns the jobs that can be copied to `contract` from the contract that it has replaced.
    pub async fn read_all(service: &Service, contract: &str) -> client::Result<Vec<Self>> {
        let terms = read_terms(service, contract).await?;
        let (Some(from), Some(results)) = (&terms.replaces, &terms.results) else {
            return Ok(Vec::new());
        };
        let jobs = async |contract| Catalogue::read(service, contract).await?.jobs().await;
        let (earlier, present, granted) =
            tokio::try_join!(jobs(from), jobs(contract), service.granted_inputs(contract))?;
        let approved = earlier.into_iter().filter_map(|job| job.approved);
        let missing = approved.filter(|version| present.iter().all(|job| job.newest.name != version.name));
        let copies = missing.filter_map(|version| copy(version, contract, results, &granted));
        let allowed = copies.filter(|copy| {
            let job = &copy.definition.job;
            job.owners().into_iter().all(|owner| terms.has_party(owner) != Some(false))
                && (job.workers.is_none() || terms.spark)
        });
        Ok(allowed.map(|job| Self { from: from.clone(), job }).collect())
    }
}

/// Returns `None` if the version is used up, paused or outdated. The key of a private output belongs to one contract, so
/// such a job must be proposed anew.
fn copy(version: JobVersion, contract: &str, results: &ResultTerms, granted: &[GrantedInput]) -> Option<NewJob> {
    let runs = version.runs_left();
    let mut definition = version.definition;
    let job = &mut definition.job;
    let is_outdated = outdated_note(job, granted, &client::Names::default()).is_some();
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
