use client::{Action, Ballot, PrivateActions, Proposal, Service};
use serde_json::{Map, Value, json};
use workflows::check::check_actions;

use crate::{
    context::{Context, Session},
    error::{CliError, Exit, Result},
    output::{one_line, short},
    support::{members::People, personal_data::Publishing, review::Text},
};

/// The state of a proposal after a request, and the members whose votes are missing.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) proposal: Proposal,
    pub(crate) waiting_for: Vec<String>,
    /// Whether it could not be applied, or the caller's ballot failed.
    has_failed: bool,
    /// Whether the caller made the proposal.
    is_mine: bool,
    /// Whether the caller's vote is missing.
    awaits_me: bool,
    /// The removals that all others have decided with it.
    removals: Vec<String>,
}

/// Options of every command that makes a proposal.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct Proposing {
    /// Also vote for the proposal
    #[arg(long)]
    vote: bool,
}

/// Proposes one action to the service of the profile, and prints the outcome.
pub(crate) async fn propose_action(context: &Context, action: Action, proposing: Proposing) -> Result {
    context
        .online(async |session| propose(session, context, &[action], proposing).await)
        .await
}

/// Makes a proposal, votes for it if `proposing` says so, and prints the outcome. Personal data is signed as digests.
pub(crate) async fn propose(session: &Session, context: &Context, actions: &[Action], proposing: Proposing) -> Result {
    check_before_proposing(actions, session, context).await?;
    warn_of_conflicts(actions, session, context).await?;
    let private = PrivateActions::new(actions)?;
    let made = session.propose_privately(&private).await?;
    finish(made, private.actions(), proposing, session, context).await
}

/// Refuses actions with an error, and otherwise prints their warnings and notes.
async fn check_before_proposing(actions: &[Action], session: &Session, context: &Context) -> Result {
    let findings = check_actions(actions, session).await?;
    if let Some(error) = findings.iter().find(|finding| finding.is_error()) {
        return Err(CliError::usage(error.text.clone()));
    }
    findings.iter().for_each(|finding| context.note(finding));
    Ok(())
}

/// Prints the findings for actions that were composed elsewhere: those of an open proposal, or of a file that is signed verbatim.
pub(crate) async fn print_findings(actions: &[Action], session: &Session, context: &Context) -> Result {
    let findings = check_actions(actions, session).await?;
    findings.iter().for_each(|finding| context.note(finding));
    Ok(())
}

/// Makes one of the proposals of a plan, which has checked the actions, and returns its outcome.
pub(crate) async fn make(
    session: &Session,
    context: &Context,
    actions: &[Action],
    proposing: Proposing,
) -> Result<Outcome> {
    let private = PrivateActions::new(actions)?;
    let made = session.propose_privately(&private).await?;
    if let Err(why) = Text::whole(&made.id, &json!(private.actions())).record_made(session, context) {
        context.note(not_recorded(&why));
    }
    proposing.vote_if_asked(session, made, private.actions()).await
}

/// Like [`propose`], with personal data in the clear if `publishing` says so.
pub(crate) async fn propose_person(
    session: &Session,
    context: &Context,
    action: Action,
    publishing: Publishing,
    proposing: Proposing,
) -> Result {
    let actions = [action];
    if !publishing.public {
        return propose(session, context, &actions, proposing).await;
    }
    check_before_proposing(&actions, session, context).await?;
    let made = session.propose(&actions).await?;
    finish(made, &actions, proposing, session, context).await
}

async fn finish(
    made: Proposal,
    signed: &[Action],
    proposing: Proposing,
    session: &Session,
    context: &Context,
) -> Result {
    let recorded = Text::whole(&made.id, &json!(signed)).record_made(session, context);
    proposing.vote_if_asked(session, made, signed).await?.print(context)?;
    recorded.map_err(|why| not_recorded(&why))
}

/// Explains that a proposal was made, though the profile could not note that.
pub(crate) fn not_recorded(why: &CliError) -> CliError {
    CliError::done(
        format!("the proposal was created, but could not be recorded in your profile: {why}"),
        why,
    )
}

impl Proposing {
    /// Whether the caller votes for its proposals.
    pub(crate) fn votes(self) -> bool {
        self.vote
    }

    /// Votes for a proposal that was just made, if the caller asked for it.
    pub(crate) async fn vote_if_asked(self, session: &Session, made: Proposal, actions: &[Action]) -> Result<Outcome> {
        let wanted = self.vote && made.is_open();
        let after = if wanted {
            session.vote(&made.id, &Ballot::Accept).await?
        } else {
            made
        };
        Outcome::about(actions, None, after, session).await
    }
}

/// Says which members all others have decided to remove by a proposal.
pub(crate) async fn decided_removals(proposal: &str, people: &People, session: &Session) -> Result<Vec<String>> {
    let decided = session.removals().await?;
    let by_this = decided.iter().filter(|(_, removal)| removal.proposal_id == proposal);
    Ok(by_this.map(|(id, removal)| people.removal(id, removal)).collect())
}

impl Outcome {
    /// Looks up the members whose votes an open proposal waits for.
    pub(crate) async fn of(session: &Session, proposal: Proposal) -> Result<Self> {
        let actions = if proposal.is_open() {
            session.proposal_actions(&proposal.id).await?
        } else {
            Vec::new()
        };
        Self::about(&actions, None, proposal, session).await
    }

