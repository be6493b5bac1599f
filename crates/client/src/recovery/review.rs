//! The consents and secrets that a member reviews after it has accepted a rollback (D57).

use std::collections::BTreeSet;

use records::AckStatement;
use serde::{Deserialize, Serialize};

use crate::{ApproverKind, ClientError, ContractState, Member, Result, Service, UserDocument, concurrent::join_all};

/// Something by which a member lets clean rooms use its data. A rollback can restore it after the member has withdrawn or deleted it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Permission {
    /// Id of the contract.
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

impl Service {
    /// Returns the caller's consents that are in force, and its stored secrets.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], and as [`Self::application`].
    pub async fn permissions(&self) -> Result<BTreeSet<Permission>> {
        let me = self.connection().identity()?.id();
        let members = self.members().await?;
        let contracts = self.contracts(None).await?;
        let documents: Vec<String> = self.user_documents(None).await?.into_keys().collect();
        let mut of_contracts = Vec::new();
        for contract in &contracts {
            of_contracts.push(self.contract_permissions(contract, me));
        }
        let mut of_documents = Vec::new();
        for document in &documents {
            of_documents.push(self.document_permission(document, me, &members));
        }
        let mut permissions = BTreeSet::new();
        for found in join_all(of_contracts).await {
            permissions.extend(found?);
        }
        for found in join_all(of_documents).await {
            permissions.extend(found?);
        }
        Ok(permissions)
    }

    /// Confirms the caller's consents after a rollback, so that its data is released again. Signs only if the caller has `reviewed`
    /// every permission that is in force, and returns these permissions.
    ///
    /// # Errors
    /// As [`Self::permissions`]. The inner error lists the permissions that were not reviewed.
    pub async fn confirm_permissions(
        &self,
        reviewed: &BTreeSet<Permission>,
    ) -> Result<Result<BTreeSet<Permission>, Vec<Permission>>> {
        self.report_rollback().await?;
        let current = self.permissions().await?;
        if !current.is_subset(reviewed) {
            return Ok(Err(current.difference(reviewed).cloned().collect()));
        }
        self.sign_state(AckStatement::ConsentsConfirmed).await?;
        Ok(Ok(current))
    }

    async fn contract_permissions(&self, contract: &str, me: &str) -> Result<Vec<Permission>> {
        let permission = |kind, name: &str| Permission {
            contract: contract.to_owned(),
            kind,
            name: name.to_owned(),
        };
        let mut permissions = Vec::new();
        let parties = match self.contract_terms(contract).await {
            // The successor has the consents and secrets of a replaced contract.
            Ok(status) if status.replaced_by.is_some() => return Ok(permissions),
            Ok(status) => Some(status.terms.and_then(|terms| terms.parties)),
            // The contract is not accepted, but it can have secrets already.
            Err(ClientError::Refused { status: 404, .. }) => None,
            Err(why) => return Err(why),
        };
        let is_party = parties.is_some_and(|parties| parties.is_none_or(|ids| includes(&ids, me)));
        if is_party && !includes(&self.contract_consent(contract).await?.disabled_by, me) {
            permissions.push(permission(PermissionKind::Contract, contract));
        }
        let prefix = format!("{me}_");
        for id in self.secrets(contract).await? {
            if let Some(name) = id.strip_prefix(&prefix) {
                permissions.push(permission(PermissionKind::Secret, name));
            }
        }
        Ok(permissions)
    }

    async fn document_permission(&self, id: &str, me: &str, members: &[Member]) -> Result<Option<Permission>> {
        let document = self.user_document(id).await?;
        if document.state != ContractState::Accepted || !may_be_approver(&document, me, members) {
            return Ok(None);
        }
        let consent = self.document_consent(&document.contract_id, id).await?;
        Ok((!includes(&consent.disabled_by, me)).then_some(Permission {
            contract: document.contract_id,
            kind: PermissionKind::Document,
            name: document.id,
        }))
    }
}

fn includes(ids: &[String], me: &str) -> bool {
    ids.iter().any(|id| id == me)
}

/// Returns whether the member approves a document, or may have succeeded an approver that has left. The service does not publish
/// successors, and a review must list too much rather than too little.
fn may_be_approver(document: &UserDocument, me: &str, members: &[Member]) -> bool {
    let approvers = document.approvers.iter().flatten();
    approvers
        .filter(|approver| approver.kind == ApproverKind::Member)
        .any(|approver| approver.id == me || members.iter().all(|member| member.id != approver.id))
}
