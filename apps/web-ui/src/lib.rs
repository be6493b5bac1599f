//! A member's web UI, served by the member agent on the member's machine.
//!
//! ```no_run
//! use agent::{Agent, Settings};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let agent = Agent::open(Settings::new("agent".into())).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8290").await?;
//! let pages = web_ui::pages(agent.clone())?;
//! agent::serve(listener, agent, pages, std::future::pending()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Pages are rendered on the server and work without JavaScript. htmx is used only to refresh page fragments
//! ([`polling`]). A form signs exactly what its page showed, or nothing at all ([`form::seen`]).
//!
//! Each area of the UI (`inbox`, `proposals`, …) is a module with a `routes()` function and templates of the same name.
//!
//! # Invariants
//!
//! - A form carries a digest of the content that its page displayed, which is compared with the current state. A form
//!   that restores consent also carries the transaction at which it was rendered.
//! - A page with signing forms returns a typed `ApprovalView`, built from the values that its template renders.
//! - Every string passes through one escaper (`text::Html`), which also reveals hidden characters, direction changes
//!   and long runs of blanks.
//! - Document layout (`document_view`) never moves or omits a word or a number, so the signed text is the displayed
//!   text. It omits only the Markdown signs that it replaces with formatting, and never scrolls sideways.
//! - Only a contract's Agreement tab shows its text, terms and policy. Consent is therefore given only there, and only
//!   that tab tells the profile that the owner has seen them.
//! - Other members see only an organisation's name. Authors are shown only for the member's own writes (`colleagues`).
//! - A GET request never changes the service, although it may record locally which document version was displayed
//!   (`read_marks`). A POST request must include the secret that the site embeds in its own forms.
//! - Uploaded table files (`tables`) are written to disk only in encrypted form, with the keys held in memory. The web
//!   UI keeps no private key of a table. Each file gets a new key, unless the owner delivers it by hand: it is then
//!   encrypted for the current public key, so that queries continue until it arrives. A wider description always gets a
//!   new key.
//! - Each form's route declares a `FormPermission`, which determines who can submit it. Templates use the same check
//!   (`user::may`), so a person never sees a form that would be refused.

mod assessment;
mod auditor;
mod authors;
mod checklist;
mod clean_rooms;
mod colleagues;
mod context;
mod contract_tabs;
mod contracts;
mod document_consent;
mod document_view;
mod documents;
mod drafts;
mod error_page;
mod file_download;
mod findings;
mod form;
mod founder;
mod host_permission;
mod inbox;
mod jobs;
mod members;
mod names;
mod notices;
mod opened_answers;
mod output_layout;
mod own_grant;
mod owner;
mod page;
mod policy;
mod polling;
mod proposals;
mod provide;
mod queries;
mod read_marks;
mod removal;
mod restart;
mod results;
mod rich_text;
mod risks;
mod rollback;
mod routes;
mod saved_input;
mod search;
mod service;
mod signatures;
mod simulation;
mod start;
mod state;
mod tables;
mod terms;
mod text;
mod text_pages;
mod tools;
mod uploads;
mod user;

use std::sync::Arc;

use agent::Agent;
use axum::{Router, middleware, response::Redirect, routing::get};
pub use tasks::queries::test_run::{QueryDryRun, QueryDryRunError};

pub use crate::auditor::{AuditReport, AuditVerdict, Auditor};
pub use crate::colleagues::{AuthorLookup, AuthorNames};
pub use crate::contract_tabs::form_page_path;
pub use crate::founder::{FoundedService, Founder};
pub use crate::page::render_in_layout;
pub use crate::polling::stop_polling;
pub use crate::queries::prefilled_run_url;
pub use crate::saved_input::{is_long_text, long_texts, long_texts_of, text_fields};
pub use crate::simulation::{SimulatedParty, Simulation, sample_path};
pub use crate::text::{Html, csv_field, exact, moment};
pub use crate::tools::Tools;
pub use crate::user::{
    ApprovalStage, ApprovalView, FormAction, FormPermission, FormRegistry, PendingApproval, PortalUser, SigningIntent,
};
use crate::{
    routes::Routes,
    state::Site,
    user::{headline_end, headline_start, is_approval, may, permission_note, permission_placeholder},
};

/// Returns the web UI's router for [`agent::serve`], without optional tools such as audit reports.
///
/// # Errors
/// Fails if the system's random number generator is unavailable.
pub fn pages(agent: Agent) -> client::Result<Router> {
    pages_with(agent, Tools::default())
}

/// Returns the web UI's router with the given tools.
///
/// # Errors
/// See [`pages`].
pub fn pages_with(agent: Agent, tools: Tools) -> client::Result<Router> {
    Ok(router(Site::new(agent, tools, false)?).0)
}

/// A member's web UI as used by the team portal. Each request carries its user as an `Arc<PortalUser>` extension.
#[derive(Debug, Clone)]
pub struct PortalUi {
    /// The web UI's router.
    pub pages: Router,
    /// The permission that each form requires.
    pub forms: FormRegistry,
    site: Site,
}

impl PortalUi {
    /// Returns the CSRF token that every form must include in its `form_token` field.
    pub fn form_token(&self) -> &str {
        self.site.form_token()
    }

    /// Registers the lookup that lets pages show which of the organisation's users wrote what.
    pub fn set_author_lookup(&self, colleagues: Arc<dyn AuthorLookup>) {
        let _ = self.site.colleagues.set(colleagues);
    }

    /// Returns the member's name, or `None` until it has been fetched from the service.
    pub fn member(&self) -> Option<String> {
        self.site.member()
    }

    /// Returns the actions of an unsigned proposal, given their digest. If the actions are too long for the proposal
    /// form, they are held in memory and the form carries only the digest.
    pub fn long_actions(&self, digest: &str) -> Option<String> {
        self.site.cached_actions(digest)
    }

    /// Returns whether a proposal form's actions only stop processing, which a single party can decide alone.
    #[must_use]
    pub fn only_stops_processing(&self, actions: &str) -> bool {
        proposals::create::parse_actions_field(actions, &self.site)
            .is_ok_and(|actions| proposals::create::needs_one_party(&actions))
    }
}

/// Builds the web UI for a team portal. It signs nothing for requests without a user, but does not check users'
/// permissions: the caller must do that with [`FormRegistry::permission_for`].
///
/// # Errors
/// See [`pages`].
pub fn portal_ui(agent: Agent, tools: Tools) -> client::Result<PortalUi> {
    let site = Site::new(agent, tools, true)?;
    let (pages, forms) = router(site.clone());
    Ok(PortalUi { pages, forms, site })
}

fn routes() -> Routes {
    let areas = [
        page::routes(),
        contracts::routes(),
        documents::routes(),
        drafts::routes(),
        inbox::routes(),
        jobs::routes(),
        members::routes(),
        proposals::routes(),
        proposals::create::routes(),
        queries::routes(),
        restart::routes(),
        results::routes(),
        risks::routes(),
        rollback::routes(),
        clean_rooms::routes(),
        service::routes(),
        start::routes(),
        tables::routes(),
        provide::routes(),
        removal::routes(),
    ];
    areas.into_iter().fold(Routes::new(), Routes::merge)
}

fn router(site: Site) -> (Router, FormRegistry) {
    let (pages, forms) = routes().into_parts();
    let pages = pages
        .route("/", get(async || Redirect::to("/ui")))
        .fallback(error_page::no_such_page)
        .layer(middleware::from_fn(saved_input::save_input))
        .layer(middleware::map_response(page::security_headers_middleware))
        .layer(middleware::from_fn(user::scope_current_user))
        .with_state(site);
    (pages, forms)
}
