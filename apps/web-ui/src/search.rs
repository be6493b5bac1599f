//! Keyword search and pagination for long lists.

use serde::Deserialize;

const PER_PAGE: usize = 25;

/// URL query parameters of a searchable, paginated list.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Search {
    /// Search words. An item must contain all of them, in any order.
    pub(crate) find: String,
    /// Page number, starting at 1.
    pub(crate) page: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SearchResults<T> {
    pub(crate) items: Vec<T>,
    /// Total number of matching items across all pages.
    pub(crate) found: usize,
    pub(crate) pages: usize,
}

impl Search {
    /// Filters the items and returns the requested page. An out-of-range page number is clamped to the nearest page.
    pub(crate) fn select<T>(&mut self, all: impl Iterator<Item = T>, name: impl Fn(&T) -> &str) -> SearchResults<T> {
        let matching = self.matching(all, name);
        self.paginate(matching)
    }

    /// Returns the items that contain every search word. `name` returns the searchable text of an item.
    pub(crate) fn matching<T>(&self, all: impl Iterator<Item = T>, name: impl Fn(&T) -> &str) -> Vec<T> {
        let words: Vec<String> = self.find.split_whitespace().map(str::to_lowercase).collect();
        let has_words = |item: &T| {
            let name = name(item).to_lowercase();
            words.iter().all(|word| name.contains(word.as_str()))
        };
        all.filter(has_words).collect()
    }

    /// Returns the requested page of `matching`, using the default page size.
    pub(crate) fn paginate<T>(&mut self, matching: Vec<T>) -> SearchResults<T> {
        self.paginate_with_size(matching, PER_PAGE)
    }

    /// Returns the requested page of `matching`, with `rows` items per page.
    pub(crate) fn paginate_with_size<T>(&mut self, matching: Vec<T>, rows: usize) -> SearchResults<T> {
        let found = matching.len();
        let pages = found.div_ceil(rows).max(1);
        self.page = self.page.clamp(1, pages);
        let first = (self.page - 1) * rows;
        let items = matching.into_iter().skip(first).take(rows).collect();
        SearchResults { items, found, pages }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_filters_by_words_and_paginates() {
        let names: Vec<String> = (0..60).map(|n| format!("Falls-in-{n:02}")).collect();
        let select = |find: &str, page| {
            let mut search = Search { find: find.into(), page };
            let SearchResults { items, found, pages } = search.select(names.iter(), |name| name.as_str());
            (items.first().map(|name| name.as_str()), items.len(), found, pages, search.page)
        };
        assert_eq!(select("", 0), (Some("Falls-in-00"), 25, 60, 3, 1));
        assert_eq!(select("", 9), (Some("Falls-in-50"), 10, 60, 3, 3));
        assert_eq!(select("1 FALLS", 1), (Some("Falls-in-01"), 15, 15, 1, 1));
        assert_eq!(select("other", 2), (None, 0, 0, 1, 1));
    }
}
