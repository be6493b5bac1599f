//! Forwards requests to the service's application API, and builds single-action proposals.

use client::{Answer, Body};
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
};

/// Characters that are percent-encoded in a query value. Colons and commas are not encoded, because Azure CGS splits a
/// selector before decoding it.
const QUERY_ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':').remove(b',');
/// Characters that are percent-encoded in a path: everything except `pchar` (RFC 3986, section 3.3).
const PATH_ESCAPED: &AsciiSet = &QUERY_ESCAPED
    .remove(b'!')
    .remove(b'$')
    .remove(b'&')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')')
    .remove(b'*')
    .remove(b'+')
    .remove(b';')
    .remove(b'=')
    .remove(b'@');

/// Encodes a path parameter as a segment of a service path. The service does not decode paths, so the encoded form is
/// also the item's ID in the service.
///
/// # Errors
/// Returns 400 `InvalidInput` for an ID that would alter the path.
pub(super) fn id(call: &Call, name: &str) -> Result<String, Failure> {
    segment(call.param(name))
}

/// Encodes an ID as a path segment. See [`id`].
pub(super) fn segment(id: &str) -> Result<String, Failure> {
    if matches!(id, "" | "." | "..") {
        return Err(Failure::invalid("InvalidInput", format!("{id:?} is not a valid ID.")));
    }
    Ok(utf8_percent_encode(id, PATH_ESCAPED).to_string())
}

/// Replaces each `{name}` in a path template with the request's path parameter of that name.
pub(super) fn fill(call: &Call, template: &str) -> Result<String, Failure> {
    let segment = |segment: &str| match segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        Some(name) => id(call, name),
        None => Ok(segment.to_owned()),
    };
    let segments: Vec<String> = template.split('/').map(segment).collect::<Result<_, _>>()?;
    Ok(segments.join("/"))
}

/// Forwards a request to the service's application API, and relays the JSON response or an empty body. The status is
/// 200 in both cases.
pub(super) async fn pass(call: &Call, method: Method, path: &str, body: Body) -> EndpointResult {
    Ok(reply(&call.upstream.app(method, path, body).await?))
}

/// Forwards a `GET` request to the service's application API. `template` is the path after `/app/`, with route
/// parameters in braces.
pub(super) async fn get(call: Call, template: &str) -> EndpointResult {
    pass(&call, Method::GET, &fill(&call, template)?, Body::Empty).await
}

/// Like [`get`], but uses `POST`, which the service requires for many reads.
pub(super) async fn post(call: Call, template: &str) -> EndpointResult {
    pass(&call, Method::POST, &fill(&call, template)?, Body::Empty).await
}

/// Like [`post`], but also forwards the request body.
pub(super) async fn send(call: Call, template: &str) -> EndpointResult {
    let path = fill(&call, template)?;
    let body = require_object(&call.body)?.clone();
    pass(&call, Method::POST, &path, Body::Json(body)).await
}

/// Like [`get`], but also forwards the named query parameter if the request has it.
pub(super) async fn list(call: Call, path: &str, parameter: &str) -> EndpointResult {
    let query = match call.query_param(parameter) {
        Some(value) => query(parameter, &value)?,
        None => String::new(),
    };
    pass(&call, Method::GET, &format!("{path}{query}"), Body::Empty).await
}

/// Builds a query string with a single parameter.
///
/// # Errors
/// Returns 400 `InvalidParameter` if the value contains `&` or `=`. These cannot be escaped, because the service
/// decodes a query before splitting it.
fn query(name: &str, value: &str) -> Result<String, Failure> {
    if value.contains(['&', '=']) {
        return Err(Failure::invalid("InvalidParameter", format!("{name} cannot contain & or =.")));
    }
    Ok(format!("?{name}={}", utf8_percent_encode(value, QUERY_ESCAPED)))
}

/// Converts a service response into a JSON reply, or an empty reply if the response has no body.
pub(super) fn reply(answer: &Answer) -> Reply {
    if answer.body.is_empty() { Reply::empty(answer) } else { Reply::json(answer) }
}

/// Parses a service response as JSON.
///
/// # Errors
/// Returns 502 `ServiceAnswerInvalid` if the response is not valid JSON.
pub(super) fn parse(answer: &Answer) -> Result<Value, Failure> {
    Ok(answer.json("the service's response")?)
}

/// Checks that a request body is a JSON object, and returns it.
///
/// # Errors
/// Returns 400 `InvalidInput` for any other JSON value.
pub(super) fn require_object(body: &Value) -> Result<&Value, Failure> {
    if body.is_object() {
        return Ok(body);
    }
    Err(Failure::invalid("InvalidInput", "The request body must be a JSON object."))
}

/// Submits a proposal that contains a single action.
pub(super) async fn propose(call: &Call, name: &str, args: &Value) -> EndpointResult {
    let proposal = json!({ "actions": [{ "name": name, "args": args }] });
    Ok(reply(&call.upstream.propose(&proposal).await?))
}
