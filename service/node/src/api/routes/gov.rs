//! Routes of the governance API (`/gov`) and the node API (`/node`), and routes that all actors share.

use std::sync::LazyLock;

use application::personal_data;
use governance::{
    api_version::ApiVersion,
    jwt, key_leak_scan, member_keys, members, nodes,
    proposals::{self, Proposals},
    recovery::{self, RecoveryDrillResponse},
    service,
    state_digests::{self, StateDigest},
};
use handler::{ApiError, Caller, Input, Output, ResponseSchema, percent_decode};
use kv::Tx;
use protocol::api::{MemberKeys, Proposal, ShareReceipt, Signatures};

use super::{
    Actor, ApiRoute, Guarantee, OperatorAccess, ReceiptFormat, RouteHandler,
    RouteMethod::{self, Delete, Get, Head, Post},
    SignedBody, TypedNodeHandler, TypedTxHandler, WaitingHandler,
    app::MEMBERS,
};
use crate::{
    api::{
        authn::AuthnPolicy,
        node::{self, FileEndpoint, JoinEndpoint},
    },
    config::OperatorFeature,
    execute::signed::Kind,
};

const GOV: &[Actor] = &[Actor::Gov];

const NODE: &[Actor] = &[Actor::Node];

// Governance routes.

/// Creates a read route in the versioned governance API.
fn read<T: ResponseSchema>(path: &'static str, handler: TypedTxHandler<T>) -> ApiRoute {
    ApiRoute::with_typed_response(GOV, Get, path, RouteHandler::Read, handler).since(ApiVersion::Preview)
}

/// Creates a route for a governance request signed by a member.
const fn signed(path: &'static str, kind: Kind) -> ApiRoute {
    ApiRoute::new(GOV, Post, path, RouteHandler::Signed(kind, SignedBody::Message))
        .since(ApiVersion::Preview)
        .with_proof()
}

/// Creates a governance read route whose handler may wait for other threads.
const fn waiting(path: &'static str, handler: WaitingHandler) -> ApiRoute {
    ApiRoute::new(GOV, Get, path, RouteHandler::Waiting(handler)).since(ApiVersion::Preview)
}

/// Creates a governance route that reads the node's state.
fn node<T: ResponseSchema>(path: &'static str, handler: TypedNodeHandler<T>) -> ApiRoute {
    ApiRoute::for_node_state(GOV, path, handler).since(ApiVersion::Preview)
}

