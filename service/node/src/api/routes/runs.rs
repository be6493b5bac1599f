//! Routes for questions. Members run an approved analysis with parameter values, and clean rooms submit the answers.

use std::sync::LazyLock;

use application::{results, runs};

use super::{
    ApiRoute,
    RouteMethod::{Get, Post, Put},
    app::{AUTHENTICATED, MEMBERS, archived, attested, attested_body, get},
};

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        get("/contracts/{contractId}/questions", runs::list_runs)
            .query(&["page_limit", "after", "order", "ids", "open", "fingerprint", "charged"])
            .summary("Lists a contract's queries and their status."),
        get("/contracts/{contractId}/questions/{questionId}", runs::get_run).summary("Returns a query and its status."),
        attested_body(Post, "/contracts/{contractId}/questions", runs::list_open)
            .query(&["languages", "runner"])
            .with_proof()
            .summary("Returns the unanswered queries to an attested clean room."),
        attested_body(Put, "/contracts/{contractId}/questions/{questionId}", runs::ask)
            .auth(MEMBERS)
            .errors(&[409])
            .summary(
                "Submits a signed query, which is a request to run an approved analysis with the given parameter \
                 values.",
            ),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/begin", runs::begin)
            .response("AnalysisRun")
            .errors(&[409])
            .with_proof()
            .summary(
                "Charges the budgets for a query exactly once, and returns the analysis with its parameter values.",
            ),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/fail", runs::fail)
            .errors(&[409])
            .with_proof()
            .summary("Reports why a clean room cannot start work on a query. No budget is charged."),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/answer", runs::answer)
            .errors(&[409])
            .with_proof()
            .summary(
                "Submits the answer to a query that a clean room has started. The answer becomes a result, which the \
             reviewers must approve.",
            ),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/claim", runs::claim)
            .errors(&[409])
            .with_proof()
            .summary("Leases a job's run to a runner, which signs `{runner}`. No run is counted."),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/join", runs::join)
            .errors(&[409])
            .with_proof()
            .summary(
                "Seats a runner in a Spark run's group. The runner signs `{runner, attempt, address, certificate}`.",
            ),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/renew", runs::renew)
            .errors(&[409])
            .with_proof()
            .summary("Checks consent to a run and extends its lease. The runner signs `{runner, attempt}`."),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/release", runs::release)
            .errors(&[409])
            .with_proof()
            .summary("Gives a leased run back. The runner signs `{runner, attempt, code?}`."),
        attested_body(Post, "/contracts/{contractId}/questions/{questionId}/cancel", runs::cancel)
            .errors(&[409])
            .auth(MEMBERS)
            .summary("Cancels a job's run, at the signed request of its asker or of an input's owner."),
        archived("/contracts/{contractId}/results/{resultId}/content", results::get_content)
            .summary("Returns the encrypted answer to a query."),
        attested(Get, "/contracts/{contractId}/results/{resultId}/proof", results::get_proof)
            .auth(AUTHENTICATED)
            .summary(
                "Returns the records from which a recipient or reviewer assembles a statement about an approved run \
             of a job.",
            ),
    ]
});
