//! Tests that removing a table closes its answers for good (D172).

use protocol::{LEVEL_9, results::REMOVAL_LEVEL, tables::DEPARTURES};

use super::{consent::DELETED, *};
use crate::{
    records::ACCEPTED_CONTRACTS,
    results::list_results,
    secrets::{self, delete_secret, get_secret, pause_secret, resume_secret},
    testing::{CleanRoom, machine, stored_record},
};

const GRANT: &str = "AGE-SECRET-KEY-1TEST";
const PAUSED: (u16, &str) = (403, "UserDocumentRuntimeOptionDisabled");

impl World {
    /// Sets up Birch's table `patients`, with the answers `approved` and `pending`.
    fn with_answers() -> Self {
        let mut world = Self::with_cheap_query();
        world.switch_to_level(REMOVAL_LEVEL);
        world.add_table("patients", &world.birch.id.clone());
        world.complete("approved");
        world.complete("pending");
        let approval = world.decision("approved", "approve");
        world.as_reviewer(results::approve, "approved", &approval).unwrap();
        world
    }

    /// Stores the key of Birch's table `patients` under `contract`, or deletes it.
    fn set_key(&mut self, contract: &str, value: Option<&str>) {
        let query = format!("if_unchanged_since={}", self.tx.base().tx_id());
        let mut request = input("contractId", contract, &query, b"");
        request.params.push(("secretName", "patients".to_owned()));
        let owner = &self.birch.id;
        match value {
            Some(key) => secrets::store(&mut self.tx, &request, &format!("{owner}_patients"), &json!({"value": key})),
            None => delete_secret(&mut self.tx, &member(owner), &request).map(drop),
        }
        .unwrap();
        self.tx = commit(self.tx.clone());
    }

    /// Sets up a contract that was accepted at format level 9, with Birch's table `patients`.
    fn at_level_9(analysis: Value) -> Self {
        let mut world = Self::with_query(|_| analysis);
        world.switch_to_level(LEVEL_9);
        let accepted = world.tx.get(ACCEPTED_CONTRACTS, b"c").unwrap();
        world.tx.put(ACCEPTED_CONTRACTS, "c", accepted);
        world.add_table("patients", &world.birch.id.clone());
        world.set_key("c", Some(GRANT));
        world
    }

    /// Returns Birch's request about its key.
    fn key_request(&self, query: &str) -> (Caller, Input) {
        let mut request = Input { now: self.now, ..input("contractId", "c", query, b"") };
        request.params.push(("secretName", "patients".to_owned()));
        (member(&self.birch.id), request)
    }

    /// Pauses Birch's key, and returns the kind and ID of everything that its removal would close.
    fn pause(&mut self) -> Value {
        let (caller, request) = self.key_request("");
        let listed = body(&pause_secret(&mut self.tx, &caller, &request).unwrap());
        self.tx = commit(self.tx.clone());
        listed["value"].as_array().unwrap().iter().map(|one| json!([one["kind"], one["id"]])).collect()
    }

    fn resume(&mut self, query: &str) -> Result {
        let (caller, request) = self.key_request(query);
        resume_secret(&mut self.tx, &caller, &request)?;
        self.tx = commit(self.tx.clone());
        Ok(())
    }

    /// Releases Birch's key to a clean room of the contract `c`.
    fn release_key(&mut self, room: &CleanRoom) -> Result {
        let mut request = input("contractId", "c", "", room.request().to_string().as_bytes());
        request.params.push(("secretName", format!("{}_patients", self.birch.id)));
        run_attested_at(self.now, &mut self.tx, |tx, context| get_secret(tx, &Caller::anonymous(), &request, context))?;
        self.tx = commit(self.tx.clone());
        Ok(())
    }

