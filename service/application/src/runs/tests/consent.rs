//! Tests for questions and answers after consent to the analysis or to one of its tables is withdrawn.

use protocol::results::REMOVAL_LEVEL;
use serde_json::Value;

use super::*;
use crate::{
    runtime_options::{disable_document, enable_document},
    secrets::{self, delete_secret},
    testing::{CleanRoom, remove_hardware_policy, trusted_host},
};

const DISABLED: &str = "UserDocumentRuntimeOptionDisabled";
pub(super) const DELETED: (u16, &str) = (403, "TableKeyDeleted");

impl World {
    /// Adds the data table `name` and stores its key.
    pub(super) fn add_table(&mut self, name: &str, owner: &str) {
        let record = json!({
            "contractId": "c", "data": {"table": {"data": format!("owner/{name}")}},
            "approvers": [{"approverId": owner, "approverIdType": "member"}],
        });
        self.tx.put(USER_DOCUMENT.accepted.name, format!("c.{name}"), record.to_string());
        self.set_granted(owner, name, true);
    }

    /// If `item` is a document, grants or withdraws consent to it. Otherwise stores or deletes the key of the table
    /// `item`.
    pub(super) fn set_granted(&mut self, owner: &str, item: &str, is_granted: bool) {
        let params = [("contractId", "c"), ("documentId", item), ("secretName", item), ("option", "execution")];
        let query = format!("if_unchanged_since={}", self.tx.base().tx_id());
        let params = params.map(|(name, value)| (name, value.to_owned())).into();
        let request = Input { params, ..input("", "", &query, b"") };
        let (tx, caller) = (&mut self.tx, member(owner));
        match (tx.has(USER_DOCUMENT.accepted.name, item.as_bytes()), is_granted) {
            (true, true) => enable_document(tx, &caller, &request).map(drop),
            (true, false) => disable_document(tx, &caller, &request).map(drop),
            (false, true) => secrets::store(tx, &request, &format!("{owner}_{item}"), &json!({"value": "key"})),
            (false, false) => delete_secret(tx, &caller, &request).map(drop),
        }
        .unwrap();
        self.tx = commit(self.tx.clone());
    }

    /// Asks, starts and answers a question.
    pub(super) fn complete(&mut self, id: &str) {
        self.ask(id, 60).unwrap();
        self.begin(id).unwrap();
        self.send(answer, id, &content("4711")).unwrap();
    }

    pub(super) fn as_reviewer<B, T>(&mut self, handler: Handler<B, T>, id: &str, request: &Value) -> Result<Value> {
        let output = self.call(handler, &member(&self.ada.id), id, request)?;
        Ok(body(output.output()))
    }

    /// Returns the reviewer's signed decision, with its share.
    pub(super) fn decision(&mut self, id: &str, decision: &str) -> Value {
        let shared = self.as_reviewer(results::review, id, &json!({})).unwrap();
        let sealed = STANDARD.decode(shared["sealed"].as_str().unwrap()).unwrap();
        let purpose = [b"cgs result share", &*records::composite_key("c", id)].concat();
        let opened = crypto::hpke::open(&self.ada.key, &purpose, &sealed).unwrap();
        let result = self.as_reviewer(results::get_result, id, &json!({})).unwrap();
        let payload =
            json!({"contractId": "c", "resultId": id, "commitment": result["commitment"], "decision": decision});
        let (key, payload) = (&self.ada.key, payload.to_string());
        let signed =
            cose::sign_governance(key, &self.ada.id, "result_decision", 1_796_000_000, None, payload.as_bytes());
        json!({"request": STANDARD.encode(signed.unwrap()), "share": STANDARD.encode(&opened[..44])})
    }

    pub(super) fn open_as_recipient(&mut self, id: &str) -> Result<AttestedOutput> {
        let request = json!({"publicKey": STANDARD.encode(container().public)});
        self.call(results::open, &member(&self.birch.id), id, &request)
    }
}

#[test]
fn withdrawal_blocks_every_step_until_consent_is_restored() {
    let items = [("counts", DISABLED), ("c.patients", DISABLED), ("c.patients.v2", DISABLED), ("patients", DELETED.1)];
    for ((item, code), is_upgraded) in items.into_iter().flat_map(|item| [(item, false), (item, true)]) {
        let mut world = World::with_query(|_| json!({"amounts": {"privacy": 100}}));
        if is_upgraded {
            world.switch_to_level(REMOVAL_LEVEL);
        }
        let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
        world.add_table("patients", &birch);
        world.add_table("patients.v2", &birch);
        for id in ["pending", "unwanted", "approved"] {
            world.complete(id);
        }
        let approval = world.decision("approved", "approve");
        world.as_reviewer(results::approve, "approved", &approval).unwrap();
        let approval = world.decision("pending", "approve");
        let rejection = world.decision("unwanted", "reject");
        world.ask("asked", 60).unwrap();
        world.ask("begun", 60).unwrap();
        world.begin("begun").unwrap();

        world.set_granted(&birch, item, false);
        for refusal in [
            refused(world.begin("asked")),
            refused(world.begin("begun")),
            refused(world.send(answer, "begun", &content("1"))),
            refused(world.as_reviewer(results::review, "pending", &json!({}))),
            refused(world.as_reviewer(results::approve, "pending", &approval)),
            refused(world.get_content(&ada, "pending")),
            refused(world.open_as_recipient("approved")),
        ] {
            assert_eq!(refusal, (403, code), "{item}");
        }
        let shown = world.as_reviewer(results::get_result, "pending", &json!({})).unwrap();
        assert_eq!((&shown["state"], shown.get("description")), (&json!("Pending"), None));
        let rejected = world.as_reviewer(results::reject, "unwanted", &rejection).unwrap();
        assert_eq!(rejected["state"], "Rejected");

        world.set_granted(&birch, item, true);
        if is_upgraded && code == DELETED.1 {
            for refusal in [
                refused(world.begin("asked")),
                refused(world.begin("begun")),
                refused(world.send(answer, "begun", &content("1"))),
                refused(world.as_reviewer(results::review, "pending", &json!({}))),
                refused(world.as_reviewer(results::approve, "pending", &approval)),
                refused(world.get_content(&ada, "pending")),
                refused(world.open_as_recipient("approved")),
            ] {
                assert_eq!(refusal, DELETED);
            }
            // The waiting question was never charged.
            world.ask("new", 60).unwrap();
            assert_eq!(world.begin("new").unwrap()["left"], json!({"privacy": 700}));
            continue;
        }
        // The remaining budget shows that four of the five questions were charged, each only once.
        assert_eq!(world.begin("begun").unwrap()["left"], json!({"privacy": 800}));
        world.send(answer, "begun", &content("1")).unwrap();
        world.as_reviewer(results::approve, "pending", &approval).unwrap();
        world.open_as_recipient("approved").unwrap();
    }
}

