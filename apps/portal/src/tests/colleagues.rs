//! Tests for revalidating signed-in users with the identity provider.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use web_ui::FormPermission;

use super::{Browser, TestPortal};

#[tokio::test]
#[ignore = "slow"]
async fn removed_user_loses_access_immediately() {
    let stage = TestPortal::start().await;
    let mut browser = Browser::sign_in(&stage, "lea").await;
    let session = stage.session("lea");
    assert_eq!(stage.admit(&session, FormPermission::Votes).await, Ok(()));

    // While the provider is down, nothing is signed and the pages say so.
    stage.company.behaviour().is_down = true;
    assert_eq!(stage.admit(&session, FormPermission::Votes).await, Err("ProviderUnanswered".into()));
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let page = browser.get(&stage, "/desk/record").await;
    assert!(page.status.is_success() && page.text.contains("you cannot sign or save anything"), "{}", page.text);
    stage.company.behaviour().is_down = false;
    tokio::time::sleep(Duration::from_millis(3000)).await;
    assert_eq!(stage.admit(&session, FormPermission::Votes).await, Ok(()));

    // Changing the user's group changes their permissions.
    stage.company.behaviour().groups.insert("lea".into(), vec!["staff"]);
    assert_eq!(stage.admit(&session, FormPermission::Votes).await, Err("RoleMissing".into()));
    stage.company.behaviour().groups.remove("lea");
    assert_eq!(stage.admit(&session, FormPermission::Votes).await, Err("SignedOut".into()));
    assert!(browser.get(&stage, "/ui").await.location.starts_with("/desk/sign-in"));
    assert!(stage.verified_audit_log().contains("\"event\":\"removed\""));

    // A removed user cannot open results or write drafts either.
    for act in [FormPermission::Prepare, FormPermission::Draft] {
        Browser::sign_in(&stage, "eve").await;
        let eve = stage.session("eve");
        assert_eq!(stage.admit(&eve, act).await, Ok(()));
        let groups = stage.company.behaviour().groups.remove("eve").unwrap();
        assert_eq!(stage.admit(&eve, act).await, Err("SignedOut".into()), "{act:?}");
        stage.company.behaviour().groups.insert("eve".into(), groups);
    }
}

#[tokio::test]
async fn ended_session_does_not_close_pending_approvals() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    Browser::sign_in(&stage, "lea").await;
    let laptop = stage.session("lea");
    stage.company.invalidate_tokens();
    let mut phone = Browser::sign_in(&stage, "lea").await;
    let asked = stage.request_approval(&laptop, FormPermission::Votes, "/ui/proposals/1/vote", &[]);
    // The provider rejects the laptop's session but confirms the phone's.
    assert_eq!(stage.admit(&laptop, FormPermission::Votes).await, Err("SignedOut".into()));
    assert_eq!(phone.get(&stage, "/desk/record").await.status, StatusCode::OK);
    assert!(stage.portal.requests.get(&asked.id).is_some());
    // Let the remaining session expire through inactivity.
    stage.session("lea").simulate_idle(Duration::from_secs(3600));
    assert!(phone.get(&stage, "/desk/record").await.location.starts_with("/desk/sign-in"));
    assert!(stage.portal.requests.get(&asked.id).is_some());
}

#[tokio::test]
#[ignore = "slow"]
async fn expired_tokens_do_not_imply_user_removal() {
    let stage = TestPortal::start().await;
    // Without a refresh token, the user can be revalidated only while the access token is valid.
    stage.company.behaviour().token_seconds = 0;
    let mut browser = Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    let asked = stage.request_approval(&lea, FormPermission::Votes, "/ui/proposals/1/vote", &[]);
    stage.company.behaviour().has_ended_tokens = true;
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("SignedOut".into()));
    let page = browser.get(&stage, "/ui/members").await;
    assert_eq!(page.location, "/desk/sign-in?to=%2Fui%2Fmembers");
    stage.company.behaviour().has_ended_tokens = false;

    // The response with the next refresh token is lost, so the provider treats reuse of the previous token as theft.
    stage.company.behaviour().has_refresh_tokens = true;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    stage.company.behaviour().loses_answers = true;
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("ProviderUnanswered".into()));
    stage.company.behaviour().loses_answers = false;
    tokio::time::sleep(Duration::from_millis(3200)).await;
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("SignedOut".into()));

    assert!(stage.portal.requests.get(&asked.id).is_some());
    let record = stage.verified_audit_log();
    assert!(!record.contains("\"event\":\"removed\"") && record.contains("invalid_grant: Look it up"), "{record}");
}

