//! X.509 certificate parsing, key usage checks and signature verification.

use std::net::IpAddr;

use base64::prelude::*;
use x509_parser::{
    certificate::X509Certificate,
    oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME,
    prelude::{FromDer, GeneralName},
};

use crate::{
    CryptoError, PeerPublicKey, PublicKey, Result, Scheme, peer_key,
    pem_file::{self, encode_pem},
    public_key::public_key_error,
    sha256_hex,
};

/// Maximum size of a DER certificate, in bytes. TLS does not accept larger certificates either.
pub const MAX_CERTIFICATE_BYTES: usize = 64 << 10;

/// Maximum number of certificates in a PEM bundle. For comparison, operating systems ship about 150 trusted roots.
pub const MAX_CERTIFICATES: usize = 256;

/// Maximum size of a PEM certificate bundle, in bytes.
pub const MAX_PEM_BYTES: usize = 512 << 10;

/// Prefix of a URI that identifies an object by its SHA-256 digest (RFC 6920).
pub(crate) const DIGEST_URI_PREFIX: &str = "ni:///sha-256;";

/// An X.509 certificate (RFC 5280), stored as DER together with its commonly used fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    der: Vec<u8>,
    spki: Vec<u8>,
    subject: String,
    not_before: i64,
    not_after: i64,
}

impl Certificate {
    /// Parses a certificate from DER.
    ///
    /// # Errors
    /// [`CryptoError::Certificate`] if it is malformed, has trailing bytes, or is longer than
    /// [`MAX_CERTIFICATE_BYTES`].
    pub fn from_der(der: &[u8]) -> Result<Self> {
        check_size("a certificate", der.len(), MAX_CERTIFICATE_BYTES)?;
        let parsed = parse(der)?;
        Ok(Self {
            der: der.to_vec(),
            spki: parsed.public_key().raw.to_vec(),
            subject: parsed.subject().to_string(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
        })
    }

    /// Parses the first certificate in a PEM string.
    ///
    /// # Errors
    /// Returns [`CryptoError::Certificate`] if the input is malformed or contains no certificate.
    pub fn from_pem(text: &str) -> Result<Self> {
        let first = certificates_from_pem(text)?.into_iter().next();
        first.ok_or_else(|| CryptoError::Certificate("no PEM block of a certificate".into()))
    }

    /// Returns the certificate as DER.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Returns the certificate as PEM.
    pub fn to_pem(&self) -> String {
        encode_pem(&pem::Pem::new("CERTIFICATE", self.der.clone()))
    }

    /// Returns the hex-encoded SHA-256 hash of the DER, which serves as a member or user ID.
    pub fn id(&self) -> String {
        sha256_hex(&self.der)
    }

    /// Returns the member ID that the certificate claims. For a renewed certificate, this is the digest of the member's
    /// first certificate. Otherwise, it is [`Self::id`].
    ///
    /// The claim is not verified: whoever creates a certificate can put any ID in it.
    pub fn member_id(&self) -> String {
        parse(&self.der).ok().and_then(|parsed| digest_from_san(&parsed)).unwrap_or_else(|| self.id())
    }

    /// Returns the subject's public key.
    ///
    /// # Errors
    /// [`CryptoError::Key`] if it is not an ECDSA key.
    pub fn public_key(&self) -> Result<PublicKey> {
        PublicKey::from_spki_der(&self.spki)
    }

    /// Returns the subject's public key as SubjectPublicKeyInfo DER, regardless of key type.
    pub fn spki_der(&self) -> &[u8] {
        &self.spki
    }

    /// Returns the subject name, such as `CN=CCF Service`.
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Returns the start of the validity period, in seconds since the Unix epoch.
    pub fn not_before(&self) -> i64 {
        self.not_before
    }

    /// Returns the end of the validity period, in seconds since the Unix epoch.
    pub fn not_after(&self) -> i64 {
        self.not_after
    }

    /// Returns the time at which to start warning about expiry, in seconds since the Unix epoch. This is 30 days before
    /// expiry, or the start of the last third of the validity period if that period is shorter than 90 days.
    pub fn expiry_warning_from(&self) -> i64 {
        const MAX_WARNING_SECONDS: i64 = 30 * 86_400;
        self.not_after - MAX_WARNING_SECONDS.min(self.not_after.saturating_sub(self.not_before) / 3)
    }

    /// Returns whether both certificates have the same key, subject and subject alternative names.
    ///
    /// # Errors
    /// Returns [`CryptoError::Certificate`] if either certificate cannot be parsed.
    pub fn has_same_owner(&self, other: &Self) -> Result<bool> {
        let own = parse(&self.der)?;
        let others = parse(&other.der)?;
        let is_same_subject = own.subject().as_raw() == others.subject().as_raw();
        Ok(self.spki == other.spki && is_same_subject && alternative_names(&own) == alternative_names(&others))
    }

    /// Returns the DNS names and IP addresses among the subject alternative names, in the form in which certificates
    /// are requested: `dNSName:localhost` or `iPAddress:127.0.0.1`.
    pub fn host_names(&self) -> Vec<String> {
        let Ok(parsed) = parse(&self.der) else {
            return Vec::new();
        };
        let describe = |name: &GeneralName<'_>| match *name {
            GeneralName::DNSName(name) => Some(format!("dNSName:{name}")),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?;
                Some(format!("iPAddress:{ip}"))
            }
            _ => None,
        };
        let extension = parsed.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|names| &names.value.general_names);
        names.filter_map(describe).collect()
    }

    /// Checks that `issuer`'s ECDSA key signed this certificate. Validity dates and extensions are not checked.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] for an invalid signature, or [`CryptoError::Certificate`] if the algorithm is
    /// not ECDSA.
    pub fn verify_issued_by(&self, issuer: &Self) -> Result<()> {
        let parsed = parse(&self.der)?;
        match peer_key::scheme_of(&parsed.signature_algorithm)? {
            Scheme::Ecdsa(_) => self.verify_peer(issuer),
            _ => Err(CryptoError::Certificate("the signature is not ECDSA".into())),
        }
    }
}

