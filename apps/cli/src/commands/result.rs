//! `cgs result`: submits, lists and opens clean room results.

pub(crate) mod decrypt;
pub(crate) mod lookup;
pub(crate) mod readers;
pub(crate) mod run_output;
mod submit;

use std::collections::BTreeMap;

use client::{ChangeKind, CleanRoomResult, ResultState, ResultStep};
use protocol::jobs::parse_document_id;
use tasks::{
    error::{Result, bail},
    jobs::Run,
    members::directory::MemberDirectory,
    results::{ResultVerdict, is_inline},
    voting::decisions::Subject,
};

use crate::{
    commands::{job, query_run::arguments::format_values, receipt},
    context::{Context, Session},
    output::{Table, one_line, short},
    support::{
        dates::ChangeDates,
        history::{self, Entry, FollowOptions},
        next_steps::review_command,
    },
};
use lookup::find;
use readers::reason_note;
pub(crate) use submit::post_to_sidecar as ask_sidecar;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ResultCommand {
    /// List the results submitted by a contract's clean rooms
    ///
    /// Reviewers can see file names immediately. Recipients can see a file name once the result is
    /// approved.
    ///
    ///   cgs result list trial
    #[command(verbatim_doc_comment)]
    List(ListArgs),
    /// Show a result's status, and its description if you are allowed to read it
    ///
    /// You can identify a result by its ID or its file name.
    ///
    ///   cgs result show trial adapter.bin
    ///   cgs result show trial 5d0e1f2a3b4c5d6e
    #[command(verbatim_doc_comment)]
    Show(ShowArgs),
    /// Decrypt an approved result, or print an approved answer or a run's output
    ///
    /// The name of a job or a query selects its newest run, in any version of the contract. If that has no
    /// approved result, the command fails and lists the earlier results. It exits with 13 after showing the
    /// output of a run that has not succeeded.
    ///
    ///   cgs result open study train
    ///   cgs result open trial adapter.bin adapter.bin.enc --to adapter.bin
    ///   cgs result open study readmissions-5d0e1f2a3b4c         # print an answer
    ///   cgs result open study readmissions-5d0e1f2a3b4c --export readmissions.xlsx
    ///   cgs result open study train-3fa9c2d1 --to train         # unpack a run's output
    #[command(verbatim_doc_comment)]
    Open(decrypt::OpenArgs),
    /// Verify offline which script and which data produced a job's output
    ///
    /// FILE is a statement that a recipient has saved with `cgs job statement`. The command needs only the
    /// service's certificate, and can compare your copies of the output and the script with the statement.
    ///
    ///   cgs result verify statement.json
    ///   cgs result verify statement.json --service-cert service_cert.pem --output-file model.json
    #[command(verbatim_doc_comment)]
    Verify(receipt::VerifyArgs),
    /// Stream activity on a contract's results as it happens
    ///
    /// Prints submissions, reviews, decisions and key releases until you press Ctrl-C. To get the receipt
    /// for an entry, run `cgs receipt get TRANSACTION`.
    ///
    ///   cgs result follow trial
    ///   cgs result follow trial --from 1 --count 1
    #[command(verbatim_doc_comment)]
    Follow(FollowArgs),
    /// Encrypt a result and submit it for review from inside a clean room
    ///
    /// Requires a running sidecar, which obtains a new key from the service. The encrypted file cannot be
    /// read without that key, so you can store it anywhere that reviewers and recipients can reach.
    ///
    ///   cgs result submit adapter.bin --summary "LoRA weights, 4 MB" --to adapter.bin.enc
    ///
    /// With --inline, the service encrypts and stores a text of up to 8 KiB, so nobody needs a file.
    ///
    ///   cgs result submit counts.csv --inline
    #[command(verbatim_doc_comment)]
    Submit(submit::SubmitArgs),
}

/// Arguments of `cgs result follow`.
#[derive(Debug, clap::Args)]
pub(crate) struct FollowArgs {
    /// Contract ID
    contract: String,
    #[command(flatten)]
    following: FollowOptions,
}

