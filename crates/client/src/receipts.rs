//! Self-describing receipts, which include their transaction's public writes. A third party can verify them with only
//! the service certificate.
//!
//! ```no_run
//! # async fn example(service: &client::Service) -> Result<(), Box<dyn std::error::Error>> {
//! let proof = client::receipts::fetch(service, "2.41".parse()?).await?;
//! let file = serde_json::to_vec(&proof.to_json())?;
//! let proven = client::receipts::verify(file, service.connection().service())?;
//! for fact in proven.content.iter().flat_map(client::receipts::Content::facts) {
//!     println!("{}: {}", fact.name, fact.text);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The JSON format is a CCF receipt with three extra fields: `writes` (human-readable), `members` (certificates) and
//! `entry` (the base64-encoded ledger entry). Only the entry is proven, through its digest in the signed leaf, so the
//! readable writes are checked against it. A COSE receipt carries the entry and the certificates in its unprotected
//! header.
//!
//! This module also handles transparent statements (SCITT architecture), which are signed statements bundled with
//! receipts from the ledger that registered them.

mod content;
mod file;
mod statement;

pub use content::{Content, Fact};
pub use file::{Proof, Proven, VerifyError, fetch, verify};
pub use statement::ProvenStatement;
