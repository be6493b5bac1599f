//! Decides where a grant's key and file are, and whether a trusted host can receive the key.
//!
//! Whatever the owner does not specify is taken from the previous grant, so that granting a new version of the data
//! never changes whom the owner trusts.

mod granted_data;
mod previous;
mod stored_file;

use client::{ChangeKind, ClientError};
use crypto::dataset::GrantedFiles;
use owner_services::{Grant, Kek, KeyService, Network};
use protocol::{owner_access::OwnGrant, terms::Terms};
use serde_json::{Map, Value};
use toolkit::error::{CliError, Result, argument, usage};
use workflows::{
    TextKind,
    owner_store::{OwnerTokenError, require_owner_tokens},
};

use super::{
    kek_options::KekOptions,
    record::{KeyRecord, fingerprints},
};
use crate::{
    commands::secret,
    context::{Context, Session},
};
pub(super) use granted_data::GrantedData;
use previous::{Custody, Location, PreviousGrant, oldest_version};
use stored_file::LocationOptions;

/// The options of `cgs data grant` and `cgs table publish` that concern the owner's services.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ServiceOptions {
    /// Also release the key to a trusted host that the contract's policy lists. No hardware protects your data from
    /// the operator of such a host
    #[arg(long, conflicts_with = "no_trusted_host")]
    allow_trusted_host: bool,
    /// Withdraw a previous --allow-trusted-host
    #[arg(long)]
    no_trusted_host: bool,
    /// Store the data key in the service, although a previous grant kept it in your key service
    #[arg(long, conflicts_with_all = ["vault", "key_vault"])]
    key_in_service: bool,
    #[command(flatten)]
    location: LocationOptions,
    #[command(flatten)]
    kek: KekOptions,
}

impl ServiceOptions {
    /// Returns the name that the object selected with `--object` had when it was encrypted, unless it was renamed.
    pub(super) fn object_stem(&self) -> Option<&str> {
        self.location
            .object
            .as_deref()?
            .rsplit('/')
            .next()?
            .strip_suffix(".age")
    }
}

/// The validated choices for a grant.
pub(super) struct ChosenServices {
    pub(super) grant: Grant,
    pub(super) allows_trusted_host: bool,
    /// Whether the service still holds the previous grant of this key, which can be replaced without `--replace`.
    pub(super) replaces_own_grant: bool,
    location: Location,
    has_previous: bool,
    /// A description of the operators who can read the data, if the grant allows trusted hosts.
    operators: Option<String>,
}

impl ServiceOptions {
    /// Validates the options and wraps the data key if necessary. Changes nothing in the service.
    pub(super) async fn choose(
        &self,
        data: &GrantedData<'_>,
        session: &Session,
        context: &Context,
    ) -> Result<ChosenServices> {
        let previous = PreviousGrant::load(data, context)?;
        let previous = previous.as_ref();
        let same_key = previous.filter(|previous| previous.keys == fingerprints(data.keys));
        let store = self.location.store(previous, context)?;
        let previous_kek = previous.and_then(|previous| previous.key_service.as_ref());
        let previous_kek = previous_kek.filter(|_| !self.key_in_service).map(KeyService::kek);
        let needs_tokens = store.as_ref().is_some_and(|store| store.audience().is_some());
        let mut given_kek = None;
        if needs_tokens || self.kek.is_given() || previous_kek.is_some() {
            let identity = require_owner_tokens(session, data.contract).await;
            given_kek = self
                .kek
                .read(identity.map_err(|why| token_error(why, context))?.as_ref())?;
        }
        let kek = given_kek.as_ref().or(previous_kek);
        let wrapped = same_key.and_then(|previous| previous.key_service.as_ref());
        if let Some(current) = current_grant(data, session).await? {
            self.check_nothing_dropped(&current, kek.is_some(), store.is_some())?;
        }
        self.check_custody(data, kek, wrapped.is_some(), context)?;

        let own_id = session.me().map(|me| format!("{me}_{}", data.name));
        let secret_id = own_id.or_else(|| previous.map(|previous| previous.secret_id.clone()));
        let allows_trusted_host = self
            .allows_trusted_host(data.contract, secret_id.as_ref(), session)
            .await?;
        if allows_trusted_host && matches!(kek, Some(Kek::Azure(_))) {
            return Err(argument!(
                "Azure Key Vault releases keys only to confidential hardware, so a trusted host cannot use this grant. \
                 Pass --no-trusted-host, or use another key service"
            ));
        }
        let mut operators = None;
        if allows_trusted_host {
            operators = Some(secret::describe_trusted_operators(data.contract, session).await?);
        } else if self.no_trusted_host {
            secret::warn_if_replaced(data.contract, session, context).await?;
        }
        let stored = self.location.stored_file(store, data, previous, context).await?;
        let replaces_own_grant = match same_key {
            Some(previous) if previous.transaction.is_some() && !previous.is_widened_unknowingly(data) => {
                last_change(data.contract, &previous.secret_id, session).await? == previous.transaction
            }
            _ => false,
        };
        let key = match (kek, wrapped) {
            (None, _) => None,
            // Reusing the wrapped key lets the owner grant a new version without signing in to the key service.
            (Some(_), Some(wrapped)) if given_kek.is_none() => Some(wrapped.clone()),
            (Some(kek), _) => {
                if !data.is_replacing && !replaces_own_grant {
                    refuse_existing_secret(data, secret_id.as_ref(), session).await?;
                }
                Some(kek.clone().wrap(&Network::for_owner(), data.key_file).await?)
            }
        };
        Ok(ChosenServices {
            location: self.location.to_remember(stored.as_ref(), previous),
            grant: Grant { key, stored },
            allows_trusted_host,
            replaces_own_grant,
            has_previous: previous.is_some(),
            operators,
        })
    }

