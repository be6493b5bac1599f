//! The custody head that accompanies requests and responses. It identifies the copy of a service that responds, which the
//! service certificate does not: an old disk has the same certificate.

use http::{HeaderMap, Method};
use locks::Mutex;
use protocol::custody::{CustodyHead, HEADER};

use crate::endpoint::header;

struct Exchange {
    expected: CustodyHead,
    reported: Mutex<CustodyHead>,
}

tokio::task_local! {
    static EXCHANGE: Exchange;
}

/// Runs `request`, and also returns the custody head of the last response that it received. A response without a valid
/// head yields the head of the empty chain.
///
/// Unless `expected` is the empty chain, it is sent with every request other than a GET, and a node whose head differs
/// responds with 412 `CustodyChanged` without processing the request.
pub async fn with_custody_head<T>(expected: CustodyHead, request: impl Future<Output = T>) -> (T, CustodyHead) {
    let noting = async {
        let outcome = request.await;
        let reported = EXCHANGE.with(|exchange| *exchange.reported.lock());
        (outcome, reported)
    };
    let reported = Mutex::default();
    EXCHANGE.scope(Exchange { expected, reported }, noting).await
}

/// Returns whether the current task runs inside [`with_custody_head`].
pub(crate) fn is_noting() -> bool {
    EXCHANGE.try_with(|_| ()).is_ok()
}

/// Returns the head to send with a request.
pub(crate) fn expected(method: &Method) -> Option<CustodyHead> {
    let expected = EXCHANGE.try_with(|exchange| exchange.expected).ok();
    expected.filter(|head| head.length > 0 && method != Method::GET)
}

/// Returns the head in a response's headers, or the head of the empty chain if there is no valid one.
pub(crate) fn from_headers(headers: &HeaderMap) -> CustodyHead {
    let head = header(headers, HEADER).and_then(|head| head.parse().ok());
    head.unwrap_or_default()
}

/// Records the head in a response's headers.
pub(crate) fn record(headers: &HeaderMap) {
    // The task-local value exists only inside `with_custody_head`, so a failure here is expected.
    let _ = EXCHANGE.try_with(|exchange| {
        *exchange.reported.lock() = from_headers(headers);
    });
}
