//! Clean room authentication: the clean room's key, its attestation evidence, and the request bodies that carry them.

mod renewal;
mod unopened_grants;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ::evidence::{Canned, EvidenceError, Http, Source};
use base64::prelude::*;
use crypto::{RsaKey, Zeroizing, wrap};
use owner_services::Network;
use protocol::JsonFields;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{Result, Secret, SidecarError};
use renewal::CachedEvidence;
use unopened_grants::UnopenedGrants;

/// The fields of a JSON request body.
pub(crate) type BodyFields = Map<String, Value>;

/// A clean room's key, and the attestation evidence or token that authenticates it.
pub struct Credentials {
    key: CleanRoomKey,
    authentication: Authentication,
    /// Whether a TEE attests the key, so that the clean room must protect it from the host.
    pub(crate) is_attested: bool,
    /// Whether the evidence comes from a file, and so cannot bind anything new.
    is_recorded: bool,
    /// Paths of the statements that the software's publisher has signed.
    software_statements: Vec<PathBuf>,
    /// The rules for connecting to the addresses in grants, which depend on whether hardware supplies the evidence.
    pub(crate) network: Network,
    pub(crate) unopened_grants: UnopenedGrants,
}

/// The way in which a clean room authenticates its requests.
enum Authentication {
    /// With the machine's attestation evidence.
    Evidence(CachedEvidence),
    /// With a token from a local identity provider.
    Token(LocalIdp),
}

impl Credentials {
    /// Loads pre-recorded evidence and its private key from a file. Anyone who has the file can use it, so it proves
    /// nothing about the machine.
    ///
    /// # Errors
    /// Returns [`crate::SidecarError::Evidence`] if the file is missing or malformed, or [`crate::SidecarError::Key`]
    /// if its key is not an RSA key.
    pub fn canned(file: &Path) -> Result<Self> {
        let canned = Canned::read(file)?;
        let key = CleanRoomKey::new(canned.public_key_pem().to_owned(), canned.private_key_pem().clone())?;
        Ok(Self { is_recorded: true, ..Self::from_key_and_source(key, canned).without_hardware() })
    }

    /// Generates a new key, for which the operator of a trusted host vouches with the private key in `key_file`. No
    /// hardware protects such a clean room.
    ///
    /// # Errors
    /// Returns [`crate::SidecarError::Evidence`] if the file is missing or is not an operator's key.
    pub fn trusted_host(key_file: &Path) -> Result<Self> {
        Ok(Self::fresh(::evidence::OperatorKey::read(key_file)?)?.without_hardware())
    }

    /// Marks a clean room without a TEE, whose grants can name loopback addresses. In a TEE, those would expose the
    /// clean room's own ports to a data owner.
    fn without_hardware(self) -> Self {
        Self { is_attested: false, network: Network::for_clean_room(true), ..self }
    }

    /// Sets the port of the `skr` container, which performs secure key release for grants that name Azure Key Vault.
    #[must_use]
    pub fn with_skr_port(self, port: u16) -> Self {
        Self { network: self.network.with_skr_port(port), ..self }
    }

    /// Generates a new key, for which `source` will supply attestation evidence. `source` is not used until the first
    /// request.
    ///
    /// # Errors
    /// Returns [`crate::SidecarError::Key`] if key generation fails.
    pub fn fresh(source: impl Source + 'static) -> Result<Self> {
        Ok(Self::from_key_and_source(CleanRoomKey::generate()?, source))
    }

    /// Puts the anchor's declaration before the public key, so that all evidence binds it.
    pub(crate) fn declare(&mut self, anchor: &connection::recovery::Anchor) {
        if !self.is_recorded && matches!(self.authentication, Authentication::Evidence(_)) {
            self.key.public_pem.insert_str(0, &anchor.declaration());
        }
    }

    fn from_key_and_source(key: CleanRoomKey, source: impl Source + 'static) -> Self {
        Self::new(key, Authentication::Evidence(CachedEvidence::new(source)))
    }

    fn new(key: CleanRoomKey, authentication: Authentication) -> Self {
        Self {
            key,
            is_attested: matches!(authentication, Authentication::Evidence(_)),
            authentication,
            is_recorded: false,
            software_statements: Vec::new(),
            network: Network::for_clean_room(false),
            unopened_grants: UnopenedGrants::default(),
        }
    }

    /// Sends signed statements from the software's publisher along with the evidence.
    ///
    /// There can be at most four files, each a COSE_Sign1 message with ledger receipts. The files are read for every
    /// request, so a file can be replaced when it gains a new receipt.
    #[must_use]
    pub fn with_software_statements(self, files: Vec<PathBuf>) -> Self {
        Self { software_statements: files, ..self }
    }