    /// Protects a grant that was made on another machine, and whose options are therefore unknown here.
    fn check_nothing_dropped(&self, current: &OwnGrant, has_kek: bool, has_store: bool) -> Result {
        let name = &current.name;
        if current.has_key_service && !has_kek && !self.key_in_service {
            return Err(usage!(
                "your current grant of {name} keeps the key in your key service, but its options are not saved on \
                 this machine. Repeat --vault or --key-vault, or pass --key-in-service to store the key in the service"
            ));
        }
        if current.file.is_some() && !has_store && !self.location.no_store {
            return Err(usage!(
                "your current grant of {name} names your storage, but its address is not saved on this machine. Set \
                 it with `cgs data store` or --url, or pass --no-store to remove it from the grant"
            ));
        }
        Ok(())
    }

    /// Refuses to move a key between the service and a key service, unless the move is both requested and effective.
    fn check_custody(&self, data: &GrantedData<'_>, kek: Option<&Kek>, was_wrapped: bool, context: &Context) -> Result {
        let key = data.key_path.display();
        let custody = Custody::of(data, context)?;
        let was_held = custody.was_in_service;
        match kek {
            Some(kek) if was_held && was_wrapped => context.note(format!(
                "warning: the service has held {key} for another grant, so {kek} no longer controls all access to the \
                 data"
            )),
            Some(kek) if was_held => {
                return Err(usage!(
                    "the service has held {key}, and its ledger keeps an encrypted copy, so {kek} could not control \
                     access to the data. Moving the key needs a new key and re-encryption: generate a key with `cgs \
                     data keygen`, encrypt the data with it, and grant the new key with --replace"
                ));
            }
            None if !was_held && !self.key_in_service && custody.was_in_key_service => {
                return Err(usage!(
                    "so far, {key} has been granted only through your key service. To keep it out of the service, \
                     pass --vault or --key-vault. To store it in the service, which cannot be undone, pass \
                     --key-in-service"
                ));
            }
            _ => {}
        }
        Ok(())
    }

    async fn allows_trusted_host(&self, contract: &str, secret_id: Option<&String>, session: &Session) -> Result<bool> {
        match secret_id {
            Some(id) if !self.allow_trusted_host && !self.no_trusted_host => {
                Ok(session.trusted_host_secrets(contract).await?.contains(id))
            }
            _ => Ok(self.allow_trusted_host),
        }
    }
}

pub(super) fn token_error(why: OwnerTokenError, context: &Context) -> CliError {
    match why {
        OwnerTokenError::Client(why) => why.into(),
        why @ OwnerTokenError::NotReady(_) => CliError::Usage(context.complete(&why.to_string())),
    }
}

/// Returns what the service knows about the stored grant, if that grant names a key service or storage.
async fn current_grant(data: &GrantedData<'_>, session: &Session) -> Result<Option<OwnGrant>> {
    let mut identity = session.owner_identity(data.contract).await;
    // A contract that is not accepted yet will inherit the grants of the contract that it replaces.
    if identity
        .as_ref()
        .is_err_and(|why| why.code() == Some("ContractNotFound"))
    {
        let terms = TextKind::Contract.read(session, data.contract).await?.terms;
        if let Some(replaced) = terms.and_then(|terms| Terms::from_json_lossy(&terms).replaces) {
            identity = session.owner_identity(&replaced).await;
        }
    }
    match identity {
        Ok(identity) => Ok(identity.grants.into_iter().find(|grant| grant.name == data.name)),
        // The contract is not accepted yet, or the service is too old for such grants.
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        Err(why) => Err(why.into()),
    }
}

/// Returns the transaction that last wrote a secret. Wrapping is randomised and a URL can expire, so the value of a
/// previous grant cannot always be rebuilt and compared.
async fn last_change(contract: &str, secret_id: &str, session: &Session) -> Result<Option<String>> {
    let kind = ChangeKind::Secrets(contract.to_owned());
    let changes = session.changes_to(&kind, &[secret_id]).await?;
    Ok(changes.into_iter().next().map(|change| change.transaction_id))
}

