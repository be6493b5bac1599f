//! ECDSA verification keys, and the raw components of EC, RSA and OKP public keys.

use aws_lc_rs::{
    encoding::{AsDer, PublicKeyX509Der},
    signature::{self, EcdsaVerificationAlgorithm, ParsedPublicKey, RsaPublicKeyComponents, UnparsedPublicKey},
};
use x509_parser::{
    asn1_rs::Tag, oid_registry, prelude::FromDer, public_key::PublicKey as Parsed, x509::SubjectPublicKeyInfo,
};

use crate::{
    CryptoError, Curve, Digest, Hash, Result,
    curve::fixed_signature_to_der,
    pem_file::{self, encode_pem},
    sha256_hex,
};

// SubjectPublicKeyInfo prefixes (RFC 5480) for each curve. The uncompressed point follows the prefix.
const P256_PREFIX: &str = "3059301306072a8648ce3d020106082a8648ce3d030107034200";

const P384_PREFIX: &str = "3076301006072a8648ce3d020106052b81040022036200";

const P521_PREFIX: &str = "30819b301006072a8648ce3d020106052b8104002303818600";

/// Maximum size of an RSA modulus, in bytes.
const MAX_RSA_MODULUS_BYTES: usize = 2048;

/// The SubjectPublicKeyInfo prefix for an Ed25519 key (RFC 8410). The 32-byte key follows the prefix. The next constant
/// is the equivalent for X25519.
const ED25519_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

const X25519_PREFIX: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x6e, 0x03, 0x21, 0x00];

/// An ECDSA public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    curve: Curve,
    spki: Vec<u8>,
    point: Vec<u8>,
}

impl PublicKey {
    /// Parses a key from SubjectPublicKeyInfo DER (RFC 5480).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the input is not an ECDSA key on P-256, P-384 or P-521.
    pub fn from_spki_der(der: &[u8]) -> Result<Self> {
        let (rest, info) = SubjectPublicKeyInfo::from_der(der).map_err(public_key_error)?;
        if !rest.is_empty() {
            return Err(public_key_error("trailing bytes after the key"));
        }
        let oid = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
        let curve = match oid {
            Some(oid) if oid == oid_registry::OID_EC_P256 => Curve::P256,
            Some(oid) if oid == oid_registry::OID_NIST_EC_P384 => Curve::P384,
            Some(oid) if oid == oid_registry::OID_NIST_EC_P521 => Curve::P521,
            _ => {
                return Err(public_key_error("not an ECDSA key on P-256, P-384 or P-521"));
            }
        };
        Self::from_point(curve, &info.subject_public_key.data)
    }

