//! Verifies the [origins](protocol::custody::Origin) of service keys. Nodes, clients and the audit all use these checks.
//!
//! [`verify`] checks one origin's evidence, and [`trace`] follows every key of a custody chain. Whether a program is
//! trustworthy is for the caller to decide.
//!
//! Only `node::startup::new_key` attests an origin.

mod evidence;
mod firmware;
mod history;

pub use evidence::{check_node, describe_node, verify};
pub use firmware::{MINIMUM_TCB, admits_milan, check_clean_room, check_firmware, introduces_milan, milan_models};
pub use history::{BrokenChain, ServiceKey, trace};
