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
//!
//! # Invariants
//!
//! - `execute::executor` contains the only retry loop for conflicting transactions.
//! - `execute` rejects requests that would publish a private key or are dated far in the future. These checks stay out
//!   of the handlers, which audits replay.
//!
//! ## Routing
//!
//! - A single route table defines each endpoint's path, method, permitted callers and response type. The 404 and 405
//!   responses and the `allow` header are derived from it.
//! - Under members-only governance, a route is closed to unauthenticated callers unless it opts in (`AnonymousAccess`).
//! - A client can send any request to any node. A request that writes or needs the latest state
//!   (`ApiRoute::needs_primary`) is forwarded to each new primary until one responds. If it may already have been
//!   executed, it is retried only if it changes nothing. The forwarding node responds once it has received the
//!   transaction itself.
//! - A read never returns a state older than the transaction that the client specifies in `x-cgs-seen`. Without that
//!   header, a read of application records is linearisable or is refused (`Forwarder::catch_up`).
//! - A connection caches only the client certificate's fingerprint. Membership and status are read for every request.
//!
//! ## Cluster
//!
//! - The Raft group follows the ledger, never the other way round. The primary compares the two with a pure function
//!   (`cluster::membership::plan`) and makes one change at a time. The number of voters is always odd, and no change
//!   may leave the group without a reachable majority.
//! - Only the primary does service-wide work, such as fetching token issuer keys, renewing certificates and
//!   re-evaluating proposals. This work runs inside `cluster::primary::run`, and starts afresh on each new primary.
//! - A node uses the time that the majority of nodes agree on (`cluster::clocks`). Everything it writes is dated by
//!   `clock`, never directly by the operating system. Durations are measured with monotonic clocks (`clock::uptime`).
//! - A returning node announces its address before it waits for a primary, because that address may have changed.
//!
//! ## Startup
//!
//! - Every startup path ends in `ReadyNode::enter_group`. All checks run first, so a refused startup modifies no file.
//! - A node that restarts from its disk keeps its key, Raft ID and directories, and needs no new vote. The disk may be
//!   older than what the node has acknowledged, so the node neither votes nor acknowledges entries until the other
//!   nodes have told it what it is missing (`replication::group::seat`).
//! - A group never resumes from its disks while a reachable node has committed more than those disks contain.
//! - A recovery never creates a second service alongside a running one. It is refused while another node listed in the
//!   ledger still responds, and a restart does not repeat a completed recovery (`startup::recover`).
//! - A recovery drill and `cgs service recover` call the functions with which a recovering node reads the ledger and
//!   prepares its first transaction (`startup::recover::dry_run`). Add new checks of a ledger to those functions.
//! - With `--untrusted-config`, a setting is refused unless `config::untrusted` lists it as harmless. The kernel then
//!   follows no symbolic link in the node's directory, so the node must never open a path that it resolved itself
//!   (`canonicalize`).
//!
//! ## Keys
//!
//! - A node on SEV-SNP opens a keystore only with a key derived by its processor, because the host could have written
//!   any other key. The node obtains fresh evidence at every startup, and that evidence binds the stored key.
//! - Certificates come from the ledger, and keys come from the keystore. Neither is ever included in a proposal
//!   preview.
//! - A node also sends a certificate for clients that trust only the pod CA (`application::key_broker::PodAuthority`).
//!   It has the service certificate's name and key, so clients that trust the service can verify the chain without it.
//! - A resumed service writes with a new ledger secret, and uses older secrets only for reading. Joining and returning
//!   nodes share the running nodes' secrets. This is safe because each IV contains the view, and no two leaders share
//!   one. Copies of a cluster can share a view, so from format level 4 every primary in a TEE also generates its own
//!   secret.
//! - A node sends keys only to a node that the latest committed state lists as trusted, and only over a connection on
//!   which the recipient has proved that it holds its node key.
//! - Token issuer keys are fetched with only the CA bundle that the members approved, and the transaction that stores
//!   them reads that approval again. Tokens with an unknown key ID trigger at most one fetch per minute for each
//!   issuer.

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

pub use api::{dispatcher::Dispatcher, node::file_store::FileStore};
pub use error::{JoinDetails, NodeError, Result};
pub use execute::{executor::TransactionOutput, service::NodeService};
pub use keys::keystore::KeystoreError;
pub use replication::{CommittedState, QueryError, ReplicationError};
pub use run::{check, run};
pub use startup::{
    check::{StartEffect, lacks_sealing_device, returns_to_others},
    join::published_addresses,
    recover::dry_run::{RecoveryDryRun, RecoveryFiles, dry_run_recovery},
};
