//! Routes of the application API (`/app`).

use std::sync::LazyLock;

use application::{
    AttestedContext, AttestedOutput, AttestedResult,
    attested::release,
    ca, changes, contracts, countersigning, delegates, deposits, documents,
    dry_run::DryRun,
    events, evidence,
    history::{HistoryEndpoint, LedgerHandler, LedgerHistory, TypedLedgerHandler},
    inbox, invitations, log, member_list, oidc, permissions, profiles, proposals, release_policy, runtime_options,
    secrets, signing, stale_keys, user_proposals,
};
use handler::{Caller, Input, Output, ResponseSchema};
use kv::Tx;
use protocol::{api::DryRunResult, countersigning::ChainQuery};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{
    Actor, ApiRoute, BodySchema, Guarantee, RouteHandler,
    RouteMethod::{self, Get, Post, Put},
    ServedAfterRestart::{Authenticated, Everyone, Nobody},
    TypedAttestedHandler, TypedBodyHandler, TypedTxHandler,
};
use crate::api::{
    authn::AuthnPolicy::{self, Jwt, MemberCert, NoAuth, UserCert},
    node,
};

pub(super) const APP: &[Actor] = &[Actor::App];
/// Admits members, and users who authenticate with a certificate or a token.
pub(in crate::api) const AUTHENTICATED: &[AuthnPolicy] = &[MemberCert, UserCert, Jwt];
/// Authentication policies that admit members and users, and also anonymous callers so that clean rooms can present
/// attestation evidence in the request body.
pub(super) const OPTIONAL_AUTH: &[AuthnPolicy] = &[MemberCert, UserCert, Jwt, NoAuth];
pub(super) const MEMBERS: &[AuthnPolicy] = &[MemberCert];
/// Authentication policies for clean rooms, which either present a bearer token or call anonymously with attestation
/// evidence.
const OPTIONAL_JWT: &[AuthnPolicy] = &[Jwt, NoAuth];
pub(super) const JWT: &[AuthnPolicy] = &[Jwt];
const DELEGATE: &str = "/contracts/{contractId}/cleanroompolicy/delegates/{delegateType}/{delegateId}";

/// Query parameters of the paginated history endpoints.
pub(super) const PAGE_QUERY: &[&str] = &["from_seqno", "to_seqno", "max_seqno_per_page"];
/// Status codes for a change that conflicts with another change or with the resource's state.
pub(super) const DRAFT_ERRORS: &[u16] = &[405, 409, 412];

/// Creates a `GET` route that reads state for authenticated callers.
pub(super) fn get<T: ResponseSchema>(path: &'static str, handler: TypedTxHandler<T>) -> ApiRoute {
    ApiRoute::with_typed_response(APP, Get, path, RouteHandler::Read, handler).auth(AUTHENTICATED)
}

/// Creates a read-only route for authenticated callers that uses `POST`, as in Azure CGS.
fn read_post<T: ResponseSchema>(path: &'static str, handler: TypedTxHandler<T>) -> ApiRoute {
    ApiRoute::with_typed_response(APP, Post, path, RouteHandler::Read, handler).auth(AUTHENTICATED)
}

/// Creates a write route for authenticated callers that takes no request body.
pub(super) fn write<T: ResponseSchema>(verb: RouteMethod, path: &'static str, handler: TypedTxHandler<T>) -> ApiRoute {
    ApiRoute::with_typed_response(APP, verb, path, RouteHandler::Write, handler)
        .auth(AUTHENTICATED)
        .after_restart(Nobody)
}

/// Creates a write route for authenticated callers that takes a JSON body.
pub(super) fn write_body<B: DeserializeOwned + JsonSchema + 'static, T: ResponseSchema>(
    verb: RouteMethod,
    path: &'static str,
    handler: TypedBodyHandler<B, T>,
) -> ApiRoute {
    ApiRoute::with_typed_body(APP, verb, path, RouteHandler::Write, handler).auth(AUTHENTICATED).after_restart(Nobody)
}

/// Creates a route that serves a key's paginated write history to authenticated callers.
pub(super) fn history(path: &'static str, history: &'static HistoryEndpoint) -> ApiRoute {
    let mut route = ApiRoute::new(APP, Get, path, RouteHandler::History(history));
    route.operation.response = Some(BodySchema::Of(history.body));
    route.auth(AUTHENTICATED).query(PAGE_QUERY)
}

