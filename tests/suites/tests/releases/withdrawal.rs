//! Tests a member withdrawing consent while many clean rooms send concurrent requests.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use suites::{Api, CleanRoom, Result, python, repository, run};
use tokio::task::JoinSet;

use crate::releases::{CONTRACT, ReleaseFixture};

const ROOMS: usize = 64;
/// Number of key releases to wait for before withdrawing consent.
const RELEASES: usize = 10 * ROOMS;
const SECRET: &str = "the key to the data";

/// State shared by all clean rooms in the test.
#[derive(Default)]
struct WithdrawalProgress {
    releases: AtomicUsize,
    /// Set once the service has responded to the consent withdrawal.
    is_withdrawn: AtomicBool,
}

/// A clean room that alternately requests the secret and checks consent, until both are denied.
struct PollingCleanRoom {
    api: Api,
    room: Arc<CleanRoom>,
    secret: String,
    course: Arc<WithdrawalProgress>,
    /// Sequence numbers of the transactions that released the secret (first list) and confirmed consent (second list).
    granted: (Vec<u64>, Vec<u64>),
}

impl PollingCleanRoom {
    async fn run(mut self) -> Result<(Vec<u64>, Vec<u64>)> {
        let secret = format!("/app/contracts/{CONTRACT}/secrets/{}", self.secret);
        let consent = format!("/app/contracts/{CONTRACT}/runtimeoptions/execution/status");
        loop {
            let released = self.ask(&secret).await?;
            if let Some((seqno, answer)) = &released {
                assert!(answer["value"].is_string(), "{answer}");
                self.granted.0.push(*seqno);
                self.course.releases.fetch_add(1, Ordering::Relaxed);
            }
            let consented = self.ask(&consent).await?.filter(|(_, answer)| answer["status"] == "enabled");
            self.granted.1.extend(consented.iter().map(|(seqno, _)| *seqno));
            if released.is_none() && consented.is_none() {
                return Ok(self.granted);
            }
        }
    }

    /// Returns the response's sequence number and body, or `None` if the contract is disabled. Asserts that no request
    /// is granted if it was sent after the withdrawal was acknowledged.
    async fn ask(&self, path: &str) -> Result<Option<(u64, Value)>> {
        let is_late = self.course.is_withdrawn.load(Ordering::SeqCst);
        let answer = self.api.post_json(path, &self.room.request()).await?;
        if answer.status == 403 {
            assert_eq!(answer.json()?["error"]["code"], "ContractDisabled");
            return Ok(None);
        }
        let answer = answer.expect_status(200)?;
        let seqno = seqno(answer.transaction.as_deref())?;
        let body = answer.json()?;
        let is_granted = body["status"] != "disabled";
        assert!(!(is_late && is_granted), "asked after the withdrawal, and granted in {seqno}: {body}");
        Ok(Some((seqno, body)))
    }
}

fn seqno(transaction: Option<&str>) -> Result<u64> {
    let seqno = transaction.and_then(|id| id.split_once('.')).ok_or("an answer without its transaction")?.1;
    Ok(seqno.parse()?)
}

