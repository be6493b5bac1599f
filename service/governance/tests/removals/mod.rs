//! Tests for the removal, by all other members, of a member that cannot vote (D43).

use governance::{NodeEffect, proposals::WAITS};
use ledger::tables;
use serde_json::{Value, json};

use crate::world::{ACCEPT, REJECT, World, action};

const DAY: i64 = 86_400;
const INFO: &str = "public:ccf.gov.members.info";
const TERMS: &str = "public:ccf.gov.contract_terms";

fn removal(world: &World, members: &[usize]) -> Value {
    members.iter().map(|index| action("remove_member", json!({ "member_id": world.member_id(*index) }))).collect()
}

/// Creates an open service in which the first two members have voted to remove the third. Returns the service and the
/// proposal ID.
fn world_with_pending_removal() -> (World, String) {
    let mut world = World::opened();
    let actions = removal(&world, &[2]);
    let proposal = world.propose_open(0, &actions);
    assert_eq!(vote(&mut world, 0, &proposal), "Open");
    assert!(world.raw(WAITS, &proposal).is_none(), "one vote is missing");
    assert_eq!(vote(&mut world, 1, &proposal), "Open");
    (world, proposal)
}

fn vote(world: &mut World, index: usize, proposal: &str) -> String {
    let voted = world.vote(index, proposal, ACCEPT).unwrap();
    voted["proposalState"].as_str().unwrap().to_owned()
}

/// Resolves the open proposals with the node's clock set to `seconds` after the last request, and returns their states.
fn resolve_after(world: &mut World, seconds: i64) -> Vec<String> {
    resolve_after_request_by(world, 0, seconds)
}

fn resolve_after_request_by(world: &mut World, member: usize, seconds: i64) -> Vec<String> {
    world.clock = Some(world.time() + seconds);
    let due = world.due();
    let settled = world.resolve_open(member);
    world.clock = None;
    let accepted: Vec<String> =
        settled.iter().filter(|(_, state)| state != "Open").map(|(proposal, _)| proposal.clone()).collect();
    assert_eq!(due, accepted, "the service decides what is due, and nothing else");
    settled.into_iter().map(|(_, state)| state).collect()
}

pub(crate) fn all_other_members_remove_member_after_30_days() {
    let (mut world, proposal) = world_with_pending_removal();
    let wait = world.record(WAITS, &proposal);
    assert_eq!(wait["until"].as_i64().unwrap() - wait["since"].as_i64().unwrap(), 30 * DAY);
    assert_eq!(wait["members"], json!([world.member_id(2)]));
    world.run(30 * DAY - 1);
    world.acknowledge(0);
    assert_eq!(resolve_after(&mut world, 0), ["Open"], "one second is missing");
    let info = world.raw("public:ccf.gov.members.info", world.member_id(2));
    assert!(info.is_some_and(|info| info.contains("Active")), "it is a member like any other until then");
    world.run(1);
    assert_eq!(resolve_after(&mut world, 0), ["Accepted"]);
    assert_eq!(world.raw("public:ccf.gov.members.info", world.member_id(2)), None);
    assert!(world.record(WAITS, &proposal)["over"].is_i64());
}

/// The other members and the host would benefit from a shorter wait, and they can set the node's clock and sign any
/// date.
pub(crate) fn clock_changes_cannot_shorten_waiting_period() {
    let (mut world, _) = world_with_pending_removal();
    world.run(DAY);
    world.advance(400 * DAY);
    world.acknowledge(0);
    assert_eq!(resolve_after(&mut world, 400 * DAY), ["Open"]);
    world.advance(-800 * DAY);
    world.run(29 * DAY);
    assert_eq!(resolve_after(&mut world, 0), ["Accepted"], "nor does one make them longer");
}

/// The host turns the node's clock back, and all other members backdate their requests.
pub(crate) fn waiting_period_starts_no_earlier_than_members_last_request() {
    let mut world = World::opened();
    world.advance(DAY);
    world.acknowledge(2);
    let last = world.time();
    world.advance(-40 * DAY);
    let actions = removal(&world, &[2]);
    let proposal = world.propose_open(0, &actions);
    vote(&mut world, 0, &proposal);
    vote(&mut world, 1, &proposal);
    assert_eq!(world.record(WAITS, &proposal)["since"], last);
    world.advance(40 * DAY);
    world.acknowledge(0);
    assert_eq!(resolve_after(&mut world, 0), ["Open"]);
}

