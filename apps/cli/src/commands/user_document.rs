//! `cgs user-document`: documents with their own approvers.

use std::{collections::BTreeMap, num::NonZeroUsize};

use client::{
    Approver, ApproverKind, ChangeKind, ClientError, ContractState, ProposalState, UserBallot, UserDocument,
    UserProposal,
};
use futures_util::future::join_all;
use itertools::Itertools;
use serde_json::{Value, json};
use strict_input::json::unquoted;
use tasks::{
    CurrentText, DraftDetails, TextKind,
    error::{Result, argument},
    files::Source,
    members::directory::MemberDirectory,
    queries::{QueryDefinition, SQL_LABEL, SqlSource},
    voting::decisions::DocumentDecision,
};

use crate::{
    commands::{job::approval::JobReview, query_proposal},
    context::{Context, Session},
    output::{Table, one_line, quoted, short},
    support::{
        dates::ChangeDates,
        draft::{AtVersion, Base, OutputFile, TextTarget},
    },
};

/// Maximum number of documents that a list fetches for their titles, and how many it fetches at the same time.
const MAX_TITLES: usize = 200;
const MAX_CONCURRENT_TITLES: usize = 8;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum UserDocumentCommand {
    /// List user documents, most recently changed first
    ///
    /// Titles are shown for the first 200 documents.
    ///
    ///   cgs user-document list
    ///   cgs user-document list --label type:dataset --label owner:ada
    #[command(verbatim_doc_comment)]
    List {
        /// Only list documents with this label; repeat the option to require several labels
        #[arg(long, value_name = "NAME:VALUE")]
        label: Vec<String>,
        /// List only the N most recently changed documents
        #[arg(long, value_name = "N")]
        limit: Option<NonZeroUsize>,
    },
    /// Show a user document and its approvers
    ///
    /// For an analysis, also shows its cost and, with Python 3.10 or later, what it counts and its margins
    /// of error.
    ///
    ///   cgs user-document show sales
    ///   cgs user-document show sales --to sales.json      # save it for editing
    ///   cgs user-document show sales --version 2.31       # show a previous draft
    #[command(verbatim_doc_comment)]
    Show {
        /// Document ID
        id: String,
        /// Show a specific version, as listed by `cgs user-document versions`
        #[arg(long = "version", id = "base", value_name = "VERSION")]
        version: Option<String>,
        #[command(flatten)]
        output: OutputFile,
    },
    /// List a document's versions and their authors
    ///
    ///   cgs user-document versions sales
    #[command(verbatim_doc_comment)]
    Versions {
        /// Document ID
        id: String,
    },
    Create(CreateArgs),
    /// Edit a draft document in your editor
    ///
    /// Works in the same way as `cgs contract edit`.
    ///
    ///   cgs user-document edit sales
    #[command(verbatim_doc_comment)]
    Edit {
        /// Document ID
        id: String,
        /// Treat the draft as plain text instead of validating it as YAML
        #[arg(long)]
        text: bool,
    },
    Update(UpdateArgs),
    /// Delete a draft that was never accepted
    ///
    ///   cgs user-document delete sales
    #[command(verbatim_doc_comment)]
    Delete {
        /// Document ID
        id: String,
        #[command(flatten)]
        at: AtVersion,
    },
    /// Propose the current draft to its approvers
    ///
    /// The approvers are taken from the draft or, if it lists none, from --approver. By default, an
    /// analysis must be approved by the owners of the budgets it charges, and any other document must be
    /// approved by the contract's parties.
    ///
    /// An analysis is checked first, if Python 3.10 or later is installed. An error in the query stops the
    /// proposal.
    ///
    ///   cgs user-document propose sales
    ///   cgs user-document propose sales --approver ada --approver user:8a3849c1
    #[command(verbatim_doc_comment)]
    Propose {
        /// Document ID
        id: String,
        #[command(flatten)]
        at: AtVersion,
        /// Approver, given as a member name, a member ID or user:ID; can be repeated
        #[arg(long, value_name = "WHO")]
        approver: Vec<String>,
    },
    /// Withdraw your proposal for a document
    ///
    ///   cgs user-document withdraw sales
    #[command(verbatim_doc_comment)]
    Withdraw {
        /// Document ID
        id: String,
    },
}

