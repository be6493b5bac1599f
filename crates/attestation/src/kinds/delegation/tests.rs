use serde_json::json;

use super::*;
use crate::uvm::{AZURE_FEED, AZURE_ISSUER};

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";
const MEASUREMENT: &str = "x-ms-sevsnpvm-launchmeasurement";
const DID: &str = "uvm_endorsements-did";
const FEED: &str = "uvm_endorsements-feed";

fn effective_policy(kind: &str, voted: &Value, delegate: &Value) -> Result<Value, DelegationError> {
    let kind = EvidenceKind::named(kind).unwrap();
    kind.delegated_policy(voted.as_object().unwrap(), delegate.as_object().unwrap()).map(Value::from)
}

#[test]
fn d55_platform_claims_are_inherited_and_cannot_be_replaced() {
    for kind in EvidenceKind::of_clean_rooms().filter(|kind| *kind != Platform::TrustedHost.kind()) {
        let WorkloadClaims { stages, settings, .. } = kind.workload;
        assert!(stages.iter().chain(settings).all(|claim| kind.has(claim)));
        let workload = stages[0];
        let claims = kind.all_claims().flat_map(|(_, claims)| claims.iter().copied());
        let is_workload =
            |claim: &&str| stages.contains(claim) || settings.contains(claim) || claim.contains("-software-");
        for claim in claims.filter(|claim| !is_workload(claim)) {
            let voted = json!({workload: ["voted"], claim: ["2"]});
            let policy = effective_policy(kind.name, &voted, &json!({workload: ["other"]})).unwrap();
            assert_eq!((&policy[workload], &policy[claim]), (&json!(["other"]), &json!(["2"])));

            let loosened = effective_policy(kind.name, &voted, &json!({workload: ["other"], claim: ["1"]}));
            match kind.form(claim).unwrap() {
                ClaimForm::Version | ClaimForm::Age(_) => assert_eq!(loosened.unwrap()[claim], json!(["2", "1"])),
                _ if claim.ends_with(LEDGERS_SUFFIX) => assert_eq!(loosened.unwrap()[claim], json!(["2 1"])),
                _ => assert!(matches!(loosened, Err(DelegationError::Conflict { .. })), "{claim}"),
            }
        }
    }
}

#[test]
fn d55_delegate_can_narrow_but_not_widen_inherited_claim() {
    let voted = json!({"tdx-rtmr1": ["a"], "tdx-tcb-status": ["UpToDate", "SWHardeningNeeded"]});
    let delegate = json!({"tdx-rtmr1": ["b"], "tdx-tcb-status": ["UpToDate", "OutOfDate"]});
    assert_eq!(
        effective_policy("tdx", &voted, &delegate),
        Ok(json!({"tdx-rtmr1": ["b"], "tdx-tcb-status": ["UpToDate"]}))
    );
}

#[test]
fn d55_delegate_cannot_disable_default_endorser() {
    let voted = json!({HOST_DATA: ["a"]});
    assert_eq!(
        effective_policy("snp-caci", &voted, &json!({HOST_DATA: ["b"], MEASUREMENT: ["m"]})),
        Ok(json!({HOST_DATA: ["b"], MEASUREMENT: ["m"], DID: [AZURE_ISSUER], FEED: [AZURE_FEED]}))
    );
    let own_endorser = effective_policy("snp-caci", &voted, &json!({HOST_DATA: ["b"], DID: ["did:x509:own"]}));
    assert!(matches!(own_endorser, Err(DelegationError::Conflict { claim, .. }) if claim == DID));
}

#[test]
fn d55_launch_measurement_is_workload_only_without_host_data() {
    let other = json!({MEASUREMENT: ["other"]});
    let image = json!({MEASUREMENT: ["m"]});
    assert_eq!(effective_policy("snp-caci", &image, &other), Ok(other.clone()));
    assert_eq!(
        effective_policy("snp-caci", &image, &json!({HOST_DATA: ["b"]})),
        Ok(json!({MEASUREMENT: ["m"], HOST_DATA: ["b"]}))
    );
    assert!(effective_policy("snp-caci", &json!({MEASUREMENT: ["m"], HOST_DATA: ["a"]}), &other).is_err());
}

