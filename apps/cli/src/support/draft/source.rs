//! Reads the file of a contract or document. A contract can also be a file that cgs does not display.

use std::{fs::File, io::Read as _, path::Path};

use serde_json::Value;
use tasks::{
    TextKind,
    error::{Result, TaskError, usage},
    files::{self, Source},
    voting::decisions::{OwnCopy, SignedFile},
};

use crate::{context::Context, output::one_line};

pub(crate) fn read_source(source: &Source, kind: TextKind, context: &Context) -> Result<Value> {
    let why = match source.read() {
        Err(why) if kind == TextKind::Contract && !source.text => why,
        read => return read,
    };
    let is_txt = source.file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("txt"));
    if is_txt && !starts_with(&source.file, &['{']) {
        return Source { file: source.file.clone(), text: true }.read();
    }
    if SignedFile::is_text(&source.file.to_string_lossy()) || is_meant_as_json(&source.file) {
        return Err(why);
    }
    let file = read_file(&source.file)?;
    context.note(format!("note: {}", file.advice()));
    Ok(file.to_data())
}

/// JSON can have any extension, as in a temporary file, and a mistake in it must not make it a signed file.
fn is_meant_as_json(path: &Path) -> bool {
    !path.is_file() || starts_with(path, &['{', '['])
}

fn starts_with(path: &Path, marks: &[char]) -> bool {
    files::text(path).is_ok_and(|text| text.trim_start().starts_with(marks))
}

/// Reads a voter's copy of a contract, which can be a text or any other file.
pub(crate) fn read_copy(path: &Path) -> Result<OwnCopy> {
    let sha256 = read_file(path)?.sha256;
    let text = [false, true].into_iter().find_map(|text| Source { file: path.to_owned(), text }.read().ok());
    Ok(OwnCopy { sha256, text })
}

fn read_file(path: &Path) -> Result<SignedFile> {
    let mut content = Vec::new();
    let reading =
        File::open(path).and_then(|file| file.take(SignedFile::MAX_BYTES as u64 + 1).read_to_end(&mut content));
    reading.map_err(TaskError::file(path))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    SignedFile::new(&name, &content).map_err(|why| usage!("{}: {why}", path.display()))
}

/// Formats a contract or document for display, or reports the file that it was `saved` to.
pub(crate) fn display(saved: Option<&Path>, data: &Value) -> String {
    match SignedFile::from_data(data).filter(|_| saved.is_none()) {
        Some(SignedFile { name, sha256 }) => {
            format!("the file {name:?}, which cgs neither stores nor displays\nSHA-256: {}\n", one_line(&sha256))
        }
        None => files::display_or_location(saved, data),
    }
}
