//! Whom an anchored clean room follows, and what the service releases to it.

use std::path::PathBuf;

use attestation::snp::ChipKey;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use protocol::anchor::Anchor;
use serde_json::json;
use simulated_guest::Claims;
use suites::{Consortium, Node, Result};

use super::handover::{CLEAN_ROOM, deposit_for_parties, deposit_key};
use super::strict_service::{NEW, OLD, StrictService, UNTRUSTED};
use super::upgrade::{approve, start_waiting, upgrade};
use crate::platforms::host::{Host, isolated};
use crate::rekey::other_program::{OtherProgram, approve_successor};
use crate::sidecar::place::Sidecar;

/// Saves an anchor for the parties of the contract `c`.
pub fn save_anchor(strict: &mut StrictService<'_>) -> Result<PathBuf> {
    let name = strict.service.unique("anchor");
    let file = strict.service.directory.join(name);
    std::fs::write(&file, strict.member(0, &["service", "certificate", "--anchor", "--contract", "c"])?)?;
    Ok(file)
}

/// Starts a clean room that is configured with the address of `node`.
pub fn start_room(host: &Host, node: &Node, anchor: &std::path::Path) -> Result<Sidecar> {
    let options = ["--strict", "--contract", "c", "--service-cert", anchor.to_str().unwrap()];
    let name = format!("room-{}", suites::reserve_port()?);
    Sidecar::spawn_in(&host.launcher(CLEAN_ROOM), node, &name, &options, &[])?.listening()
}

#[track_caller]
pub fn assert_released(room: &Sidecar, key: &str) {
    assert_eq!(room.post(key).unwrap().json(200).unwrap()["value"], "the key");
}

#[track_caller]
pub fn assert_refused(room: &Sidecar, key: &str, (status, code): (u16, &str), reason: &str) {
    let refusal = room.post(key).unwrap().json(status).unwrap();
    assert!(refusal["error"]["code"] == code && refusal.to_string().contains(reason), "{refusal}");
}

/// Sends the status requests that the holder of an old service key could obtain from an anchored clean room. Returns each
/// one's HTTP status with and without the key that declares the anchor.
async fn relay(strict: &StrictService<'_>, anchor: &std::path::Path) -> Result<Vec<(u16, u16)>> {
    let file = std::fs::read(anchor)?;
    let anchor = Anchor::read(&crypto::Certificate::from_pem(std::str::from_utf8(&file)?)?, &file)?;
    let key = anchor.ok_or("no anchor")?.declaration() + "a key";
    let api = strict.service.node.api(None)?;
    let chip = strict.host.chip.chip(strict.host.chip.firmware()?, ChipKey::Vcek)?;
    let claims = Claims {
        measurement: [0x22; 48],
        host_data: [0; 32],
        committed: strict.host.chip.firmware()?,
        ..Claims::default()
    };
    let send = async |route: &str, sent_key: Option<&str>| {
        let nonce = api.get("/app/nonce").await?.json()?["nonce"].take();
        let bound = <[u8; 32]>::try_from(&*STANDARD.decode(nonce.as_str().ok_or("no nonce")?)?)?;
        let report = chip.report(&claims, &attestation::report_data_of(key.as_bytes(), Some(&bound)))?;
        let body = json!({
            "attestation": {"evidence": STANDARD.encode(report), "endorsements": STANDARD.encode(chip.chain())},
            "nonce": nonce,
            "encrypt": sent_key.map(|key| json!({"publicKey": STANDARD.encode(key)})),
        });
        Result::Ok(api.post_json(&format!("/app/contracts/c/{route}"), &body).await?.status)
    };
    let mut statuses = Vec::new();
    for route in ["runtimeoptions/execution/status", "questions", "members"] {
        statuses.push((send(route, Some(&key)).await?, send(route, None).await?));
    }
    Ok(statuses)
}