#[tokio::test]
async fn groups_missing_after_refresh_do_not_remove_roles() {
    let stage = TestPortal::start().await;
    {
        let mut provider = stage.company.behaviour();
        provider.has_refresh_tokens = true;
        provider.renews_id_tokens = false;
        provider.has_groups = false;
        provider.lies = json!({"groups": ["legal"]});
    }
    let mut browser = Browser::sign_in(&stage, "lea").await;
    assert_eq!(stage.admit(&stage.session("lea"), FormPermission::Votes).await, Err("ProviderUnanswered".into()));
    let page = browser.get(&stage, "/desk/record").await;
    assert_eq!(page.status, StatusCode::OK, "{}", page.text);
    assert!(!stage.verified_audit_log().contains("\"event\":\"removed\""));
}

#[tokio::test]
async fn groups_are_refreshed_from_id_tokens() {
    let stage = TestPortal::start().await;
    {
        let mut provider = stage.company.behaviour();
        provider.has_refresh_tokens = true;
        provider.has_groups = false;
        provider.lies = json!({"groups": ["legal"]});
    }
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Ok(()));
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Ok(()), "with the renewed token");
    stage.company.behaviour().lies = json!({"groups": ["staff"]});
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("RoleMissing".into()));
}

#[tokio::test]
async fn refresh_retries_without_scopes_when_rejected() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    stage.company.behaviour().refuses_scopes = true;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    for _ in 0..2 {
        assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Ok(()));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn session_survives_disconnect_during_token_refresh() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    let mut browser = Browser::sign_in(&stage, "lea").await;
    stage.company.behaviour().delay = Duration::from_millis(300);
    tokio::time::sleep(Duration::from_millis(1100)).await;
    // Disconnect after the provider has rotated the refresh token. Reusing the old token would count as theft.
    let left = tokio::time::timeout(Duration::from_millis(100), browser.get(&stage, "/desk/record"));
    assert!(left.await.is_err());
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let page = browser.get(&stage, "/desk/record").await;
    assert_eq!(page.status, StatusCode::OK, "{}", page.text);
}

#[tokio::test]
async fn frequent_saves_stay_within_provider_rate_limit() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    stage.company.behaviour().renewals_left = Some(14);
    Browser::sign_in(&stage, "eve").await;
    let eve = stage.session("eve");
    for _ in 0..20 {
        assert_eq!(stage.admit(&eve, FormPermission::Draft).await, Ok(()));
    }
    // If the provider throttles the portal anyway, the user is not treated as removed.
    stage.company.behaviour().renewals_left = Some(0);
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("ProviderUnanswered".into()));
    assert!(stage.portal.session_of(&lea.who).is_some());
    assert!(!stage.verified_audit_log().contains("\"event\":\"removed\""));
}

#[tokio::test]
async fn approval_is_blocked_while_requester_is_unconfirmed() {
    let stage = TestPortal::start().await;
    stage.company.behaviour().has_refresh_tokens = true;
    Browser::sign_in(&stage, "lea").await;
    let lea = stage.session("lea");
    let asked = stage.request_approval(&lea, FormPermission::Votes, "/ui/proposals/1/vote", &[]);
    stage.company.invalidate_tokens();
    assert_eq!(stage.admit(&lea, FormPermission::Votes).await, Err("SignedOut".into()));
    assert!(stage.portal.requests.get(&asked.id).is_some());
    let mut lou = Browser::sign_in(&stage, "lou").await;
    let confirm = format!("/desk/requests/{}/confirm", asked.id);
    let digest = format!("digest={}", asked.digest());
    let refused = lou.post(&stage, &confirm, &digest).await;
    assert!(
        refused.status == StatusCode::FORBIDDEN && refused.text.contains("Ask lea of ada to sign in again first."),
        "{}",
        refused.text
    );
    Browser::sign_in(&stage, "lea").await;
    // The approval passes authorisation, and fails only because the service is unreachable.
    assert!(lou.post(&stage, &confirm, &digest).await.status.is_server_error());
}

#[tokio::test]
async fn dual_approval_requires_one_signatory() {
    let stage = TestPortal::start_with(|config| {
        config.roles.sign.push("board".into());
        config.roles.signatory = vec!["board".into()];
    })
    .await;
    let groups = |person: &str, groups| drop(stage.company.behaviour().groups.insert(person.into(), groups));
    Browser::sign_in(&stage, "lea").await;
    let asked = stage.request_approval(&stage.session("lea"), FormPermission::Votes, "/ui/proposals/1/vote", &[]);
    let confirm = format!("/desk/requests/{}/confirm", asked.id);
    let digest = format!("digest={}", asked.digest());
    let refused = Browser::sign_in(&stage, "lou").await.post(&stage, &confirm, &digest).await;
    assert!(refused.text.contains("must be an authorised signatory"), "{}", refused.text);
    groups("lou", vec!["board"]);
    let mut lou = Browser::sign_in(&stage, "lou").await;
    assert!(lou.post(&stage, &confirm, &digest).await.status.is_server_error(), "the service does not answer");
}
