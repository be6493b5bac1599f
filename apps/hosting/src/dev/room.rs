//! The built-in workloads of `cgs dev`, and the budget and parties that the query engine needs.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    new_file::make_directory,
    python::PythonWorkload,
};

use crate::{child_process::Process, local_service::log_tail};

/// Default parties, added if fewer than two are specified, so that one party can ask about another party's rows.
const DEFAULT_PARTIES: [&str; 2] = ["ada", "birch"];
/// The budget to use if none is specified. The web UI suggests this budget for each table.
const DEFAULT_BUDGET: &str = "privacy of people: rho 1; only approved analyses";

const CONTRACT_TEXT: &str = "\
Each party describes a table of records about people. A clean room joins the tables and answers questions about them.

The clean room runs only approved analyses. Each answer is a figure for a group of people, with random noise that \
limits what it can reveal about any one person (differential privacy).

The first party reviews each answer before it is released to all parties.

This contract is for testing on a single machine.
";

pub(super) fn with_default_parties(mut parties: Vec<String>) -> Vec<String> {
    for usual in DEFAULT_PARTIES {
        if parties.len() < DEFAULT_PARTIES.len() && !parties.iter().any(|party| party == usual) {
            parties.push(usual.to_owned());
        }
    }
    parties
}

pub(super) fn with_default_budget(budgets: &[String]) -> Vec<String> {
    if budgets.is_empty() { vec![DEFAULT_BUDGET.to_owned()] } else { budgets.to_vec() }
}

/// Returns the contract's text and its terms for results: the first party reviews results, and all parties receive
/// them.
pub(super) fn contract(recipients: &[Value], reviewer: Option<&&str>) -> (Value, Value) {
    let results = json!({ "reviewers": [reviewer], "needs": 1, "recipients": recipients });
    (CONTRACT_TEXT.into(), results)
}

/// A running query engine or job runner.
pub(super) struct RunningWorkload {
    pub(super) process: Process,
    title: &'static str,
    pub(super) log: PathBuf,
}

impl RunningWorkload {
    /// Starts a workload in its own subdirectory of `parent`, connected to the sidecar on `port`.
    pub(super) fn start(workload: &PythonWorkload, arguments: &[&Path], parent: &Path, port: u16) -> Result<Self> {
        let package = workload.package;
        let directory = parent.join(package.module);
        make_directory(&directory)?;
        let log = directory.join(format!("{}.log", package.module));
        let mut command = workload.command();
        command.args(arguments).env("GOVERNANCE_PORT", port.to_string());
        Ok(Self { process: Process::start(command, &log, None)?, title: package.title, log })
    }

    /// Fails with the end of the workload's log if the workload has exited.
    pub(super) fn require_running(&mut self) -> Result {
        match self.process.exit_status()? {
            None => Ok(()),
            Some(status) => Err(TaskError::Node(format!(
                "{} exited unexpectedly ({status}). Last lines of its log:\n{}",
                self.title,
                log_tail(&self.log)
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_parties_fill_up_to_two() {
        let parties = |named: &[&str]| with_default_parties(named.iter().map(ToString::to_string).collect());
        assert_eq!(parties(&["ada"]), ["ada", "birch"]);
        assert_eq!(parties(&["birch"]), ["birch", "ada"]);
        assert_eq!(parties(&["carl"]), ["carl", "ada"]);
        assert_eq!(parties(&["carl", "dora", "emil"]), ["carl", "dora", "emil"]);
    }
}