const NOT_PROVEN: (u16, &str) = (502, "ServiceNotProven");
const ANCHOR_REFUSED: (u16, &str) = (403, "AnchorRefused");

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d149_successor_from_an_old_disk_is_refused_by_running_and_new_rooms() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        let key = deposit_key(&strict).await?;
        let founders_anchor = save_anchor(&mut strict)?;
        let old_disk = host.directory.join("old-disk");
        let node = &strict.service.node;
        node.run_while_suspended(|| suites::copy_directory(node.directory(), &old_disk))?;
        suites::copy_directory(&strict.profiles("founder"), &strict.profiles("earlier"))?;
        strict.add_member().await?;
        let joined = strict.service.consortium.members[1].id.clone();

        // The founder alone could lead this room away, so it receives nothing once there is another party.
        assert_refused(&start_room(&host, &strict.service.node, &founders_anchor)?, &key, ANCHOR_REFUSED, &joined);
        let anchor = save_anchor(&mut strict)?;
        let running = start_room(&host, &strict.service.node, &anchor)?;
        assert_released(&running, &key);

        strict.service.node.kill()?;
        let settings = suites::Settings { port: strict.service.node.port(), ..suites::Settings::on_free_port()? };
        let mut copy = Node::from_directory(&old_disk, settings);
        copy.set_launcher(strict.launcher(OLD));
        copy.start().await?;
        strict.cgs("earlier", &["member", "confirm-restart"])?.expect_success("cgs member confirm-restart")?;
        assert_refused(&start_room(&host, &copy, &anchor)?, &key, (502, "ServiceRolledBack"), "");

        let alone = Consortium { members: vec![strict.service.consortium.members.remove(0)] };
        let program = OtherProgram {
            measurement: strict.images[UNTRUSTED].measurement.clone(),
            launcher: strict.launcher(UNTRUSTED),
        };
        let mut successor = program.try_to_join(&copy, &alone).await?.ok_or("the vote failed")?;
        approve_successor(&copy, alone.first(), &strict.founder_key).await?;
        successor.wait_until_responding().await?;
        suites::wait_until_recovered(&successor).await?;
        for room in [running, start_room(&host, &successor, &anchor)?] {
            assert_refused(&room, &key, NOT_PROVEN, &joined);
        }
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d149_upgrade_that_fixes_a_vulnerability_retires_earlier_anchors() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let key = deposit_key(&strict).await?;
        let anchor = save_anchor(&mut strict)?;
        let running = start_room(&host, &strict.service.node, &anchor)?;
        assert_released(&running, &key);
        let _previous = upgrade(&mut strict, &["--retire-anchors"])?;
        for room in [running, start_room(&host, &strict.service.node, &anchor)?] {
            assert_refused(&room, &key, NOT_PROVEN, "retired");
        }
        let renewed = save_anchor(&mut strict)?;
        assert_released(&start_room(&host, &strict.service.node, &renewed)?, &key);
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d151_retirement_outlives_a_recovery_and_refuses_relayed_evidence() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        deposit_key(&strict).await?;
        let anchor = save_anchor(&mut strict)?;
        let room = start_room(&host, &strict.service.node, &anchor)?;
        assert_eq!(room.post("/consentcheck/execution")?.json(200)?["status"], "enabled");
        assert_eq!(relay(&strict, &anchor).await?, [(200, 403); 3]);

        let abandoned = start_waiting(&mut strict, NEW)?;
        approve(&strict, 1, &["--retire-anchors"])?;
        drop(abandoned);
        strict.everyone(&["member", "list"])?;
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
        strict.everyone(&["member", "recover"])?;
        assert_eq!(relay(&strict, &anchor).await?, [(200, 403); 3]);

        let _previous = upgrade(&mut strict, &[])?;
        assert_eq!(relay(&strict, &anchor).await?, [(403, 403); 3]);
        strict.assert_keys(&[OLD, NEW], &["bound"; 3])
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d149_room_waits_for_each_signer_and_receives_only_their_secrets() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let key = deposit_for_parties(&strict, "c").await?;
        strict.add_member().await?;
        let anchor = save_anchor(&mut strict)?;
        let room = start_room(&host, &strict.service.node, &anchor)?;
        let delegate = json!({"type": "add", "claims": {"x-ms-sevsnpvm-hostdata": "ab".repeat(32)}});
        let delegated = room.send("POST", &format!("/cleanroompolicy/delegates{key}"), &delegate)?;
        assert_eq!(delegated.json(403)?["error"]["code"], "AnchorRefused");
        let outsider = &strict.service.consortium.members[2];
        let api = strict.service.node.api(Some(outsider))?;
        api.put("/app/contracts/c/secrets/key", &json!({"value": "the key"})).await?.expect_status(200)?;
        assert_refused(&room, &format!("/secrets/{}_key", outsider.id), ANCHOR_REFUSED, "owner of secret");

        strict.member(1, &["member", "spare-key", "--dir", host.directory.to_str().unwrap()])?;
        strict.member(1, &["member", "renew"])?;
        assert_released(&room, &key);

        strict.everyone(&["member", "list"])?;
        let late = strict.service.consortium.members.remove(1);
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
        strict.everyone(&["member", "recover"])?;
        assert_refused(&room, &key, NOT_PROVEN, "must take part in the recovery");
        let spare = host.directory.join("member_spare_privk.pem");
        strict.service.consortium.members.insert(1, late);
        strict.member(1, &["service", "verify"])?;
        strict.member(1, &["service", "acknowledge"])?;
        assert_released(&room, &key);

        // Whoever has the replaced key could now sign for this party.
        strict.member(1, &["member", "renew", "--spare-key", spare.to_str().unwrap()])?;
        assert_refused(&room, &key, ANCHOR_REFUSED, "lost key");
        strict.assert_keys(&[OLD], &["bound", "bound"])
    })
}
