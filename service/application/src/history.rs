//! History of one key of a public table: its committed writes, page by page (D22).

mod authors;

use std::str::FromStr;

use bytes::Bytes;
use handler::{ApiError, Caller, Input, Output, Query, Result};
pub use kv::Keys;
use kv::{Tx, TxId, WriteSet};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value};

use crate::records::{self, add_some};

/// Most writes on a page, even if a request allows more.
const MAX_PER_PAGE: usize = 2000;

/// Default for the number of seqnos that a page covers.
const DEFAULT_PER_PAGE: u64 = 2000;

/// An endpoint for the history of a key, which can be read page by page or followed.
pub struct HistoryEndpoint {
    /// Returns the table and the key that a request refers to.
    pub location: fn(&Input) -> (String, Vec<u8>),
    /// Responds with writes of that key. `input.committed` is the last committed transaction.
    pub respond: fn(&mut Tx, &Caller, &Input, &dyn WriteHistory) -> Result<Output, HistoryError>,
    /// Converts a write to an entry of the response, as the caller may read it.
    pub entry: fn(&mut Tx, &Caller, &Input, &Write) -> Result<Value>,
    /// Describes the response, a [`HistoryPage`].
    pub body: fn(&mut SchemaGenerator) -> Option<Schema>,
}

/// One page of a history.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "{T}History")]
pub struct HistoryPage<T> {
    /// The entries, in ledger order.
    pub value: Vec<T>,
    /// The path of the next page.
    #[serde(rename = "nextLink", skip_serializing_if = "Option::is_none")]
    pub next_link: Option<String>,
}

/// Answers from the state and from any committed transactions.
pub type LedgerHandler =
    &'static (dyn Fn(&mut Tx, &Caller, &Input, &dyn LedgerHistory) -> Result<Output, HistoryError> + Send + Sync);

/// As [`LedgerHandler`], with a `T`.
pub type LedgerAnswers<T> = fn(&mut Tx, &Caller, &Input, &dyn LedgerHistory) -> Result<Output<T>, HistoryError>;

/// A committed write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Write {
    /// View of the transaction.
    pub view: u64,
    /// Seqno of the transaction.
    pub seqno: u64,
    /// The written value; empty for a removal.
    pub value: Bytes,
    /// Time of the transaction; see [`Transaction::time`].
    pub time: Option<i64>,
    /// The ledger entry of the transaction.
    pub entry: Bytes,
}

/// A committed transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transaction {
    /// Transaction id.
    pub tx_id: TxId,
    /// Time of the signature that covers the transaction, in seconds since 1970, by the clock of the node; `None` if it is
    /// unknown.
    pub time: Option<i64>,
    /// Writes to public tables.
    pub writes: WriteSet,
}

/// Search for transactions by the keys that they write.
pub struct Search<'a> {
    /// Last seqno.
    pub to: u64,
    /// Earliest time, in seconds since 1970.
    pub since: Option<i64>,
    /// Maximum number of transactions.
    pub at_most: usize,
    /// Returns the selected keys of a table.
    pub keys: &'a (dyn Fn(&str) -> Keys<'a> + Sync),
}

/// Lookup of committed transactions.
pub trait LedgerHistory {
    /// Returns the time of a transaction; `None` if it is unknown or not indexed yet.
    fn time(&self, seqno: u64) -> Option<i64>;

    /// Returns transactions in the given order: at least one, and fewer than all if they are large.
    ///
    /// # Errors
    /// If they cannot be read.
    fn transactions(&self, seqnos: &[u64]) -> Result<Vec<Transaction>, HistoryError>;

    /// Returns the selected transactions, newest first, and the seqno of the next one: at least one transaction, unless
    /// there is none, and fewer than `at_most` if they are large.
    ///
    /// # Errors
    /// If they cannot be read.
    fn search(&self, search: &Search<'_>) -> Result<(Vec<Transaction>, Option<u64>), HistoryError>;
}

/// Committed writes of one key, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Page {
    /// At least one write, unless the range has none.
    pub writes: Vec<Write>,
    /// Seqno of the first write in the range that did not fit.
    pub next: Option<u64>,
}

