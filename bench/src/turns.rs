//! Benchmarks member requests by applying the same load alternately to the node and the baseline server.

use std::path::Path;

use serde_json::json;
use suites::{Consortium, KeyFolder, Node, Result, Settings};

use crate::floor::Floor;
use crate::load::{Case, Figure, Goal, Kind, Target};
use crate::options::Options;

/// The most frequent member reads and writes, with their performance targets.
const CASES: [Case; 5] = [
    Case {
        name: "Contract read",
        kind: Kind::Read,
        connections: 64,
        goal: Goal::Rate(0.75),
    },
    Case {
        name: "Contract read",
        kind: Kind::Read,
        connections: 1,
        goal: Goal::P50(1.7),
    },
    Case {
        name: "Durable write",
        kind: Kind::Write,
        connections: 64,
        goal: Goal::Rate(0.40),
    },
    Case {
        name: "Durable write",
        kind: Kind::Write,
        connections: 1,
        goal: Goal::P50(2.4),
    },
    Case {
        name: "Read on a new connection",
        kind: Kind::FreshRead,
        connections: 16,
        goal: Goal::Rate(0.85),
    },
];

/// Runs every case, alternating between the node and the baseline server so that both run under similar machine
/// conditions.
pub async fn measure(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<Vec<Figure>> {
    let consortium = Consortium::of(keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.bring_to_life(&node).await?;
    let contract = json!({"data": {"text": "x".repeat(crate::TEXT)}});
    let body = contract.to_string();
    let api = node.api(Some(consortium.first()))?;
    api.put("/app/contracts/bench", &contract).await?.expect_status(200)?;
    let answer = api.post("/app/contracts/bench").await?.expect_status(200)?.body.len();

    let floor = Floor::start(&directory.join("floor"), answer)?;
    let member = consortium.first();
    let service = Target::node(&node, member);
    let ground = Target::floor(&floor, member);
    let mut figures: Vec<Figure> = CASES.iter().map(|case| Figure::of(*case)).collect();
    for round in 1..=options.rounds {
        for figure in &mut figures {
            let sent = if figure.case.kind == Kind::Write {
                body.as_str()
            } else {
                ""
            };
            let measured = service.load(figure.case, options.seconds, sent)?;
            let lowest = ground.load(figure.case, options.seconds, sent)?;
            let Case { name, connections, .. } = figure.case;
            println!(
                "round {round}, {name}, {connections} connection(s): {:.0}/s, baseline {:.0}/s",
                measured.rate, lowest.rate
            );
            figure.add(measured, lowest);
        }
    }
    node.stop().await?;
    Ok(figures)
}
