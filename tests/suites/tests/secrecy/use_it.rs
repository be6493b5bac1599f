//! Sends requests of every kind, and records the secrets involved so that the test can search for them.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::Method;
use serde_json::{Value, json};
use suites::{API_VERSION, Api, Protocol, Result, Session, World};

use crate::secrecy::forms::Canaries;
use crate::secrecy::share;

const SECRETS: &str = "/app/contracts/c/secrets";

/// Returns a recognisable secret that is unique to `whose`.
pub fn canary_value(whose: &str) -> String {
    format!("canary {}", hex::encode(crypto::sha256(whose.as_bytes())))
}

/// Stores a secret through each route that accepts one.
pub async fn store(world: &World, canaries: &mut Canaries) -> Result<()> {
    let mut plant = |whose: &str| {
        canaries.add(format!("secret of the {whose}"), canary_value(whose));
        json!({"value": canary_value(whose)})
    };
    let token = world.token(&json!({}))?;
    let user = world.node.api(None)?.with_token(&token);
    world.member()?.put(&format!("{SECRETS}/m"), &plant("member")).await?.expect_status(200)?;
    user.put(&format!("{SECRETS}/u"), &plant("user")).await?.expect_status(200)?;
    let signed = world.room.full_request(&plant("clean room"))?;
    world.node.api(None)?.put(&format!("{SECRETS}/r"), &signed).await?.expect_status(200)?;
    let mut session = Session::open(&world.node, Some(world.consortium.first()), Protocol::Http2).await?;
    let body = plant("HTTP/2").to_string().into_bytes();
    session.send("PUT", &format!("{SECRETS}/h"), "application/json", body).await?.expect_status(200)?;
    canaries.add("recovery share", share(world).await?);
    // A bearer token is also a secret, because anyone who holds it can use it until it expires.
    canaries.add("token of the user", token);
    Ok(())
}

/// Sends invalid requests, because their contents are logged and often quoted in error messages.
pub async fn send_invalid_requests(world: &World, canaries: &mut Canaries) -> Result<()> {
    let api = world.member()?;
    let value = canary_value("clumsy one");
    canaries.add("secret of the clumsy one", &value);
    let path = format!("{SECRETS}/x");
    for body in [
        format!("{{\"value\": \"{value}"),
        format!("{{\"value\": {{\"{value}\": 1}}}}"),
        format!("{{\"value\": [\"{value}\"]}}"),
        format!("{{\"value\": \"{value}\", \"value\": \"{value}\"}}"),
        format!("{{\"value\": \"{}\"}}", value.repeat(1000)),
        value.clone(),
    ] {
        let answer = api.send(Method::PUT, &path, "application/json", body.clone().into()).await?;
        assert_eq!(answer.status, 400, "{body:.200}");
    }
    let nobody = world.node.api(None)?;
    for token in [value.clone(), format!("{value}.{value}.{value}"), format!("{}x", world.token(&json!({}))?)] {
        canaries.add("token that is none", &token);
        assert_eq!(nobody.clone().with_token(&token).get("/app/contracts").await?.status, 401);
    }
    // Send a private key where a public key is expected.
    let (_, private) = crypto::wrap::generate_rsa_pair()?;
    canaries.add_key("private key that was sent by mistake", &private)?;
    let mut body = world.room.full_request(&json!({"value": value}))?;
    for part in ["sign", "encrypt"] {
        body[part]["publicKey"] = STANDARD.encode(private.as_bytes()).into();
    }
    assert_eq!(nobody.put(&path, &body).await?.status, 400);
    assert_eq!(post(&nobody, &format!("{SECRETS}/cleanroom_r"), &body).await?.status, 400);
    Ok(())
}

/// Requests every kind of key release as the clean room.
pub async fn release(world: &World, canaries: &mut Canaries) -> Result<()> {
    let nobody = world.node.api(None)?;
    world.generate_keys().await?;
    let (public, _) = crypto::wrap::generate_rsa_pair()?;
    let leaf =
        json!({"publicKey": public, "subjectName": "CN=x", "subjectAlternateNames": [], "validityPeriodDays": 1});
    let mut body = world.room.full_request(&leaf)?;
    body["payload"] = STANDARD.encode("payload").into();
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let token = format!("oauth/token?iat={now}&exp={}&jti=j&sub=s&tid=t&aud=a&iss=https://i", now + 60);
    let secret = format!("secrets/{}_m", world.consortium.first().id);
    for (path, name) in
        [(secret.as_str(), "secret"), (&token, "token"), ("signing/sign", ""), ("ca/generateEndorsedCert", "")]
    {
        let answer = post(&nobody, &format!("/app/contracts/c/{path}"), &body).await?.expect_status(200)?;
        let released = world.room.unwrap(&answer)?;
        match name {
            "secret" => assert_eq!(released, canary_value("member")),
            "token" => canaries.add("token of the clean room", released),
            _ => {}
        }
    }
    Ok(())
}

/// Reads every endpoint as a member, a user and an unknown caller, and returns all response bodies.
pub async fn read_all_endpoints(world: &World) -> Result<Vec<u8>> {
    let user = world.node.api(None)?.with_token(&world.token(&json!({}))?);
    let callers = [world.member()?, world.node.api(Some(&world.stranger))?, user];
    let mut told = Vec::new();
    let mut good = 0;
    for actor in ["app", "gov", "node"] {
        let document = callers[0].get(&format!("/{actor}/api")).await?.json()?;
        for (path, operations) in document["paths"].as_object().ok_or("no paths")? {
            for method in ["get", "post"].into_iter().filter(|method| operations.get(method).is_some()) {
                for caller in &callers {
                    let answer = send(caller, method, &fill(world, path)).await?;
                    good += usize::from(answer.status == 200);
                    told.extend_from_slice(&answer.body);
                }
            }
        }
    }
    assert!(good > 200, "only {good} answers say something");
    Ok(told)
}

async fn send(api: &Api, method: &str, path: &str) -> Result<suites::ApiResponse> {
    let method = Method::from_bytes(method.to_uppercase().as_bytes())?;
    api.send(method, path, "application/json", Vec::new()).await
}

async fn post(api: &Api, path: &str, body: &Value) -> Result<suites::ApiResponse> {
    api.send(Method::POST, path, "application/json", body.to_string().into()).await
}

/// Replaces the parameters in a path template with IDs that exist in the service.
fn fill(world: &World, path: &str) -> String {
    let first = &world.consortium.first().id;
    let names = [
        ("contractId", "c"),
        ("option", "execution"),
        ("memberId", first),
        ("userId", &world.user.id),
        ("identityId", world.user_id()),
        ("proposalId", "p-ud"),
        ("invitationId", "i"),
        ("documentId", if path.contains("member") { "md" } else { "ud" }),
    ];
    let filled = names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(&format!("{{{name}}}"), value));
    format!("{}?{API_VERSION}", filled.replace(['{', '}'], ""))
}
