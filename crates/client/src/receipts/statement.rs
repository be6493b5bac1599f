//! Verifies transparent statements against the certificate of the service that registered them.

use attestation::statement::Statement;
use crypto::{Certificate, Digest, PublicKey, cose::Sign1, sha256};
use ledger::receipt::{CoseReceipt, ReceiptError, verify_cose_receipt};
use protocol::JsonFields;
use serde_json::{Value, json};
use text_diff::one_line;

use crate::receipts::content::{Fact, tampered_error};

/// Maximum number of receipts to examine in one statement.
const MAX_RECEIPTS: usize = 16;

/// A statement whose signature, issuer and registration have been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProvenStatement {
    /// The issuer's did:x509 identifier.
    pub issuer: String,
    /// The artifact or product line that the statement describes.
    pub subject: String,
    /// The security version number.
    pub svn: Option<u64>,
    /// Unix time of the registration, in seconds.
    pub registered_at: i64,
    /// The signed payload.
    pub payload: Vec<u8>,
    /// Whether the service itself issued the statement, to record a proposal that its members accepted.
    pub is_decision: bool,
    /// Hex-encoded SHA-256 hash of the service key that signed the receipt. After a recovery, the certificate used for
    /// verification may belong to a later service identity.
    pub signed_by: String,
}

impl ProvenStatement {
    /// Returns the statement as JSON. A payload that is not JSON is hex-encoded.
    pub fn value(&self) -> Value {
        let payload = strict_input::json::from_unique_json(&self.payload);
        json!({
            "issuer": self.issuer,
            "subject": self.subject,
            "svn": self.svn,
            "registeredAt": self.registered_at,
            "isDecision": self.is_decision,
            "signedBy": self.signed_by,
            "payload": payload.unwrap_or_else(|_| hex::encode(&self.payload).into()),
        })
    }

    /// Describes the statement in human-readable form.
    pub fn facts(&self) -> Vec<Fact> {
        let mut facts =
            vec![Fact::new("subject", one_line(&self.subject)), Fact::new("issuer", one_line(&self.issuer))];
        facts.extend(self.svn.map(|svn| Fact::new("version", svn.to_string())));
        match strict_input::json::from_unique_json(&self.payload) {
            Ok(decision) if self.is_decision => facts.extend(decision_facts(&decision)),
            Ok(payload) => facts.push(Fact::new("states", format!("JSON\n{}", text_diff::lines(&payload)))),
            Err(_) => facts.push(Fact::new("states", hex::encode(&self.payload))),
        }
        facts
    }
}

/// Describes a proposal that the members accepted, and their votes.
fn decision_facts(decision: &Value) -> Vec<Fact> {
    let text = |value: &Value, name: &str| value.text(name).unwrap_or_default().to_owned();
    let proposal = text(decision, "proposalId");
    let state = text(decision, "state");
    let transaction = text(decision, "transactionId");
    let mut facts =
        vec![Fact::new("proposal", one_line(&format!("{proposal} has been {state} since transaction {transaction}")))];
    for (member, vote) in decision.get("votes").and_then(Value::as_object).into_iter().flatten() {
        let accepts = vote.get("accepts") == Some(&Value::Bool(true));
        let who = format!("{} {member}", text(vote, "name"));
        facts.push(Fact::new(if accepts { "yes" } else { "no" }, one_line(who.trim_start())));
    }
    let actions = decision.get("actions").and_then(Value::as_array);
    for action in actions.into_iter().flatten() {
        let name = text(action, "name");
        let arguments = action.get("args").map(text_diff::lines).unwrap_or_default();
        facts.push(Fact::new("action", format!("{}\n{arguments}", one_line(&name))));
    }
    if actions.is_none() {
        let digest = text(decision, "proposalDigest");
        let what = format!("too long to include; SHA-256 of the signed proposal: {digest}");
        facts.push(Fact::new("action", one_line(&what)));
    }
    facts
}

/// Returns whether a COSE_Sign1 message is a statement. Statements have a payload, whereas receipts do not.
pub(super) fn is_statement(message: &[u8]) -> bool {
    Sign1::from_bytes(message).is_ok_and(|message| message.payload().is_some())
}

/// Verifies a statement and its receipt from this service. Receipts from other ledgers are skipped.
pub(super) fn verify(file: &[u8], service: &Certificate) -> Result<(CoseReceipt, ProvenStatement), ReceiptError> {
    let message = Sign1::from_bytes(file).map_err(|why| tampered_error(why.to_string()))?;
    let registered = message.registered().map_err(|why| tampered_error(why.to_string()))?;
    let (receipt, verified) = find_service_receipt(&message, sha256(&registered), service)?;
    let registered_at = receipt.issued_at().unwrap_or_default();
    let signed_by = String::from_utf8_lossy(receipt.kid().unwrap_or_default()).into_owned();
    let is_decision = issuer_root_key(&message).is_some_and(|key| key.id() == signed_by);
    let rejected = |why: attestation::Rejection| ReceiptError::Content(format!("invalid statement: {why}"));
    let statement = Statement::from_bytes(file).map_err(rejected)?;
    // Do not check the certificates' validity period for statements that the service itself issued. A service keeps
    // running after its certificate expires, and the receipt already proves its key.
    let time = (!is_decision).then_some(registered_at);
    statement.check_issued(time).map_err(rejected)?;
    let statement = ProvenStatement {
        issuer: statement.issuer().to_owned(),
        subject: statement.feed().unwrap_or_default().to_owned(),
        svn: statement.svn(),
        registered_at,
        payload: message.payload().unwrap_or_default().to_vec(),
        is_decision,
        signed_by,
    };
    Ok((verified, statement))
}

/// Returns the public key of the last certificate in a statement's chain, which identifies the issuer.
fn issuer_root_key(statement: &Sign1) -> Option<PublicKey> {
    let chain = statement.x5chain()?;
    let authority = Certificate::from_der(chain.last()?).ok()?;
    authority.public_key().ok()
}

/// Finds and verifies the receipt with which this service registered a statement.
fn find_service_receipt(
    message: &Sign1,
    registered: Digest,
    service: &Certificate,
) -> Result<(Sign1, CoseReceipt), ReceiptError> {
    let mut failure = None;
    for bytes in message.receipts().into_iter().take(MAX_RECEIPTS) {
        match verify_cose_receipt(bytes, service) {
            Ok(verified) if verified.claims_digest == registered => {
                let receipt = Sign1::from_bytes(bytes).map_err(|why| tampered_error(why.to_string()))?;
                return Ok((receipt, verified));
            }
            Ok(_) => failure = Some(tampered_error("the receipt is for a different statement")),
            Err(why) => failure = failure.or(Some(ReceiptError::Cose(why))),
        }
    }
    let missing = "this signed statement has no receipt. A member obtains one by registering it with the service";
    Err(failure.unwrap_or_else(|| ReceiptError::Content(missing.into())))
}
