//! `cgs apply`, which proposes the differences between `consortium.yaml` and the service, and votes for them.

use client::{Action, Proposal};
use itertools::Itertools;
use process::signals::stop_requested;
use serde_json::{Value, json};
use tasks::{
    CurrentText,
    agreement::terms::purpose::PurposeChoice,
    consortium::{
        PlannedEntry, Step,
        apply::{AppliedEntry, Applier, CheckedPlan, Proposer, Refusal, WantedDraft},
    },
    error::{Result, TaskError},
};

use super::plan::{ConsortiumPlan, TextArgs};
use crate::{
    context::{Context, Session},
    hints,
    output::{indent_continuation_lines, one_line},
    support::{
        draft::TextTarget,
        gate::AcceptArgs,
        voting::{self, ProposalOutcome, ProposeOptions},
    },
};

/// Propose the changes that make the service match consortium.yaml
///
/// Creates one proposal for each entry in DIR/consortium.yaml that differs from the service, as shown
/// by `cgs plan`. With --vote, also votes for these proposals, and for other members' proposals that
/// have exactly the same effect as an entry.
///
/// Nothing is written unless every entry passes the checks of `cgs plan`. Entries that depend on a
/// pending vote are skipped, so run the same command again after the vote. If another member proposes
/// an entry at the same time, the older proposal is kept and the duplicate is withdrawn.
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
    /// Make no changes unless the plan with this number, as printed by `cgs plan`, covers them
    #[arg(long, value_name = "NUMBER")]
    expect: Option<String>,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(crate) async fn run(args: &ApplyArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let me = session.connection().identity()?.id();
            let planned = ConsortiumPlan::read(&args.text, session, context).await?;
            let checked = match CheckedPlan::new(&planned, me, args.expect.as_deref()) {
                Ok(checked) => checked,
                Err(refusal) => return refuse(&refusal, &planned, context),
            };
            for (entry, has_say) in planned.open_entries(me) {
                if has_say && args.proposing.votes() && matches!(entry.step, Step::Propose | Step::InVote(_)) {
                    voting::note_changes(&entry.actions, entry.step.proposal(), session, context).await?;
                }
            }
            let mut applied = Vec::new();
            let apply = async |session: &Session| {
                let proposer = CommandProposer { session, context };
                let mut applier =
                    Applier::prepare(checked, args.proposing.votes(), session, proposer, context.reporter()).await?;
                tokio::select! {
                    biased;
                    signal = stop_requested() => Ok(signal.map(|()| true)?),
                    () = applier.apply_all(&mut applied) => Ok(false),
                }
            };
            let is_interrupted = args.accept.deposit(session, context, apply).await?;
            let shown = show(&applied, &planned, me, context);
            if is_interrupted {
                context.note("the last request may also have reached the service. To continue, run the command again");
                return Err(TaskError::Interrupted);
            }
            shown
        })
        .await
}

/// Explains why the plan cannot be applied, and fails.
fn refuse(refusal: &Refusal<'_>, planned: &ConsortiumPlan, context: &Context) -> Result {
    Err(TaskError::Conflict(match refusal {
        Refusal::Blocked => {
            context.show(&planned.value(), || planned.text(context.follow_up()))?;
            "nothing was written, because an entry is blocked".into()
        }
        Refusal::Changed => format!(
            "nothing was written, because the plan has changed and is now {}. To review it, run: {}",
            planned.plan.number(),
            context.command(&format!("plan {}", planned.arguments()))
        ),
        Refusal::OverwritesDraft(entry, draft) => format!(
            "nothing was written: the entry {} {}\n\n{}\nTo replace the draft, confirm the plan: {}",
            one_line(&entry.name),
            planned.describe_replaced_draft(draft),
            planned.differences(entry),
            context.command(&planned.next())
        ),
    }))
}

/// Writes drafts and proposals as the other commands do, so that the profile records them as reviewed.
struct CommandProposer<'a> {
    session: &'a Session,
    context: &'a Context,
}

