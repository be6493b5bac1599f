//! The consents and secrets that a member must review after accepting a rollback (D57).

use std::collections::BTreeSet;

use connection::error::if_found;
use protocol::AckStatement;
use serde::{Deserialize, Serialize};

use crate::{Result, Service};

/// A consent or secret through which a member lets clean rooms use its data. A rollback can restore a permission that
/// the member had withdrawn or deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Permission {
    /// ID of the contract that the permission applies to.
    #[serde(alias = "contractId")]
    pub contract: String,
    /// Whether the permission is a contract consent, a document consent or a secret.
    pub kind: PermissionKind,
    /// The contract ID, user document ID or secret name. Other members choose the IDs, so escape them before showing
    /// them in a terminal or web page.
    pub name: String,
}

/// The kind of a [`Permission`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PermissionKind {
    /// Consent to execute a contract.
    Contract,
    /// Consent to use a user document, such as an analysis or a table description.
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
    /// Returns the caller's current consents and stored secrets.
    pub async fn permissions(&self) -> Result<BTreeSet<Permission>> {
        Ok(self.permission_list().await?.value)
    }

    /// Returns whether the service is withholding the caller's data until the caller confirms its consents.
    pub async fn awaits_consent_review(&self) -> Result<bool> {
        let list = if_found(self.permission_list().await)?;
        Ok(list.is_some_and(|list| list.awaits_confirmation))
    }

    /// Confirms the caller's consents after a rollback, so that its data is released again. Signs only if `reviewed`
    /// includes every current permission, and returns the confirmed permissions.
    ///
    /// # Errors
    /// See [`Self::keep_pin`]. Returns [`ClientError::NotYet`](crate::ClientError::NotYet) while no receipt is
    /// available. The inner error lists the permissions that were not reviewed.
    pub async fn confirm_permissions(
        &self,
        reviewed: &BTreeSet<Permission>,
    ) -> Result<Result<BTreeSet<Permission>, Vec<Permission>>> {
        self.report_rollback().await?;
        self.deliver_withdrawals().await?;
        let current = self.permissions().await?;
        if !current.is_subset(reviewed) {
            return Ok(Err(current.difference(reviewed).cloned().collect()));
        }
        // Pin a receipt that shows the service withholding the member's data. The profile's record of the rollback is
        // removed below, and after that only the pinned receipt stops the host from reverting to a ledger in which the
        // data is not withheld.
        self.pin_hold().await?;
        self.sign_state(AckStatement::ConsentsConfirmed).await?;
        if let Some(file) = self.rollback_file() {
            file.remove()?;
        }
        Ok(Ok(current))
    }

    async fn permission_list(&self) -> Result<PermissionList> {
        self.connection().get("/app/permissions").await?.json("the list of consents and secrets")
    }
}
