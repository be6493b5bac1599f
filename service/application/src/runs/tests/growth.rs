//! Tests that the work for one question does not depend on the number of earlier questions, and that lists are paged.

use kv::TxId;

use super::*;
use crate::{inbox::get_inbox, results::list_results, run_record::table, terms::Moment, uptime::Uptime};

type Reader<T> = fn(&mut Tx, &Caller, &Input) -> Result<Output<T>>;

impl World {
    /// Sets up a contract with the answered question `first`, and `rounds` copies each of an answered, a failed and an
    /// expired question. All answers except the first are approved.
    fn with_history(rounds: usize) -> Self {
        register_indexes();
        let mut world = Self::new();
        world.ask("first", 60).unwrap();
        world.begin("first").unwrap();
        world.send(answer, "first", &content("1")).unwrap();
        let answered = RunRecord::require(&mut world.tx, "c", "first").unwrap();
        let unanswered = |state| RunRecord {
            state,
            time: Moment(answered.time.0 - 7200),
            uptime: None,
            begun: None,
            ..answered.clone()
        };
        let private = world.tx.get("results-c", b"first").unwrap();
        for round in 0..rounds {
            let id = format!("answered-{round}");
            answered.write(&mut world.tx, "c", &id);
            let approved = r#"{"state":"Approved","commitment":"00","decisions":[]}"#;
            world.tx.put(&format!("{RESULTS}c"), id.clone(), approved);
            world.tx.put("results-c", id, private.clone());
            unanswered(RunState::Failed).write(&mut world.tx, "c", &format!("failed-{round}"));
            unanswered(RunState::Asked).write(&mut world.tx, "c", &format!("expired-{round}"));
            world.tx = commit(world.tx.clone());
        }
        world
    }

    /// Sends a read request as Birch, and returns the response with the number of entries that the handler read.
    fn read<T>(&self, handler: Reader<T>, query: &str) -> Result<(Value, usize)> {
        let mut asked = Input { now: self.now, ..input("contractId", "c", query, b"") };
        asked.params.push(("questionId", "first".to_owned()));
        let mut tx = Tx::new(self.tx.base().clone());
        let output = handler(&mut tx, &member(&self.birch.id), &asked)?;
        Ok((body(&output), tx.entries_read()))
    }

    /// Follows a list's links to its end, and returns the IDs.
    fn all_pages<T>(&self, handler: Reader<T>, query: &str) -> Vec<String> {
        let mut ids = Vec::new();
        let mut next = Some(query.to_owned());
        while let Some(query) = next {
            let (page, _) = self.read(handler, &query).unwrap();
            let listed = page["value"].as_array().unwrap().iter();
            ids.extend(listed.map(|record| record["id"].as_str().unwrap().to_owned()));
            next = page["nextLink"].as_str().map(|link| link.split_once('?').unwrap().1.to_owned());
        }
        ids
    }

    /// Returns the number of entries that each operation on one question reads.
    fn work(&mut self) -> Vec<(&'static str, usize)> {
        let (caller, request) = self.sign_run(|world| &world.birch, "new", &json!({"youngest": 61}));
        let run = |handler: &dyn Fn(&mut Tx, &Input, &mut AttestedContext) -> AttestedResult, request: &Value| {
            let mut asked = input("contractId", "c", "", request.to_string().as_bytes());
            asked.params.push(("questionId", "new".to_owned()));
            let mut tx = Tx::new(self.tx.base().clone());
            run_attested_at(self.now, &mut tx, |tx, context| handler(tx, &asked, context)).unwrap();
            tx
        };
        let asking =
            run(&|tx, asked, context| ask(tx, &caller, asked.into(), context).map(AttestedOutput::untyped), &request);
        let polling = run(
            &|tx, asked, context| {
                list_open(tx, &Caller::anonymous(), asked.into(), context).map(AttestedOutput::untyped)
            },
            &container().request(),
        );
        let mut auditing = Tx::new(self.tx.base().clone());
        let step = audit::RunStep {
            contract: "c",
            id: "new",
            written: asking.writes().get(&table("c").name, b"new").flatten().map(|record| &record[..]),
            charge: None,
            has_result: false,
            has_lease: false,
        };
        assert_eq!(audit::inconsistency(&mut auditing, step).unwrap(), None);
        let mut work = vec![
            ("ask", asking.entries_read()),
            ("poll", polling.entries_read()),
            ("audit", auditing.entries_read()),
            ("show", self.read(get_run, "").unwrap().1),
            ("inbox", self.read(get_inbox, "recent=true").unwrap().1),
        ];
        for query in ["limit=8", "limit=8&order=newest&charged=true", "state=open", "ids=first"] {
            work.push((query, self.read(list_runs, query).unwrap().1));
        }
        for query in ["limit=8&order=newest", "limit=8&order=newest&answers=false", "state=open"] {
            work.push((query, self.read(list_results, query).unwrap().1));
        }
        work
    }
}

#[test]
fn work_is_independent_of_earlier_questions() {
    let few = World::with_history(60).work();
    assert!(few.iter().all(|(_, entries)| *entries > 0), "{few:?}");
    assert_eq!(World::with_history(240).work(), few);
}

