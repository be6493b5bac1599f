//! `cgs contract amend`: proposes a change to an accepted contract, starting from what is in force.

use std::path::PathBuf;

use client::ContractState;
use futures_util::future::try_join_all;
use itertools::Itertools;
use protocol::terms::{Terms, key};
use tasks::{
    DraftDetails, TextKind,
    agreement::{
        amendment::{self, Amendable, Unamendable},
        drafting::Origin,
        terms::{
            args::ExpiryAndLimitArgs,
            extension::{ContractExtension, NewPartyId},
            presets,
            purpose::PurposeChoice,
        },
    },
    error::{Result, TaskError, argument, bail},
    files::Source,
    if_found,
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Session, not_accepted},
    output::one_line,
    support::{
        draft::{TextTarget, read_source},
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Propose a change to an accepted contract
///
/// Everything that you do not change stays as it is, and all parties must approve the change with `cgs
/// review`. A later end, a higher limit or budget, a party's new ID and a first reviewer change the
/// contract in place.
///
///   cgs contract amend study --until 2027-12-31 --vote
///   cgs contract amend study --budget "privacy of people: rho 2"
///
/// A new owner, a new text, a first expiry date or first limit needs a replacement, which gets the next
/// ID, such as study-2. It copies the terms and the attestation policy, and inherits the annexes, the
/// data, the consent and the spent budget. An owner that votes at a terminal also decides which of its
/// tables, queries and jobs carry over. Approved results stay available to their original recipients,
/// under the old ID.
///
///   cgs contract amend study --add-owner cedar --vote
///   cgs contract amend study,stats --add-owner cedar --vote   # one proposal for each contract
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AmendArgs {
    /// Contract ID
    id: String,
    #[command(flatten)]
    ends: ExpiryAndLimitArgs,
    /// Transfer a party's role to another member; can be repeated
    #[arg(long = "new-id", value_name = "PARTY=MEMBER")]
    parties: Vec<String>,
    /// Allow this member, who is both a reviewer and a recipient, to see results before the other reviewers approve
    /// them; can be repeated
    #[arg(long = "first-reviewer", value_name = "MEMBER")]
    first: Vec<String>,
    #[command(flatten)]
    proposing: ProposeOptions,
    /// Add a member that provides data. It becomes a party, a reviewer and a recipient; can be repeated
    #[arg(long = "add-owner", value_name = "MEMBER", conflicts_with_all = ["parties", "first"])]
    owners: Vec<String>,
    /// Replace the contract's text with this Markdown, YAML or JSON file, or with any other file, such as a PDF
    #[arg(long, short, value_name = "FILE", conflicts_with_all = ["parties", "first"])]
    file: Option<PathBuf>,
    /// ID of the replacement [default: the contract's ID with the next number]
    #[arg(long = "as", value_name = "ID")]
    replacement: Option<String>,
    #[command(flatten)]
    risks: AcceptArgs,
}

pub(super) async fn run(args: &AmendArgs, session: &Session, context: &Context) -> Result {
    let is_list = args.id.contains(',');
    if is_list
        && (args.owners.is_empty() || args.file.is_some() || args.replacement.is_some() || context.output.is_json())
    {
        return Err(argument!(
            "a list of contracts needs --add-owner, and takes no --file, --as or JSON output, so amend each contract in turn"
        ));
    }
    args.ends.check_not_expired()?;
    // A mistake or a replaced contract must be refused before the first proposal, and before standard input is read.
    let reading = try_join_all(args.id.split(',').unique().map(|id| read(id, session)));
    let (contracts, people) = tokio::join!(reading, session.people());
    let contracts = contracts?;
    let people = people?;
    let mut changes = Terms::default();
    args.ends.add_to(&mut changes, &people, session.me())?;
    context.note_each(args.ends.remark());
    for old in &contracts {
        // A replacement would drop the options that only an extension has.
        let restricts = args.parties.is_empty() && args.first.is_empty() && old.needs_replacement(&changes);
        let amend = async |session: &Session| {
            if restricts || !args.owners.is_empty() || args.file.is_some() {
                replace(old, next_terms(old, changes.clone(), &args.owners, &people)?, args, session, context).await
            } else {
                extend(
                    ContractExtension::new(&old.contract.id, changes.clone(), old.in_force()),
                    args,
                    &people,
                    session,
                    context,
                )
                .await
            }
        };
        args.risks.deposit(session, context, amend).await?;
    }
    Ok(())
}

async fn read(id: &str, session: &Session) -> Result<Amendable> {
    Amendable::read(id, session).await?.map_err(|why| match why {
        Unamendable::NotAccepted { state, .. } => not_accepted(id, state),
        why => why.into(),
    })
}

async fn extend(
    extension: ContractExtension<'_>,
    args: &AmendArgs,
    people: &MemberDirectory,
    session: &Session,
    context: &Context,
) -> Result {
    if args.replacement.is_some() {
        return Err(argument!("--as describes a replacement, but this change is made in place"));
    }
    let parties = args.parties.iter().map(|change| successor(change, people)).try_collect()?;
    let extension = ContractExtension { parties, first_reviewers: people.ids(&args.first)?, ..extension };
    if extension.is_empty() {
        return Err(argument!(
            "nothing to change: specify a later expiry date (--until), a higher limit (--limit), a larger budget \
             (--budget), a party's new ID (--new-id) or a first reviewer (--first-reviewer)",
        ));
    }
    if !args.first.is_empty() && !session.constitution().await?.contains(key::FIRST_REVIEWERS) {
        bail!(
            "this service's constitution does not support first reviewers. To propose the constitution from this cgs \
             version, run: {}",
            context.command("constitution propose FILE")
        );
    }
    voting::propose(session, context, &[extension.to_action()], args.proposing).await
}

/// Parses `OLD=NEW`, where each side is a member's name or ID.
fn successor(change: &str, people: &MemberDirectory) -> Result<NewPartyId> {
    let (party, new) = change
        .split_once('=')
        .ok_or_else(|| argument!("invalid --new-id {change:?}: expected PARTY=MEMBER, for example ada=ada-2027"))?;
    Ok(NewPartyId { id: people.id(party)?, new_id: people.id(new)? })
}

fn next_terms(old: &Amendable, changes: Terms, owners: &[String], people: &MemberDirectory) -> Result<Terms> {
    let id = &old.contract.id;
    let mut terms = old.next_terms(changes)?;
    for owner in people.ids(owners)? {
        if terms.results.as_ref().is_some_and(|results| results.reviewers.contains(&owner)) {
            bail!("{} is already an owner in {id}", one_line(people.name(&owner)));
        }
        let added = presets::add_owner(&mut terms, &owner);
        added.map_err(|why| argument!("{why}. Write the replacement with `cgs contract create --replaces {id}`"))?;
    }
    Ok(terms)
}

async fn replace(old: &Amendable, terms: Terms, args: &AmendArgs, session: &Session, context: &Context) -> Result {
    // The purpose is sealed with the text, so a new text does not help a member that cannot read the old one.
    let copy = old.text()?;
    let text = match &args.file {
        Some(file) => read_source(&Source { file: file.clone(), text: false }, TextKind::Contract, context)?,
        None => copy.clone(),
    };
    let id = args.replacement.clone().unwrap_or_else(|| old.next_id());
    let target = TextTarget::new(TextKind::Contract, &id, session, context)
        .with_details(DraftDetails { terms: Some(terms.to_json().into()), ..DraftDetails::default() })
        .with_purpose(Some(PurposeChoice::new(old.contract.purpose)))
        .allowing_unreviewed(old.is_unreviewed());
    let plan = target.plan(&text, Origin::Amended(&old.contract)).await?;
    let draft = match if_found(TextKind::Contract.read(session, &id).await)? {
        Some(found) => found,
        None => target.write_planned(&plan).await?,
    };
    // An interrupted attempt leaves the draft behind, but any member can also have written another under its ID.
    if !plan.has_content_of(&draft) {
        let why = format!(
            "nothing was proposed, because another contract has the ID {id}. If that is a rejected draft, remove it \
             with `cgs contract delete {id}`. Otherwise, choose an ID with --as"
        );
        return Err(TaskError::Conflict(why));
    }
    if draft.state != ContractState::Draft {
        bail!("{id} has already been proposed. To see who has yet to vote, run `cgs status`");
    }
    let actions = amendment::actions(&draft, session).await?;
    context.note(format!("proposing {id}, which replaces {} once all parties have approved it", old.contract.id));
    voting::propose(session, context, &actions, args.proposing).await
}
