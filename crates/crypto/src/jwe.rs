//! Encrypts data to a pod's session key, using the flattened JSON serialisation of JSON Web Encryption (RFC 7516) and
//! the algorithms that key broker clients support.

use aws_lc_rs::{
    agreement::{self, Algorithm, ECDH_P256, ECDH_P384, ECDH_P521, PrivateKey, UnparsedPublicKey},
    key_wrap::{AES_256, AesKek, KeyWrap as _},
};
use base64::prelude::*;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::{
    AesKey, CryptoError, Curve, PeerPublicKey, PublicKey, Result, jwk, pem_file::encode_pem, random_bytes,
    sha256_parts, wrap::rsa_oaep_encrypt,
};

/// Key agreement with an ephemeral key, and AES key wrap (RFC 7518 section 4.6).
const ECDH: &str = "ECDH-ES+A256KW";

/// RSAES-OAEP with SHA-256 for both hashes (RFC 7518 section 4.3).
const RSA: &str = "RSA-OAEP-256";

/// Content encryption: AES-256-GCM (RFC 7518 section 5.3).
const CONTENT: &str = "A256GCM";

/// The public key to which a JWE is encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JweRecipient(RecipientKey);

#[derive(Debug, Clone, PartialEq, Eq)]
enum RecipientKey {
    Ec(PublicKey),
    /// A PEM-encoded RSA public key.
    Rsa(String),
}

impl JweRecipient {
    /// Parses a JSON Web Key (RFC 7517) whose `alg` is `ECDH-ES+A256KW` or `RSA-OAEP-256`.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] if the algorithm is unsupported, a field is missing or malformed, or the key cannot
    /// be used for encryption.
    pub fn from_jwk(jwk: &Value) -> Result<Self> {
        let text = |name| jwk::text(jwk, name).map_err(session_key_error);
        let (kind, algorithm) = (text("kty")?, text("alg")?);
        if ![("EC", ECDH), ("RSA", RSA)].contains(&(kind, algorithm)) {
            return Err(session_key_error(format!(
                "keys of type {kind:?} with the algorithm {algorithm:?} are not supported; use {ECDH} or {RSA}"
            )));
        }
        let key = PeerPublicKey::from_parts(jwk::read(jwk).map_err(session_key_error)?)?;
        if let Some(key) = key.as_ecdsa() {
            return Ok(Self(RecipientKey::Ec(key.clone())));
        }
        let pem = encode_pem(&pem::Pem::new("PUBLIC KEY", key.spki_der()));
        crate::wrap::check_encryption_key(&pem)?;
        Ok(Self(RecipientKey::Rsa(pem)))
    }

    /// Encrypts `plain` and returns the JWE as JSON.
    ///
    /// The Confidential Containers client re-serialises the protected header before decrypting, so the fields must be
    /// in the client's order: `alg`, `enc`, `epk`, and within `epk`, `crv`, `kty`, `x`, `y`.
    ///
    /// # Errors
    /// Returns [`CryptoError::Encryption`] or [`CryptoError::Randomness`] if the crypto provider fails.
    pub fn encrypt(&self, plain: &[u8]) -> Result<String> {
        let content_key = Zeroizing::new(random_bytes::<32>()?);
        let (header, encrypted_key) = match &self.0 {
            RecipientKey::Ec(key) => wrap_by_agreement(key, &content_key)?,
            RecipientKey::Rsa(pem) => {
                let header = format!(r#"{{"alg":"{RSA}","enc":"{CONTENT}"}}"#);
                (header, rsa_oaep_encrypt(pem, &*content_key)?)
            }
        };
        let protected = BASE64_URL_SAFE_NO_PAD.encode(header);
        let iv = random_bytes::<12>()?;
        let mut data = plain.to_vec();
        let tag = AesKey::from_bytes(*content_key)?.seal_in_place(&iv, protected.as_bytes(), &mut data)?;
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        Ok(format!(
            r#"{{"protected":"{protected}","encrypted_key":"{}","iv":"{}","ciphertext":"{}","tag":"{}"}}"#,
            encode(&encrypted_key),
            encode(&iv),
            encode(&data),
            encode(&tag),
        ))
    }
}

fn ecdh_algorithm(curve: Curve) -> &'static Algorithm {
    match curve {
        Curve::P256 => &ECDH_P256,
        Curve::P384 => &ECDH_P384,
        Curve::P521 => &ECDH_P521,
    }
}

