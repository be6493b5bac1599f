//! Decides where a grant's key and file are, and whether a trusted host can receive the key.
//!
//! Whatever the owner does not specify is taken from the previous grant, so that granting a new version of the data
//! never changes whom the owner trusts.

mod granted_data;
mod previous;
mod stored_file;
mod storing;

use client::{ContractState, SecretOptions, Service};
use crypto::{Zeroizing, dataset::GrantedFiles};
use owner_services::{Grant, Kek, KeyService, Network};
use protocol::{
    imported_tables::{COMPLETE_LINE, EXCLUSIONS_LINE, SHAPES_LINE, columns_line},
    owner_access::{MAX_SECRET_UTF16_UNITS, OwnGrant},
    terms::Terms,
};
use serde_json::{Map, Value};

use super::{
    owner::Owner,
    record::{KeyRecord, fingerprints},
    secret::last_change,
    trusted_hosts::{TrustedHosts, warn_if_replaced},
};
use crate::{
    TextKind,
    data::{owner_store::require_owner_tokens, tables::replaced_contracts},
    error::{Result, TaskError, argument, usage},
    hint::{Hint, Note},
    note,
};
pub use granted_data::GrantedData;
pub(super) use previous::forget_location;
use previous::{Custody, Location, PreviousGrant, oldest_version};
pub use stored_file::{LocationChoices, Placement};

/// What an owner specifies about a grant, besides its key and files.
#[derive(Debug)]
pub struct ServiceChoices {
    pub key: KeyChoices,
    pub location: LocationChoices,
}

/// Who holds and receives a grant's key.
#[derive(Debug, Default)]
pub struct KeyChoices {
    /// Whether trusted hosts can receive the key, or `None` to keep the current permission.
    pub trusted_host: Option<bool>,
    /// Whether the service holds the key, even if the previous grant used a key service.
    pub in_service: bool,
    /// The key service, or `None` to keep the previous grant's.
    pub kek: Option<Kek>,
}

/// The validated choices for a grant.
pub struct ChosenServices {
    pub grant: Grant,
    pub allows_trusted_host: bool,
    /// Whether the grant is going to be locked.
    pub is_locked: bool,
    /// Whether the service still holds the previous grant of this key, which can be replaced without `--replace`.
    replaces_own_grant: bool,
    location: Location,
    has_previous: bool,
    pub hosts: TrustedHosts,
}

impl ServiceChoices {
    /// Passes the deposit gate, validates the choices and wraps the data key if necessary.
    /// Changes nothing in the service.
    pub async fn choose(&self, data: &GrantedData<'_>, owner: &Owner<'_>) -> Result<ChosenServices> {
        let service = owner.service;
        // A refusal must come before the owner's key service is asked, and before anything is uploaded or proposed.
        let is_locked = service.check_secret_deposit(data.contract).await?.locks();
        let previous = self.previous_grant(data, owner).await?;
        let previous = previous.as_ref();
        let same_key = previous.filter(|previous| previous.keys == fingerprints(data.keys));
        let store = self.location.store(previous, owner)?;
        let previous_kek = previous.and_then(|previous| previous.key_service.as_ref());
        let previous_kek = previous_kek.filter(|_| !self.key.in_service).map(KeyService::kek);
        let needs_tokens = store.as_ref().is_some_and(|store| store.audience().is_some());
        let kek = self.key.kek.as_ref().or(previous_kek);
        if needs_tokens || kek.is_some() {
            require_owner_tokens(service, data.contract).await?;
        }
        let wrapped = same_key.and_then(|previous| previous.key_service.as_ref());
        if let Some(current) =
            current_grants(data.contract, service).await?.iter().find(|grant| grant.name == data.name)
        {
            self.check_nothing_dropped(current, kek.is_some(), store.is_some())?;
        }
        self.check_custody(data, kek, wrapped.is_some(), owner)?;

        let own_id = owner.secret_id(data.name);
        let secret_id = own_id.or_else(|| previous.map(|previous| previous.secret_id.clone()));
        let allows_trusted_host = self.allows_trusted_host(data.contract, secret_id.as_ref(), service).await?;
        if allows_trusted_host && matches!(kek, Some(Kek::Azure(_))) {
            return Err(argument!(
                "Azure Key Vault releases keys only to confidential hardware, so a trusted host cannot use this grant"
            )
            .then(Hint::RefuseTrustedHost));
        }
        if self.key.trusted_host == Some(false) {
            warn_if_replaced(data.contract, service, owner.reporter).await?;
        }
        let stored = self.location.stored_file(store, data, previous).await?;
        let replaces_own_grant = match same_key {
            Some(previous) if previous.transaction.is_some() && !previous.is_widened_by(data.files) => {
                last_change(data.contract, &previous.secret_id, service).await? == previous.transaction
            }
            _ => false,
        };
        let key = match (kek, wrapped) {
            (None, _) => None,
            // Reusing the wrapped key lets the owner grant a new version without signing in to the key service.
            (Some(_), Some(wrapped)) if self.key.kek.is_none() => Some(wrapped.clone()),
            (Some(kek), _) => {
                if !data.is_replacing && !replaces_own_grant {
                    refuse_existing_secret(data, secret_id.as_ref(), service).await?;
                }
                Some(kek.clone().wrap(&Network::for_owner(), data.key_file).await?)
            }
        };
        Ok(ChosenServices {
            is_locked,
            location: self.location.to_remember(stored.as_ref(), previous),
            grant: Grant { key, stored },
            allows_trusted_host,
            replaces_own_grant,
            has_previous: previous.is_some(),
            hosts: TrustedHosts::read(service, data.contract).await?,
        })
    }

