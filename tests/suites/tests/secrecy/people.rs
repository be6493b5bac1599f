//! Tests the handling of people's names and email addresses. Members and users can read them, public data contains only
//! digests, and the values are deleted when the person is removed.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::{
    API_VERSION, ApiResponse, KeyFolder, Node, Result, Settings, World, action, audit_report, recompute, scratch,
};

use crate::secrecy::forms::{Canaries, read_files};
use crate::secrecy::take_snapshot;

const ANA: &str = "ana.canary@people.example";
const NAME: &str = "Ana of the canary islands";
const BOB: &str = "bob.canary@people.example";

/// Returns a deterministic salt, so that the test can search for it. A leaked salt would let an attacker check guessed
/// values against the digest.
fn salt_of(value: &str) -> [u8; 32] {
    crypto::sha256(format!("salt of {value}").as_bytes())
}

/// Computes the salted digest of a personal value as the API specifies. Returns the digest and the matching
/// `personalData` entry.
fn seal(kind: &str, id: &str, field: &str, value: &str) -> (Value, Value) {
    let salt = salt_of(value);
    let message = json!([kind, id, field, value]).to_string();
    let digest = format!("hmac-sha256:{}", hex::encode(crypto::hmac_sha256(&salt, message.as_bytes())));
    (digest.as_str().into(), json!({"digest": digest, "salt": hex::encode(salt), "value": value}))
}

fn invite(id: &str, claim: &Value) -> Value {
    let claims = json!({"email": [claim]});
    let arguments = json!({"invitationId": id, "type": "add", "accountType": "microsoft", "claims": claims});
    action("set_user_invitation_by_jwt_claims", &arguments)
}

/// Proposes an action, sending the personal values alongside the signed request instead of inside it.
async fn propose(world: &World, action: &Value, values: &Value) -> Result<ApiResponse> {
    let payload = json!({"actions": [action]}).to_string();
    let message = world.consortium.first().sign("proposal", None, payload.as_bytes())?;
    let body = json!({"proposal": STANDARD.encode(message), "personalData": values});
    let path = format!("/gov/members/proposals:createWithPersonalData?{API_VERSION}");
    world.node.api(None)?.post_json(&path, &body).await
}

async fn pass(world: &World, action: &Value, value: &Value) -> Result<String> {
    let mut state = propose(world, action, &json!([value])).await?.expect_status(200)?.json()?;
    let id = state["proposalId"].as_str().ok_or("no id")?.to_owned();
    assert_eq!(personal_data(world, &id).await?, json!([value]), "members read what they vote on");
    for member in 0..world.consortium.members.len() {
        if state["proposalState"] == "Open" {
            state = world.consortium.accept(&world.node.api(None)?, member, &id).await?.json()?;
        }
    }
    assert_eq!(state["proposalState"], "Accepted", "{state}");
    Ok(id)
}

async fn personal_data(world: &World, proposal: &str) -> Result<Value> {
    let path = format!("/gov/members/proposals/{proposal}/personal-data?{API_VERSION}");
    Ok(world.member()?.get(&path).await?.expect_status(200)?.json()?["value"].clone())
}

async fn claims(world: &World) -> Result<Value> {
    let invitation = world.member()?.post("/app/users/invitations/ana").await?.expect_status(200)?.json()?;
    Ok(invitation["claims"]["email"].clone())
}

/// Sends invalid requests, because their contents are logged and often quoted in error messages.
async fn send_invalid_requests(world: &World) -> Result<()> {
    let (digest, value) = seal("invitation", "ana", "email", ANA);
    let (_, other) = seal("invitation", "ana", "email", BOB);
    let mut forged = value.clone();
    forged["value"] = BOB.into();
    let cases = [
        (&digest, json!([]), "PersonalDataMissing"),
        (&digest, json!([forged]), "PersonalDataMismatch"),
        (&digest, json!([value, other]), "InvalidInput"),
        (&digest, json!({"value": ANA}), "InvalidInput"),
        (&digest, json!([[ANA]]), "InvalidInput"),
    ];
    for (claim, values, code) in cases {
        let refused = propose(world, &invite("ana", claim), &values).await?;
        let text = String::from_utf8_lossy(&refused.body).into_owned();
        assert!(refused.status == 400 && text.contains(code), "{text}");
        assert!(!text.contains("canary"), "{text}");
    }
    let path = format!("/gov/members/proposals:createWithPersonalData?{API_VERSION}");
    let broken = format!("{{\"personalData\": [{{\"value\": \"{ANA}");
    let api = world.node.api(None)?;
    let refused = api.send(reqwest::Method::POST, &path, "application/json", broken.into()).await?;
    assert_eq!(refused.status, 400);
    Ok(())
}

