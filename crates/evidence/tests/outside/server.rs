//! A local mock HTTP server. Each mock service is defined next to its tests, with a comment that cites the
//! documentation for its behaviour.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The method and the path, including the query string.
    pub(crate) line: String,
    pub(crate) headers: Vec<String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    /// Returns a header's value, or an empty string if it is missing. `name` is in lower case.
    pub(crate) fn header(&self, name: &str) -> &str {
        let lines = self.headers.iter().filter_map(|line| line.split_once(':'));
        let values = lines.filter(|(known, _)| known.eq_ignore_ascii_case(name));
        values.map(|(_, value)| value.trim()).next().unwrap_or_default()
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Reply {
    Ok(Vec<u8>),
    Status(u16),
    /// A response with the given status, header line and body.
    Said(u16, &'static str, &'static str),
    /// A response with the given headers, each ending in a line break, and body.
    Headed(String, Vec<u8>),
    /// A redirect to the given URL.
    Elsewhere(String),
    /// Sends the response headers but never the body.
    Never,
    /// Sends a body that never ends.
    Endless,
}

/// A small HTTP server that records its requests.
pub(crate) struct Server {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub(crate) fn start(answer: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let answer = Arc::new(answer);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let seen = seen.clone();
                let answer = answer.clone();
                std::thread::spawn(move || serve(stream, &seen, &*answer));
            }
        });
        Self { url, requests }
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }
}

/// Wraps a handler so that the first request receives a 429 response, as from a rate-limited service. Later requests go
/// to `answer`.
pub(crate) fn rate_limit_first_request(
    answer: impl Fn(&Request) -> Reply + Send + Sync + 'static,
) -> impl Fn(&Request) -> Reply + Send + Sync + 'static {
    let is_first = AtomicBool::new(true);
    move |request| match is_first.swap(false, Relaxed) {
        true => Reply::Said(429, "retry-after: 0", "Too many requests"),
        false => answer(request),
    }
}

fn serve(mut stream: TcpStream, seen: &Mutex<Vec<Request>>, answer: &dyn Fn(&Request) -> Reply) {
    let Some(request) = read(&stream) else { return };
    let reply = answer(&request);
    seen.lock().unwrap().push(request);
    let head = |status: u16, more: &str| format!("HTTP/1.1 {status} x\r\nconnection: close\r\n{more}\r\n").into_bytes();
    // Ignore write errors, because the client may have closed the connection.
    let _ = match reply {
        Reply::Ok(body) => {
            stream.write_all(&[head(200, &format!("content-length: {}\r\n", body.len())), body].concat())
        }
        Reply::Status(status) => stream.write_all(&head(status, "content-length: 0\r\n")),
        Reply::Said(status, header, text) => {
            stream.write_all(&[head(status, &format!("{header}\r\n")), text.as_bytes().to_vec()].concat())
        }
        Reply::Headed(headers, body) => {
            let headers = format!("content-length: {}\r\n{headers}", body.len());
            stream.write_all(&[head(200, &headers), body].concat())
        }
        Reply::Elsewhere(url) => stream.write_all(&head(302, &format!("location: {url}\r\ncontent-length: 0\r\n"))),
        Reply::Never => {
            let written = stream.write_all(&head(200, "content-length: 10\r\n"));
            std::thread::sleep(Duration::from_secs(5));
            written
        }
        Reply::Endless => {
            let _ = stream.write_all(&head(200, ""));
            while stream.write_all(&[b' '; 8192]).is_ok() {}
            Ok(())
        }
    };
}

fn read(stream: &TcpStream) -> Option<Request> {
    let mut reader = BufReader::new(stream.try_clone().ok()?);
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        match line.trim_end() {
            "" => break,
            line => lines.push(line.to_owned()),
        }
    }
    let length = lines.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    let mut headers = lines.into_iter();
    let line = headers.next()?.trim_end_matches(" HTTP/1.1").to_owned();
    Some(Request { line, headers: headers.collect(), body })
}
