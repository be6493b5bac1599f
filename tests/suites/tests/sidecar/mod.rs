//! Tests the sidecar's local REST API with curl, as a workload in a clean room would use it.

mod data;
mod failover;
pub mod near;
mod pin;
pub mod place;
mod recorded;
mod small;

use std::{net::TcpStream, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use near::MockJsonServer;
use place::Sidecar;
use recorded::{recorded, shape};
use serde_json::{Value, json};
use suites::{
    CleanRoom, Idp, KeyFolder, Node, Result, Settings, TokenKey, World, action, cgs, evidence, python, repository, run,
    scratch, sidecar_binary,
};

const CONTRACT: [&str; 2] = ["--contract", "c"];

/// Asserts that a response has the same structure as the recorded Azure CGS response.
fn assert_matches_recording(got: &Value, area: &str, exchange: &str) -> Result<()> {
    assert_eq!(shape(got), shape(&recorded(area, exchange)?), "{area} {exchange}");
    Ok(())
}

#[tokio::test]
async fn every_sidecar_route_matches_recorded_response() -> Result<()> {
    let world = World::start("sidecar-routes").await?;
    let stored = world.member()?.put("/app/contracts/c/secrets/key", &json!({"value": "very secret, é"})).await?;
    let secret = stored.json()?["secretId"].as_str().ok_or("a secret has an id")?.to_owned();
    let sidecar = Sidecar::start(&world.node, "sidecar", &CONTRACT)?;

    let got = sidecar.post(&format!("/secrets/{secret}"))?;
    assert!(got.transaction().is_some(), "a release is recorded: {got:?}");
    assert_eq!(got.json(200)?, json!({"value": "very secret, é"}));
    let stored = sidecar.send("PUT", "/secrets/cr1", &json!({"value": "v"}))?.json(200)?;
    assert_eq!(stored, recorded("secrets", "put-cleanroom")?);
    assert_eq!(sidecar.post("/secrets/cleanroom_cr1")?.json(200)?, json!({"value": "v"}));
    assert_eq!(sidecar.post("/consentcheck/execution")?.json(200)?, recorded("attested_reads", "consent-check")?);
    for option in ["logging", "telemetry"] {
        assert_eq!(sidecar.post(&format!("/consentcheck/{option}"))?.json(200)?, json!({"status": "disabled"}));
    }
    for option in ["execution", "telemetry"] {
        let path = format!("/userdocuments/ud/consentcheck/{option}");
        assert_eq!(sidecar.post(&path)?.json(200)?, json!({"status": "enabled"}), "{option}");
    }
    for path in ["/memberdocuments/md", "/documents/md"] {
        assert_matches_recording(&sidecar.post(path)?.json(200)?, "attested_reads", "memberdocument")?;
    }
    assert_matches_recording(&sidecar.post("/userdocuments/ud")?.json(200)?, "attested_reads", "userdocument")?;
    let members = sidecar.post("/members")?.json(200)?;
    // Members are sorted by ID, so pick one that has an encryption key, like the first member in the recording.
    let first =
        members["value"].as_array().into_iter().flatten().find(|entry| entry.get("publicEncryptionKey").is_some());
    assert_matches_recording(&json!({ "value": [first] }), "governance_reads", "members")?;
    let shown = sidecar.curl(&["/show"])?.json(200)?;
    assert_eq!(shown["ccrgovEndpoint"], world.node.url());
    assert_eq!(shown["serviceCert"], std::fs::read_to_string(world.node.service_certificate())?);
    let metrics = sidecar.curl(&["/metrics"])?.body;
    assert!(metrics.contains(r#"cgs_sidecar_requests_total{route="/documents/{id}",status="200"} 1"#), "{metrics}");
    for secret in ["very secret", "PRIVATE KEY"] {
        assert!(!sidecar.log().contains(secret), "a secret in the log:\n{}", sidecar.log());
    }
    Ok(())
}

/// Verifies tokens, certificates and signatures with an external program.
#[tokio::test]
async fn issued_tokens_and_certificates_verify_with_other_tools() -> Result<()> {
    let world = World::start("sidecar-issued").await?;
    world.pass(&[action("set_oidc_issuer_url", &json!({"issuer_url": "https://issuer.example"}))]).await?;
    world.generate_keys().await?;
    let member = world.member()?;
    let sidecar = Sidecar::start(&world.node, "sidecar", &CONTRACT)?;
    let folder = world.node.directory().join("issued");
    std::fs::create_dir_all(&folder)?;
    let keep = |name: &str, value: &Value| std::fs::write(folder.join(name), value.to_string());

    let query = "sub=my%20room%2B1&tenantId=t&aud=api%3A%2F%2FAzureADTokenExchange";
    let token = sidecar.post(&format!("/oauth/token?{query}"))?.json(200)?;
    assert_matches_recording(&token, "attested_reads", "token")?;
    keep("token.json", &token)?;
    keep("keys.json", &member.get("/app/oidc/keys").await?.json()?)?;
    let key = std::fs::read_to_string(evidence().join("pub_key.pem"))?;
    let wanted = json!({
        "publicKey": key, "subjectName": "CN=Test", "subjectAlternateNames": ["dNSName:x.example.com"],
        "validityPeriodDays": 90,
    });
    let certificate = sidecar.send("POST", "/ca/generateEndorsedCert", &wanted)?.json(200)?;
    assert_eq!(certificate["caCert"].as_str().map(|bundle| bundle.matches("BEGIN").count()), Some(1));
    assert_matches_recording(&json!({"cert": certificate["cert"]}), "attested_reads", "endorsed-cert")?;
    keep("certificate.json", &certificate)?;
    let authority = member.post("/app/contracts/c/ca/status").await?.json()?;
    assert_eq!(sidecar.send("GET", "/ca/info", &Value::Null)?.json(200)?, authority);
    keep("authority.json", &authority)?;
    let signature = sidecar.send("POST", "/signing/sign", &json!({"payload": "aGVsbG8="}))?.json(200)?;
    assert_matches_recording(&signature, "attested_reads", "sign-payload")?;
    keep("signature.json", &signature)?;
    keep("signing.json", &member.post("/app/signing/info").await?.json()?)?;
    let script = repository().join("tests/interop/issued.py");
    run(Command::new(python()).arg(script).arg(&folder))?.expect_success("issued.py")?;

    let missing = sidecar.post("/oauth/token?sub=a")?.json(400)?;
    assert!(missing["error"]["message"].as_str().unwrap_or_default().contains("tenantId"), "{missing}");
    let odd = sidecar.post("/oauth/token?sub=a%26iss%3Dhttps:%2F%2Fother&tenantId=t&aud=a")?.json(400)?;
    assert_eq!(odd["error"]["code"], "InvalidInput", "a subject cannot choose the issuer: {odd}");
    Ok(())
}

#[tokio::test]
async fn events_and_delegates_are_recorded_as_sent() -> Result<()> {
    let world = World::start("sidecar-events").await?;
    // Specify the contract in each request instead of in the sidecar's settings.
    let sidecar = Sidecar::start(&world.node, "sidecar", &[])?;
    let prefix = ["--header", "x-ms-ccr-governance-api-path-prefix: /app/contracts/c/"];
    let put =
        |path: &str, body: &str| sidecar.curl(&[&[path, "--request", "PUT", "--data", body], &prefix[..]].concat());
    let refused = sidecar.send("PUT", "/events", &json!({}))?.json(400)?;
    assert_eq!(refused["error"]["code"], "ApiPathPrefixMissing");

    let event = json!({"source": "code-launcher", "message": "é \u{1f600}", "numbers": [1, -2.5]});
    let got = put("/events", &event.to_string())?;
    assert_eq!((got.status, got.body.as_str()), (200, ""));
    assert!(got.transaction().is_some(), "{got:?}");
    assert_eq!(put("/events?id=run%201&scope=s", "5")?.status, 200);
    let member = world.member()?;
    let events = async |query: &str| member.get(&format!("/app/contracts/c/events{query}")).await?.json();
    assert_eq!(events("").await?["value"][0]["data"], event);
    let scoped = events("?id=run%201&scope=s").await?;
    assert_eq!((&scoped["value"][0]["data"], &scoped["value"][0]["id"]), (&json!(5), &json!("run 1")));
    assert_eq!(put("/events", "{")?.json(400)?["error"]["code"], "InvalidInput");
    assert_eq!(put("/events", &" ".repeat((1 << 17) - 1))?.json(400)?["error"]["code"], "InvalidInput");

    let claims = json!({"x-ms-sevsnpvm-hostdata": ["00".repeat(32)]});
    let change = json!({"type": "add", "policyType": "snp-caci", "claims": claims}).to_string();
    for (path, id) in [("/secrets/s1/cleanroompolicy", "secrets/s1"), ("/cleanroompolicy/delegates/ca/leaf", "ca/leaf")]
    {
        let got = sidecar.curl(&[&[path, "--request", "POST", "--data", &change], &prefix[..]].concat())?;
        assert_eq!((got.status, got.body.as_str()), (200, ""), "{path}");
        let shown = member.post(&format!("/app/contracts/c/cleanroompolicy/delegates/{id}")).await?.json()?;
        assert_eq!(shown, json!({ "claims": claims }));
    }
    Ok(())
}

#[tokio::test]
async fn members_can_see_policies_delegated_by_clean_room() -> Result<()> {
    let world = World::start("sidecar-delegated").await?;
    let sidecar = Sidecar::start(&world.node, "sidecar", &CONTRACT)?;
    let other = "00".repeat(32);
    let claims = json!({"x-ms-sevsnpvm-hostdata": [other]});
    let change = json!({"type": "add", "policyType": "snp-caci", "claims": claims});
    assert_eq!(sidecar.send("POST", "/secrets/s1/cleanroompolicy", &change)?.status, 200);

    let profiles = world.node.directory().join("profiles");
    world.node.log_in(&profiles, "world", world.consortium.first(), &[])?.expect_success("cgs login")?;
    let shown = cgs(&profiles, &["policy", "show", "c"])?.expect_success("cgs policy show")?;
    assert!(shown.contains("for secrets/s1 only needs these claims") && shown.contains(&other), "{shown}");
    let policy = cgs(&profiles, &["policy", "show", "c", "--output", "json"])?.expect_success("cgs policy show")?;
    let file = world.node.directory().join("policy.json");
    std::fs::write(&file, &policy)?;
    let delegates = serde_json::from_str::<Value>(&policy)?["delegates"].take();
    assert_eq!(delegates, json!([{"delegateType": "secrets", "delegateId": "s1", "claims": claims}]));

    // The clean room satisfies the contract's policy, but not the policy that it set for delegates of the secret `s1`.
    // The `cgs policy` commands must mention that delegate policy.
    let [file, evidence] = [file, evidence().join("attestation.json")].map(|file| file.display().to_string());
    for command in [["policy", "explain", "c"], ["policy", "test", &file]] {
        let said =
            cgs(&profiles, &[&command[..], &["--evidence", &evidence]].concat())?.expect_success("cgs policy")?;
        assert!(said.contains("secrets/s1"), "{command:?}: {said}");
    }

    let (_, of_delegate) = shown.split_once("for secrets/s1").ok_or("no delegate")?;
    assert!(of_delegate.contains("ContainerPlat-AMD-UVM"), "{shown}");
    let replaced = json!({"contractId": "c", "type": "replace", "claims": claims});
    world.pass(&[action("set_clean_room_policy", &replaced)]).await?;
    let shown = cgs(&profiles, &["policy", "show", "c"])?.expect_success("cgs policy show")?;
    assert!(
        shown.contains("inactive delegates:\n  secrets/s1: the clean room that created it")
            && !shown.contains("only needs these claims"),
        "{shown}"
    );
    Ok(())
}

/// Covers authentication without evidence: tokens from a local identity endpoint, and user consent.
#[tokio::test(flavor = "multi_thread")]
async fn tokens_identify_users() -> Result<()> {
    let world = World::start("sidecar-tokens").await?;
    let issuer = Idp::start().await?;
    let key = TokenKey::ec()?;
    issuer.publish("one", &key);
    let bundle = json!({"name": "idp", "cert_bundle": issuer.authority});
    let trusted =
        json!({"issuer": issuer.issuer, "auto_refresh": true, "ca_cert_bundle_name": "idp", "any_audience": true});
    let user = json!({"id": "o1", "accountType": "microsoft", "data": {"tenantId": "t1"}});
    world
        .pass(&[
            action("set_ca_cert_bundle", &bundle),
            action("set_jwt_issuer", &trusted),
            action("set_user_identity", &user),
        ])
        .await?;
    world.allow("jwt", &json!({"oid": "o1"})).await?;
    let token = key.token("one", &issuer.issuer, &json!({"oid": "o1", "tid": "t1"}))?;
    let near = MockJsonServer::responding_with(&json!({"accessToken": token})).await?;
    let url = format!("http://127.0.0.1:{}/token", near.port);
    let mode = ["--auth-mode", "LocalIdp", "--local-idp", &url];
    let sidecar = Sidecar::spawn(&world.node, "sidecar", &[&CONTRACT[..], &mode].concat())?.ready()?;

    // Poll, because the service fetches the issuer's keys on its own schedule.
    let bearer = format!("authorization: Bearer {token}");
    let asked = std::time::Instant::now();
    let active = loop {
        let got = sidecar.curl(&["/users/isactive", "--request", "POST", "--header", &bearer])?;
        if got.status != 401 || asked.elapsed().as_secs() > 20 {
            break got.json(200)?;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    };
    assert_eq!(active, json!({"active": true}));
    assert_eq!(sidecar.post("/users/isactive")?.json(400)?["error"]["code"], "AuthorizationMissing");
    assert_eq!(sidecar.send("PUT", "/events", &json!("by token"))?.status, 200);
    let events = world.member()?.get("/app/contracts/c/events").await?.json()?;
    assert_eq!(events["value"][0]["data"], "by token");
    assert!(!sidecar.log().contains(&token));
    Ok(())
}

/// Discovers the service certificate from a node without evidence. This is only allowed when the expected host data
/// belongs to the allow-all policy.
#[tokio::test(flavor = "multi_thread")]
async fn sidecar_discovers_service_certificate() -> Result<()> {
    let world = World::start("sidecar-discovery").await?;
    let certificate = std::fs::read_to_string(world.node.service_certificate())?;
    let payload =
        json!({"serviceCert": certificate, "constitutionDigest": "sha256:1", "jsappBundleDigest": "sha256:2"});
    let payload = STANDARD.encode(payload.to_string());
    let answer = json!({"platform": "virtual", "report": null, "reportDataPayload": payload});
    let near = MockJsonServer::responding_with(&answer).await?;
    let url = format!("http://127.0.0.1:{}/network/report", near.port);
    let discovery = ["--discovery-endpoint", &url, "--discovery-host-data", &world.room.host_data];
    let more = [&CONTRACT[..], &discovery, &["--discovery-skip-digests", "--allow-discovery"]].concat();
    let sidecar = Sidecar::start(&world.node, "sidecar", &more)?;
    assert_eq!(sidecar.post("/consentcheck/execution")?.json(200)?["status"], "enabled");
    let shown = sidecar.curl(&["/show"])?.json(200)?;
    assert_eq!(shown["serviceCertDiscovery"]["hostData"], json!([world.room.host_data]));
    sidecar.wait_for_log("Configure the service certificate instead")?;
    sidecar.wait_for_log("accepting a node without evidence")
}

#[tokio::test(flavor = "multi_thread")]
async fn d28_recorded_evidence_is_refused_when_policy_requires_nonce() -> Result<()> {
    let world = World::start("sidecar-recorded").await?;
    world.allow("snp-caci", &json!({"container-nonce-bound": true})).await?;
    let canned = Sidecar::start(&world.node, "canned", &CONTRACT)?;
    let refused = canned.post("/consentcheck/execution")?.json(400)?;
    assert_eq!(refused["error"]["code"], "NonceMissing");
    assert!(refused.to_string().contains("attestation.json cannot include a nonce"), "{refused}");
    Ok(())
}

/// Mocks the local attestation agent with real recorded evidence. Every check passes except that the evidence must bind
/// the nonce, which only real hardware can satisfy.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs $CGS_SAMPLES/attestation/cvm/encryption"]
async fn d28_evidence_must_bind_nonce_when_policy_requires_it() -> Result<()> {
    check_machine_must_bind_nonce("sidecar-fresh", "cvm/encryption/attestation.json").await
}

/// Checks that a VM's recorded evidence is refused, although the sidecar asks its agent to bind each new nonce.
pub(crate) async fn check_machine_must_bind_nonce(name: &str, recording: &str) -> Result<()> {
    let world = World::start(name).await?;
    world.allow("snp-caci", &json!({"container-nonce-bound": true})).await?;
    world.allow("snp-cvm", &json!({"machine-nonce-bound": true})).await?;
    let file = outside_samples::evidence(recording);
    let genuine: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    let agent = MockJsonServer::responding_with(&genuine["report"]["snpCvm"]).await?;
    let port = ["--cvm-agent-port", &agent.port.to_string()];
    let sidecar = Sidecar::spawn(&world.node, "machine", &[&CONTRACT[..], &port].concat())?.ready()?;
    for path in ["/consentcheck/execution", "/secrets/x"] {
        assert_eq!(sidecar.post(path)?.json(400)?["error"]["code"], "ReportDataMismatch", "{path}");
    }
    let decode = |asked: &Value| STANDARD.decode(asked["reportData"].as_str().unwrap_or_default());
    let bound = agent.received_bodies().iter().map(decode).collect::<std::result::Result<Vec<_>, _>>()?;
    assert_eq!(bound.len(), 4, "at the start, to look for a policy, and for each request");
    assert!(bound.iter().all(|data| data.len() == 64 && data[..32] == bound[0][..32]), "always the same key");
    assert_eq!(bound[0][32..], [0; 32]);
    assert!(bound[1][32..] != [0; 32] && bound[1] != bound[2], "a nonce is good once");
    Ok(())
}

/// Other programs in a clean room treat an open port as a readiness signal, and do not retry their request.
#[tokio::test(flavor = "multi_thread")]
async fn port_opens_only_when_evidence_and_service_are_available() -> Result<()> {
    let mut world = World::start("sidecar-late").await?;
    let agent = suites::reserve_port()?;
    let port = ["--skr-port", &agent.to_string()];
    let context = world.node.directory().display().to_string();
    let container = [("UVM_SECURITY_CONTEXT_DIR", context.as_str())];
    let sidecar = Sidecar::spawn_with(&world.node, "late", &[&CONTRACT[..], &port].concat(), &container)?;
    sidecar.wait_for_log("not ready")?;
    assert!(TcpStream::connect(("127.0.0.1", sidecar.port())).is_err(), "without evidence:\n{}", sidecar.log());

    world.node.stop().await?;
    let _agent = MockJsonServer::on_port(agent, &suites::CleanRoom::genuine()?.attestation).await?;
    sidecar.wait_for_log("Check that the node is running")?;
    assert!(TcpStream::connect(("127.0.0.1", sidecar.port())).is_err(), "without a service:\n{}", sidecar.log());
    world.node.start().await?;
    sidecar.ready()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn kata_guest_evidence_is_fetched_from_separate_port() -> Result<()> {
    let world = World::start("sidecar-kata").await?;
    let guest = MockJsonServer::responding_with(&json!({"report": "AA=="})).await?;
    let ports = ["--cvm-agent-port", &suites::reserve_port()?.to_string(), "--kata-port", &guest.port.to_string()];
    let sidecar = Sidecar::spawn(&world.node, "kata", &[&CONTRACT[..], &ports].concat())?;
    sidecar.wait_for_log(&format!("http://localhost:{}/aa/evidence: invalid evidence from the guest", guest.port))
}

/// Container templates set every ccr-governance environment variable, mostly to empty values.
#[test]
fn empty_environment_variables_are_ignored() -> Result<()> {
    const ALL: [&str; 25] = [
        "ccrgovStrict",
        "ccrgovAllowDiscovery",
        "ccrgovEndpoint",
        "ccrgovApiPathPrefix",
        "ccrgovAuthMode",
        "ccrgovNodeHostData",
        "ccrgovNodeMeasurement",
        "ccrgovPin",
        "ccrgovPinPath",
        "serviceCert",
        "serviceCertPath",
        "serviceCertDiscoveryEndpoint",
        "serviceCertDiscoverySnpHostData",
        "serviceCertDiscoveryConstitutionDigest",
        "serviceCertDiscoveryJsappBundleDigest",
        "serviceCertDiscoverySkipDigestCheck",
        "attestationReport",
        "GOVERNANCE_PORT",
        "INSECURE_VIRTUAL_DIR",
        "LOCAL_IDP_ENDPOINT",
        "UVM_SECURITY_CONTEXT_DIR",
        "SKR_PORT",
        "CVM_ATTESTATION_AGENT_PORT",
        "KATA_EVIDENCE_PORT",
        "ccrgovEndorsementsServers",
    ];
    let says = |set: &[(&str, &str)]| -> Result<String> {
        let mut command = Command::new(sidecar_binary());
        Ok(run(command.env_clear().envs(ALL.map(|name| (name, ""))).envs(set.iter().copied()).arg("sidecar"))?.stderr)
    };
    let said = says(&[])?;
    assert!(said.contains("the service URL must be set"), "{said}");
    let host_data = "ab".repeat(32);
    for (skip, next) in [
        ("True", "AzureLogin is not supported"),
        ("true", "AzureLogin is not supported"),
        ("False", "--discovery-constitution-digest"),
        ("", "--discovery-constitution-digest"),
    ] {
        let said = says(&[
            ("ccrgovEndpoint", "https://service"),
            ("serviceCertDiscoveryEndpoint", "https://service/report"),
            ("serviceCertDiscoverySnpHostData", &host_data),
            ("serviceCertDiscoverySkipDigestCheck", skip),
            ("ccrgovAllowDiscovery", "true"),
            ("ccrgovAuthMode", "AzureLogin"),
        ])?;
        assert!(said.contains(next), "{skip:?}: {said}");
    }
    // Pod templates set the digest variables even when the digests are not checked.
    let said = says(&[
        ("ccrgovEndpoint", "https://service"),
        ("serviceCertDiscoveryEndpoint", "https://service/report"),
        ("serviceCertDiscoverySnpHostData", &host_data),
        ("serviceCertDiscoverySkipDigestCheck", "true"),
        ("ccrgovAllowDiscovery", "true"),
        ("serviceCertDiscoveryConstitutionDigest", "None"),
        ("serviceCertDiscoveryJsappBundleDigest", "None"),
        ("ccrgovAuthMode", "AzureLogin"),
    ])?;
    assert!(said.contains("AzureLogin is not supported"), "{said}");
    Ok(())
}

/// Uses a node with real evidence whose private key is public.
#[tokio::test]
async fn sidecar_verifies_node_evidence_before_sending_requests() -> Result<()> {
    let directory = scratch("sidecar-nodes")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let file = repository().join("tests/data/attestation/caci/signing/attestation.json");
    let attestation = Some(json!({"insecure_evidence_file": file}));
    let settings = Settings { attestation, ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    Sidecar::start(&node, "promised", &["--expect-host-data", &CleanRoom::genuine()?.host_data])?;

    let report = evidence().join("attestation.json").display().to_string();
    let other = ["--attestation-report", &report, "--expect-host-data", &"ab".repeat(32)];
    let other = Sidecar::spawn(&node, "other", &other)?.listening()?;
    assert!(other.curl(&["/ready"])?.json(503)?.to_string().contains("Nothing was sent"), "{}", other.log());
    assert_eq!(other.post("/members")?.json(502)?["error"]["code"], "ServiceNotProven");
    Ok(())
}

#[tokio::test]
async fn common_mistakes_have_helpful_errors() -> Result<()> {
    let world = World::start("sidecar-wrong").await?;
    let sidecar = Sidecar::start(&world.node, "sidecar", &["--api-path-prefix", "app/contracts/other"])?;
    let message = |got: Value| got["error"]["message"].as_str().unwrap_or_default().to_owned();
    let missing = "The clean room policy is missing. Please propose a new clean room policy.";
    assert_eq!(message(sidecar.post("/secrets/x")?.json(400)?), missing);
    assert!(message(sidecar.curl(&["/secret"])?.json(404)?).contains("/secrets/ID"));
    assert_eq!(sidecar.curl(&["/secrets/x"])?.json(405)?["error"]["code"], "UnsupportedHttpVerb");

    let certificate = world.node.service_certificate().display().to_string();
    let url = world.node.url();
    let refuses = |more: &[&str], says: &str| -> Result<()> {
        let finished = run(Command::new(sidecar_binary()).env_clear().arg("sidecar").args(more))?;
        assert!(finished.code != 0 && finished.stderr.contains(says), "{says}: {}", finished.stderr);
        Ok(())
    };
    refuses(&[], "--endpoint")?;
    refuses(&["--endpoint", &url], "--service-cert")?;
    let known = ["--endpoint", &url, "--service-cert", &certificate];
    let and = |more: &[&'static str]| [&known[..], more].concat();
    refuses(&and(&["--auth-mode", "AzureLogin"]), "AzureLogin is not supported")?;
    let evidence_file = evidence().join("attestation.json").display().to_string();
    let with_evidence = [&known[..], &["--attestation-report", &evidence_file, "--port", "0"]].concat();
    refuses(&with_evidence, "--contract NAME")?;
    refuses(&[&with_evidence[..], &["--contract", "othr"]].concat(), "Check the spelling of --contract")?;
    let mut image = Command::new(sidecar_binary());
    image.env_clear().env("INSECURE_VIRTUAL_DIR", "/nowhere").arg("sidecar").args(known);
    let said = run(&mut image)?.stderr;
    assert!(said.contains("/nowhere/encryption/attestation.json"), "{said}");
    refuses(&and(&["--attestation-report", "/nothing"]), "/nothing")?;
    refuses(&and(&["--pin-json", "{}"]), "is not a pin")?;
    refuses(&and(&["--discovery-endpoint", "https://x"]), "--discovery-host-data")?;
    let report = evidence().join("attestation.json").display().to_string();
    let port = sidecar.port().to_string();
    refuses(&[&known[..], &["--attestation-report", &report, "--contract", "c", "--port", &port]].concat(), "--port")?;
    Ok(())
}
