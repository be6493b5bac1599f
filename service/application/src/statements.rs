//! The service as a transparency ledger (SCITT architecture, RFC 9943), which registers signed statements and returns
//! receipts.
//!
//! There are two kinds of statement, and both are stored in the ledger in full:
//!
//! - *Decisions* describe proposals that the members have accepted. The service composes and signs them from its own
//!   state, so they cannot be false.
//! - *Third-party statements* cover subjects such as software versions. An Active member can register any statement
//!   with a valid issuer signature. A publisher that the members have approved can register its own statements without
//!   a member.
//!
//! The transaction's claims digest is the SHA-256 of the statement with an empty unprotected header. This is the value
//! that a receipt proves to third-party tools.

use std::collections::BTreeMap;

use attestation::statement::Statement;
use crypto::{Certificate, Digest, PublicKey, cose::Sign1, sha256, sha256_hex};
use handler::{ApiError, Caller, Input, Output, Result, Table};
use kv::{State, Tx, TxId, UNIT_KEY, lossy};
use ledger::tables::{PROPOSALS, SERVICE_INFO};
use protocol::{actions_in, api::StatementEntry, codes, json_record};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, value::RawValue};

use crate::{
    authorisation::{Principal, authorise, authorise_write, require_active_member},
    history::{encode_url_component, query_number},
    records::{
        self, JsonFields, MEMBERS, PROPOSAL_BODIES, PROPOSAL_STATES, ProposalRecord, RECOVERY_RECORDS, RawObject,
        SERVICE, add_some,
    },
    terms::RECOVERIES,
};

/// Index of registered statements. Maps a third-party statement's digest, or a decision's proposal ID, to `{digest,
/// issuer, subject, svn?, issuedAt?, by?, byType?}`.
pub const STATEMENTS: &str = "public:cgs.statements";

const STATEMENT_RECORDS: Table = Table::new(STATEMENTS);

/// Table that holds the most recently registered statement, a COSE_Sign1 message. Older statements are in the ledger.
pub const REGISTERED_STATEMENT: &str = "public:cgs.registered_statement";

/// The publishers that the members have approved. Maps a did:x509 identifier to `{subjects}`, where an empty list
/// allows all subjects.
pub const PUBLISHERS: &str = "public:ccf.gov.statement_publishers";

/// The content type of decision statements.
pub const DECISION_TYPE: &str = "application/json";

/// Maximum size of a third-party statement, in bytes. Together with its receipt, a statement must fit within the size
/// that verifiers accept.
pub const MAX_STATEMENT_BYTES: usize = 48 * 1024;

/// Maximum size of a proposal whose actions are included in its decision statement, in bytes. For a larger proposal,
/// the statement contains only the digest.
const MAX_ACTIONS_BYTES: usize = 24 * 1024;

const MAX_PER_PAGE: usize = 500;

/// Maximum number of seconds by which an issuer's clock may be ahead of the node's clock.
const MAX_SECONDS_AHEAD: i64 = 300;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Registration {
    /// The statement was already registered in the given transaction.
    Known(TxId),
    /// The current transaction registers the statement.
    New {
        /// The claims digest to set on the transaction.
        claims: Digest,
        /// SHA-256 of the approved publisher's name, if the publisher submitted the statement without a member. The
        /// node uses it to limit the number of statements that a publisher registers in this way.
        publisher: Option<Digest>,
    },
}

/// Registers the signed statement in the request body, a COSE_Sign1 message. Any receipts attached to the statement are
/// dropped.
///
/// # Errors
/// 400 `InvalidStatement`, identifying the failed check; 403 `CallerNotAuthorized` if the issuer's statements must be
/// registered by a member; 403 `StatementRefused` for a statement issued in the service's name.
pub fn register(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Registration> {
    if input.body.len() > MAX_STATEMENT_BYTES {
        return Err(invalid(format!(
            "It is {} bytes long, but the limit is {MAX_STATEMENT_BYTES} bytes. For a large document, sign its \
             digest instead",
            input.body.len()
        )));
    }
    // Verify the statement without its unprotected header, because that is the form in which it is registered.
    let bytes = registered_bytes(&input.body)?;
    let statement = Statement::from_bytes(&bytes).map_err(invalid)?;
    if statement.feed().is_none_or(str::is_empty) {
        return Err(invalid("It has no subject (CWT claim sub), which is required to look it up"));
    }
    // Authorise first, because signature verification is too expensive to perform for an unauthenticated caller.
    let publisher = authorise_issuer(tx, caller, &statement)?;
    check_not_own(tx, &bytes)?;
    let now = i64::try_from(input.now / 1000).unwrap_or(i64::MAX);
    statement.check_issued(Some(now)).map_err(invalid)?;
    if statement.issued_at().is_some_and(|time| time > now + MAX_SECONDS_AHEAD) {
        return Err(invalid("Its signing time (CWT claim iat) is in the future"));
    }
    let digest = sha256(&bytes);
    let key = hex::encode(digest);
    if let Some(known) = STATEMENT_RECORDS.written(tx, &key) {
        return Ok(Registration::Known(known));
    }
    put(tx, key, describe(&statement, &digest), caller, bytes);
    Ok(Registration::New { claims: digest, publisher })
}

/// The subject and payload of the statement that the service signs about an accepted proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// `contracts/ID` if the proposal concerns exactly one contract, otherwise `proposals/ID`.
    pub subject: String,
    /// JSON that describes the proposal, its votes and its actions.
    pub payload: Vec<u8>,
}

