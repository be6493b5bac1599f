//! Locates the parts of a Word document through their relationships (Open Packaging Conventions, ISO/IEC 29500-2). Part
//! names are not fixed: Word for the web calls the main part `word/document2.xml`.

use std::{
    collections::HashMap,
    io::{Cursor, Read as _},
};

use percent_encoding::percent_decode_str;
use zip::{ZipArchive, result::ZipError};

use super::{attribute, named, parse};

/// Maximum size of one document part, in bytes. This exceeds the maximum size of a contract's text.
pub(super) const MAX_PART_BYTES: u64 = 16 << 20;

/// Maximum total size of all parts that are read, in bytes.
const MAX_BYTES: u64 = 2 * MAX_PART_BYTES;

pub(super) const TOO_LONG: &str = "This document is too large to import.";

pub(super) const DAMAGED: &str = "This file is damaged or is not a word processor document. If your word processor \
     can open it, save it as .docx and choose that file.";

/// The ZIP archive of a Word document, with its parts accessible by name.
pub(super) struct Package<'a> {
    archive: ZipArchive<Cursor<&'a [u8]>>,
    /// Maps lower-case part names to archive entry names, because part names are case-insensitive.
    names: HashMap<String, String>,
    /// Number of bytes that may still be read from the archive.
    left: u64,
}

/// A reference from one part to another.
#[derive(Debug, PartialEq, Eq)]
struct Relationship {
    /// Last segment of the relationship type, such as `styles`. The prefix differs between the Strict and Transitional
    /// forms of the standard.
    kind: String,
    target: String,
}

/// The main document part and its relationships to other parts.
#[derive(Debug)]
pub(super) struct MainPart {
    name: String,
    relationships: Vec<Relationship>,
}

impl<'a> Package<'a> {
    /// Opens the ZIP archive of a Word document.
    ///
    /// # Errors
    /// Returns a user-facing message that says which file to choose instead.
    pub(super) fn open(content: &'a [u8]) -> Result<Self, String> {
        let archive = ZipArchive::new(Cursor::new(content)).map_err(|_| DAMAGED)?;
        let names = archive.file_names().filter_map(|name| Some(name.ok()?.into_owned()));
        let names = names.map(|name| (normalise_part_name(&name), name)).collect();
        Ok(Self { archive, names, left: MAX_BYTES })
    }

    /// Locates the main document part.
    ///
    /// # Errors
    /// Returns a user-facing message if the file is not a Word document.
    pub(super) fn main(&mut self) -> Result<MainPart, String> {
        if let Some(kind) = self.text("mimetype")?.filter(|kind| !kind.contains("word")) {
            return Err(unsupported_type_message(kind.trim()));
        }
        let named = self.relationships("")?.into_iter();
        let mut named = named.filter(|relationship| relationship.kind == "officedocument");
        let name = match named.find(|main| self.names.contains_key(&main.target)) {
            Some(main) => main.target,
            None => self.find_main_by_content_type()?.unwrap_or_else(|| "word/document.xml".into()),
        };
        let relationships = self.relationships(&name)?;
        Ok(MainPart { name, relationships })
    }

    /// Locates the main part by its content type, for archives whose relationships are missing.
    fn find_main_by_content_type(&mut self) -> Result<Option<String>, String> {
        let types = self.text("[content_types].xml")?.unwrap_or_default();
        let main = parse(&types).and_then(|types| {
            let main = named(types.descendants(), "Override").find(|part| {
                let kind = attribute(*part, "ContentType").unwrap_or_default();
                kind.contains("word") && kind.ends_with("main+xml")
            })?;
            Some(normalise_part_name(attribute(main, "PartName")?))
        });
        Ok(main)
    }

    /// Returns a part's relationships, or the package's own relationships if `part` is empty.
    fn relationships(&mut self, part: &str) -> Result<Vec<Relationship>, String> {
        let (folder, name) = part.rsplit_once('/').unwrap_or(("", part));
        let separator = if folder.is_empty() { "" } else { "/" };
        let xml = self.text(&format!("{folder}{separator}_rels/{name}.rels"))?;
        let xml = xml.unwrap_or_default();
        let Some(document) = parse(&xml) else {
            return Ok(Vec::new());
        };
        let within = named(document.descendants(), "Relationship")
            .filter(|node| attribute(*node, "TargetMode") != Some("External"));
        let relationships = within.filter_map(|node| {
            let kind = attribute(node, "Type")?.rsplit('/').next()?;
            Some(Relationship {
                kind: kind.to_ascii_lowercase(),
                target: resolve_target(folder, attribute(node, "Target")?),
            })
        });
        Ok(relationships.collect())
    }

