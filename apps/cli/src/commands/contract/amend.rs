//! `cgs contract amend`: proposes a change to an accepted contract, starting from what is in force.

use std::path::PathBuf;

use client::ContractState;
use itertools::Itertools;
use protocol::terms::Terms;
use serde_json::Value;
use tasks::{
    CurrentText, DraftDetails, Seal, TextKind,
    agreement::terms::{amendment, presets},
    error::{Result, TaskError, argument, bail},
    files::Source,
};

use super::write::{self, ExtendArgs};
use crate::{
    context::{Context, Session},
    output::one_line,
    support::{
        draft::{TextTarget, confirm_new_readers, read_source},
        gate::AcceptArgs,
        voting,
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
    #[command(flatten)]
    extension: ExtendArgs,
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
    if args.extension.id.contains(',') {
        if args.owners.is_empty() || args.file.is_some() || args.replacement.is_some() || context.output.is_json() {
            return Err(argument!(
                "a list of contracts needs --add-owner, and takes no --file, --as or JSON output, so amend each contract in turn"
            ));
        }
        // A mistake or a replaced contract must be refused before the first proposal.
        let ids: Vec<&str> = args.extension.id.split(',').unique().collect();
        for id in &ids {
            session.require_accepted(id).await?;
            require_current(id, session.contract_terms(id).await?.replaced_by.as_deref())?;
        }
        for id in ids {
            args.risks.deposit(session, context, async |session| replace(id, args, session, context).await).await?;
        }
        return Ok(());
    }
    if !args.owners.is_empty() || args.file.is_some() || adds_restriction(&args.extension, session).await? {
        return args
            .risks
            .deposit(session, context, async |session| replace(&args.extension.id, args, session, context).await)
            .await;
    }
    if args.replacement.is_some() {
        return Err(argument!("--as describes a replacement, but this change is made in place"));
    }
    args.risks.deposit(session, context, async |session| write::extend(&args.extension, session, context).await).await
}

async fn adds_restriction(args: &ExtendArgs, session: &Session) -> Result<bool> {
    // A replacement would drop the options that only an extension has.
    if args.ends.is_empty() || !args.parties.is_empty() || !args.first.is_empty() {
        return Ok(false);
    }
    session.require_accepted(&args.id).await?;
    let (status, people) = tokio::try_join!(session.contract_terms(&args.id), session.people())?;
    let mut changes = Terms::default();
    args.ends.add_to(&mut changes, &people, session.me())?;
    Ok(amendment::adds_restriction(&tasks::agreement::terms::in_force(&status), &changes))
}

async fn replace(old: &str, args: &AmendArgs, session: &Session, context: &Context) -> Result {
    session.require_accepted(old).await?;
    // A replaced contract must be refused before the text is read from standard input.
    let terms = Value::from(amended_terms(old, args, session, context).await?.to_json());
    let current = TextKind::Contract.read(session, old).await?;
    let text = match &args.file {
        Some(file) => read_source(&Source { file: file.clone(), text: false }, TextKind::Contract, context)?,
        None if current.seal == Seal::Closed => {
            bail!("you cannot read the sealed text of {old}, so you cannot copy it")
        }
        None => current.data.clone(),
    };
    confirm_new_readers(current.terms.as_ref(), Some(&terms), session, context).await?;
    let id = args.replacement.clone().unwrap_or_else(|| amendment::next_id(old));
    let details = DraftDetails { terms: Some(terms.clone()), ..DraftDetails::default() };
    let purpose = tasks::agreement::terms::purpose::PurposeChoice::new(current.purpose);
    let target =
        TextTarget::new(TextKind::Contract, &id, session, context).with_details(details).with_purpose(Some(purpose));
    let draft = target.ensure(&text, None).await?;
    check_draft(&draft, (&text, &terms), &current)?;
    let actions = amendment::actions(&draft, session).await?;
    context.note(format!("proposing {id}, which replaces {old} once all parties have approved it"));
    voting::propose(session, context, &actions, args.extension.proposing).await
}

fn require_current(id: &str, successor: Option<&str>) -> Result {
    if let Some(successor) = successor {
        bail!("{id} has been replaced. Amend {} instead", one_line(successor));
    }
    Ok(())
}

async fn amended_terms(old: &str, args: &AmendArgs, session: &Session, context: &Context) -> Result<Terms> {
    let ends = &args.extension.ends;
    ends.check_not_expired()?;
    let (status, people) = tokio::try_join!(session.contract_terms(old), session.people())?;
    require_current(old, status.replaced_by.as_deref())?;
    let in_force = status.terms.clone().unwrap_or_default();
    if in_force.unknown().next().is_some() {
        bail!("{old} has terms that this version of cgs cannot copy. Upgrade cgs");
    }
    let mut changes = Terms::default();
    ends.add_to(&mut changes, &people, session.me())?;
    context.note_each(ends.remark());
    let mut terms = amendment::replacing(old, in_force.known, changes);
    for owner in people.ids(&args.owners)? {
        if terms.results.as_ref().is_some_and(|results| results.reviewers.contains(&owner)) {
            bail!("{} is already an owner in {old}", one_line(people.name(&owner)));
        }
        let added = presets::add_owner(&mut terms, &owner);
        added.map_err(|why| argument!("{why}. Write the replacement with `cgs contract create --replaces {old}`"))?;
    }
    Ok(terms)
}

/// An interrupted attempt leaves the draft behind, but any member can also have written another under its ID.
fn check_draft(draft: &CurrentText, (text, terms): (&Value, &Value), replaced: &CurrentText) -> Result {
    let is_same = draft.data == *text && draft.purpose == replaced.purpose && draft.terms.as_ref() == Some(terms);
    match (is_same, draft.state) {
        (true, ContractState::Draft) => Ok(()),
        (true, _) => bail!("{} has already been proposed. To see who has yet to vote, run `cgs status`", draft.id),
        (false, _) => Err(TaskError::Conflict(format!(
            "nothing was proposed, because another contract has the ID {}. Choose an ID with --as",
            draft.id
        ))),
    }
}