type GovResult = Result<Output, ApiError>;

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        signed("/members/proposals:create", Kind::Create)
            .responds::<Proposal>()
            .summary("Creates a proposal. The signed message type is `proposal`."),
        ApiRoute::new(
            GOV,
            Post,
            "/members/proposals:createWithPersonalData",
            RouteHandler::Signed(Kind::Create, SignedBody::WithPersonalData),
        )
        .since(ApiVersion::Preview)
        .request("PrivateProposal")
        .responds::<Proposal>()
        .with_proof()
        .summary(
            "Creates a proposal in which personal data is replaced by digests, so that the values stay out of \
             the ledger.",
        ),
        signed("/members/proposals/{proposalId}:withdraw", Kind::Withdraw)
            .responds::<Proposal>()
            .summary("Withdraws a proposal. The proposer must sign the request with message type `withdrawal`."),
        signed("/members/proposals/{proposalId}/ballots/{memberId}:submit", Kind::Ballot)
            .responds::<Proposal>()
            .summary("Submits a ballot on a proposal. The signed message type is `ballot`."),
        signed("/members/state-digests/{memberId}:update", Kind::StateDigestUpdate)
            .responds::<StateDigest>()
            .summary("Fetches the state digest to acknowledge. The signed message type is `state_digest`."),
        signed("/members/state-digests/{memberId}:ack", Kind::StateDigestAck)
            .no_content()
            .summary("Acknowledges a state digest, which activates the member. The signed message type is `ack`."),
        signed("/members/keys/{memberId}:renew", Kind::RenewCertificate)
            .responds::<MemberKeys>()
            .errors(&[409])
            .summary(
                "Replaces a member's certificate and its recovery key. The request must \
                 be signed with the member's current key or spare key, using message type `certificate`.",
            ),
        signed("/members/keys/{memberId}:spare", Kind::NameSpareKey).responds::<MemberKeys>().errors(&[409]).summary(
            "Sets a member's spare key. The request has message type `spare_key` and must be signed with the \
                 current spare key, if there is one. If the current spare key is lost, set `isLost` and sign with \
                 the member's signing key instead. In that case, the new spare key takes effect after 30 days.",
        ),
        read("/members/keys", |tx, _, _| member_keys::list(tx))
            .summary("Lists the most recent key change for each member."),
        read("/members/keys/{memberId}", |tx, _, input| member_keys::get(tx, input.param("memberId"))).summary(
            "Returns a member's most recent key change. You can identify the member by its ID or by its certificate \
             fingerprint.",
        ),
        waiting("/members/proposals", node::all_proposals)
            .guarantee(Guarantee::LastState)
            .query(&["page_limit", "after", "order", "ids", "open"])
            .responds::<Proposals>()
            .summary("Lists all proposals."),
        read("/members/proposals/{proposalId}", |tx, _, input| proposals::get(tx, input.param("proposalId")))
            .summary("Returns a proposal."),
        read("/members/proposals/{proposalId}/actions", |tx, _, input| {
            proposals::actions(tx, input.param("proposalId"))
        })
        .summary("Returns a proposal's actions exactly as they were signed."),
        waiting("/members/proposals/{proposalId}/effect", node::preview_proposal)
            .auth(&[AuthnPolicy::MemberCert])
            .guarantee(Guarantee::Preview)
            .response("Object")
            .errors(&[409])
            .summary(
                "Previews an open proposal's writes and effects, and lists the members whose approval is pending.",
            ),
        read("/members/proposals/{proposalId}/personal-data", personal_data::get_proposal_personal_data)
            .auth(&[AuthnPolicy::MemberCert])
            .summary("Returns the personal data and salts behind a proposal's digests, unless they have been deleted."),
        read("/members/proposals/{proposalId}/ballots/{memberId}", ballot)
            .content_type("text/javascript")
            .summary("Returns a member's ballot."),
        read("/members/state-digests/{memberId}", |tx, _, input| state_digests::read(tx, input.param("memberId")))
            .summary("Returns a member's state digest."),
        read("/recovery/encrypted-shares/{memberId}", |tx, _, input| {
            recovery::encrypted_share(tx, input.param("memberId"))
        })
        .summary("Returns a member's recovery share, encrypted with the member's recovery key."),
        signed("/recovery/members/{memberId}:recover", Kind::RecoveryShare)
            .responds::<ShareReceipt>()
            .summary("Submits a member's decrypted recovery share. The signed message type is `recovery_share`."),
        signed("/recovery/members/{memberId}:rehearse", Kind::Rehearsal)
            .responds::<RecoveryDrillResponse>()
            .errors(&[409])
            .summary(
                "Proves, without revealing the share, that a member can decrypt its recovery share. The service \
                 issues new shares after each proof. The signed message type is `recovery_rehearsal`.",
            ),
        signed("/recovery/members/{memberId}:approve", Kind::ApproveKey)
            .no_content()
            .errors(&[409])
            .summary("Approves the key of a successor or of a recovery. The signed message type is `service_key`."),
        signed("/resume/members/{memberId}:witness", Kind::Witness).responds::<Signatures>().summary(
            "Confirms that the ledger still contains every transaction that the member saw before a restart. The \
                 signed message type is `resume`.",
        ),
        node("/service/info", node::service_info)
            .public()
            .summary("Returns the service's certificate, status and configuration."),
        read("/service/constitution", |tx, _, _| service::constitution(tx))
            .content_type("text/javascript")
            .public()
            .summary("Returns the constitution's source code."),
        read("/service/members", |tx, _, _| members::list(tx)).summary("Lists the members."),
        read("/service/members/{memberId}", |tx, _, input| {
            members::read(tx, input.param("memberId"), input.query.get("contracts") == Some("true"))
        })
        .summary("Returns a member."),
        read("/service/users", |tx, _, _| governance::users::list_users(tx))
            .summary("Lists the users who authenticate with certificates."),
        read("/service/users/{userId}", |tx, _, input| governance::users::read_user(tx, input.param("userId")))
            .summary("Returns a user."),
        read("/service/nodes", |tx, _, _| nodes::list(tx)).public().summary("Lists the nodes."),
        read("/service/nodes/{nodeId}", |tx, _, input| nodes::read(tx, input.param("nodeId")))
            .public()
            .summary("Returns a node."),
        read("/service/private-keys", |tx, _, _| Ok(key_leak_scan::private_keys(tx.base())))
            .auth(&[AuthnPolicy::MemberCert])
            .summary(
                "Lists public records that contain a private key. The response gives the table, record key, \
             transaction and encoding, but never the private key itself.",
            ),
        read("/service/join-policy", |tx, _, _| nodes::join_policy(tx))
            .public()
            .summary("Returns the attestation policy that joining nodes must satisfy."),
        read("/service/jwk", |tx, _, _| jwt::issuers(tx)).summary("Returns the token issuers and their keys."),
        read("/service/javascript-app", |_, _, input| service::javascript_app(&input.query))
            .since(ApiVersion::V1)
            .query(&["case"])
            .public()
            .summary("Always returns an empty list, because the application is built into the attested node."),
        read("/service/javascript-modules", |_, _, _| Ok(service::javascript_modules()))
            .since(ApiVersion::V1)
            .public()
            .summary("Always returns an empty list, because the application is built into the attested node."),
        read("/service/javascript-modules/{moduleName}", javascript_module)
            .since(ApiVersion::V1)
            .public()
            .summary("Always returns 404, because the application is built into the attested node."),
        node("/service/transactions/commit", node::transaction_commit)
            .public()
            .summary("Returns the last committed transaction."),
        node("/service/transactions/{transactionId}", node::transaction)
            .public()
            .summary("Returns the status of a transaction."),
        ApiRoute::with_typed_response(GOV, Get, "/proposals/{proposalId}", RouteHandler::Read, |tx, _, input| {
            proposals::classic(tx, input.param("proposalId"))
        })
        .summary("Returns a proposal with its ballots, in the format of CCF's classic API."),
    ]
});

