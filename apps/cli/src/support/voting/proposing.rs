use client::{Action, Ballot, PrivateActions, Proposal};
use hosting::nodes::node_changes;
use serde_json::{Value, json};
use tasks::{
    error::{Exit, Result, TaskError},
    members::directory::MemberDirectory,
    policies::change::as_whole_policy,
    voting::{
        check::check_actions,
        decisions::{VoteOutcome, departures::decided_removals, failure_reason, is_majority_enough},
        proposing::{OwnVote, ProposalPlan, Proposed},
        service_keys::KeyGeneration,
    },
};

use super::{carry_over, note_changes};
use crate::{
    context::{Context, Session},
    output::{one_line, short},
    support::{
        gate::{self, AcceptArgs},
        personal_data::PublishPersonalDataArgs,
        service_key,
    },
};

/// A proposal's state after a request, and the members that have yet to vote.
#[derive(Debug)]
pub(crate) struct ProposalOutcome {
    pub(crate) proposal: Proposal,
    pub(crate) waiting_for: Vec<String>,
    /// The keys that the request's acceptance of the proposal has called for.
    pub(crate) keys: Vec<KeyGeneration>,
    /// Whether the proposal could not be applied, or the caller's ballot failed.
    has_failed: bool,
    is_mine: bool,
    awaits_me: bool,
    /// Whether the proposal can pass without some of the votes in `waiting_for`.
    is_majority_enough: bool,
    /// The invited members that a proposed contract is waiting for.
    not_joined: Vec<String>,
    /// The deciding members that voted against a proposal which is still open.
    opposed: Vec<String>,
    /// Descriptions of the pending member removals that all other members have voted for in this proposal.
    removals: Vec<String>,
}

/// Options of every command that makes a proposal.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct ProposeOptions {
    /// Also vote for the proposal
    #[arg(long)]
    vote: bool,
}

/// Proposes a single action to the profile's service, and prints the outcome.
pub(crate) async fn propose_action(context: &Context, action: Action, proposing: ProposeOptions) -> Result {
    context.online(async |session| propose(session, context, &[action], proposing).await).await
}

/// Creates a proposal, votes for it if `proposing` requests that, and prints the outcome. Personal data is replaced by
/// digests before signing.
pub(crate) async fn propose(
    session: &Session,
    context: &Context,
    actions: &[Action],
    proposing: ProposeOptions,
) -> Result {
    let actions = &Box::pin(as_whole_policy(actions, session)).await?;
    let plan = check_before_proposing(actions, session, context).await?;
    warn_of_conflicts(actions, session, context).await?;
    report(Box::pin(plan.apply(proposing.own_vote(), session)).await?, proposing, session, context).await
}

/// Checks actions before they are proposed. Fails on the first error, and otherwise prints any warnings and notes.
async fn check_before_proposing<'a>(
    actions: &'a [Action],
    session: &Session,
    context: &Context,
) -> Result<ProposalPlan<'a>> {
    let plan = ProposalPlan::read(actions, session).await?;
    plan.require_valid()?;
    note_changes(actions, None, session, context).await?;
    gate::print(&plan.findings, context);
    Ok(plan)
}

/// Prints the findings for actions that this command did not compose, such as an open proposal or a file that is signed
/// verbatim.
pub(crate) async fn print_findings(actions: &[Action], session: &Session, context: &Context) -> Result {
    let findings = check_actions(actions, session).await?;
    note_changes(actions, None, session, context).await?;
    gate::print(&findings, context);
    Ok(())
}

/// Like [`propose`], for a proposal whose risks the caller can accept in order to vote for it.
pub(crate) async fn propose_accepting(
    session: &Session,
    context: &Context,
    actions: &[Action],
    proposing: ProposeOptions,
    accept: &AcceptArgs,
) -> Result {
    accept.deposit(session, context, async |session| propose(session, context, actions, proposing).await).await
}

/// Submits one proposal of a plan. The actions are not checked here, because the plan has already checked them.
pub(crate) async fn submit_planned(session: &Session, actions: &[Action]) -> Result<Proposal> {
    let private = PrivateActions::new(&Box::pin(as_whole_policy(actions, session)).await?)?;
    Ok(session.propose_privately(&private).await?)
}

/// Like [`propose`], but leaves personal data in plaintext if `publishing` requests that.
pub(crate) async fn propose_with_personal_data(
    session: &Session,
    context: &Context,
    action: Action,
    publishing: PublishPersonalDataArgs,
    proposing: ProposeOptions,
) -> Result {
    let actions = [action];
    if !publishing.public {
        return propose(session, context, &actions, proposing).await;
    }
    check_before_proposing(&actions, session, context).await?;
    let made = session.propose(&actions).await?;
    finish(made, &actions, proposing, session, context).await
}

