//! Measures what three countersigning owners add to a key release, and what their idle agents write.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{Api, CleanRoom, Consortium, KeyFolder, Node, Result, Settings, study};

use crate::load::median;

const SAMPLES: usize = 51;
pub const IDLE_SECONDS: u64 = 15;

pub struct CountersigningResults {
    /// Seconds that the owners add to the median key release.
    pub added: f64,
    /// The number of transactions while no clean room sends a request.
    pub idle_writes: f64,
}

pub async fn measure(directory: &Path, keys: &KeyFolder) -> Result<CountersigningResults> {
    let directory = directory.join("countersigning");
    let consortium = Consortium::from_keys(keys)?;
    let settings = Settings { releases_per_second: Some(u32::MAX), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let room = CleanRoom::genuine()?;
    let owners: Vec<_> = consortium.members.iter().collect();
    study::agree(&node, &consortium, &room, &study::terms(&owners, 1)).await?;
    let api = node.api(Some(consortium.first()))?;
    api.put(&study::path("secrets/key"), &json!({"value": "the key"})).await?.expect_status(200)?;
    let key = study::path(&format!("secrets/{}_key", consortium.first().id));
    let anonymous = node.api(None)?;
    let without = median_release(&anonymous, &key, &room.request()).await?;

    let mut agents = Vec::new();
    for owner in owners {
        let profiles = directory.join(&owner.name);
        study::provide_countersigned(&node, owner, &profiles)?;
        agents.push(study::start_agent(&profiles)?);
    }
    // An agent acknowledges the state when it starts.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let with = median_release(&anonymous, &key, &room.request()).await?;
    println!("a key release takes {without:.4} s, and {with:.4} s with three countersigning owners");

    let before = last_seqno(&api).await?;
    tokio::time::sleep(Duration::from_secs(IDLE_SECONDS)).await;
    let idle_writes = last_seqno(&api).await? - before;
    drop(agents);
    node.stop().await?;
    Ok(CountersigningResults { added: with - without, idle_writes })
}

async fn median_release(api: &Api, path: &str, request: &Value) -> Result<f64> {
    let mut seconds = Vec::new();
    for _ in 0..SAMPLES {
        let started = Instant::now();
        api.post_json(path, request).await?.expect_status(200)?;
        seconds.push(started.elapsed().as_secs_f64());
    }
    Ok(median(seconds))
}

async fn last_seqno(api: &Api) -> Result<f64> {
    let id = api.get(&study::path("terms")).await?.transaction.unwrap_or_default();
    Ok(id.split_once('.').ok_or("the response names no transaction")?.1.parse()?)
}
