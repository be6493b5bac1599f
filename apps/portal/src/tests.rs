//! End-to-end tests of the portal, using a mock identity provider that can misbehave. The cgs service is unreachable,
//! so signing is tested only up to the request to the service.

mod colleagues;
mod effects;
mod refusals;
mod setup;
mod signing_in;

use std::{fs, sync::Arc, time::Duration};

use agent::{Agent, Settings, SigningGuard as _};
use axum::body::{Body, to_bytes};
use client::{Profile, Profiles, TxId};
use crypto::{Curve, SigningKey, issue};
use http::{Request, StatusCode, header};
use serde_json::json;
use test_support::oidc::{CLIENT_ID, MockProvider};
use web_ui::FormPermission;

use crate::{
    Config, Portal,
    audit_log::verify_audit_log,
    authorization::FormAuthorization,
    pending_approvals::{ApprovalRequest, ApprovalRequester, FormSummary},
    session::{AccountIdentifiers, Session, UserIdentity},
};

const ORIGIN: &str = "https://desk.ada.example";

/// A test portal with its mock identity provider and temporary directory.
struct TestPortal {
    portal: Portal,
    company: MockProvider,
    folder: tempfile::TempDir,
}

impl TestPortal {
    async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let (mut config, agent, company, folder) = Self::prepare().await;
        change(&mut config);
        let portal = Portal::open(config, agent, web_ui::Tools::default()).await.unwrap();
        Self { portal, company, folder }
    }

    /// Creates the configuration, member agent, mock provider and directory needed to open a portal.
    async fn prepare() -> (Config, Agent, MockProvider, tempfile::TempDir) {
        let company = MockProvider::start(&[
            ("lea", &["legal"]),
            ("lou", &["legal"]),
            ("eve", &["engineering"]),
            ("sam", &["staff"]),
            ("kim", &["data"]),
            ("tom", &[]),
        ])
        .await;
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let key = SigningKey::generate(Curve::P384).unwrap();
        let validity = issue::Validity { from: client::now() - 60, days: 2 };
        let certificate = issue::self_signed(&key, "CN=ada", &[], validity).unwrap();
        fs::write(path("cert.pem"), certificate.to_pem()).unwrap();
        fs::write(path("key.pem"), key.to_pem().unwrap().as_bytes()).unwrap();
        let profiles = Profiles::in_directory(path("profiles"));
        let profile = Profile {
            url: "https://127.0.0.1:1".into(),
            service_certificate: certificate.to_pem(),
            member_certificate_file: Some(path("cert.pem")),
            member_key_file: Some(path("key.pem")),
            nodes: None,
            token_file: None,
        };
        profiles.save("ada", &profile).unwrap();
        let config = json!({
            "profile": "ada",
            "public_url": ORIGIN,
            "listen": {"address": "127.0.0.1:0", "behind_proxy": true},
            "provider": {"issuer": company.issuer, "client_id": CLIENT_ID, "client_secret_file": "secret"},
            "roles": {"read": ["staff"], "draft": ["engineering"], "sign": ["legal"]},
            "two_people": ["proposals"],
            "sessions": {"check_seconds": 1},
        });
        fs::write(path("desk.json"), config.to_string()).unwrap();
        fs::write(path("secret"), "first\n").unwrap();
        company.behaviour().secret = Some("first");
        let settings = Settings::new(path("agent")).for_profile(profiles, "ada".into());
        let agent = Agent::open(settings).await.unwrap();
        let config = Config::read(&path("desk.json")).unwrap();
        (config, agent, company, folder)
    }

    /// Creates a pending approval on behalf of the session's user.
    fn request_approval(
        &self,
        session: &Session,
        act: FormPermission,
        form: &str,
        fields: &[(&str, &str)],
    ) -> ApprovalRequest {
        let fields = fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let requests = &self.portal.requests;
        requests
            .add(
                act,
                form,
                FormSummary { headline: "Birch asks".into(), wants: "remove Birch".into() },
                fields.collect(),
                &ApprovalRequester {
                    by: &session.who,
                    account: &session.account,
                    is_signatory: session.status().roles.signatory,
                },
            )
            .unwrap()
    }

    fn session(&self, person: &str) -> Arc<Session> {
        let who = UserIdentity { id: person.into(), name: String::new() };
        self.portal.session_of(&who).unwrap()
    }

    /// Requests authorisation to use the member's key, returning the error code if it is denied.
    async fn admit(&self, session: &Arc<Session>, act: FormPermission) -> Result<(), String> {
        let authorization = FormAuthorization::for_form(&self.portal, session, act, "/ui/proposals/1/vote", &[]);
        authorization.before().await.map_err(|why| why.code().unwrap_or_default())
    }

    fn verified_audit_log(&self) -> String {
        let file = self.folder.path().join("desk/record.jsonl");
        verify_audit_log(&file).unwrap();
        fs::read_to_string(file).unwrap()
    }
}

