//! The member agent, which holds a member's key and serves the cgs-client REST API to the member's programs.
//!
//! ```no_run
//! use agent::{Agent, Settings};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let agent = Agent::open(Settings::new("agent".into())).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8290").await?;
//! agent::serve(listener, agent, axum::Router::new(), std::future::pending()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The agent gets its identity from `POST /configure`, unless it acts for a [profile](Settings::for_profile). An
//! uploaded key is stored encrypted. Local programs need no token, while requests from other websites and other
//! machines are rejected.
//!
//! [`serve`] can also serve a web UI from another crate, which shares the agent's [`Session`].
//! [`login_link`] creates a login link for one browser, which a [web-UI-only](Settings::for_pages_only) agent
//! requires.
//!
//! The agent also monitors the service. It updates the pinned receipts, counts the items that await a decision, and can
//! [send reminders](Reminders) about them.
//!
//! # Invariants
//!
//! - The browser cookie grants access to pages but never to the API, because browsers send cookies to every port on a
//!   host.
//! - An uploaded key's passphrase is never written to disk.
//! - The agent decrypts a result piece by piece (`result_decryption`), and the plaintext appears only in responses. The
//!   last piece is returned only if the whole file matches the announced result.
//! - A completed request always gets status 200, because cgs-client's callers treat any other status as an error. Only
//!   the service's 202, for history that it is still loading, is passed on.

mod agent;
mod browser_sessions;
mod call;
mod caller;
mod configure;
mod connections;
mod control_socket;
mod countersigner;
mod daily_acknowledgement;
mod discovery;
mod docker;
mod endpoints;
mod error;
mod guard;
mod home;
mod json;
mod link;
mod metrics;
mod notes;
mod onboarding;
mod pages;
mod private_files;
mod random_id;
mod reply;
mod result_decryption;
mod resume;
mod routes;
mod server;
mod upstream;
mod watcher;
mod workspace;

pub use agent::{Agent, Settings};
pub use connections::{Connection, ConnectionLimits, Connections, respond_within};
pub use control_socket::login_link;
pub use docker::{DockerAddress, DockerApi};
pub use error::{AgentError, Result};
pub use home::busy_profile;
pub use link::PinCheck;
pub use onboarding::MemberKey;
pub use pages::{item_page, news_page};
pub use random_id::random_id;
pub use reply::Failure;
pub use server::serve;
pub use upstream::{Session, SigningGuard};
pub use watcher::{
    chat::WebhookFormat,
    mail::{GoogleAccount, MailSecurity, MailSettings, MicrosoftApplication},
    pending::{EndedSignature, HeldSignature, HeldSignatures},
    reminders::Reminders,
};
