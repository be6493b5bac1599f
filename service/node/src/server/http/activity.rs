use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use limiter::Permit;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{HttpInterface, SMALL_RESPONSE};

/// Base time allowed for a client to read a large response. One second is added for every
/// [`SLOW_CLIENT_BYTES_PER_SECOND`] bytes in the response.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The slowest rate at which a client may read a response.
const SLOW_CLIENT_BYTES_PER_SECOND: usize = 64 << 10;

/// Tracks a session's activity, in order to determine whether the session is idle.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// Number of requests received, modulo 2^32.
    begun: AtomicU32,
    /// Number of requests responded to, modulo 2^32.
    answered: AtomicU32,
    /// Read deadlines for the large responses that the client has not finished reading.
    unread: Mutex<Vec<tokio::time::Instant>>,
    /// Whether the session must close immediately, without waiting for anything further from the client.
    pub(super) ending: AtomicBool,
    /// Whether the response in progress is a stream that ends only when the client disconnects. One flag is enough
    /// because an HTTP/1.1 session has one response at a time.
    pub(super) following: AtomicBool,
}

impl Activity {
    /// Counts a request as in progress until the returned guard is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Busy {
        self.begun.fetch_add(1, Relaxed);
        Busy(self.clone())
    }

    /// Returns whether any large response has passed its read deadline, or `None` if no large response is unread.
    fn is_late(&self) -> Option<bool> {
        let now = tokio::time::Instant::now();
        self.unread.lock().iter().map(|until| *until <= now).max()
    }
}

/// A guard that marks a request as in progress.
pub(super) struct Busy(Arc<Activity>);

impl Busy {
    /// Marks the response as a stream that ends only when the client disconnects.
    pub(super) fn mark_streaming(&self) {
        self.0.following.store(true, Relaxed);
    }

    /// Finishes the request and returns the response body. A large body is tracked as unread until its last bytes have
    /// been sent.
    pub(super) fn finish_with_body(self, answer: Bytes) -> Bytes {
        if answer.len() <= SMALL_RESPONSE {
            return answer;
        }
        let more = Duration::from_secs((answer.len() / SLOW_CLIENT_BYTES_PER_SECOND) as u64);
        let until = tokio::time::Instant::now() + READ_TIMEOUT + more;
        self.0.unread.lock().push(until);
        Bytes::from_owner(UnreadResponseBody { answer, until, activity: self.0.clone() })
    }
}

/// A response body that the client has not finished reading.
struct UnreadResponseBody {
    answer: Bytes,
    until: tokio::time::Instant,
    activity: Arc<Activity>,
}

impl AsRef<[u8]> for UnreadResponseBody {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

impl Drop for UnreadResponseBody {
    fn drop(&mut self) {
        let mut unread = self.activity.unread.lock();
        if let Some(place) = unread.iter().position(|until| *until == self.until) {
            unread.swap_remove(place);
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.following.store(false, Relaxed);
        self.0.answered.fetch_add(1, Relaxed);
    }
}

/// An interface's open sessions. The lock is taken only when a session opens or closes, and for the idle check a few
/// times a minute.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    stopping: bool,
    sessions: HashMap<u64, OpenSession>,
}

#[derive(Debug)]
struct OpenSession {
    activity: Arc<Activity>,
    end: oneshot::Sender<()>,
    seen: u32,
    since: Instant,
}

/// An open session, which counts against the interface's limits until it is dropped.
pub(super) struct Session {
    pub(super) activity: Arc<Activity>,
    /// Signals that the session must close.
    pub(super) end: oneshot::Receiver<()>,
    /// Whether the session exceeds the soft limit, in which case it receives a 503 response and is closed.
    pub(super) surplus: bool,
    pub(super) place: SessionRegistration,
}

/// A guard that keeps a session registered with its interface until it is dropped.
pub(super) struct SessionRegistration {
    id: u64,
    sessions: Arc<Sessions>,
    pub(super) interface: Arc<HttpInterface>,
    _permit: Permit,
}

impl Drop for SessionRegistration {
    fn drop(&mut self) {
        self.sessions.open.lock().sessions.remove(&self.id);
    }
}

impl Sessions {
    /// Registers a new session, or returns `None` if the hard limit has been reached.
    pub(super) fn enter(self: &Arc<Self>, interface: &Arc<HttpInterface>) -> Option<Session> {
        let permit = interface.admit_session()?;
        let activity = Arc::new(Activity::default());
        let (send, end) = oneshot::channel();
        let mut open = self.open.lock();
        let id = open.next;
        open.next += 1;
        if open.stopping {
            // The server is stopping, so signal the session to close as soon as it starts.
            let _ = send.send(());
        } else {
            let entry = OpenSession { activity: activity.clone(), end: send, seen: 0, since: Instant::now() };
            open.sessions.insert(id, entry);
        }
        let surplus = interface.is_surplus(&permit);
        let place = SessionRegistration { id, sessions: self.clone(), interface: interface.clone(), _permit: permit };
        Some(Session { activity, end, surplus, place })
    }

    /// Closes sessions that have had no request for `timeout`, and sessions whose clients have missed a read deadline.
    /// A session is not idle while it has a request in progress or its client is still reading.
    pub(super) fn end_idle(&self, timeout: Duration) {
        let now = Instant::now();
        let mut open = self.open.lock();
        let idle: Vec<u64> =
            open.sessions.iter_mut().filter_map(|(id, entry)| entry.idle(now, timeout).then_some(*id)).collect();
        for id in idle {
            if let Some(entry) = open.sessions.remove(&id) {
                // Sending fails if the session has already closed.
                let _ = entry.end.send(());
            }
        }
    }

    /// Closes all sessions. Any session opened afterwards is closed immediately.
    pub(super) fn end_all(&self) {
        let mut open = self.open.lock();
        open.stopping = true;
        for (_, entry) in open.sessions.drain() {
            let _ = entry.end.send(());
        }
    }
}

impl OpenSession {
    fn idle(&mut self, now: Instant, timeout: Duration) -> bool {
        let answered = self.activity.answered.load(Relaxed);
        let late = self.activity.is_late();
        let busy = self.activity.begun.load(Relaxed) != answered || late.is_some();
        if busy || answered != self.seen {
            (self.seen, self.since) = (answered, now);
        }
        now.duration_since(self.since) >= timeout || late == Some(true)
    }
}
