//! Works out, before anybody signs a run, why an approved job cannot run. The service still decides every request.

use client::{Names, Service};
use protocol::{
    codes,
    jobs::{GrantedInput, JobInput},
    terms::Terms,
};

use super::{
    facts::{input_name, join, list_members, name_members},
    outdated::{missing_view_note, outdated_note, visible_grants},
    version::JobVersion,
};
use crate::{agreement::terms::in_force, status::caller};

/// The state of a contract on which the runs of all its jobs depend.
#[derive(Debug, Default)]
pub struct RunConditions {
    pub(super) terms: Terms,
    pub(super) is_replaced: bool,
    /// The service's reason why the contract is not in force.
    pub(super) lapse: Option<String>,
    /// The IDs of the members that have withdrawn their consent to the contract.
    pub(super) withdrawn_by: Vec<String>,
    /// `None` if the viewer cannot list the grants.
    pub(super) granted: Option<Vec<GrantedInput>>,
    /// Each secret's ID, and whether its owner has paused it.
    pub(super) secrets: Vec<(String, bool)>,
    /// The viewer's member ID.
    pub(super) me: Option<String>,
}

/// The reason why the viewer cannot start a run of an approved version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunObstacle {
    ContractReplaced,
    /// The contract is not in force, for the reason that the service gives.
    ContractLapsed(String),
    /// Holds the IDs of the members that have withdrawn their consent to the contract.
    ContractSuspended(Vec<String>),
    /// Holds the IDs of the owners that have withdrawn their consent to the version.
    Paused(Vec<String>),
    /// A removal has ended the approval. Holds the inputs that have not been provided again.
    Ended(Vec<JobInput>),
    NoRunsLeft,
    /// These inputs are no longer granted, although the approval is still in force.
    InputsRemoved(Vec<JobInput>),
    /// The owners of these inputs are deciding whether to remove them.
    InputsPaused(Vec<JobInput>),
    /// The service withholds these inputs from clean rooms, for example because their owner has left.
    InputsWithheld(Vec<JobInput>),
    /// An input now has a version that the approval does not cover. Holds the explanation.
    Outdated(String),
    /// The SQL reads a raw file as a view. Holds the explanation.
    RawInput(String),
    /// Holds the IDs of the only members that can request runs.
    OtherAskers(Vec<String>),
}

impl RunConditions {
    /// Reads the conditions in one round trip.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let (status, consent, granted, secrets) = tokio::try_join!(
            service.contract_terms(contract),
            service.contract_consent(contract),
            visible_grants(service, contract),
            service.secret_pauses(contract)
        )?;
        Ok(Self {
            terms: in_force(&status),
            is_replaced: status.replaced_by.is_some(),
            lapse: status.reason.map(|why| why.message),
            withdrawn_by: consent.disabled_by,
            granted,
            secrets,
            me: caller(service).map(str::to_owned),
        })
    }

    /// Returns the first reason why the viewer cannot run an approved version.
    pub fn obstacle(&self, version: &JobVersion, names: &Names) -> Option<RunObstacle> {
        let job = &version.definition.job;
        let inputs_where = |is_wanted: &dyn Fn(&JobInput) -> bool| {
            let found: Vec<JobInput> = job.inputs.values().filter(|input| is_wanted(input)).cloned().collect();
            Some(found).filter(|found| !found.is_empty())
        };
        let members = |ids: &[String]| (!ids.is_empty()).then(|| ids.to_vec());
        let is_paused =
            |input: &JobInput| self.secrets.iter().find(|(id, _)| *id == input.secret_id()).map(|secret| secret.1);
        let granted = self.granted.as_deref();
        let is_unlisted = |input: &JobInput| {
            granted.is_some_and(|all| all.iter().all(|grant| grant.owner != input.owner || grant.data != input.data))
        };
        let removed = || inputs_where(&|input| is_paused(input).is_none());
        (self.is_replaced.then_some(RunObstacle::ContractReplaced))
            .or_else(|| members(&self.withdrawn_by).map(RunObstacle::ContractSuspended))
            .or_else(|| self.lapse.clone().map(RunObstacle::ContractLapsed))
            .or_else(|| members(&version.paused_by).map(RunObstacle::Paused))
            .or_else(|| version.has_ended.then(|| RunObstacle::Ended(removed().unwrap_or_default())))
            .or_else(|| (version.runs_left() == 0).then_some(RunObstacle::NoRunsLeft))
            .or_else(|| removed().map(RunObstacle::InputsRemoved))
            .or_else(|| inputs_where(&|input| is_paused(input) == Some(true)).map(RunObstacle::InputsPaused))
            .or_else(|| inputs_where(&is_unlisted).map(RunObstacle::InputsWithheld))
            .or_else(|| outdated_note(job, granted?, names).map(RunObstacle::Outdated))
            .or_else(|| missing_view_note(&version.definition).map(RunObstacle::RawInput))
            .or_else(|| self.other_askers(version).map(RunObstacle::OtherAskers))
    }

    fn other_askers(&self, version: &JobVersion) -> Option<Vec<String>> {
        // An asker that is no longer a party can have a new member ID, which only the service follows.
        let is_other = |id: &String| self.terms.has_party(id) != Some(false) && Some(id) != self.me.as_ref();
        version.definition.askers.clone().filter(|askers| askers.iter().all(is_other))
    }
}

