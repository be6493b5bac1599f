//! Tests for rejecting a job with a reason.

use super::*;
use crate::{documents::get_user_document, inbox::get_inbox};

fn proposed() -> World {
    let mut world = World::for_jobs();
    world.switch_to_level(5);
    world.propose(&world.job_draft());
    world
}

fn rejection(reason: &str) -> Value {
    json!({"ballot": "rejected", "reason": reason})
}

fn shown_rejection(tx: &mut Tx) -> Value {
    let draft = get_user_document(tx, &member(ANALYST), &input("documentId", JOB, "", b""));
    body(&draft.unwrap())["rejection"].take()
}

fn is_in_inbox(tx: &mut Tx, reader: &str, hours_later: u64) -> bool {
    let mut request = input("", "", "", b"");
    request.now += hours_later * HOUR;
    let inbox = body(&get_inbox(tx, &member(reader), &request).unwrap());
    inbox["value"].as_array().unwrap().iter().any(|item| item["kind"] == "jobRejection" && item["id"] == JOB)
}

#[test]
fn author_learns_who_rejected_a_job_and_why() {
    let mut world = proposed();
    let [ada, birch] = world.owners();
    world.cast(|world| &world.ada, &rejection("It prints rows."), &json!({})).unwrap();
    let shown = shown_rejection(&mut world.tx);
    assert_eq!([&shown["by"], &shown["reason"]], [ada.as_str(), "It prints rows."]);
    assert!(is_in_inbox(&mut world.tx, ANALYST, 1));
    assert!(!is_in_inbox(&mut world.tx, ANALYST, 169) && !is_in_inbox(&mut world.tx, &birch, 1));
    let mut revised = world.write_draft(&member(ANALYST), "c.train.job-2", &world.job_draft()).unwrap();
    assert!(!is_in_inbox(&mut revised, ANALYST, 1));
    assert_eq!(shown_rejection(&mut revised), shown);
    world.change_record(USER_DOCUMENT.drafts.name, JOB, |draft| draft["data"]["analysis"]["text"] = "pass".into());
    assert_eq!(shown_rejection(&mut world.tx), Value::Null);
}

#[test]
fn reason_must_be_part_of_a_signed_rejection() {
    let mut world = proposed();
    for (signed, unsigned, code) in [
        (rejection("a"), json!({"reason": "b"}), "BallotInvalid"),
        (rejection("a"), json!({"reason": null}), "BallotInvalid"),
        (json!({"ballot": "rejected", "reason": null}), json!({}), "BallotInvalid"),
        (rejection("a"), json!({"request": null}), "InvalidInput"),
        (rejection(" "), json!({}), "InvalidInput"),
        (rejection(&"a".repeat(4097)), json!({}), "InvalidInput"),
        (json!({"ballot": "accepted", "reason": "a"}), json!({}), "InvalidInput"),
    ] {
        assert_eq!(refused(world.cast(|world| &world.ada, &signed, &unsigned)), (400, code), "{signed}");
    }
    let mut before = world.tx.clone();
    let longest = rejection(&"\u{1}".repeat(4096));
    world.switch_to_level(4);
    assert_eq!(refused(world.cast(|world| &world.ada, &longest, &json!({}))), (400, "UpgradeIncomplete"));
    world.switch_to_level(5);
    world.cast(|world| &world.ada, &longest, &json!({})).unwrap();

    let mut info = world.record(PROPOSALS_INFO, "p");
    let mut audit = |info: &Value| user_proposals::audit::ballot_inconsistency(&mut before, "p", info).unwrap();
    assert_eq!(audit(&info), None);
    info["ballots"][0]["reason"] = "b".repeat(4096).into();
    assert!(audit(&info).is_some());
}
