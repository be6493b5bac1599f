//! The page on which each member confirms the service's most recent restart.

use askama::{Template, filters::Safe};
use client::{PinPolicy, resume::Status};
use serde::Deserialize;
use tasks::members::restart::{RestartDoubt, doubts};

use crate::{
    FormPermission,
    context::PageContext,
    error_page::Result,
    form::{Form, check_seen, seen},
    page::{PageLayout, Section, redirect_to},
    proposals::list_with_viewer,
    routes::Routes,
    user::{ApprovalPage, FormAction, approval_page},
};

pub(crate) const RESTART_PATH: &str = "/ui/restart";

pub(crate) fn routes() -> Routes {
    Routes::new().page(RESTART_PATH, restart).form(RESTART_PATH, FormPermission::Confirmations, confirm)
}

#[derive(Template)]
#[template(path = "restart.html")]
struct RestartPage {
    frame: PageLayout,
    restart: Option<RestartView>,
    doubts: Vec<RestartDoubt>,
}

impl ApprovalPage for RestartPage {
    fn plain_headline(&self) -> String {
        let headline = match &self.restart {
            None => "There is no restart to confirm.",
            Some(RestartView { request: Some(_), .. }) => {
                "The service has restarted. Its ledger still contains everything that you have seen."
            }
            Some(RestartView { awaited: Some(_), .. }) => "The service is waiting for the other members.",
            Some(_) => "The service has resumed.",
        };
        headline.to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let Some(request) = self.restart.as_ref().and_then(|restart| restart.request.as_ref()) else {
            return Vec::new();
        };
        vec![FormAction::new(RESTART_PATH, "confirm the restart of the service").with_digest(&request.seen)]
    }
}

/// A restart and its confirmations. The member lists are HTML.
struct RestartView {
    /// ID of the last transaction before the restart.
    last: String,
    signed: Option<Safe<String>>,
    awaited: Option<Safe<String>>,
    /// The confirmation form, if the viewer has not confirmed yet.
    request: Option<RestartRequest>,
}

struct RestartRequest {
    /// Digest of the statement that the form signs.
    seen: String,
    /// ID of the last transaction that the viewer saw before the restart.
    last_seen: String,
}

async fn restart(visit: PageContext) -> Result {
    let service = visit.service();
    let checked = match visit.session.member_id() {
        Some(_) => service.check_resume(PinPolicy::Enforce).await?,
        None => None,
    };
    let request = checked.as_ref().map(|checked| RestartRequest {
        seen: seen(&checked.status.statement),
        last_seen: checked.last_seen.map_or_else(String::new, |last| last.to_string()),
    });
    let doubts = match &checked {
        Some(checked) => doubts(service, checked).await?,
        None => Vec::new(),
    };
    let status = match checked {
        Some(checked) => Some(checked.status),
        None => service.resume_status().await?,
    };
    let restart = status.map(|status| RestartView::new(status, request, &visit));
    Ok(approval_page(&RestartPage { frame: visit.frame(Section::Inbox), restart, doubts }))
}

impl RestartView {
    fn new(status: Status, request: Option<RestartRequest>, visit: &PageContext) -> Self {
        let awaited: Vec<String> = status.waits_for().cloned().collect();
        let [signed, awaited] = [&status.signed, &awaited].map(|ids| list_with_viewer(ids, visit).map(Safe));
        Self { last: status.statement.previous_transaction_id, signed, awaited, request }
    }
}

#[derive(Debug, Deserialize)]
struct RestartForm {
    seen: String,
}

/// Signs the member's confirmation of the restart that the page showed.
async fn confirm(visit: PageContext, Form(form): Form<RestartForm>) -> Result {
    // If the restart no longer awaits this member, sign nothing. The page then shows who has confirmed it.
    if let Some(checked) = visit.service().check_resume(PinPolicy::Enforce).await? {
        check_seen("The restart", &form.seen, &checked.status.statement)?;
        visit.session.signed(|service| async move { service.witness_resume(&checked).await }).await?;
    }
    Ok(redirect_to(RESTART_PATH))
}
