//! HTTP over TLS, and the limits of connections, requests and responses.

pub mod http;
pub mod tls;
