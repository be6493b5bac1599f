//! A service's nodes: their health, their configuration, and changes to the cluster's membership.

pub mod first_node;
pub mod handover;
pub mod health;
pub mod init;
pub mod lookup;
pub mod node_changes;
pub mod node_config;
pub mod replace;
pub mod settings;
pub mod validity;
