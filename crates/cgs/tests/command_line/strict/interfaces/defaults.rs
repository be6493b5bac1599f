//! Tests that the web UI and the command line have the same safe defaults.

use std::fs;

use serde_json::json;

use super::servers::{Client, Interface, Server};
use crate::{
    provide::Site,
    support::{TestUser, http::Response},
};

const ROLES: &str = "--party member0 --reviewer member0 --recipient member0";

fn site() -> (Site, Server) {
    let site = Site::new(&[&format!("study --for queries {ROLES}"), &format!("lab --for jobs {ROLES}")]);
    let rows: Vec<String> = (0..120).map(|number| format!("p{number}@mail.example,heart\n")).collect();
    site.write("patients.csv", &format!("email,ward\n{}", rows.concat()));
    let server = Server::start(Interface::WebUi, &site.owner, "me");
    (site, server)
}

/// Uploads a file with the permission for the trusted host, and returns the URL of the page that follows.
fn upload(site: &Site, browser: &Client, url: &str, file: &str) -> String {
    let form = browser.get("/ui/contracts/lab/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    browser.upload(url, &[token, host, ("file", &format!("@{}", site.path(file).display()))]).location
}

fn publish(site: &Site, browser: &Client) -> Response {
    let here = upload(site, browser, "/ui/contracts/study/tables", "patients.csv");
    let form = browser.get("/ui/contracts/lab/data");
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let preview = browser.post(&format!("{here}/look"), &[token, host]);
    browser.post(&format!("{here}/describe"), &[token, host, ("seen", preview.field("seen"))])
}

#[test]
#[ignore = "slow"]
fn new_table_of_an_owner_with_a_key_service_keeps_its_key_out_of_the_service() {
    let (site, server) = site();
    let browser = server.client("lea");
    let setups = site.owner.profiles.join("me/key-services.json");
    fs::write(&setups, "{}").unwrap();
    let refused = publish(&site, &browser);
    assert!(refused.text.contains("used a key service before") && !refused.text.contains("--key"), "{refused:#?}");
    assert!(site.owner.online("me", async |service| service.secrets("study").await).is_empty());
    fs::remove_file(setups).unwrap();
    assert_eq!(publish(&site, &browser).status, 303);
}

#[test]
#[ignore = "slow"]
fn new_column_names_are_not_shared_by_default() {
    let (site, server) = site();
    let browser = server.client("lea");
    site.write("claims.csv", "age,days\n1,2\n");
    site.owner.run_json("data provide lab claims.csv --allow-trusted-host --share-columns");
    for (file, is_shared) in [("age,days\n3,4\n", true), ("age,days,diagnosis\n3,4,5\n", false)] {
        site.write("claims.csv", file);
        let page = browser.get(&upload(&site, &browser, "/ui/contracts/lab/data", "claims.csv")).text;
        let (_, checkbox) = page.split_once("name=\"share-columns\"").expect(&page);
        assert_eq!(checkbox.split('>').next().unwrap().contains("checked"), is_shared, "{file}");
        assert_eq!(page.contains("they no longer can"), !is_shared, "{file}");
    }
}

#[test]
#[ignore = "slow"]
fn withdrawal_of_a_table_names_the_key_that_its_page_has_read() {
    let (site, server) = site();
    let browser = server.client("lea");
    assert_eq!(publish(&site, &browser).status, 303);
    let form = browser.get("/ui/contracts/study/tables/patients");
    let token = ("form_token", form.field("form_token"));
    let paused = browser.post("/ui/contracts/study/tables/patients/pause-table", &[token, ("key", form.field("key"))]);
    assert_eq!(paused.field("key"), "patients");
    let removed = browser.post("/ui/contracts/study/tables/patients/take-back", &[token, ("key", "patients")]);
    assert_eq!(removed.status, 303);
    assert!(site.owner.online("me", async |service| service.secrets("study").await).is_empty());
}

#[test]
#[ignore = "slow"]
fn refresh_keeps_the_permission_for_a_trusted_host_unless_the_owner_answers() {
    let (site, server) = site();
    let browser = server.client("lea");
    site.owner.decide(&format!("policy propose lab --host-data {}", "ab".repeat(32)));
    site.write("notes.bin", "\0rows");
    site.owner.run_json("data provide lab notes.bin --raw --allow-trusted-host");
    let form = browser.get("/ui/contracts/lab/data");
    let file = format!("@{}", site.path("notes.bin").display());
    for (answer, allowed) in [("", 1), ("no", 0), ("", 0)] {
        let fields = [("form_token", form.field("form_token")), ("allow-trusted-host", answer), ("file", &file)];
        let response = browser.upload("/ui/contracts/lab/data", &fields);
        assert_eq!(response.status, 303, "{response:#?}");
        assert_eq!(site.owner.online("me", async |service| service.trusted_host_secrets("lab").await).len(), allowed);
    }
}

#[test]
#[ignore = "slow"]
fn both_interfaces_report_the_columns_that_a_refresh_leaves_out() {
    const NOTE: &str = "the description leaves out the columns";
    let (site, server) = site();
    let browser = server.client("lea");
    assert_eq!(publish(&site, &browser).status, 303);
    let rows: Vec<String> = (0..120).map(|number| format!("p{number}@mail.example,heart,7\n")).collect();
    site.write("patients.csv", &format!("email,ward,floor\n{}", rows.concat()));
    let table = "/ui/contracts/study/tables/patients";
    let form = browser.get(table);
    let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, form.field(name)));
    let file = format!("@{}", site.path("patients.csv").display());
    let page = browser.upload(&format!("{table}/newer"), &[token, host, ("file", &file)]);
    assert!(page.text.contains(NOTE) && !page.text.contains("--description"), "{page:#?}");
    assert!(!browser.get(table).text.contains(NOTE));
    let said = site.owner.run_line("data provide study patients.csv").err;
    assert!(said.contains(NOTE) && said.contains("--description"), "{said}");
}

