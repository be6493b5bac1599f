//! A restart that one member does not confirm.

use serde_json::json;
use suites::{API_VERSION, Result, action};
use test_support::review::approval;

use super::anchors::{assert_refused, assert_released};
use super::handover::{CLEAN_ROOM, deposit_for_parties};
use super::strict_service::{OLD, StrictService};
use crate::platforms::{host::isolated, joining::wait_for};
use crate::sidecar::place::Sidecar;

const CONFIRM: [&str; 2] = ["member", "confirm-restart"];
const RESUMING: (u16, &str) = (503, "ServiceResuming");

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d148_absent_member_blocks_only_its_own_secrets_contracts_and_votes() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let key = deposit_for_parties(&strict, "c").await?;
        strict.add_member().await?;
        deposit_for_parties(&strict, "all").await?;
        let absent = strict.service.consortium.members[2].id.clone();
        let own_key = format!("/secrets/{absent}_key");
        let store = async |strict: &StrictService<'_>| {
            let api = strict.service.node.api(Some(&strict.service.consortium.members[2]))?;
            api.put("/app/contracts/c/secrets/key", &json!({"value": "the key"})).await
        };
        store(&strict).await?.expect_status(200)?;
        let file = host.directory.join("proposal.json");
        std::fs::write(&file, json!({"actions": [action("trigger_snapshot", &json!(null))]}).to_string())?;
        strict.member(2, &["proposal", "create", file.to_str().unwrap(), "--vote"])?;
        strict.everyone(&["member", "list"])?;
        let start = |contract| {
            let options = ["--contract", contract];
            Sidecar::spawn_in(&host.launcher(CLEAN_ROOM), &strict.service.node, contract, &options, &[])?.ready()
        };
        let (room, joint) = (start("c")?, start("all")?);

        for _ in 0..2 {
            strict.reboot().await?;
            assert!(strict.member(0, &CONFIRM)?.contains("still waiting for"));
            assert!(strict.member(1, &CONFIRM)?.contains("serving all others"));
            assert_released(&room, &key);
        }
        assert_refused(&room, &own_key, RESUMING, &absent);
        assert_refused(&room, "/oauth/token?aud=vault&tenantId=t&sub=lost", RESUMING, "The subject");
        assert_refused(&joint, &key, RESUMING, &absent);
        store(&strict).await?.expect_status(503)?;

        let is_open = async || {
            let proposals = strict.service.get(&format!("/gov/members/proposals?{API_VERSION}")).await;
            proposals.unwrap().to_string().contains(r#""Open""#)
        };
        for member in 0..2 {
            strict.member(member, &approval(&strict.member(member, &["review"])?))?;
        }
        assert!(is_open().await);
        strict.member(2, &CONFIRM)?;
        wait_for(&strict.service.node, async || (!is_open().await).then_some(())).await;
        assert_released(&room, &own_key);
        assert_released(&joint, &key);
        strict.assert_keys(&[OLD], &["bound"])
    })
}
