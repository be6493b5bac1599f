//! Runs the tasks of [`tasks::data`] for the agent's member.

use std::path::Path;

use agent::Agent;
use client::{ClientError, Profiles, Service};
use tasks::{
    data::{AgentFiles, Owner},
    error::TaskError,
    reporter::Reporter,
};

use crate::state::Site;

/// The error code of a failure in the owner's files, key service or storage.
pub(crate) const FAILED: &str = "OwnerDataFailed";

/// The parts of an [`Owner`] besides its connection.
#[derive(Debug)]
pub(crate) struct AgentOwner {
    profile: Option<(Profiles, String)>,
    /// Absent if the agent's directory cannot be written.
    files: Option<AgentFiles>,
    reporter: Reporter,
}

impl AgentOwner {
    pub(crate) fn new(agent: &Agent) -> Self {
        Self {
            profile: agent.profile(),
            files: agent
                .page_files()
                .ok()
                .map(|own| AgentFiles { own, shared: agent.data_store().map(Path::to_owned) }),
            reporter: Reporter::new(|note| tracing::warn!(%note,  "while granting data")),
        }
    }

    /// Like [`Self::new`], for a task whose notes the user's next page shows.
    pub(crate) fn reporting(site: &Site) -> Self {
        Self { reporter: site.notices.reporter(), ..Self::new(&site.agent) }
    }

    pub(crate) fn on<'a>(&'a self, service: &'a Service) -> Owner<'a> {
        Owner {
            service,
            profile: self.profile.as_ref().map(|(profiles, name)| (profiles, name.as_str())),
            agent: self.files.as_ref(),
            reporter: &self.reporter,
        }
    }
}

pub(crate) fn failed(why: TaskError) -> ClientError {
    to_client_error(why, FAILED)
}

/// Converts a task's error for a signed action. An error that is not the service's gets `code`.
pub(crate) fn to_client_error(why: TaskError, code: &'static str) -> ClientError {
    match why {
        TaskError::Client(why) => why,
        why => ClientError::Local { code, message: why.to_string() },
    }
}
