//! Tests every data access path while responses are lost, the service certificate is renewed, a node dies and a file is
//! swapped.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use suites::{ChildGuard, CleanRoom, Group, KeyFolder, Node, Result, action, cgs, python, repository, scratch};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::pods::client::{KbsClient, Pod, sample};
use crate::sidecar::place::Sidecar;

/// Maximum duration of a round while nodes fail and return. The remaining nodes elect a primary within two seconds.
const ROUND_TIMEOUT: Duration = Duration::from_secs(8);

/// The clean room's workload. For each line of input, it uses every kind of resource once.
const PROGRAM: &str = r#"
import sys
from cgs import CleanRoom, Refused

room = CleanRoom(wait=30)
owner = sys.argv[1]
for line in sys.stdin:
    try:
        assert room.secret(f"{owner}/key.1") == "hidden"
        assert len(room.token("sts.amazonaws.com").split(".")) == 3
        data = room.read(f"{owner}/patients")
        room.event({"round": int(line)})
        left = room.charge({"privacy": "0.010"}).left["privacy"]
        print(data.decode().strip(), left, flush=True)
    except Refused as refused:
        print(refused.code, flush=True)
"#;

/// A TCP proxy between a sidecar and a node that can drop a response after the node has received the request.
struct LossyProxy {
    url: String,
    answers: Arc<ResponseChunks>,
}

/// Counts the pieces of response data that the proxy forwards from the node to the sidecar.
#[derive(Default)]
struct ResponseChunks {
    carried: AtomicUsize,
    /// The proxy drops the connection when its count of forwarded response chunks reaches this number. 0 means never.
    lost: AtomicUsize,
}

impl LossyProxy {
    async fn for_node(node: &Node) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://{}", listener.local_addr()?);
        let target = node.url().trim_start_matches("https://").to_owned();
        let answers = Arc::<ResponseChunks>::default();
        let counted = answers.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                if let Ok(far) = TcpStream::connect(&target).await {
                    tokio::spawn(relay(near, far, counted.clone()));
                }
            }
        });
        Ok(Self { url, answers })
    }

    /// Runs rounds until the proxy has dropped a response. It aims at the last chunk of a round, which is the response
    /// to the budget charge, and expects as many chunks as in the round before. TCP can merge chunks, so a round may
    /// end before that number. The next attempt then uses the smaller number, which bounds the attempts.
    fn lose_last_response(&self, mut round: impl FnMut() -> Result<()>) -> Result<()> {
        let mut target = usize::MAX;
        loop {
            let before = self.answers.carried.load(Relaxed);
            self.answers.lost.store(target, Relaxed);
            round()?;
            let after = self.answers.carried.load(Relaxed);
            if after >= target {
                return Ok(());
            }
            assert!(after - before > 3, "the sidecar bypasses the proxy");
            target = after + (after - before);
        }
    }
}

async fn relay(near: TcpStream, far: TcpStream, answers: Arc<ResponseChunks>) -> std::io::Result<()> {
    let (mut from_near, mut to_near) = near.into_split();
    let (mut from_far, mut to_far) = far.into_split();
    let asking = tokio::spawn(async move { tokio::io::copy(&mut from_near, &mut to_far).await });
    let mut piece = vec![0; 1 << 16];
    loop {
        let count = from_far.read(&mut piece).await?;
        let is_lost = answers.carried.fetch_add(1, Relaxed) + 1 == answers.lost.load(Relaxed);
        if count == 0 || is_lost {
            break;
        }
        to_near.write_all(piece.get(..count).unwrap_or_default()).await?;
    }
    asking.abort();
    Ok(())
}

struct Program {
    process: ChildGuard,
    answers: BufReader<std::process::ChildStdout>,
}

