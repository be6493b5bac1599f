//! Signed statements about software, and the receipts of the transparency ledgers that registered them.
//!
//! A *transparent statement* is a COSE_Sign1 message (RFC 9052) in which a publisher signs the digest of its software.
//! Ledger receipts are carried in the unprotected header.
//!
//! | Part | Location |
//! |---|---|
//! | issuer, a did:x509 | CWT claim `iss` (RFC 9597) |
//! | feed, which names the product line | CWT claim `sub` |
//! | security version, which only increases | CWT claim `svn`, as a number or a string of digits |
//! | certificates | `x5chain` in the protected header, or `x5chain` in the unprotected header with `x5t` in the protected header |
//! | software digest | The payload. It is either the raw digest, optionally with its hash function in header 258 (COSE Hash Envelope), or the legacy list of hash function, digest and location, with a content type ending in `+cose-hash-v` |
//! | receipts | Unprotected header 394, each a COSE_Sign1 message (COSE Receipts, CCF profile) |
//!
//! A receipt proves that a ledger registered the statement. It does not prove that the statement is the latest, so the
//! relying party must supply the minimum version and any withdrawn versions.
//!
//! [`verify`] works offline, using the keys that the caller trusts for each ledger ([`Ledgers`]). Issuer certificates
//! last for a year, and their validity is checked at the time stated in the receipt.

mod keys;

use std::collections::BTreeMap;

use coset::cbor::{self, value::Value};
use crypto::{
    Certificate, Digest, PublicKey,
    cose::{self, InclusionProof, Sign1},
    sha256,
};

use crate::{Check, Rejection, Result, Trail, did, path_validation};
pub use keys::{InvalidKeys, LedgerKey};

/// Maximum size of a statement including its receipts, in bytes. Real statements are up to 20 KiB.
pub const MAX_BYTES: usize = 64 * 1024;
/// Maximum number of software statements that a clean room can send with a request.
pub const MAX_STATEMENTS: usize = 4;
/// Maximum number of receipts examined per statement.
const MAX_RECEIPTS: usize = 16;
/// Maximum length of an issuer, feed or ledger name, in bytes.
const MAX_NAME_BYTES: usize = 2048;
/// Maximum security version. Some JSON parsers lose precision on larger integers.
pub const MAX_VERSION: u64 = (1 << 53) - 1;
/// Name of the CWT claim that holds the security version.
const SVN_CLAIM: &str = "svn";
/// Content type suffix that identifies the legacy hash envelope format.
const LEGACY_ENVELOPE_SUFFIX: &str = "+cose-hash-v";
/// DID prefix of issuers whose key is bound by a signing service's attestation evidence instead of by certificates.
const ATTESTED_SERVICE_PREFIX: &str = "did:attestedsvc:";
/// Describes what was expected, in the rejection of a statement whose certificate chain is invalid.
const VALID_CHAIN: &str = "a valid certificate chain that leads to its CA";
/// The checks run on each receipt, in order.
const RECEIPT_CHECKS: [Check; 4] =
    [Check::ReceiptFormat, Check::ReceiptKey, Check::ReceiptStatement, Check::ReceiptSignature];

/// The checks that [`verify`] runs, in order.
pub const CHECKS: [Check; 8] = [
    Check::StatementFormat,
    Check::StatementSignature,
    Check::ReceiptFormat,
    Check::ReceiptKey,
    Check::ReceiptStatement,
    Check::ReceiptSignature,
    Check::StatementChain,
    Check::StatementIssuer,
];

/// Trusted ledger keys, indexed by the issuer name that each ledger uses in its receipts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ledgers(BTreeMap<String, Vec<LedgerKey>>);

/// A parsed but unverified statement.
#[derive(Debug, Clone)]
pub struct Statement {
    message: Sign1,
    issuer: String,
    feed: Option<String>,
    /// SHA-256 of the statement in the form that ledgers register.
    registered: Digest,
}

