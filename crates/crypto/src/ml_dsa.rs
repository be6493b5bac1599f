use aws_lc_rs::signature::{ML_DSA_44, ML_DSA_65, ML_DSA_87, PqdsaVerificationAlgorithm, UnparsedPublicKey};
use coset::cbor::{Value, de::from_reader_with_recursion_limit};

use crate::{CryptoError, Result, sha256_hex};

const KEY_DESCRIPTION: &str = "ML-DSA public key";
/// COSE key labels (RFC 9052, RFC 9964) for the key type, the algorithm and the public key bytes.
const KEY_LABELS: [i64; 3] = [1, 3, -1];
/// The COSE key type `AKP` (Algorithm Key Pair), for keys whose format is determined by their algorithm.
const KEY_TYPE: i64 = 7;

/// An ML-DSA parameter set.
#[derive(Debug, PartialEq, Eq)]
struct ParameterSet {
    /// The last component of the OID 2.16.840.1.101.3.4.3.x.
    oid: u8,
    /// The COSE algorithm ID.
    cose: [i64; 1],
    key_bytes: u16,
    algorithm: &'static PqdsaVerificationAlgorithm,
}

static PARAMETER_SETS: [ParameterSet; 3] = [
    ParameterSet { oid: 17, cose: [-48], key_bytes: 1312, algorithm: &ML_DSA_44 },
    ParameterSet { oid: 18, cose: [-49], key_bytes: 1952, algorithm: &ML_DSA_65 },
    ParameterSet { oid: 19, cose: [-50], key_bytes: 2592, algorithm: &ML_DSA_87 },
];

/// A public key for ML-DSA (FIPS 204), a post-quantum signature scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MlDsaKey {
    parameters: &'static ParameterSet,
    key: Vec<u8>,
}

impl MlDsaKey {
    /// Parses a key from SubjectPublicKeyInfo DER (RFC 9881).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the input is not an ML-DSA key.
    pub fn from_spki_der(der: &[u8]) -> Result<Self> {
        let with = |parameters: &'static ParameterSet| {
            let key = der.len().checked_sub(parameters.key_bytes.into()).and_then(|start| der.get(start..))?;
            Some(Self { parameters, key: key.to_vec() })
        };
        let mut keys = PARAMETER_SETS.iter().filter_map(with);
        keys.find(|key| key.spki_der() == der)
            .ok_or_else(|| CryptoError::key(KEY_DESCRIPTION, "the key has a different type"))
    }

    /// Parses a COSE key (RFC 9964).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the input is not an ML-DSA key.
    pub fn from_cose_key(bytes: &[u8]) -> Result<Self> {
        let malformed = || CryptoError::key(KEY_DESCRIPTION, "expected an ML-DSA COSE key");
        let mut rest = bytes;
        let decoded: Value = from_reader_with_recursion_limit(&mut rest, 4).map_err(|_| malformed())?;
        let fields = decoded.as_map().filter(|_| rest.is_empty()).ok_or_else(malformed)?;
        let field = |label: i64| fields.iter().find(|(found, _)| *found == Value::from(label)).map(|(_, value)| value);
        let [kind, algorithm, key] = KEY_LABELS.map(field);
        if kind != Some(&Value::from(KEY_TYPE)) {
            return Err(malformed());
        }
        let parameters = PARAMETER_SETS
            .iter()
            .find(|candidate| candidate.cose.iter().any(|cose| algorithm == Some(&Value::from(*cose))));
        let found = parameters.zip(key.and_then(Value::as_bytes));
        let found = found.filter(|(parameters, key)| key.len() == usize::from(parameters.key_bytes));
        let (parameters, key) = found.ok_or_else(malformed)?;
        Ok(Self { parameters, key: key.clone() })
    }

    /// Returns the key as SubjectPublicKeyInfo DER.
    pub fn spki_der(&self) -> Vec<u8> {
        // The algorithm identifier takes 13 bytes, and the BIT STRING header takes 5.
        let length = self.parameters.key_bytes + 18;
        let bits = self.parameters.key_bytes + 1;
        let algorithm = [0x30, 11, 6, 9, 0x60, 0x86, 0x48, 1, 101, 3, 4, 3, self.parameters.oid];
        let mut der =
            [&[0x30, 0x82][..], &length.to_be_bytes(), &algorithm, &[3, 0x82], &bits.to_be_bytes(), &[0]].concat();
        der.extend_from_slice(&self.key);
        der
    }

    /// Returns the key ID, which is the hex-encoded SHA-256 hash of the DER key, as for other key types.
    pub fn id(&self) -> String {
        sha256_hex(self.spki_der())
    }

    /// Returns this key's COSE algorithm ID as a one-element slice.
    pub(crate) fn cose_algorithms(&self) -> &'static [i64] {
        &self.parameters.cose
    }

    /// Verifies a signature.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] if the signature is invalid.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<()> {
        let key = UnparsedPublicKey::new(self.parameters.algorithm, &self.key);
        key.verify(message, signature).map_err(|_| CryptoError::Signature)
    }
}

#[cfg(test)]
mod tests {
    use coset::cbor::ser::into_writer;
    use rcgen::{KeyPair, PKCS_ML_DSA_44, PKCS_ML_DSA_65, PKCS_ML_DSA_87, PublicKeyData, SigningKey};

    use super::*;

    fn cose_key(alg: i64, key: &[u8]) -> Vec<u8> {
        let fields = [(1, Value::from(7)), (3, Value::from(alg)), (-1, Value::Bytes(key.to_vec()))];
        let mut bytes = Vec::new();
        into_writer(&Value::Map(fields.map(|(label, value)| (label.into(), value)).to_vec()), &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn ml_dsa_keys_verify_signatures_in_each_encoding() {
        for (algorithm, cose) in [(&PKCS_ML_DSA_44, -48), (&PKCS_ML_DSA_65, -49), (&PKCS_ML_DSA_87, -50)] {
            let pair = KeyPair::generate_for(algorithm).unwrap();
            let der = pair.subject_public_key_info();
            let key = MlDsaKey::from_spki_der(&der).unwrap();
            assert_eq!((key.spki_der(), key.id()), (der.clone(), sha256_hex(&der)));
            assert_eq!(MlDsaKey::from_cose_key(&cose_key(cose, pair.der_bytes())), Ok(key.clone()));
            let signature = pair.sign(b"message").unwrap();
            key.verify(b"message", &signature).unwrap();
            assert_eq!(key.verify(b"other", &signature), Err(CryptoError::Signature));
            assert!(MlDsaKey::from_cose_key(&cose_key(-7, pair.der_bytes())).is_err());
            assert!(MlDsaKey::from_spki_der(&der[..der.len() - 1]).is_err());
            assert!(MlDsaKey::from_spki_der(&[&der[..], &[0]].concat()).is_err());
        }
        let other = KeyPair::generate().unwrap();
        assert!(MlDsaKey::from_spki_der(&other.subject_public_key_info()).is_err());
    }
}