impl Proposer for CommandProposer<'_> {
    type Outcome = ProposalOutcome;

    async fn ensure_draft(&self, draft: &WantedDraft<'_>, replaced: Option<&CurrentText>) -> Result<CurrentText> {
        let target = TextTarget::new(draft.kind, draft.id, self.session, self.context);
        // The consortium's plan has blocked an entry that lacks `allow-unreviewed`.
        target
            .allowing_unreviewed(true)
            .with_details(draft.details.clone())
            .with_purpose(Some(PurposeChoice::new(draft.details.purpose)))
            .ensure(draft.data, replaced)
            .await
    }

    async fn propose(&self, actions: &[Action]) -> Result<Proposal> {
        voting::submit_planned(self.session, actions).await
    }

    async fn outcome(&self, proposal: Proposal) -> Result<ProposalOutcome> {
        ProposalOutcome::fetch(self.session, proposal).await
    }
}

type Attempt<'a> = AppliedEntry<'a, ProposalOutcome>;

/// Returns `true` if the entry was not proposed, or if its proposal could not be applied.
fn has_failed(attempt: &Attempt<'_>) -> bool {
    attempt.result.as_ref().map_or(true, |outcome| outcome.check().is_err())
}

fn attempt_value(attempt: &Attempt<'_>) -> Value {
    let name = &attempt.entry.name;
    match &attempt.result {
        Ok(outcome) => json!({ "entry": name, "outcome": outcome.value() }),
        Err(why) => json!({ "entry": name, "error": hints::message(why) }),
    }
}

fn attempt_text(attempt: &Attempt<'_>, context: &Context) -> String {
    let text = match &attempt.result {
        Ok(outcome) => outcome.text(context),
        Err(why) => format!("failed: {}", context.follow_up().message(why)),
    };
    format!("{}: {}\n", one_line(&attempt.entry.name), indent_continuation_lines(&text, 2))
}

/// Prints the entries that were applied and the entries that remain.
fn show(applied: &[Attempt<'_>], planned: &ConsortiumPlan, me: &str, context: &Context) -> Result {
    let is_done =
        |entry: &PlannedEntry| applied.iter().any(|attempt| attempt.entry.name == entry.name && attempt.result.is_ok());
    let left: Vec<_> = planned.open_entries(me).filter(|(entry, _)| !is_done(entry)).collect();
    let values: Vec<Value> = applied.iter().map(attempt_value).collect();
    let names: Vec<&str> = left.iter().map(|(entry, _)| entry.name.as_str()).collect();
    let value = json!({ "applied": values, "left": names });
    context.show(&value, || {
        let mut text: String = applied.iter().map(|attempt| attempt_text(attempt, context)).collect();
        for (entry, has_say) in &left {
            let name = one_line(&entry.name);
            text += &match (has_say, &entry.step) {
                (false, Step::Propose) => format!("{name}: skipped, because only its parties can propose it\n"),
                (false, _) => format!("{name}: skipped, because only its parties can decide on it\n"),
                (true, Step::Propose) => continue,
                (true, _) => format!("{name}: {}\n", planned.step(entry, context.follow_up())),
            };
        }
        if planned.matches_service() {
            text += "the service matches consortium.yaml";
        } else if !planned.plan.differs() {
            let plan = context.command(&format!("plan {}", planned.arguments()));
            text += &format!("nothing to apply, but the service has drifted from the file. For details, run: {plan}");
        }
        text
    })?;
    if !applied.iter().any(has_failed) {
        return Ok(());
    }
    let left = left.iter().filter(|(entry, has_say)| *has_say && entry.step == Step::Propose);
    Err(TaskError::usage(match left.count() {
        0 => {
            let failed = applied.iter().filter(|attempt| has_failed(attempt));
            let names = failed.map(|attempt| one_line(&attempt.entry.name)).join(", ");
            format!(
                "could not apply {}, for the reason shown above. To see what remains, run: {}",
                names,
                context.command(&format!("plan {}", planned.arguments()))
            )
        }
        count => format!(
            "{count} of the entries could not be proposed. The successful proposals above were created; run the \
             command again to retry the rest"
        ),
    }))
}
