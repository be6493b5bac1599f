//! Hybrid Public Key Encryption (HPKE, RFC 9180) to members' ECDSA keys.
//!
//! Uses base mode with one message per encapsulated key. The cipher suite is the DHKEM for the key's curve, HKDF-SHA256
//! and AES-256-GCM. The key schedule is domain-separated from signatures made with the same key, which never sign the
//! output of a key agreement.

use aws_lc_rs::{
    agreement::{self, Algorithm, ECDH_P256, ECDH_P384, ECDH_P521, PrivateKey, UnparsedPublicKey},
    hkdf::{self, HKDF_SHA256, HKDF_SHA384, HKDF_SHA512, Prk, Salt},
};
use zeroize::Zeroizing;

use crate::{AesKey, CryptoError, Curve, PublicKey, Result, SigningKey, hmac_sha256};

const VERSION: &[u8] = b"HPKE-v1";
const TAG_LEN: usize = 16;
/// Base mode, without a pre-shared key.
const MODE_BASE: u8 = 0;
/// The HPKE algorithm IDs for HKDF-SHA256 and AES-256-GCM.
const KDF_AND_AEAD: [u8; 4] = [0, 1, 0, 2];

/// Encrypts `plain` to a public key, and returns the encapsulated key followed by the ciphertext and tag. `info` binds
/// the message to its purpose: decryption requires the same value.
///
/// # Errors
/// Returns [`CryptoError::Encryption`] if the crypto provider fails.
pub fn seal(recipient: &PublicKey, info: &[u8], plain: &[u8]) -> Result<Vec<u8>> {
    let kem = Kem::for_curve(recipient.curve());
    let ephemeral = PrivateKey::generate(kem.agreement).map_err(|_| CryptoError::Encryption)?;
    let encapsulated = ephemeral.compute_public_key().map_err(|_| CryptoError::Encryption)?;
    let parties = [encapsulated.as_ref(), recipient.point()];
    let secret = kem.agree(&ephemeral, recipient.point()).ok_or(CryptoError::Encryption)?;
    let (key, iv) = kem.schedule(&secret, parties, info).ok_or(CryptoError::Encryption)?;
    let mut data = plain.to_vec();
    let tag = key.seal_in_place(&iv, b"", &mut data)?;
    Ok([encapsulated.as_ref(), &data, &tag].concat())
}

/// Decrypts the output of [`seal`].
///
/// # Errors
/// Returns [`CryptoError::Decryption`] if the key or `info` is wrong, or the data was modified.
pub fn open(recipient: &SigningKey, info: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
    open_with(recipient.public(), info, sealed, |peer| agree(recipient, peer))
}

/// Performs ECDH and returns the x coordinate, as a hardware token does. Pass the result through a KDF.
///
/// # Errors
/// Returns [`CryptoError::Decryption`] if `peer` is not on the key's curve.
pub fn agree(own: &SigningKey, peer: &PublicKey) -> Result<Zeroizing<Vec<u8>>> {
    let kem = Kem::for_curve(own.curve());
    let private = PrivateKey::from_private_key_der(kem.agreement, &own.to_pkcs8_der()?);
    let private = private.map_err(|_| CryptoError::Decryption)?;
    kem.agree(&private, peer.point()).ok_or(CryptoError::Decryption)
}

/// Decrypts the output of [`seal`] with an externally held private key. The `agree` callback must perform ECDH between
/// that key and its argument, and return the x coordinate padded to the length of the curve's order.
///
/// # Errors
/// Fails in the same cases as [`open`], and propagates errors from `agree`.
pub fn open_with<E: From<CryptoError>>(
    recipient: &PublicKey,
    info: &[u8],
    sealed: &[u8],
    agree: impl FnOnce(&PublicKey) -> Result<Zeroizing<Vec<u8>>, E>,
) -> Result<Zeroizing<Vec<u8>>, E> {
    let kem = Kem::for_curve(recipient.curve());
    let own = recipient.point();
    let (encapsulated, rest) = sealed.split_at_checked(own.len()).ok_or(CryptoError::Decryption)?;
    let (data, tag) = rest.split_last_chunk::<TAG_LEN>().ok_or(CryptoError::Decryption)?;
    let ephemeral = PublicKey::from_point(recipient.curve(), encapsulated).map_err(|_| CryptoError::Decryption)?;
    ephemeral.check_point().map_err(|_| CryptoError::Decryption)?;
    let secret = agree(&ephemeral)?;
    let (key, iv) = kem.schedule(&secret, [encapsulated, own], info).ok_or(CryptoError::Decryption)?;
    let mut plain = Zeroizing::new(Vec::with_capacity(data.len() + TAG_LEN));
    plain.extend_from_slice(data);
    key.open_in_place(&iv, b"", &mut plain, tag)?;
    Ok(plain)
}

