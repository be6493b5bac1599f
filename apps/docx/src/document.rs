//! Extracts the text, footnotes and endnotes of a Word document, and records what other content it has. Every omission
//! is reported to the user.

mod fields;
mod tables;

use std::collections::{HashMap, hash_map::Entry};

use roxmltree::Node;
use strict_input::visible::collapse_whitespace;

use super::{
    FileText, attribute, formula, inner, is, is_long, named,
    numbering::{Counters, Lists, ParagraphNumberer},
    package::{DAMAGED, MAX_PART_BYTES, Package, TOO_LONG},
    parse,
    remarks::ImportFindings,
    roles::Role,
    styles::{Styles, switch},
    symbols, value,
    words::{NOTE, ParagraphBuilder},
};
use fields::{Field, is_contents, is_page_number};

/// Maximum number of headers, and of footers, that are read.
const MAX_HEADERS: usize = 20;

/// Placeholder for a page break within a run. This character cannot occur in XML.
const PAGE_BREAK: char = '\u{c}';

/// Extracts the text from a `.docx` file.
///
/// # Errors
/// Returns a user-facing message that says which file to choose instead.
pub(super) fn read(content: &[u8]) -> Result<FileText, String> {
    let mut package = Package::open(content)?;
    let main = package.main()?;
    let body = package.body(&main)?;
    let mut one = |kind: &str| package.related_parts(&main, kind, 1).map(|mut parts| parts.pop().unwrap_or_default());
    let styles = Styles::read(&one("styles")?);
    let lists = Lists::read(&one("numbering")?, &styles);
    let notes = [("footnote", one("footnotes")?), ("endnote", one("endnotes")?)];
    let comments = one("comments")?;
    let mut headers = package.related_parts(&main, "header", MAX_HEADERS)?;
    headers.extend(package.related_parts(&main, "footer", MAX_HEADERS)?);
    let properties = package.properties()?;

    let problem = if is_long(&body) { TOO_LONG } else { DAMAGED };
    let body = parse(&body).ok_or(problem)?;
    match body.root_element().tag_name().name() {
        "document" => {}
        "workbook" | "presentation" => {
            return Err(super::save_as_docx("This is a spreadsheet or presentation, not a text document."));
        }
        _ => return Err(DAMAGED.into()),
    }
    let numbering = ParagraphNumberer { lists: &lists, styles: &styles };
    let read = |follows_fields: bool| {
        let mut reader = Reader::new(&numbering);
        for (kind, notes) in &notes {
            reader.read_notes(kind, notes);
        }
        // Discard any note references found while reading the footnotes and endnotes, because notes cannot have notes
        // of their own.
        reader.marked.clear();
        reader.follows_fields = follows_fields;
        let mut paragraphs = Vec::new();
        reader.blocks(body.root_element(), &mut paragraphs);
        (reader, paragraphs)
    };
    let (mut reader, mut paragraphs) = read(true);
    if !reader.fields.is_empty() {
        // A table of contents is omitted from the text, so a table of contents field that is never closed would hide
        // everything after it. In that case, read the document again without tracking Word fields.
        (reader, paragraphs) = read(false);
    }
    if reader.length > MAX_PART_BYTES {
        return Err(TOO_LONG.into());
    }
    let text = reader.with_notes(&paragraphs);
    if text.trim().is_empty() && reader.found.pictures > 0 {
        return Err(
            "This document contains only images. If they are scanned pages, run text recognition (OCR) on them first."
                .into(),
        );
    }
    let mark = parse(&properties).and_then(|properties| {
        let mark = named(properties.descendants(), "identifier").next()?;
        mark.text().map(str::to_owned)
    });
    let headers = read_headers(&headers, &numbering);
    Ok(FileText {
        text,
        mark: mark.unwrap_or_default(),
        remarks: reader.found.remarks(&read_comments(&comments, &numbering), &headers),
    })
}

