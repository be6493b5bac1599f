//! Members and users: their admission, keys and token issuers, and their confirmation of a restart.

pub mod admission;
pub mod directory;
pub mod drill;
pub mod issuer_entry;
pub mod join_request;
pub mod key_files;
pub mod key_set;
pub mod key_store;
pub mod member_entry;
pub mod new_keys;
pub mod restart;
pub mod share_key;
