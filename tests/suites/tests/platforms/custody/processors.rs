//! Services, recoveries and clean rooms on weaker processors. The simulated Milan stands for forged evidence.

use std::process::Command;

use attestation::snp::Family;
use serde_json::{Value, json};
use suites::{Result, Settings, action, audit_report};

use super::handover::{deposit_for_parties, deposit_key, spawn_clean_room, start_clean_room};
use super::recovery::assert_refused;
use super::strict_service::{AT_BASELINE, BELOW_BASELINE, OLD, StrictService};
use crate::platforms::host::{Host, isolated};
use crate::rekey::founded::Founded;

/// No image has the measurement that [`deposit_key`] admits.
pub(super) const DEPOSIT: [&str; 8] =
    ["secret", "put", "c", "other", "--value", "secret", "--accept", "unidentified-clean-room"];
const ADVICE: &str = "--accept forgeable-evidence";

/// Runs a command as the founder, and leaves its countersigner running, which every key waits for after a [`DEPOSIT`].
fn stay_online(strict: &StrictService<'_>, arguments: &[&str]) -> Result<()> {
    let mut command = Command::new(suites::cgs_binary());
    command.arg("--profile-dir").arg(strict.profiles("founder")).args(arguments).env("CGS_COUNTERSIGNER", "on");
    suites::run(&mut command)?.expect_success(&arguments.join(" ")).map(drop)
}

pub(super) async fn start_recovery(strict: &mut StrictService<'_>) -> Result<()> {
    strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
    strict.service.node.start().await
}

async fn hand_over_to_genoa(host: &Host, strict: &mut StrictService<'_>, other_processors: Value) -> Result<()> {
    let service = &strict.service;
    host.chip.set_family(Family::Genoa)?;
    let settings = Settings {
        attestation: Some(json!({"snp_other_processors": other_processors})),
        successor: true,
        ..Settings::on_free_port()?
    };
    let mut successor = service.node.prepare_newcomer(&host.directory.join("genoa"), settings)?;
    successor.set_launcher(strict.launcher(OLD));
    successor.spawn()?;
    successor.wait_for_log("waits as a successor")?;
    strict.everyone(&["member", "rehearse"])?;
    strict.everyone(&["node", "replace", &strict.address()])?;
    strict.service.node = successor;
    Ok(())
}

fn replace_profile(strict: &StrictService<'_>, profile: &str) -> Result<()> {
    let Founded { node, consortium, .. } = &strict.service;
    let options = [strict.options(&[OLD]), vec!["--replace"]].concat();
    let login = node.log_in(&strict.profiles(profile), profile, consortium.first(), &options)?;
    login.expect_success("cgs login").map(drop)
}

