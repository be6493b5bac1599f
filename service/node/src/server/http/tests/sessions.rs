//! Tests of session limits and of how sessions are closed.

use super::*;

#[tokio::test]
#[ignore = "slow"]
async fn sessions_have_soft_and_hard_limits() {
    let limits = RpcInterface { max_open_sessions_soft: 1, max_open_sessions_hard: 2, ..settings() };
    let server = serve_with(limits, Duration::from_secs(60)).await;
    let mut first = server.connect(None, b"http/1.1").await.unwrap();
    round_trip(&mut first, "GET / HTTP/1.1\r\n\r\n").await;
    let mut second = server.connect(None, b"http/1.1").await.unwrap();
    assert!(server.connect(None, b"http/1.1").await.is_err(), "dropped above the hard limit");
    second.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let text = read_until_closed(&mut second).await;
    assert!(text.starts_with("HTTP/1.1 503 SERVICE_UNAVAILABLE\r\n") && text.contains("SessionCapExhausted"), "{text}");
    assert!(text.contains("retry-after: 1\r\n"), "{text}");
    round_trip(&mut first, "GET / HTTP/1.1\r\n\r\n").await;
    let counts = server.interface.counts();
    assert_eq!((counts.peak, counts.opened, counts.surplus, counts.dropped), (2, 1, 1, 1));
    // Once the open sessions have closed, the server accepts new sessions again.
    server.wait_for_counts(|counts| counts.active == 1).await;
    drop(first);
    server.wait_for_counts(|counts| counts.active == 0).await;
    let mut third = server.connect(None, b"http/1.1").await.unwrap();
    round_trip(&mut third, "GET / HTTP/1.1\r\n\r\n").await;
}

#[tokio::test]
async fn failed_tls_handshakes_are_counted() {
    let server = server().await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let mut bytes = Vec::new();
    let _ = stream.read_to_end(&mut bytes).await;
    assert!(!bytes.starts_with(b"HTTP"), "{bytes:?}");
    server.wait_for_counts(|counts| counts.handshake == 1 && counts.active == 0).await;
}

