use protocol::tables::FORMAT;
use serde_json::{Value, json};

use super::*;
use crate::{
    records::{RESULT_STEPS, RESULTS},
    results::{audit, awaiting, list_results},
    testing::{refused, stored_record, user},
};

#[test]
fn recipients_get_key_only_after_required_approvals() {
    let mut world = World::new();
    let key = world.announce();
    let recipient = user("u1");
    assert_eq!(refused(world.open(&recipient, None)), (403, "ResultNotApproved"));
    assert_eq!(world.share(|world| &world.hospital).1, key, "a reviewer can read the file");
    assert_eq!(world.approve(|world| &world.hospital).unwrap(), "Pending");
    assert_eq!(refused(world.open(&recipient, None)), (403, "ResultNotApproved"));
    assert_eq!(world.approve(|world| &world.owner).unwrap(), "Approved");
    assert_eq!(world.open(&recipient, None).unwrap(), key);
    assert_eq!(world.open(&member(&world.hospital.id.clone()), None).unwrap(), key);
    let bank = member(&world.bank.id.clone());
    assert_eq!(refused(world.open(&bank, None)), (403, "NotResultRecipient"));
}

#[test]
fn recipient_reviewer_gets_key_only_when_its_approval_is_last() {
    let mut world = World::new();
    let key = world.announce();
    let owner = member(&world.owner.id.clone());
    let (share, nothing) = world.share(|world| &world.owner);
    assert!(nothing.is_empty());
    assert_eq!(refused(world.open(&owner, Some(&share))), (403, "ResultNotApproved"));
    assert_eq!(world.show(&owner).get("description"), None);
    world.approve(|world| &world.hospital).unwrap();
    assert_eq!(world.open(&owner, Some(&share)).unwrap(), key);
    assert_eq!(refused(world.open(&owner, None)), (403, "ResultNotApproved"));
    assert!(world.show(&owner)["description"].as_str().unwrap().contains("adapter.bin"));
}

#[test]
fn rejection_is_final_and_deletes_key() {
    let mut world = World::new();
    world.announce();
    world.approve(|world| &world.owner).unwrap();
    world.approve(|world| &world.hospital).unwrap();
    assert_eq!(refused(world.reject(|world| &world.hospital)), (409, "ResultAlreadyDecided"));
    let mut world = World::new();
    world.announce();
    world.approve(|world| &world.hospital).unwrap();
    assert_eq!(world.reject(|world| &world.owner).unwrap(), "Rejected");
    assert_eq!(refused(world.open(&user("u1"), None)), (403, "ResultNotApproved"));
    let stored = stored_record(&mut world.tx, "results-c", b"r1").unwrap().unwrap();
    assert_eq!((stored.get("key"), &stored["reasons"][&world.owner.id]), (None, &json!("names patients")));
    let shown = world.show(&member(&world.hospital.id.clone()));
    assert_eq!((&shown["rejectedBy"], &shown["reasons"]), (&json!(world.owner.id), &stored["reasons"]));
}

#[test]
fn announcement_can_be_repeated_until_first_decision() {
    let mut world = World::new();
    let first = world.announce();
    let stale = world.share(|world| &world.hospital).0;
    let second = world.announce();
    assert_ne!(first, second);
    let mut request = world.decision(|world| &world.hospital, "approve");
    request["share"] = stale.into();
    let hospital = member(&world.hospital.id.clone());
    assert_eq!(refused(world.call(approve, &hospital, &request)), (400, "ShareInvalid"));
    assert_eq!(refused(world.announce_as("another")), (409, "ResultAlreadyAnnounced"));
    world.approve(|world| &world.hospital).unwrap();
    assert_eq!(refused(world.announce_as("weights")), (409, "ResultAlreadyAnnounced"));
}

