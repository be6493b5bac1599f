//! Reads and writes the input and output files of commands.

use std::{
    ffi::OsStr,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use crypto::Zeroizing;
use deployment::yaml;
use process::input::input_name;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use strict_input::{json::StorableJsonError, text::Access};

use crate::{
    error::{Result, TaskError, bail, usage},
    new_file::make_directory,
};
pub use text_diff::editable;

/// Number of leading bytes of a file that are scanned for a private key.
const KEY_SCAN_BYTES: u64 = 16 << 10;

/// Options that name a document.
#[derive(Debug, clap::Args)]
pub struct Source {
    /// File to read, in JSON, YAML (.yaml, .yml) or Markdown (.md); use `-` for standard input. A contract can also be
    /// any other file, such as a PDF, which is signed by its digest
    #[arg(long, short, value_name = "FILE")]
    pub file: PathBuf,
    /// Treat the file as plain text
    #[arg(long)]
    pub text: bool,
}

impl Source {
    pub fn read(&self) -> Result<Value> {
        let text = text(&self.file)?;
        if self.text {
            return Form::Text.parse(&self.file, &text);
        }
        document(&self.file, &text)
    }
}

/// Parses a file's contents as JSON, or otherwise in the format that its extension indicates.
pub fn document(file: &Path, text: &str) -> Result<Value> {
    // Valid JSON is parsed as JSON regardless of the file extension.
    let document = Form::Json.parse(file, text).or_else(|why| {
        if is_yaml(file) {
            Form::Yaml.parse(file, text)
        } else if has_extension(file, &["md", "markdown"]) {
            Form::Text.parse(file, text)
        } else {
            Err(why)
        }
    });
    document.map_err(|why| {
        if is_meant_as_json(file, text) {
            return why;
        }
        usage!("{why}. To read the file as plain text, give it the extension .md, or pass --text if the command has that option")
    })
}

/// Reads a JSON document from a file, or from standard input if `path` is `-`.
pub fn json(path: &Path) -> Result<Value> {
    parse(path, &text(path)?)
}

/// Reads a JSON object from a file, or from standard input if `path` is `-`.
pub fn object(path: &Path) -> Result<Map<String, Value>> {
    match json(path)? {
        Value::Object(object) => Ok(object),
        other => {
            Err(usage!("{} must contain a JSON object ({{...}}), but contains {}", input_name(path), kind_of(&other)))
        }
    }
}

/// Parses JSON strictly, so that every parser interprets the signed document identically. Duplicate keys and numbers
/// that JavaScript would round are rejected.
pub fn parse(path: &Path, text: &str) -> Result<Value> {
    strict_input::json::from_storable_json(text.as_bytes()).map_err(|why| {
        let file = input_name(path);
        TaskError::usage(match why {
            StorableJsonError::Json(why) => {
                format!("{file} is not JSON: {}{}", explain(text, &why), format_hint(path))
            }
            StorableJsonError::Number(number) => format!("{file}: {number}"),
        })
    })
}

/// Returns the name of a value's JSON type for error messages, such as "a string".
pub fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

pub fn text(path: &Path) -> Result<String> {
    Ok(process::input::text(path)?)
}

pub fn bytes(path: &Path) -> Result<Vec<u8>> {
    Ok(process::input::bytes(path)?)
}

/// Converts encoded text to UTF-8, as [`text`] does. Binary data is returned unchanged.
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    strict_input::text::decode(bytes.clone()).map_or(bytes, String::into_bytes)
}

/// Writes a document to a file for editing: a string verbatim, and anything else as JSON.
pub fn write(file: &Path, document: &Value) -> Result {
    save(file, &editable(document).0)
}

/// Like [`write()`], but makes the file readable only by its owner.
pub fn write_private(file: &Path, document: &Value) -> Result {
    save_private(file, &editable(document).0)
}

/// Replaces a file atomically, so that no partial file is left behind. Devices such as `/dev/stdout` are written to
/// directly.
pub fn save(file: &Path, text: &str) -> Result {
    save_bytes(file, text.as_bytes())
}

pub fn save_bytes(file: &Path, content: &[u8]) -> Result {
    refuse_key(file)?;
    strict_input::text::replace(file, content, Access::Kept).map_err(TaskError::file(file))
}

/// Creates `directory` and [`save`]s each (name, text) pair in it. Returns the paths of the files.
pub fn save_all<'a>(directory: &Path, files: impl IntoIterator<Item = (&'a str, &'a String)>) -> Result<Vec<PathBuf>> {
    make_directory(directory)?;
    let mut paths = Vec::new();
    for (name, text) in files {
        let path = directory.join(name);
        save(&path, text)?;
        paths.push(path);
    }
    Ok(paths)
}