    /// Returns the data's previous grant. An upload repeats no options, so it also continues an inherited grant.
    async fn previous_grant(&self, data: &GrantedData<'_>, owner: &Owner<'_>) -> Result<Option<PreviousGrant>> {
        let own = PreviousGrant::load(data, owner)?;
        if own.is_none() && matches!(self.location.placement, Placement::Upload(_)) {
            for contract in &replaced_contracts(owner.service, data.contract).await? {
                if let Some(inherited) = PreviousGrant::load(&GrantedData { contract, ..*data }, owner)? {
                    return Ok(Some(inherited));
                }
            }
        }
        Ok(own)
    }

    /// Protects a grant that was made on another machine, and whose options are therefore unknown here.
    fn check_nothing_dropped(&self, current: &OwnGrant, has_kek: bool, has_store: bool) -> Result {
        let name = &current.name;
        if current.has_key_service && !has_kek && !self.key.in_service {
            return Err(usage!(
                "your current grant of {name} keeps the key in your key service, but its options are not saved on \
                 this machine"
            )
            .then(Hint::RepeatKeyService));
        }
        if current.file.is_some() && !has_store && matches!(self.location.placement, Placement::AsBefore) {
            return Err(usage!(
                "your current grant of {name} names your storage, but its address is not saved on this machine"
            )
            .then(Hint::RepeatStore));
        }
        Ok(())
    }

    /// Refuses to move a key between the service and a key service, unless the move is both requested and effective.
    fn check_custody(&self, data: &GrantedData<'_>, kek: Option<&Kek>, was_wrapped: bool, owner: &Owner<'_>) -> Result {
        let key = data.key_name();
        let custody = Custody::of(data, owner)?;
        let was_held = custody.was_in_service;
        match kek {
            Some(kek) if was_held && was_wrapped => owner.reporter.note(format!(
                "warning: the service has held {key} for another grant, so {kek} no longer controls all access to the \
                 data"
            )),
            Some(kek) if was_held => {
                let note = note!(
                    "the service has held {key}, and its ledger keeps an encrypted copy, so {kek} could not control \
                     access to the data. Moving the key needs a new key and re-encryption: "
                );
                return Err(TaskError::noted(TaskError::Usage, note.hint(Hint::ProvideWithNewKey)));
            }
            None if !was_held && !self.key.in_service && custody.was_in_key_service => {
                return Err(
                    usage!("so far, {key} has been granted only through your key service").then(Hint::ChooseCustody)
                );
            }
            _ => {}
        }
        Ok(())
    }