/// Create a draft user document for a contract
///
///   cgs user-document create sales --contract trial --file sales.json --label type:dataset
///   cgs user-document create sales --contract trial --file sales.json --approver ada
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CreateArgs {
    /// ID for the new document
    id: String,
    /// Contract that the document belongs to
    #[arg(long, value_name = "ID")]
    contract: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    more: LabelAndApproverArgs,
}

/// Update a draft document from a file
///
/// The existing labels and approvers are kept unless you specify new ones.
///
///   cgs user-document update sales --file sales.json --version 2.31
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct UpdateArgs {
    /// Document ID
    id: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    base: Base,
    #[command(flatten)]
    more: LabelAndApproverArgs,
}

/// Labels and approvers of a user document.
#[derive(Debug, clap::Args)]
pub(crate) struct LabelAndApproverArgs {
    /// Add a label that can be used to filter documents; can be repeated
    #[arg(long, value_name = "NAME:VALUE")]
    label: Vec<String>,
    /// Require approval from this member (name or ID) or user:ID instead of the default approvers; can be repeated
    #[arg(long, value_name = "WHO")]
    approver: Vec<String>,
}

pub(crate) async fn run(verb: &UserDocumentCommand, context: &Context) -> Result {
    context
        .online(async |session| {
            let target = |id| TextTarget::new(TextKind::UserDocument, id, session, context);
            match verb {
                UserDocumentCommand::List { label, limit } => list(label, *limit, session, context).await,
                UserDocumentCommand::Show { id, version, output } => {
                    show(id, version.as_deref(), output, session, context).await
                }
                UserDocumentCommand::Versions { id } => target(id).list_versions().await,
                UserDocumentCommand::Create(args) => {
                    let given =
                        DraftDetails { contract: Some(args.contract.clone()), ..args.more.read(session).await? };
                    target(&args.id).with_details(given).write(&args.source, None).await
                }
                UserDocumentCommand::Edit { id, text } => target(id).edit(*text).await,
                UserDocumentCommand::Update(args) => {
                    let given = args.more.read(session).await?;
                    target(&args.id).with_details(given).write(&args.source, Some(&args.base)).await
                }
                UserDocumentCommand::Delete { id, at } => target(id).remove(at).await,
                UserDocumentCommand::Propose { id, at, approver } => {
                    let now = target(id).proposable(at).await?;
                    let Some(document) = &now.user_document else {
                        return Ok(());
                    };
                    let approvers = match (&document.approvers, approver.as_slice()) {
                        (Some(approvers), []) if !approvers.is_empty() => approvers.clone(),
                        (_, []) => session.usual_approvers(&document.contract_id, &document.data).await?,
                        (_, named) => approvers(named, session).await?,
                    };
                    query_proposal::review::check_before_proposing(document, session, context).await?;
                    let proposal = session.propose_user_document(document, &approvers).await?;
                    print(id, &session.user_proposal(&proposal).await?, context)
                }
                UserDocumentCommand::Withdraw { id } => {
                    let proposal = target(id).open_proposal().await?;
                    print(id, &session.withdraw_user_proposal(&proposal).await?, context)
                }
            }
        })
        .await
}

