//! The Intel-signed documents, sent by a clean room, that show whether its CPU is up to date.

use std::collections::BTreeMap;

use crypto::{Certificate, certificates_from_pem};
use dcap_qvl::{QuoteCollateralV3, quote::Quote};
use serde::Deserialize;
use serde_json::{Map, Value, value::RawValue};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use x509_parser::{prelude::FromDer, revocation_list::CertificateRevocationList};

use super::CERT_TYPE_PCK_CHAIN;
use crate::{Check, Rejection, Result, bytes::date_number, did::percent_decode, encoding};

/// The Intel-signed collateral for a quote: the status of the CPU model (*TCB info*), the quoting enclave identity, and
/// revocation lists.
///
/// The JSON format matches `dcap-qvl` and its tools. Signed objects are strings, signatures and revocation lists are
/// hex-encoded, and certificates are PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Collateral(Box<QuoteCollateralV3>);

/// For each signed object: its collateral JSON field, its field in the response from Intel's service, and the
/// collateral field that holds its signature.
const SIGNED_OBJECT_FIELDS: [(&str, &str, &str); 2] =
    [("tcb_info", "tcbInfo", "tcb_info_signature"), ("qe_identity", "enclaveIdentity", "qe_identity_signature")];

/// Collateral JSON fields that hold certificate chains.
const CHAIN_FIELDS: [&str; 4] =
    ["pck_crl_issuer_chain", "tcb_info_issuer_chain", "qe_identity_issuer_chain", "pck_certificate_chain"];

/// Collateral JSON fields that hold revocation lists.
const CRL_FIELDS: [&str; 2] = ["root_ca_crl", "pck_crl"];

impl Collateral {
    /// Parses collateral JSON, also accepting the variants that other tools produce.
    pub(crate) fn read(mut json: Value) -> serde_json::Result<Self> {
        if let Some(members) = json.as_object_mut() {
            normalize(members);
        }
        serde_json::from_value(json).map(|parts| Self(Box::new(parts)))
    }

    /// Creates empty collateral for a quote that was sent without any. Verification with empty collateral always fails.
    pub(crate) fn missing() -> Self {
        Self(Box::new(QuoteCollateralV3 {
            pck_crl_issuer_chain: String::new(),
            root_ca_crl: Vec::new(),
            pck_crl: Vec::new(),
            tcb_info_issuer_chain: String::new(),
            tcb_info: String::new(),
            tcb_info_signature: Vec::new(),
            qe_identity_issuer_chain: String::new(),
            qe_identity: String::new(),
            qe_identity_signature: Vec::new(),
            pck_certificate_chain: None,
        }))
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.0.tcb_info.is_empty()
    }

    /// Serialises the collateral to the JSON format that [`Self::from_json`] parses.
    pub fn to_json(&self) -> Value {
        serde_json::to_value(&self.0).unwrap_or_default()
    }

    pub(super) fn parts(&self) -> &QuoteCollateralV3 {
        &self.0
    }

    /// Returns a copy of the collateral without its PCK certificate chain if `quote` embeds a chain. Keeping the chain
    /// would tie the collateral to a single CPU.
    pub(super) fn for_quote(&self, quote: &Quote) -> Self {
        let mut parts = self.0.clone();
        if quote.inner_cert_type() == CERT_TYPE_PCK_CHAIN {
            parts.pck_certificate_chain = None;
        }
        Self(parts)
    }

    /// Returns the PCK certificate chain, leaf first, followed by all other certificates in the collateral. Malformed
    /// certificates are skipped.
    pub(super) fn certificates(&self, quote: &Quote) -> Vec<Certificate> {
        let chain = self.chain(quote);
        let parts = &self.0;
        let others = [&parts.tcb_info_issuer_chain, &parts.qe_identity_issuer_chain, &parts.pck_crl_issuer_chain];
        let others = others.into_iter().flat_map(|pem| certificates_from_pem(pem).unwrap_or_default());
        chain.into_iter().chain(others).collect()
    }

    /// Returns the CPU's PCK certificate chain, leaf first.
    pub(super) fn chain(&self, quote: &Quote) -> Vec<Certificate> {
        let own = self.0.pck_certificate_chain.as_deref();
        let pem = own.map_or_else(|| quote.inner_cert_data(), str::as_bytes);
        let pem = String::from_utf8_lossy(pem);
        certificates_from_pem(pem.trim_end_matches('\0')).unwrap_or_default()
    }
}

