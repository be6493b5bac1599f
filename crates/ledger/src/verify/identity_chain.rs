//! The chain of service identities (CCF 6.0 and later).
//!
//! When a service opens, it endorses the last identity that made an endorsement. The endorsement covers an *epoch*: the
//! transactions from the start of that identity to the start of the new service.
//!
//! ```text
//! 2.1    A begins              2.17   A opens: A endorses A from 2.1 on
//! 4.44   B begins, recovering  4.58   B opens: B endorses A from 2.1 to 2.43, with the last root that was signed
//! 6.90   C begins              …      never opened: nobody endorses C, nor does C endorse B
//! 8.120  D begins, recovering  8.133  D opens: D endorses B from 4.44 to 6.119
//! ```
//!
//! A service that is reopened endorses itself, for an epoch that ends before it begins (B, from 4.44 to 2.43). The next
//! link continues from there. Ledgers from before CCF 6.0 have no links, so their chain starts with the first service
//! that opens under that version.

use base64::prelude::*;
use crypto::{Certificate, Digest, MlDsaKey, PublicKey, cose::Sign1};
use kv::{State, TxId, UNIT_KEY, WriteSet};
use serde::Deserialize;

use super::network::LedgerSigners;
use crate::{LedgerError, Result, error::parse_record, signature::parse_digest, tables};

const TABLE: &str = tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT;

/// Tracks the endorsements of previous service identities as the ledger is read.
#[derive(Debug, Clone, Default)]
pub(super) struct IdentityChain {
    last: Option<LastEndorsement>,
    /// The last signed Merkle root before the most recent recovery, as recorded by that recovery.
    previous_root: Option<Digest>,
    links: u64,
}

/// The most recent endorsement in the identity chain.
#[derive(Debug, Clone)]
struct LastEndorsement {
    /// Seqno of the transaction that wrote the endorsement.
    version: u64,
    /// The endorsing key.
    key: PublicKey,
    begin: TxId,
    end: Option<TxId>,
}

/// An endorsement of a previous service identity, as stored in the ledger.
#[derive(Deserialize)]
pub(super) struct EndorsementRecord {
    endorsement: String,
    endorsement_epoch_begin: String,
    endorsement_epoch_end: Option<String>,
    pub(super) endorsing_key: String,
    pub(super) previous_version: Option<u64>,
}

/// An endorsement that has been verified to extend the identity chain.
pub(super) struct VerifiedEndorsement {
    pub(super) link: EndorsementRecord,
    pub(super) epoch: IdentityEpoch,
}

impl IdentityChain {
    /// Returns the number of verified endorsements.
    pub(super) fn links(&self) -> u64 {
        self.links
    }

    /// Applies a transaction's writes, and returns the verified endorsement that they contain, if any. `signed` is the
    /// last signed Merkle root before the transaction.
    pub(super) fn update(
        &mut self,
        tx_id: TxId,
        writes: &WriteSet,
        network: &LedgerSigners,
        signed: Option<Digest>,
    ) -> Result<Option<VerifiedEndorsement>> {
        if let Some(json) = writes.get(tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT, &UNIT_KEY).flatten() {
            self.previous_root = Some(last_signed_root(json, signed)?);
        }
        // Read only the endorsement of the elliptic curve identity. Endorsements of ML-DSA keys are stored under a
        // different table key, and are checked by `PostQuantumKeys`.
        let Some(json) = writes.get(TABLE, &UNIT_KEY).flatten() else {
            return Ok(None);
        };
        let link = EndorsementRecord::from_json(json)?;
        let epoch = self.check(&link, network)?;
        self.last = Some(link.last(tx_id)?);
        self.links += 1;
        Ok(Some(VerifiedEndorsement { link, epoch }))
    }

    /// Restores the identity chain from a snapshot, whose contents were verified when it was written.
    pub(super) fn resume(&mut self, written: TxId, link: &[u8], root: Option<&[u8]>) -> Result {
        self.last = Some(EndorsementRecord::from_json(link)?.last(written)?);
        self.previous_root = root.map(|json| last_signed_root(json, None)).transpose()?;
        Ok(())
    }

