use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use axum::{Router, http::StatusCode, routing::post};
use base64::prelude::*;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::*;

#[test]
fn claims_of_the_owner_are_shown_and_others_left_out() {
    let payload = json!({"oid": "o", "tid": "t", "nonce": "hidden"}).to_string();
    let token = format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(payload));
    let shown = claims(&token, Some(AuthMode::MsLogin));
    assert_eq!(
        shown,
        json!({"oid": "o", "preferred_username": null, "name": null, "sub": null, "tid": "t"})
    );
    assert_eq!(claims("no token", None)["upn"], Value::Null);
}

const NOW: i64 = 1_700_000_000;

fn token(expires: i64) -> String {
    format!(
        "e30.{}.c2ln",
        BASE64_URL_SAFE_NO_PAD.encode(json!({ "exp": expires }).to_string())
    )
}

/// Answers like the token endpoint of Microsoft Entra (MicrosoftDocs/entra-docs, `docs/identity-platform`): each refresh token
/// brings another one (`v2-oauth2-auth-code-flow.md`), errors have the code of the service and further lines with ids, and a busy
/// server says so (`reference-error-codes.md`).
fn answer(form: &str) -> (StatusCode, [(&'static str, &'static str); 1], String) {
    let decoded = |value: &str| percent_decode_str(value).decode_utf8_lossy().into_owned();
    let fields: BTreeMap<_, _> = form.split('&').filter_map(|field| field.split_once('=')).collect();
    let value = |name: &str| fields.get(name).map(|value| decoded(value)).unwrap_or_default();
    let is_complete = value("grant_type") == "refresh_token"
        && value("client_id") == "client"
        && value("scope") == "User.Read openid profile offline_access";
    let (status, body) = match value("refresh_token").as_str() {
        "first" | "second" if is_complete => {
            let tokens = json!({"access_token": "access", "refresh_token": "second", "id_token": token(NOW + 3900)});
            (StatusCode::OK, tokens)
        }
        "busy" => (
            StatusCode::SERVICE_UNAVAILABLE,
            json!({"error": "temporarily_unavailable"}),
        ),
        _ => {
            let text = "AADSTS700082: The refresh token has expired due to inactivity.\r\nTrace ID: 0000aaaa-11bb";
            let error = json!({"error": "invalid_grant", "error_description": text, "error_codes": [700_082]});
            (StatusCode::BAD_REQUEST, error)
        }
    };
    (status, [("retry-after", "0")], body.to_string())
}

/// A sign-in that expires at a time, and the number of requests for new tokens.
async fn signed_in(expires: i64, refresh_token: &str) -> (tempfile::TempDir, MsLogin, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = requests.clone();
    let endpoint = move |form: String| {
        counted.fetch_add(1, SeqCst);
        async move { answer(&form) }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = Some(format!("http://{}", listener.local_addr().unwrap()));
    let routes = Router::new().route("/common/oauth2/v2.0/token", post(endpoint));
    tokio::spawn(async move { axum::serve(listener, routes).await });

    let entry = |secret: &str| json!({"secret": secret, "home_account_id": "ana", "environment": "127.0.0.1", "client_id": "client"});
    let directory = tempfile::tempdir().unwrap();
    let login = MsLogin {
        server,
        ..MsLogin::in_directory(directory.path())
    };
    let cache = json!({"IdToken": {"i": entry(&token(expires))}, "RefreshToken": {"r": entry(refresh_token)}});
    std::fs::write(login.cache.path(), cache.to_string()).unwrap();
    (directory, login, requests)
}

#[tokio::test]
async fn a_sign_in_is_renewed_with_its_refresh_token_before_it_expires() {
    let (_directory, login, requests) = signed_in(NOW + RENEWAL_MARGIN + 1, "first").await;
    assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + RENEWAL_MARGIN + 1));
    assert_eq!(requests.load(SeqCst), 0);
    let [one, other] = [login.id_token(NOW + 1), login.id_token(NOW + 1)];
    let (one, other) = tokio::join!(one, other);
    assert_eq!(
        (one.unwrap().as_str(), other.unwrap().as_str()),
        (&*token(NOW + 3900), &*token(NOW + 3900))
    );
    assert_eq!(requests.load(SeqCst), 1, "both share a renewal");
    let stored: Value = serde_json::from_slice(&std::fs::read(login.cache.path()).unwrap()).unwrap();
    assert_eq!(
        (
            &stored["IdToken"]["i"]["secret"],
            &stored["RefreshToken"]["r"]["secret"]
        ),
        (&json!(token(NOW + 3900)), &json!("second"))
    );
}

#[tokio::test]
async fn a_sign_in_that_has_ended_says_how_to_begin_a_new_one() {
    let (_directory, login, requests) = signed_in(NOW, "old").await;
    for _ in 0..2 {
        let why = login.id_token(NOW).await.unwrap_err();
        assert!(
            why.contains("is no longer valid: 400 invalid_grant: AADSTS700082"),
            "{why}"
        );
        assert!(
            why.contains("Delete this file") && !why.contains("Trace") && !why.contains("c2ln"),
            "{why}"
        );
    }
    assert_eq!(requests.load(SeqCst), 1, "each request to the agent asks for a token");
}

#[tokio::test]
async fn a_valid_token_is_used_while_the_sign_in_cannot_be_renewed() {
    let (_directory, login, _) = signed_in(NOW + 1, "busy").await;
    assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + 1));
    let why = login.id_token(NOW + 1).await.unwrap_err();
    assert!(
        why.contains("could not be refreshed") && why.contains("503 temporarily_unavailable"),
        "{why}"
    );
}

#[tokio::test]
async fn a_refresh_token_goes_to_no_other_server() {
    let (_directory, login, requests) = signed_in(NOW, "first").await;
    let cache = std::fs::read_to_string(login.cache.path()).unwrap();
    std::fs::write(login.cache.path(), cache.replace("127.0.0.1", "login.example")).unwrap();
    let why = login.id_token(NOW).await.unwrap_err();
    assert!(
        why.contains("login.example") && why.contains("AZURE_AUTHORITY_HOST"),
        "{why}"
    );
    assert_eq!(requests.load(SeqCst), 0);
}

#[tokio::test]
async fn a_renewed_sign_in_is_used_where_the_cache_cannot_be_written() {
    let (directory, login, requests) = signed_in(NOW, "first").await;
    // A directory with the name of the copy is in its way.
    std::fs::create_dir_all(directory.path().join("token_cache.json.new/x")).unwrap();
    for _ in 0..2 {
        assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + 3900));
    }
    assert_eq!(requests.load(SeqCst), 1);
}
