//! Monitors the service for the member: updates the pinned receipts, counts the items that await a decision, and sends
//! notifications about them.

pub(crate) mod chat;
mod contract_expiry;
pub(crate) mod mail;
mod news;
pub(crate) mod pending;
pub(crate) mod receivers;
mod records;
pub(crate) mod reminders;
mod text;
mod webhook;

use std::sync::Arc;

use client::{ClientError, InboxItem, Service};
use tokio::sync::watch::{self, Receiver, Sender};

use crate::{
    agent::{Agent, Inner},
    daily_acknowledgement,
    link::ServiceLink,
    reply::Failure,
    resume,
    workspace::Workspace,
};
use pending::{InboxSnapshot, PendingItem, Report};

impl Agent {
    /// Monitors the service. This is for programs that serve the web UI themselves, since [`serve`](crate::serve)
    /// already does it. Never returns.
    pub async fn watch(&self) {
        let (inboxes, latest) = watch::channel(None);
        // Send reminders concurrently, so that a slow mail server cannot delay the confirmation of a restart.
        tokio::join!(inspect(&self.0, &inboxes), remind(&self.0, latest), crate::countersigner::run(&self.0));
    }

    /// Pins the latest transaction that the service has reported. Call this after [`Self::watch`] is stopped.
    pub async fn keep_pins(&self) {
        keep_pins(&self.0.workspace()).await;
    }
}

/// Runs the agent's monitoring loop: checks the configured service and advances the pinned receipts. The loop repeats
/// periodically, after each reconfiguration, and after a service restart that the member must confirm.
async fn inspect(agent: &Inner, inboxes: &Sender<Option<Arc<InboxSnapshot>>>) {
    loop {
        let workspace = agent.workspace();
        match &workspace.service {
            Some(service) => check(agent, &workspace, service, inboxes).await,
            None => *agent.problem.lock() = None,
        }
        keep_pins(&workspace).await;
        agent.openings.forget_idle();
        tokio::select! {
            () = tokio::time::sleep(agent.watch_interval) => {}
            () = agent.reconfigured.notified() => {}
            () = resume::wait_for_restart(&agent.restarts, &workspace) => {}
        }
    }
}

/// Sends notifications about the member's latest inbox. This repeats after every periodic check of the service, so
/// failed deliveries are retried.
async fn remind(agent: &Inner, mut latest: Receiver<Option<Arc<InboxSnapshot>>>) {
    if !agent.reminding.has_receivers() {
        return;
    }
    while latest.changed().await.is_ok() {
        let seen = latest.borrow_and_update().clone();
        if let Some(seen) = seen {
            agent.reminding.notify(&agent.home, &agent.metrics, &seen).await;
        }
    }
}

/// For each service that requests have used, advances the pinned receipt to that service's latest response.
async fn keep_pins(workspace: &Workspace) {
    for link in workspace.links() {
        link.keep_pin_or_warn().await;
    }
}

async fn check(
    agent: &Inner,
    workspace: &Workspace,
    service: &Arc<ServiceLink>,
    inboxes: &Sender<Option<Arc<InboxSnapshot>>>,
) {
    let watched = inbox(agent, workspace, service).await;
    agent.metrics.set_service_up(watched.is_ok());
    let problem = match watched {
        Ok((opened, mut items, problem)) => {
            tasks::jobs::describe_runs(&opened, &mut items).await;
            agent.metrics.set_inbox(items.len());
            let held = agent.held_signatures.get().map(|held| held.all()).unwrap_or_default();
            let items = items.into_iter().filter(|item| !item.awaits_others());
            let items: Vec<PendingItem> =
                held.into_iter().map(PendingItem::Signature).chain(items.map(PendingItem::Item)).collect();
            agent.reminding.read_ends(&opened, &items).await;
            let from = opened.connection().highest_seen();
            let seen = InboxSnapshot {
                reports: reports(agent, &opened).await,
                from: from.map_or(0, |from| from.seqno),
                url: service.url().to_owned(),
                me: workspace.member().map(|member| member.id.clone()),
                service: opened,
                items,
            };
            agent.reminding.sync_items(&agent.home, &seen, client::now());
            inboxes.send_replace(Some(Arc::new(seen)));
            problem
        }
        Err(why) => Some(why.message()),
    };
    if problem != *agent.problem.lock() {
        match &problem {
            Some(why) => tracing::warn!(url = service.url(), %why, "the service check found a problem"),
            None => tracing::info!(url = service.url(), "the service is healthy again"),
        }
    }
    *agent.problem.lock() = problem;
}

/// Collects the news and the declined or expired dual approval requests to notify recipients about. Returns nothing if
/// no recipients are configured. News that cannot be read now is picked up by a later check of the service.
async fn reports(agent: &Inner, service: &Service) -> Vec<Report> {
    if !agent.reminding.has_receivers() {
        return Vec::new();
    }
    let news = agent.news.read(service).await;
    let news = news.unwrap_or_else(|why| {
        tracing::warn!(%why, "updates are temporarily unavailable");
        Vec::new()
    });
    let ended = agent.ended_signatures().await.into_iter().map(Report::Ended);
    ended.chain(news.into_iter().map(Report::News)).collect()
}

/// Returns the service after checking its pinned receipt, along with its inbox and any problem with a restart that
/// awaits the member's confirmation.
async fn inbox(
    agent: &Inner,
    workspace: &Workspace,
    link: &ServiceLink,
) -> Result<(Arc<Service>, Vec<InboxItem>, Option<String>), Failure> {
    link.follow().await?;
    let service = workspace.upstream().service().await?;
    if let Err(why) = service.resend_withdrawals_in_background().await {
        tracing::warn!(%why, "a withdrawal is still pending");
    }
    let problem = match workspace.member() {
        // The check also registers the profile, which the member's other profiles rely on.
        Some(_) if !agent.confirms_restarts => service.check_new_restart().await.err().map(|why| why.to_string()),
        Some(member) => resume::confirm(&agent.restarts, &agent.metrics, member, &service)
            .await
            .map_err(|fork| ClientError::Forked { fork })?,
        None => None,
    };
    let mut items = service.inbox().await?.items;
    // The user of an agent that serves only the web UI signs everything else there.
    if let Some(member) = workspace.member().filter(|_| !agent.guard.is_for_own_user())
        && daily_acknowledgement::sign(&agent.last_signature, member, &service, &items).await
    {
        items = service.inbox().await?.items;
    }
    link.keep_pin().await?;
    Ok((service, items, problem))
}
