//! The HTTP and TLS server, with its limits on connections, requests and responses.

pub mod http;
pub mod tls;
