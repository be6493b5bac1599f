//! `cgs proposal`: lists, shows, creates and withdraws proposals.

pub(crate) mod show;
mod target;

use std::path::PathBuf;

use client::{Action, Ballot, ChangeKind, Proposal, summarize_actions};
use serde_json::{Value, json};
use tasks::{
    error::{Result, usage},
    files,
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Session},
    hints,
    output::{Table, short},
    support::{
        dates::ChangeDates,
        gate::AcceptArgs,
        personal_data,
        voting::{self, ProposalOutcome, ProposeOptions, warn_of_conflicts},
    },
};
use target::{DefaultSelection, ProposalSelector};

/// Maximum number of resolved proposals whose actions are fetched for the list.
const MAX_RESOLVED: usize = 100;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProposalCommand {
    /// List proposals, starting with those that need your vote
    ///
    /// Other open proposals come next, followed by closed proposals. Each group is sorted newest first.
    ///
    ///   cgs proposal list
    #[command(verbatim_doc_comment)]
    List,
    Show(ShowArgs),
    /// Withdraw one of your proposals
    ///
    ///   cgs proposal withdraw
    ///   cgs proposal withdraw 4f2a91
    #[command(verbatim_doc_comment)]
    Withdraw(ProposalSelector),
    Create(CreateArgs),
}

/// Show a proposal, its votes and the effect of accepting it
///
/// Lists the proposal's actions. For an open proposal, also previews what would happen if it were
/// accepted now, including the records that would change and the members who still need to vote. All
/// of this information comes from the service. To check the signed proposal and votes against the
/// ledger, use `cgs audit report`.
///
///   cgs proposal show
///   cgs proposal show trial
///   cgs proposal show 4f2a91 --output json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    target: ProposalSelector,
    /// Also show contract terms in the exact form in which they are signed and recorded
    #[arg(long)]
    details: bool,
}

/// Create a proposal from a JSON file
///
/// Use this command for actions that do not have a dedicated command. The file must have the form
/// {"actions": [{"name": ..., "args": {...}}]}. The available actions are defined by the constitution
/// (see `cgs constitution show`). The file is signed and stored verbatim, including any personal names
/// and addresses.
///
///   cgs proposal create proposal.json --vote
///   jq ... | cgs proposal create -
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CreateArgs {
    /// JSON file containing the proposal; use `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(crate) async fn run(verb: &ProposalCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            ProposalCommand::List => list(session, context).await,
            ProposalCommand::Show(args) => {
                let proposal = args.target.find(DefaultSelection::Open, session, context).await?;
                show::run(&proposal, args.details, session, context).await
            }
            ProposalCommand::Withdraw(target) => withdraw(target, session, context).await,
            ProposalCommand::Create(args) => {
                args.accept.deposit(session, context, async |session| create(args, session, context).await).await
            }
        })
        .await
}

async fn withdraw(target: &ProposalSelector, session: &Session, context: &Context) -> Result {
    let proposal = target.find(DefaultSelection::Mine, session, context).await?;
    let refused = hints::for_object("proposal show", short(&proposal.id));
    let after = session.withdraw(&proposal.id).await.map_err(refused)?;
    ProposalOutcome::fetch(session, after).await?.print(context)
}

async fn create(args: &CreateArgs, session: &Session, context: &Context) -> Result {
    let text = files::text(&args.file)?;
    let file = args.file.display();
    let value = files::parse(&args.file, &text)?;
    check(&value).map_err(|why| {
        usage!(
            "{file}: {why}. A proposal has the form {{\"actions\": [{{\"name\": \"set_member_data\", \"args\": \
             {{...}}}}]}}"
        )
    })?;
    let actions: Vec<Action> =
        value.get("actions").and_then(|actions| serde_json::from_value(actions.clone()).ok()).unwrap_or_default();
    voting::print_findings(&actions, session, context).await?;
    personal_data::warning(&actions)?.iter().for_each(|warning| context.remark(warning));
    warn_of_conflicts(&actions, session, context).await?;
    args.proposing.check_vote(&actions, session).await?;
    let made = session.propose_text(&text).await?;
    voting::finish(made, &actions, args.proposing, session, context).await
}

/// Checks that a proposal has the basic structure that every constitution requires.
fn check(proposal: &Value) -> Result<(), String> {
    let Value::Object(members) = proposal else {
        return Err(format!("expected an object, but found {}", files::kind_of(proposal)));
    };
    let actions = match members.get("actions") {
        Some(Value::Array(actions)) if !actions.is_empty() => actions,
        Some(Value::Array(_)) => return Err("the \"actions\" list is empty".into()),
        _ => return Err("the \"actions\" list is missing".into()),
    };
    for (position, action) in actions.iter().enumerate() {
        if !action.get("name").is_some_and(Value::is_string) {
            return Err(format!("action {position} has no \"name\""));
        }
    }
    Ok(())
}

