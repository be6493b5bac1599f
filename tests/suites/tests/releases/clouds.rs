//! Tests clean rooms that authenticate to cloud providers with the official client libraries.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use suites::{Result, cgs, python, repository, run};

use crate::releases::{CONTRACT, ReleaseFixture};
use crate::sidecar::place::Sidecar;

const ISSUER: &str = "https://tokens.example/cgs";
/// Google's resource name for the workload identity provider that trusts the issuer.
const POOL: &str = "https://iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/cgs";

/// A clean room with the sidecar and token files that the Azure, AWS and Google libraries need.
struct Room {
    sidecar: Sidecar,
    azure: PathBuf,
    aws: PathBuf,
}

impl Room {
    fn start(stage: &ReleaseFixture, name: &str) -> Result<Self> {
        let [azure, aws] = ["azure-token", "aws-token"].map(|name| stage.node.directory().join(name));
        let files = [(&azure, "api://AzureADTokenExchange"), (&aws, "sts.amazonaws.com")]
            .map(|(path, audience)| format!("{}={audience}", path.display()));
        let [first, second] = &files;
        let more = ["--contract", CONTRACT, "--token-file", first, "--token-file", second];
        Ok(Self { sidecar: Sidecar::start(&stage.node, name, &more)?, azure, aws })
    }

    /// Signs in to the three mock clouds, each of which trusts the issuer's key set in the file `keys`. Returns, for
    /// each cloud, the ID of the key that signed the token.
    fn sign_in(&self, keys: &Path) -> Result<Value> {
        let source = format!("http://localhost:{}/oauth/token?aud={POOL}", self.sidecar.port());
        let mut command = Command::new(python());
        command.arg(repository().join("tests/interop/clouds.py")).arg("--keys").arg(keys);
        command.args(["--issuer", ISSUER, "--subject", CONTRACT, "--google", &source]);
        command.arg("--azure").arg(&self.azure).arg("--aws").arg(&self.aws);
        let said = run(&mut command)?;
        Ok(serde_json::from_str(&said.expect_success("clouds.py")?)?)
    }
}

impl ReleaseFixture {
    /// Exports the issuer's current keys, and returns the path of the key set.
    fn publish(&self, name: &str) -> Result<PathBuf> {
        let profiles = self.node.directory().join("profiles");
        let site = self.node.directory().join(name);
        if !profiles.exists() {
            self.node.log_in(&profiles, "member", self.consortium.first(), &[])?.expect_success("cgs login")?;
        }
        cgs(&profiles, &["oidc", "export", &site.display().to_string()])?.expect_success("cgs oidc export")?;
        Ok(site.join("keys"))
    }
}

/// Each cloud caches the issuer's keys. No cloud ever rejects a clean room, because the next key is published before it
/// is used for signing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d23_clean_rooms_sign_in_to_three_clouds_across_key_rotation() -> Result<()> {
    let stage = ReleaseFixture::prepare("releases-clouds").await?;
    stage.vote("enable_oidc_issuer", &json!({"kid": "key"})).await?;
    stage.vote("set_oidc_issuer_url", &json!({"issuer_url": ISSUER})).await?;
    stage.vote("set_oidc_key_waiting_time", &json!({"seconds": 86_400})).await?;
    assert_eq!(stage.generate_issuer_key().await?, json!({"reqId": "1", "kid": "key-1"}));
    let all = |key: &str| json!({"azure": key, "aws": key, "google": key});
    let before = stage.publish("before")?;
    let room = Room::start(&stage, "first")?;
    assert_eq!(room.sign_in(&before)?, all("key-1"));

    stage.vote("oidc_issuer_enable_rotate_signing_key", &json!({})).await?;
    let waits = stage.generate_issuer_key().await?;
    assert!(waits["kid"] == "key-2" && waits["signsFrom"].is_u64(), "{waits}");
    assert_eq!(room.sign_in(&before)?, all("key-1"), "who has not heard of the rotation need not");
    let after = stage.publish("after")?;
    assert_eq!(room.sign_in(&after)?, all("key-1"));

    // Set the delay before a new issuer key is used to zero, which simulates that delay having passed.
    stage.vote("set_oidc_key_waiting_time", &json!({"seconds": 0})).await?;
    let both = json!({"azure": "key-1", "aws": "key-1", "google": "key-2"});
    assert_eq!(room.sign_in(&after)?, both, "a token outlives its key, and a new one has the new key");
    let late = room.sign_in(&before)?["google"].take();
    assert!(late.as_str().is_some_and(|why| why.starts_with("refused")), "without the waiting time: {late}");

    let next = Room::start(&stage, "second")?;
    assert_eq!(next.sign_in(&after)?, all("key-2"));
    assert_eq!(room.sidecar.stop()?.0, 0);
    assert!(next.azure.exists() && next.aws.exists(), "they belong to the second clean room now");
    assert_eq!(next.sidecar.stop()?.0, 0);
    assert!(!next.azure.exists() && !next.aws.exists(), "nothing is left behind");
    Ok(())
}
