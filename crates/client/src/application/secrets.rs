//! Secrets for clean rooms.
//!
//! The service never returns a secret to a member or user, not even to its owner. However, the host of a node without a
//! TEE (platform `virtual`) can read secrets, as can a group of members with enough recovery shares and a copy of the
//! ledger.

use std::path::Path;

use connection::path;
use crypto::{Certificate, ExposedKey, KeyFile, PeerPublicKey};
use protocol::{consent::ConsentItem, imported_tables::DescribedInput, jobs::GrantedInput, results::Dependent};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::deposit_request::DepositRequest;
use crate::{AccessWithdrawal, Answer, Body, ClientError, Member, Result, Service, custody::DataKeys};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SecretIdResponse {
    secret_id: String,
    #[serde(default)]
    allow_trusted_host: bool,
    #[serde(default)]
    paused: bool,
}

/// Options for [`Service::put_secret_with`]. All of them are off by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SecretOptions {
    is_replacing: bool,
    is_base64: bool,
    allows_trusted_host: bool,
}

impl SecretOptions {
    /// Overwrites a different value that the caller has stored under the same name.
    #[must_use]
    pub fn replace(self, is_replacing: bool) -> Self {
        Self { is_replacing, ..self }
    }

    /// Marks the value as base64. Confidential Containers pods receive the decoded bytes, and other clean rooms receive
    /// the base64 string.
    #[must_use]
    pub fn base64(self, is_base64: bool) -> Self {
        Self { is_base64, ..self }
    }

    /// Also releases the secret to the trusted hosts that the contract's policy admits, now or later. No hardware
    /// protects a trusted host, so its operator can read the secret.
    #[must_use]
    pub fn allow_trusted_host(self, allows_trusted_host: bool) -> Self {
        Self { allows_trusted_host, ..self }
    }
}

impl Service {
    /// Stores a secret, replacing any previous value, and returns the ID by which clean rooms request it.
    ///
    /// # Errors
    /// See [`Self::check_secret`]. Includes 400 `ValueTooLarge` above 25600 characters, and 412 if the secret was
    /// replaced or deleted since the [precondition](Self::precondition) was read. Nothing is sent if the
    /// [deposit gate](Self::check_deposit) refuses.
    pub async fn put_secret(&self, contract: &str, name: &str, value: &str) -> Result<String> {
        let options = SecretOptions::default().replace(true);
        self.put_secret_with(contract, name, value, options).await
    }

    /// Stores a secret and returns its ID. Every call decides anew whether trusted hosts may receive the secret, so
    /// storing the same value without [`SecretOptions::allow_trusted_host`] withdraws that permission.
    ///
    /// # Errors
    /// See [`Self::put_secret`]. Without [`SecretOptions::replace`], also 409 `SecretExists` if a different value is
    /// stored.
    pub async fn put_secret_with(
        &self,
        contract: &str,
        name: &str,
        value: &str,
        options: SecretOptions,
    ) -> Result<String> {
        self.check_secret(value).await?;
        let field = if options.is_replacing { "value" } else { "valueIfAbsent" };
        let mut body = Map::from_iter([(field.to_owned(), value.into())]);
        if options.is_base64 {
            body.insert("encoding".into(), "base64".into());
        }
        if options.allows_trusted_host {
            body.insert("allowTrustedHost".into(), true.into());
        }
        // This client creates only IDs that every other client can use.
        path::contract(contract)?;
        path::segment("secret", name)?;
        let answer = self.send_secret(contract, name, body).await?;
        Ok(answer.success()?.json::<SecretIdResponse>("the response to the secret request")?.secret_id)
    }