pub(crate) async fn show(
    id: &str,
    version: Option<&str>,
    output: &OutputFile,
    session: &Session,
    context: &Context,
) -> Result {
    // Ignore a failure to fetch the current document. Previous versions of a removed draft can still be shown, and
    // `show_document` reports any other error.
    let found = session.user_document(id).await.ok();
    let decision = match &found {
        Some(found) => DocumentDecision::read(session, &found.contract_id, &found.data).await?,
        None => DocumentDecision::default(),
    };
    let describe = |now: &_, people: &_, signers: &[String], table: &mut _| {
        describe(now, people, signers, &decision, table, context)
    };
    let target = TextTarget::new(TextKind::UserDocument, id, session, context);
    target.show_document(version, output, describe).await?;
    let Some(found) = found.filter(|_| version.is_none() && !context.output.is_json()) else {
        return Ok(());
    };
    if let Some(job) = JobReview::of_document(&found, session).await? {
        context.output.line("")?;
        return job.show(session, context);
    }
    let people = session.people_if_readable().await;
    let sql = SqlSource::from_labels(found.labels.as_ref());
    let author = if found.proposer_id.is_empty() { "the draft" } else { people.name(&found.proposer_id) };
    let mut text = query_proposal::review::format_sql(sql.as_ref(), author, (&found.data, &decision), context).await?;
    if let Some(query) = QueryDefinition::from_document(&found.data).filter(|_| !text.is_empty()) {
        text += &quoted(&query.text);
    }
    if found.state == ContractState::Draft
        && let Some(rejection) = session.job_rejection(id).await?
    {
        let reason = rejection.reason.map(|reason| format!(": {reason:?}")).unwrap_or_default();
        text += &format!("rejected by {}{reason}", one_line(people.name(&rejection.by)));
    }
    if text.is_empty() { Ok(()) } else { context.show(&(), || format!("\n{text}")) }
}

/// Returns the accepted user documents of a contract that the caller can read, sorted by ID.
pub(crate) async fn accepted(contract: &str, session: &Session) -> Result<Vec<UserDocument>> {
    let mut accepted = Vec::new();
    for id in session.user_documents(None).await?.keys() {
        let document = match session.user_document(id).await {
            // Skip drafts that were deleted after being listed, and IDs stored by other clients that this client cannot
            // request.
            Err(ClientError::Refused { status: 403 | 404, .. } | ClientError::Id { .. }) => continue,
            document => document?,
        };
        if document.contract_id == contract && document.state == ContractState::Accepted {
            accepted.push(document);
        }
    }
    Ok(accepted)
}

/// Fetches the titles of the first user documents in `ids`, by ID. A document that has no title or cannot be read is
/// left out. JSON output does not include titles, so none are fetched for it.
pub(crate) async fn titles<'a>(
    ids: impl Iterator<Item = &'a str>,
    session: &Session,
    context: &Context,
) -> BTreeMap<String, String> {
    let mut titles = BTreeMap::new();
    if context.output.is_json() {
        return titles;
    }
    let ids: Vec<&str> = ids.unique().take(MAX_TITLES).collect();
    for some in ids.chunks(MAX_CONCURRENT_TITLES) {
        let documents = join_all(some.iter().map(|id| session.user_document(id))).await;
        for document in documents.into_iter().flatten() {
            titles.extend(tasks::title(&document.data).map(|title| (document.id.clone(), title.to_owned())));
        }
    }
    titles
}

/// Parses approvers, each given as a member's name or ID, or as `user:ID`.
async fn approvers(named: &[String], session: &Session) -> Result<Vec<Approver>> {
    let people = session.people().await?;
    let approver = |who: &String| match who.strip_prefix("user:") {
        Some(id) => Ok(Approver { id: id.to_owned(), kind: ApproverKind::User }),
        None => people.find(who).map(|member| Approver { id: member.id.clone(), kind: ApproverKind::Member }),
    };
    named.iter().map(approver).collect()
}

impl LabelAndApproverArgs {
    /// Returns the labels and approvers from the command line.
    async fn read(&self, session: &Session) -> Result<DraftDetails> {
        let approvers = match self.approver.as_slice() {
            [] => None,
            named => Some(approvers(named, session).await?),
        };
        let labels = self.label.iter().map(|label| {
            let (name, value) = parse_label(label)?;
            Ok((name.to_owned(), value.into()))
        });
        Ok(DraftDetails { labels: labels.collect::<Result<_>>()?, approvers, ..DraftDetails::default() })
    }
}

/// Parses a `NAME:VALUE` label.
fn parse_label(typed: &str) -> Result<(&str, &str)> {
    let parts = typed.split_once(':').filter(|(name, value)| !name.is_empty() && !value.is_empty());
    let parts = parts.filter(|(_, value)| !typed.contains(',') && !value.contains(':'));
    parts.ok_or_else(|| argument!("invalid label {typed:?}: expected NAME:VALUE, without commas"))
}

