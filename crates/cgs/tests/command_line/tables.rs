//! Tests the life of a table on the command line and in the web UI: refreshing, widening and carrying it over.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::fs;

use client::ChangeKind;
use serde_json::{Value, json};

use crate::{
    support::{TestUser, open_service, open_service_with},
    ui::{Browser, with_web_ui},
};

fn rows(wards: &[&str]) -> String {
    let rows = (0..180).map(|number| format!("p{number}@mail.example,{}\n", wards[number % wards.len()]));
    format!("email,ward\n{}", rows.collect::<String>())
}

/// Returns the value of the first form field called `name`.
fn field<'a>(page: &'a str, name: &str) -> &'a str {
    let rest = page.split_once(&format!("name=\"{name}\" value=\"")).expect(page).1;
    rest.split('"').next().unwrap()
}

fn location(response: &str) -> &str {
    let location = response.lines().find_map(|line| line.strip_prefix("location: "));
    location.expect(response)
}

/// Returns the transaction that last stored a key under `contract`, if any.
fn key_transaction(me: &TestUser, contract: &str) -> Option<String> {
    let kind = ChangeKind::Secrets(contract.into());
    let changes = me.online("me", async |service| service.changes(kind).await);
    changes.first().map(|change| change.transaction_id.clone())
}

fn digests(me: &TestUser, contract: &str) -> Vec<Value> {
    let tables = me.run_json(&format!("table list {contract}"));
    let versions = tables[0]["versions"].as_array().unwrap();
    versions.iter().map(|version| version["digest"].clone()).collect()
}

#[test]
#[ignore = "slow"]
fn table_is_widened_and_carried_over_with_its_analysis() {
    let (_scratch, _node, me) = open_service();
    let id = me.online("me", async |service| service.members().await)[0].id.clone();
    me.write("text.json", &json!("Counts of people."));
    let create = |contract: &str, more: &str| {
        let terms = format!("--party {id} --reviewer {id} --recipient {id} --budget 'privacy: rho 8' {more}");
        me.paste(&format!("cgs contract create {contract} --file text.json {terms}")).expect_exit(0);
        me.decide(&format!("contract propose {contract}"));
    };
    let describe = |wards: &[&str]| {
        let table = json!({
            "data": format!("{id}/patients"), "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": "one", "columns": {"ward": {"type": "text", "choices": wards}},
        });
        me.write("patients.json", &json!({ "table": table }));
        fs::write(me.directory.join("patients.csv"), rows(wards)).unwrap();
    };
    let publish = "data provide study patients.csv --description patients.json --publish-values";
    create("study", "");
    describe(&["heart"]);
    assert_eq!(me.run_json(publish)["document"], "study.patients");

    let described = fs::read_to_string(me.directory.join("patients.json")).unwrap();
    fs::write(me.directory.join("patients.json"), described.replace("\"one\"", "\"several\"")).unwrap();
    assert!(me.run_line(publish).expect_exit(1).contains("must still allow one row"));
    describe(&["heart", "lungs"]);
    // A contract with the table's ID must not reserve the IDs of the table's versions.
    let namesake = format!("contract create study.patients --file text.json --party {id} --budget other:1");
    me.run_line(&namesake).expect_exit(0);
    let wider = me.run_json(publish);
    assert_eq!(wider["document"], "study.patients.v2");
    let versions = digests(&me, "study");
    let signed = me.online("me", async |service| service.user_document("study.patients.v2").await);
    assert_eq!(versions[1], tasks::data::tables::digest(&signed.data["table"]));

    let analysis = json!({"language": "people_3", "text": "people in patients", "amounts": {"privacy": 500}});
    me.write("wards.json", &json!({ "analysis": analysis }));
    let approve = |document: &str, contract: &str, file: &str| {
        me.run_line(&format!("user-document create {document} --contract {contract} --file {file}")).expect_exit(0);
        me.run_line(&format!("user-document propose {document}")).expect_exit(0);
        let waiting = me.run_json(&format!("review {contract} {document}"));
        let digest = waiting.as_array().unwrap().iter().find(|item| item["kind"] != "carryOver").unwrap()["digest"]
            .as_str()
            .unwrap();
        me.run_json(&format!("review {contract} {document} --approve --digest {digest}"));
    };
    approve("wards", "study", "wards.json");
    approve("patients", "study", "wards.json");
    let pinned = json!({"language": "people_3", "text": "people in patients", "tables": {"patients": versions[1]}});
    let pinned = json!({ "analysis": pinned });
    let read =
        me.online("me", async |service| tasks::queries::answers::tables_of_query(service, "study", &pinned).await);
    assert!(read["patients"].to_document().to_string().contains("lungs"));

    create("study-2", "--replaces study");
    let waiting = |contract: &str| {
        let items = me.run_json(&format!("review {contract}"));
        json!(items.as_array().unwrap().iter().map(|item| &item["item"]).collect::<Vec<_>>())
    };
    assert_eq!(waiting("study-2"), json!(["patients", "patients-analysis", "wards"]));
    // An analysis with a table's name neither selects that table nor takes its ID.
    me.approve("study-2 patients-analysis").expect_exit(0);
    assert_eq!(me.run_json("table list study-2"), json!([]));
    for item in ["patients", "wards"] {
        me.approve(&format!("study-2 {item}")).expect_exit(0);
    }
    assert_eq!(digests(&me, "study-2"), versions);
    let copy = me.online("me", async |service| service.user_document("study-2.wards").await);
    assert_eq!(copy.data["analysis"]["tables"], json!({"patients": versions[0]}));
    assert_eq!(me.run_json("query run study-2 wards")["analysis"], "study-2.wards");
    // No clean room is running, and giving up leaves the run open.
    me.run_line("query run study-2 wards --wait --timeout 0").expect_exit(6);
    let runs = me.run_json("query list study-2");
    assert_eq!((runs.as_array().unwrap().len(), &runs[0]["state"]), (1, &json!("Asked")));

    // The file was encrypted for the replaced contract, so only the inherited grant covers it.
    assert_eq!(key_transaction(&me, "study-2"), None);

    create("study-3", "--replaces study-2");
    approve("study-3.patients", "study-3", "text.json");
    assert_eq!(waiting("study-3"), json!(["patients-analysis", "wards"]));
    check_inherited_key(&me);
}

