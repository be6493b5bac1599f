//! Endpoints for questions: members ask approved analyses with values, and clean rooms answer them.

use std::sync::LazyLock;

use application::{questions, results};

use super::{
    ApiRoute,
    RouteMethod::{Post, Put},
    app::{MEMBERS, attested_body, get},
};

pub(super) static ROUTES: LazyLock<Vec<ApiRoute>> = LazyLock::new(|| {
    vec![
        get("/contracts/{contractId}/questions", questions::list_questions)
            .summary("Lists the questions to clean rooms of a contract, and what became of them."),
        attested_body(Post, "/contracts/{contractId}/questions", questions::list_open)
            .with_proof()
            .summary("Returns the questions that have no answer yet to a clean room."),
        attested_body(Put, "/contracts/{contractId}/questions/{questionId}", questions::ask)
            .auth(MEMBERS)
            .errors(&[409])
            .summary("Asks an approved analysis with values, which the asker has signed."),
        attested_body(
            Post,
            "/contracts/{contractId}/questions/{questionId}/begin",
            questions::begin,
        )
        .response("AnalysisRun")
        .errors(&[409])
        .with_proof()
        .summary("Charges the budgets for a question, once, and returns the text of its analysis with the values."),
        attested_body(
            Post,
            "/contracts/{contractId}/questions/{questionId}/fail",
            questions::fail,
        )
        .errors(&[409])
        .with_proof()
        .summary("Says why a clean room cannot begin with a question. Nothing is charged."),
        attested_body(
            Post,
            "/contracts/{contractId}/questions/{questionId}/answer",
            questions::answer,
        )
        .errors(&[409])
        .with_proof()
        .summary("Answers a question that was begun, with a result that its reviewers have to approve."),
        get(
            "/contracts/{contractId}/results/{resultId}/content",
            results::get_content,
        )
        .summary("Returns the encrypted file of a result that answers a question."),
    ]
});