/// Creates a route that reads committed transactions from the ledger for authenticated callers.
pub(super) fn ledger<T: ResponseSchema>(path: &'static str, handler: TypedLedgerHandler<T>) -> ApiRoute {
    ledger_route(path, handler, RouteHandler::Ledger)
}

/// Like `ledger`, but the route waits for the ledger's index instead of responding with 202.
pub(super) fn archived<T: ResponseSchema>(path: &'static str, handler: TypedLedgerHandler<T>) -> ApiRoute {
    ledger_route(path, handler, RouteHandler::Archived)
}

fn ledger_route<T: ResponseSchema>(
    path: &'static str,
    handler: TypedLedgerHandler<T>,
    kind: fn(LedgerHandler) -> RouteHandler,
) -> ApiRoute {
    let handler =
        Box::leak(Box::new(move |tx: &mut Tx, caller: &Caller, input: &Input, ledger: &dyn LedgerHistory| {
            handler(tx, caller, input, ledger).map(Output::untyped)
        }));
    ApiRoute::new(APP, Get, path, kind(handler)).auth(AUTHENTICATED).responds::<T>()
}

/// Creates a route whose handler verifies a clean room's evidence or generates a key.
pub(super) fn attested<T: ResponseSchema>(
    verb: RouteMethod,
    path: &'static str,
    handler: impl Fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult<T> + Send + Sync + 'static,
) -> ApiRoute {
    // Leaking the handler is fine, because the route table lives as long as the process.
    let handler =
        Box::leak(Box::new(move |tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext| {
            handler(tx, caller, input, context).map(AttestedOutput::untyped)
        }));
    ApiRoute::new(APP, verb, path, RouteHandler::Attested(handler)).after_restart(Nobody).responds::<T>()
}

