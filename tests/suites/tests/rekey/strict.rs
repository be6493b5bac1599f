//! Tests the rules that a node enforces for custody, whatever its constitution allows.

use serde_json::{Value, json};
use suites::secrets::LedgerSecrets;
use suites::{API_VERSION, Member, Result, action};

use super::decryption::Decryption;
use super::founded::{Founded, RecoveryKey};

fn keys<const N: usize>() -> Result<[RecoveryKey; N]> {
    let keys: Vec<RecoveryKey> = (0..N).map(|_| RecoveryKey::generate()).collect::<Result<_>>()?;
    keys.try_into().map_err(|_| "wrong number of keys".into())
}

impl Founded {
    fn removal(&self, member: usize) -> [Value; 1] {
        [action("remove_member", &json!({"member_id": self.consortium.members[member].id}))]
    }

    /// Has the members before `member` vote for its removal, and returns the proposal and the member afterwards.
    async fn remove_without_vote(&self, member: usize) -> Result<(Value, Value)> {
        let api = self.api()?;
        let mut proposal = self.consortium.propose(&api, 0, &self.removal(member)).await?.json()?;
        let id = proposal["proposalId"].as_str().ok_or("no proposal")?.to_owned();
        for voter in 0..member {
            proposal = self.consortium.accept(&api, voter, &id).await?.json()?;
        }
        let members = self.get(&format!("/gov/service/members?{API_VERSION}")).await?;
        let is_member = |record: &&Value| record["memberId"] == self.consortium.members[member].id.as_str();
        let record = members["value"].as_array().into_iter().flatten().find(is_member);
        Ok((proposal, record.cloned().unwrap_or_default()))
    }

    async fn failure(&self, actions: &[Value]) -> String {
        self.pass(actions).await.unwrap_err().to_string()
    }

    async fn set_constitution(&self, source: &str) -> Result<()> {
        self.pass(&[action("set_constitution", &json!({ "constitution": source }))]).await
    }

    async fn constitution(&self) -> Result<String> {
        let response = self.api()?.get(&format!("/gov/service/constitution?{API_VERSION}")).await?;
        Ok(String::from_utf8(response.body.to_vec())?)
    }
}

#[tokio::test]
async fn d64_removal_without_a_vote_needs_a_recovery_quorum() -> Result<()> {
    let [ada, birch, cedar] = keys()?;
    let mut service = Founded::open("strict-removal", &ada).await?;
    service.join(&birch).await?;
    let (proposal, member) = service.remove_without_vote(1).await?;
    assert_eq!((&proposal["proposalState"], &member["removal"]), (&json!("Open"), &Value::Null));

    service.join(&cedar).await?;
    let (_, member) = service.remove_without_vote(2).await?;
    assert!(member["removal"].is_object(), "two of three members are a quorum: {member}");
    Ok(())
}

#[tokio::test]
async fn constitution_cannot_remove_member_for_a_smaller_quorum() -> Result<()> {
    let [ada, birch] = keys()?;
    let mut service = Founded::open("strict-constitution", &ada).await?;
    service.join(&birch).await?;
    let shipped = service.constitution().await?;
    let one_vote = "export function resolve(proposal, proposer, votes) { return votes.length ? 'Accepted' : 'Open'; }";
    let lax = shipped.replace("export function resolve(", "function shippedResolve(") + one_vote;
    service.set_constitution(&lax).await?;
    let (proposal, member) = service.remove_without_vote(1).await?;
    assert_eq!((&proposal["proposalState"], &member["status"]), (&json!("Failed"), &json!("Active")));
    assert!(proposal["failure"].to_string().contains("without its vote"), "{proposal}");

    service.set_constitution(&shipped).await?;
    let events = service.events().await?;
    let digests: Vec<&str> = events.iter().filter_map(|event| event["digest"].as_str()).collect();
    let expected = [&shipped, &lax, &shipped].map(|source| hex::encode(crypto::sha256(source.as_bytes())));
    assert_eq!(digests, expected, "the interim constitution stays on record");
    Ok(())
}