/// Parses all certificates in a PEM string, ignoring other block types.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if the PEM or a certificate is malformed, or the input exceeds
/// [`MAX_PEM_BYTES`] or [`MAX_CERTIFICATES`].
pub fn certificates_from_pem(text: &str) -> Result<Vec<Certificate>> {
    check_size("a text with certificates", text.len(), MAX_PEM_BYTES)?;
    let blocks = pem_file::parse_all(text).map_err(CryptoError::Certificate)?;
    let certificates: Vec<_> = blocks.iter().filter(|block| block.tag() == "CERTIFICATE").collect();
    if certificates.len() > MAX_CERTIFICATES {
        let why = format!("there are {} certificates; there may be {MAX_CERTIFICATES}", certificates.len());
        return Err(CryptoError::Certificate(why));
    }
    certificates.into_iter().map(|block| Certificate::from_der(block.contents())).collect()
}

/// Returns the hex-encoded digest from a subject alternative name that starts with [`DIGEST_URI_PREFIX`].
fn digest_from_san(certificate: &X509Certificate<'_>) -> Option<String> {
    let names = certificate.subject_alternative_name().ok()??;
    let digest = names.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(name) => name.strip_prefix(DIGEST_URI_PREFIX),
        _ => None,
    });
    let digest = BASE64_URL_SAFE_NO_PAD.decode(digest?).ok()?;
    (digest.len() == 32).then(|| hex::encode(digest))
}

/// Returns the raw value of the subject alternative name extension.
fn alternative_names<'a>(certificate: &X509Certificate<'a>) -> Option<&'a [u8]> {
    let names = certificate.extensions().iter().find(|extension| extension.oid == OID_X509_EXT_SUBJECT_ALT_NAME);
    names.map(|names| names.value)
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>> {
    let (rest, parsed) = X509Certificate::from_der(der).map_err(|why| CryptoError::Certificate(why.to_string()))?;
    if rest.is_empty() {
        Ok(parsed)
    } else {
        Err(CryptoError::Certificate("trailing bytes after the certificate".into()))
    }
}

fn check_size(what: &str, bytes: usize, most: usize) -> Result<()> {
    if bytes <= most {
        return Ok(());
    }
    Err(CryptoError::Certificate(format!("{what} has {bytes} bytes; there may be {most}")))
}

// Checks of a certificate's intended use, based on its extensions.

