use serde_json::{Value, json};

use super::{Exposure::*, Means::*, *};
use crate::{Action, Member, custody::consortium::tests::consortium};

fn lax(members: &[&str]) -> Consortium {
    Consortium { is_strict: false, ..consortium(members) }
}

fn with_threshold(threshold: u64, members: &[&str]) -> Consortium {
    consortium(members).after(&[Change::SetThreshold(threshold)])
}

/// Returns the exposures of the member `me`, which holds the key `me`.
fn exposures(before: &Consortium, proposals: &[Vec<Change>]) -> Option<Vec<(Exposure, Combination)>> {
    let voter = Voter { id: "me".into(), keys: vec!["me".into()], doubts_keys: !before.is_strict };
    before.exposures(&voter, proposals)
}

#[track_caller]
fn exposure(before: &Consortium, changes: Vec<Change>) -> Option<Exposure> {
    assert!(!changes.is_empty());
    let found = exposures(before, &[changes]).unwrap();
    found.into_iter().next().map(|(exposure, _)| exposure)
}

fn readers(ids: &[&str], means: Means) -> Exposure {
    SoleReaders(ids.iter().map(|id| (*id).to_owned()).collect(), means)
}

fn action(name: &str, args: Value) -> Vec<Change> {
    Change::all(&[Action::new(name, args)], &[])
}

fn remove(id: &str) -> Vec<Change> {
    action("remove_member", json!({ "member_id": id }))
}

fn make_operator(id: &str) -> Vec<Change> {
    let args = json!({ "member_id": id, "member_data": { "isOperator": true } });
    action("set_member_data", args)
}

fn public_key() -> String {
    let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
    key.public().to_pem()
}

fn add(name: &str, key: &str, role: &str) -> Vec<Change> {
    let args = json!({ "cert": name, "encryption_pub_key": key, "recovery_role": role });
    action("set_member", args)
}

fn add_participant(name: &str) -> Vec<Change> {
    add(name, &public_key(), "Participant")
}

#[test]
fn departure_exposes_secrets_unless_others_are_already_quorum() {
    for leave in [remove("me"), make_operator("me")] {
        for (threshold, members, is_exposed) in [
            (2, &["me", "ada"][..], true),
            (3, &["me", "ada", "cedar"], true),
            (2, &["me", "ada", "cedar"], false),
            (1, &["me", "ada"], false),
        ] {
            let others = members[1..].iter().map(|id| (*id).to_owned());
            let found = exposure(&with_threshold(threshold, members), leave.clone());
            assert_eq!(found, is_exposed.then(|| Departure(others.collect())), "{leave:?}");
        }
    }
}

#[test]
fn own_record_is_recognised_after_renewal() {
    let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
    let validity = crypto::issue::Validity { from: 0, days: 1 };
    let renewed = crypto::issue::self_signed(&key, "me", &[], validity).unwrap().to_pem();
    let me = json!({ "memberId": "me", "certificate": renewed, "recoveryRole": "Participant", "status": "Active" });
    let members: [Member; 1] = [serde_json::from_value(me).unwrap()];
    let reset = |key: Option<&str>| {
        let args = json!({ "cert": renewed, "encryption_pub_key": key });
        Change::all(&[Action::new("set_member", args)], &members)
    };
    let found = exposure(&consortium(&["me", "ada"]), reset(None));
    assert_eq!(found, Some(Departure(vec!["ada".into()])));
    let found = exposure(&consortium(&["me", "ada", "cedar"]), reset(Some(&public_key())));
    assert!(matches!(found, Some(ForeignKey(_))), "{found:?}");
}

#[test]
fn threshold_of_one_exposes_secrets_in_any_notation() {
    let members = ["me", "ada", "cedar"];
    for name in ["set_recovery_threshold", "set_service_configuration"] {
        let set = |threshold: Value| action(name, json!({ "recovery_threshold": threshold }));
        for one in [json!(1), json!(1.0)] {
            let found = exposure(&consortium(&members), set(one));
            assert_eq!(found, Some(readers(&["ada", "cedar"], OwnShare)));
        }
        assert_eq!(exposure(&with_threshold(3, &members), set(json!(2))), None);
    }
}

