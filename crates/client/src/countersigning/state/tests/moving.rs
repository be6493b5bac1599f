//! Tests that one key at a time signs for a lineage (D176).

use super::*;

impl Profile {
    fn hand_over_to(&self, next: &Self, events: &str) -> Option<Successor> {
        self.file.hand_over(&self.copy(events, 0), "me", &next.offer()).unwrap()
    }
}

#[test]
fn d176_successor_inherits_the_position_the_withdrawals_and_the_lost_limits() {
    let old = Profile::new();
    let new = Profile::with_role(Role::Successor);
    old.poll(old.copy("nx", 0));
    old.review("na", 1, false);
    old.review("na", 1, true);
    let withdrawal = AccessWithdrawal::secret("c", "table-name");
    old.file.withdraw(&withdrawal).unwrap();
    assert_eq!(new.poll(new.copy("nab", 0)), None, "a successor signs nothing before it has taken over");

    let next = old.hand_over_to(&new, "nab").unwrap();
    assert_eq!(next.position.count, 2);
    assert!(!next.state.contains(&hex::encode("table-name")));
    assert!(!old.file.read().unwrap().enforces(&withdrawal));
    assert_eq!(old.poll(old.copy("nab", 1)), None);

    assert!(new.file.receive("c", Some(&next)).unwrap());
    assert!(new.file.read().unwrap().enforces(&withdrawal));
    assert_eq!(new.lineage().limits_lost_until, Some(7));
    assert!(matches!(new.poll(new.copy("nz", 1)), Some(Verdict::Diverged { .. })));
    assert_eq!(new.poll(new.copy("nabm", 1)), Some(Verdict::Signed));
}

#[test]
fn d176_profile_names_one_successor_and_only_in_a_copy_that_it_follows() {
    let old = Profile::new();
    let [first, second] = [(); 2].map(|()| Profile::with_role(Role::Successor));
    old.poll(old.copy("na", 0));
    assert_eq!(old.hand_over_to(&first, "nb"), None);
    assert!(old.lineage().is_active());
    let sent = old.hand_over_to(&first, "na").unwrap();
    assert_eq!(old.hand_over_to(&second, "na"), None);
    assert_eq!(old.hand_over_to(&first, "nabc").unwrap().position, sent.position);
    assert!(!second.file.receive("c", Some(&sent)).unwrap());
    old.file.leave("c").unwrap();
    assert_eq!(old.hand_over_to(&first, "na"), None);
}

#[test]
fn d176_old_copy_neither_resets_nor_revives_a_successor() {
    let old = Profile::new();
    let new = Profile::with_role(Role::Successor);
    let next = old.hand_over_to(&new, "n").unwrap();
    assert!(new.file.receive("c", Some(&next)).unwrap());
    assert_eq!(new.poll(new.copy("nma", 0)), Some(Verdict::Signed));
    assert!(!new.file.receive("c", Some(&next)).unwrap());
    assert!(matches!(new.poll(new.copy("nmb", 1)), Some(Verdict::Diverged { .. })));

    new.hand_over_to(&Profile::with_role(Role::Successor), "nma").unwrap();
    let (role, _) = new.file.add_lineage("c", &["c".into()], Role::Successor).unwrap();
    assert!(matches!(role, Role::Moved(_)) && !new.file.receive("c", Some(&next)).unwrap());
    assert_eq!(new.poll(new.copy("nmab", 1)), None);
}

#[test]
fn d176_key_signs_only_for_its_own_member_and_not_after_leaving() {
    let profile = Profile::new();
    let mut copy = profile.copy("n", 0);
    copy.countersigners[0].member_id = "other".into();
    assert_eq!(profile.poll(copy), None);
    profile.file.leave("c").unwrap();
    profile.file.add_lineage("c", &["c".into()], Role::Countersigner).unwrap();
    assert_eq!(profile.poll(profile.copy("n", 0)), None);
}

#[test]
fn d176_removal_keeps_the_key_until_the_last_link_is_recorded() {
    for leaves in [false, true] {
        let mut profile = Profile::new();
        let profiles = crate::Profiles::in_directory(profile.directory.path().join("profiles"));
        let directory = profiles.directory().join("me");
        std::fs::create_dir_all(&directory).unwrap();
        profile.file = StateFile::in_directory(&directory);
        profile.key = profile.file.add_lineage("c", &["c".into()], Role::Countersigner).unwrap().1;
        let remove = || {
            std::fs::write(directory.join("profile.json"), "{}").unwrap();
            profiles.remove("me").unwrap();
        };
        let new = Profile::with_role(Role::Successor);
        let next =
            if leaves { profile.file.leave("c").map(|()| None).unwrap() } else { profile.hand_over_to(&new, "n") };
        remove();
        assert!(profile.file.sign_text("c", "last link").unwrap().is_some());
        assert!(!profile.file.receive("c", next.as_ref()).unwrap());

        // A repeated move does not pass the end on to the successor.
        if let Some(repeated) = profile.hand_over_to(&new, "n") {
            assert!(new.file.receive("c", Some(&repeated)).unwrap());
            assert_eq!(new.file.read().unwrap().contracts().count(), 1);
        }
        remove();
        assert!(!directory.exists());
    }
}

#[test]
fn d176_profile_that_has_seen_its_members_departure_signs_for_no_other_copy() {
    let profile = Profile::new();
    assert!(!profile.file.receive("c", None).unwrap());
    assert_eq!(profile.poll(profile.copy("n", 0)), None);

    let directory = tempfile::tempdir().unwrap();
    let bystander = StateFile::in_directory(directory.path());
    assert!(!bystander.receive("c", None).unwrap() && !bystander.path.exists());
}

#[test]
fn d176_refused_nomination_keeps_its_key_and_can_become_a_successor() {
    let profile = Profile::new();
    profile.file.forget_unused("c").unwrap();
    assert!(profile.file.read().unwrap().is_unused());
    let added = profile.file.add_lineage("c", &["c".into()], Role::Successor).unwrap();
    assert_eq!(added, (Role::Successor, profile.key.clone()));
    assert_ne!(profile.file.add_lineage("d", &["d".into()], Role::Countersigner).unwrap().1, profile.key);
}

#[test]
fn d176_key_has_the_passphrase_of_the_member_key() {
    let directory = tempfile::tempdir().unwrap();
    let member_key = directory.path().join("member.pem");
    std::fs::write(&member_key, "-----BEGIN ENCRYPTED PRIVATE KEY-----").unwrap();
    crate::keep_passphrase(&member_key, "secret".to_owned().into());
    let file = StateFile { member_key: Some(member_key), ..StateFile::in_directory(directory.path()) };
    let (_, key) = file.add_lineage("c", &["c".into()], Role::Countersigner).unwrap();
    let stored = directory.path().join(format!("countersigning-{:.16}_privk.pem", key.id()));
    assert!(std::fs::read_to_string(stored).unwrap().contains("ENCRYPTED"));
    key.verify(b"text", &file.sign_text("c", "text").unwrap().unwrap()).unwrap();
}
