use tokio::task::JoinHandle;

use super::{
    Admission, Applicant, ProgressLog,
    client::{addresses_of_others, find_running_node},
    follow::follow,
    member::{self, PreviousNodeRole},
    successor,
};
use crate::{
    NodeError, Result,
    config::Join,
    startup::{
        StartedNode, node_record,
        plan::{Machine, Plan},
        recover, rejoin, restart,
    },
};

/// Joins the service, and returns once this node has caught up to a state that lists it as trusted.
pub(crate) async fn start(
    plan: Plan<'_>,
    command: &Join,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let config = plan.config;
    let disk = machine.disk.clone();
    let state = &config.state_directory;
    if config.new_service {
        return Err(NodeError::NewOrJoined);
    }
    let applicant = Applicant::read(&disk, config, command, machine.guest.clone(), plan.now)?;
    if let Some(member) = rejoin::find(&plan, &machine, Some(&applicant.service.public_key()?)) {
        return rejoin::start(plan, member, machine, build_digest).await;
    }
    let mut replaced = None;
    let mut living = None;
    if applicant.is_replacement {
        let held = disk.lock(&state.join("lock"))?;
        match member::previous_node_role(&plan, &machine)? {
            PreviousNodeRole::Last(last) => {
                tracing::info!("this is the service's only remaining node; resuming the service");
                let claims = node_record::claims(last.ledger.state());
                return restart::start(plan, *last, claims, held, build_digest).await;
            }
            PreviousNodeRole::Replaceable => {}
            PreviousNodeRole::Unknown(why) => living = Some(wait_for_other(&applicant, why).await?),
        }
        replaced = Some(held);
    }
    // A node that has already taken over, and has since lost its Raft log, joins like any other.
    let admission =
        if command.successor && !applicant.is_replacement { None } else { applicant.join(living, None).await? };
    let Some(Admission { attested, keys }) = admission else {
        return Box::pin(successor::start(plan, &applicant, machine, build_digest)).await;
    };
    if let Some(held) = replaced {
        member::set_aside(config, held)?;
    }
    follow(Plan { attested, ..plan }, machine, keys, build_digest.await.unwrap_or_default()).await
}

/// Waits for another node of the service that can admit this node in place of the previous node, and returns its
/// address. `why` is the reason why the previous node's Raft log cannot be read. Waiting is necessary because the other
/// nodes may come up later after a power loss on all machines.
///
/// # Errors
/// Returns [`NodeError::NoOther`] if the ledger lists no other node, because the previous node may have been the last.
async fn wait_for_other(applicant: &Applicant<'_>, why: NodeError) -> Result<String> {
    let config = applicant.config;
    let state = recover::public_state(config);
    let is_last = state.as_ref().is_some_and(|state| !recover::has_several_nodes(state));
    let state = state.unwrap_or_default();
    let mut answering = find_running_node(config, &applicant.service, &state).await?;
    if answering.is_none() && is_last {
        return Err(NodeError::NoOther { why: Box::new(why) });
    }
    tracing::warn!(%why, "ignoring the previous node's files and joining as a new node");
    let others: Vec<String> = addresses_of_others(config, &state).into_iter().collect();
    let status = format!(
        "waiting for one of these nodes to admit this node: {}. If their disks are permanently lost, stop this node \
         and recover the service (see \"Back up and recover\" in the manual)",
        others.join(", ")
    );
    let mut log = ProgressLog::default();
    loop {
        if let Some(address) = answering {
            return Ok(address);
        }
        log.note(&status);
        tokio::time::sleep(applicant.command.retry_timeout).await;
        answering = find_running_node(config, &applicant.service, &state).await?;
    }
}