/// The kind (footnote or endnote) and ID of a note.
type NoteId = (&'static str, String);

/// Extracts the text of paragraphs in document order.
struct Reader<'d> {
    numbering: &'d ParagraphNumberer<'d>,
    counters: Counters,
    style: Option<String>,
    /// The text of each footnote and endnote.
    notes: HashMap<NoteId, String>,
    /// The notes referenced in the body, in order of reference.
    marked: Vec<NoteId>,
    /// Whether to track where Word fields (generated content such as page numbers or a table of contents) begin and
    /// end, so that only their displayed results are read.
    follows_fields: bool,
    /// Stack of the Word fields that enclose the current position.
    fields: Vec<Field>,
    /// Number of enclosing elements whose content is being omitted.
    left_out: usize,
    /// Total size of all paragraphs so far, in bytes. Paragraphs beyond [`MAX_PART_BYTES`] are discarded, because
    /// generated list numbers can be much longer than the XML that defines them.
    length: u64,
    found: ImportFindings,
}

/// Accumulates paragraphs whose paragraph mark is deleted or hidden, so that the next paragraph continues their text.
#[derive(Default)]
struct PendingParagraph<'a, 'input: 'a> {
    /// Text and numbers of the preceding headings whose paragraph mark is hidden. Word shows such a heading on the same
    /// line as the text that follows.
    headings: String,
    words: ParagraphBuilder,
    /// Text boxes anchored in the accumulated paragraphs.
    boxes: Vec<Node<'a, 'input>>,
    /// The most recently accumulated paragraph.
    latest: Option<Node<'a, 'input>>,
}

impl<'d> Reader<'d> {
    fn new(numbering: &'d ParagraphNumberer<'d>) -> Self {
        Self {
            numbering,
            counters: Counters::default(),
            style: None,
            notes: HashMap::new(),
            marked: Vec::new(),
            follows_fields: true,
            fields: Vec::new(),
            left_out: 0,
            length: 0,
            found: ImportFindings::default(),
        }
    }

    fn read_notes(&mut self, kind: &'static str, xml: &str) {
        let Some(document) = parse(xml) else { return };
        for note in named(document.descendants(), kind) {
            // The separator lines between the body and its notes are stored as notes with a special type.
            if attribute(note, "type").is_some_and(|kind| kind != "normal") {
                continue;
            }
            let mut paragraphs = Vec::new();
            self.blocks(note, &mut paragraphs);
            self.fields.clear();
            self.left_out = 0;
            let id = attribute(note, "id").unwrap_or_default().to_owned();
            self.notes.insert((kind, id), paragraphs.join("\n").trim().to_owned());
        }
        self.counters = Counters::default();
    }

    /// Appends the paragraphs of a text box, which has its own list numbering and fields.
    fn read_text_box(&mut self, node: Node<'_, '_>, paragraphs: &mut Vec<String>) {
        let counters = std::mem::take(&mut self.counters);
        let fields = std::mem::take(&mut self.fields);
        let left_out = std::mem::take(&mut self.left_out);
        self.blocks(node, paragraphs);
        self.counters = counters;
        self.fields = fields;
        self.left_out = left_out;
    }

    /// Appends the paragraphs of an element. A table becomes one paragraph with a line per row.
    fn blocks(&mut self, node: Node<'_, '_>, paragraphs: &mut Vec<String>) {
        let mut begun = PendingParagraph::default();
        self.continue_blocks(node, &mut begun, paragraphs);
        self.end_without_next(&mut begun, paragraphs);
    }

    /// Appends the paragraphs of an element. The first of them continues the pending text in `begun`.
    fn continue_blocks<'a, 'b>(
        &mut self,
        node: Node<'a, 'b>,
        begun: &mut PendingParagraph<'a, 'b>,
        paragraphs: &mut Vec<String>,
    ) {
        for child in node.children().filter(Node::is_element) {
            match child.tag_name().name() {
                "p" => self.paragraph(child, begun, paragraphs),
                "tbl" => {
                    self.end_without_next(begun, paragraphs);
                    self.table(child, paragraphs);
                }
                "altChunk" => self.found.has_other_documents = true,
                "del" | "moveFrom" => self.found.has_changes = true,
                "sdt" => {
                    let is_left_out = self.is_contents(child);
                    self.left_out += usize::from(is_left_out);
                    self.continue_blocks(child, begun, paragraphs);
                    self.left_out = self.left_out.saturating_sub(usize::from(is_left_out));
                }
                "Fallback" | "sectPr" | "pPr" | "rPr" | "sdtPr" => {}
                _ => self.continue_blocks(child, begun, paragraphs),
            }
        }
    }

