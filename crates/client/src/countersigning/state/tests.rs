mod locks;
mod moving;
mod restores;

use crypto::PublicKey;
use protocol::countersigning::{Link, Successor};

use super::*;

struct Profile {
    directory: tempfile::TempDir,
    file: StateFile,
    key: PublicKey,
}

impl Profile {
    fn new() -> Self {
        Self::with_role(Role::Countersigner)
    }

    fn with_role(role: Role) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = StateFile::in_directory(directory.path());
        let (_, key) = file.add_lineage("c", &["c".into()], role).unwrap();
        Self { directory, file, key }
    }

    /// Returns a copy of the service with one link for each letter, in which the profile has signed `signed` links.
    fn copy(&self, events: &str, signed: u64) -> ChainStatus {
        let mut position = Position::default();
        let mut links = Vec::new();
        for event in events.bytes() {
            position = position.extended(&[event]);
            links.push(Link {
                position: position.clone(),
                withdrawn_by: (event == b'w').then(|| "me".into()),
                ..Link::default()
            });
        }
        links.retain(|link| link.position.count >= signed);
        ChainStatus {
            contract_id: "c".into(),
            successors: Vec::new(),
            valid_until: Some(100),
            count: position.count,
            countersigners: vec![CountersignerStatus {
                member_id: "me".into(),
                key_id: self.key.id(),
                count: signed,
                last_withdrawal: None,
            }],
            links,
            lacks_withdrawal: false,
            locks: None,
        }
    }

    /// Like [`Self::copy`], after the contract `d` has replaced `c`.
    fn replaced(&self, events: &str, signed: u64) -> ChainStatus {
        ChainStatus { successors: vec!["d".into()], ..self.copy(events, signed) }
    }

    fn answer(&self, before: &State, copy: ChainStatus, now: i64) -> Option<Verdict> {
        let copies = [copy];
        let (_, verdict, checkpoint) = self.file.sign(before, &copies, ("me", &BTreeMap::new()), now).unwrap().pop()?;
        assert_eq!(checkpoint.is_some(), verdict == Verdict::Signed);
        Some(verdict)
    }

    fn offer(&self) -> SuccessorKeys {
        self.file.offer("c", &["c".into()]).unwrap().unwrap()
    }

    fn lineage(&self) -> Lineage {
        self.file.read().unwrap().lineage("c").unwrap().clone()
    }

    fn poll(&self, copy: ChainStatus) -> Option<Verdict> {
        self.answer(&self.file.read().unwrap(), copy, 0)
    }
}

/// A process that is killed leaves only the file, so a kill is the same as never taking the next step.
#[test]
fn d153_two_copies_never_both_obtain_a_signature() {
    // Each of two processes reads the file and then decides, for its own copy, in every order.
    for order in ["aAbB", "abAB", "abBA", "baAB", "baBA", "bBaA"] {
        for killed_after in 0..=order.len() {
            let profile = Profile::new();
            assert_eq!(profile.poll(profile.copy("n", 0)), Some(Verdict::Signed));
            let mut read = BTreeMap::new();
            let mut signed = BTreeSet::new();
            for step in order.chars().take(killed_after).chain("bBaAbB".chars()) {
                let copy = step.to_ascii_lowercase();
                if step == copy {
                    read.insert(copy, profile.file.read().unwrap());
                } else if profile.answer(&read[&copy], profile.copy(&format!("n{copy}"), 1), 0) == Some(Verdict::Signed)
                {
                    signed.insert(copy);
                }
            }
            assert_eq!(signed.len(), 1, "{order} {killed_after}");
        }
    }
}

