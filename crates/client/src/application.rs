//! Endpoints under `/app`: contracts, documents, policies, secrets and the records of clean rooms.

mod approvers;
mod budgets;
mod certificate_authority;
mod delegates;
mod documents;
mod drafts;
mod events;
mod evidence;
mod issuer;
mod paging;
pub(crate) mod path;
mod payload_signing;
mod personal_data;
mod policy;
mod questions;
mod results;
mod runtime_options;
mod sealed;
mod secrets;
mod software;
mod statements;
mod terms;
mod users;

use kv::TxId;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use crate::{AppVersion, Body, ClientError, Contract, ContractState, Deployment, HistoricalState, Result, Service};
pub use budgets::{Budget, BudgetStatus, Charge};
pub use delegates::InactiveDelegate;
pub use documents::{MemberDocument, UserBallot, UserDocument, UserDraft, UserProposal, UserVote};
pub use drafts::{Author, DraftId, DraftVersion, EarlierDraft};
pub use events::{Event, Events, Follow, Release, Update};
pub use evidence::CleanRoomEvidence;
pub use issuer::{GeneratedKey, Issuer, IssuerKey, IssuerSettings};
pub use path::Range;
pub use policy::{Delegate, Judgement, NextPolicy, Policy, PolicyStatus};
pub use protocol::{Approver, FailedCheck, PrincipalKind as ApproverKind, Reason, TenantIssuer};
pub use questions::{Question, QuestionState};
pub use results::{CleanRoomResult, ResultDescription, ResultReader, ResultState, ResultStep};
pub use software::{SoftwareRelease, SoftwareStatus, TrustedLedger, Withdrawal};
pub use statements::StatementEntry;
pub use terms::{Limit, Terms, TermsStatus};
pub use users::{UserData, UserIdentity, UserInfo, UserInvitation};

pub use certificate_authority::Authority;
pub use paging::Pages;
pub use payload_signing::Signing;
pub use personal_data::{PersonalValue, PersonalValueState, PrivateActions};
pub use runtime_options::{Consent, Status, Switch};
pub use sealed::{ContractText, SealedText, sealed_commitment};

#[derive(Deserialize)]
struct NamedItem {
    id: String,
}

/// Checks that the response describes the requested item. A caller would otherwise take the data of another item for
/// it.
fn check_id(id: &str, answer: Value) -> Result<Value> {
    match answer.get("id").and_then(Value::as_str) {
        Some(found) if found == id => Ok(answer),
        other => Err(ClientError::malformed(
            "the response",
            format!("expected {id:?}, but received {other:?}"),
        )),
    }
}

impl Service {
    /// Requests something with GET. `what` names it in errors.
    async fn fetch<T: DeserializeOwned>(&self, path: &str, what: &'static str) -> Result<T> {
        self.connection().get(path).await?.json(what)
    }

    /// Requests something that the service returns to POST, which changes nothing here. `what` names it in errors.
    async fn read<T: DeserializeOwned>(&self, path: &str, what: &'static str) -> Result<T> {
        self.connection().post_idempotent(path, Body::Empty).await?.json(what)
    }

    /// Returns the name, version and build of the application (`GET /app/version`).
    ///
    /// # Errors
    /// See [`ClientError`]; this holds for every method.
    pub async fn application(&self) -> Result<AppVersion> {
        self.fetch("/app/version", "/app/version").await
    }

    /// Returns the sorted ids of the contracts in `state`; with `None`, of the drafts and accepted contracts.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn contracts(&self, state: Option<ContractState>) -> Result<Vec<String>> {
        let query = state.map(|state| format!("?state={state}")).unwrap_or_default();
        let answer = self.connection().get(&format!("/app/contracts{query}")).await?;
        let contracts: Vec<NamedItem> = answer.list("/app/contracts")?;
        let mut ids: Vec<String> = contracts.into_iter().map(|contract| contract.id).collect();
        ids.sort();
        Ok(ids)
    }

    /// Returns a contract in its current state.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn contract(&self, id: &str) -> Result<Contract> {
        self.contract_json(id)
            .await
            .and_then(|value| serde_json::from_value(value).map_err(|why| ClientError::malformed("the contract", why)))
    }

    /// Returns a contract as the JSON document of the service. A proposal of the contract has to contain this
    /// document.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn contract_json(&self, id: &str) -> Result<Value> {
        check_id(id, self.read(&path::contract(id)?, "the contract").await?)
    }

    /// Writes a draft and returns its new version. `version` is the version to replace; `None` creates the draft.
    ///
    /// # Errors
    /// As [`Self::application`]: 409 if the draft exists already, 412 if it has another version.
    pub async fn put_contract(&self, id: &str, data: &Value, version: Option<&str>) -> Result<TxId> {
        let mut draft = Map::from_iter([("data".to_owned(), data.clone())]);
        draft.extend(version.map(|version| ("version".to_owned(), version.into())));
        self.put_draft(&path::contract(id)?, draft).await
    }

    /// Returns the accepted deployment specification of a contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn deployment_spec(&self, contract: &str) -> Result<Deployment> {
        let path = path::contract(contract)? + "/deploymentspec";
        self.read(&path, "the deployment spec").await
    }

    /// Returns the accepted deployment information of a contract.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn deployment_info(&self, contract: &str) -> Result<Deployment> {
        let path = path::contract(contract)? + "/deploymentinfo";
        self.read(&path, "the deployment info").await
    }

    /// Returns the states that a proposal has had, oldest first.
    ///
    /// # Errors
    /// As [`Self::application`]; [`ClientError::NotYet`] while the service rebuilds its index.
    pub async fn proposal_history(&self, id: &str) -> Result<Vec<HistoricalState>> {
        let path = format!("/app/proposals/{}/historical", path::segment("proposal", id)?);
        Pages::new(self, path, "the proposal history").all().await
    }
}