#[test]
fn pages_add_up_to_the_whole_list() {
    let world = World::with_history(4);
    let (whole, _) = world.read(list_runs, "").unwrap();
    assert_eq!(Vec::from_iter(whole.as_object().unwrap().keys()), ["value"]);
    let by_id = world.all_pages(list_runs, "");
    assert_eq!(by_id.len(), 13);
    assert_eq!(world.all_pages(list_runs, "limit=5"), by_id);
    let mut oldest = world.all_pages(list_runs, "limit=5&order=oldest");
    assert_eq!((&*oldest[0], &*oldest[12], oldest.len()), ("expired-0", "first", 13));
    oldest.reverse();
    assert_eq!(world.all_pages(list_runs, "limit=13&order=newest"), oldest);
    assert_eq!(world.all_pages(list_runs, "limit=1&order=newest"), oldest);
    assert_eq!(world.all_pages(list_runs, "ids=first,unknown"), ["first"]);

    let same = |youngest: u8| {
        let fingerprint = crypto::sha256(format!(r#"["counts",{{"youngest":{youngest}}}]"#).as_bytes());
        world.all_pages(list_runs, &format!("limit=2&fingerprint={}", hex::encode(fingerprint)))
    };
    assert_eq!((same(60).len(), same(61).len()), (5, 0));
    let (page, _) = world.read(list_runs, "limit=1&charged=true").unwrap();
    let charged = json!([{"by": world.birch.id, "analysis": "counts", "count": 5}]);
    assert_eq!((&page["total"], &page["charged"]), (&json!(13), &charged));

    let results = ["answered-3", "answered-2", "answered-1", "answered-0", "first"];
    assert_eq!(world.all_pages(list_results, "limit=2&order=newest"), results);
    assert_eq!(world.all_pages(list_results, "state=open"), ["first"]);
    for query in ["limit=0", "limit=1001", "after=xy", "order=up", "state=closed", "fingerprint=ab"] {
        let refusal = refused(world.read(list_runs, query));
        assert_eq!(refusal, (400, "InvalidQueryParameterValue"), "{query}");
    }
}

#[test]
fn files_are_listed_without_answers() {
    let mut world = World::with_history(2);
    for id in ["b.bin", "a.bin"] {
        let rejected = r#"{"state":"Rejected","commitment":"00","decisions":[]}"#;
        world.tx.put(&format!("{RESULTS}c"), id, rejected);
        world.tx = commit(world.tx.clone());
    }
    let query = "limit=1&order=oldest&answers=false";
    assert_eq!(world.all_pages(list_results, query), ["b.bin", "a.bin"]);
    assert_eq!(world.read(list_results, query).unwrap().0["total"], 2);
}

#[test]
fn inbox_omits_older_results_only_on_request() {
    let world = World::with_history(52);
    let results = |query: &str| {
        let mut items = world.read(get_inbox, query).unwrap().0["value"].as_array().unwrap().clone();
        items.retain(|item| item["kind"] == "result");
        items
    };
    assert_eq!(results("").len(), 52);
    let recent = results("recent=true");
    assert_eq!(recent.len(), 50);
    assert!(recent.iter().all(|item| item["id"] != "answered-0" && item["id"] != "answered-1"));
    let newest = recent.iter().find(|item| item["id"] == "answered-51").unwrap();
    let TxId { seqno, .. } = world.tx.base().tx_id();
    assert_eq!(newest["openableFrom"], seqno);
}

/// The index finds open questions by their times, so it must agree with the expiry rule for any clocks.
#[test]
fn index_finds_exactly_the_open_questions() {
    let mut world = World::with_history(0);
    let template = RunRecord::require(&mut world.tx, "c", "first").unwrap();
    let week = 7 * 86_400;
    let offsets = [-week, 1 - week, -3600, -3599, 0, 3599, 3600, week - 1, week];
    let mut questions = Vec::new();
    for offset in offsets {
        let uptimes = offsets.map(|seconds| Some(format!("ab {}", week + seconds)));
        for uptime in uptimes.into_iter().chain([None, Some(format!("abc {week}"))]) {
            for state in [RunState::Asked, RunState::Begun] {
                let time = Moment(template.time.0 + offset);
                let question = RunRecord {
                    state,
                    time,
                    begun: (state == RunState::Begun).then_some(time),
                    uptime: uptime.clone(),
                    ..template.clone()
                };
                let id = format!("{:03}", questions.len());
                question.write(&mut world.tx, "c", &id);
                questions.push((id, question));
            }
        }
    }
    let mut tx = commit(world.tx);
    let same_boot = Uptime { start: "ab".into(), seconds: week };
    for uptime in [None, Some(same_boot)] {
        let date = template.time;
        let now = Instant { date, uptime };
        let mut expected = questions.clone();
        expected.retain(|(_, question)| question.state_at(&now) != RunState::Expired);
        assert!(!expected.is_empty() && expected.len() < questions.len());
        assert_eq!(RunRecord::open(&mut tx, "c", &now).unwrap(), expected);
    }
}
