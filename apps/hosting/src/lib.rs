//! The tasks of whoever hosts a node, a clean room or a local service. They link the node, and need Linux.
//!
//! | Module | Subject |
//! |---|---|
//! | [`nodes`] | Cluster health, node configuration and node replacement |
//! | [`recovery`] | Disaster recovery and recovery drills |
//! | [`rooms`] | A clean room's workload, files, work directory and execution records, and the supervisor of all rooms |
//! | [`demo`], `dev` | The demo, and the simulation in which a workload is developed |
//! | [`file_store`] | The encrypted files that a node keeps for owners and trusted hosts |
//! | [`countersigner`] | The background process that unlocks an owner's data |
//! | [`local_service`], [`local_api`] | A service and a clean room on this machine |
//! | [`child_process`], [`background`], [`address`] | Local processes and their addresses |
//!
//! As in [`tasks`], nothing prompts.

mod active_profile;
pub mod address;
pub mod background;
pub mod child_process;
pub mod countersigner;
pub mod demo;
#[cfg(feature = "dev")]
pub mod dev;
pub mod file_store;
pub mod local_api;
pub mod local_service;
pub mod nodes;
pub mod proposals;
pub mod recovery;
pub mod rooms;

pub use active_profile::ActiveProfile;
