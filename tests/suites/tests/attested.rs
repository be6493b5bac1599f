//! Tests a node that presents SEV-SNP evidence to members that require it. The evidence is real and its private key is
//! public, so the node can use it without SEV-SNP hardware.

pub(crate) mod forged;
pub(crate) mod image;
mod protection;

use serde_json::{Value, json};
use suites::{API_VERSION, Consortium, KeyFolder, Node, ProgramOutput, Result, Settings, cgs, repository, scratch};

const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
const NOT_VERIFIABLE: i32 = 12;
const NOT_AS_EXPECTED: i32 = 13;

/// Starts a node and opens its service. The node presents recorded evidence if `evidence` is true, and no evidence
/// otherwise.
async fn open(name: &str, evidence: bool) -> Result<(Node, KeyFolder)> {
    let directory = scratch(name)?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let file = repository().join("tests/data/attestation/caci/signing/attestation.json");
    let attestation = evidence.then(|| json!({"insecure_evidence_file": file}));
    let settings = Settings { attestation, ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    Consortium::from_keys(&keys)?.activate_and_open(&node).await?;
    Ok((node, keys))
}

/// Runs `cgs login` as the first member.
fn log_in(node: &Node, keys: &KeyFolder, profile: &str, more: &[&str]) -> Result<ProgramOutput> {
    node.log_in(&node.directory().join("profiles"), profile, &keys.members()?[0], more)
}

fn verify(node: &Node, profile: &str) -> Result<(i32, Value)> {
    let command = ["--profile", profile, "service", "verify", "--accept", "unproven-custody", "--output", "json"];
    let said = cgs(&node.directory().join("profiles"), &command)?;
    let assessment = serde_json::from_str(&said.stdout).map_err(|why| format!("{why}: {said:?}"))?;
    Ok((said.code, assessment))
}

#[tokio::test]
async fn members_verify_evidence_before_sending_requests() -> Result<()> {
    let (node, keys) = open("attested", true).await?;
    log_in(&node, &keys, "promised", &["--expect-host-data", HOST_DATA])?.expect_success("cgs login")?;
    let (code, assessment) = verify(&node, "promised")?;
    assert_eq!((code, &assessment["verdict"]), (0, &json!("verified")), "{assessment}");
    assert_eq!(assessment["protection"], "none", "the node's private key is public");

    // Logging in again without `--expect-*` options keeps the previously expected claims.
    log_in(&node, &keys, "promised", &[])?.expect_success("cgs login")?;
    assert_eq!(verify(&node, "promised")?.0, 0);
    log_in(&node, &keys, "promised", &["--replace"])?.expect_success("cgs login")?;
    assert_eq!(verify(&node, "promised")?.0, NOT_VERIFIABLE);

    let refused = log_in(&node, &keys, "other", &["--expect-host-data", &"ab".repeat(32)])?;
    assert!(refused.code == NOT_AS_EXPECTED && refused.stderr.contains("Nothing was sent"), "{refused:?}");

    // If the member does not specify the expected host data, which identifies the container policy, valid evidence
    // alone is not enough to verify the service.
    log_in(&node, &keys, "unknown", &[])?.expect_success("cgs login")?;
    let (code, assessment) = verify(&node, "unknown")?;
    assert_eq!(code, NOT_VERIFIABLE, "{assessment}");
    assert!(assessment.to_string().contains("meets the join policy, but it was not compared"), "{assessment}");
    Ok(())
}

#[tokio::test]
async fn login_rejects_node_without_required_evidence() -> Result<()> {
    let (node, keys) = open("unattested", false).await?;
    let refused = log_in(&node, &keys, "promised", &["--expect-host-data", HOST_DATA])?;
    assert!(
        refused.code == NOT_AS_EXPECTED && refused.stderr.contains("provides no hardware attestation"),
        "{refused:?}"
    );
    Ok(())
}

/// A TEE node records its evidence in the ledger, and refuses to restart from its disk (D31).
#[tokio::test]
async fn d31_tee_node_records_evidence_and_refuses_to_resume() -> Result<()> {
    let (mut node, _keys) = open("attested-resume", true).await?;
    let api = node.api(None)?;
    let own = api.get("/node/quotes/self").await?.expect_status(200)?.json()?;
    assert_eq!(own["format"], "AMD_SEV_SNP_v1");
    assert_eq!(api.get("/node/quotes").await?.json()?["quotes"], json!([own]));
    let policy = api.get(&format!("/gov/service/join-policy?{API_VERSION}")).await?.json()?;
    assert_eq!(policy["snp"]["hostData"], json!({HOST_DATA: ""}));
    assert_eq!(policy["virtual"], json!({"hostData": [], "measurements": []}));
    assert_eq!(policy["snp"]["tcbVersions"]["00a00f11"]["hexstring"], "db18000000000004");
    let state = api.get("/node/state").await?.json()?;
    assert_eq!((&state["resume"]["mode"], &state["resume"]["platform"]), (&json!("witnessed"), &json!("snp")));
    node.stop().await?;
    let why = node.start().await.err().ok_or("it has resumed")?.to_string();
    assert!(why.contains("a previous SEV-SNP node") && why.contains("Recover"), "{why}");
    Ok(())
}
