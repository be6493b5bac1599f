//! AWS Nitro Enclaves attestation documents. These are COSE_Sign1 messages (RFC 9052) signed by the Nitro hypervisor,
//! with a certificate chain to an AWS root.
//!
//! The signing certificate is valid for only three hours, so it is checked against the document's own timestamp. A
//! policy that needs a recent document must require a nonce.

use std::collections::BTreeMap;

use coset::{CborSerializable as _, cbor::value::Value};
use crypto::{Certificate, Digest, cose::Sign1, sha256};

use crate::{Check, Rejection, Result, Trail, path_validation, simulated};

/// Maximum size of an attestation document, in bytes. Real documents are smaller than 5 KiB.
const MAX_BYTES: usize = 64 * 1024;

/// Maximum number of CA certificates above the signer, including the root.
const MAX_AUTHORITIES: usize = 8;

/// SHA-256 fingerprint of the "aws.nitro-enclaves" root certificate.
const ROOT: &str = "641a0321a3e244efe456463195d606317ed7cdcc3c1756e09893f3c68f79bb5b";

/// The CBOR tag for COSE_Sign1, which attestation documents may omit.
const COSE_SIGN1_TAG: u8 = 0xd2;

/// The PCRs for the enclave's image, kernel and application, which are all zero in debug mode.
const MEASUREMENT_PCRS: [u8; 3] = [0, 1, 2];

/// The checks that [`verify`] performs, in order.
pub(crate) const CHECKS: [Check; 4] = [Check::NitroFormat, Check::NitroChain, Check::NitroSignature, Check::NitroDebug];

/// A verified Nitro attestation document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Document {
    /// Identifies the EC2 instance and the enclave.
    pub(crate) module_id: String,
    /// The hypervisor's timestamp, as Unix time in seconds.
    pub(crate) time: i64,
    /// PCR values by index.
    pub(crate) pcrs: BTreeMap<u8, [u8; 48]>,
    pub(crate) public_key: Option<Vec<u8>>,
    pub(crate) user_data: Option<Vec<u8>>,
    pub(crate) nonce: Option<Vec<u8>>,
    /// SHA-256 hash of the signed bytes.
    pub(crate) statement: Digest,
    /// The signing certificate, and the CA certificates ordered from the root down.
    certificates: (Certificate, Vec<Certificate>),
}

/// Verifies a Nitro attestation document. `trail` records the checks that passed, even if a later check fails.
pub(crate) fn verify(bytes: &[u8], trail: &mut Trail) -> Result<Document> {
    let (message, document) = trail.record(Check::NitroFormat, parse(bytes))?;
    let (signer, authorities) = &document.certificates;
    trail.record(Check::NitroChain, check_chain(signer, authorities, document.time))?;
    let key = signer.public_key();
    let signed = key.and_then(|key| message.verify(&key));
    let expected = "a signature by the certified key";
    trail.record(Check::NitroSignature, signed.map_err(|why| Rejection::new(Check::NitroSignature, expected, why)))?;
    let is_measured =
        MEASUREMENT_PCRS.iter().any(|number| document.pcrs.get(number).is_some_and(|register| *register != [0; 48]));
    let expected = "enclave measurements in registers 0 to 2";
    trail.require(Check::NitroDebug, is_measured, expected, "all zeros, which indicates debug mode")?;
    Ok(document)
}

/// Returns whether the bytes start like a Nitro attestation document: a four-element CBOR array whose first element is
/// a header specifying ES384.
pub(crate) fn is_document(bytes: &[u8]) -> bool {
    let bytes = bytes.strip_prefix(&[COSE_SIGN1_TAG]).unwrap_or(bytes);
    bytes.starts_with(&[0x84, 0x44, 0xa1, 0x01, 0x38, 0x22])
}

fn parse(bytes: &[u8]) -> Result<(Sign1, Document)> {
    let reject = |found: String| {
        let expected =
            "a COSE_Sign1 message of at most 64 KiB containing a module ID, timestamp, registers and certificates";
        Rejection::new(Check::NitroFormat, expected, found)
    };
    if bytes.len() > MAX_BYTES {
        return Err(reject(format!("{} bytes", bytes.len())));
    }
    let message = if bytes.first() == Some(&COSE_SIGN1_TAG) {
        Sign1::from_bytes(bytes)
    } else {
        Sign1::from_bytes(&[&[COSE_SIGN1_TAG], bytes].concat())
    };
    let message = message.map_err(|why| reject(why.to_string()))?;
    let payload = message.payload().ok_or_else(|| reject("no payload".into()))?;
    let payload = Value::from_slice(payload).map_err(|why| reject(why.to_string()))?;
    let members = PayloadFields::from_payload(payload)
        .ok_or_else(|| reject("a payload that is not a map with unique keys".into()))?;
    if members.0.contains_key("nitrotpm_pcrs") {
        return Err(reject("a virtual machine document (NitroTPM) instead of an enclave document".into()));
    }
    let document =
        members.document(sha256(&message.signed())).map_err(|name| reject(format!("an invalid {name} field")))?;
    Ok((message, document))
}

