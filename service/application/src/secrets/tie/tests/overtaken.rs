//! The owner votes for every change, and another party chooses when each one passes.

use attestation::claims::{LAUNCH_MEASUREMENT, NO_HOST_DATA};
use protocol::consent::change_policy;

use super::*;
use crate::records;

const DEBUG: &str = "x-ms-sevsnpvm-is-debuggable";
const DATE: &str = "2100-01-01T00:00:00Z";

fn change(verb: &str, claims: &Value) -> Value {
    let from = (verb == "schedule").then_some(DATE);
    json!({ "contractId": "c", "type": verb.replace("schedule", "replace"), "claims": claims, "from": from })
}

fn open(world: &mut DepositWorld, verb: &str, claims: &Value) -> OpenProposal {
    propose(world, "set_clean_room_policy", &[change(verb, claims)])
}

/// Applies a proposal as the constitution would at the time `now`, which is [`NOW`] or [`LATER`].
fn pass_at(world: &mut DepositWorld, proposal: &OpenProposal, now: u64) {
    pass(world, OWNER, proposal, i64::try_from(now / 1000).unwrap(), |tx| {
        let mut policy = release_policy::without_delegates(tx, "c", now).unwrap().claims;
        for action in protocol::actions_in(&serde_json::from_str(&proposal.1).unwrap()) {
            let verb = action.text("type").unwrap();
            if action.text("from").is_some() && now == NOW {
                tx.put(NEXT_POLICIES, "c", action.arguments.to_string());
                continue;
            }
            if now == LATER || verb == "replace" {
                tx.remove(NEXT_POLICIES, "c");
            }
            change_policy(&mut policy, verb, action.arguments["claims"].as_object().unwrap());
        }
        for (name, _) in tx.entries(&policy_table("c")) {
            tx.remove(&policy_table("c"), name);
        }
        for (name, values) in policy {
            tx.put(&policy_table("c"), name, values.to_string());
        }
    });
}

fn agree(world: &mut DepositWorld, verb: &str, claims: &Value) {
    let proposal = open(world, verb, claims);
    pass_at(world, &proposal, NOW);
}

fn tied_to(claims: &Value) -> DepositWorld {
    let mut world = world();
    agree(&mut world, "replace", claims);
    world.put_tied("c");
    world
}

/// Returns a service of 0.1, which records no votes.
fn old_service_with(claims: &Value) -> DepositWorld {
    let mut world = DepositWorld::before_upgrade();
    agree(&mut world, "replace", claims);
    world
}

fn upgrade(world: &mut DepositWorld) {
    world.raise_level();
    world.rekey();
}

/// Checks the tie alone, for policies that the test's clean room does not meet.
fn approval(world: &DepositWorld) -> Result<(), &'static str> {
    let release = TiedRelease { id: "active_k", holder: "c", contract: "c", is_delegated: false, clock: NOW };
    let refusal = obstacle(&mut world.tx.clone(), release).unwrap();
    refusal.map_or(Ok(()), |why| Err(why.code))
}

fn image(host_data: &str) -> Value {
    json!({ HOST_DATA: [host_data], DEBUG: [false] })
}

fn enclave() -> Value {
    json!({ "nitro-pcr0": ["ab"] })
}

/// Changes nothing beside host data, and admits any container without it.
fn harmless() -> Value {
    json!({ DEBUG: [false] })
}

#[test]
fn d162_addition_does_not_outlive_the_claims_that_made_it_harmless() {
    for deposits_between in [false, true] {
        let mut world = tied_to(&image("old"));
        let addition = open(&mut world, "add", &harmless());
        agree(&mut world, "replace", &enclave());
        if deposits_between {
            world.put_tied("c");
        }
        pass_at(&mut world, &addition, NOW);
        assert_eq!(release(&world, "c"), WITHHELD);
        agree(&mut world, "replace", &image(GOOD));
        assert_eq!(release(&world, "c"), Ok(()));
    }
}

