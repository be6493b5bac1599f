//! Tests that a restored profile signs nothing until its owner gives consent again (D177).

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    time::{Duration, SystemTime},
};

use crypto::{Curve, SigningKey};

use super::*;

impl Profile {
    /// Replaces the state file with a copy of itself.
    fn restore(&self) {
        let copy = self.directory.path().join("copy");
        fs::copy(&self.file.path, &copy).unwrap();
        fs::rename(copy, &self.file.path).unwrap();
    }
}

#[test]
fn d177_restored_profile_signs_nothing_until_it_resumes() {
    let profile = Profile::new();
    profile.poll(profile.copy("na", 0));
    let withdrawal = AccessWithdrawal::secret("c", "key");
    profile.file.withdraw(&withdrawal).unwrap();
    profile.restore();
    for (events, signed) in [("nab", 2), ("nx", 1), ("nabcd", 4)] {
        assert_eq!(profile.poll(profile.copy(events, signed)), Some(Verdict::Restored));
    }
    assert!(!profile.file.read().unwrap().enforces(&withdrawal));
    // Neither a deposit, an accepted rollback nor a successor ends this.
    let copies = [profile.copy("nad", 2)];
    let end = copies[0].links.last().unwrap().position.clone();
    profile.file.add_lineage("c", &["c".into()], Role::Countersigner).unwrap();
    profile.file.grant(&withdrawal, 1, Some((&end, &copies))).unwrap();
    let diverged = [Divergence { contract: "c".into(), end, contracts: ["c".into()].into(), lost: 0, seqno: 1 }];
    assert!(!profile.file.review(&diverged, true).unwrap());
    assert_eq!(profile.file.hand_over(&copies[0], "me", &Profile::with_role(Role::Successor).offer()).unwrap(), None);
    assert_eq!(profile.poll(profile.copy("nad", 2)), Some(Verdict::Restored));

    profile.file.resume(&profile.copy("nabcd", 4), 40).unwrap();
    assert!(profile.file.read().unwrap().enforces(&withdrawal));
    assert_eq!(profile.poll(profile.copy("nabcde", 4)), Some(Verdict::Signed));
    // The forgotten history's checkpoints say nothing about how much a copy shares with this one.
    assert_eq!(profile.poll(profile.copy("nabxyzuv", 7)), Some(Verdict::Diverged { lost: 6 }));
    profile.restore();
    profile.file.resume(&profile.copy("na", 1), 20).unwrap();
    assert_eq!(profile.lineage().limits_lost_until, Some(40));
}

#[test]
fn d177_renaming_and_changing_the_mode_are_no_restore() {
    let profile = Profile::new();
    fs::set_permissions(&profile.file.path, Permissions::from_mode(0o400)).unwrap();
    let elsewhere = profile.directory.path().join("elsewhere");
    fs::rename(&profile.file.path, &elsewhere).unwrap();
    fs::rename(&elsewhere, &profile.file.path).unwrap();
    assert!(profile.lineage().is_active());
}

#[test]
fn d177_older_content_in_the_same_file_is_a_restore() {
    let profile = Profile::new();
    let backup = fs::read(&profile.file.path).unwrap();
    profile.poll(profile.copy("n", 0));
    fs::write(&profile.file.path, backup).unwrap();
    assert!(profile.lineage().is_restored);
}

#[test]
fn d177_checkpoint_that_the_profile_has_forgotten_reveals_a_snapshot() {
    let profile = Profile::new();
    profile.poll(profile.copy("na", 0));
    assert_eq!(profile.poll(profile.copy("nabc", 3)), Some(Verdict::Restored));
    assert_eq!(profile.poll(profile.copy("nax", 2)), Some(Verdict::Restored));
}

#[test]
fn d177_restored_successor_still_needs_consent() {
    let old = Profile::new();
    let new = Profile::with_role(Role::Successor);
    new.restore();
    assert!(!new.lineage().awaits_consent(), "the old profile still signs, so a withdrawal must wait for it");
    let next = old.file.hand_over(&old.copy("n", 0), "me", &new.offer()).unwrap().unwrap();
    assert!(new.file.receive("c", Some(&next)).unwrap());
    assert_eq!(new.poll(new.copy("nm", 0)), Some(Verdict::Restored));
}

#[test]
fn d177_profile_of_0_3_keeps_signing_unless_it_was_copied() {
    for is_copy in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let key = SigningKey::generate(Curve::P384).unwrap();
        fs::write(directory.path().join("countersigning_privk.pem"), key.to_pem().unwrap().as_bytes()).unwrap();
        let file = StateFile::in_directory(directory.path());
        fs::write(&file.path, r#"{"lineages":{"c":{"contracts":["c"],"position":null}},"withdrawals":[]}"#).unwrap();
        if is_copy {
            let written = File::options().write(true).open(&file.path).unwrap();
            written.set_modified(SystemTime::now() - Duration::from_secs(60)).unwrap();
        }
        let is_detected = is_copy && fs::metadata(&file.path).unwrap().created().is_ok();
        let profile = Profile { directory, file, key: key.public().clone() };
        let expected = if is_detected { Verdict::Restored } else { Verdict::Signed };
        assert_eq!(profile.poll(profile.copy("n", 0)), Some(expected));
        profile.restore();
        assert!(profile.lineage().is_restored);
    }
}
