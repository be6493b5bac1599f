//! Tests that the portal acts only for people whom the identity provider still accepts, and records what it refuses.

use std::{fs, time::Duration};

use agent::SigningGuard as _;
use http::{Request, StatusCode};
use serde_json::Value;
use web_ui::{ApprovalView, FormAction, FormPermission};

use super::{Browser, TestPortal, TestResponse};
use crate::{
    Portal,
    authorization::{FormAuthorization, SigningProgress},
    pending_approvals::{ApprovalRequest, FormSummary},
    request::UserContext,
};

const VOTE: &str = "/ui/proposals/1/vote";
const HOUR: Duration = Duration::from_secs(3600);

/// Starts a portal that reuses a person's roles for a minute, so that only a deliberate check notices a change.
async fn start_portal() -> TestPortal {
    let stage = TestPortal::start_with(|config| {
        config.sessions = crate::SessionSettings::default();
        config.two_people = vec![FormPermission::Votes];
        config.roles.keys = vec!["data".into()];
    })
    .await;
    stage.company.behaviour().has_refresh_tokens = true;
    stage
}

/// Returns Lea's browser and her request.
async fn ask(stage: &TestPortal) -> (Browser, ApprovalRequest) {
    let lea = Browser::sign_in(stage, "lea").await;
    (lea, stage.request_approval(&stage.session("lea"), FormPermission::Votes, VOTE, &[]))
}

async fn confirm(stage: &TestPortal, browser: &mut Browser, request: &ApprovalRequest) -> TestResponse {
    browser
        .post(stage, &format!("/desk/requests/{}/confirm", request.id), &format!("digest={}", request.digest()))
        .await
}

async fn decline(stage: &TestPortal, browser: &mut Browser, request: &ApprovalRequest) -> TestResponse {
    browser.post(stage, &format!("/desk/requests/{}/decline", request.id), "reason=Too+long").await
}

/// Has the portal hold a person's vote, as it does when the form's handler asks to sign.
async fn hold(stage: &TestPortal, person: &str, fields: &[(&str, &str)]) -> Result<String, String> {
    let session = stage.session(person);
    let fields: Vec<_> = fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let authorization = FormAuthorization::for_form(&stage.portal, &session, FormPermission::Votes, VOTE, &fields);
    let user = UserContext::new(&stage.portal, session.clone(), session.status().roles, None);
    let held =
        user.hold_for_approval(&authorization, FormPermission::Votes, VOTE, FormSummary::default(), fields).await;
    held.map_err(|why| why.code().unwrap())
}

fn set_groups(stage: &TestPortal, person: &str, groups: &[&'static str]) {
    stage.company.behaviour().groups.insert(person.into(), groups.to_vec());
}

/// Returns the audit log's entries of one kind, each as `PERSON: NOTE`.
fn logged(stage: &TestPortal, event: &str) -> Vec<String> {
    let log = stage.verified_audit_log();
    let entries = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["entry"].take());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let entries = entries.filter(|entry| entry["event"] == event);
    entries.map(|entry| format!("{}: {}", text(&entry["person"]["id"]), text(&entry["note"]))).collect()
}

#[track_caller]
fn assert_last_refusal(stage: &TestPortal, start: &str) {
    let refusals = logged(stage, "refused");
    assert!(refusals.last().is_some_and(|last| last.starts_with(start)), "{refusals:?}");
}

#[tokio::test]
async fn d218_sign_out_from_expired_session_reaches_the_provider() {
    let stage = start_portal().await;
    let mut lea = Browser::sign_in(&stage, "lea").await;
    stage.session("lea").simulate_idle(HOUR);
    // An open page notices the expiry first.
    let polled = lea.send(&stage, Request::get("/desk/here").header("hx-request", "true"), String::new()).await;
    assert!(polled.text.contains("You have been signed out"), "{}", polled.text);
    assert!(lea.get(&stage, "/desk/record").await.location.starts_with("/desk/sign-in"));
    let page = lea.post(&stage, "/desk/sign-out", "").await.text;
    assert!(page.contains("/end?id_token_hint="), "{page}");
    assert_eq!(logged(&stage, "signed-out"), ["lea: "]);
}

