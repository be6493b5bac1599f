//! The keys, certificates and ledger secrets of a node: sealed on its disk, and in use.

pub(crate) mod certificates;
pub(crate) mod encryption_key;
pub(crate) mod keystore;
pub(crate) mod ledger_secrets;
