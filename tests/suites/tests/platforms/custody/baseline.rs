//! Services on machines at and below the firmware baseline (D156).

use client::custody::{KeyCustody, KeyHistory};
use protocol::custody::{CustodyChain, CustodyPage};
use serde_json::{Value, json};
use suites::Result;

use super::handover::{deposit_key, start_clean_room};
use super::processors::{DEPOSIT, start_recovery};
use super::recovery::assert_refused;
use super::strict_service::{AT_BASELINE, OLD, StrictService};
use crate::platforms::host::isolated;

/// Returns the flaws of each key, on which `cgs service verify` and both audits must agree.
fn missing_fixes(strict: &StrictService<'_>) -> Result<Vec<Value>> {
    let (_, verified) = strict.verify("founder")?;
    let node = &strict.service.node;
    for (code, report) in
        node.run_while_suspended(|| strict.audit(&node.ledger(), &node.service_certificate(), &[OLD]))?
    {
        assert_eq!(code, 0, "{report}");
        assert_eq!(report["custody"]["keys"], verified["custody"]["keys"]);
    }
    let keys = verified["custody"]["keys"].as_array().ok_or("no keys")?;
    Ok(keys.iter().map(|key| key["missingFixes"].clone()).collect())
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d156_any_patched_machine_joins_and_recovers_but_no_other() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        host.chip.install_firmware(AT_BASELINE)?;
        let mut joiner = strict.newcomer(OLD, false)?;
        joiner.spawn()?;
        let is_pending = async || {
            let nodes = strict.service.get("/node/network/nodes?status=Pending").await.ok()?;
            (nodes["nodes"].as_array()?.len() == 1).then_some(())
        };
        crate::platforms::joining::wait_for(&strict.service.node, is_pending).await;
        joiner.kill()?;

        start_recovery(&mut strict).await?;
        strict.everyone(&["member", "recover"])?;
        assert_eq!(missing_fixes(&strict)?, [Value::Null, Value::Null]);

        // The versions are sufficient, so only the report's other fields reveal this flaw.
        host.chip.skip_alias_check()?;
        let _successor = strict.successor(OLD)?;
        strict.everyone(&["member", "rehearse"])?;
        let refused = strict.cgs("founder", &["node", "replace", &strict.address()])?;
        assert!(refused.code == 13 && refused.stderr.contains("AMD-SB-3015"), "{refused:?}");
        let refusal = strict.reboot().await.unwrap_err().to_string();
        assert!(refusal.contains("now exposed to AMD-SB-3015"), "{refusal}");
        start_recovery(&mut strict).await?;
        assert_refused(&strict, "founder", 13, "AMD-SB-3015").await
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d156_missing_fix_is_named_and_accepted_once() -> Result<()> {
    isolated(async |host| {
        host.chip.skip_alias_check()?;
        let mut strict = StrictService::found(&host).await?;
        let key = deposit_key(&strict).await?;
        let verdict = strict.member(0, &["service", "verify"])?;
        assert!(
            verdict.starts_with(
                "verdict: verified, but a service key has admitted machines that are exposed to AMD-SB-3015"
            ),
            "{verdict}"
        );
        let refused = strict.cgs("founder", &DEPOSIT)?;
        assert!(refused.code == 12 && refused.stderr.contains("--accept forgeable-evidence"), "{refused:?}");
        strict.everyone(&["service", "verify", "--accept", "forgeable-evidence"])?;
        let room = start_clean_room(&host, &strict)?;
        assert_eq!(room.post(&key)?.json(200)?["value"], "the key");

        start_recovery(&mut strict).await?;
        strict.everyone(&["member", "recover"])?;
        // Without an anchor, a clean room knows only its key's versions, and they exclude this machine.
        let refusal = room.post(&key)?.json(502)?.to_string();
        assert!(refusal.contains("AMD-SB-3015"), "{refusal}");
        strict.everyone(&DEPOSIT)?;
        assert_eq!(missing_fixes(&strict)?, vec![json!(["AMD-SB-3015"]); 2]);
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d156_ledger_cannot_claim_a_baseline_that_the_program_has_not_attested() -> Result<()> {
    isolated(async |host| {
        let strict = StrictService::found(&host).await?;
        let page: CustodyPage = serde_json::from_value(strict.service.get("/node/custody").await?)?;
        let trusted = client::Profiles::in_directory(strict.profiles("founder")).trusted_programs("founder")?;
        let history_after = |change: &dyn Fn(&mut Value)| -> Result<KeyHistory> {
            let mut chain = CustodyChain::default();
            for mut entry in page.entries.clone() {
                let mut record: Value = serde_json::from_str(&entry.record.ok_or("withheld")?)?;
                if let Some(baseline) = record.get_mut("baseline") {
                    change(baseline);
                }
                entry.digest = hex::encode(crypto::sha256(record.to_string().as_bytes()));
                entry.record = Some(record.to_string());
                chain.push(&entry)?;
            }
            let (_, origin) = chain.origins().next().ok_or("no origin")?;
            Ok(KeyHistory::verify(&chain, &origin.service_key, &trusted))
        };
        let genuine = history_after(&|_| {})?;
        assert_eq!((genuine.custody(), genuine.missing_fixes()), (KeyCustody::Bound, None));
        let postdated = history_after(&|baseline| baseline["date"] = "2099-01-01".into())?;
        assert_eq!(postdated.custody(), KeyCustody::Invalid);
        // This is the record that a node of 0.2 writes.
        let undated = history_after(&|baseline| *baseline = Value::Null)?;
        assert_eq!(undated.custody(), KeyCustody::Bound);
        assert!(undated.missing_fixes().is_some_and(|flaws| flaws.contains("AMD-SB-3020")));
        Ok(())
    })
}
