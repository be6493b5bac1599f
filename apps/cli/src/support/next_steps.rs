//! Prints a contract's checklist and the caller's agenda, with the command for each task.

use client::{Inbox, Names};
use crypto::shell_word;
use serde_json::{Value, json};
use tasks::{
    data::guarantee,
    error::Result,
    files::extend,
    jobs::Run,
    status::{Agenda, Checklist, JobTask, ListedTask, QueryTask, Task, TaskAction},
    voting::decisions::Subject,
};

use super::{hosted_rooms, restart::describe_pending_confirmations, voting::carry_over};
use crate::{
    context::{Context, Session},
    output::{Table, one_line, short},
};

pub(crate) const SETTLED: &str = "nobody needs to act\n";

pub(crate) async fn show_checklist(contract: &str, session: &Session, context: &Context) -> Result {
    let shared = &session.sharing_reads();
    let reading = async {
        let people = shared.people().await?;
        let checklist = Checklist::read(shared, contract, people.members(), people.names()).await?;
        Ok((people, checklist))
    };
    // The inbox also has the caller's decisions on documents whose IDs do not start with the contract's.
    let inbox = async { Ok(shared.recent_inbox().await.unwrap_or_default()) };
    let reading = async { tokio::try_join!(Box::pin(reading), shared.resume_status(), Box::pin(inbox)) };
    let (read, guarantee) = tokio::join!(reading, guarantee::read(contract, session, context.reporter()));
    let ((people, checklist), restart, inbox) = read?;
    // Programs get the checklist of the version that they name (D188).
    let later = context.versions(session).await.filter(|later| later.latest() != contract && !context.output.is_json());
    if let Some(versions) = later {
        let Some(next) = versions.unvoted().filter(|_| versions.latest_voted() == contract) else {
            context.note(one_line(&format!("note: this is the status of {}", versions.latest_voted())));
            return Box::pin(show_checklist(versions.latest_voted(), session, context)).await;
        };
        let command = context.command(&format!("status {}", shell_word(next)));
        let text = format!("{contract} is no longer in force. To see its replacement, run: {command}");
        // The replacement inherits the caller's keys.
        let line = guarantee
            .map(|found| format!("\n{}", context.follow_up().word(&guarantee::line(&found))))
            .unwrap_or_default();
        return context.show(&checklist, || format!("{}{line}", one_line(&text)));
    }
    let mut table = Table::pairs();
    for step in &checklist.steps {
        let mark = match (step.is_done, checklist.is_current(step)) {
            (true, _) => '✓',
            (false, true) => '→',
            (false, false) => '·',
        };
        table.pair(&format!("{mark} {}", step.kind.label()), one_line(&step.summary));
    }
    let hosted = hosted_rooms::read(context);
    let rooms = hosted.as_ref().map(|hosted| hosted_rooms::text(hosted, Some(contract), context)).unwrap_or_default();
    let mut open = Box::pin(carry_over::describe_due(Some(contract), session, context)).await;
    if let Some(awaited) = restart.and_then(|status| describe_pending_confirmations(&status, &people)) {
        let confirm = context.command("review");
        open += &format!("the service has restarted, and is {awaited}\n  {confirm}\n");
    }
    if let Some(obstacle) = &checklist.obstacle {
        open += &format!("{}\n", one_line(obstacle));
    }
    let blocked = checklist.blocked_runs.iter();
    open.extend(blocked.map(|run| describe_blocked(run, people.names(), session, context)));
    let suggest = |task| Suggestion::new(task, Some(contract), session, context);
    for task in &checklist.tasks {
        if let Some(line) = describe_unready(&task.action, contract, context) {
            open += &line;
            continue;
        }
        let Suggestion { command, is_mine, .. } = suggest(task);
        let turn = if is_mine { "your turn" } else { "next" };
        let head = format!("{turn} ({}): {}", task.who, task.action.instruction());
        open += &format!("{}\n  {command}\n", one_line(&head));
    }
    let is_listed =
        |subject: &Subject| checklist.tasks.iter().any(|task| task.action.subject().as_ref() == Some(subject));
    let items = inbox.items.iter().filter(|item| item.contract.as_deref() == Some(contract));
    for subject in items.filter_map(Subject::of_item) {
        if matches!(subject, Subject::Document(_)) && !is_listed(&subject) {
            let command = context.command(&review_command(Some(contract), &subject));
            open += &format!("your turn: approve or reject a document\n  {command}\n");
        }
    }
    let mut value = json!(checklist);
    let blocked: Value = checklist.blocked_runs.iter().map(|run| run.to_json(people.names())).collect();
    let tasks: Vec<Value> = checklist.tasks.iter().map(|task| suggest(task).to_json()).collect();
    let more = json!({
        "blockedRuns": blocked,
        "next": tasks.first(),
        "tasks": tasks,
        "guarantee": guarantee,
        "hostedRooms": hosted,
    });
    extend(&mut value, "", more);
    let idle = match hosted {
        Some(hosted) if !hosted.is_healthy() => "",
        _ if checklist.is_partial => "you do not need to act\n",
        _ => SETTLED,
    };
    let line = guarantee
        .map(|found| format!("{}\n\n", context.follow_up().word(&guarantee::line(&found))))
        .unwrap_or_default();
    context.show(&value, || format!("{table}\n{line}{rooms}{}", if open.is_empty() { idle } else { &open }))
}