#[test]
fn d153_copy_that_lacks_a_signed_link_is_refused_until_the_loss_is_accepted() {
    let profile = Profile::new();
    assert_eq!(profile.poll(profile.copy("nab", 0)), Some(Verdict::Signed));
    assert_eq!(profile.poll(profile.copy("nab", 3)), None);
    for other in ["n", "na", "nac", "nacd"] {
        assert_eq!(profile.poll(profile.copy(other, 1)), Some(Verdict::Diverged { lost: 2 }));
    }
    let copy = |events, lost| {
        let end = profile.copy(events, 1).links.pop().unwrap().position;
        [Divergence { contract: "c".into(), end, contracts: ["c".into()].into(), lost, seqno: 7 }]
    };
    // The host shows a small loss, and then has an older copy answer the acceptance.
    assert!(!profile.file.review(&copy("na", 1), false).unwrap());
    assert!(!profile.file.review(&copy("nac", 2), true).unwrap());
    assert!(profile.file.review(&copy("nac", 2), true).unwrap());
    assert!(matches!(profile.poll(profile.copy("nz", 1)), Some(Verdict::Diverged { .. })));
    assert_eq!(profile.poll(profile.copy("nacd", 1)), Some(Verdict::Signed));
    assert!(matches!(profile.poll(profile.copy("nabxyz", 3)), Some(Verdict::Diverged { .. })));
}

#[test]
fn d153_local_withdrawal_stops_every_copy_that_lacks_it() {
    let profile = Profile::new();
    profile.poll(profile.replaced("n", 0));
    let before = profile.file.read().unwrap();
    let withdrawal = AccessWithdrawal::secret("d", "key");
    profile.file.withdraw(&withdrawal).unwrap();
    assert_eq!(profile.answer(&before, profile.replaced("na", 1), 0), None);

    let state = profile.file.read().unwrap();
    assert!(state.enforces(&withdrawal) && !state.enforces(&AccessWithdrawal::contract("d")));
    assert_eq!(state.withdrawn_items()[0].contract_id, "c");
    let ignoring = ChainStatus { lacks_withdrawal: true, ..profile.replaced("na", 1) };
    assert_eq!(profile.poll(ignoring), Some(Verdict::Withdrawn));
    assert_eq!(profile.poll(profile.replaced("nw", 1)), Some(Verdict::Signed));
    assert!(profile.file.read().unwrap().enforces(&withdrawal));
    // A grant that was sent before the second decision undoes only the first.
    let same = AccessWithdrawal::secret("c", "key");
    profile.file.withdraw(&same).unwrap();
    profile.file.grant(&same, 1, None).unwrap();
    assert!(profile.file.read().unwrap().enforces(&withdrawal));
    profile.file.grant(&same, 2, None).unwrap();
    assert!(profile.file.read().unwrap().withdrawn_items().is_empty());
    // The response to a duplicate of that grant arrives after a third decision.
    profile.file.withdraw(&same).unwrap();
    profile.file.grant(&same, 2, None).unwrap();
    assert!(profile.file.read().unwrap().enforces(&withdrawal));
}

#[test]
fn d153_new_deposit_does_not_revive_a_deleted_key_in_another_copy() {
    let profile = Profile::new();
    profile.poll(profile.copy("na", 0));
    let withdrawal = AccessWithdrawal::secret("c", "key");
    profile.file.withdraw(&withdrawal).unwrap();
    for (events, is_lifted) in [("nd", false), ("nad", true)] {
        let copies = [profile.copy(events, 1)];
        let link = &copies[0].links.last().unwrap().position;
        profile.file.grant(&withdrawal, 1, Some((link, &copies))).unwrap();
        assert_eq!(profile.file.read().unwrap().enforces(&withdrawal), !is_lifted);
    }
    assert_eq!(profile.poll(profile.copy("nab", 2)), Some(Verdict::Diverged { lost: 1 }));
    assert_eq!(profile.poll(profile.copy("nadb", 2)), Some(Verdict::Signed));
}

#[test]
fn d153_postdated_request_waits_for_its_time() {
    let profile = Profile::new();
    let mut copy = profile.copy("na", 0);
    copy.links[1].held_since = Some(350_000);
    let state = profile.file.read().unwrap();
    assert_eq!(profile.answer(&state, copy.clone(), 49), Some(Verdict::Postdated));
    assert_eq!(profile.answer(&state, copy, 50), Some(Verdict::Signed));
}