    fn check(&self, link: &EndorsementRecord, network: &LedgerSigners) -> Result<IdentityEpoch> {
        let service =
            network.service().ok_or_else(|| malformed("no service identity has been recorded yet"))?.public_key()?;
        let key = link.key()?;
        if key != service {
            return Err(LedgerError::differs("endorsing_key", service.id(), key.id()));
        }
        let message = Sign1::from_bytes(&link.message()?)?;
        message.verify(&key)?;
        let endorsed = PublicKey::from_spki_der(message.payload().unwrap_or_default())?;
        let begin = network.begin_of(key.spki_der()).unwrap_or_default();
        let (epoch, whom) = match &self.last {
            // The service endorses its own key. This is either the first link in the identity chain, or a service that
            // does not extend the previous chain.
            _ if endorsed == key && link.previous_version.is_none() => {
                (IdentityEpoch::for_self_endorsement(begin), &key)
            }
            Some(last) if link.previous_version == Some(last.version) => {
                (last.epoch_before(begin, self.previous_root), &last.key)
            }
            Some(last) => {
                let got = link.previous_version.map_or("missing".into(), |version| version.to_string());
                return Err(LedgerError::differs("previous_version", last.version, got));
            }
            None => return Err(malformed("the endorsed key is unknown")),
        };
        let signed = IdentityEpoch::from_endorsement(link, &message)?;
        epoch.check(&signed)?;
        if endorsed == *whom { Ok(signed) } else { Err(LedgerError::differs("endorsed key", whom.id(), endorsed.id())) }
    }
}

impl EndorsementRecord {
    pub(super) fn from_json(json: &[u8]) -> Result<Self> {
        serde_json::from_slice(json).map_err(malformed)
    }

    /// Returns the endorsement's encoded COSE_Sign1 message.
    pub(super) fn message(&self) -> Result<Vec<u8>> {
        BASE64_STANDARD.decode(&self.endorsement).map_err(malformed)
    }

    fn key(&self) -> Result<PublicKey> {
        Ok(PublicKey::from_spki_der(&BASE64_STANDARD.decode(&self.endorsing_key).map_err(malformed)?)?)
    }

    fn last(&self, written: TxId) -> Result<LastEndorsement> {
        let end = self.endorsement_epoch_end.as_deref().map(tx_id).transpose()?;
        Ok(LastEndorsement {
            version: written.seqno,
            key: self.key()?,
            begin: tx_id(&self.endorsement_epoch_begin)?,
            end,
        })
    }
}

impl LastEndorsement {
    /// Returns the range of transactions (epoch) that the next identity endorsement must cover, if the endorsing
    /// service's first transaction is `begin`.
    fn epoch_before(&self, begin: TxId, root: Option<Digest>) -> IdentityEpoch {
        // Use view 0, which matches any view, because the view recorded for the end of the previous epoch is only an
        // estimate of the last view that the previous service could have reached.
        let own = self.end.map_or(self.begin, |end| TxId::new(0, end.seqno.saturating_add(1)));
        IdentityEpoch { begin: own, end: Some(TxId::new(0, begin.seqno.saturating_sub(1))), root }
    }
}

/// The range of transactions that belong to one service identity.
#[derive(Debug)]
pub(super) struct IdentityEpoch {
    /// The first transaction of the epoch. If its view is 0, the view is unknown and only the seqno is compared.
    begin: TxId,
    end: Option<TxId>,
    root: Option<Digest>,
}

impl IdentityEpoch {
    pub(super) fn for_self_endorsement(begin: TxId) -> Self {
        Self { begin, end: None, root: None }
    }

