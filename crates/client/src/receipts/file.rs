//! Receipt file formats (JSON and COSE) and their verification.

use std::fmt::Display;

use crate::{ClientError, Receipt, Service, TxId};
use base64::prelude::*;
use crypto::{Certificate, Digest};
use ledger::{
    LedgerError,
    receipt::{self, Components, ReceiptError, attach_to_cose, attached_to_cose, cose_components, verify_cose_receipt},
};
use serde_json::{Map, Value, json};

use crate::receipts::{
    content::{Content, tampered_error},
    statement::{self, ProvenStatement},
};

/// Labels of the extra headers in a COSE receipt.
const COSE_ENTRY: &str = "cgs.entry";

const COSE_MEMBERS: &str = "cgs.members";

/// First byte of a COSE receipt, which encodes CBOR tag 18.
const COSE_TAG: u8 = 0xd2;

/// A receipt together with its transaction's writes.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Proof {
    /// The verified receipt.
    pub receipt: Receipt,
    /// The ledger entry, verified against the receipt.
    pub entry: Option<Vec<u8>>,
    /// Certificates of the members that voted in the transaction.
    pub members: Vec<Certificate>,
    /// Why the ledger entry is unavailable, if `entry` is `None`.
    pub missing: Option<String>,
}

impl Proof {
    /// Returns the transaction's public writes, or `None` if the ledger entry is unavailable.
    pub fn content(&self) -> Option<Content> {
        let components = self.receipt.components().ok().flatten()?;
        Some(Content::new(&components.read_entry(self.entry.as_ref()?).ok()?, &self.members))
    }

    /// Returns the receipt in CCF's JSON format, extended with the `writes`, `members` and `entry` fields.
    pub fn to_json(&self) -> Value {
        let receipt = json!(self.receipt);
        let mut file = Map::new();
        let components = self.receipt.components().ok().flatten();
        let entry = self.entry.as_ref().and_then(|bytes| components.as_ref()?.read_entry(bytes).ok());
        if let Some(entry) = entry {
            file.insert("writes".into(), Content::new(&entry, &[]).writes());
            let members = self.members.iter().map(|member| (member.id(), member.to_pem().into()));
            file.insert("members".into(), Value::Object(members.collect()));
        }
        file.extend(receipt.as_object().cloned().unwrap_or_default());
        file.extend(self.entry.as_ref().map(|bytes| ("entry".to_owned(), BASE64_STANDARD.encode(bytes).into())));
        file.into()
    }

    /// Attaches the ledger entry and the member certificates to a COSE receipt.
    ///
    /// # Errors
    /// Fails if `receipt` is not a COSE receipt.
    pub fn to_cose(&self, receipt: &[u8]) -> Result<Vec<u8>, LedgerError> {
        let Some(entry) = &self.entry else {
            return Ok(receipt.to_vec());
        };
        let with_entry = attach_to_cose(receipt, COSE_ENTRY, std::slice::from_ref(entry))?;
        let members: Vec<Vec<u8>> = self.members.iter().map(|member| member.der().to_vec()).collect();
        attach_to_cose(&with_entry, COSE_MEMBERS, &members)
    }
}

/// The verified content of a receipt file.
#[derive(Debug)]
#[non_exhaustive]
pub struct Proven {
    /// The transaction ID, or `None` for a signature transaction.
    pub tx_id: Option<TxId>,
    /// The signed Merkle root.
    pub root: Digest,
    /// Digest of the application's claims.
    pub claims_digest: Option<Digest>,
    /// ID of the node that signed the root. `None` for a COSE receipt, which the service itself signs.
    pub node_id: Option<String>,
    /// The transaction's public writes, if the file includes them.
    pub content: Option<Content>,
    /// The registered statement, if the file is a transparent statement.
    pub statement: Option<ProvenStatement>,
}

