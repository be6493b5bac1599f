//! Harness of the black-box suites: a real `cgs node` in its own directory, members with keys, an HTTP client, and a
//! reader of ledger chunks that shares no code with the implementation under test.
//!
//! The suites use the binary in `CGS_BIN` and the Python interpreter with `ccf` in `CGS_PYTHON`; `cargo xtask test`
//! sets both. The defaults are the binary next to the test, and the virtual environment below `target/`.

mod agent;
mod api;
pub mod chunks;
mod clean_room;
mod consortium;
mod dice;
pub mod forge;
mod group;
mod idp;
mod log;
mod member;
mod node;
mod ports;
mod processor;
mod readable_state;
mod recovery;
pub mod secrets;
mod session;
mod settings;
mod tokens;
mod tools;
mod world;

pub use agent::Agent;
pub use api::{Answer, Api, Events};
pub use clean_room::CleanRoom;
pub use consortium::{Consortium, action, open_service};
pub use dice::Dice;
pub use group::{Group, admission};
pub use idp::{Idp, Manner};
pub use log::wait_for_text;
pub use member::{KeyFolder, Member};
pub use node::Node;
pub use ports::reserve_port;
pub use processor::{Processor, guest_evidence};
pub use readable_state::ReadableState;
pub use recovery::wait_until_recovered;
pub use session::{Protocol, Session};
pub use settings::Settings;
pub use tokens::TokenKey;
pub use tools::{
    Finished, PROGRAM_LIMIT, Running, audit_report, cgs, cgs_binary, copy_directory, evidence, node_binary, python,
    read_ledger_with_ccf, recompute, repository, run, run_with_ccf, run_with_statements, scratch, sidecar_binary,
};
pub use world::World;

/// The error of a test step.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// The result of a test step.
pub type Result<T> = std::result::Result<T, Failure>;

/// The governance API version of all requests.
pub const API_VERSION: &str = "api-version=2024-07-01";
