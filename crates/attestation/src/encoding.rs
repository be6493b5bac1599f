//! Decodes the binary encodings that tools use in files and JSON: hex, standard or URL-safe base64, PEM, and arrays of
//! numbers.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use serde_json::Value;

/// A base64 engine that accepts input with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Decodes hex, standard base64 or URL-safe base64, ignoring whitespace.
pub(crate) fn decode_text(text: &str) -> Option<Vec<u8>> {
    let text: String = text.split_ascii_whitespace().collect();
    if text.is_empty() {
        return None;
    }
    let digits = text.strip_prefix("0x").unwrap_or(&text);
    let standard = || BASE64.decode(text.replace('-', "+").replace('_', "/"));
    hex::decode(digits).ok().or_else(|| standard().ok())
}

/// Extracts bytes from a JSON value, which is either an array of numbers or a string that [`decode_text`] accepts.
pub(crate) fn bytes_from_json(value: &Value) -> Option<Vec<u8>> {
    let byte = |number: &Value| u8::try_from(number.as_u64()?).ok();
    match value {
        Value::Array(numbers) => numbers.iter().map(byte).collect(),
        Value::String(text) => decode_text(text),
        _ => None,
    }
}

/// Extracts DER from a file or JSON field. The input can be raw DER, a single PEM block, or either of these in an
/// encoding that [`decode_text`] accepts. Any other input is returned unchanged.
pub(crate) fn extract_der(bytes: &[u8]) -> Vec<u8> {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return bytes.to_vec();
    };
    let text = text.trim_end_matches('\0');
    let block = text.split_once("-----BEGIN ").and_then(|(_, block)| {
        let (_, block) = block.split_once("-----")?;
        Some(block.split_once("-----END ")?.0)
    });
    match decode_text(block.unwrap_or(text)) {
        // Some services encode the data twice, for example as base64 of PEM, so decode the result again unless it came
        // from a PEM block.
        Some(inner) if block.is_none() => extract_der(&inner),
        Some(inner) => inner,
        None => bytes.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
    use serde_json::json;

    use super::*;

    #[test]
    fn der_is_extracted_from_every_supported_encoding() {
        let bytes = [&[0x30_u8, 0x82, 0xff][..], &[0xfe; 60]].concat();
        let base64 = STANDARD.encode(&bytes);
        let (first, rest) = base64.split_at(64);
        let pem = format!("-----BEGIN X509 CRL-----\r\n{first}\r\n{rest}\r\n-----END X509 CRL-----\r\n");
        let digits = hex::encode(&bytes);
        for text in [
            digits.to_uppercase(),
            format!("0x{digits}\n"),
            URL_SAFE_NO_PAD.encode(&bytes),
            hex::encode(&digits),
            STANDARD.encode(&pem),
            format!("{pem}\0"),
            base64,
        ] {
            assert_eq!(extract_der(text.as_bytes()), bytes, "{text}");
        }
        assert_eq!(extract_der(&bytes), bytes);
        assert_eq!(extract_der(b"neither"), b"neither");
        assert_eq!(bytes_from_json(&json!(bytes)), Some(bytes));
        assert_eq!(bytes_from_json(&json!([256])), None);
    }
}