fn ballot(tx: &mut Tx, _: &Caller, input: &Input) -> GovResult {
    proposals::ballot(tx, input.param("proposalId"), input.param("memberId"))
}

fn javascript_module(_: &mut Tx, _: &Caller, input: &Input) -> GovResult {
    service::javascript_module(&decode(input.param("moduleName")))
}

/// Percent-decodes a module name. No other path parameter is decoded.
fn decode(segment: &str) -> String {
    percent_decode(segment, |byte| byte)
}

// Node routes.

fn json<T: ResponseSchema>(path: &'static str, handler: TypedNodeHandler<T>) -> ApiRoute {
    ApiRoute::for_node_state(NODE, path, handler).json()
}

/// Creates a route that serves ledger files to members.
const fn file(verb: RouteMethod, path: &'static str, endpoint: FileEndpoint) -> ApiRoute {
    ApiRoute::new(NODE, verb, path, RouteHandler::File(endpoint))
        .auth(MEMBERS)
        .operator_access(OperatorAccess::OpenedBy(endpoint.feature()))
        .errors(&[404])
}

pub(super) static NODE_ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        json("/state", node::state)
            .public()
            .summary("Returns the node's state and the service's resume mode."),
        json("/version", node::version)
            .public()
            .summary("Returns the CCF version that the node is compatible with."),
        json("/network", node::network)
            .public()
            .summary("Returns the service's status and identity."),
        json("/network/nodes", node::nodes)
            .query(&["host", "port", "status"])
            .public()
            .summary("Lists the nodes, optionally filtered by `host`, `port` and `status`."),
        json("/network/nodes/self", node::node_self)
            .public()
            .summary("Returns this node's details."),
        json("/network/nodes/primary", node::node_primary)
            .public()
            .summary("Returns the primary node."),
        json("/network/nodes/{node_id}", node::node)
            .public()
            .summary("Returns a node."),
        json("/network/removable_nodes", node::removable_nodes)
            .public()
            .summary("Lists retired nodes that can be removed."),
        json("/self_signed_certificate", node::self_signed_certificate)
            .public()
            .summary("Returns the node's self-signed certificate."),
        json("/quotes", node::quotes)
            .public()
            .summary("Returns the attestation evidence of all trusted nodes."),
        json("/quotes/self", node::quote_self)
            .public()
            .summary("Returns this node's attestation evidence."),
        json("/attestations", node::attestations)
            .public()
            .summary("Returns the attestation evidence of all trusted nodes."),
        json("/attestations/self", node::quote_self)
            .public()
            .summary("Returns this node's attestation evidence."),
        json("/consensus", node::consensus)
            .public()
            .summary("Returns the consensus state."),
        json("/config", node::config)
            .public()
            .summary("Returns the node-to-node addresses."),
        json("/metrics", node::metrics)
            .public()
            .summary("Returns session statistics for each interface."),
        json("/js_metrics", node::js_metrics)
            .public()
            .summary("Returns the resource limits for scripts."),
        json("/jwt_keys/refresh/metrics", node::jwt_refresh)
            .public()
            .summary("Returns statistics on token issuer key refreshes."),
        json("/index/strategies", node::index_strategies)
            .public()
            .summary("Lists the indexing strategies. The list is always empty."),
        ApiRoute::with_typed_response(
            NODE,
            Delete,
            "/network/nodes/{node_id}",
            RouteHandler::Write,
            node::remove_node,
        )
        .json()
        .public()
        .summary("Removes a node whose retirement is complete."),
        ApiRoute::new(NODE, Get, "/join", RouteHandler::Join(JoinEndpoint::Status))
            .json()
            .response("JoinResponse")
            .errors(&[401, 403, 404])
            .with_proof()
            .summary("Returns the calling node's status and, once that node is trusted, the service keys."),
        ApiRoute::new(NODE, Post, "/join", RouteHandler::Join(JoinEndpoint::Request))
            .json()
            .request("JoinRequest")
            .response("JoinResponse")
            .errors(&[401, 403, 409])
            .with_proof()
            .summary(
                "Submits a node's request to join the service. The request must include attestation evidence for the \
                 node's TLS key.",
            ),
        json("/handover", node::handover::successors)
            .on_primary()
            .response("Object")
            .summary("Lists the nodes that offer to take over the service, and the members that have yet to approve."),
        ApiRoute::new(NODE, Post, "/handover", RouteHandler::Join(JoinEndpoint::Offer))
            .json()
            .request("Object")
            .response("Object")
            .errors(&[401, 409, 410])
            .with_proof()
            .summary("Submits a successor's offer. Once every voting member has approved it, hands the service over."),
        ApiRoute::new(NODE, Get, "/handover/ledger", RouteHandler::Join(JoinEndpoint::Ledger))
            .json()
            .query(&["chunk_start", "chunk_offset"])
            .response("Object")
            .errors(&[401, 409])
            .with_proof()
            .summary("Returns part of a ledger chunk to the approved successor."),
        json("/join/nonce", node::nonce).on_primary().public().summary(
            "Returns a base64-encoded 32-byte nonce for a joining node's evidence. The nonce can be used once \
             and expires after five minutes.",
        ),
        file(Get, "/snapshot", FileEndpoint::LatestSnapshot)
            .query(&["since"])
            .redirect()
            .summary("Redirects to the latest snapshot taken after the transaction given in `since`."),
        file(Head, "/snapshot", FileEndpoint::LatestSnapshot)
            .query(&["since"])
            .redirect()
            .summary("Redirects to the latest snapshot taken after the transaction given in `since`."),
        file(Get, "/snapshot/{snapshot_name}", FileEndpoint::Snapshot)
            .query(&["range"])
            .content_type("application/octet-stream")
            .summary("Returns a snapshot, or a byte range from it."),
        file(Head, "/snapshot/{snapshot_name}", FileEndpoint::Snapshot).summary("Returns the size of a snapshot."),
        ApiRoute::new(
            NODE,
            Post,
            "/snapshot:create",
            RouteHandler::Waiting(node::create_snapshot),
        )
        .operator_access(OperatorAccess::Requires(OperatorFeature::SnapshotCreate))
        .guarantee(Guarantee::SnapshotRequested)
        .no_content()
        .errors(&[404])
        .public()
        .summary("Requests a snapshot from the primary, if the interface configuration allows it."),
        file(Get, "/ledger_chunk", FileEndpoint::FindChunk)
            .query(&["chunk_since", "include_committed_prefix"])
            .redirect()
            .summary("Redirects to the ledger chunk that contains the transaction given in `since`."),
        file(Head, "/ledger_chunk", FileEndpoint::FindChunk)
            .query(&["chunk_since", "include_committed_prefix"])
            .redirect()
            .summary("Redirects to the ledger chunk that contains the transaction given in `since`."),
        file(Get, "/ledger_chunk/{chunk_name}", FileEndpoint::Chunk)
            .query(&["range"])
            .content_type("application/octet-stream")
            .summary("Returns a complete ledger chunk, or a byte range from it."),
        file(Head, "/ledger_chunk/{chunk_name}", FileEndpoint::Chunk).summary("Returns the size of a ledger chunk."),
        file(
            Get,
            "/ledger_chunk/committed_prefix/{chunk_name}",
            FileEndpoint::ChunkPrefix,
        )
        .query(&["range"])
        .content_type("application/octet-stream")
        .summary("Returns the committed transactions in the ledger chunk that is currently being written."),
        file(
            Head,
            "/ledger_chunk/committed_prefix/{chunk_name}",
            FileEndpoint::ChunkPrefix,
        )
        .summary("Returns the size of the committed part of the ledger chunk that is currently being written."),
        json("/memory", node::memory)
            .public()
            .summary("Returns the process's memory usage, in bytes."),
        json("/service/configuration", node::service_configuration)
            .public()
            .summary("Returns the service configuration."),
        json("/service/previous_identity", node::previous_identity)
            .errors(&[404])
            .public()
            .summary("Returns the service certificate from before the most recent recovery."),
        json("/custody", node::custody::page)
            .query(&["from_entry"])
            .public_part(&node::custody::links)
            .summary(
                "Returns a page of the custody chain, which records the holders of the recovery shares, the \
                 constitutions, the restarts and the recoveries. Under members-only governance, unauthenticated callers \
                 receive only the keys' origins and the other entries' digests.",
            ),
        json("/service/recoveries", node::recoveries)
            .response("Recoveries")
            .public_part(&node::public_recoveries)
            .summary(
                "Lists the service's recoveries. Each entry includes the members' signed requests to reopen the \
                 service and the status of their recovery shares.",
            ),
        json("/service/witnesses", node::witnesses)
            .public_part(&node::public_witnesses)
            .summary(
                "Returns the list of active members, signed by this node. Clients use the list to recognise a \
                 recovered service.",
            ),
        json("/service/renewals/{memberId}/{digest}", node::renewal)
            .public()
            .errors(&[404])
            .summary("Returns the signed request that renewed the member's certificate with this SHA-256 digest."),
        ApiRoute::new(NODE, Get, "/service/resume", RouteHandler::Waiting(node::resume_status))
            .guarantee(Guarantee::Ledger)
            .query(&["seen"])
            .response("Resume")
            .errors(&[404])
            .public()
            .summary(
                "Returns the statement that members sign to confirm the last restart. The response also lists the \
                 members who have signed and includes the receipt for the transaction given in `seen`.",
            ),
        ApiRoute::new(
            NODE,
            Get,
            "/service/continuity",
            RouteHandler::Receipt(ReceiptFormat::Continuity),
        )
        .query(&["transaction_id"])
        .response("Continuity")
        .errors(&[404])
        .public()
        .summary(
            "Proves that the ledger still contains the history covered by a receipt. This also works during a \
             recovery.",
        ),
        ApiRoute::new(NODE, Get, "/primary", RouteHandler::Waiting(node::primary))
            .errors(&[404])
            .public()
            .summary("Succeeds if this node is the primary."),
        ApiRoute::new(NODE, Head, "/primary", RouteHandler::Waiting(node::primary))
            .errors(&[308, 503])
            .public()
            .summary("Succeeds if this node is the primary, and redirects to the primary otherwise."),
        ApiRoute::new(NODE, Get, "/backup", RouteHandler::Node(&node::backup))
            .errors(&[404])
            .public()
            .summary("Succeeds if this node is a backup node."),
        ApiRoute::new(NODE, Get, "/ready/app", RouteHandler::Node(&node::ready_app))
            .no_content()
            .public()
            .summary("Returns 204 if the application is open and this node can reach a primary, and 503 otherwise."),
        ApiRoute::new(NODE, Get, "/ready/gov", RouteHandler::Node(&node::ready_gov))
            .no_content()
            .public()
            .summary("Returns 204 if this node can reach a primary, and 503 otherwise."),
    ]
});