/// Proposes an invitation for Bob, then withdraws the proposal.
async fn invite_and_withdraw(world: &World) -> Result<()> {
    let (digest, value) = seal("invitation", "bob", "email", BOB);
    let proposed = propose(world, &invite("bob", &digest), &json!([value])).await?.expect_status(200)?.json()?;
    let id = proposed["proposalId"].as_str().ok_or("no id")?;
    let request = world.consortium.first().sign("withdrawal", Some(id), b"")?;
    let path = format!("/gov/members/proposals/{id}:withdraw?{API_VERSION}");
    world.node.api(None)?.post_signed(&path, request).await?.expect_status(200)?;
    assert_eq!(personal_data(world, id).await?, json!([]), "they are deleted with the proposal");
    Ok(())
}

/// Invites Ana, who accepts with her token and becomes a named user.
async fn onboard_user(world: &World) -> Result<Vec<String>> {
    let (digest, value) = seal("invitation", "ana", "email", ANA);
    let invited = pass(world, &invite("ana", &digest), &value).await?;
    let accept = async |email: &str| {
        let token = world.token(&json!({"oid": "ana", "email": email}))?;
        world.node.api(None)?.with_token(&token).post("/app/users/invitations/ana/accept").await
    };
    assert_eq!(accept("mallory@people.example").await?.status, 403);
    assert_eq!(accept(digest.as_str().unwrap_or_default()).await?.status, 403, "the digest is public");
    accept(ANA).await?.expect_status(200)?;
    let (digest, value) = seal("identity", "ana", "identifier", NAME);
    let data = json!({"tenantId": "t1", "identifier": digest});
    let identity = json!({"id": "ana", "accountType": "microsoft", "invitationId": "ana", "data": data});
    let added = pass(world, &action("set_user_identity", &identity), &value).await?;
    Ok(vec![invited, added])
}

/// Returns everything that an unauthenticated caller can read about these proposals.
async fn public_responses(world: &World, proposals: &[String]) -> Result<Vec<u8>> {
    let api = world.node.api(None)?;
    let mut told = Vec::new();
    for id in proposals {
        for path in ["", "/actions", "/personal-data", "/effect"] {
            told.extend(api.get(&format!("/gov/members/proposals/{id}{path}?{API_VERSION}")).await?.body);
        }
    }
    assert!(String::from_utf8_lossy(&told).contains("hmac-sha256:"), "the digests are public");
    Ok(told)
}

#[tokio::test]
async fn personal_data_is_not_public_and_is_deleted_with_person() -> Result<()> {
    let directory = scratch("secrecy-people")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let settings = || Ok::<_, suites::Failure>(Settings { log: Some("trace".into()), ..Settings::on_free_port()? });
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings()?)?;
    node.start().await?;
    let mut world = World::from_node(node, &keys).await?;
    send_invalid_requests(&world).await?;
    invite_and_withdraw(&world).await?;
    let proposals = onboard_user(&world).await?;
    let told = public_responses(&world, &proposals).await?;
    take_snapshot(&world, &directory).await?;
    world.node.stop().await?;
    world.node.start().await?;
    assert_eq!(claims(&world).await?, json!([ANA]), "after a restart from a snapshot");

    // Recover the service on another machine, using only the ledger.
    let earlier = world.node.identity()?;
    world.node.kill()?;
    let old = world.node.directory().to_owned();
    let mut node = Node::for_recovery(&directory.join("new"), &world.node.ledger(), &earlier, settings()?)?;
    node.start().await?;
    world.consortium.recover(&node, &keys, &earlier).await?;
    world.node = node;
    assert_eq!(claims(&world).await?, json!([ANA]), "after a recovery");
    let identity = world.member()?.post("/app/users/identities/ana").await?.expect_status(200)?.json()?;
    assert_eq!(identity["data"], json!({"tenantId": "t1", "identifier": NAME}));

    world.pass(&[action("remove_user_identity", &json!({"id": "ana"}))]).await?;
    assert_eq!(claims(&world).await?, json!([]));
    for id in &proposals {
        assert_eq!(personal_data(&world, id).await?, json!([]), "nothing is left of the person");
    }
    world.node.stop().await?;

    let mut places = BTreeMap::from([("the answers".to_owned(), told)]);
    read_files(&old, &mut places)?;
    read_files(world.node.directory(), &mut places)?;
    assert!(places.keys().any(|name| name.contains("snapshot_")), "there is no snapshot to search");
    let mut canaries = Canaries::new();
    for value in [ANA, NAME, BOB] {
        canaries.add(value, value);
        canaries.add(format!("salt of {value}"), salt_of(value));
    }
    let found = canaries.find(&places)?;
    assert!(found.is_empty(), "{} times:\n{}", found.len(), found[..found.len().min(40)].join("\n"));
    audit(&world.node)
}

/// Replays the decisions with both audits. The decisions depend only on the digests, not on the personal values.
fn audit(node: &Node) -> Result<()> {
    recompute(&node.ledger(), &["--ids"])?.expect_success("recompute.mjs")?;
    audit_report(&node.ledger(), &node.service_certificate(), &[])?.expect_success("cgs audit report").map(drop)
}
