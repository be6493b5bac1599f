//! A TLS proxy in front of one of an owner's servers. It sees what the owner can see, and can interfere with requests.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderName, TRANSFER_ENCODING};
use reqwest::{Certificate, Client};
use suites::{Result, ServerCertificate, http_client, reserve_port};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_rustls::{TlsAcceptor, server::TlsStream};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A request that reached the proxy.
#[derive(Debug, Clone)]
pub struct Request {
    pub method: String,
    pub target: String,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The response's status code, once the proxy has one.
    pub status: Option<u16>,
}

impl Request {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the number of bytes that the `Range` header requests, or 0 if there is no such header.
    pub fn range_length(&self) -> usize {
        let range = self.header("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
        let offset = |text: &str| text.parse::<usize>().expect("a range with both ends");
        range.map_or(0, |(first, last)| offset(last) + 1 - offset(first))
    }

    /// Returns the ID token with which this request signs in to Vault or STS.
    pub fn id_token(&self) -> Option<String> {
        let body = str::from_utf8(&self.body).ok()?;
        let (_, rest) = body.split_once("\"jwt\":\"").or(body.split_once("WebIdentityToken="))?;
        rest.split(['"', '&']).next().map(str::to_owned)
    }
}

/// What the proxy does with a request.
pub enum Treatment {
    Forward,
    /// Forwards the request, but closes the connection after this many bytes of the response's body.
    CutAfter(usize),
    /// Responds with this status code and body, without asking the server.
    Respond(u16, &'static str),
}

type Rule = Box<dyn FnMut(&Request) -> Treatment + Send>;

/// A running proxy, which stops listening when it is dropped.
pub struct Proxy {
    pub url: String,
    pub ca_file: PathBuf,
    state: Arc<ProxyState>,
    listener: JoinHandle<()>,
}

struct ProxyState {
    server: String,
    client: Client,
    requests: watch::Sender<Vec<Request>>,
    is_paused: watch::Sender<bool>,
    rule: Mutex<Rule>,
}

impl Proxy {
    /// Starts a proxy for the server at the URL `server`. The proxy has its own CA, which it writes to `directory`.
    pub async fn start(directory: &Path, server: &str, server_ca: &Path) -> Result<Self> {
        let certificate = ServerCertificate::generate(directory)?;
        let acceptor = certificate.acceptor()?;
        let trusted = Certificate::from_pem(&std::fs::read(server_ca)?)?;
        let state = Arc::new(ProxyState {
            server: server.to_owned(),
            client: http_client().no_proxy().http1_only().tls_certs_only([trusted]).build()?,
            requests: watch::Sender::default(),
            is_paused: watch::Sender::default(),
            rule: Mutex::new(Box::new(|_| Treatment::Forward)),
        });
        // A reserved port stays unused after the proxy has stopped.
        let address = format!("127.0.0.1:{}", reserve_port()?);
        let listener = TcpListener::bind(&address).await?;
        Ok(Self {
            url: format!("https://{address}"),
            ca_file: certificate.ca_file,
            listener: tokio::spawn(listen(listener, acceptor, state.clone())),
            state,
        })
    }

    /// Returns the requests that have arrived so far.
    pub fn requests(&self) -> Vec<Request> {
        self.state.requests.borrow().clone()
    }

    pub fn forget(&self, is_selected: impl Fn(&Request) -> bool) {
        self.state.requests.send_modify(|requests| requests.retain(|request| !is_selected(request)));
    }

    pub fn count(&self) -> usize {
        self.state.requests.borrow().len()
    }

    /// Waits for a request that matches `is_wanted`, and is not among the first `skipped` requests.
    pub async fn wait_for(&self, skipped: usize, is_wanted: impl Fn(&Request) -> bool) -> Result<Request> {
        let find = |requests: &Vec<Request>| requests[skipped..].iter().find(|request| is_wanted(request)).cloned();
        let mut requests = self.state.requests.subscribe();
        let arrival = requests.wait_for(|requests| find(requests).is_some());
        let requests = tokio::time::timeout(WAIT_TIMEOUT, arrival).await??;
        Ok(find(&requests).ok_or("the request has disappeared")?)
    }

    /// While the proxy is paused, it records new requests but holds them back.
    pub fn set_paused(&self, is_paused: bool) {
        self.state.is_paused.send_replace(is_paused);
    }

    pub fn set_rule(&self, rule: impl FnMut(&Request) -> Treatment + Send + 'static) {
        *self.state.rule.lock().expect("no rule panics") = Box::new(rule);
    }

    /// Closes the proxy's port.
    pub async fn stop(mut self) {
        self.listener.abort();
        let _ = (&mut self.listener).await;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

async fn listen(listener: TcpListener, acceptor: TlsAcceptor, state: Arc<ProxyState>) {
    while let Ok((stream, _)) = listener.accept().await {
        let (acceptor, state) = (acceptor.clone(), state.clone());
        // Errors are ignored, because a client may close its connection at any time.
        tokio::spawn(async move { state.serve(BufReader::new(acceptor.accept(stream).await?)).await });
    }
}

impl ProxyState {
    /// Serves one request, and closes the connection.
    async fn serve(&self, mut stream: BufReader<TlsStream<TcpStream>>) -> Result<()> {
        let request = read_request(&mut stream).await?;
        let mut index = 0;
        self.requests.send_modify(|requests| {
            index = requests.len();
            requests.push(request.clone());
        });
        self.is_paused.subscribe().wait_for(|is_paused| !is_paused).await?;
        let treatment = self.rule.lock().expect("no rule panics")(&request);
        let (status, mut headers, mut body) = match treatment {
            Treatment::Respond(status, body) => (status, HeaderMap::new(), body.into()),
            _ => self.forward(request).await?,
        };
        self.requests.send_modify(|requests| requests[index].status = Some(status));
        headers.remove(TRANSFER_ENCODING);
        headers.insert(CONNECTION, "close".parse()?);
        headers.entry(CONTENT_LENGTH).or_insert(body.len().into());
        if let Treatment::CutAfter(length) = treatment {
            body.truncate(length);
        }
        let mut head = format!("HTTP/1.1 {status} \r\n");
        for (name, value) in &headers {
            head += &format!("{name}: {}\r\n", value.to_str()?);
        }
        stream.write_all(&[head.as_bytes(), b"\r\n", &body].concat()).await?;
        Ok(stream.shutdown().await?)
    }

    /// Sends a request with its original `Host` header, which S3 signatures cover.
    async fn forward(&self, request: Request) -> Result<(u16, HeaderMap, Bytes)> {
        let url = format!("{}{}", self.server, request.target);
        let forwarded = self.client.request(request.method.parse()?, url);
        let response = forwarded.headers(request.headers).body(request.body).send().await?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        Ok((status, headers, response.bytes().await?))
    }
}

async fn read_request(stream: &mut BufReader<TlsStream<TcpStream>>) -> Result<Request> {
    let mut lines = stream.lines();
    let first = lines.next_line().await?.ok_or("the client sent no request")?;
    let mut words = first.split(' ').map(str::to_owned);
    let mut headers = HeaderMap::new();
    while let Some((name, value)) = lines.next_line().await?.unwrap_or_default().split_once(':') {
        headers.append(name.parse::<HeaderName>()?, value.trim().parse()?);
    }
    let mut request = Request {
        method: words.next().unwrap_or_default(),
        target: words.next().unwrap_or_default(),
        headers,
        body: Bytes::new(),
        status: None,
    };
    let mut body = vec![0; request.header("content-length").unwrap_or("0").parse()?];
    stream.read_exact(&mut body).await?;
    request.body = body.into();
    Ok(request)
}