/// Votes for a new proposal if `proposing` requests that, and [reports](report) the outcome.
pub(crate) async fn finish(
    made: Proposal,
    signed: &[Action],
    proposing: ProposeOptions,
    session: &Session,
    context: &Context,
) -> Result {
    let proposed = Proposed::finish(made, signed, proposing.own_vote(), session).await;
    report(proposed, proposing, session, context).await
}

/// Prints a new proposal's outcome. If the proposal is accepted and changes the cluster's nodes, waits until that change
/// is complete.
async fn report(proposed: Proposed, proposing: ProposeOptions, session: &Session, context: &Context) -> Result {
    let signed = &proposed.actions.clone();
    let outcome = ProposalOutcome::from_proposed(proposed, session).await?;
    outcome.print(context)?;
    service_key::report(&outcome.keys, context);
    if proposing.vote && context.is_interactive() {
        Box::pin(carry_over::ask_proposer(&outcome.proposal.id, signed, session, context)).await?;
    }
    node_changes::wait_if_accepted(&outcome.proposal, signed, session, context.reporter()).await
}

impl ProposeOptions {
    /// Whether the caller asked to vote for its own proposals.
    pub(crate) fn votes(self) -> bool {
        self.vote
    }

    fn own_vote(self) -> OwnVote<'static> {
        if self.vote { OwnVote::Required } else { OwnVote::None }
    }

    /// Fails if the caller passed `--vote` and its ballot would be refused, so that no proposal is left behind.
    pub(crate) async fn check_vote(self, actions: &[Action], session: &Session) -> Result {
        if self.vote {
            session.check_vote_for(actions).await?;
        }
        Ok(())
    }

    /// Votes for a newly created proposal if the caller passed `--vote`.
    pub(crate) async fn vote_if_asked(
        self,
        session: &Session,
        made: Proposal,
        actions: &[Action],
    ) -> Result<ProposalOutcome> {
        ProposalOutcome::from_proposed(Proposed::finish(made, actions, self.own_vote(), session).await, session).await
    }
}

impl ProposalOutcome {
    /// Builds the outcome for a proposal. If the proposal is open, looks up which members have yet to vote.
    pub(crate) async fn fetch(session: &Session, proposal: Proposal) -> Result<Self> {
        let actions = if proposal.is_open() { session.proposal_actions(&proposal.id).await? } else { Vec::new() };
        Self::from_actions(&actions, proposal, session).await
    }

    async fn from_proposed(proposed: Proposed, session: &Session) -> Result<Self> {
        match proposed.vote_failure {
            Some(why) => Err(why.into()),
            None => Self::from_vote(&proposed.actions, proposed.outcome, session).await,
        }
    }

    pub(super) async fn from_vote(actions: &[Action], vote: VoteOutcome, session: &Session) -> Result<Self> {
        Ok(Self { keys: vote.keys, ..Self::from_actions(actions, vote.proposal, session).await? })
    }

    /// Like [`Self::fetch`], but for a proposal whose actions are already known.
    async fn from_actions(actions: &[Action], proposal: Proposal, session: &Session) -> Result<Self> {
        let me = session.me();
        let is_me = |id: &String| Some(id.as_str()) == me;
        let mut ballot_failures = proposal.vote_failures.iter().flatten();
        let mut outcome = Self {
            has_failed: proposal.failure.is_some() || ballot_failures.any(|(member, _)| is_me(member)),
            is_mine: is_me(&proposal.proposer_id),
            proposal,
            waiting_for: Vec::new(),
            keys: Vec::new(),
            awaits_me: false,
            is_majority_enough: false,
            not_joined: Vec::new(),
            opposed: Vec::new(),
            removals: Vec::new(),
        };
        let id = &outcome.proposal.id;
        if !outcome.proposal.is_open() {
            return Ok(outcome);
        }
        let (members, deciders) = tokio::try_join!(session.members(), session.deciders(actions))?;
        let people = MemberDirectory::new(members);
        if actions.iter().any(|action| action.name == "remove_member") {
            outcome.removals = decided_removals(id, session, people.names()).await?;
        }
        if actions.iter().any(|action| action.name == "set_contract") {
            let invited = people
                .iter()
                .filter(|member| member.is_counted() && !member.is_active() && deciders.includes(&member.id));
            outcome.not_joined = invited.map(|member| people.name(&member.id).to_owned()).collect();
        }
        let voters = people.iter().filter(|member| member.decides());
        for member in voters.filter(|member| deciders.includes(&member.id)) {
            let name = people.name(&member.id).to_owned();
            match session.ballot(id, &member.id).await? {
                None => {
                    outcome.waiting_for.push(name);
                    outcome.awaits_me |= is_me(&member.id);
                }
                Some(Ballot::Reject) => outcome.opposed.push(name),
                Some(_) => {}
            }
        }
        outcome.is_majority_enough = is_majority_enough(session, id, actions, outcome.waiting_for.len()).await?;
        if outcome.waiting_for.is_empty() {
            // Another member may have cast the last vote after the proposal was read.
            let current = session.proposal(id).await?;
            if !current.is_open() {
                outcome.has_failed |= current.failure.is_some();
                outcome.proposal = current;
                outcome.removals.clear();
            }
        }
        Ok(outcome)
    }

