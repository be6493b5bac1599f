//! `cgs review`: shows each decision that waits for the caller, and signs the answer.

mod carry_over;
mod confirmations;
mod decision;
mod document;
mod proposal;
mod result;
mod upgrade;

use std::{collections::BTreeSet, path::PathBuf};

use deployment::MeasuredGuest;
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, argument, usage},
    status::{Agenda, Checklist},
    voting::decisions::{OwnCopy, Subject},
};

use crate::{
    commands::result::lookup,
    context::{Context, Results, Session},
    output::one_line,
    support::{countersigning, draft::read_copy, gate::AcceptArgs, next_steps::review_command, voting},
};
use decision::{Decision, Verdict};
use upgrade::UpgradeArgs;

/// Approve or reject whatever waits for you
///
/// Shows each new member, contract, policy, query, job, result and upgrade that waits for your
/// decision, with what it changes. On a terminal, it then asks you to approve, reject or decide later.
/// Each decision gets its own signature. The command first countersigns whatever waits for this
/// profile, and offers your confirmations of a restart or recovery.
///
/// At a terminal, an amendment also lists your tables, queries and jobs that carry over. Type `approve
/// except 2` to decline the second. If other votes are still missing, a later `cgs review` signs them.
///
///   cgs review
///   cgs review study
///   cgs review study spend
///   cgs review study --copy study.pdf    # a contract in a PDF file
///   cgs review --image node.guest.json   # an upgrade to this image
///   cgs review --image jobs.guest.json   # a policy for this clean room
///
/// With a clean room's image, a proposed policy is checked as by `cgs deployment check --image`, and
/// cannot be approved if it is wrong.
///
/// Without a terminal, it decides nothing, and prints each item's digest. A script approves one item by
/// naming that digest, so that it signs exactly what was checked:
///
///   cgs review study --output json
///   cgs review study spend --approve --digest 5d41402a...
///   cgs review study spend --reject --reason "line 12 prints rows"
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ReviewArgs {
    /// Only review this contract's items. For an item without a contract, such as a new member, its ID
    contract: Option<String>,
    /// Only review this item: a job's or query's name, a result's file name, or an ID from `cgs status`
    item: Option<String>,
    /// Approve the item without asking
    #[arg(long, requires_all = ["contract", "digest"], group = "verdict")]
    approve: bool,
    /// Reject the item without asking
    #[arg(long, requires = "contract", group = "verdict")]
    reject: bool,
    /// Decide only if the item has this digest
    #[arg(long, value_name = "HEX", requires = "contract", value_parser = process::arguments::hex::<64>)]
    digest: Option<String>,
    /// Reason for the rejection, or for the approval of a proposal or a result. Only a result's is not public
    #[arg(long, value_name = "TEXT", requires = "verdict")]
    reason: Option<String>,
    /// Tell a rejected result's requester what to change. The requester cannot read the reason
    #[arg(long, value_name = "TEXT", requires = "reject", conflicts_with = "approve")]
    message: Option<String>,
    /// Encrypted file of a result that the service does not store
    #[arg(long, value_name = "FILE", requires_all = ["item", "to"])]
    file: Option<PathBuf>,
    /// Save the result to this new file, or unpack a run's output into this new directory
    #[arg(long, value_name = "PATH", requires = "item")]
    to: Option<PathBuf>,
    /// Your own copy of a proposed contract, which must match it. A contract in a file such as a PDF needs one
    #[arg(long, value_name = "FILE")]
    copy: Option<PathBuf>,
    #[command(flatten)]
    risks: AcceptArgs,
    #[command(flatten, next_help_heading = "Images and upgrades")]
    upgrade: UpgradeArgs,
    /// Whether another command has started the review, which then shows only tasks.
    #[arg(skip)]
    is_continuation: bool,
}

/// A subject with its contract.
type Item = (Option<String>, Subject);

/// One run of the command.
struct Review<'a> {
    args: &'a ReviewArgs,
    session: &'a Session,
    /// Prints the descriptions, as text.
    display: Context,
    is_interactive: bool,
    /// The clean room images that a proposed policy must admit.
    guests: Vec<MeasuredGuest>,
    copy: Option<OwnCopy>,
}

