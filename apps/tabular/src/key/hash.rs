//! Reads SHA-256 hashes in the notations that databases and advertising platforms write.

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};

const HEX_DIGITS: usize = 64;
const BASE64_DIGITS: usize = 43;

/// Returns a hash as lower-case hex. Accepts hex with or without the prefix `0x` or PostgreSQL's `\x`, and base64 in
/// the standard or URL-safe alphabet.
pub(crate) fn read_hash(text: &str) -> Option<String> {
    let hex = ["0x", "0X", "\\x"].iter().find_map(|prefix| text.strip_prefix(prefix));
    if let Some(digits) = hex.into_iter().chain([text]).find(|digits| is_hex_hash(digits)) {
        return Some(digits.to_ascii_lowercase());
    }
    let digits = Some(text.strip_suffix('=').unwrap_or(text)).filter(|digits| digits.len() == BASE64_DIGITS)?;
    let standard = digits.replace('-', "+").replace('_', "/");
    STANDARD_NO_PAD.decode(standard).ok().map(hex::encode)
}

pub(crate) fn is_hex_hash(text: &str) -> bool {
    text.len() == HEX_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
