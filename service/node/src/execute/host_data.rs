//! Verifies signed statements about a joining node's host data, as CCF 7 does. A statement must be registered with this
//! service, and must be accepted by a policy script that the members have set.
//!
//! CCF accepts only issuers with an EC key. cgs also accepts RSA keys, because Microsoft and other publishers sign
//! their software with RSA.

use ::attestation::{
    Rejection, Trail,
    statement::{self, LedgerKey, Ledgers, Receipt, Statement, VerifiedStatement},
};
use application::statements::{is_registered, service_keys};
use crypto::{Certificate, cose::Sign1};
use governance::join::{Claims, HostDataStatement};
use handler::Result;
use kv::Tx;
use ledger::tables::NODES_SNP_HOST_DATA;
use protocol::add_some;
use serde_json::{Map, Value, json};

use crate::execute::{attested::invalid_quote, service::NodeService};

/// The identifier of CCF's ledger as the verifiable data structure in a COSE receipt.
const CCF_LEDGER: u64 = 2;

impl NodeService {
    /// Verifies a signed statement about a node's host data and adds it to the node's claims. Does nothing if the join
    /// policy already lists the host data.
    ///
    /// # Errors
    /// Returns 401 `InvalidQuote` with the check that failed, or with the reason given by the members' policy script.
    pub(crate) async fn add_host_data_statement(&self, claims: &mut Claims, message: &[u8]) -> Result {
        let mut tx = Tx::new(self.state());
        if tx.has(NODES_SNP_HOST_DATA, &claims.host_data) {
            return Ok(());
        }
        let (verified, input) = verify(&mut tx, &claims.host_data, message)
            .map_err(|why| invalid_quote(format!("the statement about its host data was rejected: {why}")))?;
        let policy = self.evaluate_host_data_policy(input).await?;
        let registration = verified.registrations.first();
        claims.host_data_statement = Some(HostDataStatement {
            policy,
            subject: verified.feed.unwrap_or_default(),
            svn: verified.svn,
            transaction: registration.map(|entry| entry.transaction.clone()).unwrap_or_default(),
            issuer: verified.issuer,
        });
        Ok(())
    }
}

/// Verifies that `message` is a statement about `host_data` and is registered with this service. Also returns the input
/// for the members' policy script.
fn verify(tx: &mut Tx, host_data: &str, message: &[u8]) -> Result<(VerifiedStatement, Value), String> {
    let text = |why: &dyn ToString| why.to_string();
    let keys = service_keys(tx).map_err(|why| why.message)?;
    let parsed = Statement::from_bytes(message).map_err(|why| text(&why))?;
    let mut own = Ledgers::default();
    for receipt in parsed.receipts().flatten() {
        own.trust(receipt.ledger(), keys.iter().cloned().map(LedgerKey::of));
    }
    let verified = statement::verify(message, &own, &mut Trail::new()).map_err(|why| text(&why))?;
    // Also require the statement to be registered in this ledger. A valid receipt is not enough, because it may be
    // signed with a service key from before a disaster recovery that has since been stolen.
    if !is_registered(tx, message).map_err(|why| why.message)? {
        return Err("the statement is not registered with this service. A member must register it first".into());
    }
    let message = Sign1::from_bytes(message).map_err(|why| text(&why))?;
    if hex::encode(message.payload().unwrap_or_default()) != host_data {
        let stated = verified.digest.as_ref().map_or_else(|| "no digest".to_owned(), hex::encode);
        return Err(format!(
            "the statement's payload must be the node's host data, {host_data}, but it refers to {stated}"
        ));
    }
    let is_held = |receipt: &Result<Receipt, Rejection>| {
        let receipt = receipt.as_ref().ok();
        receipt.is_some_and(|receipt| parsed.check_receipt(receipt, &own).is_ok())
    };
    let held = parsed.receipts().zip(message.receipts());
    let held = held.filter(|(receipt, _)| is_held(receipt));
    let receipts: Vec<Value> = held.filter_map(|(_, bytes)| describe_receipt(bytes)).collect();
    Ok((verified, json!([{ "phdr": describe_header(&message), "receipts": receipts }])))
}

/// Returns the statement's protected header in the JSON form that CCF passes to the policy script.
fn describe_header(message: &Sign1) -> Value {
    let chain = message.x5chain().unwrap_or_default().into_iter();
    let chain = chain.filter_map(|der| Some(Certificate::from_der(der).ok()?.to_pem()));
    let mut claims = claims(message);
    add_some(&mut claims, "svn", message.claimed_number("svn"));
    let mut header = Map::new();
    header.insert("alg".into(), json!(message.algorithm()));
    add_some(&mut header, "cty", message.content_type());
    header.insert("x5chain".into(), chain.collect());
    header.insert("cwt".into(), claims.into());
    header.into()
}

fn describe_receipt(bytes: &[u8]) -> Option<Value> {
    let receipt = Sign1::from_bytes(bytes).ok()?;
    let signed = receipt.header("ccf.v1").and_then(|header| {
        let mut fields = header.as_map()?.iter();
        fields.find(|(name, _)| name.as_text() == Some("txid"))?.1.as_text()
    });
    let proofs = receipt.inclusion_proofs()?.into_iter();
    let leaves = proofs.map(|proof| {
        json!({
            "claims_digest": hex::encode(proof.claims_digest),
            "commit_evidence": proof.commit_evidence,
            "write_set_digest": hex::encode(proof.write_set_digest),
        })
    });
    Some(json!({
        "alg": receipt.algorithm(),
        "vds": CCF_LEDGER,
        "kid": String::from_utf8_lossy(receipt.kid().unwrap_or_default()),
        "cwt": claims(&receipt),
        "ccf": { "txid": signed },
        "leaves": leaves.collect::<Vec<_>>(),
    }))
}

fn claims(message: &Sign1) -> Map<String, Value> {
    let mut claims = Map::new();
    claims.insert("iss".into(), json!(message.claimed_issuer().unwrap_or_default()));
    claims.insert("sub".into(), json!(message.claimed_subject().unwrap_or_default()));
    add_some(&mut claims, "iat", message.issued_at());
    claims
}