impl Certificate {
    /// Returns whether `keyUsage` permits the key to sign certificates (RFC 5280 section 4.2.1.3). Strict verifiers
    /// reject authorities without it: `openssl verify -x509_strict`, and Python since 3.13.
    #[must_use]
    pub fn may_sign_certificates(&self) -> bool {
        let Ok(parsed) = parse(&self.der) else { return false };
        parsed.key_usage().ok().flatten().is_some_and(|usage| usage.value.key_cert_sign())
    }

    /// Returns whether this is a server certificate that is also marked as a CA, as `openssl req -x509` creates them.
    /// Verifiers that follow RFC 5280 (webpki) reject a server that presents one, even if it is a trust anchor.
    #[must_use]
    pub fn is_server_and_authority(&self) -> bool {
        parse(&self.der).is_ok_and(|parsed| parsed.is_ca()) && !self.host_names().is_empty()
    }
}

// Support for external parties' certificates, which may use RSA keys.

impl Certificate {
    /// Returns the subject's public key, which can be of any type that [`PeerPublicKey`] supports.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] for an unsupported key type or size.
    pub fn peer_public_key(&self) -> Result<PeerPublicKey> {
        PeerPublicKey::from_spki_der(&self.spki)
    }

    /// Checks that `issuer`'s key (RSA, ECDSA or Ed25519) signed this certificate. Validity dates and extensions are
    /// not checked.
    ///
    /// # Errors
    /// Returns [`CryptoError::Signature`] for an invalid signature, or [`CryptoError::Certificate`] for an unsupported
    /// algorithm.
    pub fn verify_peer(&self, issuer: &Self) -> Result<()> {
        let parsed = parse(&self.der)?;
        let signed = parsed.tbs_certificate.as_ref();
        let outer = outer_signature_algorithm(&self.der, signed, &parsed.signature_value.data);
        let outer = outer.ok_or_else(|| CryptoError::Certificate("it is not DER around its signed part".into()))?;
        let is_same = !outer.is_empty() && signed.windows(outer.len()).any(|inner| inner == outer);
        if !is_same || parsed.signature_algorithm != parsed.tbs_certificate.signature {
            return Err(CryptoError::Certificate("two signature algorithms".into()));
        }
        let scheme = peer_key::scheme_of(&parsed.signature_algorithm)?;
        issuer.peer_public_key()?.verify(scheme, parsed.tbs_certificate.as_ref(), &parsed.signature_value.data)
    }
}

impl PeerPublicKey {
    /// Parses a key from a `PUBLIC KEY` or `CERTIFICATE` PEM block. For a certificate, everything except the key is
    /// ignored.
    ///
    /// # Errors
    /// Returns [`CryptoError::Key`] in the same cases as [`Self::from_spki_der`], or [`CryptoError::Certificate`] for a
    /// malformed certificate.
    pub fn from_pem(text: &str) -> Result<Self> {
        let block = pem_file::parse_first(text).map_err(public_key_error)?;
        match block.tag() {
            "CERTIFICATE" => Certificate::from_der(block.contents())?.peer_public_key(),
            "PUBLIC KEY" => Self::from_spki_der(block.contents()),
            tag => Err(public_key_error(format!("PEM block is a {tag:?}"))),
        }
    }
}

/// Returns the certificate's outer `signatureAlgorithm` bytes, or `None` if the encoding around the signed part is not
/// strict DER. The check is needed because the parser accepts other tags and lengths there, and the signature does not
/// cover those bytes.
fn outer_signature_algorithm<'a>(der: &'a [u8], signed: &[u8], signature: &[u8]) -> Option<&'a [u8]> {
    let bits = [der_header(0x03, signature.len() + 1), vec![0], signature.to_vec()].concat();
    let heads = (2..=5).filter_map(|length| Some(der_header(0x30, der.len().checked_sub(length)?)));
    let head = heads.into_iter().find(|head| der.starts_with(head))?;
    der.strip_prefix(head.as_slice())?.strip_prefix(signed)?.strip_suffix(bits.as_slice())
}

