//! Submits and lists questions. A question is an approved analysis with parameter values, which a clean room answers.

pub(crate) mod answer;
pub(crate) mod arguments;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{ClientError, ContractState, Question, QuestionState, ResultState, UserDocument};
use crypto::shell_word;
use protocol::{JsonFields as _, jobs::parse_document_id, terms::BudgetUnit, without_nulls};
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;
use toolkit::{
    error::{CliError, Result, argument, bail, usage},
    files::extend,
    output::{Table, one_line},
};
use workflows::{
    answers::{AnalysisText, tables_of_analysis},
    jobs::{Catalogue, is_job, is_run},
    results::ResultVerdict,
};

use crate::{
    commands::{review, user_document},
    context::{Context, Session},
    support::{countersigning::OwnerWatch, outage::despite_outage},
};
use arguments::format_question;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of characters of the analysis name to use as a question ID's prefix.
const MAX_NAME_CHARS: usize = 40;
/// Highest number that the search for an unused question ID tries.
const MAX_REPEATS: u32 = 1 << 30;

#[derive(Debug, clap::Args)]
pub(crate) struct AskArgs {
    /// Contract ID
    contract: String,
    /// Name of the approved query, or its full ID
    #[arg(value_name = "NAME")]
    analysis: String,
    /// Values for its parameters
    #[arg(value_name = "NAME=VALUE")]
    values: Vec<String>,
    /// Wait for the answer and print it
    #[arg(long)]
    wait: bool,
    /// Wait for the answer, and then review it if it waits for you
    #[arg(long, conflicts_with = "wait")]
    review: bool,
    /// Request a new answer even if the query has been submitted before; this charges the budget again
    #[arg(long)]
    again: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// Contract ID
    contract: String,
    /// List only the N most recent queries, up to 1000
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: Option<u16>,
}

pub(crate) async fn list(args: &ListArgs, session: &Session, context: &Context) -> Result {
    let contract = args.contract.as_str();
    let mut questions = match args.limit {
        Some(limit) => session.newest_questions(contract, limit.into(), None).await?.items,
        None => session.questions(contract).await?,
    };
    questions.sort_by(|question, other| other.time.cmp(&question.time));
    let people = session.people().await?;
    let analyses = questions.iter().map(|question| question.analysis.as_str());
    let (titles, rejected) = tokio::join!(
        user_document::titles(analyses, session, context),
        rejected_answers(contract, &questions, session, context)
    );
    let rejected = rejected?;
    context.show(&questions, || {
        let rows = questions.iter().map(|question| {
            [
                question.id.clone(),
                if rejected.contains(&question.id) { "Rejected".to_owned() } else { format_state(question) },
                workflows::format_moment(&question.time),
                people.name(&question.by).to_owned(),
                format_question(question),
                titles.get(&question.analysis).cloned().unwrap_or_default(),
            ]
        });
        let none = format!("no queries have been submitted yet. To submit one, run: cgs query run {contract} NAME");
        Table::list(["QUERY", "STATE", "ASKED", "BY", "ANALYSIS", "TITLE"], rows, &context.complete(&none))
    })?;
    if !context.output.is_json() && questions.iter().any(|question| is_run(contract, question)) {
        let list = context.command(&format!("job list {}", shell_word(contract)));
        context.note(format!("note: the list includes runs of jobs. To see their progress, run: {list}"));
    }
    Ok(())
}

/// Returns the IDs of the questions whose answers a reviewer has rejected. JSON shows only a question's own state.
async fn rejected_answers(
    contract: &str,
    questions: &[Question],
    session: &Session,
    context: &Context,
) -> Result<BTreeSet<String>> {
    let answered = questions.iter().filter(|question| question.state == QuestionState::Answered);
    let ids: Vec<&str> = answered.map(|question| question.id.as_str()).collect();
    if ids.is_empty() || context.output.is_json() {
        return Ok(BTreeSet::new());
    }
    let results = session.results_with_ids(contract, &ids).await?;
    Ok(results.into_iter().filter(|result| result.state == ResultState::Rejected).map(|result| result.id).collect())
}

/// Formats a question's state, including the failure code if it failed, and whether it is closed.
fn format_state(question: &Question) -> String {
    match question.failure.as_deref().or(question.closed.as_ref().map(|_| "closed")) {
        Some(code) => format!("{:?}: {code}", question.state),
        None => format!("{:?}", question.state),
    }
}