/// `study-3` has inherited the key of a table that was not carried over.
fn check_inherited_key(me: &TestUser) {
    assert_eq!(me.run_json("table list study")[0]["successor"], "study-3");
    me.run_line("data remove study-3 patients").expect_exit(0);
    assert!(me.online("me", async |service| service.secrets("study-3").await).is_empty());
}

#[test]
#[ignore = "slow"]
fn web_ui_keeps_the_key_for_a_refresh_by_hand_but_not_for_a_wider_file() {
    let (_scratch, mut node, me) =
        open_service_with(|configuration| configuration["command"]["start"]["resume"] = "witnessed".into());
    let id = me.online("me", async |service| service.members().await)[0].id.clone();
    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let form = browser.get("/ui/drafts/new");
        let draft = |fields: &str| {
            let fields = format!("text=Counts&party={id}&purpose=queries&unreviewed=yes&{fields}");
            let saved = browser.post(&form, "/ui/drafts/new", &fields);
            let contract = location(&saved).rsplit('/').next().unwrap();
            me.run_line(&format!("contract show {contract}")).expect_exit(0);
            me.decide(&format!("contract propose {contract}"));
        };
        // Uploads a file, and signs the description that the web UI suggests for it.
        let publish = |to: &str, step: &str, wards: &[&str]| {
            let uploaded = browser.upload(&form, to, "patients.csv", &rows(wards));
            let here = location(&uploaded);
            let seen = format!("seen={}", field(&browser.get(here), "seen"));
            let preview = browser.post(&form, &format!("{here}/look"), &seen);
            let signed = browser.post(&form, &format!("{here}/{step}"), &format!("seen={}", field(&preview, "seen")));
            assert_eq!(location(&signed), "/ui/contracts/study/tables/patients");
        };
        let refresh = |contract: &str| {
            let to = format!("/ui/contracts/{contract}/tables/patients/newer");
            browser.upload(&form, &to, "patients.csv", &rows(&["heart", "lungs"]))
        };
        draft("id=study&budget=1");
        publish("/ui/contracts/study/tables", "describe", &["heart", "lungs"]);
        let first_key = key_transaction(&me, "study");
        assert!(refresh("study").contains("Queries use the previous file until then"));
        assert_eq!(key_transaction(&me, "study"), first_key);
        let overview = browser.get("/ui/contracts/study");
        assert!(overview.contains("the clean room has your latest file"), "{overview}");

        publish("/ui/contracts/study/tables/patients/wider", "sign", &["heart", "lungs", "brain"]);
        assert_ne!(key_transaction(&me, "study"), first_key);

        draft("id=study-2&budget=2&after=study&replaces=study");
        let budgets = me.online("me", async |service| service.budgets("study-2").await);
        assert_eq!(budgets[0].unit.as_deref(), Some("rho"));
        assert!(browser.get("/ui/contracts/study/data").contains("have ended. The parties can carry their tables"));
        let page = browser.get("/ui/contracts/study-2/data");
        let carry_over = page.split_once("/carry-over").unwrap().1;
        let fields = format!("name=patients&seen={}", field(carry_over, "seen"));
        location(&browser.post(&form, "/ui/contracts/study-2/carry-over", &fields));
        assert_eq!(digests(&me, "study-2").len(), 2);
        assert!(refresh("study-2").contains("Queries use the previous file until then"));
        assert_eq!(key_transaction(&me, "study-2"), None);

        // Keeping the data lifts only the pause that the page has shown.
        let pause = || browser.post(&form, "/ui/contracts/study-2/tables/patients/pause-table", "");
        let keep = |page: &str| {
            let fields = format!("read_at={}", field(page, "read_at"));
            browser.post(&form, "/ui/contracts/study-2/data/patients/keep-data", &fields)
        };
        let [earlier, later] = [pause(), pause()];
        assert!(later.contains("closes no result") && later.contains("/tables/patients/take-back"), "{later}");
        assert!(keep(&earlier).starts_with("HTTP/1.1 4"));
        assert_eq!(location(&keep(&later)), "/ui/contracts/study-2/data");

        check_states(&me, &browser);

        // The web UI notices that the key was replaced elsewhere, and then stores a new key.
        me.run_line("secret put study-2 patients --value other --replace").expect_exit(0);
        assert!(refresh("study-2").contains("Queries on the table fail until the file is there"));

        // A second profile keeps the commands and the web UI from confirming restarts automatically.
        TestUser::new(&me.directory, "laptop").run_line(&crate::support::login("me", &node)).expect_exit(0);

        // The key is deleted although the withdrawal of consent, which comes first, is only pending.
        node.kill();
        node.start();
        assert_eq!(me.run_json("table list study-2")[0]["state"], "available", "a restart is not a withdrawal");
        me.run_line("data remove study-2 patients --yes").expect_exit(6);
        let confirm_restart = || {
            me.run_line("member confirm-restart").expect_exit(0);
            assert_eq!(me.run_json("table list study-2")[0]["state"], "withdrawn");
        };
        confirm_restart();
        assert!(refresh("study-2").contains("can be used in queries"));
        node.kill();
        browser.post(&form, "/ui/contracts/study-2/tables/patients/take-back", "");
        node.start();
        confirm_restart();

        // The member's name differs from its profile's.
        assert!(refresh("study-2").contains("can be used in queries"));
        node.kill();
        assert!(me.run_line("data remove study-2 patients").expect_exit(3).contains("nothing was removed"));
        let unlisted = browser.post(&form, "/ui/contracts/study-2/tables/patients/pause-table", "");
        assert!(unlisted.contains("could not be paused") && unlisted.contains("/take-back"), "{unlisted}");
        me.run_line("data remove study-2 member0/patients --yes").expect_exit(3);
        node.start();
        confirm_restart();
    });
}

