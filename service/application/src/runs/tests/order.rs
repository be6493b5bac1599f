//! Tests that the requester of a result reads it last (D201).

use protocol::{LEVEL_9, ResultTerms};

use super::*;
use crate::records::{ACCEPTED_CONTRACTS, RESULT_STEPS};

type Reviewer = fn(&World) -> &TestMember;

const ADA: Reviewer = |world| &world.ada;
const BIRCH: Reviewer = |world| &world.birch;

impl World {
    /// Makes Ada and Birch reviewers, in a contract that is accepted at `level`.
    fn ordered(level: u64, recipients: &[Reviewer], first: &[Reviewer]) -> Self {
        let mut world = Self::with_query(|_| json!({"language": "sql"}));
        world.switch_to_level(level);
        world.tx.put(ACCEPTED_CONTRACTS, "c", r#"{"data":1}"#);
        let ids = |members: &[Reviewer]| Vec::from_iter(members.iter().map(|member| member(&world).id.clone()));
        let terms = ResultTerms {
            reviewers: ids(&[ADA, BIRCH]),
            needs: 2,
            recipients: ids(recipients).iter().map(protocol::Principal::member).collect(),
            first_reviewers: Some(ids(first)).filter(|first| !first.is_empty()),
        };
        world.agree(&terms.to_json());
        world
    }

    /// Has Birch request the result `q`.
    fn answer_birch(&mut self) {
        self.ask("q", 60).unwrap();
        self.begin("q").unwrap();
        self.send(answer, "q", &content("1")).unwrap();
    }

    /// Returns a reviewer's share, and whether the result's key came with it.
    fn share_of(&mut self, reviewer: Reviewer) -> (String, bool) {
        let shared = self.call(results::review, &member(&reviewer(self).id), "q", &json!({})).unwrap();
        let sealed = STANDARD.decode(body(shared.output())["sealed"].as_str().unwrap()).unwrap();
        let purpose = [b"cgs result share", &*records::composite_key("c", "q")].concat();
        let opened = crypto::hpke::open(&reviewer(self).key, &purpose, &sealed).unwrap();
        (STANDARD.encode(&opened[..44]), opened.len() > 44)
    }

    fn result_for(&mut self, id: &str) -> Value {
        body(self.call(results::get_result, &member(id), "q", &json!({})).unwrap().output())
    }

    fn decide_as_ada(&mut self, decision: &str) {
        let id = self.ada.id.clone();
        let commitment = self.result_for(&id)["commitment"].take();
        let payload = json!({"contractId": "c", "resultId": "q", "commitment": commitment, "decision": decision});
        let text = payload.to_string();
        let signed = cose::sign_governance(&self.ada.key, &id, "result_decision", 1_796_000_000, None, text.as_bytes());
        let request = json!({
            "request": STANDARD.encode(signed.unwrap()), "share": self.share_of(ADA).0,
            "reason": "it is 1", "message": "too few people",
        });
        match decision {
            "approve" => self.call(results::approve, &member(&id), "q", &request).unwrap(),
            _ => self.call(results::reject, &member(&id), "q", &request).unwrap(),
        };
    }

    fn open_as_birch(&mut self) -> Result<AttestedOutput> {
        let (public, _) = crypto::wrap::generate_rsa_pair().unwrap();
        let request = json!({"publicKey": STANDARD.encode(public), "share": self.share_of(BIRCH).0});
        self.call(results::open, &member(&self.birch.id), "q", &request)
    }
}

#[test]
fn d201_requester_reads_only_after_the_other_reviewer_has_approved() {
    // Birch would read early as a first reviewer, and as a reviewer that is not a recipient.
    for (recipients, first) in [(&[ADA, BIRCH][..], &[ADA, BIRCH][..]), (&[ADA], &[ADA])] {
        let mut world = World::ordered(LEVEL_9, recipients, first);
        world.answer_birch();
        let birch = world.birch.id.clone();
        assert_eq!([ADA, BIRCH].map(|reviewer| world.share_of(reviewer).1), [true, false]);
        let shown = world.result_for(&birch);
        assert_eq!((&shown["requester"], shown.get("description")), (&json!(birch), None));
        assert_eq!(refused(world.open_as_birch().map(drop)), (403, "ResultNotApproved"));
        let delivery = results::require_reader(&mut world.tx, &member(&birch), "c", "q", NOW);
        assert_eq!(refused(delivery), (403, "ResultNotApproved"));

        world.decide_as_ada("approve");
        assert!(world.result_for(&birch)["description"].is_string());
        world.open_as_birch().unwrap();
    }
}

#[test]
fn d201_requester_learns_nothing_from_a_rejection_or_under_a_new_id() {
    let mut world = World::ordered(LEVEL_9, &[ADA, BIRCH], &[ADA, BIRCH]);
    world.answer_birch();
    world.decide_as_ada("reject");
    let birch = world.birch.id.clone();
    let is_hidden = |shown: Value| shown.get("description").is_none() && shown.get("reasons").is_none();
    assert!(is_hidden(world.result_for(&birch)));
    assert!(!is_hidden(world.result_for(&world.ada.id.clone())));

    let successor = add_member(&mut world.tx, "successor").id;
    let terms = world.tx.text(CONTRACT_TERMS, "c").unwrap().replace(&birch, &successor);
    let mut terms: Value = serde_json::from_str(&terms).unwrap();
    terms["formerParties"] = json!({ birch: successor });
    world.tx.put(CONTRACT_TERMS, "c", terms.to_string());
    world.tx = commit(world.tx.clone());
    assert!(is_hidden(world.result_for(&successor)));
}

#[test]
fn requester_is_told_of_a_rejection_for_a_week_and_reads_only_the_message() {
    let mut world = World::ordered(LEVEL_9, &[ADA], &[ADA]);
    world.answer_birch();
    world.decide_as_ada("reject");
    let (ada, birch) = (world.ada.id.clone(), world.birch.id.clone());
    let shown = world.result_for(&birch);
    assert_eq!((&shown["message"], shown.get("reasons")), (&json!("too few people"), None));

    let now = world.now;
    let mut inbox = |reader: &str, days_later: u64| {
        let request = Input { now: now + days_later * 86_400_000, ..Input::default() };
        results::awaiting(&mut world.tx, &member(reader).principal(), &request).unwrap()
    };
    let item = json!({"kind": "resultRejection", "id": "q", "contractId": "c", "by": ada, "since": now / 1000});
    assert_eq!(json!(inbox(&birch, 6)), json!([item]));
    assert!(inbox(&birch, 8).is_empty() && inbox(&ada, 0).is_empty());
}

#[test]
fn d201_older_terms_get_the_order_unless_nobody_could_go_first() {
    for (first, reads_early) in [(&[ADA, BIRCH][..], false), (&[BIRCH], true)] {
        let mut world = World::ordered(8, &[ADA, BIRCH], first);
        world.switch_to_level(LEVEL_9);
        world.answer_birch();
        assert_eq!(world.share_of(BIRCH).1, reads_early);
    }
    let mut world = World::ordered(8, &[ADA, BIRCH], &[ADA, BIRCH]);
    world.answer_birch();
    world.switch_to_level(LEVEL_9);
    assert!(world.share_of(BIRCH).1, "a result from level 8 keeps its order");
    assert_eq!(world.result_for(&world.birch.id.clone()).get("requester"), None);
}

#[test]
fn d201_new_terms_refuse_a_request_if_nobody_could_go_first() {
    let mut world = World::ordered(LEVEL_9, &[ADA, BIRCH], &[BIRCH]);
    assert_eq!(refused(world.ask("q", 60)), (403, "NotAsker"));
    assert_eq!(world.states(), [""; 0]);
    let (caller, request) = world.sign_run(ADA, "q", &json!({"youngest": 60}));
    world.call(ask, &caller, "q", &request).unwrap();
}

#[test]
fn d201_audit_reports_a_result_that_omits_its_requester() {
    let mut world = World::ordered(LEVEL_9, &[ADA, BIRCH], &[ADA, BIRCH]);
    world.answer_birch();
    let written = |table: &str, key: &str| -> Value {
        serde_json::from_slice(world.last.writes().get(table, key.as_bytes()).flatten().unwrap()).unwrap()
    };
    let audit = |record: &Value| {
        let mut before = Tx::new(world.last.base().clone());
        let record = record.to_string();
        results::audit::inconsistency(&mut before, "c", &written(RESULT_STEPS, "c"), Some(record.as_bytes())).unwrap()
    };
    let mut record = written(&format!("{RESULTS}c"), "q");
    assert_eq!(audit(&record), None);
    for forged in [Value::Null, json!(world.ada.id)] {
        record["requester"] = forged;
        assert!(audit(&record).unwrap().contains("requester"));
    }
}
