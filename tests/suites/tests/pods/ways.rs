//! Tests every path by which a clean room can obtain a resource, before and after a member withdraws consent.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::{Value, json};
use suites::{Result, World, action, cgs, python, repository, run};

use crate::pods::client::{KbsClient, Pod, sample};
use crate::sidecar::place::{CurlResponse, Sidecar};

const APP: &str = "0123456789abcdef0123456789abcdef01234567";

/// A clean room, a pod and a dstack application, all admitted by the policy of contract `c`.
struct AccessPaths {
    world: World,
    wire: KbsClient,
    sidecar: Sidecar,
    pod: Pod,
    /// ID of the secret that the callers request.
    secret: String,
}

/// Encrypts data as the first member and grants the contract access to it. Returns the data directory for the sidecar.
fn encrypted_data(world: &World) -> Result<String> {
    let home = world.node.directory().join("owner");
    std::fs::create_dir_all(home.join("patients"))?;
    std::fs::create_dir_all(home.join("store"))?;
    std::fs::write(home.join("patients/vitals.csv"), "72;98.6\n")?;
    let path = |name: &str| home.join(name).display().to_string();
    let profiles = home.join("profiles");
    let member = world.consortium.first();
    world.node.log_in(&profiles, "owner", member, &[])?.expect_success("cgs login")?;
    let key = path("data.key");
    let encrypted = path("store/patients.tar.age");
    suites::age_files::write_key(&key);
    suites::age_files::encrypt(&key, path("patients"), &encrypted);
    let grant = ["data", "grant", "c", "patients", "--key", &key, "--since", &encrypted];
    cgs(&profiles, &grant)?.expect_success("cgs data grant")?;
    Ok(path("store"))
}

/// The outcome for each access path: the response status, and whether the response contained the resource.
type AccessOutcomes = BTreeMap<&'static str, (u16, bool)>;

impl AccessPaths {
    async fn prepare() -> Result<Self> {
        let world = World::start("pods-ways").await?;
        world.generate_keys().await?;
        world.pass(&[action("set_oidc_issuer_url", &json!({"issuer_url": "https://tokens.example"}))]).await?;
        world.allow("sample", &json!({"sample-svn": "1"})).await?;
        let digest = "ab".repeat(32);
        let application = json!({
            "dstack-app-id": APP, "dstack-app-compose-hash": digest, "dstack-app-os-image-hash": digest,
        });
        world.allow("dstack-app", &application).await?;
        world.allow("dstack-kms", &json!({"dstack-kms-mr-aggregated": digest})).await?;
        let stored = world.member()?.put("/app/contracts/c/secrets/key.1", &json!({"value": "hidden"})).await?;
        let secret = stored.expect_status(200)?.json()?["secretId"].as_str().ok_or("no id")?.to_owned();

        let data = encrypted_data(&world)?;
        let sidecar = Sidecar::start(&world.node, "sidecar", &["--contract", "c", "--data-dir", &data])?;
        let wire = KbsClient::for_node(&world.node)?;
        let pod = Pod::attest([&wire, &wire], "sample", &sample).await?;
        Ok(Self { world, wire, sidecar, pod, secret })
    }

