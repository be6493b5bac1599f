//! The options with which `cgs contract propose` also writes the draft.

use std::path::PathBuf;

use client::ContractState;
use protocol::terms::Terms;
use serde_json::Value;
use tasks::{
    DraftDetails, TextKind,
    agreement::terms::{args::ExpiryAndLimitArgs, default_budget, presets, purpose::PurposeChoice},
    error::{Result, argument},
    files::Source,
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Results, Session},
    output::Table,
    support::{
        draft::{Base, TextTarget},
        terms,
    },
};

/// A new contract's text, and the few choices from which its terms follow.
#[derive(Debug, clap::Args)]
pub(super) struct PresetArgs {
    /// Create the contract from this file instead of proposing an existing draft. cgs displays Markdown, YAML and JSON.
    /// Any other file, such as a PDF, is signed by its digest
    #[arg(long, short, value_name = "FILE", requires_all = ["owners", "purpose"], conflicts_with = "base")]
    file: Option<PathBuf>,
    /// What the contract is for, which decides how `cgs data provide` imports tables
    #[arg(long = "for", value_enum, value_name = "PURPOSE", requires = "file")]
    purpose: Option<PurposeChoice>,
    /// A member that provides data. It is a party, must approve every result, and receives the results; can be repeated
    #[arg(long = "owner", value_name = "MEMBER", requires = "file")]
    owners: Vec<String>,
    #[command(flatten)]
    ends: ExpiryAndLimitArgs,
}

impl PresetArgs {
    pub(super) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Writes the draft and prints its terms, if the options describe a new contract.
    pub(super) async fn create(&self, id: &str, session: &Session, context: &Context) -> Result {
        let Some(file) = &self.file else {
            if !self.ends.is_empty() {
                return Err(argument!("--until, --limit and --budget describe a new contract, so they need --file"));
            }
            return Ok(());
        };
        let people = session.people().await?;
        let terms = Value::from(self.terms(&people, session)?.to_json());
        context.note_each(self.ends.remark());
        let quiet = context.for_step(&session.profile, Results::Hidden);
        let details = DraftDetails { terms: Some(terms.clone()), ..DraftDetails::default() };
        let draft = TextTarget::new(TextKind::Contract, id, session, &quiet);
        // A rejection leaves the draft behind, and repeating the command revises its text. The ledger keeps the earlier one.
        let earlier = TextKind::Contract.read(session, id).await.ok();
        let earlier =
            earlier.filter(|earlier| earlier.state == ContractState::Draft && earlier.terms.as_ref() == Some(&terms));
        let base = earlier.map(|earlier| Base::at(earlier.version));
        if base.is_some() {
            context.note(format!("note: this replaces the text of the draft {id}, which has the same terms"));
        }
        let source = Source { file: file.clone(), text: false };
        draft.with_details(details).with_purpose(self.purpose).write(&source, base.as_ref()).await?;
        let mut table = Table::pairs();
        terms::describe(&mut table, &terms, None, &people);
        context.note(table.to_string().trim_end());
        Ok(())
    }

    fn terms(&self, people: &MemberDirectory, session: &Session) -> Result<Terms> {
        let me = session.require_me()?;
        self.ends.check_not_expired()?;
        self.ends.check_windows(people, Some(me))?;
        let owners = people.ids(&self.owners)?;
        let mut terms = presets::for_owners(me, &owners).map_err(|why| argument!("{why}"))?;
        self.ends.add_to(&mut terms, people, Some(me))?;
        if self.purpose == Some(PurposeChoice::Queries) {
            if terms.budgets.is_empty() {
                terms.budgets.extend(default_budget::with_total(default_budget::TOTAL));
            }
            presets::give_budgets_to_reviewers(&mut terms);
        }
        Ok(terms)
    }
}
