//! Reads and verifies members' signed requests from the ledger, reattaching detached payloads.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::cose::{REASON, Sign1};
use governance::envelope::{self, MessageType, Policy, SignedRequest};
use handler::ApiError;
use kv::{State, Tx};
use ledger::{entry::Entry, tables};
use serde_json::Value;

use crate::{
    compare::Difference,
    records::{single_write, table_writes, utf8},
};

/// A member's signed request as recorded in the ledger, not yet verified.
#[derive(Debug, Clone)]
pub(crate) struct RecordedRequest {
    /// ID of the member under which the request is recorded.
    pub(crate) member: String,
    /// The message type from the COSE header.
    pub(crate) kind: MessageType,
    /// Signing time by the member's clock, in seconds since the Unix epoch.
    pub(crate) signed_at: i64,
    message: Bytes,
    /// The COSE message exactly as recorded, possibly with its payload detached.
    recorded: Bytes,
}

impl RecordedRequest {
    /// Returns the request recorded with a governance decision. `state` is the state before the transaction.
    ///
    /// # Errors
    /// Fails unless the transaction records exactly one valid request.
    pub(crate) fn from_decision(entry: &Entry<'_>, state: &State) -> Result<Self, Difference> {
        let (member, value) = single_write(entry, tables::COSE_HISTORY)
            .ok_or_else(|| request_difference("one recorded request", "none, or more than one"))?;
        let text: Option<String> = serde_json::from_slice(value).ok();
        Ok(Self::read(member, &text.unwrap_or_default())?.with_payload_restored(entry, state))
    }

    /// Decodes a base64-encoded request.
    ///
    /// # Errors
    /// Fails if the input is not a signed governance request.
    pub(crate) fn read(member: &[u8], base64: &str) -> Result<Self, Difference> {
        let unreadable = || request_difference("a signed request", "an unreadable record");
        let message = STANDARD.decode(base64).map_err(|_| unreadable())?;
        let parsed = Sign1::from_bytes(&message).map_err(|_| unreadable())?;
        let kind = parsed.text_header("ccf.gov.msg.type").and_then(kind_of).ok_or_else(unreadable)?;
        let signed_at = parsed.int_header("ccf.gov.msg.created_at").ok_or_else(unreadable)?;
        let member = utf8(member);
        let recorded = Bytes::from(message);
        Ok(Self { member, kind, signed_at, message: recorded.clone(), recorded })
    }

    /// Reattaches the payload of a request that was recorded without it.
    ///
    /// The same transaction stores the payload's content. Each possible encoding is tried until the signature verifies.
    fn with_payload_restored(self, entry: &Entry<'_>, state: &State) -> Self {
        let Ok(detached) = Sign1::from_bytes(&self.recorded) else {
            return self;
        };
        if detached.payload().is_some() {
            return self;
        }
        let payloads = possible_payloads(&self, entry);
        let complete = |payload: &Vec<u8>| {
            let message = detached.with_payload(Some(payload)).ok()?;
            Some(Self { message: message.into(), ..self.clone() })
        };
        let mut requests = payloads.iter().filter_map(complete);
        let signed = requests.find(|request| request.verify(&mut Tx::new(state.clone())).is_ok());
        signed.unwrap_or(self)
    }

    /// Returns whether this is already the member's last recorded request, in which case it was verified when first
    /// recorded.
    pub(crate) fn is_recorded(&self, state: &State) -> bool {
        let stored = state.get(tables::COSE_HISTORY, self.member.as_bytes());
        let text: Option<String> = stored.and_then(|stored| serde_json::from_slice(&stored.value).ok());
        text.and_then(|text| STANDARD.decode(text).ok()).is_some_and(|message| *message == *self.recorded)
    }

    /// Returns the proposal ID from the COSE header.
    pub(crate) fn proposal(&self) -> Option<String> {
        let message = Sign1::from_bytes(&self.message).ok()?;
        message.text_header("ccf.gov.msg.proposal_id").map(str::to_owned)
    }

    /// Returns the voter's stated reason from a ballot's COSE header.
    pub(crate) fn reason(&self) -> Option<String> {
        let message = Sign1::from_bytes(&self.message).ok()?;
        message.text_header(REASON).map(str::to_owned)
    }

    pub(crate) fn payload(&self) -> Vec<u8> {
        let message = Sign1::from_bytes(&self.message).ok();
        message.and_then(|message| message.payload().map(<[u8]>::to_vec)).unwrap_or_default()
    }

    /// Verifies the signature against the member's certificate in `tx`, and checks that the member was entitled to make
    /// this request at the time.
    ///
    /// # Errors
    /// Returns the error with which the service would have rejected the request.
    pub(crate) fn verify(&self, tx: &mut Tx) -> Result<SignedRequest, ApiError> {
        let policy = match self.kind {
            MessageType::Proposal
            | MessageType::Ballot
            | MessageType::Withdrawal
            | MessageType::Rehearsal
            | MessageType::ServiceKey
            | MessageType::Resume => Policy::ACTIVE,
            _ => Policy::ANY,
        };
        let signed = envelope::authenticate(tx, &self.message, Some(envelope::CONTENT_TYPE), policy, self.kind)?;
        if signed.member_id == self.member {
            return Ok(signed);
        }
        Err(envelope::unauthenticated(
            policy,
            format!("The request was signed by {}, but is recorded under a different member", signed.member_id),
        ))
    }
}

/// Reconstructs the candidate payloads for a request from its transaction's records. CCF's tools sign ballots with a
/// space after the colon, and cgs signs them without.
fn possible_payloads(request: &RecordedRequest, entry: &Entry<'_>) -> Vec<Vec<u8>> {
    match request.kind {
        MessageType::Proposal => {
            let proposals = table_writes(entry, tables::PROPOSALS);
            proposals.filter_map(|(_, text)| text.as_ref().map(|text| text.to_vec())).collect()
        }
        MessageType::Ballot => {
            let id = request.proposal().unwrap_or_default();
            let info = crate::narrative::written_proposal_info(entry, &id);
            let ballot = info.and_then(|info| info.ballots.get(&request.member).map(|text| Value::from(text.as_str())));
            let spellings = |ballot| [format!("{{\"ballot\":{ballot}}}"), format!("{{\"ballot\": {ballot}}}")];
            ballot.into_iter().flat_map(spellings).map(String::into_bytes).collect()
        }
        _ => vec![Vec::new()],
    }
}

fn kind_of(name: &str) -> Option<MessageType> {
    use MessageType::{Ack, Ballot, Certificate, Proposal, Rehearsal, Resume, ServiceKey, SpareKey, Withdrawal};
    [Proposal, Ballot, Withdrawal, Ack, Rehearsal, Resume, Certificate, SpareKey, ServiceKey]
        .into_iter()
        .find(|kind| kind.as_str() == name)
}

fn request_difference(expected: &str, found: &str) -> Difference {
    Difference::new("signed request", expected, found)
}

/// Converts a rejection during replay into a contradiction, since the ledger records the request as accepted.
pub(crate) fn refusal(error: &ApiError) -> Difference {
    let causes: Vec<&str> = error.details.iter().map(|detail| detail.message.as_str()).collect();
    if causes.is_empty() {
        return Difference::new("decision", "a request allowed by the rules at that time", error.message.clone());
    }
    Difference::new("signed request", "a signature by an active member", causes.join("; "))
}
