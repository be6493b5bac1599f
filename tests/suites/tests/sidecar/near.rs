//! A local mock HTTP server that sends the same response to every request.

use std::sync::{Arc, Mutex};

use serde_json::Value;
use suites::Result;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
};

pub struct MockJsonServer {
    pub port: u16,
    asked: Arc<Mutex<Vec<Value>>>,
}

impl MockJsonServer {
    pub async fn responding_with(answer: &Value) -> Result<Self> {
        Self::on_port(0, answer).await
    }

    /// Starts the server on `port`, or on a free port if `port` is 0.
    pub async fn on_port(port: u16, answer: &Value) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port)).await?;
        let port = listener.local_addr()?.port();
        let asked = Arc::default();
        let answer = answer.to_string();
        let notes = Arc::clone(&asked);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Ignore errors from clients that disconnect.
                let _ = handle_connection(stream, &answer, &notes).await;
            }
        });
        Ok(Self { port, asked })
    }

    /// Returns the JSON request bodies received so far.
    pub fn received_bodies(&self) -> Vec<Value> {
        self.asked.lock().expect("no panic").clone()
    }
}

async fn handle_connection(stream: TcpStream, answer: &str, asked: &Mutex<Vec<Value>>) -> Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    let mut length = 0;
    while stream.read_line(&mut line).await? > 2 {
        if let Some(said) = line.to_lowercase().strip_prefix("content-length:") {
            length = said.trim().parse()?;
        }
        line.clear();
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    asked.lock().expect("no panic").extend(serde_json::from_slice::<Value>(&body));
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", answer.len());
    Ok(stream.write_all((head + answer).as_bytes()).await?)
}
