//! The PEM block that carries a clean room's anchor, whose contents `protocol::anchor` defines.

use base64::Engine as _;

use crate::pem_file;

const LABEL: &str = "CGS ANCHOR";

/// Encodes the block.
pub fn encode(contents: &[u8]) -> String {
    pem_file::encode_pem(&pem::Pem::new(LABEL, contents))
}

/// Returns the contents of the anchor in a certificate file, which can also be base64-encoded as a whole.
///
/// # Errors
/// Describes a damaged or repeated block.
pub fn find(file: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let text = pem_file::text(file).unwrap_or_default();
    let decoded = pem_file::BASE64.decode(text.split_whitespace().collect::<String>());
    let text = decoded.as_deref().ok().and_then(pem_file::text).unwrap_or(text);
    if !text.contains(&format!("{LABEL}-----")) {
        return Ok(None);
    }
    let mut blocks = pem_file::blocks(&text)?;
    blocks.retain(|block| block.label == LABEL);
    match blocks.as_slice() {
        [block] => Ok(Some(block.contents.to_vec())),
        _ => Err(format!("there must be exactly one complete {LABEL} block")),
    }
}

/// Splits a text into the block with which it starts, which is empty if there is none, and the remainder.
pub fn split(text: &str) -> (&str, &str) {
    let end = format!("-----END {LABEL}-----\n");
    let at = text.find(&end).filter(|_| text.starts_with(&format!("-----BEGIN {LABEL}-----")));
    at.and_then(|at| text.split_at_checked(at + end.len())).unwrap_or(("", text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PeerPublicKey, RsaKey, wrap};

    #[test]
    fn damaged_anchor_is_never_taken_for_a_plain_certificate() {
        let block = encode(b"anchor");
        for file in [block.clone(), block.replace('\n', "\r\n"), pem_file::BASE64.encode(&block)] {
            assert_eq!(find(file.as_bytes()), Ok(Some(b"anchor".to_vec())));
        }
        for file in [&block.repeat(2), &block[..35], &block[5..]] {
            assert!(find(file.as_bytes()).is_err(), "{file}");
        }
        assert_eq!(find(b"-----BEGIN CERTIFICATE-----"), Ok(None));
    }

    #[test]
    fn node_that_ignores_anchors_cannot_use_the_key_after_one() {
        let (block, key) = (encode(b"anchor"), RsaKey::generate().unwrap().public_pem().unwrap());
        let bound = format!("{block}{key}");
        assert!(wrap::check_encryption_key(&bound).is_err() && PeerPublicKey::from_pem(&bound).is_err());
        assert_eq!((split(&bound), split(&key)), ((&*block, &*key), ("", &*key)));
    }
}