/// Returns an analysis's title for appending to its ID, or an empty string if it has none.
fn quoted_title(analysis: &UserDocument) -> String {
    workflows::title(&analysis.data).map(|title| format!(" ({title:?})")).unwrap_or_default()
}

pub(crate) async fn ask(args: &AskArgs, session: &Session, context: &Context) -> Result {
    let contract = &Box::pin(contract_of_last_run(args, session, context)).await?;
    let document = fetch_analysis(contract, &args.analysis, session).await?;
    if document.state == ContractState::Draft && session.job_rejection(&document.id).await?.is_some() {
        let show = context.command(&format!("user-document show {}", shell_word(&document.id)));
        context.note(format!("note: an approver has rejected this query. To see why, run: {show}"));
    }
    let parameters = parse_parameters(&document, &args.values)?;
    let is_withdrawn = warn_of_withdrawn_tables(&document, &parameters, session, context).await?;
    // Choose the ID first. If another command then asks the same question, either the search below finds that
    // question or both commands use the same ID, so the budget is not charged twice.
    let is_used = async |id: &str| Ok(session.question(contract, id).await?.is_some());
    let id = unused_id(&derive_question_id(&document.id, &parameters), is_used).await?;
    let earlier =
        if args.again { None } else { session.last_identical_question(contract, &document.id, &parameters).await? };
    let (question, is_new) = match earlier {
        Some(earlier) => (earlier, false),
        None => (session.ask(contract, &id, &document.id, &parameters).await?, true),
    };
    let charge = budget_charges(contract, &document, session).await?;
    let said = format_submission(&question, &document, is_new, if is_withdrawn { &[] } else { &charge });
    if args.wait || args.review {
        context.remark(&said);
        return wait(contract, question, args.review, session, context).await;
    }
    let mut value = json!(question);
    extend(&mut value, "", json!({ "charges": charge }));
    context.show(&value, || context.complete(&format!("{said}\nnext: {}", follow_up(contract, &question))))
}

/// Returns the latest version that the caller voted for and in which this query has been run, so that a newer answer
/// hides an older one. Otherwise, returns the contract as it was typed.
async fn contract_of_last_run(args: &AskArgs, session: &Session, context: &Context) -> Result<String> {
    let versions = if args.again { None } else { context.versions(session).await };
    for version in versions.into_iter().flat_map(|versions| versions.voted().iter().skip(1).rev()) {
        let document = match fetch_analysis(version, &args.analysis, session).await {
            Ok(document) => document,
            Err(why @ CliError::Client(_)) => return Err(why),
            Err(_) => continue,
        };
        let parameters = parse_parameters(&document, &args.values)?;
        if session.last_identical_question(version, &document.id, &parameters).await?.is_some() {
            context.note(format!("note: this query was last run under {}", one_line(version)));
            return Ok(version.clone());
        }
    }
    Ok(args.contract.clone())
}

/// Fetches the user document that defines an analysis. The contract prefix in `named` is optional.
pub(crate) async fn fetch_analysis(contract: &str, named: &str, session: &Session) -> Result<UserDocument> {
    let is_unknown = |why: &ClientError| matches!(why, ClientError::Refused { status: 404, .. });
    let found = match session.user_document(named).await {
        Err(why) if is_unknown(&why) => {
            let found = session.user_document(&format!("{contract}.{named}")).await;
            // If the ID exists neither with nor without the contract prefix, report the error for the ID that the user
            // typed.
            found.map_err(|other| if is_unknown(&other) { why } else { other })
        }
        // An analysis that was carried over from a previous version of the contract has this contract's prefix.
        Ok(other) if other.contract_id != contract => {
            Ok(session.user_document(&format!("{contract}.{named}")).await.unwrap_or(other))
        }
        found => found,
    };
    let found = match found {
        Err(ClientError::Id { .. }) => {
            session.contract(contract).await?;
            let choices = approved_analyses(contract, session).await;
            return Err(argument!("{named:?} is not an analysis ID{choices}"));
        }
        Err(why) if is_unknown(&why) && has_job(contract, named, session).await => {
            return Err(job_error(contract, named));
        }
        Err(why) if is_unknown(&why) => {
            let choices = approved_analyses(contract, session).await;
            return Err(CliError::Named {
                source: Box::new(why.into()),
                text: format!("{contract} has no analysis {named:?}{choices}"),
            });
        }
        found => found?,
    };
    if let Some((name, _)) = parse_document_id(&found.contract_id, &found.id).filter(|_| is_job(&found.data)) {
        return Err(job_error(&found.contract_id, name));
    }
    if found.contract_id != contract {
        bail!("{} belongs to the contract {}, not to {contract}", found.id, found.contract_id);
    }
    if found.data.get("analysis").is_none() {
        bail!("{} is not an analysis. To see what it contains, run `cgs user-document show {0}`", found.id);
    }
    Ok(found)
}