    /// Returns `true` if a content control is a table of contents. Also records whether it is an unfilled placeholder.
    fn is_contents(&mut self, part: Node<'_, '_>) -> bool {
        let Some(properties) = inner(part, "sdtPr") else {
            return false;
        };
        self.found.has_empty_fields |= switch(properties, "showingPlcHdr") == Some(true);
        let mut galleries = named(properties.descendants(), "docPartGallery");
        let is_contents = galleries.any(|gallery| attribute(gallery, "val") == Some("Table of Contents"));
        self.found.has_contents |= is_contents;
        is_contents
    }

    fn paragraph<'a, 'b>(
        &mut self,
        paragraph: Node<'a, 'b>,
        begun: &mut PendingParagraph<'a, 'b>,
        paragraphs: &mut Vec<String>,
    ) {
        let style = self.numbering.styles.paragraph_style(paragraph);
        let is_contents = self.numbering.styles.is_contents_style(style);
        self.found.has_contents |= is_contents;
        self.style = style.map(str::to_owned);
        self.left_out += usize::from(is_contents);
        let was_left_out = self.left_out > 0;
        self.inline(paragraph, &mut begun.words, &mut begun.boxes);
        self.left_out = self.left_out.saturating_sub(usize::from(is_contents));
        if was_left_out && begun.words.is_empty() {
            return;
        }
        begun.latest = Some(paragraph);
        if is_drop_cap(paragraph) {
            return;
        }
        if paragraph_mark_has(paragraph, &["del", "moveFrom"]) {
            self.found.has_changes = true;
        } else if paragraph_mark_has(paragraph, &["vanish", "specVanish"]) {
            // A hidden paragraph mark makes Word show this paragraph, usually a heading, on the same line as the
            // following text. If the paragraph is empty, Word shows nothing for it.
            if !begun.words.is_empty() {
                begun.headings = self.end_text(begun);
            }
            begun.latest = None;
        } else {
            self.end(begun, paragraphs);
        }
    }

    /// Joins the text of the accumulated paragraphs into one string. Its clause number comes from the last of those
    /// paragraphs, because that paragraph's mark ends the merged paragraph.
    fn end_text(&mut self, begun: &mut PendingParagraph<'_, '_>) -> String {
        let number = begun.latest.take().map(|paragraph| {
            let numbering = self.numbering;
            numbering.next(paragraph, &mut self.counters, &mut self.found.doubts)
        });
        let number = number.unwrap_or_default();
        let mut finished = std::mem::take(&mut begun.words).finish();
        self.found.add(&number, &mut finished);
        std::mem::take(&mut begun.headings) + &number + &finished.text
    }

    /// Appends the pending text as one paragraph.
    fn end(&mut self, begun: &mut PendingParagraph<'_, '_>, paragraphs: &mut Vec<String>) {
        let styles = self.numbering.styles;
        let role = begun.latest.and_then(|latest| Role::from_style_name(styles.name(styles.paragraph_style(latest))?));
        let text = self.end_text(begun);
        self.length += text.len() as u64;
        if self.length <= MAX_PART_BYTES {
            match (role, paragraphs.last_mut()) {
                (Some(role), Some(last)) if role.is_next_line => last.extend(["\n", &role.text(text)]),
                (Some(role), _) => paragraphs.push(role.text(text)),
                (None, _) if text.trim().is_empty() => {}
                (None, _) => paragraphs.push(text),
            }
        }
        for inner in std::mem::take(&mut begun.boxes) {
            self.read_text_box(inner, paragraphs);
        }
    }

    /// Appends the pending text when no paragraph follows to continue it. If the text is empty, the whole paragraph was
    /// deleted and gets no number.
    fn end_without_next(&mut self, begun: &mut PendingParagraph<'_, '_>, paragraphs: &mut Vec<String>) {
        if begun.words.is_empty() {
            begun.latest = None;
        }
        self.end(begun, paragraphs);
    }

