//! Tests how adding or removing a member affects its open connections and open proposals.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{
    API_VERSION, Api, Consortium, Member, Node, Protocol, Result, Session, action, audit_report, open_service,
    recompute,
};

const PROTOCOLS: [Protocol; 2] = [Protocol::Http1, Protocol::Http2];

async fn start_with_draft(name: &str) -> Result<(Node, Consortium)> {
    let (_, node, consortium) = open_service(name).await?;
    node.api(Some(consortium.first()))?.put("/app/contracts/draft", &json!({"data": "x"})).await?.expect_status(200)?;
    Ok((node, consortium))
}

/// Opens an HTTP/1.1 and an HTTP/2 connection as `member`, and sends one request on each.
async fn connections(node: &Node, member: &Member) -> Result<Vec<Session>> {
    let mut open = Vec::new();
    for protocol in PROTOCOLS {
        let mut session = Session::open(node, Some(member), protocol).await?;
        assert_eq!(read_draft(&mut session).await?, 200, "{protocol:?}: an active member reads");
        open.push(session);
    }
    Ok(open)
}

async fn read_draft(session: &mut Session) -> Result<u16> {
    Ok(session.send("POST", "/app/contracts/draft", "application/json", Vec::new()).await?.status)
}

async fn write_draft(session: &mut Session) -> Result<u16> {
    let body = json!({"data": "y"}).to_string().into_bytes();
    Ok(session.send("PUT", "/app/contracts/of-somebody", "application/json", body).await?.status)
}

/// Submits a correctly signed ballot.
async fn vote(session: &mut Session, member: &Member, proposal: &str) -> Result<u16> {
    let ballot = json!({"ballot": "export function vote () { return true }"}).to_string();
    let request = member.sign("ballot", Some(proposal), ballot.as_bytes())?;
    let path = format!("/gov/members/proposals/{proposal}/ballots/{}:submit?{API_VERSION}", member.id);
    Ok(session.send("POST", &path, "application/cose", request).await?.status)
}

fn removal(member: &Member) -> Value {
    action("remove_member", &json!({"member_id": member.id}))
}

/// Returns a `set_member` action for an existing member. The action resets the member to Accepted until it acknowledges
/// the state digest (G10).
fn reset_member_action(member: &Member, encryption_key: Option<&str>) -> Result<Value> {
    let certificate = std::fs::read_to_string(&member.certificate_file)?;
    let mut arguments = json!({"cert": certificate, "member_data": {"identifier": member.name}});
    if let Some(key) = encryption_key {
        arguments["encryption_pub_key"] = json!(key);
    }
    Ok(action("set_member", &arguments))
}

/// Checks that a removed member's certificate and key are rejected immediately, even on connections that were already
/// open. A request to a public endpoint confirms that each connection is still open.
async fn assert_locked_out(node: &Node, member: &Member, open: &mut [Session], proposal: &str) -> Result<()> {
    for session in &mut *open {
        assert_eq!(read_draft(session).await?, 401);
        assert_eq!(write_draft(session).await?, 401);
        assert_eq!(vote(session, member, proposal).await?, 401);
        let public = session.send("GET", "/node/network", "application/json", Vec::new()).await?;
        assert_eq!(public.status, 200);
    }
    for protocol in PROTOCOLS {
        let mut session = Session::open(node, Some(member), protocol).await?;
        assert_eq!(read_draft(&mut session).await?, 401, "{protocol:?}: a new connection is no way back");
    }
    let written = node.api(None)?.get(&format!("/gov/members/proposals/{proposal}?{API_VERSION}")).await?.json()?;
    assert_eq!(written["ballotCount"], 0, "a vote was counted: {written}");
    Ok(())
}

#[tokio::test]
async fn removed_member_is_rejected_on_open_connection() -> Result<()> {
    let (node, consortium) = start_with_draft("membership-removed").await?;
    let api = node.api(None)?;
    let leaving = &consortium.members[2];
    let waiting = create_open_proposal(&consortium, &api, 0, &[contract("waiting")]).await?;
    let mut open = connections(&node, leaving).await?;
    consortium.pass(&api, &[removal(leaving)]).await?;
    assert_locked_out(&node, leaving, &mut open, &waiting).await
}

