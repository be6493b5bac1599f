//! Harness for the black-box test suites. It provides a real `cgs node` process in its own directory, members with
//! keys, an HTTP client, and a ledger chunk reader that shares no code with the implementation under test.
//!
//! The suites use the binary in `CGS_BIN` and the Python interpreter in `CGS_PYTHON`, which needs the `ccf` package.
//! `cargo xtask test` sets both variables. The defaults are the binary next to the test executable and the virtual
//! environment under `target/`.

mod agent;
mod api;
pub mod chunks;
mod clean_room;
mod consortium;
mod dice;
pub mod forge;
mod group;
mod idp;
mod member;
mod node;
mod processor;
mod readable_state;
mod recovery;
pub mod secrets;
mod servers;
mod session;
mod settings;
pub mod study;
mod tokens;
mod tools;
mod world;

pub use agent::Agent;
pub use api::{Api, ApiResponse, Events, http_client};
pub use clean_room::CleanRoom;
pub use consortium::{Consortium, action, open_service};
pub use dice::SeededRng;
pub use group::{Group, trust_node_action};
pub use idp::{Idp, IssuerBehaviour};
pub use member::{KeyFolder, Member};
pub use node::Node;
pub use processor::{Processor, guest_evidence};
pub use readable_state::ReadableState;
pub use recovery::wait_until_recovered;
pub use servers::{Azurite, Minio, ServerCertificate, Vault};
pub use session::{Protocol, Session};
pub use settings::Settings;
pub use test_support::{age_files, node::NodeProcess, ports::reserve_port, wait::wait_for_text};
pub use tokens::TokenKey;
pub use tools::{
    ChildGuard, PROGRAM_TIMEOUT, ProgramOutput, audit_report, cgs, cgs_binary, copy_directory, evidence, launched_by,
    node_binary, python, read_ledger_with_ccf, recompute, repository, run, run_accepting, run_with_ccf,
    run_with_statements, scratch, sidecar_binary, simulated_guest_binary, target_directory, wary_cgs,
};
pub use world::World;

pub type Failure = Box<dyn std::error::Error + Send + Sync>;

pub type Result<T> = std::result::Result<T, Failure>;

/// The query parameter that selects the governance API version for all requests.
pub const API_VERSION: &str = "api-version=2024-07-01";