    /// Sends a request through every access path.
    async fn request_all(&self) -> Result<AccessOutcomes> {
        let mut given = AccessOutcomes::new();
        let has = |got: &CurlResponse, name: &str| {
            let body: Value = serde_json::from_str(&got.body).unwrap_or_default();
            (got.status, body[name].is_string())
        };
        let secret = &self.secret;
        let secret = self.sidecar.post(&format!("/secrets/{secret}"))?;
        given.insert("secret", has(&secret, "value"));
        let token = self.sidecar.curl(&["/oauth/token?aud=sts.amazonaws.com"])?;
        given.insert("token", has(&token, "value"));
        let key = std::fs::read_to_string(suites::evidence().join("pub_key.pem"))?;
        let wanted = json!({"publicKey": key, "subjectName": "CN=room", "validityPeriodDays": 1});
        let certificate = self.sidecar.send("POST", "/ca/generateEndorsedCert", &wanted)?;
        given.insert("certificate", has(&certificate, "cert"));
        let signature = self.sidecar.send("POST", "/signing/sign", &json!({"payload": "AAAA"}))?;
        given.insert("signature", has(&signature, "value"));
        let owner = &self.world.consortium.first().id;
        let data = self.sidecar.curl(&[&format!("/data/{owner}/patients")])?;
        given.insert("data", (data.status, data.body.contains("72;98.6")));

        let resource = self.pod.get(&self.wire, "c/key/1").await?;
        given.insert("key broker", (resource.status, resource.body["ciphertext"].is_string()));
        let digest = "ab".repeat(32);
        let boot = json!({
            "teeVariant": "dstack-tdx", "mrAggregated": digest, "osImageHash": digest, "mrSystem": digest, "appId": APP,
            "composeHash": digest, "instanceId": "", "deviceId": digest, "keyProviderInfo": "", "tcbStatus": "UpToDate",
            "advisoryIds": [],
        });
        for (name, path) in [
            ("dstack, application", "/bootAuth/app"),
            ("dstack, key service", "/bootAuth/kms"),
            ("dstack, contract", "/app/contracts/c/dstack/bootAuth/app"),
        ] {
            let answer = self.wire.send("POST", path, None, None, boot.to_string()).await?;
            given.insert(name, (answer.status, answer.body["isAllowed"] == true));
        }
        Ok(given)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withdrawn_consent_blocks_every_access_path() -> Result<()> {
    let ways = AccessPaths::prepare().await?;
    let before = ways.request_all().await?;
    let denied: Vec<_> = before.iter().filter(|(_, (_, given))| !given).collect();
    assert!(denied.is_empty(), "these were no ways: {denied:?}");
    let azure = managed_identity(&ways.world)?;
    assert_eq!(azure, json!({"token": "for-vault.azure.net"}));

    let disable = "/app/contracts/c/runtimeoptions/execution/disable";
    ways.world.member()?.post(disable).await?.expect_status(200)?;
    let after = ways.request_all().await?;
    let given: Vec<_> = after.iter().filter(|(_, (_, given))| *given).collect();
    assert!(given.is_empty(), "{given:?}");
    // A new pod can still attest, but receives no resources either.
    let pod = Pod::attest([&ways.wire, &ways.wire], "sample", &sample).await?;
    let refused = pod.get(&ways.wire, "c/key/1").await?.body(403)?;
    assert!(refused["type"].as_str().is_some_and(|kind| kind.ends_with("/ContractDisabled")), "{refused}");
    let azure = managed_identity(&ways.world)?;
    assert!(azure["refused"].as_str().is_some_and(|why| why.contains("has been disabled")), "{azure}");
    Ok(())
}

/// Has a workload request an Azure access token with `DefaultAzureCredential()`, using a mock of Microsoft Entra.
fn managed_identity(world: &World) -> Result<Value> {
    let port = suites::reserve_port()?;
    let entra = format!("http://127.0.0.1:{port}");
    let variables = [
        ("AZURE_AUTHORITY_HOST", entra.as_str()),
        ("AZURE_TENANT_ID", "11111111-1111-1111-1111-111111111111"),
        ("AZURE_CLIENT_ID", "22222222-2222-2222-2222-222222222222"),
    ];
    let report = suites::evidence().join("attestation.json").display().to_string();
    let more = ["--contract", "c", "--attestation-report", &report];
    let sidecar = Sidecar::spawn_with(&world.node, "azure", &more, &variables)?.ready()?;
    let refused = sidecar.curl(&["/msi/token?resource=https://vault.azure.net"])?.json(400)?;
    assert_eq!(refused["error"]["code"], "IdentityHeaderMissing");
    let mut program = Command::new(python());
    program.arg(repository().join("tests/interop/managed_identity.py"));
    program.arg(port.to_string()).arg(format!("http://localhost:{}/msi/token", sidecar.port()));
    let said = run(&mut program)?.expect_success("managed_identity.py")?;
    Ok(serde_json::from_str(&said)?)
}