async fn recover_accepting(strict: &StrictService<'_>, profile: &str, risk: &str) -> Result<()> {
    let recover = ["member", "recover", "--accept-rollback", "--accept", risk];
    strict.cgs(profile, &recover)?.expect_success("cgs member recover")?;
    suites::wait_until_recovered(&strict.service.node).await
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d113_replaced_profile_sends_no_share_to_older_firmware() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        host.chip.install_firmware(BELOW_BASELINE)?;
        start_recovery(&mut strict).await?;
        replace_profile(&strict, "founder")?;
        assert_refused(&strict, "founder", 12, "previous key could not").await?;
        // Pinning the new key must not change the outcome.
        strict.cgs("founder", &["service", "verify"])?;
        assert_refused(&strict, "founder", 12, "previous key could not").await?;
        recover_accepting(&strict, "founder", "unproven-custody").await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d114_d123_bound_service_refuses_clean_rooms_on_milan_or_old_firmware() -> Result<()> {
    isolated(async |host| {
        let strict = StrictService::found(&host).await?;
        let key = deposit_key(&strict).await?;
        stay_online(&strict, &DEPOSIT)?;
        assert_eq!(start_clean_room(&host, &strict)?.post(&key)?.json(200)?["value"], "the key");

        let assert_rejected = |reason: &str| -> Result<()> {
            let sidecar = spawn_clean_room(&host, &strict)?.listening()?;
            let refusal = sidecar.post(&key)?.json(400)?;
            assert_eq!(refusal["error"]["code"], "VerifySnpAttestationFailed");
            assert!(refusal.to_string().contains(reason), "{refusal}");
            Ok(())
        };
        host.chip.set_family(Family::Milan)?;
        assert_rejected("Milan")?;
        host.chip.set_family(Family::Genoa)?;
        host.chip.install_firmware([4, 0, 0, 0, 0, 0, 8, 33])?;
        assert_rejected("AMD-SB-3019")?;
        host.chip.install_firmware(AT_BASELINE)?;
        start_clean_room(&host, &strict)?.post(&key)?.json(200)?;
        host.chip.skip_alias_check()?;
        assert_rejected("AMD-SB-3015")
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d114_service_on_milan_needs_one_acceptance() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found_on(&host, Family::Milan).await?;
        let key = deposit_key(&strict).await?;
        let verified = strict.cgs("founder", &["service", "verify"])?;
        assert!(verified.stdout.contains("verdict: verified, but the evidence of Milan"), "{verified:?}");
        let refused = strict.cgs("founder", &DEPOSIT)?;
        assert!(refused.code == 12 && refused.stderr.contains(ADVICE), "{refused:?}");
        let node = &strict.service.node;
        let options = strict.options(&[OLD]);
        let audits = node.run_while_suspended(|| {
            let own = audit_report(&node.ledger(), &node.service_certificate(), &options)?;
            Ok([own, strict.recompute(&node.ledger(), &options)?])
        })?;
        for audit in audits {
            assert!(audit.code == 0 && audit.stdout.contains("Milan processors"), "{audit:?}");
        }

        strict.everyone(&["service", "verify", "--accept", "forgeable-evidence"])?;
        let sidecar = start_clean_room(&host, &strict)?;
        // A lock under `c` would end this clean room at the recovery (D243).
        deposit_for_parties(&strict, "d").await?;
        strict.everyone(&DEPOSIT.map(|word| if word == "c" { "d" } else { word }))?;
        assert_eq!(sidecar.post(&key)?.json(200)?["value"], "the key");
        start_recovery(&mut strict).await?;
        strict.everyone(&["member", "recover"])?;
        // An attested clean room follows a recovery with the same program (D122).
        assert_eq!(sidecar.post(&key)?.json(200)?["value"], "the key");
        strict.everyone(&DEPOSIT)
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d114_no_share_goes_to_a_service_that_has_been_on_milan() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        host.chip.set_family(Family::Milan)?;
        start_recovery(&mut strict).await?;
        assert_refused(&strict, "founder", 13, "Milan").await?;
        replace_profile(&strict, "founder")?;
        assert_refused(&strict, "founder", 12, "previous key could not").await?;
        strict.log_in_only("careless", 0, &[OLD])?;
        assert_refused(&strict, "careless", 12, ADVICE).await?;
        recover_accepting(&strict, "careless", "forgeable-evidence").await?;

        // The first key that this profile pins is already on Milan, so the next recovery is no downgrade.
        strict.log_in("new", 0, &[OLD])?;
        start_recovery(&mut strict).await?;
        assert_refused(&strict, "new", 12, "treat this recovery as a forgery").await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d114_milan_stays_admitted_by_setting_and_through_a_recovery() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found_on(&host, Family::Milan).await?;
        let key = deposit_key(&strict).await?;
        strict.everyone(&["service", "verify", "--accept", "forgeable-evidence"])?;
        hand_over_to_genoa(&host, &mut strict, json!({"00a00f11": "db18000000000004"})).await?;
        start_recovery(&mut strict).await?;
        strict.everyone(&["member", "recover"])?;

        host.chip.set_family(Family::Milan)?;
        assert_eq!(start_clean_room(&host, &strict)?.post(&key)?.json(200)?["value"], "the key");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d114_earlier_key_on_milan_still_needs_acceptance() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found_on(&host, Family::Milan).await?;
        hand_over_to_genoa(&host, &mut strict, json!({})).await?;
        start_recovery(&mut strict).await?;
        assert_refused(&strict, "founder", 12, "an earlier service key admitted").await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d116_deposit_under_an_unrestricted_verifier_needs_acceptance() -> Result<()> {
    isolated(async |host| {
        let strict = StrictService::found(&host).await?;
        deposit_key(&strict).await?;
        let admit = async |hardware: &str| {
            let claims =
                json!({"verifier": "google-confidential-space", "dbgstat": "disabled-since-boot", "hwmodel": hardware});
            let policy = json!({"contractId": "c", "type": "add", "policyType": "verifier-token", "claims": claims});
            strict.service.pass(&[action("set_clean_room_policy", &policy)]).await
        };
        admit("GCP_INTEL_TDX").await?;
        strict.everyone(&DEPOSIT)?;
        let accept = ["--accept", "unrestricted-verifier"];
        let assert_blocked = |command: &[&str]| -> Result<()> {
            let refused = strict.cgs("founder", &[command, &["--accept", "forgeable-evidence"]].concat())?;
            assert!(refused.code == 13 && refused.stderr.contains(&accept.join(" ")), "{refused:?}");
            Ok(())
        };
        // A vote would extend the existing deposit to the new policy.
        let file = host.directory.join("wider.json");
        std::fs::write(&file, json!({"hwmodel": ["GCP_AMD_SEV"]}).to_string())?;
        let file = file.display().to_string();
        assert_blocked(&["policy", "propose", "c", "--kind", "verifier-token", "--file", &file, "--vote"])?;

        // An acceptance does not extend to a later, wider policy.
        for hardware in ["GCP_AMD_SEV", "GCP_SHIELDED_VM"] {
            admit(hardware).await?;
            assert_blocked(&DEPOSIT)?;
            strict.everyone(&[["service", "verify"], accept].concat())?;
            strict.everyone(&DEPOSIT)?;
        }
        Ok(())
    })
}
