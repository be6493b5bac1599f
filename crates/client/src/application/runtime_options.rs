//! Runtime options: consent to execute a contract or use a document, and the options that members vote on.

use std::fmt;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Reason, path};
use crate::{Body, Result, Service};

/// Codes of the reasons for which somebody has withdrawn its consent.
const WITHDRAWN: [&str; 2] = ["ContractDisabled", "UserDocumentRuntimeOptionDisabled"];

/// State of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Switch {
    /// Enabled.
    Enabled,
    /// Disabled.
    Disabled,
}

impl fmt::Display for Switch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(if *self == Self::Enabled { "enabled" } else { "disabled" })
    }
}

/// State of an option, and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// State.
    pub status: Switch,
    /// Reason, if a party has disabled the option.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// Open proposals to enable the option.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proposal_ids: Vec<String>,
}

/// Consent to execute a contract or to use a document, and who has withdrawn it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Consent {
    /// Whether clean rooms may use it, and the reason if not.
    #[serde(flatten)]
    pub status: Status,
    /// Ids of the members and users who have withdrawn their consent. Without any, a disabled option has another reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disabled_by: Vec<String>,
}

impl Consent {
    /// Adds who has withdrawn, where a service of an earlier version says so only in a sentence, such as
    /// `Contract has been disabled by the following member(s): m[ID,ID].`
    fn complete(mut self) -> Self {
        let reason = self.status.reason.as_ref().filter(|_| self.disabled_by.is_empty());
        let reason = reason.filter(|reason| WITHDRAWN.contains(&reason.code.as_str()));
        let ids = reason.and_then(|reason| reason.message.rsplit_once("m[")?.1.strip_suffix("]."));
        self.disabled_by = match ids {
            Some(ids) => ids.split(',').map(str::to_owned).collect(),
            None => self.disabled_by,
        };
        self
    }
}

impl Service {
    /// Returns whether all parties of a contract consent to its execution, and who does not.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn contract_consent(&self, contract: &str) -> Result<Consent> {
        let path = option_path(&path::stored_contract(contract)?, "execution", "status")?;
        Ok(self.switch::<Consent>(&path).await?.complete())
    }

    /// Returns whether all approvers of a user document consent to its use, and who does not.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn document_consent(&self, contract: &str, document: &str) -> Result<Consent> {
        let path = option_path(&document_path(contract, document)?, "execution", "status")?;
        Ok(self.switch::<Consent>(&path).await?.complete())
    }

    /// Returns an option of a contract: `execution` (the consent of all members), `logging` or `telemetry`.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn contract_option(&self, contract: &str, option: &str) -> Result<Status> {
        self.switch(&option_path(&path::stored_contract(contract)?, option, "status")?)
            .await
    }

    /// Withdraws the caller's consent to execute a contract, or gives it again.
    ///
    /// # Errors
    /// As [`Self::application`]: 400 `ContractNotAccepted`; 412 if the caller has withdrawn its consent since the
    /// [precondition](Self::precondition) was read.
    pub async fn set_consent(&self, contract: &str, to: Switch) -> Result<()> {
        let path = option_path(&path::stored_contract(contract)?, "execution", verb(to))?;
        self.set_switch(contract, path, to).await
    }

    /// Returns an accepted option of the service, for example `autoapprove-cleanroompolicy-proposal`.
    ///
    /// # Errors
    /// As [`Self::application`]: 400 `InvalidOption`.
    pub async fn service_option(&self, option: &str) -> Result<Status> {
        self.switch(&option_path("/app", option, "status")?).await
    }

    /// Returns an option of a user document: `execution` or `telemetry`.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn document_option(&self, contract: &str, document: &str, option: &str) -> Result<Status> {
        self.switch(&option_path(&document_path(contract, document)?, option, "status")?)
            .await
    }

    /// Sets an option of a user document for the caller, who must be an approver of the document.
    ///
    /// # Errors
    /// As [`Self::application`]: 403 `NotUserDocumentApprover`; 412 as for [`Self::set_consent`].
    pub async fn set_document_option(&self, contract: &str, document: &str, option: &str, to: Switch) -> Result<()> {
        let path = option_path(&document_path(contract, document)?, option, verb(to))?;
        self.set_switch(contract, path, to).await
    }

    /// Enabling is conditional, and disabling is not (D56). A repetition after a lost response has the same precondition.
    async fn set_switch(&self, contract: &str, path: String, to: Switch) -> Result<()> {
        let path = match to {
            Switch::Enabled => self.precondition(contract).await?.add_to(&path),
            Switch::Disabled => path,
        };
        self.connection().post_change(&path, Body::Empty).await.map(drop)
    }

    async fn switch<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.read(path, "the option").await
    }
}

fn verb(to: Switch) -> &'static str {
    if to == Switch::Enabled { "enable" } else { "disable" }
}

fn option_path(of: &str, option: &str, what: &str) -> Result<String> {
    Ok(format!(
        "{of}/runtimeoptions/{}/{what}",
        path::segment("option", option)?
    ))
}

fn document_path(contract: &str, document: &str) -> Result<String> {
    Ok(format!(
        "{}/userdocuments/{}",
        path::stored_contract(contract)?,
        path::stored_segment("document", document)?
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn disabled_by(answer: Value) -> Vec<String> {
        serde_json::from_value::<Consent>(answer)
            .unwrap()
            .complete()
            .disabled_by
    }

    #[test]
    fn consent_names_who_has_withdrawn() {
        let text = "Contract has been disabled by the following member(s): m[ab,cd].";
        let reason = json!({"code": "ContractDisabled", "message": text});
        let answer = json!({"status": "disabled", "reason": reason, "disabledBy": ["ab", "cd"]});
        assert_eq!(disabled_by(answer), ["ab", "cd"]);
        // Services of earlier versions say so only in the text.
        assert_eq!(
            disabled_by(json!({"status": "disabled", "reason": reason})),
            ["ab", "cd"]
        );
        let other = json!({"code": "PartyMissing", "message": "The contract needs m[ab]."});
        assert!(disabled_by(json!({"status": "disabled", "reason": other})).is_empty());
        assert!(disabled_by(json!({"status": "enabled"})).is_empty());
    }
}
