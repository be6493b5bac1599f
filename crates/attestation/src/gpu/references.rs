//! Reference values of NVIDIA for the drivers and the firmware of its GPUs (*Reference Integrity Manifests*): SWID tags (ISO/IEC 19770-2)
//! with an XML signature. The clean room sends them with the reports.
//!
//! NVIDIA signs all of them in the same way: one signature within the document, over all of it in canonical form (Canonical XML 1.1), with
//! ECDSA on P-384. Nothing else is accepted. The signed text is made here from the digest of the document, and the values are read from
//! the canonical form, so what a file has beside them counts nothing.

mod canonical_xml;

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{Certificate, Curve, Hash, Scheme};
use roxmltree::{Document, Node, ParsingOptions};

use super::check_chain;
use crate::{Check, Rejection, Result, path_validation};
use canonical_xml::{declarations, write_canonical};

/// Maximum size of a document in bytes; real ones have 26 KiB.
const MAX_BYTES: usize = 64 * 1024;

/// Maximum number of elements and texts; real ones have 200.
const MAX_NODES: u32 = 1024;

/// SHA-256 of the certificate "NVIDIA CoRIM signing Root CA".
const ROOT: &str = "12977b5115acb0381179279fffeb5a8c4d264971ebb32298023a465fa41df5d1";

/// Namespace of XML signatures.
pub(crate) const SIGNATURES: &str = "http://www.w3.org/2000/09/xmldsig#";

/// Namespace of the attributes with measurements.
pub(crate) const MEASUREMENTS: &str = "http://www.w3.org/2001/04/xmlenc#sha384";

/// Namespace of the attributes with numbers for opaque data.
pub(crate) const OPAQUE_DATA: &str = "https://docs.nvidia.com/attestation/specs/latest/opaque-data.html";

/// What is accepted at an index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Accepted {
    /// One of these measurements.
    Digests(Vec<Vec<u8>>),
    /// A number in opaque data from this one on.
    Minimum(u64),
}

/// The reference values of a driver or of a version of the firmware.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct References {
    /// The chip of the GPU, such as `GH100`.
    pub(crate) chip: String,
    /// Version of the driver or of the firmware.
    pub(crate) version: String,
    /// What is accepted of each measurement that counts, by index.
    pub(crate) measurements: BTreeMap<u16, Accepted>,
}

impl References {
    /// Verifies a document and reads its values.
    pub(crate) fn verify(text: &str) -> Result<Self> {
        let reject = |why: &str| {
            let expected = "reference values signed by NVIDIA, as XML of at most 64 KiB";
            Rejection::new(Check::GpuReferences, expected, why)
        };
        if text.len() > MAX_BYTES {
            return Err(reject("a larger document"));
        }
        let options = ParsingOptions {
            nodes_limit: MAX_NODES,
            ..ParsingOptions::default()
        };
        let document = Document::parse_with_options(text, options).map_err(|why| reject(&why.to_string()))?;
        let root = document.root_element();
        let signature = root
            .children()
            .find(|child| child.has_tag_name((SIGNATURES, "Signature")))
            .ok_or_else(|| reject("no signature"))?;
        let mut canonical = String::new();
        write_canonical(root, signature, &mut canonical);
        let signed = signed_info(&declarations(signature, None), &canonical);
        check_signature(signature, &signed).map_err(|why| reject(&why))?;
        read(&canonical).ok_or_else(|| reject("a document with a different structure"))
    }
}

/// Returns the text that is signed: the element `SignedInfo` in canonical form, with the namespaces that are in scope there.
pub(crate) fn signed_info(namespaces: &str, canonical: &str) -> String {
    let digest = BASE64_STANDARD.encode(Curve::P384.hash(canonical.as_bytes()));
    let form = "http://www.w3.org/2006/12/xml-c14n11";
    let more = "http://www.w3.org/2001/04/xmldsig-more";
    [
        format!("<ds:SignedInfo{namespaces}>"),
        format!("<ds:CanonicalizationMethod Algorithm=\"{form}\"></ds:CanonicalizationMethod>"),
        format!("<ds:SignatureMethod Algorithm=\"{more}#ecdsa-sha384\"></ds:SignatureMethod>"),
        "<ds:Reference URI=\"\"><ds:Transforms>".to_owned(),
        format!("<ds:Transform Algorithm=\"{SIGNATURES}enveloped-signature\"></ds:Transform>"),
        format!("<ds:Transform Algorithm=\"{form}\"></ds:Transform></ds:Transforms>"),
        format!("<ds:DigestMethod Algorithm=\"{more}#sha384\"></ds:DigestMethod>"),
        format!("<ds:DigestValue>{digest}</ds:DigestValue></ds:Reference></ds:SignedInfo>"),
    ]
    .concat()
}

/// Checks the signature over a text, and that its certificates lead to NVIDIA's root.
fn check_signature(signature: Node<'_, '_>, signed: &str) -> Result<(), String> {
    let values = |name: &'static str| {
        let found = signature
            .descendants()
            .filter(move |one| one.has_tag_name((SIGNATURES, name)));
        found.map(move |one| {
            let text: String = one.text().unwrap_or_default().split_ascii_whitespace().collect();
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
    key.verify(Scheme::EcdsaFixed(Curve::P384, Hash::Sha384), signed.as_bytes(), &value)
        .map_err(|why| why.to_string())
}

/// Reads a signed document in canonical form.
fn read(canonical: &str) -> Option<References> {
    let document = Document::parse(canonical).ok()?;
    let elements = || document.root_element().descendants().filter(Node::is_element);
    let about = elements().find(|one| one.tag_name().name() == "Meta")?;
    let mut measurements = BTreeMap::new();
    for resource in elements().filter(|one| one.attribute("type") == Some("Measurement")) {
        if resource.attribute("active")? == "False" {
            continue;
        }
        let index: u16 = resource.attribute("index")?.parse().ok()?;
        let accepted = match resource.attribute((OPAQUE_DATA, "minSvn")) {
            Some(minimum) => Accepted::Minimum(minimum.parse().ok()?),
            None => Accepted::Digests(digests(resource)?),
        };
        if measurements.insert(index, accepted).is_some() {
            return None;
        }
    }
    Some(References {
        chip: about.attribute("product")?.to_owned(),
        version: about.attribute("colloquialVersion")?.to_owned(),
        measurements,
    })
}

/// Returns the accepted values of a measurement.
fn digests(resource: Node<'_, '_>) -> Option<Vec<Vec<u8>>> {
    let alternatives: u8 = resource.attribute("alternatives")?.parse().ok()?;
    let value = |number: u8| {
        let digits = resource.attribute((MEASUREMENTS, format!("Hash{number}").as_str()))?;
        hex::decode(digits).ok()
    };
    (0..alternatives).map(value).collect()
}
