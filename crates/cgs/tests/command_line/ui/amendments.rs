//! Tests that the web UI finishes amendments and votes as the terminal does.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use client::Ballot;
use serde_json::json;

use crate::{
    support::{TestUser, open_service},
    ui::{Browser, with_web_ui},
};

/// Returns the value of a hidden field in the form that is submitted to a path ending in `step`.
fn field<'a>(page: &'a str, step: &str, name: &str) -> &'a str {
    let (_, form) = page.split_once(&format!("/{step}\"")).unwrap();
    form.split_once(&format!("name=\"{name}\" value=\"")).unwrap().1.split('"').next().unwrap()
}

fn proposal(me: &TestUser, line: &str) -> String {
    me.run_json(line)["proposal"]["proposalId"].as_str().unwrap().to_owned()
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
#[ignore = "slow"]
fn amendment_keeps_policy_and_annexes_and_shows_what_it_drops() {
    let (_scratch, mut node, me) = open_service();
    let id = me.online("me", async |service| service.members().await)[0].id.clone();
    me.write("text.json", &json!("Only totals leave."));
    me.run_json(
        "contract create study --file text.json --for jobs --party member0 --reviewer member0 --recipient member0",
    );
    me.decide("contract propose study --host-here");
    me.run_json("document create prices --contract study --file text.json");
    me.decide("document propose prices");
    me.decide("option enable logging --contract study");
    me.run_line("consent withdraw study").expect_exit(0);

    me.run_json("contract create bare --file text.json --replaces study");
    let bare = proposal(&me, "contract propose bare");
    let kept = ["Dropped from study", "export logs", "Annexes that carry over", "prices", "starts suspended"];
    let no_policy = "attestation policy, so clean rooms receive no keys";
    me.run_json("document create afterthought --contract study --file text.json");
    me.decide("document propose afterthought");
    let shown = me.run_line(&format!("proposal show {bare}")).expect_exit(0);
    assert_contains(&shown, &[&kept[..], &[no_policy]].concat());
    for shown in [shown, me.run_line(&format!("proposal show {bare} --output json")).err] {
        let (dropped, carried) = shown.split_once("Annexes that carry over").unwrap();
        assert!(dropped.contains("afterthought") && !carried.contains("afterthought"), "{shown}");
    }

    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let form = browser.get("/ui/drafts/new?after=study");
        let terms = format!("after=study&replaces=study&purpose=jobs&party={id}&reviewer={id}&recipient={id}");
        let save =
            |name: &str| browser.post(&form, "/ui/drafts/new", &format!("id={name}&text=Only+means+leave.&{terms}"));
        assert_contains(&save("study"), &["already exists"]);
        save("study-2");
        let draft = browser.get("/ui/contracts/study-2");
        assert_contains(&draft, &[&kept[..], &["<ins>means</ins>", "includes the policy that is in force"]].concat());
        assert!(!draft.contains(no_policy), "{draft}");
        assert_contains(&browser.get("/ui/contracts/study-2/versions"), &["side by side", "totals"]);
        assert_contains(&browser.get(&format!("/ui/proposals/{bare}")), &[no_policy]);

        browser.post(&form, "/ui/contracts/study-2/propose", &format!("seen={}", field(&draft, "propose", "seen")));
        let [old, new] =
            ["study", "study-2"].map(|id| me.online("me", async |service| service.policy(id).await).claims);
        assert!(!new.is_empty() && new == old, "{new:?}");
        assert_contains(&browser.get("/ui/contracts/study-2/agreement"), &["/ui/documents/prices", "agreed under"]);
        assert_contains(&browser.get(&format!("/ui/proposals/{bare}")), &["the proposal fails and changes nothing"]);

        let overview = browser.get("/ui/contracts/study");
        assert!(overview.contains("which is suspended by you") && !overview.contains("consent-switch"), "{overview}");
        let replaced = browser.get("/ui/contracts/study/agreement");
        assert!(!replaced.contains("in force since") && !replaced.contains("Draft a new version"), "{replaced}");
        assert_contains(&browser.get("/ui/drafts/new?after=study"), &["Amend study-2 instead"]);
        assert_contains(&save("study-3"), &["Only means leave.</textarea>", "Amend study-2 instead"]);
        let download = browser.get("/ui/contracts/study/text/txt");
        let signed = me.online("me", async |service| service.contract("study").await).data;
        assert_eq!(download.split_once("\r\n\r\n").unwrap().1, signed);

        node.kill();
        assert_contains(&save("study-3"), &["Only means leave.</textarea>", "keep this page open and reload it"]);
    });
}

#[test]
#[ignore = "slow"]
fn deciding_vote_in_web_ui_generates_the_key_and_status_lists_a_missing_one() {
    let (_scratch, _node, me) = open_service();
    let key = || me.online("me", async |service| service.signing().await).public_key_pem;
    let enabling = proposal(&me, "signing enable");
    me.online("me", async |service| service.vote(&enabling, &Ballot::Accept).await);
    assert_contains(&me.run_line("status").expect_exit(0), &["signing generate-key"]);

    let page = format!("/ui/proposals/{}", proposal(&me, "signing rotate"));
    assert_eq!(key(), "");
    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let form = browser.get(&page);
        let [seen, basis] = ["seen", "basis"].map(|name| field(&form, "vote", name));
        browser.post(&form, &format!("{page}/vote"), &format!("seen={seen}&basis={basis}&vote=yes"));
    });
    assert!(key().contains("PUBLIC KEY"));
    assert_eq!(me.inbox(), json!([]));
}
