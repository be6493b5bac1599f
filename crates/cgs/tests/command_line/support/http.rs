//! A minimal HTTP/1.1 client for the servers that the tests start. It accepts any server certificate.

use std::{
    io::{self, Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use net::tls_verifier::PeerVerifier;
use rustls::{ClientConfig, ClientConnection, StreamOwned, crypto::aws_lc_rs, pki_types::ServerName};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub location: String,
    /// The `NAME=VALUE` part of each `Set-Cookie` header.
    pub cookies: Vec<String>,
    pub text: String,
}

impl Response {
    /// Parses a status line, headers and body. Returns `None` if the response is incomplete.
    pub fn parse(received: &[u8]) -> Option<Self> {
        let (head, text) = str::from_utf8(received).ok()?.split_once("\r\n\r\n")?;
        let values = |prefix| head.lines().filter_map(move |line| line.strip_prefix(prefix));
        assert_eq!(values("transfer-encoding: ").next(), None, "not supported");
        let is_complete = values("content-length: ").all(|length| length.parse() == Ok(text.len()));
        let cookies = values("set-cookie: ").filter_map(|cookie| cookie.split(';').next());
        is_complete.then_some(Self {
            status: head.split(' ').nth(1)?.parse().ok()?,
            location: values("location: ").collect(),
            cookies: cookies.map(str::to_owned).collect(),
            text: text.to_owned(),
        })
    }

    /// Returns the value of the first form field called `name`.
    #[track_caller]
    pub fn field(&self, name: &str) -> &str {
        let rest = self.text.split_once(&format!("name=\"{name}\" value=\""));
        let (_, rest) = rest.unwrap_or_else(|| panic!("no field {name} in {self:#?}"));
        rest.split('"').next().unwrap()
    }
}

pub fn get(origin: &str, path: &str) -> io::Result<Response> {
    send(origin, "GET", path, &[], "")
}

/// Sends one request to the port of `origin` on 127.0.0.1. Each header has the form `NAME: VALUE`.
pub fn send(origin: &str, method: &str, path: &str, headers: &[&str], body: impl AsRef<[u8]>) -> io::Result<Response> {
    let body = body.as_ref();
    let (scheme, authority) = origin.split_once("://").unwrap();
    let (host, port) = authority.split_once(':').unwrap();
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {authority}\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
        body.len()
    );
    let request = [request.as_bytes(), body].concat();
    let stream = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    if scheme == "https" {
        exchange(StreamOwned::new(tls_client(host), stream), &request)
    } else {
        exchange(stream, &request)
    }
}

fn tls_client(host: &str) -> ClientConnection {
    let provider = aws_lc_rs::default_provider();
    let verifier = PeerVerifier::for_server_certs(&provider, |_| Ok(()));
    let configuration = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    ClientConnection::new(Arc::new(configuration), ServerName::try_from(host.to_owned()).unwrap()).unwrap()
}

fn exchange(mut stream: impl Read + Write, request: &[u8]) -> io::Result<Response> {
    stream.write_all(request)?;
    let mut received = Vec::new();
    // A server that responds without reading the whole request resets the connection afterwards.
    let ended = stream.read_to_end(&mut received);
    Response::parse(&received).ok_or_else(|| io::Error::other(format!("incomplete response: {ended:?}")))
}
