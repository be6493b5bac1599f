//! Outgoing connections, shared by nodes and clients: TCP dialling, HTTP proxies and TLS certificate verification.

pub mod dial;
pub mod proxy;
pub mod tls_verifier;
