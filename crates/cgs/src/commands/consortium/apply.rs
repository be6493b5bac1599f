//! `cgs apply`, which proposes the differences between `consortium.yaml` and the service, and votes for them.

use client::{Action, Ballot};
use serde_json::{Value, json};
use workflows::{
    DraftDetails, TextKind,
    consortium::{EntryKind, PlannedEntry, Step},
};

use super::plan::{ConsortiumPlan, TextArgs};
use crate::{
    context::{Context, Session},
    error::{CliError, Exit, Result},
    output::{indent_continuation_lines, one_line},
    support::{
        draft::TextTarget,
        voting::{self, ProposalOutcome, ProposeOptions},
    },
};

/// Error code that the service returns when a member has too many open proposals.
const TOO_MANY_PROPOSALS_CODE: &str = "TooManyOpenProposals";

/// Propose the changes that make the service match consortium.yaml
///
/// Creates one proposal for each entry in DIR/consortium.yaml that differs from the service, as shown
/// by `cgs plan`. With --vote, also votes for these proposals, and for other members' proposals that
/// have exactly the same effect as an entry.
///
/// Entries that depend on a pending vote are skipped, so run the command again after the vote. Running
/// it again never creates duplicate proposals.
///
///   cgs plan consortium
///   cgs apply consortium --expect 0c14b18209914f0e7d3a5b6c2e8f9a01 --vote   # the plan number
///   cgs apply consortium --again pilot         # propose a rejected entry again
///
/// Exit codes:
///   0   Everything that can be proposed has been proposed
///   1   A proposal failed, but the others were created; run the command again
///   5   Nothing was changed, because an entry is blocked, another member's draft would be replaced,
///       or the plan does not match --expect
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    text: TextArgs,
    /// Make no changes unless the plan number, as printed by `cgs plan`, still matches this value
    #[arg(long, value_name = "NUMBER")]
    expect: Option<String>,
    #[command(flatten)]
    proposing: ProposeOptions,
}

struct AppliedEntry<'a> {
    entry: &'a PlannedEntry,
    result: Result<ProposalOutcome>,
}

pub(crate) async fn run(args: &ApplyArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let me = session.connection().identity()?.id();
            let planned = ConsortiumPlan::read(&args.text, session, context).await?;
            check(args, &planned, me, context)?;
            let mut applied = Vec::new();
            for (entry, _) in planned.open_entries(me).filter(|(_, has_say)| *has_say) {
                if entry.step == Step::Propose || (matches!(entry.step, Step::InVote(_)) && args.proposing.votes()) {
                    for finding in &entry.findings {
                        context.note(format!("{}: {finding}", one_line(&entry.name)));
                    }
                }
                let results = match &entry.step {
                    Step::Propose => vec![propose(entry, &planned, args.proposing, session, context).await],
                    Step::InVote(proposals) if args.proposing.votes() => {
                        let mut results = Vec::new();
                        for proposal in proposals {
                            results.extend(vote(proposal, me, session).await.transpose());
                        }
                        results
                    }
                    _ => continue,
                };
                applied.extend(results.into_iter().map(|result| AppliedEntry { entry, result }));
                if applied.last().is_some_and(AppliedEntry::ends_run) {
                    break;
                }
            }
            show(&applied, &planned, me, context)
        })
        .await
}

/// Fails unless the plan is the one that the caller reviewed and no entry is blocked. This runs before anything is
/// written.
fn check(args: &ApplyArgs, planned: &ConsortiumPlan, me: &str, context: &Context) -> Result {
    let number = planned.plan.number();
    if planned.plan.is_blocked() {
        context.show(&planned.value(), || planned.text(&|words| context.command(words)))?;
        return Err(CliError::Conflict(
            "nothing was written, because an entry is blocked".into(),
        ));
    }
    let read = || context.command(&format!("plan {}", planned.dir));
    match &args.expect {
        Some(expected) if *expected == number => return Ok(()),
        Some(_) => {
            return Err(CliError::Conflict(format!(
                "nothing was written, because the plan has changed and is now {number}. To review it, run: {}",
                read()
            )));
        }
        None => {}
    }
    let proposed = planned
        .open_entries(me)
        .filter(|(entry, has_say)| *has_say && entry.step == Step::Propose);
    for (entry, _) in proposed {
        let of_other = entry.below.as_ref().filter(|below| below.author.as_deref() != Some(me));
        if let Some(below) = of_other {
            return Err(CliError::Conflict(format!(
                "nothing was written: the entry {} {}\n\n{}\nTo replace the draft, confirm the plan: {}",
                one_line(&entry.name),
                planned.describe_replaced_draft(below),
                planned.differences(entry),
                context.command(&planned.next())
            )));
        }
    }
    Ok(())
}

/// Writes an entry's draft, if it has one, and proposes the entry's actions.
async fn propose(
    entry: &PlannedEntry,
    planned: &ConsortiumPlan,
    proposing: ProposeOptions,
    session: &Session,
    context: &Context,
) -> Result<ProposalOutcome> {
    let mut actions = entry.actions.clone();
    for action in &mut actions {
        if ["set_contract", "set_member_document"].contains(&action.name.as_str()) {
            *action = write(entry, planned, session, context).await?;
        }
    }
    voting::submit_planned(session, context, &actions, proposing).await
}