/// A task with the command that starts it.
pub(crate) struct Suggestion<'a> {
    task: &'a Task,
    contract: Option<&'a str>,
    command: String,
    is_mine: bool,
}

impl<'a> Suggestion<'a> {
    pub(crate) fn new(task: &'a Task, contract: Option<&'a str>, session: &Session, context: &Context) -> Self {
        let is_mine = session.me().is_some_and(|me| task.is_for(me));
        let command = context.own_or_other_command(&command(&task.action, contract, context), is_mine);
        Self { task, contract, command, is_mine }
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut value = json!(self.task);
        let more = json!({ "contract": self.contract, "command": self.command, "yours": self.is_mine });
        extend(&mut value, "", more);
        value
    }
}

/// Reads the caller's agenda. It is only advice, so a failure does not change the exit code.
pub(crate) async fn agenda(session: &Session, context: &Context) -> Agenda {
    Agenda::read(session).await.unwrap_or_else(|why| {
        context.note(format!("warning: could not find the next steps of your contracts: {why}"));
        Agenda::default()
    })
}

/// Formats the caller's tasks that the inbox does not list, and its blocked runs.
pub(crate) fn reminders(agenda: &Agenda, inbox: &Inbox, names: &Names, session: &Session, context: &Context) -> String {
    let tasks = agenda.reminders(inbox).map(|listed| describe_own(listed, context));
    let blocked = agenda.own_blocked_runs().map(|run| describe_blocked(run, names, session, context));
    tasks.chain(blocked).collect()
}

/// Formats whatever else keeps the collaborations from finishing: the tasks of others, their blocked runs, and stopped contracts.
pub(crate) fn awaited(agenda: &Agenda, names: &Names, session: &Session, context: &Context) -> String {
    let blocked = agenda.blocked_runs.iter().filter(|run| session.me() != Some(&run.question.by));
    let blocked = blocked.map(|run| describe_blocked(run, names, session, context));
    let describe = |ListedTask { contract, task }: &ListedTask| {
        let line = format!("waiting{} for {} to {}", place(contract.as_deref()), task.who, task.action.instruction());
        format!("{}\n", one_line(&line))
    };
    let stalled = agenda
        .stalled
        .iter()
        .map(|(contract, why)| format!("{}\n", one_line(&format!("{contract} is stopped: {why}"))));
    agenda.awaited().map(describe).chain(blocked).chain(stalled).collect()
}

fn describe_own(ListedTask { contract, task }: &ListedTask, context: &Context) -> String {
    let contract = contract.as_deref();
    if let Some(line) = contract.and_then(|contract| describe_unready(&task.action, contract, context)) {
        return line;
    }
    let (head, words) = match &task.action {
        TaskAction::Join { member } => (
            format!("{} has not joined yet: check that it has its invitation", task.who),
            format!("member invite {} --file invitation.json", short(member)),
        ),
        action @ TaskAction::GiveConsent => (
            format!("you have suspended {}: {}", contract.unwrap_or_default(), action.instruction()),
            command(action, contract, context),
        ),
        action => {
            (format!("your turn{}: {}", place(contract), action.instruction()), command(action, contract, context))
        }
    };
    format!("{}\n  {}\n", one_line(&head), context.command(&words))
}

/// Describes the task of starting a clean room that this machine has already started.
fn describe_unready(action: &TaskAction, contract: &str, context: &Context) -> Option<String> {
    let is_start = matches!(action, TaskAction::RunCleanRoom { jobs: None | Some(JobTask::StartRunner), .. });
    (is_start && hosted_rooms::read(context)?.is_running(contract))
        .then(|| format!("waiting in {} for this machine's clean room, which is not ready yet\n", one_line(contract)))
}

fn place(contract: Option<&str>) -> String {
    contract.map(|contract| format!(" in {contract}")).unwrap_or_default()
}

fn describe_blocked(run: &Run, names: &Names, session: &Session, context: &Context) -> String {
    let (contract, id) = (shell_word(&run.contract), shell_word(&run.question.id));
    let mut text = format!("{}\n", one_line(&format!("run {id} in {contract}: {}", run.describe(names))));
    if session.me().is_some_and(|me| run.can_cancel(me)) {
        text += &format!("  to cancel it: {}\n", context.command(&format!("job cancel {contract} {id}")));
    }
    text
}

/// Returns an argument for each parameter of a job or a query, each after a space and `option`.
pub(crate) fn placeholders<'a>(option: &str, parameters: impl IntoIterator<Item = &'a String>) -> String {
    parameters.into_iter().map(|name| format!(" {option}{}=VALUE", shell_word(name))).collect()
}

