//! Results of clean rooms: reviewed, decided, and opened once they are approved.

mod content;
mod decide;
mod open;

use std::{borrow::Borrow, collections::BTreeMap};

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{ChangeKind, CleanRoomResult, ClientError, ResultState, ResultTerms};
use protocol::{
    Principal, PrincipalKind,
    terms::{TermsDocument, key},
};
use serde::Deserialize;

use crate::{
    Act,
    context::{ContractContext, PageContext, PartContext},
    error_page::Result,
    page::{Frame, Section, page, render},
    polling::{self, Known},
    questions::catalog::has_tables,
    routes::Routes,
    text::first_names,
};
use decide::{Answers, one};
use open::MAX_FILE_BYTES;

pub(crate) fn routes() -> Routes {
    let one = "/ui/contracts/{id}/results/{result}";
    Routes::new()
        .page("/ui/contracts/{id}/results", all)
        .page("/ui/contracts/{id}/results/live", follow)
        .page(one, decide::show)
        .page(&format!("{one}/live"), decide::follow)
        .form(&format!("{one}/approve"), Act::Results, decide::approve)
        .form(&format!("{one}/reject"), Act::Results, decide::reject)
        .form(&format!("{one}/content"), Act::Prepare, content::open)
        .page(&format!("{one}/csv"), content::csv)
        .upload(&format!("{one}/file"), Act::Prepare, open::MAX_UPLOAD_BYTES, open::open)
}

// The results of a contract. The one that awaits the member is shown whole, the others as rows that follow the service.

/// Most rows on the page of the contract.
const MAX_ROWS: usize = 10;

/// Rows on a page of the whole list.
const ROWS_PER_PAGE: usize = 50;

#[derive(Template)]
#[template(path = "results/section.html")]
struct ResultsSection {
    /// The result that awaits the member.
    awaiting: Option<(ShownResult, Safe<String>)>,
    rows: Safe<String>,
}

#[derive(Template)]
#[template(path = "results/rows.html")]
struct ResultRows<'a> {
    rows: &'a [ShownResult],
    /// Address of the list, to which those of the results are relative.
    list: String,
    /// Number of all results if there are more.
    all: Option<usize>,
    /// Whether another result is shown above.
    has_other: bool,
}

#[derive(Template)]
#[template(path = "results/all.html")]
struct AllResultsPage<'a> {
    frame: Frame,
    contract: &'a str,
    rows: &'a [ShownResult],
    list: String,
    total: usize,
    next: Option<usize>,
}

/// Renders the section of the contract's page; empty if the contract says nothing about results.
///
/// # Errors
/// Those of the service.
pub(crate) async fn section(view: ContractContext<'_>) -> Result<Safe<String>> {
    let Some(mut all) = load(view).await? else {
        return Ok(Safe(String::new()));
    };
    all.retain(is_file);
    if all.is_empty() && has_tables(view.service(), view.contract).await? {
        // It has answers instead.
        return Ok(Safe(String::new()));
    }
    let first = all
        .iter()
        .find(|shown| shown.awaits_me)
        .map(|shown| shown.result.id.clone());
    let awaiting = match &first {
        Some(id) => {
            let shown = one(view, id).await?;
            let html = Answers::new(view, &shown)?.html()?;
            Some((shown, html))
        }
        None => None,
    };
    let rows = polling::part(
        &live_address(view, first.as_deref()),
        &rows(view, &others(all, first.as_deref()), &first),
    )?;
    Ok(Safe(render(&ResultsSection { awaiting, rows })?))
}

/// Returns whether a result is a file. Answers to questions are shown with these.
fn is_file(shown: &ShownResult) -> bool {
    !shown.result.has_content
}

fn live_address(view: ContractContext<'_>, but: Option<&str>) -> String {
    view.address(&format!(
        "results/live?but={}",
        crate::text::segment(but.unwrap_or_default())
    ))
}