#[tokio::test]
async fn recovery_key_must_be_unique_and_the_members_own() -> Result<()> {
    let [ada, birch, other] = keys()?;
    let mut service = Founded::open("strict-keys", &ada).await?;
    let refusal = service.invite(&ada).await.err().ok_or("a duplicate key was admitted")?;
    assert!(refusal.to_string().contains("same recovery key"), "{refusal}");

    let member = service.invite(&other).await?;
    let response = service.acknowledge(&member, json!({"recoveryKey": birch.digest()?})).await?;
    assert_eq!(response.expect_status(409)?.json()?["error"]["code"], "RecoveryKeyMismatch");
    assert_eq!(service.threshold().await?, 1, "the member is not active");

    service.join(&birch).await?;
    let refusal = service.renew(1, &ada).await.err().ok_or("a renewal duplicated a key")?;
    assert!(refusal.to_string().contains("same recovery key"), "{refusal}");
    Ok(())
}

/// The founder proposes a third member with a recovery key of its own, which would give it two of three shares.
#[tokio::test]
async fn d76_unconfirmed_key_cannot_complete_one_members_quorum() -> Result<()> {
    let [ada, birch, cedar] = keys()?;
    let mut service = Founded::open("strict-unconfirmed", &ada).await?;
    service.join(&birch).await?;
    let member = service.invite(&cedar).await?;
    let refused = service.acknowledge(&member, json!({})).await?.expect_status(409)?;
    assert_eq!(refused.json()?["error"]["code"], "RecoveryKeyUnconfirmed");

    // With three of three shares, the unconfirmed key is harmless until the threshold falls.
    let activated = service.acknowledge(&member, json!({"requireAllShares": true})).await?;
    activated.expect_status(204)?;
    service.consortium.members.push(member);
    let lower = [action("set_recovery_threshold", &json!({"recovery_threshold": 2}))];
    let failure = service.failure(&lower).await;
    assert!(failure.contains("has not confirmed its recovery key"), "{failure}");
    let confirmation = json!({"recoveryKey": cedar.digest()?});
    let confirmed = service.acknowledge(&service.consortium.members[2], confirmation).await?;
    confirmed.expect_status(204)?;
    service.pass(&lower).await
}

#[tokio::test]
async fn requiring_all_shares_binds_later_activations() -> Result<()> {
    let [ada, birch, cedar, dune] = keys()?;
    let mut service = Founded::open("strict-all-shares", &ada).await?;
    service.join(&birch).await?;
    let member = service.invite(&cedar).await?;
    service
        .acknowledge(&member, json!({"requireAllShares": true, "recoveryKey": cedar.digest()?}))
        .await?
        .expect_status(204)?;
    service.consortium.members.push(member);
    assert_eq!(service.threshold().await?, 3);
    service.join(&dune).await?;
    assert_eq!(service.events().await?.last().ok_or("no events")?["threshold"], 4);

    // After all members have agreed to a lower threshold, no member can raise it alone.
    let lower = action("set_recovery_threshold", &json!({"recovery_threshold": 2}));
    service.pass(&[lower]).await?;
    service.acknowledge(&service.consortium.members[1], json!({"requireAllShares": true})).await?.expect_status(400)?;
    assert_eq!(service.threshold().await?, 2);
    Ok(())
}

#[tokio::test]
async fn share_holders_cannot_change_during_a_recovery() -> Result<()> {
    let [ada, birch, cedar, renewed] = keys()?;
    let mut service = Founded::open("strict-recovery", &ada).await?;
    service.join(&birch).await?;
    service.join(&cedar).await?;
    service.begin_recovery().await?;
    let failure = service.failure(&service.removal(2)).await;
    assert!(failure.contains("before the recovery is complete"), "{failure}");

    service.renew(2, &renewed).await?;
    service.complete_recovery(&[&ada, &birch]).await?;
    let events = service.events().await?;
    let [.., recovery, epoch] = events.as_slice() else {
        return Err("too few events".into());
    };
    assert_eq!((&recovery["kind"], &epoch["kind"]), (&json!("recovery"), &json!("epoch")));
    assert!(epoch.to_string().contains(&renewed.digest()?), "{epoch}");
    Ok(())
}

#[tokio::test]
async fn d63_strict_service_shows_strangers_only_the_links() -> Result<()> {
    let [ada] = keys()?;
    let service = Founded::open("strict-strangers", &ada).await?;
    let full = service.get("/node/custody?from=1").await?;
    let links = service.node.api(None)?.get("/node/custody?from=1").await?.json()?;
    assert_eq!((&links["head"], &links["confirmations"]), (&full["head"], &json!({})));
    assert_eq!(links["entries"][0]["digest"], full["entries"][0]["digest"]);
    assert!(full["entries"][0]["record"].is_string() && links["entries"][0]["record"].is_null());
    service.api()?.get("/node/custody?from=x").await?.expect_status(400)?;

    let option = json!({"option": "members-only-governance", "status": "disabled"});
    let failure = service.failure(&[action("set_cgs_runtime_options", &option)]).await;
    assert!(failure.contains("cannot disable members-only governance"), "{failure}");
    Ok(())
}