    /// Reads the epoch from an endorsement's signed message, and checks that it matches the unsigned fields in `link`.
    pub(super) fn from_endorsement(link: &EndorsementRecord, message: &Sign1) -> Result<Self> {
        let fields = message.header("ccf.v1").and_then(|value| value.as_map());
        let fields = fields.ok_or_else(|| malformed("the endorsement is missing the ccf.v1 header"))?;
        let field =
            |wanted: &str| fields.iter().find(|(name, _)| name.as_text() == Some(wanted)).map(|(_, value)| value);
        let signed = |name: &str| field(name).and_then(|value| value.as_text());
        let begin = signed("epoch.start.txid");
        let end = signed("epoch.end.txid");
        if begin != Some(&link.endorsement_epoch_begin) || end != link.endorsement_epoch_end.as_deref() {
            let stands = format!("{} to {:?}", link.endorsement_epoch_begin, link.endorsement_epoch_end);
            return Err(LedgerError::differs("epoch in the endorsement", stands, format!("{begin:?} to {end:?}")));
        }
        let root = field("epoch.end.merkle.root").and_then(|value| value.as_bytes()).map(Vec::as_slice);
        let root =
            root.map(|root| root.try_into().map_err(|_| malformed("the root must be 32 bytes long"))).transpose()?;
        Ok(Self { begin: tx_id(&link.endorsement_epoch_begin)?, end: end.map(tx_id).transpose()?, root })
    }

    pub(super) fn check(&self, got: &Self) -> Result {
        let seqno = |epoch: &Self| epoch.end.map(|end| end.seqno);
        let same_begin = self.begin.seqno == got.begin.seqno && [0, got.begin.view].contains(&self.begin.view);
        if same_begin && seqno(self) == seqno(got) && self.root == got.root {
            return Ok(());
        }
        Err(LedgerError::differs("epoch of the endorsed identity", self.describe(), got.describe()))
    }

    fn describe(&self) -> String {
        let end = self.end.map_or("open".into(), |end| end.seqno.to_string());
        format!("{} to {end} with root {}", self.begin, self.root.map_or("none".into(), hex::encode))
    }
}

fn tx_id(text: &str) -> Result<TxId> {
    text.parse().map_err(|_| malformed(format!("{text:?} is not in the form VIEW.SEQNO")))
}

fn last_signed_root(json: &[u8], signed: Option<Digest>) -> Result<Digest> {
    const ROOT: &str = tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT;
    let text: String = parse_record(ROOT, json)?;
    let root = parse_digest(ROOT, &text)?;
    match signed {
        Some(signed) if signed != root => Err(LedgerError::differs(ROOT, hex::encode(signed), text)),
        _ => Ok(root),
    }
}

pub(super) fn malformed(reason: impl std::fmt::Display) -> LedgerError {
    LedgerError::malformed(TABLE, reason)
}

// The post-quantum service identity. Since CCF 8.0, a service can also sign with an ML-DSA key (FIPS 204). Every
// transaction that introduces or endorses an ML-DSA key is also signed by the elliptic curve identity.

const IDENTITIES: &str = tables::SERVICE_SIGNING_IDENTITIES;

/// The table key for records of the ML-DSA identity. Records of the elliptic curve identity use [`UNIT_KEY`] in the
/// same tables.
pub(super) const POST_QUANTUM: [u8; 8] = 1_u64.to_le_bytes();

/// Tracks the service's ML-DSA keys as the ledger is read.
#[derive(Debug, Clone, Default)]
pub(super) struct PostQuantumKeys {
    /// The key in the current service's ML-DSA certificate.
    certified: Option<MlDsaKey>,
    /// The ML-DSA key in the service's signing identities table. That table entry remains even if a later service has
    /// no ML-DSA key.
    published: Option<MlDsaKey>,
    /// The key that signed the most recent ML-DSA endorsement.
    endorser: Option<MlDsaKey>,
}

#[derive(Deserialize)]
struct ServiceInfo {
    pq_cert: Option<String>,
}

#[derive(Deserialize)]
struct PublishedIdentity {
    kind: String,
    value: String,
}

impl PostQuantumKeys {
    /// Restores the ML-DSA keys from a snapshot, whose contents were verified when it was written.
    pub(super) fn resume(state: &State) -> Result<Self> {
        let mut writes = WriteSet::default();
        for (table, key) in [(tables::SERVICE_INFO, UNIT_KEY), (IDENTITIES, POST_QUANTUM)] {
            if let Some(stored) = state.get(table, &key) {
                writes.put(table, key.to_vec(), stored.value.clone());
            }
        }
        let mut restored = Self::default();
        restored.update(&writes)?;
        let link = state.get(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, &POST_QUANTUM);
        restored.endorser = link.map(|link| endorsing_key(&EndorsementRecord::from_json(&link.value)?)).transpose()?;
        Ok(restored)
    }