struct TestResponse {
    status: StatusCode,
    location: String,
    text: String,
}

/// A simulated browser with a cookie jar.
#[derive(Default, Clone)]
struct Browser {
    cookies: Vec<(String, String)>,
}

impl Browser {
    async fn send(&mut self, stage: &TestPortal, request: http::request::Builder, body: String) -> TestResponse {
        let cookies: Vec<String> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let request = request.header("host", "desk.ada.example").header("cookie", cookies.join("; "));
        let response = stage.portal.respond(request.body(Body::from(body)).unwrap()).await;
        for cookie in response.headers().get_all(header::SET_COOKIE) {
            let cookie = cookie.to_str().unwrap();
            assert!(
                cookie.starts_with("__Host-") && cookie.contains("; Path=/; Secure; HttpOnly; SameSite=Lax"),
                "{cookie}"
            );
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.retain(|(known, _)| known != name);
            self.cookies.push((name.into(), value.into()));
        }
        let location = response.headers().get(header::LOCATION);
        let location = location.map_or_else(String::new, |to| to.to_str().unwrap().to_owned());
        let status = response.status();
        let text = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        TestResponse { status, location, text: String::from_utf8_lossy(&text).into_owned() }
    }

    async fn get(&mut self, stage: &TestPortal, path: &str) -> TestResponse {
        self.send(stage, Request::get(path), String::new()).await
    }

    async fn post(&mut self, stage: &TestPortal, path: &str, body: &str) -> TestResponse {
        let request =
            Request::post(path).header("origin", ORIGIN).header("content-type", "application/x-www-form-urlencoded");
        self.send(stage, request, body.into()).await
    }

    /// Signs in at the provider and returns the callback URL, without following it.
    async fn callback(&mut self, stage: &TestPortal, person: &str) -> String {
        let asked = self.get(stage, "/ui/contracts?find=a").await;
        assert_eq!(asked.location, "/desk/sign-in?to=%2Fui%2Fcontracts%3Ffind%3Da");
        let sent = self.get(stage, &asked.location).await;
        assert!(sent.location.starts_with(&format!("{}/authorize?", stage.company.issuer)), "{}", sent.location);
        format!("/desk/callback?{}", stage.company.sign_in(&sent.location, person))
    }

    async fn sign_in(stage: &TestPortal, person: &str) -> Self {
        let mut browser = Self::default();
        let back = browser.callback(stage, person).await;
        let answer = browser.get(stage, &back).await;
        assert_eq!(answer.location, "/ui/contracts?find=a", "{}", answer.text);
        browser
    }
}

