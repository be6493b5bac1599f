//! NVIDIA's reference values for its GPU drivers and firmware (*Reference Integrity Manifests*). These are SWID tags
//! (ISO/IEC 19770-2) with an XML signature, which the clean room sends along with its reports.
//!
//! NVIDIA signs every manifest in the same way, with one enveloped ECDSA P-384 signature over the whole document in
//! Canonical XML 1.1. No other form is accepted. This module rebuilds the signed data from the document's digest and
//! reads the values from the canonical form, so anything else in the file is ignored.

mod canonical_xml;

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{Certificate, Curve, Hash, Scheme};
use roxmltree::{Document, Node, ParsingOptions};

use super::check_chain;
use crate::{Check, Rejection, Result, path_validation};
use canonical_xml::{namespace_declarations, write_canonical};

/// Maximum size of a manifest, in bytes. Real manifests are 26 KiB.
const MAX_BYTES: usize = 64 * 1024;

/// Maximum number of XML element and text nodes. Real manifests have 200.
const MAX_NODES: u32 = 1024;

/// Maximum number of namespace declarations. Canonicalising an element takes time quadratic in their number, and comes
/// before the signature check.
const MAX_NAMESPACES: usize = 128;

/// SHA-256 fingerprint of the "NVIDIA CoRIM signing Root CA" certificate.
const ROOT: &str = "12977b5115acb0381179279fffeb5a8c4d264971ebb32298023a465fa41df5d1";

/// The XML Signature namespace.
pub(crate) const XMLDSIG_NAMESPACE: &str = "http://www.w3.org/2000/09/xmldsig#";

/// Namespace of the attributes that hold measurements.
pub(crate) const MEASUREMENT_NAMESPACE: &str = "http://www.w3.org/2001/04/xmlenc#sha384";

/// Namespace of the attributes that hold minimum values for opaque data.
pub(crate) const OPAQUE_DATA_NAMESPACE: &str = "https://docs.nvidia.com/attestation/specs/latest/opaque-data.html";

/// The accepted values for one measurement index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReferenceValue {
    /// The measurement must equal one of these digests.
    Digests(Vec<Vec<u8>>),
    /// The numeric opaque data entry must be at least this value.
    Minimum(u64),
}

/// The reference values for one driver version or firmware version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReferenceManifest {
    /// The GPU chip, such as `GH100`.
    pub(crate) chip: String,
    /// The driver or firmware version.
    pub(crate) version: String,
    /// The accepted values for each active measurement, by index.
    pub(crate) measurements: BTreeMap<u16, ReferenceValue>,
}

impl ReferenceManifest {
    /// Verifies a manifest's signature and reads its reference values.
    pub(crate) fn verify(text: &str) -> Result<Self> {
        let reject = |why: &str| {
            let expected = "reference values signed by NVIDIA, as XML of at most 64 KiB";
            Rejection::new(Check::GpuReferences, expected, why)
        };
        if text.len() > MAX_BYTES {
            return Err(reject("a larger document"));
        }
        if text.matches("xmlns").count() > MAX_NAMESPACES {
            return Err(reject("too many namespace declarations"));
        }
        let options = ParsingOptions { nodes_limit: MAX_NODES, ..ParsingOptions::default() };
        let document = Document::parse_with_options(text, options).map_err(|why| reject(&why.to_string()))?;
        let root = document.root_element();
        let signature = root
            .children()
            .find(|child| child.has_tag_name((XMLDSIG_NAMESPACE, "Signature")))
            .ok_or_else(|| reject("no signature"))?;
        let mut canonical = String::new();
        write_canonical(root, signature, &mut canonical);
        let signed = signed_info(&namespace_declarations(signature, None), &canonical);
        check_signature(signature, &signed).map_err(|why| reject(&why))?;
        parse_manifest(&canonical).ok_or_else(|| reject("a document with a different structure"))
    }
}