pub(crate) fn any_signed_request_by_member_cancels_its_removal() {
    type Sign<'a> = &'a dyn Fn(&mut World, &str);
    let requests: [(&str, Sign<'_>); 4] = [
        ("acknowledgement", &|world, _| world.acknowledge(2)),
        ("ballot", &|world, proposal| drop(world.vote(2, proposal, REJECT).unwrap())),
        ("proposal", &|world, _| {
            world.propose_open(2, &json!([action("trigger_snapshot", Value::Null)]));
        }),
        ("ballot on another proposal", &|world, _| {
            let other = world.propose_open(0, &json!([action("trigger_snapshot", Value::Null)]));
            world.vote(2, &other, REJECT).unwrap();
        }),
    ];
    for (name, sign) in requests {
        let (mut world, proposal) = world_with_pending_removal();
        sign(&mut world, &proposal);
        assert_eq!(world.record(WAITS, &proposal)["endedBy"], world.member_id(2), "{name}");
        world.run(40 * DAY);
        world.acknowledge(0);
        assert!(resolve_after(&mut world, 0).iter().all(|state| state == "Open"), "{name}");
        let member = world.member_id(2).to_owned();
        let info = world.record(INFO, &member);
        world.put(INFO, &member, &json!({ "member_data": info["member_data"], "status": "Accepted" }));
        assert!(world.resolve_open(0).iter().all(|(_, state)| state == "Open"), "{name}: its record is set again");
        world.put(INFO, &member, &info);
        // A second removal decision by the other members starts a new waiting period.
        let actions = removal(&world, &[2]);
        let again = world.propose_open(1, &actions);
        vote(&mut world, 1, &again);
        vote(&mut world, 0, &again);
        assert!(world.record(WAITS, &again)["since"].as_i64() > world.record(WAITS, &proposal)["until"].as_i64());
        assert_eq!(world.vote(2, &again, ACCEPT).unwrap()["proposalState"], "Accepted", "its own vote needs no time");
    }
}

pub(crate) fn forced_removal_deletes_members_secrets_and_stops_its_contracts() {
    let mut world = World::opened();
    let contract = |terms: &Value| json!({ "data": 1, "terms": terms });
    let parties =
        |world: &World, of: &[usize]| json!(of.iter().map(|index| world.member_id(*index)).collect::<Vec<_>>());
    let pair = parties(&world, &[0, 1]);
    for (id, terms, voters) in [("of all", Value::Null, 3), ("of two", json!({ "parties": pair }), 2)] {
        let accept = action("set_contract", json!({ "contractId": id, "contract": contract(&terms) }));
        world.pass(0, &json!([accept]), voters);
    }
    world.put("secrets-of all", &format!("{}_key", world.member_id(2)), &json!({ "value": "x" }));
    world.put("secrets-of all", &format!("{}_key", world.member_id(0)), &json!({ "value": "y" }));
    let actions = removal(&world, &[2]);
    let proposal = world.propose_open(0, &actions);
    vote(&mut world, 0, &proposal);
    vote(&mut world, 1, &proposal);
    world.run(31 * DAY);
    world.acknowledge(1);
    assert_eq!(resolve_after(&mut world, 0), ["Accepted"]);
    assert!(matches!(world.effects.as_slice(), [NodeEffect::Rekey(_)]), "{:?}", world.effects);
    assert_eq!(world.raw("secrets-of all", &format!("{}_key", world.member_id(2))), None);
    assert!(world.raw("secrets-of all", &format!("{}_key", world.member_id(0))).is_some());
    let terms = |id: &str| world.record(TERMS, id)["terms"]["parties"].as_array().unwrap().clone();
    assert!(terms("of all").contains(&world.member_id(2).into()), "it stops, since this party is missing");
    assert_eq!(json!(terms("of two")), pair, "the contracts of others go on");
}

pub(crate) fn minority_cannot_start_removal_wait() {
    let mut world = World::opened();
    for (leaving, waits) in [(vec![1], false), (vec![1, 2], false)] {
        let actions = removal(&world, &leaving);
        let proposal = world.propose_open(0, &actions);
        assert_eq!(vote(&mut world, 0, &proposal), "Open");
        assert_eq!(world.raw(WAITS, &proposal).is_some(), waits, "{leaving:?}");
    }
    // When only two members remain, each can start removing the other, and each can cancel its own removal. Both hold a
    // recovery share.
    let actions = removal(&world, &[2]);
    world.pass(0, &actions, 3);
    let second = world.member_id(1).to_owned();
    world.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, &second, &json!("a key"));
    for (one, other) in [(0, 1), (1, 0)] {
        let actions = removal(&world, &[other]);
        let proposal = world.propose_open(one, &actions);
        assert_eq!(vote(&mut world, one, &proposal), "Open");
        assert_eq!(world.record(WAITS, &proposal)["members"], json!([world.member_id(other)]));
    }
    let running = world.running_waits();
    assert_eq!(running.len(), 1, "the second one has signed its own proposal: {running:?}");
}