/// Why the history of a key cannot be returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryError {
    /// The request is refused, or the ledger cannot be read.
    Refused(ApiError),
    /// The ledger is still being indexed.
    NotIndexed {
        /// Indexed transactions.
        done: u64,
        /// All transactions to index.
        total: u64,
    },
}

/// Lookup of the committed writes of one key.
pub trait WriteHistory {
    /// Returns the seqno of the last write.
    ///
    /// # Errors
    /// If the lookup fails.
    fn last(&self) -> Result<Option<u64>, HistoryError>;

    /// Returns the seqno of the first write between two seqnos, both included.
    ///
    /// # Errors
    /// If the lookup fails.
    fn first(&self, from: u64, to: u64) -> Result<Option<u64>, HistoryError>;

    /// Returns the writes between two seqnos, both included: `at_most` of them, fewer if they are large.
    ///
    /// # Errors
    /// If they cannot be read.
    fn page(&self, from: u64, to: u64, at_most: usize) -> Result<Page, HistoryError>;
}

/// Responds with a page of the requested range, `{value, nextLink?}`; see [`read_page`].
///
/// # Errors
/// As [`read_page`], and those of `entry`.
pub(crate) fn respond_page(
    input: &Input,
    writes: &dyn WriteHistory,
    entry: impl Fn(&Write) -> Result<Value>,
    path: &str,
    more: &str,
) -> Result<Output, HistoryError> {
    let page = read_page(input, writes, path, more)?;
    let entries: Result<Vec<Value>> = page.value.iter().map(entry).collect();
    let mut body = Map::new();
    body.insert("value".into(), entries?.into());
    add_some(&mut body, "nextLink", page.next_link);
    Ok(Output::json(&Value::Object(body)))
}

/// Returns a page of the requested range, without removals.
///
/// A page covers at most the requested number of seqnos, counted from the first write in the range, so a page is empty only if
/// the range is (D22). The link leads to `path`, with the parameters `more` after those of the range.
///
/// # Errors
/// 400 `InvalidQueryParameterValue` that names the parameter (D4); an error of the ledger.
pub(crate) fn read_page(
    input: &Input,
    writes: &dyn WriteHistory,
    path: &str,
    more: &str,
) -> Result<HistoryPage<Write>, HistoryError> {
    let range = Range::parse(&input.query, writes.last()?, input.committed.seqno)?;
    let Page { mut writes, next } = read(writes, &range)?;
    writes.retain(|write| !write.value.is_empty());
    Ok(HistoryPage {
        value: writes,
        next_link: next.map(|next| format!("{path}?{}{more}", range.next_query(next))),
    })
}

/// Returns a record with the transaction that wrote it, as an entry of a page.
pub(crate) fn recorded(table: &str, write: &Write) -> Result<Value> {
    let transaction = format!("{}.{}", write.view, write.seqno);
    let mut entry = Map::from_iter([("seqno".to_owned(), write.seqno.into())]);
    entry.insert("transactionId".into(), transaction.into());
    if let Value::Object(record) = records::parse(table, &write.value)? {
        entry.extend(record);
    }
    Ok(entry.into())
}

/// Reads the page that begins with the first write in the range.
fn read(writes: &dyn WriteHistory, range: &Range) -> Result<Page, HistoryError> {
    let Some(first) = writes.first(range.from, range.to)? else {
        return Ok(Page::default());
    };
    let end = range.page_end(first);
    let page = writes.page(first, end, MAX_PER_PAGE)?;
    if page.next.is_some() || end == range.to {
        return Ok(page);
    }
    Ok(Page {
        next: writes.first(end.saturating_add(1), range.to)?,
        ..page
    })
}