/// Returns the arguments of the command that shows one decision.
pub(crate) fn review_command(contract: Option<&str>, subject: &Subject) -> String {
    let name = subject.name(contract);
    // A name that another member has chosen must not become an option, so the command then selects more.
    let words = contract.into_iter().chain([name]).take_while(|word| !word.starts_with('-'));
    words.fold("review".to_owned(), |command, word| format!("{command} {}", shell_word(word)))
}

/// Returns the arguments of the command that starts an action. Words in capitals are placeholders.
fn command(action: &TaskAction, contract: Option<&str>, context: &Context) -> String {
    if let Some(subject) = action.subject() {
        let image = if matches!(action, TaskAction::Vote { needs_image: true, .. }) { " --image MANIFEST" } else { "" };
        return review_command(contract, &subject) + image;
    }
    let id = contract.unwrap_or_default();
    let hosted = || hosted_rooms::read(context).unwrap_or_default();
    let contract = shell_word(id);
    // At a terminal, the command asks about the trusted host, and the option would answer for the owner.
    let permission = if context.is_interactive() { "" } else { " --allow-trusted-host" };
    match action {
        TaskAction::Join { .. } => "join INVITATION".into(),
        TaskAction::ProposeText { .. } => format!("contract show {contract}"),
        TaskAction::Vote { proposal, .. } => format!("proposal show {}", shell_word(short(proposal))),
        TaskAction::ProposePolicy { is_generated: true } => "deployment generate --help".into(),
        TaskAction::ProposePolicy { .. } => format!("policy propose {contract} --help"),
        TaskAction::PublishTable { has_purpose: false, trusted_host } => {
            let permission = if *trusted_host { permission } else { "" };
            format!("data provide {contract} PATH --table{permission}")
        }
        TaskAction::ProvideData { trusted_host: false }
        | TaskAction::PublishTable { trusted_host: false, .. }
        | TaskAction::ProvideAgain => format!("data provide {contract} PATH"),
        TaskAction::ProvideData { .. } | TaskAction::PublishTable { .. } | TaskAction::AllowTrustedHost { .. } => {
            format!("data provide {contract} PATH{permission}")
        }
        TaskAction::RunCleanRoom { trusted_host, answers, jobs, is_generated, has_purpose } => {
            let key = if *trusted_host { " --trusted-host-key KEY --data-dir DIR" } else { "" };
            match jobs {
                None | Some(JobTask::StartRunner) if *is_generated => "deployment generate --help".into(),
                None | Some(JobTask::StartRunner) if hosted().unvoted.contains(id) => format!("policy show {contract}"),
                None | Some(JobTask::StartRunner)
                    if *has_purpose && *trusted_host && !hosted().skipped.contains(id) =>
                {
                    format!("room start{}", hosted().options)
                }
                None | Some(JobTask::StartRunner) if *has_purpose => format!("room run {contract}"),
                None if *answers => format!("room run {contract}{key} --answers"),
                None => format!("room run {contract}{key} -- PROGRAM"),
                Some(JobTask::StartRunner) => format!("room run {contract}{key} --jobs"),
                Some(JobTask::Propose) if *has_purpose => format!("job propose {contract} PATH --vote"),
                Some(JobTask::Propose) => format!("job propose {contract} PATH --input OWNER/NAME"),
                Some(JobTask::ProposeAgain { name }) => {
                    format!("job propose {contract} PATH --name {} --vote", shell_word(name))
                }
                Some(JobTask::Run { name, parameters }) => {
                    format!("job run {contract} {}{} --review", shell_word(name), placeholders("--set ", parameters))
                }
                Some(JobTask::Approve { .. } | JobTask::Follow) => format!("job list {contract}"),
            }
        }
        TaskAction::Query { queries } => match queries {
            QueryTask::Propose => format!("query propose {contract} PATH --vote"),
            QueryTask::Run { name, parameters } if !name.starts_with('-') => {
                format!("query run {contract} {}{} --review", shell_word(name), placeholders("", parameters))
            }
            QueryTask::Repeat { name, parameters } if !name.starts_with('-') => {
                format!("query run {contract} {}{} --again --review", shell_word(name), placeholders("", parameters))
            }
            QueryTask::Run { .. } | QueryTask::Repeat { .. } | QueryTask::Follow => format!("query list {contract}"),
        },
        TaskAction::CarryOver { .. } | TaskAction::Approve { .. } | TaskAction::Review { .. } => "review".into(),
        TaskAction::Upgrade { node } => format!("review {}", shell_word(short(node))),
        // A name that another member has chosen must not become an option.
        TaskAction::RemoveOrKeep { name } if name.starts_with('-') => format!("data list {contract}"),
        TaskAction::RemoveOrKeep { name } => format!("data remove {contract} {}", shell_word(name)),
        TaskAction::DeliverFile { .. } => format!("data deliver {contract}"),
        TaskAction::GiveConsent => format!("consent give {contract}"),
    }
}
