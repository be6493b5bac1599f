//! Tests the team portal against a real service over HTTPS, with two lawyers and an engineer from one company.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use suites::{API_VERSION, ChildGuard, Member, Node, Result, cgs, cgs_binary, open_service, run};
use test_support::oidc::{CLIENT_ID, MockProvider};

use crate::sidecar::near::MockJsonServer;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running team portal. Dropping this value kills the process.
struct Portal {
    directory: PathBuf,
    origin: String,
    process: ChildGuard,
}

impl Portal {
    /// Starts a team portal that sends notifications about pending items to the webhook `hook`.
    fn start(directory: &Path, origin: &str, hook: &MockJsonServer) -> Result<Self> {
        let log = File::create(directory.join("desk.log"))?;
        let process = Command::new(cgs_binary())
            .arg("--profile-dir")
            .arg(directory.join("profiles"))
            .args(["agent", "serve", "--config"])
            .arg(directory.join("desk.json"))
            .args(["--watch-interval", "1", "--webhook"])
            .arg(format!("http://127.0.0.1:{}/", hook.port))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut portal =
            Self { directory: directory.to_path_buf(), origin: origin.to_owned(), process: ChildGuard(process) };
        let started = Instant::now();
        while !portal.browser("nobody").get("/ready").is_ok_and(|answer| answer.status == 200) {
            if portal.process.0.try_wait()?.is_some() || started.elapsed() > START_TIMEOUT {
                let log = fs::read_to_string(directory.join("desk.log"))?;
                return Err(format!("the desk does not answer:\n{log}").into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(portal)
    }

    /// Returns a simulated browser for a user, with its own cookie file.
    fn browser(&self, person: &str) -> Browser {
        Browser { origin: self.origin.clone(), cookies: self.directory.join(format!("{person}.cookies")) }
    }

    fn sign_in(&self, company: &MockProvider, person: &str) -> Result<Browser> {
        let browser = self.browser(person);
        let sent = browser.get("/desk/sign-in?to=/ui/contracts")?;
        let back = company.sign_in(&sent.location, person);
        let answer = browser.get(&format!("/desk/callback?{back}"))?;
        assert_eq!(answer.location, "/ui/contracts", "{}", answer.text);
        Ok(browser)
    }
}

struct Browser {
    origin: String,
    cookies: PathBuf,
}

struct Page {
    status: u16,
    location: String,
    text: String,
}

impl Page {
    /// Returns the value of a hidden form field.
    fn field(&self, name: &str) -> Result<String> {
        let rest = self.text.split_once(&format!(r#"name="{name}" value=""#));
        let value = rest.and_then(|(_, rest)| rest.split('"').next());
        Ok(value.ok_or_else(|| format!("no field {name} in:\n{}", self.text))?.to_owned())
    }
}

impl Browser {
    fn get(&self, path: &str) -> Result<Page> {
        self.curl(path, &[])
    }

    fn post(&self, path: &str, fields: &[(&str, &str)]) -> Result<Page> {
        let origin = format!("origin: {}", self.origin);
        let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let mut arguments = vec!["--request", "POST", "--header", &origin];
        if fields.is_empty() {
            arguments.extend(["--data", ""]);
        }
        for field in &fields {
            arguments.extend(["--data-urlencode", field]);
        }
        self.curl(path, &arguments)
    }

    fn curl(&self, path: &str, arguments: &[&str]) -> Result<Page> {
        let cookies = self.cookies.display().to_string();
        let url = format!("{}{path}", self.origin);
        let usual = ["--silent", "--show-error", "--insecure", "--include", "--globoff", "--cookie", &cookies];
        let mut command = Command::new("curl");
        command.args(usual).args(["--cookie-jar", &cookies, &url]).args(arguments);
        let output = run(&mut command)?.expect_success(&format!("curl {path}"))?;
        let (head, text) = output.split_once("\r\n\r\n").ok_or("an answer without a head")?;
        let status = head.split(' ').nth(1).ok_or("an answer without a status")?;
        let location = head.lines().find_map(|line| line.strip_prefix("location: "));
        Ok(Page { status: status.parse()?, location: location.unwrap_or_default().to_owned(), text: text.to_owned() })
    }
}

/// Writes the portal's configuration and TLS certificate, and returns the portal's origin.
fn configure(directory: &Path, company: &MockProvider) -> Result<String> {
    let key = crypto::SigningKey::generate(crypto::Curve::P256)?;
    let now = i64::try_from(std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs())?;
    let validity = crypto::issue::Validity { from: now - 60, days: 2 };
    let names = ["dNSName:localhost".to_owned()];
    let certificate = crypto::issue::self_signed(&key, "desk", &names, validity)?;
    fs::write(directory.join("desk_cert.pem"), certificate.to_pem())?;
    fs::write(directory.join("desk_privk.pem"), key.to_pem()?.as_bytes())?;
    let port = suites::reserve_port()?;
    let config = json!({
        "profile": "ada",
        "public_url": format!("https://localhost:{port}"),
        "listen": {
            "address": format!("127.0.0.1:{port}"),
            "certificate_file": "desk_cert.pem",
            "key_file": "desk_privk.pem",
        },
        "provider": {"issuer": company.issuer, "client_id": CLIENT_ID},
        "roles": {"draft": ["engineering"], "sign": ["legal"]},
        "two_people": ["votes", "proposals", "confirmations"],
    });
    fs::write(directory.join("desk.json"), config.to_string())?;
    Ok(format!("https://localhost:{port}"))
}

/// Returns the number of votes cast on a proposal.
fn vote_count(profiles: &Path, proposal: &str) -> Result<u64> {
    let shown =
        cgs(profiles, &["--output", "json", "proposal", "show", proposal])?.expect_success("cgs proposal show")?;
    let shown: Value = serde_json::from_str(&shown)?;
    Ok(shown["proposal"]["ballotCount"].as_u64().ok_or_else(|| format!("no votes in {shown}"))?)
}

/// Logs in as the member `me`, creating a profile called `ada`.
fn log_in(profiles: &Path, node: &Node, me: &Member) -> Result<()> {
    let [certificate, key] = [&me.certificate_file, &me.key_file].map(|file| file.display().to_string());
    let service = node.service_certificate().display().to_string();
    let login = ["login", "ada", "--url", &node.url(), "--service-cert", &service, "--member-cert", &certificate];
    cgs(profiles, &[&login[..], &["--member-key", &key]].concat())?.expect_success("cgs login")?;
    Ok(())
}

/// Waits for the webhook notification about a pending dual approval, and returns the notification item.
fn wait_for_pending_approval(hook: &MockJsonServer) -> Result<Value> {
    let started = Instant::now();
    while started.elapsed() < START_TIMEOUT {
        let messages = hook.received_bodies();
        let mut items = messages.iter().filter_map(|message| message["items"].as_array()).flatten();
        if let Some(item) = items.find(|item| item["kind"] == "secondSignature") {
            return Ok(item.clone());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Err("nobody is told of the signature".into())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_users_sign_for_their_company_by_dual_approval() -> Result<()> {
    let (directory, node, consortium) = open_service("desk").await?;
    let company = MockProvider::start(&[("lea", &["legal"]), ("lou", &["legal"]), ("eve", &["engineering"])]).await;
    let hook = MockJsonServer::responding_with(&json!({})).await?;
    let origin = configure(&directory, &company)?;
    let profiles = directory.join("profiles");
    let me = consortium.first();
    log_in(&profiles, &node, me)?;
    let config = directory.join("desk.json").display().to_string();
    cgs(&profiles, &["agent", "check", &config])?.expect_success("cgs agent check")?;

    // The engineer writes a draft, and another member submits the proposal that the lawyers will vote on.
    let portal = Portal::start(&directory, &origin, &hook)?;
    let eve = portal.sign_in(&company, "eve")?;
    let token = eve.get("/ui/drafts/new")?.field("form_token")?;
    let draft = [("form_token", token.as_str()), ("kind", ""), ("after", ""), ("id", "trial"), ("text", "We agree.")];
    let saved = eve.post("/ui/drafts/new", &[&draft[..], &[("unreviewed", "yes")]].concat())?;
    assert_eq!(saved.location, "/ui/contracts/trial", "{}", saved.text);
    let text = eve.get("/ui/contracts/trial")?.text;
    assert!(!text.contains("class=\"pen\"") && text.contains("You need signing permission to do this."), "{text}");
    let actions = [suites::action("enable_signing", &json!({"kid": "k"}))];
    let made = consortium.propose(&node.api(None)?, 1, &actions).await?.json()?;
    let proposal = made["proposalId"].as_str().ok_or("no proposal")?.to_owned();

    // The first lawyer asks to vote, which needs a second person's approval. The portal signs nothing yet.
    let lea = portal.sign_in(&company, "lea")?;
    let address = format!("/ui/proposals/{proposal}");
    for reader in [&eve, &lea] {
        assert_visible_forms_are_permitted(reader, &address)?;
    }
    let page = lea.get(&address)?;
    let [token, seen, basis] = ["form_token", "seen", "basis"].map(|name| page.field(name));
    let (token, seen, basis) = (token?, seen?, basis?);
    let vote =
        [("form_token", &*token), ("seen", &*seen), ("basis", &*basis), ("vote", "yes"), ("reason", "as agreed")];
    let asked = lea.post(&format!("{address}/vote"), &vote)?;
    assert!(asked.location.starts_with("/desk/requests/"), "{} {}", asked.status, asked.text);
    let own = lea.get(&asked.location)?;
    assert!(own.text.contains("once a second person has reviewed") && !own.text.contains("/confirm"), "{}", own.text);
    assert_eq!(vote_count(&profiles, &proposal)?, 0);
    let told = wait_for_pending_approval(&hook)?;
    assert_eq!(told["page"], format!("{origin}{}", asked.location), "{told:#}");
    assert_eq!(told["byName"], "lea of ada", "{told:#}");
    drop(portal);

    // The second lawyer confirms the pending approval after the portal restarts.
    let portal = Portal::start(&directory, &origin, &hook)?;
    let lou = portal.sign_in(&company, "lou")?;
    let request = lou.get(&asked.location)?;
    for words in ["lea of ada", "wants to approve this proposal", "as agreed", "/confirm"] {
        assert!(request.text.contains(words), "{words}: {}", request.text);
    }
    assert!(request.text.len() < 150_000);
    let digest = request.field("digest")?;
    let confirm = |approver: &Browser| approver.post(&format!("{}/confirm", asked.location), &[("digest", &digest)]);
    // The restart has ended the first lawyer's session, without which the provider cannot be asked about her.
    assert_eq!(confirm(&lou)?.status, 403);
    let lea = portal.sign_in(&company, "lea")?;
    // An approver who has just lost the role is refused, and the request waits for someone else.
    company.behaviour().groups.insert("lou".into(), Vec::new());
    let refused = confirm(&lou)?;
    assert!(refused.status >= 400 && refused.text.contains("You no longer have the role"), "{}", refused.text);
    assert_eq!(vote_count(&profiles, &proposal)?, 0);
    company.behaviour().groups.insert("lou".into(), vec!["legal"]);
    let signed = confirm(&lou)?;
    assert_eq!(signed.location, address, "{}", signed.text);
    assert_eq!(vote_count(&profiles, &proposal)?, 1);
    assert_eq!(lou.get(&asked.location)?.status, 404);

    let record = lou.get("/desk/record?find=lou+signed")?.text;
    assert!(record.contains("requested by <bdi>lea of ada</bdi>, transaction <a href=\"/ui/receipts/"), "{record}");
    let file = directory.join("desk/record.jsonl").display().to_string();
    let verified = cgs(&profiles, &["agent", "verify-log", &file])?.expect_success("cgs agent verify-log")?;
    assert!(verified.contains(&me.id), "{verified}");

    confirm_rollback_with_dual_approval(&node, me, &lea, &lou).await?;
    company.behaviour().groups.remove("lou");
    assert_removed_user_is_signed_out(&lou)
}

/// Checks that confirming a rollback needs the approval of two portal users. This portal requires dual approval for
/// confirmations, but not for changes to consent.
async fn confirm_rollback_with_dual_approval(
    node: &Node,
    me: &Member,
    first: &Browser,
    second: &Browser,
) -> Result<()> {
    let api = node.api(Some(me))?;
    let path = |verb: &str| format!("/gov/members/state-digests/{}:{verb}?{API_VERSION}", me.id);
    let update = me.sign("state_digest", None, b"")?;
    let digest = api.post_signed(&path("update"), update).await?.json()?;
    let payload = json!({ "rollbackAccepted": digest["stateDigest"] }).to_string();
    let statement = me.sign("ack", None, payload.as_bytes())?;
    assert_eq!(api.post_signed(&path("ack"), statement).await?.status, 204);

    let page = first.get("/ui/rollback")?;
    let (token, seen) = (page.field("form_token")?, page.field("seen")?);
    let form = [("form_token", &*token), ("seen", &*seen), ("to", "on")];
    let asked = first.post("/ui/rollback/confirmation", &form)?;
    assert!(asked.location.starts_with("/desk/requests/"), "{}", asked.text);
    assert_eq!(api.get("/app/permissions").await?.json()?["awaitsConfirmation"], true);
    let digest = second.get(&asked.location)?.field("digest")?;
    let signed = second.post(&format!("{}/confirm", asked.location), &[("digest", &digest)])?;
    assert_eq!(signed.location, "/ui/rollback", "{}", signed.text);
    assert_eq!(api.get("/app/permissions").await?.json()?["awaitsConfirmation"], false);
    Ok(())
}

/// Checks that pages only show forms that the user has permission to submit. The portal checks permissions before it
/// checks the fields, so submitting each form without its fields changes nothing.
fn assert_visible_forms_are_permitted(reader: &Browser, proposal: &str) -> Result<()> {
    for path in [
        "/ui",
        "/ui/contracts",
        "/ui/contracts/trial",
        "/ui/contracts/trial/data",
        "/ui/drafts/new",
        "/ui/members",
        "/ui/service",
        proposal,
    ] {
        let page = reader.get(path)?;
        assert_eq!(page.status, 200, "{path}: {}", page.text);
        for form in page.text.split("<form ").filter(|form| form.contains(r#"method="post""#)) {
            let action = form.split_once(r#"action=""#).and_then(|(_, rest)| rest.split('"').next());
            let Some(action) = action.filter(|action| action.starts_with("/ui/")) else {
                continue;
            };
            let answer = reader.post(action, &[])?;
            let is_refused = answer.text.contains("No changes were made.");
            assert!(answer.status >= 400 && !is_refused, "{path} has a form for {action}: {}", answer.text);
        }
    }
    Ok(())
}

/// Checks that a removed user's attempt to sign is rejected, and that the user can no longer view pages afterwards.
fn assert_removed_user_is_signed_out(removed: &Browser) -> Result<()> {
    let service = removed.get("/ui/service")?;
    let [token, seen] = ["form_token", "seen"].map(|name| service.field(name));
    let refused = removed.post("/ui/service/confirmation", &[("form_token", &token?), ("seen", &seen?)])?;
    assert!(refused.status >= 400 && refused.text.contains("no longer recognises your session"), "{}", refused.text);
    assert_eq!(removed.get("/ui")?.status, 303);
    Ok(())
}