    /// Appends the inline text of a paragraph. Text boxes are collected in `boxes`, and become separate paragraphs
    /// after it.
    fn inline<'a, 'b>(&mut self, node: Node<'a, 'b>, words: &mut ParagraphBuilder, boxes: &mut Vec<Node<'a, 'b>>) {
        for child in node.children().filter(Node::is_element) {
            match child.tag_name().name() {
                "r" => self.run(child, words, boxes),
                "del" | "moveFrom" => self.found.has_changes = true,
                "oMath" if self.left_out == 0 => {
                    self.found.has_formulas = true;
                    words.push(&formula::text(child), super::styles::Position::Line);
                }
                "fldSimple" => {
                    let instruction = attribute(child, "instr").unwrap_or_default();
                    let is_left_out = self.follows_fields && is_contents(instruction);
                    self.found.has_contents |= is_left_out;
                    self.found.has_page_numbers |= self.left_out == 0 && is_page_number(instruction);
                    if !is_left_out {
                        self.inline(child, words, boxes);
                    }
                }
                "sdt" => {
                    self.is_contents(child);
                    self.inline(child, words, boxes);
                }
                "Fallback" | "pPr" | "sdtPr" => {}
                name => {
                    self.found.has_changes |= name == "ins" || name == "moveTo";
                    self.inline(child, words, boxes);
                }
            }
        }
    }

    /// Appends the text of a run, unless it is hidden or struck through.
    fn run<'a, 'b>(&mut self, run: Node<'a, 'b>, words: &mut ParagraphBuilder, boxes: &mut Vec<Node<'a, 'b>>) {
        let marked = self.marked.len();
        let mut text = String::new();
        self.run_text(run, run, &mut text, boxes);
        if text.is_empty() {
            return;
        }
        let look = self.numbering.styles.look(self.style.as_deref(), run);
        if look.is_hidden || look.is_struck {
            self.marked.truncate(marked);
        }
        if look.is_hidden {
            self.found.has_hidden_words = true;
        } else if look.is_struck {
            words.strike(&text.replace([NOTE, PAGE_BREAK], ""));
        } else {
            for (at, part) in text.split(PAGE_BREAK).enumerate() {
                if at > 0 {
                    words.break_page();
                }
                words.push(part, look.position);
            }
        }
    }

    fn run_text<'a, 'b>(
        &mut self,
        run: Node<'a, 'b>,
        node: Node<'a, 'b>,
        text: &mut String,
        boxes: &mut Vec<Node<'a, 'b>>,
    ) {
        for child in node.children().filter(Node::is_element) {
            let name = child.tag_name().name();
            match name {
                "fldChar" if self.follows_fields => self.field(child, text),
                "instrText" => self.append_instruction(child),
                "txbxContent" => boxes.push(child),
                "blip" | "imagedata" | "chart" | "relIds" => self.found.pictures += 1,
                // For ruby annotations (`rt`), only the base text is imported.
                "Fallback" | "rPr" | "delText" | "rt" => {}
                _ if self.left_out > 0 => self.run_text(run, child, &mut String::new(), boxes),
                // An XML comment can split the element's text into several nodes.
                "t" => {
                    let parts = child.children().filter(Node::is_text).filter_map(|part| part.text());
                    for c in parts.flat_map(str::chars).filter(|c| *c != NOTE) {
                        text.push(if ('\u{f000}'..='\u{f0ff}').contains(&c) { self.sign(run, c) } else { c });
                    }
                }
                "tab" | "ptab" => text.push('\t'),
                "br" if matches!(attribute(child, "type"), Some("page" | "column")) => text.push(PAGE_BREAK),
                "br" | "cr" => text.push('\n'),
                "noBreakHyphen" => text.push('-'),
                "sym" => {
                    let code = attribute(child, "char").and_then(|code| u32::from_str_radix(code, 16).ok());
                    text.push(self.symbol(attribute(child, "font").unwrap_or_default(), code.unwrap_or_default()));
                }
                "footnoteReference" => self.note("footnote", child, text),
                "endnoteReference" => self.note("endnote", child, text),
                _ => self.run_text(run, child, text, boxes),
            }
        }
    }

    fn note(&mut self, kind: &'static str, reference: Node<'_, '_>, text: &mut String) {
        let id = (kind, attribute(reference, "id").unwrap_or_default().to_owned());
        if self.notes.contains_key(&id) {
            self.marked.push(id);
            text.push(NOTE);
        }
    }