/// Like [`save`], but makes the file readable only by its owner.
pub fn save_private(file: &Path, text: &str) -> Result {
    refuse_key(file)?;
    strict_input::text::replace(file, text.as_bytes(), Access::Owner).map_err(TaskError::file(file))
}

/// Fails if the file contains a private key, to prevent overwriting it. The file is often the only copy, and a file
/// name is easy to mistype.
pub fn refuse_key(file: &Path) -> Result {
    if !file.is_file() {
        return Ok(());
    }
    let mut beginning = Zeroizing::new(Vec::new());
    let read = File::open(file).and_then(|file| file.take(KEY_SCAN_BYTES).read_to_end(&mut beginning));
    let text = String::from_utf8_lossy(&beginning);
    // Treat the file as PEM only if it starts like PEM, because a document may mention keys but does not begin with
    // one.
    let is_pem = ["-----BEGIN ", "Bag Attributes"].iter().any(|begin| text.starts_with(begin));
    let is_key =
        is_pem && text.contains("PRIVATE KEY-----") || text.lines().any(|line| line.starts_with("AGE-SECRET-KEY-1"));
    if read.is_ok() && is_key {
        bail!("refusing to overwrite {}, which contains a private key. Choose a different file name", file.display());
    }
    Ok(())
}

/// Adds fields to the object at a JSON pointer. An empty pointer refers to the whole document.
pub fn extend(document: &mut Value, pointer: &str, members: Value) {
    if let (Some(Value::Object(object)), Value::Object(members)) = (document.pointer_mut(pointer), members) {
        object.extend(members);
    }
}

/// Formats a document for display, or reports the file that it was written to.
pub fn display_or_location(file: Option<&Path>, document: &Value) -> String {
    match file {
        Some(file) => format!("data written to {}", file.display()),
        None => text_diff::count_blanks(&text_diff::lines(document)).into_owned(),
    }
}

// Input file formats, and diagnostics for invalid JSON.

/// Explains a JSON syntax error, with hints for typographic characters from word processors and for syntax from related
/// formats.
fn explain(text: &str, why: &serde_json::Error) -> String {
    if text.trim().is_empty() {
        return "the file is empty".into();
    }
    let line = text.split('\n').nth(why.line().saturating_sub(1)).unwrap_or_default();
    let at = line.floor_char_boundary(why.column().saturating_sub(1));
    let rest = line.get(at..).unwrap_or_default();
    let hint = match rest.chars().next() {
        Some(c @ ('“' | '”' | '„' | '‟' | '«' | '»' | '‘' | '’')) => {
            format!("{c} is a typographic quotation mark; use \" instead")
        }
        Some('\'') => "JSON strings must use double quotes, not single quotes".into(),
        Some('/' | '#') => "JSON does not allow comments".into(),
        Some('`') => "``` is Markdown syntax".into(),
        _ if ["NaN", "Infinity"].iter().any(|number| rest.starts_with(number)) => {
            "JSON does not support this number; write it as a string".into()
        }
        Some(c) if c.is_whitespace() && !c.is_ascii() => {
            format!("U+{:04X} looks like a space, but is not valid whitespace in JSON", u32::from(c))
        }
        _ => return why.to_string(),
    };
    format!("{why} ({hint})")
}

fn is_yaml(path: &Path) -> bool {
    has_extension(path, &["yaml", "yml"])
}

/// Returns whether a path has one of these extensions, in any letter case.
pub fn has_extension(path: &Path, names: &[&str]) -> bool {
    let is_one = |extension: &OsStr| names.iter().any(|name| extension.eq_ignore_ascii_case(name));
    path.extension().is_some_and(is_one)
}

/// Returns a hint if the file extension suggests a format other than JSON, and an empty string otherwise.
fn format_hint(path: &Path) -> &'static str {
    if is_yaml(path) { " (the file has a YAML extension; convert it to JSON)" } else { "" }
}

/// Guesses whether invalid JSON was intended as JSON, based on the file extension, the first character, or whether a
/// lenient parser accepts it.
fn is_meant_as_json(path: &Path, text: &str) -> bool {
    let is_named = has_extension(path, &["json"]);
    let begins = text.trim_start().chars().next().is_none_or(|first| matches!(first, '{' | '['));
    is_named || begins || serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Guesses whether a text is Markdown. A heading followed by a list or by `Purpose: …` is also valid YAML, but YAML
/// files nearly always have a key in lower case.
fn is_markdown(text: &str) -> bool {
    let has_key = |line: &str| {
        let word = line.split_whitespace().find(|word| *word != "-").unwrap_or_default();
        word.starts_with(char::is_lowercase) && word.ends_with(':')
    };
    text.starts_with("# ") && !text.lines().any(has_key)
}

/// The format of a document. YAML and plain text are stored verbatim as strings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Json,
    Yaml,
    Text,
}