#[tokio::test]
async fn d218_sign_out_after_restart_reaches_the_provider() {
    let (config, agent, company, folder) = TestPortal::prepare().await;
    let open = || Portal::open(config.clone(), agent.clone(), web_ui::Tools::default());
    let stage = TestPortal { portal: open().await.unwrap(), company, folder };
    let mut lea = Browser::sign_in(&stage, "lea").await;
    let TestPortal { portal, company, folder } = stage;
    drop(portal);
    let stage = TestPortal { portal: open().await.unwrap(), company, folder };
    let page = lea.post(&stage, "/desk/sign-out", "").await.text;
    assert!(page.contains("/end?client_id=cgs-desk"), "{page}");
    // A browser without a cookie had no session to record.
    lea.post(&stage, "/desk/sign-out", "").await;
    assert_eq!(logged(&stage, "signed-out").len(), 1);
}

#[tokio::test]
async fn sign_out_says_if_the_provider_session_remains() {
    let stage = start_portal().await;
    stage.company.behaviour().is_down = true;
    let page = Browser::default().post(&stage, "/desk/sign-out", "").await.text;
    assert!(page.contains("could not sign you out") && !page.contains("Next, you will"), "{page}");
}

#[tokio::test]
async fn d218_request_of_disabled_person_is_not_signed() {
    for idle in [Duration::ZERO, HOUR] {
        let stage = start_portal().await;
        let (_, request) = ask(&stage).await;
        stage.session("lea").simulate_idle(idle);
        stage.company.invalidate_tokens();
        let mut lou = Browser::sign_in(&stage, "lou").await;
        // The first attempt finds the rejection, and the second finds no session.
        for _ in 0..2 {
            assert_eq!(confirm(&stage, &mut lou, &request).await.status, StatusCode::FORBIDDEN);
            assert_last_refusal(&stage, "lou: The sign-in service has not confirmed the requester");
        }
        assert!(stage.portal.requests.get(&request.id).is_some());
        assert!(logged(&stage, "session-ended")[0].starts_with("lea: the identity provider returned invalid_grant"));
        assert_eq!(logged(&stage, "signed-out"), [""; 0]);
    }
}

#[tokio::test]
async fn d218_requester_is_rechecked_after_expiry_and_must_return_after_sign_out() {
    let stage = start_portal().await;
    let (mut lea, request) = ask(&stage).await;
    stage.session("lea").simulate_idle(HOUR);
    let mut lou = Browser::sign_in(&stage, "lou").await;
    // The checks pass, and only the service is unreachable.
    assert!(confirm(&stage, &mut lou, &request).await.status.is_server_error());
    assert_eq!(logged(&stage, "refused"), [""; 0]);
    lea.post(&stage, "/desk/sign-out", "").await;
    assert_eq!(confirm(&stage, &mut lou, &request).await.status, StatusCode::FORBIDDEN);
    Browser::sign_in(&stage, "lea").await;
    assert!(confirm(&stage, &mut lou, &request).await.status.is_server_error());
}

#[tokio::test]
async fn d218_declining_asks_the_provider() {
    let stage = start_portal().await;
    let (mut lea, request) = ask(&stage).await;
    let mut lou = Browser::sign_in(&stage, "lou").await;
    set_groups(&stage, "lou", &[]);
    let refused = decline(&stage, &mut lou, &request).await;
    assert!(refused.status == StatusCode::FORBIDDEN && refused.text.contains("\nToo long</textarea>"));
    assert_last_refusal(&stage, "lou: when declining");

    set_groups(&stage, "lou", &["legal"]);
    let mut lou = Browser::sign_in(&stage, "lou").await;
    stage.company.behaviour().is_down = true;
    for browser in [&mut lou, &mut lea] {
        assert_eq!(decline(&stage, browser, &request).await.status, StatusCode::SERVICE_UNAVAILABLE);
    }
    assert_eq!(stage.portal.requests.all(), [request]);
    assert_eq!(logged(&stage, "declined"), [""; 0]);
}

