//! Live lists delivered as server-sent events (HTML Standard, section 9.2).

use std::{collections::VecDeque, marker::PhantomData, time::Duration};

use connection::ResponseStream;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Event, Events, events_path, releases_path};
use crate::{
    Answer, ClientError, Result, Service,
    application::results::{ResultStep, steps_path},
    pin::Fork,
};

/// A stream connection is considered lost after this long without data. Equals three of the service's keep-alive
/// intervals.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// Maximum number of consecutive reconnection attempts, which span about four minutes.
const MAX_RETRIES: u32 = 30;

const MIN_BACKOFF: Duration = Duration::from_millis(250);

const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Maximum size of a server-sent event, in bytes. This is ample, because the data in an event reached the service in a
/// request of at most 1 MB.
const MAX_EVENT_BYTES: usize = 4 << 20;

const ENTRY: &str = "a stream entry";

/// Result of [`Follow::next`].
#[derive(Debug)]
pub enum Update<T> {
    /// The next entry.
    Entry(T),
    /// The connection was lost. The next call reconnects and continues after the last entry, so no entry is missed.
    Lost(ClientError),
}

/// A live stream of entries, delivered as the service records them. After a lost connection, the stream checks that the
/// ledger has not been rolled back or forked, and then reconnects.
#[derive(Debug)]
pub struct Follow<'a, T> {
    service: &'a Service,
    source: StreamSource,
    /// The first seqno to request after a reconnect.
    next: u64,
    /// Sequence number and raw JSON of the last entry received.
    last: Option<(u64, String)>,
    stream: Option<Stream>,
    failures: u32,
    entries: PhantomData<fn() -> T>,
}

#[derive(Debug)]
enum StreamSource {
    Events { contract: String, id: Option<String>, scope: Option<String> },
    Releases { contract: String },
    ResultSteps { contract: String },
}

impl StreamSource {
    /// Returns the path of the event stream starting at sequence number `from`.
    fn stream_path(&self, from: u64) -> Result<String> {
        self.path("/stream", from, None)
    }

    /// Returns the path of the list page that contains only the entry at `seqno`.
    fn entry_path(&self, seqno: u64) -> Result<String> {
        self.path("", seqno, Some(seqno))
    }

    fn path(&self, behind: &str, from: u64, to: Option<u64>) -> Result<String> {
        match self {
            Self::Events { contract, id, scope } => {
                let which = Events { id: id.as_deref(), scope: scope.as_deref() };
                events_path(contract, behind, which, Some(from), to)
            }
            Self::Releases { contract } => releases_path(contract, behind, Some(from), to),
            Self::ResultSteps { contract } => steps_path(contract, behind, Some(from), to),
        }
    }
}

impl Service {
    /// Streams a contract's audit events, starting at sequence number `from` or, by default, at the next transaction.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub async fn follow_events(
        &self,
        contract: &str,
        which: Events<'_>,
        from: Option<u64>,
    ) -> Result<Follow<'_, Event>> {
        let [id, scope] = [which.id, which.scope].map(|part| part.map(str::to_owned));
        self.follow(StreamSource::Events { contract: contract.to_owned(), id, scope }, from).await
    }

    /// Streams the key releases to a contract's clean rooms, with the owner's services that each gave access to. It
    /// starts at sequence number `from` or, by default, at the next transaction.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub async fn follow_release_details(
        &self,
        contract: &str,
        from: Option<u64>,
    ) -> Result<Follow<'_, super::ReleaseDetails>> {
        let contract = contract.to_owned();
        self.follow(StreamSource::Releases { contract }, from).await
    }

    /// Streams the history of a contract's results, starting at sequence number `from` or, by default, at the next
    /// transaction.
    ///
    /// # Errors
    /// See [`Self::events`].
    pub async fn follow_result_steps(&self, contract: &str, from: Option<u64>) -> Result<Follow<'_, ResultStep>> {
        self.follow(StreamSource::ResultSteps { contract: contract.to_owned() }, from).await
    }

    async fn follow<T>(&self, source: StreamSource, from: Option<u64>) -> Result<Follow<'_, T>> {
        // If no start was given, determine the next sequence number before connecting, so that no entry is missed if
        // the first connection is lost.
        let next = match from {
            Some(from) => from,
            None => self.commit().await?.seqno + 1,
        };
        let stream = Some(Stream::open(self, &source.stream_path(next)?).await?);
        Ok(Follow { service: self, source, next, last: None, stream, failures: 0, entries: PhantomData })
    }
}

