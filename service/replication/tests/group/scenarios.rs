//! Single-scenario tests: losing the leader, a returning node, a large transaction on a slow link, and leaving the
//! group.

use std::{collections::BTreeSet, time::Duration};

use fastrand::Rng;
use replication::{
    GroupError, GroupRole, MAX_MESSAGE, Replica, SubmitError,
    failpoints::{self, Failpoint},
};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    common::{Keys, has, write},
    seeds::sample_step,
    service::{Service, names, put},
};

#[tokio::test(start_paused = true)]
async fn new_leader_is_elected_within_seconds_of_leader_loss() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let first = service.node("a");
    let written = put(&first, "before").await.unwrap();
    service.board.isolate("a");
    let begin = Instant::now();
    let uncertain = tokio::spawn({
        let first = first.clone();
        async move { put(&first, "uncertain").await }
    });
    let next = service.next_leader("a").await;
    assert!(begin.elapsed() < Duration::from_secs(3), "{:?}", begin.elapsed());
    let leader = service.node(&next);
    let last = put(&leader, "after").await.unwrap();
    assert!(has(&leader.committed().state, "before", b"value", written));
    assert_eq!(leader.group().leader, Some(next.clone()));
    // The isolated leader rejects transactions instead of leaving them waiting.
    assert!(matches!(uncertain.await.unwrap(), Err(SubmitError::Unconfirmed)));
    assert!(matches!(put(&first, "lost").await, Err(SubmitError::NoQuorum)));
    // The former leader rejoins as a follower, without deposing the new leader.
    let term = leader.group().term;
    service.board.heal();
    timeout(Duration::from_secs(5), first.wait_for_commit(last.seqno)).await.unwrap().unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!((first.group().role, leader.group().term), (GroupRole::Follower, term));
}

/// Tells a leader about a later term, without sending it any entries.
async fn depose(leader: &Replica) {
    let heartbeat = openraft::raft::AppendEntriesRequest {
        vote: openraft::Vote::new_committed(leader.group().term + 1, replication::raft_id("b")),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    leader.raft().append_entries(heartbeat).await.unwrap();
}

/// The next replicated batch or term also drops this secret, so the cluster simulation cannot detect the failpoint.
#[tokio::test(start_paused = true)]
async fn deposed_leader_drops_the_secret_of_its_uncommitted_rekey() {
    for failpoint in [Some(Failpoint::UncommittedSecretKept), None] {
        failpoints::enable(failpoint);
        let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
        let leader = service.node("a");
        service.board.isolate("a");
        let rekey = Keys::new().rekey(&leader);
        let deposed = async {
            sleep(Duration::from_millis(1)).await;
            assert_eq!(leader.secrets().iter().count(), 2);
            depose(&leader).await;
        };
        let (rekeyed, ()) = tokio::join!(leader.submit(rekey), deposed);
        assert!(matches!(rekeyed, Err(SubmitError::Unconfirmed)), "{rekeyed:?}");
        assert_eq!(leader.secrets().iter().count(), if failpoint.is_some() { 2 } else { 1 });
    }
}

#[tokio::test(start_paused = true)]
async fn d109_deposed_leader_answers_its_whole_pipeline_and_still_stops() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let leader = service.node("a");
    put(&leader, "before").await.unwrap();
    service.board.isolate("a");
    let mut writes = Vec::new();
    for key in ["proposed", "overlapping", "unsealed"] {
        let leader = leader.clone();
        writes.push(tokio::spawn(async move { put(&leader, key).await }));
        sleep(Duration::from_millis(1)).await;
    }
    let deposed = async {
        sleep(Duration::from_millis(1)).await;
        depose(&leader).await;
    };
    let (stopped, ()) = tokio::join!(timeout(Duration::from_millis(100), leader.stop()), deposed);
    stopped.unwrap().unwrap();
    let unsealed = writes.pop().unwrap().await.unwrap();
    assert!(matches!(unsealed, Err(SubmitError::NotLeader)), "{unsealed:?}");
    for proposed in writes {
        assert!(matches!(proposed.await.unwrap(), Err(SubmitError::Unconfirmed)));
    }
}