#[tokio::test]
async fn groups_determine_permitted_forms() {
    let stage = TestPortal::start().await;
    let mut without = Browser::sign_in(&stage, "tom").await;
    let page = without.get(&stage, "/ui").await;
    assert_eq!(page.status, StatusCode::FORBIDDEN);
    assert!(page.text.contains("You do not have access yet.") && page.text.contains("Sign out"), "{}", page.text);

    // Submit every form with every role.
    let expected = |person: &str, act: FormPermission| match act {
        FormPermission::Look => true,
        FormPermission::MemberKey => false,
        FormPermission::Prepare => person != "sam",
        FormPermission::Draft => person == "eve",
        _ => person == "lea",
    };
    for person in ["sam", "eve", "lea"] {
        let mut browser = Browser::sign_in(&stage, person).await;
        for (path, act) in stage.portal.pages.forms.iter() {
            let path = path.replace(['{', '}'], "");
            let answer = browser.post(&stage, &path, "").await;
            let is_refused = answer.text.contains("No changes were made.");
            assert_eq!(!is_refused, expected(person, act), "{person} {path}: {}", answer.status);
        }
        let unknown = browser.post(&stage, "/ui/unknown", "").await;
        assert_eq!(unknown.status, StatusCode::NOT_FOUND);
    }
    let record = stage.verified_audit_log();
    assert!(record.contains("\"event\":\"refused\"") && record.contains("sam of ada"), "{record}");
}

#[tokio::test]
async fn error_page_preserves_form_input() {
    let stage = TestPortal::start().await;
    let field =
        |name: &str, value: &str| format!("--b\r\ncontent-disposition: form-data; name=\"{name}\r\n\r\n{value}\r\n");
    let with_file = field("file\"; filename=\"a.txt\"", "Clause.") + &field("text\"", "Three days") + "--b--\r\n";
    let forms = [
        ("/ui/drafts/new", "application/x-www-form-urlencoded", "id=a&text=Three+days".to_owned()),
        ("/ui/drafts/file", "multipart/form-data; boundary=b", with_file),
    ];
    for (mut browser, why) in [
        (Browser::sign_in(&stage, "eve").await, "The service is not responding."),
        (Browser::sign_in(&stage, "sam").await, "No changes were made."),
        (Browser::default(), "You are signed out."),
    ] {
        for (path, kind, form) in &forms {
            let request = Request::post(*path).header("origin", ORIGIN).header("content-type", *kind);
            let page = browser.send(&stage, request, form.clone()).await.text;
            assert!(page.contains(why) && page.contains("\nThree days</textarea>"), "{path}: {page}");
        }
    }
}

