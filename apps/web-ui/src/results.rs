//! Pages for reviewing clean room results, approving or rejecting them, and opening them once approved.

mod closed;
mod content;
mod decide;
mod open;
mod run;

use std::{borrow::Borrow, cmp::Reverse, collections::BTreeMap};

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Change, ChangeKind, CleanRoomResult, ResultState, ResultTerms, TxId};
use protocol::{Principal, PrincipalKind, terms::key};
use serde::Deserialize;
use tasks::jobs::output::{ReaderGroup, describe_reason_readers};

use crate::{
    FormPermission,
    context::{ContractContext, PartContext},
    error_page::Result,
    page::render_part,
    polling::{self, PollQuery},
    queries::result_titles,
    rich_text::RichText,
    routes::Routes,
    text::{first_names, segment},
};
use open::MAX_FILE_BYTES;
use run::RunDetails;

pub(crate) fn routes() -> Routes {
    let one = "/ui/contracts/{id}/results/{result}";
    Routes::new()
        .page("/ui/contracts/{id}/results/live", poll_rows)
        .page(one, decide::show)
        .page(&format!("{one}/live"), decide::poll_decisions)
        .form(&format!("{one}/approve"), FormPermission::Results, decide::approve)
        .form(&format!("{one}/reject"), FormPermission::Results, decide::reject)
        .form(&format!("{one}/content"), FormPermission::Prepare, content::open)
        .page(&format!("{one}/plain"), content::plain)
        .page(&format!("{one}/csv"), content::csv)
        .page(&format!("{one}/xlsx"), content::xlsx)
        .upload(&format!("{one}/file"), FormPermission::Prepare, open::MAX_UPLOAD_BYTES, open::open)
        .upload(&format!("{one}/output"), FormPermission::Prepare, open::MAX_UPLOAD_BYTES, run::open)
        .page(&format!("{one}/files/{{index}}"), run::files::download_entry)
        .page(&format!("{one}/files/{{index}}/view"), run::files::show)
        .page(&format!("{one}/files/{{index}}/image"), run::files::image)
        .page(&format!("{one}/files/{{index}}/statement"), run::files::download_statement)
}

pub(crate) fn result_url(contract: &str, id: &str) -> String {
    format!("/ui/contracts/{}/results/{}", segment(contract), segment(id))
}

// Lists of a contract's results.

/// Number of results on the Overview tab.
const LATEST_ROWS: usize = 3;

const ROWS_PER_PAGE: usize = 50;

#[derive(Template)]
#[template(path = "results/rows.html")]
struct ResultRows {
    /// Each result with its title.
    rows: Vec<(RichText, ResultView)>,
    /// URL of the Results tab, which is also the base for each result's URL.
    list: String,
    total: usize,
    /// The cursor of the page with older results.
    next: Option<String>,
    is_brief: bool,
}

impl ResultRows {
    async fn load(view: ContractContext<'_>, is_brief: bool, after: Option<&str>) -> Result<Self> {
        let limit = if is_brief { LATEST_ROWS } else { ROWS_PER_PAGE };
        let terms = result_terms(view).await?.unwrap_or_default();
        let results = view.service().newest_results(view.contract, limit, after).await?;
        let shown = dated_views(view, results.items, &terms).await?;
        let ids: Vec<&str> = shown.iter().map(|shown| shown.result.id.as_str()).collect();
        let mut titles = result_titles(view, &ids).await.unwrap_or_default();
        let with_title = |shown: ResultView| {
            let title = titles.remove(&shown.result.id);
            (title.unwrap_or_else(|| RichText::from_name(&shown.name)), shown)
        };
        Ok(Self {
            rows: shown.into_iter().map(with_title).collect(),
            list: view.part_url("results"),
            total: results.total,
            next: results.next,
            is_brief,
        })
    }
}

/// Renders the latest results as a live fragment, or returns `None` if the contract's terms do not cover results.
pub(crate) async fn latest(view: ContractContext<'_>) -> Result<Option<Safe<String>>> {
    if result_terms(view).await?.is_none() {
        return Ok(None);
    }
    polling::part(&poll_url(view, true), &ResultRows::load(view, true, None).await?).map(Some)
}

/// Renders one page of a contract's results, newest first. The first page is a live fragment.
pub(crate) async fn list(view: ContractContext<'_>, after: Option<&str>) -> Result<Safe<String>> {
    let rows = ResultRows::load(view, false, after).await?;
    match after {
        Some(_) => render_part(&rows),
        None => polling::part(&poll_url(view, false), &rows),
    }
}

fn poll_url(view: ContractContext<'_>, is_brief: bool) -> String {
    view.part_url(&format!("results/live?brief={is_brief}"))
}

#[derive(Debug, Deserialize)]
struct RowsQuery {
    #[serde(default)]
    brief: bool,
}

/// Responds to a poll with the result rows if they have changed.
async fn poll_rows(
    context: PartContext,
    Path(contract): Path<String>,
    Query(RowsQuery { brief }): Query<RowsQuery>,
    Query(known): Query<PollQuery>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let rows = ResultRows::load(view, brief, None).await?;
    polling::respond_to_poll(&poll_url(view, brief), &known, &rows)
}

/// Returns the part of the contract's terms that covers results, or `None` if there is no such part.
async fn result_terms(view: ContractContext<'_>) -> Result<Option<ResultTerms>> {
    let status = tasks::if_found(view.service().contract_terms(view.contract).await)?;
    let terms = status.and_then(|status| status.terms.clone()).filter(|terms| terms.contains(key::RESULTS));
    Ok(terms.map(|terms| terms.known.results.unwrap_or_default()))
}