pub(crate) async fn run(args: &ReviewArgs, context: &Context) -> Result {
    let outcome = context
        .online(async |session| {
            if let Err(why) = Box::pin(countersigning::sign_waiting(session, context)).await {
                context.note(format!("warning: could not countersign: {why}"));
            }
            let copy = args.copy.as_deref().map(read_copy).transpose()?;
            let review = Review {
                guests: args.upgrade.clean_rooms()?,
                copy,
                ..Review::new(args, Results::Printed, session, context)
            };
            let was_offered = args.verdict().is_none() && Box::pin(confirmations::offer(&review)).await?;
            let has_carried = args.verdict().is_none()
                && review.is_interactive
                && voting::carry_over::sign_due(session, context).await;
            let reviewed = match args.verdict() {
                Some(verdict) => vec![Box::pin(review.decide_one(verdict)).await?],
                None => Box::pin(review.go_through()).await?,
            };
            if let Some(item) = args.item.as_ref().filter(|_| reviewed.is_empty() && !has_carried) {
                return Err(not_waiting(item));
            }
            if !context.output.is_json() && (was_offered || has_carried || !reviewed.is_empty()) {
                return Ok(());
            }
            context.show(&reviewed, || {
                context.complete("nothing waits for your decision. To see who acts next, run `cgs status`")
            })
        })
        .await;
    if args.verdict().is_some() { outcome } else { confirmations::offer_share(outcome, context).await }
}

/// Continues another command with the decisions that wait for the caller, or with one item of a contract. Returns
/// whether there were any.
pub(crate) async fn continue_with(item: Option<(&str, &str)>, session: &Session, context: &Context) -> Result<bool> {
    let args = ReviewArgs {
        contract: item.map(|(contract, _)| contract.to_owned()),
        item: item.map(|(_, item)| item.to_owned()),
        is_continuation: true,
        ..ReviewArgs::default()
    };
    let review = Review::new(&args, Results::AsNotes, session, context);
    Ok(!Box::pin(review.go_through()).await?.is_empty())
}

impl ReviewArgs {
    fn verdict(&self) -> Option<Verdict> {
        match (self.approve, self.reject) {
            (true, _) => Some(Verdict::Approve(self.reason.clone())),
            (_, true) => Some(Verdict::Reject { reason: self.reason.clone(), message: self.message.clone() }),
            _ => None,
        }
    }

    /// Returns the items that the arguments select. An exact name takes precedence over the name of a job.
    fn select(&self, mut items: Vec<Item>) -> Vec<Item> {
        let Some(first) = self.contract.as_deref() else {
            return items;
        };
        let is_in_contract = |(contract, _): &Item| contract.as_deref() == Some(first);
        let Some(typed) = self.item.as_deref() else {
            let is_proposal = |(_, subject): &Item| {
                matches!(subject, Subject::Proposal(_) | Subject::Upgrade(_)) && subject.is_named(first, None)
            };
            // Any member can name a contract like the ID of a proposal.
            match items.iter().any(is_proposal) {
                true => items.retain(is_proposal),
                false => items.retain(is_in_contract),
            }
            return items;
        };
        items.retain(|item| is_in_contract(item) && item.1.is_named(typed, Some(first)));
        let is_exact = |(_, subject): &Item| subject.name(Some(first)) == typed;
        if items.iter().any(is_exact) && self.digest.is_none() {
            items.retain(is_exact);
        }
        items
    }
}

impl<'a> Review<'a> {
    fn new(args: &'a ReviewArgs, results: Results, session: &'a Session, context: &Context) -> Self {
        let is_interactive = context.is_interactive();
        // What is signed must appear on the terminal that asks, even if standard output is redirected.
        let results = if is_interactive || context.output.is_json() { Results::AsNotes } else { results };
        Self {
            args,
            session,
            display: context.for_text(&session.profile, results),
            is_interactive,
            guests: Vec::new(),
            copy: None,
        }
    }

