//! The rules and observers that belong to one handle of a connection, and to every handle that is derived from it.

use std::{fmt::Debug, sync::Arc};

use http::Method;
use kv::TxId;
use parking_lot::Mutex;
use protocol::custody::CustodyHead;

use super::{Connection, shared_reads::SharedReads};
use crate::{Answer, Result};

/// Decides whether a request may be sent, for programs that act for several users under one identity.
pub trait RequestFilter: Debug + Send + Sync {
    /// Checks a request before it is sent. `path` starts with `/` and may include a query string.
    ///
    /// # Errors
    /// An error blocks the request and is returned to the caller instead of a response.
    fn check(&self, method: &Method, path: &str) -> Result<()>;
}

/// Collects the transaction IDs of write requests, for programs that keep an audit log of their actions.
#[derive(Debug, Clone, Default)]
pub struct WriteLog(Arc<Mutex<Vec<TxId>>>);

impl WriteLog {
    /// Returns, in order, the transactions of the requests that may have modified state.
    pub fn transactions(&self) -> Vec<TxId> {
        self.0.lock().clone()
    }
}

/// Checks that a series of responses all come from one custody chain. The host can route each request to a different
/// copy of the service, and could otherwise show the caller one copy's chain and another copy's members or nodes.
#[derive(Debug, Clone)]
pub struct CopyWatch {
    expected: CustodyHead,
    other: Arc<Mutex<Option<CustodyHead>>>,
}

impl CopyWatch {
    /// Creates a watch for the copy whose custody chain ends with `expected`.
    pub fn new(expected: CustodyHead) -> Self {
        Self { expected, other: Arc::default() }
    }

    /// Returns the head of a response that did not come from the expected chain, if there was one.
    pub fn other_copy(&self) -> Option<CustodyHead> {
        *self.other.lock()
    }

