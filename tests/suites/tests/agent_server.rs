//! Tests for the agent server: its identity, the requests that it rejects, and how it selects and monitors services.

mod watch;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::sidecar::near::MockJsonServer;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use suites::{
    Agent, ApiResponse, Consortium, KeyFolder, Member, Node, Result, Settings, action, cgs_binary, open_service, run,
};

/// Host data of the container policy that allows any workload. A client that expects this value does not require
/// attestation evidence from a node.
const ALLOW_ALL: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
const WATCH_TIMEOUT: Duration = Duration::from_secs(60);

/// An open service to run agents against.
struct AgentFixture {
    directory: PathBuf,
    node: Node,
    consortium: Consortium,
}

impl AgentFixture {
    async fn start(name: &str) -> Result<Self> {
        let (directory, node, consortium) = open_service(name).await?;
        Ok(Self { directory, node, consortium })
    }

    fn agent(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Result<Agent> {
        Agent::start(&self.directory.join("agent"), arguments, environment)
    }

    /// Starts an agent that is configured with the first member's key.
    fn member_agent(&self, arguments: &[&str]) -> Result<Agent> {
        let agent = self.agent(arguments, &[])?;
        agent.configure_member(&self.node, self.consortium.first())?;
        Ok(agent)
    }
}

fn body_text(answer: &ApiResponse) -> String {
    String::from_utf8_lossy(&answer.body).into_owned()
}

/// Checks the status of an error response, and returns its error code.
fn error_code(answer: ApiResponse, status: u16) -> Result<Value> {
    Ok(answer.expect_status(status)?.json()?["error"]["code"].clone())
}

fn propose(agent: &Agent) -> Result<ApiResponse> {
    agent.ask("POST", "/proposals/create", Some(&json!({"actions": [action("enable_signing", &json!({"kid": "k"}))]})))
}

/// Returns whether any file under `directory` contains an unencrypted private key.
fn has_plain_key(directory: &Path) -> Result<bool> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            if has_plain_key(&path)? {
                return Ok(true);
            }
            continue;
        }
        // Skip the socket for `cgs ui`, which cannot be read like a file.
        if !path.is_file() {
            continue;
        }
        let content = String::from_utf8_lossy(&std::fs::read(&path)?).replace("ENCRYPTED PRIVATE KEY", "");
        if content.contains("PRIVATE KEY") {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn wait_until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    while !is_done()? {
        if started.elapsed() > WATCH_TIMEOUT {
            return Err(format!("{what}: not within {WATCH_TIMEOUT:?}").into());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

#[tokio::test]
async fn uploaded_identity_survives_restart_and_is_stored_encrypted() -> Result<()> {
    let stage = AgentFixture::start("agent-identity").await?;
    let memory = stage.directory.join("memory");
    std::fs::create_dir(&memory)?;
    let memory_name = memory.display().to_string();
    let start = || stage.agent(&[], &[("XDG_RUNTIME_DIR", memory_name.as_str())]);
    let agent = start()?;
    let answer = agent.ask("GET", "/show", None)?.expect_status(500)?;
    assert!(body_text(&answer).contains("Invoke /configure first"), "{answer:?}");

    let member = stage.consortium.first();
    agent.configure_member(&stage.node, member)?;
    let shown = agent.ask("GET", "/show?signingKey=true", None)?.expect_status(200)?.json()?;
    assert_eq!((&shown["memberId"], &shown["signingKey"]), (&json!(member.id), &json!("<redacted>")));
    assert_eq!(shown["ccfEndpoint"], stage.node.url());
    assert_eq!(shown["serviceCert"], std::fs::read_to_string(stage.node.service_certificate())?);
    assert!(shown["memberData"].is_object() && shown["environmentVariables"] == json!({}), "{shown:#}");
    assert!(!has_plain_key(&stage.directory.join("agent"))?);

    drop(agent);
    let agent = start()?;
    assert_eq!(agent.ask("GET", "/show", None)?.expect_status(200)?.json()?, shown);
    let proposal = propose(&agent)?.expect_status(200)?.json()?["proposalId"].clone();
    let proposal = format!("/Proposals/{}", proposal.as_str().ok_or("no id")?);
    let vote = format!("{proposal}/ballots/vote_accept/");
    assert_eq!(agent.ask("POST", &vote, None)?.expect_status(200)?.json()?["ballotCount"], 1);
    let votes = agent.ask("GET", &format!("{proposal}/votes"), None)?;
    assert_eq!(votes.expect_status(200)?.json()?, json!([{ "memberId": member.id, "vote": "accepted" }]));

    // Simulate a reboot, which clears the in-memory runtime directory.
    drop(agent);
    std::fs::remove_dir_all(&memory)?;
    std::fs::create_dir(&memory)?;
    let agent = start()?;
    agent.ask("GET", "/show", None)?.expect_status(500)?;
    agent.wait_for_log("configure the agent again")?;
    let elsewhere = [
        format!("SigningCertPemFile=@{}", member.certificate_file.display()),
        format!("SigningKeyPemFile=@{}", member.key_file.display()),
        format!("ServiceCertPemFile=@{}", stage.node.service_certificate().display()),
        "CcfEndpoint=https://127.0.0.1:1".to_owned(),
    ];
    let form: Vec<&str> = elsewhere.iter().flat_map(|field| ["--form", field]).collect();
    let refused = agent.curl("/configure", &form)?.expect_status(400)?;
    assert!(body_text(&refused).starts_with("This agent already has a service"), "{refused:?}");
    assert!(agent.configure_member(&stage.node, &stage.consortium.members[1]).is_err());
    agent.configure_member(&stage.node, member)?;
    assert_eq!(agent.ask("GET", "/show", None)?.expect_status(200)?.json()?["memberId"], member.id);
    assert!(!agent.log().contains("PRIVATE KEY"));
    Ok(())
}

#[tokio::test]
async fn invalid_settings_are_rejected_and_change_nothing() -> Result<()> {
    let stage = AgentFixture::start("agent-settings").await?;
    let agent = stage.agent(&[], &[])?;
    let answer = agent.curl("/configure", &["--form", "AuthMode=LocalIdp"])?.expect_status(400)?;
    assert!(body_text(&answer).contains("start the agent with LOCAL_IDP_ENDPOINT"), "{answer:?}");
    for _ in 0..2 {
        agent.configure_member(&stage.node, stage.consortium.first())?;
    }
    assert!(agent.configure_member(&stage.node, &stage.consortium.members[1]).is_err());
    let shown = agent.ask("GET", "/show", None)?.json()?;
    let [first, second] = [&stage.consortium.members[0], &stage.consortium.members[1]];
    let file = |field: &str, path: &Path| format!("{field}=@{}", path.display());
    let certificate = file("SigningCertPemFile", &first.certificate_file);
    let no_key = file("SigningKeyPemFile", &first.certificate_file);
    let key = file("SigningKeyPemFile", &first.key_file);
    let other_key = file("signingkeypemfile", &second.key_file);
    let service = file("ServiceCertPemFile", &stage.node.service_certificate());
    let endpoint = format!("CcfEndpoint={}", stage.node.url());
    let [certificate, no_key, key, other_key, service, endpoint] =
        [&certificate, &no_key, &key, &other_key, &service, &endpoint].map(String::as_str);
    let discovery = r#"ServiceCertDiscovery={"CertificateDiscoveryEndpoint": "https://127.0.0.1:1/d"}"#;
    for (fields, expected) in [
        (vec!["Other=1"], "Either SigningCertPemFile/SigningCertId/AuthMode must be specified"),
        (vec![certificate, "SigningCertId=c"], "Only one of SigningCertPemFile or SigningCertId must be specified"),
        (
            vec![certificate, "AuthMode=MsLogin"],
            "Only one of AuthMode/SigningCertPemFile/SigningCertId must be specified",
        ),
        (vec!["AuthMode=FromAuthHeader"], "Invalid AuthMode value 'FromAuthHeader'."),
        (vec!["AuthMode=LocalIdp", endpoint, service], "This agent already has a service"),
        (vec![certificate, key], "This agent already has a service"),
        (vec![certificate, key, "CcfEndpoint=https://127.0.0.1:1", service], "This agent already has a service"),
        (vec![certificate], "No signing key file was uploaded."),
        (vec![certificate, other_key], "SigningKeyPemFile cannot be used"),
        (vec![certificate, no_key], "SigningKeyPemFile cannot be used"),
        (vec![certificate, key, "CcfEndpoint=nowhere", service], "Invalid ccfEndpoint value 'nowhere'"),
        (vec![certificate, key, endpoint], "Either ServiceCertPemFile or ServiceCertDiscovery must be specified"),
        (vec![certificate, key, endpoint, service, discovery], "A service cert PEM cannot be specified along with"),
        (vec![certificate, key, endpoint, discovery], "serviceCertDiscovery.hostData must be specified."),
    ] {
        let form: Vec<&str> = fields.iter().flat_map(|field| ["--form", field]).collect();
        let answer = agent.curl("/configure", &form)?.expect_status(400)?;
        assert!(body_text(&answer).starts_with(expected), "{fields:?}: {}", body_text(&answer));
    }
    let answer = agent.ask("POST", "/configure", Some(&json!({"AuthMode": "LocalIdp"})))?.expect_status(400)?;
    assert!(body_text(&answer).contains("multipart/form-data"), "{answer:?}");
    assert_eq!(agent.ask("GET", "/show", None)?.json()?, shown);
    propose(&agent)?.expect_status(200)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn user_agent_gets_tokens_from_local_provider() -> Result<()> {
    let stage = AgentFixture::start("agent-user").await?;
    let claims = URL_SAFE_NO_PAD.encode(json!({"oid": "u1", "tid": "t1", "nonce": "n"}).to_string());
    let token = format!("e30.{claims}.c2ln");
    let provider = MockJsonServer::responding_with(&json!({"accessToken": token})).await?;
    let url = format!("http://127.0.0.1:{}/token", provider.port);
    let environment = [("LOCAL_IDP_ENDPOINT", url.as_str())];
    let agent = stage.agent(&[], &environment)?;
    agent.configure_user(&stage.node)?;
    drop(agent);
    let agent = stage.agent(&[], &environment)?;
    assert_eq!(agent.ask("GET", "/identity/accessToken", None)?.json()?, json!({"accessToken": token}));
    let shown = agent.ask("GET", "/show", None)?.expect_status(200)?.json()?;
    assert_eq!(
        (&shown["isUser"], &shown["authMode"], &shown["identifier"]),
        (&json!(true), &json!("LocalIdp"), &json!("u1"))
    );
    assert!(shown["jwtClaims"]["tid"] == "t1" && !shown.to_string().contains("nonce"), "{shown:#}");
    // Both requests fail: the service does not trust the token provider, and users cannot sign proposals.
    agent.ask("GET", "/contracts", None)?.expect_status(401)?;
    propose(&agent)?.expect_status(500)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn microsoft_token_is_refreshed_like_cgs_client() -> Result<()> {
    let stage = AgentFixture::start("agent-microsoft").await?;
    let token =
        |exp: u64| format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(json!({"oid": "ana", "exp": exp}).to_string()));
    let renewed = token(4_000_000_000);
    let entra =
        MockJsonServer::responding_with(&json!({"id_token": renewed, "refresh_token": "second", "access_token": "a"}))
            .await?;
    let cache = stage.directory.join("token_cache.json");
    let entry = |secret: &str| json!({"secret": secret, "home_account_id": "ana", "environment": "127.0.0.1", "client_id": "c"});
    let content =
        json!({"IdToken": {"i": entry(&token(1))}, "RefreshToken": {"r": entry("first")}, "Account": {"a": {}}});
    std::fs::write(&cache, content.to_string())?;

    // Point Microsoft Entra sign-in at the mock server through `AZURE_AUTHORITY_HOST`, which is intended for Azure's
    // national clouds.
    let authority = format!("http://127.0.0.1:{}", entra.port);
    let directory = stage.directory.display().to_string();
    let environment = [("AZURE_AUTHORITY_HOST", authority.as_str()), ("MSAL_TOKEN_CACHE_DIR", &directory)];
    let agent = stage.agent(&[], &environment)?;
    agent.configure_as(&stage.node, "MsLogin")?;
    assert_eq!(agent.ask("GET", "/identity/accessToken", None)?.json()?, json!({"accessToken": renewed}));
    let stored: Value = serde_json::from_slice(&std::fs::read(&cache)?)?;
    assert_eq!(
        (&stored["IdToken"]["i"]["secret"], &stored["RefreshToken"]["r"]["secret"]),
        (&json!(renewed), &json!("second"))
    );
    assert_eq!(stored["Account"], content["Account"]);
    assert!(!agent.log().contains("c2ln") && !agent.log().contains("second"), "{}", agent.log());
    Ok(())
}

#[tokio::test]
async fn rejects_cross_site_requests_and_missing_required_token() -> Result<()> {
    let stage = AgentFixture::start("agent-guards").await?;
    let agent = stage.member_agent(&[])?;
    let proposals = || agent.ask("GET", "/proposals", None)?.expect_status(200)?.json();
    let before = proposals()?;
    let body = json!({"actions": [action("enable_signing", &json!({"kid": "k"}))]}).to_string();
    for (header, code) in [
        ("Host: rebound.example", "HostNotAllowed"),
        ("Host: rebound.example:8290", "HostNotAllowed"),
        ("Origin: https://other.example", "OriginNotAllowed"),
        ("Origin: null", "OriginNotAllowed"),
        ("Sec-Fetch-Site: cross-site", "OriginNotAllowed"),
        ("Sec-Fetch-Site: same-site", "OriginNotAllowed"),
    ] {
        for request in [&["--data", body.as_str()][..], &["--request", "GET"]] {
            let answer = agent.curl("/proposals/create", &[&["--header", header][..], request].concat())?;
            assert_eq!(error_code(answer, 403)?, code, "{header}");
        }
        let form = ["--header", header, "--form", "AuthMode=MsLogin"];
        assert_eq!(error_code(agent.curl("/configure", &form)?, 403)?, code, "{header}");
    }
    assert_eq!(proposals()?, before);
    drop(agent);

    let token = stage.directory.join("token");
    std::fs::write(&token, "0123456789abcdef\n")?;
    let file = token.display().to_string();
    let address = ["--address", "0.0.0.0:0"];
    let profiles = stage.directory.join("profiles").display().to_string();
    let open = run(Command::new(cgs_binary()).args(["--profile-dir", &profiles, "agent", "serve"]).args(address))?;
    assert!(open.code != 0 && open.stderr.contains("--token-file"), "{open:?}");

    let port = suites::reserve_port()?;
    let url = format!("http://localhost:{port}/ready");
    let mut child = Command::new(cgs_binary())
        .args(["--profile-dir", &profiles, "agent", "serve", "--address", &format!("127.0.0.1:{port}")])
        .args(["--token-file", &file, "--require-token"])
        .spawn()?;
    let ask = |header: &str| run(Command::new("curl").args(["--silent", "--include", "--header", header, &url]));
    let answered = wait_until("an answer", || Ok(ask("x-none: 1")?.stdout.contains("AgentTokenMissing"))).await;
    let accepted = ["Authorization: Bearer 0123456789abcdef", "X-CGS-Agent-Token: 0123456789abcdef"].map(ask);
    child.kill()?;
    child.wait()?;
    answered?;
    for answer in accepted {
        assert!(answer?.stdout.contains("200 OK"));
    }
    Ok(())
}

#[tokio::test]
async fn request_headers_select_another_service() -> Result<()> {
    let stage = AgentFixture::start("agent-services").await?;
    let keys = KeyFolder::generate(&stage.directory.join("other-keys"))?;
    let mut other = Node::prepare(&stage.directory.join("other"), keys.path(), Settings::on_free_port()?)?;
    other.start().await?;
    let agent = stage.agent(&[], &[])?;
    let member = stage.consortium.first();
    let file = |field: &str, path: &Path| format!("{field}=@{}", path.display());
    let identity = [file("SigningCertPemFile", &member.certificate_file), file("SigningKeyPemFile", &member.key_file)];
    agent.curl("/configure", &["--form", &identity[0], "--form", &identity[1]])?.expect_status(200)?;
    let answer = agent.ask("GET", "/network/show", None)?.expect_status(500)?;
    assert!(body_text(&answer).contains("CCF endpoint is mandatory."), "{answer:?}");

    let headers = |node: &Node, certificate: &Node| {
        let pem = std::fs::read(certificate.service_certificate())?;
        Ok::<_, suites::Failure>([
            format!("x-ms-ccf-endpoint: {}", node.url()),
            format!("x-ms-service-cert: {}", STANDARD.encode(pem)),
        ])
    };
    let ask = |[endpoint, certificate]: [String; 2], path: &str, more: &[&str]| {
        agent.curl(path, &[&["--header", endpoint.as_str(), "--header", &certificate][..], more].concat())
    };
    for node in [&stage.node, &other] {
        let shown = ask(headers(node, node)?, "/network/show", &[])?.expect_status(200)?.json()?;
        assert_eq!(shown["certificate"], std::fs::read_to_string(node.service_certificate())?);
    }
    // When request headers select the service, the agent still signs proposals with its configured member key.
    let proposal = json!({"actions": [action("enable_signing", &json!({"kid": "k"}))]}).to_string();
    ask(headers(&stage.node, &stage.node)?, "/proposals/create", &["--data", &proposal])?.expect_status(200)?;
    let answer = ask(headers(&other, &stage.node)?, "/network/show", &[])?;
    assert_eq!(error_code(answer, 502)?, "ServiceNotProven");
    let endpoint = format!("x-ms-ccf-endpoint: {}", other.url());
    assert_eq!(error_code(agent.curl("/network/show", &["--header", &endpoint])?, 400)?, "ServiceCertMissing");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_discovers_service_certificate() -> Result<()> {
    let stage = AgentFixture::start("agent-discovery").await?;
    let certificate = std::fs::read_to_string(stage.node.service_certificate())?;
    let payload =
        json!({"serviceCert": certificate, "constitutionDigest": "sha256:1", "jsappBundleDigest": "sha256:2"});
    let payload = STANDARD.encode(payload.to_string());
    let node =
        MockJsonServer::responding_with(&json!({"platform": "snp", "report": null, "reportDataPayload": payload}))
            .await?;
    let member = stage.consortium.first();
    let configure = |agent: &Agent, host_data: &str, constitution: &str, application: &str| {
        let discovery = json!({
            "CertificateDiscoveryEndpoint": format!("http://127.0.0.1:{}/report", node.port),
            "HostData": [host_data],
            "ConstitutionDigest": constitution,
            "JsAppBundleDigest": application,
            "SkipDigestCheck": false,
        });
        let file = |field: &str, path: &Path| format!("{field}=@{}", path.display());
        let [cert, key] =
            [file("SigningCertPemFile", &member.certificate_file), file("SigningKeyPemFile", &member.key_file)];
        let endpoint = format!("CcfEndpoint={}", stage.node.url());
        let discovery = format!("ServiceCertDiscovery={discovery}");
        agent.curl("/configure", &["--form", &cert, "--form", &key, "--form", &endpoint, "--form-string", &discovery])
    };
    let refused = configure(&stage.agent(&[], &[])?, ALLOW_ALL, "sha256:1", "sha256:2")?.expect_status(400)?;
    assert!(body_text(&refused).contains("--allow-discovery"), "{refused:?}");
    let agent = stage.agent(&["--allow-discovery"], &[])?;
    assert_eq!(error_code(configure(&agent, &"0".repeat(64), "", "")?, 502)?, "ServiceNotProven");
    assert_eq!(error_code(configure(&agent, ALLOW_ALL, "sha256:2", "sha256:2")?, 502)?, "ServiceNotProven");
    agent.ask("GET", "/show", None)?.expect_status(500)?;
    configure(&agent, ALLOW_ALL, "sha256:1", "sha256:2")?.expect_status(200)?;
    let shown = agent.ask("GET", "/show", None)?.expect_status(200)?.json()?;
    assert_eq!(shown["serviceCert"], certificate);
    assert_eq!(shown["serviceCertDiscovery"]["hostData"], json!([ALLOW_ALL]));
    propose(&agent)?.expect_status(200)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn d115_agent_refuses_discovery_unless_it_is_allowed() -> Result<()> {
    let stage = AgentFixture::start("agent-refused-discovery").await?;
    let certificate = std::fs::read_to_string(stage.node.service_certificate())?;
    let payload = STANDARD.encode(json!({"serviceCert": certificate}).to_string());
    let node = MockJsonServer::responding_with(&json!({"reportDataPayload": payload})).await?;
    let url = format!("http://127.0.0.1:{}/report", node.port);
    let discovery = json!({"CertificateDiscoveryEndpoint": url, "HostData": [ALLOW_ALL]});
    let discovery = format!("x-ms-service-cert-discovery: {}", STANDARD.encode(discovery.to_string()));

    let profiles = stage.directory.join("agent/profiles");
    stage.node.log_in(&profiles, "ada", stage.consortium.first(), &[])?.expect_success("cgs login")?;
    let endpoint = format!("x-ms-ccf-endpoint: {}", stage.node.url());
    let ask = |agent: &Agent, header: &str| agent.curl("/network/show", &["--header", &endpoint, "--header", header]);
    ask(&stage.agent(&["--profile", "ada", "--allow-discovery"], &[])?, &discovery)?.expect_status(200)?;

    // The refusal also covers a service that the agent has already discovered.
    let agent = stage.agent(&["--profile", "ada"], &[])?;
    assert_eq!(error_code(ask(&agent, &discovery)?, 400)?, "DiscoveryRefused");
    ask(&agent, &format!("x-ms-service-cert: {}", STANDARD.encode(certificate)))?.expect_status(200)?;
    Ok(())
}

#[tokio::test]
async fn agent_uses_identity_from_profile() -> Result<()> {
    let stage = AgentFixture::start("agent-profile").await?;
    let member: &Member = stage.consortium.first();
    let profiles = stage.directory.join("agent/profiles");
    stage.node.log_in(&profiles, "ada", member, &[])?.expect_success("cgs login")?;
    let agent = stage.agent(&["--profile", "ada"], &[])?;
    assert_eq!(agent.ask("GET", "/show", None)?.expect_status(200)?.json()?["memberId"], member.id);
    propose(&agent)?.expect_status(200)?;
    let answer = agent.curl("/configure", &["--form", "AuthMode=MsLogin"])?.expect_status(400)?;
    assert!(body_text(&answer).contains("uses the profile ada"), "{answer:?}");
    agent.configure_member(&stage.node, member)
}

#[tokio::test]
async fn agent_activates_its_member_only_after_a_verification() -> Result<()> {
    let stage = AgentFixture::start("agent-activation").await?;
    let invited = Member::create(&stage.directory, "invited")?;
    let admission = action("set_member", &json!({"cert": std::fs::read_to_string(&invited.certificate_file)?}));
    stage.consortium.pass(&stage.node.api(None)?, &[admission]).await?;
    let agent = stage.agent(&[], &[Agent::PASSPHRASE])?;
    agent.configure_member(&stage.node, &invited)?;
    let activate = || agent.ask("POST", "/members/statedigests/ack", None);
    let refused = activate()?.expect_status(403)?;
    assert!(body_text(&refused).contains("/ui/start"), "{refused:?}");
    agent.verify(&["virtual-platform"])?;
    activate()?.expect_status(200)?;
    let members = agent.ask("GET", "/members", None)?.json()?;
    let is_active = |member: &Value| member["memberId"] == invited.id && member["status"] == "Active";
    assert!(members["value"].as_array().is_some_and(|all| all.iter().any(is_active)), "{members:#}");
    Ok(())
}

#[tokio::test]
async fn d2_refused_vote_of_service_deploy_names_the_withdrawal() -> Result<()> {
    let stage = AgentFixture::start("agent-deploy").await?;
    let agent = stage.member_agent(&[])?;
    let in_force = stage.node.api(None)?.get("/gov/service/constitution?api-version=2024-07-01").await?;
    let rules = format!("{}\n// amended\n", body_text(&in_force.expect_status(200)?));
    let proposal = json!({"actions": [action("set_constitution", &json!({"constitution": rules}))]});
    let made = agent.ask("POST", "/proposals/create", Some(&proposal))?.expect_status(200)?.json()?;
    let id = made["proposalId"].as_str().ok_or("no proposal ID")?;
    let refused = agent.ask("POST", &format!("/proposals/{id}/ballots/vote_accept"), None)?.expect_status(403)?;
    let said = body_text(&refused);
    assert!(said.contains(&format!("withdraw --proposal-id {id}")) && said.contains("built into"), "{said}");
    Ok(())
}

#[tokio::test]
async fn d224_agent_gives_only_entra_the_audiences_of_azures_clients() -> Result<()> {
    let stage = AgentFixture::start("agent-audiences").await?;
    let agent = stage.member_agent(&[])?;
    let trust = |issuer: &str| {
        let proposal = json!({"actions": [action("set_jwt_issuer", &json!({ "issuer": issuer }))]});
        agent.ask("POST", "/proposals/create", Some(&proposal))
    };
    assert_eq!(error_code(trust("https://idp.example")?, 400)?, "ProposalFailedToValidate");
    let proposal = trust("https://login.microsoftonline.com/common/v2.0")?.expect_status(200)?.json()?;
    let path = format!("/proposals/{}/actions", proposal["proposalId"].as_str().ok_or("no proposal ID")?);
    let added = &agent.ask("GET", &path, None)?.expect_status(200)?.json()?["actions"][1];
    assert_eq!(added["name"], "set_jwt_issuer_audiences");
    assert_eq!(added["args"]["audiences"][0], "https://management.azure.com");
    Ok(())
}
