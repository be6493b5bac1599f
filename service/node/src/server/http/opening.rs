//! Detects the protocol from the first bytes of a session.

use std::{
    future::Future as _,
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    time::Sleep,
};

use super::activity::Activity;

/// The part of the HTTP/2 connection preface that distinguishes it from HTTP/1.1 (RFC 9113 section 3.4).
const HTTP2: &[u8] = b"PRI * HTTP/2.0";

/// Maximum length of an HTTP method, plus the following space.
const MAX_METHOD_BYTES: usize = 12;

/// Maximum number of bytes of empty lines allowed before a request.
const MAX_EMPTY_BYTES: usize = 256;

/// Maximum number of received bytes that are echoed in the error response.
const MAX_FRAGMENT_BYTES: usize = 1024;

const METHODS: [&[u8]; 34] = [
    b"ACL",
    b"BIND",
    b"CHECKOUT",
    b"CONNECT",
    b"COPY",
    b"DELETE",
    b"GET",
    b"HEAD",
    b"LINK",
    b"LOCK",
    b"M-SEARCH",
    b"MERGE",
    b"MKACTIVITY",
    b"MKCALENDAR",
    b"MKCOL",
    b"MOVE",
    b"NOTIFY",
    b"OPTIONS",
    b"PATCH",
    b"POST",
    b"PROPFIND",
    b"PROPPATCH",
    b"PURGE",
    b"PUT",
    b"REBIND",
    b"REPORT",
    b"SEARCH",
    b"SOURCE",
    b"SUBSCRIBE",
    b"TRACE",
    b"UNBIND",
    b"UNLINK",
    b"UNLOCK",
    b"UNSUBSCRIBE",
];

/// Maximum number of bytes that are read and discarded while draining a connection after shutdown.
const LINGER_BYTES: usize = 8 << 20;

/// Maximum time spent draining a connection after shutdown.
const LINGER_TIME: Duration = Duration::from_secs(3);

/// The protocol detected for a session, with the bytes read so far.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DetectedProtocol {
    Http1(Bytes),
    Http2(Bytes),
    /// The data is not HTTP.
    Other(Bytes),
    /// The client closed the connection without sending anything.
    Closed,
}

/// Reads from `stream` until the protocol can be determined.
pub(super) async fn read<S: AsyncRead + Unpin>(stream: &mut S) -> DetectedProtocol {
    let mut bytes = BytesMut::with_capacity(4096);
    loop {
        match stream.read_buf(&mut bytes).await {
            Ok(more) if more > 0 => {}
            _ if bytes.is_empty() => return DetectedProtocol::Closed,
            _ => return DetectedProtocol::Other(bytes.freeze()),
        }
        if let Some(opening) = detect(&bytes) {
            return opening(bytes.freeze());
        }
    }
}

/// Detects the protocol from the first bytes, or returns `None` if more bytes are needed.
fn detect(bytes: &[u8]) -> Option<fn(Bytes) -> DetectedProtocol> {
    // RFC 9112 section 2.2 allows empty lines before a request. Limit them, because a client could send them forever.
    let start = bytes.iter().take(MAX_EMPTY_BYTES + 1).position(|byte| !matches!(byte, b'\r' | b'\n'));
    let Some(start) = start else {
        return (bytes.len() > MAX_EMPTY_BYTES).then_some(DetectedProtocol::Other);
    };
    let line = bytes.get(start..)?;
    if line.starts_with(HTTP2) {
        return Some(DetectedProtocol::Http2);
    }
    match line.iter().position(|byte| *byte == b' ') {
        Some(_) if HTTP2.starts_with(line) => None,
        Some(end) => {
            Some(if METHODS.contains(&line.get(..end)?) { DetectedProtocol::Http1 } else { DetectedProtocol::Other })
        }
        None if line.len() < MAX_METHOD_BYTES => None,
        None => Some(DetectedProtocol::Other),
    }
}

/// Sends a 400 response stating that the received data is not HTTP, and shuts down the stream.
pub(super) async fn refuse<S: AsyncWrite + Unpin>(stream: &mut S, bytes: &[u8]) {
    let fragment = String::from_utf8_lossy(bytes.get(..MAX_FRAGMENT_BYTES).unwrap_or(bytes));
    let at = bytes.iter().position(|byte| *byte == b' ').unwrap_or(bytes.len());
    let body = format!(
        "Unable to parse data as a HTTP request. Error message is: HTTP parsing failed (HPE_INVALID_METHOD: Invalid \
         method encountered) around byte {at}\nError occurred while parsing fragment:\n{fragment}"
    );
    let head = format!(
        "HTTP/1.1 400 BAD_REQUEST\r\nconnection: close\r\ncontent-length: {}\r\ncontent-type: text/plain\r\n\r\n",
        body.len()
    );
    // Ignore write errors, because the client may have closed the connection.
    let _ = stream.write_all(&[head.as_bytes(), body.as_bytes()].concat()).await;
    let _ = stream.shutdown().await;
}

// The stream that continues after protocol detection.

