//! Runs an approved query. Each answer is charged, so an identical earlier run is repeated only on request.

use std::collections::BTreeMap;

use client::{ChangeKind, ClientError, LogFilter, RunStatus, Service, UserDocument};
use protocol::{JsonFields as _, SecretId, terms::Moment};
use serde::Serialize;
use serde_json::{Map, Value, json};
use strict_input::amount::Amount;

use crate::{
    batches::fetch_all,
    data::key_shapes::SharedShapes,
    data::tables::{self, PublishedTable, data_name, is_withdrawn},
    queries::DescribedTable,
    queries::{
        QueryDefinition,
        answers::{QueryText, tables_of_query},
        outdated,
    },
};

/// Maximum number of characters of the query's name to use as a run ID's prefix.
const MAX_NAME_CHARS: usize = 40;
/// Highest number that the search for an unused run ID tries.
const MAX_REPEATS: u32 = 1 << 30;

/// A request for an answer, which has not been signed yet.
#[derive(Debug)]
pub struct RunPlan {
    contract: String,
    document: String,
    values: Map<String, Value>,
    id: String,
    /// The latest run with the same values that is answered or still open. The caller must decide whether to pay again.
    pub earlier: Option<RunStatus>,
    /// The tables that their owners have provided again since that run read them.
    pub refreshed: Vec<String>,
    /// The changes to the tables' descriptions that stop the query.
    changes: Vec<String>,
    /// Why the tables' IDs would not match.
    conflict: Option<String>,
}

/// What an answer costs in one budget.
#[derive(Debug, Serialize)]
pub struct BudgetCharge {
    pub budget: String,
    #[serde(serialize_with = "as_text")]
    pub amount: Amount,
    /// The budget's balance before the answer.
    #[serde(serialize_with = "as_text")]
    pub left: Amount,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

impl RunPlan {
    /// Plans a run of the query in `document`. A caller that may repeat its request, as a browser does, passes the same
    /// [`new_run_id`] each time.
    pub async fn new(
        service: &Service,
        contract: &str,
        document: &str,
        values: Map<String, Value>,
        id: Option<&str>,
    ) -> client::Result<Self> {
        // Choose the ID first. If another caller then requests the same answer, either the search below finds that run
        // or both callers use the same ID, so the budget is not charged twice.
        let id = match id {
            Some(id) => id.to_owned(),
            None => {
                let is_used = |id: String| async move { Ok(service.run_status(contract, &id).await?.is_some()) };
                unused_id(&derive_id(document, &values), is_used).await?
            }
        };
        let (earlier, stored, shapes) = tokio::try_join!(
            service.last_identical_run(contract, document, &values),
            service.user_document(document),
            SharedShapes::read(service, contract)
        )?;
        let earlier = earlier.filter(|earlier| earlier.id != id);
        let (mut refreshed, mut changes) = (Vec::new(), Vec::new());
        let mut conflict = None;
        if let Some(analysis) = QueryDefinition::from_document(&stored.data) {
            let tables = Box::pin(read_tables(service, contract, &analysis, &values)).await?;
            changes = Box::pin(outdated::changes(&analysis, &tables, &values)).await;
            conflict = shapes.conflict(&Vec::from_iter(tables.iter().map(DescribedTable::from)));
            if let Some(earlier) = &earlier {
                refreshed = Box::pin(refreshed_since(service, contract, earlier, &tables)).await?;
            }
        }
        Ok(Self {
            contract: contract.to_owned(),
            document: document.to_owned(),
            values,
            id,
            earlier,
            refreshed,
            changes,
            conflict,
        })
    }

    /// Refuses a query that a clean room would fail as outdated, or in which no IDs would match.
    pub fn check_current(&self) -> client::Result<()> {
        let changes = crate::format_list(&self.changes);
        let message = match &self.conflict {
            Some(conflict) => format!("The query's tables cannot be joined, because {conflict}."),
            None if changes.is_empty() => return Ok(()),
            None => format!("The query no longer fits its tables, because {changes}. Propose it again."),
        };
        Err(ClientError::Refused { status: 409, code: "QueryOutdated".into(), message })
    }

