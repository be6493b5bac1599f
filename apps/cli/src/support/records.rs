//! Names the files in which a profile records what its user has been shown.

/// Returns a file name for a record about a subject, which can be any text.
pub(crate) fn record_file(kind: &str, subject: &str) -> String {
    let digest = crypto::sha256_hex(subject);
    format!("{kind}-{}.json", digest.get(..32).unwrap_or_default())
}
