//! Reads paginated lists.

use std::{collections::BTreeSet, marker::PhantomData};

use connection::{concurrent::join_all, path};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{ClientError, RefusalCause, Result, Service};

/// Number of records to request per page when reading a whole list. This is the service's maximum.
pub(crate) const FULL_PAGE: &str = "1000";

/// Maximum number of IDs in one request, which keeps the request line short.
const IDS_PER_REQUEST: usize = 32;

/// Number of IDs above which reading the whole list takes fewer requests than selecting them.
const MAX_SELECTED_IDS: usize = 320;

/// One page of a list, newest first.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListPage<T> {
    /// The records on this page.
    pub items: Vec<T>,
    /// The number of records in the whole list.
    pub total: usize,
    /// The cursor that selects the next page, or `None` on the last page.
    pub next: Option<String>,
}

impl<T> Default for ListPage<T> {
    fn default() -> Self {
        Self { items: Vec::new(), total: 0, next: None }
    }
}

impl Service {
    /// Requests one page of a list, newest first. `list` is the list's path with any query parameters of its own.
    pub(crate) async fn newest_page<T: DeserializeOwned>(
        &self,
        list: &str,
        (limit, after): (usize, Option<&str>),
        what: &'static str,
    ) -> Result<ListPage<T>> {
        let limit = limit.to_string();
        let query = [("limit", Some(&*limit)), ("order", Some("newest")), ("after", after)];
        let page: Page<T> = self.fetch(&with_query(list, &query)?, what).await?;
        let total = page.total.ok_or_else(|| ClientError::malformed(what, "the total is missing"))?;
        let cursor = |link: String| {
            let cursor = link.split(['?', '&']).find_map(|pair| pair.strip_prefix("after="));
            cursor.map(str::to_owned)
        };
        Ok(ListPage { items: page.value, total, next: page.next_link.and_then(cursor) })
    }

    /// Returns the records of a list that have the given IDs. `id_of` returns a record's ID.
    pub(crate) async fn select_ids<T: DeserializeOwned>(
        &self,
        list: &str,
        ids: &[&str],
        id_of: fn(&T) -> &str,
        what: &'static str,
    ) -> Result<Vec<T>> {
        let wanted: BTreeSet<&str> = ids.iter().copied().collect();
        let is_wanted = |record: &T| wanted.contains(id_of(record));
        let is_selectable = |id: &&str| path::segment("record", id).is_ok() && !id.contains(',');
        let mut selections = Vec::new();
        if wanted.len() <= MAX_SELECTED_IDS && wanted.iter().all(is_selectable) {
            let ids = Vec::from_iter(wanted.iter().copied());
            selections.extend(ids.chunks(IDS_PER_REQUEST).map(|some| Some(some.join(","))));
        } else {
            selections.push(None);
        }
        let mut reads = Vec::new();
        for selection in &selections {
            reads.push(Pages::new(self, with_query(list, &[("ids", selection.as_deref())])?, what).all());
        }
        let lists: Vec<Result<Vec<T>>> = join_all(reads).await;
        let mut found = Vec::new();
        for listed in lists {
            found.extend(listed?.into_iter().filter(is_wanted));
        }
        Ok(found)
    }
}

/// Appends query parameters to a path that may already have some.
fn with_query(list: &str, parameters: &[(&'static str, Option<&str>)]) -> Result<String> {
    let query = path::query(parameters)?;
    let separator = if list.contains('?') { "&" } else { "?" };
    Ok(format!("{list}{}", query.replacen('?', separator, 1)))
}

/// A paginated list, oldest entries first. Pages are fetched on demand.
#[derive(Debug)]
pub struct Pages<'a, T> {
    pub(super) service: &'a Service,
    what: &'static str,
    /// Path of the next page, or `None` after the last page.
    pub(super) next: Option<String>,
    /// Whether the range is open-ended. The service responds with 400 if such a range starts after the last entry,
    /// which is then treated as an empty page.
    has_no_end: bool,
    entries: PhantomData<fn() -> T>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", bound = "T: DeserializeOwned")]
struct Page<T> {
    value: Vec<T>,
    #[serde(default)]
    next_link: Option<String>,
    #[serde(default)]
    total: Option<usize>,
}

impl<'a, T: DeserializeOwned> Pages<'a, T> {
    pub(crate) fn new(service: &'a Service, first: String, what: &'static str) -> Self {
        Self { service, what, next: Some(first), has_no_end: false, entries: PhantomData }
    }

    /// Sets whether the range is open-ended. An open-ended range that starts after the last entry is empty rather than
    /// an error.
    pub(super) fn with_open_end(self, has_no_end: bool) -> Self {
        Self { has_no_end, ..self }
    }

    /// Fetches the entries of the next page, which may be empty. Returns `None` after the last page.
    ///
    /// # Errors
    /// [`ClientError::NotYet`] while the service rebuilds its index.
    pub async fn next(&mut self) -> Result<Option<Vec<T>>> {
        let Some(path) = self.next.take() else { return Ok(None) };
        let answer = match self.service.get_when_available(&path, self.what).await {
            // The service refuses an open-ended range that starts after its last transaction. Treat that as the end of
            // the list.
            Err(refusal) if self.has_no_end && refusal.cause() == Some(RefusalCause::EmptyRange) => return Ok(None),
            answer => answer?,
        };
        let page: Page<T> = answer.json(self.what)?;
        if page.next_link.as_ref().is_some_and(|next| *next == path || !next.starts_with('/')) {
            return Err(ClientError::malformed(self.what, "the link to the next page is invalid"));
        }
        self.next = page.next_link;
        Ok(Some(page.value))
    }

    /// Fetches all remaining pages and collects their entries.
    ///
    /// # Errors
    /// Any error from [`Self::next`].
    pub async fn all(mut self) -> Result<Vec<T>> {
        let mut all = Vec::new();
        while let Some(page) = self.next().await? {
            all.extend(page);
        }
        Ok(all)
    }
}
