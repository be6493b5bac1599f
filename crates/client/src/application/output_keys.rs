//! The key with which a member decrypts its private outputs (D66).
//!
//! The key is derived from the member's signing key, and is never stored. It is therefore protected by the same
//! passphrase or hardware token, and is available wherever the signing key is. The input to the KDF is the ECDH of the
//! signing key with its own public key, because a token can compute that value, and computing it from the public key
//! alone is as hard as the Diffie-Hellman problem. Every reviewer's key supports ECDH, which decrypts its result shares.

use connection::identity::{IdentityKey, run_blocking};
use crypto::{Zeroizing, age, hkdf_sha256, hpke};
use protocol::JsonFields;
use serde_json::Value;

use crate::{ClientError, EarlierKey, Identity, Result, Service};

/// Changing this label or the derivation would make existing private outputs unreadable.
const LABEL: &[u8] = b"cgs private output key 1";

impl Service {
    /// Returns the public key to which a contract's jobs must encrypt the caller's private outputs.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], or [`ClientError::Signer`] if the caller's key store does not support ECDH.
    pub async fn output_public_key(&self, contract: &str) -> Result<age::Recipient> {
        Ok(derive(self.connection().identity()?, contract).await?.recipient())
    }

    /// Returns the private key for `public_key`, if it derives from the caller's current or a previous signing key.
    ///
    /// # Errors
    /// See [`Self::output_public_key`]. Also returns an error if the profile's list of previous keys is unreadable.
    pub async fn output_private_key(&self, contract: &str, public_key: &str) -> Result<Option<age::Identity>> {
        let current = derive(self.connection().identity()?, contract).await?;
        if current.recipient().to_string() == public_key {
            return Ok(Some(current));
        }
        for earlier in self.recall::<Vec<EarlierKey>>(EarlierKey::FILE)?.unwrap_or_default() {
            let Ok(identity) = crate::read_identity(&earlier.certificate_file, &earlier.key_file) else {
                continue;
            };
            if let Ok(key) = derive(&identity, contract).await
                && key.recipient().to_string() == public_key
            {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

/// Refuses to approve a document, given as JSON text, if it is a job that would encrypt a file for the signer to any
/// key but the signer's current one. Whoever chose that key could read the file. A previous key may have been stolen.
pub(super) async fn check_output_keys(signer: &Identity, contract: &str, data: &str) -> Result<()> {
    // The rest of the job is not parsed, so that a newer version's field or language cannot disable this check.
    let data: Value = serde_json::from_str(data).unwrap_or_default();
    let language = data.pointer("/analysis/language").and_then(Value::as_str);
    let is_job = language.is_some_and(|language| language.starts_with("job_"));
    let outputs = data.pointer("/analysis/job/privateOutputs").and_then(Value::as_object);
    let outputs = outputs.filter(|_| is_job).into_iter().flatten();
    let own: Vec<_> = outputs.filter(|(_, output)| has_field(output, "recipient", signer.id())).collect();
    if own.is_empty() {
        return Ok(());
    }
    let key = derive(signer, contract).await?.recipient().to_string();
    let Some((name, _)) = own.iter().find(|(_, output)| !has_field(output, "key", &key)) else {
        return Ok(());
    };
    Err(ClientError::Refused {
        status: 409,
        code: "OutputKeyMismatch".into(),
        message: format!(
            "The job lists you as the recipient of {name:?}, but does not encrypt that file to your current key, so \
             somebody else could read it. Nothing was signed. Reject the job, and have it proposed again with your \
             key {key}."
        ),
    })
}

fn has_field(output: &Value, name: &str, expected: &str) -> bool {
    output.text(name) == Some(expected)
}

async fn derive(member: &Identity, contract: &str) -> Result<age::Identity> {
    let secret = match member.key().clone() {
        IdentityKey::Local(key) => hpke::agree(&key, key.public())?,
        IdentityKey::External(key) => run_blocking(move || Ok(key.agree(key.public())?)).await?,
    };
    let seed = Zeroizing::new(hkdf_sha256(&secret, &[], LABEL)?);
    Ok(age::Identity::derive(&seed, contract.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn d66_output_key_is_checked_in_every_job_language() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let validity = Validity { from: 1_700_000_000, days: 1 };
        let signer = Identity::new(self_signed(&key, "member", &[], validity).unwrap(), key).unwrap();
        for (contract, expected) in [("study", None), ("other", Some("OutputKeyMismatch"))] {
            let key = derive(&signer, contract).await.unwrap().recipient().to_string();
            let job = json!({"privateOutputs": {"model": {"recipient": signer.id(), "key": key}}});
            for language in protocol::jobs::LANGUAGES.into_iter().chain(["job_99"]) {
                let data = json!({"analysis": {"language": language, "job": job}}).to_string();
                let refusal = check_output_keys(&signer, "study", &data).await.err();
                assert_eq!(refusal.as_ref().and_then(ClientError::code), expected, "{language}");
            }
        }
    }
}
