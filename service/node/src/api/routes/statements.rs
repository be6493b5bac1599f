//! Transparency ledger routes. The paths follow the SCITT Reference APIs (SCRAPI), and other tools request them without
//! the `/app` prefix.

use std::sync::LazyLock;

use application::statements;
use bytes::Bytes;
use crypto::cose;
use http::{HeaderMap, header};

use super::{
    ApiRoute, Guarantee, ReceiptFormat, RouteHandler,
    RouteMethod::{Get, Post},
    ServedAfterRestart::Nobody,
    app::{APP, AUTHENTICATED, get},
};
use crate::{
    api::{
        authn::AuthnPolicy::{self, MemberCert, NoAuth},
        node::statements as ledger,
    },
    server::http::ErrorForm,
};

/// Admits members, and also publishers, who are authenticated by their signed statement alone.
const ISSUERS: &[AuthnPolicy] = &[MemberCert, NoAuth];

/// Content type of a receipt response.
const COSE: &str = "application/cose";

/// The error format that SCRAPI uses: concise problem details (RFC 9290).
const PROBLEMS: ErrorForm = ErrorForm {
    content_type: "application/concise-problem-details+cbor",
    body: |error| Bytes::from(cose::problem_details(error.code, &error.message).unwrap_or_default()),
};

/// Returns the SCRAPI error format if the request is for a transparency ledger path and accepts COSE or CBOR but not
/// JSON.
pub(crate) fn error_form(path: &str, headers: &HeaderMap) -> Option<ErrorForm> {
    let is_of_ledger = path.starts_with("/entries") || path.starts_with("/.well-known/");
    let mut accepted = headers.get_all(header::ACCEPT).iter().peekable();
    accepted.peek()?;
    let reads_json = |kind: &str| kind.contains("json") || kind.contains('*');
    let is_binary = accepted.all(|kind| kind.to_str().is_ok_and(|kind| !reads_json(kind)));
    (is_of_ledger && is_binary).then_some(PROBLEMS)
}

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        ApiRoute::new(APP, Post, "/entries", RouteHandler::Waiting(ledger::register))
            .auth(ISSUERS)
            .after_restart(Nobody)
            .guarantee(Guarantee::Committed)
            .query(&["waitForCommit"])
            .message()
            .content_type(COSE)
            .or_redirect(201, 303)
            .with_proof()
            .summary(
                "Registers a signed statement and returns the path of its receipt in `location`. Any receipts in \
                 the statement's unprotected header are dropped.",
            ),
        get("/entries", statements::list)
            .query(&["subject", "to_seqno"])
            .summary("Lists the registered statements, newest first, optionally filtered by `subject`."),
        ApiRoute::new(
            APP,
            Get,
            "/entries/{entryId}",
            RouteHandler::Receipt(ReceiptFormat::Registration),
        )
        .on_primary()
        .content_type(COSE)
        .or_redirect(200, 302)
        .public()
        .summary(
            "Returns the receipt for a registered statement as a COSE message. The entry ID is the ID of the \
             transaction that registered it.",
        ),
        ApiRoute::new(
            APP,
            Get,
            "/entries/{entryId}/statement",
            RouteHandler::Receipt(ReceiptFormat::Statement),
        )
        .on_primary()
        .content_type(COSE)
        .or_redirect(200, 302)
        .summary("Returns a transparent statement, which is a registered statement together with its receipt."),
        ApiRoute::new(
            APP,
            Post,
            "/proposals/{proposalId}/statement",
            RouteHandler::Waiting(ledger::decision),
        )
        .auth(AUTHENTICATED)
        .after_restart(Nobody)
        .guarantee(Guarantee::Committed)
        .content_type(COSE)
        .or_redirect(200, 303)
        .errors(&[409])
        .summary("Returns a transparent statement in which the service confirms that the members accepted a proposal."),
        ApiRoute::new(APP, Get, "/.well-known/scitt-keys", RouteHandler::Node(&ledger::keys))
            .served_while_closed()
            .content_type("application/cbor")
            .public()
            .summary(
                "Returns the receipt verification keys as a COSE key set, including keys that were used before a \
                 recovery.",
            ),
        ApiRoute::new(
            APP,
            Get,
            "/.well-known/scitt-keys/{keyId}",
            RouteHandler::Node(&ledger::key),
        )
        .served_while_closed()
        .content_type("application/cbor")
        .errors(&[404])
        .public()
        .summary("Returns the key that a receipt refers to, as a COSE key."),
        ApiRoute::new(
            APP,
            Get,
            "/.well-known/transparency-configuration",
            RouteHandler::Node(&ledger::configuration),
        )
        .served_while_closed()
        .content_type("application/cbor")
        .public()
        .summary(
            "Returns the issuer name that the service uses in receipts and the URL of the receipt verification keys.",
        ),
        ApiRoute::new(APP, Get, "/jwks", RouteHandler::Node(&ledger::json_keys))
            .served_while_closed()
            .response("LedgerKeys")
            .public()
            .summary("Returns the receipt verification keys as a JSON Web Key Set."),
    ]
});

#[cfg(test)]
mod tests {
    use handler::ApiError;
    use http::HeaderValue;

    use super::*;

    #[test]
    fn ledger_clients_without_json_get_problem_details() {
        let form = |path: &str, accepted: &'static str| {
            let accepted = HeaderValue::from_static(accepted);
            error_form(path, &HeaderMap::from_iter([(header::ACCEPT, accepted)])).is_some()
        };
        assert!(form("/entries/2.4", "application/cose"));
        assert!(form("/.well-known/scitt-keys/x", "application/cbor"));
        assert!(!form("/entries", "*/*"));
        assert!(!form("/entries", "application/json, application/cose"));
        assert!(!form("/contracts", "application/cose"));
        assert!(error_form("/entries", &HeaderMap::new()).is_none());
        // The expected body is the CBOR encoding of the map `{-1: "No", -2: "no."}`.
        let body = (PROBLEMS.body)(&ApiError::forbidden("No", "no."));
        assert_eq!(&body[..], b"\xa2\x20\x62No\x21\x63no.");
    }
}