#[tokio::test]
async fn refused_approver_leaves_the_request_to_others() {
    let stage = start_portal().await;
    let (_, request) = ask(&stage).await;
    Browser::sign_in(&stage, "lou").await;
    set_groups(&stage, "lou", &["staff"]);
    let view = ApprovalView { actions: vec![FormAction::new(VOTE, "sign")], ..ApprovalView::default() };
    let authorization = FormAuthorization::for_form(&stage.portal, &stage.session("lou"), request.act, VOTE, &[])
        .confirming(&request, Some(&view));
    assert_eq!(authorization.before().await.unwrap_err().code().as_deref(), Some("RoleMissing"));
    assert_eq!(authorization.progress(), SigningProgress::Delayed);
    assert_last_refusal(&stage, "lou: You no longer have the role");
}

#[tokio::test]
async fn corrected_request_replaces_the_earlier_one() {
    let stage = start_portal().await;
    for person in ["lea", "lou"] {
        Browser::sign_in(&stage, person).await;
    }
    let first = [("seen", "ab"), ("vote", "no"), ("reason", "First wording")];
    let second = [("seen", "ab"), ("vote", "no"), ("reason", "Clause 4 needs work")];
    let earlier = hold(&stage, "lea", &first).await.unwrap();
    assert_eq!(hold(&stage, "lea", &first).await.as_ref(), Ok(&earlier), "submitted twice");
    let claim = stage.portal.requests.claim(&earlier);
    assert_eq!(hold(&stage, "lea", &second).await, Err("RequestInProgress".into()));
    drop(claim);

    let corrected = hold(&stage, "lea", &second).await.unwrap();
    assert_eq!(stage.portal.requests.map_all(|one| one.reason().unwrap().to_owned()), ["Clause 4 needs work"]);
    assert_eq!(logged(&stage, "expired"), ["lea: replaced by the requester"]);
    // A colleague joins an identical request, and never replaces a different one.
    assert_eq!(hold(&stage, "lou", &second).await.as_ref(), Ok(&corrected));
    let own = hold(&stage, "lou", &first).await.unwrap();
    let changed_vote = hold(&stage, "lea", &[("seen", "ab"), ("vote", "yes")]).await.unwrap();
    assert_eq!(stage.portal.requests.map_all(|one| one.id.clone()), [own, changed_vote]);
}

#[tokio::test]
async fn d218_request_of_an_absent_person_does_not_block_an_identical_one() {
    let stage = start_portal().await;
    let mut lea = Browser::sign_in(&stage, "lea").await;
    Browser::sign_in(&stage, "lou").await;
    let vote = [("seen", "ab"), ("vote", "yes")];
    let abandoned = hold(&stage, "lea", &vote).await.unwrap();
    lea.post(&stage, "/desk/sign-out", "").await;
    assert_ne!(hold(&stage, "lou", &vote).await.unwrap(), abandoned);
}

#[tokio::test]
async fn d219_refused_signature_and_lost_role_are_logged() {
    let stage = start_portal().await;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("SecondPersonNeeded".into()));
    assert_eq!(logged(&stage, "refused"), [""; 0], "waiting for a second person is no refusal");
    set_groups(&stage, "lea", &["staff"]);
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("RoleMissing".into()));
    assert_eq!(logged(&stage, "removed"), ["lea: roles lost: sign, keys, ask"]);
    assert_last_refusal(&stage, "lea: You no longer have the role");
}

