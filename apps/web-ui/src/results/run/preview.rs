//! Renders a part of a run's file or log, and decides how much of each one the run's page shows.
//!
//! A reviewer who approves an output releases all of it. A preview therefore always says what it omits.

use std::borrow::Cow;

use askama::Template;
use tasks::jobs::output::Entry;

use crate::{
    output_layout::{
        Layout, PAGE_LINES, Span,
        image::{self, Image, ImageError},
    },
    text::count,
};

/// Maximum height of all previews on the run's page, in lines.
const OVERVIEW_LINES: usize = 5 * PAGE_LINES;

/// The height to which the stylesheet limits an image, in lines.
const IMAGE_LINES: usize = 20;

/// The part of a file or log that a page shows.
#[derive(Debug, Template)]
#[template(path = "results/preview.html")]
pub(super) struct Preview<'a> {
    pub(super) entry: &'a Entry,
    layout: &'a Layout,
    /// The entry's position among all entries.
    pub(super) index: usize,
    /// The entry's download URL.
    pub(super) address: String,
    /// The lines or rows that `content` covers.
    span: Span,
    content: PreviewContent<'a>,
}

#[derive(Debug, PartialEq, Eq)]
enum PreviewContent<'a> {
    Text(String),
    Table {
        header: Vec<String>,
        rows: Vec<Vec<String>>,
    },
    Image(&'a Image),
    Unsupported(ImageError),
    /// The entry is empty, or the page has no room for it.
    Nothing,
}

impl<'a> Preview<'a> {
    /// Previews an entry of the result with the URL `result`. A text or table also needs [`Self::with_span`].
    pub(super) fn new(result: &str, index: usize, entry: &'a Entry, layout: &'a Layout) -> Self {
        Self {
            entry,
            layout,
            index,
            address: format!("{result}/files/{index}"),
            span: Span::default(),
            content: match layout {
                Layout::Image(image) => PreviewContent::Image(image),
                Layout::Unsupported(why) => PreviewContent::Unsupported(*why),
                Layout::Text(_) | Layout::Table { .. } => PreviewContent::Nothing,
            },
        }
    }

    /// Shows the lines or rows of `span`, whose content is `bytes`.
    pub(super) fn with_span(self, span: &Span, bytes: &[u8]) -> Self {
        let header = match self.layout {
            Layout::Table { header, .. } => self.entry.preview.get(header.bytes.clone()),
            _ => None,
        };
        let table = header.and_then(|header| table(&[header, bytes].concat()));
        Self {
            span: span.clone(),
            content: table.unwrap_or_else(|| PreviewContent::Text(as_text(bytes).replace("\r\n", "\n"))),
            ..self
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        match self.content {
            PreviewContent::Image(image) => image.omitted_metadata_bytes() + image.trailing_bytes == 0,
            PreviewContent::Nothing | PreviewContent::Unsupported(_) => self.entry.size == 0,
            PreviewContent::Text(_) | PreviewContent::Table { .. } => self.page_count() == 1,
        }
    }

    pub(super) fn is_image(&self) -> bool {
        matches!(self.layout, Layout::Image(_))
    }

    pub(super) fn page_count(&self) -> usize {
        self.layout.pages().len().max(1)
    }

    /// Returns the text of the link to the entry's own pages, if they show more than this preview.
    pub(super) fn link_text(&self) -> Option<String> {
        match self.page_count() {
            1 => (self.content == PreviewContent::Nothing && self.entry.size > 0).then(|| "View it separately".into()),
            pages => Some(format!("Read all {} pages", count(pages))),
        }
    }

    /// Says which lines or rows are shown, such as `101 to 200 of 1,500`.
    fn position(&self) -> String {
        let total = self.layout.pages().last().map_or(0, |page| page.last);
        format!("{} to {} of {}", count(self.span.first), count(self.span.last), count(total))
    }
}

/// Previews each entry for which the run's page has room. An entry with several pages gets an excerpt.
pub(super) fn previews<'a>(result: &str, entries: impl Iterator<Item = (&'a Entry, &'a Layout)>) -> Vec<Preview<'a>> {
    let mut room = OVERVIEW_LINES;
    let mut previews = Vec::new();
    for (index, (entry, layout)) in entries.enumerate() {
        let mut preview = Preview::new(result, index, entry, layout);
        let span = match layout {
            Layout::Text(pages) | Layout::Table { pages, .. } if pages.all.len() > 1 => Some(&pages.excerpt),
            _ => layout.pages().first(),
        };
        let fixed_height = match layout {
            Layout::Table { header, .. } => header.height,
            Layout::Image(image) => image_cost(entry, image),
            Layout::Text(_) | Layout::Unsupported(_) => 0,
        };
        match room.checked_sub(fixed_height + span.map_or(0, |span| span.height)) {
            None => preview.content = PreviewContent::Nothing,
            Some(left) => {
                room = left;
                if let Some(span) = span
                    && let Some(bytes) = entry.preview.get(span.bytes.clone())
                {
                    preview = preview.with_span(span, bytes);
                }
            }
        }
        previews.push(preview);
    }
    previews
}

/// Returns the number of lines that an image counts as. The largest image counts as a full page.
fn image_cost(entry: &Entry, image: &Image) -> usize {
    let by_size = usize::try_from(entry.size).unwrap_or(usize::MAX) / (image::MAX_BYTES / PAGE_LINES);
    let by_pixels = image.width * image.height / (image::MAX_PIXELS / PAGE_LINES);
    IMAGE_LINES.max(by_size).max(by_pixels)
}

fn table(bytes: &[u8]) -> Option<PreviewContent<'static>> {
    let reader = csv::ReaderBuilder::new().has_headers(false).from_reader(bytes);
    let mut rows = reader.into_deserialize::<Vec<String>>().map(Result::ok);
    Some(PreviewContent::Table { header: rows.next()??, rows: rows.collect::<Option<_>>()? })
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
    use crate::output_layout::image::tests::{chunk, png};