impl Entry for ResultStep {
    const HEAD: [&'static str; 4] = ["TRANSACTION", "RESULT", "BY", "STEP"];

    fn row(&self) -> [String; 4] {
        let by = self.by.as_ref().map_or("a clean room", |by| short(&by.id)).to_owned();
        [self.transaction_id.clone(), self.result_id.clone(), by, format!("{}: {:?}", self.step, self.state)]
    }
}

pub(crate) async fn run(verb: &ResultCommand, context: &Context) -> Result {
    if let ResultCommand::Submit(args) = verb {
        // `submit` runs inside a clean room, which has no profile.
        return submit::run(args, context).await;
    }
    if let ResultCommand::Verify(args) = verb {
        return receipt::verify_file(args, context);
    }
    context
        .online(async |session| match verb {
            ResultCommand::List(args) => list(args, session, context).await,
            ResultCommand::Show(ShowArgs { contract, result }) => {
                print(contract, &find(contract, result, session).await?, session, context).await
            }
            ResultCommand::Open(args) => {
                let (contract, result) = lookup::find_newest(&args.contract, &args.result, session, context).await?;
                let mut args = args.clone();
                args.contract = contract;
                if result.state == ResultState::Pending
                    && let Ok(terms) = session.contract_terms(&args.contract).await
                    && let Some(successor) = terms.replaced_by
                {
                    bail!(
                        "{} can never be opened, because it was not approved before {} replaced its contract",
                        result.id,
                        one_line(&successor)
                    );
                }
                decrypt::run_open(&args, result, false, session, context).await
            }
            ResultCommand::Follow(FollowArgs { contract, following }) => {
                history::require_contract(contract, session).await?;
                let steps = session.follow_result_steps(contract, following.from).await?;
                history::follow(steps, *following, context).await
            }
            ResultCommand::Submit(_) | ResultCommand::Verify(_) => Ok(()),
        })
        .await
}

/// Returns the placeholder arguments needed to open a result. An answer to a question needs none, because the service
/// stores its content.
fn file_arguments(result: &CleanRoomResult) -> &'static str {
    if result.has_content || is_inline(result) { "" } else { " ENCRYPTED_FILE --to FILE" }
}

async fn print(contract: &str, result: &CleanRoomResult, session: &Session, context: &Context) -> Result {
    let people = session.people().await?;
    // Rejection deletes the content. Not every reader of a result can read its run.
    let can_be_run = result.has_content || result.state == ResultState::Rejected;
    let run = if can_be_run && !context.output.is_json() {
        Run::read(session, contract, &result.id).await.ok().flatten()
    } else {
        None
    };
    context.show(result, || match &run {
        Some(run) => run_text(run, result, &people, session, context),
        None => context.complete(&text(contract, result, session.me(), &people)),
    })?;
    if result.state == ResultState::Rejected
        && let Ok(note) = reason_note(contract, result, session).await
    {
        context.note(note);
    }
    Ok(())
}

/// Formats a run and the review of its output, followed by the next step.
fn run_text(
    run: &Run,
    result: &CleanRoomResult,
    people: &MemberDirectory,
    session: &Session,
    context: &Context,
) -> String {
    let mut table = Table::pairs();
    table.pair("run", &run.question.id);
    table.pair("job", format!("{}, version {}", run.name, run.number));
    if !run.question.parameters.is_empty() {
        table.pair("parameters", format_values(&run.question));
    }
    table.pair("requested by", one_line(people.name(&run.question.by)));
    add_review(&mut table, result, people);
    let description = result.description.as_ref();
    if let Some(operator) = description.and_then(|description| description.trusted_host.as_ref()) {
        table.pair("origin", tasks::policies::lint::describe_trusted_host_result(operator));
    }
    let next = job::text::next_step_of_run(run, session.me(), people, context);
    let next = next.unwrap_or_else(|| one_line(&run.describe(people.names())).into_owned());
    format!("{table}\n{next}")
}

/// Arguments of `cgs result list`.
#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// Contract ID
    contract: String,
    /// List only the N most recently changed results, up to 1000
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: Option<u16>,
}

/// Arguments of `cgs result show`.
#[derive(Debug, clap::Args)]
pub(crate) struct ShowArgs {
    /// Contract ID
    contract: String,
    /// Result ID or file name
    result: String,
}

