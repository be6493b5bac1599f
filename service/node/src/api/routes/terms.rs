//! Routes for contract terms, budget charges, software versions and results, and for removing drafts and reading their
//! previous versions.

use std::sync::LazyLock;

use application::{
    changes, charges, countersigning, drafts, history::HistoryEndpoint, oidc, results, sealed_text, secrets, software,
};
use governance::member_keys::find_spare_key;
use protocol::countersigning::LastLink;

use super::{
    ApiRoute, RouteHandler,
    RouteMethod::{Get, Post, Put},
    ServedAfterRestart::Authenticated,
    app::{
        APP, AUTHENTICATED, DRAFT_ERRORS, MEMBERS, OPTIONAL_AUTH, attested, attested_body, get, history, write,
        write_body,
    },
};

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        attested_body(Put, "/contracts/{contractId}/text", sealed_text::put_text)
            .auth(MEMBERS)
            .errors(DRAFT_ERRORS)
            .summary(
                "Creates or updates a contract draft with sealed text, which only the parties and their clean \
                 rooms can read.",
            ),
        attested(Post, "/contracts/{contractId}/text", sealed_text::get_text)
            .auth(OPTIONAL_AUTH)
            .after_restart(Authenticated)
            .optional_evidence()
            .response("SealedText")
            .summary("Returns a contract's sealed text to a party, or releases it to an attested clean room."),
        attested(Post, "/contracts/{contractId}/budgets", charges::list_budgets)
            .auth(OPTIONAL_AUTH)
            .after_restart(Authenticated)
            .optional_evidence()
            .response("Budgets")
            .summary("Returns a contract's budgets and their remaining amounts."),
        attested(Post, "/contracts/{contractId}/budgets/charge", charges::charge_budgets)
            .request("SignedRequest")
            .response("Charged")
            .with_proof()
            .summary("Charges budgets for a computation that a clean room is about to run."),
        attested(
            Post,
            "/contracts/{contractId}/analyses/{documentId}/run",
            charges::run_query,
        )
        .request("SignedRequest")
        .response("AnalysisRun")
        .with_proof()
        .summary(
            "Charges the budgets for one run of an approved analysis, and returns the analysis with its \
             validated parameters.",
        ),
        ApiRoute::new(
            APP,
            Get,
            "/contracts/{contractId}/charges",
            RouteHandler::Ledger(&charges::list_charges),
        )
        .auth(AUTHENTICATED)
        .query(&["to_seqno", "limit"])
        .response("Charges")
        .summary(
            "Lists the charges to a contract's budgets, newest first. The list includes charges under any contracts \
             that this contract replaced.",
        ),
        get("/contracts/{contractId}/software", software::get_status).summary(
            "Lists the software versions that a contract's clean rooms have run, and the versions that a \
             party has withdrawn.",
        ),
        get("/ledgers", software::list_ledgers).summary("Lists the trusted transparency ledgers and their keys."),
        get("/contracts/{contractId}/results", results::list_results)
            .query(&["page_limit", "after", "order", "ids", "open", "answers"])
            .summary("Lists the results that a contract's clean rooms have announced, with their states."),
        attested_body(Put, "/contracts/{contractId}/results/{resultId}", results::announce)
            .response("Wrapped")
            .errors(&[409])
            .with_proof()
            .summary("Announces a clean room's result and releases a fresh key for encrypting it."),
        attested_body(Post, "/contracts/{contractId}/results/{resultId}", results::get_result)
            .auth(OPTIONAL_AUTH)
            .after_restart(Authenticated)
            .optional_evidence()
            .summary(
                "Returns the state of a result. Reviewers also receive the result's description. Recipients receive \
                 the description once the result is approved.",
            ),
        attested_body(
            Post,
            "/contracts/{contractId}/results/{resultId}/review",
            results::review,
        )
        .auth(MEMBERS)
        .errors(&[409])
        .summary("Returns a reviewer's share of a result's key, encrypted to the reviewer's certificate."),
        attested_body(
            Post,
            "/contracts/{contractId}/results/{resultId}/approve",
            results::approve,
        )
        .auth(MEMBERS)
        .errors(&[409])
        .summary("Approves a result with a signed decision and the reviewer's share of the result's key."),
        attested_body(
            Post,
            "/contracts/{contractId}/results/{resultId}/reject",
            results::reject,
        )
        .auth(MEMBERS)
        .errors(&[409])
        .summary("Rejects a result with a signed decision, and deletes its key."),
        attested_body(Post, "/contracts/{contractId}/results/{resultId}/open", results::open)
            .auth(AUTHENTICATED)
            .response("Wrapped")
            .summary("Releases the key for an approved result to a recipient or reviewer."),
        history("/contracts/{contractId}/resultsteps", &results::HISTORY)
            .summary("Lists the announcements, reviews, decisions and key releases for all of a contract's results."),
        ApiRoute::new(
            APP,
            Get,
            "/contracts/{contractId}/resultsteps/stream",
            RouteHandler::Stream(&results::HISTORY),
        )
        .auth(AUTHENTICATED)
        .query(&["from_seqno", "Last-Event-ID"])
        .content_type("text/event-stream")
        .summary("Streams the announcements, reviews, decisions and key releases for all of a contract's results."),
    ]
});