#[test]
fn d180_withheld_deposit_is_predicted_and_then_listed_for_every_party() {
    let mut world = tied_to(&image("old"));
    agree(&mut world, "replace", &json!({ HOST_DATA: [GOOD] }));
    let images = json!({ HOST_DATA: [GOOD, "new"] });
    let owner = crate::testing::member(OWNER);
    for (verb, expected) in [("replace", 0), ("add", 1)] {
        // As in a dry run, the proposal is made and accepted in one transaction that is not committed.
        let mut tx = world.tx.clone();
        let args = change(verb, &if verb == "add" { json!({ HOST_DATA: ["new"] }) } else { images.clone() });
        let text = json!({ "actions": [{ "name": "set_clean_room_policy", "args": args }] }).to_string();
        tx.put(records::PROPOSALS, "p", text.clone());
        let before = tx.writes().clone();
        tx.put(&policy_table("c"), HOST_DATA, images[HOST_DATA].to_string());
        let votes = BTreeMap::from([(OWNER.to_owned(), true)]);
        record_policy_votes(&mut tx, &before, AppliedProposal { id: "p", text: &text, votes: &votes, time: 0 });
        assert_eq!(deposits::withheld_after(&tx, &owner, NOW).unwrap().len(), expected, "{verb}");
    }
    assert!(withheld_owners(&mut world.tx, "c", NOW).unwrap().is_empty());
    agree(&mut world, "add", &json!({ HOST_DATA: ["new"] }));
    assert_eq!(withheld_owners(&mut world.tx, "c", NOW).unwrap(), BTreeSet::from([OWNER.to_owned()]));
    assert!(deposits::withheld_after(&world.tx, &owner, NOW).unwrap().is_empty(), "it is already withheld");
}

#[test]
fn d162_retired_kind_of_evidence_returns_only_with_all_its_claims() {
    for (addition, expected) in [(harmless(), WITHHELD), (image(GOOD), Ok(()))] {
        let mut world = tied_to(&image("old"));
        agree(&mut world, "replace", &enclave());
        agree(&mut world, "add", &addition);
        assert_eq!(release(&world, "c"), expected);
    }
}

#[test]
fn d162_addition_that_was_meant_for_a_stricter_policy_admits_nothing_new() {
    let guest = |measurement| json!({ LAUNCH_MEASUREMENT: [measurement] });
    let host_data = |value| json!({ HOST_DATA: [value] });
    let aged = |age| json!({ "nitro-pcr0": ["ab"], "nitro-age": [age] });
    let other_enclave = json!({ "nitro-pcr0": ["cd"] });
    for (read, unseen, addition, expected) in [
        (host_data("old"), guest("m"), guest("n"), WITHHELD),
        (image("old"), host_data("new"), host_data(GOOD), WITHHELD),
        (aged(5), aged(60), other_enclave.clone(), WITHHELD),
        (aged(60), aged(5), other_enclave, Ok(())),
        (json!({ HOST_DATA: ["old"], DEBUG: [true] }), image("new"), host_data(GOOD), Ok(())),
        (image("old"), image("new"), host_data(GOOD), Ok(())),
        (image("old"), host_data("new"), image(GOOD), Ok(())),
        (image("old"), host_data("new"), host_data(NO_HOST_DATA), Ok(())),
        (image("old"), host_data("new"), enclave(), Ok(())),
    ] {
        let mut world = tied_to(&read);
        // Neither a further change nor a deposit shows that the proposer has seen the replacement.
        agree(&mut world, "replace", &unseen);
        agree(&mut world, "replace", &unseen);
        world.put_tied("c");
        agree(&mut world, "add", &addition);
        assert_eq!(approval(&world), expected, "{addition} after {unseen}");
    }
}

#[test]
fn d162_policy_that_no_proposal_explains_may_have_been_stricter() {
    for (verb, claims) in
        [("replace", image("new")), ("remove", json!({ HOST_DATA: GOOD })), ("add", json!({ DEBUG: [true] }))]
    {
        let mut world = tied_world();
        agree(&mut world, verb, &claims);
        assert_eq!(approval(&world), Ok(()), "{verb}");
        agree(&mut world, "add", &image(GOOD));
        assert_eq!(release(&world, "c"), WITHHELD, "after {verb}");
    }
}

