//! Tests ledger rekeying and recovery shares, using only the ledger directory and the members' keys.

mod circle;
mod decryption;
mod failover;
pub(crate) mod founded;
pub(crate) mod histories;
pub(crate) mod other_program;
mod strict;

use std::collections::BTreeSet;

use circle::{OWNER, RecoveryConsortium};
use serde_json::{Value, json};
use suites::chunks::Entry;
use suites::secrets::{RecoveryShareSet, open_with};
use suites::{API_VERSION, Member, Node, Result, SeededRng, Settings, action, copy_directory};

const KILL_ROUNDS: u64 = 10;

fn seqno(transaction: &str) -> Result<u64> {
    Ok(transaction.split('.').nth(1).ok_or("no transaction id")?.parse()?)
}

#[tokio::test]
async fn latest_shares_recover_all_secrets_across_rekeys_and_restarts() -> Result<()> {
    let mut circle = RecoveryConsortium::open("rekey-chain").await?;
    let mut written = vec![circle.write("a").await?];
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    written.push(circle.write("b").await?);
    circle.restart().await?;
    written.push(circle.write("c").await?);
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    written.push(circle.write("d").await?);
    circle.node.stop().await?;
    circle.node.start().await?;
    written.push(circle.write("e").await?);
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    written.push(circle.write("f").await?);

    let (entries, secrets) = circle.read_all()?;
    assert_eq!(secrets.count(), 7, "one of the founding, one of the opening, three of rekeys, two of resumes");
    let under: BTreeSet<_> = written.iter().map(|id| secrets.for_seqno(seqno(id)?)).collect::<Result<_>>()?;
    assert_eq!(under.len(), 6, "a transaction was written under each of them");

    let issued = RecoveryShareSet::last(&entries)?;
    let latest = circle.unwrap_as_owner(&issued)?;
    let shares = (0..OWNER).map(|number| circle.share(&issued, number)).collect::<Result<Vec<_>>>()?;
    for (one, other) in [(0, 1), (0, 2), (2, 1)] {
        assert_eq!(issued.unwrap(&[shares[one].clone(), shares[other].clone()])?, latest);
    }
    assert_eq!(issued.unwrap(&shares)?, latest);
    assert!(shares.iter().all(|share| issued.unwrap(std::slice::from_ref(share)).is_err()), "one share is not enough");

    // Each receipt discloses commit evidence derived from the ledger secret that was in use at the time.
    for id in &written {
        let receipt = circle.api()?.get(&format!("/node/receipt?transaction_id={id}")).await?.expect_status(200)?;
        let expected = secrets.commit_evidence(&entries[usize::try_from(seqno(id)?)? - 1])?;
        assert_eq!(receipt.json()?["leaf_components"]["commit_evidence"], expected, "{id}");
    }
    circle.node.stop().await?;
    circle.check_with_python()
}

#[tokio::test]
async fn removed_share_holder_cannot_decrypt_later_transactions() -> Result<()> {
    let circle = RecoveryConsortium::open("rekey-removal").await?;
    circle.write("before").await?;
    let old = RecoveryShareSet::last(&circle.entries()?)?;
    let removed = circle.id(2).to_owned();
    let theirs = circle.share(&old, 2)?;
    let accomplice = circle.share(&old, 1)?;

    circle.pass("remove_member", json!({ "member_id": removed })).await?;
    let after = circle.write("after").await?;
    let (entries, secrets) = circle.read_all()?;
    let new = RecoveryShareSet::last(&entries)?;
    assert!(new.seqno > old.seqno && new.holders().all(|holder| holder != removed));
    assert_eq!(new.holders().count(), 3);
    let path = format!("/gov/recovery/encrypted-shares/{removed}?{API_VERSION}");
    assert_eq!(circle.api()?.get(&path).await?.status, 404);

    // The old shares together yield the old secret, which only encrypts transactions from the opening to the removal.
    let known = old.unwrap(&[theirs.clone(), accomplice.clone()])?;
    for entry in &entries {
        assert_eq!(
            open_with(known, entry).is_ok(),
            old.seqno < entry.seqno && entry.seqno <= new.seqno,
            "{}",
            entry.id()
        );
    }
    assert!(seqno(&after)? > new.seqno && secrets.for_seqno(seqno(&after)?)? != known);
    // The old shares do not yield the new secret, even when combined with a remaining member's new share.
    let fresh = circle.share(&new, 1)?;
    for shares in [vec![theirs.clone()], vec![theirs.clone(), accomplice], vec![theirs, fresh]] {
        assert!(new.unwrap(&shares).is_err());
    }
    Ok(())
}

