//! Submits and lists questions. A question is an approved analysis with parameter values, which a clean room answers.

pub(crate) mod answer;
pub(crate) mod arguments;

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use client::{ClientError, ContractState, ResultState, RunState, RunStatus, UserDocument};
use crypto::shell_word;
use protocol::{jobs::parse_document_id, terms::BudgetUnit};
use serde_json::{Map, Value, json};
use tasks::{
    error::{Result, TaskError, argument, bail, usage},
    files::extend,
    jobs::{Catalogue, is_job, is_run},
    parameters::split_assignment,
    queries::{
        run::{BudgetCharge, RunPlan, budget_charges, values_from_text, withdrawn_tables},
        versions::{ambiguous_name, is_approved, newest_later},
    },
    results::ResultVerdict,
};

use crate::{
    commands::{review, user_document},
    context::{Context, Session},
    output::{Table, one_line},
    support::{
        countersigning::OwnerWatch,
        outage::despite_outage,
        run_options::{RunOptions, timed_out},
    },
};
use arguments::format_run;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
#[derive(Debug, clap::Args)]
pub(crate) struct AskArgs {
    /// Contract ID
    contract: String,
    /// Name of the approved query, or its full ID
    #[arg(value_name = "NAME")]
    analysis: String,
    /// Values for its parameters, as for --set
    #[arg(id = "assignments", value_name = "NAME=VALUE", value_parser = split_assignment)]
    values: Vec<(String, String)>,
    #[command(flatten)]
    options: RunOptions,
    /// Request a new answer even if the query has been submitted before; this charges the budget again
    #[arg(long)]
    again: bool,
}

impl AskArgs {
    fn values_for(&self, document: &UserDocument) -> Result<Map<String, Value>> {
        values_from_text(document, &[self.values.as_slice(), &self.options.values].concat())
            .map_err(TaskError::Argument)
    }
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
        Some(limit) => session.newest_runs(contract, limit.into(), None).await?.items,
        None => session.runs(contract).await?,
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
                tasks::format_moment(&question.time),
                people.name(&question.by).to_owned(),
                format_run(question),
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
    questions: &[RunStatus],
    session: &Session,
    context: &Context,
) -> Result<BTreeSet<String>> {
    let answered = questions.iter().filter(|question| question.state == RunState::Answered);
    let ids: Vec<&str> = answered.map(|question| question.id.as_str()).collect();
    if ids.is_empty() || context.output.is_json() {
        return Ok(BTreeSet::new());
    }
    let results = session.results_with_ids(contract, &ids).await?;
    Ok(results.into_iter().filter(|result| result.state == ResultState::Rejected).map(|result| result.id).collect())
}

/// Formats a question's state, including the failure code if it failed, and whether it is closed.
fn format_state(question: &RunStatus) -> String {
    match question.failure.as_deref().or(question.closed.as_ref().map(|_| "closed")) {
        Some(code) => format!("{:?}: {code}", question.state),
        None => format!("{:?}", question.state),
    }
}

/// Returns an analysis's title for appending to its ID, or an empty string if it has none.
fn quoted_title(analysis: &UserDocument) -> String {
    tasks::title(&analysis.data).map(|title| format!(" ({title:?})")).unwrap_or_default()
}

