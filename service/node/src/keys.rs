//! A node's keys, certificates and ledger secrets, both sealed on disk and in memory.

pub(crate) mod certificates;
pub(crate) mod encryption_key;
pub(crate) mod keystore;
pub(crate) mod ledger_secrets;
