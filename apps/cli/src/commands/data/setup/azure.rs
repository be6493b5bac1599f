//! The configuration of Azure: federated credentials in Microsoft Entra, role assignments and a key release policy.

use std::collections::BTreeSet;

use owner_services::{BlobStore, Endpoint, EntraApplication, OUTPUT_FOLDER, ReleasableKey};
use protocol::owner_access::AZURE_AUDIENCE;
use serde_json::{Value, json};
use toolkit::error::{Result, usage};

use super::{
    accepted_tokens::AcceptedTokens,
    script::{Section, words},
};

/// The resource type of blobs, which is the prefix of their actions and attributes.
const BLOBS: &str = "Microsoft.Storage/storageAccounts/blobServices/containers/blobs";

/// Collects the configuration of a key vault and a storage account, which can share an application.
pub(super) struct AzureSetup<'a> {
    tokens: &'a AcceptedTokens,
    section: Section,
    applications: BTreeSet<String>,
    credentials: Vec<Value>,
    assignments: Vec<Value>,
}

impl<'a> AzureSetup<'a> {
    pub(super) fn new(tokens: &'a AcceptedTokens) -> Self {
        Self {
            tokens,
            section: Section::new("azure"),
            applications: BTreeSet::new(),
            credentials: Vec::new(),
            assignments: Vec::new(),
        }
    }

    pub(super) fn add_key(&mut self, key: &ReleasableKey, host_data: &BTreeSet<String>) -> Result {
        self.trust_issuer(&key.application);
        let (vault, name) = (vault_name(&key.key), key.name()?);
        let place = if key.is_managed_hsm() {
            "--hsm-name"
        } else {
            "--vault-name"
        };
        let policy = release_policy(key.attestation.base(), host_data, &self.tokens.pins.measurements);
        self.section.comment(
            "Create the key-encryption key. Azure releases it only to containers with the listed host data.\n\
             Compare that value with the container policy that you have reviewed.\n\
             If the key exists, this adds a version, which applies to the data that you grant afterwards.",
        );
        self.section.command(format!(
            "az keyvault key create {} \\\n    --kty RSA-HSM --size 3072 --exportable true --policy {}",
            words(&[place, vault, "--name", name]),
            words(&[&format!("{policy:#}")])
        ));
        self.section.field("releasePolicy", policy);

        self.section
            .comment("Let the application request the release of that key, and read the wrapped data keys.");
        let client_id = &key.application.client_id;
        let scope = format!("/keys/{name}");
        if key.is_managed_hsm() {
            let role = "Managed HSM Crypto Service Release User";
            let options = words(&[place, vault, "--assignee", client_id, "--role", role, "--scope", &scope]);
            self.section
                .command(format!("az keyvault role assignment create {options}"));
            self.note_assignment(client_id, role, vault, &scope);
        } else {
            self.assign(
                client_id,
                "Key Vault Crypto Service Release User",
                ("keyvault", vault),
                &scope,
            );
        }
        let secret = key.secret_url()?;
        let scope = format!("/secrets/{}", secret.rsplit('/').next().unwrap_or_default());
        let secret_vault = vault_name(key.secret_vault.as_ref().unwrap_or(&key.key));
        self.assign(client_id, "Key Vault Secrets User", ("keyvault", secret_vault), &scope);
        Ok(())
    }

    pub(super) fn add_store(&mut self, store: &BlobStore) {
        self.trust_issuer(&store.application);
        self.section.ignores_pins = Some("Microsoft Entra");
        self.section
            .comment("Let the application read the container with your encrypted files.");
        self.assign(
            &store.application.client_id,
            "Storage Blob Data Reader",
            ("storage account", store.account()),
            &format!("/blobServices/default/containers/{}", store.container()),
        );
    }

    /// Lets the application write blobs in the folder for job outputs. This needs a custom role, because Storage Blob
    /// Data Contributor can also delete the container, which no condition prevents.
    pub(super) fn add_output_folder(&mut self, store: &BlobStore) -> Result {
        let prefix = store.prefix();
        if prefix.contains(['\'', '\\']) {
            return Err(usage!(
                "a role assignment cannot be limited to the prefix {prefix:?}. Set a store whose prefix has no ' or \\"
            ));
        }
        let slash = if prefix.is_empty() { "" } else { "/" };
        let condition = format!(
            "((!(ActionMatches{{'{BLOBS}/write'}})) OR (@Resource[{BLOBS}:path] StringStartsWith \
             '{prefix}{slash}{OUTPUT_FOLDER}/'))"
        );
        let account = store.account();
        let client_id = &store.application.client_id;
        let role = format!("cgs job output writer for {account}");
        let scope = format!("/blobServices/default/containers/{}", store.container());
        self.section.comment(
            "Let the application write blobs, but only in the folder for job outputs.\n\
             A new role can take a few minutes to appear. If the assignment fails, repeat it.",
        );
        self.section.command(format!(
            "resource=$(az storage account show --name {} --query id --output tsv)",
            words(&[account])
        ));
        // The shell inserts the account's resource ID between the two halves of the definition.
        let definition_start = format!(
            r#"{{"Name": {}, "Description": "Writes blobs", "Actions": [], "DataActions": ["{BLOBS}/write"], "#,
            json!(role)
        ) + r#""AssignableScopes": [""#;
        self.section.command(format!(
            "[ -n \"$(az role definition list --name {} --scope \"${{resource:?}}\" --query '[].id' --output tsv)\" ] \
             ||\n    az role definition create --role-definition {}\"${{resource:?}}\"'\"]}}'",
            words(&[&role]),
            words(&[&definition_start])
        ));
        self.section.command(format!(
            "az role assignment create {} \\\n    --scope \"${{resource:?}}\"{} \\\n    {}",
            words(&["--assignee", client_id, "--role", &role]),
            words(&[&scope]),
            words(&["--condition-version", "2.0", "--condition", &condition])
        ));
        self.assignments.push(json!({
            "clientId": client_id, "role": role, "resource": account, "scope": scope, "condition": condition,
        }));
        Ok(())
    }

