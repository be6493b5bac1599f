//! Tests that service requests are authorised by their effect, regardless of which form causes them.

use std::sync::Arc;

use agent::SigningGuard as _;
use client::{Body, ClientError, Connection, RequestFilter as _};
use crypto::{Curve, SigningKey, issue};
use http::Method;
use web_ui::{ApprovalView, FormAction, FormPermission};

use super::{Browser, TestPortal};
use crate::{
    authorization::{FormAuthorization, ROLLBACK_FORM_PATH, SigningProgress},
    request::preview_path,
};

const CONSENT_PATH: &str = "/app/contracts/a/userdocuments/a.patients/runtimeoptions/execution/enable";
/// Requests that give consent, vote or propose.
const BINDING_REQUESTS: [(Method, &str); 6] = [
    (Method::POST, CONSENT_PATH),
    (Method::POST, "/app/contracts/a/runtimeoptions/execution/enable"),
    (Method::PUT, "/app/users/proposals/1"),
    (Method::POST, "/app/users/proposals/1/ballots/submit"),
    (Method::POST, "/gov/members/proposals:create"),
    (Method::POST, "/gov/members/proposals/1/ballots/ada:submit"),
];

async fn start_portal(two_people: &[FormPermission]) -> TestPortal {
    let stage = TestPortal::start_with(|config| {
        config.roles.keys = vec!["data".into()];
        config.two_people = two_people.to_vec();
    })
    .await;
    for person in ["lea", "lou", "eve", "kim"] {
        Browser::sign_in(&stage, person).await;
    }
    stage
}

fn view_listing(form: &str) -> ApprovalView {
    ApprovalView { actions: vec![FormAction::new(form, "sign")], ..ApprovalView::default() }
}

/// Requests authorisation as a handler would, then counts the binding service requests that the filter allows.
async fn count_allowed_binding_requests(authorization: &FormAuthorization) -> usize {
    // Ignore the result, as a buggy handler might.
    let _ = authorization.before().await;
    let passes = |(method, path): &&(Method, &str)| authorization.check(method, path).is_ok();
    BINDING_REQUESTS.iter().filter(passes).count()
}

#[tokio::test]
async fn binding_requests_require_sign_role_on_every_form() {
    let stage = start_portal(&[]).await;
    for (form, act) in stage.portal.pages.forms.iter() {
        for person in ["eve", "kim"] {
            let authorization = FormAuthorization::for_form(&stage.portal, &stage.session(person), act, form, &[]);
            assert_eq!(count_allowed_binding_requests(&authorization).await, 0, "{person}: {form}");
        }
    }
    let consent = FormAuthorization::for_form(
        &stage.portal,
        &stage.session("lea"),
        FormPermission::Consent,
        "/ui/a/consent",
        &[],
    );
    assert!(consent.check(&Method::POST, CONSENT_PATH).is_err(), "not admitted yet");
    consent.before().await.unwrap();
    consent.check(&Method::POST, CONSENT_PATH).unwrap();
}

#[tokio::test]
async fn confirmation_requires_approval_view_that_lists_the_form() {
    let stage = start_portal(&[FormPermission::Votes]).await;
    let form = "/ui/proposals/1/vote";
    let request = stage.request_approval(&stage.session("lea"), FormPermission::Votes, form, &[]);
    let confirm = |view: Option<ApprovalView>| {
        FormAuthorization::for_form(&stage.portal, &stage.session("lou"), FormPermission::Votes, form, &[])
            .confirming(&request, view.as_ref())
    };
    for view in [None, Some(ApprovalView::default()), Some(view_listing("/ui/proposals/2/vote"))] {
        let authorization = confirm(view);
        assert_eq!(count_allowed_binding_requests(&authorization).await, 0);
        assert_eq!(authorization.progress(), SigningProgress::Delayed);
    }
    confirm(Some(view_listing(form))).before().await.unwrap();
}

