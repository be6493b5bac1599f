//! Endpoints under `/app`: contracts, documents, policies, secrets and the records of clean rooms.

mod approvers;
mod budgets;
mod delegates;
mod documents;
mod drafts;
mod events;
mod evidence;
mod issuer;
pub(crate) mod path;
mod policy;
mod questions;
mod results;
mod secrets;
mod software;
mod statements;
mod terms;
mod users;

use std::marker::PhantomData;

use kv::TxId;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use crate::{
    AppVersion, Body, ClientError, Contract, ContractState, Deployment, HistoricalState, RefusalCause, Result, Service,
};
pub use budgets::{Budget, BudgetStatus, Charge};
pub use delegates::InactiveDelegate;
pub use documents::{MemberDocument, UserBallot, UserDocument, UserDraft, UserProposal, UserVote};
pub use drafts::{Author, ContractText, DraftId, DraftVersion, EarlierDraft, SealedText, sealed_commitment};
pub use events::{Event, Events, Follow, Release, Update};
pub use evidence::CleanRoomEvidence;
pub use issuer::{Authority, GeneratedKey, Issuer, IssuerKey, IssuerSettings, Signing};
pub use path::Range;
pub use policy::{Consent, Delegate, Judgement, NextPolicy, Policy, PolicyStatus, Status, Switch};
pub use protocol::{Approver, FailedCheck, PrincipalKind as ApproverKind, Reason, TenantIssuer};
pub use questions::{Question, QuestionState};
pub use results::{CleanRoomResult, ResultDescription, ResultReader, ResultState, ResultStep};
pub use software::{SoftwareRelease, SoftwareStatus, TrustedLedger, Withdrawal};
pub use statements::StatementEntry;
pub use terms::{Limit, Terms, TermsStatus};
pub use users::{PersonalValue, PersonalValueState, PrivateActions, UserData, UserIdentity, UserInfo, UserInvitation};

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

// Lists that are read page by page.

/// A paginated list, oldest entries first. Each page is requested when it is needed.
#[derive(Debug)]
pub struct Pages<'a, T> {
    service: &'a Service,
    what: &'static str,
    /// Path of the next page; `None` after the last one.
    next: Option<String>,
    /// Whether the range has no end. The service rejects a start after the last entry with 400, which then means an
    /// empty page.
    has_no_end: bool,
    entries: PhantomData<fn() -> T>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", bound = "T: DeserializeOwned")]
struct Page<T> {
    value: Vec<T>,
    #[serde(default)]
    next_link: Option<String>,
}

impl<'a, T: DeserializeOwned> Pages<'a, T> {
    pub(crate) fn new(service: &'a Service, first: String, what: &'static str) -> Self {
        Self {
            service,
            what,
            next: Some(first),
            has_no_end: false,
            entries: PhantomData,
        }
    }

    /// Marks a range without an end: it is empty if it starts after the last entry.
    fn without_end_if(self, has_no_end: bool) -> Self {
        Self { has_no_end, ..self }
    }

    /// Returns the entries of the next page, which may be empty; `None` after the last page.
    ///
    /// # Errors
    /// As [`Service::application`]; [`ClientError::NotYet`] while the service rebuilds its index.
    pub async fn next(&mut self) -> Result<Option<Vec<T>>> {
        let Some(path) = self.next.take() else { return Ok(None) };
        let answer = match self.service.get_when_available(&path, self.what).await {
            // Without a given end, the range starts after the last transaction.
            Err(refusal) if self.has_no_end && refusal.cause() == Some(RefusalCause::EmptyRange) => return Ok(None),
            answer => answer?,
        };
        let page: Page<T> = answer.json(self.what)?;
        if page
            .next_link
            .as_ref()
            .is_some_and(|next| *next == path || !next.starts_with('/'))
        {
            return Err(ClientError::malformed(
                self.what,
                "the link to the next page is invalid",
            ));
        }
        self.next = page.next_link;
        Ok(Some(page.value))
    }

    /// Collects all remaining entries.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn all(mut self) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while let Some(page) = self.next().await? {
            all.extend(page);
        }
        Ok(all)
    }
}
