//! Where an agent keeps its files, and why it fails to start.

use std::path::PathBuf;

use ::agent::AgentError;
use client::Profiles;
use tasks::error::{TaskError, usage};

/// Directory, inside the profile store, of an agent that has no profile. It is not a valid profile name.
const STANDALONE_AGENT_DIR: &str = ".agent";

/// Subdirectory of a profile that holds the state of that profile's agent.
const PROFILE_AGENT_DIR: &str = "agent";

/// Returns the agent directory for a profile, or for the agent without a profile.
pub(crate) fn agent_directory(profiles: &Profiles, profile: Option<&str>) -> PathBuf {
    match profile {
        Some(name) => profiles.directory().join(name).join(PROFILE_AGENT_DIR),
        None => profiles.directory().join(STANDALONE_AGENT_DIR),
    }
}

pub(crate) fn agent_error(why: AgentError) -> TaskError {
    match why {
        AgentError::Client(why) => why.into(),
        why @ AgentError::InUse { .. } => usage!("{why} with --directory"),
        why => usage!("{why}"),
    }
}