/// The founder could lower the threshold or activate an invited member on a copy, although no share holder has changed.
#[tokio::test]
async fn d75_change_of_voters_or_invitations_starts_an_epoch() -> Result<()> {
    let [ada, invited, other] = keys()?;
    let mut service = Founded::open("strict-voters", &ada).await?;
    let epochs = async |service: &Founded| -> Result<Vec<Value>> {
        let events = service.events().await?.into_iter();
        Ok(events.filter(|event| event["kind"] == "epoch").collect())
    };
    let set_member = |member: &Member, key: Option<&str>| -> Result<Value> {
        let certificate = std::fs::read_to_string(&member.certificate_file)?;
        Ok(action("set_member", &json!({"cert": certificate, "encryption_pub_key": key})))
    };
    let member = service.invite(&invited).await?;
    assert_eq!(epochs(&service).await?.len(), 1, "an invitation replaces nothing");
    service.pass(&[set_member(&member, Some(&other.public))?]).await?;
    assert_eq!(epochs(&service).await?.len(), 2);

    let voter = Member::create(&service.directory, "voter")?;
    service.pass(&[set_member(&voter, None)?]).await?;
    service.acknowledge(&voter, json!({})).await?.expect_status(204)?;
    let [_, before, after] = &epochs(&service).await?[..] else {
        return Err("a voter without a share started no epoch".into());
    };
    assert_eq!(before["holders"], after["holders"]);
    assert_eq!(after["voters"].as_array().map(Vec::len), Some(2));
    let entries = service.node.read_ledger()?;
    assert_eq!(LedgerSecrets::recover(&entries, &ada.private)?.count(), 4);
    Ok(())
}

/// On a copy of the disk, the proposal is still open with the owner's ballot, and the founder can add its own.
#[tokio::test]
async fn d75_withdrawn_proposal_about_shares_replaces_the_secret() -> Result<()> {
    withdraw_and_accept_on_copy("set_recovery_threshold").await?;
    withdraw_and_accept_on_copy("set_service_configuration").await
}

/// `lowering` is the name of an action that can lower the recovery threshold.
async fn withdraw_and_accept_on_copy(lowering: &str) -> Result<()> {
    let [ada, birch] = keys()?;
    let mut service = Founded::open(&format!("strict-withdrawn-{lowering}"), &ada).await?;
    service.join(&birch).await?;
    let api = service.api()?;
    let lower = action(lowering, &json!({"recovery_threshold": 1}));
    let proposal = service.consortium.propose(&api, 0, &[lower]).await?.json()?;
    let id = proposal["proposalId"].as_str().ok_or("no proposal")?;
    service.consortium.accept(&api, 1, id).await?;
    let mut copy = service.copy_disk()?;
    let withdrawal = service.consortium.first().sign("withdrawal", Some(id), b"")?;
    let path = format!("/gov/members/proposals/{id}:withdraw?{API_VERSION}");
    api.post_signed(&path, withdrawal).await?.expect_status(200)?;
    let owner = service.node.api(Some(&service.consortium.members[1]))?;
    let deposit = async || owner.put("/app/contracts/c/secrets/key", &json!({"value": "<later>"})).await;
    // The deposit is refused while the rekey is still due.
    for _ in 0..100 {
        if deposit().await?.status == 200 {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }

    copy.start().await?;
    let accepted = service.consortium.accept(&copy.api(None)?, 0, id).await?.json()?;
    assert_eq!(accepted["proposalState"], "Accepted");
    let entries = [service.node.read_ledger()?, copy.read_ledger()?].concat();
    let readers = Decryption::new(&entries, &[ada, birch])?.readers("<later>", 2);
    assert_eq!(readers, [0b11], "{lowering}: only both keys together decrypt the deposit");
    Ok(())
}

#[tokio::test]
async fn restarted_copies_have_different_chains() -> Result<()> {
    let [ada] = keys()?;
    let mut service = Founded::open("strict-copies", &ada).await?;
    let mut heads = vec![service.get("/node/custody").await?["head"].take()];
    for _ in 0..2 {
        let mut copy = service.copy_disk()?;
        copy.start().await?;
        let head = copy.api(None)?.get("/node/custody").await?.json()?["head"].take();
        assert!(!heads.contains(&head), "{head}");
        heads.push(head);
    }
    Ok(())
}
