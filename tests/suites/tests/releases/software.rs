//! Tests admitting software by its publisher's signature, from the vote to trust a transparency ledger through to the
//! audits. Also tests how a single party can block that software.

use std::time::{SystemTime, UNIX_EPOCH};

use attestation::simulated::{Ledger, Publisher, Release};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::{CleanRoom, Node, Result, action, audit_report, cgs, recompute};

use crate::releases::{
    ReleaseFixture,
    terms::{agree, decide},
};
use crate::sidecar::place::Sidecar;

const FEED: &str = "helio/room";
const LEDGER: &str = "ledger.example";

/// A software publisher and the transparency ledger that registers its statements.
struct TestPublisher {
    publisher: Publisher,
    ledger: Ledger,
    digest: Vec<u8>,
}

impl TestPublisher {
    fn new(room: &CleanRoom) -> Result<Self> {
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        Ok(Self {
            publisher: Publisher::new(now)?,
            ledger: Ledger::new(LEDGER, now)?,
            digest: hex::decode(&room.host_data)?,
        })
    }

    /// Returns the publisher's signed statement for a software version.
    fn sign(&self, feed: &str, svn: u64) -> Result<Vec<u8>> {
        let digest = &self.digest;
        Ok(self.publisher.sign(Release { feed, svn, digest })?)
    }

    /// Returns the signed statement for version `svn`, registered with the transparency ledger.
    fn release(&self, svn: u64) -> Result<Vec<u8>> {
        Ok(self.ledger.register(&self.sign(FEED, svn)?)?)
    }
}

/// A contract between Ada and Birch with one secret, and the publisher of the software that its clean room runs.
struct SoftwareFixture {
    stage: ReleaseFixture,
    maker: TestPublisher,
    secret: String,
    /// Path of the signed statement for version 7.
    file: String,
}

impl SoftwareFixture {
    async fn start() -> Result<Self> {
        let stage = ReleaseFixture::prepare("releases-software").await?;
        let [ada, birch, _] = &stage.consortium.members[..] else {
            return Err("there are three members".into());
        };
        agree(&stage, "ours", &json!({"parties": [ada.id, birch.id]})).await?;
        let member = stage.node.api(Some(ada))?;
        member.put("/app/contracts/ours/secrets/key", &json!({"value": "hidden"})).await?.expect_status(200)?;
        let secret = format!("{}_key", ada.id);
        let maker = TestPublisher::new(&stage.room)?;
        let directory = stage.node.directory();
        std::fs::write(directory.join("keys.cbor"), maker.ledger.key_set()?)?;
        let file = directory.join("room-7.cose");
        std::fs::write(&file, maker.release(7)?)?;
        let profiles = directory.join("cli");
        stage.node.log_in(&profiles, "ada", ada, &[])?.expect_success("cgs login")?;
        let file = file.display().to_string();
        Ok(Self { stage, maker, secret, file })
    }

    /// Runs `cgs` as Ada, and returns the JSON output.
    fn run_json(&self, arguments: &[&str]) -> Result<Value> {
        let arguments = [arguments, &["--output", "json"]].concat();
        let said = cgs(&self.stage.node.directory().join("cli"), &arguments)?.expect_success(&arguments.join(" "))?;
        Ok(serde_json::from_str(&said)?)
    }

    /// Ada proposes trusting the transparency ledger and a policy based on the signed statement. The other members then
    /// vote for both proposals.
    async fn agree(&self) -> Result<()> {
        let keys = self.stage.node.directory().join("keys.cbor").display().to_string();
        let trust = ["software", "trust", LEDGER, "--keys", &keys, "--vote"];
        let replace = ["policy", "replace", "ours", "--statement", &self.file, "--vote"];
        for (arguments, others) in [(trust, vec![1, 2]), (replace, vec![1])] {
            let proposed = self.run_json(&arguments)?;
            let id = proposed["proposal"]["proposalId"].as_str().unwrap_or_default();
            for other in others {
                let api = self.stage.node.api(None)?;
                self.stage.consortium.accept(&api, other, id).await?;
            }
        }
        Ok(())
    }

    /// Requests the secret with a signed software statement. Returns the secret's value, or the error code and message.
    async fn request_secret(&self, statement: &[u8]) -> Result<String> {
        let room = &self.stage.room;
        let mut request = room.request();
        request["softwareStatements"] = json!([STANDARD.encode(statement)]);
        let path = format!("/app/contracts/ours/secrets/{}", self.secret);
        let answer = self.stage.node.api(None)?.post_json(&path, &request).await?;
        if answer.status == 200 {
            return room.unwrap(&answer);
        }
        let error = &answer.json()?["error"];
        Ok(format!("{} {}", error["code"], error["message"]))
    }

    /// Proposes an action as the member at index `member`, and returns the proposal's state.
    async fn propose(&self, member: usize, name: &str, args: &Value) -> Result<Value> {
        let api = self.stage.node.api(None)?;
        let proposed = self.stage.consortium.propose(&api, member, &[action(name, args)]).await?;
        Ok(proposed.json()?["proposalState"].clone())
    }

