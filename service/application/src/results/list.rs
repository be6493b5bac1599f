//! Lists of a contract's results, and the inbox items for them.

use std::collections::BTreeSet;

use handler::{
    Caller, Input, Output, Result,
    paging::{ListOrder, PageFields, Paging, Selection},
};
use kv::Tx;
use protocol::{
    ResultTerms,
    api::{InboxEntry, InboxKind, ResultState},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    ResultStatus,
    announcement::{Description, PrivateRecord},
    rejection,
    retention::is_retained,
};
use crate::{
    attested::hold::result_obstacle,
    authorisation::{Principal, authorise},
    countersigning::departure,
    history::{encode_url_component, invalid_query_value},
    records::{TERMS, TermsRecord},
    result_record::{ResultRecord, index::ResultIndex, table},
    run_consent::Removals,
    run_record::{RunRecord, index::RunIndex, is_asked},
    terms,
};

/// Number of approved results per contract that the inbox lists if the caller asks for recent items only.
const MAX_RECENT: usize = 50;

/// A contract's results, or the requested part of them.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Results {
    value: Vec<ResultStatus>,
    #[serde(flatten)]
    page: PageFields,
}

/// `GET /app/contracts/{contractId}/results?limit=&after=&order=&ids=&state=&answers=`: lists a contract's results and
/// their states. `oldest` and `newest` order the results by their last change. A result's name is included only if the
/// caller may read the result. `state=open` selects the pending results that are not closed.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter.
pub fn list_results(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Results>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let paging = Paging::parse(input)?;
    let only_files = input.query.get("answers") == Some("false");
    if only_files && paging.order == ListOrder::Id {
        return Err(invalid_query_value("order must be oldest or newest when answers is false"));
    }
    let Some(terms) = terms::read_terms(tx, contract)?.results else {
        let page = paging.fields(Some(0), None, "", "");
        return Output::from_body(&Results { value: Vec::new(), page });
    };
    let table = table(contract).name;
    let index = ResultIndex::read(tx, contract);
    let mut total = tx.len(&table);
    if only_files {
        total = total.saturating_sub(RunIndex::read(tx, contract).answered());
    }
    let Selection { ids, last } = if paging.only_open {
        Selection::complete(index.pending())
    } else if paging.ids.is_some() || paging.order == ListOrder::Id {
        paging.select_by_id(tx, &[&table])
    } else {
        // Stop at the last file, so that the answers before it are not visited.
        let listed = index.positions(&paging);
        let listed = listed.filter(|result| !only_files || !is_asked(tx, contract, &result.id));
        paging.take_page(listed.take(total))
    };
    let reader = caller.principal();
    let mut removals = Removals::new(contract);
    let mut value = Vec::new();
    for id in ids {
        let record = ResultRecord::require(tx, contract, &id)?;
        let mut result = record.status(tx, (contract, &id), &terms)?;
        result.closed = record.closure(tx, &id, &mut removals)?;
        if paging.only_open && result.closed.is_some() {
            continue;
        }
        if record.is_readable_by(tx, contract, &terms, &reader)?
            && is_name_shown(tx, (contract, &id), &record, input.now)?
        {
            result.name = Description::name(&PrivateRecord::read(tx, contract, &id)?.description);
        }
        value.push(result);
    }
    let path = format!("/app/contracts/{}/results", encode_url_component(contract));
    let filter = if only_files { "&answers=false" } else { "" };
    let page = paging.fields(Some(total), last.as_ref(), &path, filter);
    Output::from_body(&Results { value, page })
}

/// Returns inbox items for the results that a member or user must review or can open, and for the recent rejections of
/// those for which it has waited. Under a replaced contract, nothing is reviewed, and only the results that it has kept
/// can be opened. With the query parameter `recent=true`, only each contract's most recently approved results are
/// included.
pub(crate) fn awaiting(tx: &mut Tx, reader: &Principal, input: &Input) -> Result<Vec<InboxEntry>> {
    let only_recent = input.query.get("recent") == Some("true");
    let mut items = Vec::new();
    for (contract, record) in TERMS.iter(tx) {
        // Skip a contract whose terms cannot be parsed. It has no results, and must not hide the results of other
        // contracts.
        let Ok(record) = record else {
            continue;
        };
        if record.pointer("/terms/results").is_none() {
            continue;
        }
        let is_replaced = TermsRecord::new(&record).replaced_by.is_some();

        let Ok(Some(terms)) = terms::read_terms(tx, &contract).map(|terms| terms.results) else {
            continue;
        };
        let index = ResultIndex::read(tx, &contract);
        items.extend(rejection::inbox_items(tx, (&contract, &index), &terms, reader, input.now)?);
        let mut ids = BTreeSet::new();
        if terms.is_reviewer(reader) && !is_replaced {
            ids.extend(index.pending());
        }
        if terms.recipients.contains(reader) {
            ids.extend(index.newest_approved(if only_recent { MAX_RECENT } else { usize::MAX }));
        }
        let mut removals = Removals::new(&contract);
        for id in ids {
            let record = ResultRecord::require(tx, &contract, &id)?;
            let is_lost = is_replaced && !is_retained(tx, &contract, &id, &record, input.now);
            if is_lost || removals.closure(tx, &id)?.is_some() {
                continue;
            }
            let kind = match record.state {
                ResultState::Pending if !record.approvals().any(|by| by == reader.id) => InboxKind::Review,
                ResultState::Approved => InboxKind::Result,
                _ => continue,
            };
            let mut item = InboxEntry::in_contract(kind, &id, &contract);
            if record.is_readable_by(tx, &contract, &terms, reader)?
                && is_name_shown(tx, (&contract, &id), &record, input.now)?
            {
                item.name = Description::name(&PrivateRecord::read(tx, &contract, &id)?.description);
            }
            if only_recent && record.state == ResultState::Approved {
                item.openable_from = openable_from(tx, (&contract, &id), &terms, reader);
            }
            items.push(item);
        }
    }
    Ok(items)
}

/// Returns a sequence number before which `reader` cannot have opened an approved result. A reviewer can open a result
/// before the last approval, and the state shows when a result was announced only if the result answers a question.
fn openable_from(tx: &mut Tx, (contract, id): (&str, &str), terms: &ResultTerms, reader: &Principal) -> Option<u64> {
    let written =
        if terms.is_reviewer(reader) { RunRecord::written(tx, contract, id) } else { table(contract).written(tx, id) };
    written.map(|written| written.seqno)
}

/// A result's name comes from the clean room, so countersigning withholds it like the rest of the description.
fn is_name_shown(tx: &mut Tx, (contract, id): (&str, &str), record: &ResultRecord, clock: u64) -> Result<bool> {
    Ok(result_obstacle(tx, contract, id)?.is_none()
        && (departure(tx, contract, None)?.is_none() || Removals::new(contract).closure(tx, id)?.is_none())
        && !super::retention::is_description_withheld(tx, contract, record, clock)?)
}