#[tokio::test]
async fn http2_session_over_soft_limit_gets_503() {
    let limits = RpcInterface { max_open_sessions_soft: 1, max_open_sessions_hard: 2, ..settings() };
    let server = serve_with(limits, Duration::from_secs(60)).await;
    let _first = server.connect(None, b"http/1.1").await.unwrap();
    let stream = server.connect(None, b"h2").await.unwrap();
    let (mut send, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::get("https://127.0.0.1/").body(Full::new(Bytes::new())).unwrap();
    assert_eq!(send.send_request(request).await.unwrap().status(), 503);
    timeout(Duration::from_secs(8), connection).await.expect("the server ends the session").unwrap().unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn idle_sessions_are_closed_but_busy_sessions_are_not() {
    let server = serve_with(settings(), Duration::from_millis(300)).await;
    let mut silent = server.connect(None, b"http/1.1").await.unwrap();
    let mut slow_head = server.connect(None, b"http/1.1").await.unwrap();
    slow_head.write_all(b"GET / HTTP/1.1\r\nx: ").await.unwrap();
    let mut busy = server.connect(None, b"http/1.1").await.unwrap();
    let text = round_trip(&mut busy, "GET /slow HTTP/1.1\r\n\r\n").await;
    assert!(text.ends_with("GET /slow 0 nobody"), "{text}");
    assert_eq!(read_until_closed(&mut silent).await, "");
    assert_eq!(read_until_closed(&mut slow_head).await, "");
    assert_eq!(read_until_closed(&mut busy).await, "");
    server.wait_for_counts(|counts| counts.active == 0).await;
}

#[tokio::test]
async fn shutdown_lets_requests_finish() {
    let server = server().await;
    let mut idle = server.connect(None, b"http/1.1").await.unwrap();
    round_trip(&mut idle, "GET / HTTP/1.1\r\n\r\n").await;
    let mut busy = server.connect(None, b"http/1.1").await.unwrap();
    busy.write_all(b"GET /slow HTTP/1.1\r\n\r\n").await.unwrap();
    tokio::time::sleep(Duration::from_millis(200)).await;
    server.stop.send(true).unwrap();
    assert_eq!(read_until_closed(&mut idle).await, "");
    assert!(read_until_closed(&mut busy).await.ends_with("GET /slow 0 nobody"));
    timeout(Duration::from_secs(4), server.served).await.unwrap().unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}

/// A client that keeps sending requests but reads only the short responses must not be able to hold on to the memory of
/// long responses.
#[tokio::test]
#[ignore = "slow"]
async fn sessions_that_do_not_read_are_closed() {
    let server = serve_with(settings(), Duration::from_millis(300)).await;
    let stream = server.connect(None, b"h2").await.unwrap();
    let (mut send, connection) = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(1000)
        .handshake(TokioIo::new(stream))
        .await
        .unwrap();
    let connection = tokio::spawn(connection);
    let ask =
        |path: &str| http::Request::get(format!("https://127.0.0.1{path}")).body(Full::new(Bytes::new())).unwrap();
    let unread = send.send_request(ask("/long")).await.unwrap();
    let has_room = || server.interface.admit_response(256 << 20).is_ok();
    assert!(!has_room());
    for _ in 0..5 {
        tokio::time::sleep(Duration::from_millis(150)).await;
        assert_eq!(send.send_request(ask("/")).await.unwrap().status(), 200, "there is time to read");
    }
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(70)).await;
    tokio::time::resume();
    let _ = timeout(Duration::from_secs(8), connection).await.expect("the server ends the session");
    while !has_room() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    drop(unread);
}

/// The per-interface request limit matters because each session can open a hundred requests without sending their
/// bodies.
#[tokio::test]
async fn concurrent_requests_are_bounded() {
    let server = server().await;
    let begun: Vec<_> = std::iter::from_fn(|| server.interface.admit_request().ok()).collect();
    assert_eq!(begun.len(), 16 << 10);
    let text = server.exchange(b"GET / HTTP/1.1\r\n\r\n").await;
    assert!(text.starts_with("HTTP/1.1 503 SERVICE_UNAVAILABLE\r\nconnection: close\r\n"), "{text}");
    assert!(
        text.contains("retry-after: 1\r\n")
            && text.contains("the limit of 16384 concurrent requests per interface has been reached"),
        "{text}"
    );
    drop(begun);
    assert!(server.exchange(b"GET / HTTP/1.1\r\n\r\n").await.ends_with("GET / 0 nobody"));
    // The `busy` counter includes both the rejected HTTP request and the failed `admit_request` call with which the
    // test reached the limit.
    assert_eq!(server.interface.counts().busy, 2);
}

/// An HTTP/2 client learns its limits from the server's first frames: SETTINGS, then WINDOW_UPDATE (RFC 9113 sections
/// 6.5 and 6.9).
#[tokio::test]
async fn http2_streams_and_windows_are_bounded() {
    let server = server().await;
    let mut stream = server.connect(None, b"h2").await.unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let mut settings = std::collections::BTreeMap::new();
    let mut ahead = 65_535;
    while ahead == 65_535 {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let mut body = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        stream.read_exact(&mut body).await.unwrap();
        let number = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().unwrap());
        match head[3] {
            4 => settings.extend(body.chunks(6).map(|entry| (entry[1], number(&entry[2..])))),
            8 => ahead += number(&body),
            _ => {}
        }
    }
    let limits = HttpLimits::default();
    assert_eq!((settings[&3], settings[&4]), (limits.max_concurrent_streams, limits.initial_window_size));
    assert_eq!((limits.max_concurrent_streams, limits.initial_window_size, ahead), (100, 64 << 10, 1 << 20));
}

#[tokio::test]
async fn missing_body_does_not_delay_shutdown() {
    let server = server().await;
    let mut stream = server.connect(None, b"http/1.1").await.unwrap();
    let head = "PUT /late HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: 3\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    // Read the `100 Continue` response, which the node sends when it starts reading the body.
    stream.read_exact(&mut [0; 25]).await.unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(61)).await;
    tokio::time::resume();
    let text = read_until_closed(&mut stream).await;
    assert!(text.starts_with("HTTP/1.1 408 REQUEST_TIMEOUT\r\n"), "{text}");
}