    async fn allows_trusted_host(&self, contract: &str, secret_id: Option<&String>, service: &Service) -> Result<bool> {
        match secret_id {
            Some(id) if self.key.trusted_host.is_none() => {
                Ok(service.trusted_host_secrets(contract).await?.contains(id))
            }
            _ => Ok(self.key.trusted_host == Some(true)),
        }
    }
}

/// Returns whether the owner keeps other keys in a key service, and so may not expect the service to hold a new one.
pub(super) async fn uses_key_service(contract: &str, owner: &Owner<'_>) -> Result<bool> {
    let has_setup = owner.profile.map(|(profiles, name)| crate::data::key_services::has_any(profiles, name));
    Ok(previous::has_used_key_service(owner)?
        || has_setup.transpose()? == Some(true)
        || current_grants(contract, owner.service).await?.iter().any(|grant| grant.has_key_service))
}

/// Returns what the service knows about the owner's grants that name a key service or storage.
async fn current_grants(contract: &str, service: &Service) -> Result<Vec<OwnGrant>> {
    let mut identity = service.owner_identity(contract).await;
    // A contract that is not accepted yet will inherit the grants of the contract that it replaces.
    if identity.as_ref().is_err_and(|why| why.code() == Some("ContractNotFound")) {
        let terms = TextKind::Contract.read(service, contract).await?.terms;
        if let Some(replaced) = terms.and_then(|terms| Terms::from_json_lossy(&terms).replaces) {
            identity = service.owner_identity(&replaced).await;
        }
    }
    // The contract is not accepted yet, or the service is too old for such grants.
    Ok(crate::if_found(identity)?.map(|identity| identity.grants).unwrap_or_default())
}

/// Reports a conflict before the key is wrapped, because wrapping can write to the owner's key service.
async fn refuse_existing_secret(data: &GrantedData<'_>, secret_id: Option<&String>, service: &Service) -> Result {
    let GrantedData { contract, name, .. } = data;
    match secret_id {
        Some(id) if service.secrets(contract).await?.contains(id) => {
            let note = note!("nothing was stored, because your secret {name} already exists in {contract}")
                .then(Hint::GrantAgain)
                .text(". Clean rooms will then no longer be able to decrypt data that needs another key");
            Err(TaskError::noted(TaskError::Conflict, note))
        }
        _ => Ok(()),
    }
}

/// Returns the grant `text` with the columns and shapes that the owner shows to the parties.
fn with_columns(text: Zeroizing<String>, data: &GrantedData<'_>) -> Result<Zeroizing<String>> {
    let mut lines = data.columns.map(columns_line).unwrap_or_default();
    if !data.complete.is_empty() {
        lines += &format!("{COMPLETE_LINE}{}\n", serde_json::json!(data.complete));
    }
    if !data.shapes.is_empty() {
        lines += &format!("{SHAPES_LINE}{}\n", serde_json::Value::from_iter(data.shapes.to_vec()));
    }
    if lines.is_empty() {
        return Ok(text);
    }
    let text = Zeroizing::new([text.trim_end_matches('\n'), "\n", &lines].concat());
    if text.encode_utf16().count() > MAX_SECRET_UTF16_UNITS {
        return Err(usage!(
            "nothing was provided, because a grant has no room for the names of {} columns. Provide the table \
             without sharing its columns, or split it",
            data.columns.map_or(1, <[_]>::len)
        ));
    }
    Ok(text)
}

fn with_exclusions(text: &str, exclusions: &str) -> Result<Zeroizing<String>> {
    let text = Zeroizing::new([text, "\n", EXCLUSIONS_LINE, exclusions].concat());
    if text.encode_utf16().count() > MAX_SECRET_UTF16_UNITS {
        return Err(usage!(
            "nothing was provided, because a grant has no room for the names of so many removed columns. Export the \
             table without them, and provide it under a new name"
        ));
    }
    Ok(text)
}

