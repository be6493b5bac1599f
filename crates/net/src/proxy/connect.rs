//! Connects to servers through a proxy (`CONNECT`, RFC 9110 section 9.3.6), and provides the resulting tunnels to HTTP
//! clients.

mod tunnel;

use std::{io, sync::Arc, time::Duration};

use base64::prelude::*;
use crypto::Zeroizing;
use rustls_pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::proxy::{Proxy, authority};
pub(crate) use tunnel::Tunnel;

/// Timeout from name resolution until the proxy responds. This includes the time that the proxy takes to connect to the
/// server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);

/// Maximum size of the proxy's status line and response headers, in bytes.
const MAX_HEAD_BYTES: usize = 8 << 10;

/// Maximum number of characters from the proxy's response that are quoted in an error.
const MAX_SHOWN_CHARS: usize = 60;

/// A connection through a proxy, over plain TCP or TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Proxy {
    /// Connects to a server through the proxy. Error messages identify the proxy and say what to change.
    pub(crate) async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn Stream>, String> {
        let connected = timeout(CONNECT_TIMEOUT, self.open(&authority(host, port))).await;
        connected.unwrap_or_else(|_| {
            let limit = CONNECT_TIMEOUT.as_secs();
            Err(format!("the proxy {self} did not connect to the server within {limit} seconds"))
        })
    }

    async fn open(&self, server: &str) -> Result<Box<dyn Stream>, String> {
        let unreachable = |why: io::Error| format!("the proxy {self} (from {}) is unreachable: {why}", self.variable);
        let tcp = crate::dial::connect((self.host.as_str(), self.port)).await.map_err(unreachable)?;
        let _ = tcp.set_nodelay(true);
        let mut stream: Box<dyn Stream> = match self.is_tls {
            true => Box::new(self.start_tls(tcp).await?),
            false => Box::new(tcp),
        };
        let mut request = Zeroizing::new(format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n"));
        if let Some(credentials) = &self.credentials {
            let encoded = Zeroizing::new(BASE64_STANDARD.encode(credentials.as_bytes()));
            request.push_str("Proxy-Authorization: Basic ");
            request.push_str(&encoded);
            request.push_str("\r\n");
        }
        request.push_str("\r\n");
        stream.write_all(request.as_bytes()).await.map_err(unreachable)?;
        let status = self.read_status(&mut stream).await?;
        match status.split(' ').next() {
            Some(code) if code.len() == 3 && code.starts_with('2') => Ok(stream),
            Some("407") => Err(self.explain_credentials()),
            _ => Err(format!(
                "the proxy {self} refused the connection: {status}. Ask the proxy's operator to allow {server}, or \
                 add the host to NO_PROXY if it can be reached directly"
            )),
        }
    }

    async fn start_tls(&self, tcp: TcpStream) -> Result<impl Stream + use<>, String> {
        let failed = |why: String| format!("failed to verify the proxy {self}: {why}");
        let tls = crate::tls::trusting_system(&[]).map_err(|why| failed(why.to_string()))?;
        let name = ServerName::try_from(self.host.clone()).map_err(|why| failed(why.to_string()))?;
        TlsConnector::from(Arc::new(tls)).connect(name, tcp).await.map_err(|why| failed(why.to_string()))
    }

    /// Reads the proxy's response head and returns the status code and reason phrase. Reads one byte at a time, because
    /// everything after the head belongs to the tunnel.
    async fn read_status(&self, stream: &mut Box<dyn Stream>) -> Result<String, String> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && !head.ends_with(b"\n\n") {
            if head.len() >= MAX_HEAD_BYTES {
                return Err(format!("the response headers from the proxy {self} exceed {MAX_HEAD_BYTES} bytes"));
            }
            let byte = stream.read_u8().await;
            head.push(byte.map_err(|_| format!("the proxy {self} closed the connection without responding"))?);
        }
        let text = String::from_utf8_lossy(&head);
        let line = text.lines().next().unwrap_or_default();
        let status = line.strip_prefix("HTTP/1.").and_then(|rest| rest.split_once(' '));
        let (_, status) = status.ok_or_else(|| format!("{self} did not send a valid HTTP proxy response"))?;
        Ok(status.trim().chars().filter(|c| !c.is_control()).take(MAX_SHOWN_CHARS).collect())
    }

    fn explain_credentials(&self) -> String {
        let variable = self.variable;
        match self.credentials {
            Some(_) => format!("the proxy {self} rejected the username and password in {variable}"),
            None => format!(
                "the proxy {self} requires a username and password. Add them to {variable} as NAME:PASSWORD@ before \
                 the proxy host"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use crate::proxy::connect::*;

    /// Connects to `a.example:443` through a mock proxy that responds with `answer`. Returns the request that the proxy
    /// received and the first bytes read from the tunnel.
    async fn connect_via_mock_proxy(answer: Vec<u8>, credentials: Option<&str>) -> (String, Result<String, String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let served = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 1024];
            let length = client.read(&mut request).await.unwrap();
            // The client may disconnect before the whole response is written.
            let _ = client.write_all(&answer).await;
            String::from_utf8_lossy(&request[..length]).into_owned()
        });
        let credentials = credentials.map(|text| Zeroizing::new(text.to_owned()));
        let proxy = Proxy { variable: "https_proxy", is_tls: false, host: "127.0.0.1".into(), port, credentials };
        let first = match proxy.connect("a.example", 443).await {
            Ok(mut stream) => {
                let mut text = String::new();
                stream.read_to_string(&mut text).await.unwrap();
                Ok(text)
            }
            Err(why) => Err(why),
        };
        (served.await.unwrap(), first)
    }

    #[tokio::test]
    async fn tunnel_starts_after_proxy_response() {
        let answer = b"HTTP/1.1 200 Connection established\r\nVia: x\r\n\r\nhello".to_vec();
        let (request, first) = connect_via_mock_proxy(answer, Some("ada:secret")).await;
        assert_eq!(first.unwrap(), "hello");
        assert!(request.starts_with("CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n"), "{request}");
        assert!(request.contains("Proxy-Authorization: Basic YWRhOnNlY3JldA==\r\n"), "{request}");
    }

    #[tokio::test]
    async fn proxy_errors_identify_proxy_and_omit_password() {
        for (answer, credentials, expected) in [
            (b"HTTP/1.1 403 Forbidden\r\n\r\n".to_vec(), None, "403 Forbidden"),
            (b"HTTP/1.1 407 Who\r\n\r\n".to_vec(), None, "Add them to https_proxy"),
            (b"HTTP/1.1 407 Who\r\n\r\n".to_vec(), Some("ada:secret"), "rejected the username and password"),
            (b"SSH-2.0-x\n\n".to_vec(), None, "did not send a valid HTTP proxy response"),
            (b"HTTP/1.1 200 OK".to_vec(), None, "without responding"),
            (vec![b'x'; MAX_HEAD_BYTES + 1], None, "exceed 8192 bytes"),
        ] {
            let error = connect_via_mock_proxy(answer, credentials).await.1.unwrap_err();
            assert!(error.contains(expected) && error.contains("http://127.0.0.1:"), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
