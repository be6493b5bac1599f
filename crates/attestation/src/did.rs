//! did:x509 identifiers, which identify a certificate holder by properties that a certificate authority has asserted.
//!
//! A certificate chain resolves `did:x509:0:sha256:<fingerprint>::<policy>:<value>[::<policy>:<value>…]` if one of its
//! CA certificates has that fingerprint (the base64url-encoded SHA-256 hash of its DER) and its leaf certificate
//! satisfies every policy. See the did:x509 method specification, version 0. The fingerprint can also use SHA-384 or
//! SHA-512. Microsoft's signing tool puts several extended key usages in one policy, as `eku:<oid>:<oid>`.

use base64::prelude::*;
use crypto::{Certificate, Hash, sha256};
use x509_parser::{asn1_rs::Oid, certificate::X509Certificate, extensions::GeneralName};

use crate::{Check, Rejection, Result, path_validation};

/// Maximum length of a did:x509 identifier, in bytes.
const MAX_BYTES: usize = 2048;
/// Maximum number of policies in a did:x509 identifier. The next constant limits the attributes in a subject policy.
/// Real identifiers have one policy and five attributes.
const MAX_POLICIES: usize = 8;
const MAX_ATTRIBUTES: usize = 32;
/// Supported fingerprint hash functions, by name.
const HASHES: [(&str, Hash); 3] = [("sha256", Hash::Sha256), ("sha384", Hash::Sha384), ("sha512", Hash::Sha512)];
/// OID of the Fulcio extension that holds the issuer of the identity token for which a certificate was issued.
const FULCIO_ISSUER: &str = "1.3.6.1.4.1.57264.1.1";

/// Checks that `chain`, ordered leaf first, resolves `did`. The chain's signatures and CA constraints are checked
/// elsewhere. Validity periods are not checked.
///
/// # Errors
/// [`Check::UvmIssuer`]
pub fn resolve(did: &str, chain: &[Certificate]) -> Result<()> {
    let reject =
        |found: String| Rejection::new(Check::UvmIssuer, "a did:x509 identifier that matches the certificates", found);
    if did.len() > MAX_BYTES {
        return Err(reject(format!("an identifier of {} bytes (the limit is {MAX_BYTES})", did.len())));
    }
    let (hash, authority, policies) = parse(did).ok_or_else(|| reject(did.to_owned()))?;
    let (leaf, authorities) = chain.split_first().ok_or_else(|| reject("no certificate".into()))?;
    let is_named =
        |certificate: &&Certificate| BASE64_URL_SAFE_NO_PAD.encode(hash.digest(certificate.der())) == authority;
    if !authorities.iter().filter(is_named).any(path_validation::is_authority) {
        return Err(reject(format!("no CA with the fingerprint {authority}")));
    }
    let leaf = path_validation::parse(leaf).map_err(reject)?;
    let broken = policies.into_iter().find(|policy| !satisfies(&leaf, policy).unwrap_or(false));
    broken.map_or(Ok(()), |policy| Err(reject(format!("a certificate that does not satisfy {policy}"))))
}

/// Normalises an identifier's fingerprint to unpadded base64url, as the specification requires. Some tools write
/// standard base64 instead.
pub fn canonical(did: &str) -> String {
    match did.split_once("::").filter(|_| did.starts_with("did:x509:")) {
        Some((head, policies)) => {
            let head = head.trim_end_matches('=').replace('+', "-").replace('/', "_");
            format!("{head}::{policies}")
        }
        None => did.to_owned(),
    }
}

/// Derives the did:x509 identifier of a chain's signer, from the root certificate's fingerprint and the leaf's common
/// name or, failing that, its organisation. Returns `None` if the leaf has neither name, or the chain does not resolve
/// the identifier.
pub fn of_signer(chain: &[Certificate]) -> Option<String> {
    let signer = path_validation::parse(chain.first()?).ok()?;
    let subject = signer.subject();
    let common = subject.iter_common_name().next().map(|name| ("CN", name));
    let (key, name) = common.or_else(|| Some(("O", subject.iter_organization().next()?)))?;
    let name = percent_encode(name.as_str().ok()?);
    let fingerprint = BASE64_URL_SAFE_NO_PAD.encode(sha256(chain.last()?.der()));
    let did = format!("did:x509:0:sha256:{fingerprint}::subject:{key}:{name}");
    resolve(&did, chain).is_ok().then_some(did)
}

/// Splits an identifier into its hash function, its fingerprint and at least one policy.
fn parse(did: &str) -> Option<(Hash, &str, Vec<&str>)> {
    let mut parts = did.split("::");
    let (name, authority) = parts.next()?.strip_prefix("did:x509:0:")?.split_once(':')?;
    let (_, hash) = HASHES.iter().find(|(known, _)| *known == name)?;
    let policies: Vec<&str> = parts.collect();
    (1..=MAX_POLICIES).contains(&policies.len()).then_some((*hash, authority, policies))
}

