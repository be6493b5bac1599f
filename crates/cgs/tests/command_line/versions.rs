//! Tests that a contract's name stands for its later versions (D188).

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use client::{AccessWithdrawal, Profiles, Switch};
use serde_json::json;

use crate::{
    provide::Site,
    support::{TestUser, open_service},
};

const APPLIES: &str = "This command applies to ";

/// Runs each command line, and checks its exit code and the version on which it ran again, if any.
fn check(person: &TestUser, latest: &str, commands: &[(&str, i32, Option<&str>)]) {
    for &(line, code, version) in commands {
        let output = person.run_line(line);
        assert_eq!(output.code, code, "{line}: {output:#?}");
        assert!(output.err.contains(&format!("note: study has been replaced by {latest}")), "{line}: {output:#?}");
        let applied = output.err.split_once(APPLIES).and_then(|(_, rest)| rest.lines().next());
        assert_eq!(applied, version, "{line}: {output:#?}");
    }
}

fn secrets(person: &TestUser, contract: &str) -> Vec<String> {
    person.online("me", async |service| service.secrets(contract).await)
}

#[test]
#[ignore = "slow"]
fn d188_commands_follow_two_amendments_or_name_the_successor() {
    let site = Site::new(&["study --party member0 --until 2098-01-01", "other"]);
    let me = &site.owner;
    site.write("rows.csv", "first");
    assert!(!me.run_line("consent show study").expect_exit(0).contains("replaced"));
    me.decide("contract amend study --file text.json");
    me.decide("contract amend study --file text.json");

    let latest = Some("study-3");
    let pinned = format!("review study spend --approve --digest {}", "ab".repeat(32));
    check(
        me,
        "study-3",
        &[
            ("contract amend study --until 2099-01-01 --vote", 0, latest),
            // Only the contract's argument changes, although the data set has the same name.
            ("data provide --name study study rows.csv --allow-trusted-host", 0, latest),
            ("data provide other,study rows.csv --name study --allow-trusted-host", 0, latest),
            ("consent withdraw study", 0, latest),
            ("consent give study", 0, latest),
            ("data deliver other,study", 0, latest),
            ("job run study spend", 4, latest),
            ("query propose study text.json", 1, latest),
            ("job show study spend", 4, latest),
            ("query run study wards", 4, latest),
            // This command searches every version by itself.
            ("result open study spend", 4, None),
            ("review study spend", 1, latest),
            (pinned.as_str(), 1, None),
            ("job run study spend --version 1", 4, None),
            ("contract show study", 0, None),
            ("consent show study", 0, None),
            ("data list study", 0, None),
            ("policy show study", 0, None),
            ("result list study", 0, None),
            ("review study", 0, None),
            ("status study", 0, None),
            ("table list study", 0, None),
        ],
    );
    assert_eq!(me.run_json("contract show study")["id"], "study");
    assert_eq!(me.run_json("status study")["contract"], "study");
    me.run_line("consent withdraw study").expect_exit(0);
    let status = me.run_line("status study");
    assert!(status.err.contains("status of study-3") && status.out.contains("Suspended by"), "{status:#?}");
    me.run_line("consent give study").expect_exit(0);
    assert!(me.run_line("result open nosuch x").expect_exit(4).contains("ContractNotFound"));
    assert_eq!(site.read("study", "study").unwrap(), "first");
    assert!(secrets(me, "study").is_empty());
    check(me, "study-3", &[("data remove study study", 0, latest)]);
    assert!(secrets(me, "study-3").is_empty());
}

