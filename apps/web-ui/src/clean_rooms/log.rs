//! The log of clean room activity, newest first. The latest run updates live, and earlier runs are collapsed and
//! paginated.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{CleanRoomResult, Event, Events, LogEntry, LogFilter, Names, Range, ReleaseDetails, ResultState};
use itertools::Itertools;
use serde::Deserialize;
use serde_json::Value;

use super::{
    phrase::{self, LogPhrase},
    runs::{EntryDetails, Run, RunsBuilder, seqno},
};
use crate::{
    context::{ContractContext, PageContext, PartContext},
    error_page::Result,
    page::{PageLayout, Section, page, render_part},
    polling::{Announcement, LiveFragment, PollQuery},
};

/// Maximum number of service result pages fetched to render one web page.
const MAX_PAGES: usize = 5;

/// Maximum number of event IDs whose sealed text is fetched.
const MAX_EVENT_IDS: usize = 8;

/// ID of the live region that announces new log lines to screen readers.
const LIVE_REGION_ID: &str = "news-of-clean-rooms";

#[derive(Template)]
#[template(path = "rooms/log.html")]
struct LogSection<'a> {
    /// The most recent clean room run, as an HTML fragment that polls for updates.
    live: Safe<String>,
    earlier: &'a [Run],
    /// URL of the page with older runs.
    more: Option<String>,
}

#[derive(Template)]
#[template(path = "rooms/live.html")]
struct LiveRuns<'a> {
    runs: &'a [Run],
}

#[derive(Template)]
#[template(path = "rooms/earlier.html")]
struct EarlierRunsPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    runs: &'a [Run],
    more: Option<String>,
}

pub(crate) async fn section(view: ContractContext<'_>) -> Result<Safe<String>> {
    let (runs, more) = load(view, None).await?;
    let (last, earlier) = runs.split_at(runs.len().min(1));
    let from = last.first().and_then(Run::first).unwrap_or_default();
    let live = live(view, from, last)?.html();
    render_part(&LogSection { live, earlier, more })
}

/// Returns the live fragment with the runs since sequence number `from`, newest first.
fn live(view: ContractContext<'_>, from: u64, runs: &[Run]) -> Result<LiveFragment> {
    let lines = runs.iter().rev().flat_map(|run| &run.lines);
    let news = lines.map(|line| Announcement { key: line.transaction.clone(), html: line.phrase.sentence().0 });
    let part = LiveFragment::new(&view.part_url(&format!("log/live?from={from}")), &LiveRuns { runs })?;
    Ok(part.with_announcements(LIVE_REGION_ID, news.collect()))
}

#[derive(Debug, Deserialize)]
pub(super) struct FromQuery {
    from: u64,
}

/// Responds to a poll with the runs since a sequence number if they have changed.
pub(super) async fn poll(
    context: PartContext,
    Path(contract): Path<String>,
    Query(FromQuery { from }): Query<FromQuery>,
    Query(known): Query<PollQuery>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let (mut runs, _) = load(view, None).await?;
    runs.retain(|run| run.first().is_some_and(|first| first >= from));
    Ok(live(view, from, &runs)?.respond(&known))
}

#[derive(Debug, Deserialize)]
pub(super) struct ToQuery {
    to: Option<u64>,
}

/// Shows the runs up to a sequence number.
pub(super) async fn show_earlier_runs(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(ToQuery { to }): Query<ToQuery>,
) -> Result {
    let (runs, more) = load(ContractContext::new(&visit, &contract), to).await?;
    let frame = visit.frame(Section::Contracts);
    Ok(page(&EarlierRunsPage { frame, contract: &contract, runs: &runs, more }))
}

/// The detailed records that log entries refer to.
#[derive(Default)]
struct LogRecords {
    /// Key releases, by transaction ID.
    releases: BTreeMap<String, ReleaseDetails>,
    /// Events, by sequence number.
    events: BTreeMap<u64, Event>,
    results: BTreeMap<String, CleanRoomResult>,
}

impl LogRecords {
    fn event_data(&self, entry: &LogEntry) -> Value {
        let sealed = seqno(&entry.transaction_id).and_then(|seqno| self.events.get(&seqno));
        phrase::event_data(entry, sealed.map(|event| &event.data))
    }
}

