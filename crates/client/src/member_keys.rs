//! The caller's keys: certificate renewal and the spare key.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::{PublicKey, SigningKey, Zeroizing};
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use signer::{ExternalKey, KeyReference};

use crate::{
    API_VERSION, Body, ClientError, Identity, Profiles, Result, Service,
    identity::{Key, read_key_file},
    passphrase_for,
    witnesses::key_id,
};

const CERTIFICATE: &str = "certificate";

const SPARE_KEY: &str = "spare_key";

/// Days that the decision of all others to remove a member waits, under the shipped constitution.
pub const REMOVAL_DAYS: u32 = 30;

/// The last change of a member's keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberKeys {
    /// Member id.
    pub member_id: String,
    /// Number of changes so far.
    pub change: u64,
    /// SHA-256 of the certificate since the last change, hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// The successor of the spare key, which is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_spare_key: Option<NextSpareKey>,
    /// The key that signed the last change: `certificate` or `spare`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_by: Option<String>,
    /// The spare key, PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spare_key: Option<String>,
    /// The transaction of the last change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction_id: Option<String>,
}

/// A spare key that takes the place of a lost one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct NextSpareKey {
    /// Time from which on it can sign instead of the present one, in seconds since 1970. Any use of the present one before ends that.
    pub from: i64,
    /// The key, PEM.
    pub spare_key: String,
}

/// Statement that a new key signs.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Statement<'a> {
    member_id: &'a str,
    /// Id of the service's key.
    service: String,
    /// Number of the change.
    change: u64,
    #[serde(flatten)]
    new: Value,
}

/// A second key of a member, which replaces a lost or stolen one and signs nothing else.
#[derive(Debug)]
pub struct SpareKey(Key);

impl SpareKey {
    /// Uses a key in memory.
    #[must_use]
    pub fn new(key: SigningKey) -> Self {
        Self(Key::Local(Arc::new(key)))
    }

    /// Uses a key that stays in a token or vault.
    #[must_use]
    pub fn external(key: Arc<dyn ExternalKey>) -> Self {
        Self(Key::External(key))
    }

    /// Reads a key from a file, or opens the one that a [`KeyReference`] names. The passphrase comes from [`passphrase_for`].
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
    #[must_use]
    pub fn public(&self) -> &PublicKey {
        self.0.public()
    }
}

/// A key that the caller has replaced. What was encrypted to it before is still opened with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct EarlierKey {
    /// File of the certificate.
    pub certificate_file: PathBuf,
    /// File or reference of the key.
    pub key_file: PathBuf,
}

impl EarlierKey {
    /// Name of the list in the files of a profile ([`Profiles::remember`]).
    pub const FILE: &str = "earlier_keys.json";

    /// Has a profile remember its present key, if it has one. Call this before another one takes its place.
    ///
    /// # Errors
    /// As [`Profiles::remember`].
    pub fn remember(profiles: &Profiles, name: &str) -> Result<()> {
        let profile = profiles.load(name)?;
        let (Some(certificate_file), Some(key_file)) = (profile.member_certificate_file, profile.member_key_file)
        else {
            return Ok(());
        };
        let mut keys: Vec<Self> = profiles.recall(name, Self::FILE)?.unwrap_or_default();
        keys.retain(|key| key.key_file != key_file);
        keys.insert(
            0,
            Self {
                certificate_file,
                key_file,
            },
        );
        profiles.remember(name, Self::FILE, &keys)
    }
}

impl Service {
    /// Decrypts a message to the caller, or to a key that the caller has replaced since.
    pub(crate) async fn decrypt_as_caller(&self, info: &[u8], sealed: Vec<u8>) -> Result<Zeroizing<Vec<u8>>> {
        let failure = match self.connection().identity()?.decrypt(info, sealed.clone()).await {
            Err(why @ ClientError::Crypto(_)) => why,
            opened => return opened,
        };
        for EarlierKey {
            certificate_file,
            key_file,
        } in self.recall::<Vec<EarlierKey>>(EarlierKey::FILE)?.unwrap_or_default()
        {
            let Ok(earlier) = Identity::read(&certificate_file, &key_file) else {
                continue;
            };
            if let Ok(opened) = earlier.decrypt(info, sealed.clone()).await {
                return Ok(opened);
            }
        }
        Err(failure)
    }

    /// Returns the last change of the keys of each member; `None` if the service is of a version in which members cannot renew
    /// them.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn members_keys(&self) -> Result<Option<Vec<MemberKeys>>> {
        let path = format!("/gov/members/keys?{API_VERSION}");
        let answer = self.connection().send(Method::GET, &path, Body::Empty).await?;
        match answer.status {
            404 | 405 => Ok(None),
            _ => answer.success()?.list("the members' keys").map(Some),
        }
    }

    /// Replaces the certificate of a member by that of `new`, and the key for its recovery share. The earlier ones are worth
    /// nothing from then on. The spare key signs, or else the caller's identity.
    ///
    /// # Errors
    /// [`ClientError::OutcomeUnknown`] if there was no answer: keep the new key until [`Self::members_keys`] tells. See [`ClientError`].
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

    /// Names the spare key of a member. The spare key so far signs, or else the caller's identity.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the code `SpareKeyRequired` if there is a spare key, and another one has signed. See
    /// [`ClientError`].
    pub async fn name_spare_key(
        &self,
        member_id: &str,
        new: &SpareKey,
        earlier: Option<&SpareKey>,
    ) -> Result<MemberKeys> {
        let fields = json!({ "spareKey": new.public().to_pem() });
        self.change_keys(member_id, SPARE_KEY, fields, &new.0, earlier).await
    }

    /// Names a spare key in the place of one that is lost, with a signature of the caller's identity. It can sign after 30 days, unless
    /// the lost one signs before.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn replace_lost_spare_key(&self, member_id: &str, new: &SpareKey) -> Result<MemberKeys> {
        let fields = json!({ "spareKey": new.public().to_pem(), "isLost": true });
        self.change_keys(member_id, SPARE_KEY, fields, &new.0, None).await
    }

    /// Has the new key sign the statement, which proves its possession, and then the present or spare key that message.
    async fn change_keys(
        &self,
        member_id: &str,
        kind: &'static str,
        fields: Value,
        new: &Key,
        spare: Option<&SpareKey>,
    ) -> Result<MemberKeys> {
        let path = format!("/gov/members/keys/{member_id}?{API_VERSION}");
        let now: MemberKeys = self.connection().get(&path).await?.json("the member's keys")?;
        let service = key_id(self.connection().service())?;
        let statement = Statement {
            member_id,
            service,
            change: now.change + 1,
            new: fields,
        };
        let statement = json!(statement).to_string().into_bytes();
        ClientError::check_public(&statement)?;
        let proven = new.sign_request(member_id, kind, statement).await?;
        let signer = match spare {
            Some(spare) => &spare.0,
            None => self.connection().identity()?.key(),
        };
        let message = signer.sign_request(member_id, kind, proven).await?;
        let verb = if kind == CERTIFICATE { "renew" } else { "spare" };
        let path = format!("/gov/members/keys/{member_id}:{verb}?{API_VERSION}");
        // The service refuses a repeated change, and the key that has signed it may be worth nothing by then.
        let answer = self.connection().post_once(&path, Body::Cose(message)).await?;
        answer.json("the member's keys")
    }
}