/// Percent-encodes a part of a link, except unreserved characters. `%` is kept: path parameters are still encoded.
pub(crate) fn encode(part: &str) -> String {
    let mut out = String::with_capacity(part.len());
    for byte in part.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'%' => out.push(byte.into()),
            _ => out.push_str(&format!("%{byte:02X}")),
        }
    }
    out
}

impl From<ApiError> for HistoryError {
    fn from(why: ApiError) -> Self {
        Self::Refused(why)
    }
}

/// Parses a record of an earlier transaction; an invalid one is `null`.
pub(crate) fn parsed(record: &[u8]) -> Value {
    serde_json::from_slice(record).unwrap_or_default()
}

// Ranges of a request.

/// The seqnos that a request selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Range {
    from: u64,
    /// Inclusive.
    to: u64,
    /// Requested number of seqnos for each page.
    per_page: Option<u64>,
}

impl Range {
    /// Parses the query parameters. By default the range ends with the last write of the key, or with the last committed
    /// transaction if the key was never written.
    fn parse(query: &Query, last_write: Option<u64>, committed: u64) -> Result<Self> {
        let from = parameter(query, "from_seqno")?.unwrap_or(1);
        let to = parameter(query, "to_seqno")?.unwrap_or(last_write.unwrap_or(committed));
        let per_page = parameter(query, "max_seqno_per_page")?;
        for (name, value) in [("from_seqno", Some(from)), ("max_seqno_per_page", per_page)] {
            if value == Some(0) {
                return Err(wrong(&format!("{name} must be at least 1")));
            }
        }
        if to < from {
            return Err(wrong("to_seqno must be >= from_seqno"));
        }
        if to > committed {
            return Err(wrong(&format!(
                "End of range must be committed: to_seqno is {to}, but the last committed seqno is {committed}"
            )));
        }
        Ok(Self { from, to, per_page })
    }

    /// Returns the last seqno of the page that begins at `begin`.
    fn page_end(&self, begin: u64) -> u64 {
        let length = self.per_page.unwrap_or(DEFAULT_PER_PAGE);
        begin.saturating_add(length - 1).min(self.to)
    }

    /// Returns the query of the page that begins at `from`, with all parameters of this request.
    fn next_query(&self, from: u64) -> String {
        let per_page = self
            .per_page
            .map(|count| format!("&max_seqno_per_page={count}"))
            .unwrap_or_default();
        format!("from_seqno={from}&to_seqno={}{per_page}", self.to)
    }
}

/// Refuses a query parameter.
pub(crate) fn wrong(message: &str) -> ApiError {
    ApiError::bad_request("InvalidQueryParameterValue", message)
}

/// Returns a number in the query; `None` if it is absent or empty.
pub(crate) fn number<T: FromStr>(input: &Input, name: &str) -> Result<Option<T>> {
    let text = input.query.get(name).filter(|text| !text.is_empty());
    let parsed = text.map(|text| text.parse().map_err(|_| wrong(&format!("{name} is not an integer"))));
    parsed.transpose()
}

/// Returns the `limit` in the query, from 1 to `most`.
pub(crate) fn page_size(input: &Input, default: usize, most: usize) -> Result<usize> {
    let limit = number(input, "limit")?.unwrap_or(default);
    if !(1..=most).contains(&limit) {
        return Err(wrong(&format!("limit must be between 1 and {most}")));
    }
    Ok(limit)
}

/// Parses a number like `parseInt` of JavaScript, which ignores text after the digits. An empty value counts as absent.
fn parameter(query: &Query, name: &str) -> Result<Option<u64>> {
    let Some(text) = query.get(name).map(str::trim_start).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let digits: &str = text
        .split(|digit: char| !digit.is_ascii_digit())
        .next()
        .unwrap_or_default();
    digits
        .parse()
        .map(Some)
        .map_err(|_| wrong(&format!("{name} is not an integer")))
}

#[cfg(test)]
pub(crate) mod tests;
