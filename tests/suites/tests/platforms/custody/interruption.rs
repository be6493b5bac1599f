//! Kills either side of a handover at each step, under write load.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use suites::{Api, ChildGuard, Node, Result, cgs_binary};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use super::strict_service::{OLD, StrictService};
use crate::platforms::{
    host::{Host, isolated},
    joining::wait_for,
};

/// What the successor logs at each step.
const STEPS: [&str; 6] = [
    "copying the ledger",
    "verified the copy",
    "committed its final transaction",
    "stored the complete ledger",
    "continued the ledger",
    "recovery is complete",
];
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the surviving node gets to continue.
const SETTLING_TIME: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, PartialEq)]
enum Victim {
    Successor,
    PreviousNode,
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d81_killed_successor_loses_no_acknowledged_write() -> Result<()> {
    isolated(async |host| kill_at_each_step(&host, Victim::Successor).await)
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d81_killed_previous_node_loses_no_acknowledged_write() -> Result<()> {
    isolated(async |host| kill_at_each_step(&host, Victim::PreviousNode).await)
}

async fn kill_at_each_step(host: &Host, victim: Victim) -> Result<()> {
    let mut strict = StrictService::found(host).await?;
    let mut acknowledged = Vec::new();
    for (round, step) in STEPS.into_iter().enumerate() {
        strict.everyone(&["member", "rehearse"])?;
        let mut successor = strict.newcomer(OLD, true)?;
        successor.spawn_with(Stdio::null(), Stdio::piped())?;
        let process = if victim == Victim::Successor { successor.pid() } else { strict.service.node.pid() };
        let killed = kill_at(step, &mut successor, process.ok_or("the node is not running")?)?;
        wait_for(&successor, async || {
            let listed = strict.service.get("/node/handover").await.ok()?;
            listed["successors"].as_array()?.iter().any(|found| found["offer"]["url"] == successor.url()).then_some(())
        })
        .await;
        let approval = start_approval(&strict, &successor)?;
        let api = strict.service.api()?;
        let before = acknowledged.len();
        tokio::select! {
            () = write_secrets(&api, round, &mut acknowledged) => {}
            killed = async {
                let killed = timeout(STEP_TIMEOUT, killed).await;
                sleep(SETTLING_TIME).await;
                killed
            } => killed??,
        }
        drop(approval);
        assert!(acknowledged.len() > before, "nothing was written before {step:?}");

        println!("{step}: {}", restore(&mut strict, successor).await?);
        let stored = strict.service.api()?.get("/app/contracts/c/secrets").await?.expect_status(200)?;
        let stored = String::from_utf8_lossy(&stored.body);
        let lost: Vec<_> = acknowledged.iter().filter(|name| !stored.contains(*name)).collect();
        assert!(lost.is_empty(), "{step}: lost {lost:?}");
    }
    let keys = strict.service.events().await?.iter().filter(|event| event["kind"] == "origin").count();
    assert!(keys > 4, "only {keys} keys were generated");
    strict.assert_keys(&[OLD], &vec!["bound"; keys])
}

/// Starts the founder's `cgs node replace`, without waiting for it.
pub fn start_approval(strict: &StrictService<'_>, successor: &Node) -> Result<ChildGuard> {
    let mut command = Command::new(cgs_binary());
    command.arg("--profile-dir").arg(strict.profiles("founder"));
    command.args(["node", "replace", &strict.address(), "--with", &successor.url().replace("https://", "")]);
    Ok(ChildGuard(command.spawn()?))
}

/// Kills `process` as soon as the successor logs `step`.
fn kill_at(step: &'static str, successor: &mut Node, process: u32) -> Result<oneshot::Receiver<()>> {
    let lines = BufReader::new(successor.take_log().ok_or("no pipe")?).lines();
    let mut log = File::create(successor.directory().join("node.log"))?;
    let process = Pid::from_raw(process.cast_signed()).ok_or("no process ID")?;
    let (sender, receiver) = oneshot::channel();
    let mut sender = Some(sender);
    std::thread::spawn(move || {
        for line in lines.map_while(std::io::Result::ok) {
            if let Some(sender) = sender.take_if(|_| line.contains(step)) {
                kill_process(process, Signal::KILL).unwrap();
                sender.send(()).unwrap();
            }
            writeln!(log, "{line}").unwrap();
        }
    });
    Ok(receiver)
}

/// Stores secrets until it is cancelled, and records the names of those that the node acknowledged.
async fn write_secrets(api: &Api, round: usize, acknowledged: &mut Vec<String>) {
    for number in 0..u32::MAX {
        let name = format!("round-{round}-{number}-end");
        let written = api.put(&format!("/app/contracts/c/secrets/{name}"), &json!({"value": "text"})).await;
        acknowledged.extend(written.is_ok_and(|response| response.status == 200).then_some(name));
        // Each write has its own signature, which the audits must verify.
        sleep(Duration::from_millis(10)).await;
    }
}

/// Follows "If a handover fails" in `docs/operate/upgrade.md`, and returns what was needed.
async fn restore(strict: &mut StrictService<'_>, mut successor: Node) -> Result<&'static str> {
    successor.kill()?;
    strict.service.node.kill()?;
    let has_key = successor.directory().join("ledger.state/identity.sealed").exists();
    if has_key && successor.start().await.is_ok() {
        strict.service.node = successor;
    } else if strict.service.node.start().await.is_err() {
        strict.service.node = strict.recovering_node(strict.launcher(OLD))?;
        strict.service.node.start().await?;
    }
    let node = &strict.service.node;
    if node.status().await? != "Open" {
        strict.everyone(&["member", "recover", "--url", &node.url()])?;
        suites::wait_until_recovered(node).await?;
        return Ok("recovered");
    }
    strict.everyone(&["login", "founder", "--url", &node.url()])?;
    strict.everyone(&["member", "confirm-restart"])?;
    Ok("restarted")
}
