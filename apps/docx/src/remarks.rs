//! Remarks shown before imported text is saved: what was omitted from the file, and what the user should check.

use strict_input::visible::shorten;

use super::{numbering::NumberingWarnings, words::ParagraphText};

/// Maximum number of comments, headers or struck-through passages quoted in a remark.
const MAX_QUOTES: usize = 5;

/// Maximum length of each quotation, in characters.
const MAX_QUOTE_CHARS: usize = 200;

/// Maximum number of passages recorded for the remarks.
const MAX_RECORDED_PASSAGES: usize = 10_000;

/// Maximum length of the prefix that identifies an unnumbered clause in a remark, in characters.
const MAX_PLACE_CHARS: usize = 30;

/// The content found in a document other than plain text.
#[derive(Debug, Default)]
pub(super) struct ImportFindings {
    pub(super) notes: usize,
    pub(super) tables: usize,
    pub(super) has_changes: bool,
    pub(super) has_hidden_words: bool,
    pub(super) has_formulas: bool,
    pub(super) has_other_documents: bool,
    pub(super) has_contents: bool,
    pub(super) has_page_numbers: bool,
    /// Whether the document has fields that a word processor recalculates each time it displays them.
    pub(super) has_counted_fields: bool,
    /// Whether the document has form fields that were not filled in.
    pub(super) has_empty_fields: bool,
    pub(super) pictures: usize,
    pub(super) symbols: usize,
    /// Struck-through passages, each with the clause it occurs in.
    struck: Vec<String>,
    /// Superscripts and subscripts that have no Unicode equivalent.
    marked: Vec<String>,
    pub(super) doubts: NumberingWarnings,
}

impl ImportFindings {
    /// Records a paragraph's omitted content, such as struck-through passages, for the import remarks. `number` is the
    /// paragraph's clause number, which tells the user where the content was.
    pub(super) fn add(&mut self, number: &str, paragraph: &mut ParagraphText) {
        let number = number.trim();
        let place = match number {
            "" | "•" => format!("in “{}”", shorten(paragraph.text.trim(), MAX_PLACE_CHARS)),
            number => format!("in {number}"),
        };
        let is_alone = paragraph.text.trim().is_empty() && number.is_empty();
        for words in paragraph.struck.drain(..).take(MAX_RECORDED_PASSAGES.saturating_sub(self.struck.len())) {
            let words = shorten(&words, MAX_QUOTE_CHARS);
            self.struck.push(match is_alone {
                true => format!("“{words}”"),
                false => format!("“{words}” {place}"),
            });
        }
        let left = MAX_RECORDED_PASSAGES.saturating_sub(self.marked.len());
        self.marked.extend(paragraph.marked.drain(..).take(left));
    }

    /// Describes how the content other than plain text was converted or omitted.
    pub(super) fn remarks(&self, comments: &[String], headers: &[String]) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.struck.is_empty() {
            remarks.push(format!("Text formatted as strikethrough was omitted: {}.", list_first(&self.struck)));
        }
        if let Some((number, above)) = &self.doubts.mixed {
            remarks.push(format!(
                "Check the numbering. Some numbers repeat the parent number in a different format, such as \
                 “{number}” under “{above}”."
            ));
        }
        if !self.doubts.forms.is_empty() {
            let forms: Vec<String> = self.doubts.forms.iter().cloned().collect();
            remarks.push(format!(
                "Check the numbering. Some number formats are not supported and were converted to digits ({}).",
                list_first(&forms)
            ));
        }
        let mut say = |is_so: bool, remark: &str| remarks.extend(is_so.then(|| remark.to_owned()));
        say(
            self.has_counted_fields,
            "Automatic numbers within a line (LISTNUM and AUTONUM fields) could not be imported. Add them to the \
             text by hand.",
        );
        say(self.has_empty_fields, "Some form fields were empty, so their placeholder text was imported.");
        say(self.has_changes, "The document contains tracked changes. They were all treated as accepted.");
        say(self.has_contents, "The table of contents was omitted, because the imported text has no page numbers.");
        say(
            self.has_page_numbers,
            "The document refers to page numbers, but the imported text has no pages. Refer to clauses instead.",
        );
        say(self.notes > 0, "Footnotes were moved to the end, with their numbers in brackets.");
        say(self.tables > 0, "Each table row was converted to a line, with | between the cells.");
        say(
            self.has_formulas,
            "Each formula was converted to a single line. Check that the formulas are still correct.",
        );
        if !self.marked.is_empty() {
            remarks.push(format!(
                "Superscripts and subscripts that have no equivalent character are marked with a preceding symbol: \
                 {}.",
                quote_first(&self.marked)
            ));
        }
        let mut say = |is_so: bool, remark: &str| remarks.extend(is_so.then(|| remark.to_owned()));
        say(self.has_hidden_words, "The document contains hidden text, which was omitted.");
        say(self.has_other_documents, "The document embeds other documents, whose text was omitted.");
        say(self.pictures > 0, "Images were omitted, because only text can be imported.");
        say(self.symbols > 0, "Some symbols could not be converted and appear as □.");
        if !comments.is_empty() {
            remarks.push(format!("Comments were omitted: {}.", quote_first(comments)));
        }
        if !headers.is_empty() {
            remarks.push(format!("Headers and footers were omitted: {}.", quote_first(headers)));
        }
        remarks
    }
}

/// Lists the first few strings, truncated and in quotation marks.
fn quote_first(texts: &[String]) -> String {
    let quote = |text: &String| format!("“{}”", shorten(text, MAX_QUOTE_CHARS));
    let quotes: Vec<String> = texts.iter().take(MAX_QUOTES).map(quote).collect();
    join_with_remainder(quotes, texts.len())
}

/// Lists the first few strings unchanged.
fn list_first(texts: &[String]) -> String {
    join_with_remainder(texts.iter().take(MAX_QUOTES).cloned().collect(), texts.len())
}

fn join_with_remainder(mut first: Vec<String>, total: usize) -> String {
    if let Some(more) = total.checked_sub(MAX_QUOTES).filter(|more| *more > 0) {
        first.push(format!("and {more} more"));
    }
    first.join(", ")
}
