//! The items that need a member's attention, as `cgs status` lists them.

use client::{Inbox, InboxItem, InboxKind};
use crypto::shell_word;
use serde_json::{Value, json};
use tasks::{
    format_minute, format_timestamp, jobs::describe_runs, policies::deployments::needs_image, status::is_notice,
    voting::decisions::Subject,
};

use super::next_steps;
use crate::{
    context::{Context, Session},
    output::{one_line, short},
};

/// Reads the caller's inbox, and describes the `most` items that [`text`] prints. With a limit, it omits older results.
pub(crate) async fn read(session: &Session, most: usize) -> client::Result<Inbox> {
    let mut inbox = if most == usize::MAX {
        session.inbox().await?
    } else {
        let mut recent = session.recent_inbox().await?;
        recent.items.sort_by_key(is_notice);
        recent
    };
    for item in &mut inbox.items {
        item.advice = item.advice.as_ref().map(|advice| crate::hints::finding(advice, &item.hints));
    }
    let count = most.min(inbox.items.len());
    let (shown, _) = inbox.items.split_at_mut(count);
    describe_runs(session, shown).await;
    for item in shown {
        if item.kind == InboxKind::Proposal
            && item.contract.is_some()
            && session.proposal_actions(&item.id).await.is_ok_and(|actions| needs_image(&actions, session))
        {
            item.advice = Some("Add --image with your own copy of the clean room's guest image.".into());
        }
    }
    Ok(inbox)
}

/// Converts an inbox item to JSON, including the suggested next commands.
pub(crate) fn item_json(item: &InboxItem, context: &Context) -> Value {
    let mut value = json!(item);
    if let Some(members) = value.as_object_mut() {
        members.remove("since");
        members.extend(item.since.map(|since| ("since".to_owned(), format_timestamp(since).into())));
        members.insert("next".into(), json!(commands(item, context)));
    }
    value
}

/// Formats up to `most` inbox items with their suggested commands, newest first. Notices come last.
pub(crate) fn text(inbox: &Inbox, most: usize, context: &Context) -> String {
    let mut items: Vec<&InboxItem> = inbox.items.iter().collect();
    items.sort_by_key(|item| is_notice(item));
    let mut text: String = items.iter().take(most).map(|item| describe(item, context)).collect();
    if let Some(more) = inbox.items.len().checked_sub(most).filter(|more| *more > 0) {
        text += &format!("and {}{more} more: {}\n", at_least(inbox, most), context.command("status --verbose"));
    }
    text
}

/// Qualifies a count of items, if [`read`] may have omitted results.
pub(crate) fn at_least(inbox: &Inbox, most: usize) -> &'static str {
    if inbox.items.iter().skip(most).any(|item| item.kind == InboxKind::Result) { "at least " } else { "" }
}