/// Encodes the tag and length of a DER value.
fn der_header(tag: u8, length: usize) -> Vec<u8> {
    let bytes: Vec<u8> = length.to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    match bytes.as_slice() {
        [] => vec![tag, 0],
        [one @ ..=0x7f] => vec![tag, *one],
        many => [&[tag, 0x80 | u8::try_from(many.len()).unwrap_or(0x7f)], many].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Curve, SigningKey, issue};

    #[test]
    fn d38_expiry_warnings_leave_time_to_renew() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let near = |days: u32| {
            let made = issue::self_signed(&key, "CN=x", &[], issue::Validity { from: 1_700_000_000, days }).unwrap();
            (made.not_after() - made.expiry_warning_from()) / 3600
        };
        assert_eq!([near(365), near(90), near(30), near(1)], [30 * 24, 30 * 24 - 1, 10 * 24 - 1, 7]);
    }

    #[test]
    fn same_owner_compares_key_subject_and_sans() {
        let [key, other] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let made = |key: &SigningKey, subject: &str, name: &str, from: i64| {
            issue::self_signed(key, subject, &[name.to_owned()], issue::Validity { from, days: 1 }).unwrap()
        };
        let one = made(&key, "CN=x", "dNSName:a", 0);
        let same = |other: &Certificate| one.has_same_owner(other).unwrap();
        assert!(same(&made(&key, "CN=x", "dNSName:a", 1_700_000_000)));
        assert!(!same(&made(&other, "CN=x", "dNSName:a", 0)));
        assert!(!same(&made(&key, "CN=y", "dNSName:a", 0)));
        assert!(!same(&made(&key, "CN=x", "dNSName:b", 0)));
    }

    #[test]
    fn oversized_certificates_and_bundles_are_rejected() {
        let refused = |text: &str| certificates_from_pem(text).unwrap_err().to_string();
        let key = SigningKey::generate(Curve::P256).unwrap();
        let one = issue::self_signed(&key, "CN=x", &[], issue::Validity { from: 0, days: 1 }).unwrap().to_pem();
        assert_eq!(certificates_from_pem(&one.repeat(MAX_CERTIFICATES)).unwrap().len(), MAX_CERTIFICATES);
        assert!(refused(&one.repeat(MAX_CERTIFICATES + 1)).contains("257 certificates; there may be 256"));
        assert!(refused(&" ".repeat(MAX_PEM_BYTES + 1)).contains("has 524289 bytes; there may be 524288"));
        let large = encode_pem(&pem::Pem::new("CERTIFICATE", vec![0x30; MAX_CERTIFICATE_BYTES + 1]));
        assert!(refused(&large).contains("a certificate has 65537 bytes; there may be 65536"));
    }

    /// A certificate that is both a server certificate and a CA, created with `openssl req -x509 -newkey ec -pkeyopt
    /// ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost`.
    const OPENSSL_CERTIFICATE: &str = include_str!("certificate/server-and-authority.pem");

    #[test]
    fn self_signed_ca_used_as_server_certificate_is_detected() {
        let server = Certificate::from_pem(OPENSSL_CERTIFICATE).unwrap();
        assert!(server.is_server_and_authority());
        assert!(!server.may_sign_certificates(), "it has no keyUsage");
        let key = SigningKey::generate(Curve::P256).unwrap();
        let validity = issue::Validity { from: 1_700_000_000, days: 2 };
        let names = ["dNSName:localhost".to_owned()];
        let plain = issue::self_signed(&key, "localhost", &names, validity).unwrap();
        let authority = issue::service_certificate(&key, "authority", validity).unwrap();
        assert!(!plain.is_server_and_authority() && !authority.is_server_and_authority());
        assert!(authority.may_sign_certificates());
    }

    #[test]
    fn non_canonical_certificate_encoding_is_rejected() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let validity = issue::Validity { from: 1_700_000_000, days: 2 };
        let made = issue::self_signed(&key, "CN=x", &[], validity).unwrap();
        made.verify_peer(&made).unwrap();
        let refused = |der: &[u8]| Certificate::from_der(der).and_then(|changed| changed.verify_peer(&made)).is_err();
        for at in 0..made.der().len() {
            for bit in 0..8 {
                let mut changed = made.der().to_vec();
                changed[at] ^= 1 << bit;
                assert!(refused(&changed), "byte {at}, bit {bit}");
            }
        }
        let [0x30, 0x82, rest @ ..] = made.der() else { panic!("a long sequence") };
        assert!(refused(&[&[0x30, 0x83, 0], rest].concat()), "a longer length");
    }

    #[test]
    fn der_lengths_are_minimal() {
        let heads = [0, 0x7f, 0x80, 0xff, 0x100, 0x1_0000].map(|length| hex::encode(der_header(0x30, length)));
        assert_eq!(heads, ["3000", "307f", "308180", "3081ff", "30820100", "3083010000"]);
    }
}