#[test]
fn d162_policy_that_no_proposal_explains_counts_as_read() {
    let mut world = tied_world();
    let addition = open(&mut world, "add", &harmless());
    agree(&mut world, "replace", &enclave());
    pass_at(&mut world, &addition, NOW);
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn d162_holds_wherever_the_upgrade_from_0_1_falls() {
    for order in [
        "propose replace upgrade",
        "propose upgrade replace",
        "replace propose upgrade",
        "replace upgrade propose",
        "upgrade propose replace",
        "upgrade replace propose",
    ] {
        for (addition, expected) in [(harmless(), WITHHELD), (image(GOOD), Ok(()))] {
            let mut world = old_service_with(&image("old"));
            let mut proposal = None;
            for step in order.split(' ') {
                match step {
                    "propose" => proposal = Some(open(&mut world, "add", &addition)),
                    "replace" => agree(&mut world, "replace", &enclave()),
                    _ => upgrade(&mut world),
                }
            }
            world.put_tied("c");
            pass_at(&mut world, &proposal.unwrap(), NOW);
            assert_eq!(release(&world, "c"), expected, "{addition} after {order}");
        }
    }
}

#[test]
fn d162_replacement_that_0_1_scheduled_may_have_lost_a_requirement() {
    let mut world = old_service_with(&image("old"));
    agree(&mut world, "schedule", &enclave());
    let proposal = open(&mut world, "add", &json!({ "nitro-pcr0": ["cd"] }));
    pass_at(&mut world, &proposal, LATER);
    upgrade(&mut world);
    agree(&mut world, "add", &json!({ "nitro-pcr0": ["ef"] }));
    world.put_tied("c");
    agree(&mut world, "add", &harmless());
    assert_eq!(release(&world, "c"), WITHHELD);
    agree(&mut world, "replace", &image(GOOD));
    assert_eq!(release(&world, "c"), Ok(()));
}

#[test]
fn image_updates_of_a_policy_from_0_1_stay_approved() {
    let mut world = old_service_with(&image("first"));
    agree(&mut world, "add", &json!({ HOST_DATA: "second" }));
    let (rejected, _) = open(&mut world, "replace", &enclave());
    world.tx.put(records::PROPOSALS_INFO, rejected, r#"{"state":"Rejected"}"#);
    add_host(&mut world, OWNER, "another contract", "other");
    upgrade(&mut world);
    world.put_tied("c");
    for (verb, host_data) in [("add", GOOD), ("remove", "first"), ("add", "third"), ("remove", "second")] {
        agree(&mut world, verb, &json!({ HOST_DATA: host_data }));
        assert_eq!(release(&world, "c"), Ok(()), "{verb} {host_data}");
    }
    world.tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), protocol::LEVEL_9.to_string());
    world.commit();
    assert_eq!(approval(&world), Ok(()), "a later upgrade changes nothing");
}

#[test]
fn d162_replacement_that_is_scheduled_with_an_addition_may_lose_a_requirement() {
    let mut empty = world();
    for (name, _) in empty.tx.entries(&policy_table("c")) {
        empty.tx.remove(&policy_table("c"), name);
    }
    for mut world in [empty, tied_to(&image("old"))] {
        let changes = [change("schedule", &enclave()), change("add", &image("new"))];
        let proposal = propose(&mut world, "set_clean_room_policy", &changes);
        pass_at(&mut world, &proposal, NOW);
        let proposal = open(&mut world, "add", &json!({ "nitro-pcr0": ["cd"] }));
        pass_at(&mut world, &proposal, LATER);
        world.put_tied("c");
        agree(&mut world, "add", &harmless());
        assert_eq!(release(&world, "c"), WITHHELD);
    }
}