    /// Announces the result of a member's own workload.
    fn submit_result(&mut self, room: &CleanRoom, id: &str) -> Result {
        let data = json!({"name": "rows.csv", "summary": "Rows", "digest": "0".repeat(64), "size": 1});
        let before = self.tx.clone();
        let announced = self.call(announce, &Caller::anonymous(), id, &room.signed_request(&data.to_string()));
        announced.map(drop).inspect_err(|_| self.tx = before)
    }

    /// Makes `c` the replacement of the accepted contract `old`. Both have `limits`.
    fn replace_old(&mut self, limits: &Value) {
        let mut record = stored_record(&mut self.tx, CONTRACT_TERMS, b"c").unwrap().unwrap();
        record["terms"]["limits"] = limits.clone();
        record["terms"]["validUntil"] = "2026-12-30T00:00:00Z".into();
        let old = json!({"terms": record["terms"], "replacedBy": "c"});
        record["terms"]["replaces"] = "old".into();
        self.tx.put(CONTRACT_TERMS, "c", record.to_string());
        self.tx.put(CONTRACT_TERMS, "old", old.to_string());
        self.tx.put(ACCEPTED_CONTRACTS, "old", "{}");
        self.tx = commit(self.tx.clone());
    }

    /// Returns the ID of each listed result, with the code that closes it.
    fn closures(&mut self, query: &str) -> Value {
        let listed = list_results(&mut self.tx, &user("u"), &input("contractId", "c", query, b""));
        let listed = body(&listed.unwrap());
        listed["value"].as_array().unwrap().iter().map(|one| json!([one["id"], one["closed"]["code"]])).collect()
    }
}

#[test]
fn d172_closed_answers_are_marked_and_await_nobody() {
    let mut world = World::with_answers();
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    world.ask("begun", 60).unwrap();
    world.begin("begun").unwrap();
    world.ask("waiting", 60).unwrap();
    world.set_key("c", Some(GRANT));
    assert_eq!(world.closures(""), json!([["approved", null], ["pending", null]]), "a refresh closes nothing");

    world.set_key("c", None);
    world.set_key("c", Some(GRANT));
    world.complete("q");
    assert_eq!(world.states(), ["Answered", "Expired", "Answered", "Answered", "Expired"]);
    assert_eq!(world.open_runs(&container()), 0);
    world.get_content(&ada, "q").unwrap();
    for has_consent in [false, true] {
        world.set_granted(&birch, "counts", has_consent);
        assert_eq!(world.closures(""), json!([["approved", DELETED.1], ["pending", DELETED.1], ["q", null]]));
        assert_eq!(world.closures("state=open"), json!([["q", null]]));
        assert_eq!(world.results_in_inbox(&ada), ["q"]);
        assert!(world.results_in_inbox(&birch).is_empty());
        let shown = world.as_reviewer(results::get_result, "pending", &json!({})).unwrap();
        assert_eq!((&shown["closed"]["code"], shown.get("description")), (&json!(DELETED.1), None));
    }
}

#[test]
fn d172_overwriting_a_grant_with_another_secret_is_a_removal() {
    let mut world = World::with_answers();
    world.set_key("c", Some(GRANT));
    world.set_key("c", Some("AGE-SECRET-KEY-1OTHER"));
    world.open_as_recipient("approved").unwrap();
    world.set_key("c", Some("nothing"));
    world.set_key("c", Some(GRANT));
    assert_eq!(refused(world.open_as_recipient("approved")), DELETED);
}

#[test]
fn d172_removal_under_a_replacement_closes_earlier_answers() {
    for provided_under in ["c", "next"] {
        let mut world = World::replaced(|_, _| ());
        world.switch_to_level(REMOVAL_LEVEL);
        world.set_key("next", Some(GRANT));
        world.open_as_recipient("approved").unwrap();
        world.set_key("next", None);
        world.set_key(provided_under, Some(GRANT));
        assert_eq!(refused(world.open_as_recipient("approved")), DELETED);
        assert!(world.results_in_inbox(&world.birch.id.clone()).is_empty());
    }
}

