//! The text of a document, with its notes, and what else the document has. Nothing is left out without a word.

mod fields;
mod tables;

use std::collections::{HashMap, hash_map::Entry};

use roxmltree::Node;

use super::{
    FileText, attribute, formula, inner, is, is_long, named,
    numbering::{Counters, Lists, Numbering},
    package::{DAMAGED, MAX_PART_BYTES, Package, TOO_LONG},
    parse,
    remarks::FoundParts,
    roles::Role,
    styles::{Styles, switch},
    symbols, value,
    words::{NOTE, Words},
};
use fields::{Field, is_contents, is_page_number};

/// Most headers and footers that are read.
const MAX_HEADERS: usize = 20;

/// Stands for the beginning of a new page within a run. No XML has this character.
const PAGE: char = '\u{c}';

/// Reads a document.
///
/// # Errors
/// A sentence that says which file to choose instead.
pub(super) fn read(content: &[u8]) -> Result<FileText, String> {
    let mut package = Package::open(content)?;
    let main = package.main()?;
    let body = package.body(&main)?;
    let mut one = |kind: &str| {
        package
            .named(&main, kind, 1)
            .map(|mut parts| parts.pop().unwrap_or_default())
    };
    let styles = Styles::read(&one("styles")?);
    let lists = Lists::read(&one("numbering")?, &styles);
    let notes = [("footnote", one("footnotes")?), ("endnote", one("endnotes")?)];
    let comments = one("comments")?;
    let mut headers = package.named(&main, "header", MAX_HEADERS)?;
    headers.extend(package.named(&main, "footer", MAX_HEADERS)?);
    let properties = package.properties()?;

    let problem = if is_long(&body) { TOO_LONG } else { DAMAGED };
    let body = parse(&body).ok_or(problem)?;
    match body.root_element().tag_name().name() {
        "document" => {}
        "workbook" | "presentation" => {
            return Err(super::save_as_docx(
                "This is a spreadsheet or presentation, not a text document.",
            ));
        }
        _ => return Err(DAMAGED.into()),
    }
    let numbering = Numbering {
        lists: &lists,
        styles: &styles,
    };
    let read = |follows_fields: bool| {
        let mut reader = Reader::new(&numbering);
        for (kind, notes) in &notes {
            reader.read_notes(kind, notes);
        }
        // Notes have no notes.
        reader.marked.clear();
        reader.follows_fields = follows_fields;
        let mut paragraphs = Vec::new();
        reader.blocks(body.root_element(), &mut paragraphs);
        (reader, paragraphs)
    };
    let (mut reader, mut paragraphs) = read(true);
    if !reader.fields.is_empty() {
        // A table of contents without an end would leave out everything after it.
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
    let headers = headers_of(&headers, &numbering);
    Ok(FileText {
        text,
        mark: mark.unwrap_or_default(),
        remarks: reader.found.remarks(&said_in(&comments, &numbering), &headers),
    })
}

/// Kind and id of a note.
type NoteId = (&'static str, String);

/// Reads paragraphs in their order.
struct Reader<'d> {
    numbering: &'d Numbering<'d>,
    counters: Counters,
    /// The style of the present paragraph.
    style: Option<String>,
    /// Texts of footnotes and endnotes.
    notes: HashMap<NoteId, String>,
    /// The note of each mark in the body, in their order.
    marked: Vec<NoteId>,
    /// Whether only the results of fields are read.
    follows_fields: bool,
    /// The fields around the present place.
    fields: Vec<Field>,
    /// How many of the elements around the present place are left out.
    left_out: usize,
    /// Bytes of all paragraphs so far. Those beyond [`MAX_PART_BYTES`] are not kept: the numbers of a list can be much longer than
    /// its part of the document.
    length: u64,
    found: FoundParts,
}

/// Paragraphs whose end is removed or hidden: the next one goes on with their text.
#[derive(Default)]
struct Begun<'a, 'input: 'a> {
    /// Headings with a hidden end, each with its number.
    headings: String,
    words: Words,
    /// Boxes in these paragraphs.
    boxes: Vec<Node<'a, 'input>>,
    /// The latest of these paragraphs.
    latest: Option<Node<'a, 'input>>,
}