#[test]
fn d153_expired_contract_gets_signatures_only_for_withdrawals() {
    let profile = Profile::new();
    profile.poll(profile.copy("n", 0));
    let state = profile.file.read().unwrap();
    assert_eq!(profile.answer(&state, profile.copy("naw", 1), 100), Some(Verdict::Expired));
    assert_eq!(profile.answer(&state, profile.copy("nw", 1), 100), Some(Verdict::Signed));
}

impl Profile {
    /// Polls a diverged copy and reviews its loss. Returns the loss, and whether the profile follows the copy.
    fn review(&self, events: &str, signed: u64, accepts: bool) -> (u64, bool) {
        let copy = self.copy(events, signed);
        self.review_copy(copy, accepts)
    }

    fn review_copy(&self, copy: ChainStatus, accepts: bool) -> (u64, bool) {
        let end = copy.links.last().unwrap().position.clone();
        let contracts = copy.contracts().cloned().collect();
        let Some(Verdict::Diverged { lost }) = self.poll(copy) else {
            panic!("the copy has not diverged");
        };
        let contract = "c".into();
        (lost, self.file.review(&[Divergence { contract, end, contracts, lost, seqno: 7 }], accepts).unwrap())
    }
}

#[test]
fn d155_shown_loss_lapses_once_the_real_copy_responds() {
    let profile = Profile::new();
    profile.poll(profile.copy("nabc", 0));
    assert_eq!(profile.review("n", 1, false), (3, false));
    assert_eq!(profile.poll(profile.copy("nabc", 4)), None);
    assert_eq!(profile.review("n", 1, true), (3, false));
}

#[test]
fn d155_return_to_an_abandoned_history_shows_everything_signed_since() {
    let profile = Profile::new();
    profile.poll(profile.copy("nabcde", 0));
    profile.review("n", 1, false);
    assert_eq!(profile.review("n", 1, true), (5, true));
    assert_eq!(profile.poll(profile.copy("nxyz", 1)), Some(Verdict::Signed));
    assert_eq!(profile.review("nabcde", 6, false), (3, false));
}

#[test]
fn d153_grant_does_not_count_a_withdrawal_that_was_decided_after_it_began() {
    let profile = Profile::new();
    let withdrawal = |contract: &str| AccessWithdrawal::new(contract, ConsentItem::Execution);
    profile.file.withdraw(&withdrawal("c")).unwrap();
    let began = profile.file.read().unwrap();
    profile.file.withdraw(&withdrawal("c")).unwrap();
    profile.file.add_lineage("c", &["next".into()], Role::Countersigner).unwrap();
    let later = profile.file.read().unwrap();
    assert_eq!(began.decisions_with_lineages_of(later, &withdrawal("next")), 1);
}

#[test]
fn d241_copy_that_lacks_a_known_replacement_has_diverged() {
    let profile = Profile::new();
    let before = profile.file.read().unwrap();
    assert_eq!(profile.poll(profile.replaced("n", 0)), Some(Verdict::Signed));
    assert_eq!(profile.answer(&before, profile.copy("na", 1), 0), None);
    let withdrawal = AccessWithdrawal::secret("d", "key");
    profile.file.withdraw(&withdrawal).unwrap();
    assert!(!profile.lineage().follows(&profile.copy("na", 1), "me"));
    assert_eq!(profile.review("na", 1, false), (1, false));
    assert_eq!(profile.review("na", 1, true), (1, true));

    // The accepted copy continues, without the limits but with the withdrawals of the lost replacement.
    assert_eq!(profile.poll(profile.copy("nab", 1)), Some(Verdict::Signed));
    assert_eq!(profile.lineage().limits_lost_until, Some(7));
    assert_eq!(profile.file.read().unwrap().withdrawn_items()[0].contract_id, "c");
    assert_eq!(profile.poll(profile.replaced("nabc", 3)), Some(Verdict::Signed));
    assert!(matches!(profile.poll(profile.copy("nabcd", 4)), Some(Verdict::Diverged { .. })));
}