    /// Applies a transaction's writes. Must be called before checking a signature in the same transaction.
    pub(super) fn update(&mut self, writes: &WriteSet) -> Result {
        if let Some(json) = writes.get(tables::SERVICE_INFO, &UNIT_KEY).flatten() {
            let info: ServiceInfo = parse_record(tables::SERVICE_INFO, json)?;
            let certificate = info.pq_cert.map(|pem| Certificate::from_pem(&pem)).transpose();
            let certificate = certificate.map_err(|why| LedgerError::malformed(tables::SERVICE_INFO, why))?;
            self.certified = certificate.map(|found| MlDsaKey::from_spki_der(found.spki_der())).transpose()?;
        }
        if let Some(json) = writes.get(IDENTITIES, &POST_QUANTUM) {
            self.published = json.map(|json| published_key(json)).transpose()?;
        }
        Ok(())
    }

    /// Returns the service's ML-DSA signing key, or `None` if it has none.
    pub(super) fn key(&self) -> Result<Option<&MlDsaKey>> {
        if self.certified.is_none() || self.certified == self.published {
            return Ok(self.certified.as_ref());
        }
        let id = |key: &Option<MlDsaKey>| key.as_ref().map_or("none".into(), MlDsaKey::id);
        Err(LedgerError::differs("ML-DSA key in the list of identities", id(&self.certified), id(&self.published)))
    }

    /// Verifies a transaction's endorsement of a previous ML-DSA key.
    ///
    /// `beside` is the elliptic curve endorsement in the same transaction. Both must cover the same epoch, unless the
    /// previous service had no ML-DSA key, in which case the service endorses itself.
    pub(super) fn check_endorsement(
        &mut self,
        writes: &WriteSet,
        beside: Option<&VerifiedEndorsement>,
        begin: TxId,
    ) -> Result {
        let json = writes.get(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, &POST_QUANTUM).flatten();
        let Some(json) = json else { return Ok(()) };
        let beside = beside.ok_or_else(|| malformed("an ML-DSA key is endorsed without an elliptic curve key"))?;
        let link = EndorsementRecord::from_json(json)?;
        let key = self.key()?.ok_or_else(|| malformed("the service has no ML-DSA key"))?;
        let endorser = endorsing_key(&link)?;
        if endorser != *key {
            return Err(LedgerError::differs("endorsing_key", key.id(), endorser.id()));
        }
        let message = Sign1::from_bytes(&link.message()?)?;
        message.verify(key)?;
        let endorsed = MlDsaKey::from_spki_der(message.payload().unwrap_or_default())?;
        let epoch = IdentityEpoch::from_endorsement(&link, &message)?;
        if link.previous_version.is_none() && endorsed == *key {
            IdentityEpoch::for_self_endorsement(begin).check(&epoch)?;
        } else if link.previous_version != beside.link.previous_version || Some(&endorsed) != self.endorser.as_ref() {
            return Err(malformed("the endorsement does not follow on from the previous ML-DSA endorsement"));
        } else {
            beside.epoch.check(&epoch)?;
        }
        self.endorser = Some(endorser);
        Ok(())
    }
}

fn endorsing_key(link: &EndorsementRecord) -> Result<MlDsaKey> {
    Ok(MlDsaKey::from_spki_der(&BASE64_STANDARD.decode(&link.endorsing_key).map_err(malformed)?)?)
}

/// Parses the ML-DSA key from an entry of the signing identities table.
fn published_key(json: &[u8]) -> Result<MlDsaKey> {
    let malformed = |why: String| LedgerError::malformed(IDENTITIES, why);
    let found: PublishedIdentity = parse_record(IDENTITIES, json)?;
    let value = BASE64_STANDARD.decode(&found.value).map_err(|why| malformed(why.to_string()))?;
    Ok(match found.kind.as_str() {
        "COSE_KEY" => MlDsaKey::from_cose_key(&value)?,
        "X509_SPKI_DER" => MlDsaKey::from_spki_der(&value)?,
        "X509_CERT_DER" => MlDsaKey::from_spki_der(Certificate::from_der(&value)?.spki_der())?,
        other => return Err(malformed(format!("unknown key type {other:?}"))),
    })
}