/// Checks that exactly one new share set was issued to `holders` members, and that it unwraps the secret used for later
/// transactions.
async fn expect_fresh_shares(circle: &RecoveryConsortium, count: &mut usize, holders: usize, what: &str) -> Result<()> {
    let next = circle.write(&format!("after-{count}")).await?;
    let (entries, secrets) = circle.read_all()?;
    let all = RecoveryShareSet::all(&entries)?;
    assert_eq!(all.len(), *count + 1, "{what}: shares are issued once");
    let issued = all.last().ok_or("no shares")?;
    assert_eq!(issued.holders().count(), holders, "{what}");
    assert_eq!(
        circle.unwrap_as_owner(issued)?,
        secrets.for_seqno(seqno(&next)?)?,
        "{what}: they unwrap the secret that is in use"
    );
    *count += 1;
    Ok(())
}

#[tokio::test]
async fn shares_are_reissued_when_holders_or_secrets_change() -> Result<()> {
    let mut circle = RecoveryConsortium::start("rekey-shares").await?;
    circle.consortium.activate(&circle.api()?).await?;
    assert!(RecoveryShareSet::all(&circle.entries()?)?.is_empty(), "nobody holds anything before the service is open");
    circle.consortium.open(&circle.node).await?;
    let mut count = 0;
    expect_fresh_shares(&circle, &mut count, 4, "opening").await?;
    circle.pass("trigger_recovery_shares_refresh", Value::Null).await?;
    expect_fresh_shares(&circle, &mut count, 4, "trigger_recovery_shares_refresh").await?;
    circle.pass("set_recovery_threshold", json!({"recovery_threshold": 3})).await?;
    expect_fresh_shares(&circle, &mut count, 4, "another threshold").await?;
    let issued = RecoveryShareSet::last(&circle.entries()?)?;
    let shares = (0..3).map(|number| circle.share(&issued, number)).collect::<Result<Vec<_>>>()?;
    assert!(issued.unwrap(&shares).is_ok() && issued.unwrap(&shares[..2]).is_err(), "three are needed now");

    let directory = circle.node.directory().to_path_buf();
    let (public, private) = crypto::wrap::generate_rsa_pair()?;
    let newcomer = Member::create(&directory, "newcomer")?;
    let certificate = std::fs::read_to_string(&newcomer.certificate_file)?;
    circle.pass("set_member", json!({"cert": certificate, "encryption_pub_key": public})).await?;
    assert_eq!(
        RecoveryShareSet::all(&circle.entries()?)?.len(),
        count,
        "one who has not confirmed the state holds nothing"
    );
    circle.consortium.acknowledge(&circle.api()?, &newcomer).await?;
    circle.keys.insert(newcomer.id.clone(), private.to_string());
    circle.consortium.members.push(newcomer);
    expect_fresh_shares(&circle, &mut count, 5, "activation of a holder").await?;

    let gone = circle.id(0).to_owned();
    circle.pass("remove_member", json!({ "member_id": gone })).await?;
    circle.consortium.members.remove(0);
    let owner = circle.consortium.members.iter().position(|member| member.name == "member3").ok_or("no owner")?;
    circle.consortium.members.swap(owner, OWNER);
    expect_fresh_shares(&circle, &mut count, 4, "removal of a holder").await?;
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    expect_fresh_shares(&circle, &mut count, 4, "rekey").await?;
    circle.restart().await?;
    expect_fresh_shares(&circle, &mut count, 4, "resume").await?;
    Ok(())
}