    /// Reads the software statements and returns them as a request body field, if there are any.
    fn software_statements_field(&self) -> Result<Option<(String, Value)>> {
        let read = |file: &PathBuf| {
            let failed = |source| EvidenceError::File { path: file.clone(), source };
            Ok(BASE64_STANDARD.encode(std::fs::read(file).map_err(failed)?))
        };
        let statements: Vec<String> = self.software_statements.iter().map(read).collect::<Result<_>>()?;
        Ok((!statements.is_empty()).then(|| ("softwareStatements".to_owned(), statements.into())))
    }

    /// Generates a new key and authenticates with tokens instead of attestation evidence. This is sufficient for
    /// recording events, if the policy accepts tokens.
    ///
    /// # Errors
    /// Returns [`crate::SidecarError::Key`] if key generation fails.
    pub fn with_tokens(issuer: LocalIdp) -> Result<Self> {
        Ok(Self::new(CleanRoomKey::generate()?, Authentication::Token(issuer)))
    }

    /// Returns the bearer token, if requests are authenticated with tokens.
    pub(crate) async fn token(&self) -> Result<Option<Secret>> {
        match &self.authentication {
            Authentication::Evidence(_) => Ok(None),
            Authentication::Token(issuer) => issuer.token().await.map(Some),
        }
    }

    /// Returns the request body fields that carry the evidence: `platform`, `attestation` and any software statements.
    pub(crate) async fn proof(&self) -> Result<BodyFields> {
        let Authentication::Evidence(evidence) = &self.authentication else {
            return Ok(BodyFields::new());
        };
        let mut members = evidence.current(self.key.public_pem()).await?;
        members.extend(self.software_statements_field()?);
        Ok(members)
    }

    /// Returns renewed evidence after the service has rejected the current evidence, or `None` if no newer evidence is
    /// available.
    pub(crate) async fn replacement_proof(&self) -> Option<BodyFields> {
        let Authentication::Evidence(evidence) = &self.authentication else {
            return None;
        };
        evidence.after_rejection(self.key.public_pem()).await
    }

    /// Returns evidence that binds a nonce from the service (D28).
    pub(crate) async fn fresh_proof(&self, nonce: &[u8; 32]) -> Result<BodyFields> {
        let Authentication::Evidence(evidence) = &self.authentication else {
            return Ok(BodyFields::new());
        };
        evidence.fresh(self.key.public_pem(), nonce).await
    }

    /// Returns a request body with the evidence and the public key to which the response will be encrypted.
    pub(crate) async fn body_with_key(&self) -> Result<BodyFields> {
        let mut body = self.proof().await?;
        body.insert("encrypt".into(), json!({ "publicKey": BASE64_STANDARD.encode(self.key.public_pem()) }));
        Ok(body)
    }

    /// Returns a request body with the evidence, the public key and the signed `data`. `now` is in milliseconds since
    /// the Unix epoch.
    pub(crate) async fn signed_body(&self, data: &Value, now: u128) -> Result<BodyFields> {
        let mut body = self.body_with_key().await?;
        let data = data.to_string();
        let signature = self.key.sign(data.as_bytes())?;
        body.insert("data".into(), BASE64_STANDARD.encode(data).into());
        body.insert("timestamp".into(), now.to_string().into());
        let public = BASE64_STANDARD.encode(self.key.public_pem());
        body.insert("sign".into(), json!({ "signature": BASE64_STANDARD.encode(signature), "publicKey": public }));
        Ok(body)
    }

    /// Decrypts a response of the form `{value}`, where `value` is the base64-encoded wrapped secret.
    pub(crate) fn unwrap(&self, answer: &Value) -> Result<Secret> {
        self.key.unwrap(answer)
    }
}

/// A clean room's RSA key, used to sign requests and decrypt responses.
#[derive(derive_more::Debug)]
#[debug("Key(…)")]
pub(crate) struct CleanRoomKey {
    /// The PEM public key, byte for byte as the evidence binds it.
    public_pem: String,
    private_pem: Zeroizing<String>,
    signing: RsaKey,
}

impl CleanRoomKey {
    pub(crate) fn new(public_pem: String, private_pem: Zeroizing<String>) -> Result<Self> {
        let signing = RsaKey::from_pem(&private_pem)?;
        Ok(Self { public_pem, private_pem, signing })
    }

    pub(crate) fn generate() -> Result<Self> {
        let signing = RsaKey::generate()?;
        Ok(Self { public_pem: signing.public_pem()?, private_pem: signing.to_pem()?, signing })
    }