impl RunObstacle {
    /// Returns whether the obstacle keeps every party from using runs that the owners have approved.
    pub fn blocks_approved_runs(&self) -> bool {
        !matches!(self, Self::NoRunsLeft | Self::OtherAskers(_))
    }

    /// Returns the code with which the service refuses a run, if that is certain.
    pub fn code(&self) -> Option<&'static str> {
        match self {
            Self::Paused(_) => Some(codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED),
            Self::Ended(_) | Self::Outdated(_) => Some(codes::INPUT_REPLACED),
            _ => None,
        }
    }

    /// Says what the obstacle is, and who has caused it. The text contains names that members choose, so escape it.
    pub fn describe(&self, names: &Names) -> String {
        let by_owners = |inputs: &[JobInput], verb: &str| {
            join(inputs.iter().map(|input| format!("{} has {verb} {}", names.of(&input.owner), input.data)).collect())
        };
        match self {
            Self::ContractReplaced => "This job cannot run, because its contract has been replaced. Its owners can \
                                       carry it over to the new contract."
                .to_owned(),
            Self::ContractLapsed(why) => format!("This job cannot run. {}", name_members(why, names)),
            Self::ContractSuspended(by) => {
                format!("This job cannot run, because {} withdrew consent to the contract.", list_members(by, names))
            }
            Self::Paused(by) => format!("This version cannot run, because {} paused it.", list_members(by, names)),
            Self::Ended(removed) if removed.is_empty() => {
                "An input was removed, which ended this approval. To get new runs, propose the job again.".to_owned()
            }
            Self::Ended(removed) => format!(
                "This approval has ended, because {}. Once the data is provided again, propose the job again.",
                by_owners(removed, "removed")
            ),
            Self::NoRunsLeft => {
                "All approved runs have been used. To run the job again, propose its next version.".to_owned()
            }
            Self::InputsRemoved(inputs) => format!("This job cannot run, because {}.", by_owners(inputs, "removed")),
            Self::InputsPaused(inputs) => {
                format!("This job cannot run for now, because {} before a removal.", by_owners(inputs, "paused"))
            }
            Self::InputsWithheld(inputs) => format!(
                "This job cannot run, because the service does not release {} to clean rooms.",
                join(inputs.iter().map(|input| input_name(input, names)).collect())
            ),
            Self::Outdated(note) | Self::RawInput(note) => note.clone(),
            Self::OtherAskers(askers) => format!("Only {} can run this job.", list_members(askers, names)),
        }
    }
}
