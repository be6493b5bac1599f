//! Builds ledgers in the format of each CCF version, using test keys. The formats follow CCF's source code, and the
//! Merkle tree is the only code shared with the verifier.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{
    AesKey, Certificate, Curve, Digest, PublicKey, SigningKey,
    cose::{endorse_identity, sign_ledger_root},
    issue::{Validity, node_certificate, self_signed, service_certificate},
};
use kv::{TxId, UNIT_KEY, WriteSet};
use ledger::{
    entry::{Domains, decode},
    merkle::Tree,
    secrets::{HistoricalSecret, LedgerSecrets, PreviousSecret, Secret},
    signature::NodeSignature,
    tables,
};
use serde_json::json;

mod second;

use second::Epoch;
pub use second::MlDsaIdentity;

/// The table key for records of the ML-DSA identity.
const ML_DSA_TABLE_KEY: [u8; 8] = 1_u64.to_le_bytes();
const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 365 };

/// The CCF versions that changed the ledger format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CcfVersion {
    /// CCF 1.0: type 0 entries with conflict versions, and self-signed node certificates.
    One,
    /// CCF 2.0: adds commit evidence, claims and service-endorsed node certificates.
    Two,
    /// CCF 3.0: signatures no longer report the committed transaction.
    Three,
    /// CCF 6.0: the service also signs, and endorses the previous service identity.
    Six,
    /// CCF 7.0, configured so that only the service signs.
    Seven,
    /// CCF 8.0: the service also signs with an ML-DSA key.
    Eight,
}

struct Endorsement {
    version: u64,
    key: PublicKey,
    begin: TxId,
    end: Option<TxId>,
}

/// A synthetic CCF ledger, with the state of the service that is writing it.
pub struct CcfLedger {
    pub entries: Vec<Vec<u8>>,
    pub certificate: Certificate,
    /// The service's ML-DSA identity.
    pub second: Option<MlDsaIdentity>,
    /// DER-encoded ML-DSA key of the last service that wrote an ML-DSA endorsement.
    second_endorsed: Option<Vec<u8>>,
    release: CcfVersion,
    curve: Curve,
    tree: Tree,
    view: u64,
    key: SigningKey,
    created: TxId,
    node: SigningKey,
    node_pem: String,
    /// The ledger secrets available to the service, each with its version.
    secrets: Vec<(u64, AesKey)>,
    /// Seqno and Merkle root of the last signature.
    signed: (u64, Digest),
    endorsement: Option<Endorsement>,
    last_root: Digest,
    recorded: Option<u64>,
}

impl CcfLedger {
    /// Creates a service with status `Opening` and signs its first transaction.
    pub fn create(release: CcfVersion, curve: Curve) -> Self {
        let key = SigningKey::generate(curve).unwrap();
        let certificate = service_certificate(&key, "CCF Network", VALIDITY).unwrap();
        let mut ledger = Self {
            entries: Vec::new(),
            certificate,
            second: None,
            second_endorsed: None,
            release,
            curve,
            tree: Tree::new(),
            view: 2,
            key,
            created: TxId::new(2, 1),
            node: SigningKey::generate(curve).unwrap(),
            node_pem: String::new(),
            secrets: vec![(1, AesKey::from_bytes([1; 32]).unwrap())],
            signed: (0, [0; 32]),
            endorsement: None,
            last_root: [0; 32],
            recorded: None,
        };
        ledger.begin("Opening");
        ledger
    }

