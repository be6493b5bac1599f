//! Lists and follows a contract's audit events and key releases.

use std::io;

use client::{Follow, Pages, Range, Update};
use process::{logging, signals::stop_requested};
use serde::{Serialize, de::DeserializeOwned};
use tasks::error::{Result, TaskError};

use crate::{
    context::{Context, Session},
    output::{Columns, Printer, visible, visible_in_json},
};

/// Options that select a range of entries.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct RangeArgs {
    /// First sequence number to include
    #[arg(long, value_name = "SEQNO")]
    from: Option<u64>,
    /// Last sequence number to include
    #[arg(long, value_name = "SEQNO")]
    to: Option<u64>,
}

/// Options for following new entries.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct FollowOptions {
    /// Sequence number to start from [default: show only new entries]
    #[arg(long, value_name = "SEQNO")]
    pub(crate) from: Option<u64>,
    /// Exit after this many entries
    #[arg(long, value_name = "NUMBER")]
    count: Option<u64>,
}

impl RangeArgs {
    pub(crate) fn range(self) -> Range {
        Range { from: self.from, to: self.to }
    }
}

/// An entry that is printed as a table row or as JSON.
pub(crate) trait Entry: Serialize {
    const HEAD: [&'static str; 4];
    fn row(&self) -> [String; 4];
}

/// Prints entries one page at a time, so that memory use does not grow with the list. `none` is the message for an
/// empty list. After an error, the JSON array is left unterminated so that a partial list fails to parse.
pub(crate) async fn list<T: Entry + DeserializeOwned>(
    mut pages: Pages<'_, T>,
    contract: &str,
    none: &str,
    session: &Session,
    context: &Context,
) -> Result {
    let mut listing = ListPrinter::new(context.output);
    while let Some(page) = pages.next().await? {
        listing.page(&page)?;
    }
    if listing.is_empty {
        require_contract(contract, session).await?;
    }
    Ok(listing.end(none)?)
}

/// Prints a list incrementally, as a table or as a JSON array with one entry per line.
pub(crate) struct ListPrinter {
    output: Printer,
    columns: Columns,
    is_empty: bool,
}

impl ListPrinter {
    pub(crate) fn new(output: Printer) -> Self {
        Self { output, columns: Columns::default(), is_empty: true }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty
    }

    pub(crate) fn page<T: Entry>(&mut self, entries: &[T]) -> io::Result<()> {
        if self.output.is_json() {
            return entries.iter().try_for_each(|entry| {
                let before = if std::mem::take(&mut self.is_empty) { "[" } else { "," };
                self.output.part(format!("{before}\n  {}", visible_in_json(&serde_json::to_string(entry)?)))
            });
        }
        let rows: Vec<_> = entries.iter().map(Entry::row).collect();
        rows.iter().for_each(|row| self.columns.fit(row));
        let is_first = !rows.is_empty() && std::mem::take(&mut self.is_empty);
        let head = is_first.then(|| T::HEAD.map(str::to_owned));
        head.into_iter().chain(rows).try_for_each(|row| self.output.row(visible(&self.columns.line(row))))
    }

    /// Finishes the list. If the list is empty, prints `none` (or `[]` for JSON).
    pub(crate) fn end(self, none: &str) -> io::Result<()> {
        match (self.output.is_json(), self.is_empty) {
            (true, true) => self.output.line("[]"),
            (true, false) => self.output.line("\n]"),
            (false, true) => self.output.line(visible(none)),
            (false, false) => Ok(()),
        }
    }
}

/// Returns an error if the contract does not exist, to distinguish a missing contract from an empty list.
pub(crate) async fn require_contract(contract: &str, session: &Session) -> Result {
    Ok(session.contract(contract).await.map(drop)?)
}

/// Prints a note if the contract does not exist. A contract's resources appear empty for any ID, so a misspelt ID would
/// otherwise go unnoticed.
pub(crate) async fn note_missing_contract(contract: &str, session: &Session, context: &Context) -> Result {
    match require_contract(contract, session).await {
        Err(why) if why.is_contract_not_found() => {
            context.remark(&format!(
                "note: contract {contract} does not exist. To list contracts, run `cgs contract list`"
            ));
            Ok(())
        }
        found => found,
    }
}

/// Prints entries as they arrive, as JSON with one document per line, or as table rows.
pub(crate) async fn follow<T: Entry + DeserializeOwned>(
    mut entries: Follow<'_, T>,
    how: FollowOptions,
    context: &Context,
) -> Result {
    // Detach logging, so that entries keep being printed even if standard error is not being read.
    logging::detach();
    let mut columns = Columns::default();
    if !context.output.is_json() {
        context.output.line(columns.line(T::HEAD.map(str::to_owned)))?;
    }
    let mut left = how.count.unwrap_or(u64::MAX);
    while left > 0 {
        let update = tokio::select! {
            update = entries.next() => update?,
            interrupted = stop_requested() => {
                interrupted?;
                return Err(TaskError::Interrupted);
            }
        };
        match update {
            Update::Entry(entry) => {
                context.output.entry(&entry, || columns.line(entry.row()))?;
                left -= 1;
            }
            Update::Lost(why) => context.note(format!("connection lost, reconnecting: {why}")),
        }
    }
    Ok(())
}
