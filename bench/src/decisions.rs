//! Measures the CPU time of governance decisions as the number of members and open proposals grows.

use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};
use suites::{Consortium, KeyFolder, Member, Node, Result, Settings, action};

/// Number of decisions over which CPU time is averaged.
const DECISIONS: usize = 20;
const LARGE_CONSORTIUM_SIZE: usize = 50;
/// Number of proposals that are open while member activation is measured.
const OPEN_PROPOSALS: usize = 1000;

pub struct DecisionResults {
    /// CPU time per decision (a proposal and its votes) with three members, in milliseconds.
    pub of_three: f64,
    /// CPU time per decision with [`LARGE_CONSORTIUM_SIZE`] members, in milliseconds.
    pub of_many: f64,
    /// Response time of a member activation while [`OPEN_PROPOSALS`] proposals are open, in seconds.
    pub activation: f64,
    /// CPU time per contract vote while [`OPEN_PROPOSALS`] proposals are open, in milliseconds.
    pub vote: f64,
}

/// Runs all governance measurements against a single service.
pub async fn measure(directory: &Path, keys: &KeyFolder) -> Result<DecisionResults> {
    let mut consortium = Consortium::from_keys(keys)?;
    let mut node = Node::prepare(&directory.join("decisions"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let api = node.api(None)?;
    let process = node.pid().ok_or("the node is not running")?;
    let of_three = measure_decision(&consortium, &node, process, "few").await?;

    let folder = directory.join("members");
    std::fs::create_dir_all(&folder)?;
    let names = (consortium.members.len()..LARGE_CONSORTIUM_SIZE).map(|number| format!("more{number}"));
    let others: Vec<Member> = names.map(|name| Member::create(&folder, &name)).collect::<Result<_>>()?;
    admit(&mut consortium, &node, others).await?;
    let of_many = measure_decision(&consortium, &node, process, "many").await?;

    let mut proposed = String::new();
    for number in 0..OPEN_PROPOSALS {
        let actions = [contract(&format!("open-{number}"))];
        let answer = consortium.propose(&api, number % LARGE_CONSORTIUM_SIZE, &actions).await?.json()?;
        proposed = answer["proposalId"].as_str().unwrap_or_default().to_owned();
    }
    let before = cpu_time(process)?;
    for member in 0..DECISIONS {
        consortium.accept(&api, member, &proposed).await?;
    }
    let vote = mean(cpu_time(process)? - before);

    let last = Member::create(&folder, "last")?;
    propose_members(&consortium, &node, &[&last]).await?;
    let asked = Instant::now();
    consortium.acknowledge(&api, &last).await?;
    let activation = asked.elapsed().as_secs_f64();
    node.stop().await?;
    Ok(DecisionResults { of_three, of_many, activation, vote })
}

fn contract(id: &str) -> Value {
    let contract = json!({"data": {"text": "x".repeat(crate::CONTRACT_TEXT_LENGTH)}});
    action("set_contract", &json!({"contractId": id, "contract": contract}))
}

/// Returns the mean CPU time needed to propose and accept a contract, in milliseconds.
async fn measure_decision(consortium: &Consortium, node: &Node, process: u32, name: &str) -> Result<f64> {
    let api = node.api(None)?;
    consortium.pass(&api, &[contract(&format!("{name}-first"))]).await?;
    let before = cpu_time(process)?;
    for number in 0..DECISIONS {
        consortium.pass(&api, &[contract(&format!("{name}-{number}"))]).await?;
    }
    Ok(mean(cpu_time(process)? - before))
}

async fn propose_members(consortium: &Consortium, node: &Node, members: &[&Member]) -> Result<()> {
    let mut actions = Vec::new();
    for member in members {
        let certificate = std::fs::read_to_string(&member.certificate_file)?;
        actions.push(action("set_member", &json!({"cert": certificate})));
    }
    consortium.pass(&node.api(None)?, &actions).await?;
    Ok(())
}

async fn admit(consortium: &mut Consortium, node: &Node, members: Vec<Member>) -> Result<()> {
    propose_members(consortium, node, &members.iter().collect::<Vec<_>>()).await?;
    let api = node.api(None)?;
    for member in &members {
        consortium.acknowledge(&api, member).await?;
    }
    consortium.members.extend(members);
    Ok(())
}

fn mean(milliseconds: f64) -> f64 {
    milliseconds / DECISIONS as f64
}

/// Returns the total CPU time used by `process` and its script subprocesses, in milliseconds. See `stat` in proc(5).
fn cpu_time(process: u32) -> Result<f64> {
    let mut ticks = 0;
    for entry in std::fs::read_dir("/proc")? {
        let Ok(stat) = std::fs::read_to_string(entry?.path().join("stat")) else {
            continue;
        };
        let Some((id, rest)) = stat.split_once(" (") else {
            continue;
        };
        // The executable name can contain any character, so split at the last closing parenthesis.
        let fields: Vec<&str> = rest.rsplit(") ").next().unwrap_or_default().split(' ').collect();
        let number = |at: usize| fields.get(at).and_then(|field| field.parse::<u64>().ok()).unwrap_or_default();
        if id.parse() == Ok(process) {
            // Count the process's own CPU time and the time used by its exited children.
            ticks += (11..15).map(number).sum::<u64>();
        } else if number(1) == u64::from(process) {
            ticks += number(11) + number(12);
        }
    }
    // Linux reports CPU time in ticks of 10 ms.
    Ok(ticks as f64 * 10.0)
}
