//! Endpoints for the records that clean rooms write: events and budget charges.

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use client::{Answer, Body};
use http::Method;
use protocol::JsonFields as _;
use serde_json::{Value, json};

use super::relay::{id, parse};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/events" => list;
    GET "/contracts/{id}/charges" => list_charges;
};

/// Maximum time to wait for the service to load historical entries.
const LOADING_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RETRY_AFTER_SECONDS: u64 = 3;
/// Part of the query string with which the Azure CLI requests the events for an ID. The CLI prepends `all` to the ID,
/// so this prefix identifies such a query.
const PREFIXED_ID: &str = "&id=all";

/// Returns the latest event for an ID, or one page of a range of events. The query string is forwarded as received.
async fn list(call: Call) -> EndpointResult {
    let path = format!("contracts/{}/events", id(&call, "id")?);
    let mut answer = load(&call, &path, &call.query).await?;
    if answer.status != 202
        && is_empty(&parse(&answer)?)
        && let Some(query) = without_prefix(&call.query)
    {
        answer = load(&call, &path, &query).await?;
    }
    page(&answer)
}

/// Returns one page of budget charges. The query string is forwarded as received.
async fn list_charges(call: Call) -> EndpointResult {
    let path = format!("contracts/{}/charges", id(&call, "id")?);
    page(&load(&call, &path, &call.query).await?)
}

fn page(answer: &Answer) -> EndpointResult {
    if answer.status == 202 {
        let message = "The service is still loading the entries. Try again in a few seconds.";
        let body = json!({ "error": { "code": "EventsNotLoaded", "message": message } });
        let reply = Reply::value(&body).with_transaction_of(answer);
        return Ok(reply.with_status(StatusCode::ACCEPTED));
    }
    let mut page = parse(answer)?;
    rewrite_next_link(&mut page);
    Ok(Reply::value(&page).with_transaction_of(answer))
}

/// Rewrites a page's `nextLink` from a service path to an agent path, because clients follow the link through the
/// agent.
pub(super) fn rewrite_next_link(page: &mut Value) {
    if let Some(Value::String(link)) = page.get_mut("nextLink")
        && let Some(path) = link.strip_prefix("/app")
    {
        *link = path.to_owned();
    }
}

/// Polls until the service has loaded the entries, which can be slow if it must rebuild its index. The response has
/// status 202 if loading does not finish in time.
pub(super) async fn load(call: &Call, path: &str, query: &str) -> Result<Answer, Failure> {
    let started = Instant::now();
    let separator = if query.is_empty() { "" } else { "?" };
    let path = format!("{path}{separator}{query}");
    loop {
        let answer = call.upstream.app(Method::GET, &path, Body::Empty).await?;
        if answer.status != 202 || started.elapsed() > LOADING_TIMEOUT {
            return Ok(answer);
        }
        let seconds = answer.retry_after.unwrap_or(1).clamp(1, MAX_RETRY_AFTER_SECONDS);
        tokio::time::sleep(Duration::from_secs(seconds)).await;
    }
}

fn is_empty(events: &Value) -> bool {
    let has_events = !events.list("value").is_empty();
    !has_events && events.get("nextLink").is_none()
}

/// Removes the `all` that the Azure CLI prepends to an event ID. Returns `None` if the query does not have that form.
fn without_prefix(query: &str) -> Option<String> {
    let id = query.strip_prefix(PREFIXED_ID).filter(|id| !id.is_empty() && !id.starts_with('&'))?;
    Some(format!("&id={id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_azure_cli_id_prefix_is_removed() {
        for (query, meant) in [
            ("&id=alle1&scope=sc&from_seqno=1", Some("&id=e1&scope=sc&from_seqno=1")),
            ("&id=alle1", Some("&id=e1")),
            ("id=alle1", None),
            ("&id=all", None),
            ("&id=all&from_seqno=1", None),
            ("&from_seqno=1", None),
        ] {
            assert_eq!(without_prefix(query).as_deref(), meant, "{query}");
        }
    }

    #[test]
    fn eventless_page_with_next_link_is_not_empty() {
        assert!(is_empty(&json!({"value": []})));
        assert!(!is_empty(&json!({"value": [{}]})));
        assert!(!is_empty(&json!({"value": [], "nextLink": "/app/…"})));
    }
}
