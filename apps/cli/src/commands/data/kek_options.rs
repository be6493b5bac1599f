//! The options that select the key-encryption key (KEK) in an owner's key service.

use std::{
    env,
    path::{Path, PathBuf},
};

use owner_services::{Endpoint, EntraApplication, Kek, OwnerError, ReleasableKey, TransitKey};
use protocol::owner_access::OwnerIdentity;
use tasks::{
    error::{Result, TaskError, argument},
    files,
};

/// Maximum size of a CA file. A grant contains a copy for each server, and must fit into one secret.
const MAX_CA_BYTES: usize = 6 << 10;

/// The default mount is not Vault's usual `jwt`, because a mount trusts one issuer and the owner may already use that.
const DEFAULT_AUTH_MOUNT: &str = "cgs";

/// Maximum number of characters of a contract ID in a name. AWS and MinIO limit the length of names.
const MAX_CONTRACT_CHARS: usize = 24;

/// The options for Vault and Azure Key Vault.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Key service options")]
pub(super) struct KekOptions {
    /// Address of the Vault or OpenBao server that holds your key-encryption key
    #[arg(long, value_name = "URL", requires = "transit_key", conflicts_with = "key_vault")]
    vault: Option<String>,
    /// Vault: the name of the key-encryption key in the transit engine
    #[arg(long, value_name = "NAME", requires = "vault")]
    transit_key: Option<String>,
    /// Vault: the path of the transit engine [default: transit]
    #[arg(long, value_name = "PATH", requires = "vault")]
    transit_mount: Option<String>,
    /// Vault: the role that clean rooms sign in with [default: a name that is unique to you and the contract]
    #[arg(long, value_name = "NAME", requires = "vault")]
    vault_role: Option<String>,
    /// Vault: the path of the JWT auth method, which must be used only for this service [default: cgs]
    #[arg(long, value_name = "PATH", requires = "vault")]
    vault_auth_mount: Option<String>,
    /// Vault: the namespace [default for `cgs data setup`: VAULT_NAMESPACE]
    #[arg(long, value_name = "NAME", requires = "vault")]
    vault_namespace: Option<String>,
    /// Vault: the server's CA certificate, if it is not publicly trusted [default: VAULT_CACERT, if VAULT_ADDR is
    /// this server]
    #[arg(long, value_name = "FILE", requires = "vault")]
    vault_ca: Option<PathBuf>,
    /// Address of your key-encryption key in Azure Key Vault or Managed HSM, ending in /keys/NAME
    #[arg(long, value_name = "KEY_URL", requires_all = ["tenant", "client_id", "attestation_url"])]
    key_vault: Option<String>,
    /// Azure: your Microsoft Entra tenant
    #[arg(long, value_name = "ID", requires = "key_vault")]
    tenant: Option<String>,
    /// Azure: the client ID of the application or user-assigned managed identity that clean rooms sign in as
    #[arg(long, value_name = "ID", requires = "key_vault")]
    client_id: Option<String>,
    /// Azure: the attestation provider that the key's release policy trusts
    #[arg(long, value_name = "URL", requires = "key_vault")]
    attestation_url: Option<String>,
    /// Azure: the key vault that stores the wrapped data key. Required for a Managed HSM [default: the key's vault]
    #[arg(long, value_name = "URL", requires = "key_vault")]
    secret_vault: Option<String>,
    /// Azure: the address of Microsoft Entra, if you do not use the public cloud
    #[arg(long, value_name = "URL", requires = "key_vault")]
    authority: Option<String>,
    /// Azure: the CA certificate of the vaults and of --authority, if they are not publicly trusted
    #[arg(long, value_name = "FILE", requires = "key_vault")]
    key_vault_ca: Option<PathBuf>,
}

impl KekOptions {
    pub(super) fn is_given(&self) -> bool {
        self.vault.is_some() || self.key_vault.is_some()
    }

    /// Validates the options without contacting the key service. Returns `None` if they select no key service.
    pub(super) fn read(&self, identity: Option<&OwnerIdentity>) -> Result<Option<Kek>> {
        let kek = match (&self.vault, &self.key_vault) {
            (Some(url), _) => Kek::Vault(self.transit_key(url, identity)?),
            (_, Some(url)) => Kek::Azure(self.releasable_key(url)?),
            _ => return Ok(None),
        };
        kek.check().map_err(|why| argument!("{why}"))?;
        Ok(Some(kek))
    }

    /// Like [`Self::read`], but takes omitted options from the `setup` of the same transit key, and not from the defaults.
    pub(super) fn read_after(&self, setup: Option<Kek>, identity: Option<&OwnerIdentity>) -> Result<Option<Kek>> {
        let mut kek = self.read(identity)?;
        if let (Some(Kek::Vault(key)), Some(Kek::Vault(setup))) = (&mut kek, setup)
            && key.vault.url() == setup.vault.url()
            && key.key == setup.key
        {
            for (given, value, saved) in [
                (&self.vault_auth_mount, &mut key.auth_mount, setup.auth_mount),
                (&self.transit_mount, &mut key.transit_mount, setup.transit_mount),
                (&self.vault_role, &mut key.role, setup.role),
            ] {
                if given.is_none() {
                    *value = saved;
                }
            }
            key.namespace = key.namespace.take().or(setup.namespace);
        }
        Ok(kek)
    }