/// Builds the data that is signed: the `SignedInfo` element in canonical form, including the namespaces that are in
/// scope.
pub(crate) fn signed_info(namespaces: &str, canonical: &str) -> String {
    let digest = BASE64_STANDARD.encode(Curve::P384.hash(canonical.as_bytes()));
    let form = "http://www.w3.org/2006/12/xml-c14n11";
    let more = "http://www.w3.org/2001/04/xmldsig-more";
    [
        format!("<ds:SignedInfo{namespaces}>"),
        format!("<ds:CanonicalizationMethod Algorithm=\"{form}\"></ds:CanonicalizationMethod>"),
        format!("<ds:SignatureMethod Algorithm=\"{more}#ecdsa-sha384\"></ds:SignatureMethod>"),
        "<ds:Reference URI=\"\"><ds:Transforms>".to_owned(),
        format!("<ds:Transform Algorithm=\"{XMLDSIG_NAMESPACE}enveloped-signature\"></ds:Transform>"),
        format!("<ds:Transform Algorithm=\"{form}\"></ds:Transform></ds:Transforms>"),
        format!("<ds:DigestMethod Algorithm=\"{more}#sha384\"></ds:DigestMethod>"),
        format!("<ds:DigestValue>{digest}</ds:DigestValue></ds:Reference></ds:SignedInfo>"),
    ]
    .concat()
}

/// Verifies the XML signature over `signed`, and checks that its certificates chain to NVIDIA's root.
fn check_signature(signature: Node<'_, '_>, signed: &str) -> Result<(), String> {
    let values = |name: &'static str| {
        let found = signature.descendants().filter(move |node| node.has_tag_name((XMLDSIG_NAMESPACE, name)));
        found.map(move |node| {
            let text: String = node.text().unwrap_or_default().split_ascii_whitespace().collect();
            BASE64_STANDARD.decode(text).map_err(|why| format!("{name}: {why}"))
        })
    };
    let certificates = values("X509Certificate").map(|der| Certificate::from_der(&der?).map_err(|why| why.to_string()));
    let certificates = certificates.collect::<Result<Vec<_>, _>>()?;
    check_chain(&certificates, ROOT)?;
    let signer = certificates.first().ok_or("no certificate")?;
    path_validation::check_signer(signer)?;
    let value = values("SignatureValue").next().ok_or("no signature")??;
    let key = signer.peer_public_key().map_err(|why| why.to_string())?;
    key.verify(Scheme::EcdsaFixed(Curve::P384, Hash::Sha384), signed.as_bytes(), &value).map_err(|why| why.to_string())
}

/// Reads the reference values from a signed manifest in canonical form.
fn parse_manifest(canonical: &str) -> Option<ReferenceManifest> {
    let document = Document::parse(canonical).ok()?;
    let elements = || document.root_element().descendants().filter(Node::is_element);
    let about = elements().find(|node| node.tag_name().name() == "Meta")?;
    let mut measurements = BTreeMap::new();
    for resource in elements().filter(|node| node.attribute("type") == Some("Measurement")) {
        if resource.attribute("active")? == "False" {
            continue;
        }
        let index: u16 = resource.attribute("index")?.parse().ok()?;
        let accepted = match resource.attribute((OPAQUE_DATA_NAMESPACE, "minSvn")) {
            Some(minimum) => ReferenceValue::Minimum(minimum.parse().ok()?),
            None => ReferenceValue::Digests(digests(resource)?),
        };
        if measurements.insert(index, accepted).is_some() {
            return None;
        }
    }
    Some(ReferenceManifest {
        chip: about.attribute("product")?.to_owned(),
        version: about.attribute("colloquialVersion")?.to_owned(),
        measurements,
    })
}

/// Returns the accepted digests for a measurement.
fn digests(resource: Node<'_, '_>) -> Option<Vec<Vec<u8>>> {
    let alternatives: u8 = resource.attribute("alternatives")?.parse().ok()?;
    let value = |number: u8| {
        let digits = resource.attribute((MEASUREMENT_NAMESPACE, format!("Hash{number}").as_str()))?;
        hex::decode(digits).ok()
    };
    (0..alternatives).map(value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_namespaces_are_rejected_before_canonicalisation() {
        let found = |count: usize| {
            let declarations: String = (1..count).map(|number| format!(" xmlns:n{number}='u'")).collect();
            let text = format!("<a{declarations}><Signature xmlns='{XMLDSIG_NAMESPACE}'/></a>");
            ReferenceManifest::verify(&text).unwrap_err().found
        };
        assert_eq!(found(MAX_NAMESPACES), "a different root");
        assert_eq!(found(MAX_NAMESPACES + 1), "too many namespace declarations");
    }
}