#[test]
fn d172_removal_under_a_replaced_contract_closes_answers_only_if_the_key_was_inherited() {
    for is_inherited in [true, false] {
        let mut world = World::with_cheap_query();
        world.switch_to_level(REMOVAL_LEVEL);
        let birch = world.birch.id.clone();
        world.add_table("patients", &birch);
        if is_inherited {
            world.set_key("c", None);
        }
        let mut record = stored_record(&mut world.tx, CONTRACT_TERMS, b"c").unwrap().unwrap();
        let old = json!({"terms": record["terms"], "replacedBy": "c"});
        record["terms"]["replaces"] = "old".into();
        world.tx.put(CONTRACT_TERMS, "c", record.to_string());
        world.tx.put(CONTRACT_TERMS, "old", old.to_string());
        world.tx.put(ACCEPTED_CONTRACTS, "old", "{}");
        world.set_key("old", Some(GRANT));
        world.complete("q");

        world.set_key("old", None);
        world.set_key("c", Some(GRANT));
        assert_eq!(world.closures(""), json!([["q", is_inherited.then_some(DELETED.1)]]));
    }
}

#[test]
fn d172_removal_leaves_answers_that_have_not_read_the_table() {
    let text = "people in patients\nwith patients.source claims or \"by visits\"\nby first patients.ward";
    let mut world = World::with_query(|_| json!({"text": text}));
    world.switch_to_level(REMOVAL_LEVEL);
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    for table in ["patients", "claims", "visits"] {
        world.add_table(table, &birch);
    }
    world.complete("q");
    world.add_table("first", &birch);
    for table in ["claims", "visits", "first", "patients"] {
        world.get_content(&ada, "q").unwrap();
        world.set_granted(&birch, table, false);
        world.set_granted(&birch, table, true);
    }
    assert_eq!(refused(world.get_content(&ada, "q")), DELETED);
}

#[test]
fn d172_deletion_before_the_upgrade_remains_a_pause() {
    let mut world = World::with_cheap_query();
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    world.add_table("patients", &birch);
    world.switch_to_level(REMOVAL_LEVEL - 1);
    world.complete("q");
    world.set_key("c", None);
    world.switch_to_level(REMOVAL_LEVEL);
    assert_eq!(refused(world.get_content(&ada, "q")), DELETED);
    world.set_key("c", Some(GRANT));
    world.get_content(&ada, "q").unwrap();
}

#[test]
fn d172_repeating_a_deletion_after_the_upgrade_makes_it_final() {
    let mut world = World::with_cheap_query();
    world.add_table("patients", &world.birch.id.clone());
    world.switch_to_level(REMOVAL_LEVEL - 1);
    world.complete("q");
    world.set_key("c", None);
    world.switch_to_level(REMOVAL_LEVEL);
    world.set_key("c", None);
    world.set_key("c", Some(GRANT));
    assert_eq!(world.closures(""), json!([["q", DELETED.1]]));
}

#[test]
fn d172_removal_closes_a_query_that_has_waited_since_before_its_table_was_published() {
    let mut world = World::with_cheap_query();
    world.switch_to_level(REMOVAL_LEVEL);
    world.ask("early", 60).unwrap();
    world.tx = commit(world.tx.clone());
    world.add_table("patients", &world.birch.id.clone());
    world.set_key("c", None);
    world.set_key("c", Some(GRANT));
    assert_eq!(refused(world.begin("early")), DELETED);
}

