//! Runs one table of grant cases against the commands, the web UI and the team portal.

use std::{collections::BTreeSet, fs, path::PathBuf};

use super::servers::{Client, Interface, Server};
use crate::provide::Site;

/// What the owner does with the data set `rows`.
#[derive(Debug, Clone, Copy)]
enum Step {
    Provide {
        contract: &'static str,
        content: &'static str,
        allows_host: bool,
        replaces: bool,
    },
    Remove(&'static str),
    /// Stores an unrelated secret under the same name.
    Occupy(&'static str),
}

const fn provide(contract: &'static str, content: &'static str) -> Step {
    Step::Provide { contract, content, allows_host: true, replaces: false }
}

/// A step, a phrase of its refusal, what the clean rooms of both contracts then read, and the number of objects.
type Case = (Step, Option<&'static str>, [Option<&'static str>; 2], usize);

const CASES: [Case; 13] = [
    (
        Step::Provide { contract: "first", content: "a", allows_host: false, replaces: false },
        Some("admits only trusted hosts"),
        [None, None],
        0,
    ),
    (provide("first", ""), Some("is empty"), [None, None], 0),
    (provide("first", "age-encryption.org/v1"), Some("already encrypted"), [None, None], 0),
    (provide("first", "a"), None, [Some("a"), None], 1),
    (provide("second", "b"), None, [Some("a"), Some("b")], 2),
    (provide("first", "c"), None, [Some("c"), Some("b")], 3),
    (provide("first", "d"), None, [Some("d"), Some("b")], 3),
    (Step::Remove("first"), None, [None, Some("b")], 1),
    (Step::Remove("first"), Some("have not provided"), [None, Some("b")], 1),
    (Step::Occupy("second"), None, [None, None], 1),
    (provide("second", "e"), Some("already have other data"), [None, None], 1),
    (Step::Provide { contract: "second", content: "e", allows_host: true, replaces: true }, None, [None, Some("e")], 2),
    (Step::Remove("second"), None, [None, None], 0),
];

/// Takes a step, and returns the text of its refusal.
fn take(step: Step, site: &Site, browser: Option<&Client>) -> Option<String> {
    let command =
        |line: String| Some(site.owner.run_line(&line)).filter(|output| output.code != 0).map(|output| output.err);
    if let Step::Provide { content, .. } = step {
        site.write("rows.csv", content);
    }
    let response = match (step, browser) {
        (Step::Occupy(contract), _) => return command(format!("secret put {contract} rows --value other --replace")),
        (Step::Remove(contract), None) => return command(format!("data remove {contract} rows")),
        (Step::Provide { contract, allows_host, replaces, .. }, None) => {
            let options = [allows_host.then_some(" --allow-trusted-host"), replaces.then_some(" --replace")];
            return command(format!(
                "data provide {contract} rows.csv{}",
                String::from_iter(options.into_iter().flatten())
            ));
        }
        (Step::Remove(contract), Some(browser)) => {
            let url = format!("/ui/contracts/{contract}/data");
            browser.post(&format!("{url}/rows/remove-data"), &[("form_token", browser.get(&url).field("form_token"))])
        }
        (Step::Provide { contract, allows_host, replaces, .. }, Some(browser)) => {
            let url = format!("/ui/contracts/{contract}/data");
            let page = browser.get(&url);
            let file = format!("@{}", site.path("rows.csv").display());
            let mut fields = vec![("form_token", page.field("form_token"))];
            fields.extend(allows_host.then(|| ("allow-trusted-host", page.field("allow-trusted-host"))));
            fields.extend(replaces.then_some(("replace", "yes")));
            fields.push(("file", &file));
            browser.upload(&url, &fields)
        }
    };
    (response.status != 303).then_some(response.text)
}

fn run_cases(interface: Option<Interface>) {
    let site = Site::new(&["first", "second"]);
    let server = interface.map(|interface| Server::start(interface, &site.owner, "me"));
    if let Some(portal) = server.as_ref().filter(|_| matches!(interface, Some(Interface::Portal))) {
        let refusal = take(provide("first", "a"), &site, Some(&portal.client("kim"))).unwrap();
        assert!(refusal.contains("You need signing permission to allow a trusted host"), "{refusal}");
    }
    let browser = server.as_ref().map(|server| server.client("sam"));
    for (step, refusal, read, objects) in CASES {
        match (take(step, &site, browser.as_ref()), refusal) {
            (Some(said), Some(phrase)) => assert!(said.contains(phrase), "{step:?}: {said}"),
            (said, phrase) => assert_eq!(said.as_deref(), phrase, "{step:?}"),
        }
        for (contract, expected) in ["first", "second"].into_iter().zip(read) {
            assert_eq!(site.read(contract, "rows").ok().as_deref(), expected, "{step:?}, {contract}");
        }
        assert_eq!(site.objects("").len(), objects, "{step:?}");
    }

    // The host supplies the previous version under the name of the current one.
    let versions = ["old", "new"].map(|content| {
        assert_eq!(take(provide("first", content), &site, browser.as_ref()), None);
        BTreeSet::<PathBuf>::from_iter(site.objects(""))
    });
    fs::copy(versions[0].first().unwrap(), versions[1].difference(&versions[0]).next().unwrap()).unwrap();
    assert!(site.read("first", "rows").is_err());
    check_column_warning(&site, browser.as_ref());
}

/// A command needs `--raw`, and a page waits for the owner's confirmation.
fn check_column_warning(site: &Site, browser: Option<&Client>) {
    let content = "person,amount\n1,12.5\n2,7\n3,pending\n";
    let warning = "holds numbers, but 1 cell is text, first on line 4";
    if let Some(browser) = browser {
        let refusal = take(provide("second", content), site, Some(browser)).unwrap();
        assert!(refusal.contains(warning) && refusal.contains("despite the warnings"), "{refusal}");
        assert!(site.read("second", "rows").is_err());
        let url = "/ui/contracts/second/data";
        let page = browser.get(url);
        let file = format!("@{}", site.path("rows.csv").display());
        let [token, host] = ["form_token", "allow-trusted-host"].map(|name| (name, page.field(name)));
        browser.upload(url, &[token, host, ("accept-columns", "yes"), ("file", &file)]);
    } else {
        site.write("export/rows.csv", content);
        let refused = site.owner.run_line("data provide second export/rows.csv --allow-trusted-host");
        assert!(refused.code == 1 && refused.err.contains(warning) && refused.err.contains("--raw"), "{}", refused.err);
        assert!(site.read("second", "rows").is_err());
        for source in ["export --name folder", "export/rows.csv"] {
            let output = site.owner.run_line(&format!("data provide second {source} --allow-trusted-host --raw"));
            assert!(output.code == 0 && output.err.contains(warning), "{}", output.err);
        }
    }
    assert_eq!(site.read("second", "rows").unwrap().trim(), content.trim());
}

#[test]
#[ignore = "slow"]
fn d93_grant_cases_hold_for_the_commands() {
    run_cases(None);
}

#[test]
#[ignore = "slow"]
fn d93_grant_cases_hold_for_the_web_ui() {
    run_cases(Some(Interface::WebUi));
}

#[test]
#[ignore = "slow"]
fn d93_grant_cases_hold_for_the_portal() {
    run_cases(Some(Interface::Portal));
}

#[test]
#[ignore = "slow"]
fn profile_records_a_bare_key_however_it_was_stored() {
    let site = Site::new(&["first"]);
    let is_held = |file: &str| {
        let profiles = client::Profiles::in_directory(site.owner.profiles.clone());
        profiles.has_deposited_key("me", &fs::read_to_string(site.path(file)).unwrap()).unwrap()
    };
    site.owner.write_data_key("web.key");
    site.owner.write_data_key("put.key");
    site.owner.run_line("secret put first put --file put.key --base64").expect_exit(0);
    assert!(is_held("put.key"));

    let server = Server::start(Interface::WebUi, &site.owner, "me");
    let browser = server.client("kim");
    let page = browser.get("/ui/contracts/first/data");
    let store = |name: &str, any| {
        let file = format!("@{}", site.path(&format!("{name}.key")).display());
        browser
            .upload(
                "/ui/contracts/first/secrets",
                &[("form_token", page.field("form_token")), ("name", name), ("any", any), ("file", &file)],
            )
            .status
    };
    // The owner must confirm that the key allows any file.
    assert_eq!((store("web", ""), is_held("web.key")), (422, false));
    assert_eq!((store("web", "yes"), is_held("web.key")), (303, true));
}