/// The contents of a verified statement.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedStatement {
    /// The publisher's did:x509, resolved against the statement's certificates.
    pub issuer: String,
    /// The product line.
    pub feed: Option<String>,
    /// The security version.
    pub svn: Option<u64>,
    /// The software digest, or `None` if the statement's payload is not a digest.
    pub digest: Option<Vec<u8>>,
    /// The trusted ledgers that registered the statement while its certificates were valid, sorted by ledger name.
    pub registrations: Vec<Registration>,
}

/// A record that a ledger registered a statement.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Registration {
    /// Name of the ledger.
    pub ledger: String,
    /// Time at which the receipt was issued, in Unix seconds.
    pub time: i64,
    /// ID of the ledger transaction that contains the statement, such as `458.12440`.
    pub transaction: String,
}

/// A parsed but unverified ledger receipt for a statement.
#[derive(Debug, Clone)]
pub struct Receipt {
    message: Sign1,
    proofs: Vec<InclusionProof>,
}

/// Verifies a statement and its receipts. One valid receipt is enough: receipts from untrusted ledgers or in unknown
/// formats are skipped. The checks that pass are recorded in `trail`.
///
/// # Errors
/// Returns the first of [`CHECKS`] that fails. If several receipts fail, the error comes from the receipt that passed
/// the most checks.
pub fn verify(message: &[u8], ledgers: &Ledgers, trail: &mut Trail) -> Result<VerifiedStatement> {
    let statement = trail.record(Check::StatementFormat, Statement::from_bytes(message))?;
    trail.record(Check::StatementSignature, statement.check_signature())?;
    let registrations = statement.registrations(ledgers, trail)?;
    let (chain, registrations) =
        trail.record(Check::StatementChain, statement.chain_and_valid_registrations(registrations))?;
    trail.record(Check::StatementIssuer, statement.check_issuer(&chain))?;
    Ok(VerifiedStatement {
        svn: statement.svn(),
        digest: statement.digest(),
        issuer: statement.issuer,
        feed: statement.feed,
        registrations,
    })
}

impl Ledgers {
    /// Adds `keys` to the trusted keys of the ledger called `name`.
    pub fn trust(&mut self, name: &str, keys: impl IntoIterator<Item = LedgerKey>) {
        let trusted = self.0.entry(name.to_owned()).or_default();
        for key in keys {
            if !trusted.contains(&key) {
                trusted.push(key);
            }
        }
    }