    /// Checks that each kind of invalid software statement is rejected with the matching error.
    async fn check_refusals(&self) -> Result<()> {
        let maker = &self.maker;
        let mut changed = maker.release(7)?;
        let middle = changed.len() / 2;
        changed[middle] ^= 1;
        let signed = maker.sign(FEED, 7)?;
        let other_ledger = Ledger::new(LEDGER, 1_790_000_000)?.register(&signed)?;
        let other_feed = maker.ledger.register(&maker.sign("helio/other", 7)?)?;
        for (statement, refusal) in [
            (changed, "SoftwareNotProven"),
            (other_ledger, "receipt.key"),
            (signed, "receipt.format"),
            (other_feed, "VerifySnpAttestationFailed"),
            (maker.release(6)?, "VerifySnpAttestationFailed"),
        ] {
            let answer = self.request_secret(&statement).await?;
            assert!(answer.contains(refusal), "{refusal}: {answer}");
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publisher_signed_software_is_admitted_until_party_blocks_it() -> Result<()> {
    let mut scene = SoftwareFixture::start().await?;
    // Withdrawing software by version number alone must fail. The policy still admits software by digest, so a clean
    // room need not disclose that it runs version 9.
    let withdraw = ["software", "withdraw", "ours", "--version", "9", "--feed", FEED, "--issuer", "did:x"];
    let told = cgs(&scene.stage.node.directory().join("cli"), &withdraw)?;
    assert!(told.code == 1 && told.stderr.contains("Specify it with --digest"), "{told:?}");
    scene.agree().await?;
    scene.check_refusals().await?;
    let version_7 = scene.maker.release(7)?;
    assert_eq!(scene.request_secret(&version_7).await?, "hidden");
    let evidence = suites::evidence().join("attestation.json").display().to_string();
    let explain = ["policy", "explain", "ours", "--evidence", &evidence, "--statement", &scene.file];
    assert_eq!(scene.run_json(&explain)?["policy"]["met"], true);

    // Birch can require a vote on each new software version. A member that is not a party cannot.
    let ours = json!({"contractId": "ours"});
    assert_eq!(scene.propose(2, "hold_software", &ours).await?, "Rejected");
    assert_eq!(scene.propose(1, "hold_software", &ours).await?, "Accepted");
    let version_8 = scene.maker.release(8)?;
    let held = scene.request_secret(&version_8).await?;
    assert!(held.contains("SoftwareHeld"), "{held}");
    assert_eq!(scene.request_secret(&version_7).await?, "hidden");
    let api = scene.stage.node.api(None)?;
    decide(&scene.stage.consortium, &api, &[action("admit_software", &ours)]).await?;
    assert_eq!(scene.request_secret(&version_8).await?, "hidden");
    let birch = scene.stage.node.api(scene.stage.consortium.members.get(1))?;
    let inbox = birch.get("/app/inbox").await?.json()?;
    let digest = &scene.stage.room.host_data;
    let news = [8, 7].map(
        |version| json!({"kind": "software", "id": FEED, "contractId": "ours", "version": version, "digest": digest}),
    );
    assert_eq!(inbox["value"], json!(news));

    // Ada withdraws version 7, after which a clean room that runs it receives nothing.
    let options = ["--contract", "ours", "--software-statement", &scene.file];
    let sidecar = Sidecar::start(&scene.stage.node, "software", &options)?;
    let secret = format!("/secrets/{}", scene.secret);
    let got = sidecar.send("POST", &secret, &json!({}))?;
    assert_eq!(got.json(200)?["value"], "hidden");
    let issuer = scene.maker.publisher.issuer();
    let release = json!({"contractId": "ours", "issuer": issuer, "feed": FEED, "svn": 7});
    assert_eq!(scene.propose(0, "withdraw_software", &release).await?, "Accepted");
    for (method, path) in [("POST", secret.as_str()), ("POST", "/consentcheck/execution"), ("PUT", "/events")] {
        let refused = sidecar.send(method, path, &json!({"rows": 1}))?.json(403)?;
        assert_eq!(refused["error"]["code"], "SoftwareWithdrawn", "{path}");
    }
    // Version 8 has the same digest as the withdrawn version, so it is rejected too.
    let again = scene.request_secret(&version_8).await?;
    assert!(again.contains("SoftwareWithdrawn"), "{again}");
    let listed = scene.run_json(&["software", "list", "ours"])?;
    let shown = [&listed["value"][0]["svn"], &listed["value"][1]["withdrawn"]];
    assert_eq!(shown, [&json!(8), &json!(true)], "{listed}");
    drop(sidecar);
    scene.stage.node.stop().await?;
    audit(&scene.stage.node)
}

/// Runs both audits, which check the software that received each key release.
fn audit(node: &Node) -> Result<()> {
    let ledger = node.ledger();
    recompute(&ledger, &[])?.expect_success("recompute.mjs")?;
    let finished = audit_report(&ledger, &node.service_certificate(), &["--contract", "ours"])?;
    finished.expect_success("cgs audit report").map(drop)
}