impl ChosenServices {
    /// Stores the grant as a secret for the contract's clean rooms, and returns the secret's ID.
    pub async fn store(&self, mut data: GrantedData<'_>, owner: &Owner<'_>) -> Result<String> {
        let mut text = self.grant.write(data.key_file, data.files)?;
        if !data.route_line.is_empty() {
            text = Zeroizing::new([text.trim_end_matches('\n'), "\n", data.route_line].concat());
        }
        let with_input = data.input.and_then(|input| Grant::with_input(&text, data.files, input));
        if with_input.is_none() && data.input.take().is_some() {
            owner.reporter.note(
                "warning: jobs cannot read this data, because the grant has no room for the file's version. Use CA \
                 files that contain only the certificate that each server needs",
            );
        }
        let text = with_input.unwrap_or(text);
        let text = with_columns(text, &data)?;
        let text = match data.exclusions {
            Some(exclusions) => with_exclusions(&text, exclusions)?,
            None => text,
        };
        let options = SecretOptions::default()
            .allow_trusted_host(self.allows_trusted_host)
            .replace(data.is_replacing || self.replaces_own_grant);
        let id = storing::store(&data, &text, &self.grant, options, owner.service).await?;
        self.remember(&data, &id, owner).await;
        Ok(id)
    }

    /// Saves the choices for the next grant. The grant is already stored, so a failure is only reported.
    async fn remember(&self, data: &GrantedData<'_>, secret_id: &str, owner: &Owner<'_>) {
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
                _ => last_change(data.contract, secret_id, owner.service).await.ok().flatten(),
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
        let note = |record: &mut KeyRecord| {
            record.set_custody(data.keys, is_wrapped);
            if let Some(grant) = &grant {
                record.set_services(data.contract, data.name, serde_json::json!(grant));
            }
        };
        let in_record = data.key_path.map_or(Ok(()), |key| KeyRecord::update(key, note));
        // Any other grant has no options to repeat.
        if let Some(grant) = grant
            && let Err(why) = grant.save_in_profile(data, owner).and(in_record)
        {
            owner.reporter.note(format!(
                "warning: could not save this grant's options, so repeat all of them when you grant {} again: {why}",
                data.name
            ));
        }
    }

    /// Lists what must still happen before a clean room of the contract can receive the key.
    pub async fn missing_steps(&self, contract: &str, service: &Service) -> Result<Vec<Note>> {
        let id = || contract.to_owned();
        let mut steps = Vec::from_iter(match service.contract(contract).await?.state {
            ContractState::Draft => {
                Some(note!("the contract is still a draft").then(Hint::ProposeContract { contract: id() }))
            }
            ContractState::Proposed => {
                Some(note!("the contract is still open for voting").then(Hint::ShowContract { contract: id() }))
            }
            ContractState::Accepted => None,
        });
        if self.hosts.operators.is_empty() && service.policy(contract).await?.claims.is_empty() {
            steps.push(note!("the contract has no attestation policy").then(Hint::ProposePolicy { contract: id() }));
        }
        let obstacle = self.hosts.obstacle().filter(|_| !self.allows_trusted_host);
        steps.extend(obstacle.map(|why| Note::new(why).then(Hint::AllowTrustedHost)));
        Ok(steps)
    }

    /// Returns the fields that these choices add to the command's JSON output.
    pub fn to_json(&self) -> Value {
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
    pub fn describe(&self) -> Note {
        let mut lines = Vec::new();
        let hint = Hint::AllowJobOutputs;
        if let Some(stored) = &self.grant.stored {
            lines.push(format!("clean rooms read {} from {}", stored.file, stored.store));
            lines.extend(
                stored.job_outputs.iter().map(|location| {
                    format!("jobs can store their outputs in {location}, once you have applied {hint}")
                }),
            );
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
        if self.allows_trusted_host {
            let operators = self.hosts.describe();
            lines.push(format!(
                "you also trust: {operators}. No hardware protects your data from them. To stop this, grant again \
                 with --no-trusted-host"
            ));
        }
        Note { text: lines.iter().flat_map(|line| ["\n", line]).collect(), hints: vec![hint] }
    }

    /// Returns a few words that can replace [`Self::describe`] for an owner that has already chosen to trust the host.
    pub fn label(&self) -> Option<String> {
        let is_plain = self.allows_trusted_host && self.grant.key.is_none() && self.grant.stored.is_none();
        is_plain.then(|| format!("{} can read the data", self.hosts.names()))
    }
}