#[test]
#[ignore = "slow"]
fn d188_only_withdrawals_follow_a_replacement_without_a_vote() {
    let (_scratch, _node, founder) = open_service();
    let birch = founder.with_member("birch");
    founder.write("c.json", &json!({"purpose": "study"}));
    founder.write("rows.csv", &json!("rows"));
    founder.run_json("contract create study --file c.json --party member0");
    founder.decide("contract propose study");
    founder.decide("contract amend study --file c.json");
    birch.run_line("secret put study-2 key --value secret").expect_exit(0);

    let status = birch.run_line("status study");
    assert!(status.err.contains("You did not vote for study-2"));
    assert!(status.out.contains("status study-2") && !status.out.contains('✓'), "{status:#?}");
    let commands = [
        ("data provide study rows.csv --raw", 1, None),
        ("consent give study", 4, None),
        ("job show study spend", 4, None),
        ("secret delete study key", 0, Some("study-2")),
    ];
    check(&birch, "study-2", &commands);
    assert!(secrets(&founder, "study-2").is_empty());
}

#[test]
#[ignore = "slow"]
fn d188_withdrawal_reaches_the_copies_under_a_successor() {
    let site = Site::new(&["study"]);
    let me = &site.owner;
    me.decide("contract amend study --file text.json");
    for contract in ["study", "study-2"] {
        for line in [
            format!("secret put {contract} key --value {contract} --replace"),
            format!("secret put {contract} offline --value {contract} --replace"),
            format!("user-document create {contract}.count --contract {contract} --file text.json"),
            format!("user-document propose {contract}.count"),
        ] {
            me.run_line(&line).expect_exit(0);
        }
        me.approve(&format!("{contract} {contract}.count")).expect_exit(0);
    }
    let offline = AccessWithdrawal::secret("study", "offline");
    Profiles::in_directory(me.profiles.clone()).keep_withdrawal("me", None, &offline).unwrap();
    let latest = Some("study-2");
    let commands =
        [("secret delete study key", 0, latest), ("consent withdraw study --document study.count", 0, latest)];
    check(me, "study-2", &commands);
    assert!(secrets(me, "study-2").is_empty());
    assert_eq!(me.run_json("consent show study-2 --document study-2.count")["consent"], false);
    assert_eq!(me.run_json("status")["pendingWithdrawals"], json!([]));

    // The web UI and the agent use these functions. The agent may not know a document's contract.
    me.run_line("secret put study-2 key --value again").expect_exit(0);
    me.run_line("consent give study-2 --document study-2.count").expect_exit(0);
    me.online("me", async |service| {
        let document = AccessWithdrawal::document("-", "study.count", "execution");
        service.withdraw_access(&[AccessWithdrawal::secret("study", "key"), document]).await?;
        service.set_consent("study", Switch::Disabled).await
    });
    assert!(secrets(me, "study-2").is_empty());
    for line in ["consent show study-2", "consent show study-2 --document study-2.count"] {
        assert_eq!(me.run_json(line)["consent"], false, "{line}");
    }
    assert_eq!(me.run_json("status")["pendingWithdrawals"], json!([]));
}

#[test]
#[ignore = "slow"]
fn d188_withdrawal_fails_while_a_signed_copy_awaits_other_approvers() {
    let (_scratch, _node, founder) = open_service();
    let birch = founder.with_member("birch");
    founder.write("c.json", &json!({"purpose": "study"}));
    founder.run_json("contract create study --file c.json --party member0");
    founder.decide("contract propose study");
    founder.decide("contract amend study --file c.json");
    for (contract, others) in [("study", ""), ("study-2", " --approver birch")] {
        founder
            .run_line(&format!("user-document create {contract}.count --contract {contract} --file c.json"))
            .expect_exit(0);
        founder.run_line(&format!("user-document propose {contract}.count --approver member0{others}")).expect_exit(0);
    }
    let sign = |person: &TestUser, id: &str| {
        person.approve(&format!("{} {id}", id.split_once('.').unwrap().0)).expect_exit(0);
    };
    let withdraw = "consent withdraw study --document study.count";
    sign(&founder, "study.count");
    founder.run_line(withdraw).expect_exit(0);
    sign(&founder, "study-2.count");
    assert!(founder.run_line(withdraw).expect_exit(4).contains("study-2.count"));
    sign(&birch, "study-2.count");
    founder.run_line(withdraw).expect_exit(0);
    assert_eq!(founder.run_json("consent show study-2 --document study-2.count")["consent"], false);
}
