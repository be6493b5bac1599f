//! Access control tests. Calls every route as every kind of caller, and compares the responses with a hand-written
//! table.

mod callers;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use callers::{ANONYMOUS, Caller, callers};
use reqwest::Method;
use serde_json::{Value, json};
use suites::{ApiResponse, Result, World, action};
use table::{Outcome, Row, rows};

#[tokio::test]
async fn every_route_admits_exactly_callers_in_access_table() -> Result<()> {
    check_access_table(&World::start("access").await?, false).await
}

/// Rechecks the whole access table with members-only governance enabled. A route must remain public only if its row
/// declares it public.
#[tokio::test]
async fn d51_members_only_governance_closes_non_public_routes() -> Result<()> {
    let world = World::start("access-members-only").await?;
    let option = json!({"option": "members-only-governance", "status": "enabled"});
    world.pass(&[action("set_cgs_runtime_options", &option)]).await?;
    check_access_table(&world, true).await
}

/// Calls every route as every kind of caller, and compares the outcomes with the access table.
async fn check_access_table(world: &World, is_members_only: bool) -> Result<()> {
    let rows = rows(is_members_only)?;
    let known: BTreeSet<String> = rows.iter().map(|row| row.route.clone()).collect();
    assert_eq!(served_routes(world).await?, known, "routes that are served, and those that have a row");
    let mut words = placeholder_values(world).await?;
    let callers = callers(world)?;
    let mut wrong = Vec::new();
    let mut asked = 0;
    for row in &rows {
        for (caller, expected) in callers.iter().zip(&row.outcomes) {
            asked += 1;
            words.insert("new".into(), format!("new{asked}"));
            words.insert("caller".into(), caller.certificate.map_or("none", |member| member.id.as_str()).to_owned());
            let answer = call_route(world, row, caller, &words).await?;
            let body = String::from_utf8_lossy(&answer.body);
            if is_members_only && caller.name == ANONYMOUS && body.contains(&world.consortium.first().id) {
                wrong.push(format!("{}: an anonymous caller got a member id: {body:.300}", row.route));
            }
            if outcome(&answer) != *expected {
                wrong.push(format!(
                    "{}: {} got {} instead of {expected:?}: {body:.300}",
                    row.route, caller.name, answer.status
                ));
            }
        }
    }
    println!("{asked} requests to {} routes", rows.len());
    assert!(wrong.is_empty(), "{} answers are not those of the table:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

/// A caller can stream events and key releases for as long as it has access to them.
#[tokio::test]
async fn events_and_key_releases_are_streamed_live() -> Result<()> {
    let world = World::start("access-streams").await?;
    let room = &world.room;
    let nobody = world.node.api(None)?;
    let user = nobody.clone().with_token(&world.token(&json!({}))?);
    let mut events = user.subscribe("/app/contracts/c/events/stream").await?;
    let mut releases = world.member()?.subscribe("/app/contracts/c/releases/stream?from_seqno=1").await?;
    let put = async |message: &str| -> Result<String> {
        let mut body = room.full_request(&json!({"message": message}))?;
        body["timestamp"] = "1".into();
        let answer = nobody.put("/app/contracts/c/events", &body).await?.expect_status(204)?;
        let transaction = answer.transaction.ok_or("an event without transaction")?;
        Ok(transaction.split('.').nth(1).unwrap_or_default().to_owned())
    };
    for message in ["one", "two"] {
        let seqno = put(message).await?;
        let event = events.next().await?;
        let (id, data) = event.split_once("\ndata: ").ok_or("an event without data")?;
        let data: Value = serde_json::from_str(data)?;
        assert_eq!((id, &data["data"]["message"]), (format!("id: {seqno}").as_str(), &message.into()));
    }
    let consent = room.full_request(&json!({}))?.to_string().into();
    let path = "/app/contracts/c/runtimeoptions/execution/status";
    nobody.send(Method::POST, path, "application/json", consent).await?.expect_status(200)?;
    let release = releases.next().await?;
    assert!(release.contains(r#""kind":"consent","item":"execution""#), "{release}");

    world.pass(&[action("remove_user_identity", &json!({"id": world.user_id()}))]).await?;
    put("three").await?;
    let end = events.next().await?;
    assert!(end.starts_with("event: end\n") && end.contains("CallerNotAuthorized"), "{end}");
    assert!(events.next().await.is_err(), "it goes on");
    Ok(())
}

/// Returns all routes in the OpenAPI description.
async fn served_routes(world: &World) -> Result<BTreeSet<String>> {
    let mut routes = BTreeSet::new();
    for actor in ["app", "gov", "node"] {
        let document = world.member()?.get(&format!("/{actor}/api")).await?.expect_status(200)?.json()?;
        for (path, operations) in document["paths"].as_object().ok_or("no paths")? {
            let methods = operations.as_object().ok_or("no operations")?.keys().filter(|name| *name != "parameters");
            routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
    }
    Ok(routes)
}

/// Returns the values to substitute for the `<name>` placeholders in the access table.
async fn placeholder_values(world: &World) -> Result<BTreeMap<String, String>> {
    let api = world.node.api(None)?;
    let node = api.get("/node/network/nodes/self").await?.json()?["node_id"].clone();
    let identity = json!({"id": "u2", "accountType": "microsoft", "data": {"tenantId": "t1"}});
    let mut proposals = Vec::new();
    for id in ["proposal", "withdrawn"] {
        let proposed = world.consortium.propose(&api, 0, &[action("set_user_identity", &identity)]).await?;
        let transaction = proposed.transaction.clone().ok_or("a proposal without transaction")?;
        proposals.push((id, proposed.json()?["proposalId"].as_str().ok_or("a proposal without id")?.to_owned()));
        proposals.push(("transaction", transaction));
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let (public, _) = crypto::wrap::generate_rsa_pair()?;
    let digest = "ab".repeat(32);
    let boot =
        json!({"mrAggregated": digest, "mrSystem": digest, "appId": "ab", "composeHash": digest, "deviceId": digest});
    let words = [
        ("node", node.as_str().ok_or("a node without id")?.to_owned()),
        ("member", world.consortium.first().id.clone()),
        ("user", world.user_id().to_owned()),
        ("certified", world.user.id.clone()),
        ("now", now.to_string()),
        ("soon", (now + 300).to_string()),
        ("key", public.replace('\n', "\\n")),
        ("boot", boot.to_string()),
    ];
    Ok(words.into_iter().chain(proposals).map(|(name, word)| (name.to_owned(), word)).collect())
}

async fn call_route(
    world: &World,
    row: &Row,
    caller: &Caller<'_>,
    words: &BTreeMap<String, String>,
) -> Result<ApiResponse> {
    let (method, template) = row.route.split_once(' ').ok_or("a route without path")?;
    let mut path = format!("{template}{}", row.query);
    for (name, value) in &row.parameters {
        let value = if name == "contractId" && value == "c" { caller.contract } else { value };
        path = path.replace(&format!("{{{name}}}"), value);
    }
    let path = fill(&path, words);
    let body = fill(&row.body, words);
    let said: Value = serde_json::from_str(&body).map_err(|why| format!("{}: {why} in {body}", row.route))?;
    let method = Method::from_bytes(method.as_bytes())?;
    match message_type(template) {
        Some(kind) if method == Method::POST => {
            let proposal = template.contains("{proposalId}").then(|| fill(&row.parameters["proposalId"], words));
            caller.send_governance_request(kind, proposal.as_deref(), &path, &said).await
        }
        _ if template.ends_with(":createWithPersonalData") => caller.propose_privately(&path, &said).await,
        _ => caller.send_app_request(world, method, &path, &said).await,
    }
}

/// Returns the signed message type that a governance route expects.
fn message_type(template: &str) -> Option<&'static str> {
    let kinds = [
        (":create", "proposal"),
        (":withdraw", "withdrawal"),
        (":submit", "ballot"),
        (":update", "state_digest"),
        (":ack", "ack"),
        (":recover", "recovery_share"),
        (":approve", "service_key"),
        (":rehearse", "recovery_rehearsal"),
        (":witness", "resume"),
        (":renew", "certificate"),
        (":spare", "spare_key"),
    ];
    kinds.into_iter().find(|(verb, _)| template.ends_with(verb)).map(|(_, kind)| kind)
}

fn fill(text: &str, words: &BTreeMap<String, String>) -> String {
    words.iter().fold(text.to_owned(), |text, (name, word)| text.replace(&format!("<{name}>"), word))
}

fn outcome(answer: &ApiResponse) -> Outcome {
    let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    // Error responses on the KBS routes, which Confidential Containers pods use, have a `type` URL whose last segment
    // is the error code.
    let of_pods = body["type"].as_str().and_then(|kind| kind.rsplit('/').next());
    let code = body["error"]["code"].as_str().or(of_pods).unwrap_or_default();
    (answer.status, code.to_owned())
}
