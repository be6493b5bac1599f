//! Tests for sign-in and sign-out, using a mock identity provider that can misbehave.

use std::{fs, time::Duration};

use agent::SigningGuard as _;
use http::{Request, StatusCode};
use serde_json::{Value, json};
use test_support::oidc::CLIENT_ID;
use web_ui::FormPermission;

use super::{Browser, TestPortal};
use crate::{authorization::FormAuthorization, saved_forms::SavedForm};

#[tokio::test]
async fn invalid_id_tokens_are_rejected() {
    let stage = TestPortal::start().await;
    let lies = [
        json!({"aud": "another-client"}),
        json!({"aud": [CLIENT_ID, "another-client"]}),
        json!({"azp": "another-client"}),
        json!({"iss": "https://login.birch.example"}),
        json!({"exp": 1_700_000_000}),
        json!({"exp": null}),
        json!({"iat": 1_700_000_000}),
        json!({"iat": client::now() + 300}),
        json!({"nonce": "that of another sign-in"}),
        json!({"nonce": null}),
        json!({"at_hash": "AAAAAAAAAAAAAAAAAAAAAA"}),
        json!({"sub": "lou"}),
    ];
    let refused = async |what: &Value| {
        let mut browser = Browser::default();
        let back = browser.callback(&stage, "lea").await;
        let answer = browser.get(&stage, &back).await;
        assert_eq!(answer.status, StatusCode::FORBIDDEN, "{what}: {}", answer.text);
        assert!(!browser.cookies.iter().any(|(name, _)| name == "__Host-cgs-desk"), "{what}");
    };
    for lie in lies {
        stage.company.behaviour().lies = lie.clone();
        refused(&lie).await;
    }
    // The provider's clock may be slightly ahead.
    stage.company.behaviour().lies = json!({"iat": client::now() + 40});
    Browser::sign_in(&stage, "lea").await;
    // Reject tokens that are unsigned, signed with a publicly known key, signed with another provider's key, or that
    // use unknown critical header extensions.
    for header in [
        json!({"alg": "none"}),
        json!({"alg": "HS256"}),
        json!({"alg": "RS256"}),
        json!({"kid": "another"}),
        json!({"crit": ["b64"], "b64": false}),
    ] {
        stage.company.behaviour().header = header.clone();
        refused(&header).await;
    }
    stage.company.behaviour().header = json!({});
    stage.company.behaviour().has_stolen_key = true;
    refused(&json!("a key that is not published")).await;
    stage.company.behaviour().has_stolen_key = false;
    Browser::sign_in(&stage, "lea").await;
    let noted = || stage.verified_audit_log().matches("\"event\":\"refused\"").count();
    assert_eq!(noted(), 18);
    // A flood of rejected sign-ins must not fill the disk with audit log entries.
    for _ in 0..40 {
        let mut browser = Browser::default();
        let back = browser.callback(&stage, "lea").await.replace("iss=http", "iss=https");
        assert_eq!(browser.get(&stage, &back).await.status, StatusCode::FORBIDDEN);
    }
    assert_eq!(noted(), 50);
}

