//! The clean room client. It authenticates with attestation evidence and receives whatever a contract releases to its
//! clean rooms.
//!
//! ```no_run
//! use evidence::Canned;
//! use sidecar::{CleanRoom, Credentials, Link, Trust};
//!
//! # async fn example(service: crypto::Certificate) -> sidecar::Result<()> {
//! let link = Link::new("https://HOST:PORT", Trust::Certificate(service), None)?;
//! // In production `Credentials::fresh` with a source of real evidence.
//! let credentials = Credentials::canned("attestation.json".as_ref())?;
//! let clean_room = CleanRoom::new(link, credentials).of_contract("trial")?;
//! let secret = clean_room.secret("database-password").await?;
//! println!("{} bytes", secret.value.as_bytes().len());
//! # Ok(())
//! # }
//! ```
//!
//! A [`CleanRoom`] requests secrets, tokens, certificates, signatures and documents, checks consent and reports events.
//! The service encrypts its responses to the key that the evidence binds. [`serve`] exposes the same operations to
//! other programs in the clean room as a local REST API, compatible with the `ccr-governance` sidecar of Azure Clean
//! Room.
//!
//! [`Link`] is the connection to the service. It verifies the service certificate, which is either configured or
//! obtained through [`Discovery`], and checks that the service's history contains the pinned receipt. [`Credentials`]
//! holds the key and the evidence.
//!
//! Released values stay in memory and are never printed. The only exception is [`TokenFile`], because cloud SDKs read
//! ID tokens from files.
//!
//! # Invariants
//!
//! - Outside a TEE, the local API serves no web page, and by default only its own user (D204).
//! - If a service's ledger lacks the pinned receipt, the sidecar sends it no requests except to repeat the check.
//! - A response is used only if the service's custody chain extends the last chain that the sidecar saw.
//! - In a TEE, the sidecar follows the configured certificate's bound key only to keys that its binding admits (D122).
//! - A member list that the host passes on from a previous clean room must verify against the configured certificate.

#![warn(missing_docs)]

pub mod callers;
mod clean_room;
mod committed;
mod credentials;
mod data;
mod discovery;
mod error;
mod evidence;
mod link;
mod path;
mod pending_retries;
mod requests;
mod run_cache;
mod secret;
mod server;
mod token_file;

pub use clean_room::CleanRoom;
pub use committed::Committed;
pub use credentials::{Credentials, LocalIdp};
pub use data::{DataPlace, FileSource, OpenData, data_keys, open_granted};
pub use discovery::{Digests, Discovery};
pub use error::{Result, SidecarError};
pub use link::{Link, Trust};
pub use requests::{Announced, Consent, NewResult, TokenAlgorithm, TokenOptions, TokenRequest};
pub use requests::{Charged, QueryRun, QueryText};
pub use secret::Secret;
pub use server::serve;
pub use token_file::{TokenFile, keep_fresh};