// Routes that remove drafts or read their previous versions.

/// Creates a route that returns a single version of a draft.
fn version(path: &'static str, version: &'static HistoryEndpoint) -> ApiRoute {
    history(path, version).query(&[])
}

pub(super) static TEXT_ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        write(Post, "/contracts/{contractId}/delete", drafts::delete_contract)
            .auth(MEMBERS)
            .query(&["version", "documents"])
            .errors(DRAFT_ERRORS)
            .summary("Removes a contract draft that was never accepted."),
        history("/contracts/{contractId}/versions", &changes::CONTRACT_VERSIONS)
            .summary("Lists all versions of a contract draft, with their times and authors."),
        version("/contracts/{contractId}/versions/{version}", &changes::CONTRACT_VERSION)
            .summary("Returns a previous version of a contract draft."),
        write(Post, "/contracts/{contractId}/memberdocuments/{documentId}/delete", drafts::delete_member_document)
            .auth(MEMBERS)
            .query(&["version"])
            .errors(DRAFT_ERRORS)
            .summary("Removes a member document draft that was never accepted."),
        history("/contracts/{contractId}/memberdocuments/{documentId}/versions", &changes::MEMBER_DOCUMENT_VERSIONS)
            .summary("Lists all versions of a member document draft, with their times and authors."),
        version(
            "/contracts/{contractId}/memberdocuments/{documentId}/versions/{version}",
            &changes::MEMBER_DOCUMENT_VERSION,
        )
        .summary("Returns a previous version of a member document draft."),
        write(Post, "/contracts/{contractId}/userdocuments/{documentId}/delete", drafts::delete_user_document)
            .query(&["version"])
            .errors(DRAFT_ERRORS)
            .summary("Removes a user document draft that was never accepted."),
        history("/contracts/{contractId}/userdocuments/{documentId}/versions", &changes::USER_DOCUMENT_VERSIONS)
            .summary("Lists all versions of a user document draft, with their times and authors."),
        version(
            "/contracts/{contractId}/userdocuments/{documentId}/versions/{version}",
            &changes::USER_DOCUMENT_VERSION,
        )
        .summary("Returns a previous version of a user document draft."),
        write(Post, "/contracts/{contractId}/secrets/{secretName}/delete", secrets::delete_secret)
            .withdraws()
            .summary("Deletes a secret that the caller has stored."),
        write(Post, "/contracts/{contractId}/secrets/{secretName}/pause", secrets::pause_secret)
            .summary("Withholds one of the caller's secrets, and lists what its deletion would close."),
        write(Post, "/contracts/{contractId}/secrets/{secretName}/resume", secrets::resume_secret)
            .query(&["if_unchanged_since"])
            .errors(&[412])
            .summary("Lifts the pause of one of the caller's secrets."),
        attested(Post, "/contracts/{contractId}/secrets/{secretName}/access", oidc::access_grant)
            .key_release()
            .query(&["purpose", "received"])
            .errors(&[405, 409])
            .summary(
                "Releases a data grant to a clean room, with the ID tokens for its owner's key service and storage.",
            ),
        attested(Post, "/contracts/{contractId}/secrets/{secretName}/file", secrets::get_file)
            .request("AttestedRequest")
            .with_proof()
            .summary("Tells a clean room the name of a grant's encrypted file, without a key release."),
        get("/contracts/{contractId}/inputs", secrets::list_inputs)
            .summary("Lists the data sets that the parties have granted, with the versions that jobs can read."),
        get("/contracts/{contractId}/secrets/{secretName}/exclusions", application::exclusions::get_exclusions)
            .summary("Returns what the caller has left out of its own data set."),
        get("/contracts/{contractId}/ownerIdentity", oidc::get_owner_identity)
            .summary("Returns the issuer and subjects that the caller's key service and storage must trust."),
        write_body::<LastLink, _>(Post, "/contracts/{contractId}/lastlinks", |tx, _, request| {
            countersigning::post_last_link(tx, request, find_spare_key)
        })
        .auth(&[])
        .with_proof()
        .errors(&[409])
        .summary("Records a countersigner's signed successor or departure."),
    ]
});
