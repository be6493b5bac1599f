//! Builds the records of a service's ML-DSA identity, as CCF 8.0 and later write them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use coset::{CoseSign1Builder, Header, HeaderBuilder, TaggedCborSerializable, cbor::Value, iana};
use crypto::Digest;
use rcgen::{CertificateParams, KeyPair, PKCS_ML_DSA_65, PublicKeyData, SigningKey};
use serde_json::json;

const IAT: i64 = 1_700_000_000;

pub struct MlDsaIdentity {
    key: KeyPair,
    pub pem: String,
}

/// The transactions that an endorsement covers: the first transaction and, unless the service endorses itself, the last
/// transaction with its signed root.
pub struct Epoch {
    pub begin: String,
    pub end: Option<(String, Digest)>,
    /// The seqno of the previous endorsement.
    pub previous: Option<u64>,
}

impl MlDsaIdentity {
    pub fn generate() -> Self {
        let key = KeyPair::generate_for(&PKCS_ML_DSA_65).unwrap();
        let pem = CertificateParams::default().self_signed(&key).unwrap().pem();
        Self { key, pem }
    }

    pub fn spki(&self) -> Vec<u8> {
        self.key.subject_public_key_info()
    }

    /// Returns this key's entry in the signing identities table.
    pub fn identity_record(&self) -> String {
        let fields = [(1, 7.into()), (3, Value::from(-49)), (-1, Value::Bytes(self.key.der_bytes().to_vec()))];
        let key = Value::Map(fields.map(|(label, value)| (label.into(), value)).to_vec());
        let mut bytes = Vec::new();
        coset::cbor::ser::into_writer(&key, &mut bytes).unwrap();
        json!({"kind": "COSE_KEY", "value": STANDARD.encode(bytes)}).to_string()
    }

    /// Signs a Merkle root for a signature transaction, and returns the table value.
    pub fn sign(&self, root: &Digest, txid: &str) -> String {
        let claims = vec![(6.into(), IAT.into()), (1.into(), "example.com".into()), (2.into(), "ledger.sig".into())];
        let header = HeaderBuilder::new()
            .algorithm(iana::Algorithm::ML_DSA_65)
            .key_id(hex::encode(crypto::sha256(&self.spki())).into_bytes())
            .value(395, 2.into())
            .value(15, Value::Map(claims))
            .text_value("ccf.v1".into(), Value::Map(vec![("txid".into(), txid.into())]));
        format!("\"{}\"", STANDARD.encode(self.message(header.build(), root, true)))
    }

    /// Endorses a DER-encoded key, and returns the table value.
    pub fn endorse(&self, endorsed: &[u8], epoch: &Epoch) -> String {
        let mut fields = vec![("epoch.start.txid".into(), epoch.begin.as_str().into())];
        let mut link = json!({
            "endorsement_epoch_begin": epoch.begin,
            "endorsing_key": STANDARD.encode(self.spki()),
        });
        if let Some((end, root)) = &epoch.end {
            fields.push(("epoch.end.txid".into(), end.as_str().into()));
            fields.push(("epoch.end.merkle.root".into(), Value::Bytes(root.to_vec())));
            link["endorsement_epoch_end"] = end.as_str().into();
            link["previous_version"] = epoch.previous.into();
        }
        let header = HeaderBuilder::new()
            .algorithm(iana::Algorithm::ML_DSA_65)
            .value(15, Value::Map(vec![(6.into(), IAT.into())]))
            .text_value("ccf.v1".into(), Value::Map(fields));
        link["endorsement"] = STANDARD.encode(self.message(header.build(), endorsed, false)).into();
        link.to_string()
    }

    fn message(&self, header: Header, payload: &[u8], detached: bool) -> Vec<u8> {
        let sign = |data: &[u8]| self.key.sign(data).unwrap();
        let builder = CoseSign1Builder::new().protected(header);
        let message = if detached {
            builder.create_detached_signature(payload, b"", sign)
        } else {
            builder.payload(payload.to_vec()).create_signature(b"", sign)
        };
        message.build().to_tagged_vec().unwrap()
    }
}
