//! Requests that are repeated as the same ones, because their answers were lost.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use client::ClientError;

use crate::{Result, SidecarError};

/// Time for which the service recognises a repeated request.
pub(crate) const REPEATABLE: Duration = Duration::from_secs(600);

/// Remembered requests.
const MAX_REQUESTS: usize = 256;

/// Requests that the service counts or records, and whose answers were lost. When a program asks for the same again, the same
/// request is repeated, so that it has no second effect.
#[derive(Debug, Default)]
pub(crate) struct UnansweredRequests(Mutex<BTreeMap<String, CountedRequest>>);

/// A request, as far as the service compares it with earlier ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CountedRequest {
    /// Id, hex.
    pub(crate) id: String,
    pub(crate) path: String,
    since: Instant,
    /// Whether the service may have carried out an earlier attempt.
    may_be_done: bool,
}

/// A request on its way.
#[derive(Debug)]
pub(crate) struct PendingRequest<'a> {
    requests: &'a UnansweredRequests,
    item: &'a str,
    pub(crate) request: CountedRequest,
    progress: Progress,
}

/// What is known of the present attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The service may have carried it out. So it is at first, since the program can give up at any time, and ask again.
    Unknown,
    /// The service has not received it, or has done nothing.
    Nothing,
    Answered,
}

impl UnansweredRequests {
    /// Returns the request to send for an item: the unanswered one if it is not older than `max_age`, otherwise a new one.
    ///
    /// # Errors
    /// [`SidecarError::Key`] if the operating system has no randomness.
    pub(crate) fn next<'a>(&'a self, item: &'a str, path: String, max_age: Duration) -> Result<PendingRequest<'a>> {
        let id = hex::encode(crypto::random_bytes::<16>()?);
        Ok(self.next_with_id(item, path, max_age, id))
    }

    /// As [`Self::next`], with the id of a new request.
    pub(crate) fn next_with_id<'a>(
        &'a self,
        item: &'a str,
        path: String,
        max_age: Duration,
        id: String,
    ) -> PendingRequest<'a> {
        let earlier = self.lock().remove(item);
        let earlier = earlier.filter(|earlier| earlier.since.elapsed() < max_age);
        let request = earlier.unwrap_or_else(|| CountedRequest {
            id,
            path,
            since: Instant::now(),
            may_be_done: false,
        });
        PendingRequest {
            requests: self,
            item,
            request,
            progress: Progress::Unknown,
        }
    }

    fn remember(&self, item: &str, request: CountedRequest) {
        let mut requests = self.lock();
        requests.retain(|_, earlier| earlier.since.elapsed() < REPEATABLE);
        if requests.len() < MAX_REQUESTS {
            requests.insert(item.to_owned(), request);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, CountedRequest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PendingRequest<'_> {
    /// Ends the request, and returns its outcome. It is remembered while the service may have carried it out without an answer; an
    /// attempt that was not sent does not change that.
    ///
    /// # Errors
    /// Those of the outcome; [`ClientError::OutcomeUnknown`] for an attempt that was not sent after one that may have been carried out.
    pub(crate) fn settle<T>(mut self, outcome: Result<T>) -> Result<T> {
        self.progress = match &outcome {
            Ok(_) => Progress::Answered,
            Err(why) => progress_after(why),
        };
        match outcome {
            Err(SidecarError::Service(ClientError::Unreachable { url, why })) if self.request.may_be_done => {
                Err(ClientError::OutcomeUnknown {
                    url,
                    request: "the repeated request".into(),
                    why,
                    look: None,
                }
                .into())
            }
            outcome => outcome,
        }
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.request.may_be_done |= self.progress == Progress::Unknown;
        if self.request.may_be_done && self.progress != Progress::Answered {
            self.requests.remember(self.item, self.request.clone());
        }
    }
}

/// Returns what an error tells of the attempt.
fn progress_after(why: &SidecarError) -> Progress {
    match why {
        SidecarError::Service(why) if why.is_outcome_unknown() => Progress::Unknown,
        // A refusal with 503 says that nothing was done.
        SidecarError::Service(ClientError::Refused {
            status: ..=499 | 503, ..
        }) => Progress::Nothing,
        SidecarError::Service(
            ClientError::Refused { .. } | ClientError::Malformed { .. } | ClientError::TooLong { .. },
        )
        | SidecarError::Answer(_) => Progress::Unknown,
        _ => Progress::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unsent() -> Result<()> {
        Err(ClientError::Unreachable {
            url: "https://127.0.0.1".into(),
            why: "refused".into(),
        }
        .into())
    }

    fn lost() -> Result<()> {
        Err(ClientError::OutcomeUnknown {
            url: "https://127.0.0.1".into(),
            request: "POST /".into(),
            why: "closed".into(),
            look: None,
        }
        .into())
    }

    fn refused(status: u16) -> Result<()> {
        Err(ClientError::Refused {
            status,
            code: "X".into(),
            message: String::new(),
        }
        .into())
    }

    /// Sends a request for an item; returns its id, and the error that the program gets.
    fn ask(requests: &UnansweredRequests, item: &str, outcome: Result<()>) -> (String, Option<SidecarError>) {
        let pending = requests.next(item, format!("/{item}"), REPEATABLE).unwrap();
        let id = pending.request.id.clone();
        (id, pending.settle(outcome).err())
    }

    #[test]
    fn a_request_is_repeated_until_it_is_answered() {
        let requests = UnansweredRequests::default();
        let (first, _) = ask(&requests, "a", lost());
        assert_eq!(first.len(), 32);
        assert_ne!(ask(&requests, "b", Ok(())).0, first);
        // Neither a refusal nor silence tells what became of the first attempt.
        for outcome in [lost(), unsent(), refused(403), refused(503), refused(500), Ok(())] {
            assert_eq!(ask(&requests, "a", outcome).0, first);
        }
        let next = requests.next("a", String::new(), REPEATABLE).unwrap();
        assert_ne!(next.request.id, first);
        let other = ask(&requests, "a", Ok(())).0;
        assert_ne!(other, next.request.id, "two requests at the same time are two");
    }

    #[test]
    fn a_request_that_was_never_carried_out_is_forgotten() {
        let requests = UnansweredRequests::default();
        for outcome in [unsent(), refused(403), refused(503)] {
            ask(&requests, "a", outcome);
            assert!(requests.lock().is_empty());
        }
    }

    #[test]
    fn a_program_hears_that_an_earlier_attempt_may_have_been_carried_out() {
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
    fn a_request_that_its_program_does_not_await_is_unanswered() {
        let requests = UnansweredRequests::default();
        let given_up = requests
            .next("a", String::new(), REPEATABLE)
            .unwrap()
            .request
            .id
            .clone();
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
    fn few_requests_are_remembered() {
        let requests = UnansweredRequests::default();
        for number in 0..2 * MAX_REQUESTS {
            ask(&requests, &number.to_string(), lost());
        }
        assert_eq!(requests.lock().len(), MAX_REQUESTS);
    }
}