#[test]
fn descriptions_and_reasons_are_private() {
    let mut world = World::new();
    let before = world.tx.base().clone();
    let key = STANDARD.encode(world.announce());
    world.reject(|world| &world.hospital).unwrap();
    let changed: Vec<&str> =
        world.tx.base().map_names().filter(|map| world.tx.base().changed(map) != before.changed(map)).collect();
    assert!(changed.contains(&"results-c") && changed.contains(&"public:cgs.results-c"), "{changed:?}");
    for map in changed.into_iter().filter(|map| kv::is_public(map)) {
        for (_, stored) in world.tx.base().iter(map) {
            let text = String::from_utf8_lossy(&stored.value);
            for private in ["adapter", "weights", &"ab".repeat(32), "names patients", &key] {
                assert!(!text.contains(private), "{map}: {text}");
            }
        }
    }
    let bank = member(&world.bank.id.clone());
    let shown = world.show(&bank);
    assert_eq!((&shown["state"], shown.get("description")), (&json!("Rejected"), None));
}

#[test]
fn message_for_the_requester_is_private_and_needs_level_9() {
    let mut world = World::new();
    world.announce();
    let (hospital, bank) = (member(&world.hospital.id), member(&world.bank.id));
    let mut request = world.decision(|world| &world.hospital, "reject");
    request["message"] = "group by year".into();
    world.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), "8");
    assert_eq!(refused(run_on(&mut world.tx.clone(), reject, &hospital, &request)), (400, "UpgradeIncomplete"));
    world.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), "9");
    let mut long = request.clone();
    long["message"] = "x".repeat(4097).into();
    assert_eq!(refused(run_on(&mut world.tx.clone(), reject, &hospital, &long)), (400, "InvalidInput"));
    world.call(reject, &hospital, &request).unwrap();

    let state = world.tx.base().clone();
    let mut public = state.map_names().filter(|map| kv::is_public(map)).flat_map(|map| state.iter(map));
    assert!(!public.any(|(_, stored)| String::from_utf8_lossy(&stored.value).contains("group by year")));
    // Nobody has requested this result, so its recipients are told.
    for (caller, is_reader, is_told) in [(user("u1"), true, true), (hospital, true, false), (bank, false, false)] {
        assert_eq!(world.show(&caller).get("message").is_some(), is_reader);
        let items = awaiting(&mut world.tx, &caller.principal(), &Input::default()).unwrap();
        assert_eq!(items.iter().any(|item| item.kind == protocol::api::InboxKind::ResultRejection), is_told);
    }
}

#[test]
fn result_list_includes_name_only_for_permitted_readers() {
    let mut world = World::new();
    world.announce();
    let mut list = |caller: &Caller| {
        let input = Input { params: vec![("contractId", "c".to_owned())], ..Input::default() };
        body(&list_results(&mut world.tx, caller, &input).unwrap())["value"][0].clone()
    };
    let hospital = member(&world.hospital.id);
    let bank = member(&world.bank.id);
    assert_eq!(list(&hospital)["name"], "adapter.bin");
    let entry = list(&bank);
    assert_eq!((&entry["id"], &entry["needs"], entry.get("name")), (&json!("r1"), &json!(2), None));
}

#[test]
fn every_step_has_receipt_and_passes_audit() {
    let mut world = World::new();
    let mut steps = Vec::new();
    let mut audited = |world: &mut World, run: &mut dyn FnMut(&mut World)| {
        let before = world.tx.base().clone();
        run(world);
        let step = stored_record(&mut world.tx, RESULT_STEPS, b"c").unwrap().unwrap();
        let table = format!("{RESULTS}c");
        let written = world.tx.base().get(&table, b"r1").filter(|now| before.get(&table, b"r1") != Some(*now));
        let fault =
            audit::inconsistency(&mut Tx::new(before), "c", &step, written.map(|stored| &*stored.value)).unwrap();
        assert_eq!(fault, None, "{step}");
        steps.push(step["step"].as_str().unwrap().to_owned());
    };
    audited(&mut world, &mut |world| drop(world.announce()));
    audited(&mut world, &mut |world| drop(world.share(|world| &world.owner)));
    let people: [MemberSelector; 2] = [|world| &world.hospital, |world| &world.owner];
    let requests = people.map(|person| {
        let share = world.share(person).0;
        let mut request = world.decision(person, "approve");
        request["share"] = share.into();
        request
    });
    for (request, id) in requests.iter().zip([world.hospital.id.clone(), world.owner.id.clone()]) {
        audited(&mut world, &mut |world| {
            let outcome = world.call(approve, &member(&id), request).unwrap();
            let step = world.tx.get(RESULT_STEPS, b"c").unwrap();
            assert_eq!(outcome.output().claims_digest, crypto::sha256(&step));
        });
    }
    audited(&mut world, &mut |world| drop(world.open(&user("u1"), None).unwrap()));
    assert_eq!(steps, ["announced", "reviewed", "approved", "approved", "opened"]);
}