    /// Maps a private-use character to its Unicode equivalent, based on the run's font.
    fn sign(&mut self, run: Node<'_, '_>, c: char) -> char {
        let font =
            inner(run, "rPr/rFonts").and_then(|fonts| attribute(fonts, "ascii").or_else(|| attribute(fonts, "hAnsi")));
        self.symbol(font.unwrap_or_default(), u32::from(c))
    }

    /// Maps a symbol-font character to a similar Unicode character, or to `□` if there is none.
    fn symbol(&mut self, font: &str, code: u32) -> char {
        symbols::character(font, code).unwrap_or_else(|| {
            self.found.symbols += 1;
            '□'
        })
    }

    /// Joins the paragraphs and appends each referenced note once. Note numbers continue after the highest `[n]`
    /// already in the text.
    fn with_notes(&mut self, paragraphs: &[String]) -> String {
        let body = paragraphs.join("\n\n");
        if self.marked.is_empty() {
            return body;
        }
        self.found.notes = self.marked.len();
        let used = body.split('[').filter_map(|rest| rest.split_once(']')?.0.parse::<u32>().ok());
        let mut next = used.max().map_or(1, |last| u64::from(last) + 1);
        let mut numbers: HashMap<&NoteId, u64> = HashMap::new();
        let mut notes = String::new();
        for id in &self.marked {
            if let (Some(note), Entry::Vacant(number)) = (self.notes.get(id), numbers.entry(id)) {
                number.insert(next);
                // Drop any references to other notes from the text of a footnote or endnote.
                notes += &format!("\n\n[{next}] {}", note.replace(NOTE, ""));
                next += 1;
            }
        }
        let mut marks = self.marked.iter().filter_map(|id| numbers.get(id));
        let mut text = String::with_capacity(body.len() + notes.len());
        for c in body.chars() {
            if c == NOTE {
                text.extend(marks.next().map(|number| format!("[{number}]")));
            } else {
                text.push(c);
            }
        }
        text + &notes
    }
}

/// Returns `true` if the paragraph is a drop cap for the next paragraph.
fn is_drop_cap(paragraph: Node<'_, '_>) -> bool {
    let frame = inner(paragraph, "pPr/framePr");
    frame.is_some_and(|frame| matches!(attribute(frame, "dropCap"), Some("drop" | "margin")))
}

/// Returns `true` if the paragraph mark has any of the given properties, such as being hidden or deleted by a tracked
/// change.
fn paragraph_mark_has(paragraph: Node<'_, '_>, names: &[&str]) -> bool {
    let properties = named(paragraph.children(), "pPr");
    let mut marks = properties.flat_map(|properties| named(properties.children(), "rPr"));
    marks.any(|mark| names.iter().any(|name| switch(mark, name) == Some(true)))
}

/// Returns the document's comments, each prefixed with its author.
fn read_comments(xml: &str, numbering: &ParagraphNumberer<'_>) -> Vec<String> {
    let Some(document) = parse(xml) else {
        return Vec::new();
    };
    let comments = named(document.descendants(), "comment").map(|comment| {
        let author = attribute(comment, "author").unwrap_or("somebody");
        format!("{author}: {}", words(comment, numbering))
    });
    comments.collect()
}

/// Returns the distinct text of the headers and footers, ignoring those that contain only a page number.
fn read_headers(parts: &[String], numbering: &ParagraphNumberer<'_>) -> Vec<String> {
    let mut headers: Vec<String> = Vec::new();
    for document in parts.iter().filter_map(|part| parse(part)) {
        let header = words(document.root_element(), numbering);
        if header.contains(char::is_alphabetic) && !headers.contains(&header) {
            headers.push(header);
        }
    }
    headers
}

/// Returns the text of an element as a single line.
fn words(node: Node<'_, '_>, numbering: &ParagraphNumberer<'_>) -> String {
    let mut reader = Reader::new(numbering);
    let mut paragraphs = Vec::new();
    reader.blocks(node, &mut paragraphs);
    let text = paragraphs.join(" ").replace(NOTE, "");
    collapse_whitespace(&text)
}
