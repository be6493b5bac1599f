//! Provides tables through one interface, changes and withdraws them through another, and checks what a new sidecar reads.

use std::fs;

use serde_json::json;

use super::servers::{Client, Interface, Server};
use crate::provide::Site;

const TABLE: &str = "/ui/contracts/study/tables/patients";

/// What the owner does with the table `patients` for queries, or with the table `claims` for jobs.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Publishes a file in which people have these wards.
    Publish(&'static str),
    Refresh(&'static str),
    Widen(&'static str),
    Withdraw,
    /// Imports a file with these amounts, and says how to read them unless the choice is empty.
    Import(&'static str, &'static str),
    Remove,
}

/// A step, a phrase of its refusal, what a clean room then reads, and the number of objects in the store. The two
/// interfaces take turns.
type Case = (Step, Option<&'static str>, Option<&'static str>, usize);

const CASES: [Case; 13] = [
    (Step::Publish("heart lungs"), None, Some("heart lungs"), 1),
    (Step::Refresh("lungs heart"), None, Some("lungs heart"), 2),
    (Step::Refresh("brain"), Some("description"), Some("lungs heart"), 2),
    (Step::Widen("brain heart"), None, Some("brain heart"), 2),
    (Step::Refresh("brain"), None, Some("brain brain"), 2),
    (Step::Withdraw, None, None, 0),
    (Step::Refresh("lungs"), None, Some("lungs lungs"), 1),
    (Step::Withdraw, None, None, 0),
    (Step::Import("1.50 pending", ""), Some("line 3"), None, 0),
    (Step::Import("1.50 2", ""), None, Some("2 rows of decimal(19,2)"), 1),
    (Step::Import("1 2 3", ""), None, Some("3 rows of decimal(19,2)"), 2),
    (Step::Import("1 pending", "amount=text"), None, Some("2 rows of text"), 2),
    (Step::Remove, None, None, 0),
];

impl Step {
    fn write_file(self, site: &Site) {
        match self {
            Self::Publish(wards) | Self::Refresh(wards) | Self::Widen(wards) => {
                let people = (0..120).zip(wards.split(' ').cycle());
                let rows: Vec<String> =
                    people.map(|(number, ward)| format!("p{number}@mail.example,{ward}\n")).collect();
                site.write("patients.csv", &format!("email,ward\n{}", rows.concat()));
            }
            Self::Import(amounts, _) => {
                let rows: Vec<String> = amounts.split(' ').map(|amount| format!("007,{amount}\n")).collect();
                site.write("claims.csv", &format!("person,amount\n{}", rows.concat()));
            }
            Self::Withdraw | Self::Remove => {}
        }
    }

    /// Takes the step with a command, and returns the text of its refusal.
    fn type_in(self, site: &Site) -> Option<String> {
        let line = match self {
            Self::Publish(_) | Self::Refresh(_) => {
                "provide study patients.csv --allow-trusted-host --restore --publish-values".into()
            }
            Self::Widen(_) => "provide study patients.csv --widen --publish-values".into(),
            Self::Withdraw => "remove study patients".into(),
            Self::Import(_, "") => "provide lab claims.csv --allow-trusted-host --share-columns".into(),
            Self::Import(_, choice) => format!("provide lab claims.csv --column {choice}"),
            Self::Remove => "remove lab claims".into(),
        };
        let output = site.owner.run_line(&format!("data {line}"));
        (output.code != 0).then_some(output.err)
    }

    /// Takes the step in a browser, and returns the text of its refusal.
    fn click(self, site: &Site, browser: &Client) -> Option<String> {
        let form = browser.get("/ui/contracts/study/data");
        let other = browser.get("/ui/contracts/lab/data");
        let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
        assert_eq!(other.field(host.0), host.1);
        let upload = |url: &str, file: &str| {
            browser.upload(url, &[token, host, ("file", &format!("@{}", site.path(file).display()))])
        };
        let sign = |here: &str, action: &str, field: (&str, &str)| {
            let preview = browser.post(&format!("{here}/look"), &[token, host, field, ("share-columns", "yes")]);
            if !preview.text.contains("name=\"seen\"") {
                return Some(preview.text);
            }
            let fields = [token, host, field, ("share-columns", "yes"), ("seen", preview.field("seen"))];
            let response = browser.post(&format!("{here}/{action}"), &fields);
            (response.status != 303).then_some(response.text)
        };
        let response = match self {
            Self::Publish(_) => {
                return sign(&upload("/ui/contracts/study/tables", "patients.csv").location, "describe", token);
            }
            Self::Widen(_) => {
                return sign(&upload(&format!("{TABLE}/wider"), "patients.csv").location, "sign", token);
            }
            Self::Import(_, choice) => {
                return sign(
                    &upload("/ui/contracts/lab/data", "claims.csv").location,
                    "provide-table",
                    ("columns", choice),
                );
            }
            Self::Refresh(_) => {
                let page = upload(&format!("{TABLE}/newer"), "patients.csv").text;
                return (!page.contains("The new file was encrypted.")).then_some(page);
            }
            Self::Withdraw => browser.post(&format!("{TABLE}/take-back"), &[token]),
            Self::Remove => browser.post("/ui/contracts/lab/data/claims/remove-data", &[token]),
        };
        (response.status != 303).then_some(response.text)
    }

    /// Returns the first two wards that a new sidecar reads, or the number of claims and the type of their amounts.
    fn read(self, site: &Site) -> Option<String> {
        if !matches!(self, Self::Import(..) | Self::Remove) {
            let text = site.read("study", "patients").ok()?;
            assert_eq!(text.lines().count(), 121);
            let wards: Vec<&str> = text.lines().skip(1).take(2).filter_map(|row| row.rsplit('\t').next()).collect();
            return Some(wards.join(" "));
        }
        let plan = site.read_table("lab", "claims")?;
        let columns: Vec<_> = plan.schema().columns().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
        let listed = site.owner.online("me", async |service| service.described_inputs("lab").await);
        assert_eq!(json!(listed[0].columns), json!(columns));
        assert_eq!(columns[0]["type"], "text");
        Some(format!("{} rows of {}", json!(plan.report())["rows"], columns[1]["type"].as_str().unwrap()))
    }
}

fn site() -> Site {
    let roles = "--party member0 --reviewer member0 --recipient member0";
    Site::new(&[&format!("study --for queries {roles}"), &format!("lab --for jobs {roles}")])
}

/// Runs the cases. The command line takes the steps whose index has this `parity`.
fn run_cases(interface: Interface, parity: usize) {
    let site = site();
    let server = Server::start(interface, &site.owner, "me");
    let browser = server.client("lea");
    for (index, (step, refusal, read, objects)) in CASES.into_iter().enumerate() {
        step.write_file(&site);
        let said = if index % 2 == parity { step.type_in(&site) } else { step.click(&site, &browser) };
        match (said, refusal) {
            (Some(said), Some(phrase)) => assert!(said.contains(phrase), "{step:?}: {said}"),
            (said, phrase) => assert_eq!(said.as_deref(), phrase, "{step:?}"),
        }
        assert_eq!(step.read(&site).as_deref(), read, "{step:?}");
        assert_eq!(site.objects("").len(), objects, "{step:?}");
        if index < 8 {
            let state = if read.is_some() { "available" } else { "withdrawn" };
            assert_eq!(site.owner.run_json("table list study")[0]["state"], state, "{step:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn d134_tables_from_the_web_ui_are_changed_by_commands() {
    run_cases(Interface::WebUi, 1);
}

#[test]
#[ignore = "slow"]
fn d134_tables_from_commands_are_changed_in_the_portal() {
    run_cases(Interface::Portal, 0);
}

#[test]
#[ignore = "slow"]
fn d134_refresh_keeps_a_pause_and_removal_finds_the_files_of_an_older_web_ui() {
    let site = site();
    let step = Step::Publish("heart lungs");
    step.write_file(&site);
    // Raw data stays raw until the owner asks for a table, which can then take its name.
    let repeat = "provide study patients.csv --allow-trusted-host";
    for line in [&format!("{repeat} --raw"), repeat, "remove study patients", repeat] {
        site.owner.run_json(&format!("data {line}"));
        assert_eq!(site.owner.run_json("table list study"), json!([]));
    }
    assert_eq!(step.type_in(&site), None);
    site.owner.run_line("consent withdraw study --document study.patients").expect_exit(0);
    assert_eq!(step.type_in(&site), None);
    assert_eq!(site.owner.run_json("table list study")[0]["state"], "paused");
    let rows = fs::read_to_string(site.path("patients.csv")).unwrap();
    site.write("patients.csv", &rows.replace('\n', ",tier\n").replace("t,tier", "t,1").replace("s,tier", "s,2"));
    let said = site.owner.run_line("data provide study patients.csv").err;
    assert!(said.contains(r#"leaves out the columns ["tier"]"#), "{said}");
    let refusal = site.owner.run_line("data provide study patients.csv --raw").expect_exit(1);
    assert!(refusal.contains("only a table can replace"), "{refusal}");

    // Version 0.2 kept a note and a copy of the file in the agent's directory.
    let id = site.owner.online("me", async |service| service.members().await)[0].id.clone();
    let digest = |text: String| hex::encode(crypto::sha256(text.as_bytes()));
    let file = format!("patients.{:.8}.1700000000000.age", digest(format!("study\n{id}")));
    let agent = site.owner.profiles.join("me/agent");
    let note = agent.join(format!("page-table-{}.json", digest(format!("study\n{id}\npatients"))));
    let old = [agent.join("page-files").join(&file), site.path("store").join(&file), note];
    let uploads = json!([{"store": {"folder": site.path("store")}, "file": file}]);
    fs::create_dir_all(agent.join("page-files")).unwrap();
    for path in &old {
        fs::write(path, json!({"current": file, "uploads": uploads}).to_string()).unwrap();
    }
    assert_eq!(site.owner.run_json("data remove study patients")["deletedObjects"], 4);
    assert!(site.objects("").is_empty() && old.iter().all(|path| !path.exists()));
    let refusal = site.owner.run_line("data provide study patients.csv --allow-trusted-host");
    assert!(refusal.expect_exit(1).contains("--restore"));
}

#[test]
#[ignore = "slow"]
fn d136_refresh_keeps_types_and_sharing_but_never_undoes_a_removal() {
    let site = site();
    let provide = |content: &str, options: &str| {
        site.write("claims.csv", content);
        site.owner.run_line(&format!("--output json data provide lab claims.csv {options}"))
    };
    // The first row of a file without a header must not become shared names, not even by a refresh.
    let words = "Ann Lee,asthma\nBob Ray,flu\n";
    provide(words, "--name words --allow-trusted-host").expect_exit(0);
    assert!(provide(words, "--name words --share-columns").expect_exit(1).contains("--header"));
    site.owner.run_json("data remove lab words");
    provide("zip\n02134\n", "--allow-trusted-host --share-columns").expect_exit(0);
    // With another transaction, the grant cannot be recognised as this machine's.
    for entry in fs::read_dir(site.owner.profiles.join("me")).unwrap() {
        let path = entry.unwrap().path();
        if let Some(text) = fs::read_to_string(&path).ok().filter(|text| text.contains("isHeaderDoubtful")) {
            fs::write(path, text.replace(r#""transaction":""#, r#""transaction":"9"#)).unwrap();
        }
    }
    provide("zip\n10001\n", "").expect_exit(5);
    let replaced = provide("zip\n10001\n", "--replace").out;
    assert!(replaced.contains(r#""type": "text""#) && replaced.contains(r#""sharesColumns": true"#), "{replaced}");
    assert!(provide("zip,project\n10001,1\n", "").expect_exit(1).contains("names of new columns"));

    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/contracts/lab/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let file = format!("@{}", site.path("claims.csv").display());
    let here = browser.upload("/ui/contracts/lab/data", &[token, host, ("file", &file)]).location;
    site.owner.run_json("data remove lab claims");
    let preview = browser.get(&here);
    let signed = browser.post(&format!("{here}/provide-table"), &[token, ("seen", preview.field("seen"))]);
    assert!(signed.text.contains("has not been provided"), "{signed:#?}");
    assert!(site.read_table("lab", "claims").is_none() && site.objects("").is_empty());
}

#[test]
#[ignore = "slow"]
fn shared_completeness_changes_only_at_the_owners_request() {
    let site = site();
    let provide = |row: &str, options: &str| {
        site.write("claims.csv", &format!("age,days,cost\n1,2,3\n{row}\n"));
        site.owner.run_line(&format!("--output json data provide lab claims.csv {options}"))
    };
    let shared = |row: &str, options: &str| {
        let output = provide(row, options);
        let provided: serde_json::Value = serde_json::from_str(&output.out).expect(&output.err);
        provided["table"]["complete"].clone()
    };
    let refused = provide("4,5,", "--allow-trusted-host --share-completeness");
    assert!(refused.expect_exit(1).contains("Add --share-columns"));
    assert_eq!(shared("4,5,", "--allow-trusted-host --share-columns"), json!([]));
    assert_eq!(shared("4,5,", "--share-completeness"), json!(["age", "days"]));
    assert_eq!(shared("4,5,6", ""), json!(["age", "days"]));
    assert!(provide("4,,6", "").expect_exit(1).contains(r#"now have missing values: ["days"]"#));

    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/contracts/lab/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let file = format!("@{}", site.path("claims.csv").display());
    let here = browser.upload("/ui/contracts/lab/data", &[token, host, ("file", &file)]).location;
    let page = browser.get(&here).text;
    assert!(page.contains("now have missing values") && !page.contains("name=\"seen\""), "{page}");
    let mut fields = vec![token, ("share-columns", "yes"), ("share-completeness", "yes")];
    let preview = browser.post(&format!("{here}/look"), &fields);
    assert!(preview.text.contains("these columns are complete: age, cost."), "{}", preview.text);
    // The box can also be selected after the last preview.
    let preview = browser.post(&format!("{here}/look"), &[token]);
    fields.push(("seen", preview.field("seen")));
    assert_eq!(browser.post(&format!("{here}/provide-table"), &fields).status, 303);

    assert_eq!(shared("4,5,6", ""), json!(["age", "cost"]));
    assert_eq!(shared("4,5,6", "--column cost=removed"), json!(["age"]));
    assert_eq!(shared("4,5,6", "--no-share-completeness"), json!([]));
    assert_eq!(shared("4,5,6", ""), json!([]));
    assert_eq!(shared("4,5,6", "--share-completeness"), json!(["age", "days"]));
    assert_eq!(shared(",5,6", "--no-share-columns"), json!([]));
}

#[test]
#[ignore = "slow"]
fn file_in_use_outlasts_refreshes_that_the_owner_has_yet_to_deliver() {
    let site = site();
    let step = Step::Refresh("heart lungs");
    step.write_file(&site);
    assert_eq!(step.type_in(&site), None);
    site.owner.run_json("data store --remove");
    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    for _ in 0..2 {
        assert_eq!(step.click(&site, &browser), None);
    }
    assert_eq!(step.read(&site).as_deref(), Some("heart lungs"));
}
