//! Finds the queries that a table's new description stops. The query engine decides that, here as in a clean room (D246).

use std::collections::BTreeMap;

use client::{ContractState, Service, UserDocument};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tabular::Table;

use super::{QueryDefinition, test_run::QueryDryRun, versions};
use crate::{
    data::tables::{PublishedTable, contract_documents, read_terms},
    format_list,
};

#[derive(Deserialize)]
struct Response {
    changes: Vec<Vec<String>>,
}

/// Returns a sentence for each approved or proposed query that would stop if the table `name` had the description `next`.
pub async fn stopped_by(service: &Service, contract: &str, name: &str, next: &Table) -> client::Result<Vec<String>> {
    let (documents, terms) = tokio::try_join!(contract_documents(service, contract), read_terms(service, contract))?;
    let tables = PublishedTable::all_in(contract, &terms, &documents);
    let (mut names, mut queries) = (Vec::new(), Vec::new());
    for document in documents.iter().filter(|document| document.state != ContractState::Draft) {
        let Some(analysis) = QueryDefinition::from_document(&document.data) else { continue };
        if analysis.source().possible_tables().contains(name) && !is_superseded(document, &documents) {
            let before = request(&analysis, &tables);
            let mut after = before.clone();
            if let Some(latest) = after.get_mut("latest").and_then(Value::as_object_mut) {
                latest.insert(name.to_owned(), json!(next));
            }
            names.push(versions::name_of(contract, &document.id));
            queries.extend([before, after]);
        }
    }
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    Ok(match ask_engine(queries).await {
        Ok(changes) => {
            let stopped = names.into_iter().zip(changes.chunks(2)).filter_map(|(name, changes)| match changes {
                [before, after] if before.is_empty() && !after.is_empty() => Some(format!(
                    "{name} stops until it is proposed and approved again, because {}",
                    format_list(after)
                )),
                _ => None,
            });
            stopped.collect()
        }
        Err(why) => vec![format!("any query on {name} can stop, which could not be checked. {why}")],
    })
}

/// Returns the changes to `tables` that stop a run. Without the engine, this machine leaves the check to the clean room.
pub(super) async fn changes(
    analysis: &QueryDefinition,
    tables: &[PublishedTable],
    values: &Map<String, Value>,
) -> Vec<String> {
    let mut query = request(analysis, tables);
    if query.get("tables") == query.get("latest") {
        return Vec::new();
    }
    crate::files::extend(&mut query, "", json!({ "parameters": values }));
    ask_engine(vec![query]).await.unwrap_or_default().concat()
}

/// Returns whether the query's name selects a later version than this.
fn is_superseded(document: &UserDocument, all: &[UserDocument]) -> bool {
    let contract = &document.contract_id;
    let is_later = |other: &UserDocument| (other.id.len(), &other.id) > (document.id.len(), &document.id);
    let is_namesake =
        |other: &UserDocument| versions::name_of(contract, &other.id) == versions::name_of(contract, &document.id);
    let mut later = all.iter().filter(|other| is_later(other) && is_namesake(other));
    later.any(|other| versions::is_approved(other, contract) && versions::has_approvers_of(other, document))
}

fn request(analysis: &QueryDefinition, tables: &[PublishedTable]) -> Value {
    let names = analysis.source().possible_tables();
    let (mut pinned, mut latest) = (BTreeMap::new(), BTreeMap::new());
    for table in tables.iter().filter(|table| names.contains(table.name.as_str())) {
        let pin = analysis.tables.get(&table.name);
        let version = table.versions().find(|version| pin.is_none_or(|pin| *pin == version.digest));
        pinned.extend(version.map(|version| (&table.name, &version.table)));
        latest.insert(&table.name, &table.newest().table);
    }
    json!({"tables": pinned, "latest": latest, "analysis": analysis})
}

async fn ask_engine(queries: Vec<Value>) -> Result<Vec<Vec<String>>, String> {
    let request = json!({ "queries": queries });
    let response = tokio::task::spawn_blocking(move || QueryDryRun::default().outdated(&request)).await;
    let response = response.map_err(|why| why.to_string())?.map_err(|why| why.to_string())?;
    Ok(Response::deserialize(response).map_err(|why| why.to_string())?.changes)
}