    /// As [`Self::of`], for a proposal whose actions are known. `people` are the members, if they are known, too.
    pub(super) async fn about(
        actions: &[Action],
        people: Option<People>,
        proposal: Proposal,
        session: &Session,
    ) -> Result<Self> {
        let me = session.me();
        let is_me = |id: &String| Some(id.as_str()) == me;
        let mut ballot_failures = proposal.vote_failures.iter().flatten();
        let mut outcome = Self {
            has_failed: proposal.failure.is_some() || ballot_failures.any(|(member, _)| is_me(member)),
            is_mine: is_me(&proposal.proposer_id),
            proposal,
            waiting_for: Vec::new(),
            awaits_me: false,
            removals: Vec::new(),
        };
        let id = &outcome.proposal.id;
        if !outcome.proposal.is_open() {
            return Ok(outcome);
        }
        let people = match people {
            Some(people) => people,
            None => People::new(session.members().await?),
        };
        if actions.iter().any(|action| action.name == "remove_member") {
            outcome.removals = decided_removals(id, &people, session).await?;
        }
        let deciders = session.deciders(actions).await?;
        let voters = people.iter().filter(|member| member.decides());
        for member in voters.filter(|member| deciders.includes(&member.id)) {
            if session.ballot(id, &member.id).await?.is_none() {
                outcome.waiting_for.push(people.name(&member.id).to_owned());
                outcome.awaits_me |= is_me(&member.id);
            }
        }
        Ok(outcome)
    }

    pub(crate) fn print(&self, context: &Context) -> Result {
        self.show(Map::new(), context)?;
        self.check()
    }

    /// Prints the outcome without a verdict. `more` are members of its JSON.
    pub(crate) fn show(&self, more: Map<String, Value>, context: &Context) -> Result {
        let mut value = self.value();
        if let Some(members) = value.as_object_mut() {
            members.extend(more);
        }
        context.show(&value, || self.text(context))
    }

    /// The exit code for scripts, after the outcome was printed.
    pub(crate) fn check(&self) -> Result {
        if self.has_failed {
            Err(CliError::Verdict(Exit::Failed))
        } else {
            Ok(())
        }
    }

    pub(crate) fn value(&self) -> Value {
        json!({ "proposal": self.proposal, "waitingFor": self.waiting_for })
    }

    /// The outcome as text. Follow-up commands for other members select no profile, since they use their own.
    pub(crate) fn text(&self, context: &Context) -> String {
        let id = &self.proposal.id;
        let mut text = format!("proposal {id} is {}", self.proposal.state);
        if self.proposal.is_open() {
            let short = short(id);
            text += &match self.waiting_for.as_slice() {
                [] => {
                    let withdraw = format!("proposal withdraw {short}");
                    format!(
                        "; everyone has voted, but the constitution has another requirement. For details, run: \
                         {}\nthe proposer can withdraw it with: {}",
                        context.command(&format!("proposal show {short}")),
                        if self.is_mine {
                            context.command(&withdraw)
                        } else {
                            format!("cgs {withdraw}")
                        }
                    )
                }
                names => {
                    let vote = format!("proposal vote {short} --accept");
                    let vote = if self.awaits_me {
                        context.command(&vote)
                    } else {
                        format!("cgs {vote}")
                    };
                    format!(
                        "; waiting for votes from {}\nthey can vote with: {vote}",
                        names.join(", ")
                    )
                }
            };
        }
        for removal in &self.removals {
            text += &format!("\n{removal}");
        }
        if let Some(failure) = &self.proposal.failure {
            text += &format!("\nreason: {}", reason(failure));
        }
        for (member, failure) in self.proposal.vote_failures.iter().flatten() {
            text += &format!("\nthe ballot script from {} failed: {}", short(member), reason(failure));
        }
        text
    }
}

/// Returns why a proposal or ballot failed, without the trace of the script, which `--output json` has.
pub(crate) fn reason(failure: &Value) -> String {
    failure
        .get("reason")
        .and_then(Value::as_str)
        .map_or_else(|| failure.to_string(), client::plain_reason)
}

/// Finds an open proposal by its actions.
pub(crate) async fn find_open(service: &Service, is_wanted: impl Fn(&[Action]) -> bool) -> Result<Option<Proposal>> {
    for proposal in service.proposals().await?.into_iter().filter(Proposal::is_open) {
        if is_wanted(&service.proposal_actions(&proposal.id).await?) {
            return Ok(Some(proposal));
        }
    }
    Ok(None)
}

// Conflicts: open proposals that set the same value. If two of them are accepted, the later one replaces the earlier one.

/// Warns of open proposals that set a value which these actions set, too.
pub(crate) async fn warn_of_conflicts(actions: &[Action], session: &Session, context: &Context) -> Result {
    if !actions
        .iter()
        .any(|action| workflows::replace_same_value(action, action))
    {
        return Ok(());
    }
    let mut people: Option<People> = None;
    for proposal in session.proposals().await?.into_iter().filter(Proposal::is_open) {
        let open = session.proposal_actions(&proposal.id).await?;
        let is_repeated = |action: &&Action| actions.iter().any(|own| workflows::replace_same_value(own, action));
        let Some(repeated) = open.iter().find(is_repeated) else {
            continue;
        };
        let people = match &mut people {
            Some(people) => people,
            none => none.insert(People::new(session.members().await?)),
        };
        if let Some(value) = workflows::replaced_value(repeated, people.names()) {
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
