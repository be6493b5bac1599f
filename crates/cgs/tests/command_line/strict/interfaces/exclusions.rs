//! Tests that what an owner has left out stays out, and that no listed value is published unconfirmed.

use std::{fs, path::PathBuf};

use serde_json::{Value, json};

use super::servers::{Interface, Server};
use crate::provide::Site;

const ROLES: &str = "--party member0 --reviewer member0 --recipient member0";
/// 120 people, written by XlsxWriter. A filter hides the 20 in the ward `opted out`, and `national_id` is hidden.
const WORKBOOK: &[u8] = include_bytes!("hidden.xlsx");

fn site() -> Site {
    let site = Site::new(&[&format!("study --for queries {ROLES}"), &format!("lab --for jobs {ROLES}")]);
    site.write("people.csv", "patient,ssn,age\n1,ZZ-1,30\n2,ZZ-2,40\n");
    fs::write(site.path("book.xlsx"), WORKBOOK).unwrap();
    site
}

/// Provides a table for jobs, and returns the names of its columns.
fn provide(site: &Site, arguments: &str) -> String {
    let provided = site.owner.run_json(&format!("data provide {arguments} --allow-trusted-host"));
    let columns = provided["table"]["columns"].as_array().expect("an imported table");
    columns.iter().map(|column| column["name"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

fn records(site: &Site) -> Vec<PathBuf> {
    let files = fs::read_dir(site.owner.profiles.join("me")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.to_string_lossy().contains("/provided-") && path.extension().unwrap() == "json").collect()
}

/// Leaves the profile as it would be on another machine.
fn forget(site: &Site) {
    records(site).into_iter().for_each(|path| fs::remove_file(path).unwrap());
}

fn edit_record(site: &Site, edit: impl FnOnce(&mut Value)) {
    let path = records(site).pop().unwrap();
    let mut record = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    edit(&mut record);
    fs::write(path, record.to_string()).unwrap();
}

#[test]
#[ignore = "slow"]
fn d208_removed_column_survives_a_removal_another_machine_and_an_amendment() {
    let site = site();
    assert_eq!(provide(&site, "lab people.csv --column ssn=removed"), "patient age");
    let grant =
        site.run("lab", "curl -sf --noproxy \\* -X POST 127.0.0.1:$GOVERNANCE_PORT/secrets/member0/people").unwrap();
    assert!(grant.contains("AGE-SECRET-KEY") && !grant.contains("removed"), "{grant}");
    forget(&site);
    assert_eq!(provide(&site, "lab people.csv --replace"), "patient age");
    site.owner.run_json("data remove lab people");
    forget(&site);
    assert_eq!(provide(&site, "lab people.csv"), "patient age");

    site.owner.run_json("data remove lab people");
    forget(&site);
    // Without a purpose, the file would otherwise be stored as it is.
    site.owner.run_json(&format!("contract create next --file text.json --replaces lab {ROLES}"));
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    assert_eq!(provide(&site, "next people.csv"), "patient age");
    assert_eq!(provide(&site, "next people.csv --column ssn=text"), "patient age ssn");
    forget(&site);
    assert_eq!(provide(&site, "next people.csv --replace"), "patient ssn age");
}

#[test]
#[ignore = "slow"]
fn d208_exclusions_of_an_older_profile_hold_and_reach_the_service() {
    let site = site();
    provide(&site, "lab people.csv");
    edit_record(&site, |record| {
        record.as_object_mut().unwrap().remove("exclusions");
        let schema = &mut record["granted"]["import"]["schema"];
        schema["columns"].as_array_mut().unwrap().remove(1);
        schema["removed"] = json!({"ssn": "removed"});
    });
    site.owner.run_json("data remove lab people");
    assert_eq!(provide(&site, "lab people.csv"), "patient age");
    forget(&site);
    assert_eq!(provide(&site, "lab people.csv --replace"), "patient age");
}

#[test]
#[ignore = "slow"]
fn d229_only_a_table_of_an_older_profile_is_read_as_windows_1252_unasked() {
    for (contract, first) in [("lab", ""), ("study", " --person email --publish-values")] {
        let site = site();
        let rows: Vec<String> = (0..120).map(|number| format!("p{number}@ada.example,Köln\n")).collect();
        let text = format!("email,city\n{}", rows.concat());
        let refresh = format!("data provide {contract} towns.csv --allow-trusted-host");
        site.write("towns.csv", &text);
        site.owner.run_json(&format!("{refresh}{first}"));
        let western: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        fs::write(site.path("towns.csv"), &western).unwrap();
        let said = site.owner.run_line(&refresh).expect_exit(1);
        assert!(said.contains("line 2") && said.contains("--encoding"), "{said}");

        edit_record(&site, |record| {
            record["granted"].as_object_mut().unwrap().remove("encoding").unwrap();
        });
        // A file in ASCII leaves the encoding open.
        site.write("towns.csv", &text.replace("Köln", "Bonn"));
        let leave_out = if first.is_empty() { "" } else { " --leave-out" };
        site.owner.run_json(&format!("{refresh}{leave_out}"));
        // The next one settles it, and later ones rely on the record.
        fs::write(site.path("towns.csv"), &western).unwrap();
        site.owner.run_json(&refresh);
        site.owner.run_json(&refresh);
        site.write("towns.csv", &text);
        let said = site.owner.run_line(&refresh).expect_exit(1);
        assert!(said.contains("seems to be UTF-8") && said.contains("--encoding"), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn d208_grant_without_a_reply_is_adopted_only_if_the_service_has_it() {
    let site = site();
    let unconfirm = |root: Option<&str>| {
        edit_record(&site, |record| {
            let mut sent = record["granted"].take();
            sent["transaction"] = Value::Null;
            sent["root"] = root.map_or_else(|| sent["root"].clone(), Value::from);
            record["uncertain"] = json!([sent]);
        });
    };
    provide(&site, "lab people.csv --column ssn=removed --column age=text");
    unconfirm(None);
    let refreshed = site.owner.run_json("data provide lab people.csv");
    let columns = json!([{"name": "patient", "type": "integer"}, {"name": "age", "type": "text"}]);
    assert_eq!(refreshed["table"]["columns"], columns);
    unconfirm(Some("another"));
    site.owner.run_line("data provide lab people.csv").expect_exit(5);
}

#[test]
#[ignore = "slow"]
fn d209_hidden_cells_need_one_decision_in_any_interface() {
    let site = site();
    let server = Server::start(Interface::Portal, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/contracts/study/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let path = format!("@{}", site.path("book.xlsx").display());
    let (file, omit) = (("file", path.as_str()), ("hidden-cells", "omit"));
    for contract in ["lab", "study"] {
        let said =
            site.owner.run_line(&format!("data provide {contract} book.xlsx --allow-trusted-host")).expect_exit(1);
        assert!(said.contains("20 hidden or filtered rows and 1 hidden column"), "{said}");
    }

    let here = browser.upload("/ui/contracts/lab/data", &[token, host, file]).location;
    let page = browser.get(&here).text;
    assert!(page.contains("20 hidden or filtered rows") && !page.contains("name=\"seen\""), "{page}");
    let preview = browser.post(&format!("{here}/look"), &[token, omit]);
    let signed = browser.post(&format!("{here}/provide-table"), &[token, omit, ("seen", preview.field("seen"))]);
    assert_eq!(signed.status, 303, "{signed:#?}");
    assert_eq!(provide(&site, "lab book.xlsx"), "email ward");
    assert_eq!(site.read_table("lab", "book").unwrap().report().rows, 100);

    let refused = browser.upload("/ui/contracts/study/tables", &[token, host, file]).text;
    assert!(refused.contains("20 hidden or filtered rows"), "{refused}");
    let here = browser.upload("/ui/contracts/study/tables", &[token, host, omit, file]).location;
    let preview = browser.post(&format!("{here}/look"), &[token, host]);
    assert!(!preview.text.contains("opted out") && !preview.text.contains("national_id"), "{}", preview.text);
    let signed = browser.post(&format!("{here}/describe"), &[token, host, ("seen", preview.field("seen"))]);
    assert_eq!(signed.status, 303, "{signed:#?}");
    forget(&site);
    let replaced = browser.upload("/ui/contracts/study/tables/book/newer", &[token, host, file]).text;
    assert!(replaced.contains("The new file was encrypted."), "{replaced}");
    assert_eq!(site.owner.run_json("data provide study book.xlsx")["table"]["report"]["rows"], 100);
}

#[test]
#[ignore = "slow"]
fn d210_script_confirms_each_new_list_and_an_amendment_adds_no_column() {
    let site = site();
    let write = |nurse: &str| {
        let rows: String = (0..60).map(|number| format!("p{number}@mail.example,{nurse},heart\n")).collect();
        site.write("visits.csv", &format!("email,nurse,ward\n{rows}"));
    };
    let assert_refused = |line: &str| {
        let said = site.owner.run_line(&format!("{line} --allow-trusted-host")).expect_exit(1);
        assert!(said.contains("--publish-values"), "{line}: {said}");
    };
    write("Orla");
    let mut description = site.owner.run_json("table describe visits.csv --data member0/visits --contract study");
    description["table"]["columns"].as_object_mut().unwrap().remove("ward").unwrap();
    site.owner.write("visits.json", &description);
    assert_refused("data provide study visits.csv");
    assert_refused("data provide study visits.csv --description visits.json");
    assert_eq!(site.owner.run_json("table list study"), json!([]));

    site.owner
        .run_json("data provide study visits.csv --description visits.json --publish-values --allow-trusted-host");
    site.owner.run_json("data provide study visits.csv --widen");
    write("Tavish");
    assert_refused("data provide study visits.csv --widen");

    site.owner.run_json(&format!("contract create next --file text.json --replaces study --for queries {ROLES}"));
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    // The usual refresh must not store the file as it is.
    let said = site.owner.run_line("data provide next visits.csv --allow-trusted-host").expect_exit(1);
    assert!(said.contains("cgs review next"), "{said}");

    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/contracts/next/data");
    let token = ("form_token", form.field("form_token"));
    let file = format!("@{}", site.path("visits.csv").display());
    let page = browser.get(&browser.upload("/ui/contracts/next/tables", &[token, ("file", &file)]).location).text;
    let (_, signed) = page.split_once("What you sign").expect(&page);
    assert!(signed.contains("Tavish") && !signed.contains("heart"), "{signed}");

    // The same holds if the name is typed into a form that was rendered with every column.
    site.write("february.csv", &std::fs::read_to_string(site.path("visits.csv")).unwrap());
    let file = format!("@{}", site.path("february.csv").display());
    let address = browser.upload("/ui/contracts/next/tables", &[token, ("file", &file)]).location;
    let rendered = browser.get(&address).field("rendered-for").to_owned();
    for (name, has_ward) in [("other", true), ("visits", false)] {
        let fields = [token, ("rendered-for", &rendered), ("name", name), ("kind-2", "text")];
        let page = browser.post(&format!("{address}/look"), &fields).text;
        assert_eq!(page.split_once("What you sign").expect(&page).1.contains("heart"), has_ward, "{page}");
    }

    site.owner.run_json("data provide next visits.csv --person email --publish-values --allow-trusted-host");
    let rows = site.read("next", "visits").unwrap();
    assert!(rows.contains("Tavish") && !rows.contains("heart"), "{rows}");
}

/// Writes a file whose `ward` the owner leaves out of its table `visits` in `study`.
fn publish_without_ward(site: &Site) {
    publish_without_ward_as(site, "study", "visits");
}

fn publish_without_ward_as(site: &Site, contract: &str, name: &str) {
    let rows: String = (0..60).map(|number| format!("p{number}@mail.example,Orla,heart\n")).collect();
    site.write("visits.csv", &format!("email,nurse,ward\n{rows}"));
    let mut description =
        site.owner.run_json(&format!("table describe visits.csv --data member0/{name} --contract {contract}"));
    description["table"]["columns"].as_object_mut().unwrap().remove("ward").unwrap();
    site.owner.write("visits.json", &description);
    site.owner.run_json(&format!(
        "data provide {contract} visits.csv --name {name} --description visits.json --publish-values --allow-trusted-host"
    ));
}

fn draft_replacement_for_jobs(site: &Site, replaced: &str, id: &str) {
    let mut terms = site.owner.run_json("contract show lab")["terms"].clone();
    terms["replaces"] = replaced.into();
    site.owner.write("terms.json", &terms);
    site.owner.run_json(&format!("contract create {id} --file text.json --terms terms.json --for jobs"));
}

#[test]
#[ignore = "slow"]
fn d208_column_outside_a_description_stays_out_of_a_replacement_for_jobs() {
    for (is_accepted, options) in [(false, ""), (true, ""), (true, "--no-share-columns")] {
        let site = site();
        publish_without_ward(&site);
        draft_replacement_for_jobs(&site, "study", "next");
        if is_accepted {
            site.owner.decide("contract propose next");
            site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
        }
        if is_accepted && options.is_empty() {
            let server = Server::start(Interface::WebUi, &site.owner, "me");
            let browser = server.client("lea");
            let form = browser.get("/ui/contracts/next/data");
            let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
            let file = format!("@{}", site.path("visits.csv").display());
            let page =
                browser.get(&browser.upload("/ui/contracts/next/data", &[token, host, ("file", &file)]).location).text;
            assert!(page.contains("1 column is left out") && page.contains("name=\"seen\""), "{page}");
        }
        let provided = site.owner.run_json(&format!(
            "data provide next visits.csv {options}{}",
            if is_accepted { " --allow-trusted-host" } else { "" }
        ));
        let columns = json!([{"name": "email", "type": "text"}, {"name": "nurse", "type": "text"}]);
        assert_eq!(provided["table"]["columns"], columns, "{is_accepted} {options}");
        if is_accepted {
            assert_eq!(provide(&site, "next visits.csv"), "email nurse");
            assert_eq!(provide(&site, "next visits.csv --column ward=text"), "email nurse ward");
        }
    }
}

#[test]
#[ignore = "slow"]
fn d208_description_limits_the_columns_on_a_machine_without_the_tables_schema() {
    let site = site();
    publish_without_ward(&site);
    draft_replacement_for_jobs(&site, "study", "next");
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    site.write("visits.csv", "email,nurse,age\np1@mail.example,Orla,30\n");
    assert_eq!(provide(&site, "next visits.csv --no-share-columns --column age=integer"), "email nurse age");
    forget(&site);
    site.write("visits.csv", "email,nurse,age,ward\np1@mail.example,Orla,30,heart\n");
    assert_eq!(provide(&site, "next visits.csv --replace"), "email nurse age");
}

#[test]
#[ignore = "slow"]
fn d208_earlier_raw_data_does_not_make_a_later_table_raw() {
    let site = site();
    site.owner.run_json("data provide lab people.csv --raw --allow-trusted-host");
    site.owner.run_json("data remove lab people");
    site.owner.run_json(&format!("contract create next --file text.json --replaces lab --for queries {ROLES}"));
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    publish_without_ward_as(&site, "next", "people");
    draft_replacement_for_jobs(&site, "next", "last");
    let provided = site.owner.run_json("data provide last visits.csv --name people");
    assert_eq!(provided["table"]["columns"].as_array().map(Vec::len), Some(2), "{provided:#}");
}

#[test]
#[ignore = "slow"]
fn d208_description_is_not_carried_over_after_an_import() {
    let site = site();
    publish_without_ward(&site);
    draft_replacement_for_jobs(&site, "study", "next");
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    assert_eq!(provide(&site, "next visits.csv --column nurse=removed"), "email");
    site.owner.run_json(&format!("contract create last --file text.json --replaces next --for queries {ROLES}"));
    site.owner.decide("contract propose last");
    assert_eq!(site.owner.run_json("review last"), json!([]));
}

#[test]
#[ignore = "slow"]
fn d208_table_for_queries_restores_nothing_that_an_import_left_out() {
    let site = site();
    let rows: String = (0..60).map(|number| format!("p{number}@mail.example,{}\n", ["yes", ""][number % 2])).collect();
    let doubled = rows.replace('\n', ",a,b,c\n");
    site.write("people.csv", &format!("email,consent,,note,note\n{doubled}"));
    let cases = [
        ("filtered", "consent=drop-empty", "rows by the column"),
        ("anonymous", "email=removed", "\"email\""),
        ("renamed", "consent=removed", "may have been renamed"),
        ("unnamed", "column_3=removed", "may have been renamed"),
        ("repeated", "note_2=removed", "may have been renamed"),
    ];
    for (name, choice, _) in cases {
        provide(&site, &format!("lab people.csv --name {name} --column {choice}"));
        site.owner.run_json(&format!("data remove lab {name}"));
    }
    site.owner.run_json(&format!("contract create next --file text.json --replaces lab --for queries {ROLES}"));
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    site.write("people.csv", &format!("email,agreed,,note,remark\n{doubled}"));
    for (name, _, expected) in cases {
        let line = format!("data provide next people.csv --name {name} --publish-values --allow-trusted-host");
        let said = site.owner.run_line(&line).expect_exit(1);
        assert!(said.contains("earlier versions") && said.contains(expected), "{said}");
    }
    assert_eq!(site.owner.run_json("table list next"), json!([]));
}

#[test]
#[ignore = "slow"]
fn d209_workbook_with_hidden_cells_is_stored_as_it_is_only_on_request() {
    let site = Site::new(&["plain"]);
    fs::create_dir(site.path("books")).unwrap();
    fs::write(site.path("books/book.xlsx"), WORKBOOK).unwrap();
    site.write("book.ods", "PK");
    site.write("damaged.xlsx", "PK\x03\x04");
    for path in ["books/book.xlsx", "books", "book.ods", "damaged.xlsx"] {
        let said = site.owner.run_line(&format!("data provide plain {path} --allow-trusted-host")).expect_exit(1);
        assert!(said.contains("hidden sheets, rows or columns"), "{said}");
    }
    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/contracts/plain/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let path = format!("@{}", site.path("books/book.xlsx").display());
    let refused = browser.upload("/ui/contracts/plain/data", &[token, host, ("file", &path)]).text;
    assert!(refused.contains("hidden sheets, rows or columns") && refused.contains("name=\"raw\""), "{refused}");
    assert_eq!(site.owner.run_json("secret list plain"), json!([]));
    let stored = browser.upload("/ui/contracts/plain/data", &[token, host, ("raw", "yes"), ("file", &path)]);
    assert_eq!(stored.status, 303, "{stored:#?}");
    site.owner.run_json("data provide plain books --raw --allow-trusted-host");
}

#[test]
#[ignore = "slow"]
fn d211_pause_shows_in_the_tables_state_and_outlasts_the_acceptance_of_an_amendment() {
    let site = site();
    publish_without_ward(&site);
    site.owner.run_json(&format!("contract create next --file text.json --replaces lab {ROLES}"));
    site.owner.run_json("data provide next people.csv");
    site.owner.online("me", async |service| {
        service.pause_secret("study", "visits").await?;
        service.pause_secret("next", "people").await
    });
    assert_eq!(site.owner.run_json("table list study")[0]["state"], "awaitingRemoval");
    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let page = server.client("lea").get("/ui/contracts/study/tables/visits").text;
    assert!(page.contains("has decided whether to remove it") && !page.contains("can be used in queries"), "{page}");
    site.owner.run_line("secret delete study misspelt --keep").expect_exit(1);
    site.owner.run_json("secret delete study visits --keep");
    assert_eq!(site.owner.run_json("table list study")[0]["state"], "available");

    site.owner.decide("contract propose next");
    let paused = || site.owner.online("me", async |service| service.secret_pauses("next").await)[0].1;
    assert!(paused());
    assert!(site.owner.run_line("data list next").expect_exit(0).contains("paused before a removal"));
    assert!(site.owner.run_line("status next").expect_exit(0).contains("is paused before a removal"));
    site.owner.run_json("data remove next people --keep");
    assert!(!paused());
    assert!(!site.owner.run_line("status").expect_exit(0).contains("paused"));
}