/// Removing a recovery share holder also renews the ledger secret and the shares. The member's open connections must be
/// rejected in this case too.
#[tokio::test]
async fn removed_share_holder_is_rejected_on_open_connection() -> Result<()> {
    let (node, consortium) = start_with_draft("membership-holder").await?;
    let api = node.api(None)?;
    let [leaving, staying, _] = &consortium.members[..] else {
        return Err("not three members".into());
    };
    let (key, _) = crypto::wrap::generate_rsa_pair()?;
    consortium.pass(&api, &[reset_member_action(staying, Some(&key))?]).await?;
    consortium.acknowledge(&api, staying).await?;
    let waiting = create_open_proposal(&consortium, &api, 1, &[contract("waiting")]).await?;
    let mut open = connections(&node, leaving).await?;
    consortium.pass(&api, &[removal(leaving)]).await?;
    assert_locked_out(&node, leaving, &mut open, &waiting).await?;
    let active = node.api(Some(staying))?;
    active.put("/app/contracts/afterwards", &json!({"data": "x"})).await?.expect_status(200)?;
    active.post("/app/contracts/draft").await?.expect_status(200)?;
    Ok(())
}

/// Repeating `set_member` resets a member to Accepted. Its open connections are then read-only (D17) until it
/// acknowledges the state digest.
#[tokio::test]
async fn reset_member_is_read_only_until_it_acknowledges() -> Result<()> {
    let (node, consortium) = start_with_draft("membership-again").await?;
    let api = node.api(None)?;
    let member = &consortium.members[2];
    let waiting = create_open_proposal(&consortium, &api, 0, &[contract("waiting")]).await?;
    let mut open = connections(&node, member).await?;
    consortium.pass(&api, &[reset_member_action(member, None)?]).await?;
    for session in &mut open {
        assert_eq!(read_draft(session).await?, 200);
        assert_eq!(write_draft(session).await?, 403);
        assert_eq!(vote(session, member, &waiting).await?, 401);
    }
    consortium.acknowledge(&api, member).await?;
    assert_eq!(write_draft(&mut open[0]).await?, 200);
    assert_eq!(vote(&mut open[1], member, &waiting).await?, 200);
    Ok(())
}

/// All active members have voted for a contract that still waits for an inactive member. That member's acknowledgement
/// resolves the proposal.
#[tokio::test]
async fn d20_open_proposal_is_resolved_when_accepted_member_activates() -> Result<()> {
    let (node, consortium) = start_with_draft("membership-activation").await?;
    let api = node.api(None)?;
    let third = &consortium.members[2];
    let waiting = create_open_proposal(&consortium, &api, 0, &[contract("waiting")]).await?;
    let other = create_open_proposal(&consortium, &api, 0, &[contract("other")]).await?;
    consortium.accept(&api, 2, &waiting).await?;
    consortium.pass(&api, &[reset_member_action(third, None)?]).await?;
    for member in 0..2 {
        let answer = consortium.accept(&api, member, &waiting).await?.json()?;
        assert_eq!(answer["proposalState"], "Open", "it waits for the third: {answer}");
        consortium.accept(&api, member, &other).await?;
    }
    consortium.acknowledge(&api, third).await?;
    assert_eq!(wait_for_decision(&api, &waiting).await?, "Accepted");
    let accepted = node.api(Some(third))?.post("/app/contracts/waiting").await?.expect_status(200)?.json()?;
    assert_eq!(accepted["state"], "Accepted", "{accepted}");
    assert_eq!(accepted["finalVotes"].as_array().map(Vec::len), Some(3), "{accepted}");
    assert_eq!(state(&api, &other).await?, "Open", "the third has not voted for the other one");
    consortium.accept(&api, 2, &other).await?;
    assert_eq!(state(&api, &other).await?, "Accepted");
    Ok(())
}

/// Two of three members have voted for proposals of every kind. Once the third member is removed, the proposals pass
/// without another vote.
#[tokio::test]
async fn removing_member_resolves_proposals_waiting_for_it() -> Result<()> {
    for (name, change) in [
        ("removed", removal as fn(&Member) -> Value),
        ("operator", |third| {
            action("set_member_data", &json!({"member_id": third.id, "member_data": {"isOperator": true}}))
        }),
    ] {
        let (node, consortium) = start_with_draft(&format!("membership-{name}")).await?;
        let api = node.api(None)?;
        let third = &consortium.members[2];
        consortium.pass(&api, &[contract("old")]).await?;
        let mut waiting = Vec::new();
        for one in actions_of_every_kind() {
            let id = create_open_proposal(&consortium, &api, 0, &[one]).await?;
            for member in 0..2 {
                consortium.accept(&api, member, &id).await?;
            }
            assert_eq!(state(&api, &id).await?, "Open");
            waiting.push(id);
        }
        let document = propose_to(&node, &consortium, [0, 2]).await?;
        // The third member casts the last ballot.
        consortium.pass(&api, &[change(third)]).await?;
        for id in &waiting {
            assert_eq!(wait_for_decision(&api, id).await?, "Accepted", "{name}");
        }
        let accepted =
            node.api(Some(consortium.first()))?.post(&format!("/app/users/proposals/{document}/status")).await?;
        let wanted = if name == "removed" { "Accepted" } else { "Open" };
        assert_eq!(accepted.expect_status(200)?.json()?["state"], wanted, "an operator still approves documents");
        let told = assert_both_audits_pass(&node)?;
        assert!(told.contains("was re-evaluated after") && told.contains("voted on the proposal to"), "{told}");
    }
    Ok(())
}

