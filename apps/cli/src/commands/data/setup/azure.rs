//! The configuration of Azure: federated credentials in Microsoft Entra, role assignments and a key release policy.

use std::collections::{BTreeMap, BTreeSet};

use crypto::shell_word;
use owner_services::{BlobStore, EntraApplication, Kek, OUTPUT_FOLDER, ReleasableKey, Store};
use serde_json::{Value, json};
use tasks::error::{Result, bail};

use super::{
    accepted_tokens::AcceptedTokens,
    azure_roles::{ResourceKind, RoleAssignment, vault_name},
    entra,
    release_policy::{self, Firmware},
    script::{Section, fail, words},
};

/// The resource type of blobs, which is the prefix of their actions and attributes.
const BLOBS: &str = "Microsoft.Storage/storageAccounts/blobServices/containers/blobs";

/// Collects the configuration of a key vault and a storage account, which can share an application.
pub(super) struct AzureSetup<'a> {
    tokens: &'a AcceptedTokens,
    section: Section,
    /// The client ID of the identity that the script has last looked up.
    client_id: Option<String>,
    credentials: Vec<Value>,
    assignments: Vec<Value>,
}

impl<'a> AzureSetup<'a> {
    pub(super) fn new(tokens: &'a AcceptedTokens) -> Self {
        Self {
            tokens,
            section: Section::new("azure"),
            client_id: None,
            credentials: Vec::new(),
            assignments: Vec::new(),
        }
    }

    pub(super) fn add_key(&mut self, key: &ReleasableKey, host_data: &BTreeSet<String>, firmware: Firmware) -> Result {
        let assignments = RoleAssignment::for_key(key)?;
        self.require_rbac(&assignments);
        self.trust_issuer(&key.application);
        let vault = vault_name(&key.key);
        let name = key.name()?;
        let place = if key.is_managed_hsm() { "--hsm-name" } else { "--vault-name" };
        let policy = release_policy::build(key.attestation.base(), host_data, &self.tokens.pins.measurements, firmware);
        self.section.comment(
            "Create the key-encryption key. Azure releases it only to containers with the listed host data.\n\
             Compare that value with the container policy that you have reviewed.\n\
             If the key exists, this adds a version, which applies to the data that you grant afterwards.",
        );
        self.section.command(format!(
            "az keyvault key create {} \\\n    --kty RSA-HSM --size 3072 --exportable true --policy {}",
            words(&[place, vault, "--name", name]),
            shell_word(&format!("{policy:#}"))
        ));
        self.section.add_fields(json!({ "releasePolicy": policy }));

        self.section.comment("Let the identity request the release of that key, and read the wrapped data keys.");
        for assignment in &assignments {
            self.assign(&key.application, assignment);
        }
        Ok(())
    }

    pub(super) fn add_store(&mut self, store: &BlobStore) {
        self.trust_issuer(&store.application);
        self.section.ignores_pins = Some("Microsoft Entra");
        self.section.comment("Let the identity read the container with your encrypted files.");
        self.assign(&store.application, &RoleAssignment::for_reading(store));
    }

