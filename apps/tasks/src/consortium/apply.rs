//! Proposes the differences between `consortium.yaml` and the service, and votes for them.

use client::{Action, Ballot, ContractState, Proposal, Service};
use protocol::{action_names, codes};
use serde_json::{Value, json};
use text_diff::one_line;

use super::comparison::Comparison;
use crate::{
    CurrentText, DraftDetails, TextKind,
    consortium::{EntryKind, EquivalentProposals, OverwrittenDraft, PlannedEntry, Step},
    error::{Exit, Result, TaskError},
    policies::nonce,
    reporter::Reporter,
    short,
};

/// The reason why none of a plan may be applied.
pub enum Refusal<'a> {
    /// An entry cannot be proposed.
    Blocked,
    /// The plan that the member reviewed does not cover the current plan.
    Changed,
    /// An entry would overwrite another member's draft, and the member has not reviewed the plan.
    OverwritesDraft(&'a PlannedEntry, &'a OverwrittenDraft),
}

/// A plan that a member may apply.
pub struct CheckedPlan<'a> {
    planned: &'a Comparison,
    me: &'a str,
}

/// The steps that each front end provides, because it keeps its own record of what the member has reviewed.
pub trait Proposer {
    /// What the front end displays about a proposal.
    type Outcome;

    /// Overwrites the draft `replaced`. If that is `None`, creates the draft unless it exists. Returns the current text.
    fn ensure_draft(
        &self,
        draft: &WantedDraft<'_>,
        replaced: Option<&CurrentText>,
    ) -> impl Future<Output = Result<CurrentText>>;

    /// Proposes actions that the plan has checked, without voting for them.
    fn propose(&self, actions: &[Action]) -> impl Future<Output = Result<Proposal>>;

    /// Describes an entry's proposal after the last request for that entry.
    fn outcome(&self, proposal: Proposal) -> impl Future<Output = Result<Self::Outcome>>;
}

/// A contract or document as `consortium.yaml` specifies it.
pub struct WantedDraft<'a> {
    pub kind: TextKind,
    pub id: &'a str,
    pub data: &'a Value,
    pub details: DraftDetails,
}

/// An entry for which requests were sent, with its [`Proposer::Outcome`].
pub struct AppliedEntry<'a, T> {
    pub entry: &'a PlannedEntry,
    pub result: Result<T>,
}

/// Signs the requests for a plan's entries. Each request is reported as soon as it has succeeded, so that the user
/// knows what was signed even if the process is killed.
pub struct Applier<'a, 'plan: 'a, P> {
    planned: &'plan Comparison,
    proposals: EquivalentProposals<'a>,
    me: &'a str,
    votes: bool,
    service: &'a Service,
    proposer: P,
    reporter: &'a Reporter,
}

impl<'a> CheckedPlan<'a> {
    /// Checks the plan for the member `me`. `reviewed` is the number of the plan that the member has read, if any.
    pub fn new(planned: &'a Comparison, me: &'a str, reviewed: Option<&str>) -> Result<Self, Refusal<'a>> {
        if planned.plan.is_blocked() {
            return Err(Refusal::Blocked);
        }
        let refusal = match reviewed {
            Some(number) => (!planned.plan.is_covered_by(number)).then_some(Refusal::Changed),
            None => planned
                .open_entries(me)
                .filter(|(entry, has_say)| *has_say && entry.step == Step::Propose)
                .find_map(|(entry, _)| {
                    let draft = entry.below.as_ref()?;
                    (draft.author.as_deref() != Some(me)).then_some(Refusal::OverwritesDraft(entry, draft))
                }),
        };
        refusal.map_or(Ok(Self { planned, me }), Err)
    }
}

impl<'a, 'plan, P: Proposer> Applier<'a, 'plan, P> {
    /// Warns about the plan's policies, and prepares to apply it. If `votes` is set, the member also votes for each
    /// entry's proposal.
    pub async fn prepare(
        checked: CheckedPlan<'plan>,
        votes: bool,
        service: &'a Service,
        proposer: P,
        reporter: &'a Reporter,
    ) -> Result<Self> {
        let CheckedPlan { planned, me } = checked;
        for entry in &planned.plan.entries {
            for warning in nonce::warnings(&entry.actions, service).await? {
                reporter.note(format!("warning: {warning}"));
            }
        }
        Ok(Self { planned, proposals: EquivalentProposals::new(&planned.plan), me, votes, service, proposer, reporter })
    }

    /// Applies each entry on which the caller has a say. The results are added to `applied`, so that they remain
    /// available if the caller cancels the future.
    pub async fn apply_all(&mut self, applied: &mut Vec<AppliedEntry<'plan, P::Outcome>>) {
        let (planned, me) = (self.planned, self.me);
        for (entry, has_say) in planned.open_entries(me) {
            if !has_say || !matches!(entry.step, Step::Propose | Step::InVote(_)) {
                continue;
            }
            if entry.step == Step::Propose || self.votes {
                entry.findings.iter().for_each(|finding| self.report(entry, finding));
            }
            let result = self.apply(entry).await.transpose();
            applied.extend(result.map(|result| AppliedEntry { entry, result }));
            if applied.last().is_some_and(|last| last.result.as_ref().is_err_and(ends_run)) {
                break;
            }
        }
    }