    /// Like [`Self::read`], but also applies the variables that the printed `vault` commands would inherit, unless they
    /// are meant for another server.
    pub(super) fn read_for_setup(&self, identity: Option<&OwnerIdentity>) -> Result<Option<Kek>> {
        let mut kek = self.read(identity)?;
        if let Some(Kek::Vault(key)) = &mut kek
            && (variable("VAULT_ADDR").is_none() || is_vault_addr(&key.vault))
        {
            inherit_ca(&mut key.vault);
            let inherited = variable("VAULT_NAMESPACE").map(|name| name.trim_matches('/').to_owned());
            key.namespace = key.namespace.take().or(inherited.filter(|name| !name.is_empty()));
        }
        kek.iter().try_for_each(Kek::check).map_err(invalid("VAULT_NAMESPACE"))?;
        Ok(kek)
    }

    fn transit_key(&self, url: &str, identity: Option<&OwnerIdentity>) -> Result<TransitKey> {
        let ca = read_ca(self.vault_ca.as_deref())?;
        let mount = |given: &Option<String>, default| given.as_deref().unwrap_or(default).trim_matches('/').to_owned();
        let role = self.vault_role.clone().or_else(|| Some(name_for(&identity?.subject)));
        let role = role.ok_or_else(|| {
            argument!("the default Vault role is known only once the contract is accepted. Wait, or pass --vault-role")
        })?;
        let mut vault = Endpoint::new(url, ca.as_deref()).map_err(invalid("--vault"))?;
        if is_vault_addr(&vault) {
            inherit_ca(&mut vault);
        }
        Ok(TransitKey {
            vault,
            namespace: self.vault_namespace.clone(),
            auth_mount: mount(&self.vault_auth_mount, DEFAULT_AUTH_MOUNT),
            role,
            transit_mount: mount(&self.transit_mount, "transit"),
            key: self.transit_key.clone().unwrap_or_default(),
        })
    }

    fn releasable_key(&self, url: &str) -> Result<ReleasableKey> {
        let ca = read_ca(self.key_vault_ca.as_deref())?;
        let ca = ca.as_deref();
        let [tenant, client_id, attestation] =
            [&self.tenant, &self.client_id, &self.attestation_url].map(|given| given.as_deref().unwrap_or_default());
        let secret_vault = self.secret_vault.as_deref().map(|url| Endpoint::new(url, ca));
        Ok(ReleasableKey {
            key: Endpoint::new(url, ca).map_err(invalid("--key-vault"))?,
            secret_vault: secret_vault.transpose().map_err(invalid("--secret-vault"))?,
            attestation: Endpoint::new(attestation, None).map_err(invalid("--attestation-url"))?,
            application: EntraApplication::new(tenant, client_id, self.authority.as_deref(), ca)
                .map_err(|why| argument!("{why}"))?,
        })
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn is_vault_addr(vault: &Endpoint) -> bool {
    let selected = variable("VAULT_ADDR").and_then(|url| Endpoint::new(&url, None).ok());
    selected.is_some_and(|selected| selected.base() == vault.base())
}

/// Applies `VAULT_CACERT` to a vault without a CA. A file that a grant cannot hold, such as the system's bundle of
/// public roots, is ignored.
fn inherit_ca(vault: &mut Endpoint) {
    if vault.ca().is_none()
        && let Some(file) = variable("VAULT_CACERT")
        && let Ok(ca) = read_ca(Some(Path::new(&file)))
        && let Ok(with_ca) = Endpoint::new(vault.url().as_str(), ca.as_deref())
    {
        *vault = with_ca;
    }
}

/// Returns a closure for `map_err` that attributes an invalid setting to an option.
pub(super) fn invalid(option: &'static str) -> impl FnOnce(OwnerError) -> TaskError {
    move |why| argument!("{option}: {why}")
}

/// Reads the CA file, if one is given.
pub(super) fn read_ca(file: Option<&Path>) -> Result<Option<String>> {
    let Some(file) = file else { return Ok(None) };
    let text = files::text(file)?;
    if text.len() > MAX_CA_BYTES {
        return Err(argument!(
            "{} has {} bytes, but a CA file can have at most {MAX_CA_BYTES}. Use a file that contains only the \
             certificate of the authority that signed the server's certificate",
            file.display(),
            text.len()
        ));
    }
    Ok(Some(text))
}

/// Returns a name for a role or policy that admits `subject`. The digest stops another member from choosing a contract
/// ID whose setup would overwrite the role of an existing contract.
pub(super) fn name_for(subject: &str) -> String {
    let contract = subject.rsplit(':').next().unwrap_or_default().chars();
    let contract = contract.filter(|c| c.is_ascii_alphanumeric() || *c == '-');
    let contract: String = contract.take(MAX_CONTRACT_CHARS).collect();
    let digest = crypto::sha256_hex(subject);
    format!("cgs-{}-{digest:.16}", contract.to_ascii_lowercase())
}