/// Converts collateral fields written by other tools to the `dcap-qvl` format.
fn normalize(members: &mut Map<String, Value>) {
    for (name, object, signature) in SIGNED_OBJECT_FIELDS {
        let text = match members.get(name) {
            Some(Value::String(text)) => text.trim_end_matches('\0').to_owned(),
            Some(response @ Value::Object(_)) => response.to_string(),
            _ => continue,
        };
        let response: BTreeMap<String, &RawValue> = serde_json::from_str(&text).unwrap_or_default();
        // Intel's signature covers the exact JSON text of the object, so extract that text without re-serialising it.
        let signed = match (response.get(object), response.get("signature")) {
            (Some(signed), Some(by)) => {
                members.insert(signature.to_owned(), by.get().trim_matches('"').into());
                signed.get().to_owned()
            }
            _ => text.clone(),
        };
        members.insert(name.to_owned(), signed.into());
    }
    for name in CHAIN_FIELDS {
        // Intel's service sends certificate chains percent-encoded in HTTP headers, and some tools store them
        // undecoded.
        let text = members.get(name).and_then(Value::as_str);
        let encoded = text.filter(|text| text.contains('%'));
        if let Some(chain) = encoded.and_then(|text| percent_decode(text.trim())) {
            members.insert(name.to_owned(), chain.into());
        }
    }
    for name in CRL_FIELDS {
        let bytes = match members.get(name) {
            Some(Value::String(text)) => text.clone().into_bytes(),
            Some(list) => encoding::bytes_from_json(list).unwrap_or_default(),
            None => continue,
        };
        members.insert(name.to_owned(), hex::encode(encoding::extract_der(&bytes)).into());
    }
    for (_, _, signature) in SIGNED_OBJECT_FIELDS {
        if let Some(bytes) = members.get(signature).and_then(encoding::bytes_from_json) {
            members.insert(signature.to_owned(), hex::encode(bytes).into());
        }
    }
}

/// Issue times of the parts of TDX evidence.
pub(super) struct Dates {
    /// Issue time of the newest part of the evidence, in Unix seconds. The quote is verified as of this time.
    pub(super) newest: i64,
    /// Issue date of the oldest document that Intel renews monthly, in the format of [`date_number`].
    pub(super) collateral: u64,
}

/// Validity period of a collateral document, in Unix seconds.
struct Period {
    part: &'static str,
    from: i64,
    until: i64,
}

/// The validity dates in a signed collateral object.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SignedObjectDates {
    issue_date: String,
    next_update: String,
}

impl Dates {
    /// Checks that every part of the evidence was valid when the newest part was issued. The newest part can be a
    /// certificate: a CPU receives a new certificate after an update, and Intel renews its signing certificates every
    /// few years.
    pub(super) fn from_collateral(collateral: &Collateral, certificates: &[Certificate]) -> Result<Self> {
        if collateral.is_missing() {
            return Err(reject("a quote without collateral".to_owned()));
        }
        let parts = collateral.parts();
        let monthly = [
            signed_object_period("TCB info", &parts.tcb_info)?,
            signed_object_period("quoting enclave identity", &parts.qe_identity)?,
            crl_period("processor revocation list", &parts.pck_crl)?,
        ];
        let yearly = crl_period("root revocation list", &parts.root_ca_crl)?;
        let certified = certificates.iter().map(Certificate::not_before);
        let issued = monthly.iter().chain([&yearly]).map(|period| period.from).chain(certified);
        let newest = issued.max().unwrap_or_default();
        if let Some(ended) = monthly.iter().chain([&yearly]).find(|period| period.until < newest) {
            let found = format!(
                "a {} that expired on {}, before another part of the collateral was issued",
                ended.part,
                date_number(ended.until)
            );
            return Err(reject(found));
        }
        let oldest = monthly.iter().map(|period| period.from).min().unwrap_or_default();
        Ok(Self { newest, collateral: date_number(oldest) })
    }
}

fn reject(found: String) -> Rejection {
    let expected = "TCB info, a quoting enclave identity and revocation lists that were all valid at the same time";
    Rejection::new(Check::TdxCollateral, expected, found)
}

/// Reads the validity period of a signed collateral object.
fn signed_object_period(part: &'static str, json: &str) -> Result<Period> {
    let odd = |why: String| reject(format!("a malformed {part}: {why}"));
    let dated: SignedObjectDates = serde_json::from_str(json).map_err(|why| odd(why.to_string()))?;
    let seconds = |text: &str| {
        let time = OffsetDateTime::parse(text, &Rfc3339).map_err(|why| odd(why.to_string()))?;
        Ok(time.unix_timestamp())
    };
    Ok(Period { part, from: seconds(&dated.issue_date)?, until: seconds(&dated.next_update)? })
}

/// Reads the validity period of a certificate revocation list.
fn crl_period(part: &'static str, der: &[u8]) -> Result<Period> {
    let odd = |why: String| reject(format!("a malformed {part}: {why}"));
    let (_, list) = CertificateRevocationList::from_der(der).map_err(|why| odd(why.to_string()))?;
    let until = list.next_update().ok_or_else(|| odd("the next update date is missing".into()))?;
    Ok(Period { part, from: list.last_update().timestamp(), until: until.timestamp() })
}
