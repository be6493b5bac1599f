//! Routes for clients that speak a third-party protocol: Confidential Containers pods and dstack key management
//! services.

use std::sync::LazyLock;

use application::{dstack, key_broker};
use handler::ApiError;
use http::HeaderMap;
use serde_json::json;

use super::{
    ApiRoute, RouteHandler,
    RouteMethod::{Get, Post},
    app::{APP, AUTHENTICATED, MEMBERS, attested, get},
};
use crate::server::http::ErrorForm;

/// Path prefix of the key broker (KBS) protocol.
const PREFIX: &str = "/kbs/";

/// Request headers that are passed to the key broker handlers as parameters of the same name.
const HEADERS: [&str; 2] = ["authorization", "cookie"];

/// Returns whether `path` (without its actor prefix) belongs to the key broker protocol.
///
/// Key broker routes use their own error format. Their requests are always forwarded instead of redirected, because
/// clients will not send their token to a different host or port.
pub(crate) fn is_key_broker(path: &str) -> bool {
    path.starts_with(PREFIX)
}

/// Returns the request headers that a key broker handler reads as parameters. Repeated headers are joined, because
/// HTTP/2 allows a separate header for each cookie (RFC 9113 section 8.2.3).
pub(crate) fn header_parameters(path: &str, headers: &HeaderMap) -> Vec<(&'static str, String)> {
    if !is_key_broker(path) {
        return Vec::new();
    }
    let text = |name: &'static str| {
        let values: Vec<&str> = headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect();
        (!values.is_empty()).then(|| (name, values.join("; ")))
    };
    HEADERS.into_iter().filter_map(text).collect()
}

/// The error format that key broker clients expect. They log the `detail` field, and log nothing from a body in any
/// other format.
pub(crate) const ERRORS: ErrorForm =
    ErrorForm { content_type: "application/json", body: |error| error_body(error).into() };

fn error_body(error: &ApiError) -> String {
    let kind = format!("https://github.com/confidential-containers/kbs/errors/{}", error.code);
    json!({ "type": kind, "detail": error.message }).to_string()
}

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        attested(Post, "/kbs/v0/auth", key_broker::begin_session)
            .request("PodSession")
            .response("PodChallenge")
            .errors(&[401])
            .with_proof()
            .summary("Starts a session for a Confidential Containers pod (KBS protocol 0.4.0)."),
        attested(Post, "/kbs/v0/attest", key_broker::attest)
            .request("PodEvidence")
            .response("PodToken")
            .errors(&[401])
            .with_proof()
            .summary("Verifies a pod's evidence and returns a token that certifies its session key."),
        attested(Get, "/kbs/v0/resource/{contractId}/{type}/{tag}", key_broker::get_resource)
            .response("PodResource")
            .errors(&[401, 409])
            .with_proof()
            .summary("Releases a contract's resource to a pod, encrypted with the pod's session key."),
        attested(Post, "/kbs/v0/resource/{contractId}/{type}/{tag}", key_broker::put_resource)
            .auth(AUTHENTICATED)
            .query(&["if_unchanged_since"])
            .errors(&[412])
            .summary(
                "Stores the request body as a resource for a contract's pods. The resource is stored as a secret named \
             `{type}.{tag}`, which belongs to the caller.",
            ),
        get("/pods/authority", key_broker::get_authority).summary(
            "Returns the certificate that pods use to authenticate the service. Include the certificate in each \
             pod's init data.",
        ),
        attested(Post, "/pods/authority", key_broker::create_authority)
            .auth(MEMBERS)
            .summary("Returns the CA certificate that pods trust, creating the authority first if necessary."),
        attested(Post, "/pods/authority/next", key_broker::prepare_authority).auth(MEMBERS).summary(
            "Returns the certificate of a new CA for pods, creating it first if necessary. The service switches \
                 to it once the members accept it as the CA bundle `cgs-pod-authority`.",
        ),
        attested(Post, "/bootAuth/app", dstack::authorise_application)
            .request("DstackBoot")
            .response("DstackDecision")
            .public()
            .summary(
                "Decides whether a dstack application receives its keys. cgs looks for a contract whose attestation \
                 policy allows the application.",
            ),
        attested(Post, "/bootAuth/kms", dstack::authorise_key_service)
            .request("DstackBoot")
            .response("DstackDecision")
            .public()
            .summary(
                "Decides whether a dstack key management service receives its root keys. cgs looks for a contract \
                 whose attestation policy allows the request.",
            ),
        ApiRoute::new(APP, Get, "/", RouteHandler::Read(&dstack::get_metadata))
            .response("DstackMetadata")
            .public()
            .summary(
                "Returns the metadata that a dstack key management service displays. Use this route if the key \
                 management service is not tied to one contract.",
            ),
        ApiRoute::new(APP, Get, "/contracts/{contractId}/dstack", RouteHandler::Read(&dstack::get_metadata))
            .response("DstackMetadata")
            .public()
            .summary("Returns the metadata that a dstack key management service displays."),
        attested(Post, "/contracts/{contractId}/dstack/bootAuth/app", dstack::authorise_application)
            .request("DstackBoot")
            .response("DstackDecision")
            .public()
            .summary(
                "Decides whether a dstack application receives its keys, based on the contract's attestation policy.",
            ),
        attested(Post, "/contracts/{contractId}/dstack/bootAuth/kms", dstack::authorise_key_service)
            .request("DstackBoot")
            .response("DstackDecision")
            .public()
            .summary(
                "Decides whether a dstack key management service receives its root keys, based on the contract's \
             attestation policy.",
            ),
    ]
});

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn header_parameters_and_error_format_are_specific_to_key_broker() {
        let mut headers = HeaderMap::new();
        for cookie in ["a=b", "c=d"] {
            headers.append(http::header::COOKIE, HeaderValue::from_static(cookie));
        }
        assert_eq!(header_parameters("/kbs/v0/auth", &headers), [("cookie", "a=b; c=d".to_owned())]);
        assert_eq!(header_parameters("/contracts", &headers), []);
        let body = error_body(&ApiError::forbidden("ContractDisabled", "No."));
        let expected =
            r#"{"type":"https://github.com/confidential-containers/kbs/errors/ContractDisabled","detail":"No."}"#;
        assert_eq!(body, expected);
    }
}