    fn laid_out(path: &str, content: &[u8]) -> (Entry, Layout) {
        let entry = Entry { path: path.into(), size: content.len() as u64, preview: content.into() };
        let layout = Layout::new(&entry);
        (entry, layout)
    }

    fn pages((entry, layout): &(Entry, Layout)) -> Vec<Preview<'_>> {
        let page = |span: &Span| Preview::new("", 0, entry, layout).with_span(span, &entry.preview[span.bytes.clone()]);
        layout.pages().iter().map(page).collect()
    }

    fn overview((entry, layout): &(Entry, Layout), copies: usize) -> Vec<Preview<'_>> {
        previews("", std::iter::repeat_n((entry, layout), copies))
    }

    #[test]
    fn content_determines_the_form_of_a_preview() {
        let text = |text: &str| PreviewContent::Text(text.into());
        let binary = || PreviewContent::Unsupported(ImageError::OtherFormat);
        let table = PreviewContent::Table {
            header: vec!["a".into(), "b".into()],
            rows: vec![vec!["1".into(), "x,\ny".into()]],
        };
        for (path, bytes, expected) in [
            ("outputs/a.CSV", &b"a,b\r\n1,\"x,\ny\""[..], table),
            ("outputs/a.txt", b"a\r\nb\rc", text("a\nb\rc")),
            ("outputs/a.png", b"<svg/>", text("<svg/>")),
            ("outputs/model.bin", b"a\xff", binary()),
            ("outputs/stdout.txt", b"a\0", binary()),
            ("stdout.txt", b"a\xff", text("a\\xff")),
            ("stderr.txt", b"", PreviewContent::Nothing),
        ] {
            assert_eq!(overview(&laid_out(path, bytes), 1)[0].content, expected, "{path}");
        }
    }

    #[test]
    fn every_row_is_on_exactly_one_page() {
        let expected: Vec<_> = (0..120).map(|n| vec![format!("\u{feff}{n}"), "x\ny".into()]).collect();
        for ending in ["\n", "\r\n", "\r"] {
            let lines: String = (0..120).map(|n| format!("\u{feff}{n},\"x\ny\"{ending}")).collect();
            let file = laid_out("outputs/a.csv", format!("a,b{ending}{lines}").as_bytes());
            let pages = pages(&file);
            assert_eq!(pages[2].position(), "101 to 120 of 120");
            let rows = pages.into_iter().flat_map(|page| match page.content {
                PreviewContent::Table { header, rows } if header == ["a", "b"] => rows,
                other => panic!("{other:?}"),
            });
            assert_eq!(rows.collect::<Vec<_>>(), expected);
            let excerpt = &overview(&file, 1)[0];
            assert!(!excerpt.is_complete() && excerpt.position() == "1 to 5 of 120");
        }
    }

    #[test]
    fn irregular_csv_and_long_lines_are_paged_as_text_without_loss() {
        for content in [
            "1,2\n".repeat(150) + "1,2,hidden\n",
            format!("{0}\n{0}", ",".repeat(40)),
            format!("a\n1\n{}hidden", "\n".repeat(50_000)),
            format!("a\n1\n{}", "€😀".repeat(8000)),
        ] {
            let file = laid_out("outputs/a.csv", content.as_bytes());
            let texts = pages(&file).into_iter().map(|page| match page.content {
                PreviewContent::Text(text) if text.len() <= 8000 && text.lines().count() <= PAGE_LINES => text,
                other => panic!("{other:?}"),
            });
            assert_eq!(texts.collect::<String>(), content);
        }
    }

    #[test]
    fn entries_beyond_the_page_limit_are_marked_incomplete_and_linked() {
        for content in [b"a\n".repeat(PAGE_LINES), png(4000, 4000, b"")] {
            let file = laid_out("outputs/large", &content);
            let shown = overview(&file, 6);
            assert!(shown[4].is_complete() && shown[4].link_text().is_none());
            assert!(!shown[5].is_complete() && shown[5].link_text().is_some());
        }
    }

    #[test]
    fn image_with_bytes_that_are_not_displayed_is_incomplete() {
        for (metadata, trailing, is_complete) in [(244, 0, true), (245, 0, false), (0, 1, false)] {
            let content = [png(1, 1, &chunk(b"tEXt", &vec![b'a'; metadata])), vec![0; trailing]].concat();
            assert_eq!(overview(&laid_out("outputs/a.png", &content), 1)[0].is_complete(), is_complete);
        }
    }
}
