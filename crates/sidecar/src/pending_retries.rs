//! Tracks requests whose responses were lost, so that a retry can reuse the same request ID.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use connection::ClientError;
use parking_lot::Mutex;

use crate::{Result, SidecarError};

/// How long the service recognises a repeated request ID.
pub(crate) const DEDUPLICATION_WINDOW: Duration = Duration::from_secs(600);

/// Maximum number of unanswered requests to remember.
const MAX_REQUESTS: usize = 256;

/// Remembers requests whose responses were lost, if the service counts them towards a limit or budget, or records them
/// in the ledger.
///
/// When a workload asks for the same item again, the original request is repeated with the same request ID, so that it
/// takes effect only once.
#[derive(Debug, Default)]
pub(crate) struct UnansweredRequests(Mutex<BTreeMap<String, CountedRequest>>);

/// A request's ID and path, by which the service recognises a repeat and avoids counting the request twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CountedRequest {
    /// The hex request ID.
    pub(crate) id: String,
    pub(crate) path: String,
    since: Instant,
    /// Whether the service may already have processed a previous attempt.
    may_be_done: bool,
}

/// A request that is in flight.
#[derive(Debug)]
pub(crate) struct PendingRequest<'a> {
    requests: &'a UnansweredRequests,
    item: &'a str,
    pub(crate) request: CountedRequest,
    progress: AttemptStatus,
    /// Whether the request can be repeated for as long as the service remembers it, unlike that for a token.
    is_timeless: bool,
}

/// What is known about the outcome of the current attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttemptStatus {
    /// The service may have processed the attempt. This is the initial state, because the workload can cancel at any
    /// time and ask again.
    Unknown,
    /// The service did not receive the attempt, or rejected it without any effect.
    Nothing,
    Answered,
}

impl UnansweredRequests {
    /// Returns the request to send for `item`: the unanswered request if it is younger than `max_age`, and otherwise a
    /// new request.
    ///
    /// # Errors
    /// Returns [`SidecarError::Key`] if the operating system's random number generator fails.
    pub(crate) fn next<'a>(&'a self, item: &'a str, path: String, max_age: Duration) -> Result<PendingRequest<'a>> {
        let id = hex::encode(crypto::random_bytes::<16>()?);
        Ok(self.next_with_id(item, path, max_age, id))
    }

    /// Like [`Self::next`], but uses `id` if a new request is created.
    pub(crate) fn next_with_id<'a>(
        &'a self,
        item: &'a str,
        path: String,
        max_age: Duration,
        id: String,
    ) -> PendingRequest<'a> {
        let earlier = self.0.lock().remove(item);
        let earlier = earlier.filter(|earlier| earlier.since.elapsed() < max_age);
        let request = earlier.unwrap_or_else(|| CountedRequest { id, path, since: Instant::now(), may_be_done: false });
        PendingRequest {
            requests: self,
            item,
            request,
            progress: AttemptStatus::Unknown,
            is_timeless: max_age >= DEDUPLICATION_WINDOW,
        }
    }

    fn remember(&self, item: &str, request: CountedRequest) {
        let mut requests = self.0.lock();
        requests.retain(|_, earlier| earlier.since.elapsed() < DEDUPLICATION_WINDOW);
        if requests.len() < MAX_REQUESTS {
            requests.insert(item.to_owned(), request);
        }
    }
}

impl PendingRequest<'_> {
    /// Completes the attempt and returns its outcome.
    ///
    /// The request stays remembered for as long as the service may have processed it without a response arriving. A
    /// later attempt that was never sent does not change that.
    ///
    /// # Errors
    /// Returns the error in `outcome`. If this attempt was never sent but a previous attempt may have been processed,
    /// returns [`ClientError::OutcomeUnknown`] instead.
    pub(crate) fn settle<T>(mut self, outcome: Result<T>) -> Result<T> {
        self.progress = match &outcome {
            Ok(_) => AttemptStatus::Answered,
            Err(why) => progress_after(why),
        };
        if self.is_timeless && matches!(&outcome, Err(SidecarError::Service(why)) if is_withheld(why)) {
            self.request.since = Instant::now();
        }
        match outcome {
            Err(SidecarError::Service(ClientError::Unreachable { url, why })) if self.request.may_be_done => {
                Err(ClientError::OutcomeUnknown { url, request: "the repeated request".into(), why }.into())
            }
            outcome => outcome,
        }
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.request.may_be_done |= self.progress == AttemptStatus::Unknown;
        if self.request.may_be_done && self.progress != AttemptStatus::Answered {
            self.requests.remember(self.item, self.request.clone());
        }
    }
}