    pub(crate) fn print(&self, context: &Context) -> Result {
        self.show(json!({}), context)?;
        self.check()
    }

    /// Prints the outcome without failing on a negative result. `more` holds extra fields for the JSON output.
    pub(crate) fn show(&self, more: Value, context: &Context) -> Result {
        let mut value = self.value();
        tasks::files::extend(&mut value, "", more);
        context.show(&value, || self.text(context))
    }

    /// Returns an error if the proposal or the caller's ballot failed, so that scripts get a non-zero exit code. Call
    /// this after printing the outcome.
    pub(crate) fn check(&self) -> Result {
        if self.has_failed { Err(TaskError::Verdict(Exit::Failed)) } else { Ok(()) }
    }

    pub(crate) fn value(&self) -> Value {
        json!({ "proposal": self.proposal, "waitingFor": self.waiting_for })
    }

    /// Formats the outcome as text. Commands suggested for other members omit the profile options, since those members
    /// use their own profiles.
    pub(crate) fn text(&self, context: &Context) -> String {
        let id = &self.proposal.id;
        let mut text = format!("proposal {id} is {}", self.proposal.state);
        if self.proposal.is_open() {
            let short = short(id);
            text += &match self.waiting_for.as_slice() {
                [] if !self.not_joined.is_empty() => {
                    format!("; waiting for {} to join and vote", self.not_joined.join(", "))
                }
                [] => {
                    let cause = match self.opposed.as_slice() {
                        [] => "the constitution has another requirement".to_owned(),
                        names => format!("{} voted against it", names.join(", ")),
                    };
                    format!(
                        "; everyone has voted, but {cause}. For details, run: {}\nthe proposer can withdraw it with: {}",
                        context.command(&format!("proposal show {short}")),
                        context.own_or_other_command(&format!("proposal withdraw {short}"), self.is_mine)
                    )
                }
                names => {
                    let review = context.own_or_other_command(&format!("review {short}"), self.awaits_me);
                    let enough = if self.is_majority_enough { "enough of " } else { "" };
                    format!("; waiting for votes from {enough}{}\nthey can vote with: {review}", names.join(", "))
                }
            };
        }
        for removal in &self.removals {
            text += &format!("\n{removal}");
        }
        if let Some(failure) = &self.proposal.failure {
            text += &format!("\nreason: {}", failure_reason(failure));
        }
        for (member, failure) in self.proposal.vote_failures.iter().flatten() {
            text += &format!("\nthe ballot script from {} failed: {}", short(member), failure_reason(failure));
        }
        text
    }
}

// Conflicts between open proposals that set the same value. If both are accepted, the later proposal overwrites the
// earlier one.

/// Warns about open proposals that set the same value as `actions`.
pub(crate) async fn warn_of_conflicts(actions: &[Action], session: &Session, context: &Context) -> Result {
    if !actions.iter().any(|action| tasks::replace_same_value(action, action)) {
        return Ok(());
    }
    let mut people: Option<MemberDirectory> = None;
    for proposal in session.open_proposals().await? {
        let open = session.proposal_actions(&proposal.id).await?;
        let is_repeated = |action: &&Action| actions.iter().any(|own| tasks::replace_same_value(own, action));
        let Some(repeated) = open.iter().find(is_repeated) else {
            continue;
        };
        let people = match &mut people {
            Some(people) => people,
            none => none.insert(session.people().await?),
        };
        if let Some(value) = tasks::replaced_value(repeated, people.names()) {
            let show = context.command(&format!("proposal show {}", short(&proposal.id)));
            context.note(format!(
                "warning: another open proposal sets {}. If both are accepted, the one accepted last takes effect. \
                 To review it, run: {show}",
                one_line(&value.to_string())
            ));
        }
    }
    Ok(())
}
