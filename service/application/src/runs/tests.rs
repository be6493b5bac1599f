//! Tests for a question's lifecycle from asker to reviewers, including the guards against charging or answering it
//! twice.

mod consent;
mod departures;
mod endings;
mod growth;
mod jobs;
mod order;
mod removals;
mod retention;
mod units;

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{
    Curve, SigningKey, cose,
    issue::{Validity, self_signed},
    streaming_aead,
};
use handler::{Caller, Input, Request, Result};
use serde_json::{Value, json};

use super::*;
use crate::{
    AttestedOutput,
    drafts::USER_DOCUMENT,
    history::{HistoryError, tests::MockLedger},
    records::{CHARGES, LEASES, QUESTIONS, RESULTS},
    results::{announce, get_content},
    signed_run::MESSAGE_TYPE,
    terms::CONTRACT_TERMS,
    testing::{NOW, body, commit, container, input, member, refused, run_attested_at, user, with_policy},
};

type Handler<B, T> = fn(&mut Tx, &Caller, Request<'_, B>, &mut AttestedContext) -> AttestedResult<T>;

const HOUR: u64 = 3_600_000;

/// A service whose contract `c` has the parties Ada and Birch. Ada reviews results, and Birch receives them.
struct World {
    tx: Tx,
    /// The transaction that [`Self::call`] last committed.
    last: Tx,
    ledger: MockLedger,
    now: u64,
    ada: TestMember,
    birch: TestMember,
}

struct TestMember {
    id: String,
    key: SigningKey,
}

fn add_member(tx: &mut Tx, name: &str) -> TestMember {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let days = Validity { from: 1_700_000_000, days: 1 };
    let certificate = self_signed(&key, name, &[], days).unwrap();
    let id = certificate.id();
    tx.put("public:ccf.gov.members.certs", id.clone(), certificate.to_pem());
    tx.put("public:ccf.gov.members.info", id.clone(), r#"{"status":"Active"}"#);
    TestMember { id, key }
}

/// Builds an answer payload, padded to the smallest allowed size.
fn content(text: &str) -> Value {
    json!({ "content": STANDARD.encode(format!("{text:<1024}")) })
}

impl World {
    /// Sets up the analysis `counts`, which charges 500 of a budget of 1,200. `change` returns extra fields for the
    /// analysis.
    fn with_query(change: impl FnOnce(&TestMember) -> Value) -> Self {
        let mut tx = with_policy();
        let ada = add_member(&mut tx, "ada");
        let birch = add_member(&mut tx, "birch");
        let mut analysis = json!({
            "language": "people_1", "text": "people in patients", "amounts": {"privacy": 500},
            "parameters": {"youngest": {"type": "integer", "least": 40, "most": 70}},
        });
        let change = change(&birch);
        analysis.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        let parties = [&ada.id, &birch.id];
        let record = json!({
            "contractId": "c", "data": {"analysis": analysis},
            "approvers": parties.map(|id| json!({"approverId": id, "approverIdType": "member"})),
            "finalVotes": parties.map(|id| json!({"approverId": id, "ballot": "accepted"})),
        });
        tx.put(USER_DOCUMENT.accepted.name, "counts", record.to_string());
        let mut world = Self { last: tx.clone(), ledger: MockLedger(Vec::new()), tx, now: NOW, ada, birch };
        world.agree(&json!({"reviewers": [world.ada.id], "needs": 1, "recipients": [{"id": world.birch.id, "idType": "member"}]}));
        world
    }

    fn new() -> Self {
        Self::with_query(|_| json!({}))
    }

    fn agree(&mut self, results: &Value) {
        let terms = json!({
            "parties": [self.ada.id, self.birch.id],
            "budgets": [{"name": "privacy", "most": 1200, "onlyApproved": true}],
            "results": results,
        });
        let record = json!({"terms": terms, "unanimous": true});
        self.tx.put(CONTRACT_TERMS, "c", record.to_string());
        self.tx = commit(self.tx.clone());
    }

    /// Runs a handler, audits the transaction and commits it.
    fn call<B, T>(
        &mut self,
        handler: Handler<B, T>,
        caller: &Caller,
        id: &str,
        body: &Value,
    ) -> Result<AttestedOutput> {
        let params = vec![("contractId", "c".to_owned()), ("questionId", id.to_owned()), ("resultId", id.to_owned())];
        let asked = Input { params, ..input("", "", "", body.to_string().as_bytes()) };
        let output =
            run_attested_at(self.now, &mut self.tx, |tx, context| handler(tx, caller, (&asked).into(), context))?;
        assert_eq!(self.audit_tampered(id, |_| ()), None, "as an auditor sees it");
        assert_eq!(self.audit_lease(id, |_| ()), None);
        self.last = self.tx.clone();
        self.tx = self.ledger.commit(self.tx.clone());
        Ok(output)
    }

    /// Applies `change` to the question record that the open transaction writes, then audits the record against the
    /// previous state.
    fn audit_tampered(&self, id: &str, change: impl Fn(&mut Value)) -> Option<String> {
        let written = |table: &str, key: &str| self.tx.writes().get(table, key.as_bytes()).flatten().cloned();
        let mut record: Value = serde_json::from_slice(&written(&format!("{QUESTIONS}c"), id)?).unwrap();
        change(&mut record);
        let record = record.to_string();
        let charge = written(CHARGES, "c").map(|charge| serde_json::from_slice(&charge).unwrap());
        let step = audit::RunStep {
            contract: "c",
            id,
            written: Some(record.as_bytes()),
            charge: charge.as_ref(),
            has_result: written(&format!("{RESULTS}c"), id).is_some(),
            has_lease: written(&format!("{LEASES}c"), id).is_some(),
        };
        let before = || Tx::new(self.tx.base().clone());
        if let Some(charge) = &charge {
            assert_eq!(charges::inconsistency(&mut before(), "c", charge).unwrap(), None);
        }
        audit::inconsistency(&mut before(), step).unwrap()
    }

    /// Like [`Self::audit_tampered`], but for the lease that the open transaction writes.
    fn audit_lease(&self, id: &str, change: impl Fn(&mut Value)) -> Option<String> {
        let written = |prefix: &str| self.tx.writes().get(&format!("{prefix}c"), id.as_bytes()).flatten();
        let mut lease: Value = serde_json::from_slice(written(LEASES)?).unwrap();
        change(&mut lease);
        let mut before = Tx::new(self.tx.base().clone());
        audit::lease_inconsistency(
            &mut before,
            ("c", id),
            Some(lease.to_string().as_bytes()),
            written(QUESTIONS).is_some(),
        )
    }

    /// Signs a question as the given member, and returns the caller and the request body.
    fn sign_run(&mut self, person: fn(&Self) -> &TestMember, id: &str, parameters: &Value) -> (Caller, Value) {
        let digest = ApprovedQuery::read(&mut self.tx, "c", "counts").unwrap().digest;
        let payload = json!({
            "contractId": "c", "questionId": id, "analysis": "counts", "digest": digest, "parameters": parameters,
        });
        let person = person(self);
        let text = payload.to_string();
        let message =
            cose::sign_governance(&person.key, &person.id, MESSAGE_TYPE, 1_796_000_000, None, text.as_bytes());
        (member(&person.id), json!({"request": STANDARD.encode(message.unwrap())}))
    }

    /// Asks a question as Birch, with `youngest` as the minimum age.
    fn ask(&mut self, id: &str, youngest: i64) -> Result<Value> {
        let (caller, request) = self.sign_run(|world| &world.birch, id, &json!({"youngest": youngest}));
        self.call(ask, &caller, id, &request).map(|output| body(output.output()))
    }

    /// Sends signed data from a clean room to `handler`.
    fn send<B, T>(&mut self, handler: Handler<B, T>, id: &str, data: &Value) -> Result<Value> {
        let request = container().signed_request(&data.to_string());
        let output = self.call(handler, &Caller::anonymous(), id, &request)?;
        Ok(body(output.output()))
    }

    fn begin(&mut self, id: &str) -> Result<Value> {
        self.send(begin, id, &json!({}))
    }

    /// Returns the state of every question, as reported by the members' list endpoint.
    fn states(&mut self) -> Vec<String> {
        let asked = Input { now: self.now, ..input("contractId", "c", "", b"") };
        let listed = body(&list_runs(&mut self.tx, &user("u"), &asked).unwrap());
        let questions = listed["value"].as_array().unwrap();
        questions.iter().map(|question| question["state"].as_str().unwrap().to_owned()).collect()
    }

    fn get_content(&mut self, caller: &str, id: &str) -> Result<Vec<u8>> {
        let params = vec![("contractId", "c".to_owned()), ("resultId", id.to_owned())];
        let asked = Input { params, ..input("", "", "", b"") };
        let output = get_content(&mut self.tx, &member(caller), &asked, &self.ledger).map_err(|why| match why {
            HistoryError::Refused(why) => why,
            other => panic!("{other:?}"),
        })?;
        Ok(STANDARD.decode(body(&output)["content"].as_str().unwrap()).unwrap())
    }
}

#[test]
fn question_is_charged_once_and_answered_once() {
    let mut world = World::new();
    let asked = world.ask("q", 60).unwrap();
    assert_eq!((&asked["state"], &asked["by"]), (&json!("Asked"), &json!(world.birch.id)));
    assert_eq!(world.ask("q", 60).unwrap(), asked, "the same again");
    assert_eq!(refused(world.ask("q", 61)), (409, "QuestionAlreadyAsked"));
    let open = container().request();
    let found = world.call(list_open, &Caller::anonymous(), "", &open).unwrap();
    assert_eq!(body(found.output())["value"], json!([asked]));
    assert_eq!(refused(world.send(answer, "q", &content("1"))), (409, "QuestionNotBegun"));

    let run = world.begin("q").unwrap();
    assert_eq!((&run["parameters"], &run["left"]), (&json!({"youngest": 60}), &json!({"privacy": 700})));
    let charged = world.tx.base().tx_id().to_string();
    let again = world.begin("q").unwrap();
    assert_eq!((&again["left"], &again["repeated"]), (&run["left"], &json!(true)));
    assert_eq!(again["transactionId"], charged);
    assert_eq!(refused(world.send(fail, "q", &json!({"code": "DataMissing"}))), (409, "QuestionBegun"));

    assert_eq!(world.send(answer, "q", &content("[1]")).unwrap()["state"], "Answered");
    assert_eq!(world.send(answer, "q", &content("[1]")).unwrap()["state"], "Answered", "the answer was lost");
    assert_eq!(refused(world.send(answer, "q", &content("[2]"))), (409, "QuestionAnswered"));
    assert_eq!(refused(world.begin("q")), (409, "QuestionAnswered"));
    let found = world.call(list_open, &Caller::anonymous(), "", &open).unwrap();
    assert_eq!(body(found.output())["value"], json!([]));
}

#[test]
fn answer_is_stored_as_result_that_only_reviewers_can_open() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    world.begin("q").unwrap();
    world.send(answer, "q", &content("{\"people\":17}")).unwrap();
    let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
    let encrypted = world.get_content(&ada, "q").unwrap();
    assert_eq!(refused(world.get_content(&birch, "q")), (403, "ResultNotApproved"));
    assert_eq!(refused(world.get_content(&ada, "other")), (404, "ResultNotFound"));
    let state = world.tx.base().clone();
    let in_clear = state.map_names().any(|table| {
        let mut records = state.iter(table);
        records.any(|(_, record)| record.value.windows(8).any(|part| part == b"people\":"))
    });
    assert!(!in_clear, "no table has the answer in the clear");

    // The response with the reviewer's share also contains the result key, so the reviewer can decrypt the answer.
    let shared = world.call(results::review, &member(&ada), "q", &json!({})).unwrap();
    let sealed = STANDARD.decode(body(shared.output())["sealed"].as_str().unwrap()).unwrap();
    let purpose = [b"cgs result share", &*records::composite_key("c", "q")].concat();
    let opened = crypto::hpke::open(&world.ada.key, &purpose, &sealed).unwrap();
    let mut plain = Vec::new();
    streaming_aead::decrypt(opened[44..].try_into().unwrap(), &*encrypted, &mut plain).unwrap();
    assert_eq!(plain, format!("{:<1024}", "{\"people\":17}").into_bytes());
    let shown = world.call(results::get_result, &member(&ada), "q", &json!({})).unwrap();
    assert_eq!(body(shown.output())["hasContent"], true);
}

#[test]
fn pending_questions_reserve_budget() {
    let mut world = World::new();
    world.ask("a", 60).unwrap();
    world.ask("b", 60).unwrap();
    let why = world.ask("c", 60).unwrap_err();
    assert_eq!(why.code, "BudgetExhausted");
    assert!(why.message.contains("has 1.200 left, of which 1.000 is reserved for pending queries"), "{why}");
    world.send(fail, "a", &json!({"code": "KeyDoesNotOpen"})).unwrap();
    world.ask("c", 60).unwrap();
    world.begin("b").unwrap();
    assert_eq!(refused(world.ask("d", 60)), (403, "BudgetExhausted"));
    world.now += HOUR;
    assert_eq!(world.states(), ["Failed", "Begun", "Expired"]);
    world.ask("d", 60).unwrap();
}

#[test]
fn invalid_questions_are_rejected_without_side_effects() {
    let mut world = World::new();
    for (id, youngest, code) in
        [("q", 39, "ParameterNotApproved"), ("a b", 60, "InvalidInput"), ("", 60, "InvalidInput")]
    {
        assert_eq!(world.ask(id, youngest).unwrap_err().code, code);
    }
    let (caller, request) = world.sign_run(|world| &world.birch, "q", &json!({"youngest": 60}));
    let other = member(&world.ada.id);
    for (caller, id, request, code) in [
        (&caller, "r", &request, "QuestionInvalid"),
        (&other, "q", &request, "QuestionInvalid"),
        (&caller, "q", &json!({"request": "?"}), "InvalidInput"),
        (&caller, "q", &json!({}), "InvalidInput"),
    ] {
        assert_eq!(world.call(ask, caller, id, request).unwrap_err().code, code);
    }
    assert_eq!(world.states(), [""; 0]);
    world.ask("q", 60).unwrap();
    assert_eq!(refused(world.send(fail, "q", &json!({"code": "17 rows"}))), (400, "InvalidInput"));
    assert_eq!(refused(world.begin("r")), (404, "QuestionNotFound"));
    world.begin("q").unwrap();
    for bad in [json!({"content": STANDARD.encode("1")}), content("people"), json!({"content": 1}), json!({})] {
        assert_eq!(refused(world.send(answer, "q", &bad)), (400, "InvalidInput"), "{bad}");
    }
}

#[test]
fn results_and_questions_cannot_share_an_id() {
    let mut world = World::new();
    world.ask("q", 60).unwrap();
    let result = json!({"name": "n", "digest": "ab".repeat(32), "size": 5, "summary": ""});
    let announced = |world: &mut World, id: &str| {
        let request = container().signed_request(&result.to_string());
        world.call(announce, &Caller::anonymous(), id, &request)
    };
    assert_eq!(refused(announced(&mut world, "q")), (409, "ResultAlreadyAnnounced"));
    announced(&mut world, "r").unwrap();
    assert_eq!(refused(world.ask("r", 60)), (409, "QuestionAlreadyAsked"));
}

#[test]
fn audit_reports_forged_question() {
    let mut world = World::new();
    let (caller, request) = world.sign_run(|world| &world.birch, "q", &json!({"youngest": 60}));
    let asked = Input {
        params: vec![("contractId", "c".to_owned()), ("questionId", "q".to_owned())],
        ..input("", "", "", request.to_string().as_bytes())
    };
    run_attested_at(NOW, &mut world.tx, |tx, context| ask(tx, &caller, (&asked).into(), context)).unwrap();
    let ada = world.ada.id.clone();
    let faults: BTreeSet<bool> = [
        world.audit_tampered("q", |record| record["parameters"]["youngest"] = 61.into()),
        world.audit_tampered("q", |record| record["by"] = ada.as_str().into()),
        world.audit_tampered("q", |record| record["state"] = "Begun".into()),
    ]
    .iter()
    .map(Option::is_some)
    .collect();
    assert_eq!(faults, BTreeSet::from([true]));
    assert_eq!(world.audit_tampered("q", |_| ()), None);
}
