//! Connections between the nodes of a service.
//!
//! A node calls another one with a kind and a body, and gets a body back. The nodes authenticate each other with mutual
//! TLS 1.3: each side pins the other one to the node key that its [`Directory`] names. Before the first call both sides
//! state their service and the versions of the protocol that they speak ([`ServiceId`]). Calls are requests of HTTP/2 on
//! one connection for each peer, which is opened when it is needed and opened again after a loss.
//!
//! This crate knows neither the ledger nor the content of calls.
//!
//! ```no_run
//! # use std::{sync::Arc, time::Duration};
//! # use peers::{Directory, PeerError, Peers};
//! # async fn f(key: &crypto::SigningKey, certificate: &crypto::Certificate, directory: Arc<dyn Directory>, node: &str) -> Result<(), Box<dyn std::error::Error>> {
//! let peers = Peers::new(key, certificate, directory)?;
//! match peers.call(node, "ping", "are you there?".into(), Duration::from_secs(1)).await {
//!     Ok(answer) => println!("{} bytes", answer.len()),
//!     Err(error) if error.is_undelivered() => println!("nothing has happened: {error}"),
//!     Err(error) => println!("the outcome is unknown: {error}"),
//! }
//! # Ok(())
//! # }
//! ```

mod calls;
mod link;
mod server;
mod tls;

use std::{borrow::Cow, future::Future, pin::Pin};

use bytes::Bytes;
use limiter::Limiter;

pub use calls::Peers;
pub use link::ServiceId;
pub use server::{CONNECTIONS, HANDSHAKES};

/// The nodes that this one trusts. Asked for each connection and each call, so a change takes effect at once.
pub trait Directory: Send + Sync + 'static {
    /// Returns the service of this node; `None` until it is known. Without it, no connection is made or accepted.
    fn service(&self) -> Option<ServiceId>;
    /// Returns the addresses (`host:port`) at which a node may answer, the likeliest first; none if it may not be called. They are
    /// tried in turn, and the one counts at which the node proves its key.
    fn addresses(&self, node_id: &str) -> Vec<String>;
    /// Returns whether a node may call this one. `certificate` (DER) is for its key, which was proven; its dates, names and
    /// issuer are not checked.
    fn admits(&self, node_id: &str, certificate: &[u8]) -> bool;
}

/// Carries out the calls of other nodes.
pub trait Service: Send + Sync + 'static {
    /// Returns the limits of a kind of call; `None` if there is no such kind.
    fn limits(&self, kind: &str) -> Option<CallLimits>;
    /// Carries out a call and returns its answer. The future is dropped when the caller gives up.
    ///
    /// # Errors
    /// [`Refusal`] if nothing was done.
    fn answer(&self, call: Call) -> Answering<'_>;
}

/// The future of [`Service::answer`].
pub type Answering<'a> = Pin<Box<dyn Future<Output = Result<Bytes, Refusal>> + Send + 'a>>;

/// A call of another node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Call {
    /// The id of the calling node, whose key was proven.
    pub from: String,
    /// The kind of call.
    pub kind: String,
    /// The content.
    pub body: Bytes,
}

/// Limits of a kind of call.
#[derive(Debug, Clone)]
pub struct CallLimits {
    /// Maximum size of a body, in bytes.
    pub body: usize,
    /// Memory for the bodies of calls in progress.
    pub memory: Limiter,
}

/// An error of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// The directory does not name the node.
    #[error("node {node} is not trusted by this service")]
    Unknown {
        /// The node id.
        node: String,
    },
    /// There is no connection to the node, so the call was not sent.
    #[error("node {node} is unreachable at {address}: {why}")]
    Unreachable {
        /// The node id.
        node: String,
        /// The address in the directory.
        address: String,
        /// The reason.
        why: String,
    },
    /// The node refused the call without carrying it out.
    #[error("node {node} rejected the call: {why}")]
    Refused {
        /// The node id.
        node: String,
        /// The reason.
        why: String,
    },
    /// The call was sent, and no answer arrived: the node may have carried it out.
    #[error("node {node} did not respond: {why}")]
    Unanswered {
        /// The node id.
        node: String,
        /// The reason.
        why: String,
    },
}

impl PeerError {
    /// Returns whether the node has certainly not carried out the call, so that it can be repeated, also elsewhere.
    #[must_use]
    pub fn is_undelivered(&self) -> bool {
        !matches!(self, Self::Unanswered { .. })
    }
}

/// The refusal of a call of which nothing was carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Refusal {
    why: Cow<'static, str>,
}

impl Refusal {
    /// Refuses a call for a reason, which the calling node logs.
    #[must_use]
    pub fn new(why: impl Into<Cow<'static, str>>) -> Self {
        Self { why: why.into() }
    }
}

/// The key of this node cannot be used for connections.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the node key for node-to-node connections: {why}")]
pub struct SetupError {
    why: String,
}

impl SetupError {
    fn new(why: impl ToString) -> Self {
        Self { why: why.to_string() }
    }
}

#[cfg(test)]
mod tests;
