//! Reads scripts as editors save them, and finds the characters that could mislead a reviewer.

use std::{collections::BTreeMap, fs::File, path::Path};

use protocol::jobs::{MAX_SCRIPT_BYTES, ScriptKind, check_script};
use serde::Serialize;
use strict_input::visible::{is_right_to_left, visible};

use super::{
    definition::JobDefinition,
    engine::Engine,
    notebook::{MAX_NOTEBOOK_BYTES, extract_code},
};

/// Maximum number of omitted paths that a note lists.
const MAX_PATHS_SHOWN: usize = 20;

/// Maximum size of a script's file. UTF-16 with CRLF takes at most four bytes for each byte of the decoded script.
const MAX_FILE_BYTES: u64 = 4 * MAX_SCRIPT_BYTES as u64 + 2;

/// A checked script and the other files of its project, without byte order marks and with `\n` line endings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    pub kind: ScriptKind,
    pub text: String,
    /// The job's name unless another is chosen. It is derived from the file name, and is empty without a file.
    pub default_name: String,
    /// The script's file name, if there are other files.
    pub main: Option<String>,
    pub files: BTreeMap<String, String>,
    /// The paths in the project's directory that are not part of the job.
    pub left_out: Vec<String>,
}

/// A character in a script that is invisible, looks like a space, or changes the direction of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct HiddenCharacter {
    /// The line number, from 1.
    pub line: usize,
    /// The position in the line, in characters from 1.
    pub column: usize,
    pub character: char,
}

impl Script {
    /// Checks a script that does not come from a file.
    ///
    /// # Errors
    /// A phrase that says why the text cannot be a job's script.
    pub fn new(kind: ScriptKind, text: &str) -> Result<Self, String> {
        let text = strict_input::text::decode(text.into()).map_err(|why| why.to_string())?;
        Self::from_text(kind, text, false)
    }

    /// Returns the script in the language that `engine` executes.
    #[must_use]
    pub fn on(self, engine: Engine) -> Self {
        let plain = if self.kind.is_sql() { ScriptKind::Sql } else { ScriptKind::Python };
        let kind = if engine.is_spark() { plain.on_spark() } else { plain };
        Self { kind, ..self }
    }

    /// Returns the code of an existing job.
    pub fn of_definition(definition: &JobDefinition) -> Self {
        Self {
            kind: definition.job.kind,
            text: definition.script.clone(),
            default_name: String::new(),
            main: definition.job.main.clone(),
            files: definition.job.files.clone(),
            left_out: Vec::new(),
        }
    }

    /// Checks the content of a file, whose extension gives the script's language.
    ///
    /// # Errors
    /// A phrase that starts with the file name.
    pub fn from_file(file_name: &str, bytes: Vec<u8>) -> Result<Self, String> {
        let (kind, default_name) = kind_and_name(Path::new(file_name))?;
        let text = strict_input::text::decode(bytes).map_err(|why| why.to_string());
        let script = text.and_then(|text| Self::from_text(kind, text, is_notebook(file_name)));
        let script = script.map_err(|why| format!("{file_name}: {why}"))?;
        Ok(Self { default_name, ..script })
    }

    /// Reads a `.py`, `.sql` or `.ipynb` file.
    ///
    /// # Errors
    /// A phrase that starts with the path.
    pub fn read(path: &Path) -> Result<Self, String> {
        let (kind, default_name) = kind_and_name(path)?;
        let is_notebook = is_notebook(&path.to_string_lossy());
        let limit = if is_notebook { MAX_NOTEBOOK_BYTES } else { MAX_FILE_BYTES };
        let text = File::open(path).and_then(|file| strict_input::text::read(file, limit));
        let text = text.map_err(|why| match why.kind() {
            std::io::ErrorKind::FileTooLarge if !is_notebook => format!(
                "the script is larger than the limit of {MAX_SCRIPT_BYTES} bytes. Shorten it, or grant embedded data \
                 as an input"
            ),
            _ => why.to_string(),
        });
        let script = text.and_then(|text| Self::from_text(kind, text, is_notebook));
        let script = script.map_err(|why| format!("{}: {why}", path.display()))?;
        Ok(Self { default_name, ..script })
    }

    /// Returns a sentence that lists the paths that are not part of the job, if there are any.
    pub fn left_out_note(&self) -> Option<String> {
        let paths = crate::abridge(self.left_out.clone(), MAX_PATHS_SHOWN);
        let note = format!(
            "Left out of the job: {}. A job's files are public, so only Python files are taken unless you include \
             others (--include).",
            text_diff::one_line(&paths.join(", "))
        );
        (!paths.is_empty()).then_some(note)
    }

    fn from_text(kind: ScriptKind, text: String, is_notebook: bool) -> Result<Self, String> {
        let text = if is_notebook { extract_code(&text)? } else { text };
        check_script(&text)?;
        Ok(Self { kind, text, default_name: String::new(), main: None, files: BTreeMap::new(), left_out: Vec::new() })
    }
}

pub(super) fn is_notebook(file_name: &str) -> bool {
    file_name.to_ascii_lowercase().ends_with(".ipynb")
}

fn kind_and_name(path: &Path) -> Result<(ScriptKind, String), String> {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let kind = match extension.to_str() {
        Some("py" | "ipynb") => ScriptKind::Python,
        Some("sql") => ScriptKind::Sql,
        _ => {
            return Err(format!(
                "{}: a script's name must end in .py or .sql, or in .ipynb for a notebook",
                path.display()
            ));
        }
    };
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let name = stem.replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-");
    Ok((kind, name.trim_matches('-').to_owned()))
}

/// Returns the script with each hidden character written as an escape, such as `\u{202e}`. Unlike prose, code gets no
/// exception for characters that are part of a language's spelling, because they can make two names look the same.
pub fn visible_script(script: &str) -> String {
    let mut shown = String::with_capacity(script.len());
    for character in script.replace("\r\n", "\n").chars() {
        if is_hidden(character) {
            shown.extend(character.escape_unicode());
        } else {
            shown.push(character);
        }
    }
    shown
}

pub(super) fn hidden_characters(script: &str) -> Vec<HiddenCharacter> {
    let mut found = Vec::new();
    for (text, line) in script.lines().zip(1..) {
        let hidden = text.chars().zip(1..).filter(|(character, _)| is_hidden(*character));
        found.extend(hidden.map(|(character, column)| HiddenCharacter { line, column, character }));
    }
    found
}

fn is_hidden(character: char) -> bool {
    if character.is_ascii() {
        return character.is_control() && !matches!(character, '\n' | '\t');
    }
    // Without a neighbour, no character counts as part of a word's spelling.
    let alone = character.to_string();
    character.is_whitespace() || visible(&alone) != alone
}

/// Returns the visible characters outside ASCII, each with its line number. Many of them look like ASCII characters.
pub(super) fn non_ascii_characters(script: &str) -> Vec<(usize, char)> {
    let mut found = Vec::new();
    for (text, line) in script.lines().zip(1..) {
        let characters = text.chars().filter(|c| !c.is_ascii() && !is_hidden(*c));
        found.extend(characters.map(|character| (line, character)));
    }
    found
}

/// Returns the numbers of the lines with right-to-left letters, around which a viewer reorders the code.
pub(super) fn right_to_left_lines(script: &str) -> Vec<usize> {
    let is_reversed = |c: char| !c.is_ascii() && is_right_to_left(&c.to_string()) == Some(true);
    let lines = script.lines().zip(1..);
    let found = lines.filter(|(text, _)| text.contains(is_reversed));
    found.map(|(_, number)| number).collect()
}
