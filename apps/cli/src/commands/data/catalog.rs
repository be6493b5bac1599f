//! `cgs table list` and `cgs table carry-over`, which work with the tables that have been published.

use client::UserDocument;
use serde_json::json;
use text_diff::one_line;
use toolkit::error::{Result, bail};
use workflows::{
    tables::{CarryOver, PublishedTable, TableState, accepted_documents, read_terms},
    versions::Versions,
};

use crate::context::{Context, Session};

pub(super) async fn list(contract: &str, session: &Session, context: &Context) -> Result {
    session.require_accepted(contract).await?;
    let terms = read_terms(session, contract).await?;
    let members = session.people().await?;
    let mut values = Vec::new();
    let mut lines = Vec::new();
    let accepted = accepted_documents(session).await?;
    let tables = PublishedTable::all_in(contract, &terms, &accepted);
    let history = Versions::read(session, contract).await?;
    let successor = Some(history.latest()).filter(|latest| *latest != contract);
    for table in &tables {
        let state = TableState::read(session, contract, table).await?;
        let label = successor.map_or(state.label(), |_| Some("contract replaced"));
        let label = label.map(|label| format!(", {label}")).unwrap_or_default();
        lines.push(format!("{} (owned by {}{label})", table.name, members.name(&table.owner)));
        let mut versions = Vec::new();
        for version in table.versions() {
            lines.push(format!("  {}  {}", version.digest, version.document));
            versions.push(json!({ "document": version.document, "digest": version.digest }));
        }
        values.push(json!({
            "name": table.name,
            "owner": table.owner,
            "withdrawn": !state.has_consent(),
            "state": state,
            "successor": successor,
            "versions": versions,
        }));
    }
    if tables.is_empty() {
        lines.push(format!("{contract} has no published tables"));
    }
    context.show(&json!(values), || lines.join("\n"))
}

/// Arguments of `cgs table carry-over`.
#[derive(Debug, clap::Args)]
pub(crate) struct CarryOverArgs {
    /// ID of the new contract
    contract: String,
    /// Tables and analyses to carry over [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// List what would be carried over, without signing anything
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn carry_over(args: &CarryOverArgs, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    session.require_accepted(contract).await?;
    let me = session.require_me()?;
    if read_terms(session, contract).await?.replaces.is_none() {
        bail!("{contract} does not replace another contract. Specify the ID of the new contract");
    }
    let accepted = accepted_documents(session).await?;
    let accepted: Vec<&UserDocument> = accepted.iter().collect();
    let mut plan = CarryOver::read(session, contract, me, &accepted).await?;
    for (document, why) in &plan.left_behind {
        context.note(format!("note: {} is not carried over, because {why}", one_line(document)));
    }
    if let Some(unknown) = args.names.iter().find(|name| plan.names().all(|known| known != *name)) {
        bail!("you have no table or analysis named {unknown:?} to carry over. To list them, pass --dry-run");
    }
    if !args.names.is_empty() {
        plan.keep_only(&args.names);
    }
    if !args.dry_run {
        plan.sign(session).await?;
    }
    let tables: Vec<&str> = plan.tables.iter().map(|table| table.name.as_str()).collect();
    let analyses: Vec<&str> = plan.analyses.iter().map(|copy| copy.document.as_str()).collect();
    let left: Vec<_> = plan.left_behind.iter().map(|(id, why)| json!({ "document": id, "reason": why })).collect();
    let value = json!({ "tables": tables, "analyses": analyses, "leftBehind": left, "signed": !args.dry_run });
    context.show(&value, || {
        if plan.is_empty() {
            return format!("you have nothing to carry over to {contract}");
        }
        let verb = if args.dry_run { "would carry" } else { "carried" };
        let mut lines = vec![format!("{verb} over to {contract}:")];
        lines.extend(plan.tables.iter().map(|table| format!("  table {} from {}", table.name, table.from)));
        lines.extend(
            plan.analyses
                .iter()
                .map(|copy| format!("  your approval of {} as {}", one_line(&copy.from), one_line(&copy.document))),
        );
        if !analyses.is_empty() {
            lines.push("an analysis can run once all its approvers have carried it over".into());
        }
        lines.join("\n")
    })
}
