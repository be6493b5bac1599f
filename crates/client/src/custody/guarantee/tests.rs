use std::collections::BTreeSet;

use super::*;

fn key(seqno: u64, is_current: bool) -> KeyStatus {
    KeyStatus { name: "rows".into(), seqno, is_current, is_countersigned: true, is_locked: true, is_tied: true }
}

fn standing(keys: Vec<KeyStatus>) -> Standing {
    Standing {
        latest: "study".into(),
        signer: Signer::ThisProfile,
        limits_lost_until: None,
        exposures: BTreeSet::new(),
        keys: Some(keys),
    }
}

fn line(standing: &Standing) -> String {
    Guarantee { gaps: countersigning_gaps(standing), has_tee: true }.to_string()
}

#[test]
fn d183_only_the_countersigning_profile_says_that_the_guarantee_holds() {
    assert_eq!(line(&standing(vec![key(5, false), key(9, true)])), "the guarantee holds for your data");
    for (signer, expected) in [
        (Signer::Nobody, "does not hold, because your data is not locked"),
        (Signer::OtherProfile, "cannot be confirmed, because another profile"),
        (Signer::Restored, "does not hold, because this profile appears to have been restored"),
        (Signer::OtherProfile, "name a successor with your spare key"),
        (Signer::Unapproved, "its constitution or your vote has changed"),
        (Signer::Restored, "withdrawals since the backup, and then give your consent again"),
        (Signer::OtherCopy, "cannot be confirmed, because the service lacks"),
        (Signer::Left, "cannot be confirmed, because you have left"),
    ] {
        let line = line(&Standing { signer, ..standing(vec![key(9, true)]) });
        assert!(line.contains(expected), "{line}");
    }
    assert!(line(&Standing { keys: None, ..standing(Vec::new()) }).contains("Upgrade all nodes"));
}

#[test]
fn d183_deleted_key_is_judged_after_every_step_that_can_still_be_taken() {
    let earlier = KeyStatus { is_locked: false, ..key(5, false) };
    let untied = KeyStatus { is_tied: false, ..key(9, true) };
    let both = line(&standing(vec![earlier.clone(), untied]));
    assert!(both.contains("does not hold for rows, because you allowed a trusted host"), "{both}");
    let alone = line(&standing(vec![earlier, key(9, true)]));
    assert!(alone.contains("does not hold for an earlier key of rows") && !alone.contains("To protect"), "{alone}");
}

#[test]
fn d183_current_keys_are_called_protected_only_if_every_gap_concerns_earlier_ones() {
    let earlier = KeyStatus { is_countersigned: false, is_tied: false, ..key(5, false) };
    for (current, exposure, expected) in [
        (Some(key(9, true)), Exposure::Countersigning, true),
        (Some(key(9, true)), Exposure::Policy, true),
        (Some(key(9, true)), Exposure::CleanRoom, false),
        (Some(key(9, true)), Exposure::Service, false),
        (Some(KeyStatus { is_tied: false, ..key(9, true) }), Exposure::Policy, false),
        (None, Exposure::Countersigning, false),
    ] {
        let keys = current.into_iter().chain([earlier.clone()]).collect();
        let standing = Standing { exposures: [exposure].into(), ..standing(keys) };
        let mut gaps = countersigning_gaps(&standing);
        note_current_keys(&mut gaps, &standing);
        let line = Guarantee { gaps, has_tee: true }.to_string();
        assert_eq!(line.contains("Your current keys are protected"), expected, "{line}");
    }
}

#[test]
fn d183_limits_never_hold_again_for_keys_from_before_a_restore() {
    let after_restore = |keys| line(&Standing { limits_lost_until: Some(7), ..standing(keys) });
    assert!(after_restore(vec![key(7, true)]).contains("for rows, because a restore"));
    assert!(after_restore(vec![key(7, false), key(8, true)]).contains("for an earlier key of rows, because a restore"));
}

#[test]
fn d183_exposure_counts_although_the_service_shows_none() {
    for (exposure, condition) in [
        (Exposure::Service, Condition::Service),
        (Exposure::CleanRoom, Condition::CleanRoom),
        (Exposure::Policy, Condition::CleanRoom),
        (Exposure::Countersigning, Condition::Countersigning),
    ] {
        let exposed = Standing { exposures: [exposure].into(), ..standing(vec![key(9, true)]) };
        let guarantee = Guarantee { gaps: countersigning_gaps(&exposed), has_tee: true };
        assert!(!guarantee.holds() && guarantee.lacks(condition));
        assert_eq!(serde_json::json!(guarantee)["missing"], serde_json::json!(condition));
    }
}

#[test]
fn d183_accepted_risk_is_a_gap_and_advice_is_none() {
    for (concern, expected) in [
        (Concern::UnprovenKey, Some(Condition::Service)),
        (Concern::CustomConstitution, Some(Condition::Service)),
        (Concern::Unchecked, Some(Condition::Service)),
        (Concern::UnidentifiedCleanRoom, Some(Condition::CleanRoom)),
        (Concern::UnrestrictedVerifier, Some(Condition::CleanRoom)),
        (Concern::NoSay, None),
    ] {
        let finding = RiskFinding { is_accepted: true, ..RiskFinding::new(concern, "why") };
        assert_eq!(finding_gap(&finding).map(|gap| gap.condition), expected, "{concern:?}");
    }
}

#[test]
fn d183_only_risks_that_no_later_check_can_dispel_are_recorded() {
    let concerns = [
        Concern::UnattestedProgram,
        Concern::ExistingContract,
        Concern::AutomaticApproval,
        Concern::UnrestrictedVerifier,
        Concern::UnlockedKey,
    ];
    let broken = Exposure::caused_by(&concerns.map(|concern| RiskFinding::new(concern, "why")));
    assert_eq!(broken, [Exposure::Service, Exposure::CleanRoom]);
}
