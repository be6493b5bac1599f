//! `cgs contract`, which drafts, proposes and amends contracts.

mod amend;
mod evidence;
mod preset;
mod read;
mod write;

use std::path::PathBuf;

use client::ContractState;
use tasks::{
    TextKind,
    agreement::terms::{args::TermsArgs, purpose::PurposeArgs},
    error::Result,
    files::Source,
};

use crate::{
    context::{Context, Session},
    support::{
        draft::{AtVersion, Base, OutputFile, TextTarget},
        gate::AcceptArgs,
    },
};
use read::DiffArgs;
use write::ProposeArgs;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ContractCommand {
    /// List contracts, most recently changed first
    ///
    ///   cgs contract list
    ///   cgs contract list --state accepted
    #[command(verbatim_doc_comment)]
    List {
        /// Only list contracts in this state
        #[arg(long, value_enum)]
        state: Option<ListedState>,
    },
    /// Show a contract
    ///
    ///   cgs contract show trial
    ///   cgs contract show trial --to trial.json      # save it for editing
    ///   cgs contract show trial --version 2.31       # show a previous draft
    #[command(verbatim_doc_comment)]
    Show {
        /// Contract ID
        id: String,
        /// Show a specific version, as listed by `cgs contract versions`
        #[arg(long = "version", id = "base", value_name = "VERSION")]
        version: Option<String>,
        #[command(flatten)]
        output: OutputFile,
    },
    /// List a contract's versions and their authors
    ///
    ///   cgs contract versions trial
    #[command(verbatim_doc_comment)]
    Versions {
        /// Contract ID
        id: String,
    },
    Create(CreateArgs),
    /// Edit a draft contract in your editor
    ///
    /// Opens the draft in $VISUAL or $EDITOR, then validates and saves the result and shows a diff. If
    /// another member changed the draft in the meantime, the changes are merged. If they conflict, the
    /// editor reopens with conflict markers. If saving fails, your edits are kept in a local file.
    ///
    ///   cgs contract edit trial
    #[command(verbatim_doc_comment)]
    Edit {
        /// Contract ID
        id: String,
        /// Treat the draft as plain text instead of validating it as YAML
        #[arg(long)]
        text: bool,
        #[command(flatten)]
        risks: AcceptArgs,
    },
    Update(UpdateArgs),
    /// Delete a draft that was never accepted
    ///
    /// Anyone who can edit the draft can delete it, as long as it has not been proposed and has no
    /// secrets or documents.
    ///
    ///   cgs contract delete trial
    #[command(verbatim_doc_comment)]
    Delete {
        /// Contract ID
        id: String,
        #[command(flatten)]
        at: AtVersion,
    },
    /// Save a contract's sealed text, with proof that it is the agreed text
    ///
    /// Only the parties can read sealed text. To prove to someone else what was agreed, give them this
    /// file and the contract's receipt.
    ///
    ///   cgs contract text trial --file text.json
    #[command(verbatim_doc_comment)]
    Text {
        /// Contract ID
        id: String,
        /// Write the text and its proof to this file
        #[arg(long, short, value_name = "FILE")]
        file: PathBuf,
    },
    /// Verify a file saved by `cgs contract text` offline, and show its text
    ///
    ///   cgs contract verify-text text.json
    #[command(verbatim_doc_comment)]
    VerifyText {
        /// File that contains the text and its proof
        file: PathBuf,
    },
    /// List the charges to a contract's budgets, newest first
    ///
    /// Each charge is recorded before the workload runs its computation. The record includes the clean
    /// room's evidence, the purpose of the charge and the remaining budget.
    ///
    /// Jobs charge no budget. The command warns about each of the contract's jobs that reads a table with
    /// a privacy budget.
    ///
    ///   cgs contract spending trial
    ///   cgs receipt get 2.41 --file receipt.json            # get proof of a charge
    #[command(verbatim_doc_comment)]
    Spending {
        /// Contract ID
        id: String,
    },
    /// Save the attestation evidence of a contract's clean rooms
    ///
    /// The public record of a key release or charge contains only a digest of the evidence, and only the
    /// contract's parties can read the evidence itself. Save it for an auditor, who can verify it with
    /// `cgs audit report --evidence DIR`.
    ///
    /// The service keeps only the latest 1000 pieces of evidence, so run this command regularly. Existing
    /// files are left untouched.
    ///
    ///   cgs contract evidence trial --to evidence
    #[command(verbatim_doc_comment)]
    Evidence {
        /// Contract ID
        id: String,
        /// Output directory; each piece of evidence is saved as a separate file
        #[arg(long, value_name = "DIR")]
        to: PathBuf,
    },
    Propose(Box<ProposeArgs>),
    Amend(amend::AmendArgs),
    Diff(DiffArgs),
}

/// States of a contract.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum ListedState {
    /// Not yet proposed, and can still be edited
    Draft,
    /// Open for voting
    Proposed,
    /// Accepted and final
    Accepted,
}

