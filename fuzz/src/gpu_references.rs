//! Fuzz target for NVIDIA's reference manifests, which are signed XML documents that a clean room sends.
//!
//! The input is a manifest with the placeholders `$VALUE`, `$SIGNER` and `$ROOT` for its signature and certificates,
//! and can use `template::expand`.

use std::sync::LazyLock;

use attestation::{Check, check_gpu_references, simulated};
use base64::prelude::*;
use crypto::{
    Certificate, Curve, SigningKey,
    issue::{self, Validity},
};
use roxmltree::{Document, Node};

use crate::{Reach, template};

/// A manifest in canonical form. The corpus file `rewritten` is the same document in another form.
const GENUINE: &str = include_str!("../corpus/gpu-references/canonical");

const XMLDSIG: &str = "http://www.w3.org/2000/09/xmldsig#";
const SIGNATURE_END: &str = "</ds:Signature>";

/// The documented limit on a manifest's size.
const MAX_BYTES: usize = 64 << 10;

struct Publisher {
    key: SigningKey,
    signer: Certificate,
    root: Certificate,
}

static PUBLISHER: LazyLock<Publisher> = LazyLock::new(Publisher::new);
static GENUINE_SIGNATURE: LazyLock<String> = LazyLock::new(|| {
    let signature = PUBLISHER.sign(GENUINE);
    let rewritten = include_str!("../corpus/gpu-references/rewritten");
    for manifest in [GENUINE, rewritten] {
        assert_eq!(check_gpu_references(&PUBLISHER.fill(manifest, &signature)), Ok(()));
    }
    signature
});

/// Verifies the input with the signature of the genuine manifest, and with a signature of its own, which is valid if
/// the input is in canonical form. An input is past the first checks if it is well-formed XML.
///
/// # Panics
/// Panics if the genuine signature is accepted for other content, if a comment invalidates a signature, if an added
/// element does not, or if an oversized manifest is accepted.
pub fn run(data: &[u8]) -> Reach {
    let text = template::expand(&String::from_utf8_lossy(data));
    let forged = PUBLISHER.fill(&text, &GENUINE_SIGNATURE);
    if is_accepted(&forged) {
        assert_eq!(signed_content(&forged), signed_content(GENUINE));
        return Reach::Accepted;
    }
    let signed = PUBLISHER.fill(&text, &PUBLISHER.sign(&text));
    if !is_accepted(&signed) {
        return Reach::of_rejected(signed.len() <= MAX_BYTES && Document::parse(&signed).is_ok());
    }
    let with = |addition: &str| signed.replacen(SIGNATURE_END, &format!("{SIGNATURE_END}{addition}"), 1);
    assert!(!is_accepted(&with("<Resource/>")));
    // A comment counts towards the limits on size and nodes.
    if signed.len() < MAX_BYTES / 2 && signed.matches('<').count() < 500 {
        assert!(is_accepted(&with("<!-- -->")));
    }
    Reach::Accepted
}

fn is_accepted(manifest: &str) -> bool {
    let outcome = check_gpu_references(manifest);
    match &outcome {
        Ok(()) => assert!(manifest.len() <= MAX_BYTES),
        Err(why) => assert_eq!(why.check, Check::GpuReferences),
    }
    outcome.is_ok()
}

/// Describes the elements, attributes and text outside the signature, independently of the code under test.
fn signed_content(manifest: &str) -> String {
    let document = Document::parse(manifest).expect("well-formed XML");
    let root = document.root_element();
    let signature = root.children().find(|node| node.has_tag_name((XMLDSIG, "Signature")));
    describe(root, signature.expect("a signature"))
}

fn describe(node: Node<'_, '_>, signature: Node<'_, '_>) -> String {
    if node.is_text() {
        return node.text().unwrap_or_default().escape_debug().to_string();
    }
    if !node.is_element() || node == signature {
        return String::new();
    }
    let attributes = node.attributes();
    let mut attributes: Vec<_> = attributes.map(|one| (one.namespace(), one.name(), one.value())).collect();
    attributes.sort_unstable();
    let children: String = node.children().map(|child| describe(child, signature)).collect();
    format!("\n{:?}{attributes:?}{children}\n", node.tag_name())
}

impl Publisher {
    fn new() -> Self {
        let validity = Validity { from: 0, days: 1 };
        let [root_key, key] = [(); 2].map(|()| SigningKey::generate(Curve::P384).expect("a key"));
        let root = issue::service_certificate(&root_key, "root", validity).expect("a certificate");
        let signer = issue::node_certificate(key.public(), "signer", &[], validity, &root_key, &root);
        simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
        Self { key, signer: signer.expect("a certificate"), root }
    }

    /// Signs the text outside the signature element as it is, with the namespaces of the genuine manifest.
    fn sign(&self, manifest: &str) -> String {
        let (before, rest) = manifest.split_once("<ds:Signature ").unwrap_or_default();
        let (_, after) = rest.split_once(SIGNATURE_END).unwrap_or_default();
        let digest = BASE64_STANDARD.encode(Curve::P384.hash([before, after].concat().as_bytes()));
        let signed = include_str!("gpu_references/signed_info.xml").trim_end();
        let signature = self.key.sign(signed.replace("$DIGEST", &digest).as_bytes());
        BASE64_STANDARD.encode(signature.expect("a signature"))
    }

    fn fill(&self, manifest: &str, signature: &str) -> String {
        manifest
            .replacen("$VALUE", signature, 1)
            .replacen("$SIGNER", &BASE64_STANDARD.encode(self.signer.der()), 1)
            .replacen("$ROOT", &BASE64_STANDARD.encode(self.root.der()), 1)
    }
}
