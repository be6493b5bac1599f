//! Requests to an owner's servers, with bounded retries and bounded responses.

use std::{error::Error, fmt::Display, io, time::Duration};

use crypto::Zeroizing;
use net::proxy::Route;
use reqwest::{Body, RequestBuilder, Response, StatusCode};
use rustls::{AlertDescription, CertificateError};
use tokio::time::timeout;

use crate::{
    Cause, OwnerError, Result, Step,
    backoff::Backoff,
    network::RefusedAddress,
    retry::{Outlook, is_transient},
};

/// Maximum size of a response that is held in memory, in bytes.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Maximum time to wait for the start of a response, or for more of it.
const STALL_LIMIT: Duration = Duration::from_secs(30);
/// The lowest rate that a request's body is given time for, in bytes per second. The kernel's buffers hide its progress.
const MIN_RATE: u64 = 16 << 10;
/// Stops a server that trickles a response for ever.
const RESPONSE_LIMIT: Duration = Duration::from_secs(60);
/// S3 can take minutes to complete an upload, and sends white space meanwhile.
const COMPLETION_LIMIT: Duration = Duration::from_secs(1800);
/// Minimum length of a part of a credential that is removed from a server's message.
const MIN_FRAGMENT_CHARS: usize = 16;

const UNREACHABLE_FIX: &str =
    "Check that the address is correct, and that the server is running and can be reached from this network.";

/// A server's address as messages show it, without a query string.
type ServerName<'a> = &'a (dyn Display + Sync);

/// Sends the request that `build` returns, which must be safe to repeat. Retries while the server is unreachable or its
/// response is not [`Outlook::Final`], and returns the last response whatever its status.
pub(crate) async fn send(
    step: Step,
    server: ServerName<'_>,
    backoff: &mut Backoff,
    build: impl Fn() -> Result<RequestBuilder> + Send + Sync,
) -> Result<(Response, Outlook)> {
    let failed = |why: reqwest::Error| connection_error(step, server, &why);
    let mut has_timed_out = false;
    // Each timeout has already cost a long wait, so only the first one is retried.
    let mut after_timeout = || (!std::mem::replace(&mut has_timed_out, true)).then_some(Duration::ZERO);
    loop {
        let (client, request) = build()?.build_split();
        let request = request.map_err(failed)?;
        let size = request.body().and_then(Body::as_bytes).unwrap_or_default().len();
        let sent = timeout(STALL_LIMIT + Duration::from_secs(size as u64 / MIN_RATE), client.execute(request)).await;
        let (at_least, outcome) = match sent {
            Ok(Ok(response)) => {
                let asked = net::http::retry_after(response.headers()).unwrap_or_default();
                let (response, outlook) = classify(step, server, response).await;
                ((outlook != Outlook::Final).then_some(asked), Ok((response, outlook)))
            }
            Ok(Err(why)) if why.is_timeout() => (after_timeout(), Err(failed(why))),
            Ok(Err(why)) => (permanent_cause(&why).is_none().then_some(Duration::ZERO), Err(failed(why))),
            Err(_) => (after_timeout(), Err(stalled(step, server))),
        };
        let Some(delay) = at_least.and_then(|at_least| backoff.next_delay(at_least)) else {
            return outcome;
        };
        drop(outcome);
        tokio::time::sleep(delay).await;
    }
}

/// Sends a request that transfers no file like [`send`], and reads the response.
pub(crate) async fn exchange(
    step: Step,
    server: ServerName<'_>,
    build: impl Fn() -> Result<RequestBuilder> + Send + Sync,
) -> Result<(StatusCode, Zeroizing<Vec<u8>>)> {
    let mut backoff = Backoff::brief();
    let (response, _) = send(step, server, &mut backoff, build).await?;
    Ok((response.status(), body(step, server, response).await?))
}

/// Returns a response with its outlook. If that depends on the body, the returned response is a copy in memory.
async fn classify(step: Step, server: ServerName<'_>, response: Response) -> (Response, Outlook) {
    let status = response.status();
    if !status.is_client_error() || is_transient(status) {
        return (response, Outlook::from_response(status, &[]));
    }
    let headers = response.headers().clone();
    // The status is still worth reporting if the body is unusable.
    let body = body(step, server, response).await.unwrap_or_default();
    let mut copy = http::Response::new(body.to_vec());
    (*copy.status_mut(), *copy.headers_mut()) = (status, headers);
    (copy.into(), Outlook::from_response(status, &body))
}