pub(crate) async fn ask(args: &AskArgs, session: &Session, context: &Context) -> Result {
    let contract = &Box::pin(contract_of_last_run(args, session, context)).await?;
    let document = fetch_query(contract, &args.analysis, session).await?;
    if document.state == ContractState::Draft && session.job_rejection(&document.id).await?.is_some() {
        let show = context.command(&format!("user-document show {}", shell_word(&document.id)));
        context.note(format!("note: an approver has rejected this query. To see why, run: {show}"));
    }
    let values = args.values_for(&document)?;
    let withdrawn = withdrawn_tables(session, &document, &values).await?;
    context.warn_each(withdrawn.iter().map(|name| {
        format!(
            "consent for the table {name} has been withdrawn. Until its owner gives consent again, new queries that use \
             it will fail without being charged, and existing answers cannot be opened. If the owner has removed the \
             table, these answers stay closed"
        )
    }));
    let plan = Box::pin(RunPlan::new(session, contract, &document.id, values, None)).await?;
    let (question, is_new) = match &plan.earlier {
        Some(earlier) if !args.again && !plan.refreshed.is_empty() => {
            plan.check_current()?;
            let open = context.command(&format!("result open {} {}", shell_word(contract), shell_word(&earlier.id)));
            return Err(TaskError::Conflict(format!(
                "nothing was charged. There is newer data for {} than the last answer read. For a new answer, pass \
                 --again. To read the old one, run: {open}",
                tasks::format_list(&plan.refreshed)
            )));
        }
        Some(earlier) if !args.again => (earlier.clone(), false),
        _ => (plan.apply(session).await?, true),
    };
    let charge = budget_charges(session, &document).await?;
    let said = format_submission(&question, &document, is_new, if withdrawn.is_empty() { &charge } else { &[] });
    if args.options.waits() {
        context.remark(&said);
        return wait(contract, question, &args.options, session, context).await;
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
        let document = match fetch_query(version, &args.analysis, session).await {
            Ok(document) => document,
            Err(why @ (TaskError::Client(_) | TaskError::Argument(_))) => return Err(why),
            Err(_) => continue,
        };
        let parameters = args.values_for(&document)?;
        if session.last_identical_run(version, &document.id, &parameters).await?.is_some() {
            context.note(format!("note: this query was last run under {}", one_line(version)));
            return Ok(version.clone());
        }
    }
    Ok(args.contract.clone())
}