fn others(mut all: Vec<ShownResult>, but: Option<&str>) -> Vec<ShownResult> {
    all.retain(|shown| Some(shown.result.id.as_str()) != but);
    all
}

fn rows<'a>(view: ContractContext<'_>, all: &'a [ShownResult], other: &Option<String>) -> ResultRows<'a> {
    ResultRows {
        rows: all.get(..MAX_ROWS).unwrap_or(all),
        list: view.address("results"),
        all: Some(all.len()).filter(|all| *all > MAX_ROWS),
        has_other: other.is_some(),
    }
}

#[derive(Debug, Deserialize)]
struct But {
    #[serde(default)]
    but: String,
}

/// Answers with the rows if they have changed.
async fn follow(
    context: PartContext,
    Path(contract): Path<String>,
    Query(But { but }): Query<But>,
    Query(known): Query<Known>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let but = Some(but).filter(|but| !but.is_empty());
    let mut all = load(view).await?.unwrap_or_default();
    all.retain(is_file);
    polling::answer(
        &live_address(view, but.as_deref()),
        &known,
        &rows(view, &others(all, but.as_deref()), &but),
    )
}

#[derive(Debug, Deserialize)]
struct ResultsQuery {
    #[serde(default)]
    page: usize,
}

/// Shows all results, newest first.
async fn all(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(ResultsQuery { page: number }): Query<ResultsQuery>,
) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let all = load(view).await?.unwrap_or_default();
    let start = number.saturating_mul(ROWS_PER_PAGE).min(all.len());
    let end = start.saturating_add(ROWS_PER_PAGE).min(all.len());
    Ok(page(&AllResultsPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        rows: all.get(start..end).unwrap_or_default(),
        list: view.address("results"),
        total: all.len(),
        next: (end < all.len()).then_some(number + 1),
    }))
}

/// Returns all results without their descriptions, newest first; `None` if the terms of the contract say nothing about results.
async fn load(view: ContractContext<'_>) -> Result<Option<Vec<ShownResult>>> {
    let service = view.service();
    let contract = view.contract;
    let (terms, results, changes) = tokio::join!(
        service.contract_terms(contract),
        service.results(contract),
        service.changes(ChangeKind::Results(contract.to_owned()))
    );
    let terms = match terms {
        Ok(status) => status
            .terms
            .as_ref()
            .map(TermsDocument::from)
            .filter(|terms| terms.contains(key::RESULTS)),
        Err(ClientError::Refused { status: 404, .. }) => None,
        Err(why) => return Err(why.into()),
    };
    let Some(terms) = terms else { return Ok(None) };
    let terms = terms.known.results.unwrap_or_default();
    let changes = changes?;
    let order: BTreeMap<&str, (usize, Option<i64>)> = changes
        .iter()
        .enumerate()
        .map(|(at, change)| (change.id.as_str(), (at, change.time)))
        .collect();
    let mut results = results?;
    results.sort_by_key(|result| order.get(result.id.as_str()).map_or(usize::MAX, |(at, _)| *at));
    let changed = |id: &str| order.get(id).and_then(|(_, time)| *time);
    let shown = results.into_iter().map(|result| {
        let changed = changed(&result.id);
        ShownResult::new(view, result, &terms, changed)
    });
    Ok(Some(shown.collect()))
}

// A result as the member sees it, and what it can do with it.

/// A result with the names of those whom it concerns.
#[derive(Debug)]
struct ShownResult {
    result: CleanRoomResult,
    /// Its name, or its id for those who may not read the name.
    name: String,
    /// Time of its last change.
    changed: Option<i64>,
    /// Names of the recipients.
    recipients: Vec<String>,
    /// Reviewers who have approved, with their reasons.
    approved: Vec<(String, Option<String>)>,
    /// The reviewer who has rejected it, with the reason.
    rejected: Option<(String, Option<String>)>,
    /// Names of the reviewers who have not decided, without the member.
    missing: Vec<String>,
    /// Whether a decision of the member is missing, and it can read what it decides on.
    awaits_me: bool,
    /// Whether it could reject the result unread.
    may_reject: bool,
    /// The transaction of its last change, for which there is a receipt.
    transaction: Option<String>,
}