/// Registers a statement of the members' decision to accept a proposal, unless one is already registered. `sign`
/// produces the service's signed statement.
///
/// # Errors
/// Any error from [`authorise_write`] or `sign`; 404 `ProposalNotFound`; 409 `ProposalNotAccepted`.
pub fn register_decision(
    tx: &mut Tx,
    caller: &Caller,
    proposal: &str,
    sign: impl FnOnce(&State, &Decision) -> Result<Vec<u8>>,
) -> Result<Registration> {
    authorise_write(tx, caller)?;
    if let Some(known) = STATEMENT_RECORDS.written(tx, proposal) {
        return Ok(Registration::Known(known));
    }
    let decision = compose_decision(tx, proposal)?;
    let message = sign(tx.base(), &decision)?;
    let statement = Statement::from_bytes(&message).map_err(ApiError::internal)?;
    let bytes = registered_bytes(&message)?;
    let digest = sha256(&bytes);
    put(tx, proposal.to_owned(), describe(&statement, &digest), caller, bytes);
    Ok(Registration::New { claims: digest, publisher: None })
}

/// Returns whether a third-party statement is registered in this ledger.
///
/// # Errors
/// If `message` is not a signed statement.
pub fn is_registered(tx: &mut Tx, message: &[u8]) -> Result<bool> {
    let digest = sha256(&registered_bytes(message)?);
    Ok(STATEMENT_RECORDS.has(tx, &hex::encode(digest)))
}

/// Audits a registered statement by verifying its signature and comparing it with its index record.
///
/// # Errors
/// A description of the inconsistency.
pub fn check_record(statement: &[u8], record: &Value) -> Result<(), String> {
    let parsed = Statement::from_bytes(statement).map_err(|why| why.to_string())?;
    // The certificates were valid at registration, but no record proves when that was, so their validity period is not
    // checked.
    parsed.check_registered().map_err(|why| why.to_string())?;
    let expected = describe(&parsed, &sha256(statement));
    // Allow the index record to lack `svn` and `issuedAt`. Older versions of cgs could not parse every form of these
    // fields, and omitted them in that case.
    let differs = |(name, value): &(&String, &Value)| match record.get(name.as_str()) {
        Some(found) => found != *value,
        None => !matches!(name.as_str(), "svn" | "issuedAt"),
    };
    match expected.iter().find(differs) {
        Some((name, value)) => Err(format!("a record whose {name} is not {value}")),
        None => Ok(()),
    }
}

/// Composes the service's statement about an accepted proposal. The result depends only on the state, so audits can
/// reproduce it.
///
/// # Errors
/// See [`register_decision`].
pub fn compose_decision(tx: &mut Tx, proposal: &str) -> Result<Decision> {
    let missing = || ApiError::not_found(codes::PROPOSAL_NOT_FOUND, format!("Could not find proposal {proposal}."));
    let info = PROPOSAL_STATES.get(tx, proposal)?.ok_or_else(missing)?;
    let info = ProposalRecord::new(&info);
    let state = info.state.as_str().unwrap_or_default();
    if !info.is_accepted() {
        let text =
            format!("Proposal {proposal} is {state}. The service only issues statements for accepted proposals.");
        return Err(ApiError::new(409, codes::PROPOSAL_NOT_ACCEPTED, text));
    }
    let text = tx.get(PROPOSALS, proposal).ok_or_else(missing)?;
    let signed = PROPOSAL_BODIES.parse(&text)?;
    let decided = PROPOSAL_STATES.written(tx, proposal);
    let actions = if text.len() <= MAX_ACTIONS_BYTES {
        RawObject::read(PROPOSALS, &text)?.stored::<Value>("actions")
    } else {
        None
    };
    let stated = DecisionPayload {
        proposal_id: proposal,
        state,
        transaction_id: decided.map(|id| id.to_string()).unwrap_or_default(),
        proposer: info.proposer_id.unwrap_or_default(),
        votes: votes(tx, &info)?,
        proposal_digest: sha256_hex(&text),
        actions: actions.map(Into::into),
    };
    let payload = serde_json::to_vec(&stated).map_err(ApiError::internal)?;
    Ok(Decision { subject: subject(&signed, proposal), payload })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DecisionPayload<'a> {
    proposal_id: &'a str,
    state: &'a str,
    transaction_id: String,
    proposer: &'a str,
    votes: BTreeMap<String, Vote>,
    /// SHA-256 of the proposal exactly as its proposer signed it.
    proposal_digest: String,
    /// The proposal's actions. Omitted for a large proposal.
    #[serde(skip_serializing_if = "Option::is_none")]
    actions: Option<Box<RawValue>>,
}

