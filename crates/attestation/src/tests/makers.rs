//! A test vendor that signs utility VM (UVM) endorsements.

use base64::prelude::*;
use coset::{CoseSign1Builder, Header, HeaderBuilder, Label, TaggedCborSerializable as _, cbor::value::Value, iana};
use crypto::sha256;
use rcgen::{ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose};

use super::forge::{Authority, authority, params_with_common_name};
use crate::{Check, Trail, uvm};

/// The extended key usage OID in a UVM vendor's signing certificate.
pub(super) const USAGE: &str = "1.3.6.1.4.1.311.76.59.1.2";

/// A test UVM vendor with a certificate chain of signer, intermediate and root.
pub(super) struct TestUvmVendor {
    pub(super) chain: Vec<Authority>,
    /// The `iss` header of the next endorsement that this vendor signs. The fields below set the rest of that
    /// endorsement.
    pub(super) iss: Option<Value>,
    pub(super) feed: Option<Value>,
    pub(super) content_type: Option<&'static str>,
    pub(super) more: Vec<(Label, Value)>,
    pub(super) critical: bool,
    pub(super) payload: Vec<u8>,
}

impl TestUvmVendor {
    pub(super) fn new() -> Self {
        Self::from_params(Authority::root("root", 1), authority("issuer", KeyUsagePurpose::KeyCertSign), signer())
    }

    pub(super) fn from_params(
        root: Authority,
        issuer: rcgen::CertificateParams,
        signer: rcgen::CertificateParams,
    ) -> Self {
        let issuer = root.issue(issuer);
        let signer = issuer.issue(signer);
        Self::with_chain(vec![signer, issuer, root])
    }

    pub(super) fn with_chain(chain: Vec<Authority>) -> Self {
        let mut maker = Self {
            chain,
            iss: None,
            feed: Some("feed".into()),
            content_type: Some("application/json"),
            more: Vec::new(),
            critical: false,
            payload: payload(&"ab".repeat(48), "7"),
        };
        maker.iss = Some(maker.did(maker.chain.len() - 1, &format!("::eku:{USAGE}")).into());
        maker
    }

    pub(super) fn did(&self, authority: usize, policies: &str) -> String {
        let fingerprint = BASE64_URL_SAFE_NO_PAD.encode(sha256(self.chain[authority].certificate.der()));
        format!("did:x509:0:sha256:{fingerprint}{policies}")
    }

    pub(super) fn certificates(&self) -> Value {
        Value::Array(self.chain.iter().map(|ca| Value::Bytes(ca.certificate.der().to_vec())).collect())
    }

    pub(super) fn header(&self) -> Header {
        let mut header = HeaderBuilder::new().algorithm(iana::Algorithm::ES384).build();
        header.content_type = self.content_type.map(|text| coset::ContentType::Text(text.into()));
        if self.more.iter().all(|(label, _)| *label != Label::Int(33)) {
            header.rest.push((Label::Int(33), self.certificates()));
        }
        for (name, value) in [("iss", &self.iss), ("feed", &self.feed)] {
            header.rest.extend(value.clone().map(|value| (Label::Text(name.into()), value)));
        }
        header.rest.extend(self.more.clone());
        if self.critical {
            header.crit.push(coset::RegisteredLabelWithPrivate::Text("feed".into()));
        }
        header
    }

    pub(super) fn sign(&self) -> Vec<u8> {
        let key = &self.chain[0].key;
        let message = CoseSign1Builder::new()
            .protected(self.header())
            .payload(self.payload.clone())
            .create_signature(b"", |data| key.sign(data).unwrap())
            .build();
        message.to_tagged_vec().unwrap()
    }

    pub(super) fn verify(&self) -> Result<uvm::Endorsement, Check> {
        verify(&self.sign())
    }
}

/// Returns the default parameters for the signer's certificate.
pub(super) fn signer() -> rcgen::CertificateParams {
    let mut params = params_with_common_name("signer");
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    let usage: Vec<u64> = USAGE.split('.').map(|part| part.parse().unwrap()).collect();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Other(usage)];
    params
}

pub(super) fn payload(measurement: &str, svn: &str) -> Vec<u8> {
    format!(r#"{{"x-ms-sevsnpvm-launchmeasurement":"{measurement}","x-ms-sevsnpvm-guestsvn":"{svn}"}}"#).into_bytes()
}

pub(super) fn verify(message: &[u8]) -> Result<uvm::Endorsement, Check> {
    uvm::verify(message, &mut Trail::new()).map_err(|rejection| rejection.check)
}

/// Returns the rejection for an endorsement with an empty payload.
pub(super) fn empty_payload_rejection() -> crate::Rejection {
    let maker = TestUvmVendor { payload: Vec::new(), ..TestUvmVendor::new() };
    uvm::verify(&maker.sign(), &mut Trail::new()).unwrap_err()
}
