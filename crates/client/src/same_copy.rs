//! Checks that a series of responses all come from one custody chain. The host can route each request to a different
//! copy of the service, and could otherwise show the gate one copy's chain and another copy's members or nodes.

use std::cell::Cell;

use http::HeaderMap;
use protocol::custody::CustodyHead;

use crate::custody_head;

struct Watch {
    expected: CustodyHead,
    other: Cell<Option<CustodyHead>>,
}

tokio::task_local! {
    static WATCH: Watch;
}

/// Runs `requests`, and also returns the head of a response that did not come from the `expected` chain, if there was
/// one. An enclosing call learns of that response too.
pub(crate) async fn watch<T>(expected: CustodyHead, requests: impl Future<Output = T>) -> (T, Option<CustodyHead>) {
    let other = Cell::new(None);
    let watching = async { (requests.await, WATCH.with(|watch| watch.other.get())) };
    let (output, other) = WATCH.scope(Watch { expected, other }, watching).await;
    // There may be no enclosing call.
    let _ = WATCH.try_with(|outer| outer.other.set(outer.other.get().or(other)));
    (output, other)
}

pub(crate) fn is_watching() -> bool {
    WATCH.try_with(|_| ()).is_ok()
}

/// Returns whether a [`watch`] is running and has seen only the expected chain, so that its results can be cached.
pub(crate) fn is_consistent() -> bool {
    WATCH.try_with(|watch| watch.other.get().is_none()).unwrap_or(false)
}

/// Records a response. Errors carry no head and are ignored, except for 404, which callers take to mean that there is
/// nothing to report.
pub(crate) fn record(status: u16, headers: &HeaderMap) {
    // The task-local value exists only inside `watch`, so a failure here is expected.
    let _ = WATCH.try_with(|watch| {
        let head = custody_head::from_headers(headers);
        if (status < 400 || status == 404) && head != watch.expected {
            watch.other.set(Some(head));
        }
    });
}

#[cfg(test)]
mod tests {
    use protocol::custody::HEADER;

    use super::*;

    #[tokio::test]
    async fn one_response_from_another_copy_is_reported_to_every_watch() {
        let [ours, theirs] = [1, 2].map(|byte| CustodyHead::default().extended(&[byte; 32]));
        let respond = |status, head: Option<CustodyHead>| {
            let header = head.map(|head| (HEADER.parse().unwrap(), head.to_string().parse().unwrap()));
            record(status, &HeaderMap::from_iter(header));
        };
        let none = Some(CustodyHead::default());
        for (status, head, expected) in [
            (200, Some(ours), None),
            (503, None, None),
            (200, Some(theirs), Some(theirs)),
            (200, None, none),
            (404, None, none),
        ] {
            let requests = async {
                respond(status, head);
                respond(200, Some(ours));
                is_consistent()
            };
            let outcome = watch(ours, watch(ours, requests)).await;
            assert_eq!(outcome, ((expected.is_none(), expected), expected), "{status} {head:?}");
        }
        assert!(!is_consistent());
    }
}