    /// Sends a request body that stores a secret, for a program that relays requests, and returns the response whatever
    /// its status. The request passes the [deposit gate](Self::check_deposit), and a member signs it. The caller must
    /// [check the value](Self::check_secret).
    ///
    /// # Errors
    /// See [`Self::check_deposit`] and [`Connection::send`](crate::Connection::send).
    pub async fn send_secret(&self, contract: &str, name: &str, body: Map<String, Value>) -> Result<Answer> {
        let path = secret_path(contract, name)?;
        let precondition = self.precondition(contract).await?;
        let value = ["value", "valueIfAbsent"].iter().find_map(|field| body.get(*field)?.as_str());
        let keys = DataKeys::find(value.unwrap_or_default());
        let deposit = DepositRequest {
            contract,
            item: ConsentItem::Secret { name: name.to_owned() },
            path: precondition.add_to(&path),
            body,
            read_at: precondition.transaction(),
        };
        // The gate's future is large, and would otherwise be part of every caller's future.
        let sending = Box::pin(self.send_deposit(deposit));
        let sent = self.superseding(AccessWithdrawal::secret(contract, name), sending).await;
        let is_refusal = |answer: &Answer| (400..500).contains(&answer.status);
        if sent.as_ref().map_or_else(ClientError::is_outcome_unknown, |answer| !is_refusal(answer)) {
            self.note_held_keys(&keys);
        }
        sent
    }

    /// Rejects a secret that is a member's private signing key or the key that decrypts its recovery share. Other
    /// private keys are allowed, because clean rooms may need them.
    ///
    /// # Errors
    /// [`ClientError::MemberKey`], or a request error. Requests are sent only if the value contains a private key.
    pub async fn check_secret(&self, value: &str) -> Result<()> {
        if ExposedKey::find(value.as_bytes()).is_none() {
            return Ok(());
        }
        let no_passphrase = || Err("the file is encrypted".to_owned());
        let public_keys = match KeyFile::read(Path::new("secret"), value.as_bytes(), &no_passphrase) {
            Ok(file) => file.derived_public_keys(),
            Err(_) => return Ok(()),
        };
        if public_keys.is_empty() {
            return Ok(());
        }
        let is_here = |key: &[u8]| public_keys.iter().any(|public| public == key);
        let is_pem_here = |pem: &str| PeerPublicKey::from_pem(pem).is_ok_and(|key| is_here(key.spki_der()));
        let is_of = |member: &Member| {
            let certificate = Certificate::from_pem(&member.certificate);
            let signs = certificate.is_ok_and(|certificate| is_here(certificate.spki_der()));
            signs || member.public_encryption_key.as_deref().is_some_and(is_pem_here)
        };
        let members = self.members().await?;
        let name = |id: &str| {
            let member = members.iter().find(|member| member.id == id);
            member.and_then(Member::name).unwrap_or(id).to_owned()
        };
        if let Some(member) = members.iter().find(|member| is_of(member)) {
            return Err(ClientError::MemberKey { owner: name(&member.id) });
        }
        let spare_keys = self.members_keys().await?.unwrap_or_default();
        let spare_key = spare_keys.iter().find(|keys| {
            let next = keys.next_spare_key.as_ref().map(|next| &next.spare_key);
            keys.spare_key.iter().chain(next).any(|key| is_pem_here(key))
        });
        match spare_key {
            Some(keys) => Err(ClientError::MemberKey { owner: name(&keys.member_id) }),
            None => Ok(()),
        }
    }

    /// Deletes the caller's secret with this name and returns its ID. Clean rooms can no longer receive the secret.
    /// A member signs the deletion if it can. The profile keeps a deletion that is not final, and
    /// [sends it again](Self::resend_withdrawals).
    ///
    /// # Errors
    /// 404 `SecretNotFound`.
    pub async fn delete_secret(&self, contract: &str, name: &str) -> Result<String> {
        let answer = self.send_withdrawal(&AccessWithdrawal::secret(contract, name)).await?;
        Ok(answer.success()?.json::<SecretIdResponse>("the response to the deletion request")?.secret_id)
    }