struct Row {
    proposal: Proposal,
    actions: Vec<Action>,
    mine: Option<Ballot>,
    awaits_me: bool,
}

async fn list(session: &Session, context: &Context) -> Result {
    let (people, proposals, dates) =
        tokio::join!(session.people(), session.proposals(), ChangeDates::fetch(session, ChangeKind::Proposals));
    let people = people?;
    let mut proposals = proposals?;
    let dates = dates?;
    // Open proposals first, then newest first.
    proposals.sort_by(|a, b| (!a.is_open(), dates.rank(&a.id), &a.id).cmp(&(!b.is_open(), dates.rank(&b.id), &b.id)));
    let mut rows = Vec::new();
    for proposal in proposals {
        rows.push(look_up(session, &people, proposal, rows.len()).await?);
    }
    rows.sort_by_key(|row| (!row.awaits_me, !row.proposal.is_open()));
    let value: Vec<_> = rows.iter().map(|row| row.value(&people, &dates)).collect();
    context.show(&value, || text(&rows, &people, &dates, context))
}

async fn look_up(session: &Session, people: &MemberDirectory, proposal: Proposal, number: usize) -> Result<Row> {
    let wanted = proposal.is_open() || number < MAX_RESOLVED;
    let actions = if wanted { session.proposal_actions(&proposal.id).await? } else { Vec::new() };
    let me = session.me().filter(|_| proposal.is_open());
    let mine = match me {
        Some(me) => session.ballot(&proposal.id, me).await?,
        None => None,
    };
    let may_vote = me.is_some_and(|me| people.iter().any(|member| member.id == me && member.is_active()));
    let mut awaits_me = may_vote && mine.is_none();
    if let Some(me) = me.filter(|_| awaits_me) {
        awaits_me = session.deciders(&actions).await?.includes(me);
    }
    Ok(Row { proposal, actions, mine, awaits_me })
}

impl Row {
    fn value(&self, people: &MemberDirectory, dates: &ChangeDates) -> Value {
        let Self { proposal, actions, awaits_me, .. } = self;
        let value = json!({
            "proposal": proposal,
            "actions": actions,
            "awaitsMyVote": awaits_me,
            "proposerName": people.name(&proposal.proposer_id),
        });
        dates.with_time(&value, &proposal.id, "createdAt")
    }

    fn stance(&self) -> &'static str {
        match &self.mine {
            Some(Ballot::Accept) => "voted yes",
            Some(Ballot::Reject) => "voted no",
            Some(_) => "voted by script",
            None if self.awaits_me => "VOTE NEEDED",
            None => "",
        }
    }
}

fn text(rows: &[Row], people: &MemberDirectory, dates: &ChangeDates, context: &Context) -> String {
    if rows.is_empty() {
        return "no proposals found".into();
    }
    let mut table = Table::new(["PROPOSAL", "CREATED", "ACTIONS", "BY", "STATE", "VOTES", "YOU"]);
    for row in rows {
        table.row([
            short(&row.proposal.id).into(),
            dates.format_time(&row.proposal.id),
            summarize_actions(&row.actions),
            people.name(&row.proposal.proposer_id).into(),
            row.proposal.state.to_string(),
            row.proposal.ballot_count.to_string(),
            row.stance().into(),
        ]);
    }
    let waiting = rows.iter().filter(|row| row.awaits_me).count();
    match rows.iter().find(|row| row.awaits_me) {
        Some(first) => {
            let id = short(&first.proposal.id);
            format!("{table}\nwaiting for your vote: {waiting}\nnext: {}", context.command(&format!("review {id}")))
        }
        None => table.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_proposals_are_refused_before_they_are_signed() {
        assert_eq!(check(&json!({"actions": [{"name": "trigger_snapshot"}]})), Ok(()));
        for (bad, says) in [
            (json!([]), "found a list"),
            (json!({}), "list is missing"),
            (json!({"actions": {}}), "list is missing"),
            (json!({"actions": []}), "empty"),
            (json!({"actions": [{"name": "x"}, {"args": {}}]}), "action 1"),
            (json!({"actions": ["x"]}), "action 0"),
        ] {
            assert!(check(&bad).unwrap_err().contains(says), "{bad}");
        }
    }
}