    /// Signs and submits the request. Repeating the call starts no second run.
    ///
    /// # Errors
    /// See [`Self::check_current`] and [`Service::ask`].
    pub async fn apply(&self, service: &Service) -> client::Result<RunStatus> {
        self.check_current()?;
        service.ask(&self.contract, &self.id, &self.document, &self.values).await
    }
}

/// Returns the tables that a run with these values can read.
async fn read_tables(
    service: &Service,
    contract: &str,
    analysis: &QueryDefinition,
    values: &Map<String, Value>,
) -> client::Result<Vec<PublishedTable>> {
    let mut names = analysis.source().tables_of_run(values);
    names.retain(|name| tabular::is_name(name));
    let ids: Vec<String> = names.iter().map(|name| tables::document(contract, name)).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    let existing = service.existing_user_documents(&ids).await?;
    names.retain(|name| existing.contains(&tables::document(contract, name)));
    let reads: Vec<_> = names.into_iter().map(|name| PublishedTable::read(service, contract, name)).collect();
    Ok(fetch_all(reads).await?.into_iter().flatten().collect())
}

/// Returns the names of the tables whose keys were stored after `run` had begun, under `contract` or a replacement.
async fn refreshed_since(
    service: &Service,
    contract: &str,
    run: &RunStatus,
    tables: &[PublishedTable],
) -> client::Result<Vec<String>> {
    let Some(Moment(begun)) = run.begun.clone().and_then(|begun| Moment::try_from(begun).ok()) else {
        return Ok(Vec::new());
    };
    let key = |table: &PublishedTable| SecretId::new(&table.owner, data_name(&table.first.table)).to_string();
    let keys: Vec<String> = tables.iter().map(key).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let (mut versions, mut stored) = (Vec::new(), Vec::new());
    let mut next = Some(contract.to_owned());
    // A custom constitution could accept a cycle.
    while let Some(version) = next.filter(|version| !versions.contains(version)) {
        let secrets = ChangeKind::Secrets(version.clone());
        let (changes, terms) = tokio::try_join!(service.changes_to(&secrets, &keys), service.contract_terms(&version))?;
        for change in changes {
            let is_later = match (change.time, change.transaction_id.parse::<client::TxId>()) {
                // Times are in seconds, so the log breaks a tie.
                (Some(time), Ok(transaction)) if time == begun => {
                    let before = LogFilter::of_contract(contract).since(begun).up_to(transaction.seqno);
                    let entries = service.log(&before)?.all().await?;
                    let mut steps = entries.iter().filter(|entry| entry.kind == "question");
                    steps.any(|step| step.subject.as_ref() == Some(&run.id) && step.text.as_deref() == Some("begun"))
                }
                (time, _) => time.is_none_or(|time| time > begun),
            };
            stored.extend(is_later.then_some(change.id));
        }
        next = terms.replaced_by;
        versions.push(version);
    }
    Ok(tables.iter().filter(|table| stored.contains(&key(table))).map(|table| table.name.clone()).collect())
}

/// Returns a random ID for a run of the query in `document`.
pub fn new_run_id(document: &str) -> client::Result<String> {
    Ok(format!("{}-{}", id_prefix(document), hex::encode(crypto::random_bytes::<4>()?)))
}

/// Converts typed values to the types of a query's parameters. The service checks their ranges.
///
/// # Errors
/// A phrase that identifies the parameter.
pub fn values_from_text(document: &UserDocument, typed: &[(String, String)]) -> Result<Map<String, Value>, String> {
    let parameters = document.data.pointer("/analysis/parameters");
    let mut values = BTreeMap::new();
    for (name, text) in typed {
        let value = match parameters.and_then(|parameters| parameters.get(name)?.text("type")) {
            Some("integer") => {
                text.parse::<i64>().map_err(|_| format!("{name} must be an integer, but found {text:?}"))?.into()
            }
            _ => Value::from(text.as_str()),
        };
        if values.insert(name.clone(), value).is_some() {
            return Err(format!("the parameter {name} is set more than once"));
        }
    }
    Ok(values.into_iter().collect())
}

/// Returns the tables that a run with these values would read, and whose owners have withdrawn consent.
pub async fn withdrawn_tables(
    service: &Service,
    document: &UserDocument,
    values: &Map<String, Value>,
) -> client::Result<Vec<String>> {
    let Some(text) = QueryText::from_document(&document.data) else {
        return Ok(Vec::new());
    };
    let contract = &document.contract_id;
    let names = text.tables_of_run(values);
    let mut withdrawn = Vec::new();
    for name in tables_of_query(service, contract, &document.data).await?.into_keys() {
        if names.contains(name.as_str())
            && is_withdrawn(&service.document_consent(contract, &format!("{contract}.{name}")).await?)
        {
            withdrawn.push(name);
        }
    }
    Ok(withdrawn)
}

/// Returns what each answer to a query costs.
pub async fn budget_charges(service: &Service, document: &UserDocument) -> client::Result<Vec<BudgetCharge>> {
    let amounts = document.data.pointer("/analysis/amounts").and_then(Value::as_object);
    let Some(amounts) = amounts.filter(|amounts| !amounts.is_empty()) else {
        return Ok(Vec::new());
    };
    let charges = service.budgets(&document.contract_id).await?.into_iter().filter_map(|budget| {
        Some(BudgetCharge {
            amount: serde_json::from_value(amounts.get(&budget.name)?.clone()).ok()?,
            left: Amount::from_record(budget.left, budget.exact_left.as_deref()),
            budget: budget.name,
            unit: budget.unit,
        })
    });
    Ok(charges.collect())
}

fn as_text<S: serde::Serializer>(amount: &Amount, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(amount)
}

/// Returns `preferred`, with a number appended if a run already has that ID. Repeats are numbered consecutively,
/// so a binary search finds the next number with few requests.
async fn unused_id<F>(preferred: &str, is_used: impl Fn(String) -> F) -> client::Result<String>
where
    F: Future<Output = client::Result<bool>>,
{
    let id = |number: u32| match number {
        1 => preferred.to_owned(),
        _ => format!("{preferred}-{number}"),
    };
    let (mut used, mut free) = (0_u32, 1_u32);
    while is_used(id(free)).await? {
        used = free;
        let Some(larger) = free.checked_mul(2).filter(|larger| *larger <= MAX_REPEATS) else {
            // Another member has taken the numbers that the search tries, so use a number that it cannot predict.
            return Ok(id(u32::from_be_bytes(crypto::random_bytes()?)));
        };
        free = larger;
    }
    while free - used > 1 {
        let middle = used.midpoint(free);
        if is_used(id(middle)).await? {
            used = middle;
        } else {
            free = middle;
        }
    }
    Ok(id(free))
}

/// Derives a run's ID from the query and its values, so that sending a request twice creates only one run.
fn derive_id(document: &str, values: &Map<String, Value>) -> String {
    let digest = crypto::sha256_hex(json!([document, values]).to_string());
    format!("{}-{}", id_prefix(document), crate::short(&digest))
}

fn id_prefix(document: &str) -> String {
    let name = document.rsplit('.').next().unwrap_or(document);
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || "-_".contains(*c);
    let name: String = name.chars().filter(is_allowed).take(MAX_NAME_CHARS).collect();
    // A shell command would take an ID that starts with a hyphen for an option.
    match name.trim_start_matches('-') {
        "" => "question".to_owned(),
        name => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document() -> UserDocument {
        let parameters = json!({ "youngest": { "type": "integer", "least": 40, "most": 70 } });
        serde_json::from_value(json!({
            "id": "study.readmissions", "state": "Accepted", "contractId": "study",
            "data": { "analysis": { "parameters": parameters } },
        }))
        .unwrap()
    }

    #[tokio::test]
    async fn repeats_get_the_next_number_after_few_requests() {
        for (repeats, expected, most) in [(0, "q", 1), (1, "q-2", 2), (5, "q-6", 6), (10_000, "q-10001", 28)] {
            let requests = std::cell::Cell::new(0);
            let is_used = |id: String| {
                requests.set(requests.get() + 1);
                std::future::ready(Ok(id.strip_prefix("q-").map_or(1, |number| number.parse().unwrap()) <= repeats))
            };
            assert_eq!(unused_id("q", is_used).await.unwrap(), expected);
            assert!(requests.get() <= most, "{repeats}: {requests:?}");
        }
    }

    #[test]
    fn values_are_parsed_by_parameter_type() {
        let typed = |values: &[&str]| {
            let values = values.iter().map(|typed| crate::parameters::split_assignment(typed));
            values_from_text(&document(), &values.collect::<Result<Vec<_>, _>>()?)
        };
        let found = typed(&["youngest=60", "group=a=b"]).unwrap();
        assert_eq!(Value::Object(found), json!({ "group": "a=b", "youngest": 60 }));
        for (values, says) in [
            (&["youngest"][..], "expected NAME=VALUE"),
            (&["youngest=old"], "youngest must be an integer"),
            (&["youngest=1", "youngest=2"], "more than once"),
        ] {
            let error = typed(values).unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn identical_questions_get_same_id() {
        let id = |values: Value| derive_id("study.readmissions", values.as_object().unwrap());
        assert_eq!(id(json!({ "youngest": 60 })), id(json!({ "youngest": 60 })));
        assert_ne!(id(json!({ "youngest": 60 })), id(json!({ "youngest": 61 })));
        for document in ["study.", "study.-x"] {
            assert!(!derive_id(document, &Map::new()).starts_with('-'));
        }
        let long = derive_id(&"ü.x".repeat(100), &Map::new());
        assert!(id(json!({})).starts_with("readmissions-") && long.len() <= 64, "{long}");
    }

    #[test]
    fn random_id_is_valid_for_any_query_name() {
        let id = new_run_id(&format!("study.-über{}", "x".repeat(60))).unwrap();
        assert!(id.starts_with("berxxx") && id.len() <= MAX_NAME_CHARS + 9, "{id}");
    }
}