    /// Withholds one of the caller's secrets until the caller deletes or [resumes](Self::resume_secret) it, and returns
    /// what its deletion would close. That is nothing if the secret does not exist.
    ///
    /// # Errors
    /// 400 `UpgradeIncomplete` or 404 `ResourceNotFound` below format level 9.
    pub async fn pause_secret(&self, contract: &str, name: &str) -> Result<Vec<Dependent>> {
        let path =
            format!("{}/secrets/{}/pause", path::stored_contract(contract)?, path::stored_segment("secret", name)?);
        match self.connection().post(&path, Body::Empty).await {
            Err(why) if why.code() == Some(protocol::codes::SECRET_NOT_FOUND) => Ok(Vec::new()),
            answer => answer?.list("the list of what a removal would close"),
        }
    }

    /// Lifts the pause that [`Self::pause_secret`] has made. Withdrawals of consent stay in force.
    ///
    /// # Errors
    /// 412 `PreconditionFailed` if the secret has been paused again since the [precondition](Self::precondition).
    pub async fn resume_secret(&self, contract: &str, name: &str) -> Result<()> {
        let path =
            format!("{}/secrets/{}/resume", path::stored_contract(contract)?, path::stored_segment("secret", name)?);
        let path = self.precondition(contract).await?.add_to(&path);
        self.connection().post(&path, Body::Empty).await.map(drop)
    }

    /// Returns the IDs of a contract's secrets in sorted order.
    pub async fn secrets(&self, contract: &str) -> Result<Vec<String>> {
        self.secret_ids(contract, |_| true).await
    }

    /// Returns the IDs of the secrets that their owners allow trusted hosts to receive, in sorted order.
    pub async fn trusted_host_secrets(&self, contract: &str) -> Result<Vec<String>> {
        self.secret_ids(contract, |secret| secret.allow_trusted_host).await
    }

    /// Returns each of a contract's secret IDs, and whether its owner has [paused](Self::pause_secret) the secret.
    pub async fn secret_pauses(&self, contract: &str) -> Result<Vec<(String, bool)>> {
        Ok(self.list_secrets(contract).await?.into_iter().map(|secret| (secret.secret_id, secret.paused)).collect())
    }

    /// Returns the data sets that the parties have granted to a contract, with the versions that jobs can read. They
    /// are sorted by secret ID.
    ///
    /// # Errors
    /// 403 `NotParty`, or 404 `ContractNotFound` if the contract has not been accepted.
    pub async fn granted_inputs(&self, contract: &str) -> Result<Vec<GrantedInput>> {
        let inputs = self.described_inputs(contract).await?;
        Ok(inputs.into_iter().map(|described| described.input).collect())
    }

    /// Like [`Self::granted_inputs`], with the columns that the owners share.
    ///
    /// # Errors
    /// See [`Self::granted_inputs`].
    pub async fn described_inputs(&self, contract: &str) -> Result<Vec<DescribedInput>> {
        let path = path::contract(contract)? + "/inputs";
        self.connection().get(&path).await?.list("the list of granted data")
    }

    /// Returns the record of what the caller has left out of its own data set, even if the grant has been deleted.
    ///
    /// # Errors
    /// 404 if the service is below format level 9.
    pub async fn exclusions(&self, contract: &str, name: &str) -> Result<Option<String>> {
        let answer = self.connection().get(&(secret_path(contract, name)? + "/exclusions")).await?;
        Ok(answer.json::<protocol::imported_tables::StoredExclusions>("the data set's exclusions")?.value)
    }

    async fn list_secrets(&self, contract: &str) -> Result<Vec<SecretIdResponse>> {
        self.connection().get(&(path::contract(contract)? + "/secrets")).await?.list("the list of secrets")
    }

    async fn secret_ids(&self, contract: &str, is_wanted: fn(&SecretIdResponse) -> bool) -> Result<Vec<String>> {
        let mut secrets = self.list_secrets(contract).await?;
        secrets.retain(is_wanted);
        let mut ids: Vec<String> = secrets.into_iter().map(|secret| secret.secret_id).collect();
        ids.sort();
        Ok(ids)
    }
}

fn secret_path(contract: &str, name: &str) -> Result<String> {
    let name = path::stored_segment("secret", name)?;
    Ok(format!("{}/secrets/{name}", path::stored_contract(contract)?))
}