/// An error from verifying a receipt file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The file is not in a supported receipt format.
    #[error("the file is not a receipt: {0}")]
    Other(String),
    /// The file is a receipt, but it failed verification.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The supplied certificate belongs to a member or node mentioned in the file, not to the service. This says
    /// nothing about the receipt's validity.
    #[error("the certificate belongs to {0}, not to the service")]
    Certificate(&'static str),
}

/// Verifies a JSON receipt, COSE receipt or transparent statement against the service certificate.
pub fn verify(file: Vec<u8>, service: &Certificate) -> Result<Proven, VerifyError> {
    if file.first() == Some(&COSE_TAG) {
        let is_statement = statement::is_statement(&file);
        let verify = if is_statement { verify_statement } else { verify_cose };
        return Ok(verify(&file, service)?);
    }
    let other = |why: &dyn Display| VerifyError::Other(why.to_string());
    let text = strict_input::text::decode(file).map_err(|why| other(&why))?;
    // Reject duplicate JSON keys, which could display different writes from the writes that are verified.
    let file = strict_input::json::from_unique_json(text.as_bytes()).map_err(|why| other(&why))?;
    drop(text);
    let receipt: Receipt = serde::Deserialize::deserialize(&file).map_err(|why: serde_json::Error| other(&why))?;
    verify_json(&receipt, &file, service).map_err(|why| match certificate_owner(&receipt, &file, service) {
        Some(owner) if why.is_of_other_service() => VerifyError::Certificate(owner),
        _ => why.into(),
    })
}

/// Returns `a node` or `a member`, for use in an error message, if `certificate` belongs to the node that signed the
/// receipt or to a member that the receipt file lists. Returns `None` otherwise.
fn certificate_owner(receipt: &Receipt, file: &Value, certificate: &Certificate) -> Option<&'static str> {
    let is_node = Certificate::from_pem(&receipt.cert).is_ok_and(|node| node.spki_der() == certificate.spki_der());
    let is_member = file.get("members").is_some_and(|members| members.get(certificate.id()).is_some());
    if is_node { Some("a node") } else { is_member.then_some("a member") }
}

fn verify_json(found: &Receipt, file: &Value, service: &Certificate) -> Result<Proven, ReceiptError> {
    let verified = receipt::verify(found, service)?;
    let content = match (file.get("entry"), found.components().map_err(ReceiptError::Malformed)?) {
        (Some(entry), Some(components)) => {
            let entry = entry.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
            let entry = entry.ok_or_else(|| tampered_error("\"entry\" is not valid base64"))?;
            let content = verify_entry(&components, &entry, &parse_member_certificates(file.get("members"))?)?;
            let readable = file.get("writes").and_then(|said| content.difference(said));
            if let Some(difference) = readable {
                return Err(tampered_error(difference));
            }
            Some(content)
        }
        (None, _) if file.get("writes").is_none() => None,
        _ => {
            return Err(tampered_error(
                "the file lists writes, but does not include the ledger entry that proves them",
            ));
        }
    };
    let tx_id = verified.tx_id;
    let root = verified.root;
    let claims_digest = verified.claims_digest;
    Ok(Proven { tx_id, root, claims_digest, node_id: Some(verified.node_id), content, statement: None })
}

fn verify_cose(found: &[u8], service: &Certificate) -> Result<Proven, ReceiptError> {
    let verified = verify_cose_receipt(found, service).map_err(ReceiptError::Cose)?;
    let attached = |name| attached_to_cose(found, name).map_err(ReceiptError::Cose);
    let content = match attached(COSE_ENTRY)?.as_slice() {
        [] => None,
        [entry] => {
            let members = attached(COSE_MEMBERS)?;
            let members = members.iter().map(|der| Certificate::from_der(der)).collect::<Result<Vec<_>, _>>();
            let members = members.map_err(|why| tampered_error(format!("{COSE_MEMBERS}: {why}")))?;
            Some(verify_entry(&cose_components(found).map_err(ReceiptError::Cose)?, entry, &members)?)
        }
        _ => return Err(tampered_error(format!("{COSE_ENTRY} must contain exactly one entry"))),
    };
    let claims_digest = Some(verified.claims_digest).filter(|digest| *digest != [0; 32]);
    Ok(Proven {
        tx_id: Some(verified.tx_id),
        root: verified.root,
        claims_digest,
        node_id: None,
        content,
        statement: None,
    })
}