#[tokio::test(start_paused = true)]
async fn exited_leader_is_replaced_within_about_one_second() {
    for seed in 0..20 {
        let service = Service::create(&["a", "b", "c"], Rng::with_seed(seed)).await;
        sleep(Duration::from_millis(3_000 + 17 * seed)).await;
        service.board.isolate("a");
        service.board.lock().ended.insert("a".into());
        let begin = Instant::now();
        service.next_leader("a").await;
        assert!(begin.elapsed() < Duration::from_millis(1_300), "seed {seed}: {:?}", begin.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn status_reports_unreachable_leader_and_members() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let hears_leader = || ["a", "b", "c"].map(|name| service.node(name).group().hears_leader);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(hears_leader(), [true; 3]);
    service.board.isolate("a");
    let next = service.next_leader("a").await;
    sleep(Duration::from_secs(40)).await;
    // The isolated former leader has never responded to the new leader, which must therefore report it as silent ever
    // since the election.
    let members = service.node(&next).group().members;
    let silence = |name: &str| members[name].silence.map(|silence| silence.as_secs());
    let other = if next == "b" { "c" } else { "b" };
    assert!(silence("a").is_some_and(|silence| (38..=40).contains(&silence)), "{members:?}");
    assert_eq!((silence(other), silence(&next)), (Some(0), None));
    assert_eq!(hears_leader(), [false, true, true]);
    service.board.isolate(&next);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(hears_leader(), [false; 3]);
    service.board.heal();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(hears_leader(), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn returning_follower_does_not_depose_leader() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let leader = service.node("a");
    let term = leader.group().term;
    service.board.isolate("b");
    sleep(Duration::from_secs(30)).await;
    service.board.heal();
    sleep(Duration::from_secs(10)).await;
    put(&leader, "key").await.unwrap();
    assert_eq!((leader.group().role, leader.group().term), (GroupRole::Leader, term));
}

#[tokio::test(start_paused = true)]
async fn large_transaction_on_slow_link_commits_in_same_term() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let leader = service.node("a");
    let term = leader.group().term;
    // 20 Mbit/s.
    service.board.lock().speed = 2_500;
    let value = vec![7; 7 << 20];
    let begin = Instant::now();
    let tx_id = leader.submit(write(leader.committed().state.clone(), "large", &value)).await.unwrap();
    assert!(begin.elapsed() < Duration::from_secs(12), "{:?}", begin.elapsed());
    timeout(Duration::from_secs(20), service.node("b").wait_for_commit(tx_id.seqno)).await.unwrap().unwrap();
    assert_eq!(leader.group().term, term);
    assert!(service.board.lock().largest <= MAX_MESSAGE);
}

#[tokio::test(start_paused = true)]
async fn leader_must_hand_over_before_removal() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let first = service.node("a");
    assert_eq!(first.remove_members(&names(&["a"])).await, Err(GroupError::IsLeader));
    sleep(Duration::from_secs(3)).await;
    let begin = Instant::now();
    first.hand_over("b").await.unwrap();
    assert_eq!(service.next_leader("a").await, "b");
    assert!(begin.elapsed() < Duration::from_secs(1), "{:?}", begin.elapsed());
    let second = service.node("b");
    second.remove_members(&names(&["a"])).await.unwrap();
    put(&second, "key").await.unwrap();
    assert_eq!(second.group().members.into_keys().collect::<BTreeSet<_>>(), names(&["b", "c"]));
    assert_eq!(first.add_learner("d").await, Err(GroupError::NotLeader));
}

#[tokio::test(start_paused = true)]
async fn leadership_can_be_handed_back_and_forth() {
    for delay in (1..=15).step_by(sample_step(7)) {
        let service = Service::create(&["a", "b", "c"], Rng::with_seed(delay)).await;
        service.board.lock().delay = delay;
        sleep(Duration::from_secs(3)).await;
        for (leader, next) in [("a", "b"), ("b", "a")].into_iter().cycle().take(10) {
            let begin = Instant::now();
            service.node(leader).hand_over(next).await.unwrap();
            assert_eq!(service.next_leader(leader).await, next);
            assert!(begin.elapsed() < Duration::from_millis(1200), "delay {delay}, {next}: {:?}", begin.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn demoted_leader_is_replaced() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let first = service.node("a");
    first.set_voters(&names(&["b"])).await.unwrap();
    let begin = Instant::now();
    assert_eq!(service.next_leader("a").await, "b");
    assert!(begin.elapsed() < Duration::from_secs(1), "{:?}", begin.elapsed());
    put(&service.node("b"), "key").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn next_leader_completes_interrupted_voter_change() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let first = service.node("a");
    service.join("d", &first).await;
    let wanted = names(&["b", "c", "d"]);
    let changing = tokio::spawn({
        let first = first.clone();
        let wanted = wanted.clone();
        async move { first.set_voters(&wanted).await }
    });
    // A voter change consists of two Raft log entries. Isolate the leader once the other nodes have the first entry, so
    // that they never receive the second.
    while !service.node("b").group().is_changing {
        sleep(Duration::from_micros(100)).await;
    }
    service.board.isolate("a");
    changing.abort();
    let next = service.next_leader("a").await;
    let leader = service.node(&next);
    put(&leader, "key").await.unwrap();
    sleep(Duration::from_secs(30)).await;
    assert!(leader.group().is_changing, "openraft does not end it");
    leader.set_voters(&wanted).await.unwrap();
    let group = leader.group();
    let voters = group.members.iter().filter(|(_, member)| member.is_voter).map(|(name, _)| name.clone());
    assert_eq!((group.is_changing, voters.collect::<BTreeSet<_>>()), (false, wanted));
}

#[tokio::test(start_paused = true)]
async fn voter_change_discarded_by_next_leader_fails_when_term_ends() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(1)).await;
    let first = service.node("a");
    service.board.isolate("a");
    let begin = Instant::now();
    let changing = tokio::spawn(async move { first.set_voters(&names(&["a", "b"])).await });
    service.next_leader("a").await;
    service.board.heal();
    assert_eq!(changing.await.unwrap(), Err(GroupError::Unconfirmed));
    assert!(begin.elapsed() < Duration::from_secs(5), "{:?}", begin.elapsed());
}

/// The leader resends a lost append after 0.4, 1.2 and 2.8 s. An outage that ends just after one of these attempts must
/// not leave the follower waiting for the next one.
#[tokio::test(start_paused = true)]
async fn follower_catches_up_promptly_whenever_its_outage_ends() {
    let service = Service::create(&["a", "b", "c"], Rng::with_seed(0)).await;
    for outage in (2_750..3_050).step_by(20) {
        service.board.isolate("c");
        let written = put(&service.node("a"), "missed").await.unwrap();
        sleep(Duration::from_millis(outage)).await;
        service.board.heal();
        let begin = Instant::now();
        service.node("c").wait_for_commit(written.seqno).await.unwrap();
        let waited = begin.elapsed();
        assert!(waited < Duration::from_secs(1), "outage of {outage} ms: {waited:?}");
    }
}
