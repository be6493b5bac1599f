//! The comments on a draft contract, which are member documents.

/// Returns the ID prefix shared by all comments on a contract.
pub fn prefix_of(contract: &str) -> String {
    format!("comment-{:.12}-", crypto::sha256_hex(contract))
}
