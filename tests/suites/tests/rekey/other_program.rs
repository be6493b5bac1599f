//! The founder's attempts to give a service key, or a clean room, to a program of its choice.

use std::ffi::OsString;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::{API_VERSION, Consortium, Member, Node, Result, Settings, action};

use super::founded::RecoveryKey;
use crate::sidecar::place::Sidecar;

/// A guest that runs another program than the service's nodes.
pub(crate) struct OtherProgram {
    pub(crate) measurement: String,
    pub(crate) launcher: Vec<OsString>,
}

impl OtherProgram {
    /// Votes to admit the program. If the vote passes, asserts that its node is neither recorded nor given any file.
    /// Returns that node, which waits as a successor.
    pub(crate) async fn try_to_join(&self, node: &Node, voters: &Consortium) -> Result<Option<Node>> {
        let api = node.api(Some(voters.first()))?;
        let admit = action("add_snp_measurement", &json!({"measurement": self.measurement}));
        if voters.pass(&api, &[admit]).await.is_err() {
            return Ok(None);
        }
        let mut other = node.prepare_newcomer(&node.directory().join("other"), Settings::on_free_port()?)?;
        other.set_launcher(self.launcher.clone());
        other.spawn()?;
        other.wait_for_log("waits as a successor")?;
        let pending = api.get("/node/network/nodes?status=Pending").await?.json()?;
        assert_eq!(pending["nodes"], json!([]));
        assert!(!other.directory().join("ledger.state/identity.sealed").exists());
        assert_eq!(ledger::files::names(&other.ledger().join("handover.tmp"))?, [""; 0]);
        Ok(Some(other))
    }

    /// Boots an attested clean room against a copy on which the founder decides alone, and hands that copy over to
    /// `successor`. Asserts that the clean room does not follow.
    pub(crate) async fn try_to_lead_clean_room(
        &self,
        node: &Node,
        successor: &mut Node,
        founder: &Member,
        key: &RecoveryKey,
    ) -> Result<()> {
        let room = Sidecar::spawn_in(&node.launcher(), node, "room", &["--api-path-prefix", ""], &[])?.ready()?;
        // The printed pin contains the members, so the next clean room knows them from its start.
        let (_, pin) = room.stop()?;
        let options = ["--api-path-prefix", "", "--pin-json", &pin];
        let room = Sidecar::spawn_in(&node.launcher(), node, "room", &options, &[])?.ready()?;
        approve_successor(node, founder, key).await?;
        successor.wait_until_responding().await?;
        suites::wait_until_recovered(successor).await?;
        assert_refuses_program(&room, &self.measurement)
    }
}

/// Asserts that a clean room serves nothing, because the service has moved to the program with this measurement.
pub(crate) fn assert_refuses_program(room: &Sidecar, measurement: &str) -> Result<()> {
    let refusal = room.post("/members")?.json(502)?;
    assert_eq!(refusal["error"]["code"], "ServiceNotProven");
    assert!(refusal.to_string().contains(measurement), "{refusal}");
    Ok(())
}

/// Runs the recovery drill that a handover requires, and signs the waiting successor's key.
pub(crate) async fn approve_successor(node: &Node, member: &Member, key: &RecoveryKey) -> Result<()> {
    let api = node.api(Some(member))?;
    let id = &member.id;
    let get = async |path: &str| -> Result<Value> { api.get(path).await?.expect_status(200)?.json() };
    let send = async |verb: &str, kind: &str, payload: Value| {
        let request = member.sign(kind, None, payload.to_string().as_bytes())?;
        api.post_signed(&format!("/gov/recovery/members/{id}:{verb}?{API_VERSION}"), request).await
    };
    let share = get(&format!("/gov/recovery/encrypted-shares/{id}?{API_VERSION}")).await?;
    let share = STANDARD.decode(share["encryptedShare"].as_str().ok_or("no share")?)?;
    let share = ledger::shares::Share::from_bytes(&crypto::wrap::rsa_oaep_decrypt(&key.private, &share)?)?;
    let proof = json!({"proof": hex::encode(share.proof())});
    send("rehearse", "recovery_rehearsal", proof).await?.expect_status(200)?;
    let origin = get("/node/handover").await?["successors"][0]["offer"]["key"]["origin"].take();
    let approval = json!({"origin": origin, "custody": get("/node/custody").await?["head"]});
    send("approve", "service_key", approval).await?.expect_status(204).map(drop)
}