fn print(id: &str, proposal: &UserProposal, context: &Context) -> Result {
    context.show(proposal, || {
        let count = proposal.ballots.len();
        let mut text = format!("the proposal for {id} is {} (votes cast: {count})", proposal.state);
        if proposal.state == ProposalState::Open {
            text += "\napprovers can vote by running: cgs review";
        }
        text
    })
}

async fn list(labels: &[String], limit: Option<NonZeroUsize>, session: &Session, context: &Context) -> Result {
    labels.iter().try_for_each(|label| parse_label(label).map(drop))?;
    let selector = (!labels.is_empty()).then(|| labels.join(","));
    let found = session.user_documents(selector.as_deref()).await?;
    let dates =
        ChangeDates::fetch_merged(session, ChangeKind::UserDocuments, ChangeKind::AcceptedUserDocuments).await?;
    let mut found: Vec<_> = found.into_iter().collect();
    dates.sort(&mut found, |(id, _)| id);
    found.truncate(limit.map_or(usize::MAX, NonZeroUsize::get));
    let with_change = |(id, labels): &(String, _)| dates.with_change(&json!({ "id": id, "labels": labels }), id);
    let value: Vec<Value> = found.iter().map(with_change).collect();
    let titles = titles(found.iter().map(|(id, _)| id.as_str()), session, context).await;
    context.show(&value, || {
        if found.is_empty() {
            return context.complete(
                "no matching documents found. To create one, run: cgs user-document create ID --contract ID --file \
                 FILE",
            );
        }
        let mut table = Table::new(["DOCUMENT", "CHANGED", "LABELS", "TITLE"]);
        for (id, labels) in &found {
            let text = |(name, value): (&String, &Value)| format!("{name}:{}", unquoted(value));
            table.row([
                id.clone(),
                dates.format_time(id),
                labels.iter().filter(|(name, _)| *name != SQL_LABEL).map(text).join(" "),
                titles.get(id).cloned().unwrap_or_default(),
            ]);
        }
        table.to_string()
    })
}

/// Adds a user document's labels and approvers to `table`, and returns the suggested next step.
fn describe(
    now: &CurrentText,
    people: &MemberDirectory,
    signers: &[String],
    decision: &DocumentDecision,
    table: &mut Table,
    context: &Context,
) -> String {
    let Some(document) = &now.user_document else {
        return String::new();
    };
    if let Some(title) = now.title() {
        table.pair("title", title);
    }
    for (name, value) in document.labels.iter().flatten().filter(|(name, _)| *name != SQL_LABEL) {
        table.pair(&format!("label {name}"), value);
    }
    let votes = document.final_votes.as_deref().unwrap_or_default();
    for Approver { id, kind } in document.approvers.iter().flatten() {
        let name = if *kind == ApproverKind::Member { people.name(id) } else { short(id) };
        let vote = votes.iter().find(|vote| vote.approver_id == *id);
        let is_signed = *kind == ApproverKind::Member && signers.contains(id);
        let said = match vote.map(|vote| vote.ballot) {
            Some(UserBallot::Accepted) if is_signed => "yes (signed)",
            Some(UserBallot::Accepted) => "yes (unsigned)",
            Some(UserBallot::Rejected) => "no",
            None => "approver",
        };
        table.pair(name, said);
    }
    query_proposal::review::describe(&now.data, decision, table);
    if now.state != ContractState::Draft {
        return String::new();
    }
    let next = format!("user-document propose {} --version {}", now.id, now.version);
    format!("\n\nnext: {}", context.command(&next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_requires_name_and_value() {
        assert_eq!(parse_label("type:dataset").unwrap(), ("type", "dataset"));
        for bad in ["type", ":x", "x:", "a:b:c", "a:b,c:d"] {
            assert!(parse_label(bad).unwrap_err().to_string().contains("NAME:VALUE"), "{bad}");
        }
    }
}
