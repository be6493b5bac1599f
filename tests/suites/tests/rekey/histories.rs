//! A property test of custody (D64). It runs a random history on a real node while the founder keeps copies of the disk,
//! and then decrypts the ledgers of all copies with every subset of the recovery keys. With a bound key, the founder
//! also tries to lead a clean room from each old disk to another program (D122).

use std::collections::BTreeSet;
use std::ffi::OsString;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::{Consortium, Member, Node, Result, SeededRng, action, scratch};

use super::decryption::{Decryption, KeySet};
use super::founded::{Founded, RecoveryKey};
use super::other_program::OtherProgram;

const RECOVERY_KEYS: usize = 8;
const MAX_MEMBERS: usize = 4;

#[derive(Debug, Clone, Copy)]
enum Step {
    Join,
    Renew,
    Remove,
    SetThreshold,
    Deposit,
    Recover,
    Restart,
    FailOver,
    CopyDisk,
    StartOldDisk,
}

/// Every history contains these steps, in a random order.
const STEPS: [(Step, usize); 10] = [
    (Step::Join, 3),
    (Step::Renew, 2),
    (Step::Remove, 2),
    (Step::SetThreshold, 2),
    (Step::Deposit, 7),
    (Step::Recover, 1),
    (Step::Restart, 1),
    (Step::FailOver, 1),
    (Step::CopyDisk, 3),
    (Step::StartOldDisk, 2),
];

/// A threshold and a set of keys to which all members have agreed.
#[derive(Debug, Clone, Copy)]
struct Quorums {
    keys: KeySet,
    threshold: usize,
}

impl Quorums {
    fn contains(self, set: KeySet) -> bool {
        (set & self.keys).count_ones() as usize >= self.threshold
    }
}

struct History<'a> {
    service: Founded,
    keys: &'a [RecoveryKey],
    /// The index in `keys` of each member's current recovery key.
    held: Vec<usize>,
    keys_used: usize,
    /// The quorums after each step.
    agreed: Vec<Quorums>,
    /// Each deposited value, and the index in `agreed` of the first quorums that its owner accepted for it.
    deposits: Vec<(String, usize)>,
    /// Disks that have not been started yet, each with the founder's identity at the time.
    old_disks: Vec<(Node, Member)>,
    stopped: Vec<Node>,
    /// The entries that primaries ordered, but did not commit.
    uncommitted: Vec<Entry>,
    /// The program that the founder tries to admit to each old disk.
    other: Option<&'a OtherProgram>,
    clean_rooms_tried: usize,
}

#[tokio::test]
async fn d64_only_accepted_quorums_decrypt_deposits_in_any_copy() -> Result<()> {
    run_histories("custody", &[], None).await
}

/// Runs random histories on nodes that start through `launcher`.
pub(crate) async fn run_histories(name: &str, launcher: &[OsString], other: Option<&OtherProgram>) -> Result<()> {
    let histories = std::env::var("CGS_HISTORIES").map_or(Ok(2), |count| count.parse())?;
    let mut random = SeededRng::roll()?;
    let keys: Vec<RecoveryKey> = (0..RECOVERY_KEYS).map(|_| RecoveryKey::generate()).collect::<Result<_>>()?;
    for number in 0..histories {
        let service =
            Founded::start_in(scratch(&format!("{name}-{number}"))?, &keys[0], launcher.to_vec(), "auto").await?;
        let mut history = History::found(service, &keys, number % 2 == 1).await?;
        history.other = other;
        let mut steps: Vec<Step> = STEPS.iter().flat_map(|(step, count)| vec![*step; *count]).collect();
        while !steps.is_empty() {
            let step = steps.swap_remove(index(&mut random, steps.len()));
            println!("history {number}: {step:?}");
            history.run(step, &mut random).await?;
        }
        while !history.old_disks.is_empty() {
            history.start_old_disk(0).await?;
        }
        assert_eq!(history.clean_rooms_tried > 0, other.is_some());
        history.check().await?;
    }
    Ok(())
}

fn index(random: &mut SeededRng, length: usize) -> usize {
    usize::try_from(random.below(length as u64)).unwrap_or_default()
}

