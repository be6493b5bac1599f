use super::{Means::*, *};

/// Builds a strict consortium whose threshold follows the majority. Each member is a name followed by its traits. By
/// default, it is an active voter with a confirmed key.
pub(super) fn consortium(members: &[&str]) -> Consortium {
    let seat = |description: &&str| {
        let id = description.split(' ').next().unwrap().to_owned();
        let is = |word: &str| description.split(' ').any(|given| given == word);
        let key = if is("twin") { "twin".to_owned() } else { id.clone() };
        Seat {
            is_active: !is("invited"),
            is_counted: !is("operator"),
            is_operator: is("operator"),
            share: (!is("shareless")).then(|| Holder { member: id.clone(), key: key.clone(), owner: is("owner") }),
            confirmation: MemberConfirmation {
                recovery_key: (!is("unconfirmed") && !is("invited")).then_some(key),
                require_all_shares: is("all"),
                request: None,
            },
            id,
        }
    };
    let mut consortium = Consortium {
        seats: members.iter().map(seat).collect(),
        threshold: 1,
        threshold_follows: true,
        is_strict: true,
    };
    consortium.follow_majority();
    consortium
}

#[track_caller]
fn assert_decryptors(consortium: &Consortium, depositor: Option<&str>, expected: &[(&str, Means)]) {
    let found = consortium.sole_decryptors(depositor, None);
    let found: Vec<_> = found.iter().map(|one| (one.member.as_str(), one.means)).collect();
    assert_eq!(found, expected, "{consortium:#?}");
}

#[test]
fn confirmed_majorities_have_no_sole_decryptor() {
    for members in [
        &["me"][..],
        &["me unconfirmed"],
        &["me", "ada"],
        &["me", "ada unconfirmed"],
        &["me", "ada invited"],
        &["me", "ada", "cedar"],
        &["me shareless", "ada", "cedar"],
        &["me all", "ada", "cedar invited"],
        &["me", "ada", "op operator"],
    ] {
        assert_decryptors(&consortium(members), Some("me"), &[]);
    }
}

#[test]
fn every_quorum_that_needs_no_vote_of_the_depositor_counts() {
    type Case<'a> = (&'a [&'a str], &'a [(&'a str, Means)]);
    let cases: [Case<'_>; 8] = [
        (&["me shareless", "ada"], &[("ada", OwnShare)]),
        (&["me", "ada", "cedar owner"], &[("cedar", OwnShare)]),
        (&["me unconfirmed", "ada"], &[("ada", UnconfirmedKeys)]),
        (&["me", "ada", "cedar unconfirmed"], &[("ada", UnconfirmedKeys)]),
        (&["me", "ada twin", "cedar twin"], &[("ada", UnconfirmedKeys), ("cedar", UnconfirmedKeys)]),
        (&["me", "ada", "cedar invited"], &[("ada", MembershipChange)]),
        (&["me all", "ada invited owner"], &[("ada", MembershipChange)]),
        (&["me shareless", "ada", "op operator"], &[("ada", MembershipChange)]),
    ];
    for (members, expected) in cases {
        assert_decryptors(&consortium(members), Some("me"), expected);
    }
}

#[test]
fn pending_change_lists_only_what_can_happen() {
    let change = |members: &[&str]| consortium(members).pending_change();
    assert_eq!(change(&["me", "cedar invited"]), PendingChange::Activation);
    assert_eq!(change(&["me", "op operator"]), PendingChange::OperatorRemoval);
    assert_eq!(change(&["me", "cedar invited", "op operator"]), PendingChange::Both);
    assert_eq!(change(&["cedar invited", "op operator shareless"]), PendingChange::Activation);
}

#[test]
fn explicit_threshold_neither_rises_nor_falls() {
    let fixed = |members: &[&str], threshold| Consortium { threshold, threshold_follows: false, ..consortium(members) };
    assert_decryptors(&fixed(&["me shareless", "ada", "op operator"], 2), Some("me"), &[]);
    assert_decryptors(&fixed(&["me", "ada invited"], 1), Some("me"), &[("ada", MembershipChange)]);
}

#[test]
fn removal_counts_only_on_a_service_that_is_not_strict() {
    let lax = |members: &[&str]| Consortium { is_strict: false, ..consortium(members) };
    assert_decryptors(&lax(&["me", "ada"]), Some("me"), &[("ada", Removal)]);
    assert_decryptors(&lax(&["me", "ada invited"]), Some("me"), &[("ada", Removal)]);
    assert_decryptors(&lax(&["me", "ada", "cedar"]), Some("me"), &[]);
    assert_decryptors(&lax(&["ada", "cedar"]), None, &[("ada", Removal), ("cedar", Removal)]);
    assert_decryptors(&consortium(&["ada", "cedar"]), None, &[]);
}

#[test]
fn depositor_without_a_vote_depends_on_the_only_voter() {
    assert_decryptors(&consortium(&["me operator", "ada"]), Some("me"), &[("ada", OnlyVoter)]);
    assert_decryptors(&consortium(&["ada"]), None, &[("ada", OwnShare)]);
}

#[test]
fn activation_raises_the_threshold_and_confirms_the_key() {
    let mut joined = consortium(&["ada", "cedar", "me invited"]);
    let mut demanding = joined.clone();
    joined.acknowledge("me", true, false);
    assert_eq!((joined.epoch().threshold, joined.doubtful_keys()), (2, vec![]));
    demanding.acknowledge("me", false, true);
    assert_eq!((demanding.epoch().threshold, demanding.doubtful_keys()), (3, vec!["me"]));
}

#[test]
fn recorded_epoch_counts_even_if_the_members_look_safe() {
    let recorded = consortium(&["ada"]).epoch();
    let found = consortium(&["me", "ada"]).sole_decryptors(Some("me"), Some(&recorded));
    assert_eq!(found.iter().map(|one| one.means).collect::<Vec<_>>(), [OwnShare]);
}