/// No key release has a later transaction than the withdrawal. Every release is listed and has a receipt.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d33_consent_withdrawal_stops_all_releases_immediately() -> Result<()> {
    let stage = ReleaseFixture::prepare("releases-withdrawal").await?;
    let member = stage.node.api(Some(stage.consortium.first()))?;
    let path = format!("/app/contracts/{CONTRACT}/secrets/data");
    let put = member.put(&path, &json!({"value": SECRET})).await?.expect_status(200)?.json()?;
    let secret = put["secretId"].as_str().ok_or("the secret has no id")?.to_owned();

    let course = Arc::new(WithdrawalProgress::default());
    let room = Arc::new(stage.room.clone());
    let mut rooms = JoinSet::new();
    for _ in 0..ROOMS {
        let course = Arc::clone(&course);
        let room = Arc::clone(&room);
        let secret = secret.clone();
        let asking = PollingCleanRoom { api: stage.node.api(None)?, room, secret, course, granted: Default::default() };
        rooms.spawn(asking.run());
    }
    while course.releases.load(Ordering::Relaxed) < RELEASES && rooms.len() == ROOMS {
        if let Ok(Some(ended)) = tokio::time::timeout(Duration::from_millis(2), rooms.join_next()).await {
            ended??;
            return Err("a clean room was refused before anybody withdrew".into());
        }
    }
    let path = format!("/app/contracts/{CONTRACT}/runtimeoptions/execution/disable");
    let withdrawal = seqno(member.post(&path).await?.expect_status(200)?.transaction.as_deref())?;
    course.is_withdrawn.store(true, Ordering::SeqCst);

    let mut released = Vec::new();
    let mut consented = Vec::new();
    while let Some(ended) = rooms.join_next().await {
        let (secrets, consents) = ended??;
        released.extend(secrets);
        consented.extend(consents);
    }
    released.sort_unstable();
    println!("{} secrets and {} consents before the withdrawal in {withdrawal}", released.len(), consented.len());
    let last = released.last().copied().max(consented.iter().max().copied());
    assert!(last < Some(withdrawal), "released in {last:?}, after the withdrawal in {withdrawal}");
    check_records(&stage, &member, &released).await
}

/// Checks that the service lists exactly the key releases in `released`, and that CCF's Python package verifies each
/// record's receipt.
async fn check_records(stage: &ReleaseFixture, member: &Api, released: &[u64]) -> Result<()> {
    let records = list_releases(member).await?;
    let secrets = records.iter().filter(|(_, record)| record["kind"] == "secret");
    assert_eq!(secrets.map(|(seqno, _)| *seqno).collect::<Vec<_>>(), released);
    let folder = stage.node.directory().join("receipts");
    std::fs::create_dir_all(&folder)?;
    for record in records.into_values() {
        save_receipt(member, record, &folder).await?;
    }
    let mut command = Command::new(python());
    command.arg(repository().join("tests/interop/receipts.py")).arg(&folder);
    let said =
        run(command.arg("--service-cert").arg(stage.node.service_certificate()))?.expect_success("receipts.py")?;
    println!("{}", said.trim());
    Ok(())
}

/// Returns the key release records, keyed by sequence number.
async fn list_releases(member: &Api) -> Result<BTreeMap<u64, Value>> {
    let mut records = BTreeMap::new();
    let mut next = Some(format!("/app/contracts/{CONTRACT}/releases?from_seqno=1&max_seqno_per_page=300"));
    while let Some(path) = next {
        let page = member.get(&path).await?.expect_status(200)?.json()?;
        for record in page["value"].as_array().ok_or("a page has no value")? {
            let seqno = record["seqno"].as_u64().ok_or("a record has no seqno")?;
            assert!(records.insert(seqno, record.clone()).is_none(), "{seqno} is listed twice");
        }
        next = page["nextLink"].as_str().map(str::to_owned);
    }
    Ok(records)
}

/// Saves the receipt of the transaction that recorded a key release, after checking that its claims digest matches the
/// record.
async fn save_receipt(member: &Api, mut record: Value, folder: &Path) -> Result<()> {
    let members = record.as_object_mut().ok_or("a record is an object")?;
    members.shift_remove("seqno");
    let id = members.shift_remove("transactionId").ok_or("a record has no transaction")?;
    let id = id.as_str().ok_or("a transaction id is a text")?;
    let receipt = member.get(&format!("/node/receipt?transaction_id={id}")).await?.expect_status(200)?;
    let claimed = receipt.json()?["leaf_components"]["claims_digest"].clone();
    assert_eq!(claimed, hex::encode(crypto::sha256(record.to_string().as_bytes())), "{id}: {record}");
    Ok(std::fs::write(folder.join(format!("{id}.json")), &receipt.body)?)
}