/// Initially, only the first member holds a recovery share, and the other members propose to remove that member.
pub(crate) fn all_other_members_jointly_replace_last_share_holder() {
    let mut world = World::opened();
    let (key, _) = crypto::wrap::generate_rsa_pair().unwrap();
    let with_keys = |world: &World, successors: &[usize]| {
        let key_of = |index: &usize| json!({ "member_id": world.member_id(*index), "encryption_pub_key": key });
        let keys: Vec<Value> = successors.iter().map(key_of).collect();
        json!([action("remove_member", json!({ "member_id": world.member_id(0), "recovery_keys": keys }))])
    };
    let plain = removal(&world, &[0]);
    let plain = world.propose_open(1, &plain);
    for member in [1, 2] {
        assert_eq!(vote(&mut world, member, &plain), "Open");
    }
    assert_eq!(world.raw(WAITS, &plain), None, "nobody could recover the service then");
    let one = with_keys(&world, &[1]);
    let refused = world.propose(1, &one).unwrap_err().message;
    assert!(refused.contains("one key for each remaining member with a vote"), "{refused}");

    let both = with_keys(&world, &[2, 1]);
    let proposal = world.propose_open(1, &both);
    for member in [1, 2] {
        assert_eq!(vote(&mut world, member, &proposal), "Open");
    }
    let holders = |world: &World| {
        let shares = world.single(tables::RECOVERY_SHARES)["encrypted_shares"].clone();
        shares.as_object().unwrap().keys().cloned().collect::<Vec<_>>()
    };
    assert_eq!(holders(&world), [world.member_id(0)], "they get nothing before the thirty days are over");
    world.run(31 * DAY);
    world.acknowledge(1);
    assert_eq!(resolve_after_request_by(&mut world, 1, 0), ["Open", "Accepted"]);
    let mut others = [1, 2].map(|member| world.member_id(member).to_owned());
    others.sort_unstable();
    assert_eq!(holders(&world), others);
    assert_eq!(world.single(tables::SERVICE_CONFIG)["recovery_threshold"], 2, "none of them opens anything alone");

    // In a two-member consortium, one member must not be able to take over the other member's secrets.
    let mut world = World::opened();
    let third = removal(&world, &[2]);
    world.pass(0, &third, 3);
    let alone = with_keys(&world, &[1]);
    let refused = world.propose(1, &alone).unwrap_err().message;
    assert!(refused.contains("a single remaining member"), "{refused}");
}

/// The first two members hold the recovery shares, and both shares are needed.
pub(crate) fn removal_cannot_let_one_member_recover_alone() {
    let mut world = World::opened();
    let (key, _) = crypto::wrap::generate_rsa_pair().unwrap();
    let second = world.member_id(1).to_owned();
    world.put_text(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, &second, key.clone());
    let higher = json!([action("set_recovery_threshold", json!({ "recovery_threshold": 2 }))]);
    world.pass(0, &higher, 3);

    let plain = removal(&world, &[0]);
    let plain = world.propose_open(1, &plain);
    for member in [1, 2] {
        assert_eq!(vote(&mut world, member, &plain), "Open");
    }
    assert_eq!(world.raw(WAITS, &plain), None, "the second member could recover the service alone then");

    let third = world.member_id(2).to_owned();
    let keys = json!([{ "member_id": third, "encryption_pub_key": key }]);
    let shared = action("remove_member", json!({ "member_id": world.member_id(0), "recovery_keys": keys }));
    let shared = world.propose_open(1, &json!([shared]));
    for member in [1, 2] {
        assert_eq!(vote(&mut world, member, &shared), "Open");
    }
    world.run(31 * DAY);
    world.acknowledge(1);
    assert_eq!(resolve_after_request_by(&mut world, 1, 0), ["Open", "Accepted"]);
    let shares = world.single(tables::RECOVERY_SHARES)["encrypted_shares"].clone();
    assert_eq!(shares.as_object().unwrap().len(), 2);
    assert!(shares.get(&second).is_some() && shares.get(&third).is_some());
    assert_eq!(world.single(tables::SERVICE_CONFIG)["recovery_threshold"], 2);
}