/// Adds the time of each result's last change, and sorts the results by that change, newest first.
async fn dated_views(
    view: ContractContext<'_>,
    mut results: Vec<CleanRoomResult>,
    terms: &ResultTerms,
) -> Result<Vec<ResultView>> {
    let ids: Vec<&str> = results.iter().map(|result| result.id.as_str()).collect();
    let kind = ChangeKind::Results(view.contract.to_owned());
    let changes = view.service().changes_to(&kind, &ids).await?;
    let changes: BTreeMap<&str, &Change> = changes.iter().map(|change| (change.id.as_str(), change)).collect();
    let transaction = |id: &str| changes.get(id)?.transaction_id.parse::<TxId>().ok();
    results.sort_by_key(|result| Reverse(transaction(&result.id)));
    let shown = results.into_iter().map(|result| {
        let changed = changes.get(result.id.as_str()).and_then(|change| change.time);
        ResultView::new(view, result, terms, changed)
    });
    Ok(shown.collect())
}

// A result from the viewing member's perspective, including the actions available to it.

/// A result with the names of its reviewers and recipients.
#[derive(Debug)]
struct ResultView {
    result: CleanRoomResult,
    /// The result's name, or its ID if the viewer is not allowed to read the name.
    name: String,
    /// When the result last changed.
    changed: Option<i64>,
    recipients: Vec<String>,
    /// Who can read the result if the member approves it. Lists do not load this.
    readers: Vec<ReaderGroup>,
    /// A sentence that says who can read the reason for a rejection.
    reason_readers: String,
    /// The reviewers that have approved, with their reasons.
    approved: Vec<(String, Option<String>)>,
    /// The reviewer that rejected the result, with its reason.
    rejected: Option<(String, Option<String>)>,
    /// Names of the other reviewers that have not decided yet.
    missing: Vec<String>,
    /// Whether the member has yet to decide and is able to read the result.
    awaits_me: bool,
    /// Whether the member can reject the result, even without reading it.
    may_reject: bool,
    /// ID of the transaction that last changed the result, used to link to its receipt.
    transaction: Option<String>,
    /// The job run that produced the result. Only the result's own page loads it.
    run: Option<RunDetails>,
}

impl ResultView {
    fn new(view: ContractContext<'_>, result: CleanRoomResult, terms: &ResultTerms, changed: Option<i64>) -> Self {
        let name = |id: &str| view.names.of(id).to_owned();
        let with_reason =
            |id: &String| (name(id), result.reasons.as_ref().and_then(|reasons| reasons.get(id).cloned()));
        let me = view.session.member_id();
        let is_pending = result.state == ResultState::Pending && result.closed.is_none();
        let undecided = terms.reviewers.iter().filter(|id| is_pending && !result.approvals.contains(id));
        let (mine, others): (Vec<_>, Vec<_>) = undecided.partition(|id| Some(id.as_str()) == me);
        let recipient = |principal: &Principal| match principal.kind {
            PrincipalKind::Member => name(&principal.id),
            PrincipalKind::User => format!("user {}", crate::text::short(&principal.id)),
        };
        Self {
            name: result.name.clone().unwrap_or_else(|| result.id.clone()),
            changed,
            recipients: terms.recipients.iter().map(recipient).collect(),
            approved: result.approvals.iter().map(with_reason).collect(),
            rejected: result.rejected_by.as_ref().map(with_reason),
            missing: others.into_iter().map(|id| name(id)).collect(),
            // The service withholds the result's name until this member may read the result, so the name shows whether
            // it can review yet. The requester must wait until all other reviewers have approved.
            awaits_me: !mine.is_empty() && result.name.is_some(),
            may_reject: !mine.is_empty(),
            readers: Vec::new(),
            reason_readers: describe_reason_readers(terms, &result, &view.names),
            transaction: None,
            run: None,
            result,
        }
    }

    /// Lists the result's recipients as HTML, for use in a sentence.
    fn recipients(&self) -> Safe<String> {
        first_names(&self.recipients, "/ui/members")
    }

    /// Returns how to refer to the result in a sentence: its name, "the answer" or "the output".
    fn noun(&self) -> &str {
        if self.run.is_some() {
            "the output"
        } else if self.result.has_content {
            "the answer"
        } else {
            &self.name
        }
    }

    /// Returns whether the member can decrypt the result now.
    fn can_open(&self) -> bool {
        self.result.description.is_some() && self.result.state != ResultState::Rejected
    }

    /// Returns a key that encodes the actions available to the member, used to detect when they change.
    fn choices(&self) -> String {
        let open = self.can_open();
        let choices = [(open, "open"), (self.awaits_me, "decide"), (self.has_ended(), "ended")];
        choices.into_iter().filter_map(|(can, name)| can.then_some(name)).collect()
    }

    /// Returns whether nobody can approve or open the result any more.
    fn has_ended(&self) -> bool {
        self.result.state == ResultState::Rejected || self.result.closed.is_some()
    }

    /// Returns whether the file is too large to open in the web UI.
    fn is_too_large(&self) -> bool {
        self.result.description.as_ref().is_some_and(|description| description.size > MAX_FILE_BYTES)
    }
}

/// Formats a size in bytes with a binary unit, such as `1.5 KB`.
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
    fn sizes_are_formatted_compactly() {
        let sizes = [(0_u64, "0 bytes"), (1, "1 byte"), (1023, "1023 bytes"), (1536, "1.5 KB"), (4 << 20, "4 MB")];
        sizes.into_iter().for_each(|(bytes, text)| assert_eq!(size(bytes), text));
        assert_eq!(size(u64::MAX), "17179869183 GB");
    }
}