#[tokio::test]
async fn sign_in_completes_once_and_only_in_same_browser() {
    let stage = TestPortal::start().await;
    let mut browser = Browser::default();
    let back = browser.callback(&stage, "lea").await;
    let mut other = Browser::default();
    assert_eq!(other.get(&stage, &back).await.status, StatusCode::BAD_REQUEST, "another browser");
    let own = browser.get(&stage, &back).await;
    assert_eq!(own.status, StatusCode::SEE_OTHER, "nobody else can use it up");
    let again = browser.get(&stage, &back).await.text;
    assert!(again.contains("This sign-in attempt is no longer valid."), "{again}");

    let mut browser = Browser::default();
    let back = browser.callback(&stage, "lea").await;
    let from_another = back.replace("iss=http", "iss=https");
    assert_eq!(browser.get(&stage, &from_another).await.status, StatusCode::FORBIDDEN, "another issuer (RFC 9207)");

    let back = browser.callback(&stage, "lea").await;
    assert_eq!(browser.get(&stage, &back).await.status, StatusCode::SEE_OTHER);
    let code = back.split(['=', '&']).nth(1).unwrap().to_owned();
    assert_eq!(browser.get(&stage, &back).await.status, StatusCode::BAD_REQUEST);
    // Replay the authorisation code in a different sign-in attempt.
    let next = other.callback(&stage, "lou").await;
    let replayed = next.replacen(next.split(['=', '&']).nth(1).unwrap(), &code, 1);
    assert_eq!(other.get(&stage, &replayed).await.status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn sign_out_invalidates_session() {
    let stage = TestPortal::start().await;
    let mut browser = Browser::sign_in(&stage, "lea").await;
    let mut stolen = browser.clone();
    assert_eq!(stolen.get(&stage, "/desk/record").await.status, StatusCode::OK);
    let session = stage.session("lea");
    let foreign = Request::post("/desk/sign-out").header("origin", "https://evil.example");
    assert_eq!(browser.send(&stage, foreign, String::new()).await.status, StatusCode::FORBIDDEN);
    let answer = browser.post(&stage, "/desk/sign-out", "").await;
    assert!(answer.text.contains("/end?id_token_hint="), "{}", answer.text);
    assert!(stolen.get(&stage, "/desk/record").await.location.starts_with("/desk/sign-in"));
    assert_eq!(stolen.post(&stage, "/ui/propose", "").await.status, StatusCode::UNAUTHORIZED);
    let fields = "text=Three+days&passphrase=of+the+key";
    let refused = stolen.post(&stage, "/ui/contracts/trial/edit", fields).await.text;
    assert!(refused.contains("Three days</textarea>") && !refused.contains("of the key"), "{refused}");
    assert_eq!(
        stage.admit(&session, FormPermission::Votes).await,
        Err("SignedOut".into()),
        "a request that was on its way"
    );

    // Signing in again in the same browser replaces the previous session.
    let mut browser = Browser::sign_in(&stage, "lea").await;
    let mut earlier = browser.clone();
    let back = stage.company.sign_in(&browser.get(&stage, "/desk/sign-in").await.location, "lea");
    assert_eq!(browser.get(&stage, &format!("/desk/callback?{back}")).await.location, "/ui");
    assert_eq!(browser.get(&stage, "/desk/record").await.status, StatusCode::OK);
    assert!(earlier.get(&stage, "/desk/record").await.location.starts_with("/desk/sign-in"));

    // The provider ends a session through back-channel logout.
    let mut browser = Browser::sign_in(&stage, "lou").await;
    let now = client::now();
    let event = json!({"http://schemas.openid.net/event/backchannel-logout": {}});
    let claims = json!({"iss": stage.company.issuer, "aud": CLIENT_ID, "iat": now, "exp": now + 60, "jti": "1", "sid": "sid-lou"});
    for (events, expected) in [(Value::Null, 400), (event, 200)] {
        let mut claims = claims.clone();
        claims["events"] = events;
        let body = format!("logout_token={}", stage.company.sign_token(&claims));
        let message =
            Request::post("/desk/back-channel-logout").header("content-type", "application/x-www-form-urlencoded");
        assert_eq!(Browser::default().send(&stage, message, body).await.status.as_u16(), expected);
    }
    assert!(browser.get(&stage, "/ui").await.location.starts_with("/desk/sign-in"));

    // If ID tokens carry no `sid`, a logout ends all of the user's sessions.
    stage.company.behaviour().lies = json!({"sid": null});
    let mut browser = Browser::sign_in(&stage, "lou").await;
    let mut all = claims;
    all["events"] = json!({"http://schemas.openid.net/event/backchannel-logout": {}});
    all["jti"] = json!("2");
    all["sub"] = json!("lou");
    let body = format!("logout_token={}", stage.company.sign_token(&all));
    let message = Request::post("/desk/back-channel-logout");
    assert_eq!(Browser::default().send(&stage, message, body).await.status, StatusCode::OK);
    assert!(browser.get(&stage, "/ui").await.location.starts_with("/desk/sign-in"));
}

#[tokio::test]
async fn sign_out_revokes_tokens_in_background() {
    let stage = TestPortal::start().await;
    let revoked = || stage.company.behaviour().revoked.clone();
    for (has_refresh_tokens, expected) in [(true, "refresh-"), (false, "access-lea")] {
        stage.company.behaviour().has_refresh_tokens = has_refresh_tokens;
        let mut browser = Browser::sign_in(&stage, "lea").await;
        stage.company.behaviour().delay = Duration::from_millis(300);
        let answer = browser.post(&stage, "/desk/sign-out", "").await;
        assert_eq!((answer.status, revoked()), (StatusCode::OK, Vec::new()));
        let asked = async {
            while revoked().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), asked).await.unwrap();
        let tokens = std::mem::take(&mut stage.company.behaviour().revoked);
        assert!(tokens.len() == 1 && tokens[0].starts_with(expected), "{tokens:?}");
        stage.company.behaviour().delay = Duration::ZERO;
    }
    let mut browser = Browser::sign_in(&stage, "lea").await;
    stage.company.behaviour().is_down = true;
    let answer = browser.post(&stage, "/desk/sign-out", "").await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text);
}