impl<T: DeserializeOwned> Follow<'_, T> {
    /// Waits for the next entry. This method is cancel safe.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the caller is no longer authorised, [`ClientError::Forked`] if the ledger no longer
    /// extends the history seen so far, or the last connection error after 30 failed reconnection attempts.
    pub async fn next(&mut self) -> Result<Update<T>> {
        match self.next_event().await {
            Ok(StreamEvent::Entry { seqno, data }) => {
                self.next = seqno.saturating_add(1);
                self.failures = 0;
                let entry = serde_json::from_str(&data).map_err(|why| ClientError::malformed(ENTRY, why));
                self.last = Some((seqno, data));
                entry.map(Update::Entry)
            }
            Ok(StreamEvent::End(refusal)) => Err(refusal),
            Err(error) if error.is_transient() && self.failures < MAX_RETRIES => {
                self.stream = None;
                self.failures += 1;
                Ok(Update::Lost(error))
            }
            Err(error) => Err(error),
        }
    }

    async fn next_event(&mut self) -> Result<StreamEvent> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => self.reconnect().await?,
        };
        self.stream.insert(stream).next().await
    }

    async fn reconnect(&self) -> Result<Stream> {
        tokio::time::sleep(MIN_BACKOFF.saturating_mul(1 << self.failures.min(10)).min(MAX_BACKOFF)).await;
        // Check for a rollback before resuming the stream, because the service may have been restored from an older
        // disk while the connection was down.
        self.service.check_stored_pin().await?;
        self.service.check_seen().await?;
        self.check_last_entry().await?;
        Stream::open(self.service, &self.source.stream_path(self.next)?).await
    }

    /// Checks that the last received entry is still in the ledger. Entries carry no Raft view, so the entry's content
    /// is compared instead. After a rollback, new transactions would reuse the sequence numbers up to that entry, and
    /// the stream would skip them.
    async fn check_last_entry(&self) -> Result<()> {
        let Some((seqno, data)) = &self.last else { return Ok(()) };
        let last: Value = serde_json::from_str(data).map_err(|why| ClientError::malformed(ENTRY, why))?;
        let mut lag = self.service.lag();
        let mut committed = self.service.commit().await?;
        while committed.seqno < *seqno && lag.wait(self.service.connection()).await {
            committed = self.service.commit().await?;
        }
        if committed.seqno >= *seqno {
            let page: Value =
                self.service.get_when_available(&self.source.entry_path(*seqno)?, ENTRY).await?.json(ENTRY)?;
            if page.pointer("/value/0") == Some(&last) {
                return Ok(());
            }
        }
        Err(ClientError::Forked { fork: Fork::Lost { seqno: *seqno, committed } })
    }
}

#[derive(Debug)]
enum StreamEvent {
    Entry { seqno: u64, data: String },
    End(ClientError),
}

#[derive(Debug)]
struct Stream {
    incoming: ResponseStream,
    lines: EventParser,
    url: String,
}

impl Stream {
    async fn open(service: &Service, path: &str) -> Result<Self> {
        let connection = service.connection();
        let incoming = connection.open_stream(path).await?;
        Ok(Self { incoming, lines: EventParser::default(), url: connection.url().to_owned() })
    }

    async fn next(&mut self) -> Result<StreamEvent> {
        loop {
            if let Some(next_event) = self.lines.take() {
                return Ok(next_event);
            }
            let lost = |why: &str| ClientError::Unreachable { url: self.url.clone(), why: why.to_owned() };
            let bytes = tokio::time::timeout(IDLE_TIMEOUT, self.incoming.next())
                .await
                .map_err(|_| lost("the node stopped sending data"))?;
            self.lines.feed(&bytes?.ok_or_else(|| lost("the node closed the connection"))?)?;
        }
    }
}

/// An incremental parser for server-sent events.
#[derive(Debug, Default)]
struct EventParser {
    rest: Vec<u8>,
    kind: String,
    seqno: Option<u64>,
    data: String,
    ready: VecDeque<StreamEvent>,
}

impl EventParser {
    fn feed(&mut self, bytes: &[u8]) -> Result<()> {
        self.rest.extend_from_slice(bytes);
        while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.rest.drain(..=end).collect();
            let line = String::from_utf8(line).map_err(|why| ClientError::malformed(ENTRY, why))?;
            self.parse_line(line.trim_end_matches(['\r', '\n']));
        }
        if self.rest.len() + self.data.len() > MAX_EVENT_BYTES {
            return Err(ClientError::TooLong { path: "a stream event".into(), limit: MAX_EVENT_BYTES });
        }
        Ok(())
    }

    fn parse_line(&mut self, line: &str) {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "" if line.is_empty() => self.dispatch(),
            "id" => self.seqno = value.parse().ok(),
            "event" => value.clone_into(&mut self.kind),
            "data" => self.data += value,
            _ => {}
        }
    }

    fn dispatch(&mut self) {
        let kind = std::mem::take(&mut self.kind);
        let data = std::mem::take(&mut self.data);
        match (kind.as_str(), self.seqno.take()) {
            ("end", _) => self.ready.push_back(StreamEvent::End(end_event_error(data))),
            ("", Some(seqno)) if !data.is_empty() => self.ready.push_back(StreamEvent::Entry { seqno, data }),
            _ => {}
        }
    }

    fn take(&mut self) -> Option<StreamEvent> {
        self.ready.pop_front()
    }
}

/// Converts the data of the event with which the service ends a stream into an error. The data is the body of the
/// equivalent HTTP 403 response.
fn end_event_error(data: String) -> ClientError {
    Answer::new(403, data).refusal()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain_events(lines: &mut EventParser) -> Vec<String> {
        std::iter::from_fn(|| lines.take())
            .map(|next_event| match next_event {
                StreamEvent::Entry { seqno, data } => format!("{seqno} {data}"),
                StreamEvent::End(why) => why.to_string(),
            })
            .collect()
    }

    #[test]
    fn events_are_parsed_from_chunks_of_any_size() {
        let text = ": following\n\nid: 7\ndata: {\"a\":\"ü\"}\n\n: \n\nid: 9\r\ndata: 2\r\n\r\nevent: end\n\
            data: {\"error\":{\"code\":\"X\",\"message\":\"no.\"}}\n\n";
        let expected = ["7 {\"a\":\"ü\"}", "9 2", "403 X: no."];
        for size in [1, 2, 7, text.len()] {
            let mut lines = EventParser::default();
            text.as_bytes().chunks(size).for_each(|part| lines.feed(part).unwrap());
            assert_eq!(drain_events(&mut lines), expected, "{size}");
        }
    }

    #[test]
    fn oversized_event_is_rejected() {
        let mut lines = EventParser::default();
        let part = vec![b'x'; 1 << 20];
        let outcome = (0..8).map(|_| lines.feed(&part)).find(Result::is_err);
        assert!(outcome.is_some_and(|error| matches!(error, Err(ClientError::TooLong { .. }))));
    }
}