#[tokio::test]
async fn form_sent_after_session_expiry_is_restored_after_sign_in() {
    let stage = TestPortal::start().await;
    let mut browser = Browser::default();
    let draft = "form_token=old&version=2.7&text=Three+%3Cdays%3E%0D%0AFour";
    let ended = browser.post(&stage, "/ui/contracts/trial/edit", draft).await;
    assert_eq!(ended.status, StatusCode::UNAUTHORIZED);
    let (_, to) = ended.text.split_once("href=\"/desk/sign-in?to=").unwrap();
    let to = to.split('"').next().unwrap();
    let to = to.replace("%2F", "/");
    assert!(to.starts_with("/desk/written/"), "{to}");

    let stranger = browser.get(&stage, &to).await;
    assert!(stranger.location.starts_with("/desk/sign-in"), "{}", stranger.text);
    let page = Browser::sign_in(&stage, "eve").await.get(&stage, &to).await.text;
    for part in [
        r#"action="/ui/contracts/trial/edit""#,
        r#"name="version" value="2.7""#,
        "\nThree &#60;days&#62;\nFour</textarea>",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains(r#"value="old""#));
    // A user without the draft role can read the restored text but not submit it.
    let page = Browser::sign_in(&stage, "sam").await.get(&stage, &to).await.text;
    assert!(page.contains(" readonly>\nThree") && !page.contains("/edit\""), "{page}");
    let unknown = Browser::sign_in(&stage, "eve").await.get(&stage, "/desk/written/0").await;
    assert_eq!(unknown.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn keepalive_extends_idle_session() {
    let stage = TestPortal::start().await;
    let mut eve = Browser::sign_in(&stage, "eve").await;
    for _ in 0..2 {
        stage.session("eve").simulate_idle(Duration::from_secs(20 * 60));
        let here = Request::get("/desk/here").header("hx-request", "true");
        assert_eq!(eve.send(&stage, here, String::new()).await.status, StatusCode::NO_CONTENT);
    }
}

#[tokio::test]
async fn failed_startup_signs_nothing() {
    let (config, agent, _company, folder) = TestPortal::prepare().await;
    let directory = folder.path().join("desk");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("requests.json"), "[").unwrap();
    let opened = Portal::open(config, agent, web_ui::Tools::default()).await;
    assert!(opened.unwrap_err().to_string().contains("requests.json"));
    assert!(!directory.join("record.jsonl").exists());
}

#[tokio::test]
async fn requester_sees_approval_outcome() {
    let stage = TestPortal::start().await;
    let mut lea = Browser::sign_in(&stage, "lea").await;
    let mut lou = Browser::sign_in(&stage, "lou").await;
    let vote = [("vote", "yes")];
    let ask = || stage.request_approval(&stage.session("lea"), FormPermission::Votes, "/ui/proposals/1/vote", &vote);
    let one = ask();
    let address = format!("/desk/requests/{}", one.id);
    // The service is unreachable, so the request can be declined but not approved.
    let page = lou.get(&stage, &address).await.text;
    assert!(
        page.contains("cannot be confirmed right now") && !page.contains("/confirm") && page.contains("/decline"),
        "{page}"
    );
    let decline = format!("{address}/decline");
    let answering = stage.portal.requests.claim(&one.id).unwrap();
    let twice = lou.post(&stage, &decline, "").await;
    assert!(twice.status == StatusCode::CONFLICT && twice.text.contains("is being processed"));
    drop(answering);
    let long = format!("reason={}", "a".repeat(501));
    assert_eq!(lou.post(&stage, &decline, &long).await.status, StatusCode::BAD_REQUEST);
    let mut sam = Browser::sign_in(&stage, "sam").await;
    let refused = sam.post(&stage, &decline, "reason=Too+long").await;
    assert!(refused.status == StatusCode::FORBIDDEN && refused.text.contains("\nToo long</textarea>"));
    assert!(stage.portal.requests.get(&one.id).is_some());
    let agent = &stage.portal.agent;
    assert_eq!(agent.ended_signatures().await, []);
    lou.post(&stage, &decline, "reason=The+term%0D%0Ais+too+long").await;
    let ended = agent.ended_signatures().await;
    assert_eq!(ended[0].summary, "remove Birch");
    assert_eq!(ended[0].declined_by_name.as_deref(), Some("lou of ada"));
    assert_eq!(ended[0].page, format!("{ORIGIN}{address}"));
    let page = lea.get(&stage, &address).await;
    assert_eq!(page.status, StatusCode::NOT_FOUND);
    assert!(
        page.text.contains("lou of ada declined the request to remove Birch: “The term is too long”."),
        "{}",
        page.text
    );
    let own = format!("/desk/requests/{}", ask().id);
    lea.post(&stage, &format!("{own}/decline"), "").await;
    let page = lou.get(&stage, &own).await.text;
    assert!(page.contains("(cancelled by the requester)") && !page.contains("declined"), "{page}");
    assert_eq!(agent.ended_signatures().await, [], "it was read, and nobody hears of an own step");
    let unknown = lou.get(&stage, "/desk/requests/0123456789abcdef").await.text;
    assert!(unknown.contains("This request is closed."), "{unknown}");
}

#[tokio::test]
async fn audit_log_records_saved_drafts_and_opened_results() {
    let stage = TestPortal::start().await;
    Browser::sign_in(&stage, "eve").await;
    let eve = stage.session("eve");
    let draft =
        FormAuthorization::for_form(&stage.portal, &eve, FormPermission::Draft, "/ui/contracts/trial/edit", &[]);
    draft.before().await.unwrap();
    // Simulate a conflicting edit, where nothing is saved.
    draft.after(&[], None).await;
    assert!(!stage.verified_audit_log().contains("drafted"));
    draft.after(&[TxId::new(2, 45)], None).await;

    let form = "/ui/contracts/trial/results/r/file";
    let result = FormAuthorization::for_form(&stage.portal, &eve, FormPermission::Prepare, form, &[]);
    result.before().await.unwrap();
    assert!(stage.verified_audit_log().contains("\"event\":\"opening\""));
    assert!(!eve.has_opened(form));
    result.after(&[TxId::new(2, 46)], None).await;
    assert!(eve.has_opened(form) && !eve.has_opened("/ui/contracts/trial/results/other/file"));
    let record = stage.verified_audit_log();
    for words in ["\"event\":\"drafted\"", "2.45", "\"event\":\"opened\"", "2.46"] {
        assert!(record.contains(words), "{words}: {record}");
    }
}

#[tokio::test]
async fn audit_log_page_names_contract_and_run() {
    let stage = TestPortal::start().await;
    let mut lea = Browser::sign_in(&stage, "lea").await;
    let (form, fields) = ("/ui/contracts/study/jobs/study%2Ecount/ask", [("id".to_owned(), "count-7".to_owned())]);
    let run = FormAuthorization::for_form(&stage.portal, &stage.session("lea"), FormPermission::Ask, form, &fields);
    run.with_description("run the job count").before().await.unwrap();
    Browser::sign_in(&stage, "sam").await.post(&stage, form, "").await;
    let page = lea.get(&stage, "/desk/record?find=study.count").await.text;
    assert!(page.contains(">a run of the job study.count in study</a> (missing the required role)"), "{page}");
    let page = lea.get(&stage, "/desk/record?find=count-7").await.text;
    assert!(page.contains(">run the job count in study, with the ID count-7</a>"), "{page}");
    assert!(stage.verified_audit_log().contains(r#""run":"count-7""#));
}

#[tokio::test]
async fn dual_approval_waits_for_second_user() {
    let stage = TestPortal::start().await;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    assert_eq!(stage.admit(&lea, FormPermission::Proposals).await, Err("SecondPersonNeeded".into()));
    let one = stage.request_approval(&lea, FormPermission::Proposals, "/ui/propose", &[("reason", "<b>new</b>")]);
    let confirm = format!("/desk/requests/{}/confirm", one.id);
    let digest = format!("digest={}", one.digest());
    let mut same = Browser::sign_in(&stage, "lea").await;
    assert_eq!(same.post(&stage, &confirm, &digest).await.status, StatusCode::FORBIDDEN, "the same person");
    let mut engineer = Browser::sign_in(&stage, "eve").await;
    assert_eq!(engineer.post(&stage, &confirm, &digest).await.status, StatusCode::FORBIDDEN, "without the role");
    let mut other = Browser::sign_in(&stage, "lou").await;
    assert_eq!(other.post(&stage, &confirm, "digest=0").await.status, StatusCode::CONFLICT, "another text");
    let list = other.get(&stage, "/desk/requests").await.text;
    assert!(list.contains("lea of ada") && list.contains("wants to remove Birch"), "{list}");
    // The service is unreachable, so the approval stays pending and can be retried.
    assert!(other.post(&stage, &confirm, &digest).await.status.is_server_error());
    assert!(stage.portal.requests.get(&one.id).is_some());

    // The pending approval is closed when the requester loses the signing role.
    stage.company.behaviour().groups.insert("lea".into(), vec!["staff"]);
    assert_eq!(other.post(&stage, &confirm, &digest).await.status, StatusCode::FORBIDDEN);
    assert!(stage.portal.requests.all().is_empty());
    assert!(stage.verified_audit_log().contains("no longer allowed to sign"));
}

#[tokio::test]
async fn user_cannot_self_approve_with_second_account() {
    let stage = TestPortal::start().await;
    let called = |name: &str| stage.company.behaviour().lies = json!({ "email": name });
    called("lea@ada.example");
    Browser::sign_in(&stage, "lea").await;
    let one = stage.request_approval(&stage.session("lea"), FormPermission::Votes, "/ui/proposals/1/vote", &[]);
    let confirm = format!("/desk/requests/{}/confirm", one.id);
    let digest = format!("digest={}", one.digest());
    called("Lea@ada.example");
    let mut other_account = Browser::sign_in(&stage, "lou").await;
    let refused = other_account.post(&stage, &confirm, &digest).await;
    assert_eq!(refused.status, StatusCode::FORBIDDEN, "{}", refused.text);
    called("lou@ada.example");
    let mut colleague = Browser::sign_in(&stage, "lou").await;
    // A different user passes authorisation, and fails only because the service is unreachable.
    assert!(colleague.post(&stage, &confirm, &digest).await.status.is_server_error());

    // A recreated account without an email address shares only its name with the old account, which is not signed in.
    stage.company.behaviour().lies = json!({ "name": "lea of ada" });
    let mut namesake = Browser::sign_in(&stage, "lou").await;
    assert!(namesake.post(&stage, &confirm, &digest).await.status.is_server_error());
    stage.portal.sessions.end(&stage.session("lea"));
    let refused = namesake.post(&stage, &confirm, &digest).await;
    assert_eq!(refused.status, StatusCode::FORBIDDEN, "{}", refused.text);
}

#[tokio::test]
async fn pending_approvals_close_when_client_registration_changes() {
    let (config, agent, _company, folder) = TestPortal::prepare().await;
    let open = |config: &Config| Portal::open(config.clone(), agent.clone(), web_ui::Tools::default());
    let who = UserIdentity { id: "lea".into(), name: "Lea".into() };
    let portal = open(&config).await.unwrap();
    let requests = &portal.requests;
    let vote = "/ui/proposals/1/vote";
    let asked = requests.add(
        FormPermission::Votes,
        vote,
        FormSummary::default(),
        Vec::new(),
        &ApprovalRequester { by: &who, account: &AccountIdentifiers::default(), is_signatory: true },
    );
    let asked = asked.unwrap();
    drop(portal);

    // Simulate a file from an older version, which did not store the registration.
    let file = folder.path().join("desk/requests.json");
    let mut stored: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    stored[0].as_object_mut().unwrap().remove("registration").unwrap();
    assert!(stored[0].get("wants").is_none());
    fs::write(&file, stored.to_string()).unwrap();
    let portal = open(&config).await.unwrap();
    assert_eq!(portal.requests.all(), [asked]);
    drop(portal);

    let mut anew = config.clone();
    anew.provider.client_id = "cgs-desk-2".into();
    let portal = open(&anew).await.unwrap();
    assert_eq!(portal.requests.all(), []);
    let record = fs::read_to_string(folder.path().join("desk/record.jsonl")).unwrap();
    assert!(record.contains("registration with the identity provider changed"), "{record}");
}

#[tokio::test]
async fn stopping_actions_skip_dual_approval() {
    let stage = TestPortal::start_with(|config| {
        config.two_people = vec![FormPermission::Votes, FormPermission::Proposals, FormPermission::Consent]
    })
    .await;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    let software = r#"[{"name":"hold_software","args":{"contractId":"a"}}]"#;
    let both =
        r#"[{"name":"hold_software","args":{"contractId":"a"}},{"name":"admit_software","args":{"contractId":"a"}}]"#;
    for (act, form, field, waits) in [
        (FormPermission::Consent, "/ui/contracts/a/consent", ("to", "off"), false),
        (FormPermission::Consent, "/ui/contracts/a/consent", ("to", "on"), true),
        (FormPermission::Proposals, "/ui/proposals/1/withdraw", ("", ""), false),
        (FormPermission::Proposals, "/ui/contracts/a/propose", ("seen", "ab"), true),
        (FormPermission::Proposals, "/ui/contracts/a/propose", ("actions", software), true),
        (FormPermission::Proposals, "/ui/propose", ("actions", software), false),
        (FormPermission::Proposals, "/ui/propose", ("actions", both), true),
        (FormPermission::Proposals, "/ui/propose", ("actions", "[]"), true),
        (FormPermission::Votes, "/ui/proposals/1/vote", ("vote", "yes"), true),
    ] {
        let fields = [(field.0.to_owned(), field.1.to_owned())];
        let authorization = FormAuthorization::for_form(&stage.portal, &lea, act, form, &fields);
        let admitted = authorization.before().await;
        assert_eq!(admitted.is_err(), waits, "{form} {field:?}: {admitted:?}");
    }
}