/// A stream that first replays the bytes read during protocol detection, and that lingers if it is shut down before the
/// client has closed its side.
///
/// The client may still be sending, for example the body of a rejected request. If those bytes were left unread, the
/// operating system would send a TCP reset, which discards the response in transit. They are therefore read and
/// discarded for a limited time.
pub(super) struct SessionStream<S> {
    inner: S,
    prefix: Bytes,
    activity: Arc<Activity>,
    /// Whether the client has closed its side of the connection.
    ended: bool,
    /// Whether to abort a response that never ends by itself, such as an event stream, when the client closes its side
    /// of the connection.
    notices_end: bool,
    lingering: Option<LingerState>,
}

struct LingerState {
    left: usize,
    deadline: Pin<Box<Sleep>>,
}

impl<S> SessionStream<S> {
    /// Creates a stream that yields `prefix` before reading from `inner`.
    pub(super) fn new(inner: S, prefix: Bytes, activity: Arc<Activity>) -> Self {
        Self { inner, prefix, activity, ended: false, notices_end: false, lingering: None }
    }

    /// Makes endless responses stop as soon as the client closes its side of the connection.
    ///
    /// This is needed only for HTTP/1.1, where the connection reads nothing during a response because a client may
    /// half-close after its request. HTTP/2 connections read continuously.
    pub(super) fn with_close_detection(self) -> Self {
        Self { notices_end: true, ..self }
    }
}

impl<S: AsyncRead + Unpin> SessionStream<S> {
    /// Returns an error if the client has closed its side of the connection, and otherwise arranges for the task to be
    /// woken when it does. Any bytes of a following request are buffered.
    fn check_end(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if !self.prefix.is_empty() {
            return Ok(());
        }
        let mut scratch = [0; 4096];
        let mut buf = ReadBuf::new(&mut scratch);
        let Poll::Ready(outcome) = Pin::new(&mut self.inner).poll_read(cx, &mut buf) else {
            return Ok(());
        };
        self.prefix = Bytes::copy_from_slice(buf.filled());
        self.ended = outcome.is_err() || self.prefix.is_empty();
        outcome?;
        if self.ended {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SessionStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.prefix.is_empty() {
            let before = buf.filled().len();
            let outcome = ready!(Pin::new(&mut self.inner).poll_read(cx, buf));
            self.ended |= outcome.is_err() || buf.filled().len() == before;
            return Poll::Ready(outcome);
        }
        let bytes = self.prefix.len().min(buf.remaining());
        buf.put_slice(self.prefix.get(..bytes).unwrap_or_default());
        self.prefix.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for SessionStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.inner).poll_flush(cx))?;
        if self.notices_end && self.activity.following.load(Relaxed) {
            self.check_end(cx)?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.lingering.is_none() {
            ready!(Pin::new(&mut this.inner).poll_shutdown(cx))?;
            if this.ended || this.activity.ending.load(Relaxed) {
                return Poll::Ready(Ok(()));
            }
        }
        let deadline = || Box::pin(tokio::time::sleep(LINGER_TIME));
        let lingering = this.lingering.get_or_insert_with(|| LingerState { left: LINGER_BYTES, deadline: deadline() });
        if lingering.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        lingering.drain(&mut this.inner, cx)
    }
}

impl LingerState {
    /// Reads and discards data until the client closes its side of the connection or the byte limit is reached.
    fn drain<S: AsyncRead + Unpin>(&mut self, stream: &mut S, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut scratch = [0; 8192];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            match ready!(Pin::new(&mut *stream).poll_read(cx, &mut buf)) {
                Ok(()) if !buf.filled().is_empty() => self.left = self.left.saturating_sub(buf.filled().len()),
                _ => return Poll::Ready(Ok(())),
            }
            if self.left == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn opening(bytes: &[u8]) -> DetectedProtocol {
        read(&mut &*bytes).await
    }

    #[tokio::test]
    async fn http_is_distinguished_from_other_protocols() {
        for good in ["GET / HTTP/1.1\r\n\r\n", "\r\nPUT /x HTTP/1.0\r\n", "UNSUBSCRIBE /"] {
            assert_eq!(opening(good.as_bytes()).await, DetectedProtocol::Http1(good.into()), "{good}");
        }
        for bad in [
            "hello world\r\n\r\n",
            "get / HTTP/1.1\r\n",
            "\u{1}\u{2}",
            "BREW / HTTP/1.1\r\n",
            "GETTINGLONGERANDLONGER",
            "PRI",
        ] {
            assert_eq!(opening(bad.as_bytes()).await, DetectedProtocol::Other(bad.into()), "{bad}");
        }
        assert_eq!(
            opening(b"PRI * HTTP/2.0\r\n\r\nSM").await,
            DetectedProtocol::Http2("PRI * HTTP/2.0\r\n\r\nSM".into())
        );
        assert_eq!(opening(b"").await, DetectedProtocol::Closed);
    }

    #[tokio::test]
    async fn leading_empty_lines_are_limited() {
        let many = "\r\n".repeat(1 << 20);
        let DetectedProtocol::Other(bytes) = opening(many.as_bytes()).await else { panic!("taken for HTTP") };
        assert!(bytes.len() <= 8 << 10, "{} bytes were read", bytes.len());
        let few = ["\r\n".repeat(MAX_EMPTY_BYTES / 2), "GET / HTTP/1.1\r\n".into()].concat();
        assert_eq!(opening(few.as_bytes()).await, DetectedProtocol::Http1(few.clone().into()));
    }
}
