//! Runtime options: consent to execute a contract or use a document, and the options that members vote on.

use connection::path;
use http::Method;
use protocol::{
    api::Switch,
    consent::{ConsentAction, ConsentItem},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Reason, consent::signed_body};
use crate::{AccessWithdrawal, Answer, Body, Result, Service};

/// The state of a runtime option and the reason for that state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Whether the option is enabled.
    pub status: Switch,
    /// Why the option is disabled, if a party disabled it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// IDs of open proposals to enable the option.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proposal_ids: Vec<String>,
}

/// The state of consent to execute a contract or use a document, including which parties have withdrawn theirs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Consent {
    /// Whether clean rooms may use the contract or document and, if not, why.
    #[serde(flatten)]
    pub status: Status,
    /// IDs of the members and users that have withdrawn consent. If this is empty and the option is disabled, the cause
    /// is something other than a withdrawal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled_by: Vec<String>,
}

impl Service {
    /// Returns whether all parties consent to a contract's execution, and which parties have withdrawn consent.
    pub async fn contract_consent(&self, contract: &str) -> Result<Consent> {
        let path = option_path(&path::stored_contract(contract)?, "execution", "status")?;
        self.read_option(&path).await
    }

    /// Returns whether all approvers consent to the use of a user document, and which approvers have withdrawn consent.
    pub async fn document_consent(&self, contract: &str, document: &str) -> Result<Consent> {
        let path = option_path(&document_path(contract, document)?, "execution", "status")?;
        self.read_option(&path).await
    }

    /// Returns the status of a contract's runtime option: `execution` (the consent of all members), `logging` or
    /// `telemetry`.
    pub async fn contract_option(&self, contract: &str, option: &str) -> Result<Status> {
        self.read_option(&option_path(&path::stored_contract(contract)?, option, "status")?).await
    }

    /// Withdraws or restores the caller's consent to execute a contract.
    ///
    /// # Errors
    /// 400 `ContractNotAccepted`, and 412 if the caller has withdrawn consent since the
    /// [precondition](Self::precondition) was read.
    pub async fn set_consent(&self, contract: &str, to: Switch) -> Result<()> {
        let answer = self.send_consent(contract, None, "execution", to).await?;
        answer.success().map(drop)
    }

    /// Returns the status of a service-wide runtime option, such as `autoapprove-cleanroompolicy-proposal`.
    ///
    /// # Errors
    /// 400 `InvalidOption`.
    pub async fn service_option(&self, option: &str) -> Result<Status> {
        self.read_option(&option_path("/app", option, "status")?).await
    }

    /// Returns the status of a user document's runtime option: `execution` or `telemetry`.
    pub async fn document_option(&self, contract: &str, document: &str, option: &str) -> Result<Status> {
        self.read_option(&option_path(&document_path(contract, document)?, option, "status")?).await
    }

    /// Sets a user document's runtime option on behalf of the caller, who must be one of the document's approvers.
    ///
    /// # Errors
    /// 403 `NotUserDocumentApprover`, and 412 as for [`Self::set_consent`].
    pub async fn set_document_option(&self, contract: &str, document: &str, option: &str, to: Switch) -> Result<()> {
        let answer = self.send_consent(contract, Some(document), option, to).await?;
        answer.success().map(drop)
    }

    /// Sets a runtime option of a contract, or of one of its user documents, and returns the response whatever its
    /// status. A member signs the request, but a withdrawal is sent even if signing fails. The profile keeps a
    /// withdrawal that is not final, and [sends it again](Self::resend_withdrawals).
    ///
    /// A request to enable the option carries a precondition, so that the service rejects it if the caller has disabled
    /// the option in the meantime. Disabling is unconditional (D56). A retry after a lost response reuses the same
    /// precondition.
    ///
    /// # Errors
    /// See [`Connection::send`](crate::Connection::send). Includes [`ClientError::Signer`](crate::ClientError::Signer)
    /// when enabling.
    pub async fn send_consent(
        &self,
        contract: &str,
        document: Option<&str>,
        option: &str,
        to: Switch,
    ) -> Result<Answer> {
        let (resource, item) = match document {
            Some(document) => {
                let item = ConsentItem::Document { document_id: document.to_owned(), option: option.to_owned() };
                (document_path(contract, document)?, item)
            }
            None => (path::stored_contract(contract)?, ConsentItem::Execution),
        };
        let path = option_path(&resource, option, verb(to))?;
        let withdrawal = AccessWithdrawal::new(contract, item.clone());
        match to {
            Switch::Enabled => {
                let grant = async {
                    let precondition = self.precondition(contract).await?;
                    let signed = self.sign_consent(contract, (item, ConsentAction::Enable), precondition.transaction());
                    let (path, body) = (precondition.add_to(&path), signed_body(signed.await?));
                    self.connection().send_repeatable(Method::POST, &path, body).await
                };
                self.superseding(withdrawal, Box::pin(grant)).await
            }
            Switch::Disabled if document.is_some() || option == "execution" => self.send_withdrawal(&withdrawal).await,
            // A contract's other options need a vote, as the service's refusal explains.
            Switch::Disabled => self.connection().send_repeatable(Method::POST, &path, Body::Empty).await,
        }
    }

    async fn read_option<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.read(path, "the option").await
    }
}

fn verb(to: Switch) -> &'static str {
    if to == Switch::Enabled { "enable" } else { "disable" }
}

fn option_path(of: &str, option: &str, what: &str) -> Result<String> {
    Ok(format!("{of}/runtimeoptions/{}/{what}", path::segment("option", option)?))
}

fn document_path(contract: &str, document: &str) -> Result<String> {
    Ok(format!("{}/userdocuments/{}", path::stored_contract(contract)?, path::stored_segment("document", document)?))
}
