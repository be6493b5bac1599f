//! Names of character encodings.

use encoding_rs::Encoding;

/// The error for a name that the WHATWG Encoding Standard does not define.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a known encoding. Use a name such as utf-8, windows-1250, windows-1251 or shift_jis")]
pub struct UnknownEncoding(String);

pub(crate) fn find_encoding(name: &str) -> Result<&'static Encoding, UnknownEncoding> {
    Encoding::for_label_no_replacement(name.as_bytes()).ok_or_else(|| UnknownEncoding(name.to_owned()))
}
