//! The web page of a member, served by the agent on the member's machine.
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
//! Pages are rendered on the server and work without scripts; htmx only replaces parts of them ([`polling`]). A form signs what
//! its page showed, or nothing ([`form::seen`]).
//!
//! An area (`inbox`, `proposals`, …) is a module with `routes()` and the templates of its name.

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

/// Returns the pages, for [`agent::serve_with_pages`]. They make no audit reports.
///
/// # Errors
/// The system has no random numbers.
pub fn pages(agent: Agent) -> client::Result<Router> {
    pages_with(agent, Tools::default())
}

/// Programs that pages run for their reader. Without one, its page or part is missing.
#[derive(Debug, Clone, Default)]
pub struct Tools {
    /// Makes audit reports.
    pub auditor: Option<Arc<dyn Auditor>>,
    /// Starts the service of a founder.
    pub founder: Option<Arc<dyn Founder>>,
    /// Tries analyses on made-up rows.
    pub trial: Option<Arc<dyn AnalysisTrial>>,
}

/// Returns the pages with these tools.
///
/// # Errors
/// As [`pages`].
pub fn pages_with(agent: Agent, tools: Tools) -> client::Result<Router> {
    Ok(router(Site::new(agent, tools, false)?).0)
}

/// The pages of a member for several people: each request has the extension `Arc<Person>`.
#[derive(Debug, Clone)]
pub struct Desk {
    /// The pages.
    pub pages: Router,
    /// What their forms do.
    pub forms: Forms,
    site: Site,
}

impl Desk {
    /// Returns the field `form_token`, without which no form is accepted.
    #[must_use]
    pub fn form_token(&self) -> &str {
        self.site.form_token()
    }

    /// Takes what knows who of the company has written what, for the pages to name them.
    pub fn introduce(&self, colleagues: Arc<dyn Colleagues>) {
        self.site.introduce(colleagues);
    }

    /// Returns the name of the member; `None` until the service was asked for it.
    #[must_use]
    pub fn member(&self) -> Option<String> {
        self.site.member()
    }

    /// Returns the actions of a proposal whose form has only their digest, since they are long. They are in memory.
    #[must_use]
    pub fn long_actions(&self, digest: &str) -> Option<String> {
        self.site.kept_actions(digest)
    }

    /// Returns whether the actions in the form of a proposal only stop something, which one party decides alone.
    #[must_use]
    pub fn only_stop(&self, actions: &str) -> bool {
        proposals::create::actions_in(actions, &self.site)
            .is_ok_and(|actions| proposals::create::needs_one_party(&actions))
    }
}

/// Returns the pages for a desk. They sign nothing for requests without a person, and do not check who sends a form: the caller
/// does, by [`Forms::act`].
///
/// # Errors
/// As [`pages`].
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