/// A member's vote in a decision statement, where votes are keyed by member ID.
#[derive(Serialize)]
struct Vote {
    /// The member's display name within the consortium.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    accepts: bool,
}

fn votes(tx: &mut Tx, info: &ProposalRecord<'_>) -> Result<BTreeMap<String, Vote>> {
    let mut votes = BTreeMap::new();
    for (member, vote) in info.final_votes.into_iter().flatten() {
        let record = MEMBERS.get_or_default(tx, member)?;
        let name = |field: &str| record.pointer(&format!("/member_data/{field}"))?.as_str().map(str::to_owned);
        let vote = Vote { name: name("identifier").or_else(|| name("name")), accepts: *vote == Value::Bool(true) };
        votes.insert(member.clone(), vote);
    }
    Ok(votes)
}

fn subject(proposal: &Value, id: &str) -> String {
    let mut contracts: Vec<_> = actions_in(proposal).map(|action| action.text("contractId")).collect();
    contracts.dedup();
    match contracts.as_slice() {
        [Some(contract)] => format!("contracts/{contract}"),
        _ => format!("proposals/{id}"),
    }
}

/// Returns the keys that the service has used to sign receipts: the current key first, then the key from before each
/// recovery.
///
/// # Errors
/// 500 for an invalid record.
pub fn service_keys(tx: &mut Tx) -> Result<Vec<PublicKey>> {
    let of = |table: &str, record: &Value, name: &str| {
        let pem = record.text(name).unwrap_or_default();
        let key = Certificate::from_pem(pem).and_then(|certificate| certificate.public_key());
        key.map_err(|why| records::invalid_record(table, why))
    };
    let service = SERVICE.single(tx)?.unwrap_or_default();
    let mut keys = vec![of(SERVICE_INFO, &service, "cert")?];
    for (_, value) in tx.entries(RECOVERIES).into_iter().rev() {
        let key = of(RECOVERIES, &RECOVERY_RECORDS.parse(&value)?, "previousServiceIdentity")?;
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// The registered statements.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatementList {
    value: Vec<StatementEntry>,
    /// The path of the next page. Absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_link: Option<String>,
}

json_record! {
    /// The public record of a registered statement.
    struct StatementRecord<'a> {
        issuer: Option<&'a str> = "issuer",
        subject: Option<&'a str> = "subject",
        digest: Option<&'a str> = "digest",
        svn: Option<u64> = "svn",
    }
}