async fn has_job(contract: &str, name: &str, session: &Session) -> bool {
    match Catalogue::read(session, contract).await {
        Ok(catalogue) => catalogue.version(name, None).await.is_ok(),
        Err(_) => false,
    }
}

fn job_error(contract: &str, name: &str) -> CliError {
    let contract = shell_word(contract);
    argument!("{name} is a job, not a query. To run it, use `cgs job run {contract} {name}`")
}

/// Lists a contract's approved analyses, for appending to an error message. Returns an empty string if they cannot be
/// fetched.
async fn approved_analyses(contract: &str, session: &Session) -> String {
    let Ok(documents) = user_document::accepted(contract, session).await else {
        return String::new();
    };
    let analyses =
        documents.iter().filter(|document| document.data.get("analysis").is_some() && !is_job(&document.data));
    let describe = |document: &UserDocument| format!("{}{}", one_line(&document.id), quoted_title(document));
    let ids: Vec<_> = analyses.map(describe).collect();
    if ids.is_empty() {
        return format!(
            ". Only approved analyses can be run, and {contract} has none yet. See \"Run queries\" in the \
             manual. {}",
            toolkit::manual::location()
        );
    }
    format!(". The approved analyses in {contract} are: {}", ids.join(", "))
}

/// Warns about each table used by the question whose owner has withdrawn consent, and returns whether there is one.
async fn warn_of_withdrawn_tables(
    document: &UserDocument,
    values: &Map<String, Value>,
    session: &Session,
    context: &Context,
) -> Result<bool> {
    let Some(text) = AnalysisText::from_document(&document.data) else {
        return Ok(false);
    };
    let contract = &document.contract_id;
    let names = text.tables_of_question(values);
    let tables = tables_of_analysis(session, contract, &document.data).await?;
    let mut is_withdrawn = false;
    for name in tables.keys().filter(|name| names.contains(name.as_str())) {
        let consent = session.document_consent(contract, &format!("{contract}.{name}")).await?;
        if workflows::tables::is_withdrawn(&consent) {
            context.note(format!(
                "warning: consent for the table {name} has been withdrawn. Until its owner gives consent again, new \
                 queries that use it will fail without being charged, and existing answers cannot be opened. If the \
                 owner has removed the table, these answers stay closed"
            ));
            is_withdrawn = true;
        }
    }
    Ok(is_withdrawn)
}

/// Converts `NAME=VALUE` arguments to the types of the analysis's parameters. The service validates the values and
/// explains their allowed ranges.
fn parse_parameters(document: &UserDocument, given: &[String]) -> Result<Map<String, Value>> {
    let places = document.data.pointer("/analysis/parameters");
    let mut parameters = BTreeMap::new();
    for typed in given {
        let (name, text) = typed
            .split_once('=')
            .ok_or_else(|| argument!("invalid parameter {typed:?}: expected NAME=VALUE, for example youngest=60"))?;
        let kind = places.and_then(|places| places.get(name)?.text("type"));
        let value = match kind {
            Some("integer") => {
                let number: Result<i64, _> = text.parse();
                number.map_err(|_| argument!("{name} must be an integer, but found {text:?}"))?.into()
            }
            _ => Value::from(text),
        };
        if parameters.insert(name.to_owned(), value).is_some() {
            return Err(argument!("the parameter {name} was given more than once"));
        }
    }
    Ok(parameters.into_iter().collect())
}

/// Returns `preferred`, with a number appended if a question already has that ID. Repeats are numbered consecutively,
/// so a binary search finds the next number with few requests.
async fn unused_id(preferred: &str, is_used: impl AsyncFn(&str) -> Result<bool>) -> Result<String> {
    let id = |number: u32| match number {
        1 => preferred.to_owned(),
        _ => format!("{preferred}-{number}"),
    };
    let (mut used, mut free) = (0_u32, 1_u32);
    while is_used(&id(free)).await? {
        used = free;
        let Some(larger) = free.checked_mul(2).filter(|larger| *larger <= MAX_REPEATS) else {
            // Another member has taken the numbers that the search tries, so use a number that it cannot predict.
            return Ok(id(u32::from_be_bytes(crypto::random_bytes().map_err(ClientError::from)?)));
        };
        free = larger;
    }
    while free - used > 1 {
        let middle = used.midpoint(free);
        if is_used(&id(middle)).await? {
            used = middle;
        } else {
            free = middle;
        }
    }
    Ok(id(free))
}

