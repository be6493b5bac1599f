//! Lenient PEM parsing for real-world files, which may have a byte order mark, UTF-16 encoding, CRLF line endings,
//! indentation, or line breaks escaped for an environment variable. Error messages never quote the file, because it may
//! contain a private key.

use std::borrow::Cow;

use base64::{
    Engine as _,
    alphabet::STANDARD,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use pem::{Pem, PemError};
use zeroize::Zeroizing;

/// A base64 engine that decodes input with or without padding.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Maximum PEM label length, in bytes. The longest known label has 23.
const MAX_LABEL_BYTES: usize = 64;

/// Maximum length in bytes of the label on a PEM block's BEGIN line, which the `pem` crate calls the tag. The longest
/// known label has 23 bytes.
const MAX_TAG_BYTES: usize = 64;

pub(crate) struct PemBlock {
    /// The label on the BEGIN line, such as `CERTIFICATE`.
    pub(crate) label: String,
    pub(crate) contents: Zeroizing<Vec<u8>>,
    /// Whether OpenSSL's legacy encryption is used (`Proc-Type: 4,ENCRYPTED`).
    pub(crate) has_old_encryption: bool,
}

/// Decodes a file as UTF-8, or as UTF-16 if its byte order mark says so. Returns `None` for binary data.
pub(crate) fn text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    strict_input::text::unicode(bytes).ok()
}

/// Parses all PEM blocks in `text`, in order.
pub(crate) fn blocks(text: &str) -> Result<Vec<PemBlock>, String> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((_, begun)) = rest.split_once("-----BEGIN ") {
        let (label, begun) = begun.split_once("-----").ok_or("a BEGIN line is truncated")?;
        if label.len() > MAX_LABEL_BYTES || label.contains(['\n', '\r']) {
            return Err("a BEGIN line is damaged".into());
        }
        let end = format!("-----END {label}-----");
        let (body, behind) = begun.split_once(&end).ok_or_else(|| {
            format!("the block {label:?} has no matching END line: the file is truncated or was assembled incorrectly")
        })?;
        blocks.push(block(label, body)?);
        rest = behind;
    }
    Ok(blocks)
}

fn block(label: &str, body: &str) -> Result<PemBlock, String> {
    let body = Zeroizing::new(body.replace("\\r", "").replace("\\n", "\n"));
    let lines = || body.lines().map(str::trim);
    // Skip PEM header lines (RFC 1421). They contain a colon, which is not a base64 character.
    let encoded: Zeroizing<String> =
        Zeroizing::new(lines().filter(|line| !line.contains(':')).flat_map(str::split_whitespace).collect());
    let contents = BASE64.decode(encoded.as_bytes()).map_err(|_| format!("the block {label:?} is not base64"))?;
    Ok(PemBlock {
        label: label.to_owned(),
        contents: Zeroizing::new(contents),
        has_old_encryption: lines().any(|line| line.starts_with("Proc-Type:") && line.ends_with("ENCRYPTED")),
    })
}

// Strict parsing (RFC 7468), for machine-generated PEM.

/// Strictly parses the first PEM block in `text`.
pub(crate) fn parse_first(text: &str) -> Result<Pem, String> {
    pem::parse(text).map_err(|why| explain(&why)).and_then(with_short_tag)
}

/// Strictly parses all PEM blocks in `text`.
pub(crate) fn parse_all(text: &str) -> Result<Vec<Pem>, String> {
    pem::parse_many(text).map_err(|why| explain(&why))?.into_iter().map(with_short_tag).collect()
}

/// Encodes a PEM block as OpenSSL does, with LF line endings and a trailing newline.
pub(crate) fn encode_pem(block: &Pem) -> String {
    pem::encode_config(block, pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF))
}

fn with_short_tag(block: Pem) -> Result<Pem, String> {
    if block.tag().len() <= MAX_TAG_BYTES {
        return Ok(block);
    }
    Err(format!("the BEGIN line of a PEM block names more than {MAX_TAG_BYTES} bytes"))
}

fn explain(why: &PemError) -> String {
    match why {
        PemError::MismatchedTags(..) => "the BEGIN and END lines of a PEM block do not match".into(),
        PemError::InvalidHeader(_) => "a PEM block has a malformed header".into(),
        PemError::InvalidData(_) => "a PEM block is not base64".into(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_is_parsed_in_every_text_encoding() {
        let pem = "Bag Attributes\n-----BEGIN A-----\nAAEC\nAwQ=\n-----END A-----\n";
        let utf_16 = |mark: [u8; 2], write: fn(u16) -> [u8; 2]| {
            mark.into_iter().chain(pem.encode_utf16().flat_map(write)).collect::<Vec<u8>>()
        };
        for saved in [
            pem.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", pem.as_bytes()].concat(),
            utf_16([0xff, 0xfe], u16::to_le_bytes),
            utf_16([0xfe, 0xff], u16::to_be_bytes),
            pem.replace('\n', "\r\n").into_bytes(),
            pem.replace('\n', "\\n").into_bytes(),
            pem.replace('\n', "\n    ").into_bytes(),
            pem.replace("-\nAA", "-\n\nAA").replace("=\n", "=\n\n").into_bytes(),
            pem.replace("-\nAA", "-\nComment: x\n\nAA").into_bytes(),
        ] {
            let blocks = blocks(&text(&saved).unwrap()).unwrap();
            let [block] = blocks.as_slice() else { panic!("{saved:?}") };
            assert_eq!((block.label.as_str(), block.contents.as_slice()), ("A", &[0, 1, 2, 3, 4][..]), "{saved:?}");
        }
        assert!(text(b"\xff\xfe\x00").is_none() && text(b"\x30\x82").is_none());
    }

    #[test]
    fn lenient_parser_errors_do_not_quote_input() {
        let secret = "SECRET".repeat(20);
        for (text, says) in [
            (format!("-----BEGIN A-----\n{secret}\n"), "truncated"),
            (format!("-----BEGIN A-----\n{secret}\n-----END B-----\n"), "no matching END line"),
            (format!("-----BEGIN A-----\n{secret}!\n-----END A-----\n"), "not base64"),
            (format!("-----BEGIN {secret}-----\n"), "damaged"),
            (format!("-----BEGIN {secret}"), "truncated"),
        ] {
            let why = blocks(&text).err().unwrap();
            assert!(why.contains(says) && !why.contains("SECRET"), "{why}");
        }
    }

    #[test]
    fn strict_parser_errors_do_not_quote_input() {
        let long = "SECRET".repeat(1000);
        for text in [
            format!("-----BEGIN PRIVATE KEY-----\nAA==\n-----END {long}-----\n"),
            format!("-----BEGIN {long}-----\nAA==\n-----END {long}-----\n"),
            format!("-----BEGIN A-----\n{long}\n\nAA==\n-----END A-----\n"),
            format!("-----BEGIN A-----\n{long}!\n-----END A-----\n"),
            long,
        ] {
            for why in
                [parse_first(&text).unwrap_err(), parse_all(&format!("{text}-----BEGIN ")).err().unwrap_or_default()]
            {
                assert!(why.len() < 100 && !why.contains("SECRET"), "{why}");
            }
        }
        assert_eq!(parse_first("-----BEGIN A-----\nAA==\n-----END A-----\n").unwrap().contents(), [0]);
    }
}