/// Reports a conflict before the key is wrapped, because wrapping can write to the owner's key service.
async fn refuse_existing_secret(data: &GrantedData<'_>, secret_id: Option<&String>, session: &Session) -> Result {
    let GrantedData { contract, name, .. } = data;
    match secret_id {
        Some(id) if session.secrets(contract).await?.contains(id) => Err(CliError::Conflict(format!(
            "nothing was stored, because your secret {name} already exists in {contract}. To overwrite it, run `cgs \
             data grant` with --replace. Clean rooms will then no longer be able to decrypt data that needs another key"
        ))),
        _ => Ok(()),
    }
}

impl ChosenServices {
    /// Saves the choices for the next grant. The grant is already stored, so a failure is only reported.
    pub(super) async fn remember(&self, data: &GrantedData<'_>, secret_id: &str, session: &Session, context: &Context) {
        let is_wrapped = self.grant.key.is_some();
        let mut grant = None;
        if is_wrapped
            || self.allows_trusted_host
            || self.has_previous
            || !matches!(self.location, Location::Unspecified)
        {
            // A grant of exactly one file is replaced only with `--replace`, so that the next grant cannot widen it.
            let transaction = match data.files {
                GrantedFiles::Only(_) => None,
                _ => last_change(data.contract, secret_id, session).await.ok().flatten(),
            };
            grant = Some(PreviousGrant {
                secret_id: secret_id.to_owned(),
                transaction,
                keys: fingerprints(data.keys),
                key_service: self.grant.key.clone(),
                location: self.location.clone(),
                since: oldest_version(data.files),
            });
        }
        let in_record = KeyRecord::update(data.key_path, |record| {
            record.set_custody(data.keys, is_wrapped);
            record.set_granted(data.contract, data.name, data.files);
            if let Some(input) = data.input {
                record.set_granted_input(data.contract, data.name, data.keys, input);
            }
            if let Some(grant) = &grant {
                record.set_services(data.contract, data.name, serde_json::json!(grant));
            }
        });
        // For any other grant, a missing record only means that the next grant needs `--since` or `--replace`.
        if let Some(grant) = grant
            && let Err(why) = grant.save_in_profile(data, context).and(in_record)
        {
            context.note(format!(
                "warning: could not save this grant's options, so repeat all of them when you grant {} again: {why}",
                data.name
            ));
        }
    }

    /// Returns the fields that these choices add to the command's JSON output.
    pub(super) fn to_json(&self) -> Value {
        let mut fields = Map::new();
        if let Some(key) = &self.grant.key {
            fields.insert("keyService".into(), key.kek().to_string().into());
        }
        if let Some(stored) = &self.grant.stored {
            fields.insert("store".into(), stored.store.to_string().into());
            fields.insert("object".into(), stored.file.clone().into());
            protocol::add_some(&mut fields, "jobOutputs", stored.job_outputs.as_deref());
        }
        if self.allows_trusted_host {
            fields.insert("allowsTrustedHost".into(), true.into());
        }
        fields.into()
    }

    /// Says where the file and the key are and whom the owner must trust, with a line break before each line.
    pub(super) fn describe(&self) -> String {
        let mut lines = Vec::new();
        if let Some(stored) = &self.grant.stored {
            lines.push(format!("clean rooms read {} from {}", stored.file, stored.store));
            lines.extend(stored.job_outputs.iter().map(|location| {
                format!(
                    "jobs can store their outputs in {location}, once you have applied the permissions that `cgs data \
                     setup CONTRACT --job-outputs` prints"
                )
            }));
        }
        match self.grant.key.as_ref().map(KeyService::kek) {
            Some(kek @ Kek::Vault(_)) => lines.push(format!(
                "the service holds the key only as wrapped by {kek}\nyou trust: the service, the hosts of its nodes \
                 without a TEE, and any group of members that can recover it, because they can issue the tokens that \
                 your vault accepts. Your vault sees every unwrap, and you can block it there"
            )),
            Some(kek @ Kek::Azure(_)) => lines.push(format!(
                "the service does not hold the key, which is wrapped by {kek}\nyou trust: the key's release policy \
                 and Azure's attestation service. A compromised service can still read what the admitted workload \
                 outputs"
            )),
            None if self.grant.stored.is_some() || self.has_previous || self.allows_trusted_host => lines.push(
                "you trust: the service, which holds the key, the hosts of its nodes without a TEE, and any group of \
                 members that can recover it"
                    .into(),
            ),
            None => {}
        }
        if let Some(operators) = &self.operators {
            lines.push(format!(
                "you also trust: {operators}. No hardware protects your data from them. To stop this, grant again \
                 with --no-trusted-host"
            ));
        }
        lines.iter().flat_map(|line| ["\n", line]).collect()
    }
}