#[tokio::test]
async fn tokens_are_revoked_when_the_last_browser_signs_out() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    let mut first = Browser::sign_in(&stage, "lea").await;
    let mut last = Browser::sign_in(&stage, "lea").await;
    let mut other = Browser::sign_in(&stage, "lou").await;
    first.post(&stage, "/desk/sign-out", "").await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(stage.company.behaviour().revoked, [""; 0]);
    assert_eq!(last.get(&stage, "/desk/record").await.status, StatusCode::OK);

    last.post(&stage, "/desk/sign-out", "").await;
    let both = async {
        while stage.company.behaviour().revoked.len() < 2 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), both).await.unwrap();
    assert_eq!(other.get(&stage, "/desk/record").await.status, StatusCode::OK);
}

#[tokio::test]
async fn sign_in_errors_distinguish_user_config_and_outage() {
    let stage = TestPortal::start().await;
    let answer = async |error: &str| {
        let mut browser = Browser::default();
        let back = browser.callback(&stage, "lea").await;
        let state = back.split_once("&state=").unwrap().1;
        let query = format!("error={error}&error_description=The+account+is+locked.%0A&state={state}");
        browser.get(&stage, &format!("/desk/callback?{query}")).await
    };
    for (error, status, words) in [
        ("access_denied", 403, "access_denied: The account is locked."),
        ("invalid_scope", 500, "Sign-in is not set up correctly"),
        ("temporarily_unavailable", 503, "Try again"),
    ] {
        let page = answer(error).await;
        assert_eq!(page.status.as_u16(), status, "{error}");
        assert!(page.text.contains(words), "{error}: {}", page.text);
    }
}

#[tokio::test]
async fn key_rotation_and_new_client_secret_need_no_restart() {
    let stage = TestPortal::start().await;
    // If the provider reports a user's groups only in the ID token and not through UserInfo, the portal could not
    // recheck them later.
    stage.company.behaviour().lies = json!({"groups": ["legal"]});
    stage.company.behaviour().has_groups = false;
    let mut browser = Browser::default();
    let back = browser.callback(&stage, "lea").await;
    let answer = browser.get(&stage, &back).await;
    assert!(answer.text.contains("Sign-in is not set up correctly"), "{}", answer.text);
    stage.company.behaviour().lies = json!({});
    stage.company.behaviour().has_groups = true;

    Browser::sign_in(&stage, "lea").await;
    stage.company.rotate();
    stage.company.behaviour().secret = Some("second");
    fs::write(stage.folder.path().join("secret"), "second").unwrap();
    tokio::time::sleep(Duration::from_millis(2100)).await;
    Browser::sign_in(&stage, "lou").await;
}

