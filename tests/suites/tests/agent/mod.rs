//! Tests the agent for members and users with the requests that clients of Azure's cgs-client send.

mod exchanges;

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::sidecar::near::MockJsonServer;
use exchanges::{Exchange, ExchangeVariables, fill, fill_path, load_exchanges};
use serde_json::json;
use suites::{Agent, Member, Result, World, action, cgs_binary, repository, run};

/// A consortium's agents, keyed by member or user name.
struct Agents {
    agents: BTreeMap<&'static str, Agent>,
    /// The mock token providers, held so that they run for as long as the agents do.
    _issuers: Vec<MockJsonServer>,
}

impl Agents {
    async fn start(world: &World) -> Result<Self> {
        let directory = |name: &str| world.node.directory().with_file_name(name);
        let mut agents = BTreeMap::from([("new", Agent::start(&directory("new"), &[], &[])?)]);
        for (name, member) in ["ana", "ben", "cem"].into_iter().zip(&world.consortium.members) {
            let agent = Agent::start(&directory(name), &[], &[Agent::PASSPHRASE])?;
            agent.configure_member(&world.node, member)?;
            agents.insert(name, agent);
        }
        let eva = json!({"oid": "eva", "sub": "s5", "tid": "t5", "preferred_username": "eva@example.com"});
        let mut issuers = Vec::new();
        for (name, claims) in [("uma", json!({})), ("eva", eva)] {
            let issuer = MockJsonServer::responding_with(&json!({"accessToken": world.token(&claims)?})).await?;
            let endpoint = format!("http://127.0.0.1:{}/token", issuer.port);
            let agent = Agent::start(&directory(name), &[], &[("LOCAL_IDP_ENDPOINT", &endpoint)])?;
            agent.configure_user(&world.node)?;
            agents.insert(name, agent);
            issuers.push(issuer);
        }
        Ok(Self { agents, _issuers: issuers })
    }
}

/// Returns the initial values of the variables that the recorded exchanges use.
fn initial_variables(world: &World) -> Result<ExchangeVariables> {
    let members =
        ["ana", "ben", "cem"].into_iter().zip(world.consortium.members.iter().map(|member| member.id.clone()));
    let keys = world.node.directory().with_file_name("keys");
    let files = [
        ("certificate", world.node.service_certificate()),
        ("newcomer", Member::create(&keys, "newcomer")?.certificate_file),
        ("privatekey", world.consortium.first().key_file.clone()),
    ];
    let mut words: ExchangeVariables = members.map(|(name, id)| (name.to_owned(), id)).collect();
    words.insert("service".to_owned(), world.node.url());
    for (name, file) in files {
        words.insert(name.to_owned(), std::fs::read_to_string(file)?);
    }
    Ok(words)
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_responses_match_cgs_client() -> Result<()> {
    let world = World::start("agent").await?;
    for event in ["", "?id=e1&scope=sc"] {
        let mut body = world.room.full_request(&json!({"message": event}))?;
        body["timestamp"] = "1".into();
        world.node.api(None)?.put(&format!("/app/contracts/c/events{event}"), &body).await?.expect_status(204)?;
    }
    // Remove the invited member, because the vote on a contract would otherwise wait for it.
    world.pass(&[action("remove_member", &json!({"member_id": world.invited.id}))]).await?;
    let agents = Agents::start(&world).await?;
    let mut words = initial_variables(&world)?;
    let mut wrong = Vec::new();
    for exchange in &load_exchanges()?.exchanges {
        let Exchange { caller, method, path, .. } = exchange;
        let agent = agents.agents.get(caller.as_str()).ok_or_else(|| format!("nobody is called {caller}"))?;
        if method == "PUT" && path.contains("/secrets/") {
            agent.verify(&["virtual-platform", "existing-contract"])?;
        }
        let body = exchange.body.as_ref().map(|body| fill(body, &words));
        let answer = agent.ask(method, &fill_path(path, &words), body.as_ref())?;
        if let Err(why) = exchange.compare(&answer, &mut words) {
            let text = String::from_utf8_lossy(&answer.body);
            wrong.push(format!("{caller} {method} {path}: {why}\n    {} {text:.1000}", answer.status));
        }
    }
    assert!(wrong.is_empty(), "{} answers are not those of cgs-client:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

/// A row of the command table in `docs/reference/azure-cli.md`.
struct Row {
    command: String,
    /// The agent routes that the command calls, such as `GET /contracts/{id}`.
    routes: Vec<String>,
    /// The equivalent cgs commands, without the leading `cgs`.
    replacements: Vec<String>,
}

/// Returns the substrings of `text` that are enclosed in backticks.
fn code_spans(text: &str) -> Vec<String> {
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

fn table() -> Result<Vec<Row>> {
    let page = std::fs::read_to_string(repository().join("docs/reference/azure-cli.md"))?;
    let table = page.lines().skip_while(|line| !line.starts_with("| `az cleanroom governance` "));
    let rows = table.skip(1).take_while(|line| line.starts_with('|')).filter_map(|line| {
        let cells: Vec<_> = line.strip_prefix("| ")?.split('|').map(code_spans).collect();
        let [command, replacements, routes, ..] = cells.as_slice() else {
            return None;
        };
        let replacements = replacements.iter().filter_map(|text| text.strip_prefix("cgs ")).map(str::to_owned);
        Some(Row { command: command.first()?.clone(), replacements: replacements.collect(), routes: routes.clone() })
    });
    Ok(rows.collect())
}

/// Returns whether the exchange's request matches the route template.
fn matches_route(exchange: &Exchange, route: &str) -> bool {
    let path = exchange.path.split('?').next().unwrap_or_default().trim_end_matches('/');
    let request = format!("{} {path}", exchange.method);
    let mut expected = route.split('/');
    let mut given = request.split('/');
    let same =
        expected.by_ref().zip(given.by_ref()).all(|(expected, given)| expected.starts_with('{') || expected == given);
    same && route.split('/').count() == request.split('/').count()
}

#[test]
fn docs_map_every_azure_command_to_existing_routes_and_commands() -> Result<()> {
    let recorded = load_exchanges()?;
    let table = table()?;
    let known: BTreeSet<_> = recorded.commands.iter().collect();
    let documented: BTreeSet<_> = table.iter().map(|row| &row.command).collect();
    assert_eq!((known.len(), table.len()), (78, 78), "az cleanroom governance has 78 commands");
    assert_eq!(documented, known);
    let reference = run(Command::new(cgs_binary()).args(["reference", "commands"]))?.expect_success("cgs reference")?;
    let titles = reference.lines().filter_map(|line| line.trim_start_matches('#').strip_prefix(" cgs "));
    let listed = reference.lines().filter_map(|line| Some(line.strip_prefix("- `cgs ")?.split_once("`: ")?.0));
    let commands: BTreeSet<_> = titles.chain(listed).collect();
    for row in &table {
        let sent: Vec<_> =
            recorded.exchanges.iter().filter(|sent| sent.command.as_ref() == Some(&row.command)).collect();
        for exchange in &sent {
            let has_route = row.routes.iter().any(|route| matches_route(exchange, route));
            assert!(has_route, "{}: {} {}", row.command, exchange.method, exchange.path);
        }
        for route in &row.routes {
            assert!(sent.iter().any(|exchange| matches_route(exchange, route)), "{} does not use {route}", row.command);
        }
        for replacement in row.replacements.iter().filter(|replacement| !replacement.starts_with('-')) {
            let name = replacement.split(" --").next().unwrap_or_default();
            assert!(commands.contains(name), "{}: there is no cgs {name}", row.command);
        }
    }
    Ok(())
}