    /// Returns the names of the trusted ledgers, in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns whether no ledger is trusted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Statement {
    /// Parses a statement.
    ///
    /// # Errors
    /// [`Check::StatementFormat`]
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let expected = "a COSE_Sign1 message (tag 18) with CWT claims that identify its issuer";
        let reject = |found: String| Rejection::new(Check::StatementFormat, expected, found);
        if bytes.len() > MAX_BYTES {
            return Err(reject(format!("{} bytes (the limit is {MAX_BYTES})", bytes.len())));
        }
        let message = Sign1::from_bytes(bytes).map_err(|why| reject(why.to_string()))?;
        let issuer = message.claimed_issuer().ok_or_else(|| reject("no issuer (CWT claim 1)".into()))?;
        let issuer = did::canonical(issuer);
        let feed = message.claimed_subject().map(str::to_owned);
        if issuer.len().max(feed.as_ref().map_or(0, String::len)) > MAX_NAME_BYTES {
            return Err(reject(format!("an issuer or feed longer than {MAX_NAME_BYTES} bytes")));
        }
        if message.has_claim(SVN_CLAIM) && read_svn(&message).is_none() {
            return Err(reject(format!("a security version (svn) that is not an integer from 0 to {MAX_VERSION}")));
        }
        // Critical headers are unsupported, but statements from an attested signing service are let through here so
        // that they can still be parsed. Verification rejects those issuers later.
        if message.has_critical_headers() && !issuer.starts_with(ATTESTED_SERVICE_PREFIX) {
            return Err(reject("critical headers, which are not supported".into()));
        }
        let registered = message.registered().map_err(|why| reject(why.to_string()))?;
        Ok(Self { registered: sha256(&registered), message, issuer, feed })
    }

    /// Returns the issuer.
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Returns the feed, if the statement has one.
    pub fn feed(&self) -> Option<&str> {
        self.feed.as_deref()
    }

    /// Returns the security version, if the statement has one.
    pub fn svn(&self) -> Option<u64> {
        read_svn(&self.message)
    }

    /// Returns the signing time claimed by the issuer, in Unix seconds.
    pub fn issued_at(&self) -> Option<i64> {
        self.message.issued_at()
    }

    /// Returns the digest of the software that the statement describes, or `None` if the payload is not a digest.
    pub fn digest(&self) -> Option<Vec<u8>> {
        let payload = self.message.payload()?;
        let (algorithm, digest) = match self.message.content_type() {
            Some(kind) if kind.ends_with(LEGACY_ENVELOPE_SUFFIX) => parse_legacy_envelope(payload)?,
            _ => (self.message.preimage_hash(), payload.to_vec()),
        };
        let is_digest = match algorithm {
            Some(algorithm) => cose::digest_length(algorithm) == Some(digest.len()),
            None => cose::digest_algorithm(digest.len()).is_some(),
        };
        is_digest.then_some(digest)
    }

    /// Checks the signature against the key embedded in the statement. This does not establish who owns that key.
    ///
    /// # Errors
    /// [`Check::StatementSignature`]
    pub fn check_signature(&self) -> Result<()> {
        let reject = |found: String| {
            let expected = "a signature by the key in the first certificate";
            Rejection::new(Check::StatementSignature, expected, found)
        };
        let verified = if self.issuer.starts_with(ATTESTED_SERVICE_PREFIX) {
            let key = self.service_key().ok_or_else(|| reject("no key (cose_key)".into()))?;
            self.message.verify(&key)
        } else {
            let chain = self.message.x5chain().unwrap_or_default();
            let signer =
                chain.first().ok_or_else(|| reject("no certificate in the protected header (x5chain)".into()))?;
            let key = Certificate::from_der(signer).and_then(|signer| signer.peer_public_key());
            key.and_then(|key| self.message.verify_peer(&key))
        };
        verified.map_err(|why| reject(why.to_string()))
    }

    /// Returns a signing service's public key, taken from the `attestedsvc` header or from the header named after the
    /// service.
    fn service_key(&self) -> Option<PublicKey> {
        let name = self.issuer.strip_prefix(ATTESTED_SERVICE_PREFIX)?.split(':').next()?;
        let header = self.message.header("attestedsvc").or_else(|| self.message.header(name))?;
        let key = header.as_map()?.iter().find(|(label, _)| label.as_text() == Some("cose_key"));
        cose::ec_key(&key?.1).ok()
    }

    /// Checks that a statement is fit for registration: the signature must be valid, and the certificates must resolve
    /// the issuer's DID and be valid at `time`. If `time` is `None`, validity periods are not checked.
    ///
    /// # Errors
    /// [`Check::StatementSignature`], [`Check::StatementChain`] or [`Check::StatementIssuer`]
    pub fn check_issued(&self, time: Option<i64>) -> Result<()> {
        self.check_signature()?;
        let reject = |found: String| Rejection::new(Check::StatementChain, VALID_CHAIN, found);
        let chain = path_validation::validated_chain(&self.message).map_err(reject)?;
        let is_valid =
            |certificate: &&Certificate| time.is_none_or(|time| path_validation::is_valid_at(certificate, time));
        if let Some(other) = chain.iter().find(|certificate| !is_valid(certificate)) {
            return Err(reject(format!("{}, which is not currently valid", other.subject())));
        }
        self.check_issuer(&chain)
    }

    /// Checks a statement that is already in a ledger, and whose certificates were therefore valid at registration.
    /// Name constraints are not checked, because older versions of cgs registered statements without checking them.
    ///
    /// # Errors
    /// See [`Self::check_issued`].
    pub fn check_registered(&self) -> Result<()> {
        self.check_signature()?;
        let chain = path_validation::linked_chain(&self.message);
        let chain = chain.map_err(|found| Rejection::new(Check::StatementChain, VALID_CHAIN, found))?;
        self.check_issuer(&chain)
    }

    /// Returns the statement's receipts, with an error for each receipt in an unknown format.
    pub fn receipts(&self) -> impl Iterator<Item = Result<Receipt>> {
        let receipts = self.message.receipts().into_iter().take(MAX_RECEIPTS);
        receipts.map(Receipt::from_bytes)
    }

    /// Checks that `receipt` proves that a trusted ledger registered this statement.
    ///
    /// # Errors
    /// [`Check::ReceiptKey`], [`Check::ReceiptStatement`] or [`Check::ReceiptSignature`]
    pub fn check_receipt(&self, receipt: &Receipt, ledgers: &Ledgers) -> Result<Registration> {
        let key = receipt.key(ledgers)?;
        let expected = hex::encode(self.registered);
        let mut roots: Vec<Digest> = Vec::new();
        for proof in &receipt.proofs {
            let found = hex::encode(proof.claims_digest);
            Rejection::unless(found == expected, Check::ReceiptStatement, &expected, found)?;
            roots.push(proof.root());
        }
        let signed = roots.iter().try_for_each(|root| receipt.message.verify_detached(root, key));
        signed.map_err(|why| {
            let expected = format!("a signature by the ledger key {}", key_id(&receipt.message));
            Rejection::new(Check::ReceiptSignature, expected, why)
        })?;
        Ok(Registration {
            ledger: receipt.ledger().to_owned(),
            time: receipt.time().unwrap_or_default(),
            transaction: receipt.transaction().to_owned(),
        })
    }

    /// Returns a registration for each valid receipt.
    fn registrations(&self, ledgers: &Ledgers, trail: &mut Trail) -> Result<Vec<Registration>> {
        let mut held = Vec::new();
        let mut failed = Rejection::new(
            Check::ReceiptFormat,
            "a ledger receipt (header 394)",
            "no receipt. Request one from the ledger that registered the statement",
        );
        for receipt in self.receipts() {
            match receipt.and_then(|receipt| self.check_receipt(&receipt, ledgers)) {
                Ok(registration) => held.push(registration),
                Err(why) if why.check >= failed.check => failed = why,
                Err(_) => {}
            }
        }
        let is_passed = |check: &&Check| !held.is_empty() || **check < failed.check;
        RECEIPT_CHECKS.iter().take_while(is_passed).try_for_each(|check| trail.record(*check, Ok(())))?;
        if held.is_empty() { Err(failed) } else { Ok(held) }
    }

    /// Returns the certificate chain and the registrations that took place while the whole chain was valid.
    fn chain_and_valid_registrations(
        &self,
        registrations: Vec<Registration>,
    ) -> Result<(Vec<Certificate>, Vec<Registration>)> {
        let expected = "certificates that were valid when the receipt was issued";
        let reject = |found: String| Rejection::new(Check::StatementChain, expected, found);
        let chain = path_validation::validated_chain(&self.message).map_err(reject)?;
        let is_valid = |time: i64| chain.iter().all(|certificate| path_validation::is_valid_at(certificate, time));
        let (mut valid, others): (Vec<_>, Vec<_>) =
            registrations.into_iter().partition(|registration| is_valid(registration.time));
        if let (true, Some(other)) = (valid.is_empty(), others.first()) {
            return Err(reject(format!("a receipt issued at Unix time {}", other.time)));
        }
        valid.sort();
        valid.dedup_by(|later, first| later.ledger == first.ledger);
        Ok((chain, valid))
    }

    fn check_issuer(&self, chain: &[Certificate]) -> Result<()> {
        did::resolve(&self.issuer, chain).map_err(|why| Rejection { check: Check::StatementIssuer, ..why })
    }
}