/// `GET /app/entries?subject=&to_seqno=`: lists the registered statements, newest first.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`.
pub fn list(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<StatementList>> {
    authorise(tx, caller)?;
    let wanted = input.query.get("subject").filter(|subject| !subject.is_empty());
    let to = query_number(input, "to_seqno")?.unwrap_or(u64::MAX);
    let mut found = Vec::new();
    for (key, value) in tx.entries(STATEMENTS) {
        let written = STATEMENT_RECORDS.written(tx, &key).unwrap_or_default();
        if written.seqno > to {
            continue;
        }
        let record = STATEMENT_RECORDS.parse(&value)?;
        let record = StatementRecord::new(&record);
        let subject = record.subject.unwrap_or_default();
        let digest = record.digest.unwrap_or_default();
        if wanted.is_some_and(|wanted| subject != wanted) {
            continue;
        }
        let key = lossy(&key);
        let entry = StatementEntry {
            transaction_id: written.to_string(),
            issuer: record.issuer.unwrap_or_default().to_owned(),
            subject: subject.to_owned(),
            svn: record.svn,
            proposal_id: Some(key).filter(|key| key != digest),
            digest: digest.to_owned(),
        };
        found.push((written.seqno, entry));
    }
    found.sort_by_key(|(seqno, _)| std::cmp::Reverse(*seqno));
    let next_link = found.get(MAX_PER_PAGE).map(|(next, _)| {
        let subject = wanted.map(|subject| format!("&subject={}", encode_url_component(&subject.replace('%', "%25"))));
        format!("/app/entries?to_seqno={next}{}", subject.unwrap_or_default())
    });
    let value = found.into_iter().take(MAX_PER_PAGE).map(|(_, entry)| entry).collect();
    Output::from_body(&StatementList { value, next_link })
}

/// Rejects a submitted statement that claims to come from this service. The service's own statements are only ever
/// composed from its state.
fn check_not_own(tx: &mut Tx, message: &[u8]) -> Result {
    let message = Sign1::from_bytes(message).map_err(invalid)?;
    let keys = service_keys(tx)?;
    let chain = message.x5chain().unwrap_or_default();
    let is_own = |der: &&[u8]| {
        let key = Certificate::from_der(der).and_then(|certificate| certificate.public_key());
        key.is_ok_and(|key| keys.contains(&key))
    };
    if chain.iter().any(is_own) {
        let text = "Only this service can issue statements in its own name. To get a statement about a governance \
             decision, call POST /app/proposals/{proposalId}/statement.";
        return Err(ApiError::forbidden(codes::STATEMENT_REFUSED, text));
    }
    Ok(())
}

/// Checks that the caller is an Active member, or that the issuer is an approved publisher for the statement's subject.
/// In the second case, returns the SHA-256 of the publisher's name.
fn authorise_issuer(tx: &mut Tx, caller: &Caller, statement: &Statement) -> Result<Option<Digest>> {
    let Err(why) = require_active_member(tx, caller) else {
        return Ok(None);
    };
    let issuer = statement.issuer();
    let subject = statement.feed().unwrap_or_default();
    let admitted = Table::<Value>::new(PUBLISHERS).get(tx, issuer)?;
    let Some(admitted) = admitted else {
        if let Some(refused) = &caller.refused {
            return Err(*refused.clone());
        }
        let mut text = format!(
            "The members have not approved the publisher {issuer} (action set_statement_publisher), so its \
             statements must be registered by a member."
        );
        if !caller.id.is_empty() {
            text = format!("{text} {}", why.message);
        }
        return Err(ApiError::forbidden(codes::CALLER_NOT_AUTHORIZED, text));
    };
    let subjects = admitted.list("subjects");
    if subjects.is_empty() || subjects.iter().any(|allowed| allowed == subject) {
        return Ok(Some(sha256(issuer.as_bytes())));
    }
    let text = format!("The members have approved {issuer} as a publisher, but not for the subject {subject:?}.");
    Err(ApiError::forbidden(codes::CALLER_NOT_AUTHORIZED, text))
}

fn registered_bytes(message: &[u8]) -> Result<Vec<u8>> {
    Sign1::from_bytes(message).and_then(|message| message.registered()).map_err(invalid)
}

fn describe(statement: &Statement, digest: &Digest) -> Map<String, Value> {
    let mut record = Map::new();
    record.insert("digest".into(), hex::encode(digest).into());
    record.insert("issuer".into(), statement.issuer().into());
    record.insert("subject".into(), statement.feed().unwrap_or_default().into());
    add_some(&mut record, "svn", statement.svn());
    add_some(&mut record, "issuedAt", statement.issued_at());
    record
}

/// Stores a statement and its index record. The caller is recorded only if it is authenticated, which an approved
/// publisher does not have to be.
fn put(tx: &mut Tx, key: String, mut record: Map<String, Value>, caller: &Caller, statement: Vec<u8>) {
    if !caller.id.is_empty() {
        let Principal { kind, id } = caller.principal();
        record.insert("by".into(), id.into());
        record.insert("byType".into(), kind.name().into());
    }
    STATEMENT_RECORDS.put(tx, &key, &record.into());
    tx.put(REGISTERED_STATEMENT, UNIT_KEY.to_vec(), statement);
}

fn invalid(why: impl std::fmt::Display) -> ApiError {
    let why = why.to_string();
    let why = why.trim_end_matches('.');
    let text = format!("The request body is not a signed statement that can be registered. {why}.");
    ApiError::bad_request(codes::INVALID_STATEMENT, text)
}

#[cfg(test)]
mod tests;
