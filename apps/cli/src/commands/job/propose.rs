//! `cgs job propose`: asks the owners of a script's inputs to approve it.

use std::path::PathBuf;

use client::UserBallot;
use serde_json::json;
use tasks::{
    error::{Result, TaskError},
    files,
    jobs::{
        ApprovalFacts, EnvironmentChoice, InputName, JobOptions, Lock, PreparedJob, StoreChoice, WarningKind, check,
    },
    parameters::{Parameter, parse_parameters},
};

use super::{
    approval,
    options::{EngineArgs, LimitArgs, ProjectArgs, environment_help},
    text,
};
use crate::{context::Context, output::one_line};

/// Propose a script, a notebook or a project to the owners of its inputs
///
/// Each input's owner must approve the exact script, inputs, parameter ranges, limits and number of
/// runs. If you own an input, add --vote to approve the job yourself. Proposing a changed job under
/// the same name creates its next version. A syntax error or a missing library is refused. So is SQL
/// that does not fit the shared columns of imported tables, or that joins keys of different types.
///
/// The code and the parameters are recorded in the ledger, where everyone with a copy can read them
/// for ever. Do not put secrets or data in them. The code consists of a notebook's code cells, and of
/// a directory's Python files and whatever you add with --include.
///
///   cgs job propose study wards.sql --vote
///   cgs job propose study train.py --input ada/patients --input birch/claims
///   cgs job propose study overlap.sql --input ada/patients --parameter youngest=18..90 --runs 5
///   cgs job propose study score.py --input ada/cases --code-input birch/model
///   cgs job propose study project --main train.py --environment ml --input ada/patients
///
/// For data that is too large for one machine, use Spark, which the contract must allow. Proposing
/// needs neither Java nor Spark, so only `cgs job try` finds every error in Spark SQL.
///
///   cgs job propose study join.sql --engine spark --workers 8 --input ada/visits --input birch/claims
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// Contract ID
    contract: String,
    /// Script (.py or .sql), notebook (.ipynb) or project directory
    script: PathBuf,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    engine: EngineArgs,
    #[arg(help = environment_help(
        "`spark` with Spark. Otherwise, under a contract for jobs, `sql` for SQL and `standard` for Python, and under \
         other contracts, what the runner announced or else `standard`",
    ))]
    #[arg(long, value_name = "NAME|FILE")]
    environment: Option<PathBuf>,
    /// Granted data set that the script reads, in the version that is granted now; can be repeated [default: the
    /// data sets that the script refers to by name, under a contract for jobs]
    #[arg(long, value_name = "OWNER/NAME")]
    input: Vec<InputName>,
    /// Input that is code or a model, which the other owners cannot read; can be repeated
    #[arg(long, value_name = "OWNER/NAME")]
    code_input: Vec<InputName>,
    /// Input for which the approval also covers versions that its owner grants later; can be repeated
    #[arg(long, value_name = "OWNER/NAME")]
    later_versions: Vec<InputName>,
    /// Value that each run chooses, from a range such as 1..10 or 2025-01-01..2025-12-31, or from a list such as a,b,c;
    /// can be repeated
    #[arg(long, value_name = "NAME=RANGE")]
    parameter: Vec<String>,
    /// Number of runs that the approval allows [default: 1]
    #[arg(long, value_name = "N")]
    runs: Option<u64>,
    /// Party that can request runs; can be repeated [default: you, and the recipient of any private output]
    #[arg(long, value_name = "MEMBER")]
    asker: Vec<String>,
    /// Ask the owners to let a failed run show the error's message, which can quote rows
    #[arg(long)]
    error_details: bool,
    /// Job name [default: the script's file name without its extension]
    #[arg(long)]
    name: Option<String>,
    /// Title that tells the owners what the job is for
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// Where the encrypted output is stored: `service`, `host`, or OWNER/NAME for the storage that holds that input
    #[arg(long, value_name = "STORE", default_value = "service")]
    store: StoreChoice,
    #[command(flatten)]
    limits: LimitArgs,
    /// Also approve the job, if it reads your data
    #[arg(long)]
    vote: bool,
}

pub(super) async fn run(args: &ProposeArgs, context: &Context) -> Result {
    let script = args.project.read(&args.script).map_err(TaskError::Argument)?;
    let engine = args.engine.select()?;
    let options = JobOptions {
        engine,
        name: args.name.clone(),
        title: args.title.clone(),
        inputs: args.input.clone(),
        code_inputs: args.code_input.clone(),
        later_versions: args.later_versions.clone(),
        parameters: parse_parameters(&args.parameter).map_err(TaskError::Argument)?,
        runs: args.runs,
        askers: args.asker.clone(),
        limits: args.limits.limits(engine),
        store: args.store.clone(),
        environment: match &args.environment {
            Some(chosen) => EnvironmentChoice::Lock(Lock::select(Some(chosen)).map_err(TaskError::Argument)?),
            None => EnvironmentChoice::Announced,
        },
        private_outputs: args.project.private_outputs.clone(),
        error_details: args.error_details,
    };
    for (name, parameter) in &options.parameters {
        if lists_numbers(parameter) {
            context.note(format!(
                "note: the parameter {name} is a list, so the script receives its value as text, not as a number. To \
                 test this, pass the same --parameter to `cgs job try`"
            ));
        }
    }
    context
        .online(async |session| {
            let people = session.people().await?;
            let prepared = check::prepare(session, &args.contract, script, &options, Some(context.reporter())).await;
            let PreparedJob { job, notes, .. } = prepared.map_err(|why| text::refusal(why, &args.contract))?;
            for note in &notes {
                context.note(format!("note: {}", one_line(note)));
            }
            let facts = ApprovalFacts::of_definition(session, &args.contract, &job.definition, people.names()).await?;
            let proposed = job.propose(session).await?;
            let version = &proposed.version;
            // The author has asked for later versions itself.
            let mut chosen = facts.clone();
            chosen
                .warnings
                .iter_mut()
                .for_each(|warning| warning.is_implied |= warning.kind == WarningKind::LaterVersions);
            let mut summary = text::decision_facts(&chosen, &job.definition, context);
            let mut decided = None;
            if args.vote {
                // The author sees what it signs even if the signature fails.
                context.note(std::mem::take(&mut summary).trim_end());
                decided = Some(approval::decide_own(&job, version, UserBallot::Accepted, session).await?);
            }
            let version = decided.as_ref().unwrap_or(version);
            let mut value = version.to_json();
            files::extend(&mut value, "", json!({ "isNew": proposed.is_new, "notes": notes }));
            context.show(&value, || {
                let job = text::label(version);
                let done = if proposed.is_new {
                    format!("proposed {job}")
                } else {
                    format!("nothing was proposed, because {job} is identical")
                };
                let next = text::next_step(version, session.me(), &people, context);
                format!("{done}\n{summary}{next}")
            })
        })
        .await
}

fn lists_numbers(parameter: &Parameter) -> bool {
    matches!(parameter, Parameter::Text { choices } if choices.iter().all(|choice| choice.parse::<f64>().is_ok()))
}