/// Returns the latest runs up to sequence number `to`, newest first, and the URL of the page with older runs.
async fn load(view: ContractContext<'_>, to: Option<u64>) -> Result<(Vec<Run>, Option<String>)> {
    let service = view.service();
    let filter = LogFilter::of_contract(view.contract);
    let filter = if let Some(to) = to { filter.up_to(to) } else { filter };
    let mut pages = service.log(&filter)?;
    let mut entries = Vec::new();
    let mut is_complete = false;
    for _ in 0..MAX_PAGES {
        let Some(page) = pages.next().await? else {
            is_complete = true;
            break;
        };
        entries.extend(page.into_iter().filter(is_shown));
        if entries.len() >= 100 {
            break;
        }
    }
    entries.reverse();
    let first = entries.first().and_then(|entry: &LogEntry| seqno(&entry.transaction_id));
    let records = records(view, &entries, Range { from: first, to }).await?;
    let mut runs = RunsBuilder::default();
    for entry in &entries {
        if let Some((phrase, result)) = describe(entry, &records, &view.names) {
            let event = (entry.kind == "event").then(|| records.event_data(entry));
            let details = EntryDetails {
                result,
                release: records.releases.get(&entry.transaction_id),
                execution: event.and_then(|data| serde_json::from_value(data).ok()),
            };
            runs.add(entry, phrase, details);
        }
    }
    let before = first.filter(|first| !is_complete && *first > 1);
    let more = before.map(|first| view.part_url(&format!("log?to={}", first - 1)));
    Ok((runs.finish(), more))
}

/// Describes the log entries of one transaction.
pub(super) async fn phrases(view: ContractContext<'_>, entries: &[LogEntry]) -> Result<Vec<LogPhrase>> {
    let at = entries.first().and_then(|entry| seqno(&entry.transaction_id));
    let is_of_rooms = entries.iter().any(is_shown);
    let records =
        if is_of_rooms { records(view, entries, Range { from: at, to: at }).await? } else { LogRecords::default() };
    let phrase = |entry: &LogEntry| {
        if is_shown(entry) {
            return describe(entry, &records, &view.names).map(|(phrase, _)| phrase);
        }
        phrase::entry(entry, &view.names)
    };
    Ok(entries.iter().filter_map(phrase).collect())
}

fn is_shown(entry: &LogEntry) -> bool {
    matches!(&*entry.kind, "release" | "charge" | "result" | "event" | "consent" | "delegation" | "secret")
}

async fn records(view: ContractContext<'_>, entries: &[LogEntry], range: Range) -> Result<LogRecords> {
    if !entries.iter().any(|entry| !matches!(&*entry.kind, "consent" | "secret")) {
        return Ok(LogRecords::default());
    }
    let service = view.service();
    let about_results = entries.iter().filter(|entry| entry.kind == "result");
    let result_ids: Vec<&str> = about_results.filter_map(|entry| entry.subject.as_deref()).collect();
    let (releases, events, results) = tokio::join!(
        collect_pages(service.release_details(view.contract, range)?),
        events(view, entries, range),
        service.results_with_ids(view.contract, &result_ids)
    );
    Ok(LogRecords {
        releases: releases?.into_iter().map(|details| (details.release.transaction_id.clone(), details)).collect(),
        events: events?.into_iter().map(|event| (event.seqno, event)).collect(),
        results: results?.into_iter().map(|result| (result.id.clone(), result)).collect(),
    })
}

/// Fetches the events whose text is sealed and therefore missing from the log.
async fn events(view: ContractContext<'_>, entries: &[LogEntry], range: Range) -> Result<Vec<Event>> {
    let sealed = entries.iter().filter(|entry| entry.kind == "event" && entry.text.is_none());
    let ids: Vec<&str> = sealed.filter_map(|entry| entry.subject.as_deref()).sorted().dedup().collect();
    let mut events = Vec::new();
    for id in ids.into_iter().take(MAX_EVENT_IDS) {
        let which = Events { id: Some(id), scope: None };
        events.extend(collect_pages(view.service().events(view.contract, which, range)?).await?);
    }
    Ok(events)
}

async fn collect_pages<T: serde::de::DeserializeOwned>(mut pages: client::Pages<'_, T>) -> Result<Vec<T>> {
    let mut all = Vec::new();
    for _ in 0..MAX_PAGES {
        let Some(page) = pages.next().await? else { break };
        all.extend(page);
    }
    Ok(all)
}

/// Describes a log entry, along with the state of any result that it announces. Returns `None` for a redundant entry.
fn describe(entry: &LogEntry, records: &LogRecords, names: &Names) -> Option<(LogPhrase, Option<ResultState>)> {
    let subject = entry.subject.as_deref().unwrap_or_default();
    let phrase = match &*entry.kind {
        "consent" => phrase::consent(entry, names)?,
        "secret" => phrase::entry(entry, names)?,
        "result" => {
            let result = records.results.get(subject);
            let name = result.and_then(|result| result.name.as_deref()).unwrap_or(subject);
            return Some((phrase::result(entry, name, names)?, result.map(|result| result.state)));
        }
        "release" => match entry.text.as_deref().unwrap_or_default() {
            // Skip the release of a result's key, because the log already has a line for the submission of that result.
            "result-key" => return None,
            kind if entry.reason.is_some() => {
                LogPhrase::Fact(format!("requested a {kind}, which this copy of the service has not delivered"))
            }
            kind => phrase::release(kind, subject, records.releases.get(&entry.transaction_id)),
        },
        "charge" => phrase::charge(entry),
        "event" => phrase::event(&records.event_data(entry)),
        _ => LogPhrase::Fact(format!("policy for {subject}: {}", entry.text.as_deref().unwrap_or_default())),
    };
    Some((phrase, None))
}