#[test]
fn d55_delegate_inherits_boot_stages_that_measure_its_workload() {
    let voted = json!({"pcr4": ["a"], "pcr7": ["a"], "pcr11": ["a"], "pcr12": ["a"]});
    assert_eq!(
        effective_policy("snp-cvm", &voted, &json!({"pcr11": ["b"]})),
        Ok(json!({"pcr4": ["a"], "pcr7": ["a"], "pcr11": ["b"], "pcr12": ["a"]}))
    );
    assert_eq!(
        effective_policy("snp-cvm", &voted, &json!({"pcr4": ["b"], "pcr12": ["b"]})),
        Ok(json!({"pcr4": ["b"], "pcr7": ["a"], "pcr12": ["b"]}))
    );
}

#[test]
fn d55_delegate_without_workload_inherits_voted_workload() {
    let delegate = json!({"x-ms-sevsnpvm-is-debuggable": [false]});
    let policy = effective_policy("snp-caci", &json!({HOST_DATA: ["a"]}), &delegate).unwrap();
    assert_eq!(policy[HOST_DATA], json!(["a"]));
}

#[test]
fn d55_digests_and_signed_versions_replace_each_other() {
    let release = |feed: &str, svn: Value, ledgers: &str| {
        json!({
            "nitro-software-issuer": ["did:x509:publisher"], "nitro-software-feed": [feed],
            "nitro-software-svn": svn, "nitro-software-ledgers": [ledgers],
        })
    };
    let voted = release("agent", json!([5]), "voted");
    let digest = json!({"nitro-pcr0": ["b"]});
    assert_eq!(effective_policy("nitro", &voted, &digest), Ok(digest.clone()));
    assert_eq!(effective_policy("nitro", &digest, &voted), Ok(voted.clone()));
    assert_eq!(
        effective_policy("nitro", &voted, &release("agent", json!([1]), "own")),
        Ok(release("agent", json!([5, 1]), "voted own"))
    );
    assert_eq!(
        effective_policy("nitro", &voted, &release("worker", json!([1]), "voted")),
        Ok(release("worker", json!([1]), "voted"))
    );
}

#[test]
fn d55_delegate_cannot_drop_publisher_vouching_for_firmware() {
    const ISSUER: &str = "tdx-software-issuer";
    let voted = json!({ISSUER: ["voted"]});
    let digests = json!({"tdx-mrtd": ["m"], "tdx-rtmr1": ["b"], "tdx-rtmr2": ["c"]});
    let own_release = json!({ISSUER: ["own"]});
    assert_eq!(effective_policy("tdx", &voted, &digests).unwrap()[ISSUER], json!(["voted"]));
    assert!(matches!(effective_policy("tdx", &voted, &own_release), Err(DelegationError::Conflict { .. })));

    let pinned = json!({ISSUER: ["voted"], "tdx-mrtd": ["m"]});
    assert_eq!(effective_policy("tdx", &pinned, &digests), Ok(digests.clone()));
    assert_eq!(effective_policy("tdx", &pinned, &own_release), Ok(json!({ISSUER: ["own"], "tdx-mrtd": ["m"]})));
}

#[test]
fn d55_delegate_requires_voted_policy_for_its_evidence_kind() {
    let (voted, delegate) = (json!({HOST_DATA: ["a"]}), json!({"pcr4": ["b"]}));
    assert_eq!(effective_policy("snp-cvm", &voted, &delegate), Err(DelegationError::KindNotVoted("snp-cvm")));
    assert_eq!(effective_policy("snp-caci", &voted, &delegate), Ok(json!({})));
}