// Routes shared by all actors.

pub(super) static COMMON_ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    let receipt = |actors, path, format| ApiRoute::new(actors, Get, path, RouteHandler::Receipt(format));
    let description = |actors, handler| {
        ApiRoute::for_node_state(actors, "/api", handler).json().public().summary("Returns this OpenAPI description.")
    };
    vec![
        ApiRoute::for_node_state(&Actor::ALL, "/commit", node::commit)
            .json()
            .query(&["view_history"])
            .public()
            .summary(
                "Returns the last committed transaction. With `view_history`, the response also includes the \
                 first transaction of each view.",
            ),
        ApiRoute::for_node_state(&Actor::ALL, "/tx", node::transaction_status)
            .json()
            .query(&["transaction_id"])
            .public()
            .summary("Returns the status of a transaction."),
        receipt(&Actor::ALL, "/receipt", ReceiptFormat::Json)
            .query(&["transaction_id"])
            .response("Receipt")
            .errors(&[404])
            .public()
            .summary("Returns the receipt for a transaction."),
        receipt(&Actor::ALL, "/receipt/cose", ReceiptFormat::Cose)
            .query(&["transaction_id"])
            .content_type("application/cose")
            .errors(&[404])
            .public()
            .summary(
                "Returns the receipt for a transaction as a COSE message, using the CCF profile for COSE receipts.",
            ),
        receipt(&[Actor::App], "/receipt/entry", ReceiptFormat::Entry)
            .auth(MEMBERS)
            .served_while_closed()
            .query(&["transaction_id"])
            .content_type("application/octet-stream")
            .errors(&[404])
            .summary(
                "Returns the ledger entry that a receipt covers, unless the transaction writes to private tables.",
            ),
        description(&[Actor::App], node::app_openapi),
        description(&[Actor::Gov], node::gov_openapi),
        description(&[Actor::Node], node::node_openapi),
    ]
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_names_are_decoded() {
        assert_eq!(decode("%2Fa%20b.js"), "/a b.js");
        assert_eq!(decode("a%2"), "a%2");
        assert_eq!(decode("%zz%"), "%zz%");
    }
}