#[test]
fn removing_third_member_exposes_only_voter_without_own_share() {
    let members = ["me", "ada", "cedar"];
    assert_eq!(exposure(&consortium(&members), remove("cedar")), None);
    let both = [remove("ada"), remove("cedar")].concat();
    assert_eq!(exposure(&consortium(&members), both), None);
    let found = exposure(&lax(&members), remove("cedar"));
    assert_eq!(found, Some(readers(&["ada"], Removal)));

    let before = consortium(&["me shareless", "ada", "cedar"]);
    assert_eq!(exposure(&before, remove("cedar")), Some(readers(&["ada"], OwnShare)));
    let found = exposure(&before, make_operator("cedar"));
    assert_eq!(found, Some(readers(&["ada"], MembershipChange)));
    for (key, expected) in [("me", None), ("other", Some(ForeignKey("other".into())))] {
        let share = Holder { member: "me".into(), key: key.into(), owner: false };
        let taking_share = Change::Remove { id: "cedar".into(), successors: Some(vec![share]) };
        assert_eq!(exposure(&before, vec![taking_share]), expected);
    }
}

#[test]
fn invited_member_counts_as_if_it_were_active() {
    assert!(exposure(&with_threshold(1, &["me"]), add_participant("new")).is_some());
    let mut two = consortium(&["me", "ada"]);
    let key = public_key();
    assert!(exposure(&two, add("new", &key, "Owner")).is_some());
    two.seats[1].share.as_mut().unwrap().key = protocol::custody::recovery_key_digest(&key).unwrap();
    assert!(exposure(&two, add("new", &key, "Participant")).is_some());
}

#[test]
fn new_key_is_doubtful_only_if_the_service_is_not_strict() {
    for members in [
        &["me"][..],
        &["me operator"],
        &["me", "ada"],
        &["me all", "ada"],
        &["me", "ada", "cedar invited"],
        &["me", "ada", "cedar"],
    ] {
        let found = exposure(&consortium(members), add_participant("new"));
        assert_eq!(found, None, "{members:?}");
    }
    let found = exposure(&lax(&["me", "ada"]), add_participant("new"));
    assert_eq!(found, Some(readers(&["ada"], MembershipChange)));
    for members in [["me", "ada", "cedar"], ["me unconfirmed", "ada", "cedar"]] {
        assert_eq!(exposure(&lax(&members), add_participant("new")), None);
    }
}

#[test]
fn member_that_requires_all_shares_is_exposed_by_any_quorum_without_it() {
    let set = |threshold| vec![Change::SetThreshold(threshold)];
    let three = with_threshold(3, &["me all", "ada", "cedar"]);
    assert_eq!(exposure(&three, set(2)), Some(Exclusion));
    assert_eq!(exposure(&three, remove("cedar")), None);
    assert_eq!(exposure(&three, add_participant("new")), None);
    // The proposal can wait until the invited member is active.
    let invited = consortium(&["me all", "ada", "cedar invited"]);
    assert_eq!(exposure(&invited, set(2)), Some(Exclusion));
    let waived = with_threshold(3, &["me all", "ada", "cedar", "dana"]);
    assert_eq!(exposure(&waived, set(2)), Some(Exclusion));
    assert_eq!(exposure(&waived, set(4)), None);
}

#[test]
fn proposals_that_are_harmless_alone_are_reported_together() {
    let before = consortium(&["me shareless", "ada", "cedar", "dana"]);
    let proposals = [remove("cedar"), add_participant("new"), remove("dana")];
    let expected = (readers(&["ada"], OwnShare), Combination::from([0, 2]));
    assert_eq!(exposures(&before, &proposals), Some(vec![expected]));
}

#[test]
fn every_order_of_the_proposals_is_tried() {
    let proposals = [vec![Change::SetThreshold(1)], vec![Change::SetThreshold(2)]];
    let expected = (readers(&["ada"], OwnShare), Combination::from([0]));
    assert_eq!(exposures(&consortium(&["me", "ada"]), &proposals), Some(vec![expected]));
    let proposals = [vec![Change::SetThreshold(2)], add_participant("new")];
    let expected = (Exclusion, Combination::from([0, 1]));
    let found = exposures(&consortium(&["me all", "ada"]), &proposals);
    assert_eq!(found, Some(vec![expected]));
}

#[test]
fn number_of_combinations_is_bounded() {
    let before = consortium(&["me", "ada"]);
    let additions: Vec<_> = (0..10).map(|number| add_participant(&number.to_string())).collect();
    assert_eq!(exposures(&before, &additions[..9]), Some(Vec::new()));
    assert_eq!(exposures(&before, &additions), None);
    let renaming = action("set_member_data", json!({ "member_id": "ada", "member_data": {} }));
    assert_eq!(exposures(&before, &vec![renaming; 100]), Some(Vec::new()));
}