    /// Makes sure that an entry has exactly one proposal, and votes for it if the caller asked to. Returns `None` if
    /// there was nothing to do.
    async fn apply(&mut self, entry: &PlannedEntry) -> Result<Option<P::Outcome>> {
        let mut found = self.proposals.find(entry, self.service).await?;
        if found.is_empty() && entry.step == Step::Propose {
            // Another member's proposal for this entry can make this one fail, so look for it before reporting failure.
            let made = match self.propose(entry).await {
                Err(why) if ends_run(&why) => return Err(why),
                made => made,
            };
            found = self.proposals.find(entry, self.service).await?;
            if found.is_empty() {
                return self.proposer.outcome(made?).await.map(Some);
            }
        }
        let mut found = found.into_iter();
        let Some(mut kept) = found.next() else { return Ok(None) };
        let mut has_acted = entry.step == Step::Propose;
        for duplicate in found.filter(|other| other.is_open() && other.proposer_id == self.me) {
            if unless_closed(self.service.withdraw(&duplicate.id).await)?.is_some() {
                let (id, kept) = (short(&duplicate.id), short(&kept.id));
                self.report(entry, format!("withdrew your proposal {id}, which duplicates {kept}"));
                has_acted = true;
            }
        }
        if self.votes && kept.is_open() && self.service.ballot(&kept.id, self.me).await?.is_none() {
            kept = match unless_closed(self.service.vote(&kept.id, &Ballot::Accept).await)? {
                Some(after) => {
                    self.report(entry, format!("voted for proposal {}", short(&after.id)));
                    after
                }
                None => self.service.proposal(&kept.id).await?,
            };
            has_acted = true;
        }
        if !has_acted {
            return Ok(None);
        }
        self.proposer.outcome(kept).await.map(Some)
    }

    /// Writes an entry's draft, if it has one, and proposes the entry's actions without voting for them.
    async fn propose(&self, entry: &PlannedEntry) -> Result<Proposal> {
        let mut actions = entry.actions.clone();
        for action in &mut actions {
            if [action_names::SET_CONTRACT, action_names::SET_MEMBER_DOCUMENT].contains(&action.name.as_str()) {
                *action = write(entry, self.planned, &self.proposer).await?;
            }
        }
        let made = self.proposer.propose(&actions).await?;
        self.report(entry, format!("created proposal {}", short(&made.id)));
        Ok(made)
    }

    fn report(&self, entry: &PlannedEntry, text: impl std::fmt::Display) {
        self.reporter.note(format!("{}: {text}", one_line(&entry.name)));
    }
}

/// Writes an entry's draft unless it already exists, and returns the action that accepts the draft.
async fn write(entry: &PlannedEntry, planned: &Comparison, proposer: &impl Proposer) -> Result<Action> {
    let id = entry.name.as_str();
    let (kind, data, details) = if entry.kind == EntryKind::Document {
        let wanted = planned.wanted.documents.iter().find(|document| document.id == id);
        let details =
            DraftDetails { contract: wanted.map(|document| document.contract.clone()), ..DraftDetails::default() };
        (TextKind::Document, wanted.map(|document| &document.data), details)
    } else {
        let wanted = planned.wanted.contracts.iter().find(|contract| contract.id == id);
        let terms = wanted.and_then(|contract| contract.terms.clone());
        let details = DraftDetails {
            // If `consortium.yaml` gives no terms, send an empty object, which clears any terms in the existing draft.
            terms: Some(terms.unwrap_or_else(|| json!({}))),
            purpose: wanted.and_then(|contract| contract.purpose),
            ..DraftDetails::default()
        };
        (TextKind::Contract, wanted.map(|contract| &contract.data), details)
    };
    let below = entry.below.as_ref().map(|below| &below.text);
    let data = data.unwrap_or(&Value::Null);
    let draft = WantedDraft { kind, id, data, details };
    let now = match proposer.ensure_draft(&draft, below).await {
        // Another member may just have written the same draft. Without a version, nothing is overwritten.
        Err(why) if why.exit() == Exit::Conflict => proposer.ensure_draft(&draft, None).await?,
        now => now?,
    };
    let changed =
        || TaskError::Conflict(format!("{id} was not proposed, because it changed while the command was running"));
    let is_planned = |action: &Action| now.state == ContractState::Draft && entry.has(action);
    now.action().filter(is_planned).ok_or_else(changed)
}

/// Converts the error for a proposal that another member's request has just closed into `None`.
fn unless_closed(response: client::Result<Proposal>) -> Result<Option<Proposal>> {
    match response {
        Err(why) if why.code() == Some(codes::PROPOSAL_NOT_OPEN) => Ok(None),
        response => Ok(Some(response?)),
    }
}

/// Returns `true` if `cgs apply` must stop after this error, because the service is unreachable or accepts no more
/// proposals.
fn ends_run(error: &TaskError) -> bool {
    error.is_refused_with(codes::TOO_MANY_OPEN_PROPOSALS) || !matches!(error.exit(), Exit::Refused | Exit::Conflict)
}
