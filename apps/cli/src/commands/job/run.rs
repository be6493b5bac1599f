//! `cgs job run`: requests a run of an approved job, and waits for its output.

use std::time::{Duration, Instant};

use client::{ClientError, Names};
use crypto::shell_word;
use tasks::{
    error::{Result, TaskError},
    jobs::{Catalogue, JobVersion, Run, RunConditions, RunObstacle, RunStage, VersionState, list_members},
    members::directory::MemberDirectory,
};

use super::{options::JobName, text};
use crate::{
    commands::review,
    context::{Context, Session},
    hints::with_advice,
    output::{one_line, visible},
    support::{
        countersigning::OwnerWatch,
        outage::despite_outage,
        run_options::{RunOptions, timed_out},
    },
};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Time after which `--review` starts to report a run's progress.
const PROGRESS_DELAY: Duration = Duration::from_secs(5);

/// Time within which an idle runner normally starts a run.
const START_HINT_DELAY: Duration = Duration::from_secs(10);

/// Run an approved job
///
/// Requests a run of the newest approved version, and prints the run's ID on standard output. The run
/// counts against the approved number once a runner starts it. Its output is a result with the same ID,
/// which every reviewer must approve before the recipients can open it.
///
/// With --wait, the exit code is 0 once the output is ready for review, 13 if the run could not start,
/// was cancelled or was rejected, and 6 if --timeout passes first. If the run is blocked, the command
/// says why and keeps waiting. Only the output shows whether the script succeeded.
///
///   cgs job run study train --review
///   cgs job run study overlap --set youngest=60 --wait --timeout 600
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    job: JobName,
    #[command(flatten)]
    options: RunOptions,
}

pub(super) async fn run(args: &RunArgs, context: &Context) -> Result {
    let JobName { contract, name, version } = &args.job;
    context
        .online(async |session| {
            // The run's own checks need the grants that the conditions read.
            let shared = session.sharing_reads();
            let (catalogue, people, conditions) = tokio::join!(
                Catalogue::read(session, contract),
                session.people(),
                Box::pin(RunConditions::read(&shared, contract))
            );
            let (catalogue, people) = (catalogue?, people?);
            let version = catalogue.version_to_run(name, *version).await?;
            if args.job.version.is_none() {
                let newest = catalogue.version(name, None).await?;
                if newest.state == VersionState::Proposed {
                    context.note(format!(
                        "note: {} still awaits approval, so this request is for version {}",
                        text::label(&newest),
                        version.number
                    ));
                }
            }
            let values = version.definition.values_from_text(&args.options.values);
            let values = values.map_err(TaskError::Argument)?;
            // A caller that cannot read the conditions gets the service's refusal.
            if let Some(obstacle) = conditions.ok().and_then(|known| known.obstacle(&version, people.names())) {
                check(&obstacle, &version, people.names())?;
            }
            let mut run = version.run(&shared, None, &values).await?;
            context.note(format!("requested {} (version {})", run.question.id, version.number));
            // A script must get the ID even if the wait fails. JSON output is one value, so it follows the wait.
            if !context.output.is_json() && !args.options.review {
                context.output.line(visible(&run.question.id))?;
            }
            let waits = args.options.waits();
            let waited = if waits {
                let runners = version.definition.job.group_size();
                wait(&mut run, runners, &args.options, people.names(), session, context).await
            } else {
                Ok(())
            };
            if context.output.is_json() {
                context.output.json(&run.to_json(people.names()))?;
            }
            waited?;
            let item = Some((contract.as_str(), run.question.id.as_str()));
            if args.options.review
                && run.stage == RunStage::InReview
                && review::continue_with(item, session, context).await?
            {
                return Ok(());
            }
            report(&run, waits, &people, session, context)
        })
        .await
}

/// Refuses a run that the service is certain to refuse, before anything is signed.
fn check(obstacle: &RunObstacle, version: &JobVersion, names: &Names) -> Result {
    let Some(code) = obstacle.code() else { return Ok(()) };
    let message = one_line(&obstacle.describe(names)).into_owned();
    let text = match obstacle {
        RunObstacle::Paused(by) => format!(
            "the job is paused, because {} withdrew consent to it ({code}). To resume it, they must run: cgs consent \
             give {} --document {}",
            one_line(&list_members(by, names)),
            shell_word(&version.contract),
            shell_word(&version.document.id)
        ),
        _ => format!("{code}: {message}"),
    };
    let refusal = ClientError::Refused { status: 403, code: code.into(), message };
    Err(TaskError::Named { text, source: Box::new(refusal.into()) })
}