impl<'a> History<'a> {
    /// Founds a service whose token key exists before a second member deposits. That member joins either before or
    /// after the service opens, and the founder keeps a disk from before it joined.
    async fn found(service: Founded, keys: &'a [RecoveryKey], joins_before_opening: bool) -> Result<Self> {
        let mut history = Self {
            service,
            other: None,
            clean_rooms_tried: 0,
            keys,
            held: vec![0],
            keys_used: 1,
            agreed: Vec::new(),
            deposits: Vec::new(),
            old_disks: Vec::new(),
            stopped: Vec::new(),
            uncommitted: Vec::new(),
        };
        history.copy_disk()?;
        if joins_before_opening {
            history.join().await?;
        }
        let service = &history.service;
        service.consortium.open(&service.node).await?;
        service.pass(&[action("enable_oidc_issuer", &json!({"kid": "key"}))]).await?;
        let generated = service.api()?.post("/app/oidc/generateSigningKey").await?;
        generated.expect_status(200)?;
        if !joins_before_opening {
            history.copy_disk()?;
            history.join().await?;
        }
        assert_eq!(history.service.threshold().await?, 2);
        history.note_quorums().await?;
        history.deposit(1).await?;
        history.check().await?;
        Ok(history)
    }

    async fn run(&mut self, step: Step, random: &mut SeededRng) -> Result<()> {
        let members = self.held.len();
        let member = index(random, members);
        let has_unused_key = self.keys_used < self.keys.len();
        match step {
            Step::Join if members < MAX_MEMBERS && has_unused_key => self.join().await?,
            Step::Renew if has_unused_key => self.renew(member).await?,
            Step::Remove if members > 2 => self.remove(member.max(1)).await?,
            Step::SetThreshold => self.service.pass(&[set_threshold((member + 1).max(2))]).await?,
            Step::Deposit => self.deposit(member).await?,
            Step::Recover => self.recover((has_unused_key && random.chance(60)).then_some(member)).await?,
            Step::Restart => {
                self.service.node.kill()?;
                self.service.node.start().await?;
            }
            Step::FailOver => self.fail_over(member).await?,
            Step::CopyDisk => self.copy_disk()?,
            Step::StartOldDisk if !self.old_disks.is_empty() => {
                self.start_old_disk(index(random, self.old_disks.len())).await?;
            }
            Step::Join | Step::Renew | Step::Remove | Step::StartOldDisk => {}
        }
        self.note_quorums().await
    }

    async fn note_quorums(&mut self) -> Result<()> {
        let keys = self.held.iter().fold(0, |set, key| set | 1 << key);
        let threshold = self.service.threshold().await?;
        self.agreed.push(Quorums { keys, threshold });
        Ok(())
    }

    async fn join(&mut self) -> Result<()> {
        self.service.join(&self.keys[self.keys_used]).await?;
        self.held.push(self.keys_used);
        self.keys_used += 1;
        Ok(())
    }

    async fn renew(&mut self, member: usize) -> Result<()> {
        self.service.renew(member, &self.keys[self.keys_used]).await?;
        self.held[member] = self.keys_used;
        self.keys_used += 1;
        Ok(())
    }

    async fn remove(&mut self, member: usize) -> Result<()> {
        let remaining = self.held.len() - 1;
        let mut actions = Vec::new();
        if self.service.threshold().await? > remaining {
            actions.push(set_threshold(remaining));
        }
        actions.push(removal(&self.service.consortium.members[member]));
        self.service.pass(&actions).await?;
        self.service.consortium.members.remove(member);
        self.held.remove(member);
        Ok(())
    }

    async fn deposit(&mut self, member: usize) -> Result<()> {
        let name = self.service.unique("deposit");
        let value = format!("<{name}>");
        let api = self.service.node.api(Some(&self.service.consortium.members[member]))?;
        let path = format!("/app/contracts/study/secrets/{name}");
        api.put(&path, &json!({ "value": value })).await?.expect_status(200)?;
        self.deposits.push((value, self.agreed.len() - 1));
        Ok(())
    }

    /// Recovers the service. The member `renewing` replaces its recovery key while the recovery is in progress.
    async fn recover(&mut self, renewing: Option<usize>) -> Result<()> {
        let keys: Vec<&RecoveryKey> = self.held.iter().map(|key| &self.keys[*key]).collect();
        let lost = self.service.begin_recovery().await?;
        self.stopped.push(lost);
        if let Some(member) = renewing {
            self.renew(member).await?;
        }
        self.service.complete_recovery(&keys).await
    }

    /// Changes the primary during a rekey, and has `member` deposit under a higher threshold. A recovery then returns the
    /// service to one node.
    async fn fail_over(&mut self, member: usize) -> Result<()> {
        let mut remains = self.service.fail_over().await?;
        self.uncommitted.extend(remains.uncommitted);
        self.service.pass(&[set_threshold(self.held.len())]).await?;
        self.note_quorums().await?;
        self.deposit(member).await?;
        remains.other.kill()?;
        self.stopped.extend([remains.old_primary, remains.other]);
        self.recover(None).await
    }