impl Form {
    /// Detects the format of a stored document. A string that parses as a YAML mapping or sequence counts as YAML,
    /// unless it looks like Markdown.
    pub fn detect(document: &Value) -> Self {
        match document.as_str() {
            Some(text) if !is_markdown(text) && yaml::check(text) == Ok(true) => Self::Yaml,
            Some(_) => Self::Text,
            None => Self::Json,
        }
    }

    /// Returns the format's display name, or `None` for JSON, which is the default.
    pub fn name(self) -> Option<&'static str> {
        match self {
            Self::Json => None,
            Self::Yaml => Some("YAML"),
            Self::Text => Some("plain text"),
        }
    }

    pub fn extension(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Yaml => "yaml",
            Self::Text => "txt",
        }
    }

    /// Parses `text` in this format. `file` is used only in error messages.
    pub fn parse(self, file: &Path, text: &str) -> Result<Value> {
        let document = match self {
            Self::Json => parse(file, text)?,
            Self::Yaml => yaml::check(text)
                .map(|_| Value::from(text))
                .map_err(|why| usage!("{} is not valid YAML: {why}", input_name(file)))?,
            Self::Text => text.into(),
        };
        // The service treats an empty value as a missing document.
        if handler::is_truthy(&document) {
            return Ok(document);
        }
        let found = if self == Self::Json { format!("contains only {document}") } else { "is empty".to_owned() };
        Err(usage!("{} {found}, but a document must have content", input_name(file)))
    }
}

/// Saves a receipt, with the proof of its transaction.
pub fn save_receipt(file: &Path, proof: &client::receipts::Proof) -> Result {
    save(file, &(serde_json::to_string_pretty(&proof.to_json()).unwrap_or_default() + "\n"))
}

#[cfg(test)]
mod tests {
    use std::{fs::Permissions, os::unix::fs::PermissionsExt as _};

    use super::*;

