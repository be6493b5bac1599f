//! Kills nodes with SIGKILL while they are recovering a service.

use std::time::Duration;

use suites::{Node, Result, SeededRng};

use crate::drill::lost::{LostService, lost_service};

/// Default number of kills. Set `CGS_KILLS` to override it.
const KILLS: u64 = 6;
/// Maximum delay between the start of a recovery step and the kill, in milliseconds.
const MAX_KILL_DELAY_MS: u64 = 400;

#[derive(Debug, Clone, Copy)]
enum Step {
    Start,
    Vote,
    FirstShare,
    LastShare,
    PrivateTables,
}

const STEPS: [Step; 5] = [Step::Start, Step::Vote, Step::FirstShare, Step::LastShare, Step::PrivateTables];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_survives_kills_at_random_moments() -> Result<()> {
    let mut dice = SeededRng::roll()?;
    let kills: u64 = std::env::var("CGS_KILLS").ok().map_or(Ok(KILLS), |text| text.parse())?;
    let lost = lost_service().await?;
    let mut node = lost.prepare("drill-kills", &lost.ledger())?;
    let mut finished = 0;
    for number in 0..kills {
        let step = *dice.pick(&STEPS);
        let moment = dice.millis(0, MAX_KILL_DELAY_MS);
        println!("kill {number}: {moment:?} after the begin of {step:?}");
        if kill_during_step(&mut node, step, moment).await? {
            // The recovery has finished, so further kills would only interrupt a normal restart. Start a new recovery.
            lost.check_all(&node).await?;
            finished += 1;
            node = lost.prepare("drill-kills", &lost.ledger())?;
        }
    }
    node.start().await?;
    lost.recover(&node).await?;
    lost.check_all(&node).await?;
    node.stop().await?;
    node.verify_ledger()?.expect_success("cgs ledger verify")?;
    println!("{kills} kills, {} recoveries", finished + 1);
    Ok(())
}

/// Starts the node, performs the recovery steps before `last`, and kills the node during `last`. Returns `true` without
/// killing the node if the service is already open, because a previous kill came too late.
async fn kill_during_step(node: &mut Node, last: Step, moment: Duration) -> Result<bool> {
    let lost = lost_service().await?;
    if matches!(last, Step::Start) {
        node.spawn()?;
        tokio::time::sleep(moment).await;
    } else {
        node.start().await?;
        if node.status().await? == "Open" {
            return Ok(true);
        }
        for step in STEPS.into_iter().skip(1).take_while(|step| (*step as u8) < last as u8) {
            perform_step(lost, node, step).await?;
        }
        if let Ok(taken) = tokio::time::timeout(moment, perform_step(lost, node, last)).await {
            taken?;
        }
    }
    node.kill()?;
    Ok(false)
}

async fn perform_step(lost: &LostService, node: &Node, step: Step) -> Result<()> {
    let consortium = lost.consortium();
    let api = node.api(None)?;
    let submit = async |member: usize| {
        let share = consortium.share(&api, &lost.keys, member).await?;
        consortium.submit_share(&api, member, &share).await?.expect_status(200).map(drop)
    };
    match step {
        Step::Start => Ok(()),
        Step::Vote => consortium.approve_recovery(node, &lost.identity).await,
        Step::FirstShare => submit(2).await,
        Step::LastShare => submit(0).await,
        Step::PrivateTables => suites::wait_until_recovered(node).await,
    }
}