    /// Returns the XML of the main part.
    ///
    /// # Errors
    /// Returns a user-facing message that says which file to choose instead.
    pub(super) fn body(&mut self, main: &MainPart) -> Result<String, String> {
        self.text(&main.name)?.ok_or_else(|| DAMAGED.into())
    }

    /// Reads up to `most` parts of the given kind that the main part refers to.
    ///
    /// # Errors
    /// Returns a user-facing message that says which file to choose instead.
    pub(super) fn related_parts(&mut self, main: &MainPart, kind: &str, most: usize) -> Result<Vec<String>, String> {
        let of_kind = main.relationships.iter().filter(|named| named.kind == kind);
        let mut names: Vec<String> = of_kind.map(|named| named.target.clone()).collect();
        if main.relationships.is_empty() {
            // If there are no relationships, fall back to the conventional part names.
            let is_usual = |name: &&String| {
                let (_, name) = name.rsplit_once('/').unwrap_or(("", name));
                let number = name.strip_prefix(kind).and_then(|rest| rest.strip_suffix(".xml"));
                number.is_some_and(|number| number.chars().all(|c| c.is_ascii_digit()))
            };
            names = self.names.keys().filter(is_usual).cloned().collect();
            names.sort();
        }
        names.truncate(most);
        let texts = names.iter().map(|name| self.text(name));
        let texts = texts.collect::<Result<Vec<_>, _>>()?;
        Ok(texts.into_iter().flatten().collect())
    }

    /// Returns the XML of the document's core properties, such as its title.
    ///
    /// # Errors
    /// Returns a user-facing message that says which file to choose instead.
    pub(super) fn properties(&mut self) -> Result<String, String> {
        let named = self.relationships("")?.into_iter();
        let mut named = named.filter(|relationship| relationship.kind == "core-properties");
        let name = named.next().map_or_else(|| "docprops/core.xml".into(), |named| named.target);
        Ok(self.text(&name)?.unwrap_or_default())
    }

    /// Reads a part, or returns `None` if no part has this name.
    fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        let Some(name) = self.names.get(name) else {
            return Ok(None);
        };
        let file = match self.archive.by_name(name) {
            Err(ZipError::FileNotFound) => return Ok(None),
            file => {
                file.map_err(|_| "This document is password-protected or damaged. Save a copy without a password.")?
            }
        };
        let most = self.left.min(MAX_PART_BYTES);
        let mut bytes = Vec::new();
        let mut limited = file.take(most + 1);
        limited.read_to_end(&mut bytes).map_err(|_| DAMAGED)?;
        let length = bytes.len() as u64;
        if length > most {
            return Err(TOO_LONG.into());
        }
        self.left -= length;
        let text = String::from_utf8(bytes).or_else(|bytes| strict_input::text::decode(bytes.into_bytes()));
        Ok(Some(text.map_err(|_| DAMAGED)?))
    }
}

/// Normalises a part name for comparison. Some programs write part names with backslashes.
fn normalise_part_name(name: &str) -> String {
    let name = name.replace('\\', "/");
    name.trim_start_matches('/').to_lowercase()
}

/// Resolves a relationship target against `folder` to give a part name.
fn resolve_target(folder: &str, target: &str) -> String {
    let target = percent_decode_str(target).decode_utf8_lossy();
    let target = target.replace('\\', "/");
    let mut segments: Vec<&str> = match target.starts_with('/') {
        true => Vec::new(),
        false => folder.split('/').filter(|segment| !segment.is_empty()).collect(),
    };
    for segment in target.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    segments.join("/").to_lowercase()
}

/// Returns the error message for an archive that declares an unsupported media type, such as a LibreOffice file.
fn unsupported_type_message(kind: &str) -> String {
    let what = match kind {
        kind if kind.starts_with("application/vnd.oasis.opendocument.text") => {
            "LibreOffice documents (.odt) cannot be imported."
        }
        kind if kind.starts_with("application/vnd.oasis.opendocument.") => {
            "This is a spreadsheet, drawing or presentation, not a text document."
        }
        _ => "This is not a word processor document.",
    };
    super::save_as_docx(what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_resolves_relative_to_part_folder() {
        for (folder, target, expected) in [
            ("word", "styles.xml", "word/styles.xml"),
            ("word", "/word/Document2.xml", "word/document2.xml"),
            ("word", "../docProps/./core.xml", "docprops/core.xml"),
            ("", "my%20word\\a.xml", "my word/a.xml"),
            ("", "../../a.xml", "a.xml"),
        ] {
            assert_eq!(resolve_target(folder, target), expected, "{target}");
        }
    }
}