    /// Errors carry no head and are ignored, except for 404, which callers take to mean that there is nothing to report.
    fn record(&self, answer: &Answer) {
        if (answer.status < 400 || answer.status == 404) && answer.custody != self.expected {
            *self.other.lock() = Some(answer.custody);
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    filters: Vec<Arc<dyn RequestFilter>>,
    write_logs: Vec<WriteLog>,
    watches: Vec<CopyWatch>,
    expected_head: CustodyHead,
    reads: Option<Arc<SharedReads>>,
}

impl Scope {
    /// Returns the scope for the requests of another caller, who must not be served this caller's responses.
    pub(super) fn for_other_caller(&self) -> Self {
        Self { reads: None, ..self.clone() }
    }

    pub(super) fn check(&self, method: &Method, path: &str) -> Result<()> {
        self.filters.iter().try_for_each(|filter| filter.check(method, path))
    }

    /// Returns the custody head to send with a request.
    pub(super) fn expected_head(&self, method: &Method) -> Option<CustodyHead> {
        Some(self.expected_head).filter(|head| head.length > 0 && method != Method::GET)
    }

    /// A watch must see each response's custody head, and its caller depends on the order of its requests.
    pub(super) fn shared_reads(&self) -> Option<&SharedReads> {
        self.reads.as_deref().filter(|_| self.watches.is_empty() && self.expected_head.length == 0)
    }

    pub(super) fn record_response(&self, answer: &Answer) {
        self.watches.iter().for_each(|watch| watch.record(answer));
    }

    pub(super) fn record_write(&self, transaction: TxId) {
        self.write_logs.iter().for_each(|log| log.0.lock().push(transaction));
    }
}

impl Connection {
    /// Returns a handle whose requests must also pass `filter`.
    #[must_use]
    pub fn filtered(&self, filter: Arc<dyn RequestFilter>) -> Self {
        self.with_scope(|scope| scope.filters.push(filter))
    }

    /// Returns a handle whose writes are also recorded in `log`.
    #[must_use]
    pub fn logging_writes(&self, log: &WriteLog) -> Self {
        self.with_scope(|scope| scope.write_logs.push(log.clone()))
    }

    /// Returns a handle whose responses are also reported to `watch`. It shares no reads.
    #[must_use]
    pub fn watched(&self, watch: &CopyWatch) -> Self {
        self.with_scope(|scope| scope.watches.push(watch.clone()))
    }

    /// Returns a handle that sends `head` with every request other than a GET, unless the chain is empty. A node whose
    /// head differs responds with 412 `CustodyChanged` without processing the request.
    #[must_use]
    pub fn expecting(&self, head: CustodyHead) -> Self {
        self.with_scope(|scope| scope.expected_head = head)
    }

    /// Returns a handle that sends identical reads only once, until the next write on any handle. Do not poll for a
    /// change with it.
    #[must_use]
    pub fn sharing_reads(&self) -> Self {
        self.with_scope(|scope| {
            scope.reads.get_or_insert_default();
        })
    }

    /// Returns whether the handle's latest [watch](Self::watched) has seen only the expected chain, so that its results
    /// can be cached.
    pub fn is_on_one_copy(&self) -> bool {
        self.scope.watches.last().is_some_and(|watch| watch.other_copy().is_none())
    }

    fn with_scope(&self, change: impl FnOnce(&mut Scope)) -> Self {
        let mut handle = self.clone();
        change(&mut handle.scope);
        handle
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};

    use super::*;
    use crate::{Body, ClientError};

    fn connection() -> Connection {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = issue::self_signed(&key, "CN=service", &[], issue::Validity { from: 0, days: 1 }).unwrap();
        Connection::new("https://127.0.0.1:1", certificate, None).unwrap()
    }

    #[test]
    fn one_response_from_another_copy_is_reported_to_every_watch() {
        let [ours, theirs] = [1, 2].map(|byte| CustodyHead::default().extended(&[byte; 32]));
        let none = CustodyHead::default();
        let unwatched = connection();
        for (status, head, expected) in [
            (200, ours, None),
            (503, none, None),
            (200, theirs, Some(theirs)),
            (200, none, Some(none)),
            (404, none, Some(none)),
        ] {
            let [outer, inner] = [ours; 2].map(CopyWatch::new);
            let watched = unwatched.watched(&outer).watched(&inner);
            for (status, custody) in [(status, head), (200, ours)] {
                watched.scope.record_response(&Answer { custody, ..Answer::new(status, "") });
            }
            assert_eq!([outer.other_copy(), inner.other_copy()], [expected; 2], "{status} {head:?}");
            assert_eq!(watched.is_on_one_copy(), expected.is_none());
        }
        assert!(!unwatched.is_on_one_copy());
    }

    #[test]
    fn reads_are_not_shared_with_a_watch_or_another_caller() {
        let sharing = connection().sharing_reads();
        let nested = sharing.sharing_reads();
        assert!(std::ptr::eq(sharing.scope.shared_reads().unwrap(), nested.scope.shared_reads().unwrap()));
        assert!(sharing.watched(&CopyWatch::new(CustodyHead::default())).scope.shared_reads().is_none());
        assert!(sharing.without_identity().unwrap().scope.shared_reads().is_none());
        assert!(sharing.with_token(crate::Token::from_text("a.b.c").unwrap()).scope.shared_reads().is_none());
    }

    #[tokio::test]
    async fn filter_also_blocks_derived_handles_in_other_tasks() {
        #[derive(Debug)]
        struct RefuseAll;

        impl RequestFilter for RefuseAll {
            fn check(&self, _: &Method, _: &str) -> Result<()> {
                Err(ClientError::NoIdentity)
            }
        }

        let derived = connection().filtered(Arc::new(RefuseAll)).sharing_reads().without_identity().unwrap();
        let sending = tokio::spawn(async move { derived.send(Method::POST, "/app/contracts/a", Body::Empty).await });
        assert!(matches!(sending.await.unwrap(), Err(ClientError::NoIdentity)));
    }
}
