//! Looks up objects in a PKCS#11 token: private keys and their associated public keys and certificates.

use crypto::{Certificate, Curve, PublicKey};
use cryptoki::{
    mechanism::Mechanism,
    object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle},
    session::Session,
};

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::Pkcs11Result;
use crate::TokenReference;

/// Maximum number of keys listed in an error message.
const MAX_SHOWN: usize = 8;
/// DER-encoded object identifiers of the supported curves.
const CURVES: [(&[u8], Curve); 3] = [
    (&[0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7], Curve::P256),
    (P384, Curve::P384),
    (&[0x06, 5, 0x2b, 0x81, 4, 0, 0x23], Curve::P521),
];
const P384: &[u8] = &[0x06, 5, 0x2b, 0x81, 4, 0, 0x22];

/// Finds the objects of `class` that match a reference. Tries each interpretation of the reference's ID in turn, and
/// returns the first non-empty result.
fn find_matching(session: &Session, class: ObjectClass, reference: &TokenReference) -> Pkcs11Result<Vec<ObjectHandle>> {
    let label = reference.object.as_ref().map(|label| Attribute::Label(label.clone().into_bytes()));
    let template: Vec<_> = [Some(Attribute::Class(class)), label].into_iter().flatten().collect();
    if reference.ids.is_empty() {
        return session.find_objects(&template);
    }
    for id in &reference.ids {
        let found = session.find_objects(&[&template[..], &[Attribute::Id(id.clone())]].concat())?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// Returns the private keys that match a reference.
pub(super) fn private_keys(session: &Session, reference: &TokenReference) -> Pkcs11Result<Vec<ObjectHandle>> {
    find_matching(session, ObjectClass::PRIVATE_KEY, reference)
}

/// Returns the certificates that match a reference.
pub(super) fn certificates(session: &Session, reference: &TokenReference) -> Pkcs11Result<Vec<Certificate>> {
    parse_certificates(session, find_matching(session, ObjectClass::CERTIFICATE, reference)?)
}

/// Parses the certificates that are stored persistently in the token, and skips session objects. For example, a YubiKey
/// exposes a key attestation as a session object with the same ID and public key as the owner's certificate.
fn parse_certificates(session: &Session, objects: Vec<ObjectHandle>) -> Pkcs11Result<Vec<Certificate>> {
    let mut found = Vec::new();
    for object in objects {
        let attributes = session.get_attributes(object, &[AttributeType::Token, AttributeType::Value])?;
        if attributes.contains(&Attribute::Token(false)) {
            continue;
        }
        for attribute in attributes {
            if let Attribute::Value(der) = attribute {
                found.extend(Certificate::from_der(&der));
            }
        }
    }
    found.dedup();
    Ok(found)
}

/// Formats private keys for an error message, using the URI attributes that distinguish them.
pub(super) fn describe(session: &Session, keys: &[ObjectHandle]) -> Pkcs11Result<String> {
    let mut described = Vec::new();
    for key in keys.iter().take(MAX_SHOWN) {
        let parts = session.get_attributes(*key, &[AttributeType::Label, AttributeType::Id])?;
        let parts = parts.into_iter().filter(is_given).filter_map(|part| match part {
            Attribute::Label(label) => Some(format!("object={}", percent_encode(&label, NON_ALPHANUMERIC))),
            Attribute::Id(id) => {
                Some(format!("id={}", id.iter().map(|byte| format!("%{byte:02x}")).collect::<String>()))
            }
            _ => None,
        });
        described.push(parts.collect::<Vec<_>>().join(";"));
    }
    Ok(described.join(", "))
}

/// Lists the labels of all private keys, for an error message.
pub(super) fn labels(session: &Session) -> Pkcs11Result<String> {
    let mut labels = Vec::new();
    for key in session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY)])?.into_iter().take(MAX_SHOWN) {
        for attribute in session.get_attributes(key, &[AttributeType::Label])? {
            if let Attribute::Label(label) = attribute {
                labels.push(format!("{:?}", String::from_utf8_lossy(&label)));
            }
        }
    }
    Ok(if labels.is_empty() { String::new() } else { format!(", which contains {}", labels.join(", ")) })
}

/// Returns whether the token requires the PIN for every signature with `key`.
pub(super) fn requires_pin_per_signature(session: &Session, key: ObjectHandle) -> Pkcs11Result<bool> {
    let attributes = session.get_attributes(key, &[AttributeType::AlwaysAuthenticate])?;
    Ok(attributes.iter().any(|attribute| matches!(attribute, Attribute::AlwaysAuthenticate(true))))
}

fn is_given(attribute: &Attribute) -> bool {
    match attribute {
        Attribute::Id(value) | Attribute::Label(value) => !value.is_empty(),
        _ => false,
    }
}

/// The public key or certificate objects that may belong to a private key.
#[derive(Debug)]
struct RelatedObjects {
    objects: Vec<ObjectHandle>,
    /// Whether these public key or certificate objects are known to belong to the private key that was looked up, and
    /// not to another key in the token.
    is_certain: bool,
}

