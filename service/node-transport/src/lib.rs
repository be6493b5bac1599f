//! Node-to-node transport for a service.
//!
//! A call consists of a kind and a request body, and returns a response body. Nodes authenticate each other with mutual
//! TLS 1.3, and each side pins its peer to a node key from its [`Directory`]. Before the first call, both sides
//! exchange their service identity ([`ServiceId`]) and the protocol versions they support. Calls are HTTP/2 requests
//! over a single connection per peer, which is opened on demand and reopened if it is lost.
//!
//! This crate does not depend on the ledger and does not interpret call bodies.
//!
//! ```no_run
//! # use std::{sync::Arc, time::Duration};
//! # use node_transport::{Directory, PeerError, Peers};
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
//!
//! # Invariants
//!
//! - A peer that is not in the directory receives a TLS alert, and nothing it sends reaches the HTTP layer.
//! - Every error reports whether the call may have been executed (`PeerError::is_undelivered`).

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

/// The set of nodes that this node trusts. The directory is consulted for every connection and every call, so changes
/// take effect immediately.
pub trait Directory: Send + Sync + 'static {
    /// Returns the identity of this node's service, or `None` if it is not known yet. Until it is known, no connections
    /// are opened or accepted.
    fn service(&self) -> Option<ServiceId>;
    /// Returns a node's candidate addresses (`host:port`), most likely first, or an empty list if the node must not be
    /// called. The addresses are tried in turn until the peer at one of them authenticates with the node's key.
    fn addresses(&self, node_id: &str) -> Vec<String>;
    /// Returns whether the given node is allowed to call this node. The caller has proved possession of the key in
    /// `certificate` (DER), but the certificate's validity period, names and issuer have not been checked.
    fn admits(&self, node_id: &str, certificate: &[u8]) -> bool;
}

/// Handles calls from other nodes.
pub trait Service: Send + Sync + 'static {
    /// Returns the limits for a kind of call, or `None` if the kind is unknown.
    fn limits(&self, kind: &str) -> Option<CallLimits>;
    /// Handles a call and returns the response body. The future is dropped if the caller abandons the call.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the call was rejected without having any effect.
    fn answer(&self, call: Call) -> PendingResponse<'_>;
}

/// The future returned by [`Service::answer`].
pub type PendingResponse<'a> = Pin<Box<dyn Future<Output = Result<Bytes, Refusal>> + Send + 'a>>;

#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Call {
    /// Authenticated ID of the calling node.
    pub from: String,
    pub kind: String,
    pub body: Bytes,
}

/// Resource limits for one kind of call.
#[derive(Debug, Clone)]
pub struct CallLimits {
    /// Maximum size of a request body, in bytes.
    pub body: usize,
    /// Limits the total memory used by the bodies of in-flight calls.
    pub memory: Limiter,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// The node is not in the [`Directory`].
    #[error("node {node} is not trusted by this service")]
    Unknown {
        /// ID of the target node.
        node: String,
    },
    /// No connection to the node could be established, so the call was not sent.
    #[error("node {node} is unreachable at {address}: {why}")]
    Unreachable {
        /// ID of the target node.
        node: String,
        /// The node's address according to the directory.
        address: String,
        /// Description of the connection failure.
        why: String,
    },
    /// The node rejected the call without executing it.
    #[error("node {node} rejected the call: {why}")]
    Refused {
        /// ID of the target node.
        node: String,
        /// Reason for the rejection.
        why: String,
    },
    /// The call was sent but no response arrived, so the node may have executed it.
    #[error("node {node} did not respond: {why}")]
    Unanswered {
        /// ID of the target node.
        node: String,
        /// Description of the failure, such as a timeout.
        why: String,
    },
}

impl PeerError {
    /// Returns `true` if the node has definitely not executed the call, so that it is safe to retry on the same or
    /// another node.
    pub fn is_undelivered(&self) -> bool {
        !matches!(self, Self::Unanswered { .. })
    }
}

/// The rejection of a call that had no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Refusal {
    why: Cow<'static, str>,
}

impl Refusal {
    /// Creates a rejection with the given reason, which the calling node logs.
    pub fn new(why: impl Into<Cow<'static, str>>) -> Self {
        Self { why: why.into() }
    }
}

/// This node's key cannot be used for node-to-node connections.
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