#[test]
fn d162_change_that_its_proposal_does_not_explain_may_lose_a_requirement() {
    let mut world = tied_to(&json!({ HOST_DATA: ["old"] }));
    let action = ("set_clean_room_policy", change("add", &json!({ HOST_DATA: ["new"] })));
    decide(&mut world, FOUNDER, action, |tx| {
        tx.remove(&policy_table("c"), HOST_DATA);
        tx.put(&policy_table("c"), "nitro-pcr0", r#"["ab"]"#);
    });
    world.put_tied("c");
    agree(&mut world, "add", &harmless());
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn addition_does_not_approve_an_equal_policy_that_others_have_scheduled() {
    let mut world = tied_to(&image("old"));
    let args = change("schedule", &harmless());
    let record = args.to_string();
    decide(&mut world, FOUNDER, ("set_clean_room_policy", args), |tx| tx.put(NEXT_POLICIES, "c", record));
    agree(&mut world, "add", &harmless());
    assert_eq!(release_to(&world, &container(), "c", LATER), WITHHELD);
}

#[test]
fn d162_two_removals_do_not_approve_deleting_a_claim() {
    let mut world = tied_to(&json!({ HOST_DATA: ["one", "two"], DEBUG: [false] }));
    let removal = open(&mut world, "remove", &json!({ HOST_DATA: "one" }));
    agree(&mut world, "remove", &json!({ HOST_DATA: "two" }));
    pass_at(&mut world, &removal, NOW);
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn d162_removal_that_was_meant_for_an_earlier_policy_approves_no_weaker_one() {
    let images = json!({ HOST_DATA: ["one", "two"], DEBUG: [false] });
    let [one, two] = ["one", "two"].map(|image| json!({ HOST_DATA: [image] }));
    let publisher = json!({ "container-software-issuer": ["did:x"] });
    let signed = json!({ HOST_DATA: ["one"], "container-software-issuer": ["did:x"], DEBUG: [false] });
    for (read, verb, unseen, expected) in [
        (&images, "remove", &two, WITHHELD),
        (&images, "replace", &image("one"), WITHHELD),
        (&signed, "remove", &publisher, WITHHELD),
        (&one, "add", &harmless(), WITHHELD),
        (&images, "add", &json!({ HOST_DATA: GOOD }), Ok(())),
        (&image("one"), "add", &enclave(), Ok(())),
    ] {
        let mut world = tied_to(read);
        agree(&mut world, verb, unseen);
        // The host can hold the signed removal back until after a deposit.
        world.put_tied("c");
        agree(&mut world, "remove", &one);
        assert_eq!(release(&world, "c"), expected, "after {verb} {unseen}");
    }
}

#[test]
fn d162_empty_policy_counts_if_it_could_be_read_while_the_proposal_was_open() {
    let other = json!({ HOST_DATA: ["other"], DEBUG: [true] });
    let mut world = tied_to(&other);
    agree(&mut world, "remove", &other);
    let addition = open(&mut world, "add", &image(GOOD));
    agree(&mut world, "replace", &other);
    pass_at(&mut world, &addition, NOW);
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn d162_removal_cannot_hide_behind_an_addition() {
    let mut world = tied_to(&json!({ HOST_DATA: ["one", "two"], DEBUG: [false] }));
    agree(&mut world, "remove", &json!({ HOST_DATA: "two" }));
    let changes = [change("add", &harmless()), change("remove", &json!({ HOST_DATA: "one" }))];
    let proposal = propose(&mut world, "set_clean_room_policy", &changes);
    pass_at(&mut world, &proposal, NOW);
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn d162_any_removal_may_weaken_a_policy_that_no_proposal_explains() {
    let mut world = tied_world();
    agree(&mut world, "add", &json!({ HOST_DATA: [GOOD, "one"] }));
    agree(&mut world, "add", &json!({ HOST_DATA: "two" }));
    assert_eq!(release(&world, "c"), Ok(()));
    agree(&mut world, "remove", &json!({ HOST_DATA: "one" }));
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn d162_addition_must_suit_both_the_current_and_the_scheduled_policy() {
    for (current, scheduled, now) in [(image("old"), enclave(), LATER), (enclave(), image("next"), NOW)] {
        for (addition, expected) in [(harmless(), WITHHELD), (image(GOOD), Ok(()))] {
            let mut world = tied_to(&current);
            agree(&mut world, "schedule", &scheduled);
            let addition = open(&mut world, "add", &addition);
            pass_at(&mut world, &addition, now);
            assert_eq!(release(&world, "c"), expected, "{addition:?} before {scheduled}");
        }
    }
}

#[test]
fn d162_proposal_cannot_overtake_itself() {
    let mut world = tied_to(&image("old"));
    let changes = [change("schedule", &enclave()), change("add", &harmless())];
    let proposal = propose(&mut world, "set_clean_room_policy", &changes);
    pass_at(&mut world, &proposal, LATER);
    assert_eq!(release(&world, "c"), WITHHELD);
}

#[test]
fn overlapping_changes_that_lose_nothing_stay_approved() {
    let mut world = tied_to(&image("first"));
    let addition = open(&mut world, "add", &json!({ HOST_DATA: GOOD }));
    agree(&mut world, "replace", &image("second"));
    agree(&mut world, "add", &json!({ HOST_DATA: "third" }));
    agree(&mut world, "remove", &json!({ HOST_DATA: "second" }));
    agree(&mut world, "schedule", &image("fourth"));
    pass_at(&mut world, &addition, LATER);
    assert_eq!(release(&world, "c"), Ok(()));
    agree(&mut world, "add", &json!({ HOST_DATA: "fifth" }));
    assert_eq!(release(&world, "c"), Ok(()));
}