#[tokio::test]
async fn approver_reviews_the_submitted_fields_of_every_form_with_a_preview() {
    let stage = TestPortal::start().await;
    let preview = |form: &str| preview_path(&stage.portal.pages.forms, form);
    for (page, step) in [
        ("/ui/contracts/a/new-table/1", "describe"),
        ("/ui/contracts/a/tables/visits/wider/1", "sign"),
        ("/ui/contracts/a/import/1", "provide-table"),
        ("/ui/contracts/a/new-job", "propose-job"),
    ] {
        assert_eq!(preview(&format!("{page}/{step}")), Some(format!("{page}/look")));
    }
    assert_eq!(preview("/ui/propose").as_deref(), Some("/ui/propose/shown"));
    assert_eq!(preview("/ui/proposals/1/vote"), None);
}

#[tokio::test]
async fn no_form_bypasses_dual_approval() {
    let stage = start_portal(&[FormPermission::Votes, FormPermission::Proposals, FormPermission::Consent]).await;
    let lea = stage.session("lea");
    // With `to=off`, a consent form is authorised without a second approver.
    let fields = [("to".to_owned(), "off".to_owned())];
    for (form, act) in stage.portal.pages.forms.iter() {
        let authorization = FormAuthorization::for_form(&stage.portal, &lea, act, form, &fields);
        assert_eq!(count_allowed_binding_requests(&authorization).await, 0, "{form}");
    }
    let asked = stage.request_approval(&lea, FormPermission::Proposals, "/ui/propose", &[]);
    let confirmed = FormAuthorization::for_form(&stage.portal, &stage.session("lou"), asked.act, &asked.form, &[]);
    let confirmed = confirmed.confirming(&asked, Some(&view_listing(&asked.form)));
    assert_eq!(count_allowed_binding_requests(&confirmed).await, BINDING_REQUESTS.len());
}

#[tokio::test]
async fn restoring_consent_after_rollback_requires_dual_approval() {
    for needs_two in [FormPermission::Consent, FormPermission::Confirmations] {
        let stage = start_portal(&[needs_two]).await;
        let mut forms = stage.portal.pages.forms.iter();
        assert!(forms.any(|(form, act)| form == ROLLBACK_FORM_PATH && act == FormPermission::Consent));
        for to in ["on", "off"] {
            let fields = [("to".to_owned(), to.to_owned())];
            let lea = stage.session("lea");
            let authorization =
                FormAuthorization::for_form(&stage.portal, &lea, FormPermission::Consent, ROLLBACK_FORM_PATH, &fields);
            assert_eq!(authorization.before().await.is_ok(), to == "off");
            let acknowledgement = authorization.check(&Method::POST, "/gov/members/state-digests/ada:ack");
            assert!(acknowledgement.is_err(), "{needs_two:?} {to}");
        }
    }
}

#[tokio::test]
async fn drafting_form_cannot_store_key() {
    let stage = start_portal(&[]).await;
    let session = stage.session("eve");
    let authorization =
        FormAuthorization::for_form(&stage.portal, &session, FormPermission::Draft, "/ui/drafts/new", &[]);
    authorization.before().await.unwrap();
    authorization.check(&Method::PUT, "/app/contracts/a/text").unwrap();
    assert!(authorization.check(&Method::PUT, "/app/contracts/a/secrets/key").is_err());
}

#[tokio::test]
async fn keys_role_can_store_key_but_not_grant_consent() {
    let stage = start_portal(&[]).await;
    let form = "/ui/contracts/a/tables/patients/newer";
    let authorization =
        FormAuthorization::for_form(&stage.portal, &stage.session("kim"), FormPermission::Keys, form, &[]);
    authorization.before().await.unwrap();
    authorization.check(&Method::PUT, "/app/contracts/a/secrets/patients").unwrap();

    let key = SigningKey::generate(Curve::P256).unwrap();
    let certificate = issue::self_signed(&key, "CN=service", &[], issue::Validity { from: 0, days: 1 }).unwrap();
    let connection = Connection::new("https://127.0.0.1:1", certificate, None).unwrap();
    let refused = connection.filtered(Arc::new(authorization)).send(Method::POST, CONSENT_PATH, Body::Empty).await;
    assert!(
        matches!(&refused, Err(ClientError::Refused { status: 403, code, .. }) if code == "RoleMissing"),
        "{refused:?}"
    );
}
