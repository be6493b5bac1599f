//! Measures what three owners with locked data add to a run that reads all three inputs, and what they write while idle.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use suites::{Api, CleanRoom, Result, study};

use crate::service::{Bench, Service};
use crate::statistics::{median, seconds};
use crate::table::{Rows, row};

const SAMPLES: usize = 51;
const IDLE_SECONDS: u64 = 15;

pub async fn measure(bench: &Bench) -> Result<Rows> {
    let (without, _) = measure_runs(bench, false).await?;
    let (with, idle_writes) = measure_runs(bench, true).await?;
    println!("the requests of a run take {without:.4} s, and {with:.4} s with locked inputs");
    Ok(vec![
        row("Time that three owners add to a run with three locked inputs (s)", with - without, 3),
        row(&format!("Transactions of three idle owners in {IDLE_SECONDS} s"), idle_writes, 0),
    ])
}

/// Returns the median time from a run's start until its result can be reviewed, and the transactions while idle.
async fn measure_runs(bench: &Bench, is_locked: bool) -> Result<(f64, f64)> {
    let name = format!("countersigning/locked-{is_locked}");
    let Service { mut node, consortium } = bench.open_unlimited(&format!("{name}/node")).await?;
    let room = CleanRoom::genuine()?;
    let owners: Vec<_> = consortium.members.iter().collect();
    let mut terms = study::terms(&owners, SAMPLES as u64);
    if is_locked {
        terms["limits"] = owners.iter().map(|owner| study::countersigning_term(owner)).collect();
    }
    let digest = study::agree(&node, &consortium, &room, &terms).await?;
    let mut agents = Vec::new();
    for owner in &owners {
        let profiles = bench.directory.join(&name).join(&owner.name);
        study::provide_countersigned(&node, owner, &profiles)?;
        agents.push(study::start_agent(&profiles)?);
    }
    // An agent acknowledges the state when it starts.
    tokio::time::sleep(Duration::from_secs(5)).await;

    let (asker, anonymous) = (node.api(Some(consortium.first()))?, node.api(None)?);
    let begin = room.full_request(&json!({}))?;
    let answer = room.full_request(&json!({"content": STANDARD.encode(format!("{:<1024}", "{}"))}))?;
    let mut times = Vec::new();
    for number in 0..SAMPLES {
        let id = format!("run-{number}");
        let question = study::question(consortium.first(), &id, &digest, number)?;
        asker.put(&study::path(&format!("questions/{id}")), &question).await?.expect_status(200)?;
        let mut steps = vec![(&anonymous, format!("questions/{id}/begin"), begin.clone())];
        steps.extend(owners.iter().map(|owner| (&anonymous, format!("secrets/{}_rows", owner.id), room.request())));
        steps.push((&anonymous, format!("questions/{id}/answer"), answer.clone()));
        steps.push((&asker, format!("results/{id}/review"), json!({})));
        let run = async {
            for (api, path, body) in &steps {
                api.post_json(&study::path(path), body).await?.expect_status(200)?;
            }
            Ok(())
        };
        times.push(seconds(run).await?);
    }

    let before = last_seqno(&asker).await?;
    tokio::time::sleep(Duration::from_secs(IDLE_SECONDS)).await;
    let idle_writes = last_seqno(&asker).await? - before;
    drop(agents);
    node.stop().await?;
    Ok((median(times), idle_writes))
}

async fn last_seqno(api: &Api) -> Result<f64> {
    let id = api.get(&study::path("terms")).await?.transaction.unwrap_or_default();
    Ok(id.split_once('.').ok_or("the response names no transaction")?.1.parse()?)
}
