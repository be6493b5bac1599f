//! A member's agent: it holds the key, and serves the REST API of cgs-client to the programs of the member.
//!
//! ```no_run
//! use agent::{Agent, Settings};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let agent = Agent::open(Settings::new("agent".into())).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8290").await?;
//! agent::serve(listener, agent, std::future::pending()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! `POST /configure` gives the agent its identity, unless it speaks for a [profile](Settings::for_profile). An uploaded key
//! is stored encrypted. Programs on the same machine need no token; web pages of other sites and other machines are
//! refused.
//!
//! [`serve_with_pages`] also serves pages of another crate, whose [`Session`] is the agent's own. [`page_address`] opens them in
//! one browser, which an agent [for pages](Settings::for_pages_only) requires.
//!
//! The agent also watches the service: it keeps the pins, counts the items that await a decision, and can have [people
//! told](Reminders) of them.

mod agent;
mod browser_sessions;
mod call;
mod caller;
mod configure;
mod connections;
mod control_socket;
mod daily_acknowledgement;
mod discovery;
mod docker;
mod endpoints;
mod error;
mod guard;
mod home;
mod link;
mod metrics;
mod notes;
mod onboarding;
mod pages;
mod peer_user;
mod private_files;
mod reply;
mod result_decryption;
mod resume;
mod routes;
mod server;
mod upstream;
mod watcher;
mod workspace;

pub use agent::{Agent, Settings};
pub use connections::{Connection, ConnectionLimits, Connections, answer_within};
pub use control_socket::page_address;
pub use docker::{DockerAddress, DockerApi};
pub use error::{AgentError, Result};
pub use home::busy_profile;
pub use link::Pinned;
pub use onboarding::MemberKey;
pub use pages::{item_page, news_page};
pub use reply::Failure;
pub use server::{serve, serve_with_pages};
pub use upstream::{Session, SigningGuard};
pub use watcher::{
    chat::WebhookFormat,
    mail::{GoogleAccount, MailSecurity, MailSettings, MicrosoftApplication},
    pending::{EndedSignature, HeldSignature, HeldSignatures},
    reminders::Reminders,
};