/// The key encapsulation mechanism (KEM) parameters for a curve.
struct Kem {
    id: [u8; 2],
    agreement: &'static Algorithm,
    hash: hkdf::Algorithm,
    /// Length of the shared secret, in bytes.
    secret: usize,
}

impl Kem {
    fn for_curve(curve: Curve) -> Self {
        let (id, agreement, hash, secret) = match curve {
            Curve::P256 => (0x10, &ECDH_P256, HKDF_SHA256, 32),
            Curve::P384 => (0x11, &ECDH_P384, HKDF_SHA384, 48),
            Curve::P521 => (0x12, &ECDH_P521, HKDF_SHA512, 64),
        };
        Self { id: [0, id], agreement, hash, secret }
    }

    /// Performs ECDH between a private key and the peer's public point.
    fn agree(&self, own: &PrivateKey, peer: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let peer = UnparsedPublicKey::new(self.agreement, peer);
        agreement::agree(own, peer, (), |secret| Ok(Zeroizing::new(secret.to_vec()))).ok()
    }

    /// Runs the HPKE key schedule and returns the key and IV for the single message. `parties` holds the ephemeral
    /// public point and the recipient's public point.
    fn schedule(&self, secret: &[u8], parties: [&[u8]; 2], info: &[u8]) -> Option<(AesKey, [u8; 12])> {
        let suite = [b"KEM", &self.id[..]].concat();
        let extracted = extract(self.hash, b"", &suite, b"eae_prk", secret);
        let shared = expand(&extracted, &suite, b"shared_secret", &parties.concat(), self.secret)?;
        let suite = [b"HPKE", &self.id[..], &KDF_AND_AEAD].concat();
        let digest = |label: &[u8], value: &[u8]| hmac_sha256(b"", &[VERSION, &suite, label, value].concat());
        let context = [&[MODE_BASE][..], &digest(b"psk_id_hash", b""), &digest(b"info_hash", info)].concat();
        let secret = extract(HKDF_SHA256, &shared, &suite, b"secret", b"");
        let key = expand(&secret, &suite, b"key", &context, 32)?;
        let iv = expand(&secret, &suite, b"base_nonce", &context, 12)?;
        Some((AesKey::from_bytes(*key.first_chunk()?).ok()?, *iv.first_chunk()?))
    }
}

/// `LabeledExtract` of RFC 9180 section 4.
fn extract(hash: hkdf::Algorithm, salt: &[u8], suite: &[u8], label: &[u8], secret: &[u8]) -> Prk {
    Salt::new(hash, salt).extract(&Zeroizing::new([VERSION, suite, label, secret].concat()))
}

