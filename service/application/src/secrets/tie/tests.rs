mod overtaken;

use std::collections::BTreeMap;

use handler::Caller;
use protocol::{
    consent::{AppliedProposal, SOFTWARE_RULES, VOTED_OPTIONS, record_policy_votes},
    tables::{ACCEPTED_CONTRACTS, CONTRACT_TERMS, NEXT_POLICIES},
};
use serde_json::Value;

use super::*;
use crate::{
    attested::matching::policy_table,
    delegates::put_delegate,
    deposits,
    oidc::access_grant,
    records,
    secrets::get_secret,
    software::LEDGERS,
    testing::{
        CleanRoom, NOW, container,
        deposits::{DepositWorld, request},
        machine, refused, run_attested, run_attested_at, stored_record, user,
    },
};

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";
const GOOD: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
const WITHHELD: Result<(), &str> = Err("PolicyNotApproved");
const OWNER: &str = "active";
const FOUNDER: &str = "founder";
/// A time after the scheduled policy of [`schedule`] has taken effect, in milliseconds since the Unix epoch.
const LATER: u64 = 4_200_000_000_000;

fn world() -> DepositWorld {
    let mut world = DepositWorld::new();
    world.tx.put(records::MEMBERS_INFO, FOUNDER, r#"{"status":"Active"}"#);
    world.commit();
    world
}

fn tied_world() -> DepositWorld {
    let mut world = world();
    world.put_tied("c");
    world
}

/// The ID and text of an open proposal.
type OpenProposal = (String, String);

fn propose(world: &mut DepositWorld, name: &str, arguments: &[Value]) -> OpenProposal {
    let id = world.seqno().to_string();
    let actions = arguments.iter().map(|args| json!({ "name": name, "args": args }));
    let text = json!({ "actions": actions.collect::<Value>() }).to_string();
    world.tx.put(records::PROPOSALS, id.clone(), text.clone());
    world.commit();
    (id, text)
}

fn decide(world: &mut DepositWorld, voter: &str, (name, args): (&str, Value), apply: impl FnOnce(&mut Tx)) {
    let proposal = propose(world, name, &[args]);
    pass(world, voter, &proposal, 0, apply);
}

/// Applies a proposal for which only `voter` voted. `apply` stands for the constitution.
fn pass(world: &mut DepositWorld, voter: &str, (id, text): &OpenProposal, time: i64, apply: impl FnOnce(&mut Tx)) {
    let before = world.tx.writes().clone();
    apply(&mut world.tx);
    let votes = BTreeMap::from([(OWNER.to_owned(), false), (voter.to_owned(), true)]);
    let applied = AppliedProposal { id, text, votes: &votes, time };
    record_policy_votes(&mut world.tx, &before, applied);
    world.tx.put(records::PROPOSALS_INFO, id.clone(), r#"{"state":"Accepted"}"#);
    world.commit();
}

fn add_host(world: &mut DepositWorld, voter: &str, contract: &str, host: &str) {
    let args = json!({ "contractId": contract, "type": "add", "claims": { HOST_DATA: host } });
    decide(world, voter, ("set_clean_room_policy", args), |tx| {
        let table = policy_table(contract);
        let mut hosts = stored_record(tx, &table, HOST_DATA.as_bytes()).unwrap().unwrap_or(json!([]));
        hosts.as_array_mut().unwrap().push(host.into());
        tx.put(&table, HOST_DATA, hosts.to_string());
    });
}

fn set_policy(world: &mut DepositWorld, voter: &str, claims: &Value) {
    let args = json!({ "contractId": "c", "type": "replace", "claims": claims });
    decide(world, voter, ("set_clean_room_policy", args), |tx| {
        tx.remove(&policy_table("c"), "pcr4");
        for (name, values) in claims.as_object().unwrap() {
            tx.put(&policy_table("c"), name.clone(), values.to_string());
        }
    });
}

fn replace_policy(world: &mut DepositWorld, voter: &str, hosts: &[&str]) {
    set_policy(world, voter, &json!({ HOST_DATA: hosts }));
}

fn schedule(world: &mut DepositWorld, voter: &str) {
    let claims = json!({ HOST_DATA: [GOOD, "next"] });
    let args = json!({ "contractId": "c", "type": "replace", "from": "2100-01-01T00:00:00Z", "claims": claims });
    let record = args.to_string();
    decide(world, voter, ("set_clean_room_policy", args), |tx| {
        tx.put(NEXT_POLICIES, "c", record);
    });
}

fn accept(world: &mut DepositWorld, voter: &str, contract: &str, terms: &Value) {
    decide(world, voter, ("set_contract", json!({ "contractId": contract })), |tx| {
        tx.put(ACCEPTED_CONTRACTS, contract.to_owned(), r#"{"data":1}"#);
        tx.put(CONTRACT_TERMS, contract.to_owned(), json!({ "terms": terms }).to_string());
    });
}

fn extend(world: &mut DepositWorld, voter: &str, record: &Value) {
    decide(world, voter, ("extend_contract", json!({ "contractId": "c" })), |tx| {
        tx.put(CONTRACT_TERMS, "c", record.to_string());
    });
}

fn release_to(world: &DepositWorld, room: &CleanRoom, contract: &str, now: u64) -> Result<(), &'static str> {
    let input = request(contract, "active_k", &room.request());
    let outcome = run_attested_at(now, &mut world.tx.clone(), |tx, context| {
        get_secret(tx, &Caller::anonymous(), &input, context)
    });
    assert_eq!(room.unwrap_response(outcome.map_err(|why| why.code)?), "secret");
    Ok(())
}

fn release(world: &DepositWorld, contract: &str) -> Result<(), &'static str> {
    release_to(world, &container(), contract, NOW)
}

#[test]
fn policy_change_without_the_owner_withholds_until_the_grant_is_repeated() {
    let mut world = tied_world();
    assert_eq!(release(&world, "c"), Ok(()));
    add_host(&mut world, FOUNDER, "c", "other");
    assert_eq!(release(&world, "c"), WITHHELD);
    let input = request("c", "active_k", &container().request());
    let access =
        run_attested(&mut world.tx.clone(), |tx, context| access_grant(tx, &Caller::anonymous(), &input, context));
    assert_eq!(refused(access), (403, "PolicyNotApproved"));
    let listed = deposits::stored_by(&mut world.tx, OWNER, NOW).unwrap();
    assert!(listed[0].withheld.as_ref().unwrap().message.contains("store the secret again"));
    world.put_tied("c");
    assert_eq!(release(&world, "c"), Ok(()));
}

#[test]
fn unconditional_deposit_is_not_tied() {
    let mut world = tied_world();
    world.put(&json!({ "value": "secret" })).unwrap();
    add_host(&mut world, FOUNDER, "c", "other");
    assert_eq!(release(&world, "c"), Ok(()));
}

#[test]
fn deposit_for_another_policy_is_refused() {
    let mut world = world();
    let body = json!({ "deposit": { "value": "secret" }, "conditions": world.conditions("c") });
    world.put_as(&user("u"), "c", "k", &body).unwrap();
    assert!(tied_in(&mut world.tx, "c", "u_k").is_some());
    schedule(&mut world, FOUNDER);
    assert_eq!(refused(world.put(&body)), (412, "PolicyChanged"));
}

#[test]
fn vote_for_an_amendment_does_not_approve_what_others_added() {
    let mut world = tied_world();
    add_host(&mut world, OWNER, "c", "first");
    add_host(&mut world, OWNER, "c", "second");
    assert_eq!(release(&world, "c"), Ok(()));
    add_host(&mut world, FOUNDER, "c", "other");
    add_host(&mut world, OWNER, "c", "third");
    assert_eq!(release(&world, "c"), WITHHELD);
    replace_policy(&mut world, OWNER, &[GOOD, "fourth"]);
    assert_eq!(release(&world, "c"), Ok(()));
}

#[test]
fn vote_before_the_deposit_or_on_another_matter_does_not_count() {
    let mut world = world();
    replace_policy(&mut world, OWNER, &[GOOD, "retired"]);
    replace_policy(&mut world, OWNER, &[GOOD]);
    world.put_tied("c");
    replace_policy(&mut world, FOUNDER, &[GOOD, "retired"]);
    assert_eq!(release(&world, "c"), WITHHELD);
    world.put_tied("c");
    decide(&mut world, OWNER, ("set_deployment_info", json!({ "contractId": "c" })), |tx| {
        tx.put(&policy_table("c"), HOST_DATA, json!([GOOD, "hidden"]).to_string());
    });
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn scheduled_policy_needs_the_owners_vote_or_signature_once_it_applies() {
    for (voter, later) in [(OWNER, Ok(())), (FOUNDER, WITHHELD)] {
        let mut world = tied_world();
        schedule(&mut world, voter);
        assert_eq!(release(&world, "c"), Ok(()));
        assert_eq!(release_to(&world, &container(), "c", LATER), later);
        world.put_tied("c");
        assert_eq!(release_to(&world, &container(), "c", LATER), Ok(()));
    }
}

#[test]
fn extension_needs_the_owners_vote() {
    for (voter, expected) in [(OWNER, Ok(())), (FOUNDER, WITHHELD)] {
        let mut world = tied_world();
        extend(&mut world, voter, &json!({ "terms": { "validUntil": "2100-01-01T00:00:00Z" } }));
        assert_eq!(release(&world, "c"), expected);
    }
}

#[test]
fn only_a_successor_that_the_owner_chose_votes_in_its_place() {
    let record = json!({ "formerParties": { OWNER: FOUNDER } });
    for (voter, expected) in [(OWNER, Ok(())), (FOUNDER, WITHHELD)] {
        let mut world = tied_world();
        extend(&mut world, voter, &record);
        add_host(&mut world, FOUNDER, "c", "other");
        assert_eq!(release(&world, "c"), expected);
    }
}

#[test]
fn replacement_contract_inherits_only_with_the_owners_vote_or_signature() {
    for (contract_voter, policy_voter, expected) in
        [(OWNER, OWNER, Ok(())), (FOUNDER, OWNER, WITHHELD), (OWNER, FOUNDER, WITHHELD)]
    {
        let mut world = tied_world();
        accept(&mut world, contract_voter, "next", &json!({ "replaces": "c" }));
        add_host(&mut world, policy_voter, "next", GOOD);
        assert_eq!(release(&world, "next"), expected);
        world.put_tied("next");
        assert_eq!(release(&world, "next"), Ok(()));
    }
}

#[test]
fn deposit_before_the_contract_follows_only_the_owners_votes() {
    for (voter, expected) in [(OWNER, Ok(())), (FOUNDER, WITHHELD)] {
        let mut world = world();
        world.put_tied("new");
        accept(&mut world, voter, "new", &json!({ "parties": [voter] }));
        add_host(&mut world, voter, "new", GOOD);
        assert_eq!(release(&world, "new"), expected);
    }
}

#[test]
fn lifting_a_restriction_needs_the_owners_vote_but_adding_one_does_not() {
    let withdrawn = json!({ "withdrawn": [{ "digest": "00", "proposalId": "p" }] });
    let (_, logging) = VOTED_OPTIONS[0];
    for (table, restricted, lifted) in [
        (SOFTWARE_RULES, withdrawn, json!({})),
        (SOFTWARE_RULES, json!({ "heldBy": "p" }), json!({})),
        (logging, json!({ "status": "disabled" }), json!({ "status": "enabled" })),
    ] {
        for (voter, expected) in [(OWNER, Ok(())), (FOUNDER, WITHHELD)] {
            let mut world = tied_world();
            for (voter, record, expected) in [(FOUNDER, &restricted, Ok(())), (voter, &lifted, expected)] {
                decide(&mut world, voter, ("change", json!({ "contractId": "c" })), |tx| {
                    tx.put(table, "c", record.to_string());
                });
                assert_eq!(release(&world, "c"), expected, "{record}");
            }
        }
    }
}

#[test]
fn delegate_must_have_been_shown_or_come_from_approved_software() {
    let only_machine = json!({ HOST_DATA: ["other"], "pcr4": [machine().register(4)] });
    let mut world = world();
    set_policy(&mut world, OWNER, &only_machine);
    world.put_tied("c");
    assert_eq!(release(&world, "c"), Err("VerifySnpAttestationFailed"));
    let change = json!({ "type": "add", "claims": { HOST_DATA: [GOOD] } });
    let mut input = request("c", "", &machine().signed_request(&change.to_string()));
    let delegate = [("delegateType", "secrets".into()), ("delegateId", "active_k".into())];
    input.params.extend(delegate);
    let put = |tx: &mut Tx, context: &mut _| put_delegate(tx, &Caller::anonymous(), (&input).into(), context);
    world.run(|tx| run_attested(tx, put)).unwrap();
    assert_eq!(release(&world, "c"), Ok(()));
    world.put_tied("c");
    assert_eq!(release(&world, "c"), Ok(()));
    // The delegation has lapsed when the owner checks the policy, and a later vote revives it.
    replace_policy(&mut world, OWNER, &["other"]);
    world.put_tied("c");
    set_policy(&mut world, OWNER, &only_machine);
    assert_eq!(release_to(&world, &machine(), "c", NOW), Ok(()));
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn ledger_change_needs_the_owners_vote_if_the_policy_depends_on_ledgers() {
    let set_ledger = |world: &mut DepositWorld, voter: &str| {
        let info = json!({ "state": "Accepted", "final_votes": { voter: true } });
        let id = world.seqno().to_string();
        world.tx.put(records::PROPOSALS_INFO, id, info.to_string());
        world.tx.put(LEDGERS, "ledger.example", r#"{"keys":[]}"#);
        world.commit();
    };
    let is_withheld = |world: &mut DepositWorld| {
        let listed = deposits::stored_by(&mut world.tx, OWNER, NOW).unwrap();
        listed[0].withheld.is_some()
    };
    let issuer = attestation::EvidenceKind::of_policies().find_map(|kind| kind.release_claim("issuer"));
    for (claim, depends) in [(HOST_DATA, false), ("uvm_endorsements-ledgers", true), (&issuer.unwrap(), true)] {
        let mut world = world();
        set_policy(&mut world, OWNER, &json!({ claim: ["value"] }));
        set_ledger(&mut world, FOUNDER);
        world.put_tied("c");
        assert!(!is_withheld(&mut world), "{claim}");
        set_ledger(&mut world, OWNER);
        assert!(!is_withheld(&mut world), "{claim}");
        set_ledger(&mut world, FOUNDER);
        assert_eq!(is_withheld(&mut world), depends, "{claim}");
        world.put_tied("c");
        assert!(!is_withheld(&mut world), "{claim}");
        world.tx.remove(LEDGERS, "ledger.example");
        world.commit();
        assert!(!is_withheld(&mut world), "{claim}");
    }
}
