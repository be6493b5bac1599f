use std::{
    convert::Infallible,
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Full;
use tokio::sync::mpsc;

use super::activity::Busy;

/// An HTTP response body, either fully buffered or streamed.
pub struct HttpResponseBody(ResponseBodyKind);

enum ResponseBodyKind {
    Whole(Full<Bytes>),
    /// A streamed body, which keeps its request marked as in progress while the stream is open.
    Pieces {
        pieces: mpsc::Receiver<Bytes>,
        /// Whether the stream ends only when the client disconnects.
        is_endless: bool,
        _request: Option<Busy>,
    },
}

impl HttpResponseBody {
    pub fn whole(bytes: Bytes) -> Self {
        Self(ResponseBodyKind::Whole(Full::new(bytes)))
    }

    /// Creates a streamed body that ends when the channel's sender is dropped. If the client stops reading, the channel
    /// fills up and blocks the sender.
    pub fn streamed(pieces: mpsc::Receiver<Bytes>) -> Self {
        Self(ResponseBodyKind::Pieces { pieces, is_endless: false, _request: None })
    }

    /// Creates a streamed body with no natural end. The stream ends as soon as the client closes its side of the
    /// connection.
    pub fn endless(pieces: mpsc::Receiver<Bytes>) -> Self {
        Self(ResponseBodyKind::Pieces { pieces, is_endless: true, _request: None })
    }

    /// Ties the body to its request. The session does not count as idle while a stream is open, and the client must
    /// read a large body within a deadline.
    pub(super) fn attach_to(self, request: Busy) -> Self {
        match self.0 {
            ResponseBodyKind::Pieces { pieces, is_endless, .. } => {
                if is_endless {
                    request.mark_streaming();
                }
                Self(ResponseBodyKind::Pieces { pieces, is_endless, _request: Some(request) })
            }
            ResponseBodyKind::Whole(full) => {
                Self::whole(request.finish_with_body(full.into_inner().unwrap_or_default()))
            }
        }
    }

    /// Returns the bytes of a fully buffered body, or no bytes for a streamed body.
    pub(super) fn into_whole(self) -> Bytes {
        match self.0 {
            ResponseBodyKind::Whole(full) => full.into_inner().unwrap_or_default(),
            ResponseBodyKind::Pieces { .. } => Bytes::new(),
        }
    }
}

impl Body for HttpResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match &mut self.0 {
            ResponseBodyKind::Whole(full) => Pin::new(full).poll_frame(cx),
            ResponseBodyKind::Pieces { pieces, .. } => {
                pieces.poll_recv(cx).map(|piece| piece.map(|bytes| Ok(Frame::data(bytes))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.0, ResponseBodyKind::Whole(full) if full.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            ResponseBodyKind::Whole(full) => full.size_hint(),
            ResponseBodyKind::Pieces { .. } => SizeHint::default(),
        }
    }
}

impl fmt::Debug for HttpResponseBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            ResponseBodyKind::Whole(full) => full.fmt(f),
            ResponseBodyKind::Pieces { .. } => f.write_str("Pieces"),
        }
    }
}