impl From<ListedState> for ContractState {
    fn from(state: ListedState) -> Self {
        match state {
            ListedState::Draft => Self::Draft,
            ListedState::Proposed => Self::Proposed,
            ListedState::Accepted => Self::Accepted,
        }
    }
}

/// Create a draft contract
///
/// The terms are voted on together with the contract text, and the service enforces them. To see the
/// terms in plain language, run `cgs contract show`. If the terms list parties, only those parties can
/// edit the draft. A sealed text is checked like a secret before it is sent (see
/// `cgs secret put --help`).
///
/// A draft needs --party, --reviewer and --recipient, unless you pass --allow-unreviewed.
///
/// Use --for to say whether the contract is for jobs or for queries. The parties vote on that too. A
/// replacement has the purpose of the contract that it replaces, unless you pass --for.
///
///   cgs contract create study --file study.md --for queries --party ada --party birch \
///       --reviewer ada --recipient birch
///   cgs contract create trial --file trial.json --party ada --party birch --until 2027-06-30 \
///       --reviewer ada --recipient birch --limit "secret data-key: 20" --limit "tokens: 1 an hour" \
///       --budget "privacy of people: rho 1; warning at 80%; only approved analyses"
///
/// To change an accepted contract, see `cgs contract amend`. With --replaces, the draft copies every
/// term that you do not specify.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CreateArgs {
    /// ID for the new contract
    id: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    purpose: PurposeArgs,
    #[command(flatten)]
    terms: TermsArgs,
    #[command(flatten)]
    risks: AcceptArgs,
}

/// Update a draft contract from a file
///
/// Any member can update a draft, unless its terms list parties. Use --version to specify the version
/// that your edits are based on. If the draft has changed since then, the command shows a diff and
/// exits with code 5 without saving anything. With --merge, your edits are applied to the newer draft
/// as long as they do not conflict. To update a proposed contract, withdraw the proposal first.
///
/// The draft keeps its purpose and every term that you do not specify. To remove a term, give all terms
/// with --terms. With --replaces, the other terms come from the replaced contract.
///
///   cgs contract show trial --to trial.json       # prints the version, such as 2.31
///   cgs contract update trial --file trial.json --version 2.31
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct UpdateArgs {
    /// Contract ID
    id: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    base: Base,
    #[command(flatten)]
    purpose: PurposeArgs,
    #[command(flatten)]
    terms: TermsArgs,
    #[command(flatten)]
    risks: AcceptArgs,
}

pub(crate) async fn run(verb: &ContractCommand, context: &Context) -> Result {
    if let ContractCommand::VerifyText { file } = verb {
        return write::check_sealed(file, context);
    }
    context
        .online(async |session| {
            let target = |id| TextTarget::new(TextKind::Contract, id, session, context);
            match verb {
                ContractCommand::List { state } => read::list(state.map(Into::into), session, context).await,
                ContractCommand::Show { id, version, output } => match version {
                    Some(version) => read::show_version(id, version, output, session, context).await,
                    None => read::show(id, output, session, context).await,
                },
                ContractCommand::Versions { id } => target(id).list_versions().await,
                ContractCommand::Edit { id, text, risks } => {
                    let edit = async |session: &Session| {
                        TextTarget::new(TextKind::Contract, id, session, context).edit(*text).await
                    };
                    risks.deposit(session, context, edit).await
                }
                ContractCommand::Delete { id, at } => target(id).remove(at).await,
                ContractCommand::Diff(args) => read::diff(args, session, context).await,
                ContractCommand::Text { id, file } => write::save_sealed(id, file, session, context).await,
                ContractCommand::VerifyText { .. } => Ok(()),
                ContractCommand::Create(args) => {
                    let given = write::details(&args.terms, false, session, context).await?;
                    let create = async |session: &Session| {
                        let draft = TextTarget::new(TextKind::Contract, &args.id, session, context)
                            .allowing_unreviewed(args.terms.allow_unreviewed);
                        draft.with_details(given).with_purpose(args.purpose.purpose).write(&args.source, None).await
                    };
                    args.risks.deposit(session, context, create).await
                }
                ContractCommand::Update(args) => {
                    let given = write::details(&args.terms, true, session, context).await?;
                    let update = async |session: &Session| {
                        let draft = TextTarget::new(TextKind::Contract, &args.id, session, context)
                            .allowing_unreviewed(args.terms.allow_unreviewed);
                        draft
                            .keeping_other_terms(!args.terms.is_whole())
                            .with_details(given)
                            .with_purpose(args.purpose.purpose)
                            .write(&args.source, Some(&args.base))
                            .await
                    };
                    args.risks.deposit(session, context, update).await
                }
                ContractCommand::Spending { id } => read::spending(id, session, context).await,
                ContractCommand::Evidence { id, to } => evidence::save(id, to, session, context).await,
                ContractCommand::Propose(args) => write::propose(args, session, context).await,
                ContractCommand::Amend(args) => amend::run(args, session, context).await,
            }
        })
        .await
}
