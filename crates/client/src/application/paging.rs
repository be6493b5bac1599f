//! Reads paginated lists.

use std::marker::PhantomData;

use serde::{Deserialize, de::DeserializeOwned};

use crate::{ClientError, RefusalCause, Result, Service};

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
}

impl<'a, T: DeserializeOwned> Pages<'a, T> {
    pub(crate) fn new(service: &'a Service, first: String, what: &'static str) -> Self {
        Self {
            service,
            what,
            next: Some(first),
            has_no_end: false,
            entries: PhantomData,
        }
    }

    /// Sets whether the range is open-ended. An open-ended range that starts after the last entry is empty rather than
    /// an error.
    pub(super) fn with_open_end(self, has_no_end: bool) -> Self {
        Self { has_no_end, ..self }
    }

    /// Fetches the entries of the next page, which may be empty. Returns `None` after the last page.
    ///
    /// # Errors
    /// [`ClientError::NotYet`] while the service rebuilds its index, and the common request errors (see
    /// [`Service::application`]).
    pub async fn next(&mut self) -> Result<Option<Vec<T>>> {
        let Some(path) = self.next.take() else { return Ok(None) };
        let answer = match self.service.get_when_available(&path, self.what).await {
            // The service refuses an open-ended range that starts after its last transaction. Treat that as the end of
            // the list.
            Err(refusal) if self.has_no_end && refusal.cause() == Some(RefusalCause::EmptyRange) => return Ok(None),
            answer => answer?,
        };
        let page: Page<T> = answer.json(self.what)?;
        if page
            .next_link
            .as_ref()
            .is_some_and(|next| *next == path || !next.starts_with('/'))
        {
            return Err(ClientError::malformed(
                self.what,
                "the link to the next page is invalid",
            ));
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
