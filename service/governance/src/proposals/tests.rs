//! Tests for proposals from creation to resolution, using closures in place of scripts.

mod bounding;
mod creating;
mod failing;
mod indexing;
mod reading;
mod voting;

use std::collections::BTreeMap;

use handler::Body;
use ledger::tables;
use sandbox::{Effect, ScriptError, ScriptOutcome, TableWrite};
use serde_json::{Value, json};

use super::*;
use crate::{
    envelope::MessageType,
    state_digests,
    testing::{ClosureEngine, Consortium, body, context, threw, value, with_scripts},
};

const PROPOSAL: &str = r#"{"actions":[]}"#;

fn propose_as(
    consortium: &mut Consortium,
    engine: &ClosureEngine,
    index: usize,
    created_at: i64,
) -> Result<Value, ApiError> {
    let signed = SignedRequest { created_at, ..consortium.signed(index, MessageType::Proposal, None, PROPOSAL) };
    let mut tx = consortium.tx();
    let decided = with_scripts(engine, |scripts| {
        let validated = validate(&mut consortium.tx(), &signed, scripts)?;
        create(&mut tx, &signed, &validated, &[created_at.to_le_bytes()[0]; 32], scripts, &context())
    })?;
    consortium.commit(tx);
    Ok(body(&decided.output))
}

fn propose(consortium: &mut Consortium, engine: &ClosureEngine) -> String {
    propose_as(consortium, engine, 0, 100).unwrap()["proposalId"].as_str().unwrap().to_owned()
}

fn vote(
    consortium: &mut Consortium,
    engine: &ClosureEngine,
    id: &str,
    index: usize,
    ballot: &str,
) -> Result<Value, ApiError> {
    let payload = json!({ "ballot": ballot }).to_string();
    let signed = consortium.signed(index, MessageType::Ballot, Some(id), payload);
    let member = signed.member_id.clone();
    let mut tx = consortium.tx();
    let decided = with_scripts(engine, |scripts| submit_ballot(&mut tx, &signed, id, &member, scripts, &context()))?;
    consortium.commit(tx);
    Ok(body(&decided.output))
}

fn stored_info(consortium: &Consortium, id: &str) -> ProposalInfo {
    ProposalInfo::read(&mut consortium.tx(), id).unwrap().unwrap()
}

#[test]
fn proposal_records_match_ccf() {
    let mut info = ProposalInfo::open("m0");
    info.ballots.insert("m1".into(), "js".into());
    assert_eq!(json!(info).to_string(), r#"{"ballots":{"m1":"js"},"proposer_id":"m0","state":"Open"}"#);
    info.state = ProposalState::Accepted;
    info.final_votes = Some(BTreeMap::from([("m1".into(), true)]));
    info.vote_failures = Some(BTreeMap::new());
    assert_eq!(
        json!(info).to_string(),
        r#"{"ballots":{"m1":"js"},"final_votes":{"m1":true},"proposer_id":"m0","state":"Accepted","vote_failures":{}}"#
    );
    assert_eq!(serde_json::from_value::<ProposalInfo>(json!(info)).unwrap(), info);
}

#[test]
fn records_written_by_scripts_are_readable() {
    let text = r#"{"state":"Dropped","proposer_id":"m0","ballots":{},"final_votes":{}}"#;
    assert_eq!(serde_json::from_str::<ProposalInfo>(text).unwrap().state, ProposalState::Dropped);
}
