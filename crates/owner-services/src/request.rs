//! Requests to an owner's servers, with bounded retries and bounded responses.

use std::{error::Error, fmt::Display, io, time::Duration};

use crypto::Zeroizing;
use net::proxy::Route;
use reqwest::{RequestBuilder, Response, StatusCode};
use rustls::{AlertDescription, CertificateError};

use crate::{Cause, OwnerError, Result, Step, backoff::Backoff, network::RefusedAddress};

/// Maximum size of a response that is held in memory, in bytes.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Time limit for a request that transfers no file.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum length of a part of a credential that is removed from a server's message.
const MIN_FRAGMENT_CHARS: usize = 16;

/// A server's address as messages show it, without a query string.
type ServerName<'a> = &'a (dyn Display + Sync);

/// Sends the request that `build` returns, which must be safe to repeat. Retries while the server is unreachable or
/// overloaded, and returns the last response whatever its status.
pub(crate) async fn send(
    step: Step,
    server: ServerName<'_>,
    backoff: &mut Backoff,
    build: impl Fn() -> Result<RequestBuilder> + Send + Sync,
) -> Result<Response> {
    let mut has_timed_out = false;
    loop {
        let outcome = build()?.send().await;
        let at_least = match &outcome {
            Ok(response) if is_transient(response.status()) => {
                Some(net::proxy::retry_after(response.headers()).unwrap_or_default())
            }
            // Each timeout has already cost a long wait, so only the first one is retried.
            Err(why) if why.is_timeout() => (!std::mem::replace(&mut has_timed_out, true)).then_some(Duration::ZERO),
            Err(why) if permanent_cause(why).is_none() => Some(Duration::ZERO),
            _ => None,
        };
        let Some(delay) = at_least.and_then(|at_least| backoff.next_delay(at_least)) else {
            return outcome.map_err(|why| connection_error(step, server, &why));
        };
        drop(outcome);
        tokio::time::sleep(delay).await;
    }
}

/// Sends a sign-in request like [`send`], and reads the response. Identity providers report some brief failures with a
/// client error's status, so the request is also repeated if `should_retry` recognises the error in the body.
pub(crate) async fn sign_in(
    step: Step,
    server: ServerName<'_>,
    build: impl Fn() -> Result<RequestBuilder> + Send + Sync,
    should_retry: fn(&[u8]) -> bool,
) -> Result<(StatusCode, Zeroizing<Vec<u8>>)> {
    let mut backoff = Backoff::BRIEF;
    loop {
        let response = send(step, server, &mut backoff, &build).await?;
        let status = response.status();
        let body = body(step, server, response).await?;
        let retries = status.is_client_error() && !is_transient(status) && should_retry(&body);
        match backoff.next_delay(Duration::ZERO).filter(|_| retries) {
            Some(delay) => tokio::time::sleep(delay).await,
            None => return Ok((status, body)),
        }
    }
}

/// Returns whether a status means that the same request can succeed later.
pub(crate) fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504)
}

/// Reads a response that is not a file.
pub(crate) async fn body(step: Step, server: ServerName<'_>, mut response: Response) -> Result<Zeroizing<Vec<u8>>> {
    let unusable = |cause, why: String| {
        let fix = "Check that the address belongs to the right server.";
        OwnerError::new(step, cause, format!("the response from {server} {why}"), fix)
    };
    let read = async {
        let mut body = Zeroizing::new(Vec::new());
        let interrupted = |why| connection_error(step, server, &why);
        while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
            if body.len() + chunk.len() > MAX_BODY_BYTES {
                return Err(unusable(Cause::Refused, format!("exceeds {MAX_BODY_BYTES} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    };
    let outcome = tokio::time::timeout(TIMEOUT, read).await;
    outcome.unwrap_or_else(|_| Err(unusable(Cause::Unavailable, format!("took more than {TIMEOUT:?}"))))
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

/// Describes a failed connection by its root cause only, because the outer errors contain the URL's query string.
fn connection_error(step: Step, server: ServerName<'_>, why: &reqwest::Error) -> OwnerError {
    let (cause, fix) = permanent_cause(why).unwrap_or((
        Cause::Unavailable,
        "Check that the address is correct, and that the server is running and can be reached from this network.",
    ));
    let unreached = why.url().filter(|_| why.is_connect() && cause == Cause::Unavailable);
    let route = unreached.and_then(|url| Route::to_other_machine(url.as_str()).ok());
    let why = if why.is_timeout() { "it did not respond in time".to_owned() } else { net::proxy::root_cause(why) };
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
    use super::*;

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