/// Reads a response that is not a file.
pub(crate) async fn body(step: Step, server: ServerName<'_>, mut response: Response) -> Result<Zeroizing<Vec<u8>>> {
    let unusable = |cause, why: String| {
        let fix = "Check that the address belongs to the right server.";
        OwnerError::new(step, cause, format!("the response from {server} {why}"), fix)
    };
    let limit = if step == Step::Upload && response.status().is_success() { COMPLETION_LIMIT } else { RESPONSE_LIMIT };
    let read = async {
        let mut body = Zeroizing::new(Vec::new());
        let interrupted = |why| connection_error(step, server, &why);
        while let Some(chunk) =
            timeout(STALL_LIMIT, response.chunk()).await.map_err(|_| stalled(step, server))?.map_err(interrupted)?
        {
            if body.len() + chunk.len() > MAX_BODY_BYTES {
                return Err(unusable(Cause::Refused, format!("exceeds {MAX_BODY_BYTES} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    };
    let outcome = timeout(limit, read).await;
    outcome.unwrap_or_else(|_| Err(unusable(Cause::Unavailable, format!("took more than {limit:?}"))))
}

/// Removes `credentials` from a server's message, including any that the server has truncated or split.
pub(crate) fn redact(message: &str, credentials: &[&str]) -> String {
    let mut message = message.to_owned();
    for credential in credentials.iter().filter(|credential| !credential.is_empty()) {
        message = message.replace(credential, "…");
    }
    let is_separator = |c: char| !(c.is_ascii_alphanumeric() || "-_+/".contains(c));
    let words = message.split_inclusive(is_separator).map(|word| {
        let run = word.trim_end_matches(is_separator);
        if run.len() >= MIN_FRAGMENT_CHARS && credentials.iter().any(|credential| credential.contains(run)) {
            word.replacen(run, "…", 1)
        } else {
            word.to_owned()
        }
    });
    words.collect()
}

fn stalled(step: Step, server: ServerName<'_>) -> OwnerError {
    let detail = format!("the connection to {server} failed: it did not respond in time");
    OwnerError::new(step, Cause::Unavailable, detail, UNREACHABLE_FIX)
}

/// Describes a failed connection by its root cause only, because the outer errors contain the URL's query string.
fn connection_error(step: Step, server: ServerName<'_>, why: &reqwest::Error) -> OwnerError {
    let (cause, fix) = permanent_cause(why).unwrap_or((Cause::Unavailable, UNREACHABLE_FIX));
    let unreached = why.url().filter(|_| why.is_connect() && cause == Cause::Unavailable);
    let route = unreached.and_then(|url| Route::to_other_machine(url.as_str()).ok());
    let why = if why.is_timeout() { "it did not respond in time".to_owned() } else { net::http::root_cause(why) };
    let detail = format!("the connection to {server} failed: {why}");
    match route.filter(Route::has_proxy) {
        Some(route) => {
            let fix = "Check the proxy's address and password in HTTPS_PROXY or ALL_PROXY, and that the proxy can \
                       reach the server. To connect directly, add the server to NO_PROXY.";
            OwnerError::new(step, cause, route.explain(detail), fix).at_proxy()
        }
        None => OwnerError::new(step, cause, detail, fix),
    }
}

/// Returns the cause and the fix of a connection error that a retry would repeat.
fn permanent_cause(error: &(dyn Error + 'static)) -> Option<(Cause, &'static str)> {
    if error.is::<RefusedAddress>() {
        let fix = "Use an address at which other machines can reach the server.";
        return Some((Cause::Invalid, fix));
    }
    match error.downcast_ref() {
        // rustls has no variant for this webpki error, and passes it on.
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(why)))
            if why.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
        {
            let fix = "The server presents a CA certificate (CA:TRUE) as its own. Give it a certificate with \
                       basicConstraints=CA:FALSE, which can be self-signed.";
            return Some((Cause::Refused, fix));
        }
        Some(rustls::Error::AlertReceived(
            AlertDescription::CertificateRequired | AlertDescription::BadCertificate,
        )) => {
            let fix = "The server requires a client certificate, but cgs and clean rooms sign in with tokens. Use a \
                       listener that does not require client certificates.";
            return Some((Cause::Refused, fix));
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            let fix = "Check the address. If a private CA signed the server's certificate, specify that CA's file \
                with --ca (storage), --url-ca, --vault-ca or --key-vault-ca.";
            return Some((Cause::Refused, fix));
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            return Some((Cause::Refused, "Check that the server uses HTTPS on this port."));
        }
        _ => {}
    }
    // The `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => permanent_cause(wrapped),
        None => permanent_cause(error.source()?),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Bytes;
    use futures_util::{StreamExt as _, stream};
    use http_body_util::{BodyExt as _, Full, StreamBody};

    use super::*;

    /// Reads a response of `count` spaces that are `seconds` apart, and returns its length.
    async fn read_trickle(step: Step, seconds: u64, count: usize) -> Result<usize> {
        let spaces = stream::unfold((), move |()| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            let mut space = Full::new(Bytes::from_static(b" "));
            space.frame().await.map(|frame| (frame, ()))
        });
        let response = http::Response::new(Body::wrap(StreamBody::new(spaces.take(count))));
        body(step, &"store.example", response.into()).await.map(|body| body.len())
    }

    #[tokio::test(start_paused = true)]
    async fn d196_response_must_make_progress_and_end() {
        assert_eq!(read_trickle(Step::Upload, 10, 60).await, Ok(60));
        assert_eq!(read_trickle(Step::Unwrap, 10, 5).await, Ok(5));
        for (step, seconds, count, expected) in [
            (Step::Upload, 31, 1, "did not respond in time"),
            (Step::Upload, 7, usize::MAX, "took more than 1800s"),
            (Step::Unwrap, 7, usize::MAX, "took more than 60s"),
        ] {
            let why = read_trickle(step, seconds, count).await.unwrap_err();
            assert!(why.cause == Cause::Unavailable && why.to_string().contains(expected), "{why}");
        }
    }

    #[test]
    fn whole_and_truncated_credentials_are_redacted() {
        let token = "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhZGEtc3R1ZHkifQ.c2lnbmF0dXJlLW9mLXRoZS10b2tlbg";
        let message = format!("key=hunter2, token '{}...' for arn:aws:iam::1:role/clean-room", &token[..40]);
        assert_eq!(
            redact(&message, &[token, "hunter2", ""]),
            "key=…, token '….…...' for arn:aws:iam::1:role/clean-room"
        );
    }
}
