use std::{collections::BTreeMap, path::PathBuf};

use client::{ChangeKind, Charge, ClientError, Contract, ContractState, DraftId, Names, TermsStatus};
use protocol::without_nulls;
use serde_json::{Value, json};
use tasks::{
    CurrentText, Seal, TextKind,
    agreement::{
        draft_history::load_history,
        purpose::{self, Purpose},
        terms::{comparison::Replacement, fetch_countersigners},
    },
    error::Result,
    files::Source,
    jobs::list_members,
    voting::{check::unless_refused, decisions::Section},
};

use super::write;
use crate::{
    context::{Context, Session},
    output::{Table, one_line, short},
    support::{
        dates::{self, ChangeDates},
        deployment_check,
        draft::{self, OutputFile, TextTarget},
        history::{self, Entry},
        terms, voting,
    },
};

pub(super) async fn list(state: Option<ContractState>, session: &Session, context: &Context) -> Result {
    // Query each state explicitly, because by default the service lists only drafts and accepted contracts.
    let states =
        state.map_or_else(|| vec![ContractState::Draft, ContractState::Proposed, ContractState::Accepted], |s| vec![s]);
    let mut found = Vec::new();
    for state in states {
        let ids = session.contracts(Some(state)).await?;
        found.extend(ids.into_iter().map(|id| (id, state)));
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    found.dedup_by(|a, b| a.0 == b.0);
    let (people, dates) = tokio::join!(
        session.people(),
        ChangeDates::fetch_merged(session, ChangeKind::Contracts, ChangeKind::AcceptedContracts)
    );
    let people = people?;
    let dates = dates?;
    dates.sort(&mut found, |(id, _)| id);
    let suspended = suspended_contracts(session).await?;
    let with_change = |(id, state): &(String, _)| {
        let listed = json!({ "id": id, "state": state, "suspendedBy": suspended.get(id) });
        dates.with_change(&without_nulls(listed), id)
    };
    let value: Vec<_> = found.iter().map(with_change).collect();
    context.show(&value, || {
        if found.is_empty() {
            return context.complete("no contracts found. To propose one, see: cgs contract propose --help");
        }
        let mut table = Table::new(["CONTRACT", "STATE", "CHANGED", "BY"]);
        for (id, state) in found {
            let changed = dates.format_time(&id);
            let by = dates.author(&id, people.names());
            let state = match suspended.get(&id) {
                Some(by) => format!("{state}, suspended by {}", list_members(by, people.names())),
                None => state.to_string(),
            };
            table.row([id, state, changed, by]);
        }
        table.to_string()
    })
}

/// Returns who has withdrawn consent, by contract. Only contracts whose consent has ever changed cost a request.
async fn suspended_contracts(session: &Session) -> Result<BTreeMap<String, Vec<String>>> {
    let mut suspended = BTreeMap::new();
    for change in dates::changes(session, ChangeKind::Consent).await? {
        let by = withdrawn_by(&change.id, session).await?;
        suspended.extend((!by.is_empty()).then_some((change.id, by)));
    }
    Ok(suspended)
}

/// Returns the IDs of the parties that have withdrawn consent. A service that does not report them must not prevent the
/// contract from being shown.
async fn withdrawn_by(contract: &str, session: &Session) -> Result<Vec<String>> {
    Ok(unless_refused(session.contract_consent(contract).await)?.map_or_else(Vec::new, |consent| consent.disabled_by))
}

pub(super) async fn show(id: &str, output: &OutputFile, session: &Session, context: &Context) -> Result {
    let now = TextKind::Contract.read(session, id).await?;
    let people = session.people().await?;
    let is_open_seal = now.seal == Seal::Open;
    let target = TextTarget::new(TextKind::Contract, id, session, context);
    target.save(output, &now.data, is_open_seal).await?;
    // Round-trip the JSON through `Contract`, so that the output omits any fields that a newer service version added.
    let mut value = json!(serde_json::from_value::<Contract>(now.whole.clone()).ok());
    if is_open_seal {
        write::warn_of_sole_holder(session, context).await?;
    }
    let mut terms = Table::pairs();
    let is_accepted = now.state == ContractState::Accepted;
    let status = if is_accepted { tasks::if_found(session.contract_terms(id).await)? } else { None };
    let withdrawn = if is_accepted { withdrawn_by(id, session).await? } else { Vec::new() };
    if !withdrawn.is_empty() {
        let who = list_members(&withdrawn, people.names());
        terms.pair("suspended", format!("{who} withdrew consent, so clean rooms receive nothing"));
    }
    let voted = now.terms.as_ref();
    if let Some(voted) = voted {
        terms::describe(&mut terms, voted, status.as_ref(), &people);
        if !is_accepted {
            for budget in tasks::agreement::terms::fetch_renewed_budgets(session, voted).await? {
                terms.pair("budget", budget);
            }
        }
    } else if let Some(status) = &status {
        terms::describe_obstacle(&mut terms, status, &people);
    }
    if let Some(status) = &status {
        let in_force = tasks::agreement::terms::in_force(status);
        for signer in Box::pin(fetch_countersigners(session, id, &in_force, people.names())).await? {
            terms.pair("countersigner", one_line(&signer.to_string()));
        }
    }
    let parties_in_force = status.as_ref().and_then(|status| status.terms.as_ref()?.known.parties.clone());
    let has_more = |status: &TermsStatus| status.next_policy.is_some() || status.reason.is_some();
    let status = status.filter(|status| voted.is_some() || has_more(status));
    if let Some(status) = &status {
        describe_charges(&mut terms, status, id, session).await?;
        terms::describe_next_policy(&mut terms, id, status, context);
    }
    if let Some(value) = value.as_object_mut() {
        value.extend((!withdrawn.is_empty()).then(|| ("suspendedBy".to_owned(), json!(withdrawn))));
        value.extend(is_open_seal.then(|| ("text".to_owned(), now.data.clone())));
        value.extend(now.purpose.map(|purpose| ("purpose".to_owned(), json!(purpose))));
        value.extend(voted.map(|voted| ("terms".to_owned(), voted.clone())));
        value.extend(status.map(|status| ("termsStatus".to_owned(), json!(status))));
    }
    // Only parties can propose the contract or vote on it.
    let is_party =
        voted.and_then(terms::parties).is_none_or(|parties| parties.iter().any(|id| session.me() == Some(id)));
    let next =
        if is_party || is_accepted { next(&now, people.names(), session, context).await? } else { String::new() };
    let replacement = match voted.filter(|_| !is_accepted) {
        Some(voted) => Replacement::fetch(session, voted, &now.stated_text(), people.names()).await?,
        None => None,
    };
    let changes = voting::format_sections(replacement.map(Section::of_replacement).iter().flatten(), &people);
    context.show(&value, || {
        let mut table = draft::describe(&now, &people);
        table.append(&terms);
        format!("{table}\n{}\n{changes}{next}", draft::display(output.path(), &now.data))
    })?;
    Box::pin(warn_of_risks(&now, session, context)).await?;
    let stored = now.whole.get("data").unwrap_or(&now.data);
    let parties = parties_in_force.or_else(|| voted.and_then(terms::parties));
    session.record_contract_shown(id, stored, parties.as_deref())?;
    let text = draft::text(&now);
    if is_open_seal { text.record_read(session, context) } else { text.record_version(&now.version, session, context) }
}

async fn warn_of_risks(now: &CurrentText, session: &Session, context: &Context) -> Result {
    let id = &now.id;
    if now.state != ContractState::Accepted {
        deployment_check::warn_if_undeployable(id, &now.data, context);
    } else if let Some(warning) = tasks::policies::lint::describe_trusted_hosts(&session.policy(id).await?.claims) {
        context.note(format!("warning: {warning}"));
    }
    Ok(())
}

const MAX_RECENT_CHARGES: usize = 3;

impl Entry for Charge {
    const HEAD: [&'static str; 4] = ["TRANSACTION", "TIME", "EVIDENCE", "CHARGED"];

    fn row(&self) -> [String; 4] {
        [
            self.transaction_id.clone(),
            terms::format_moment(&self.time),
            short(&self.evidence_digest).to_owned(),
            tasks::agreement::terms::charge(self, &[]).to_string(),
        ]
    }
}

pub(super) async fn spending(id: &str, session: &Session, context: &Context) -> Result {
    let charges = session.charges(id)?;
    let none = format!("no charges have been recorded for {id}");
    history::list(charges, id, &none, session, context).await
}

/// Adds the most recent charges to the table of terms, if the contract has budgets.
async fn describe_charges(table: &mut Table, status: &TermsStatus, id: &str, session: &Session) -> Result {
    if status.budgets.is_empty() {
        return Ok(());
    }
    let charges = match session.last_charges(id, MAX_RECENT_CHARGES).await {
        // While the service is still indexing its ledger, it cannot list budget charges. Show the contract without
        // them.
        Err(ClientError::NotYet { .. }) => Vec::new(),
        charges => charges?,
    };
    for charge in &charges {
        let time = terms::format_moment(&charge.time);
        table.pair("spent", format!("{} at {time}", tasks::agreement::terms::charge(charge, &status.budgets)));
    }
    Ok(())
}

/// Shows the given version of a contract, which can be either the current contract or a previous draft.
pub(super) async fn show_version(
    id: &str,
    version: &str,
    output: &OutputFile,
    session: &Session,
    context: &Context,
) -> Result {
    match draft::fetch_version(DraftId::Contract(id), version, session).await {
        Err(why)
            if draft::is_version_not_found(&why)
                && session.contract(id).await.is_ok_and(|now| now.version == version) =>
        {
            show(id, output, session, context).await
        }
        earlier => draft::show_earlier(TextKind::Contract, &earlier?, output, session, context).await,
    }
}

async fn next(now: &CurrentText, names: &Names, session: &Session, context: &Context) -> Result<String> {
    let CurrentText { id, version, .. } = now;
    Ok(match now.state {
        ContractState::Draft => {
            let discard = context.command(&format!("contract delete {id}"));
            let propose = context.command(&format!("contract propose {id} --version {version}"));
            match load_history(now.draft(), session).await?.rejection() {
                Some(vote) => format!(
                    "\nrejected by {}\nto revise it, repeat the command that proposed it, with your changes\n\
                     to discard it, which an amendment needs first: {discard}\nto propose it unchanged: {propose}",
                    one_line(&vote.opponents(names))
                ),
                None => format!("\nto discard it: {discard}\nnext: {propose}"),
            }
        }
        ContractState::Proposed => {
            format!("\nnext: {}", context.command(&format!("review {}", short(&now.proposal))))
        }
        ContractState::Accepted => {
            format!("\nproof: {}", context.command(&format!("receipt get {version} --file receipt.json")))
        }
    })
}

/// Compare two versions of a contract, or compare a version with a file
///
/// Both --from and --to default to the current version.
///
///   cgs contract diff trial --file trial.json
///   cgs contract diff trial --from 2.31 --to 2.35
///   cgs contract diff trial --from 2.31
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(group(clap::ArgGroup::new("compared").args(["file", "from", "to"]).required(true).multiple(true)))]
pub(crate) struct DiffArgs {
    /// Contract ID
    id: String,
    /// JSON or YAML (.yaml, .yml) file to compare with; use `-` to read from standard input
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Read the file as plain text
    #[arg(long, requires = "file")]
    text: bool,
    /// Version to compare from
    #[arg(long, value_name = "VERSION")]
    from: Option<String>,
    /// Version to compare to
    #[arg(long, value_name = "VERSION", conflicts_with = "file")]
    to: Option<String>,
}

pub(super) async fn diff(args: &DiffArgs, session: &Session, context: &Context) -> Result {
    let (old, version, (before, old_purpose)) = load_diff_side(&args.id, args.from.as_deref(), session).await?;
    let (new, (after, new_purpose)) = match &args.file {
        Some(file) => {
            let source = Source { file: file.clone(), text: args.text };
            // An update from a file without a purpose keeps the draft's purpose.
            let (text, purpose) = purpose::split(&draft::read_source(&source, TextKind::Contract, context)?);
            (file.display().to_string(), (text, purpose.or(old_purpose)))
        }
        None => {
            let (name, _, data) = load_diff_side(&args.id, args.to.as_deref(), session).await?;
            (name, data)
        }
    };
    let mut text = text_diff::documents(&old, &new, &before, &after);
    text += &draft::purpose_diff((&old, old_purpose), (&new, new_purpose));
    let value = json!({ "equal": text.is_empty(), "version": version, "diff": text });
    context.show(&value, || if text.is_empty() { "no differences".into() } else { text.clone() })
}

/// Loads one side of a diff, and returns its label, version, text and purpose. Uses the current version if `version` is
/// `None`.
async fn load_diff_side(
    id: &str,
    version: Option<&str>,
    session: &Session,
) -> Result<(String, String, (Value, Option<Purpose>))> {
    let mut not_found = None;
    if let Some(version) = version {
        match draft::fetch_version(DraftId::Contract(id), version, session).await {
            Ok(draft) => {
                let name = format!("{id} ({}, version {})", ContractState::Draft, draft.version);
                return Ok((name, draft.version, purpose::split(&draft.data)));
            }
            Err(why) if draft::is_version_not_found(&why) => not_found = Some(why),
            Err(why) => return Err(why),
        }
    }
    let contract = TextKind::Contract.read(session, id).await?;
    // The draft history does not contain an accepted contract's version, which differs from that of its last draft.
    // Fail only if the requested version is not the contract's current version either.
    if let Some(why) = not_found
        && version != Some(&contract.version)
    {
        return Err(why);
    }
    let name = format!("{id} ({}, version {})", contract.state, contract.version);
    Ok((name, contract.version, (contract.data, contract.purpose)))
}