#[test]
fn audit_reports_forged_approval() {
    let mut world = World::new();
    world.announce();
    let genuine = world.decision(|world| &world.hospital, "approve");
    let forged = json!({"state": "Pending", "commitment": world.commitment(), "decisions": [{
        "memberId": world.owner.id, "decision": "approve", "request": genuine["request"],
    }]});
    let by = json!({"id": world.owner.id, "idType": "member"});
    let step = json!({
        "resultId": "r1", "step": "approved", "by": by, "state": "Pending", "commitment": world.commitment(),
        "time": stored_record(&mut world.tx, RESULT_STEPS, b"c").unwrap().unwrap()["time"],
    });
    let fault = |world: &mut World, record: &Value| {
        audit::inconsistency(&mut world.tx, "c", &step, Some(record.to_string().as_bytes())).unwrap().unwrap()
    };
    let text = fault(&mut world, &forged);
    assert!(text.contains("is forged") && text.contains(&world.owner.id), "{text}");
    let mut approved = forged.clone();
    approved["decisions"][0]["request"] = world.decision(|world| &world.owner, "approve")["request"].clone();
    approved["state"] = "Approved".into();
    assert!(fault(&mut world, &approved).contains("changes that this decision does not explain"));
}

/// If two parties are each both a reviewer and a recipient, the terms must specify which of them can read a result
/// before approving it.
#[test]
fn d44_terms_specify_which_reviewer_gets_early_access() {
    let mut world = World::new();
    let both = [&world.hospital, &world.owner].map(|party| party.id.clone());
    let recipients = both.each_ref().map(|id| json!({"id": id, "idType": "member"}));
    let mut results = json!({"reviewers": both, "needs": 2, "recipients": recipients});
    let hospital = member(&world.hospital.id);
    // Start with terms that give neither reviewer early access (no `firstReviewers`), as an older version of cgs
    // accepted them.
    world.agree(&results);
    world.announce();
    let (share, none) = world.share(|world| &world.hospital);
    assert!(none.is_empty());
    let stuck = world.open(&hospital, Some(&share)).unwrap_err().message;
    assert!(stuck.contains("0 of 2") && stuck.contains("extend_contract with firstReviewers"), "{stuck}");

    results["firstReviewers"] = json!([world.hospital.id]);
    world.agree(&results);
    let announced_before = world.open(&hospital, Some(&share)).unwrap_err().message;
    assert!(announced_before.contains("announce it again"), "{announced_before}");
    let key = world.announce();
    assert_eq!(world.share(|world| &world.hospital).1, key);
    assert!(world.show(&hospital)["description"].is_string());
    let owner = member(&world.owner.id);
    let (share, none) = world.share(|world| &world.owner);
    assert!(none.is_empty() && world.open(&owner, Some(&share)).is_err(), "the other one still waits");
    assert_eq!(world.approve(|world| &world.hospital).unwrap(), "Pending");
    assert_eq!(world.open(&owner, Some(&share)).unwrap(), key);
    assert_eq!(world.approve(|world| &world.owner).unwrap(), "Approved");
}
