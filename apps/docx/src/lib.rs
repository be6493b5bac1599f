//! Texts in files of word processors (Office Open XML, ISO/IEC 29500) and in plain ones. A paragraph of a document becomes one of the
//! text, with the number that a word processor counts itself.

mod document;
mod forms;
mod formula;
mod numbering;
mod package;
mod remarks;
mod roles;
mod styles;
mod symbols;
mod words;
mod write;

use crypto::ExposedKey;
use roxmltree::{Document, Node, ParsingOptions};
use text_diff::sentence;

pub use write::write;
pub use zip::result::ZipError;

/// Deepest nesting of elements that is read.
const MAX_DEPTH: usize = 100;

/// Most equals signs in the beginning of an element and the text after it. The time for attributes grows with the square of their
/// number.
const MAX_EQUALS_SIGNS: usize = 1000;

/// Longest attribute that is read, in bytes. Each paragraph of a list repeats those of its level.
const MAX_ATTRIBUTE_BYTES: usize = 256;

/// Most elements and texts in a part of a document, as memory is needed for each.
const MAX_NODES: u32 = 1_000_000;

/// Name of a part that documents with a password have, as their files write it.
const ENCRYPTED: &str = "EncryptedPackage";

/// Longest beginning of a text in which another format shows, in bytes.
const MAX_BEGINNING_BYTES: usize = 2000;

/// Media type of a document.
pub const DOCX: &str = "application/vnd.openxmlformats-officedocument.wordprocessingml.document";

/// A text with the mark of the draft that it was made from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileText {
    /// The content as plain text.
    pub text: String,
    /// Empty for a document that was not made here.
    pub mark: String,
    /// What has become of parts that are no plain words, a sentence each.
    pub remarks: Vec<String>,
}

/// Reads a file.
///
/// # Errors
/// A sentence that says which file to choose instead.
pub fn read(content: &[u8]) -> Result<FileText, String> {
    if ExposedKey::find(content).is_some() {
        return Err(
            "This file contains a private key, which must stay secret, so it was not imported. Choose the file that \
             contains the text."
                .into(),
        );
    }
    let other = |what: &str| Err(save_as_docx(what));
    match content {
        [0xd0, 0xcf, 0x11, 0xe0, ..] if has_password(content) => {
            Err("This document is password-protected. Save a copy without a password and choose that file.".into())
        }
        [b'P', b'K', 3, 4, ..] => document::read(content),
        [0xd0, 0xcf, 0x11, 0xe0, ..] => other("This file uses an old word processor format."),
        [b'%', b'P', b'D', b'F', ..] => other("PDF files cannot be imported, because they do not preserve paragraphs."),
        [b'{', b'\\', b'r', b't', b'f', ..] => other("Rich Text Format files cannot be imported."),
        _ => plain(content),
    }
}

/// Says what a file is, and how to save its text for this page.
fn save_as_docx(what: &str) -> String {
    format!("{what} Save the document as .docx or .txt in your word processor, then choose that file.")
}

/// Returns whether a file is a newer document within an encrypted one.
fn has_password(content: &[u8]) -> bool {
    let name: Vec<u8> = ENCRYPTED.encode_utf16().flat_map(u16::to_le_bytes).collect();
    content.windows(name.len()).any(|part| part == name)
}

/// Reads a plain text.
fn plain(content: &[u8]) -> Result<FileText, String> {
    let text = strict_input::text::decode(content.to_vec());
    let text = text.map_err(|why| format!("This is not a text file. {}", sentence(&why.to_string())))?;
    if is_markup(&text) {
        return Err(save_as_docx("This file contains markup, not plain text."));
    }
    Ok(FileText {
        text,
        mark: String::new(),
        remarks: Vec::new(),
    })
}

/// Returns whether a text is a web page, or a document in one XML file.
fn is_markup(text: &str) -> bool {
    let end = text.floor_char_boundary(MAX_BEGINNING_BYTES);
    let beginning = text.get(..end).unwrap_or_default().trim_start().to_lowercase();
    let is_document = ["<w:worddocument", "<pkg:package", "<office:document"]
        .iter()
        .any(|root| beginning.contains(root));
    ["<!doctype html", "<html"]
        .iter()
        .any(|page| beginning.starts_with(page))
        || (beginning.starts_with("<?xml") && is_document)
}

// The XML of documents.

/// Parses a part; `None` if it is damaged, or made to take long.
fn parse(xml: &str) -> Option<Document<'_>> {
    let has_many_attributes = |element: &str| element.matches('=').count() > MAX_EQUALS_SIGNS;
    if xml.split('<').any(has_many_attributes) {
        return None;
    }
    let options = ParsingOptions {
        nodes_limit: MAX_NODES,
        ..ParsingOptions::default()
    };
    let document = Document::parse_with_options(xml, options).ok()?;
    let is_deep = |node: Node<'_, '_>| node.ancestors().nth(MAX_DEPTH).is_some();
    let has_depth = document.descendants().any(is_deep);
    (!has_depth).then_some(document)
}

/// Returns whether a part can have more elements than are read. Most have a tag at their beginning and their end, and a text.
fn is_long(xml: &str) -> bool {
    let tags = u32::try_from(xml.matches('<').count()).unwrap_or(u32::MAX);
    tags > MAX_NODES / 2
}

fn is(node: Node<'_, '_>, name: &str) -> bool {
    node.tag_name().name() == name
}

/// Returns the elements with a name.
fn named<'a, 'b: 'a>(nodes: impl Iterator<Item = Node<'a, 'b>>, name: &str) -> impl Iterator<Item = Node<'a, 'b>> {
    nodes.filter(move |node| is(*node, name))
}

/// Returns the element to which a path of names leads, such as `pPr/numPr`.
fn inner<'a, 'b>(node: Node<'a, 'b>, path: &str) -> Option<Node<'a, 'b>> {
    let mut names = path.split('/');
    names.try_fold(node, |node, name| node.children().find(|child| is(*child, name)))
}

/// Returns the value of the element to which a path leads.
fn value<'a>(node: Node<'a, '_>, path: &str) -> Option<&'a str> {
    attribute(inner(node, path)?, "val")
}

/// Returns an attribute without its namespace.
fn attribute<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    let value = node.attributes().find(|one| one.name() == name)?.value();
    (value.len() <= MAX_ATTRIBUTE_BYTES).then_some(value)
}

#[cfg(test)]
mod tests;
