//! Client methods for the `/app` endpoints: contracts, documents, policies, secrets and clean room records.

mod approvers;
mod budgets;
mod certificate_authority;
mod consent;
mod delegates;
mod deposit_request;
mod deposits;
mod documents;
mod drafts;
mod dry_run;
mod events;
mod evidence;
mod issuer;
mod jobs;
mod output_keys;
pub(crate) mod paging;
mod payload_signing;
mod personal_data;
mod policy;
mod results;
mod run_records;
mod runs;
mod runtime_options;
mod sealed;
mod secrets;
mod software;
pub(crate) mod stale_keys;
mod statements;
mod terms;
mod user_ballots;
mod users;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::path;
use kv::TxId;
use protocol::JsonFields;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{AppVersion, Body, ClientError, Contract, ContractState, Deployment, HistoricalState, Result, Service};
pub use budgets::Charge;
pub use documents::{MemberDocument, UserDocument, UserDraft, UserProposal};
pub use drafts::{DraftId, DraftVersion, EarlierDraft};
pub use dry_run::DryRunStep;
pub use events::{Event, Events, Follow, Release, ReleaseDetails, Update};
pub use issuer::{Issuer, IssuerSettings};
pub use paging::{ListPage, Pages};
pub use personal_data::{PersonalValue, PersonalValueState, PrivateActions};
pub use policy::{Judgement, NextPolicy, Policy, PolicyStatus};
pub use protocol::api::{UserBallot, UserVote};
pub use protocol::owner_access::OwnerIdentity;
pub use protocol::{Approver, FailedCheck, PrincipalKind as ApproverKind, Reason, TenantIssuer};
pub use results::{CleanRoomResult, ResultDescription, ResultStep, ReviewNotes};
pub use run_records::{RecordWithReceipt, RunRecords};
pub use runtime_options::{Consent, Status};
pub use sealed::{ContractText, SealedText, sealed_commitment};
pub use secrets::SecretOptions;
pub use terms::TermsStatus;
pub use users::{UserData, UserIdentity, UserInfo, UserInvitation};

#[derive(Deserialize)]
struct NamedItem {
    id: String,
}

/// Checks that the response describes the requested item, so that the caller cannot mistake another item's data for it.
fn check_id(id: &str, answer: Value) -> Result<Value> {
    match answer.text("id") {
        Some(found) if found == id => Ok(answer),
        other => Err(ClientError::malformed("the response", format!("expected {id:?}, but received {other:?}"))),
    }
}

impl Service {
    /// Sends a GET request and parses the JSON response. `what` describes the response in error messages.
    async fn fetch<T: DeserializeOwned>(&self, path: &str, what: &'static str) -> Result<T> {
        self.connection().get(path).await?.json(what)
    }

    /// Sends a POST request to a read-only endpoint and parses the JSON response. `what` describes the response in
    /// error messages.
    async fn read<T: DeserializeOwned>(&self, path: &str, what: &'static str) -> Result<T> {
        self.connection().post_idempotent(path, Body::Empty).await?.json(what)
    }

    /// Signs `payload` with the member key, and returns the request body that carries the signed message.
    async fn signed_body(&self, message_type: &str, payload: Value) -> Result<Value> {
        let identity = self.connection().identity()?;
        let signed = identity.sign_request(message_type, None, payload.to_string().as_bytes()).await?;
        Ok(json!({ "request": STANDARD.encode(signed) }))
    }

    /// Returns the application's name, version and build (`GET /app/version`).
    pub async fn application(&self) -> Result<AppVersion> {
        self.fetch("/app/version", "/app/version").await
    }

    /// Returns the sorted IDs of the contracts in `state`, or of all drafts and accepted contracts if `state` is
    /// `None`.
    pub async fn contracts(&self, state: Option<ContractState>) -> Result<Vec<String>> {
        let query = state.map(|state| format!("?state={state}")).unwrap_or_default();
        let answer = self.connection().get(&format!("/app/contracts{query}")).await?;
        let contracts: Vec<NamedItem> = answer.list("/app/contracts")?;
        let mut ids: Vec<String> = contracts.into_iter().map(|contract| contract.id).collect();
        ids.sort();
        Ok(ids)
    }

    /// Returns a contract in its current state.
    pub async fn contract(&self, id: &str) -> Result<Contract> {
        self.contract_json(id)
            .await
            .and_then(|value| serde_json::from_value(value).map_err(|why| ClientError::malformed("the contract", why)))
    }

    /// Returns a contract as the service's raw JSON. A proposal to accept the contract must contain this JSON.
    pub async fn contract_json(&self, id: &str) -> Result<Value> {
        check_id(id, self.read(&path::contract(id)?, "the contract").await?)
    }

    /// Writes a contract draft and returns its new version. `version` is the version to replace, or `None` to create
    /// the draft.
    ///
    /// # Errors
    /// 409 if the draft already exists, 412 if it is at a different version.
    pub async fn put_contract(&self, id: &str, data: &Value, version: Option<&str>) -> Result<TxId> {
        self.put_contract_with_terms(id, data, None, version).await
    }

    /// Returns a contract's accepted deployment specification.
    pub async fn deployment_spec(&self, contract: &str) -> Result<Deployment> {
        let path = path::contract(contract)? + "/deploymentspec";
        self.read(&path, "the deployment spec").await
    }

    /// Returns a contract's accepted deployment information.
    pub async fn deployment_info(&self, contract: &str) -> Result<Deployment> {
        let path = path::contract(contract)? + "/deploymentinfo";
        self.read(&path, "the deployment info").await
    }

    /// Returns a proposal's state history, oldest first.
    ///
    /// # Errors
    /// [`ClientError::NotYet`] while the service rebuilds its index.
    pub async fn proposal_history(&self, id: &str) -> Result<Vec<HistoricalState>> {
        let path = format!("/app/proposals/{}/historical", path::segment("proposal", id)?);
        Pages::new(self, path, "the proposal history").all().await
    }
}
