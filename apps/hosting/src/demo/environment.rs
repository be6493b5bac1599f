//! The demo's working directory and the nodes that run in it.

use std::{
    fmt::Debug,
    path::{Path, PathBuf},
};

use client::Profiles;
use tasks::{
    error::{Result, TaskError},
    new_file::make_directory,
};

use super::machine::{self, Machine};
use crate::{
    local_service::{Founder, LocalNode, WorkingDirectory},
    nodes::node_config::make_strict,
};

#[derive(Debug)]
pub struct Environment {
    place: WorkingDirectory,
    /// Whether the nodes keep running after the demo.
    pub(super) stays: bool,
    /// The node that the demo currently uses, followed by the nodes that can replace it.
    nodes: Vec<LocalNode>,
    pub profiles: Profiles,
    pub(super) machine: Machine,
}

impl Environment {
    pub fn set_up(directory: Option<&Path>, stays: bool, machine: machine::MachineKind) -> Result<Self> {
        let machine = Machine::new(machine)?;
        let place = WorkingDirectory::new(directory, "cgs-demo-")?;
        Ok(Self {
            profiles: Profiles::in_directory(place.path.join("profiles")),
            place,
            stays,
            nodes: Vec::new(),
            machine,
        })
    }

    pub fn directory(&self) -> &Path {
        &self.place.path
    }

    /// Creates a subdirectory of the working directory and returns its path.
    pub(super) fn folder(&self, name: &str) -> Result<PathBuf> {
        let folder = self.place.path.join(name);
        make_directory(&folder)?;
        Ok(folder)
    }

    pub fn keeps_files(&self) -> bool {
        self.place.temporary.is_none()
    }

    /// Returns the node that the demo currently uses.
    pub fn node(&self) -> Result<&LocalNode> {
        self.nodes.first().ok_or_else(no_node)
    }

    /// Starts the first node of a new service, and returns the service certificate once the node responds.
    pub(super) async fn start_node(&mut self, founder: Founder<'_>) -> Result<String> {
        let directory = self.directory().join("node");
        let arguments = self.machine.node_arguments();
        self.nodes.push(LocalNode::start_new_service(directory, &[founder], &arguments, self.stays, make_strict)?);
        self.nodes.last_mut().ok_or_else(no_node)?.wait_until_ready().await
    }

    /// Starts an additional node, which sends a join request to the first node.
    pub(super) fn start_extra_node(&mut self) -> Result {
        let directory = self.directory().join(format!("node-{}", self.nodes.len() + 1));
        let arguments = self.machine.node_arguments();
        let node = self.node()?.start_joining_node(directory, &arguments, self.stays)?;
        self.nodes.push(node);
        Ok(())
    }

    /// Kills the node at `address`. If that node was in use, the next node replaces it.
    pub(super) fn kill_node_at(&mut self, address: &str) -> Result {
        let position = self.nodes.iter().position(|node| node.address == address);
        let Some(position) = position.filter(|_| self.nodes.len() > 1) else {
            return Err(TaskError::Demo(format!("no node at {address:?} can be stopped")));
        };
        // Dropping the node kills its process.
        drop(self.nodes.remove(position));
        Ok(())
    }

    pub async fn stop(&mut self) {
        for node in self.nodes.iter_mut().rev() {
            node.process.stop().await;
        }
    }

    /// Leaves the nodes running, keeps the files, and returns the process ID of the node that the demo uses.
    pub fn leave_running(&mut self) -> u32 {
        if let Some(temporary) = self.place.temporary.take() {
            self.place.path = temporary.keep();
        }
        let ids: Vec<u32> = self.nodes.iter_mut().map(|node| node.process.detach()).collect();
        ids.first().copied().unwrap_or_default()
    }

    /// Adds the last lines of the node's log to an error.
    pub fn with_node_log(&self, error: TaskError) -> TaskError {
        let last = self.nodes.first().map(LocalNode::log_tail).unwrap_or_default();
        if matches!(error, TaskError::Interrupted) || last.is_empty() {
            return error;
        }
        TaskError::Demo(format!("{error}\nlast lines of the node log:\n{last}"))
    }
}

fn no_node() -> TaskError {
    TaskError::Demo("no node is running".into())
}

/// Returns an error, which stops the demo, unless `got` equals `expected`.
pub(super) fn expect<T: PartialEq + Debug>(got: T, expected: T, subject: &str) -> Result {
    if got == expected {
        Ok(())
    } else {
        Err(TaskError::Demo(format!("expected {subject} to be {expected:?}, but found {got:?}")))
    }
}