/// Like [`attested`], but for a handler that takes a typed request body.
pub(super) fn attested_body<B: ResponseSchema, T: ResponseSchema>(
    verb: RouteMethod,
    path: &'static str,
    handler: TypedAttestedHandler<B, T>,
) -> ApiRoute {
    let handler = move |tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext| {
        handler(tx, caller, input.into(), context)
    };
    attested(verb, path, handler).accepts::<B>()
}

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        get("/contracts", contracts::list_contracts)
            .query(&["state"])
            .summary("Lists contract IDs, optionally filtered by `state`."),
        write_body(Put, "/contracts/{contractId}", contracts::put_contract)
            .auth(MEMBERS)
            .errors(DRAFT_ERRORS)
            .summary("Creates or updates a contract draft."),
        read_post("/contracts/{contractId}", contracts::get_contract)
            .summary("Returns a contract in its accepted, proposed or draft form."),
        attested(Get, "/contracts/{contractId}/terms", contracts::get_terms)
            .after_restart(Everyone)
            .auth(AUTHENTICATED)
            .summary(
                "Returns the terms in force for an accepted contract, and how many more key releases its limits \
                 allow.",
            ),
        read_post("/contracts/{contractId}/deploymentspec", contracts::get_spec)
            .auth(&[])
            .summary("Returns a contract's approved deployment specification."),
        read_post("/contracts/{contractId}/deploymentinfo", contracts::get_info)
            .auth(&[])
            .summary("Returns a contract's approved deployment information."),
        attested(Post, "/contracts/{contractId}/runtimeoptions/{option}/status", runtime_options::get_contract_option)
            .auth(OPTIONAL_AUTH)
            .after_restart(Authenticated)
            .optional_evidence()
            .summary("Returns whether execution, logging or telemetry is enabled for a contract."),
        write(Post, "/contracts/{contractId}/runtimeoptions/{option}/enable", runtime_options::enable_contract)
            .auth(MEMBERS)
            .query(&["if_unchanged_since"])
            .errors(&[409, 412])
            .summary("Restores the caller's consent to execute a contract."),
        write(Post, "/contracts/{contractId}/runtimeoptions/{option}/disable", runtime_options::disable_contract)
            .auth(MEMBERS)
            .withdraws()
            .summary("Withdraws the caller's consent to execute a contract."),
        read_post("/runtimeoptions/{option}/status", runtime_options::get_service_option)
            .summary("Returns the status of a service-wide runtime option."),
        get("/contracts/{contractId}/secrets", secrets::list_secrets).summary("Lists the IDs of a contract's secrets."),
        get("/contracts/{contractId}/releasepolicy", release_policy::get_release_policy)
            .summary("Returns the terms, policies and delegates under which a contract releases secrets."),
        get("/deposits", deposits::list_deposits)
            .summary("Lists the secrets that the caller has stored, including replaced and deleted ones."),
        ApiRoute::new(APP, Post, "/countersigners", RouteHandler::Waiting(node::countersigners))
            .auth(AUTHENTICATED)
            .guarantee(Guarantee::Ledger)
            .errors(&[404])
            .accepts::<ChainQuery>()
            .responds::<node::Chains>()
            .summary("Lists each contract's countersigners, and the disclosures that the caller must sign."),
        attested_body(Post, "/contracts/{contractId}/checkpoints", countersigning::post_checkpoint)
            .auth(AUTHENTICATED)
            .errors(&[409])
            .summary(
                "Records a countersigner's checkpoint and takes its lock keys, which releases whatever waits for it.",
            ),
        get("/stale-keys", stale_keys::list_stale_keys)
            .summary("Lists the keys in use that a group which is no longer a recovery quorum could read."),
        get("/contracts/{contractId}/evidence", evidence::list_evidence).summary(
            "Lists the digests of the evidence that clean rooms have presented. Only the contract's parties can call \
             this route.",
        ),
        get("/contracts/{contractId}/evidence/{digest}", evidence::get_evidence).summary(
            "Returns the evidence that a clean room presented. Only the contract's parties can call this route.",
        ),
        attested_body(Put, "/contracts/{contractId}/secrets/{secretName}", secrets::put_secret)
            .auth(OPTIONAL_AUTH)
            .query(&["if_unchanged_since"])
            .errors(&[409, 412])
            .with_proof()
            .summary("Stores a secret for a contract's clean rooms."),
        attested(Post, "/contracts/{contractId}/secrets/{secretName}", secrets::get_secret)
            .key_release()
            .summary("Releases the secret with the given ID to an attested clean room."),
        read_post("/contracts/{contractId}/cleanroompolicy", contracts::get_policy)
            .query(&["details"])
            .summary("Returns a contract's attestation policy."),
        attested_body(Post, "/contracts/{contractId}/cleanroompolicy/explain", contracts::explain_policy)
            .after_restart(Everyone)
            .auth(AUTHENTICATED)
            .summary("Explains, claim by claim, whether evidence satisfies the attestation policy."),
        get("/contracts/{contractId}/cleanroompolicy/delegates", delegates::list_delegates)
            .query(&["inactive"])
            .summary(
                "Lists a contract's delegates, which are other workloads that its clean rooms have authorised to use a \
             resource.",
            ),
        read_post(DELEGATE, delegates::get_delegate).summary("Returns a delegate's attestation policy."),
        attested_body(Put, DELEGATE, delegates::put_delegate)
            .with_proof()
            .summary("Authorises another clean room to use a secret or an identity."),
        get("/contracts/{contractId}/memberdocuments", documents::list_member_documents)
            .query(&["page_limit", "after", "ids"])
            .summary("Lists the IDs of member documents across all contracts."),
        write_body(Put, "/contracts/{contractId}/memberdocuments/{documentId}", documents::put_member_document)
            .auth(MEMBERS)
            .errors(DRAFT_ERRORS)
            .summary("Creates or updates a member document draft."),
        read_post("/contracts/{contractId}/memberdocuments/{documentId}", documents::get_member_document)
            .summary("Returns a member document in its accepted, proposed or draft form."),
        attested(
            Post,
            "/contracts/{contractId}/memberdocuments/accepted/{documentId}",
            documents::get_accepted_member_document,
        )
        .key_release()
        .summary("Releases an accepted member document to an attested clean room."),
        get("/contracts/{contractId}/userdocuments", documents::list_user_documents)
            .query(&["labelSelector", "page_limit", "after", "ids"])
            .summary("Lists user documents across all contracts, optionally filtered by `labelSelector`."),
        write_body(Put, "/contracts/{contractId}/userdocuments/{documentId}", documents::put_user_document)
            .errors(DRAFT_ERRORS)
            .summary("Creates or updates a user document draft."),
        read_post("/contracts/{contractId}/userdocuments/{documentId}", documents::get_user_document)
            .summary("Returns a user document in its accepted, proposed or draft form."),
        attested(
            Post,
            "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/status",
            runtime_options::get_document_option,
        )
        .auth(OPTIONAL_AUTH)
        .after_restart(Authenticated)
        .optional_evidence()
        .summary("Returns whether a user document is enabled for use."),
        write(
            Post,
            "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/enable",
            runtime_options::enable_document,
        )
        .query(&["if_unchanged_since"])
        .errors(&[409, 412])
        .summary("Restores the caller's consent to use a user document."),
        write(
            Post,
            "/contracts/{contractId}/userdocuments/{documentId}/runtimeoptions/{option}/disable",
            runtime_options::disable_document,
        )
        .withdraws()
        .summary("Withdraws the caller's consent to use a user document."),
        attested(
            Post,
            "/contracts/{contractId}/userdocuments/accepted/{documentId}",
            documents::get_accepted_user_document,
        )
        .key_release()
        .summary("Releases an accepted user document to an attested clean room."),
        get("/users/identities", invitations::list_identities).summary("Lists the users who authenticate with tokens."),
        read_post("/users/identities/self/status", invitations::get_own_status)
            .auth(JWT)
            .summary("Returns whether the caller is an active user."),
        read_post("/users/identities/{identityId}", invitations::get_identity)
            .summary("Returns the details of a user who authenticates with tokens."),
        get("/users/invitations", invitations::list_invitations).summary(
            "Lists invitations. Callers who are not yet users only see the invitations that match their token.",
        ),
        read_post("/users/invitations/{invitationId}", invitations::get_invitation)
            .summary("Returns an invitation and its status."),
        write(Post, "/users/invitations/{invitationId}/accept", invitations::accept_invitation)
            .auth(JWT)
            .errors(&[409])
            .summary("Accepts an invitation with the caller's token."),
        write_body(Put, "/users/proposals/{proposalId}", user_proposals::put_proposal)
            .errors(DRAFT_ERRORS)
            .summary("Proposes a user document to its approvers."),
        read_post("/users/proposals/{proposalId}", user_proposals::get_proposal)
            .summary("Returns a proposal for a user document, with its approvers."),
        read_post("/users/proposals/{proposalId}/status", user_proposals::get_status)
            .summary("Returns the state of a proposal and its ballots."),
        write(Post, "/users/proposals/{proposalId}/withdraw", user_proposals::withdraw)
            .errors(&[409])
            .summary("Withdraws a proposal."),
        write_body(Post, "/users/proposals/{proposalId}/ballots/submit", user_proposals::submit_ballot)
            .errors(&[409])
            .summary("Submits a ballot that accepts or rejects a proposal."),
        attested(Post, "/contracts/{contractId}/ca/generateSigningKey", ca::generate_key)
            .auth(MEMBERS)
            .errors(&[405])
            .summary(
                "Generates the key and certificate for a contract's certificate authority. The members must first \
                 approve the certificate authority.",
            ),
        attested_body(Post, "/contracts/{contractId}/ca/generateEndorsedCert", ca::endorse)
            .response("Wrapped")
            .errors(&[405])
            .with_proof()
            .summary("Issues a certificate to an attested clean room."),
        read_post("/contracts/{contractId}/ca/status", ca::get_status)
            .summary("Returns a contract's certificate authority."),
        attested(Post, "/contracts/{contractId}/members", |tx, caller, input, context| {
            member_list::list_members(tx, caller, input, context, governance::members::list)
        })
        .auth(OPTIONAL_AUTH)
        .after_restart(Authenticated)
        .optional_evidence()
        .summary("Lists the members for an attested clean room, also under members-only governance."),
        attested(Post, "/contracts/{contractId}/ca/info", ca::get_info)
            .auth(OPTIONAL_AUTH)
            .after_restart(Authenticated)
            .optional_evidence()
            .summary("Returns a contract's certificate authority to a member, a user or an attested clean room."),
        get("/oidc/.well-known/openid-configuration", oidc::get_discovery)
            .auth(&[])
            .public()
            .summary("Returns the OpenID Connect discovery document."),
        attested(Get, "/oidc/keys", oidc::get_keys)
            .after_restart(Everyone)
            .errors(&[405])
            .public()
            .summary("Returns the JSON Web Key Set for verifying ID tokens."),
        attested(Post, "/oidc/generateSigningKey", oidc::generate_key).auth(MEMBERS).errors(&[405]).summary(
            "Generates a token signing key after the members have voted for one. The key takes effect after the \
                 delay that they approved.",
        ),
        write_body(Post, "/oidc/setIssuerUrl", oidc::set_issuer_url)
            .summary("Sets the token issuer URL for the caller's tenant."),
        read_post("/oidc/issuerInfo", oidc::get_issuer_info)
            .summary("Returns the token issuers for the service and for the caller's tenant."),
        attested(Post, "/contracts/{contractId}/oauth/token", oidc::issue_token)
            .query(&["exp", "iat", "jti", "sub", "tid", "aud", "nbf", "iss", "alg"])
            .key_release()
            .errors(&[405])
            .summary("Issues an ID token to an attested clean room."),
        attested(Post, "/signing/generateSigningKey", signing::generate_key)
            .auth(MEMBERS)
            .errors(&[405])
            .summary("Generates the payload signing key after the members have voted to enable signing."),
        read_post("/signing/info", signing::get_info).summary("Returns the public key for verifying signed payloads."),
        attested_body(Post, "/contracts/{contractId}/signing/sign", signing::sign)
            .response("Wrapped")
            .errors(&[405])
            .with_proof()
            .summary("Signs a payload for an attested clean room."),
        history("/contracts/{contractId}/events", &events::HISTORY)
            .query(&["id", "scope", "from_seqno", "to_seqno", "max_seqno_per_page"])
            .summary(
                "Returns the latest audit event with a given ID, or all such events in a range of sequence numbers.",
            ),
        attested_body(Put, "/contracts/{contractId}/events", events::put_event)
            .auth(OPTIONAL_JWT)
            .query(&["id", "scope"])
            .no_content()
            .with_proof()
            .summary("Records an audit event from a clean room."),
        attested_body(Post, "/contracts/{contractId}/events", events::post_event)
            .auth(OPTIONAL_JWT)
            .query(&["id", "scope"])
            .with_proof()
            .summary(
                "Records an audit event from a clean room. Retrying with the same request ID does not create a \
                 duplicate.",
            ),
        history("/contracts/{contractId}/releases", &release::HISTORY).summary("Lists a contract's key releases."),
        ApiRoute::new(APP, Get, "/contracts/{contractId}/events/stream", RouteHandler::Stream(&events::HISTORY))
            .auth(AUTHENTICATED)
            .query(&["id", "scope", "from_seqno", "Last-Event-ID"])
            .content_type("text/event-stream")
            .summary("Streams the audit events with a given ID, starting at `from_seqno` or after `Last-Event-ID`."),
        ApiRoute::new(APP, Get, "/contracts/{contractId}/releases/stream", RouteHandler::Stream(&release::HISTORY))
            .auth(AUTHENTICATED)
            .query(&["from_seqno", "Last-Event-ID"])
            .content_type("text/event-stream")
            .summary("Streams a contract's key releases."),
        history("/proposals/{proposalId}/historical", &proposals::HISTORY)
            .summary("Returns a proposal's state history."),
        ApiRoute::new(APP, Post, "/proposals/dry-run", RouteHandler::Waiting(node::dry_run))
            .auth(AUTHENTICATED)
            .guarantee(Guarantee::Preview)
            .accepts::<DryRun>()
            .responds::<DryRunResult>()
            .summary("Reports whether the service would refuse a sequence of proposals, without storing them."),
        get("/inbox", inbox::get_inbox).query(&["recent"]).summary(
            "Lists the items that need the caller's attention, such as a pending membership, proposals, documents \
             and results.",
        ),
        get("/permissions", permissions::list_permissions).summary(
            "Lists the caller's active consents and stored secrets, so that they can be reviewed after a \
             rollback.",
        ),
        write_body(Post, "/profiles", profiles::register_profile)
            .auth(MEMBERS)
            .after_restart(Authenticated)
            .summary("Registers one of the caller's client profiles, and returns whether it is the only one."),
        ledger("/changes", changes::list_changes)
            .served_while_closed()
            .query(&["kind", "contract", "ids", "to_seqno"])
            .summary(
                "Lists the most recent change to each record of a given kind, newest first. Each entry includes the \
                 time and author.",
            ),
        ledger("/log", log::list_entries)
            .served_while_closed()
            .query(&["contract", "proposal", "log_kind", "log_since", "to_seqno", "limit"])
            .summary(
                "Lists recent activity, newest first, including proposals, ballots, drafts, consent changes, key \
                 releases, queries, results and events.",
            ),
        ApiRoute::for_node_state(APP, "/nonce", node::nonce).on_primary().public().summary(
            "Returns a base64-encoded 32-byte nonce for attestation evidence. The nonce can be used once and \
                 expires after five minutes.",
        ),
        ApiRoute::for_node_state(APP, "/version", node::app_version)
            .served_while_closed()
            .public()
            .summary("Returns the application's name, version and build digest, and the node's measurement."),
    ]
});
