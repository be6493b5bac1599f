//! Deprecated route aliases (D29). They cover:
//!
//! - paths from previous versions of Azure CGS and its published API description
//! - paths that Azure CGS has removed but its clients still call
//! - paths that CCF has renamed
//!
//! Two old routes could not be kept. Azure CGS itself responds to `GET /contracts/{contractId}` with 405. A `POST` to a
//! delegate used to set the delegate's policy, but now reads it.

use super::{
    ApiRoute,
    RouteMethod::{self, Get, Head, Post, Put},
    app, gov,
};

const DELEGATE: &str = "/contracts/{contractId}/cleanroompolicy/delegates/{delegateType}/{delegateId}";
const SECRET_POLICY: &str = "/contracts/{contractId}/secrets/{secretId}/cleanroompolicy";
const SUBJECT_POLICY: &str = "/contracts/{contractId}/oauth/federation/subjects/{subjectName}/cleanroompolicy";
const CONTRACT_STATUS: &str = "/contracts/{contractId}/runtimeoptions/{option}/status";
const DOCUMENT_ENABLE: &str = "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/enable";
const DOCUMENT_DISABLE: &str = "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/disable";
const DOCUMENT_STATUS: &str = "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/status";

type Endpoint = (RouteMethod, &'static str);

/// Pairs each deprecated `/app` endpoint with the route that replaces it.
const ALIASES: &[(Endpoint, Endpoint)] = &[
    // Consent and runtime options.
    ((Post, "/contracts/{contractId}/checkstatus/{option}"), (Post, CONTRACT_STATUS)),
    ((Post, "/contracts/{contractId}/consentcheck/{option}"), (Post, CONTRACT_STATUS)),
    ((Post, "/contracts/{contractId}/enable"), (Post, "/contracts/{contractId}/runtimeoptions/{option}/enable")),
    ((Post, "/contracts/{contractId}/disable"), (Post, "/contracts/{contractId}/runtimeoptions/{option}/disable")),
    ((Post, "/runtimeoptions/checkstatus/{option}"), (Post, "/runtimeoptions/{option}/status")),
    ((Post, "/contracts/{contractId}/userdocuments/{documentId}/consentcheck/{option}"), (Post, DOCUMENT_STATUS)),
    ((Post, "/userdocuments/{documentId}/checkstatus/{option}"), (Post, DOCUMENT_STATUS)),
    ((Post, "/userdocuments/{documentId}/runtimeoptions/{option}/enable"), (Post, DOCUMENT_ENABLE)),
    ((Post, "/userdocuments/{documentId}/runtimeoptions/{option}/disable"), (Post, DOCUMENT_DISABLE)),
    // Documents.
    ((Get, "/memberdocuments"), (Get, "/contracts/{contractId}/memberdocuments")),
    ((Put, "/memberdocuments/{documentId}"), (Put, "/contracts/{contractId}/memberdocuments/{documentId}")),
    ((Get, "/memberdocuments/{documentId}"), (Post, "/contracts/{contractId}/memberdocuments/{documentId}")),
    (
        (Post, "/contracts/{contractId}/acceptedMemberDocuments/{documentId}"),
        (Post, "/contracts/{contractId}/memberdocuments/accepted/{documentId}"),
    ),
    ((Get, "/userdocuments"), (Get, "/contracts/{contractId}/userdocuments")),
    ((Put, "/userdocuments/{documentId}"), (Put, "/contracts/{contractId}/userdocuments/{documentId}")),
    ((Get, "/userdocuments/{documentId}"), (Post, "/contracts/{contractId}/userdocuments/{documentId}")),
    (
        (Post, "/contracts/{contractId}/acceptedUserDocuments/{documentId}"),
        (Post, "/contracts/{contractId}/userdocuments/accepted/{documentId}"),
    ),
    // Delegate policies. Azure CGS clients still read the policies of secrets and federation subjects at these paths.
    ((Get, SECRET_POLICY), (Post, DELEGATE)),
    ((Post, SECRET_POLICY), (Put, DELEGATE)),
    ((Get, SUBJECT_POLICY), (Post, DELEGATE)),
    ((Post, SUBJECT_POLICY), (Put, DELEGATE)),
    ((Get, DELEGATE), (Post, DELEGATE)),
    // Deprecated `GET` aliases for read endpoints that use `POST`.
    ((Get, "/contracts/{contractId}/cleanroompolicy"), (Post, "/contracts/{contractId}/cleanroompolicy")),
    ((Get, "/contracts/{contractId}/deploymentspec"), (Post, "/contracts/{contractId}/deploymentspec")),
    ((Get, "/contracts/{contractId}/deploymentinfo"), (Post, "/contracts/{contractId}/deploymentinfo")),
    ((Get, "/contracts/{contractId}/ca/info"), (Post, "/contracts/{contractId}/ca/status")),
    ((Get, "/oidc/issuerInfo"), (Post, "/oidc/issuerInfo")),
    ((Get, "/users/identities/{identityId}"), (Post, "/users/identities/{identityId}")),
    ((Get, "/users/invitations/{invitationId}"), (Post, "/users/invitations/{invitationId}")),
    ((Get, "/users/proposals/{proposalId}"), (Post, "/users/proposals/{proposalId}")),
    ((Get, "/users/proposals/{proposalId}/status"), (Post, "/users/proposals/{proposalId}/status")),
    ((Post, "/contracts/{contractId}/users/isactive"), (Post, "/users/identities/self/status")),
];

/// Pairs each `/node` endpoint that CCF used before version 7.0 with the route that replaces it.
const NODE_ALIASES: &[(Endpoint, Endpoint)] = &[
    ((Get, "/ledger-chunk"), (Get, "/ledger_chunk")),
    ((Head, "/ledger-chunk"), (Head, "/ledger_chunk")),
    ((Get, "/ledger-chunk/{chunk_name}"), (Get, "/ledger_chunk/{chunk_name}")),
    ((Head, "/ledger-chunk/{chunk_name}"), (Head, "/ledger_chunk/{chunk_name}")),
    ((Get, "/ledger-chunk/committed_prefix/{chunk_name}"), (Get, "/ledger_chunk/committed_prefix/{chunk_name}")),
    ((Head, "/ledger-chunk/committed_prefix/{chunk_name}"), (Head, "/ledger_chunk/committed_prefix/{chunk_name}")),
];

/// Returns a route for each alias. An alias route is a copy of its target with a different method, path and summary.
pub(super) fn routes() -> Vec<ApiRoute> {
    let of_node = NODE_ALIASES.iter().filter_map(|alias| route(alias, &gov::NODE_ROUTES, "/node"));
    ALIASES.iter().filter_map(|alias| route(alias, &app::ROUTES, "/app")).chain(of_node).collect()
}

fn route(((verb, path), target): &(Endpoint, Endpoint), routes: &[ApiRoute], actor: &str) -> Option<ApiRoute> {
    let route = routes.iter().find(|route| (route.verb, route.path) == *target)?;
    let summary = format!("Deprecated alias for `{} {actor}{}`.", route.verb.name(), route.path);
    // Leaking the summary is fine, because the route table lives as long as the process.
    Some(ApiRoute { verb: *verb, path, summary: summary.leak(), ..route.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_alias_has_a_route() {
        assert_eq!(routes().len(), ALIASES.len() + NODE_ALIASES.len());
    }
}