#[test]
fn d172_closed_answers_do_not_count_towards_the_limit_of_pending_results() {
    let mut world = World::with_answers();
    let answered = RunRecord::require(&mut world.tx, "c", "pending").unwrap();
    let result = world.tx.get(&format!("{RESULTS}c"), b"pending").unwrap();
    for number in 1..100 {
        let id = format!("pending-{number}");
        answered.write(&mut world.tx, "c", &id);
        world.tx.put(&format!("{RESULTS}c"), id, result.clone());
    }
    world.tx = commit(world.tx.clone());
    assert_eq!(refused(world.ask("q", 60)), (403, "ResultLimitReached"));
    world.set_key("c", None);
    world.set_key("c", Some(GRANT));

    let (caller, request) = world.sign_run(|world| &world.birch, "q", &json!({"youngest": 60}));
    world.call(ask, &caller, "q", &request).unwrap();
    // An auditor cannot read the removal.
    let record = world.tx.get(&format!("{QUESTIONS}c"), b"q").unwrap();
    let mut public = Tx::new(world.last.base().clone());
    public.remove("removals-c", format!("{}_patients", world.birch.id));
    let step = audit::RunStep {
        contract: "c",
        id: "q",
        written: Some(&record[..]),
        charge: None,
        has_result: false,
        has_lease: false,
    };
    assert_eq!(audit::inconsistency(&mut commit(public), step).unwrap(), None);
}

#[test]
fn d172_owner_that_returns_after_its_removal_does_not_reopen_answers() {
    let mut world = World::with_answers();
    // Governance deletes the member's secrets without recording a withdrawal.
    world.tx.remove("secrets-c", format!("{}_patients", world.birch.id));
    world.tx.put(DEPARTURES, world.birch.id.clone(), "{}");
    world.tx = commit(world.tx.clone());
    world.set_key("c", Some(GRANT));
    assert_eq!(refused(world.open_as_recipient("approved")), (403, "UserDocumentRuntimeOptionDisabled"));
}

fn cheap() -> Value {
    json!({"language": "people_3", "amounts": {}})
}

#[test]
fn d211_pause_withholds_the_key_and_lists_what_a_removal_then_closes() {
    let mut world = World::at_level_9(cheap());
    let ada = world.ada.id.clone();
    world.submit_result(&machine(), "unrelated").unwrap();
    world.release_key(&container()).unwrap();
    world.submit_result(&container(), "custom").unwrap();
    for (id, decision) in [("approved", "approve"), ("rejected", "reject")] {
        world.complete(id);
        let request = world.decision(id, decision);
        match decision {
            "approve" => world.as_reviewer(results::approve, id, &request).unwrap(),
            _ => world.as_reviewer(results::reject, id, &json!({"request": request["request"]})).unwrap(),
        };
    }
    world.ask("waiting", 60).unwrap();

    let closing = json!([["approvedResult", "approved"], ["pendingResult", "custom"], ["query", "waiting"]]);
    assert_eq!(world.pause(), closing);
    assert_eq!(refused(world.release_key(&container())), PAUSED);
    assert_eq!(refused(world.open_as_recipient("approved")), PAUSED);
    assert_eq!(refused(world.as_reviewer(results::review, "custom", &json!({}))), PAUSED);
    assert_eq!(refused(world.begin("waiting")), PAUSED);
    world.as_reviewer(results::review, "unrelated", &json!({})).unwrap();
    world.set_key("c", Some(GRANT));
    assert_eq!(refused(world.release_key(&container())), PAUSED, "a refresh does not end a pause");

    world.resume("").unwrap();
    world.release_key(&container()).unwrap();
    world.get_content(&ada, "approved").unwrap();

    assert_eq!(world.pause(), closing);
    world.set_key("c", None);
    world.set_key("c", Some(GRANT));
    world.release_key(&machine()).unwrap();
    let closed = json!([["approved", DELETED.1], ["custom", DELETED.1], ["rejected", null], ["unrelated", null]]);
    assert_eq!(world.closures(""), closed);
    assert_eq!(world.pause(), json!([]));
}

