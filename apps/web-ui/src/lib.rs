//! A member's web UI, served by the member agent on the member's machine.
//!
//! ```no_run
//! use agent::{Agent, Settings};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let agent = Agent::open(Settings::new("agent".into())).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8290").await?;
//! let pages = web::pages(agent.clone())?;
//! agent::serve_with_pages(listener, agent, pages, std::future::pending()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Pages are rendered on the server and work without JavaScript. htmx is used only to refresh page fragments
//! ([`polling`]). A form signs exactly what its page showed, or nothing at all ([`form::seen`]).
//!
//! Each area of the UI (`inbox`, `proposals`, …) is a module with a `routes()` function and templates of the same name.

mod assessment;
mod auditor;
mod authors;
mod clean_rooms;
mod colleagues;
mod context;
mod contracts;
mod document_view;
mod documents;
mod drafts;
mod dry_run;
mod error_page;
mod findings;
mod form;
mod founder;
mod inbox;
mod members;
mod names;
mod opened_answers;
mod page;
mod policy;
mod polling;
mod proposals;
mod questions;
mod read_marks;
mod restart;
mod results;
mod rich_text;
mod rollback;
mod routes;
mod saved_input;
mod search;
mod service;
mod signatures;
mod start;
mod state;
mod tables;
mod terms;
mod text;
mod user;

use std::sync::Arc;

use agent::Agent;
use axum::{Router, middleware, response::Redirect, routing::get};

pub use crate::auditor::{AuditReport, AuditVerdict, Auditor};
pub use crate::colleagues::{Colleagues, Named};
pub use crate::dry_run::{AnalysisTrial, TrialError};
pub use crate::founder::{Founded, Founder};
pub use crate::page::framed;
pub use crate::polling::ended;
pub use crate::questions::ask_page;
pub use crate::saved_input::{is_long_text, long_texts, long_texts_of, text_fields};
pub use crate::text::{Html, csv_field, exact, moment};
pub use crate::user::{Act, ApprovalView, Errand, FormAction, Forms, Intent, Person, Stage};
use crate::{
    routes::Routes,
    state::Site,
    user::{headline_end, headline_start, is_approval, may, permission_note, who_may},
};

/// Returns the web UI's router for [`agent::serve_with_pages`], without optional tools such as audit reports.
///
/// # Errors
/// Fails if the system's random number generator is unavailable.
pub fn pages(agent: Agent) -> client::Result<Router> {
    pages_with(agent, Tools::default())
}

/// Optional tools that the web UI runs for the user. If a tool is absent, its page or section is omitted.
#[derive(Debug, Clone, Default)]
pub struct Tools {
    /// Produces ledger audit reports.
    pub auditor: Option<Arc<dyn Auditor>>,
    /// Starts a new service for its founding member.
    pub founder: Option<Arc<dyn Founder>>,
    /// Runs analyses on synthetic data.
    pub trial: Option<Arc<dyn AnalysisTrial>>,
}

/// Returns the web UI's router with the given tools.
///
/// # Errors
/// See [`pages`].
pub fn pages_with(agent: Agent, tools: Tools) -> client::Result<Router> {
    Ok(router(Site::new(agent, tools, false)?).0)
}

/// A member's web UI as used by the team portal. Each request carries its user as an `Arc<Person>` extension.
#[derive(Debug, Clone)]
pub struct Desk {
    /// The web UI's router.
    pub pages: Router,
    /// The permission that each form requires.
    pub forms: Forms,
    site: Site,
}

impl Desk {
    /// Returns the CSRF token that every form must include in its `form_token` field.
    #[must_use]
    pub fn form_token(&self) -> &str {
        self.site.form_token()
    }

    /// Registers the lookup that lets pages show which of the organisation's users wrote what.
    pub fn introduce(&self, colleagues: Arc<dyn Colleagues>) {
        self.site.introduce(colleagues);
    }

    /// Returns the member's name, or `None` until it has been fetched from the service.
    #[must_use]
    pub fn member(&self) -> Option<String> {
        self.site.member()
    }

    /// Looks up a long proposal's actions, which are held in memory while its form carries only their digest.
    #[must_use]
    pub fn long_actions(&self, digest: &str) -> Option<String> {
        self.site.kept_actions(digest)
    }

    /// Returns whether a proposal form's actions only stop processing, which a single party can decide alone.
    #[must_use]
    pub fn only_stop(&self, actions: &str) -> bool {
        proposals::create::actions_in(actions, &self.site)
            .is_ok_and(|actions| proposals::create::needs_one_party(&actions))
    }
}

/// Builds the web UI for a team portal. It signs nothing for requests without a user, but does not check users'
/// permissions: the caller must do that with [`Forms::act`].
///
/// # Errors
/// See [`pages`].
pub fn desk(agent: Agent, tools: Tools) -> client::Result<Desk> {
    let site = Site::new(agent, tools, true)?;
    let (pages, forms) = router(site.clone());
    Ok(Desk { pages, forms, site })
}

fn routes() -> Routes {
    let areas = [
        page::routes(),
        contracts::routes(),
        documents::routes(),
        drafts::routes(),
        inbox::routes(),
        members::routes(),
        proposals::routes(),
        proposals::create::routes(),
        questions::routes(),
        restart::routes(),
        results::routes(),
        rollback::routes(),
        clean_rooms::routes(),
        service::routes(),
        start::routes(),
        tables::routes(),
    ];
    areas.into_iter().fold(Routes::new(), Routes::merge)
}

fn router(site: Site) -> (Router, Forms) {
    let (pages, forms) = routes().into_parts();
    let pages = pages
        .route("/", get(async || Redirect::to("/ui")))
        .fallback(error_page::no_such_page)
        .layer(middleware::from_fn(saved_input::keep))
        .layer(middleware::map_response(page::protect))
        .layer(middleware::from_fn(user::for_person))
        .with_state(site);
    (pages, forms)
}
