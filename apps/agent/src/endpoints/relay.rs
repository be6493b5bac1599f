//! Requests that the application of the service answers, and proposals of a single action.

use client::{Answer, Body};
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::{
    call::Call,
    reply::{Failure, Replied, Reply},
};

/// Characters that are percent-encoded in the value of a query. The reference splits a selector before it decodes it, so
/// its colons and commas stay.
const QUERY_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':')
    .remove(b',');
/// Characters that are percent-encoded in a path: all but those of RFC 3986, section 3.3 (`pchar`).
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

/// Returns a path parameter as a segment for a path of the service. The service does not decode its paths, so this is also
/// the id by which it knows the item.
///
/// # Errors
/// 400 `InvalidInput` for an id that would change the path.
pub(super) fn id(call: &Call, name: &str) -> Result<String, Failure> {
    segment(call.param(name))
}

/// Returns an id as a segment of a path; see [`id`].
pub(super) fn segment(id: &str) -> Result<String, Failure> {
    if matches!(id, "" | "." | "..") {
        return Err(Failure::invalid("InvalidInput", format!("{id:?} is not a valid ID.")));
    }
    Ok(utf8_percent_encode(id, PATH_ESCAPED).to_string())
}

/// Replaces the parameters in braces with those of the request.
pub(super) fn fill(call: &Call, template: &str) -> Result<String, Failure> {
    let segment = |segment: &str| match segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        Some(name) => id(call, name),
        None => Ok(segment.to_owned()),
    };
    let segments: Vec<String> = template.split('/').map(segment).collect::<Result<_, _>>()?;
    Ok(segments.join("/"))
}

/// Sends a request to the application, and passes on the JSON of its answer, or nothing if that is empty. The status is 200 either way.
pub(super) async fn pass(call: &Call, method: Method, path: &str, body: Body) -> Replied {
    Ok(reply(&call.upstream.app(method, path, body).await?))
}

/// Asks the application with `GET`. `template` is a path after `/app/` that names parameters of the route in braces.
pub(super) async fn get(call: Call, template: &str) -> Replied {
    pass(&call, Method::GET, &fill(&call, template)?, Body::Empty).await
}

/// As [`get`], with `POST`, by which the service has many reads.
pub(super) async fn post(call: Call, template: &str) -> Replied {
    pass(&call, Method::POST, &fill(&call, template)?, Body::Empty).await
}

/// As [`post`], with the body of the request.
pub(super) async fn send(call: Call, template: &str) -> Replied {
    let path = fill(&call, template)?;
    let body = require_object(&call.body)?.clone();
    pass(&call, Method::POST, &path, Body::Json(body)).await
}

/// As [`get`], with a parameter of the request's query if it has one.
pub(super) async fn list(call: Call, path: &str, parameter: &str) -> Replied {
    let query = match call.query_param(parameter) {
        Some(value) => query(parameter, &value)?,
        None => String::new(),
    };
    pass(&call, Method::GET, &format!("{path}{query}"), Body::Empty).await
}

/// Returns a query with one parameter.
///
/// # Errors
/// 400 `InvalidParameter` for a value with `&` or `=`: the service decodes a query before it splits it, so they cannot be
/// escaped.
fn query(name: &str, value: &str) -> Result<String, Failure> {
    if value.contains(['&', '=']) {
        return Err(Failure::invalid(
            "InvalidParameter",
            format!("{name} cannot contain & or =."),
        ));
    }
    Ok(format!("?{name}={}", utf8_percent_encode(value, QUERY_ESCAPED)))
}

/// Returns the JSON of an answer, or nothing if it is empty.
pub(super) fn reply(answer: &Answer) -> Reply {
    if answer.body.is_empty() {
        Reply::empty(answer)
    } else {
        Reply::json(answer)
    }
}

/// Parses an answer that the agent has to understand.
///
/// # Errors
/// 502 `ServiceAnswerInvalid`.
pub(super) fn parse(answer: &Answer) -> Result<Value, Failure> {
    Ok(answer.json("the service's response")?)
}

/// Returns the body of a request.
///
/// # Errors
/// 400 `InvalidInput` if it is no JSON object.
pub(super) fn require_object(body: &Value) -> Result<&Value, Failure> {
    if body.is_object() {
        return Ok(body);
    }
    Err(Failure::invalid(
        "InvalidInput",
        "The request body must be a JSON object.",
    ))
}

/// Proposes a single action.
pub(super) async fn propose(call: &Call, name: &str, args: &Value) -> Replied {
    let proposal = json!({ "actions": [{ "name": name, "args": args }] });
    Ok(reply(&call.upstream.propose(&proposal).await?))
}