impl Receipt {
    fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let expected = "a COSE_Sign1 message (tag 18) with a CCF ledger proof (header 395 set to 2)";
        let reject = |found: String| Rejection::new(Check::ReceiptFormat, expected, found);
        let message = Sign1::from_bytes(bytes).map_err(|why| reject(why.to_string()))?;
        if !message.is_of_ccf_ledger() {
            return Err(reject("a receipt for a different data structure".into()));
        }
        let proofs = message
            .inclusion_proofs()
            .ok_or_else(|| reject("a missing or malformed inclusion proof (header 396)".into()))?;
        let has_name = message.claimed_issuer().is_some_and(|name| (1..=MAX_NAME_BYTES).contains(&name.len()));
        if !has_name || message.has_critical_headers() {
            return Err(reject("a missing ledger name or unsupported critical headers".into()));
        }
        Ok(Self { message, proofs })
    }

    /// Returns the name of the ledger that claims to have issued the receipt.
    pub fn ledger(&self) -> &str {
        self.message.claimed_issuer().unwrap_or_default()
    }

    /// Returns the time at which the receipt was issued, in Unix seconds.
    pub fn time(&self) -> Option<i64> {
        self.message.issued_at()
    }

    /// Returns the ID of the key that signed the receipt.
    pub fn key_id(&self) -> String {
        key_id(&self.message)
    }

    /// Returns the ID of the ledger transaction that contains the statement, such as `458.12440`.
    pub fn transaction(&self) -> &str {
        let evidence = self.proofs.first().map(|proof| proof.commit_evidence.as_str());
        evidence.and_then(|text| text.split(':').nth(1)).unwrap_or_default()
    }

    fn key<'a>(&self, ledgers: &'a Ledgers) -> Result<&'a PublicKey> {
        let ledger = self.ledger();
        let id = self.key_id();
        let Some(keys) = ledgers.0.get(ledger) else {
            let known: Vec<&str> = ledgers.names().collect();
            let expected = if known.is_empty() {
                "a trusted ledger (none is configured)".to_owned()
            } else {
                format!("a trusted ledger ({})", known.join(", "))
            };
            return Err(Rejection::new(Check::ReceiptKey, expected, format!("the ledger {ledger}")));
        };
        let key = keys.iter().find(|key| key.has_id(&id));
        key.map(LedgerKey::key).ok_or_else(|| {
            let known: Vec<&str> = keys.iter().map(LedgerKey::id).collect();
            let expected = format!("a trusted key for {ledger} ({})", known.join(" or "));
            Rejection::new(Check::ReceiptKey, expected, format!("the key {id}"))
        })
    }
}

/// Returns a receipt's key ID as a string, hex-encoding it unless it is already printable text.
fn key_id(receipt: &Sign1) -> String {
    keys::key_id_to_string(receipt.kid().unwrap_or_default())
}

/// Reads the security version, which some publishers encode as a string.
fn read_svn(message: &Sign1) -> Option<u64> {
    let of_digits = |text: &str| text.parse().ok().filter(|version: &u64| version.to_string() == text);
    let digits = message.claimed_text(SVN_CLAIM).and_then(of_digits);
    let version = message.claimed_number(SVN_CLAIM).or(digits);
    version.filter(|version| *version <= MAX_VERSION)
}

/// Parses the legacy hash envelope, a list of hash function, digest and location, and returns the first two items.
fn parse_legacy_envelope(payload: &[u8]) -> Option<(Option<i64>, Vec<u8>)> {
    let mut rest = payload;
    let list: Value = cbor::de::from_reader(&mut rest).ok()?;
    let [algorithm, digest, ..] = list.as_array()?.as_slice() else {
        return None;
    };
    let algorithm = i64::try_from(algorithm.as_integer()?).ok()?;
    Some((Some(algorithm), digest.as_bytes()?.clone()))
}
