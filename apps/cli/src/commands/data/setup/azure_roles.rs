//! The Azure roles of a clean room's identity, and the commands that assign and unassign them.

use crypto::shell_word;
use owner_services::{BlobStore, Endpoint, ReleasableKey};
use protocol::without_nulls;
use serde_json::{Value, json};
use tasks::error::Result;

use super::{
    entra::ASSIGNEE,
    script::{query, words},
};

/// Distinguishes the assignments that a setup has created from those that the identity already had.
const MARK: &str = "cgs";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResourceKind {
    KeyVault,
    /// A Managed HSM keeps its own role assignments, outside Azure Resource Manager.
    ManagedHsm,
    StorageAccount,
}

/// A role at a scope within a resource.
pub(super) struct RoleAssignment<'a> {
    pub(super) role: String,
    pub(super) kind: ResourceKind,
    pub(super) resource: &'a str,
    scope: String,
    pub(super) condition: Option<String>,
}

impl<'a> RoleAssignment<'a> {
    /// Returns the assignments for releasing a key, and for reading the data keys that it has wrapped.
    pub(super) fn for_key(key: &'a ReleasableKey) -> Result<[Self; 2]> {
        let (kind, role) = match key.is_managed_hsm() {
            true => (ResourceKind::ManagedHsm, "Managed HSM Crypto Service Release User"),
            false => (ResourceKind::KeyVault, "Key Vault Crypto Service Release User"),
        };
        let release = Self {
            role: role.into(),
            kind,
            resource: vault_name(&key.key),
            scope: format!("/keys/{}", key.name()?),
            condition: None,
        };
        let read = Self {
            role: "Key Vault Secrets User".into(),
            kind: ResourceKind::KeyVault,
            resource: vault_name(key.secret_vault.as_ref().unwrap_or(&key.key)),
            scope: format!("/secrets/{}", key.secret_url()?.rsplit('/').next().unwrap_or_default()),
            condition: None,
        };
        Ok([release, read])
    }

    pub(super) fn for_reading(store: &'a BlobStore) -> Self {
        Self {
            role: "Storage Blob Data Reader".into(),
            kind: ResourceKind::StorageAccount,
            resource: store.account(),
            scope: format!("/blobServices/default/containers/{}", store.container()),
            condition: None,
        }
    }

    pub(super) fn for_outputs(store: &'a BlobStore) -> Self {
        Self { role: format!("cgs job output writer for {}", store.account()), ..Self::for_reading(store) }
    }

    /// Returns the commands that assign the role, which succeed if it is already assigned.
    pub(super) fn create(&self) -> Vec<String> {
        if self.kind == ResourceKind::ManagedHsm {
            return vec![
                format!("found=$({} --query '[].name' --output tsv)", self.in_hsm("list")),
                format!("[ -n \"$found\" ] || {}", self.in_hsm("create")),
            ];
        }
        let condition = self
            .condition
            .as_ref()
            .map(|condition| format!(" \\\n    --condition-version 2.0 --condition {}", shell_word(condition)));
        // With the principal's type, Azure accepts an identity that has not been replicated yet.
        let create = format!(
            "az role assignment create {ASSIGNEE} --assignee-principal-type ServicePrincipal \\\n    --description {MARK} --role {} {}{}",
            shell_word(&self.role),
            self.scope_option(),
            condition.unwrap_or_default()
        );
        vec![self.find_resource(), create]
    }

    /// Returns the commands that unassign the role, which succeed if it is not assigned or does not exist.
    pub(super) fn delete(&self) -> Vec<String> {
        if self.kind == ResourceKind::ManagedHsm {
            return vec![self.in_hsm("delete")];
        }
        let find = format!(
            "found=$(az role assignment list {ASSIGNEE} --fill-principal-name false \\\n    {} \\\n    {} \
             --output tsv)",
            self.scope_option(),
            query(&format!("[?roleDefinitionName=='{}' && description=='{MARK}'].id", self.role))
        );
        vec![self.find_resource(), find, "[ -z \"$found\" ] || az role assignment delete --ids \"$found\"".into()]
    }

    /// Returns a command that sets `resource` to the resource's ID, which contains its subscription and resource group.
    pub(super) fn find_resource(&self) -> String {
        let show = match self.kind {
            ResourceKind::KeyVault => "keyvault show --name",
            ResourceKind::ManagedHsm => "keyvault show --hsm-name",
            ResourceKind::StorageAccount => "storage account show --name",
        };
        format!("resource=$(az {show} {} --query id --output tsv)", shell_word(self.resource))
    }

    pub(super) fn to_json(&self, client_id: &str) -> Value {
        without_nulls(json!({
            "clientId": client_id,
            "role": self.role,
            "resource": self.resource,
            "scope": self.scope,
            "condition": self.condition,
        }))
    }

    fn scope_option(&self) -> String {
        format!("--scope \"${{resource:?}}\"{}", shell_word(&self.scope))
    }

    fn in_hsm(&self, verb: &str) -> String {
        let options = words(&["--hsm-name", self.resource, "--role", &self.role, "--scope", &self.scope]);
        format!("az keyvault role assignment {verb} {ASSIGNEE} \\\n    {options}")
    }
}

/// Returns the name of a vault or HSM, which is the first label of its host name.
pub(super) fn vault_name(endpoint: &Endpoint) -> &str {
    let host = endpoint.url().host_str().unwrap_or_default();
    host.split('.').next().unwrap_or_default()
}