    pub(crate) fn public_pem(&self) -> &str {
        &self.public_pem
    }

    pub(crate) fn sign(&self, data: &[u8]) -> Result<Vec<u8>> {
        Ok(self.signing.sign_pss(data)?)
    }

    pub(crate) fn unwrap(&self, answer: &Value) -> Result<Secret> {
        let wrapped = answer.text("value").ok_or_else(|| SidecarError::invalid_response("the value is missing"))?;
        let wrapped = BASE64_STANDARD.decode(wrapped).map_err(SidecarError::invalid_response)?;
        wrap::unwrap_with(&self.private_pem, &wrapped).map(Secret::from).map_err(SidecarError::invalid_response)
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);

/// A client for a local identity provider, which responds to an empty POST request with `{accessToken}`.
#[derive(Debug)]
pub struct LocalIdp {
    http: Http,
    url: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccessTokenResponse<'a> {
    access_token: &'a str,
}

impl LocalIdp {
    /// Creates a client for the identity provider at `url`.
    ///
    /// # Errors
    /// Returns [`SidecarError::Evidence`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        Ok(Self { http: Http::beside(TIMEOUT)?, url: url.to_owned() })
    }

    /// Requests a token. Tokens are not cached, because only the provider knows their lifetime.
    ///
    /// # Errors
    /// Returns [`SidecarError::Token`] if the provider does not return a token.
    pub async fn token(&self) -> Result<Secret> {
        let failed = |why: String| SidecarError::Token { url: self.url.clone(), why };
        let answer =
            self.http.post(&self.url, None).await.map(Zeroizing::new).map_err(|why| failed(why.to_string()))?;
        // Discard the parser's error, which could quote the token.
        let answer: AccessTokenResponse<'_> = serde_json::from_slice(&answer)
            .map_err(|_| failed("the response is not a JSON object with an accessToken field".into()))?;
        let is_token = |c: u8| c.is_ascii_alphanumeric() || b"-._~+/=".contains(&c);
        if !answer.access_token.bytes().all(is_token) {
            return Err(failed("accessToken is not a bearer token".into()));
        }
        Ok(Zeroizing::new(answer.access_token.as_bytes().to_vec()).into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(body: &BodyFields) -> Vec<&str> {
        body.keys().map(String::as_str).collect()
    }

    #[tokio::test]
    async fn request_bodies_have_documented_fields() {
        for (folder, platform) in [("caci", "snp-caci"), ("simulated/cvm", "snp-cvm")] {
            let credentials =
                Credentials::canned(&outside_samples::evidence(&format!("{folder}/encryption/attestation.json")))
                    .unwrap();
            let proof = credentials.proof().await.unwrap();
            assert_eq!((names(&proof), &proof["platform"]), (vec!["platform", "attestation"], &json!(platform)));
            assert_eq!(names(&credentials.body_with_key().await.unwrap()), ["platform", "attestation", "encrypt"]);
            let said = credentials.signed_body(&json!({"a": [1, "é"]}), 5).await.unwrap();
            assert_eq!(names(&said)[3..], ["data", "timestamp", "sign"]);
            assert_eq!(said["timestamp"], "5");
            assert_eq!(BASE64_STANDARD.decode(said["data"].as_str().unwrap()).unwrap(), r#"{"a":[1,"é"]}"#.as_bytes());
            assert_eq!(said["sign"]["publicKey"], said["encrypt"]["publicKey"]);
        }
    }

    #[test]
    fn keys_that_do_not_support_wrapping_are_rejected() {
        let error =
            Credentials::canned(&outside_samples::evidence("caci/signing/attestation.json")).err().unwrap().to_string();
        assert!(error.starts_with("clean room key error"), "{error}");
    }

    #[test]
    fn wrapped_value_decrypts_only_with_matching_key() {
        let key = CleanRoomKey::generate().unwrap();
        let other = CleanRoomKey::generate().unwrap();
        let wrapped = wrap::wrap_for(key.public_pem(), &[7; 32], b"secret").unwrap();
        let answer = json!({ "value": BASE64_STANDARD.encode(wrapped) });
        assert_eq!(key.unwrap(&answer).unwrap().as_text().unwrap(), "secret");
        for (key, answer) in [(&other, &answer), (&key, &json!({})), (&key, &json!({"value": "?"}))] {
            assert!(matches!(key.unwrap(answer), Err(SidecarError::Answer(_))), "{answer}");
        }
        assert_eq!(format!("{key:?} {:?}", key.unwrap(&answer).unwrap()), "Key(…) Secret(…)");
    }
}