/// Returns whether a certificate satisfies a did:x509 policy, or `None` if the policy is malformed.
fn satisfies(leaf: &X509Certificate<'_>, policy: &str) -> Option<bool> {
    let (name, value) = policy.split_once(':')?;
    match name {
        "eku" => Some(value.split(':').all(|oid| has_extended_key_usage(leaf, oid))),
        "subject" => has_subject(leaf, value),
        "san" => has_alternative_name(leaf, value),
        "fulcio-issuer" => has_fulcio_issuer(leaf, value),
        _ => None,
    }
}

fn has_extended_key_usage(leaf: &X509Certificate<'_>, oid: &str) -> bool {
    let Ok(Some(usage)) = leaf.extended_key_usage() else {
        return false;
    };
    let usage = usage.value;
    // Compare parsed OIDs, so that only the expected OID is converted to a string, not every OID in an untrusted
    // certificate.
    let wanted = oid.parse::<Oid<'_>>().ok().filter(|parsed| parsed.to_id_string() == oid);
    let named = [
        (usage.any, "2.5.29.37.0"),
        (usage.server_auth, "1.3.6.1.5.5.7.3.1"),
        (usage.client_auth, "1.3.6.1.5.5.7.3.2"),
        (usage.code_signing, "1.3.6.1.5.5.7.3.3"),
        (usage.email_protection, "1.3.6.1.5.5.7.3.4"),
        (usage.time_stamping, "1.3.6.1.5.5.7.3.8"),
        (usage.ocsp_signing, "1.3.6.1.5.5.7.3.9"),
    ];
    named.iter().any(|(set, name)| *set && *name == oid) || wanted.is_some_and(|wanted| usage.other.contains(&wanted))
}

/// Checks that the certificate's subject contains every `key:value` pair. Keys are short names or OIDs, and each key
/// must occur only once in the policy and once in the certificate.
fn has_subject(leaf: &X509Certificate<'_>, pairs: &str) -> Option<bool> {
    if leaf.subject().iter_attributes().nth(MAX_ATTRIBUTES).is_some() {
        return None;
    }
    let parts: Vec<&str> = pairs.split(':').collect();
    let mut named: Vec<&str> = Vec::new();
    let mut all = true;
    for pair in parts.chunks(2) {
        let [key, value] = pair else { return None };
        let oid = attribute_oid(key);
        let value = percent_decode(value)?;
        if named.contains(&oid) {
            return None;
        }
        named.push(oid);
        let mut attributes = leaf.subject().iter_attributes().filter(|attr| attr.attr_type().to_id_string() == oid);
        let first = attributes.next().and_then(|attr| attr.as_str().ok());
        all &= first == Some(value.as_str()) && attributes.next().is_none();
    }
    Some(all)
}

/// Maps an attribute's short name to its OID (RFC 4514 section 3).
fn attribute_oid(key: &str) -> &str {
    match key {
        "CN" => "2.5.4.3",
        "L" => "2.5.4.7",
        "ST" => "2.5.4.8",
        "O" => "2.5.4.10",
        "OU" => "2.5.4.11",
        "C" => "2.5.4.6",
        "STREET" => "2.5.4.9",
        other => other,
    }
}

fn has_alternative_name(leaf: &X509Certificate<'_>, san: &str) -> Option<bool> {
    let (kind, value) = san.split_once(':')?;
    let value = percent_decode(value)?;
    let Ok(Some(names)) = leaf.subject_alternative_name() else {
        return Some(false);
    };
    let is_wanted = |name: &GeneralName<'_>| match (kind, name) {
        ("email", GeneralName::RFC822Name(found))
        | ("dns", GeneralName::DNSName(found))
        | ("uri", GeneralName::URI(found)) => *found == value,
        _ => false,
    };
    Some(names.value.general_names.iter().any(is_wanted))
}

/// Checks the Fulcio issuer extension, whose value is a raw string with no ASN.1 type.
fn has_fulcio_issuer(leaf: &X509Certificate<'_>, value: &str) -> Option<bool> {
    let wanted = format!("https://{}", percent_decode(value)?);
    let mut issuers = leaf.extensions().iter().filter(|extension| extension.oid.to_id_string() == FULCIO_ISSUER);
    Some(issuers.any(|extension| extension.value == wanted.as_bytes()))
}

/// Percent-decodes a value (RFC 3986 section 2.1). Everything except letters, digits, `-`, `.` and `_` must be encoded,
/// so that the encoding is unique. Returns `None` for other input, an empty value, or invalid UTF-8.
pub(crate) fn percent_decode(text: &str) -> Option<String> {
    let mut bytes = text.bytes();
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => hex_byte([bytes.next()?, bytes.next()?])?,
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' => byte,
            _ => return None,
        });
    }
    String::from_utf8(decoded).ok().filter(|text| !text.is_empty())
}

/// The inverse of [`percent_decode`].
fn percent_encode(text: &str) -> String {
    let encode = |byte: u8| match byte {
        b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

fn hex_byte(digits: [u8; 2]) -> Option<u8> {
    let mut byte = [0];
    hex::decode_to_slice(digits, &mut byte).ok()?;
    let [byte] = byte;
    Some(byte)
}
