//! Recoveries of a service whose key is bound.

use serde_json::json;
use suites::{API_VERSION, Member, Result, action};

use super::handover::{deposit_key, start_clean_room};
use super::strict_service::{NEW, OLD, StrictService, UNTRUSTED};
use crate::platforms::host::isolated;
use crate::rekey::founded::{Founded, RecoveryKey};

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d82_members_follow_and_give_shares_only_to_a_program_that_they_trust() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let operator = Member::create(&host.directory, "operator")?;
        let certificate = std::fs::read_to_string(&operator.certificate_file)?;
        let service = &strict.service;
        service
            .pass(&[action("set_member", &json!({"cert": certificate, "member_data": {"isOperator": true}}))])
            .await?;
        service.acknowledge(&operator, json!({})).await?.expect_status(204)?;
        strict.everyone(&["service", "verify"])?;
        strict.log_in("absent", 1, &[OLD, NEW])?;
        let earlier = strict.service.node.identity()?;

        let refused = strict.recovering_node(Vec::new())?.start().await.unwrap_err().to_string();
        assert!(refused.contains("must run on SEV-SNP"), "{refused}");

        let mut hostile = strict.recovering_node(strict.launcher(UNTRUSTED))?;
        hostile.start().await?;
        let refused = strict.cgs("founder", &["member", "recover", "--no-wait"])?;
        assert_eq!(refused.code, 13, "{refused:?}");
        assert_eq!(hostile.status().await?, "Recovering");
        hostile.kill()?;

        // The operator opens the recovery alone, as it can in CCF. That convinces no client, and admits no program.
        strict.service.node = strict.recovering_node(strict.launcher(NEW))?;
        strict.service.node.start().await?;
        let alone = suites::Consortium { members: vec![operator] };
        alone.approve_recovery(&strict.service.node, &earlier).await?;
        let pinned = || std::fs::read_to_string(strict.profiles("absent").join("absent/profile.json"));
        let before = pinned()?;
        assert_ne!(strict.cgs("absent", &["member", "list"])?.code, 0);
        assert_eq!(pinned()?, before);
        let admits_new = async || -> Result<bool> {
            let policy = strict.service.get(&format!("/gov/service/join-policy?{API_VERSION}")).await?;
            Ok(policy.to_string().contains(&strict.images[NEW].measurement))
        };
        assert!(!admits_new().await?);

        strict.everyone(&["member", "recover"])?;
        suites::wait_until_recovered(&strict.service.node).await?;
        assert!(admits_new().await?);
        strict.cgs("absent", &["member", "list"])?.expect_success("cgs member list")?;
        assert_ne!(pinned()?, before);
        let (node, images) = (&strict.service.node, strict.options(&[OLD, NEW]));
        let own =
            node.run_while_suspended(|| suites::audit_report(&node.ledger(), &node.service_certificate(), &images))?;
        let independent = node.run_while_suspended(|| strict.recompute(&node.ledger(), &images))?;
        for audit in [own, independent] {
            assert!(audit.stdout.contains("ignores withdrawals"), "{audit:?}");
        }
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])
    })
}

/// Requires `cgs member recover` to exit with `code`, before it has voted or sent a share.
pub async fn assert_refused(strict: &StrictService<'_>, profile: &str, code: i32, reason: &str) -> Result<()> {
    let refused = strict.cgs(profile, &["member", "recover", "--accept-rollback"])?;
    assert!(refused.code == code && refused.stderr.contains(reason), "{refused:?}");
    assert_eq!(strict.service.node.status().await?, "Recovering");
    Ok(())
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d96_profile_without_a_pinned_key_sends_no_share() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        // Without an image, a profile adopts the join policy, which the founder has chosen.
        strict.admit(UNTRUSTED).await?;
        strict.log_in("adopting", 0, &[])?;
        strict.service.node = strict.recovering_node(strict.launcher(UNTRUSTED))?;
        strict.service.node.start().await?;
        assert_refused(&strict, "adopting", 13, "does not trust").await?;
        strict.service.node.kill()?;

        // The founder can put any encrypted share into the ledger of a service without a TEE.
        let directory = host.directory.join("forged");
        std::fs::create_dir(&directory)?;
        let key = RecoveryKey::generate()?;
        std::fs::write(directory.join("founder_enc_privk.pem"), &key.private)?;
        let forged = Founded::start_in(directory, &key, Vec::new(), "auto").await?;
        forged.consortium.open(&forged.node).await?;
        strict.service = forged;
        let mut genuine = strict.recovering_node(strict.launcher(OLD))?;
        genuine.start().await?;
        let mut earlier = std::mem::replace(&mut strict.service.node, genuine);
        strict.log_in_only("attesting", 0, &[OLD])?;
        assert_refused(&strict, "attesting", 12, "--accept unproven-custody").await?;
        assert_refused(&strict, "attesting", 12, "transferable").await?;
        strict.service.node.kill()?;

        std::mem::swap(&mut strict.service.node, &mut earlier);
        strict.service.node = strict.recovering_node(Vec::new())?;
        strict.service.node.start().await?;
        strict.log_in_only("new", 0, &[])?;
        assert_refused(&strict, "new", 12, "--accept unproven-custody").await?;
        let accepting = ["member", "recover", "--accept-rollback", "--accept", "unproven-custody"];
        strict.cgs("new", &accepting)?.expect_success("cgs member recover")?;
        suites::wait_until_recovered(&strict.service.node).await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d96_recovery_with_a_replaced_program_needs_acceptance() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.hand_over(NEW).await?.kill()?;
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
        strict.log_in_only("new", 0, &[OLD, NEW])?;
        for profile in ["founder", "new"] {
            assert_refused(&strict, profile, 12, "have since replaced").await?;
        }
        strict.everyone(&["member", "recover", "--accept", "unproven-custody"])?;
        suites::wait_until_recovered(&strict.service.node).await?;
        strict.assert_keys(&[OLD, NEW], &["bound", "bound", "bound"])
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn clean_room_with_fresh_evidence_learns_that_a_member_has_not_confirmed() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        strict.add_member().await?;
        let key = deposit_key(&strict).await?;
        strict.everyone(&["member", "list"])?;
        let late = strict.service.consortium.members.pop().ok_or("no member")?;
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
        strict.everyone(&["member", "recover"])?;

        let sidecar = start_clean_room(&host, &strict)?;
        assert_eq!(sidecar.post(&key)?.json(503)?["error"]["code"], "RecoveryNotConfirmed");
        strict.cgs(&late.name, &["member", "recover"])?.expect_success("cgs member recover")?;
        assert_eq!(sidecar.post(&key)?.json(200)?["value"], "the key");
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn receipt_from_the_recovering_node_does_not_vouch_for_its_ledger() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
        strict.log_in_only("new", 0, &[OLD])?;
        strict.cgs("new", &["service", "verify"])?;
        assert!(strict.profiles("new").join("new/pin.json").exists());
        let refused = strict.cgs("new", &["member", "recover"])?;
        assert!(refused.code == 1 && refused.stderr.contains("--accept-rollback"), "{refused:?}");
        assert_eq!(strict.service.node.status().await?, "Recovering");
        Ok(())
    })
}