impl RelatedObjects {
    /// Finds the objects of `class` that have the same ID and label as `key`. Falls back to matching only the ID, and
    /// then only the label.
    fn for_key(session: &Session, key: ObjectHandle, class: ObjectClass) -> Pkcs11Result<Self> {
        let same = session.get_attributes(key, &[AttributeType::Id, AttributeType::Label])?;
        let same: Vec<Attribute> = same.into_iter().filter(is_given).collect();
        let with =
            |class, attributes: &[Attribute]| session.find_objects(&[&[Attribute::Class(class)], attributes].concat());
        let attempts = std::iter::once(&same[..]).chain(same.chunks(1)).filter(|attributes| !attributes.is_empty());
        for attributes in attempts {
            let objects = with(class, attributes)?;
            if !objects.is_empty() {
                let is_certain = with(ObjectClass::PRIVATE_KEY, attributes)?.len() == 1;
                return Ok(Self { objects, is_certain });
            }
        }
        Ok(Self { objects: Vec::new(), is_certain: true })
    }
}

/// Returns the certificate for a private key, if exactly one certificate matches its public key.
pub(super) fn certificate_of(
    session: &Session,
    key: ObjectHandle,
    public: &PublicKey,
) -> Pkcs11Result<Option<Certificate>> {
    let mut found =
        parse_certificates(session, RelatedObjects::for_key(session, key, ObjectClass::CERTIFICATE)?.objects)?;
    found.retain(|certificate| certificate.public_key().is_ok_and(|key| key == *public));
    let one = found.pop();
    Ok(one.filter(|_| found.is_empty()))
}

/// The candidate public keys for a private key. Empty if the token does not expose any, or if the key type is
/// unsupported.
#[derive(Debug)]
pub(super) struct PublicKeys {
    pub(super) found: Vec<PublicKey>,
    /// Whether there is a single candidate that is known to be correct. Otherwise a test signature must identify the
    /// right key.
    pub(super) is_certain: bool,
}

/// Returns the candidate public keys for a private key.
pub(super) fn public_keys(session: &Session, key: ObjectHandle) -> Pkcs11Result<PublicKeys> {
    let attributes = session.get_attributes(key, &[AttributeType::PublicKeyInfo])?;
    let stored = attributes.into_iter().find_map(|attribute| match attribute {
        Attribute::PublicKeyInfo(spki) => PublicKey::from_spki_der(&spki).ok(),
        _ => None,
    });
    if let Some(stored) = stored {
        return Ok(PublicKeys { found: vec![stored], is_certain: true });
    }
    let RelatedObjects { objects, mut is_certain } = RelatedObjects::for_key(session, key, ObjectClass::PUBLIC_KEY)?;
    let mut found = Vec::new();
    for object in objects {
        found.extend(read_public_key(session, object)?);
    }
    if found.is_empty() {
        let certificates = RelatedObjects::for_key(session, key, ObjectClass::CERTIFICATE)?;
        is_certain = certificates.is_certain;
        let certificates = parse_certificates(session, certificates.objects)?;
        found.extend(certificates.iter().filter_map(|certificate| certificate.public_key().ok()));
    }
    found.dedup();
    Ok(PublicKeys { is_certain: is_certain && found.len() <= 1, found })
}

fn read_public_key(session: &Session, object: ObjectHandle) -> Pkcs11Result<Option<PublicKey>> {
    let mut curve = None;
    let mut point = None;
    for attribute in session.get_attributes(object, &[AttributeType::EcParams, AttributeType::EcPoint])? {
        match attribute {
            Attribute::EcParams(oid) => curve = CURVES.iter().find(|(known, _)| *known == oid).map(|(_, curve)| *curve),
            Attribute::EcPoint(bytes) => point = Some(bytes),
            _ => {}
        }
    }
    Ok(curve.zip(point).and_then(|(curve, point)| parse_point(curve, &point)))
}

/// Parses an EC point. The PKCS#11 standard wraps the point in an OCTET STRING, but some tokens omit the wrapper.
fn parse_point(curve: Curve, bytes: &[u8]) -> Option<PublicKey> {
    let length = match curve {
        Curve::P256 => 65,
        Curve::P384 => 97,
        Curve::P521 => 133,
    };
    let start = bytes.len().checked_sub(length).filter(|header| *header <= 3)?;
    PublicKey::from_point(curve, bytes.get(start..)?).ok().filter(|key| key.check_point().is_ok())
}

/// Generates a P-384 key that cannot be exported from the token.
pub(super) fn generate(session: &Session, label: &str, id: &[u8]) -> Pkcs11Result<()> {
    let common = || [Attribute::Token(true), Attribute::Label(label.into()), Attribute::Id(id.into())];
    let public = [Attribute::EcParams(P384.into()), Attribute::Verify(true), Attribute::Private(false)];
    let private = [
        Attribute::KeyType(KeyType::EC),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Sign(true),
        // Allow ECDH, which is needed to decrypt data that is encrypted to the member.
        Attribute::Derive(true),
    ];
    let public: Vec<_> = common().into_iter().chain(public).collect();
    let private: Vec<_> = common().into_iter().chain(private).collect();
    session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private).map(|_| ())
}

#[cfg(test)]
mod tests {
    use crypto::SigningKey;

    use super::*;

    #[test]
    fn ec_points_parse_with_and_without_octet_string() {
        for (curve, header) in [(Curve::P256, &[4, 65][..]), (Curve::P384, &[4, 97]), (Curve::P521, &[4, 0x81, 133])] {
            let key = SigningKey::generate(curve).unwrap();
            let point = key.public().point();
            assert_eq!(parse_point(curve, point).as_ref(), Some(key.public()));
            assert_eq!(parse_point(curve, &[header, point].concat()).as_ref(), Some(key.public()));
            assert_eq!(parse_point(curve, &point[1..]), None);
        }
    }
}