/// Writes an entry's draft unless it already exists, and returns the action that accepts the draft.
async fn write(entry: &PlannedEntry, planned: &ConsortiumPlan, session: &Session, context: &Context) -> Result<Action> {
    let id = entry.name.as_str();
    let (kind, data, details) = if entry.kind == EntryKind::Document {
        let wanted = planned.wanted.documents.iter().find(|document| document.id == id);
        let details = DraftDetails {
            contract: wanted.map(|document| document.contract.clone()),
            ..DraftDetails::default()
        };
        (TextKind::Document, wanted.map(|document| &document.data), details)
    } else {
        let wanted = planned.wanted.contracts.iter().find(|contract| contract.id == id);
        let terms = wanted.and_then(|contract| contract.terms.clone());
        let details = DraftDetails {
            // If `consortium.yaml` gives no terms, send an empty object, which clears any terms in the existing draft.
            terms: Some(terms.unwrap_or_else(|| json!({}))),
            ..DraftDetails::default()
        };
        (TextKind::Contract, wanted.map(|contract| &contract.data), details)
    };
    let target = TextTarget::new(kind, id, session, context).with_details(details);
    let below = entry.below.as_ref().map(|below| &below.text);
    let now = target.ensure(data.unwrap_or(&Value::Null), below).await?;
    let changed = || {
        CliError::Conflict(format!(
            "{id} was not proposed, because it changed while the command was running"
        ))
    };
    now.action().filter(|action| entry.has(action)).ok_or_else(changed)
}

/// Votes to accept another member's proposal. Returns `None` if the caller has already voted.
async fn vote(proposal: &str, me: &str, session: &Session) -> Result<Option<ProposalOutcome>> {
    if session.ballot(proposal, me).await?.is_some() {
        return Ok(None);
    }
    let after = session.vote(proposal, &Ballot::Accept).await?;
    ProposalOutcome::fetch(session, after).await.map(Some)
}

impl AppliedEntry<'_> {
    /// Returns `true` if `cgs apply` must stop after this entry, because its error shows that the service is
    /// unreachable or accepts no more proposals.
    fn ends_run(&self) -> bool {
        let Err(why) = &self.result else { return false };
        why.is_refused_with(TOO_MANY_PROPOSALS_CODE) || !matches!(why.exit(), Exit::Refused | Exit::Conflict)
    }

    /// Returns `true` if the entry was not proposed, or if its proposal could not be applied.
    fn has_failed(&self) -> bool {
        self.result.as_ref().map_or(true, |outcome| outcome.check().is_err())
    }

    fn value(&self) -> Value {
        let name = &self.entry.name;
        match &self.result {
            Ok(outcome) => json!({ "entry": name, "outcome": outcome.value() }),
            Err(why) => json!({ "entry": name, "error": why.to_string() }),
        }
    }

    fn text(&self, context: &Context) -> String {
        let text = match &self.result {
            Ok(outcome) => outcome.text(context),
            Err(why) => format!("failed: {}", context.complete(&why.to_string())),
        };
        format!(
            "{}: {}\n",
            one_line(&self.entry.name),
            indent_continuation_lines(&text, 2)
        )
    }
}

/// Prints the entries that were applied and the entries that remain.
fn show(applied: &[AppliedEntry<'_>], planned: &ConsortiumPlan, me: &str, context: &Context) -> Result {
    let is_done = |entry: &PlannedEntry| {
        applied
            .iter()
            .any(|attempt| attempt.entry.name == entry.name && attempt.result.is_ok())
    };
    let left: Vec<_> = planned.open_entries(me).filter(|(entry, _)| !is_done(entry)).collect();
    let values: Vec<Value> = applied.iter().map(AppliedEntry::value).collect();
    let names: Vec<&str> = left.iter().map(|(entry, _)| entry.name.as_str()).collect();
    let value = json!({ "applied": values, "left": names });
    context.show(&value, || {
        let mut text: String = applied.iter().map(|attempt| attempt.text(context)).collect();
        for (entry, has_say) in &left {
            let name = one_line(&entry.name);
            text += &match (has_say, &entry.step) {
                (false, _) => format!("{name}: skipped, because only its parties can decide on it\n"),
                (true, Step::Propose) => continue,
                (true, _) => format!("{name}: {}\n", planned.step(entry, &|words| context.command(words))),
            };
        }
        if text.is_empty() {
            text += "the service matches consortium.yaml";
        }
        text
    })?;
    if !applied.iter().any(AppliedEntry::has_failed) {
        return Ok(());
    }
    let left = left
        .iter()
        .filter(|(entry, has_say)| *has_say && entry.step == Step::Propose);
    Err(CliError::usage(format!(
        "{} of the entries could not be proposed. The successful proposals above were created; run the command again \
         to retry the rest",
        left.count()
    )))
}
