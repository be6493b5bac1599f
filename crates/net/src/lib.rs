//! Outgoing connections, shared by nodes and clients: TCP dialling, HTTP clients, proxies and TLS.
//!
//! # Invariants
//!
//! - Through a proxy, TLS has the same endpoint and configuration as on a direct connection. The proxy never sees a
//!   client certificate, and other programs cannot use its password.
//! - Every reqwest client comes from a builder in [`mod@http`], which disables redirects and the Referer header.
//! - A certificate is accepted only with a signature made by its key.

pub mod dial;
pub mod http;
pub mod proxy;
pub mod tls;
pub mod tls_verifier;
