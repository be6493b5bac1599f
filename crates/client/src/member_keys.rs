//! The caller's keys: certificate renewal and the spare key.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use connection::{
    identity::{IdentityKey, request_header, run_blocking},
    witnesses::key_id,
};
use crypto::{
    PublicKey, SigningKey, Zeroizing,
    issue::{Validity, member_certificate},
};
use http::Method;
use protocol::api::MemberKeys;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use signer::{ExternalKey, KeyReference};

use crate::{
    API_VERSION, Body, ClientError, Identity, Profiles, Result, Service, key_files::read_key_file, passphrase_for,
};

const CERTIFICATE: &str = "certificate";

const SPARE_KEY: &str = "spare_key";

/// Waiting period, in days, before a removal that all other members voted for takes effect under the bundled
/// constitution.
pub const REMOVAL_DAYS: u32 = 30;

/// The statement that a new key signs as proof of possession.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KeyChangeStatement<'a> {
    member_id: &'a str,
    /// ID of the service key.
    service: String,
    /// Sequence number of this change among the member's key changes.
    change: u64,
    #[serde(flatten)]
    new: Value,
}

/// A member's second key, which can replace a lost or stolen signing key, or end the member's countersigning.
#[derive(Debug, Clone)]
pub struct SpareKey(IdentityKey);

impl SpareKey {
    /// Creates a spare key from an in-memory key.
    pub fn new(key: SigningKey) -> Self {
        Self(IdentityKey::Local(Arc::new(key)))
    }

    /// Creates a spare key that stays in a hardware token or vault.
    pub fn external(key: Arc<dyn ExternalKey>) -> Self {
        Self(IdentityKey::External(key))
    }

    /// Reads a spare key from a file, or opens it through a [`KeyReference`]. The passphrase comes from
    /// [`passphrase_for`].
    ///
    /// # Errors
    /// [`ClientError::File`], [`ClientError::Content`] or [`ClientError::Signer`].
    pub fn read(file: &Path) -> Result<Self> {
        const WHAT: &str = "a spare key";
        if let Some(reference) = KeyReference::parse(file) {
            let opened = signer::open(&reference?, &|| passphrase_for(file))?;
            return Ok(Self::external(opened.key));
        }
        let key = read_key_file(file, WHAT)?.signing_key(&|| passphrase_for(file));
        key.map(Self::new).map_err(|why| ClientError::key_file(file, WHAT, why))
    }

    /// Returns the public key.
    pub fn public(&self) -> &PublicKey {
        self.0.public()
    }

    pub(crate) async fn sign(&self, text: String) -> Result<Vec<u8>> {
        let key = self.0.clone();
        let sign = move || match key {
            IdentityKey::Local(key) => Ok(key.sign(text.as_bytes())?),
            IdentityKey::External(key) => Ok(key.sign(text.as_bytes())?),
        };
        run_blocking(sign).await
    }

    /// Returns a temporary TLS identity for this key. Under members-only governance, it lets the key's holder read the
    /// records that a key change needs.
    pub(crate) async fn tls_identity(&self) -> Result<Identity> {
        let key = self.0.clone();
        let certify = move || {
            let failure = std::cell::Cell::new(None);
            let sign = |data: &[u8]| match &key {
                IdentityKey::Local(key) => key.sign(data).ok(),
                IdentityKey::External(key) => key.sign(data).map_err(|why| failure.set(Some(why))).ok(),
            };
            let validity = Validity { from: crate::now() - 3600, days: 1 };
            let certificate = member_certificate(key.public(), "spare key", None, validity, sign);
            match failure.take() {
                Some(why) => Err(why.into()),
                None => Identity::with_key(certificate?, key.clone()),
            }
        };
        run_blocking(certify).await
    }
}

/// A previous key of the caller, which is still needed to decrypt messages that were encrypted to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EarlierKey {
    /// Path of the certificate file.
    pub certificate_file: PathBuf,
    /// Path of the key file, or a key reference.
    pub key_file: PathBuf,
}

impl EarlierKey {
    /// Name of the profile file that lists the previous keys (see [`Profiles::remember`]).
    pub const FILE: &str = "earlier_keys.json";

    /// Adds a profile's current key, if any, to its list of previous keys. Call this before replacing the key.
    ///
    /// # Errors
    /// See [`Profiles::remember`].
    pub fn remember(profiles: &Profiles, name: &str) -> Result<()> {
        let profile = profiles.load(name)?;
        let (Some(certificate_file), Some(key_file)) = (profile.member_certificate_file, profile.member_key_file)
        else {
            return Ok(());
        };
        let mut keys: Vec<Self> = profiles.recall(name, Self::FILE)?.unwrap_or_default();
        keys.retain(|key| key.key_file != key_file);
        keys.insert(0, Self { certificate_file, key_file });
        profiles.remember(name, Self::FILE, &keys)
    }
}