impl ShownResult {
    fn new(view: ContractContext<'_>, result: CleanRoomResult, terms: &ResultTerms, changed: Option<i64>) -> Self {
        let name = |id: &str| view.names.of(id).to_owned();
        let with_reason = |id: &String| (name(id), result.reasons.get(id).cloned());
        let me = view.session.member_id();
        let is_pending = result.state == ResultState::Pending;
        let undecided = terms
            .reviewers
            .iter()
            .filter(|id| is_pending && !result.approvals.contains(id));
        let (mine, others): (Vec<_>, Vec<_>) = undecided.partition(|id| Some(id.as_str()) == me);
        let recipient = |one: &Principal| match one.kind {
            PrincipalKind::Member => name(&one.id),
            PrincipalKind::User => format!("user {}", crate::text::short(&one.id)),
        };
        Self {
            name: result.name.clone().unwrap_or_else(|| result.id.clone()),
            changed,
            recipients: terms.recipients.iter().map(recipient).collect(),
            approved: result.approvals.iter().map(with_reason).collect(),
            rejected: result.rejected_by.as_ref().map(with_reason),
            missing: others.into_iter().map(|id| name(id)).collect(),
            // A reviewer who also receives it reads its name once all others have approved.
            awaits_me: !mine.is_empty() && result.name.is_some(),
            may_reject: !mine.is_empty(),
            transaction: None,
            result,
        }
    }

    /// Names the recipients in a sentence, as HTML.
    fn recipients(&self) -> Safe<String> {
        first_names(&self.recipients, "/ui/members")
    }

    /// Names the result in a sentence.
    fn noun(&self) -> &str {
        if self.result.has_content {
            "the answer"
        } else {
            &self.name
        }
    }

    /// Returns whether the member can decrypt the file now.
    fn can_open(&self) -> bool {
        self.result.description.is_some() && self.result.state != ResultState::Rejected
    }

    /// Names what the member can do.
    fn choices(&self) -> String {
        let open = self.can_open();
        let decide = self.awaits_me;
        [(open, "open"), (decide, "decide")]
            .into_iter()
            .filter_map(|(can, name)| can.then_some(name))
            .collect()
    }

    /// Returns whether the file is too long to be opened by the page.
    fn is_too_large(&self) -> bool {
        self.result
            .description
            .as_ref()
            .is_some_and(|description| description.size > MAX_FILE_BYTES)
    }

    /// Returns the number of approvals that are missing after one by the member.
    fn left(&self) -> usize {
        self.result.needs.saturating_sub(self.result.approvals.len() + 1)
    }
}

/// Formats a length in bytes.
pub(crate) fn size(bytes: impl Borrow<u64>) -> String {
    let bytes = *bytes.borrow();
    let units = [(1_u64 << 30, "GB"), (1 << 20, "MB"), (1 << 10, "KB")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        None if bytes == 1 => "1 byte".into(),
        None => format!("{bytes} bytes"),
        Some((unit, name)) => {
            let tenths = u128::from(bytes) * 10 / u128::from(unit);
            if tenths % 10 == 0 || tenths >= 1000 {
                format!("{} {name}", tenths / 10)
            } else {
                format!("{}.{} {name}", tenths / 10, tenths % 10)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_short() {
        let sizes = [
            (0_u64, "0 bytes"),
            (1, "1 byte"),
            (1023, "1023 bytes"),
            (1536, "1.5 KB"),
            (4 << 20, "4 MB"),
        ];
        sizes
            .into_iter()
            .for_each(|(bytes, text)| assert_eq!(size(bytes), text));
        assert_eq!(size(u64::MAX), "17179869183 GB");
    }
}
