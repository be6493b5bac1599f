//! Reads text files with any line endings, as UTF-8 unless a byte order mark says that they are UTF-16.
//!
//! ```
//! assert_eq!(strict_input::text::decode(b"\xef\xbb\xbfone\r\ntwo\r\n".to_vec())?, "one\ntwo\n");
//! # Ok::<(), strict_input::text::NotText>(())
//! ```
//!
//! Files with the same text decode to the same string, with `\n` line endings. The encoding is never guessed, and a
//! file that is not text yields an error that explains why. [`replace()`] writes a file atomically.

mod replace;

use std::{
    borrow::Cow,
    io::{self, Read},
};

pub use replace::{Access, replace, replace_with, sync_directory};

/// Magic numbers of formats that are often mistaken for text.
const DOCUMENTS: [(&[u8], &str); 5] = [
    (b"PK\x03\x04", "a Word, Excel or LibreOffice document, or another ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "a Word or Excel document"),
    (b"%PDF-", "a PDF document"),
    (b"{\\rtf", "a Rich Text Format document"),
    (b"\x1f\x8b", "a gzip-compressed file"),
];

/// Magic string at the start of an age-encrypted file. It must be checked explicitly, because the age header is text
/// and a short payload may contain no control characters.
const AGE_MAGIC: &[u8] = b"age-encryption.org/v1\n";

/// The reason why a file could not be decoded as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum NotText {
    /// The file is in another known format, such as a word processor document.
    #[display("the file is {_0}. Save its contents as plain text")]
    Document(&'static str),
    /// The file contains invalid UTF-8, probably because it uses a legacy encoding.
    #[display("line {line} is not valid UTF-8 (byte 0x{byte:02x}). Save the file with UTF-8 encoding")]
    Encoding {
        /// Line number of the first invalid byte, starting at 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// The file has a UTF-16 byte order mark, but is malformed.
    #[display("the file contains invalid UTF-16. Save it with UTF-8 encoding")]
    Utf16,
    /// The file is encrypted, or contains bytes such as NUL that do not occur in text.
    #[display("expected a text file, but the file is binary")]
    Binary,
}

impl std::error::Error for NotText {}

/// Reads and decodes a text file of at most `max_bytes` bytes.
///
/// # Errors
/// Returns any I/O error from `file`, `FileTooLarge` if the file exceeds the limit, or `InvalidData` with [`NotText`]
/// as its source if the file is not text.
pub fn read(file: impl Read, max_bytes: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("the file is larger than {max_bytes} bytes")));
    }
    decode(bytes).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Decodes a file's contents. Removes any byte order mark and normalises line endings to `\n`.
///
/// # Errors
/// Returns [`NotText`] if the contents are not text.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, NotText> {
    if let Some((_, kind)) = DOCUMENTS.iter().find(|(beginning, _)| bytes.starts_with(beginning)) {
        return Err(NotText::Document(kind));
    }
    if bytes.starts_with(AGE_MAGIC) {
        return Err(NotText::Binary);
    }
    let text = match unicode(&bytes)? {
        Cow::Owned(text) => text,
        // Keep the caller's buffer, because a copy would leave a passphrase behind in freed memory.
        Cow::Borrowed(text) => {
            bytes.drain(..bytes.len() - text.len());
            String::from_utf8(bytes).map_err(|_| NotText::Binary)?
        }
    };
    if text.contains('\0') { Err(NotText::Binary) } else { Ok(normalise_line_endings(text)) }
}

/// Decodes UTF-8, or UTF-16 if a byte order mark says so, and removes the mark. UTF-8 is not copied.
///
/// # Errors
/// Returns [`NotText`] if the bytes are not valid in that encoding.
pub fn unicode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    match bytes {
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes).map(Cow::Owned),
        [0xef, 0xbb, 0xbf, text @ ..] | text => utf8(text).map(Cow::Borrowed),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, NotText> {
    str::from_utf8(bytes).map_err(|why| {
        // Control characters below tab do not occur in legacy text encodings, so they indicate a binary file.
        if bytes.iter().any(|byte| *byte < b'\t') {
            return NotText::Binary;
        }
        let (good, rest) = bytes.split_at(why.valid_up_to());
        let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
        NotText::Encoding { line, byte: rest.first().copied().unwrap_or_default() }
    })
}