fn actions_of_every_kind() -> [Value; 5] {
    let policy = json!({"contractId": "old", "type": "add", "claims": {"x-ms-sevsnpvm-hostdata": ["ab"]}});
    let option = json!({"option": "autoapprove-constitution-proposal", "status": "disabled"});
    [
        contract("new"),
        action("set_member_document", &json!({"documentId": "d", "document": {"contractId": "old", "data": "x"}})),
        action("set_deployment_spec", &json!({"contractId": "old", "spec": {"data": {}}})),
        action("set_clean_room_policy", &policy),
        action("set_cgs_runtime_options", &option),
    ]
}

/// Proposes a user document with two approvers, one of whom accepts it. Returns the proposal ID.
async fn propose_to(node: &Node, consortium: &Consortium, approvers: [usize; 2]) -> Result<&'static str> {
    let api = node.api(Some(consortium.first()))?;
    let approvers =
        approvers.map(|number| json!({"approverId": consortium.members[number].id, "approverIdType": "member"}));
    let draft = json!({"contractId": "draft", "data": "x", "approvers": approvers});
    api.put("/app/contracts/draft/userdocuments/sales", &draft).await?.expect_status(200)?;
    let draft = api.post("/app/contracts/draft/userdocuments/sales").await?.expect_status(200)?.json()?;
    let args = json!({"documentId": "sales", "document": draft});
    let proposal = json!({"name": "set_user_document", "approvers": approvers, "args": args});
    api.put("/app/users/proposals/sales", &proposal).await?.expect_status(200)?;
    let ballot = json!({"ballot": "accepted"});
    let open = api.post_json("/app/users/proposals/sales/ballots/submit", &ballot).await?.expect_status(200)?.json()?;
    assert_eq!(open["state"], "Open", "{open}");
    Ok("sales")
}

/// Checks that neither audit implementation (`cgs audit report` and `recompute.mjs`) finds a contradiction, and returns
/// the audit report.
fn assert_both_audits_pass(node: &Node) -> Result<String> {
    let ledger = node.ledger();
    recompute(&ledger, &["--ids"])?.expect_success("recompute.mjs")?;
    let file = ledger.with_extension("report.json").display().to_string();
    audit_report(&ledger, &node.service_certificate(), &["--file", &file])?.expect_success("cgs audit report")?;
    Ok(std::fs::read_to_string(file)?)
}

fn contract(id: &str) -> Value {
    action("set_contract", &json!({"contractId": id, "contract": {"data": "x"}}))
}

async fn create_open_proposal(consortium: &Consortium, api: &Api, member: usize, actions: &[Value]) -> Result<String> {
    let answer = consortium.propose(api, member, actions).await?.json()?;
    assert_eq!(answer["proposalState"], "Open", "{answer}");
    Ok(answer["proposalId"].as_str().ok_or("the answer names no proposal")?.to_owned())
}

/// Waits for a proposal to be resolved, and returns its state. The request that triggers the resolution receives its
/// response before the proposal changes state.
async fn wait_for_decision(api: &Api, proposal: &str) -> Result<String> {
    let deadline = Instant::now() + Duration::from_secs(20);
    let mut found = state(api, proposal).await?;
    while found == "Open" && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
        found = state(api, proposal).await?;
    }
    Ok(found)
}

async fn state(api: &Api, proposal: &str) -> Result<String> {
    let shown =
        api.get(&format!("/gov/members/proposals/{proposal}?{API_VERSION}")).await?.expect_status(200)?.json()?;
    Ok(shown["proposalState"].as_str().unwrap_or_default().to_owned())
}