fn verify_statement(found: &[u8], service: &Certificate) -> Result<Proven, ReceiptError> {
    let (receipt, statement) = statement::verify(found, service)?;
    Ok(Proven {
        tx_id: Some(receipt.tx_id),
        root: receipt.root,
        claims_digest: Some(receipt.claims_digest),
        node_id: None,
        content: None,
        statement: Some(statement),
    })
}

fn verify_entry(of: &Components, entry: &[u8], members: &[Certificate]) -> Result<Content, ReceiptError> {
    let entry = of.read_entry(entry).map_err(|why| tampered_error(format!("\"entry\": {why}")))?;
    Ok(Content::new(&entry, members))
}

/// Parses the member certificates in a JSON receipt, checking that each is keyed by its own member ID.
fn parse_member_certificates(members: Option<&Value>) -> Result<Vec<Certificate>, ReceiptError> {
    let read = |(id, pem): (&String, &Value)| {
        let certificate = Certificate::from_pem(pem.as_str().unwrap_or_default());
        let certificate = certificate.map_err(|why| tampered_error(format!("members/{id}: {why}")))?;
        if certificate.id() == *id {
            return Ok(certificate);
        }
        Err(tampered_error(format!(
            "members/{id} contains the certificate of a different member, {}",
            certificate.id()
        )))
    };
    members.and_then(Value::as_object).into_iter().flatten().map(read).collect()
}

/// Fetches and verifies a transaction's receipt, along with its writes if the service provides them.
///
/// # Errors
/// See [`crate::Connection::receipt`].
pub async fn fetch(service: &Service, tx_id: TxId) -> crate::Result<Proof> {
    let malformed = |why| ClientError::Receipt { tx_id, source: ReceiptError::Malformed(why) };
    let receipt = service.receipt(tx_id).await?;
    let bare = |missing: &str| Proof {
        receipt: receipt.clone(),
        entry: None,
        members: Vec::new(),
        missing: Some(missing.into()),
    };
    let Some(components) = receipt.components().map_err(malformed)? else {
        return Ok(bare("this is a signature transaction, which only signs the preceding transactions"));
    };
    let entry = match service.entry(&components).await {
        Ok(entry) => entry,
        Err(refused) => return Ok(bare(missing_entry_reason(&refused).ok_or(refused)?)),
    };
    let written = Content::new(&components.read_entry(&entry).map_err(malformed)?, &[]);
    let members = fetch_voter_certificates(service, &written.voters()).await?;
    Ok(Proof { receipt, entry: Some(entry), members, missing: None })
}

/// Explains an expected refusal by the service to return a ledger entry. Returns `None` if the refusal is a real error.
fn missing_entry_reason(refused: &ClientError) -> Option<&'static str> {
    let ClientError::Refused { status, code, .. } = refused else {
        return None;
    };
    match (status, code.as_str()) {
        (401, _) => Some("only members can read them, and this profile has no member key"),
        (403, "PrivateTransaction") => Some("the transaction writes secrets"),
        (404, "ResourceNotFound" | "FrontendNotOpen") => Some("the service's cgs version cannot return them"),
        _ => None,
    }
}

/// Fetches the certificates of the members that voted in a transaction. A member's ID is the digest of its certificate.
async fn fetch_voter_certificates(service: &Service, voters: &[&str]) -> crate::Result<Vec<Certificate>> {
    if voters.is_empty() {
        return Ok(Vec::new());
    }
    let members = service.members().await?;
    let voted = members.iter().filter(|member| voters.contains(&member.id.as_str()));
    // A member that was admitted with only a public key has no certificate.
    let certificates = voted.filter(|member| !member.certificate.is_empty());
    let certificates = certificates.map(|member| Certificate::from_pem(&member.certificate));
    Ok(certificates.collect::<Result<_, _>>()?)
}
