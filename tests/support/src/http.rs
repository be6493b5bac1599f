//! A local HTTP server that answers with a closure, and records the requests.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
    time::Instant,
};

use serde_json::Value;

/// An HTTP request received by the mock server.
#[derive(Debug, Clone)]
pub struct Request {
    /// Method and target, such as `GET /keys/ada?api-version=7.4`.
    pub line: String,
    /// Header values, keyed by lower-case name.
    headers: BTreeMap<String, String>,
    pub body: String,
    pub time: Instant,
}

impl Request {
    /// Returns a header's value, or an empty string if it is absent. `name` must be lower case.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

#[derive(Debug, Clone)]
pub struct Reply {
    pub status: u16,
    /// Extra header lines, each terminated by CRLF.
    pub headers: String,
    pub body: Value,
}

impl From<(u16, Value)> for Reply {
    fn from((status, body): (u16, Value)) -> Self {
        Self { status, headers: String::new(), body }
    }
}

impl Reply {
    pub fn with_header(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

/// A mock HTTP server that handles one request at a time and records each request.
pub struct Server {
    /// Base URL, in the form `SCHEME://127.0.0.1:PORT`.
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    /// Starts a server that calls `answer` to produce each response.
    pub fn start<R: Into<Reply>>(answer: impl Fn(&Request) -> R + Send + 'static) -> Self {
        Self::start_over("http", |stream| stream, answer)
    }

    /// Like [`Self::start`], but passes each connection through `transport`, which can add TLS.
    pub fn start_over<S: Read + Write, R: Into<Reply>>(
        scheme: &str,
        transport: impl Fn(TcpStream) -> S + Send + 'static,
        answer: impl Fn(&Request) -> R + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let requests: Arc<Mutex<Vec<Request>>> = Arc::default();
        let received = requests.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = transport(stream.unwrap());
                let Some(request) = read(&mut stream) else { continue };
                let Reply { status, headers, body } = answer(&request).into();
                received.lock().unwrap().push(request);
                let body = body.to_string();
                let length = body.len();
                let head =
                    format!("HTTP/1.1 {status} X\r\ncontent-length: {length}\r\nconnection: close\r\n{headers}\r\n");
                let _ = stream.write_all(&[head.as_bytes(), body.as_bytes()].concat());
                let _ = stream.flush();
            }
        });
        Self { url, requests }
    }

    /// Returns and clears the requests received so far.
    pub fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }
}

fn read(stream: impl Read) -> Option<Request> {
    let time = Instant::now();
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|length| *length > 0)?;
    let mut headers = BTreeMap::new();
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).ok()?;
        let Some((name, value)) = header.split_once(':') else {
            break;
        };
        headers.insert(name.to_lowercase(), value.trim().to_owned());
    }
    let length = headers.get("content-length");
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let line = line.trim().trim_end_matches(" HTTP/1.1").to_owned();
    Some(Request { line, headers, body: String::from_utf8(body).unwrap(), time })
}