#[tokio::test]
async fn d219_forms_of_removed_and_disabled_people_are_logged() {
    let stage = start_portal().await;
    Browser::sign_in(&stage, "lou").await;
    set_groups(&stage, "lou", &[]);
    assert_eq!(stage.admit(&stage.session("lou"), FormPermission::Ask).await, Err("RoleMissing".into()));
    assert_last_refusal(&stage, "lou: ");

    // The provider's rejection is found either when the key is about to be used, or before the form is read.
    Browser::sign_in(&stage, "lea").await;
    let mut eve = Browser::sign_in(&stage, "eve").await;
    stage.company.invalidate_tokens();
    assert_eq!(stage.admit(&stage.session("lea"), FormPermission::Votes).await, Err("SignedOut".into()));
    assert_last_refusal(&stage, "lea: ");
    // The portal never reuses a check that found no role.
    let mut status = stage.session("eve").status();
    status.roles.read = false;
    stage.session("eve").set_status(status);
    assert_eq!(eve.post(&stage, "/ui/drafts/new", "").await.status, StatusCode::UNAUTHORIZED);
    assert_last_refusal(&stage, "eve: the session had ended");
}

#[tokio::test]
async fn d219_invalid_confirmations_are_logged() {
    let stage = start_portal().await;
    let (mut lea, request) = ask(&stage).await;
    confirm(&stage, &mut lea, &request).await;
    assert_last_refusal(&stage, "lea: This request must be confirmed by a second person");
    let path = format!("/desk/requests/{}/confirm", request.id);
    Browser::sign_in(&stage, "lou").await.post(&stage, &path, "digest=0").await;
    assert_last_refusal(&stage, "lou: This request is not the one that you reviewed");
}

#[tokio::test]
async fn d219_form_of_person_without_role_is_logged() {
    let stage = start_portal().await;
    let mut tom = Browser::sign_in(&stage, "tom").await;
    tom.get(&stage, "/ui").await;
    assert_eq!(tom.post(&stage, VOTE, "vote=yes").await.status, StatusCode::FORBIDDEN);
    assert_eq!(logged(&stage, "refused"), ["tom: missing the required role"]);
}

#[tokio::test]
async fn d219_requests_do_not_change_while_the_log_is_unwritable() {
    let stage = start_portal().await;
    let (_, request) = ask(&stage).await;
    let mut lou = Browser::sign_in(&stage, "lou").await;
    let log = stage.portal.record.path();
    fs::rename(log, log.with_extension("moved")).unwrap();
    assert_eq!(hold(&stage, "lou", &[("vote", "no")]).await, Err("NotRecorded".into()));
    assert_eq!(hold(&stage, "lea", &[("vote", "no")]).await, Err("NotRecorded".into()));
    assert_eq!(decline(&stage, &mut lou, &request).await.status, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(stage.portal.requests.all(), [request]);
}

#[tokio::test]
async fn d220_allowing_a_trusted_host_needs_a_signer_and_a_second_person() {
    const IMPORT: &str = "/ui/contracts/a/import/1/provide-table";
    const KEY: &str = "/ui/contracts/a/secrets";
    let allow = async |stage: &TestPortal, person: &str, form: &str| {
        Browser::sign_in(stage, person).await;
        let session = stage.session(person);
        let authorization = FormAuthorization::for_form(&stage.portal, &session, FormPermission::Keys, form, &[]);
        authorization.allow_trusted_host();
        (authorization.before().await.err().and_then(|why| why.code()), authorization.progress())
    };
    let refused = |code: &str, progress| (Some(code.to_owned()), progress);
    let alone = TestPortal::start_with(|config| {
        config.two_people.clear();
        config.roles.keys = vec!["data".into()];
    })
    .await;
    assert_eq!(allow(&alone, "kim", KEY).await, refused("RoleMissing", SigningProgress::Delayed));
    assert_eq!(allow(&alone, "lea", KEY).await, (None, SigningProgress::Admitted));

    let stage = start_portal().await;
    assert_eq!(allow(&stage, "kim", IMPORT).await, refused("RoleMissing", SigningProgress::Delayed));
    assert_eq!(allow(&stage, "lea", IMPORT).await, refused("SecondPersonNeeded", SigningProgress::Held));
    // A key must not be stored while it waits.
    assert_eq!(allow(&stage, "lea", KEY).await, refused("SecondPersonNeeded", SigningProgress::Delayed));
    assert_eq!(stage.admit(&stage.session("kim"), FormPermission::Keys).await, Ok(()), "without the permission");
}
