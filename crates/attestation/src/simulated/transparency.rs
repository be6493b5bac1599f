//! A simulated software publisher that signs software versions, and a simulated transparency ledger that registers
//! them.

use base64::prelude::*;
use coset::{CoseSign1Builder, Header, HeaderBuilder, TaggedCborSerializable as _, cbor::value::Value, iana};
use crypto::{Curve, SigningKey, cose, random_bytes, sha256, sha256_parts};
use time::{Duration, OffsetDateTime};

use super::authority::{Authority, Result, simulation_error};
use crate::statement::LedgerKey;

/// Common name in the publisher's certificate.
const PUBLISHER: &str = "simulated-publisher";

/// A software publisher with a certificate for signing software versions.
pub struct Publisher {
    root: Authority,
    signer: Authority,
    time: i64,
}

/// The description of a software version that a publisher signs.
#[derive(Debug, Clone, Copy)]
pub struct Release<'a> {
    /// The product line.
    pub feed: &'a str,
    /// The security version.
    pub svn: u64,
    /// SHA-256, SHA-384 or SHA-512 of the software.
    pub digest: &'a [u8],
}

/// A simulated transparency ledger with its own signing key.
pub struct Ledger {
    name: String,
    key: SigningKey,
    time: i64,
}

impl Publisher {
    /// Creates a publisher whose certificates are valid at `now`, in Unix seconds.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key or certificate generation fails.
    pub fn new(now: i64) -> Result<Self> {
        let from = OffsetDateTime::from_unix_timestamp(now).map_err(simulation_error)? - Duration::HOUR;
        let root = Authority::root(Curve::P256, "simulated-publisher-root", from)?;
        let signer = root.issue(PUBLISHER, false, &[])?;
        Ok(Self { root, signer, time: now })
    }

    /// Returns the publisher's `did:x509` identifier.
    pub fn issuer(&self) -> String {
        let fingerprint = BASE64_URL_SAFE_NO_PAD.encode(sha256(self.root.certificate.der()));
        format!("did:x509:0:sha256:{fingerprint}::subject:CN:{PUBLISHER}")
    }

    /// Signs a software version.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if the digest length does not match SHA-256, SHA-384 or SHA-512.
    pub fn sign(&self, release: Release<'_>) -> Result<Vec<u8>> {
        self.sign_as(&self.issuer(), release)
    }

    /// Signs a software version, placing the certificate thumbprint in the protected header and the certificate chain
    /// in the unprotected header.
    ///
    /// # Errors
    /// See [`Self::sign`].
    pub fn sign_by_thumbprint(&self, release: Release<'_>) -> Result<Vec<u8>> {
        let digest = sha256(self.signer.certificate.der());
        let thumbprint = Value::Array(vec![Value::from(-16), Value::Bytes(digest.to_vec())]);
        let protected = HeaderBuilder::new().value(34, thumbprint);
        let unprotected = HeaderBuilder::new().value(33, self.chain()).build();
        self.sign_with(&self.claims(&self.issuer(), release), protected, unprotected, release.digest)
    }

    /// Signs a software version while claiming to be the publisher `issuer`.
    pub(crate) fn sign_as(&self, issuer: &str, release: Release<'_>) -> Result<Vec<u8>> {
        let protected = HeaderBuilder::new().value(33, self.chain());
        self.sign_with(&self.claims(issuer, release), protected, Header::default(), release.digest)
    }

    /// Returns the CWT claims that a signed statement makes about a software version.
    pub(crate) fn claims(&self, issuer: &str, release: Release<'_>) -> Vec<(Value, Value)> {
        vec![
            (Value::from(1), Value::from(issuer)),
            (Value::from(2), Value::from(release.feed)),
            (Value::from(6), Value::from(self.time)),
            (Value::from("svn"), Value::from(release.svn)),
        ]
    }

    /// Returns the certificate chain, starting with the signer's certificate.
    pub(crate) fn chain(&self) -> Value {
        let chain = [&self.signer, &self.root].map(|authority| Value::Bytes(authority.certificate.der().to_vec()));
        Value::Array(chain.to_vec())
    }

    /// Signs a digest with these claims and headers.
    pub(crate) fn sign_with(
        &self,
        claims: &[(Value, Value)],
        protected: HeaderBuilder,
        unprotected: Header,
        digest: &[u8],
    ) -> Result<Vec<u8>> {
        let length = digest.len();
        let hash =
            cose::digest_algorithm(length).ok_or_else(|| simulation_error(format!("a digest of {length} bytes")))?;
        let header = protected
            .algorithm(iana::Algorithm::ES256)
            .value(15, Value::Map(claims.to_vec()))
            .value(258, Value::from(hash))
            .value(259, Value::from("application/octet-stream"));
        let message = CoseSign1Builder::new()
            .protected(header.build())
            .unprotected(unprotected)
            .payload(digest.to_vec())
            .try_create_signature(b"", |signed| self.signer.key.sign(signed))
            .map_err(simulation_error)?;
        message.build().to_tagged_vec().map_err(simulation_error)
    }
}

impl Ledger {
    /// Creates a ledger whose clock is set to `now`, in Unix seconds.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if key generation fails.
    pub fn new(name: &str, now: i64) -> Result<Self> {
        Ok(Self { name: name.to_owned(), key: SigningKey::generate(Curve::P384).map_err(simulation_error)?, time: now })
    }

    /// Returns the issuer name that the ledger puts in its receipts.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the public key.
    pub fn key(&self) -> LedgerKey {
        LedgerKey::of(self.key.public().clone())
    }

    /// Returns the ledger's public keys as a COSE key set, the format in which ledgers publish them.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if the keys cannot be encoded.
    pub fn key_set(&self) -> Result<Vec<u8>> {
        cose::key_set(&[self.key.public().clone()]).map_err(simulation_error)
    }

    /// Registers a signed statement and returns it with the new receipt added to any existing receipts.
    ///
    /// # Errors
    /// Returns [`super::SimulationError`] if `statement` is not a COSE_Sign1 message.
    pub fn register(&self, statement: &[u8]) -> Result<Vec<u8>> {
        let statement = cose::Sign1::from_bytes(statement).map_err(simulation_error)?;
        let claims = sha256(&statement.registered().map_err(simulation_error)?);
        let [write_set, sibling, other] = [(); 3].map(|()| random_bytes::<32>());
        let write_set = write_set.map_err(simulation_error)?;
        let path = [(true, sibling.map_err(simulation_error)?), (false, other.map_err(simulation_error)?)];
        let evidence = format!("ce:2.12:{}", hex::encode(write_set));
        let leaf = sha256_parts(&[&write_set, &sha256(evidence.as_bytes()), &claims]);
        let [(_, left), (_, right)] = &path;
        let root = sha256_parts(&[&sha256_parts(&[left, &leaf]), right]);
        let signed = cose::sign_ledger_root(&self.key, &root, "2.13", self.time, &self.name, "scitt.ccf.signature.v1")
            .map_err(simulation_error)?;
        let receipt = cose::attach_proof(&signed, &write_set, &evidence, &claims, &path).map_err(simulation_error)?;
        let receipts = statement.receipts().into_iter().map(<[u8]>::to_vec).chain([receipt]);
        statement.with_receipts(&receipts.collect::<Vec<_>>()).map_err(simulation_error)
    }
}
