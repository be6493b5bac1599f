//! An owner's data, from its files to a grant in the service.
//!
//! Every grant is decided and stored by [`services`], whichever front end makes it. [`provide`] also encrypts and uploads.

pub mod column_check;
pub mod copy;
pub mod folder;
pub mod input_version;
mod owner;
pub mod provide;
pub mod record;
pub mod secret;
pub mod services;
pub mod setups;
pub mod trusted_hosts;

pub use owner::Owner;