/// Wraps the content key with a key derived by ephemeral ECDH. Returns the protected header and the wrapped key.
fn wrap_by_agreement(recipient: &PublicKey, content_key: &[u8; 32]) -> Result<(String, Vec<u8>)> {
    let failed = |_| CryptoError::Encryption;
    let curve = recipient.curve();
    let ephemeral = PrivateKey::generate(ecdh_algorithm(curve)).map_err(failed)?;
    let public = ephemeral.compute_public_key().map_err(failed)?;
    let peer = UnparsedPublicKey::new(ecdh_algorithm(curve), recipient.point());
    let agreed = agreement::agree(&ephemeral, peer, CryptoError::Encryption, |secret| Ok(derive(secret)))?;
    let kek = AesKek::new(&AES_256, &*agreed).map_err(failed)?;
    let mut wrapped = vec![0; content_key.len() + 8];
    let length = kek.wrap(content_key, &mut wrapped).map_err(failed)?.len();
    wrapped.truncate(length);

    let public = Value::Object(PublicKey::from_point(curve, public.as_ref())?.to_jwk());
    let header = format!(r#"{{"alg":"{ECDH}","enc":"{CONTENT}","epk":{public}}}"#);
    Ok((header, wrapped))
}

/// Derives the 256-bit wrapping key from the ECDH shared secret, using a single round of the Concat KDF with empty
/// party information (RFC 7518 section 4.6.2).
fn derive(secret: &[u8]) -> Zeroizing<[u8; 32]> {
    const ROUND: [u8; 4] = 1_u32.to_be_bytes();
    const ALGORITHM_ID_LENGTH: [u8; 4] = 14_u32.to_be_bytes();
    const EMPTY_PARTY_INFO: [u8; 4] = [0; 4];
    const BITS: [u8; 4] = 256_u32.to_be_bytes();
    let parts =
        [&ROUND[..], secret, &ALGORITHM_ID_LENGTH, ECDH.as_bytes(), &EMPTY_PARTY_INFO, &EMPTY_PARTY_INFO, &BITS];
    Zeroizing::new(sha256_parts(&parts))
}

fn session_key_error(why: String) -> CryptoError {
    CryptoError::key("session key", why)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{SigningKey, wrap::rsa_oaep_decrypt};

    /// Decrypts a JWE with the recipient's PEM private key.
    fn open(jwe: &str, private_pem: &str) -> Result<Vec<u8>> {
        let jwe: Value = serde_json::from_str(jwe).unwrap();
        let part = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(jwe[name].as_str().unwrap()).unwrap();
        let header: Value = serde_json::from_slice(&part("protected")).unwrap();
        let encrypted_key = part("encrypted_key");
        let content_key: Zeroizing<Vec<u8>> = if header["alg"] == RSA {
            rsa_oaep_decrypt(private_pem, &encrypted_key)?
        } else {
            let own = SigningKey::from_pem(private_pem).unwrap();
            let number = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(header["epk"][name].as_str().unwrap()).unwrap();
            let peer = [&[4][..], &number("x"), &number("y")].concat();
            let algorithm = ecdh_algorithm(own.curve());
            let private = PrivateKey::from_private_key(algorithm, &own.scalar().unwrap()).unwrap();
            let peer = UnparsedPublicKey::new(algorithm, peer);
            let agreed = agreement::agree(&private, peer, CryptoError::Decryption, |secret| Ok(derive(secret)))?;
            let mut plain = vec![0; 32];
            let kek = AesKek::new(&AES_256, &*agreed).unwrap();
            let unwrapped = kek.unwrap(&encrypted_key, &mut plain);
            unwrapped.map_err(|_| CryptoError::Decryption)?;
            Zeroizing::new(plain)
        };
        let key = AesKey::from_bytes(content_key.as_slice().try_into().unwrap())?;
        let mut data = part("ciphertext");
        let protected = jwe["protected"].as_str().unwrap().as_bytes();
        let iv = part("iv").try_into().unwrap();
        key.open_in_place(&iv, protected, &mut data, &part("tag").try_into().unwrap())?;
        Ok(data)
    }

    /// Reads a recorded key broker session from `$CGS_SAMPLES/key-broker`, which is outside the repository.
    fn recording(name: &str) -> Value {
        let file = outside_samples::path(&format!("key-broker/{name}.json"));
        serde_json::from_slice(&std::fs::read(file).expect(name)).unwrap()
    }

    /// Returns the public key as a JWK, in the form that clients send.
    fn jwk_of(key: &SigningKey) -> Value {
        let mut jwk = Value::Object(key.public().to_jwk());
        jwk["alg"] = ECDH.into();
        jwk
    }

    /// Extracts the client's public key, and the key broker's response encrypted to that key, from a recorded key
    /// broker session.
    fn exchange(recording: &Value) -> (Value, String) {
        let exchanges = recording["exchanges"].as_array().unwrap();
        let attested: Value = serde_json::from_str(exchanges[1]["request"]["body"].as_str().unwrap()).unwrap();
        let answer = exchanges[2]["response"]["body"].as_str().unwrap();
        (attested["runtime-data"]["tee-pubkey"].clone(), answer.to_owned())
    }

    #[test]
    #[ignore = "needs $CGS_SAMPLES/key-broker"]
    fn jwe_matches_recorded_key_broker_responses() {
        for (name, header) in [
            ("resource-pod", r#"{"alg":"ECDH-ES+A256KW","enc":"A256GCM","epk":{"crv":"P-256","kty":"EC","x":""#),
            ("key-rsa", r#"{"alg":"RSA-OAEP-256","enc":"A256GCM"}"#),
        ] {
            let recording = recording(name);
            let private = recording["session_keys"][0].as_str().unwrap();
            let (jwk, theirs) = exchange(&recording);
            assert!(open(&theirs, private).is_ok(), "{name}");
            let ours = JweRecipient::from_jwk(&jwk).unwrap().encrypt("é\0".as_bytes()).unwrap();
            assert_eq!(open(&ours, private).unwrap(), "é\0".as_bytes(), "{name}");
            let ours: Value = serde_json::from_str(&ours).unwrap();
            let protected = BASE64_URL_SAFE_NO_PAD.decode(ours["protected"].as_str().unwrap()).unwrap();
            assert!(String::from_utf8(protected).unwrap().starts_with(header), "{name}");
        }
    }

    #[test]
    fn jwe_round_trips_on_all_curves_and_rejects_other_keys() {
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let key = SigningKey::generate(curve).unwrap();
            let jwe = JweRecipient::from_jwk(&jwk_of(&key)).unwrap().encrypt(b"").unwrap();
            assert_eq!(open(&jwe, &key.to_pem().unwrap()).unwrap(), b"");
            let other = SigningKey::generate(curve).unwrap().to_pem().unwrap();
            assert_eq!(open(&jwe, &other), Err(CryptoError::Decryption));
        }
    }

    #[test]
    fn invalid_jwk_error_identifies_field() {
        let good = jwk_of(&SigningKey::generate(Curve::P256).unwrap());
        for (name, value, expected) in [
            ("alg", json!("RSA1_5"), "RSA1_5"),
            ("crv", json!("P-192"), "P-192"),
            ("x", json!("?"), "x is not valid base64url"),
            ("x", json!("AAAA"), "different lengths"),
            ("x", good["y"].clone(), "not on the curve"),
            ("y", Value::Null, "y is missing"),
            ("kty", json!("AKP"), "AKP"),
        ] {
            let mut jwk = good.clone();
            jwk[name] = value;
            let why = JweRecipient::from_jwk(&jwk).unwrap_err().to_string();
            assert!(why.contains(expected), "{name}: {why}");
        }
    }
}
