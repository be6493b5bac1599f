//! Benchmarks member requests by applying the same load alternately to the node and the baseline server.

use std::path::Path;

use serde_json::{Value, json};
use suites::{Consortium, KeyFolder, Node, Result, Settings, cgs_binary};

use crate::floor::BaselineServer;
use crate::load::{CaseResults, LoadCase, RequestKind, Target};
use crate::options::Options;

/// The most frequent member reads and writes.
const CASES: [LoadCase; 5] = [
    LoadCase { name: "Contract read", kind: RequestKind::Read, connections: 64 },
    LoadCase { name: "Contract read", kind: RequestKind::Read, connections: 1 },
    LoadCase { name: "Durable write", kind: RequestKind::Write, connections: 64 },
    LoadCase { name: "Durable write", kind: RequestKind::Write, connections: 1 },
    LoadCase { name: "Read on a new connection", kind: RequestKind::FreshRead, connections: 16 },
];

/// The first case again, for a node that runs in the full binary.
const FULL_BINARY_CASE: LoadCase = LoadCase { name: "Contract read from `cgs node`", ..CASES[0] };

/// Runs every case, alternating between the nodes and the baseline server so that all run under similar machine
/// conditions.
pub async fn measure(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<Vec<CaseResults>> {
    let consortium = Consortium::from_keys(keys)?;
    let contract = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}});
    let body = contract.to_string();
    let prepare = |name: &str| Node::prepare(&directory.join(name), keys.path(), Settings::on_free_port()?);
    let mut node = prepare("node")?;
    let answer = start_with_contract(&mut node, keys, &contract).await?;
    let mut full = prepare("full-binary")?;
    full.set_binary(cgs_binary());
    start_with_contract(&mut full, keys, &contract).await?;

    let floor = BaselineServer::start(&directory.join("floor"), answer)?;
    let member = consortium.first();
    let ground = Target::baseline(&floor, member);
    let on = |node: &Node, case: LoadCase| (Target::node(node, member), CaseResults::new(case));
    let mut figures = Vec::from(CASES.map(|case| on(&node, case)));
    figures.insert(1, on(&full, FULL_BINARY_CASE));
    for round in 1..=options.rounds {
        for (service, figure) in &mut figures {
            let sent = if figure.case.kind == RequestKind::Write { body.as_str() } else { "" };
            let measured = service.load(figure.case, options.seconds, sent)?;
            let lowest = ground.load(figure.case, options.seconds, sent)?;
            let LoadCase { name, connections, .. } = figure.case;
            println!(
                "round {round}, {name}, {connections} connection(s): {:.0}/s, baseline {:.0}/s",
                measured.rate, lowest.rate
            );
            figure.add(measured, lowest);
        }
    }
    node.stop().await?;
    full.stop().await?;
    Ok(figures.into_iter().map(|(_, figure)| figure).collect())
}

/// Opens a service and stores the contract that the read cases request. Returns the size of their response body.
async fn start_with_contract(node: &mut Node, keys: &KeyFolder, contract: &Value) -> Result<usize> {
    let consortium = Consortium::from_keys(keys)?;
    node.start().await?;
    consortium.activate_and_open(node).await?;
    let api = node.api(Some(consortium.first()))?;
    api.put("/app/contracts/bench", contract).await?.expect_status(200)?;
    Ok(api.post("/app/contracts/bench").await?.expect_status(200)?.body.len())
}