/// Takes the table `patients`, whose key `study-2` has inherited, through every state.
fn check_states(me: &TestUser, browser: &Browser) {
    let pause = "consent withdraw study-2 --document study-2.patients.v2";
    assert!(me.run_line(pause).err.contains("data remove study-2 patients"));
    for (line, state, sentence) in [
        (pause, "paused", "until its owner gives consent again"),
        ("consent give study-2 --document study-2.patients.v2", "available", "can be used in queries"),
        ("data remove study-2 patients", "withdrawn", "can no longer obtain its key"),
        ("data remove study-2 patients", "withdrawn", "Restore the table"),
        ("consent give study-2 --document study-2.patients", "keyMissing", "key is missing"),
    ] {
        let said = me.run_line(line).expect_exit(0);
        assert_eq!(said.contains("key is missing"), state == "keyMissing", "{said}");
        let listed = &me.run_json("table list study-2")[0];
        assert_eq!(listed["state"], state);
        assert_eq!(listed["withdrawn"], matches!(state, "paused" | "withdrawn"));
        let page = browser.get("/ui/contracts/study-2/tables/patients");
        assert!(page.contains(sentence), "{line}: {page}");
        assert_eq!(page.contains("/pause-table"), state != "withdrawn");
        assert!(!page.contains("have not been deleted"), "{line}: {page}");
    }
}