/// Checks how rekey actions combine within a single proposal, whose effects form one transaction.
#[tokio::test]
async fn proposal_rekeys_once_and_only_while_service_is_open() -> Result<()> {
    let circle = RecoveryConsortium::start("rekey-once").await?;
    let api = circle.api()?;
    circle.consortium.activate(&api).await?;
    let rekey = || action("trigger_ledger_rekey", &Value::Null);
    let certificate = std::fs::read_to_string(circle.node.service_certificate())?;
    let open = || action("transition_service_to_open", &json!({"next_service_identity": certificate}));
    for actions in [vec![rekey()], vec![rekey(), open()]] {
        let refused = circle.consortium.pass(&api, &actions).await.unwrap_err().to_string();
        assert!(refused.contains("Failed") && refused.contains("only while the service is open"), "{refused}");
    }
    assert_eq!(circle.node.read_ledger()?.iter().filter(|entry| writes_chain(entry)).count(), 0);
    circle.consortium.pass(&api, &[open(), rekey()]).await?;
    circle.write("a").await?;
    let (_, secrets) = circle.read_all()?;
    assert_eq!(secrets.count(), 2);
    let refresh = action("trigger_recovery_shares_refresh", &Value::Null);
    circle.consortium.pass(&api, &[rekey(), refresh, rekey()]).await?;
    circle.write("b").await?;
    let (entries, secrets) = circle.read_all()?;
    assert_eq!(secrets.count(), 3, "two rekeys in one transaction are one");
    assert_eq!(RecoveryShareSet::all(&entries)?.len(), 2);
    circle.check_with_python()
}

fn writes_chain(entry: &Entry) -> bool {
    let tables = entry.public_tables().unwrap_or_default();
    tables.contains_key("public:ccf.internal.historical_encrypted_ledger_secret")
}

/// Rekeys and share refreshes run concurrently, each resolved by a different member's vote.
#[tokio::test]
async fn shares_refreshed_during_rekey_unwrap_latest_secret() -> Result<()> {
    let circle = RecoveryConsortium::open("rekey-race").await?;
    let api = circle.api()?;
    let mut rekeys = 0;
    for round in 0..3 {
        let names = ["trigger_ledger_rekey", "trigger_recovery_shares_refresh", "trigger_ledger_rekey"];
        let mut proposals = Vec::new();
        for (last, name) in names.iter().enumerate() {
            let proposed = circle.consortium.propose(&api, last, &[action(name, &Value::Null)]).await?.json()?;
            let id = proposed["proposalId"].as_str().ok_or("the answer names no proposal")?.to_owned();
            for other in (0..=OWNER).filter(|other| *other != last) {
                circle.consortium.accept(&api, other, &id).await?;
            }
            proposals.push(id);
        }
        let vote = |last: usize| circle.consortium.accept(&api, last, &proposals[last]);
        let beside = format!("beside-{round}");
        let (a, b, c, _) = tokio::join!(vote(0), vote(1), vote(2), circle.write(&beside));
        for answer in [a?, b?, c?] {
            assert_eq!(answer.json()?["proposalState"], "Accepted");
        }
        rekeys += 2;
        let (entries, secrets) = circle.read_all()?;
        assert_eq!(secrets.count(), rekeys + 2, "the founding and the opening add one each");
        let last = entries.last().ok_or("an empty ledger")?;
        assert_eq!(circle.unwrap_as_owner(&RecoveryShareSet::last(&entries)?)?, secrets.for_seqno(last.seqno)?);
    }
    Ok(())
}

