//! Tests for where answers are kept, and for approved answers whose contract has been replaced.

use protocol::{results::LEDGER_LEVEL, tables::FORMAT};

use protocol::Principal;

use super::*;
use crate::{
    option_status::set_execution_consent,
    records::ACCEPTED_CONTRACTS,
    results::{has_content_in_memory, move_content_to_ledger},
    runtime_options::disable_document,
    testing::stored_record,
};

impl World {
    pub(super) fn with_cheap_query() -> Self {
        Self::with_query(|_| json!({"amounts": {"privacy": 100}}))
    }

    fn upgrade(&mut self) {
        self.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), LEDGER_LEVEL.to_string());
        self.tx = commit(self.tx.clone());
    }

    /// Returns the number of values in the state that are as long as an encrypted answer.
    fn answers_in_state(&self, length: usize) -> usize {
        let state = self.tx.base();
        let values = state.map_names().flat_map(|table| state.iter(table));
        values.filter(|(_, stored)| stored.value.len() == length).count()
    }

    pub(super) fn results_in_inbox(&mut self, reader: &str) -> Vec<Value> {
        let items = results::awaiting(&mut self.tx, &Principal::member(reader), &Input::default());
        items.unwrap().into_iter().map(|item| item.id.into()).collect()
    }

    /// Returns a world with the approved answer `approved` and the pending answer `pending`, whose contract `next` has
    /// replaced. `change` can alter the terms of `next`.
    pub(super) fn replaced(change: impl FnOnce(&Self, &mut Value)) -> Self {
        let mut world = Self::with_cheap_query();
        let birch = world.birch.id.clone();
        world.add_table("patients", &birch);
        world.complete("approved");
        world.complete("pending");
        let approval = world.decision("approved", "approve");
        world.as_reviewer(results::approve, "approved", &approval).unwrap();

        let mut record = stored_record(&mut world.tx, CONTRACT_TERMS, b"c").unwrap().unwrap();
        let mut next = record.clone();
        next["terms"]["replaces"] = json!("c");
        change(&world, &mut next["terms"]);
        record["replacedBy"] = json!("next");
        world.tx.put(CONTRACT_TERMS, "c", record.to_string());
        world.tx.put(CONTRACT_TERMS, "next", next.to_string());
        world.tx.put(ACCEPTED_CONTRACTS, "next", "{}");
        world.tx = commit(world.tx.clone());
        world
    }
}

#[test]
fn answers_leave_the_state_and_are_read_from_the_ledger() {
    let mut world = World::with_cheap_query();
    let ada = world.ada.id.clone();
    world.complete("old-1");
    world.complete("old-2");
    let before = ["old-1", "old-2"].map(|id| world.get_content(&ada, id).unwrap());
    let length = before[0].len();
    assert!(!has_content_in_memory(world.tx.base().clone()), "an older node still needs them");

    world.upgrade();
    world.complete("new");
    let new = world.get_content(&ada, "new").unwrap();
    assert_eq!(world.answers_in_state(length), 3);
    while has_content_in_memory(world.tx.base().clone()) {
        move_content_to_ledger(&mut world.tx).unwrap();
        world.tx = world.ledger.commit(world.tx.clone());
    }
    assert_eq!(world.answers_in_state(length), 1);
    assert_eq!(["old-1", "old-2"].map(|id| world.get_content(&ada, id).unwrap()), before);
    assert_eq!(world.get_content(&ada, "new").unwrap(), new);

    let rejection = world.decision("new", "reject");
    world.as_reviewer(results::reject, "new", &rejection).unwrap();
    assert_eq!(refused(world.get_content(&ada, "new")), (404, "ResultContentNotFound"));
}

#[test]
fn only_approved_answers_outlive_a_replacement_and_only_for_their_original_readers() {
    let mut world = World::replaced(|_, terms| {
        terms["results"]["recipients"] = json!([{"id": "active", "idType": "member"}]);
    });
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    world.open_as_recipient("approved").unwrap();
    world.get_content(&birch, "approved").unwrap();
    assert_eq!(world.results_in_inbox(&birch), ["approved"]);
    assert!(!world.results_in_inbox(&ada).contains(&json!("pending")));
    assert!(world.results_in_inbox("active").is_empty());
    assert_eq!(refused(world.get_content("active", "approved")), (403, "NotResultRecipient"));
    assert_eq!(refused(world.get_content(&ada, "pending")), (404, "ResultContentNotFound"));
    let review = world.as_reviewer(results::review, "pending", &json!({}));
    assert_eq!(refused(review), (403, "ContractEnded"));
}

#[test]
fn withdrawal_under_the_replacement_blocks_earlier_answers() {
    let mut world = World::replaced(|_, _| ());
    let ada = Principal::member(&world.ada.id);
    set_execution_consent(&mut world.tx, "next", ada.clone(), false).unwrap();
    assert_eq!(refused(world.open_as_recipient("approved")), (403, "ContractDisabled"));
    set_execution_consent(&mut world.tx, "next", ada, true).unwrap();
    world.open_as_recipient("approved").unwrap();

    let birch = world.birch.id.clone();
    let table = json!({
        "contractId": "next", "data": {"table": {"data": "owner/patients"}},
        "approvers": [{"approverId": birch, "approverIdType": "member"}],
    });
    world.tx.put(USER_DOCUMENT.accepted.name, "next.patients", table.to_string());
    let params = [("contractId", "next"), ("documentId", "next.patients"), ("option", "execution")];
    let pause = Input { params: params.map(|(name, value)| (name, value.to_owned())).into(), ..Input::default() };
    disable_document(&mut world.tx, &member(&birch), &pause).unwrap();
    assert_eq!(refused(world.open_as_recipient("approved")), (403, "UserDocumentRuntimeOptionDisabled"));
}

#[test]
fn earlier_answers_end_if_a_party_could_no_longer_withdraw() {
    let mut world = World::replaced(|world, terms| {
        *terms = json!({"parties": [world.birch.id], "replaces": "c"});
    });
    assert!(world.results_in_inbox(&world.birch.id.clone()).is_empty());
    assert_eq!(refused(world.open_as_recipient("approved")), (403, "ContractEnded"));
}

#[test]
fn replacement_does_not_postpone_the_expiry_of_earlier_answers() {
    let mut world = World::replaced(|_, _| ());
    let mut record = stored_record(&mut world.tx, CONTRACT_TERMS, b"c").unwrap().unwrap();
    record["terms"]["validUntil"] = json!("2020-01-01T00:00:00Z");
    world.tx.put(CONTRACT_TERMS, "c", record.to_string());
    assert_eq!(refused(world.open_as_recipient("approved")), (403, "ContractEnded"));
}