#[test]
#[ignore = "slow"]
fn both_interfaces_propose_the_same_extension() {
    let site = Site::new(&[&format!("study --for queries {ROLES} --until 2090-01-01")]);
    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("lea");
    let form = browser.get("/ui/extend?of=study");
    let extend = |budget| {
        let token = ("form_token", form.field("form_token"));
        browser.post("/ui/propose/extension", &[token, ("of", "study"), ("until", "2090-06-30"), ("budget-0", budget)])
    };
    let refused = extend("0.5");
    assert_eq!((refused.status, refused.field("until"), refused.field("budget-0")), (400, "2090-06-30", "0.5"));
    let shown: serde_json::Value = serde_json::from_str(&extend("2").field("actions").replace("&#34;", "\"")).unwrap();

    let amend = ["contract", "amend", "study", "--until", "2090-07-01", "--budget", "privacy of people: 2"];
    site.owner.cgs(&amend).expect_exit(0);
    let proposed = site.owner.online("me", async |service| {
        let open = service.open_proposals().await?;
        service.proposal_actions(&open[0].id).await
    });
    assert_eq!(shown[0], serde_json::json!(proposed.iter().find(|action| action.name == "extend_contract")));
}

#[test]
#[ignore = "slow"]
fn operator_gets_no_recovery_share_from_its_request() {
    let (site, server) = site();
    let browser = server.client("lea");
    site.owner.run_json("member keygen elm");
    let [certificate, key] =
        ["elm_cert.pem", "elm_enc_pubk.pem"].map(|file| fs::read_to_string(site.path(file)).unwrap());
    site.write("elm.pem", &(certificate + &key));
    let form = browser.get("/ui/members");
    let file = format!("@{}", site.path("elm.pem").display());
    for (operator, has_share) in [("", true), ("yes", false)] {
        let fields =
            [("form_token", form.field("form_token")), ("name", "elm"), ("operator", operator), ("file", &file)];
        let page = browser.upload("/ui/propose/member", &fields);
        assert_eq!(page.field("actions").contains("BEGIN PUBLIC KEY"), has_share, "{page:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn command_deletes_a_draft_with_its_comments() {
    let site = Site::new(&[]);
    site.owner.run_json(&format!("contract create draft --file text.json {ROLES}"));
    let comment = client::comment_prefix("draft") + "0123456789ab";
    site.owner.run_json(&format!("document create {comment} --contract draft --file text.json"));
    site.owner.run_json("contract delete draft");
    assert!(site.owner.online("me", async |service| service.contracts(None).await).is_empty());
}

#[test]
#[ignore = "slow"]
fn commands_warn_that_a_new_party_reads_the_sealed_text() {
    let site = Site::new(&[&format!("secret --sealed {ROLES}")]);
    site.owner.run_json("member keygen elm");
    site.owner.decide("member add elm --cert elm_cert.pem");
    site.owner.run_json(&format!("contract create draft --file text.json --sealed {ROLES}"));
    let version = site.owner.online("me", async |service| service.contract("draft").await).version;
    let update = format!("contract update draft --file text.json --version {version} {ROLES} --party elm");
    for line in ["contract amend secret --add-owner elm", &update] {
        let said = site.owner.run_line(line).err;
        assert!(said.contains("warning: elm can read the sealed text as soon as the draft exists"), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn amendment_warns_that_the_new_id_of_a_party_reads_the_sealed_text() {
    let site = Site::new(&[&format!("secret --sealed {ROLES}")]);
    let elm = site.owner.with_member("elm");
    let moved = site.owner.run_json("contract amend secret --new-id member0=elm --vote");
    elm.approve(moved["proposal"]["proposalId"].as_str().unwrap()).expect_exit(0);
    let said = site.owner.run_line("contract amend secret --until 2099-01-01").err;
    assert!(said.contains("warning: elm can read the sealed text as soon as the draft exists"), "{said}");
}

#[test]
#[ignore = "slow"]
fn update_keeps_the_other_terms_and_shows_those_of_another_member() {
    let site = Site::new(&[]);
    let elm = site.owner.with_member("elm");
    site.owner.run_json(&format!("contract create draft --file text.json {ROLES} --party elm --until 2099-01-01"));
    let update = |author: &TestUser, options: &[&str]| {
        let version = site.owner.online("me", async |service| service.contract("draft").await).version;
        let line = ["contract", "update", "draft", "--file", "text.json", "--version", &version];
        author.cgs(&[&line, options].concat()).expect_exit(0)
    };
    update(&elm, &["--limit", "tokens: 77 an hour"]);
    let said = update(&site.owner, &["--until", "2098-01-01"]);
    assert!(said.contains("terms that you have not read") && said.contains("77") && said.contains("elm"), "{said}");
    assert!(!update(&site.owner, &["--until", "2097-01-01"]).contains("have not read"));

    elm.write("none.json", &json!({}));
    update(&elm, &["--terms", "none.json"]);
    let said = update(&site.owner, &[]);
    assert!(said.contains("terms that you have not read") && said.contains("do not need approval"), "{said}");
}