    /// Parses a key from PEM (`PUBLIC KEY`).
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::from_spki_der`].
    pub fn from_pem(text: &str) -> Result<Self> {
        Self::from_spki_der(&spki_from_pem(text)?)
    }

    /// Creates a key from an uncompressed point (SEC 1). Use [`Self::check_point`] to check that the point is on the
    /// curve.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the point is not uncompressed or has the wrong length.
    pub fn from_point(curve: Curve, point: &[u8]) -> Result<Self> {
        let (prefix, length) = match curve {
            Curve::P256 => (P256_PREFIX, 65),
            Curve::P384 => (P384_PREFIX, 97),
            Curve::P521 => (P521_PREFIX, 133),
        };
        if point.len() != length || point.first() != Some(&4) {
            return Err(public_key_error("not an uncompressed curve point"));
        }
        let mut spki = hex::decode(prefix).map_err(public_key_error)?;
        spki.extend_from_slice(point);
        Ok(Self { curve, spki, point: point.to_vec() })
    }

    /// Creates a key from its point's coordinates, each padded to the curve's full length.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if a coordinate has the wrong length or the point is not on the curve.
    pub fn from_coordinates(curve: Curve, x: &[u8], y: &[u8]) -> Result<Self> {
        if x.len() != y.len() {
            return Err(public_key_error("the coordinates have different lengths"));
        }
        let key = Self::from_point(curve, &[&[4], x, y].concat())?;
        key.check_point()?;
        Ok(key)
    }

    /// Checks that the point is on its curve. Without this check, an invalid point is only detected when the key is
    /// first used.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the point is not on the curve.
    pub fn check_point(&self) -> Result<()> {
        let parsed = ParsedPublicKey::new(self.algorithm(), &self.point);
        parsed.map(|_| ()).map_err(|_| public_key_error("the point is not on the curve"))
    }

    /// Returns the point's x and y coordinates.
    pub(crate) fn coordinates(&self) -> (&[u8], &[u8]) {
        let coordinates = self.point.get(1..).unwrap_or_default();
        coordinates.split_at(coordinates.len() / 2)
    }

    /// Returns the uncompressed point (SEC 1).
    pub fn point(&self) -> &[u8] {
        &self.point
    }

    /// Returns the SubjectPublicKeyInfo as DER.
    pub fn spki_der(&self) -> &[u8] {
        &self.spki
    }

    /// Returns the curve.
    pub fn curve(&self) -> Curve {
        self.curve
    }

    /// Returns the hex-encoded SHA-256 hash of the SPKI DER, which serves as a node ID and as the `kid` in ledger
    /// signatures.
    pub fn id(&self) -> String {
        sha256_hex(&self.spki)
    }

    /// Returns whether `id` identifies this key, either as [`Self::id`] or in the `did:key:z…` form that newer CCF
    /// versions can use for nodes.
    pub fn is_named(&self, id: &str) -> bool {
        id == self.id() || id == self.did_key()
    }

    /// Returns the key's `did:key` identifier, which is the base58 encoding of the curve's multicodec code followed by
    /// the compressed point.
    pub fn did_key(&self) -> String {
        let code = match self.curve {
            Curve::P256 => [0x80, 0x24],
            Curve::P384 => [0x81, 0x24],
            Curve::P521 => [0x82, 0x24],
        };
        let (x, y) = self.coordinates();
        let is_odd = y.last().is_some_and(|last| last % 2 == 1);
        let compressed = [&code[..], &[2 + u8::from(is_odd)], x].concat();
        format!("did:key:z{}", bs58::encode(compressed).into_string())
    }

    /// Returns the key as PEM (`PUBLIC KEY`).
    pub fn to_pem(&self) -> String {
        encode_pem(&pem::Pem::new("PUBLIC KEY", self.spki.clone()))
    }

    /// Verifies an r ‖ s signature over `message`, using the curve's hash function.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] if the signature is invalid.
    pub fn verify(&self, message: &[u8], raw: &[u8]) -> Result<()> {
        self.verifier(self.algorithm()).verify(message, raw).map_err(|_| CryptoError::Signature)
    }

    /// Verifies a DER signature over a 32-byte digest that was signed without being hashed again.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] if the signature is invalid.
    pub fn verify_digest_der(&self, root: &Digest, der: &[u8]) -> Result<()> {
        self.verifier(self.der_algorithm(self.curve.hash_function()))
            .verify_digest(&self.curve.prehashed(root)?, der)
            .map_err(|_| CryptoError::Signature)
    }

    /// Verifies an r ‖ s signature using `hash`, which can differ from the curve's default hash function.
    pub(crate) fn verify_fixed(&self, hash: Hash, message: &[u8], raw: &[u8]) -> Result<()> {
        let der = fixed_signature_to_der(raw, self.point.len() / 2).ok_or(CryptoError::Signature)?;
        self.verify_der(hash, message, &der)
    }

    /// Like [`Self::verify_fixed`], but for a DER signature.
    pub(crate) fn verify_der(&self, hash: Hash, message: &[u8], der: &[u8]) -> Result<()> {
        self.verifier(self.der_algorithm(hash)).verify(message, der).map_err(|_| CryptoError::Signature)
    }

    /// Returns the algorithm that verifies DER signatures on this key's curve with `hash`.
    fn der_algorithm(&self, hash: Hash) -> &'static EcdsaVerificationAlgorithm {
        match (self.curve, hash) {
            (Curve::P256, Hash::Sha256) => &signature::ECDSA_P256_SHA256_ASN1,
            (Curve::P256, Hash::Sha384) => &signature::ECDSA_P256_SHA384_ASN1,
            (Curve::P256, Hash::Sha512) => &signature::ECDSA_P256_SHA512_ASN1,
            (Curve::P384, Hash::Sha256) => &signature::ECDSA_P384_SHA256_ASN1,
            (Curve::P384, Hash::Sha384) => &signature::ECDSA_P384_SHA384_ASN1,
            (Curve::P384, Hash::Sha512) => &signature::ECDSA_P384_SHA512_ASN1,
            (Curve::P521, Hash::Sha256) => &signature::ECDSA_P521_SHA256_ASN1,
            (Curve::P521, Hash::Sha384) => &signature::ECDSA_P521_SHA384_ASN1,
            (Curve::P521, Hash::Sha512) => &signature::ECDSA_P521_SHA512_ASN1,
        }
    }

    /// Returns the algorithm that verifies r ‖ s signatures on this key's curve.
    fn algorithm(&self) -> &'static EcdsaVerificationAlgorithm {
        match self.curve {
            Curve::P256 => &signature::ECDSA_P256_SHA256_FIXED,
            Curve::P384 => &signature::ECDSA_P384_SHA384_FIXED,
            Curve::P521 => &signature::ECDSA_P521_SHA512_FIXED,
        }
    }

    fn verifier(&self, algorithm: &'static EcdsaVerificationAlgorithm) -> UnparsedPublicKey<&[u8]> {
        UnparsedPublicKey::new(algorithm, &self.point)
    }
}

/// A public key's components, as they appear in a JSON Web Key (RFC 7517). Integers are big-endian.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyParts {
    /// An elliptic curve key (`kty` EC, RFC 7518 section 6.2). The coordinates are padded to the curve's full length.
    Ec {
        /// The curve (JWK `crv`).
        curve: Curve,
        /// The x coordinate.
        x: Vec<u8>,
        /// The y coordinate.
        y: Vec<u8>,
    },
    /// An RSA key (`kty` RSA, RFC 7518 section 6.3). The integers have no leading zeros.
    Rsa {
        /// The modulus.
        n: Vec<u8>,
        /// The public exponent.
        e: Vec<u8>,
    },
    /// An octet key pair (`kty` OKP, RFC 8037).
    Okp {
        /// The curve (JWK `crv`).
        curve: OkpCurve,
        /// The public key bytes.
        x: [u8; 32],
    },
}

/// The RFC 8037 curves that have 32-byte keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OkpCurve {
    /// Ed25519, used for signatures.
    Ed25519,
    /// X25519, used for key agreement.
    X25519,
}

impl KeyParts {
    /// Parses a PEM key (`PUBLIC KEY`).
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the key type is unsupported.
    pub fn from_pem(text: &str) -> Result<Self> {
        Self::from_spki_der(&spki_from_pem(text)?)
    }

    /// Parses a key from SubjectPublicKeyInfo DER.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::from_pem`].
    pub fn from_spki_der(der: &[u8]) -> Result<Self> {
        for curve in [OkpCurve::Ed25519, OkpCurve::X25519] {
            let key = der.strip_prefix(curve.prefix()).and_then(|key| <[u8; 32]>::try_from(key).ok());
            if let Some(x) = key {
                return Ok(Self::Okp { curve, x });
            }
        }
        let (rest, info) = SubjectPublicKeyInfo::from_der(der).map_err(public_key_error)?;
        if !rest.is_empty() {
            return Err(public_key_error("trailing bytes after the key"));
        }
        match info.parsed() {
            Ok(Parsed::RSA(key)) => Ok(Self::Rsa {
                n: strip_leading_zeros(key.modulus).to_vec(),
                e: strip_leading_zeros(key.exponent).to_vec(),
            }),
            _ => Self::from_ec(&PublicKey::from_spki_der(der)?),
        }
    }

    fn from_ec(key: &PublicKey) -> Result<Self> {
        key.check_point()?;
        let (x, y) = key.coordinates();
        Ok(Self::Ec { curve: key.curve(), x: x.to_vec(), y: y.to_vec() })
    }

    /// Returns the SubjectPublicKeyInfo as DER.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the components do not form a valid key.
    pub fn to_spki_der(&self) -> Result<Vec<u8>> {
        match self {
            Self::Ec { curve, x, y } => PublicKey::from_coordinates(*curve, x, y).map(|key| key.spki_der().to_vec()),
            Self::Rsa { n, e } => rsa_spki(strip_leading_zeros(n), strip_leading_zeros(e)),
            Self::Okp { curve, x } => Ok([curve.prefix(), x].concat()),
        }
    }

    /// Returns the key as PEM (`PUBLIC KEY`).
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::to_spki_der`].
    pub fn to_pem(&self) -> Result<String> {
        Ok(encode_pem(&pem::Pem::new("PUBLIC KEY", self.to_spki_der()?)))
    }
}

impl OkpCurve {
    fn prefix(self) -> &'static [u8] {
        match self {
            Self::Ed25519 => &ED25519_PREFIX,
            Self::X25519 => &X25519_PREFIX,
        }
    }
}

/// Describes the kind of key in a SubjectPublicKeyInfo for error messages: `RSA with 2048 bits`, `EC on secp256k1`,
/// `Ed25519`.
pub fn key_kind(spki_der: &[u8]) -> String {
    let Ok((_, info)) = SubjectPublicKeyInfo::from_der(spki_der) else {
        return "of an unknown type".into();
    };
    let algorithm = info.algorithm.algorithm.to_id_string();
    let parameters = info.algorithm.parameters.as_ref();
    match algorithm.as_str() {
        "1.2.840.113549.1.1.1" => match info.parsed() {
            Ok(Parsed::RSA(key)) => format!("RSA with {} bits", bit_length(key.modulus)),
            _ => "RSA".into(),
        },
        "1.2.840.113549.1.1.10" => "RSA-PSS".into(),
        // Check the tag first, because the ASN.1 parser's `as_oid` accepts any value as an object identifier, including
        // explicit curve parameters.
        "1.2.840.10045.2.1" => {
            match parameters.filter(|curve| curve.tag() == Tag::Oid).and_then(|curve| curve.as_oid().ok()) {
                Some(curve) => format!("EC on {}", curve_name(&curve.to_id_string())),
                None => "EC on an unnamed curve".into(),
            }
        }
        "1.3.101.110" => "X25519".into(),
        "1.3.101.111" => "X448".into(),
        "1.3.101.112" => "Ed25519".into(),
        "1.3.101.113" => "Ed448".into(),
        "1.2.840.10040.4.1" => "DSA".into(),
        other => format!("of type {other}"),
    }
}

fn rsa_spki(n: &[u8], e: &[u8]) -> Result<Vec<u8>> {
    if n.is_empty() || e.is_empty() || n.len() > MAX_RSA_MODULUS_BYTES || e.len() > n.len() {
        return Err(public_key_error(format!(
            "an RSA key must have a modulus of 1 to {MAX_RSA_MODULUS_BYTES} bytes and a shorter exponent"
        )));
    }
    let der: Result<PublicKeyX509Der<'_>, _> = RsaPublicKeyComponents { n, e }.as_der();
    der.map(|der| der.as_ref().to_vec()).map_err(|_| public_key_error("not an RSA key"))
}

/// Strips leading zero bytes from a big-endian integer.
pub(crate) fn strip_leading_zeros(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number.get(zeros..).unwrap_or_default()
}

/// Returns the DER contents of a `PUBLIC KEY` PEM block.
fn spki_from_pem(pem: &str) -> Result<Vec<u8>> {
    let block = pem_file::parse_first(pem).map_err(public_key_error)?;
    match block.tag() {
        "PUBLIC KEY" => Ok(block.contents().to_vec()),
        tag => Err(public_key_error(format!("unexpected PEM block {tag:?}"))),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map_err")]
pub(crate) fn public_key_error(why: impl ToString) -> CryptoError {
    CryptoError::key("public key", why.to_string())
}

/// Returns the length of a big-endian integer in bits.
pub(crate) fn bit_length(number: &[u8]) -> usize {
    let number = strip_leading_zeros(number);
    number.first().map_or(0, |first| number.len() * 8 - first.leading_zeros() as usize)
}

fn curve_name(oid: &str) -> &str {
    match oid {
        "1.2.840.10045.3.1.7" => Curve::P256.name(),
        "1.3.132.0.34" => Curve::P384.name(),
        "1.3.132.0.35" => Curve::P521.name(),
        "1.3.132.0.10" => "secp256k1",
        "1.3.132.0.33" => "P-224",
        "1.3.36.3.3.2.8.1.1.7" => "brainpoolP256r1",
        "1.3.36.3.3.2.8.1.1.11" => "brainpoolP384r1",
        "1.3.36.3.3.2.8.1.1.13" => "brainpoolP512r1",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Curve, PeerPublicKey, SigningKey, wrap::generate_rsa_pair};

    #[test]
    fn every_kind_of_key_round_trips() {
        let rsa = generate_rsa_pair().unwrap().0;
        let curves = [Curve::P256, Curve::P384, Curve::P521];
        let ec = curves.map(|curve| SigningKey::generate(curve).unwrap().public().to_pem());
        // The example Ed25519 key from RFC 8410 section 10.1.
        let ed = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
        for pem in ec.into_iter().chain([rsa, ed.to_owned(), ed.replace("K2Vw", "K2Vu")]) {
            assert_eq!(KeyParts::from_pem(&pem).unwrap().to_pem().unwrap(), pem);
        }
    }

    #[test]
    fn invalid_key_parts_are_rejected() {
        let x = vec![1; 32];
        let y = vec![2; 32];
        for parts in [
            KeyParts::Ec { curve: Curve::P256, x: x.clone(), y: y.clone() },
            KeyParts::Ec { curve: Curve::P384, x: x.clone(), y: y.clone() },
            KeyParts::Ec { curve: Curve::P256, x: vec![1; 31], y: vec![1; 33] },
            KeyParts::Rsa { n: Vec::new(), e: vec![3] },
            KeyParts::Rsa { n: vec![0; 256], e: vec![3] },
            KeyParts::Rsa { n: vec![0xff; MAX_RSA_MODULUS_BYTES + 1], e: vec![3] },
            KeyParts::Rsa { n: vec![0xff; 256], e: vec![0] },
        ] {
            assert!(matches!(parts.to_pem(), Err(CryptoError::Key { .. })), "{parts:?}");
        }
        for text in ["", "no", "-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n"] {
            assert!(KeyParts::from_pem(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_key_input_round_trips_or_fails_without_panic(der: Vec<u8>, n: Vec<u8>, e: Vec<u8>) {
            let _ = KeyParts::from_spki_der(&der);
            if let Ok(der) = (KeyParts::Rsa { n: n.clone(), e: e.clone() }).to_spki_der() {
                prop_assert_eq!(KeyParts::from_spki_der(&der).unwrap(), KeyParts::Rsa { n: strip_leading_zeros(&n).to_vec(), e: strip_leading_zeros(&e).to_vec() });
            }
        }
    }

    #[test]
    fn did_key_matches_published_example() {
        // An example key for the `did:key` method.
        let x = "9489d3c65f1f8cb2a9fd40abc48d160e495a862fbbfbfe896ed8878e246f32f85e76129574705f8b61c263cb7f409c9c";
        let y = "cba375202fb6997c47ade113056ecade605cc34a86af70961c2b3eca5d3dc824112dcc9f1afed786a0278073aee7566f";
        let [x, y] = [x, y].map(|digits| hex::decode(digits).unwrap());
        let key = PublicKey::from_coordinates(Curve::P384, &x, &y).unwrap();
        let id = "did:key:z82Lm1MpAkeJcix9K8TMiLd5NMAhnwkjjCBeWHXyu3U4oT2MVJJKXkcVBgjGhnLBn2Kaau9";
        assert_eq!(key.did_key(), id);
        assert!(key.is_named(id) && key.is_named(&key.id()) && !key.is_named("did:key:z"));
    }

    #[test]
    fn key_kind_uses_common_algorithm_names() {
        let ec = |curve| key_kind(SigningKey::generate(curve).unwrap().public().spki_der());
        assert_eq!([Curve::P256, Curve::P384, Curve::P521].map(ec), ["EC on P-256", "EC on P-384", "EC on P-521"]);
        let rsa = PeerPublicKey::from_pem(&generate_rsa_pair().unwrap().0).unwrap();
        assert_eq!(key_kind(rsa.spki_der()), "RSA with 2048 bits");
        // An Ed25519 key with the same encoding as the example in RFC 8410 section 10.1.
        let ed = "302a300506032b6570032100".to_owned() + &"19".repeat(32);
        assert_eq!(key_kind(&hex::decode(ed).unwrap()), "Ed25519");
        // Two unsupported keys: an EC key with explicit curve parameters, which RFC 5480 section 2.1.1 forbids, and a
        // PSS-only RSA key (RFC 4055 section 1.2).
        let spelled_out = hex::decode("3014300e06072a8648ce3d02013003020101030200ff").unwrap();
        assert_eq!(key_kind(&spelled_out), "EC on an unnamed curve");
        assert_eq!(key_kind(&hex::decode("3011300b06092a864886f70d01010a030200ff").unwrap()), "RSA-PSS");
        assert_eq!(key_kind(b"no"), "of an unknown type");
    }
}