#[test]
fn unrelated_tables_do_not_block_a_question() {
    let mut world = World::new();
    let birch = world.birch.id.clone();
    // Withdrawing consent to these tables must not block the question. The table `in` is irrelevant because its owner,
    // the member `active`, has not accepted the analysis.
    for (name, owner) in [("claims", birch.as_str()), ("people", &birch), ("in", "active")] {
        world.add_table(name, owner);
        world.set_granted(owner, &format!("c.{name}"), false);
        world.set_granted(owner, name, false);
    }
    world.complete("q");
    assert_eq!(world.states(), ["Answered"]);
}

#[test]
fn table_named_in_parameter_requires_consent() {
    let parameters = json!({"table": {"type": "text", "choices": ["patients", "claims"]}});
    let mut world = World::with_query(|_| json!({"text": "people in $table", "parameters": parameters}));
    let birch = world.birch.id.clone();
    world.add_table("claims", &birch);
    for table in ["patients", "claims"] {
        let (caller, request) = world.sign_run(|world| &world.birch, table, &json!({"table": table}));
        world.call(ask, &caller, table, &request).unwrap();
    }
    world.set_granted(&birch, "c.claims", false);
    assert_eq!(refused(world.begin("claims")), (403, DISABLED));
    world.begin("patients").unwrap();
}

impl World {
    pub(super) fn admit_trusted_host(&mut self) -> CleanRoom {
        let host = trusted_host(&mut self.tx);
        self.tx = commit(self.tx.clone());
        host
    }

    pub(super) fn send_from<B, T>(&mut self, room: &CleanRoom, handler: Handler<B, T>, data: &Value) -> Result<Value> {
        let output = self.call(handler, &Caller::anonymous(), "q", &room.signed_request(&data.to_string()))?;
        Ok(body(output.output()))
    }

    pub(super) fn open_runs(&mut self, room: &CleanRoom) -> usize {
        let listed = self.send_from(room, list_open, &json!({})).unwrap();
        listed["value"].as_array().unwrap().len()
    }
}

const NOT_ALLOWED: (u16, &str) = (403, "TrustedHostNotAllowed");

#[test]
fn trusted_host_answers_only_questions_about_tables_allowed_for_it() {
    let mut world = World::new();
    let ada = world.ada.id.clone();
    let host = world.admit_trusted_host();
    world.ask("q", 60).unwrap();
    let failure = json!({"code": "DataMissing"});
    assert_eq!(refused(world.send_from(&host, begin, &json!({}))), NOT_ALLOWED, "no table is known");
    world.add_table("patients", &ada);
    assert_eq!((world.open_runs(&host), world.open_runs(&container())), (0, 1));
    assert_eq!(refused(world.send_from(&host, begin, &json!({}))), NOT_ALLOWED);
    assert_eq!(refused(world.send_from(&host, fail, &failure)), NOT_ALLOWED);
    world.begin("q").unwrap();
    assert_eq!(refused(world.send_from(&host, answer, &content("1"))), NOT_ALLOWED);

    let allowed = r#"{"value":"key","allowTrustedHost":true}"#;
    world.tx.put("secrets-c", format!("{ada}_patients"), allowed);
    world.tx = commit(world.tx.clone());
    assert_eq!(world.open_runs(&host), 1);
    world.send_from(&host, begin, &json!({})).unwrap();
    world.send_from(&host, answer, &content("1")).unwrap();
    let result = world.as_reviewer(results::get_result, "q", &json!({})).unwrap();
    let description: Value = serde_json::from_str(result["description"].as_str().unwrap()).unwrap();
    assert_eq!(description["trustedHost"], "Elm");
}

#[test]
fn trusted_host_can_fail_question_that_no_attested_clean_room_could_answer() {
    let mut world = World::new();
    world.add_table("patients", &world.ada.id.clone());
    remove_hardware_policy(&mut world.tx);
    let host = world.admit_trusted_host();
    world.ask("q", 60).unwrap();
    assert_eq!(world.open_runs(&host), 1);
    assert_eq!(refused(world.send_from(&host, begin, &json!({}))), NOT_ALLOWED);
    world.send_from(&host, fail, &json!({"code": "DataMissing"})).unwrap();
    assert_eq!(world.states(), ["Failed"]);
}

#[test]
fn another_member_cannot_block_a_table_with_a_version_of_its_own() {
    let mut world = World::new();
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    world.add_table("patients", &birch);
    world.add_table("patients.v2", &ada);
    world.set_granted(&ada, "c.patients.v2", false);
    world.complete("q");
    assert!(world.get_content(&ada, "q").is_ok());
}