    #[test]
    fn files_are_replaced_atomically() {
        let directory = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| directory.path().join(name));
        save(&file, "old").unwrap();
        std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        save(&link, "new").unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(link.is_symlink());
        std::fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        save_private(&link, "private").unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        save(Path::new("/dev/null"), "nowhere").unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 2, "no other file stays");
        let error = save(&directory.path().join("no/file"), "").unwrap_err().to_string();
        assert!(error.contains("no/file"), "{error}");
    }

    #[test]
    fn pem_and_age_keys_are_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("ada_privk.pem");
        for key in ["-----BEGIN EC PRIVATE KEY-----\nAA==\n", "# created: today\nAGE-SECRET-KEY-1QQ\n"] {
            std::fs::write(&file, key).unwrap();
            for saved in [save(&file, "{}"), save_private(&file, "{}")] {
                assert!(saved.unwrap_err().to_string().contains("contains a private key"), "{key}");
            }
            assert_eq!(std::fs::read_to_string(&file).unwrap(), key);
        }
        std::fs::write(&file, r#"{"server": "-----BEGIN PRIVATE KEY-----..."}"#).unwrap();
        save(&file, "{}").unwrap();
    }

    #[test]
    fn ambiguous_json_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("proposal.json");
        let deep = "[".repeat(200);
        for (content, says) in [
            (&br#"{"actions":[],"actions":[{}]}"#[..], "is not JSON: duplicate member \"actions\""),
            (&vec![b' '; (1 << 20) + 1], "is larger than 1048576 bytes"),
            (deep.as_bytes(), "is not JSON: recursion limit exceeded"),
            (b"{\"actions\":\"\xff\"}", "line 1 is not valid UTF-8 (byte 0xff)"),
            (br#"{"actions":[{"args":{"x":9007199254740993}}]}"#, "actions[0].args.x: the number 9007199254740993"),
        ] {
            std::fs::write(&file, content).unwrap();
            let error = json(&file).unwrap_err().to_string();
            assert!(error.contains("proposal.json") && error.contains(says), "{says}: {error}");
        }
    }

    /// Editors on Windows may add a byte order mark or save as UTF-16.
    #[test]
    fn file_encoding_does_not_affect_document() {
        let directory = tempfile::tempdir().unwrap();
        let source = |text: bool| Source { file: directory.path().join("contract.json"), text };
        let text = "{\r\n  \"price\": 1.50\r\n}\r\n";
        let marked = format!("\u{feff}{text}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [text.into(), marked.into_bytes(), utf16] {
            std::fs::write(source(false).file, content).unwrap();
            assert_eq!(source(false).read().unwrap(), serde_json::json!({"price": 1.5}));
            assert_eq!(source(true).read().unwrap(), "{\n  \"price\": 1.50\n}\n");
        }
    }

    #[test]
    fn yaml_is_stored_verbatim_with_comments() {
        let directory = tempfile::tempdir().unwrap();
        let source = |name: &str| Source { file: directory.path().join(name), text: false };
        let text = "# agreed on Monday\nprice: 1.50   # EUR\n";
        for (name, saved) in [("a.yaml", text.to_owned()), ("a.YML", format!("\u{feff}{}", text.replace('\n', "\r\n")))]
        {
            std::fs::write(source(name).file, saved).unwrap();
            let document = source(name).read().unwrap();
            assert_eq!((&document, Form::detect(&document)), (&Value::from(text), Form::Yaml));
        }
        std::fs::write(source("b.yaml").file, "{\"price\": 1.5}").unwrap();
        assert_eq!(source("b.yaml").read().unwrap(), serde_json::json!({"price": 1.5}), "JSON stays JSON");
        std::fs::write(source("c.md").file, "# Terms\n\n[1] x").unwrap();
        assert_eq!(source("c.md").read().unwrap(), "# Terms\n\n[1] x");
    }

    #[test]
    fn text_and_binary_saves_preserve_private_key() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("ada_privk.pem");
        let key = "-----BEGIN PRIVATE KEY-----\nMIG2\n-----END PRIVATE KEY-----\n";
        std::fs::write(&file, key).unwrap();
        for refused in [save(&file, "text"), save_bytes(&file, &[0xd2, 0x84])] {
            assert!(refused.unwrap_err().to_string().contains("contains a private key"));
        }
        assert_eq!(std::fs::read_to_string(&file).unwrap(), key);
    }

    #[test]
    fn empty_documents_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        for (content, text, says) in [
            ("", true, "is empty"),
            ("", false, "is empty"),
            ("null", false, "contains only null"),
            ("\"\"", false, "contains only"),
        ] {
            let source = Source { file: directory.path().join("a"), text };
            std::fs::write(&source.file, content).unwrap();
            assert!(source.read().unwrap_err().to_string().contains(says), "{content}");
        }
    }

    /// Suggesting `--text` for malformed JSON would produce a contract whose text is invalid JSON.
    #[test]
    fn text_option_is_suggested_only_for_plain_text() {
        let directory = tempfile::tempdir().unwrap();
        for (name, content, hints) in [
            ("a.txt", "§ 1 Terms", true),
            ("terms", "1. Terms", true),
            ("a.txt", "{\"a\": 1,}", false),
            ("a.json", "a: 1", false),
            ("a.txt", " [1", false),
            ("a", "9007199254740993", false),
            ("a.txt", "", false),
            ("a.md", "", false),
            ("a.yaml", "a: 1\na: 2", true),
            ("a.yaml", "{\"a\": 1,, }", false),
        ] {
            let source = Source { file: directory.path().join(name), text: false };
            std::fs::write(&source.file, content).unwrap();
            let error = source.read().unwrap_err().to_string();
            assert_eq!(error.contains("--text"), hints, "{error}");
            assert_eq!(error.contains("is not valid YAML: line "), name.ends_with(".yaml"), "{error}");
        }
    }

    #[test]
    fn common_json_mistakes_are_explained() {
        for (text, says) in [
            ("", "the file is empty"),
            (" \n", "the file is empty"),
            ("{“a”: 1}", "“ is a typographic quotation mark"),
            ("{\n  \"a\": „b“\n}", "„ is a typographic quotation mark"),
            ("{'a': 1}", "not single quotes"),
            ("{\n  // price\n  \"a\": 1}", "does not allow comments"),
            ("```json\n{}\n```", "Markdown"),
            ("{\"a\": NaN}", "write it as a string"),
            ("{\"a\": -Infinity}", "write it as a string"),
            ("{\u{a0}\"a\": 1}", "U+00A0"),
            ("{\"a\" 1}", "expected `:` at line 1 column 6"),
        ] {
            let why = serde_json::from_str::<serde_json::Value>(text).unwrap_err();
            let explained = explain(text, &why);
            assert!(explained.contains(says), "{text:?}: {explained}");
        }
    }
}
