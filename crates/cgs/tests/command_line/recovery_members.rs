//! Tests recoveries in which the members or their keys differ between the backup and a profile.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::fs;

use serde_json::json;

use crate::{
    recovery::{lose_machine, recover},
    support::{TestUser, copy, open_service, open_service_with, write_keys},
};

/// Admits an operator. The last command of `me` precedes the operator's activation.
fn add_operator(me: &TestUser) -> TestUser {
    write_keys("helio", &me.directory);
    me.decide("member add helio --cert helio_cert.pem --operator");
    me.welcome("helio")
}

#[test]
#[ignore = "slow"]
fn profile_follows_recovery_opened_by_operator_that_it_never_saw() {
    let (scratch, mut node, me) = open_service();
    let helio = add_operator(&me);
    let [absent, cautious] = ["absent", "cautious"].map(|name| {
        copy(me.profiles.parent().unwrap(), &scratch.path().join(name));
        TestUser::new(scratch.path(), name)
    });
    helio.run_line("service backup copy").expect_exit(0);
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    let url = &successor.url;
    helio.run_line(&format!("service recover --no-wait --url {url}")).expect_exit(6);
    // This profile discards its pinned receipt before the service is open, although nothing was lost.
    cautious.run_line(&format!("service recover --no-wait --url {url} --accept-rollback")).expect_exit(6);
    me.run_line(&format!("member recover --url {url}")).expect_exit(0);
    absent.run_line(&format!("member recover --url {url}")).expect_exit(0);
    let followed = cautious.run_line("contract list").expect_exit(0);
    assert!(followed.contains("helio"), "{followed}");
    me.run_line("status").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn older_ledger_cannot_reinstate_a_removed_operator() {
    let (scratch, mut node, me) = open_service();
    let helio = add_operator(&me);
    helio.run_line("service backup copy").expect_exit(0);
    me.decide("member remove helio");
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    let url = &successor.url;
    helio.run_line(&format!("service recover --no-wait --url {url}")).expect_exit(6);
    let refused = me.run_line(&format!("member recover --url {url} --accept-rollback")).expect_exit(10);
    assert!(refused.contains("does not contain transaction"), "{refused}");
}

#[test]
#[ignore = "needs curl"]
fn keys_renewed_after_backup_are_reported_and_previous_keys_recover() {
    let (scratch, mut node, me) = open_service_with(|configuration| {
        let names = configuration["node_certificate"]["subject_alt_names"].as_array_mut();
        names.unwrap().push(json!("dNSName:cgs.example"));
    });
    me.run_line("member rehearse").expect_exit(0);
    me.run_line("service backup copy").expect_exit(0);
    let drill = me.run_json("service rehearse copy");
    assert_eq!(drill["renewedMembers"], json!([]));
    assert_eq!(drill["remains"]["dnsNames"], json!(["cgs.example"]));
    assert_eq!(drill["isEndChecked"], true);
    copy(&scratch.path().join("copy"), &scratch.path().join("bare"));
    fs::remove_file(scratch.path().join("bare/manifest.json")).unwrap();
    assert_eq!(me.run_json("service rehearse bare")["isEndChecked"], false);

    let renewed = me.run_line("member renew").expect_exit(0);
    assert!(renewed.contains("a ledger backup from before"), "{renewed}");
    for start in ["recovery key", "back up"] {
        let has_file = |line: &str| line.contains(start) && line.contains("member0-2_enc_privk.pem");
        assert!(renewed.lines().any(has_file), "{start}: {renewed}");
    }
    let drill = me.run_line("service rehearse copy").expect_exit(0);
    assert!(drill.contains("warning: member0 renewed"), "{drill}");

    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    let command = format!("member recover --url {}", successor.url);
    me.run_line(&command).expect_exit(11);
    let refused = me.run_line(&format!("{command} --accept-rollback")).expect_exit(4);
    fs::copy(scratch.path().join("new/service_cert.pem"), scratch.path().join("service_cert.pem")).unwrap();
    let steps: Vec<_> = refused.lines().filter(|line| line.starts_with("  cgs ")).collect();
    assert_eq!(steps.len(), 2, "{refused}");
    for step in steps {
        me.run_line(step.trim_start_matches("  cgs ")).expect_exit(0);
    }
    let renewed = me.run_line("member renew --same-key").expect_exit(0);
    assert!(!renewed.contains("enc_privk"), "{renewed}");

    let port = successor.url.rsplit_once(':').unwrap().1;
    let options =
        format!("--silent --fail --noproxy '*' --cacert service_cert.pem --resolve cgs.example:{port}:127.0.0.1");
    me.paste(&format!("curl {options} https://cgs.example:{port}/node/commit")).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn only_successful_backups_and_drills_write_their_metric() {
    let (scratch, mut node, me) = open_service();
    let timestamp = |name: &str| {
        let page = fs::read_to_string(scratch.path().join(name)).ok()?;
        page.trim_end().rsplit_once(' ')?.1.parse::<i64>().ok()
    };
    let before = client::now();
    me.run_line("service backup copy --metrics-file backup.prom").expect_exit(0);
    // No member has tested its recovery share yet.
    me.run_line("service rehearse copy --metrics-file drill.prom").expect_exit(13);
    assert_eq!(timestamp("drill.prom"), None);

    me.run_line("member rehearse").expect_exit(0);
    me.run_line("service backup copy").expect_exit(0);
    me.run_line("service rehearse copy --metrics-file drill.prom").expect_exit(0);
    for name in ["backup.prom", "drill.prom"] {
        assert!((before..=client::now()).contains(&timestamp(name).unwrap()), "{name}");
    }

    node.kill();
    fs::write(scratch.path().join("backup.prom"), "metric 1\n").unwrap();
    me.run_line("service backup copy --metrics-file backup.prom").expect_exit(3);
    assert_eq!(timestamp("backup.prom"), Some(1));
}