    /// Returns the selected items that wait for the caller.
    async fn waiting(&self) -> Result<Vec<Item>> {
        let session = self.session;
        if self.guests.is_empty()
            && let Some(upgrades) = Box::pin(self.args.upgrade.select(session)).await?
        {
            return Ok(self.args.select(upgrades.into_iter().map(|id| (None, Subject::Upgrade(id))).collect()));
        }
        let shared = &session.sharing_reads();
        let agenda = async {
            let Some(contract) = &self.args.contract else {
                return Agenda::read(shared).await;
            };
            let people = shared.people().await?;
            // The argument can also be a proposal's ID.
            let checklist = Checklist::read(shared, contract, people.members(), people.names()).await;
            let checklist = tasks::voting::check::unless_refused(checklist)?;
            Ok(checklist.map(|checklist| Agenda::from_checklist(checklist, session)).unwrap_or_default())
        };
        let (inbox, agenda) = tokio::join!(Box::pin(shared.recent_inbox()), Box::pin(agenda));
        let inbox = inbox?;
        let agenda = agenda.unwrap_or_else(|why| {
            self.display.note(format!("warning: could not look for anything to carry over: {why}"));
            Agenda::default()
        });
        let mut decisions = agenda.decisions(&inbox);
        // An upgrade needs the image of a node.
        decisions.retain(|(_, subject)| self.guests.is_empty() || !matches!(subject, Subject::Upgrade(_)));
        let items = self.args.select(decisions.clone());
        if let (Some(contract), Some(typed), []) = (&self.args.contract, &self.args.item, items.as_slice())
            && let Ok(result) = lookup::find(contract, typed, session).await
        {
            let named = (Some(contract.clone()), Subject::Result(result.id.clone()));
            if result::can_be_selected(contract, &result, self.args, session).await? {
                return Ok(vec![named]);
            }
            if result.name.as_ref() == Some(typed) {
                decisions.retain(|item| *item == named);
                return Ok(decisions);
            }
        }
        match self.args.contract.as_ref().filter(|_| items.is_empty()) {
            Some(id) if id.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                Ok(self.args.select(proposal::without_ballot(id, session).await?))
            }
            Some(contract) => Ok(session.contract(contract).await.map(|_| items)?),
            None => Ok(items),
        }
    }

    async fn load(&self, item: &Item) -> Result<Decision> {
        Box::pin(Decision::load(item, self)).await
    }

    /// Fails unless one of the items has a text or a file with which the voter's copy is compared.
    async fn require_text(&self, items: &[Item]) -> Result {
        for item in items.iter().filter(|(_, subject)| matches!(subject, Subject::Proposal(_))) {
            if self.load(item).await?.is_copy_compared() {
                return Ok(());
            }
        }
        Err(usage!("your copy matches nothing, because no selected item that waits for you has a text"))
    }

    /// Shows every selected item. A signature can end or start other decisions, so the list is then read again. One
    /// item's failure does not hide the others.
    async fn go_through(&self) -> Result<Vec<Value>> {
        let mut waiting = self.waiting().await?;
        if self.copy.is_some() {
            self.require_text(&waiting).await?;
        }
        let mut seen = BTreeSet::new();
        let mut reviewed = Vec::new();
        let mut failure = None;
        while let Some(item) = waiting.iter().find(|item| !seen.contains(*item)).cloned() {
            if !seen.is_empty() {
                self.display.note("");
            }
            match self.review(&item).await {
                Ok((value, is_signed)) => {
                    reviewed.extend(value);
                    if is_signed && matches!(item.1, Subject::Upgrade(_)) {
                        // Approving another successor would replace this approval.
                        break;
                    }
                    if is_signed && self.args.item.is_none() {
                        waiting = self.waiting().await?;
                    }
                }
                Err(error @ (TaskError::Interrupted | TaskError::Io(_))) => return Err(error),
                Err(error) if waiting.len() == 1 => return Err(error),
                Err(error) => {
                    let name = one_line(item.1.name(item.0.as_deref()));
                    self.display.remark(&format!("error: {name}: {}", crate::hints::message(&error)));
                    failure = Some(TaskError::Verdict(error.exit()));
                }
            }
            seen.insert(item);
        }
        failure.map_or(Ok(reviewed), Err)
    }

    /// Shows an item, and asks for the decision if there is a terminal. Also returns whether anything was signed.
    async fn review(&self, item: &Item) -> Result<(Option<Value>, bool)> {
        let decision = self.load(item).await?;
        if self.args.digest.as_ref().is_some_and(|digest| !decision.has_digest(digest)) {
            return Ok((None, false));
        }
        let can_approve = Box::pin(decision.show(self.session, &self.display)).await?;
        if !self.is_interactive {
            let command = self.display.command(&review_command(item.0.as_deref(), &item.1));
            let copy = self.args.copy.as_deref().filter(|_| decision.is_copy_compared());
            let copy = copy.map(|file| format!(" --copy {}", crypto::shell_path(file)));
            let options = self.args.upgrade.words() + &copy.unwrap_or_default();
            let digest = format!(" --digest {}", decision.digest());
            let approve = can_approve.then(|| format!("to approve: {command}{options} --approve{digest}"));
            // The digest is shown once, even for an item that cannot be approved.
            let digest = if can_approve { "" } else { &digest };
            let reject = decision.can_be_rejected().then(|| format!("to reject:  {command} --reject{digest}"));
            self.display.show(&(), || Vec::from_iter(approve.into_iter().chain(reject)).join("\n"))?;
            return Ok((Some(to_json(item, &decision, None)), false));
        }
        let mut offer = match &decision {
            Decision::Proposal(proposal, _) if can_approve => {
                let details = &proposal.decision.details;
                voting::carry_over::offer(&details.proposal.id, &details.actions, self.session, &self.display).await?
            }
            _ => None,
        };
        let verdict = Box::pin(decision.ask(can_approve, offer.as_mut(), self.session, &self.display)).await?;
        if let Some(verdict) = &verdict {
            self.sign(&decision, verdict).await?;
        }
        if let (Some(offer), Some(Verdict::Approve(_))) = (&offer, &verdict) {
            voting::carry_over::keep(offer, self.session, &self.display).await?;
        }
        Ok((Some(to_json(item, &decision, verdict.as_ref())), verdict.is_some()))
    }

    /// Signs a script's decision on the one item that it has named.
    async fn decide_one(&self, verdict: Verdict) -> Result<Value> {
        let named = self.args.item.as_deref().or(self.args.contract.as_deref()).unwrap_or_default();
        let items = self.waiting().await?;
        let Some(digest) = &self.args.digest else {
            // Without a digest, the name of a contract alone would select whatever happens to be waiting.
            let is_named = |(_, subject): &&Item| self.args.item.is_some() || subject.is_named(named, None);
            return match items.iter().filter(is_named).collect::<Vec<_>>().as_slice() {
                // A job's name starts the IDs of its runs and those of other jobs, and a rejection deletes a result.
                [(_, Subject::Result(id))] if id != named && id.starts_with(named) => {
                    Err(argument!("nothing was signed. To reject the result {}, give its whole ID", one_line(id)))
                }
                [item] => self.decide(item, self.load(item).await?, &verdict).await,
                [] if items.is_empty() => Err(not_waiting(named)),
                _ => Err(ambiguous(&items)),
            };
        };
        let mut matching = Vec::new();
        for item in &items {
            let decision = self.load(item).await?;
            if decision.has_digest(digest) {
                matching.push((item, decision));
            }
        }
        match (matching.pop(), matching.is_empty()) {
            (Some((item, decision)), true) => self.decide(item, decision, &verdict).await,
            (Some(_), false) => Err(ambiguous(&items)),
            (None, _) if items.is_empty() => Err(not_waiting(named)),
            (None, _) => Err(TaskError::Conflict(format!(
                "nothing was signed, because {} does not have this digest. Review it again",
                one_line(named)
            ))),
        }
    }

    async fn decide(&self, item: &Item, decision: Decision, verdict: &Verdict) -> Result<Value> {
        if verdict.is_approval() {
            if self.copy.is_some() && !decision.is_copy_compared() {
                return Err(usage!("nothing was signed, because this item has no text to compare with your copy"));
            }
            decision.prepare_approval(self.session, &self.display)?;
        }
        self.sign(&decision, verdict).await?;
        Ok(to_json(item, &decision, Some(verdict)))
    }

    async fn sign(&self, decision: &Decision, verdict: &Verdict) -> Result {
        let sign = async |session: &Session| decision.sign(verdict, session, &self.display).await;
        self.args.risks.deposit(self.session, &self.display, sign).await
    }
}

fn to_json((contract, subject): &Item, decision: &Decision, verdict: Option<&Verdict>) -> Value {
    json!({
        "kind": decision.kind(),
        "contract": contract,
        "item": subject.name(contract.as_deref()),
        "headline": decision.headline(),
        "digest": decision.digest(),
        "decision": verdict.map(Verdict::participle),
    })
}

fn not_waiting(named: &str) -> TaskError {
    usage!("nothing named {:?} waits for your decision. To see what does, run `cgs status`", one_line(named))
}

fn ambiguous(items: &[Item]) -> TaskError {
    let names: Vec<&str> = items.iter().map(|(contract, subject)| subject.name(contract.as_deref())).collect();
    argument!("nothing was signed. Name one of these items after its contract: {}", one_line(&names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contract_cannot_take_the_place_of_a_proposal_with_its_name() {
        let id = "4f2a91c07d55";
        let proposal: Item = (None, Subject::Proposal(id.repeat(5)));
        let decoy: Item = (Some(id.into()), Subject::Document("decoy".into()));
        let args = ReviewArgs { contract: Some(id.into()), ..ReviewArgs::default() };
        assert_eq!(args.select(vec![decoy, proposal.clone()]), [proposal]);
    }
}