fn utf16(bytes: &[u8], from_bytes: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(NotText::Utf16) };
    char::decode_utf16(pairs.iter().copied().map(from_bytes)).collect::<Result<_, _>>().map_err(|_| NotText::Utf16)
}

/// Converts Windows (CR LF) and classic Mac OS (CR) line endings to `\n`.
fn normalise_line_endings(text: String) -> String {
    match (text.contains('\r'), text.contains('\n')) {
        (false, _) => text,
        (true, true) => text.replace("\r\n", "\n"),
        (true, false) => text.replace('\r', "\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "{\"größe\": \"日本 😀\"}\nzwei\n";

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn supported_encodings_decode_to_same_text() {
        let windows = TEXT.replace('\n', "\r\n");
        let marked = |text: &str| format!("\u{feff}{text}");
        for (saved, bytes) in [
            ("as it is", TEXT.as_bytes().to_vec()),
            ("with a mark", marked(TEXT).into_bytes()),
            ("with CR LF", windows.clone().into_bytes()),
            ("with both", marked(&windows).into_bytes()),
            ("with CR", TEXT.replace('\n', "\r").into_bytes()),
            ("UTF-16 LE", utf16(&marked(&windows), u16::to_le_bytes)),
            ("UTF-16 BE", utf16(&marked(TEXT), u16::to_be_bytes)),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(TEXT), "{saved}");
        }
        for empty in [&b""[..], b"\xef\xbb\xbf", b"\xff\xfe"] {
            assert_eq!(decode(empty.to_vec()).as_deref(), Ok(""));
        }
        assert_eq!(decode(b"a\rb\r\nc".to_vec()).as_deref(), Ok("a\rb\nc"), "only line ends change");
    }

    #[test]
    fn non_text_files_are_rejected_with_cause() {
        for (bytes, why) in [
            (&b"eins\nzw\xf6lf\n"[..], NotText::Encoding { line: 2, byte: 0xf6 }),
            (b"\xff\xfea", NotText::Utf16),
            (b"\xff\xfe\x00\xd8", NotText::Utf16),
            (b"\x7fELF\x02\x00\xff", NotText::Binary),
            (b"text with a \0", NotText::Binary),
            (b"a\0b\0", NotText::Binary),
        ] {
            assert_eq!(decode(bytes.to_vec()), Err(why));
        }
        for (bytes, says) in
            [(&b"PK\x03\x04\x14"[..], "Word"), (b"%PDF-1.7\n", "PDF"), (b"{\\rtf1\\ansi a}", "Rich Text Format")]
        {
            let error = decode(bytes.to_vec()).unwrap_err().to_string();
            assert!(error.contains(says) && error.contains("plain text"), "{error}");
        }
    }

    #[test]
    fn binary_files_without_zero_bytes_are_reported_as_binary() {
        for bytes in [&b"age-encryption.org/v1\n-> X25519 abc\ndef\n--- ghi\n\xf6\x9c"[..], b"\x30\x81\x87\x02\x01\xf6"]
        {
            assert_eq!(decode(bytes.to_vec()), Err(NotText::Binary));
        }
        assert_eq!(NotText::Binary.to_string(), "expected a text file, but the file is binary");
    }

    #[test]
    fn read_enforces_size_limit() {
        assert_eq!(read(&b"abc"[..], 3).unwrap(), "abc");
        let long = read(&b"abcd"[..], 3).unwrap_err();
        assert_eq!(
            (long.kind(), long.to_string()),
            (io::ErrorKind::FileTooLarge, "the file is larger than 3 bytes".into())
        );
        let odd = read(&b"\xe4"[..], 3).unwrap_err();
        assert!(odd.get_ref().is_some_and(|why| why.is::<NotText>()), "{odd}");
    }
}