    /// Recovers the service under CCF version `release`. The new service continues after the last signature.
    ///
    /// If `forgets` is set, the previous ledger secret is lost, as happens when the previous service was never opened
    /// and had no recovery shares.
    pub fn recover(&mut self, release: CcfVersion, curve: Curve, forgets: bool) {
        (self.release, self.curve) = (release, curve);
        self.view += 2;
        self.key = SigningKey::generate(curve).unwrap();
        self.certificate = service_certificate(&self.key, "CCF Network", VALIDITY).unwrap();
        self.created = self.next();
        self.last_root = self.signed.1;
        if forgets {
            self.secrets.pop();
        }
        let fresh = AesKey::from_bytes([self.secrets.len() as u8 + 1; 32]).unwrap();
        self.secrets.push((self.created.seqno, fresh));
        let retired = self.node.public().id();
        self.node = SigningKey::generate(curve).unwrap();
        self.begin(if release == CcfVersion::One { "Opening" } else { "Recovering" });
        let mut writes = WriteSet::default();
        writes.put(tables::NODES_INFO, retired.clone(), r#"{"status":"Retired"}"#);
        self.commit(&writes);
        let mut writes = WriteSet::default();
        writes.remove(tables::NODES_INFO, retired.clone());
        writes.remove(tables::NODES_ENDORSED_CERTIFICATES, retired);
        self.commit(&writes);
        self.commit(&self.status("WaitingForRecoveryShares"));
        self.sign();
    }

    fn begin(&mut self, status: &str) {
        let id = self.node.public().id();
        let names = ["iPAddress:127.0.0.1".to_owned()];
        self.second = (self.release >= CcfVersion::Eight).then(MlDsaIdentity::generate);
        let mut writes = self.status(status);
        if let Some(second) = &self.second {
            writes.put(tables::SERVICE_SIGNING_IDENTITIES, ML_DSA_TABLE_KEY.as_slice(), second.identity_record());
        }
        if self.release == CcfVersion::One {
            self.node_pem = self_signed(&self.node, "CCF Node", &names, VALIDITY).unwrap().to_pem();
            writes.put(tables::NODES_INFO, id, json!({"status": "Trusted", "cert": self.node_pem}).to_string());
        } else {
            let issued =
                node_certificate(self.node.public(), "CCF Node", &names, VALIDITY, &self.key, &self.certificate);
            self.node_pem = issued.unwrap().to_pem();
            writes.put(tables::NODES_INFO, id.clone(), r#"{"status":"Trusted"}"#);
            writes.put(tables::NODES_ENDORSED_CERTIFICATES, id, self.node_pem.clone());
        }
        if self.release >= CcfVersion::Six && self.created.seqno > 1 {
            let root = format!("\"{}\"", hex::encode(self.last_root));
            writes.put(tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT, UNIT_KEY.as_slice(), root);
        }
        self.commit(&writes);
        self.sign();
    }

    fn status(&self, status: &str) -> WriteSet {
        let mut info = json!({"cert": self.certificate.to_pem(), "status": status});
        if self.release > CcfVersion::One {
            info["current_service_create_txid"] = self.created.to_string().into();
        }
        if let Some(second) = &self.second {
            info["pq_cert"] = second.pem.as_str().into();
        }
        let mut writes = WriteSet::default();
        writes.put(tables::SERVICE_INFO, UNIT_KEY.as_slice(), info.to_string());
        writes
    }

    /// Opens or reopens the service.
    pub fn open(&mut self) {
        let mut writes = self.status("Open");
        let (latest, key) = self.secrets.last().unwrap();
        let before = self.secrets.iter().rev().nth(1);
        let sealed = before
            .map(|(version, before)| PreviousSecret::seal((*version, before), key, [9; 12], self.recorded).unwrap());
        let record = HistoricalSecret { next_version: Some(*latest), previous_ledger_secret: sealed };
        writes.put(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, UNIT_KEY.as_slice(), record.to_json().unwrap());
        if self.release >= CcfVersion::Six {
            self.endorse(&mut writes);
        }
        self.recorded = Some(self.next().seqno);
        self.commit(&writes);
        self.sign();
    }

    fn endorse(&mut self, writes: &mut WriteSet) {
        let own = self.key.public().clone();
        let (endorsed, begin, end, previous) = match &self.endorsement {
            None => (own.clone(), self.created, None, None),
            Some(last) => {
                let begin = last.end.map_or(last.begin, |end| TxId::new(end.view + 2, end.seqno + 1));
                let end = TxId::new(self.created.view - 2, self.created.seqno - 1);
                (last.key.clone(), begin, Some(end), Some(last.version))
            }
        };
        let text = end.map(|end| end.to_string());
        let epoch = text.as_deref().map(|text| (text, &self.last_root));
        let message = endorse_identity(&self.key, &endorsed, 1_700_000_000, &begin.to_string(), epoch).unwrap();
        let mut link = json!({
            "endorsement": STANDARD.encode(message),
            "endorsement_epoch_begin": begin.to_string(),
            "endorsing_key": STANDARD.encode(own.spki_der()),
        });
        if let (Some(end), Some(previous)) = (text, previous) {
            link["endorsement_epoch_end"] = end.into();
            link["previous_version"] = previous.into();
        }
        writes.put(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, UNIT_KEY.as_slice(), link.to_string());
        let epoch = Epoch { begin: begin.to_string(), end: end.map(|end| (end.to_string(), self.last_root)), previous };
        self.endorse_ml_dsa_key(&epoch, writes);
        self.endorsement = Some(Endorsement { version: self.next().seqno, key: own, begin, end });
    }

    /// Endorses the previous service's ML-DSA key for `epoch`, or the current service's own key if the previous service
    /// had none.
    fn endorse_ml_dsa_key(&mut self, epoch: &Epoch, writes: &mut WriteSet) {
        let Some(second) = &self.second else {
            self.second_endorsed = None;
            return;
        };
        let own = Epoch { begin: self.created.to_string(), end: None, previous: None };
        let link = match &self.second_endorsed {
            Some(earlier) => second.endorse(earlier, epoch),
            None => second.endorse(&second.spki(), &own),
        };
        writes.put(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, ML_DSA_TABLE_KEY.as_slice(), link);
        self.second_endorsed = Some(second.spki());
    }

    pub fn secrets(&self) -> LedgerSecrets {
        LedgerSecrets::from_keys(self.secrets.iter().cloned()).unwrap()
    }

    pub fn next(&self) -> TxId {
        TxId::new(self.view, self.tree.size())
    }

    pub fn write(&mut self, map: &str, value: &str) {
        let mut writes = WriteSet::default();
        writes.put(map, "key", value.to_owned());
        self.commit(&writes);
    }

    pub fn sign(&mut self) {
        let tx_id = self.next();
        let root = self.tree.root();
        let mut writes = WriteSet::default();
        if self.release < CcfVersion::Seven {
            let mut signature = NodeSignature::sign(tx_id, &root, &self.node, &self.node_pem).unwrap();
            if self.release == CcfVersion::One {
                signature.cert = None;
            }
            if self.release < CcfVersion::Three && self.signed.0 > 0 {
                (signature.commit_seqno, signature.commit_view) = (self.signed.0, self.view);
            }
            writes.put(tables::SIGNATURES, UNIT_KEY.as_slice(), signature.to_json().unwrap());
        }
        if self.release >= CcfVersion::Six {
            let cose =
                sign_ledger_root(&self.key, &root, &tx_id.to_string(), 1_700_000_000, "example.com", "ledger.sig");
            let json = format!("\"{}\"", STANDARD.encode(cose.unwrap()));
            writes.put(tables::COSE_SIGNATURES, UNIT_KEY.as_slice(), json);
        }
        if let Some(second) = &self.second {
            writes.put(tables::COSE_SIGNATURES, ML_DSA_TABLE_KEY.as_slice(), second.sign(&root, &tx_id.to_string()));
        }
        writes.put(tables::TREE, UNIT_KEY.as_slice(), self.tree.serialise(self.signed.0, tx_id.seqno).unwrap());
        self.commit(&writes);
        self.signed = (tx_id.seqno, root);
    }

    /// Appends an entry in the format of the current CCF version.
    pub fn commit(&mut self, writes: &WriteSet) {
        self.commit_claiming(writes, [0; 32]);
    }

    /// Appends an entry with a claims digest, which CCF 1 does not record.
    pub fn commit_claiming(&mut self, writes: &WriteSet, claims_digest: Digest) {
        let tx_id = self.next();
        let (version, key) = self.secrets.last().unwrap();
        let mut domain = Vec::new();
        if self.release == CcfVersion::One {
            domain.push(0);
            domain.extend(tx_id.seqno.to_le_bytes());
            domain.extend((tx_id.seqno - 1).to_le_bytes());
        } else {
            domain.push(4);
            domain.extend(tx_id.seqno.to_le_bytes());
            domain.extend(claims_digest);
            domain.extend(Secret::new(*version, key.clone()).commit_evidence_digest(tx_id));
            domain.extend([0; 8]);
        }
        let maps = Domains::from_writes(writes);
        domain.extend(maps.public());
        let mut private = maps.private().to_vec();
        let mut iv = [0; 12];
        iv[..8].copy_from_slice(&tx_id.seqno.to_le_bytes());
        iv[8..].copy_from_slice(&(tx_id.view as u32).to_le_bytes());
        let tag = key.seal_in_place(&iv, &domain, &mut private).unwrap();
        let body = [&tag[..], &iv, &(domain.len() as u64).to_le_bytes(), &domain, &private].concat();
        let mut header = (body.len() as u64).to_le_bytes();
        header.rotate_right(2);
        header[..2].copy_from_slice(&[1, 0]);
        let bytes = [&header[..], &body].concat();
        self.tree.append(decode(&bytes).unwrap().leaf());
        self.entries.push(bytes);
    }
}