/// The fields of an attestation document's payload, by name.
struct PayloadFields(BTreeMap<String, Value>);

impl PayloadFields {
    fn from_payload(payload: Value) -> Option<Self> {
        let entries = payload.into_map().ok()?;
        let count = entries.len();
        let members = entries.into_iter().map(|(name, value)| Some((name.into_text().ok()?, value)));
        let members: BTreeMap<String, Value> = members.collect::<Option<_>>()?;
        (members.len() == count).then_some(Self(members))
    }

    /// Builds the attestation document, or returns the name of the first invalid field.
    fn document(&self, statement: Digest) -> Result<Document, &'static str> {
        let is_sha384 = self.0.get("digest").and_then(Value::as_text) == Some("SHA384");
        if !is_sha384 {
            return Err("digest");
        }
        let signer = self.certificate("certificate").ok_or("certificate")?;
        let authorities = self.authorities().ok_or("cabundle")?;
        Ok(Document {
            module_id: self.0.get("module_id").and_then(Value::as_text).ok_or("module_id")?.to_owned(),
            time: self.time().ok_or("timestamp")?,
            pcrs: self.registers().ok_or("pcrs")?,
            public_key: self.optional("public_key")?,
            user_data: self.optional("user_data")?,
            nonce: self.optional("nonce")?,
            statement,
            certificates: (signer, authorities),
        })
    }

    /// Returns the document's timestamp, converted from milliseconds to seconds.
    fn time(&self) -> Option<i64> {
        let time: i64 = self.0.get("timestamp")?.as_integer()?.try_into().ok()?;
        Some(time / 1000)
    }

    fn registers(&self) -> Option<BTreeMap<u8, [u8; 48]>> {
        let entries = self.0.get("pcrs")?.as_map()?;
        let register = |(number, value): &(Value, Value)| {
            let number: u8 = number.as_integer()?.try_into().ok()?;
            let value: [u8; 48] = value.as_bytes()?.as_slice().try_into().ok()?;
            (number < 32).then_some((number, value))
        };
        let registers: BTreeMap<u8, [u8; 48]> = entries.iter().map(register).collect::<Option<_>>()?;
        (registers.len() == entries.len() && !registers.is_empty()).then_some(registers)
    }

    fn certificate(&self, name: &str) -> Option<Certificate> {
        Certificate::from_der(self.0.get(name)?.as_bytes()?).ok()
    }

    fn authorities(&self) -> Option<Vec<Certificate>> {
        let bundle = self.0.get("cabundle")?.as_array()?;
        let certificate = |value: &Value| Certificate::from_der(value.as_bytes()?).ok();
        let certificates: Vec<Certificate> =
            bundle.iter().take(MAX_AUTHORITIES + 1).map(certificate).collect::<Option<_>>()?;
        (1..=MAX_AUTHORITIES).contains(&certificates.len()).then_some(certificates)
    }

    fn optional(&self, name: &'static str) -> Result<Option<Vec<u8>>, &'static str> {
        match self.0.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::Bytes(bytes)) => Ok(Some(bytes.clone())),
            Some(_) => Err(name),
        }
    }
}

/// Validates the certificate chain from the root to the signer, as of the document's timestamp.
fn check_chain(signer: &Certificate, authorities: &[Certificate], time: i64) -> Result<()> {
    let reject = |found: String| {
        let expected = "a valid certificate chain from the AWS root to the signer";
        Rejection::new(Check::NitroChain, expected, found)
    };
    let root = authorities.first().filter(|root| simulated::is_root(root, ROOT));
    let root = root.ok_or_else(|| {
        reject("a different root (enclaves in GovCloud and China use their own roots and are not supported)".into())
    })?;
    root.verify_peer(root).map_err(|why| reject(why.to_string()))?;
    let path: Vec<&Certificate> = std::iter::once(signer).chain(authorities.iter().rev()).collect();
    path_validation::check_path(path.iter().copied()).map_err(reject)?;
    path_validation::check_signer(signer).map_err(reject)?;
    match path.iter().find(|certificate| !path_validation::is_valid_at(certificate, time)) {
        Some(expired) => {
            Err(reject(format!("{}, which was not valid when the document was created", expired.subject())))
        }
        None => Ok(()),
    }
}