/// Derives a question ID from the analysis and its parameter values, so that sending a request twice creates only one
/// question.
fn derive_question_id(document: &str, parameters: &Map<String, Value>) -> String {
    let name = document.rsplit('.').next().unwrap_or(document);
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || "-_".contains(*c);
    let name: String = name.chars().filter(is_allowed).take(MAX_NAME_CHARS).collect();
    // Commands would take an ID that starts with a hyphen for an option.
    let name = match name.trim_start_matches('-') {
        "" => "question",
        name => name,
    };
    let digest = crypto::sha256_hex(json!([document, parameters]).to_string());
    format!("{name}-{}", digest.get(..12).unwrap_or(&digest))
}

/// Returns the amount that an answer charges to each budget, along with the budget's remaining balance.
async fn budget_charges(contract: &str, document: &UserDocument, session: &Session) -> Result<Vec<Value>> {
    let amounts = document.data.pointer("/analysis/amounts").and_then(Value::as_object);
    let Some(amounts) = amounts.filter(|amounts| !amounts.is_empty()) else {
        return Ok(Vec::new());
    };
    let budgets = session.budgets(contract).await?;
    let charged = budgets.iter().filter_map(|budget| {
        let amount: Amount = serde_json::from_value(amounts.get(&budget.name)?.clone()).ok()?;
        let left = Amount::from_record(budget.left, budget.exact_left.as_deref());
        let charge = json!({
            "budget": budget.name, "amount": amount.to_string(), "left": left.to_string(), "unit": budget.unit,
        });
        Some(without_nulls(charge))
    });
    Ok(charged.collect())
}

/// Formats the confirmation for a submitted or previously asked question, including its cost.
fn format_submission(question: &Question, analysis: &UserDocument, is_new: bool, charge: &[Value]) -> String {
    let Question { id, state, .. } = question;
    let asked = format_question(question) + &quoted_title(analysis);
    let mut text = if is_new {
        format!("submitted query {id}: {asked}")
    } else {
        format!(
            "query {id} was already submitted (state: {state:?}): {asked}\nNothing was charged. The answer does not \
             reflect later updates to the tables. Use --again to request a new answer"
        )
    };
    for charge in charge.iter().filter(|_| is_new) {
        let part = |name: &str| charge.text(name).unwrap_or_default();
        let unit = charge.text("unit").map(BudgetUnit::from_name);
        let describe =
            |name| workflows::privacy::describe(Amount::parse(part(name)).unwrap_or_default(), unit.as_ref());
        let budget = part("budget");
        let amount = describe("amount");
        let left = describe("left").amount;
        text += &format!("\nthe answer will charge {amount} to the budget {budget:?}, which currently has {left} left");
    }
    text
}

/// Returns the command that shows a question's answer or, if there is none yet, its progress.
fn follow_up(contract: &str, question: &Question) -> String {
    match question.state {
        QuestionState::Answered => format!("cgs result show {contract} {}", question.id),
        _ => format!("cgs query list {contract}"),
    }
}