/// `LabeledExpand` of RFC 9180 section 4.
fn expand(key: &Prk, suite: &[u8], label: &[u8], info: &[u8], length: usize) -> Option<Zeroizing<Vec<u8>>> {
    let mut out = Zeroizing::new(vec![0; length]);
    let encoded = u16::try_from(length).ok()?.to_be_bytes();
    let parts = [&encoded[..], VERSION, suite, label, info];
    key.expand(&parts, Length(length)).and_then(|okm| okm.fill(&mut out)).ok()?;
    Some(out)
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decryption_requires_recipient_key_and_same_info() {
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let [key, other] = [(); 2].map(|()| SigningKey::generate(curve).unwrap());
            let sealed = seal(key.public(), b"share", b"secret").unwrap();
            assert_eq!(&**open(&key, b"share", &sealed).unwrap(), b"secret");
            assert_eq!(open(&other, b"share", &sealed), Err(CryptoError::Decryption));
            assert_eq!(open(&key, b"other", &sealed), Err(CryptoError::Decryption));
            for at in [0, 1, sealed.len() / 2, sealed.len() - 1] {
                let mut changed = sealed.clone();
                changed[at] ^= 1;
                assert_eq!(open(&key, b"share", &changed), Err(CryptoError::Decryption), "{at}");
                assert_eq!(open(&key, b"share", &sealed[..at]), Err(CryptoError::Decryption), "{at}");
            }
        }
    }

    /// The test vectors were encrypted by pyhpke 0.6, using HKDF-SHA256 and AES-256-GCM.
    #[test]
    fn decrypts_pyhpke_messages() {
        for (key, sealed) in [P256, P384, P521] {
            let key = SigningKey::from_pem(key).unwrap();
            assert_eq!(&**open(&key, b"cgs test", &hex::decode(sealed).unwrap()).unwrap(), b"a share of a key");
        }
    }

    const P256: (&str, &str) = (
        "-----BEGIN PRIVATE KEY-----\n\
         MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgAQIDBAUGBwgJCgsM\n\
         DQ4PEBESExQVFhcYGRobHB0eHyChRANCAARRXD1uueOWuQTT/sp/VP3NDMHpl783\n\
         XcpRWtCmw7QDX0U2vjpQ8xj7+aVHWQKiIVAr7w1X4IxTsswKVvF9n5NU\n\
         -----END PRIVATE KEY-----\n",
        "04a81e1ff8cfccbd3b74e79791f137d4dc1eb681daedc7605b3ab6e418998cf2dbc6f82b4a663b81b25f3ecd70dd6ab03116\
         c7cf23b5e657930128c891267256787083c987c35b05418f0bb8e7701052d54b712a5c8b8791770dfb94c9f753fc17",
    );
    const P384: (&str, &str) = (
        "-----BEGIN PRIVATE KEY-----\n\
         MIG2AgEAMBAGByqGSM49AgEGBSuBBAAiBIGeMIGbAgEBBDABAgMEBQYHCAkKCwwN\n\
         Dg8QERITFBUWFxgZGhscHR4fICEiIyQlJicoKSorLC0uLzChZANiAATHbyKD3alc\n\
         1JsO2ecz0pBEdONyFvEk4T0smrTPAQIcSa2cq7PQuXSZrvLwqzE/oCgmvB+DRRtc\n\
         iWKnXK/3NYjUQApilkNhVPs0PDk+kQSKbHvLrcg82KXyb+rogxVvkqE=\n\
         -----END PRIVATE KEY-----\n",
        "04ff2928f19c402c46ee7a3a2b8453f4a9b30dd5a9050136839061927a40718bae3dfc7a57ee1a670bc296d0a06e81f38031\
         9b55446a31be4d7bc4f44cb02aaccc1e29bc9e1c2fabd6cb201843e093a5a54aa4317905bc00dc235b1e6f21390c8bc7e611\
         a9d68ee4bf7f068029fbaf732fa3251e249d374a12ac3c4434dcd9ddf7",
    );
    const P521: (&str, &str) = (
        "-----BEGIN PRIVATE KEY-----\n\
         MIHuAgEAMBAGByqGSM49AgEGBSuBBAAjBIHWMIHTAgEBBEIAAQIDBAUGBwgJCgsM\n\
         DQ4PEBESExQVFhcYGRobHB0eHyAhIiMkJSYnKCkqKywtLi8wMTIzNDU2Nzg5Ojs8\n\
         PT4/QEGhgYkDgYYABAEm9+am33CHyUsMGwsZSoVmnugQ/aLq4SymQWDe1rJsRkde\n\
         vtzOrkAR2o7dXGOU4LC9QgmhUifyV0ZWJWhUp+tuRgG5okjNQBfd1ML2zCfPCjB6\n\
         GDjukjeRPYpQF2C3pjjJVzuaCgjO0wvvp6PAk4u6qncKe8N90XWVfLOkXr3jyYJu\n\
         6w==\n\
         -----END PRIVATE KEY-----\n",
        "04001a3b55218cf453313043faa7380bd935d4b2783612fb136200c9f8636264cdab1355b2b2446a91050408f719959b714f\
         66c9e346c14922b0afe5629afa3f00d67800d507a7b37577dabcb6ee07e29041539b669327c2ef7e4a87c9eeee4915ecc6c6\
         af03e521e8a8410d29c60ed488b475e761a007333b7f59a8859d3c3b06ca7413a7ec4349ba3e01a04b42ff95206ecc50784e\
         bd3621137da5902eb0cf8eea587b7d",
    );
}