/// The host copies a running node's disk just after a rekey, and runs both copies. They use the same transaction IDs,
/// in the same view where possible, and each performs its own rekeys.
#[tokio::test]
async fn forked_copies_share_no_secret_after_rekey() -> Result<()> {
    let mut circle = RecoveryConsortium::open("rekey-copies").await?;
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    let place = circle.node.directory().with_file_name("copy");
    circle.node.run_while_suspended(|| copy_directory(circle.node.directory(), &place))?;
    circle.write("ahead-of-the-copy").await?;
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    circle.write("and-further").await?;
    circle.restart().await?;
    circle.write("again").await?;
    let (ours, secrets) = circle.read_all()?;

    let keys = circle.node.directory().with_file_name("");
    circle.node.kill()?;
    circle.node = Node::prepare(&place, &keys, Settings::on_free_port()?)?;
    circle.node.start().await?;
    circle.write("only-here").await?;
    circle.pass("trigger_ledger_rekey", Value::Null).await?;
    // Write until the disk copy reaches the sequence numbers that the original node has used since its restart, so that
    // both use the same transaction IDs.
    for number in 0..16 {
        circle.write(&format!("and-here-{number}")).await?;
    }
    let (theirs, other_secrets) = circle.read_all()?;
    let common = ours.iter().zip(&theirs).take_while(|(one, other)| one == other).count();
    assert!(ours.len() > common + 10 && theirs.len() > common + 10);
    let mut alike = 0;
    for entry in &theirs[common..] {
        let secret = other_secrets.for_seqno(entry.seqno)?;
        assert!(secrets.all().all(|known| *known != secret), "{} is under a secret of the original", entry.id());
        alike += ours[common..].iter().filter(|our_entry| our_entry.iv == entry.iv).count();
    }
    assert!(alike > 0, "the copies never came to the same IV, so this says nothing");
    Ok(())
}

/// Kills the node at random moments during rekeys and writes. Every acknowledged write must remain decryptable through
/// the chain of ledger secrets, whether or not the interrupted rekey took effect.
#[tokio::test]
async fn kill_during_rekey_loses_no_secret() -> Result<()> {
    let mut circle = RecoveryConsortium::open("rekey-kill").await?;
    let mut dice = SeededRng::roll()?;
    let mut answered = Vec::new();
    let mut rekeys = 0;
    for round in 0..KILL_ROUNDS {
        let api = circle.api()?;
        let rekey = [action("trigger_ledger_rekey", &Value::Null)];
        let proposed = circle.consortium.propose(&api, 0, &rekey).await?.json()?;
        let id = proposed["proposalId"].as_str().ok_or("the answer names no proposal")?.to_owned();
        for member in 0..OWNER {
            circle.consortium.accept(&api, member, &id).await?;
        }
        let writer = circle.node.api(Some(circle.consortium.first()))?;
        let consortium = &circle.consortium;
        let writing = async {
            let mut done = Vec::new();
            for number in 0.. {
                let path = format!("/app/contracts/{round}-{number}");
                let Ok(answer) = writer.put(&path, &json!({"data": {"number": number}})).await else {
                    break;
                };
                let Some(transaction) = answer.transaction.filter(|_| answer.status == 200) else {
                    break;
                };
                done.push(transaction);
            }
            done
        };
        let before_vote = dice.millis(20, 80);
        let before_kill = before_vote + dice.millis(0, 100);
        let voting = async {
            tokio::time::sleep(before_vote).await;
            consortium.accept(&api, OWNER, &id).await
        };
        let kill = async {
            tokio::time::sleep(before_kill).await;
            circle.node.kill()
        };
        let (written, voted, killed) = tokio::join!(writing, voting, kill);
        killed?;
        rekeys += usize::from(voted.is_ok());
        answered.extend(written);
        circle.node.start().await?;
        let (entries, _) = circle.read_all()?;
        let known: BTreeSet<String> = entries.iter().map(Entry::id).collect();
        let lost: Vec<_> = answered.iter().filter(|id| !known.contains(*id)).collect();
        assert!(lost.is_empty(), "round {round}: {lost:?}");
    }
    println!("{} writes and {rekeys} rekeys were answered in {KILL_ROUNDS} rounds", answered.len());
    let (entries, secrets) = circle.read_all()?;
    assert!(secrets.count() >= rekeys + usize::try_from(KILL_ROUNDS)?, "{}", secrets.count());
    assert!(entries.len() > answered.len() && !answered.is_empty(), "the kills came too early to say anything");
    circle.node.stop().await?;
    circle.check_with_python()
}