/// Returns whether the service has counted the request, and keeps its response until the owners have countersigned.
fn is_withheld(why: &ClientError) -> bool {
    why.code() == Some(protocol::codes::AWAITING_OWNER)
}

/// Infers from an error whether the service may have processed the attempt.
fn progress_after(why: &SidecarError) -> AttemptStatus {
    match why {
        SidecarError::Service(why) if why.is_outcome_unknown() || is_withheld(why) => AttemptStatus::Unknown,
        // Like a 4xx status, any other 503 response guarantees that the request had no effect.
        SidecarError::Service(ClientError::Refused { status: ..=499 | 503, .. }) => AttemptStatus::Nothing,
        SidecarError::Service(
            ClientError::Refused { .. } | ClientError::Malformed { .. } | ClientError::TooLong { .. },
        )
        | SidecarError::Answer(_) => AttemptStatus::Unknown,
        _ => AttemptStatus::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unsent() -> Result<()> {
        Err(ClientError::Unreachable { url: "https://127.0.0.1".into(), why: "refused".into() }.into())
    }

    fn lost() -> Result<()> {
        Err(ClientError::OutcomeUnknown {
            url: "https://127.0.0.1".into(),
            request: "POST /".into(),
            why: "closed".into(),
        }
        .into())
    }

    fn refused(status: u16) -> Result<()> {
        Err(ClientError::Refused { status, code: "X".into(), message: String::new() }.into())
    }

    /// Simulates a request for `item` with the given outcome. Returns the request ID and the error that the workload
    /// would see.
    fn ask(requests: &UnansweredRequests, item: &str, outcome: Result<()>) -> (String, Option<SidecarError>) {
        let pending = requests.next(item, format!("/{item}"), DEDUPLICATION_WINDOW).unwrap();
        let id = pending.request.id.clone();
        (id, pending.settle(outcome).err())
    }

    #[test]
    fn request_id_is_reused_until_response_arrives() {
        let requests = UnansweredRequests::default();
        let (first, _) = ask(&requests, "a", lost());
        assert_eq!(first.len(), 32);
        assert_ne!(ask(&requests, "b", Ok(())).0, first);
        // Neither a later rejection nor another lost response reveals what happened to the first attempt.
        for outcome in [lost(), unsent(), refused(403), refused(503), refused(500), Ok(())] {
            assert_eq!(ask(&requests, "a", outcome).0, first);
        }
        let next = requests.next("a", String::new(), DEDUPLICATION_WINDOW).unwrap();
        assert_ne!(next.request.id, first);
        let other = ask(&requests, "a", Ok(())).0;
        assert_ne!(other, next.request.id, "two requests at the same time are two");
    }

    #[test]
    fn request_without_effect_is_forgotten() {
        let requests = UnansweredRequests::default();
        for outcome in [unsent(), refused(403), refused(503)] {
            ask(&requests, "a", outcome);
            assert!(requests.0.lock().is_empty());
        }
    }

    #[test]
    fn unsent_retry_after_lost_response_has_unknown_outcome() {
        let requests = UnansweredRequests::default();
        let is_unknown = |outcome| {
            let why = ask(&requests, "a", outcome).1.unwrap();
            matches!(why, SidecarError::Service(why) if why.is_outcome_unknown())
        };
        assert!(!is_unknown(unsent()));
        assert!(is_unknown(lost()));
        assert!(is_unknown(unsent()));
    }

    #[test]
    fn cancelled_request_counts_as_unanswered() {
        let requests = UnansweredRequests::default();
        let given_up = requests.next("a", String::new(), DEDUPLICATION_WINDOW).unwrap().request.id.clone();
        assert_eq!(ask(&requests, "a", Ok(())).0, given_up);
    }

    #[test]
    fn old_requests_are_not_repeated() {
        let requests = UnansweredRequests::default();
        let (first, _) = ask(&requests, "a", lost());
        let next = requests.next("a", String::new(), Duration::ZERO).unwrap();
        assert_ne!(next.request.id, first);
    }

    #[test]
    fn number_of_remembered_requests_is_bounded() {
        let requests = UnansweredRequests::default();
        for number in 0..2 * MAX_REQUESTS {
            ask(&requests, &number.to_string(), lost());
        }
        assert_eq!(requests.0.lock().len(), MAX_REQUESTS);
    }
}
