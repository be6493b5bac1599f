//! `cgs table list`, which shows the tables that have been published.

use serde_json::json;
use tasks::{
    agreement::versions::Versions,
    data::tables::{PublishedTable, TableState, accepted_documents, read_terms},
    error::Result,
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
