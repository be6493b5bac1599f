//! Verifies decrypted content against the announcement of a result.

use client::ResultDescription;
use crypto::streaming_aead::Plaintext;
use toolkit::error::{CliError, Result};

/// Rejects content whose digest or size differs from what the clean room announced.
pub(crate) fn check_content(id: &str, description: &ResultDescription, read: &Plaintext) -> Result {
    if hex::encode(read.digest) == description.digest && read.size == description.size {
        return Ok(());
    }
    Err(CliError::NotAsExpected(format!(
        "the file does not match what the clean room submitted as {id}: found {} bytes with SHA-256 {}, but expected \
         {} bytes with SHA-256 {}. Nothing was written",
        read.size,
        hex::encode(read.digest),
        description.size,
        description.digest
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn content_must_match_announced_digest_and_size() {
        let description: ResultDescription = serde_json::from_value(json!({
            "name": "a", "digest": hex::encode(crypto::sha256(b"a")), "size": 1, "summary": "",
        }))
        .unwrap();
        assert!(check_content("r", &description, &Plaintext::of(&b"a"[..]).unwrap()).is_ok());
        let error = check_content("r", &description, &Plaintext::of(&b"b"[..]).unwrap()).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("does not match what the clean room submitted"),
            "{error}"
        );
    }
}
