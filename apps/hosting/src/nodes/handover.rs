//! Approves a successor, and follows the service to it (D81).

use std::time::{Duration, Instant};

use client::{ClientError, PinPolicy, Service, Witnesses};
use protocol::handover::{Offer, WaitingSuccessor};
use tasks::{
    error::{Exit, Result, TaskError},
    hint::Hint,
    members::directory::MemberDirectory,
    short,
};
use text_diff::one_line;

use super::lookup;
use crate::ActiveProfile;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to tolerate a successor or service that does not respond.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns whether `who` is a successor's ID, ID prefix, address or host name.
pub fn is_meant(offer: &Offer, who: &str) -> bool {
    let address = offer.url.trim_start_matches("https://");
    let is_prefix = !who.is_empty() && offer.key.origin.node.starts_with(who);
    is_prefix || lookup::is_address(address, who)
}

/// Describes a successor and its program in one line.
pub fn describe(offer: &Offer) -> String {
    let origin = &offer.key.origin;
    let program = origin.binding.as_ref().map_or("no TEE".into(), |binding| binding.program.to_string());
    one_line(&format!("node {} at {} ({program})", short(&origin.node), offer.url)).into_owned()
}

/// Approves `successor` if the caller's approval is awaited, and returns once the profile has switched to it.
pub async fn approve_and_follow(successor: &WaitingSuccessor, profile: &ActiveProfile<'_>) -> Result {
    let offer = &successor.offer;
    let service = Service::open(profile.profiles, &profile.name, PinPolicy::Enforce).await?;
    if !has_key_of(&service, offer) {
        let people = MemberDirectory::new(service.members().await?);
        profile.reporter.note(consequences(&service, offer).await?);
        let me = service.connection().identity()?.id();
        if successor.awaited.iter().any(|member| member == me) {
            service.approve_successor(offer).await?;
            profile
                .reporter
                .note("you have approved the successor. The approval stays valid if you interrupt this command");
        } else {
            profile
                .reporter
                .note("nothing was signed, because you have already approved the successor or have no vote");
        }
        return wait_and_follow(&service, offer, &people, profile).await;
    }
    follow(offer, profile).await
}

/// Waits until the service has handed over to an approved successor, and the profile has switched to it.
pub async fn wait_and_follow(
    service: &Service,
    offer: &Offer,
    people: &MemberDirectory,
    profile: &ActiveProfile<'_>,
) -> Result {
    wait_for_final_transaction(service, offer, people, profile).await?;
    follow(offer, profile).await
}

/// Reports that `node` has taken over. `backup` is the command that backs up the ledger.
pub fn completion(node: &str, backup: &str) -> String {
    format!(
        "node {} has taken over the service, and your profile trusts its new certificate. Keep an old node running until \
         all clients have followed\nnext: {backup}",
        short(node)
    )
}

/// Returns the ID of the node `new` if it took over in the latest handover, and the node `old` is gone.
pub async fn completed(service: &Service, old: &str, new: &str) -> Result<Option<String>> {
    let nodes = service.nodes().await?;
    let is_gone = lookup::find_leaving(&nodes, old).is_err_and(|why| matches!(why.kind(), TaskError::Usage(_)));
    let (true, Ok(new)) = (is_gone, lookup::find(&nodes, new)) else {
        return Ok(None);
    };
    let key = service.recoveries().await?.recoveries.pop().and_then(|recovery| recovery.key);
    Ok(key.filter(|key| key.origin.is_handover() && key.origin.node == new).map(|key| key.origin.node))
}

fn has_key_of(service: &Service, offer: &Offer) -> bool {
    let key = service.connection().service().public_key();
    key.is_ok_and(|key| key.id() == offer.key.origin.service_key)
}

/// Describes what a handover to this successor changes.
pub async fn consequences(service: &Service, offer: &Offer) -> Result<String> {
    let mut text = format!("{} will replace all nodes, with a new service certificate", describe(offer));
    if offer.key.origin.binding.is_some() && Witnesses::of(service).await?.binding.is_none() {
        text += "\nthe service will gain any protection that it lacks, and its new key will be bound. The token, \
                 signing and event keys will be replaced, and each CA will be reported as stale until you rotate it";
    } else if !service.custody().await?.chain.is_strict() {
        text += "\nthe service will hide its governance from unauthenticated callers, restrict the removal of members, \
                 and replace its stale token, signing and event keys";
    }
    Ok(text)
}

async fn wait_for_final_transaction(
    service: &Service,
    offer: &Offer,
    people: &MemberDirectory,
    profile: &ActiveProfile<'_>,
) -> Result {
    let me = service.connection().identity()?.id();
    let mut seen = Instant::now();
    let mut shown = String::new();
    while seen.elapsed() < SILENCE_TIMEOUT {
        let successors = match service.successors().await {
            Err(ClientError::ServiceChanged { .. }) => return Ok(()),
            Err(ClientError::Unreachable { .. } | ClientError::Refused { status: 503, .. }) => Vec::new(),
            successors => successors?,
        };
        if let Some(waiting) = successors.iter().find(|waiting| waiting.offer.key == offer.key) {
            if waiting.awaited.iter().any(|member| member == me) {
                return Err(not_yet(
                    "your approval has lapsed, because the service has restarted or changed. Run this command again",
                ));
            }
            seen = Instant::now();
            let names: Vec<&str> = waiting.awaited.iter().map(|id| people.name(id)).collect();
            let status = match &waiting.obstacle {
                Some(why) => format!("waiting, because {why} …"),
                None if names.is_empty() => "waiting for the successor to copy the ledger …".to_owned(),
                None => format!("waiting for {} to approve it …", names.join(", ")),
            };
            if status != shown {
                profile.reporter.note(one_line(&status));
                shown = status;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(not_yet(
        "the successor or the service has stopped responding. Check their logs, and run this command again. A successor \
         that has restarted has a new key, which every voting member must approve",
    ))
}

async fn follow(offer: &Offer, profile: &ActiveProfile<'_>) -> Result {
    profile.reporter.note("waiting for the successor to open …");
    let started = Instant::now();
    let mut last = String::new();
    while started.elapsed() < SILENCE_TIMEOUT {
        match Service::open(profile.profiles, &profile.name, PinPolicy::Enforce).await {
            Ok(service) if has_key_of(&service, offer) => {
                service.members().await?;
                return Ok(service.keep_pin().await?);
            }
            // A node that lags behind the final transaction still responds.
            Ok(_) | Err(ClientError::ServiceLives { .. }) => {}
            Err(ClientError::ServiceChanged { why, .. }) => last = format!(" ({why})"),
            Err(why @ ClientError::Unreachable { .. }) => last = format!(" ({why})"),
            Err(why) => return Err(why.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(not_yet(&format!(
        "the service has handed over, but the successor has not opened{last}. If its log shows that it is still \
         reading the ledger, your next command will follow it"
    ))
    .then(Hint::RecoverFromOldNode))
}

fn not_yet(text: &str) -> TaskError {
    TaskError::Done { text: text.to_owned(), exit: Exit::NotYet }
}
