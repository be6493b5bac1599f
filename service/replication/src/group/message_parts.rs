//! Reassembles large messages that arrive in parts.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    MessageError,
    log::MAX_FRAME_BYTES,
    message::{self, Part},
};

/// Maximum size of a multi-part message in bytes, which allows for a maximum-size log entry plus the message header.
const MAX_TOTAL: usize = MAX_FRAME_BYTES + (1 << 20);

/// Maximum number of senders whose multi-part messages are buffered at the same time.
const MAX_SENDERS: usize = 2;

/// Time after its latest part at which a buffered message is dropped.
const MAX_AGE: Duration = Duration::from_secs(30);

/// Reassembly buffers for multi-part messages, limited to one message from each of the most recent senders.
///
/// A completed message stays buffered for a while. If the response does not arrive in time, the sender repeats the last
/// part, and the whole message is handled again.
#[derive(Default)]
pub(super) struct PartsBuffer(Mutex<VecDeque<PartialMessage>>);

struct PartialMessage {
    from: u64,
    number: u64,
    total: usize,
    content: Content,
    changed: Instant,
}

enum Content {
    Incomplete(Vec<u8>),
    Complete(Bytes),
}

impl PartialMessage {
    fn received(&self) -> usize {
        match &self.content {
            Content::Incomplete(bytes) => bytes.len(),
            Content::Complete(bytes) => bytes.len(),
        }
    }

    fn add(&mut self, offset: usize, body: &[u8]) {
        if let Content::Incomplete(bytes) = &mut self.content
            && bytes.len() == offset
            && body.len() <= self.total - offset
        {
            bytes.extend_from_slice(body);
            if bytes.len() == self.total {
                self.content = Content::Complete(std::mem::take(bytes).into());
            }
        }
    }
}

pub(super) enum Progress {
    /// The number of bytes received so far.
    Received(usize),
    /// The whole message has arrived.
    Complete(Bytes),
}

impl PartsBuffer {
    /// Adds a part to the sender's buffered message. A part at the wrong offset is ignored, and the sender resumes
    /// after the bytes received so far.
    pub(super) fn add(&self, from: u64, part: Part, body: &[u8]) -> Result<Progress, MessageError> {
        let Part { number, offset, total } = part;
        if total > MAX_TOTAL {
            return Err(message::invalid(format!(
                "the message is {total} bytes long, but the limit is {MAX_TOTAL} bytes"
            )));
        }
        let mut all = self.0.lock();
        all.retain(|message| message.changed.elapsed() < MAX_AGE);
        let known = all.iter().position(|message| message.from == from).and_then(|at| all.remove(at));
        let fresh = || PartialMessage {
            from,
            number,
            total,
            content: Content::Incomplete(Vec::new()),
            changed: Instant::now(),
        };
        // Discard a buffered message whose number is lower than this part's message number, because its sender has
        // abandoned it.
        let mut message = known.filter(|buffered| buffered.number >= number).unwrap_or_else(fresh);
        let is_current = message.number == number && message.total == total;
        if is_current {
            message.add(offset, body);
            message.changed = Instant::now();
        }
        let progress = match &message.content {
            _ if !is_current => Progress::Received(0),
            Content::Complete(bytes) if offset + body.len() == total => Progress::Complete(bytes.clone()),
            _ => Progress::Received(message.received()),
        };
        if all.len() >= MAX_SENDERS {
            all.pop_front();
        }
        all.push_back(message);
        Ok(progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(parts: &PartsBuffer, from: u64, number: u64, offset: usize, body: &[u8]) -> Result<usize, Bytes> {
        match parts.add(from, Part { number, offset, total: 6 }, body).unwrap() {
            Progress::Received(received) => Ok(received),
            Progress::Complete(bytes) => Err(bytes),
        }
    }

    #[tokio::test]
    async fn message_completes_once_all_parts_arrive() {
        let parts = PartsBuffer::default();
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(2));
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(2), "repeated");
        assert_eq!(add(&parts, 1, 0, 4, b"ef"), Ok(2), "too early");
        assert_eq!(add(&parts, 1, 0, 2, b"cdef"), Err(Bytes::from_static(b"abcdef")));
        assert_eq!(add(&parts, 1, 0, 0, b"ab"), Ok(6), "an early part is late");
        assert_eq!(add(&parts, 1, 0, 4, b"ef"), Err(Bytes::from_static(b"abcdef")), "the last part is repeated");
    }

    #[tokio::test]
    async fn buffers_one_message_per_recent_sender() {
        let parts = PartsBuffer::default();
        for from in 0..10 {
            assert_eq!(add(&parts, from, 0, 0, b"ab"), Ok(2));
        }
        assert_eq!(parts.0.lock().len(), MAX_SENDERS);
        assert_eq!(add(&parts, 9, 1, 0, b"x"), Ok(1), "the next message replaces it");
        assert_eq!(add(&parts, 9, 0, 2, b"cd"), Ok(0), "the sender gave it up");
        assert_eq!(add(&parts, 9, 1, 1, b"y"), Ok(2));
        let large = Part { number: 0, offset: 0, total: MAX_TOTAL + 1 };
        assert!(parts.add(1, large, b"x").is_err());
    }
}