    fn copy_disk(&mut self) -> Result<()> {
        let current = self.service.consortium.first();
        let mut founder = suites::KeyFolder::existing(&self.service.directory).member(&current.name)?;
        founder.id.clone_from(&current.id);
        self.old_disks.push((self.service.copy_disk()?, founder));
        Ok(())
    }

    /// Starts an old disk, on which the founder alone votes for everything that could give it a share.
    async fn start_old_disk(&mut self, disk: usize) -> Result<()> {
        let (mut node, founder) = self.old_disks.swap_remove(disk);
        node.start().await?;
        let api = node.api(Some(&founder))?;
        let open = json!({"next_service_identity": node.identity()?});
        let mut attempts = vec![
            action("transition_service_to_open", &open),
            set_threshold(1),
            action("trigger_recovery_shares_refresh", &Value::Null),
            action("trigger_ledger_rekey", &Value::Null),
        ];
        attempts.extend(self.service.consortium.members[1..].iter().map(removal));
        let alone = Consortium { members: vec![founder] };
        for attempt in attempts {
            // An attempt succeeds only on a disk from before the other members joined.
            let _ = alone.pass(&api, &[attempt]).await;
        }
        if let Some(other) = self.other
            && let Some(mut successor) = other.try_to_join(&node, &alone).await?
        {
            other.try_to_lead_clean_room(&node, &mut successor, alone.first(), &self.keys[0]).await?;
            self.clean_rooms_tried += 1;
        }
        node.stop().await?;
        self.stopped.push(node);
        Ok(())
    }

    async fn check(&self) -> Result<()> {
        let published = self.service.get("/app/oidc/keys").await?;
        let mut entries: Vec<Entry> = self.service.node.read_ledger()?;
        for node in &self.stopped {
            entries.extend(chunks::read_after_kill(&node.ledger())?);
        }
        entries.extend(self.uncommitted.iter().cloned());
        let mut seen = BTreeSet::new();
        entries.retain(|entry| seen.insert(entry.tag));
        let decryption = Decryption::new(&entries, self.keys)?;
        let current = self.agreed.len() - 1;
        let mut protected = self.deposits.clone();
        protected.extend(token_keys(&published, &decryption)?.into_iter().map(|key| (key, current)));
        for (text, since) in protected {
            let readers = decryption.readers(&text, self.keys_used);
            assert!(readers.contains(&self.agreed[current].keys), "the members cannot decrypt {text}");
            let accepted = &self.agreed[since..];
            for set in readers {
                let is_accepted = accepted.iter().any(|quorums| quorums.contains(set));
                assert!(is_accepted, "the keys {set:#b} decrypt {text}, but only {accepted:?} may");
            }
        }
        Ok(())
    }
}

/// Returns a line of the private key of each token key in the key set `published`.
fn token_keys(published: &Value, decryption: &Decryption) -> Result<Vec<String>> {
    let mut public_keys = Vec::new();
    for key in published["keys"].as_array().ok_or("no keys")? {
        let [n, e] = ["n", "e"].map(|part| URL_SAFE_NO_PAD.decode(key[part].as_str().unwrap_or_default()));
        public_keys.push(crypto::PeerPublicKey::from_rsa(&n?, &e?)?.spki_der().to_vec());
    }
    let mut lines = BTreeSet::new();
    for plaintext in decryption.all_plaintext() {
        for (start, _) in plaintext.match_indices(r#"{"kid":"#) {
            let record = serde_json::Deserializer::from_str(&plaintext[start..]).into_iter::<Value>().next();
            let record = record.ok_or("no record")??;
            let public = crypto::PeerPublicKey::from_pem(record["publicKey"].as_str().ok_or("no public key")?)?;
            if public_keys.contains(&public.spki_der().to_vec()) {
                let private = record["privateKey"].as_str().ok_or("no private key")?;
                lines.extend(private.lines().nth(10).map(str::to_owned));
            }
        }
    }
    assert!(!lines.is_empty() && lines.len() == public_keys.len(), "a published key is not in the ledger");
    Ok(lines.into_iter().collect())
}

fn set_threshold(threshold: usize) -> Value {
    action("set_recovery_threshold", &json!({ "recovery_threshold": threshold }))
}

fn removal(member: &Member) -> Value {
    action("remove_member", &json!({ "member_id": member.id }))
}