#[tokio::test]
async fn client_secret_is_sent_where_provider_expects_it() {
    let stage = TestPortal::start().await;
    for has_secret_in_form in [true, false] {
        stage.company.behaviour().has_secret_in_form = has_secret_in_form;
        Browser::sign_in(&stage, "lea").await;
    }
    stage.company.behaviour().secret = Some("another one");
    let mut browser = Browser::default();
    let back = browser.callback(&stage, "lea").await;
    assert!(browser.get(&stage, &back).await.status.is_server_error());
}

#[tokio::test]
async fn signing_requires_recent_authentication() {
    let stage = TestPortal::start_with(|config| config.sessions.sign_minutes = Some(10)).await;
    let proven = |minutes: i64| {
        stage.company.behaviour().lies = json!({"auth_time": client::now() - 60 * minutes});
    };
    proven(9);
    Browser::sign_in(&stage, "lea").await;
    assert_eq!(stage.admit(&stage.session("lea"), FormPermission::Votes).await, Ok(()));
    let record = stage.verified_audit_log();
    let signing = record.lines().find(|line| line.contains(r#""event":"signing""#));
    assert!(signing.is_some_and(|line| line.contains(r#""proven":"20"#)), "{record}");
    // An authentication just over the limit is within the clock skew allowed at sign-in, but too old for signing.
    stage.company.behaviour().lies = json!({"auth_time": client::now() - 610});
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("SignInAgain".into()));
    // Cancelling a run only stops processing, so it does not wait for a new sign-in.
    for (form, is_admitted) in
        [("/ui/contracts/a/questions/r/cancel", true), ("/ui/contracts/a/jobs/cancel/ask", false)]
    {
        assert_eq!(stage.portal.pages.forms.permission_for(form), Some(FormPermission::Ask));
        let authorization = FormAuthorization::for_form(&stage.portal, &lea, FormPermission::Ask, form, &[]);
        assert_eq!(authorization.before().await.is_ok(), is_admitted, "{form}");
    }
    proven(20);
    let mut browser = Browser::default();
    // `max_age` is under ten minutes to allow for a slow provider clock.
    let asked = browser.get(&stage, "/desk/sign-in").await.location;
    assert!(asked.ends_with("&max_age=540"), "{asked}");
    let back = browser.callback(&stage, "lou").await;
    assert_eq!(browser.get(&stage, &back).await.status, StatusCode::FORBIDDEN);
    // Simulate a provider that does not report `auth_time`.
    stage.company.behaviour().lies = json!({});
    let back = browser.callback(&stage, "lou").await;
    assert!(browser.get(&stage, &back).await.status.is_server_error());
}

#[tokio::test]
async fn only_same_user_can_resume_signing_after_sign_in() {
    let stage = TestPortal::start().await;
    let mut lea = Browser::sign_in(&stage, "lea").await;
    let mut lou = Browser::sign_in(&stage, "lou").await;
    let kept = stage.portal.saved_forms.save(SavedForm {
        form: "/ui/proposals/1/vote".into(),
        fields: vec![("reason".into(), "Too <late>".into())],
        signer: Some("lea".into()),
    });
    let kept = kept.unwrap();
    // The service is unreachable, so the content to be signed cannot be shown.
    let page = lea.get(&stage, &kept).await.text;
    assert!(
        page.contains("The content cannot be shown right now.")
            && page.contains("Too &#60;late&#62;")
            && !page.contains("Sign: "),
        "{page}"
    );
    let page = lou.get(&stage, &kept).await;
    assert_eq!(page.status, StatusCode::FORBIDDEN);
    assert!(!page.text.contains("late"), "{}", page.text);
}

#[tokio::test]
async fn long_id_token_is_posted_in_logout_form() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().lies = json!({"groups": vec!["a group with a long name"; 200]});
    let mut browser = Browser::sign_in(&stage, "lea").await;
    let page = browser.post(&stage, "/desk/sign-out", "").await.text;
    let form = format!("action=\"{}/end\"", stage.company.issuer);
    assert!(page.contains(&form) && page.contains("name=\"id_token_hint\""), "{page}");
}