impl Service {
    /// Decrypts a message that was encrypted to the caller's current key or to one of its previous keys.
    pub(crate) async fn decrypt_as_caller(&self, info: &[u8], sealed: Vec<u8>) -> Result<Zeroizing<Vec<u8>>> {
        let failure = match self.connection().identity()?.decrypt(info, sealed.clone()).await {
            Err(why @ ClientError::Crypto(_)) => why,
            opened => return opened,
        };
        for EarlierKey { certificate_file, key_file } in
            self.recall::<Vec<EarlierKey>>(EarlierKey::FILE)?.unwrap_or_default()
        {
            let Ok(earlier) = crate::read_identity(&certificate_file, &key_file) else {
                continue;
            };
            if let Ok(opened) = earlier.decrypt(info, sealed.clone()).await {
                return Ok(opened);
            }
        }
        Err(failure)
    }

    /// Returns the key state of every member, or `None` if the service is too old to support key renewal.
    pub async fn members_keys(&self) -> Result<Option<Vec<MemberKeys>>> {
        let path = format!("/gov/members/keys?{API_VERSION}");
        let answer = self.connection().send(Method::GET, &path, Body::Empty).await?;
        match answer.status {
            404 | 405 => Ok(None),
            _ => answer.success()?.list("the members' keys").map(Some),
        }
    }

    /// Replaces a member's certificate with the certificate in `new`, along with the encryption key for its recovery
    /// share. The previous keys become invalid. The request is signed with `spare` if given, and otherwise with the
    /// caller's identity.
    ///
    /// # Errors
    /// See [`ClientError`]. After [`ClientError::OutcomeUnknown`], keep the new key until [`Self::members_keys`] shows
    /// whether the change took effect.
    pub async fn renew_certificate(
        &self,
        member_id: &str,
        new: &Identity,
        encryption_key: Option<&str>,
        spare: Option<&SpareKey>,
    ) -> Result<MemberKeys> {
        let fields = match encryption_key {
            Some(key) => json!({ "certificate": new.certificate().to_pem(), "encryptionKey": key }),
            None => json!({ "certificate": new.certificate().to_pem() }),
        };
        self.change_keys(member_id, CERTIFICATE, fields, new.key(), spare).await
    }

    /// Registers a member's spare key. The request is signed with the previous spare key (`earlier`) if given, and
    /// otherwise with the caller's identity.
    ///
    /// # Errors
    /// See [`ClientError`]. Returns [`ClientError::Refused`] with the code `SpareKeyRequired` if the member already has
    /// a spare key and a different key signed the request.
    pub async fn name_spare_key(
        &self,
        member_id: &str,
        new: &SpareKey,
        earlier: Option<&SpareKey>,
    ) -> Result<MemberKeys> {
        let fields = json!({ "spareKey": new.public().to_pem() });
        self.change_keys(member_id, SPARE_KEY, fields, &new.0, earlier).await
    }

    /// Registers a replacement for a lost spare key, signed with the caller's identity. The replacement becomes usable
    /// after 30 days, unless the lost key signs a request first.
    pub async fn replace_lost_spare_key(&self, member_id: &str, new: &SpareKey) -> Result<MemberKeys> {
        let fields = json!({ "spareKey": new.public().to_pem(), "isLost": true });
        self.change_keys(member_id, SPARE_KEY, fields, &new.0, None).await
    }

    /// Submits a key change. The new key signs a statement as proof of possession, and the current signing key or spare
    /// key then signs that message.
    async fn change_keys(
        &self,
        member_id: &str,
        kind: &'static str,
        fields: Value,
        new: &IdentityKey,
        spare: Option<&SpareKey>,
    ) -> Result<MemberKeys> {
        let path = format!("/gov/members/keys/{member_id}?{API_VERSION}");
        let now: MemberKeys = self.connection().get(&path).await?.json("the member's keys")?;
        let service = key_id(self.connection().service())?;
        let statement = KeyChangeStatement { member_id, service, change: now.change + 1, new: fields };
        let statement = json!(statement).to_string().into_bytes();
        ClientError::check_public(&statement)?;
        let proven = new.sign_request(request_header(member_id, kind), &statement).await?;
        let signer = match spare {
            Some(spare) => &spare.0,
            None => self.connection().identity()?.key(),
        };
        let message = signer.sign_request(request_header(member_id, kind), &proven).await?;
        let verb = if kind == CERTIFICATE { "renew" } else { "spare" };
        let path = format!("/gov/members/keys/{member_id}:{verb}?{API_VERSION}");
        // Send the key change only once: the service rejects a repeated change, and the key that signed it may no
        // longer be valid.
        let answer = self.connection().post_once(&path, Body::Cose(message)).await?;
        answer.json("the member's keys")
    }
}