#[test]
fn d211_pause_stays_in_its_owners_inbox_until_it_is_decided() {
    let pauses = |world: &mut World| {
        let owner = member(&world.birch.id);
        let inbox = body(&crate::inbox::get_inbox(&mut world.tx, &owner, &input("", "", "", b"")).unwrap());
        inbox["value"].as_array().unwrap().iter().filter(|item| item["kind"] == "pause").cloned().collect::<Value>()
    };
    let mut world = World::at_level_9(cheap());
    for keeps in [true, false] {
        world.pause();
        assert_eq!(pauses(&mut world), json!([{"kind": "pause", "id": "patients", "contractId": "c"}]));
        if keeps {
            world.resume("").unwrap();
        } else {
            world.set_key("c", None);
        }
        assert_eq!(pauses(&mut world), json!([]));
    }
}

#[test]
fn d211_list_of_secrets_marks_a_pause() {
    let mut world = World::at_level_9(cheap());
    let marks = |world: &mut World| {
        let listed = secrets::list_secrets(&mut world.tx, &member(&world.ada.id), &input("contractId", "c", "", b""));
        body(&listed.unwrap())["value"][0]["paused"].clone()
    };
    world.pause();
    assert_eq!(marks(&mut world), true);
    world.resume("").unwrap();
    assert_eq!(marks(&mut world), Value::Null);
}

#[test]
fn d211_lifting_a_pause_undoes_neither_a_withdrawal_nor_a_later_pause() {
    let mut world = World::at_level_9(cheap());
    let birch = world.birch.id.clone();
    world.pause();
    let delayed = format!("if_unchanged_since={}", world.tx.base().tx_id());
    world.pause();
    assert_eq!(refused(world.resume(&delayed)), (412, "PreconditionFailed"));

    let (_, request) = world.key_request("");
    let ada = member(&world.ada.id);
    assert_eq!(refused(pause_secret(&mut world.tx, &ada, &request)), (404, "SecretNotFound"));
    resume_secret(&mut world.tx, &ada, &request).unwrap();
    assert_eq!(refused(world.release_key(&container())), PAUSED, "only the owner lifts its pause");

    world.set_granted(&birch, "c.patients", false);
    world.resume("").unwrap();
    assert_eq!(refused(world.release_key(&container())), PAUSED);

    world.switch_to_level(LEVEL_9 - 1);
    assert_eq!(refused(pause_secret(&mut world.tx, &member(&birch), &request)), (400, "UpgradeIncomplete"));
}

#[test]
fn d213_removal_closes_the_custom_results_that_follow_a_release() {
    let mut world = World::at_level_9(cheap());
    world.submit_result(&machine(), "earlier").unwrap();
    world.release_key(&container()).unwrap();
    world.submit_result(&machine(), "later").unwrap();
    world.set_key("c", None);
    assert_eq!(refused(world.submit_result(&container(), "late")), DELETED, "this clean room still has the rows");
    world.set_key("c", Some(GRANT));
    world.submit_result(&machine(), "later").unwrap();
    world.submit_result(&machine(), "new").unwrap();
    assert_eq!(world.closures(""), json!([["earlier", null], ["later", DELETED.1], ["new", null]]));
    assert_eq!(refused(world.as_reviewer(results::review, "later", &json!({}))), DELETED);
}

#[test]
fn d213_releases_from_before_the_upgrade_count_but_earlier_removals_do_not() {
    let mut world = World::at_level_9(cheap());
    world.switch_to_level(REMOVAL_LEVEL);
    world.release_key(&container()).unwrap();
    world.submit_result(&container(), "old").unwrap();
    world.set_key("c", None);
    world.set_key("c", Some(GRANT));
    world.switch_to_level(LEVEL_9);
    world.submit_result(&container(), "upgraded").unwrap();
    assert_eq!(world.closures(""), json!([["old", null], ["upgraded", null]]));
    world.set_key("c", None);
    assert_eq!(world.closures(""), json!([["old", DELETED.1], ["upgraded", DELETED.1]]));
}

