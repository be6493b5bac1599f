//! Opens the local service of `cgs dev`, and has its parties accept their contracts.

use client::{
    Action, Profiles, ProposalState, Service,
    custody::{Acceptance, Risk},
};
use serde_json::{Map, Value, json};
use tasks::{
    agreement::terms::parse,
    error::{Result, TaskError, usage},
    members::directory::MemberDirectory,
};

use super::{jobs, room};
use crate::local_service::{self, ISSUER};

/// A contract that all parties accept at startup.
pub(super) struct DevContract<'a> {
    pub(super) id: &'a str,
    /// The budgets, in the format of `cgs contract create --budget`.
    pub(super) budgets: &'a [String],
    pub(super) workload: DevWorkload<'a>,
}

/// What a contract's clean room runs.
#[derive(Clone, Copy)]
pub(super) enum DevWorkload<'a> {
    Own,
    QueryEngine,
    JobRunner,
    /// The job runner, with private outputs for the party that has this name.
    PrivateJobs {
        recipient: &'a str,
    },
}

pub(super) struct Party {
    pub(super) name: String,
    /// The party's member ID.
    pub(super) id: String,
    pub(super) service: Service,
}

/// The parties of the local service, with their connections and profiles.
pub(super) struct DevConsortium {
    pub(super) parties: Vec<Party>,
    pub(super) profiles: Profiles,
}

impl DevConsortium {
    pub(super) fn service_for(&self, owner: &str) -> Result<&Service> {
        let party = self.parties.iter().find(|party| party.name == owner);
        let missing = || usage!("unknown party {owner:?}");
        Ok(&party.ok_or_else(missing)?.service)
    }

    pub(super) fn first(&self) -> Result<&Service> {
        let party = self.parties.first().ok_or_else(|| usage!("the contract has no parties"))?;
        Ok(&party.service)
    }

    /// Proposes `actions` and casts every party's vote for them. Fails unless the proposal is accepted.
    async fn pass(&self, actions: &[Action]) -> Result {
        let proposal = self.first()?.propose(actions).await?;
        let parties: Vec<&Service> = self.parties.iter().map(|party| &party.service).collect();
        let state = local_service::vote_for(proposal, &parties).await?;
        if state == ProposalState::Accepted {
            return Ok(());
        }
        Err(TaskError::Node(format!("the test contract was not accepted: {state}")))
    }

    pub(super) async fn open(&self, certificate: &str) -> Result {
        self.pass(&[Action::transition_service_to_open(None, certificate)]).await?;
        local_service::wait_until_open(self.first()?, TaskError::Node).await
    }

    /// Accepts the contracts, each with a policy for the simulated evidence, and enables everything that the clean room
    /// of the contract `workload` can request.
    pub(super) async fn agree(&self, contracts: &[DevContract<'_>], workload: &str) -> Result {
        let first = self.first()?;
        let people = MemberDirectory::new(first.members().await?);
        for contract in contracts {
            let id = contract.id;
            let (text, terms) = self.draft(contract, &people)?;
            first.put_contract_with_terms(id, &text, Some(&terms), None).await?;
            let draft = first.contract_json(id).await?;
            let policy = json!({ "contractId": id, "type": "add", "claims": local_service::policy() });
            let accept = Action::set_contract(id, &draft);
            self.pass(&[accept, Action::new("set_clean_room_policy", policy)]).await?;
        }
        self.pass(&[
            Action::enable_ca(workload),
            Action::enable_signing("signing"),
            Action::enable_oidc_issuer("tokens"),
            Action::set_oidc_issuer_url(ISSUER),
        ])
        .await?;
        tokio::try_join!(
            async { first.generate_issuer_key().await.map(drop) },
            async { first.generate_signing_key().await.map(drop) },
            async { first.generate_authority_key(workload).await.map(drop) },
        )?;
        Ok(())
    }

    /// Has every party accept the risks of a local test service, so that their deposits are not refused.
    pub(super) async fn accept_risks(&self) -> Result {
        let acceptance = Acceptance::from_risks(&[Risk::VirtualPlatform, Risk::ExistingContract]);
        for party in &self.parties {
            party.service.accept_risks(&acceptance).await?;
        }
        Ok(())
    }

    /// Returns a contract's text and terms. Results go to all parties.
    fn draft(&self, contract: &DevContract<'_>, people: &MemberDirectory) -> Result<(Value, Value)> {
        let budgets = contract.budgets.iter();
        let budgets = budgets.map(|budget| parse::parse_budget(budget, people).map(|budget| budget.to_json()));
        let budgets = budgets.collect::<Result<Vec<_>, _>>()?;
        let ids: Vec<&str> = self.parties.iter().map(|party| party.id.as_str()).collect();
        let recipients: Vec<Value> = ids.iter().map(|id| json!({ "id": id, "idType": "member" })).collect();
        let mut terms = Map::from_iter([("parties".into(), json!(ids)), ("budgets".into(), json!(budgets))]);
        let (text, results) = match contract.workload {
            DevWorkload::QueryEngine => room::contract(&recipients, ids.first()),
            DevWorkload::JobRunner => jobs::contract(&recipients, &ids, &ids),
            DevWorkload::PrivateJobs { recipient } => {
                terms.insert("privateOutputs".into(), true.into());
                let others = self.parties.iter().filter(|party| party.name != recipient);
                let first: Vec<&str> = others.map(|party| party.id.as_str()).collect();
                jobs::contract(&recipients, &ids, &first)
            }
            DevWorkload::Own => {
                let results = json!({ "reviewers": ids, "needs": 1, "recipients": recipients });
                (json!({ "purpose": "local testing" }), results)
            }
        };
        if matches!(contract.workload, DevWorkload::JobRunner | DevWorkload::PrivateJobs { .. }) {
            terms.insert(protocol::terms::key::SPARK.into(), true.into());
        }
        terms.insert("results".into(), results);
        Ok((text, terms.into()))
    }
}
