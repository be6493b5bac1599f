//! Watches the service for its member: keeps the pins, counts what awaits a decision, and has people told of it.

pub(crate) mod chat;
mod contract_expiry;
pub(crate) mod mail;
#[cfg(test)]
mod mail_server;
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
    upstream::Upstream,
    workspace::Workspace,
};
use pending::{Awaited, Report, Seen};

impl Agent {
    /// Watches the service, for programs that serve the pages themselves: [`serve`](crate::serve) does it too. Never returns.
    pub async fn watch(&self) {
        let (inboxes, latest) = watch::channel(None);
        // A slow mail server does not keep the agent from confirming a restart.
        tokio::join!(inspect(&self.0, &inboxes), remind(&self.0, latest));
    }

    /// Remembers the last transaction that the service has shown, at the end of [`Self::watch`].
    pub async fn keep_pins(&self) {
        keep_pins(&self.0.workspace()).await;
    }
}

/// Checks the services at an interval, whenever the agent is configured again, and after a restart that the member confirms.
async fn inspect(agent: &Inner, inboxes: &Sender<Option<Arc<Seen>>>) {
    loop {
        let workspace = agent.workspace();
        match &workspace.service {
            Some(service) => check(agent, &workspace, service, inboxes).await,
            None => agent.watched.set(None),
        }
        keep_pins(&workspace).await;
        agent.openings.forget_idle();
        tokio::select! {
            () = tokio::time::sleep(agent.watch_interval) => {}
            () = agent.reconfigured.notified() => {}
            // People confirm restarts on the page.
            () = resume::awaited(&agent.restarts, &workspace), if !agent.guard.is_for_own_user() => {}
        }
    }
}

/// Tells people what the latest inbox has. It begins anew with each check, so what has failed is tried again.
async fn remind(agent: &Inner, mut latest: Receiver<Option<Arc<Seen>>>) {
    if !agent.reminding.has_receivers() {
        return;
    }
    while latest.changed().await.is_ok() {
        let seen = latest.borrow_and_update().clone();
        if let Some(seen) = seen {
            agent.reminding.tell(&agent.home, &agent.metrics, &seen).await;
        }
    }
}

/// Moves the pins of all services that requests have used to their last response.
async fn keep_pins(workspace: &Workspace) {
    for link in workspace.links() {
        if let Err(why) = link.keep_pin().await {
            tracing::warn!(
                url = link.url(),
                why = why.message(),
                "failed to update the pinned receipt"
            );
        }
    }
}

async fn check(agent: &Inner, workspace: &Workspace, service: &Arc<ServiceLink>, inboxes: &Sender<Option<Arc<Seen>>>) {
    let upstream = Upstream::new(Some(service.clone()), workspace.caller.clone(), None);
    let watched = inbox(agent, workspace, &upstream, service).await;
    agent.metrics.set_service_up(watched.is_ok());
    let problem = match watched {
        Ok((opened, items, problem)) => {
            agent.metrics.set_inbox(items.len());
            let held = agent.held_signatures.get().map(|held| held.all()).unwrap_or_default();
            let items = items.into_iter().filter(|item| !item.awaits_others());
            let items: Vec<Awaited> = held
                .into_iter()
                .map(Awaited::Signature)
                .chain(items.map(Awaited::Item))
                .collect();
            agent.reminding.read_ends(&opened, &items).await;
            let from = opened.connection().highest_seen();
            let seen = Seen {
                reports: reports(agent, &opened).await,
                from: from.map_or(0, |from| from.seqno),
                url: service.url().to_owned(),
                me: workspace.member().map(|member| member.id.clone()),
                service: opened,
                items,
            };
            agent.reminding.note(&agent.home, &seen, client::now());
            inboxes.send_replace(Some(Arc::new(seen)));
            problem
        }
        Err(why) => Some(why.message()),
    };
    if problem != agent.watched.problem() {
        match &problem {
            Some(why) => tracing::warn!(url = service.url(), %why, "the service check found a problem"),
            None => tracing::info!(url = service.url(), "the service is healthy again"),
        }
    }
    agent.watched.set(problem);
}

/// Returns what people hear of once, if there are some. What cannot be read now follows in a later check.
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

/// Returns a service that continues its pin, its inbox, and the problem with a restart that awaits the member.
async fn inbox(
    agent: &Inner,
    workspace: &Workspace,
    upstream: &Upstream,
    link: &ServiceLink,
) -> Result<(Arc<Service>, Vec<InboxItem>, Option<String>), Failure> {
    let service = upstream.service().await?;
    // People sign on the page.
    let member = workspace.member().filter(|_| !agent.guard.is_for_own_user());
    let problem = match member {
        Some(member) => resume::confirm(&agent.restarts, &agent.metrics, member, &service)
            .await
            .map_err(|fork| ClientError::Forked { fork })?,
        None => None,
    };
    let mut items = service.inbox().await?.items;
    if let Some(member) = member
        && daily_acknowledgement::sign(&agent.last_signature, member, &service, &items).await
    {
        items = service.inbox().await?.items;
    }
    link.keep_pin().await?;
    Ok((service, items, problem))
}
