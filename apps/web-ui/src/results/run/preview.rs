//! Decides how much of a run's files and logs a page shows, and in which form.
//!
//! A reviewer who approves an output releases all of it. A preview therefore never omits anything silently: it shows a
//! prefix of the content, and reports the prefix's length.

use std::borrow::Cow;

use workflows::jobs::output::Entry;

/// Maximum number of bytes previewed on one page. It exceeds the largest output that the service stores.
const MAX_PAGE_BYTES: usize = 512 << 10;

/// A CSV file with more columns or cells is shown as text, which needs far less markup.
const MAX_COLUMNS: usize = 40;
const MAX_CELLS: usize = 10_000;

/// The part of a file or log that a page shows.
#[derive(Debug)]
pub(super) struct Preview<'a> {
    pub(super) entry: &'a Entry,
    /// The entry's position among all entries, which identifies it in URLs.
    pub(super) index: usize,
    /// Number of bytes at the start of the entry that `content` covers.
    pub(super) shown_bytes: u64,
    pub(super) content: PreviewContent,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PreviewContent {
    Text(String),
    Table {
        header: Vec<String>,
        rows: Vec<Vec<String>>,
    },
    /// The entry is not text.
    Binary,
    /// The entry is empty, or the page has no room for it.
    Nothing,
}

impl Preview<'_> {
    pub(super) fn is_complete(&self) -> bool {
        self.shown_bytes == self.entry.size
    }
}

/// Previews the entries in order, until the page is full.
pub(super) fn previews<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Preview<'a>> {
    let mut room = MAX_PAGE_BYTES;
    let preview = |(index, entry)| {
        let (shown, content) = preview(entry, room);
        room -= shown;
        Preview {
            entry,
            index,
            shown_bytes: shown as u64,
            content,
        }
    };
    entries.enumerate().map(preview).collect()
}

/// Previews at most `room` bytes of an entry, and returns their number.
fn preview(entry: &Entry, room: usize) -> (usize, PreviewContent) {
    let is_log = entry.name() == entry.path;
    let bytes = match entry.text() {
        Some(text) => text
            .get(..text.floor_char_boundary(room))
            .unwrap_or_default()
            .as_bytes(),
        None if is_log => entry.preview.get(..room).unwrap_or(&entry.preview),
        None => return (0, PreviewContent::Binary),
    };
    if bytes.is_empty() {
        return (0, PreviewContent::Nothing);
    }
    if entry.path.to_ascii_lowercase().ends_with(".csv") {
        // A row that is cut off could be mistaken for a whole row with other values.
        let last_break = bytes.iter().rposition(|byte| *byte == b'\n');
        let whole_rows = match bytes.len() as u64 == entry.size {
            true => Some(bytes),
            false => last_break.and_then(|at| bytes.get(..=at)),
        };
        if let Some(shown) = whole_rows.and_then(|rows| Some((rows.len(), table(rows)?))) {
            return shown;
        }
    }
    (bytes.len(), PreviewContent::Text(as_text(bytes).replace("\r\n", "\n")))
}

/// Parses CSV, or returns `None` if it is too large for a table or its rows differ in length.
fn table(bytes: &[u8]) -> Option<PreviewContent> {
    let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(bytes);
    let mut rows: Vec<Vec<String>> = Vec::new();
    for record in reader.records() {
        let record = record.ok()?;
        if record.len() > MAX_COLUMNS || (rows.len() + 1) * record.len() > MAX_CELLS {
            return None;
        }
        rows.push(record.iter().map(str::to_owned).collect());
    }
    let mut rows = rows.into_iter();
    Some(PreviewContent::Table {
        header: rows.next()?,
        rows: rows.collect(),
    })
}

/// Decodes UTF-8. Invalid bytes become escapes such as `\xff`, because a replacement character would hide their values.
fn as_text(bytes: &[u8]) -> String {
    let parts = bytes.utf8_chunks().flat_map(|chunk| {
        let invalid = chunk.invalid().escape_ascii().to_string();
        [Cow::Borrowed(chunk.valid()), Cow::Owned(invalid)]
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(path: &str, preview: &[u8], omitted: u64) -> Entry {
        Entry {
            path: path.into(),
            size: preview.len() as u64 + omitted,
            preview: preview.into(),
        }
    }

    #[test]
    fn preview_reports_how_many_bytes_it_shows() {
        let text = |text: &str| PreviewContent::Text(text.into());
        let table = |cell: &str| PreviewContent::Table {
            header: vec!["a".into(), "b".into()],
            rows: vec![vec!["1".into(), cell.into()]],
        };
        for (path, bytes, omitted, expected) in [
            ("outputs/a.CSV", &b"a,b\r\n1,\"x,\ny\""[..], 0, (13, table("x,\ny"))),
            ("outputs/a.csv", b"a,b\n1,2\n3,4", 5, (8, table("2"))),
            (
                "outputs/a.csv",
                b"a,b\n1,2,hidden\n",
                0,
                (15, text("a,b\n1,2,hidden\n")),
            ),
            ("outputs/a.txt", b"a\r\nb\rc\xc3", 1, (6, text("a\nb\rc"))),
            ("outputs/model.bin", b"a\xff", 0, (0, PreviewContent::Binary)),
            ("outputs/stdout.txt", b"a\0", 0, (0, PreviewContent::Binary)),
            ("stdout.txt", b"a\xff", 0, (2, text("a\\xff"))),
            ("stderr.txt", b"", 0, (0, PreviewContent::Nothing)),
        ] {
            assert_eq!(preview(&entry(path, bytes, omitted), 100), expected, "{path}");
        }
    }

    #[test]
    fn large_csv_is_shown_whole_as_text() {
        for content in [",".repeat(MAX_COLUMNS), "1\n".repeat(MAX_CELLS + 1)] {
            let shown = preview(&entry("outputs/a.csv", content.as_bytes(), 0), MAX_PAGE_BYTES);
            assert_eq!(shown, (content.len(), PreviewContent::Text(content)));
        }
    }

    #[test]
    fn entries_beyond_the_page_limit_are_marked_incomplete() {
        let large = entry("outputs/large.txt", &vec![b'a'; MAX_PAGE_BYTES - 3], 0);
        let small = entry("outputs/small.txt", "ééé".as_bytes(), 0);
        let shown = previews([&large, &small, &small].into_iter());
        let shown: Vec<_> = shown.iter().map(|one| (one.shown_bytes, one.is_complete())).collect();
        assert_eq!(shown, [(large.size, true), (2, false), (0, false)]);
    }
}
