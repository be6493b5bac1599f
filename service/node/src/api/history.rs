//! Reads the write history of a key from the ledger.

use std::{sync::Arc, time::Duration};

use application::history::{
    HistoryEndpoint, HistoryError, LedgerHistory, Page, Search, Transaction, Write, WriteHistory,
};
use bytes::Bytes;
use handler::{ApiError, Body, Caller, Input, Output, Result, paging::invalid_query_value, to_js_text};
use http::HeaderMap;
use http_body_util::BodyExt;
use kv::Tx;
use limiter::{Limit, Limiter, Permit};
use parking_lot::Mutex;
use replication::{
    HistoricalTransaction, HistoricalWrite, HistoryRange, IndexProgress, QueryError, Replica, ScanOrder,
    TransactionQuery,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

use super::authn::{self, AuthnPolicy, RequestCredentials};
use crate::{
    NodeService,
    execute::counters::RefusalReason,
    server::{
        http::{HttpInterface, respond_within},
        tls::ClientCertificate,
    },
};

pub(crate) struct KeyWriteHistory {
    replica: Replica,
    map: String,
    key: Vec<u8>,
}

impl KeyWriteHistory {
    pub(crate) fn new(replica: Replica, (map, key): (String, Vec<u8>)) -> Self {
        Self { replica, map, key }
    }

    fn find_write(&self, from: u64, to: u64, order: ScanOrder) -> Result<Option<u64>, HistoryError> {
        let range = HistoryRange { from, to, limit: 1, order };
        self.replica.first_write_to(&self.map, &self.key, &range).map_err(to_history_error)
    }
}

impl WriteHistory for KeyWriteHistory {
    fn last(&self, to: u64) -> Result<Option<u64>, HistoryError> {
        self.find_write(1, to, ScanOrder::NewestFirst)
    }

    fn first(&self, from: u64, to: u64) -> Result<Option<u64>, HistoryError> {
        self.find_write(from, to, ScanOrder::OldestFirst)
    }

    fn page(&self, from: u64, to: u64, at_most: usize) -> Result<Page, HistoryError> {
        let range = HistoryRange { from, to, limit: at_most, order: ScanOrder::OldestFirst };
        let found = self.replica.writes_to(&self.map, &self.key, &range).map_err(to_history_error)?;
        let write = |found: HistoricalWrite| Write {
            view: found.tx_id.view,
            seqno: found.tx_id.seqno,
            value: found.value.unwrap_or_default(),
            time: found.time,
            entry: found.entry,
        };
        Ok(Page { writes: found.writes.into_iter().map(write).collect(), next: found.next })
    }
}

/// Provides the history of all committed transactions by querying the replica.
pub(crate) struct Ledger(pub(crate) Replica);

impl LedgerHistory for Ledger {
    fn time(&self, seqno: u64) -> Option<i64> {
        self.0.time_of(seqno)
    }

    fn transactions(&self, seqnos: &[u64]) -> Result<Vec<Transaction>, HistoryError> {
        let found = self.0.transactions(seqnos).map_err(to_history_error)?;
        Ok(found.into_iter().map(convert_transaction).collect())
    }

    fn private_writes(&self, seqno: u64) -> Result<kv::WriteSet, HistoryError> {
        self.0.private_writes(seqno).map_err(to_history_error)
    }

    fn search(&self, search: &Search<'_>) -> Result<(Vec<Transaction>, Option<u64>), HistoryError> {
        let query = TransactionQuery { to: search.to, since: search.since, limit: search.at_most, keys: search.keys };
        let found = self.0.search(&query).map_err(to_history_error)?;
        Ok((found.transactions.into_iter().map(convert_transaction).collect(), found.next))
    }
}

fn convert_transaction(HistoricalTransaction { tx_id, time, writes }: HistoricalTransaction) -> Transaction {
    Transaction { tx_id, time, writes }
}

/// Converts a ledger index error into a `HistoryError`.
fn to_history_error(why: QueryError) -> HistoryError {
    match why {
        QueryError::Indexing(IndexProgress { done, total }) => HistoryError::NotIndexed { done, total },
        other => {
            tracing::error!(error = %other, "failed to read the ledger");
            HistoryError::Refused(ApiError::internal(format!("Failed to read the ledger: {other}.")))
        }
    }
}

// Streams the writes to one key as server-sent events (HTML Standard section 9.2), using the seqno as the event ID.
//
// Unread events stay in the ledger. Each stream holds one event in memory at a time, and that event counts against its
// interface's response memory limit.

/// Interval between heartbeats, which keep proxies from closing an idle connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// Minimum delay between an event stream's checks for new writes, so that many open streams do not all check after
/// every commit.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// Delay before a retry when the ledger is not yet indexed or the response memory is exhausted.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A server-sent events comment line, which clients ignore.
const HEARTBEAT: Bytes = Bytes::from_static(b": \n\n");

/// Maximum time to wait for a client to accept an event before its stream is closed.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// The credentials of a subscriber. They are checked again for each event, since access may be revoked while the stream
/// is open.
pub(crate) struct Subscriber {
    pub(crate) policies: &'static [AuthnPolicy],
    pub(crate) certificate: Option<ClientCertificate>,
    pub(crate) headers: HeaderMap,
    /// The HTTP interface on which the stream was opened.
    pub(crate) interface: Arc<HttpInterface>,
}

/// Limit on concurrently open event streams. The per-caller cap prevents one caller from taking every slot.
pub(crate) const STREAM_LIMIT: Limit = Limit::slots("event streams", 256).per_caller(32).retry_after(10);

/// Limits the number of event streams on a node and closes them on shutdown.
pub(crate) struct EventStreams {
    limiter: Limiter,
    /// Becomes `true` when the node shuts down.
    stopping: Mutex<Option<watch::Receiver<bool>>>,
}

impl Default for EventStreams {
    fn default() -> Self {
        Self { limiter: Limiter::new(STREAM_LIMIT), stopping: Mutex::default() }
    }
}

impl EventStreams {
    /// Closes all streams once `stopping` becomes `true`.
    pub(crate) fn close_on_shutdown(&self, stopping: watch::Receiver<bool>) {
        *self.stopping.lock() = Some(stopping);
    }

    /// Opens an event stream. The stream starts after the seqno in the `Last-Event-ID` header if present, otherwise at
    /// the `from_seqno` query parameter, and otherwise at the next write.
    ///
    /// # Errors
    /// Returns the same errors as the corresponding list endpoint, or 503 `TooManyPendingTransactions` if too many
    /// streams are open in total or for this caller.
    pub(crate) fn subscribe(
        &self,
        service: &NodeService,
        history: &'static HistoryEndpoint,
        subscriber: Subscriber,
        input: Input,
    ) -> Result<mpsc::Receiver<Bytes>> {
        let caller = subscriber.authorise(service)?;
        let permit = self.limiter.admit_caller(format!("{:?} {}", caller.policy, caller.id));
        let permit = permit.inspect_err(|_| service.counters().record_refusal(RefusalReason::Stream))?;
        let next = first_seqno(&subscriber.headers, &input, service.committed().state.tx_id().seqno)?;
        let (events, pieces) = mpsc::channel(1);
        let stopping = self.stopping.lock().clone();
        let stream = Stream { service: service.clone(), history, subscriber, input, events, next, _permit: permit };
        let client = stream.events.clone();
        tokio::spawn(async move {
            let stopped = async {
                match stopping {
                    Some(mut stopping) => drop(stopping.wait_for(|stops| *stops).await),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = stopped => {}
                // Stop as soon as the client disconnects, so that the stream's slot is released immediately.
                () = client.closed() => {}
                () = stream.run() => {}
            }
        });
        Ok(pieces)
    }
}

/// Returns the first seqno to send.
fn first_seqno(headers: &HeaderMap, input: &Input, committed: u64) -> Result<u64> {
    let number = |text: &str, name: &str| {
        let wrong = || invalid_query_value(format!("{name} is not an integer"));
        text.parse::<u64>().map_err(|_| wrong())
    };
    if let Some(last) = headers.get("last-event-id").and_then(|value| value.to_str().ok()) {
        return Ok(number(last, "Last-Event-ID")?.saturating_add(1));
    }
    match input.query.get("from_seqno").filter(|text| !text.is_empty()) {
        Some(from) => number(from, "from_seqno"),
        None => Ok(committed.saturating_add(1)),
    }
}

impl Subscriber {
    fn authorise(&self, service: &NodeService) -> Result<Caller> {
        let credentials = RequestCredentials { certificate: self.certificate.as_ref(), headers: &self.headers };
        let mut tx = Tx::new(service.state());
        let caller = authn::authenticate(self.policies, &credentials, &mut tx)?;
        application::authorise(&mut tx, &caller)?;
        Ok(caller)
    }
}

struct Stream {
    service: NodeService,
    history: &'static HistoryEndpoint,
    subscriber: Subscriber,
    input: Input,
    events: mpsc::Sender<Bytes>,
    next: u64,
    _permit: Permit,
}

impl Stream {
    /// Sends events until the client loses access.
    async fn run(mut self) {
        let mut publications = self.service.replica().watch_committed();
        let mut beat = Instant::now() + HEARTBEAT_INTERVAL;
        // Send a server-sent events comment line immediately, because the response headers only go out with the first
        // body data.
        let _ = self.send(Bytes::from_static(b": following\n\n")).await;
        loop {
            publications.mark_unchanged();
            match self.send_next().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(StreamCloseReason::Gone) => return,
                Err(StreamCloseReason::Refused(why)) => {
                    let end = format!("event: end\ndata: {}\n\n", why.body());
                    let _ = self.send(end.into()).await;
                    return;
                }
            }
            sleep(CHECK_PAUSE).await;
            tokio::select! {
                changed = publications.changed() => if changed.is_err() { return },
                () = sleep_until(beat) => {
                    beat = Instant::now() + HEARTBEAT_INTERVAL;
                    if self.send(HEARTBEAT).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Sends the next write to the client, if there is one. Returns whether more writes may be pending.
    async fn send_next(&mut self) -> Result<bool, StreamCloseReason> {
        let caller = self.subscriber.authorise(&self.service)?;
        let Some(to) = self.unsent_range_end() else {
            return Ok(false);
        };
        let writes = KeyWriteHistory::new(self.service.replica().clone(), (self.history.location)(&self.input));
        let from = self.next;
        let read = self.service.read_files(move || writes.page(from, to, 1)).await;
        let Page { writes, next } = match read.unwrap_or_else(|why| Err(HistoryError::Refused(why))) {
            Ok(page) => page,
            Err(HistoryError::Refused(why)) if why.status != 503 => return Err(StreamCloseReason::Refused(why)),
            Err(_) => return self.retry_later().await,
        };
        for write in writes.into_iter().filter(|write| !write.value.is_empty()) {
            let Some(event) = self.format_event(&caller, write).await? else {
                return self.retry_later().await;
            };
            self.send(event).await?;
        }
        self.next = next.unwrap_or(to + 1);
        Ok(next.is_some())
    }

    /// Returns the last committed seqno if the key that this event stream follows has a write that has not been sent to
    /// the client yet.
    fn unsent_range_end(&self) -> Option<u64> {
        let (map, key) = (self.history.location)(&self.input);
        let committed = self.service.committed();
        let written = committed.state.get(&map, &key).map_or(0, |value| value.written.seqno);
        (written >= self.next).then(|| committed.state.tx_id().seqno)
    }

    /// Formats a write as a server-sent event. Returns `None` if the response memory is exhausted.
    async fn format_event(&self, caller: &Caller, write: Write) -> Result<Option<Bytes>, StreamCloseReason> {
        let mut tx = Tx::new(self.service.state());
        let data = to_js_text(&(self.history.entry)(&mut tx, caller, &self.input, &write)?);
        let event = Output::new(200, Body::Text(format!("id: {}\ndata: {data}\n\n", write.seqno)));
        let Ok(answer) = respond_within(&self.subscriber.interface, event, None) else {
            return Ok(None);
        };
        Ok(answer.into_body().collect().await.ok().map(|whole| whole.to_bytes()))
    }

    /// Waits for `RETRY_PAUSE`, then sends a heartbeat.
    async fn retry_later(&self) -> Result<bool, StreamCloseReason> {
        sleep(RETRY_PAUSE).await;
        self.send(HEARTBEAT).await.map(|()| true)
    }

    async fn send(&self, piece: Bytes) -> Result<(), StreamCloseReason> {
        self.events.send_timeout(piece, SEND_TIMEOUT).await.map_err(|_| StreamCloseReason::Gone)
    }
}

#[derive(derive_more::From)]
enum StreamCloseReason {
    /// The client disconnected or stopped reading.
    Gone,
    /// The client lost access, or the ledger cannot be read.
    #[from]
    Refused(ApiError),
}

#[cfg(test)]
mod tests {
    use handler::Query;
    use http::HeaderValue;

    use super::*;

    #[test]
    fn indexing_in_progress_is_not_internal_error() {
        let indexing = to_history_error(QueryError::Indexing(IndexProgress { done: 3, total: 9 }));
        assert_eq!(indexing, HistoryError::NotIndexed { done: 3, total: 9 });
        let HistoryError::Refused(error) =
            to_history_error(QueryError::Unreadable("ledger_1-9.committed: seqno 7".into()))
        else {
            panic!("not an error")
        };
        assert_eq!((error.status, error.message.contains("ledger_1-9.committed: seqno 7")), (500, true));
    }

    #[test]
    fn last_event_id_takes_precedence_over_from_seqno() {
        let input = |query| Input { query: Query::parse(query), ..Input::default() };
        let mut headers = HeaderMap::new();
        assert_eq!(first_seqno(&headers, &input(""), 7), Ok(8));
        assert_eq!(first_seqno(&headers, &input("from_seqno=3"), 7), Ok(3));
        let error = first_seqno(&headers, &input("from_seqno=3x"), 7).unwrap_err();
        assert_eq!((error.status, &*error.message), (400, "from_seqno is not an integer"));
        headers.insert("last-event-id", HeaderValue::from_static("5"));
        assert_eq!(first_seqno(&headers, &input("from_seqno=3"), 7), Ok(6));
    }
}
