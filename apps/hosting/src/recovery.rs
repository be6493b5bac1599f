//! Disaster recovery and recovery drills.
//!
//! Both read a ledger copy through [`source`], which yields the [`remains`] of the service. A recovery then configures
//! a node with [`node_setup`] and starts the [`reopening`], to which each member makes its [`contribution`]. A drill
//! instead compares the copy with the [`live_service`] and estimates the [`loss`].

pub mod contribution;
pub mod drills;
mod host_names;
pub mod ledger_copy;
pub mod live_service;
pub mod loss;
pub mod node_setup;
pub mod remains;
pub mod renewed_keys;
pub mod reopening;
pub mod rollback_notice;
pub mod service_identity;
pub mod source;
