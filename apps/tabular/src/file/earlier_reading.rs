//! Settles the encoding of a table whose record is from cgs 0.4 or earlier, and so does not state one (D229).

use std::io::{BufRead as _, BufReader, Read as _};

use encoding_rs::Encoding;

use super::{
    error::FileError,
    record::MAX_ROW_BYTES,
    source::{Content, Source},
};

/// Western European text hardly ever has this many accented letters in a row, unlike Cyrillic, Greek or Japanese text.
const FOREIGN_RUN: usize = 4;
/// NUL, which UTF-16 is full of, and the bytes that Windows-1252 leaves undefined.
const FOREIGN_BYTES: [u8; 6] = [0, 0x81, 0x8d, 0x8f, 0x90, 0x9d];

/// What a text shows about its encoding. A later variant overrides an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Letters {
    /// Nothing, because the source is ASCII, has a byte order mark or is not text.
    Neutral,
    /// Text beyond ASCII that cgs 0.4 read as Windows-1252.
    Western,
    /// Text of which something is UTF-8, or clearly in another encoding.
    Other,
}

impl Source<'_> {
    /// Returns what the source shows about the encoding of its table's text files.
    ///
    /// # Errors
    /// Fails if the source cannot be read.
    pub fn letters(self) -> Result<Letters, FileError> {
        letters(self)
    }
}

fn letters(source: Source<'_>) -> Result<Letters, FileError> {
    let mut found = Letters::Neutral;
    if let Some(folder) = source.as_folder() {
        for part in &folder.parts {
            found = found.max(letters(folder.open_part(part)?)?);
        }
        return Ok(found);
    }
    let Content::Text(text) = source.into_content()? else { return Ok(found) };
    let mut text = BufReader::new(text);
    if Encoding::for_bom(text.fill_buf().map_err(FileError::from_read)?).is_some() {
        return Ok(found);
    }
    let mut line = Vec::new();
    while found != Letters::Other
        && text.by_ref().take(MAX_ROW_BYTES).read_until(b'\n', &mut line).map_err(FileError::from_read)? > 0
    {
        if !line.is_ascii() {
            let is_other = line.utf8_chunks().any(|chunk| !chunk.valid().is_ascii())
                || line.split(u8::is_ascii).any(|run| run.len() >= FOREIGN_RUN)
                || line.iter().any(|byte| FOREIGN_BYTES.contains(byte));
            found = if is_other { Letters::Other } else { Letters::Western };
        }
        line.clear();
    }
    Ok(found)
}
