//! Decides in which form a run's file or log is displayed, and divides tables and texts into pages.
//!
//! Sizes on the screen are estimated in lines. A line stands for a bounded number of bytes or pixels, so a limit on
//! lines also limits the work that a hostile file can cause in the browser.

pub(crate) mod image;

use std::{io::Read as _, ops::Range};

use tasks::jobs::output::Entry;

use image::{Image, ImageError};

/// Maximum height of one page of a table or text, in lines.
pub(crate) const PAGE_LINES: usize = 100;

/// Maximum height of an excerpt, in lines.
const EXCERPT_LINES: usize = 10;

/// The number of bytes that count as one line of a text, of a table cell and of a whole table row.
const TEXT_LINE_BYTES: usize = 80;
const CELL_LINE_BYTES: usize = 40;
const ROW_LINE_BYTES: usize = 320;

/// A CSV file with more columns is shown as text, which needs far less markup.
const MAX_COLUMNS: usize = 40;

#[derive(Debug)]
pub(crate) enum Layout {
    Text(Pages),
    /// CSV with rows of equal length. The pages cover the rows after the header.
    Table {
        header: Span,
        pages: Pages,
    },
    Image(Image),
    /// The entry cannot be displayed, for this reason.
    Unsupported(ImageError),
}

/// Consecutive lines or rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) bytes: Range<usize>,
    /// The numbers of the first and last line or row, from 1. A long line can continue in the next span.
    pub(crate) first: usize,
    pub(crate) last: usize,
    pub(crate) height: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Pages {
    pub(crate) all: Vec<Span>,
    /// The start of the first page.
    pub(crate) excerpt: Span,
}

impl Layout {
    /// Lays out an entry whose preview holds its whole content.
    pub(crate) fn new(entry: &Entry) -> Self {
        let content = entry.preview.as_slice();
        let is_log = entry.name() == entry.path;
        if !is_log && entry.text().is_none() {
            return Image::parse(content).map_or_else(Self::Unsupported, |(image, _)| Self::Image(image));
        }
        let is_csv = entry.path.to_ascii_lowercase().ends_with(".csv");
        let table = is_csv.then(|| table_layout(content)).flatten();
        table.unwrap_or_else(|| Self::Text(text_pages(content)))
    }

    pub(crate) fn pages(&self) -> &[Span] {
        match self {
            Self::Text(pages) | Self::Table { pages, .. } => &pages.all,
            Self::Image(_) | Self::Unsupported(_) => &[],
        }
    }
}

impl Span {
    fn new(bytes: Range<usize>, number: usize, height: usize) -> Self {
        Self { bytes, first: number, last: number, height }
    }
}

impl Pages {
    fn push(&mut self, next: Span) {
        match self.all.last_mut() {
            Some(page) if page.height + next.height <= PAGE_LINES => {
                page.bytes.end = next.bytes.end;
                page.last = next.last;
                page.height += next.height;
            }
            _ => self.all.push(next),
        }
        if let [page] = self.all.as_slice()
            && (page.height <= EXCERPT_LINES || self.excerpt.height == 0)
        {
            self.excerpt = page.clone();
        }
    }
}

fn text_pages(content: &[u8]) -> Pages {
    let mut pages = Pages::default();
    let mut start = 0;
    let is_boundary = |at: &usize| content.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80 && *byte != b'\n');
    for (line, number) in content.split_inclusive(|byte| *byte == b'\n').zip(1..) {
        let line_end = start + line.len();
        while start < line_end {
            // Cut a long line between two characters, and not inside its line ending.
            let end = match start + EXCERPT_LINES * TEXT_LINE_BYTES {
                limit if limit < line_end => (limit - 4..=limit).rfind(is_boundary).unwrap_or(limit),
                _ => line_end,
            };
            pages.push(Span::new(start..end, number, (end - start).div_ceil(TEXT_LINE_BYTES)));
            start = end;
        }
    }
    pages
}

/// Returns `None` if the CSV has no rows, its rows differ in length, or a row does not fit on a page.
fn table_layout(content: &[u8]) -> Option<Layout> {
    // The limit applies to each row, and bounds the memory that the parser allocates for its fields.
    let limit = (PAGE_LINES * ROW_LINE_BYTES + 1) as u64;
    let source = content.take(limit);
    let mut reader = csv::ReaderBuilder::new().has_headers(false).from_reader(source);
    let mut record = csv::ByteRecord::new();
    let mut header = Span::default();
    let mut pages = Pages::default();
    let (mut start, mut number) = (0, 0);
    while reader.read_byte_record(&mut record).ok()? {
        let end = usize::try_from(reader.position().byte()).ok()?;
        let tallest = record.iter().map(cell_height).max()?;
        let height = tallest.max((end - start).div_ceil(ROW_LINE_BYTES));
        if record.len() > MAX_COLUMNS || height > PAGE_LINES {
            return None;
        }
        match Span::new(start..end, number, height) {
            row if number == 0 => header = row,
            row => pages.push(row),
        }
        (start, number) = (end, number + 1);
        reader.get_mut().set_limit(limit);
    }
    // Only the rest of a line ending and one blank line can follow the last row.
    pages.all.last_mut().filter(|_| content.len() - start <= 3)?.bytes.end = content.len();
    Some(Layout::Table { header, pages })
}

fn cell_height(cell: &[u8]) -> usize {
    let lines = cell.split(|byte| *byte == b'\n');
    lines.map(|line| line.len().div_ceil(CELL_LINE_BYTES).max(1)).sum()
}
