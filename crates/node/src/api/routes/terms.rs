//! Endpoints for terms of contracts, for what clean rooms charge to budgets, for releases of their software, for their results, and for the
//! removal and earlier versions of drafts.

use std::sync::LazyLock;

use application::{changes, charges, drafts, history::HistoryEndpoint, results, sealed_text, secrets, software};

use super::{
    ApiRoute, RouteHandler,
    RouteMethod::{Get, Post, Put},
    ServedAfterRestart::Authenticated,
    app::{APP, AUTHENTICATED, DRAFT_ERRORS, MEMBERS, OPTIONAL_AUTH, attested, attested_body, get, history, write},
};

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
    attested_body(Put, "/contracts/{contractId}/text", sealed_text::put_text)
        .auth(MEMBERS)
        .errors(DRAFT_ERRORS)
        .summary("Creates or updates the draft of a contract whose text only its parties and clean rooms read."),
    attested(Post, "/contracts/{contractId}/text", sealed_text::get_text)
        .auth(OPTIONAL_AUTH)
        .after_restart(Authenticated)
        .optional_evidence()
        .response("SealedText")
        .summary("Returns the sealed text of a contract to its parties, and releases it to its clean rooms."),
    attested(Post, "/contracts/{contractId}/budgets", charges::list_budgets)
        .auth(OPTIONAL_AUTH)
        .after_restart(Authenticated)
        .optional_evidence()
        .response("Budgets")
        .summary("Returns the budgets of a contract, and what is left of them."),
    attested(
        Post,
        "/contracts/{contractId}/budgets/charge",
        charges::charge_budgets,
    )
    .request("SignedRequest")
    .response("Charged")
    .with_proof()
    .summary("Charges amounts to budgets for a clean room, before it computes."),
    attested(
        Post,
        "/contracts/{contractId}/analyses/{documentId}/run",
        charges::run_analysis,
    )
    .request("SignedRequest")
    .response("AnalysisRun")
    .with_proof()
    .summary("Charges a run of an approved analysis, and returns its text with the checked parameters."),
    ApiRoute::new(
        APP,
        Get,
        "/contracts/{contractId}/charges",
        RouteHandler::Ledger(&charges::list_charges),
    )
    .auth(AUTHENTICATED)
    .query(&["to_seqno", "limit"])
    .response("Charges")
    .summary("Lists what clean rooms of a contract, and of those that it has replaced, have charged to its budgets, newest first."),
    get("/contracts/{contractId}/software", software::get_status)
        .summary("Lists the releases of software that clean rooms of a contract have run, and those that a party has withdrawn."),
    get("/ledgers", software::list_ledgers)
        .summary("Lists the transparency ledgers whose receipts count, with their keys."),
    get("/contracts/{contractId}/results", results::list_results)
        .summary("Lists the results that clean rooms of a contract have announced, and their states."),
    attested_body(
        Put,
        "/contracts/{contractId}/results/{resultId}",
        results::announce,
    )
    .response("Wrapped")
    .errors(&[409])
    .with_proof()
    .summary("Announces a result of a clean room, and releases a fresh key to encrypt it with."),
    attested_body(
        Post,
        "/contracts/{contractId}/results/{resultId}",
        results::get_result,
    )
    .auth(OPTIONAL_AUTH)
    .after_restart(Authenticated)
    .optional_evidence()
    .summary(
        "Returns the state of a result; for its reviewers, and recipients once it is approved, also its description.",
    ),
    attested_body(
        Post,
        "/contracts/{contractId}/results/{resultId}/review",
        results::review,
    )
    .auth(MEMBERS)
    .errors(&[409])
    .summary("Returns a reviewer's share of the key of a result, encrypted to the reviewer's certificate."),
    attested_body(
        Post,
        "/contracts/{contractId}/results/{resultId}/approve",
        results::approve,
    )
    .auth(MEMBERS)
    .errors(&[409])
    .summary("Approves a result with a signed decision and the reviewer's share of its key."),
    attested_body(
        Post,
        "/contracts/{contractId}/results/{resultId}/reject",
        results::reject,
    )
    .auth(MEMBERS)
    .errors(&[409])
    .summary("Rejects a result with a signed decision, and deletes its key."),
    attested_body(
        Post,
        "/contracts/{contractId}/results/{resultId}/open",
        results::open,
    )
    .auth(AUTHENTICATED)
    .response("Wrapped")
    .summary("Releases the key of an approved result to a recipient or reviewer."),
    history("/contracts/{contractId}/resultsteps", &results::HISTORY)
        .summary("Lists the steps of all results of a contract: announcements, reviews, decisions and releases."),
    ApiRoute::new(
        APP,
        Get,
        "/contracts/{contractId}/resultsteps/stream",
        RouteHandler::Stream(&results::HISTORY),
    )
    .auth(AUTHENTICATED)
    .query(&["from_seqno", "Last-Event-ID"])
    .content_type("text/event-stream")
    .summary("Streams the steps of all results of a contract."),
]
});

// Removal and earlier versions.

/// One version of a draft.
fn version(path: &'static str, version: &'static HistoryEndpoint) -> ApiRoute {
    history(path, version).query(&[])
}

pub(super) static TEXT_ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        write(Post, "/contracts/{contractId}/delete", drafts::delete_contract)
            .auth(MEMBERS)
            .query(&["version", "documents"])
            .errors(DRAFT_ERRORS)
            .summary("Removes the draft of a contract that was never accepted."),
        history("/contracts/{contractId}/versions", &changes::CONTRACT_VERSIONS)
            .summary("Lists the versions that the draft of a contract has had, with times and authors."),
        version("/contracts/{contractId}/versions/{version}", &changes::CONTRACT_VERSION)
            .summary("Returns an earlier version of the draft of a contract."),
        write(
            Post,
            "/contracts/{contractId}/memberdocuments/{documentId}/delete",
            drafts::delete_member_document,
        )
        .auth(MEMBERS)
        .query(&["version"])
        .errors(DRAFT_ERRORS)
        .summary("Removes the draft of a member document that was never accepted."),
        history(
            "/contracts/{contractId}/memberdocuments/{documentId}/versions",
            &changes::MEMBER_DOCUMENT_VERSIONS,
        )
        .summary("Lists the versions that the draft of a member document has had, with times and authors."),
        version(
            "/contracts/{contractId}/memberdocuments/{documentId}/versions/{version}",
            &changes::MEMBER_DOCUMENT_VERSION,
        )
        .summary("Returns an earlier version of the draft of a member document."),
        write(
            Post,
            "/contracts/{contractId}/userdocuments/{documentId}/delete",
            drafts::delete_user_document,
        )
        .query(&["version"])
        .errors(DRAFT_ERRORS)
        .summary("Removes the draft of a user document that was never accepted."),
        history(
            "/contracts/{contractId}/userdocuments/{documentId}/versions",
            &changes::USER_DOCUMENT_VERSIONS,
        )
        .summary("Lists the versions that the draft of a user document has had, with times and authors."),
        version(
            "/contracts/{contractId}/userdocuments/{documentId}/versions/{version}",
            &changes::USER_DOCUMENT_VERSION,
        )
        .summary("Returns an earlier version of the draft of a user document."),
        write(
            Post,
            "/contracts/{contractId}/secrets/{secretName}/delete",
            secrets::delete_secret,
        )
        .summary("Deletes a secret that the caller has stored."),
    ]
});
