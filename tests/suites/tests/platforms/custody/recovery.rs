//! Recoveries of a service whose key is bound.

use serde_json::json;
use suites::{API_VERSION, Member, Result, action};

use super::strict_service::{NEW, OLD, StrictService, UNTRUSTED};
use crate::platforms::host::isolated;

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
            .pass(&[action(
                "set_member",
                &json!({"cert": certificate, "member_data": {"isOperator": true}}),
            )])
            .await?;
        service.acknowledge(&operator, json!({})).await?.expect_status(204)?;
        strict.everyone(&["service", "verify"])?;
        strict.log_in("absent", 1, &[OLD, NEW])?;
        let earlier = strict.service.node.identity()?;

        let refused = strict
            .recovering_node(Vec::new())?
            .start()
            .await
            .unwrap_err()
            .to_string();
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
        let alone = suites::Consortium {
            members: vec![operator],
        };
        alone.approve_recovery(&strict.service.node, &earlier).await?;
        let pinned = || std::fs::read_to_string(strict.profiles("absent").join("absent/profile.json"));
        let before = pinned()?;
        assert_ne!(strict.cgs("absent", &["member", "list"])?.code, 0);
        assert_eq!(pinned()?, before);
        let admits_new = async || -> Result<bool> {
            let policy = strict
                .service
                .get(&format!("/gov/service/join-policy?{API_VERSION}"))
                .await?;
            Ok(policy.to_string().contains(&strict.images[NEW].measurement))
        };
        assert!(!admits_new().await?);

        strict.everyone(&["member", "recover"])?;
        suites::wait_until_recovered(&strict.service.node).await?;
        assert!(admits_new().await?);
        strict
            .cgs("absent", &["member", "list"])?
            .expect_success("cgs member list")?;
        assert_ne!(pinned()?, before);
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])
    })
}
