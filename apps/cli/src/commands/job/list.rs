//! Lists a contract's jobs and runs.

use crypto::shell_word;
use serde_json::{Value, json};
use tasks::{
    error::Result,
    files,
    jobs::{Catalogue, JobVersion, Run, visible_grants},
    members::directory::MemberDirectory,
};

use super::text;
use crate::{
    commands::query_run::arguments::format_values,
    context::Context,
    output::{Table, one_line},
};

pub(super) async fn run(contract: &str, context: &Context) -> Result {
    context
        .online(async |session| {
            let catalogue = Catalogue::read(session, contract).await?;
            let mut versions = Vec::new();
            for job in catalogue.jobs().await? {
                // An older version can still await approval, or have runs left.
                if job.newest.number > 1 {
                    let older = catalogue.versions(&job.newest.name).await?.into_iter();
                    versions.extend(older.filter(|older| older.number < job.newest.number && older.has_runs_ahead()));
                }
                versions.push(job.newest);
            }
            if versions.is_empty() {
                session.contract(contract).await?;
            }
            let runs = Run::list(session, contract, None).await?;
            let people = session.people_if_readable().await;
            let granted = match versions.iter().any(JobVersion::has_runs_ahead) {
                true => visible_grants(session, contract).await?,
                false => None,
            };
            let outdated_note = |version: &JobVersion| version.outdated_note(granted.as_deref()?, people.names());
            let outdated: Vec<Option<String>> = versions.iter().map(outdated_note).collect();
            let to_json = |(version, outdated): (&JobVersion, &Option<String>)| {
                let mut value = version.to_json();
                files::extend(&mut value, "", json!({ "isOutdated": outdated.is_some() }));
                value
            };
            let value = json!({
                "jobs": versions.iter().zip(&outdated).map(to_json).collect::<Vec<Value>>(),
                "runs": runs.iter().map(|run| run.to_json(people.names())).collect::<Vec<Value>>(),
            });
            context.show(&value, || {
                let contract = shell_word(contract);
                if versions.is_empty() {
                    let propose = context.command(&format!("job propose {contract} SCRIPT --input OWNER/NAME"));
                    return format!("{contract} has no jobs yet. To propose one, run: {propose}");
                }
                format!(
                    "{}\n{}{}\nto read a job: {}\nto see a run's review: {}",
                    version_table(&versions, &outdated, &people),
                    run_table(&runs, &people),
                    explanations(&versions, &outdated, &runs, &people),
                    context.command(&format!("job show {contract} JOB")),
                    context.command(&format!("result show {contract} RUN"))
                )
            })
        })
        .await
}

fn version_table(versions: &[JobVersion], outdated: &[Option<String>], people: &MemberDirectory) -> Table {
    let mut table = Table::new(["JOB", "VERSION", "STATE", "RUNS USED", "TITLE"]);
    for (version, outdated) in versions.iter().zip(outdated) {
        table.row([
            version.name.clone(),
            version.number.to_string(),
            text::state(version, people) + if outdated.is_some() { ", but outdated" } else { "" },
            format!("{} of {}", version.runs_used, version.definition.job.runs),
            one_line(version.definition.title.as_deref().unwrap_or_default()).into_owned(),
        ]);
    }
    table
}

fn run_table(runs: &[Run], people: &MemberDirectory) -> String {
    let rows = runs.iter().map(|run| {
        [
            run.question.id.clone(),
            run.name.clone(),
            run.number.to_string(),
            run_state(run, people),
            tasks::format_moment(&run.question.time),
            people.name(&run.question.by).to_owned(),
            format_values(&run.question),
        ]
    });
    let head = ["RUN", "JOB", "VERSION", "STATE", "REQUESTED", "BY", "PARAMETERS"];
    Table::list(head, rows, "no job has been run yet\n")
}

fn run_state(run: &Run, people: &MemberDirectory) -> String {
    let question = &run.question;
    let code = run.blocked.as_ref().map(|why| &why.code).or(question.failure.as_ref());
    let details = [
        code.map(|code| format!(": {code}")),
        question.cancelled_by.as_ref().map(|id| format!(" by {}", people.name(id))),
        question.executions.filter(|count| *count > 1).map(|count| format!(" (started {count} times)")),
    ];
    let details: String = details.into_iter().flatten().collect();
    format!("{}{}", run.label(), one_line(&details))
}

/// Gives the reasons that are too long for the tables.
fn explanations(
    versions: &[JobVersion],
    outdated: &[Option<String>],
    runs: &[Run],
    people: &MemberDirectory,
) -> String {
    let rejected = versions.iter().filter_map(|version| {
        let reason = version.rejection.as_ref()?.reason.as_ref()?;
        Some(format!("{} was {}: {reason}", text::label(version), version.state_label(people.names())))
    });
    let outdated = versions.iter().zip(outdated);
    let outdated = outdated
        .filter_map(|(version, note)| Some(format!("{} is outdated. {}", text::label(version), note.as_ref()?)));
    let waiting = runs.iter().filter(|run| run.blocked.is_some() || run.progress.is_some());
    let waiting = waiting.map(|run| format!("{}: {}", run.question.id, run.describe(people.names())));
    let lines: String = rejected.chain(outdated).chain(waiting).map(|line| format!("{}\n", one_line(&line))).collect();
    if lines.is_empty() { lines } else { format!("\n{lines}") }
}
