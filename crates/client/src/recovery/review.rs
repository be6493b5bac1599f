//! The consents and secrets that a member reviews after it has accepted a rollback (D57).

use std::collections::BTreeSet;

use protocol::AckStatement;
use serde::{Deserialize, Serialize};

use crate::{ClientError, Result, Service};

/// Something by which a member lets clean rooms use its data. A rollback can restore it after the member has withdrawn or deleted it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Permission {
    /// Id of the contract.
    #[serde(alias = "contractId")]
    pub contract: String,
    /// Kind of the permission.
    pub kind: PermissionKind,
    /// Id of the contract or user document, or name of the secret. Other members choose ids: escape them for a terminal or a page.
    pub name: String,
}

/// Kind of a [`Permission`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PermissionKind {
    /// Consent to the execution of a contract.
    Contract,
    /// Consent to the use of a user document, such as an analysis or a table description.
    Document,
    /// A stored secret, such as a data key.
    Secret,
}

/// The response of `GET /app/permissions`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PermissionList {
    awaits_confirmation: bool,
    value: BTreeSet<Permission>,
}

impl Service {
    /// Returns the caller's consents that are in force, and its stored secrets.
    ///
    /// # Errors
    /// As [`Self::application`]: 404 from a node of an earlier version.
    pub async fn permissions(&self) -> Result<BTreeSet<Permission>> {
        let unsupported = || ClientError::Refused {
            status: 404,
            code: "ResourceNotFound".into(),
            message:
                "The node runs an older cgs version that cannot list your consents. Check each contract with `cgs \
                 consent show` and `cgs secret list`."
                    .into(),
        };
        Ok(self.permission_list().await?.ok_or_else(unsupported)?.value)
    }

    /// Returns whether the service holds back the caller's data until the caller confirms its consents.
    ///
    /// # Errors
    /// As [`Self::application`].
    pub async fn awaits_consent_review(&self) -> Result<bool> {
        let list = self.permission_list().await?;
        Ok(list.is_some_and(|list| list.awaits_confirmation))
    }

    /// Confirms the caller's consents after a rollback, so that its data is released again. Signs only if the caller has `reviewed`
    /// every permission that is in force, and returns these permissions.
    ///
    /// # Errors
    /// As [`Self::permissions`] and [`Self::keep_pin`]; [`ClientError::NotYet`] while the service shows no receipt. The inner error lists the permissions that were not reviewed.
    pub async fn confirm_permissions(
        &self,
        reviewed: &BTreeSet<Permission>,
    ) -> Result<Result<BTreeSet<Permission>, Vec<Permission>>> {
        self.report_rollback().await?;
        let current = self.permissions().await?;
        if !current.is_subset(reviewed) {
            return Ok(Err(current.difference(reviewed).cloned().collect()));
        }
        // Once the note is removed, only the pin stops the host from returning to a ledger without the hold.
        self.pin_hold().await?;
        self.sign_state(AckStatement::ConsentsConfirmed).await?;
        if let Some(file) = self.rollback_file() {
            file.remove()?;
        }
        Ok(Ok(current))
    }

    /// Returns `None` if the node is of an earlier version, which holds back nothing.
    async fn permission_list(&self) -> Result<Option<PermissionList>> {
        match self.connection().get("/app/permissions").await {
            Err(ClientError::Refused { status: 404, .. }) => Ok(None),
            answer => answer?.json("the list of consents and secrets").map(Some),
        }
    }
}
