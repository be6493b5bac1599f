//! Prints a contract's checklist and the inbox's reminders, with the command for each task.

use client::{ClientError, Names};
use crypto::shell_word;
use serde_json::{Value, json};
use toolkit::{
    error::Result,
    members::MemberDirectory,
    output::{Table, one_line, short},
};
use workflows::{
    checklist::{self, Checklist, JobTask, Reminder, TaskAction},
    jobs::{Run, blocked_runs},
};

use super::restart::describe_pending_confirmations;
use crate::context::{Context, Session};

pub(crate) async fn show_checklist(contract: &str, session: &Session, context: &Context) -> Result {
    let (members, restart) = tokio::try_join!(session.members(), session.resume_status())?;
    let names = Names::new(&members);
    let checklist = Checklist::read(session, contract, &members, &names).await?;
    let blocked = match Run::list_blocked(session, contract).await {
        // A draft has no runs, and not every caller can list them.
        Err(ClientError::Refused { status: 400..500, .. }) => Vec::new(),
        runs => runs?,
    };
    let mut value = json!(checklist);
    if let Some(fields) = value.as_object_mut() {
        fields.insert(
            "blockedRuns".into(),
            blocked.iter().map(|run| run.to_json(&names)).collect(),
        );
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
    let mut text = format!("{table}\n");
    let restart = restart.and_then(|status| describe_pending_confirmations(&status, &MemberDirectory::new(members)));
    if let Some(awaited) = &restart {
        text += &format!(
            "the service has restarted, and is {awaited}\n  {}\n",
            context.command("member confirm-restart")
        );
    }
    if let Some(obstacle) = &checklist.obstacle {
        text += &format!("{}\n", one_line(obstacle));
    }
    text.extend(
        blocked
            .iter()
            .map(|run| describe_blocked(run, &names, session, context)),
    );
    if let Some(task) = &checklist.next {
        let is_mine = session.me().is_some_and(|me| task.is_for(me));
        let mut words = command(&task.action, contract);
        if let TaskAction::Review { result } = &task.action
            && let Ok(Some(run)) = Run::read(session, contract, result).await
        {
            words += archive_arguments(&run).unwrap_or_default();
        }
        // The caller's profile options would be wrong in another member's command.
        let command = if is_mine {
            context.command(&words)
        } else {
            format!("cgs {words}")
        };
        let turn = if is_mine { "your turn" } else { "next" };
        text += &format!(
            "{turn} ({}): {}\n  {command}\n",
            one_line(&task.who),
            task.action.instruction()
        );
        if let Some(next) = value.get_mut("next").and_then(Value::as_object_mut) {
            next.extend([
                ("command".to_owned(), command.into()),
                ("yours".to_owned(), is_mine.into()),
            ]);
        }
    } else if checklist.obstacle.is_none() && blocked.is_empty() && restart.is_none() {
        text += "nobody needs to act\n";
    }
    context.show(&value, || text)
}

/// Formats the caller's reminders. They are only advice, so they never appear in JSON or change the exit code.
pub(crate) async fn reminders(session: &Session, context: &Context) -> String {
    if context.output.is_json() || session.me().is_none() {
        return String::new();
    }
    let reading = async {
        let members = session.members().await?;
        let names = Names::new(&members);
        let reminders = checklist::reminders(session, &members, &names).await?;
        let mut text: String = reminders.iter().map(|reminder| describe(reminder, context)).collect();
        if let Some(me) = members
            .iter()
            .find(|member| session.me() == Some(member.id.as_str()) && member.decides())
        {
            let blocked = blocked_runs(session, &me.id).await?;
            text.extend(
                blocked
                    .iter()
                    .map(|run| describe_blocked(run, &names, session, context)),
            );
        }
        client::Result::<String>::Ok(text)
    };
    match reading.await {
        Ok(text) => text,
        Err(why) => {
            context.note(format!(
                "warning: could not find the next steps of your contracts: {why}"
            ));
            String::new()
        }
    }
}

fn describe(Reminder { contract, task }: &Reminder, context: &Context) -> String {
    let contract = contract.as_deref().unwrap_or_default();
    let (head, words) = match &task.action {
        TaskAction::Join { member } => (
            format!("{} has not joined yet: check that it has its invitation", task.who),
            format!("member invite {} --file invitation.json", short(member)),
        ),
        action => (
            format!("your turn in {contract}: {}", action.instruction()),
            command(action, contract),
        ),
    };
    format!("{}\n  {}\n", one_line(&head), context.command(&words))
}

fn describe_blocked(run: &Run, names: &Names, session: &Session, context: &Context) -> String {
    let (contract, id) = (shell_word(&run.contract), shell_word(&run.question.id));
    let mut text = format!(
        "{}\n",
        one_line(&format!("run {id} in {contract}: {}", run.describe(names)))
    );
    if session.me().is_some_and(|me| run.can_cancel(me)) {
        text += &format!(
            "  to cancel it: {}\n",
            context.command(&format!("job cancel {contract} {id}"))
        );
    }
    text
}

/// Returns the placeholder arguments without which a run's output cannot be reviewed or opened.
pub(crate) fn archive_arguments(run: &Run) -> Option<&'static str> {
    run.is_stored_on_host.then_some(" ENCRYPTED_FILE --to DIR")
}

/// Returns the arguments of the command that starts an action. Words in capitals are placeholders.
fn command(action: &TaskAction, contract: &str) -> String {
    let contract = shell_word(contract);
    match action {
        TaskAction::Join { .. } => "join INVITATION".into(),
        TaskAction::ProposeText => format!("contract show {contract}"),
        TaskAction::Vote { proposal } => format!("proposal show {}", shell_word(short(proposal))),
        TaskAction::ProposePolicy => format!("policy propose {contract} --help"),
        TaskAction::PublishTable { has_purpose: false, .. } => "table publish --help".into(),
        TaskAction::AllowTrustedHost {
            tables: true,
            has_purpose: false,
        } => {
            format!("data grant {contract} TABLE --key KEY --allow-trusted-host")
        }
        TaskAction::ProvideData { trusted_host: false }
        | TaskAction::PublishTable {
            trusted_host: false, ..
        } => {
            format!("data provide {contract} PATH")
        }
        TaskAction::ProvideData { .. } | TaskAction::PublishTable { .. } | TaskAction::AllowTrustedHost { .. } => {
            format!("data provide {contract} PATH --allow-trusted-host")
        }
        TaskAction::RunCleanRoom {
            trusted_host,
            answers,
            jobs,
        } => {
            let key = if *trusted_host {
                " --trusted-host-key KEY --data-dir DIR"
            } else {
                ""
            };
            match jobs {
                None if *answers => format!("room run {contract}{key} --answers"),
                None => format!("room run {contract}{key} -- PROGRAM"),
                Some(JobTask::StartRunner) => format!("room run {contract}{key} --jobs"),
                Some(JobTask::Propose) => format!("job propose {contract} PATH --input OWNER/NAME"),
                Some(JobTask::Approve { name, .. }) => format!("job show {contract} {}", shell_word(name)),
                Some(JobTask::Run { name }) => format!("job run {contract} {}", shell_word(name)),
                Some(JobTask::Follow) => format!("job list {contract}"),
            }
        }
        TaskAction::Review { result } => format!("result review {contract} {}", shell_word(result)),
        TaskAction::GiveConsent => format!("consent give {contract}"),
    }
}
