//! A cgs service node. Each module depends only on modules further down this list:
//!
//! - `run` starts all components and runs the background tasks: certificate renewal, token issuer key refresh and
//!   metrics.
//! - `api` routes each request, authenticates the caller and dispatches to the handler.
//! - `cluster` connects the nodes, forwards requests to the primary and keeps the Raft group in line with the ledger.
//! - `execute` runs handlers in transactions and responds once the transactions are committed.
//! - `startup` creates a service, restarts it or recovers it from its ledger.
//! - `info` and `error` describe the node and its failures.
//! - `keys` holds keys, certificates and ledger secrets, and `server` implements HTTP and TLS.
//! - `config` reads the configuration.

pub mod api;
mod clock;
mod cluster;
pub mod config;
mod error;
mod execute;
pub mod info;
mod keys;
pub mod limits;
mod readiness;
mod run;
pub mod server;
mod startup;

pub use api::dispatcher::Dispatcher;
pub use error::{NodeError, Result};
pub use execute::{executor::TransactionOutput, service::NodeService};
pub use keys::keystore::KeystoreError;
pub use replication::{CommittedState, QueryError, ReplicationError, Status};
pub use run::{check, run};
pub use startup::{
    check::{StartEffect, lacks_sealing_device, returns_to_others},
    join::published_addresses,
    recover::dry_run::{RecoveryDryRun, RecoveryFiles, dry_run_recovery},
};
