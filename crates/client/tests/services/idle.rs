//! Tests for connections that a node closes between two requests.

use std::{sync::mpsc, time::Duration};

use client::{Body, Connection};
use http::Method;
use test_support::service::{Keys, acceptor};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    runtime::{Builder, Runtime},
};

#[test]
fn write_succeeds_if_its_connection_was_closed_while_the_runtime_was_blocked() {
    let keys = Keys::generate();
    let tls = acceptor(&keys, None);
    let node = Runtime::new().unwrap();
    let listener = node.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (answered, idle) = mpsc::channel();
    node.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = tls.accept(stream).await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").await.unwrap();
            stream.flush().await.unwrap();
            answered.send(stream).unwrap();
        }
    });
    Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let connection = Connection::new(&url, keys.service.clone(), None).unwrap();
        for _ in 0..5 {
            // The client never repeats this request once it has been sent.
            assert_eq!(connection.send(Method::POST, "/app/write", Body::Empty).await.unwrap().status, 200);
            // The connection returns to the pool, and is then closed while this thread waits as if for a user.
            tokio::time::sleep(Duration::from_millis(20)).await;
            drop(idle.recv().unwrap());
            std::thread::sleep(Duration::from_millis(20));
        }
    });
}