/// Waits until the caller can read or review the answer. If it `reviews`, it does not wait for the other reviewers.
async fn wait(contract: &str, mut question: Question, reviews: bool, session: &Session, context: &Context) -> Result {
    let mut last = String::new();
    let mut owners = OwnerWatch::start();
    loop {
        owners.poll(contract, session, context).await?;
        if let Some(closed) = &question.closed {
            return Err(CliError::NotAsExpected(format!("{}: {}", question.id, one_line(&closed.message))));
        }
        let stage = match question.state {
            QuestionState::Asked => "is waiting for a clean room".to_owned(),
            QuestionState::Begun => "is being answered".to_owned(),
            QuestionState::Answered => {
                let result = despite_outage(Duration::MAX, context, || session.result(contract, &question.id)).await?;
                let is_reviewer = result.description.is_some();
                match result.state {
                    ResultState::Approved => return answer::open(contract, &result, None, session, context).await,
                    ResultState::Pending if reviews => {
                        return review_answer(contract, &question, session, context).await;
                    }
                    ResultState::Pending if is_reviewer && !ResultVerdict::Approve.is_signed(&result, session.me()) => {
                        answer::open(contract, &result, None, session, context).await?;
                        context.remark(&format!(
                            "next: cgs review {} {}",
                            shell_word(contract),
                            shell_word(&result.id)
                        ));
                        return Ok(());
                    }
                    ResultState::Pending => {
                        format!("has been answered and has {} of {} approvals", result.approvals.len(), result.needs)
                    }
                    state => {
                        return Err(CliError::NotAsExpected(format!("the answer to {} is {state:?}", question.id)));
                    }
                }
            }
            _ => return Err(CliError::NotAsExpected(explain_unanswered(&question))),
        };
        if stage != last {
            context.remark(&format!("{} {stage}", question.id));
            last = stage;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let found = despite_outage(Duration::MAX, context, || session.question(contract, &question.id)).await?;
        question = found.ok_or_else(|| usage!("the query {} no longer exists", question.id))?;
    }
}

async fn review_answer(contract: &str, question: &Question, session: &Session, context: &Context) -> Result {
    let is_reviewed = review::continue_with(Some((contract, &question.id)), session, context).await?;
    if is_reviewed && !context.output.is_json() {
        return Ok(());
    }
    context.show(question, || {
        format!("{} has been answered\nnext: the reviewers read the answer: cgs review", question.id)
    })
}

/// Explains why a question will not be answered.
fn explain_unanswered(question: &Question) -> String {
    let id = &question.id;
    if question.state == QuestionState::Cancelled {
        return format!("{id} was cancelled");
    }
    let Some(code) = &question.failure else {
        return format!("{id} expired before a clean room answered it. Ask again once a clean room is running");
    };
    let why = workflows::answers::explain_start_failure(code);
    format!("{id} was not answered, and nothing was charged: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> UserDocument {
        let parameters = json!({ "youngest": { "type": "integer", "least": 40, "most": 70 } });
        serde_json::from_value(json!({
            "id": "study.readmissions", "state": "Accepted", "contractId": "study",
            "data": { "analysis": { "parameters": parameters } },
        }))
        .unwrap()
    }

    fn question(id: &str, state: &str, youngest: u32) -> Question {
        serde_json::from_value(json!({
            "id": id, "state": state, "by": "birch", "analysis": "study.readmissions", "digest": "00",
            "parameters": { "youngest": youngest }, "time": "2027-06-30T00:00:00Z",
        }))
        .unwrap()
    }

    #[tokio::test]
    async fn repeats_get_the_next_number_after_few_requests() {
        for (repeats, expected, most) in [(0, "q", 1), (1, "q-2", 2), (5, "q-6", 6), (10_000, "q-10001", 28)] {
            let requests = std::cell::Cell::new(0);
            let is_used = async |id: &str| {
                requests.set(requests.get() + 1);
                Ok(id.strip_prefix("q-").map_or(1, |number| number.parse().unwrap()) <= repeats)
            };
            assert_eq!(unused_id("q", is_used).await.unwrap(), expected);
            assert!(requests.get() <= most, "{repeats}: {requests:?}");
        }
    }

    #[test]
    fn parameter_values_cannot_add_lines() {
        let mut asked = question("q", "Asked", 60);
        asked.parameters.insert("ward".into(), "heart\nPEOPLE 4711".into());
        assert_eq!(format_question(&asked).lines().count(), 1);
    }

    #[test]
    fn values_are_parsed_by_parameter_type() {
        let typed = |values: &[&str]| {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            parse_parameters(&document(), &values)
        };
        let found = typed(&["youngest=60", "group=a=b"]).unwrap();
        assert_eq!(Value::Object(found), json!({ "group": "a=b", "youngest": 60 }));
        for (values, says) in [
            (&["youngest"][..], "expected NAME=VALUE"),
            (&["youngest=old"], "youngest must be an integer"),
            (&["youngest=1", "youngest=2"], "more than once"),
        ] {
            let error = typed(values).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn identical_questions_get_same_id() {
        let id = |values: Value| derive_question_id("study.readmissions", values.as_object().unwrap());
        assert_eq!(id(json!({ "youngest": 60 })), id(json!({ "youngest": 60 })));
        assert_ne!(id(json!({ "youngest": 60 })), id(json!({ "youngest": 61 })));
        for document in ["study.", "study.-x"] {
            assert!(!derive_question_id(document, &Map::new()).starts_with('-'));
        }
        let long = derive_question_id(&"ü.x".repeat(100), &Map::new());
        assert!(id(json!({})).starts_with("readmissions-") && long.len() <= 64, "{long}");
    }
}