impl<'d> Reader<'d> {
    fn new(numbering: &'d Numbering<'d>) -> Self {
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
            found: FoundParts::default(),
        }
    }

    fn read_notes(&mut self, kind: &'static str, xml: &str) {
        let Some(document) = parse(xml) else { return };
        for note in named(document.descendants(), kind) {
            // Lines between the text and its notes have a type.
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

    /// Adds the paragraphs of a box, which has numbers and fields of its own.
    fn boxed(&mut self, node: Node<'_, '_>, paragraphs: &mut Vec<String>) {
        let counters = std::mem::take(&mut self.counters);
        let fields = std::mem::take(&mut self.fields);
        let left_out = std::mem::take(&mut self.left_out);
        self.blocks(node, paragraphs);
        self.counters = counters;
        self.fields = fields;
        self.left_out = left_out;
    }

    /// Adds the paragraphs of an element. A table is one, with a line for each row.
    fn blocks(&mut self, node: Node<'_, '_>, paragraphs: &mut Vec<String>) {
        let mut begun = Begun::default();
        self.go_on(node, &mut begun, paragraphs);
        self.end_without_next(&mut begun, paragraphs);
    }

    /// Adds the paragraphs of an element, of which the first one goes on with what was begun before it.
    fn go_on<'a, 'b>(&mut self, node: Node<'a, 'b>, begun: &mut Begun<'a, 'b>, paragraphs: &mut Vec<String>) {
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
                    self.go_on(child, begun, paragraphs);
                    self.left_out = self.left_out.saturating_sub(usize::from(is_left_out));
                }
                "Fallback" | "sectPr" | "pPr" | "rPr" | "sdtPr" => {}
                _ => self.go_on(child, begun, paragraphs),
            }
        }
    }

    /// Returns whether a part that word processors fill is a table of contents, and notes what else there is to know of it.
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

    fn paragraph<'a, 'b>(&mut self, paragraph: Node<'a, 'b>, begun: &mut Begun<'a, 'b>, paragraphs: &mut Vec<String>) {
        let style = self.numbering.styles.of_paragraph(paragraph);
        let is_contents = self.numbering.styles.is_of_contents(style);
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
        if is_large_letter(paragraph) {
            return;
        }
        if has_end(paragraph, &["del", "moveFrom"]) {
            self.found.has_changes = true;
        } else if has_end(paragraph, &["vanish", "specVanish"]) {
            // Word shows the heading and the words after it on one line, and nothing of a paragraph without words.
            if !begun.words.is_empty() {
                begun.headings = self.end_text(begun);
            }
            begun.latest = None;
        } else {
            self.end(begun, paragraphs);
        }
    }

    /// Returns what was begun as one text. It has the number of the latest paragraph, whose end it has.
    fn end_text(&mut self, begun: &mut Begun<'_, '_>) -> String {
        let number = begun.latest.take().map(|paragraph| {
            let numbering = self.numbering;
            numbering.next(paragraph, &mut self.counters, &mut self.found.doubts)
        });
        let number = number.unwrap_or_default();
        let mut finished = std::mem::take(&mut begun.words).finish();
        self.found.add(&number, &mut finished);
        std::mem::take(&mut begun.headings) + &number + &finished.text
    }

    /// Adds what was begun as one paragraph.
    fn end(&mut self, begun: &mut Begun<'_, '_>, paragraphs: &mut Vec<String>) {
        let styles = self.numbering.styles;
        let role = begun
            .latest
            .and_then(|latest| Role::named(styles.name(styles.of_paragraph(latest))?));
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
            self.boxed(inner, paragraphs);
        }
    }

    /// Adds what was begun where no paragraph goes on with it. Without words, it was removed as a whole, and has no number.
    fn end_without_next(&mut self, begun: &mut Begun<'_, '_>, paragraphs: &mut Vec<String>) {
        if begun.words.is_empty() {
            begun.latest = None;
        }
        self.end(begun, paragraphs);
    }

    /// Adds the text of a paragraph. The paragraphs of boxes in it stand for themselves, after it.
    fn inline<'a, 'b>(&mut self, node: Node<'a, 'b>, words: &mut Words, boxes: &mut Vec<Node<'a, 'b>>) {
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

    /// Adds the words of a run, if a word processor shows them, and they are not struck out.
    fn run<'a, 'b>(&mut self, run: Node<'a, 'b>, words: &mut Words, boxes: &mut Vec<Node<'a, 'b>>) {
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
            words.strike(&text.replace([NOTE, PAGE], ""));
        } else {
            for (at, part) in text.split(PAGE).enumerate() {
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
                "instrText" => self.instruct(child),
                "txbxContent" => boxes.push(child),
                "blip" | "imagedata" | "chart" | "relIds" => self.found.pictures += 1,
                // The text beside small print is that of its base.
                "Fallback" | "rPr" | "delText" | "rt" => {}
                _ if self.left_out > 0 => self.run_text(run, child, &mut String::new(), boxes),
                // A comment within it divides its text.
                "t" => {
                    let parts = child.children().filter(Node::is_text).filter_map(|part| part.text());
                    for c in parts.flat_map(str::chars).filter(|c| *c != NOTE) {
                        text.push(if ('\u{f000}'..='\u{f0ff}').contains(&c) {
                            self.sign(run, c)
                        } else {
                            c
                        });
                    }
                }
                "tab" | "ptab" => text.push('\t'),
                "br" if matches!(attribute(child, "type"), Some("page" | "column")) => text.push(PAGE),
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

    /// Returns what a character without a meaning of its own looks like in the font of its run.
    fn sign(&mut self, run: Node<'_, '_>, c: char) -> char {
        let font =
            inner(run, "rPr/rFonts").and_then(|fonts| attribute(fonts, "ascii").or_else(|| attribute(fonts, "hAnsi")));
        self.symbol(font.unwrap_or_default(), u32::from(c))
    }

    /// Returns the character of another font, where texts have one that looks like it.
    fn symbol(&mut self, font: &str, code: u32) -> char {
        symbols::character(font, code).unwrap_or_else(|| {
            self.found.symbols += 1;
            '□'
        })
    }

    /// Joins the paragraphs, and adds the marked notes at the end, each once. Their numbers follow those that the text has already.
    fn with_notes(&mut self, paragraphs: &[String]) -> String {
        let body = paragraphs.join("\n\n");
        if self.marked.is_empty() {
            return body;
        }
        self.found.notes = self.marked.len();
        let used = body
            .split('[')
            .filter_map(|rest| rest.split_once(']')?.0.parse::<u32>().ok());
        let mut next = used.max().map_or(1, |last| u64::from(last) + 1);
        let mut numbers: HashMap<&NoteId, u64> = HashMap::new();
        let mut notes = String::new();
        for id in &self.marked {
            if let (Some(note), Entry::Vacant(number)) = (self.notes.get(id), numbers.entry(id)) {
                number.insert(next);
                // The marks of notes within notes stand for nothing.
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

/// Returns whether a paragraph is the large first letter of the next one.
fn is_large_letter(paragraph: Node<'_, '_>) -> bool {
    let frame = inner(paragraph, "pPr/framePr");
    frame.is_some_and(|frame| matches!(attribute(frame, "dropCap"), Some("drop" | "margin")))
}

/// Returns whether the end of a paragraph has one of these properties: a tracked change has removed it, or it is hidden.
fn has_end(paragraph: Node<'_, '_>, names: &[&str]) -> bool {
    let properties = named(paragraph.children(), "pPr");
    let mut marks = properties.flat_map(|properties| named(properties.children(), "rPr"));
    marks.any(|mark| names.iter().any(|name| switch(mark, name) == Some(true)))
}

/// Returns the comments with their authors.
fn said_in(xml: &str, numbering: &Numbering<'_>) -> Vec<String> {
    let Some(document) = parse(xml) else {
        return Vec::new();
    };
    let comments = named(document.descendants(), "comment").map(|comment| {
        let author = attribute(comment, "author").unwrap_or("somebody");
        format!("{author}: {}", words(comment, numbering))
    });
    comments.collect()
}

/// Returns the texts of headers and footers, each once. Page numbers alone are no text.
fn headers_of(parts: &[String], numbering: &Numbering<'_>) -> Vec<String> {
    let mut headers: Vec<String> = Vec::new();
    for document in parts.iter().filter_map(|part| parse(part)) {
        let header = words(document.root_element(), numbering);
        if header.contains(char::is_alphabetic) && !headers.contains(&header) {
            headers.push(header);
        }
    }
    headers
}

/// Returns the words of an element on one line.
fn words(node: Node<'_, '_>, numbering: &Numbering<'_>) -> String {
    let mut reader = Reader::new(numbering);
    let mut paragraphs = Vec::new();
    reader.blocks(node, &mut paragraphs);
    let text = paragraphs.join(" ").replace(NOTE, "");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
