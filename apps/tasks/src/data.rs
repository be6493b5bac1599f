//! An owner's data, from its files to a grant in the service.
//!
//! [`provide`] is the life cycle that every front end calls: it provides, refreshes, widens and removes data. A table is
//! read first, by [`import`] for jobs or by [`table`] for queries. [`key_file`] grants files that the owner has encrypted
//! with its own key. Either way, [`services`] decides and stores the grant.

pub mod column_check;
pub mod copy;
pub mod data_sets;
pub mod deliveries;
pub mod folder;
pub mod guarantee;
pub mod import;
pub mod input_version;
pub mod key_file;
pub mod key_services;
pub mod key_shapes;
mod original;
mod owner;
pub mod owner_store;
pub mod provide;
pub mod record;
pub mod risks;
pub mod secret;
pub mod services;
pub mod setups;
pub mod table;
pub mod tables;
pub mod trusted_hosts;

pub use original::{Original, TableEncoding};
pub use owner::{AgentFiles, Owner};
