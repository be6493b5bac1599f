//! Imports text from Word documents (Office Open XML, ISO/IEC 29500) and plain-text files. Each document paragraph
//! becomes a text paragraph, including the number that a word processor would generate for it.
//!
//! Contracts are stored as plain text, so the import converts the following:
//!
//! - Tracked changes are treated as accepted.
//! - Each table row becomes a line such as `| May | 10 EUR |`.
//! - Superscripts and subscripts appear as `10⁶` or `H₂O`, or as `10^(n+1)` if no suitable characters exist.
//! - Footnotes move to the end, with their numbers in brackets, and equations are written on one line.
//! - Struck-through or hidden text, comments, headers, pictures and tables of contents are left out, and listed for the
//!   user to check.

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

use std::collections::HashSet;

use crypto::ExposedKey;
use roxmltree::{Document, Node, ParsingOptions};
use text_diff::sentence;

pub use write::write;
pub use zip::result::ZipError;

const MAX_DEPTH: usize = 100;

/// Maximum number of equals signs in an XML start tag and the text that follows it. This bounds the number of
/// attributes, which take quadratic time to parse.
const MAX_EQUALS_SIGNS: usize = 1000;

/// Maximum product of the namespace declarations and the distinct prefixes in one document part. The XML parser copies
/// all prefixes in scope for each element that declares a namespace.
const MAX_NAMESPACE_COPIES: usize = 20_000_000;

/// Maximum length of an XML attribute value, in bytes. The limit is needed because the attributes of a list level are
/// repeated for every paragraph in that list.
const MAX_ATTRIBUTE_BYTES: usize = 256;

/// Maximum number of XML nodes in one document part, to bound memory use.
const MAX_NODES: u32 = 1_000_000;

/// Name of the stream that identifies a password-protected document.
const ENCRYPTED_PACKAGE_NAME: &str = "EncryptedPackage";

/// Length of the prefix that is inspected to detect markup in a text file, in bytes.
const MAX_SNIFF_BYTES: usize = 2000;

pub const DOCX: &str = "application/vnd.openxmlformats-officedocument.wordprocessingml.document";

/// Text imported from a file. If the web UI exported the file from a draft, this also holds the marker that identifies
/// that draft.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileText {
    pub text: String,
    /// Marker of the source draft. Empty if the web UI did not export the document.
    pub mark: String,
    /// One sentence for each kind of content that was converted or omitted because it is not plain text.
    pub remarks: Vec<String>,
}

/// Extracts the text from a `.docx` or plain-text file.
///
/// # Errors
/// Returns a user-facing message that says which file to choose instead.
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
        _ => read_plain_text(content),
    }
}

/// Builds the error message for an unsupported file: the description `what`, followed by advice to save the document as
/// `.docx` or `.txt`.
fn save_as_docx(what: &str) -> String {
    format!("{what} Save the document as .docx or .txt in your word processor, then choose that file.")
}

/// Returns `true` if the file is an encrypted container that wraps an Office Open XML document.
fn has_password(content: &[u8]) -> bool {
    let name: Vec<u8> = ENCRYPTED_PACKAGE_NAME.encode_utf16().flat_map(u16::to_le_bytes).collect();
    content.windows(name.len()).any(|part| part == name)
}

/// Decodes a plain-text file.
fn read_plain_text(content: &[u8]) -> Result<FileText, String> {
    let text = strict_input::text::decode(content.to_vec());
    let text = text.map_err(|why| format!("This is not a text file. {}", sentence(&why.to_string())))?;
    if is_markup(&text) {
        return Err(save_as_docx("This file contains markup, not plain text."));
    }
    Ok(FileText { text, mark: String::new(), remarks: Vec::new() })
}

/// Returns `true` if the text is an HTML page or a single-file XML document from a word processor.
fn is_markup(text: &str) -> bool {
    let end = text.floor_char_boundary(MAX_SNIFF_BYTES);
    let beginning = text.get(..end).unwrap_or_default().trim_start().to_lowercase();
    let is_document =
        ["<w:worddocument", "<pkg:package", "<office:document"].iter().any(|root| beginning.contains(root));
    ["<!doctype html", "<html"].iter().any(|page| beginning.starts_with(page))
        || (beginning.starts_with("<?xml") && is_document)
}

// XML helpers for document parts.

/// Parses an XML part. Returns `None` if the part is malformed or exceeds the limits that guard against slow parsing.
fn parse(xml: &str) -> Option<Document<'_>> {
    let has_many_attributes = |element: &str| element.matches('=').count() > MAX_EQUALS_SIGNS;
    if xml.split('<').any(has_many_attributes) || has_many_namespaces(xml) {
        return None;
    }
    let options = ParsingOptions { nodes_limit: MAX_NODES, ..ParsingOptions::default() };
    let document = Document::parse_with_options(xml, options).ok()?;
    let is_deep = |node: Node<'_, '_>| node.ancestors().nth(MAX_DEPTH).is_some();
    let has_depth = document.descendants().any(is_deep);
    (!has_depth).then_some(document)
}

fn has_many_namespaces(xml: &str) -> bool {
    let mut prefixes = HashSet::new();
    // A declaration's name is the last word before an equals sign.
    let names = xml.split('=').filter_map(|text| text.split_ascii_whitespace().next_back());
    let declarations = names.filter(|name| name.starts_with("xmlns"));
    declarations.zip(1_usize..).any(|(name, count)| {
        prefixes.insert(name);
        prefixes.len().saturating_mul(count) > MAX_NAMESPACE_COPIES
    })
}

/// Returns `true` if an XML part may exceed the node limit. The estimate assumes that most elements have a start tag,
/// an end tag and a text node.
fn is_long(xml: &str) -> bool {
    let tags = u32::try_from(xml.matches('<').count()).unwrap_or(u32::MAX);
    tags > MAX_NODES / 2
}

fn is(node: Node<'_, '_>, name: &str) -> bool {
    node.tag_name().name() == name
}

/// Filters `nodes` to the elements with the given name.
fn named<'a, 'b: 'a>(nodes: impl Iterator<Item = Node<'a, 'b>>, name: &str) -> impl Iterator<Item = Node<'a, 'b>> {
    nodes.filter(move |node| is(*node, name))
}

/// Returns the descendant element at a path of element names, such as `pPr/numPr`.
fn inner<'a, 'b>(node: Node<'a, 'b>, path: &str) -> Option<Node<'a, 'b>> {
    let mut names = path.split('/');
    names.try_fold(node, |node, name| node.children().find(|child| is(*child, name)))
}

/// Returns the `val` attribute of the element at `path`.
fn value<'a>(node: Node<'a, '_>, path: &str) -> Option<&'a str> {
    attribute(inner(node, path)?, "val")
}

/// Looks up an attribute by its local name, ignoring the namespace.
fn attribute<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    let value = node.attributes().find(|candidate| candidate.name() == name)?.value();
    (value.len() <= MAX_ATTRIBUTE_BYTES).then_some(value)
}

#[cfg(test)]
mod tests;