impl Program {
    fn start(sidecar: &Sidecar, owner: &str) -> Result<Self> {
        let mut process: Child = Command::new(python())
            .args(["-c", PROGRAM, owner])
            .env("PYTHONPATH", repository().join("packages/python/src"))
            .env("GOVERNANCE_PORT", sidecar.port().to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let answers = BufReader::new(process.stdout.take().ok_or("no output")?);
        let process = ChildGuard(process);
        Ok(Self { process, answers })
    }

    /// Has the workload use every resource once, and returns its output line.
    fn round(&mut self, number: usize) -> Result<String> {
        let started = Instant::now();
        let input = self.process.0.stdin.as_mut().ok_or("no input")?;
        writeln!(input, "{number}")?;
        let mut said = String::new();
        self.answers.read_line(&mut said)?;
        assert!(started.elapsed() < ROUND_TIMEOUT, "round {number} took {:?}", started.elapsed());
        Ok(said.trim().to_owned())
    }
}

/// Encrypts two files as the first member, and grants the contract access to them.
fn encrypt_and_grant_data(group: &Group, home: &Path) -> Result<()> {
    let store = home.join("store");
    fs::create_dir_all(&store)?;
    let profiles = home.join("profiles");
    let (_, node) = group.nodes.first().ok_or("no node")?;
    node.log_in(&profiles, "owner", group.consortium.first(), &[])?.expect_success("cgs login")?;
    let key = home.join("data.key").display().to_string();
    suites::age_files::write_key(&key);
    for name in ["patients", "others"] {
        let plain = home.join(name).display().to_string();
        fs::write(&plain, name)?;
        let to = store.join(format!("{name}.age")).display().to_string();
        suites::age_files::encrypt(&key, &plain, &to);
        cgs(&profiles, &["data", "grant", "c", name, "--key", &key, "--since", &to])?.expect_success("grant")?;
    }
    Ok(())
}

/// Has the members accept a contract that admits clean rooms, pods and dstack applications.
async fn agree(group: &Group) -> Result<()> {
    let (_, node) = group.nodes.first().ok_or("no node")?;
    let api = node.api(None)?;
    let member = node.api(Some(group.consortium.first()))?;
    let draft = json!({"data": "study", "terms": {"budgets": [{"name": "privacy", "most": 5000}]}});
    member.put("/app/contracts/c", &draft).await?.expect_status(200)?;
    let contract = member.post("/app/contracts/c").await?.expect_status(200)?.json()?;
    let policy = |kind: &str, claims: Value| {
        let arguments = json!({"contractId": "c", "type": "add", "policyType": kind, "claims": claims});
        action("set_clean_room_policy", &arguments)
    };
    let host_data = CleanRoom::genuine()?.host_data;
    let digest = "ab".repeat(32);
    let actions = [
        action("set_contract", &json!({"contractId": "c", "contract": contract})),
        policy("snp-caci", json!({"x-ms-sevsnpvm-hostdata": host_data})),
        policy("sample", json!({"sample-svn": "1"})),
        policy("dstack-kms", json!({"dstack-kms-mr-aggregated": digest})),
        action("enable_oidc_issuer", &json!({"kid": "tokens"})),
        action("set_oidc_issuer_url", &json!({"issuer_url": "https://tokens.example"})),
    ];
    for one in actions {
        group.consortium.pass(&api, &[one]).await?;
    }
    member.post("/app/oidc/generateSigningKey").await?.expect_status(200)?;
    member.put("/app/contracts/c/secrets/key.1", &json!({"value": "hidden"})).await?.expect_status(200).map(drop)
}

/// Checks that a node serves the pod's resource and approves dstack's boot request.
async fn assert_serves_pod_and_dstack(wire: &KbsClient, pod: &Pod) -> Result<()> {
    let resource = pod.get(wire, "c/key/1").await?.body(200)?;
    assert!(resource["ciphertext"].is_string(), "{resource}");
    let digest = "ab".repeat(32);
    let boot = json!({
        "teeVariant": "dstack-tdx", "mrAggregated": digest, "osImageHash": digest, "mrSystem": digest, "appId": "",
        "composeHash": digest, "instanceId": "", "deviceId": digest, "keyProviderInfo": "", "tcbStatus": "UpToDate",
        "advisoryIds": [],
    });
    let path = "/app/contracts/c/dstack/bootAuth/kms";
    let answer = wire.send("POST", path, None, None, boot.to_string()).await?.body(200)?;
    assert_eq!(answer["isAllowed"], true, "{answer}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_access_survives_lost_responses_and_node_failures() -> Result<()> {
    let directory = scratch("pods-detours")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut group = Group::create(&directory, &keys).await?;
    agree(&group).await?;
    let home = directory.join("owner");
    encrypt_and_grant_data(&group, &home)?;
    group.join().await?;
    group.join().await?;
    group.wait_until_voting().await?;

    let store = home.join("store");
    let (_, first) = group.nodes.first().ok_or("no node")?;
    let line = LossyProxy::for_node(first).await?;
    let data = store.display().to_string();
    let sidecar = Sidecar::start(first, "detours", &["--contract", "c", "--data-dir", &data, "--endpoint", &line.url])?;
    sidecar.wait_for_log("ready")?;
    let authority = first.api(Some(group.consortium.first()))?.post("/app/pods/authority").await?;
    let authority = authority.expect_status(200)?.json()?["certificate"].as_str().ok_or("no certificate")?.to_owned();
    let mut program = Program::start(&sidecar, &group.consortium.first().id)?;
    let mut rounds = 0;
    let mut round = || {
        rounds += 1;
        let said = program.round(rounds);
        let left = format!("patients {}.{:03}", (5000 - 10 * rounds) / 1000, (5000 - 10 * rounds) % 1000);
        said.map(|said| assert_eq!(said, left, "round {rounds}"))
    };

    round()?;
    line.lose_last_response(&mut round)?;

    let renewal =
        action("set_service_certificate_validity", &json!({"valid_from": today(), "validity_period_days": 200}));
    group.consortium.pass(&first.api(None)?, &[renewal]).await?;
    round()?;
    let wire = KbsClient::trusting(first, &authority)?;
    let pod = Pod::attest([&wire, &wire], "sample", &sample).await?;
    assert_serves_pod_and_dstack(&wire, &pod).await?;

    let dead = group.primary().await?;
    group.kill(dead)?;
    round()?;
    let (_, living) = group.nodes.first().ok_or("no node lives")?;
    let wire = KbsClient::trusting(living, &authority)?;
    assert_serves_pod_and_dstack(&wire, &pod).await?;
    round()?;

    // Each charge and each event is recorded exactly once.
    let member = living.api(Some(group.consortium.first()))?;
    let count = async |path: &str| -> Result<usize> {
        let listed = member.get(path).await?.expect_status(200)?.json()?;
        Ok(listed["value"].as_array().ok_or("no list")?.len())
    };
    assert_eq!(count("/app/contracts/c/charges").await?, rounds);
    assert_eq!(count("/app/contracts/c/events?from_seqno=1").await?, rounds);

    fs::rename(store.join("others.age"), store.join("patients.age"))?;
    assert_eq!(program.round(rounds + 1)?, "DataExchanged");
    Ok(())
}

/// Returns the start of the current day in the time format that certificates use.
fn today() -> String {
    let now = time::OffsetDateTime::now_utc();
    let year = now.year().rem_euclid(100);
    format!("{year:02}{:02}{:02}000000Z", u8::from(now.month()), now.day())
}