async fn list(args: &ListArgs, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    let mut results = match args.limit {
        Some(limit) => session.newest_results(contract, limit.into(), None).await?.items,
        None => session.results(contract).await?,
    };
    if results.is_empty() {
        session.contract(contract).await?;
    }
    let ids: Vec<&str> = results.iter().map(|result| result.id.as_str()).collect();
    let dates = ChangeDates::fetch_for(session, &ChangeKind::Results(contract.clone()), &ids).await?;
    dates.sort(&mut results, |result| &result.id);
    let answers = results.iter().filter(|result| result.has_content);
    let answers: Vec<&str> = answers.map(|result| result.id.as_str()).collect();
    let mut jobs = BTreeMap::new();
    if !answers.is_empty() && !context.output.is_json() {
        for question in session.runs_with_ids(contract, &answers).await? {
            let job = parse_document_id(contract, &question.analysis);
            jobs.extend(job.map(|(name, version)| (question.id, format!("run of the job {name}, version {version}"))));
        }
    }
    let is_pending = |result: &CleanRoomResult| result.state == ResultState::Pending;
    let is_replaced = results.iter().any(is_pending) && session.contract_terms(contract).await?.replaced_by.is_some();
    let value: Vec<_> = results.iter().map(|result| dates.with_change(result, &result.id)).collect();
    context.show(&value, || {
        if results.is_empty() {
            return format!("no results have been submitted for {contract}");
        }
        let mut table = Table::new(["RESULT", "STATE", "CHANGED", "APPROVALS", "NAME"]);
        for result in &results {
            let approvals = format!("{} of {}", result.approvals.len(), result.needs);
            let name = jobs.get(&result.id).or(result.name.as_ref());
            let name = name.map_or("-", String::as_str).to_owned();
            table.row([
                result.id.clone(),
                match is_replaced && is_pending(result) {
                    _ if result.closed.is_some() => "Closed".to_owned(),
                    true => "Lost in the replacement".to_owned(),
                    false => format!("{:?}", result.state),
                },
                dates.format_time(&result.id),
                approvals,
                name,
            ]);
        }
        table.to_string()
    })
}

/// Adds a result's state and its reviewers' decisions to `table`.
fn add_review(table: &mut Table, result: &CleanRoomResult, people: &MemberDirectory) {
    let CleanRoomResult { state, needs, approvals, .. } = result;
    table.pair("state", format!("{state:?}, {} of {needs} approvals", approvals.len()));
    let names: Vec<&str> = approvals.iter().map(|id| people.name(id)).collect();
    if !names.is_empty() {
        table.pair("approved by", names.join(", "));
    }
    if let Some(id) = &result.rejected_by {
        table.pair("rejected by", people.name(id));
    }
    for (id, reason) in result.reasons() {
        table.pair("reason", format!("{}: {reason}", people.name(id)));
    }
    if let Some(message) = &result.message {
        table.pair("message", one_line(message));
    }
}

/// Formats a result, followed by the suggested next command.
fn text(contract: &str, result: &CleanRoomResult, me: Option<&str>, people: &MemberDirectory) -> String {
    let CleanRoomResult { id, state, .. } = result;
    let mut table = Table::pairs();
    table.pair("result", id);
    add_review(&mut table, result, people);
    if let Some(closed) = &result.closed {
        table.pair("closed", &closed.message);
        return table.to_string();
    }
    let Some(description) = &result.description else {
        if *state == ResultState::Rejected {
            table.pair("description", "visible only to those who can read the reason");
            return table.to_string();
        }
        let readers = "visible only to reviewers, and to recipients after approval";
        let condition = match result.has_content {
            true => ", as long as consent for its analysis and tables is in force",
            false => "",
        };
        table.pair("description", format!("{readers}{condition}"));
        return table.to_string();
    };
    table.pair("name", &description.name);
    table.pair("size", format!("{} bytes", description.size));
    table.pair("SHA-256", &description.digest);
    table.pair("summary", &description.summary);
    if let Some(operator) = &description.trusted_host {
        table.pair("origin", tasks::policies::lint::describe_trusted_host_result(operator));
    }
    if let Some(location) = &description.location {
        table.pair("location", location);
    }
    let next = match state {
        ResultState::Pending if !ResultVerdict::Approve.is_signed(result, me) => {
            review_command(Some(contract), &Subject::Result(id.clone()))
        }
        ResultState::Approved => format!("result open {contract} {id}{}", file_arguments(result)),
        _ => return table.to_string(),
    };
    table.pair("next", format!("`cgs {next}`"));
    table.to_string()
}
