use base64::prelude::*;
use crypto::{Certificate, cose::Sign1};
use protocol::{
    api::Member,
    custody::{Binding, CustodyHead},
};
use serde::{Deserialize, Serialize};

use crate::{ClientError, Connection, Result};

/// The members that can vouch that a recovered service is the successor to a known service.
///
/// A recovery replaces the service key, so the service certificate that a client has stored cannot identify the
/// recovered service. The members can identify it, because they sign a proposal that specifies both the old and the new
/// identity. A client therefore stores the members' certificates while it still trusts the original service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Witnesses {
    /// The hex-encoded SHA-256 hash of the public key of the service that provided this member list.
    pub service_key: String,
    /// Number of recovery shares needed to restore the ledger secret. The same number of members must vouch for a
    /// successor.
    pub recovery_threshold: u64,
    /// The active members.
    pub members: Vec<Witness>,
    /// The program to which the service key is bound, if it is bound. Every later key must then be bound too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<Binding>,
    /// For a bound key, the custody chain of the copy that had these members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custody: Option<CustodyHead>,
}

/// A member's details, as stored by a client for verifying a future recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Witness {
    /// The member ID.
    pub id: String,
    /// The member's PEM-encoded certificate.
    pub certificate: String,
    /// Whether the member is an operator, which can open a recovered service alone.
    #[serde(default)]
    pub is_operator: bool,
    /// Whether the member's vote is required on proposals.
    #[serde(default)]
    pub is_counted: bool,
    /// The member's name, taken from its member data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

impl Witnesses {
    /// Returns the same members, associated with the successor service's key.
    pub(crate) fn for_successor(self, successor: &Certificate) -> Result<Self> {
        Ok(Self { service_key: key_id(successor)?, ..self })
    }

    pub fn find(&self, member: &str) -> Option<&Witness> {
        self.members.iter().find(|witness| witness.id == member)
    }
}

/// A service's member list, signed by one of its nodes (`GET /node/service/witnesses`).
///
/// A clean room starts with an empty disk, so it receives the member list from its host along with the pinned receipt.
/// It trusts the list only because of this signature. Otherwise the host could substitute its own members and redirect
/// the clean room to another service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedWitnesses {
    /// The signing node's PEM-encoded certificate, issued by the service.
    pub certificate: String,
    /// A base64-encoded COSE_Sign1 message (RFC 9052) whose payload is [`Witnesses`] as JSON.
    pub message: String,
}

impl SignedWitnesses {
    /// Verifies the signature against the service certificate and returns the members.
    ///
    /// # Errors
    /// [`ClientError::Crypto`] if the service did not issue the node certificate or the signature is invalid, or
    /// [`ClientError::Malformed`].
    pub fn verify(&self, service: &Certificate) -> Result<Witnesses> {
        let malformed = |why: String| ClientError::malformed("the signed list of members", why);
        let node = Certificate::from_pem(&self.certificate)?;
        node.verify_issued_by(service)?;
        // The service also certifies its previous keys, but as authorities.
        if node.may_sign_certificates() && node.spki_der() != service.spki_der() {
            return Err(malformed("it was not signed by a node".into()));
        }
        let message = BASE64_STANDARD.decode(&self.message).map_err(|why| malformed(why.to_string()))?;
        let message = Sign1::from_bytes(&message)?;
        message.verify(&node.public_key()?)?;
        if message.text_header("ccf.gov.msg.type") != Some("witnesses") {
            return Err(malformed("the message has the wrong type".into()));
        }
        let payload = message.payload().unwrap_or_default();
        let witnesses: Witnesses = serde_json::from_slice(payload).map_err(|why| malformed(why.to_string()))?;
        if witnesses.service_key == key_id(service)? {
            return Ok(witnesses);
        }
        Err(malformed("the list belongs to a different service".into()))
    }
}

impl Witnesses {
    /// Reads the active members from a service. The service must already be trusted, so check its pinned receipt first.
    pub async fn of(service: &Connection) -> Result<Self> {
        let (signed, info, members) =
            tokio::join!(SignedWitnesses::of(service), service.service_info(), service.members());
        // Only the signed list states that the key is bound, so a host must not be able to hide it by failing the request.
        let signed = match signed {
            Err(ClientError::Refused { status: 404, .. }) => None,
            signed => Some(signed?.verify(service.service())?),
        };
        if let Some(bound) = signed.filter(|signed| signed.binding.is_some()) {
            return Ok(bound);
        }
        let (info, members) = (info?, members?);
        Ok(Self {
            binding: None,
            custody: None,
            service_key: key_id(service.service())?,
            recovery_threshold: info.configuration.recovery_threshold,
            members: members.iter().filter(|member| member.is_active()).map(Witness::from).collect(),
        })
    }
}

impl SignedWitnesses {
    /// Fetches the node-signed member list from a service.
    pub async fn of(service: &Connection) -> Result<Self> {
        let path = "/node/service/witnesses";
        service.get(path).await?.json(path)
    }
}

impl Witness {
    /// Returns the member's name, or its ID if it has no name.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.id)
    }
}

impl From<&Member> for Witness {
    fn from(member: &Member) -> Self {
        Self {
            id: member.id.clone(),
            certificate: member.certificate.clone(),
            is_operator: member.flag("isOperator"),
            is_counted: member.is_counted(),
            name: member.name().map(str::to_owned),
        }
    }
}

/// Returns the ID of a certificate's public key, which does not change when the certificate is renewed.
pub fn key_id(certificate: &Certificate) -> Result<String> {
    Ok(certificate.public_key()?.id())
}