/// Fetches the user document that defines an analysis. A name selects the newest approved version, and a full ID
/// exactly that document.
pub(crate) async fn fetch_query(contract: &str, named: &str, session: &Session) -> Result<UserDocument> {
    let is_unknown = |why: &ClientError| matches!(why, ClientError::Refused { status: 404, .. });
    let full = format!("{contract}.{named}");
    let (exact, prefixed, later) = tokio::join!(
        session.user_document(named),
        session.user_document(&full),
        Box::pin(newest_later(session, contract, named))
    );
    let is_query =
        |found: &client::Result<UserDocument>| found.as_ref().is_ok_and(|found| is_approved(found, contract));
    let is_whole_id = exact.is_ok() && named.starts_with(&format!("{contract}."));
    // Any party can store a document under either ID.
    if is_query(&exact) && (is_query(&prefixed) || matches!(later, Ok(Some(_)))) && !is_whole_id {
        return Err(ambiguous_name(contract, named));
    }
    // Without both responses, the name could be ambiguous.
    let has_failed = |why: &ClientError| !is_unknown(why) && !matches!(why, ClientError::Id { .. });
    if let Some(later) = later?.filter(|_| !exact.as_ref().is_err_and(has_failed)) {
        return Ok(later);
    }
    let found = match (exact, prefixed) {
        (exact, _) if is_whole_id => exact,
        (Err(why), _) | (_, Err(why)) if has_failed(&why) => Err(why),
        (exact, Ok(prefixed)) if !is_query(&exact) => Ok(prefixed),
        (exact, _) => exact,
    };
    let found = match found {
        Err(ClientError::Id { .. }) => {
            session.contract(contract).await?;
            let choices = approved_queries(contract, session).await;
            return Err(argument!("{named:?} is not an analysis ID{choices}"));
        }
        Err(why) if is_unknown(&why) && has_job(contract, named, session).await => {
            return Err(job_error(contract, named));
        }
        Err(why) if is_unknown(&why) => {
            let choices = approved_queries(contract, session).await;
            return Err(TaskError::Named {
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

fn job_error(contract: &str, name: &str) -> TaskError {
    let contract = shell_word(contract);
    argument!("{name} is a job, not a query. To run it, use `cgs job run {contract} {name}`")
}

/// Lists a contract's approved analyses, for appending to an error message. Returns an empty string if they cannot be
/// fetched.
async fn approved_queries(contract: &str, session: &Session) -> String {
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
            tasks::manual::location()
        );
    }
    format!(". The approved analyses in {contract} are: {}", ids.join(", "))
}

/// Formats the confirmation for a submitted or previously asked question, including its cost.
fn format_submission(question: &RunStatus, analysis: &UserDocument, is_new: bool, charge: &[BudgetCharge]) -> String {
    let RunStatus { id, state, .. } = question;
    let asked = format_run(question) + &quoted_title(analysis);
    let mut text = if is_new {
        format!("submitted query {id}: {asked}")
    } else {
        format!(
            "query {id} was already submitted (state: {state:?}): {asked}\nNothing was charged. Use --again to \
             request a new answer"
        )
    };
    for BudgetCharge { budget, amount, left, unit } in charge.iter().filter(|_| is_new) {
        let unit = unit.as_deref().map(BudgetUnit::from_name);
        let amount = tasks::queries::privacy::describe(*amount, unit.as_ref());
        let left = tasks::queries::privacy::describe(*left, unit.as_ref()).amount;
        text += &format!("\nthe answer will charge {amount} to the budget {budget:?}, which currently has {left} left");
    }
    text
}

/// Returns the command that shows a question's answer or, if there is none yet, its progress.
fn follow_up(contract: &str, question: &RunStatus) -> String {
    match question.state {
        RunState::Answered => format!("cgs result show {contract} {}", question.id),
        _ => format!("cgs query list {contract}"),
    }
}

/// Waits until the caller can read or review the answer. With `--review`, it does not wait for the other reviewers.
async fn wait(
    contract: &str,
    mut question: RunStatus,
    options: &RunOptions,
    session: &Session,
    context: &Context,
) -> Result {
    let start = Instant::now();
    let time_left = || options.time_left(start.elapsed());
    let mut last = String::new();
    let mut owners = OwnerWatch::start();
    loop {
        owners.poll(contract, session, context).await?;
        if let Some(closed) = &question.closed {
            return Err(TaskError::NotAsExpected(format!("{}: {}", question.id, one_line(&closed.message))));
        }
        let stage = match question.state {
            RunState::Asked => "is waiting for a clean room".to_owned(),
            RunState::Begun => "is being answered".to_owned(),
            RunState::Answered => {
                let result = despite_outage(time_left(), context, || session.result(contract, &question.id)).await?;
                let is_reviewer = result.description.is_some();
                match result.state {
                    ResultState::Approved => return answer::open(contract, &result, None, session, context).await,
                    ResultState::Pending if options.review => {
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
                        return Err(TaskError::NotAsExpected(format!("the answer to {} is {state:?}", question.id)));
                    }
                }
            }
            _ => return Err(TaskError::NotAsExpected(explain_unanswered(&question))),
        };
        if stage != last {
            context.remark(&format!("{} {stage}", question.id));
            last = stage;
        }
        if time_left().is_zero() {
            return Err(timed_out(&question.id, &context.command(&format!("query list {}", shell_word(contract)))));
        }
        tokio::time::sleep(POLL_INTERVAL.min(time_left())).await;
        let found = despite_outage(time_left(), context, || session.run_status(contract, &question.id)).await?;
        question = found.ok_or_else(|| usage!("the query {} no longer exists", question.id))?;
    }
}

async fn review_answer(contract: &str, question: &RunStatus, session: &Session, context: &Context) -> Result {
    let is_reviewed = review::continue_with(Some((contract, &question.id)), session, context).await?;
    if is_reviewed && !context.output.is_json() {
        return Ok(());
    }
    context.show(question, || {
        format!("{} has been answered\nnext: the reviewers read the answer: cgs review", question.id)
    })
}

/// Explains why a question will not be answered.
fn explain_unanswered(question: &RunStatus) -> String {
    let id = &question.id;
    if question.state == RunState::Cancelled {
        return format!("{id} was cancelled");
    }
    let Some(code) = &question.failure else {
        return format!("{id} expired before a clean room answered it. Ask again once a clean room is running");
    };
    let why = tasks::queries::answers::explain_start_failure(code);
    format!("{id} was not answered, and nothing was charged: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(id: &str, state: &str, youngest: u32) -> RunStatus {
        serde_json::from_value(json!({
            "id": id, "state": state, "by": "birch", "analysis": "study.readmissions", "digest": "00",
            "parameters": { "youngest": youngest }, "time": "2027-06-30T00:00:00Z",
        }))
        .unwrap()
    }

    #[test]
    fn parameter_values_cannot_add_lines() {
        let mut asked = question("q", "Asked", 60);
        asked.parameters.insert("ward".into(), "heart\nPEOPLE 4711".into());
        assert_eq!(format_run(&asked).lines().count(), 1);
    }
}