/// Updates `run` until the runner has finished with it, or the timeout has passed.
async fn wait(
    run: &mut Run,
    group_size: Option<u32>,
    options: &RunOptions,
    names: &Names,
    session: &Session,
    context: &Context,
) -> Result {
    let start = Instant::now();
    let time_left = || options.time_left(start.elapsed());
    let id = run.question.id.clone();
    let mut last_read = start;
    let mut reported = None;
    let mut has_hinted = false;
    let mut owners = OwnerWatch::start();
    while run.stage.is_executing() {
        let elapsed = start.elapsed();
        let is_waiting = run.stage == RunStage::Waiting && run.blocked.is_none() && run.progress.is_none();
        let progress = match (&run.blocked, &run.progress) {
            (Some(why), _) => {
                format!("the run is blocked: {}", one_line(&with_advice(&why.code, &why.describe(names))))
            }
            (None, Some(progress)) => format!("waiting: {}", one_line(progress)),
            _ if is_waiting => "waiting for a runner".to_owned(),
            _ => "the script is running".to_owned(),
        };
        // A run that ends at once needs no report of its progress.
        let is_brief = options.review && run.blocked.is_none() && elapsed < PROGRESS_DELAY;
        if reported.as_ref() != Some(&progress) && !is_brief {
            context.note(progress.as_str());
            reported = Some(progress);
        }
        let left = time_left();
        if is_waiting && !has_hinted && !owners.has_told && (elapsed >= START_HINT_DELAY || left.is_zero()) {
            has_hinted = true;
            let (count, option) = match group_size {
                Some(size) => (format!("{size},"), " --group-address IP:PORT"),
                None => ("one with `cgs room start`, or else".to_owned(), ""),
            };
            context.note(format!(
                "note: no runner has started the run yet. The runner may be busy with another run. If none is \
                 running, the clean room's operator must start {count} from its generated deployment or with: cgs room \
                 run {} --jobs{option}",
                shell_word(&run.contract)
            ));
        }
        if left.is_zero() {
            break;
        }
        tokio::time::sleep(poll_interval(elapsed).min(left)).await;
        // Reading the whole run takes several requests, so frequent polls only look for a change.
        let is_due = !run.question.is_open() || last_read.elapsed() >= MAX_POLL_INTERVAL.min(left);
        let read_if_changed = || async {
            if !is_due && session.run_status(&run.contract, &id).await?.as_ref() == Some(&run.question) {
                return Ok(None);
            }
            Run::find(session, &run.contract, &id).await.map(Some)
        };
        if let Some(current) = despite_outage(time_left(), context, read_if_changed).await? {
            *run = current;
            last_read = Instant::now();
        }
        // This follows the last read, because the output needs a countersignature too.
        owners.poll(&run.contract, session, context).await?;
    }
    Ok(())
}

/// Polling adds at most a tenth to the time that a run takes, without burdening the service during a long run.
fn poll_interval(elapsed: Duration) -> Duration {
    (elapsed / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Says what comes next, or fails if the run has no output that could be reviewed or opened.
fn report(run: &Run, has_waited: bool, people: &MemberDirectory, session: &Session, context: &Context) -> Result {
    let id = &run.question.id;
    if let Some(note) = run.repetition_note() {
        context.note(format!("note: {note}"));
    }
    if let Some(next) = text::next_step_of_run(run, session.me(), people, context) {
        context.note(next);
        return Ok(());
    }
    if !run.stage.is_executing() {
        let why = run.describe(people.names());
        return Err(TaskError::NotAsExpected(format!("{id}: {}", one_line(&why))));
    }
    let list = context.command(&format!("job list {}", shell_word(&run.contract)));
    if has_waited {
        return Err(timed_out(id, &list));
    }
    context.note(format!(
        "next: the contract's runner executes the script, and then the reviewers read its output. To see the \
         progress, run: {list}"
    ));
    Ok(())
}