    /// Returns `None` if the owner uses no Azure service.
    pub(super) fn finish(mut self) -> Option<Section> {
        self.section.field("federatedCredentials", self.credentials);
        self.section.field("roleAssignments", self.assignments);
        (!self.applications.is_empty()).then_some(self.section)
    }

    /// Adds a federated credential for each subject, because a credential matches exactly one.
    fn trust_issuer(&mut self, application: &EntraApplication) {
        let client_id = &application.client_id;
        if !self.applications.insert(client_id.clone()) {
            return;
        }
        self.section.comment(
            "Azure: let the clean rooms of this contract sign in as your application. Run az login first,\n\
             and publish the token signing keys at the issuer URL. An existing credential is kept.\n\
             For a managed identity, give the same values to az identity federated-credential create.",
        );
        for (subject, suffix) in self.tokens.subjects.iter().zip(["", "-trusted-host"]) {
            let name = format!("{}{suffix}", self.tokens.name);
            let credential = json!({
                "name": name,
                "issuer": self.tokens.issuer,
                "subject": subject,
                "audiences": [AZURE_AUDIENCE],
            });
            let options = words(&["--id", client_id, "--parameters", &format!("{credential:#}")]);
            self.section.command(format!(
                "az ad app federated-credential show {} >/dev/null 2>&1 ||\n    az ad app federated-credential create \
                 {options}",
                words(&["--id", client_id, "--federated-credential-id", &name])
            ));
            self.credentials
                .push(json!({ "tenant": application.tenant, "clientId": client_id, "credential": credential }));
        }
    }

    /// Assigns a role at `scope` within a resource. `az` looks up the resource's ID, which contains its subscription
    /// and resource group.
    fn assign(&mut self, client_id: &str, role: &str, (kind, resource): (&str, &str), scope: &str) {
        self.section.command(format!(
            "resource=$(az {kind} show --name {} --query id --output tsv)",
            words(&[resource])
        ));
        self.section.command(format!(
            "az role assignment create {} \\\n    --scope \"${{resource:?}}\"{}",
            words(&["--assignee", client_id, "--role", role]),
            words(&[scope])
        ));
        self.note_assignment(client_id, role, resource, scope);
    }

    fn note_assignment(&mut self, client_id: &str, role: &str, resource: &str, scope: &str) {
        self.assignments
            .push(json!({ "clientId": client_id, "role": role, "resource": resource, "scope": scope }));
    }
}

/// Returns the name of a vault or HSM, which is the first label of its host name.
fn vault_name(endpoint: &Endpoint) -> &str {
    let host = endpoint.url().host_str().unwrap_or_default();
    host.split('.').next().unwrap_or_default()
}

/// Returns a release policy with one alternative for each accepted combination of host data and measurement.
fn release_policy(authority: &str, host_data: &BTreeSet<String>, measurements: &BTreeSet<String>) -> Value {
    let mut measurements: Vec<Option<&String>> = measurements.iter().map(Some).collect();
    if measurements.is_empty() {
        measurements.push(None);
    }
    let alternative = |host_data: &String, measurement: Option<&String>| {
        let claims = [
            ("x-ms-attestation-type", "sevsnpvm"),
            ("x-ms-compliance-status", "azure-compliant-uvm"),
            ("x-ms-sevsnpvm-is-debuggable", "false"),
            ("x-ms-sevsnpvm-hostdata", host_data),
        ];
        let measurement = measurement.map(|digest| ("x-ms-sevsnpvm-launchmeasurement", digest.as_str()));
        let claims = claims.into_iter().chain(measurement);
        let conditions: Vec<Value> = claims
            .map(|(claim, value)| json!({ "claim": claim, "equals": value }))
            .collect();
        json!({ "authority": authority, "allOf": conditions })
    };
    let mut alternatives = Vec::new();
    for host_data in host_data {
        alternatives.extend(
            measurements
                .iter()
                .map(|measurement| alternative(host_data, *measurement)),
        );
    }
    json!({ "version": "1.0.0", "anyOf": alternatives })
}
