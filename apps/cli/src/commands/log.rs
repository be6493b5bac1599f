//! `cgs log`: lists the service's activity, newest first.

use std::str::FromStr;

use client::{ApproverKind, LogEntry, LogFilter};
use serde::Serialize;
use tasks::{error::Result, format_minute, members::directory::MemberDirectory};
use time::{Date, macros::format_description};

use crate::{
    context::Context,
    support::history::{Entry, ListPrinter, require_contract},
};

/// Number of entries to show if neither `--since` nor `--count` is given.
const DEFAULT_COUNT: usize = 50;

/// Show the service's activity log, newest first
///
/// The log covers proposals, votes and their reasons, decisions, drafts, consent changes, key releases,
/// results, clean room events and registered statements. Each entry includes a transaction ID, which
/// you can pass to `cgs receipt get` for proof. Entries are sorted by their position in the ledger.
/// Timestamps come from the nodes' clocks, which their hosts control.
///
/// The log also shows when each existing secret or data key was last granted. Without --contract, it
/// does so for the 50 most recently drafted or accepted contracts.
///
///   cgs log --since 7d
///   cgs log --contract trial
///   cgs log --since 2026-11-01 --output json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct LogArgs {
    /// The same as --contract
    #[arg(value_name = "CONTRACT", conflicts_with = "contract")]
    id: Option<String>,
    /// Show only entries from a recent period (such as 30m, 12h, 7d or 2w) or since a date (UTC)
    #[arg(long, value_name = "TIME")]
    since: Option<Since>,
    /// Show only entries for this contract, including its proposals and documents
    #[arg(long, value_name = "NAME")]
    contract: Option<String>,
    /// Maximum number of entries to show [default: 50, or unlimited with --since]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
}

/// The start of the period selected by `--since`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Since {
    /// This many seconds before now.
    Ago(i64),
    /// A Unix time in seconds.
    At(i64),
}

impl FromStr for Since {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(date) = Date::parse(text, format_description!("[year]-[month]-[day]")) {
            return Ok(Self::At(date.midnight().assume_utc().unix_timestamp()));
        }
        let seconds = |unit: char| match unit {
            'm' => Some(60),
            'h' => Some(3600),
            'd' => Some(24 * 3600),
            'w' => Some(7 * 24 * 3600),
            _ => None,
        };
        let period = text.char_indices().next_back().and_then(|(at, unit)| {
            let number: u32 = text.get(..at)?.parse().ok()?;
            i64::from(number).checked_mul(seconds(unit)?)
        });
        period
            .map(Self::Ago)
            .ok_or_else(|| "expected a duration in m, h, d or w (such as 7d), or a date in the form YYYY-MM-DD".into())
    }
}

impl Since {
    /// Returns the start of the period as a Unix time in seconds.
    fn unix_time(self) -> i64 {
        match self {
            Self::At(seconds) => seconds,
            Self::Ago(period) => client::now().saturating_sub(period).max(0),
        }
    }
}

/// A log entry with the name of the member that caused it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    #[serde(flatten)]
    entry: LogEntry,
    #[serde(skip_serializing_if = "Option::is_none")]
    by_name: Option<String>,
    /// A human-readable description of the entry, with member IDs replaced by names.
    #[serde(skip)]
    what: String,
}

impl Row {
    fn new(entry: LogEntry, people: &MemberDirectory) -> Self {
        let member = entry.by.as_ref().filter(|_| entry.by_type != Some(ApproverKind::User));
        let by_name = member.map(|id| people.name(id).to_owned());
        let what = people.replace_ids_with_names(&tasks::log::line(&entry));
        Self { entry, by_name, what }
    }
}

impl Entry for Row {
    const HEAD: [&'static str; 4] = ["TIME", "TRANSACTION", "BY", "WHAT"];

    fn row(&self) -> [String; 4] {
        let by = self.by_name.as_ref().or(self.entry.by.as_ref()).cloned();
        [
            self.entry.time.map_or_else(|| "-".into(), format_minute),
            self.entry.transaction_id.clone(),
            by.unwrap_or_else(|| actor(&self.entry).into()),
            self.what.clone(),
        ]
    }
}

pub(crate) async fn run(args: &LogArgs, context: &Context) -> Result {
    let mut filter = LogFilter::default();
    let contract = args.contract.as_ref().or(args.id.as_ref());
    filter.contract = contract.cloned();
    filter.since = args.since.map(Since::unix_time);
    let mut left = match args.count {
        Some(count) => usize::try_from(count).unwrap_or(usize::MAX),
        None if args.since.is_some() => usize::MAX,
        None => DEFAULT_COUNT,
    };
    context
        .online(async |session| {
            let people = session.people().await?;
            let mut pages = session.log(&filter)?;
            let mut grants = tasks::log::Grants::read(session, &filter, people.names()).await?;
            let mut listing = ListPrinter::new(context.output);
            while left > 0
                && let Some(page) = grants.merge(pages.next().await?)
            {
                let rows: Vec<Row> = page.into_iter().take(left).map(|entry| Row::new(entry, &people)).collect();
                left -= rows.len();
                listing.page(&rows)?;
            }
            if let Some(contract) = contract.filter(|_| listing.is_empty()) {
                require_contract(contract, session).await?;
            }
            Ok(listing.end("no activity in this period")?)
        })
        .await
}

/// Returns a label for the actor of an entry that no member or user caused.
fn actor(entry: &LogEntry) -> &'static str {
    match &*entry.kind {
        "release" | "charge" | "question" | "result" | "event" | "delegation" => "(clean room)",
        "statement" => "(publisher)",
        _ => "-",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_parses_durations_and_dates() {
        for (text, since) in [
            ("30m", Since::Ago(1800)),
            ("12h", Since::Ago(43200)),
            ("7d", Since::Ago(604_800)),
            ("2w", Since::Ago(1_209_600)),
            ("2023-11-14", Since::At(1_699_920_000)),
        ] {
            assert_eq!(text.parse(), Ok(since), "{text}");
        }
        for bad in ["", "d", "7", "-7d", "7 d", "7y", "7dé", "2023-13-01", "yesterday", "99999999999d"] {
            assert!(bad.parse::<Since>().unwrap_err().contains("such as 7d"), "{bad}");
        }
    }
}