#[test]
fn d213_outsider_closes_older_results_only_with_a_key_from_before_the_upgrade() {
    let [store, delete] = [true, false];
    for (before, after, is_closed) in [
        (&[][..], &[store, delete][..], false),
        (&[store], &[store, delete], true),
        (&[store], &[delete, store, delete], true),
    ] {
        let mut world = World::with_query(|_| cheap());
        let outsider = add_member(&mut world.tx, "cedar").id;
        let act = |world: &mut World, stores: &bool| {
            let query = format!("if_unchanged_since={}", world.tx.base().tx_id());
            let mut request = input("contractId", "c", &query, b"");
            request.params.push(("secretName", "rows".to_owned()));
            match stores {
                true => secrets::store(&mut world.tx, &request, &format!("{outsider}_rows"), &json!({"value": GRANT})),
                false => delete_secret(&mut world.tx, &member(&outsider), &request).map(drop),
            }
            .unwrap();
            world.tx = commit(world.tx.clone());
        };
        before.iter().for_each(|step| act(&mut world, step));
        world.submit_result(&container(), "old").unwrap();
        world.switch_to_level(LEVEL_9);
        after.iter().for_each(|step| act(&mut world, step));
        assert_eq!(world.closures(""), json!([["old", is_closed.then_some(DELETED.1)]]), "{before:?} {after:?}");
    }
}

#[test]
fn d213_only_a_released_data_key_closes_answers_in_other_languages() {
    for (value, is_released, is_closed) in [(GRANT, true, true), (GRANT, false, false), ("password", true, false)] {
        let mut world = World::at_level_9(json!({"language": "sql", "text": "SELECT 1", "amounts": {}}));
        world.set_key("c", Some(value));
        if is_released {
            world.release_key(&container()).unwrap();
        }
        world.complete("q");
        world.set_key("c", None);
        assert_eq!(world.closures(""), json!([["q", is_closed.then_some(DELETED.1)]]), "{value}");
    }
}

#[test]
fn d214_key_of_a_paused_table_is_withheld() {
    let mut world = World::at_level_9(cheap());
    let birch = world.birch.id.clone();
    world.set_granted(&birch, "c.patients", false);
    assert_eq!(refused(world.release_key(&container())), PAUSED);
    world.set_granted(&birch, "c.patients", true);
    world.release_key(&container()).unwrap();
}

#[test]
fn d214_inherited_key_is_withheld_until_its_table_is_carried_over_or_provided_again() {
    for is_carried in [true, false] {
        let mut world = World::at_level_9(cheap());
        let mut table = stored_record(&mut world.tx, USER_DOCUMENT.accepted.name, b"c.patients").unwrap().unwrap();
        let copy = table.to_string();
        table["contractId"] = "old".into();
        world.tx.put(USER_DOCUMENT.accepted.name, "old.patients", table.to_string());
        world.tx.remove(USER_DOCUMENT.accepted.name, "c.patients");
        world.set_key("c", None);
        world.replace_old(&json!([]));
        world.set_key("old", Some(GRANT));
        assert_eq!(refused(world.release_key(&container())), PAUSED);
        if is_carried {
            world.tx.put(USER_DOCUMENT.accepted.name, "c.patients", copy);
        } else {
            world.set_key("c", Some(GRANT));
        }
        world.release_key(&container()).unwrap();
    }
}

#[test]
fn d214_limits_count_the_releases_under_replaced_contracts_from_level_9() {
    for limit in [json!({"kind": "secret", "most": 2}), json!({"kind": "secret", "most": 2, "perSeconds": 3600})] {
        for level in [LEVEL_9 - 1, LEVEL_9] {
            let mut world = World::at_level_9(cheap());
            world.switch_to_level(level);
            world.replace_old(&json!([limit]));
            let mut count = |contract: &str| {
                let lineage = Lineage::read(&mut world.tx, contract).unwrap();
                terms::charge(&mut world.tx, &lineage, ("secret", "key"), None, (NOW, None)).map_err(|why| why.code)
            };
            count("old").unwrap();
            count("c").unwrap();
            assert_eq!(count("c").err(), (level == LEVEL_9).then_some("LimitReached"), "{limit}");
        }
    }
}
