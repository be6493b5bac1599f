//! `cgs document`: documents that members agree on in addition to a contract.

use client::ChangeKind;
use serde_json::{Value, json};
use tasks::{DraftDetails, TextKind, error::Result, files::Source};

use crate::{
    context::{Context, Session},
    support::{
        dates::ChangeDates,
        draft::{AtVersion, Base, OutputFile, TextTarget},
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DocumentCommand {
    /// List member documents, most recently changed first
    ///
    ///   cgs document list
    #[command(verbatim_doc_comment)]
    List,
    /// Show a member document
    ///
    ///   cgs document show terms
    ///   cgs document show terms --to terms.json      # save it for editing
    ///   cgs document show terms --version 2.31       # show a previous draft
    #[command(verbatim_doc_comment)]
    Show {
        /// Document ID
        id: String,
        /// Show a specific version, as listed by `cgs document versions`
        #[arg(long = "version", id = "base", value_name = "VERSION")]
        version: Option<String>,
        #[command(flatten)]
        output: OutputFile,
    },
    /// List a document's versions and their authors
    ///
    ///   cgs document versions terms
    #[command(verbatim_doc_comment)]
    Versions {
        /// Document ID
        id: String,
    },
    /// Create a draft document for a contract
    ///
    /// All members can read the document, even if the contract's text is sealed.
    ///
    ///   cgs document create terms --contract trial --file terms.json
    #[command(verbatim_doc_comment)]
    Create {
        /// ID for the new document
        id: String,
        /// Contract that the document belongs to
        #[arg(long, value_name = "ID")]
        contract: String,
        #[command(flatten)]
        source: Source,
    },
    /// Edit a draft document in your editor
    ///
    /// Works in the same way as `cgs contract edit`.
    ///
    ///   cgs document edit terms
    #[command(verbatim_doc_comment)]
    Edit {
        /// Document ID
        id: String,
        /// Treat the draft as plain text instead of validating it as YAML
        #[arg(long)]
        text: bool,
    },
    /// Update a draft document from a file
    ///
    ///   cgs document update terms --file terms.json --version 2.31
    #[command(verbatim_doc_comment)]
    Update {
        /// Document ID
        id: String,
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        base: Base,
    },
    /// Delete a draft that was never accepted
    ///
    ///   cgs document delete terms
    #[command(verbatim_doc_comment)]
    Delete {
        /// Document ID
        id: String,
        #[command(flatten)]
        at: AtVersion,
    },
    /// Propose the current draft for a vote
    ///
    ///   cgs document propose terms --vote
    #[command(verbatim_doc_comment)]
    Propose {
        /// Document ID
        id: String,
        #[command(flatten)]
        at: AtVersion,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

pub(crate) async fn run(verb: &DocumentCommand, context: &Context) -> Result {
    context
        .online(async |session| {
            let target = |id| TextTarget::new(TextKind::Document, id, session, context);
            match verb {
                DocumentCommand::List => list(session, context).await,
                DocumentCommand::Show { id, version, output } => {
                    let plain = |_: &_, _: &_, _: &[String], _: &mut _| String::new();
                    target(id).show_document(version.as_deref(), output, plain).await
                }
                DocumentCommand::Versions { id } => target(id).list_versions().await,
                DocumentCommand::Create { id, contract, source } => {
                    let given = DraftDetails { contract: Some(contract.clone()), ..DraftDetails::default() };
                    target(id).with_details(given).write(source, None).await
                }
                DocumentCommand::Edit { id, text } => target(id).edit(*text).await,
                DocumentCommand::Update { id, source, base } => target(id).write(source, Some(base)).await,
                DocumentCommand::Delete { id, at } => target(id).remove(at).await,
                DocumentCommand::Propose { id, at, proposing } => {
                    let actions: Vec<_> = target(id).proposable(at).await?.action().into_iter().collect();
                    voting::propose(session, context, &actions, *proposing).await
                }
            }
        })
        .await
}

async fn list(session: &Session, context: &Context) -> Result {
    let mut ids = session.member_documents().await?;
    let dates = ChangeDates::fetch_merged(session, ChangeKind::Documents, ChangeKind::AcceptedDocuments).await?;
    dates.sort(&mut ids, |id| id);
    let people = session.people().await?;
    let value: Vec<Value> = ids.iter().map(|id| dates.with_change(&json!({ "id": id }), id)).collect();
    context.show(&value, || match ids.as_slice() {
        [] => {
            context.complete("no documents found. To create one, run: cgs document create ID --contract ID --file FILE")
        }
        ids => dates.format_ids("DOCUMENT", ids, people.names()),
    })
}