fn describe(item: &InboxItem, context: &Context) -> String {
    let task = match item.kind {
        InboxKind::Membership => "activate your membership",
        InboxKind::Invitation => "accept the invitation",
        InboxKind::Proposal => "vote:",
        InboxKind::UserDocument => "approve or reject:",
        InboxKind::Review if item.awaits_others() => "wait for the other reviewers:",
        InboxKind::Review | InboxKind::Rollback | InboxKind::Upgrade => "review:",
        InboxKind::Result => "open:",
        InboxKind::JobRejection | InboxKind::ProposalRejection | InboxKind::ResultRejection => "rejected:",
        InboxKind::Resume | InboxKind::RecoveryKey => "confirm:",
        InboxKind::Certificate | InboxKind::ServiceCertificate | InboxKind::CaBundle => "renew:",
        InboxKind::Recovery => "acknowledge the recovery:",
        InboxKind::OwnRemoval => "contest:",

        InboxKind::Software => "now running in clean rooms:",
        // The service does not always know whether the clean rooms run the withdrawn software.
        InboxKind::Withdrawal => "key releases stopped for this software:",
        InboxKind::Blocked if item.is_data_removal() => "removed:",
        InboxKind::Blocked | InboxKind::WithheldDeposit => "key releases stopped:",
        InboxKind::TokenIssuer => "fix:",
        InboxKind::Date => "sign again:",
        InboxKind::Rules => "update the constitution:",
        InboxKind::Rehearsal => "run a drill:",
        InboxKind::ExposedDeposit | InboxKind::StaleKey => "replace:",
        InboxKind::TokenKeys => "update:",
        InboxKind::Custody => "verify:",
        InboxKind::SpareKeyInProfile => "move:",
        InboxKind::Pause => "remove or keep:",
        InboxKind::MissingKey => "generate:",
        _ => "notice:",
    };
    let subject = match item.kind {
        InboxKind::Membership => String::new(),
        InboxKind::Invitation => format!(" {}", item.id),
        InboxKind::ProposalRejection => format!(" your proposal {}", item.summary),
        _ if item.is_data_removal() => format!(" {}", item.name.as_deref().unwrap_or_default()),
        _ => format!(" {}", item.summary),
    };
    let of = match (&item.contract, item.kind) {
        (
            Some(contract),
            InboxKind::Review
            | InboxKind::Result
            | InboxKind::UserDocument
            | InboxKind::JobRejection
            | InboxKind::ResultRejection
            | InboxKind::Software
            | InboxKind::Budget
            | InboxKind::Limit
            | InboxKind::Pause
            | InboxKind::Withdrawal
            | InboxKind::Blocked,
        ) => format!(" in {contract}"),
        (Some(contract), InboxKind::ExposedDeposit | InboxKind::WithheldDeposit) => format!(" (contract {contract})"),
        _ => String::new(),
    };
    let is_rejection =
        matches!(item.kind, InboxKind::JobRejection | InboxKind::ProposalRejection | InboxKind::ResultRejection);
    let preposition = if is_rejection || item.is_data_removal() { "by" } else { "from" };
    let by = item.by_name.as_ref().map(|name| format!(", {preposition} {name}")).unwrap_or_default();
    let since = item.since.map(|since| format!(", {}", format_minute(since))).unwrap_or_default();
    let head = format!("{task}{subject}{of}{by}{since}");
    let next: String = hints(item, context).iter().map(|command| format!("  {command}\n")).collect();
    let advice = item.advice.as_deref().map(|advice| format!("  {}\n", one_line(advice)));
    format!("{}\n{}{next}", one_line(&head), advice.unwrap_or_default())
}

/// Returns the commands that a person runs for an inbox item.
fn hints(item: &InboxItem, context: &Context) -> Vec<String> {
    let contract = item.contract.as_deref();
    let words = match (Subject::of_item(item), contract) {
        (Some(subject), _) => next_steps::review_command(contract, &subject),
        (None, Some(contract)) if item.kind == InboxKind::Result => {
            format!("result open {} {}", shell_word(contract), shell_word(&item.id))
        }
        _ if item.kind == InboxKind::Pause => item.command(),
        _ if matches!(item.kind, InboxKind::Resume | InboxKind::Rollback | InboxKind::Recovery) => "review".into(),
        (None, _) => return commands(item, context),
    };
    vec![context.command(&words)]
}

/// Returns the commands for an inbox item that need no terminal, which the JSON output lists.
fn commands(item: &InboxItem, context: &Context) -> Vec<String> {
    let show = item.command();
    let words = match item.kind {
        InboxKind::SpareKeyInProfile => Vec::new(),
        InboxKind::Pause => vec![format!("{show} --keep"), format!("{show} --yes")],
        InboxKind::Membership => vec![show, "member activate".into()],
        InboxKind::Recovery | InboxKind::Date | InboxKind::RecoveryKey => vec![show, "service acknowledge".into()],
        InboxKind::Rollback => vec![show, "member confirm".into()],
        InboxKind::Rules => vec![show, "constitution propose --vote".into()],
        InboxKind::ProposalRejection => vec![show, format!("proposal withdraw {}", shell_word(short(&item.id)))],
        InboxKind::Invitation => vec![show.replacen("show", "accept", 1)],
        InboxKind::Proposal | InboxKind::UserDocument => {
            let review = |subject| next_steps::review_command(item.contract.as_deref(), &subject);
            [show].into_iter().chain(Subject::of_item(item).map(review)).collect()
        }
        _ => vec![show],
    };
    words.iter().map(|words| context.command(words)).collect()
}