    /// Lets the application write blobs in the folder for job outputs. This needs a custom role, because Storage Blob
    /// Data Contributor can also delete the container, which no condition prevents.
    pub(super) fn add_output_folder(&mut self, store: &BlobStore) -> Result {
        let prefix = store.prefix();
        if prefix.contains(['\'', '\\']) {
            bail!(
                "a role assignment cannot be limited to the prefix {prefix:?}. Set a store whose prefix has no ' or \\"
            );
        }
        let slash = if prefix.is_empty() { "" } else { "/" };
        let condition = format!(
            "((!(ActionMatches{{'{BLOBS}/write'}})) OR (@Resource[{BLOBS}:path] StringStartsWith \
             '{prefix}{slash}{OUTPUT_FOLDER}/'))"
        );
        let mut assignment = RoleAssignment::for_outputs(store);
        assignment.condition = Some(condition);
        let role = &assignment.role;
        self.section.comment(
            "Let the identity write blobs, but only in the folder for job outputs.\n\
             A new role can take a few minutes to appear. If the assignment fails, repeat the script.",
        );
        self.section.command(assignment.find_resource());
        // The shell inserts the account's resource ID between the two halves of the definition.
        let definition_start = format!(
            r#"{{"Name": {}, "Description": "Writes blobs", "Actions": [], "DataActions": ["{BLOBS}/write"], "#,
            json!(role)
        ) + r#""AssignableScopes": [""#;
        self.section.command(format!(
            "[ -n \"$(az role definition list --name {} --scope \"${{resource:?}}\" --query '[].id' --output tsv)\" ] \
             ||\n    az role definition create --role-definition {}\"${{resource:?}}\"'\"]}}'",
            shell_word(role),
            shell_word(&definition_start)
        ));
        self.assign(&store.application, &assignment);
        Ok(())
    }

    /// Returns `None` if the owner uses no Azure service.
    pub(super) fn finish(mut self) -> Option<Section> {
        self.section
            .add_fields(json!({ "federatedCredentials": self.credentials, "roleAssignments": self.assignments }));
        self.client_id.is_some().then_some(self.section)
    }

    fn trust_issuer(&mut self, application: &EntraApplication) {
        let client_id = &application.client_id;
        if self.client_id.replace(client_id.clone()).as_ref() == Some(client_id) {
            return;
        }
        entra::find_identity(&mut self.section, client_id);
        for credential in entra::trust_issuer(&mut self.section, self.tokens) {
            self.credentials
                .push(json!({ "tenant": application.tenant, "clientId": client_id, "credential": credential }));
        }
    }

    fn require_rbac(&mut self, assignments: &[RoleAssignment<'_>]) {
        self.section.comment("Azure: a key vault with access policies would accept the roles below, but ignore them.");
        let in_vaults = assignments.iter().filter(|assignment| assignment.kind == ResourceKind::KeyVault);
        for vault in in_vaults.map(|assignment| assignment.resource).collect::<BTreeSet<_>>() {
            self.section.command(format!(
                "rbac=$(az keyvault show --name {} --query properties.enableRbacAuthorization --output tsv)",
                shell_word(vault)
            ));
            let problem = format!("The key vault {vault} uses access policies. Use a vault with Azure RBAC.");
            self.section.command(format!("[ \"$rbac\" = true ] ||\n    {}", fail(&problem)));
        }
    }

    fn assign(&mut self, application: &EntraApplication, assignment: &RoleAssignment<'_>) {
        for command in assignment.create() {
            self.section.command(command);
        }
        self.assignments.push(assignment.to_json(&application.client_id));
    }
}

/// Returns `None` if the owner uses no Azure service.
pub(super) fn removal(kek: Option<&Kek>, store: Option<&Store>, tokens: &AcceptedTokens) -> Result<Option<Section>> {
    let mut by_identity: BTreeMap<&str, Vec<RoleAssignment<'_>>> = BTreeMap::new();
    if let Some(Kek::Azure(key)) = kek {
        by_identity.insert(&key.application.client_id, RoleAssignment::for_key(key)?.into());
    }
    if let Some(Store::AzureBlob(store)) = store {
        let assignments = by_identity.entry(&store.application.client_id).or_default();
        assignments.extend([RoleAssignment::for_reading(store), RoleAssignment::for_outputs(store)]);
    }
    let mut section = Section::new("azure");
    for (client_id, assignments) in &by_identity {
        entra::find_identity(&mut section, client_id);
        let unassign: Vec<String> = assignments.iter().flat_map(RoleAssignment::delete).collect();
        entra::distrust_issuer(&mut section, tokens, &unassign);
    }
    Ok((!by_identity.is_empty()).then_some(section))
}
