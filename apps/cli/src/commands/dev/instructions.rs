//! What `cgs dev` prints once it is ready: code snippets to paste, and where to find further details.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use crypto::shell_path;
use hosting::{
    dev::{OwnedArgument, SAMPLE_TITLE},
    local_api,
};
use protocol::without_nulls;
use serde_json::{Value, json};
use tasks::{error::Result, queries::SampleQuery};

use super::job_steps;
use crate::context::Context;

pub(super) const WARNING: &str =
    "For testing only: the attestation evidence is simulated, and anyone on this machine can read the data.";

pub(super) struct Instructions<'a> {
    pub(super) contract: &'a str,
    /// The port of the sidecar API.
    pub(super) port: u16,
    /// Each party's name, and the address of its member agent.
    pub(super) agents: Vec<(&'a str, SocketAddr)>,
    pub(super) profiles: &'a Path,
    /// The directory of encrypted data.
    pub(super) data: &'a Path,
    pub(super) sample: Option<&'a SampleQuery>,
    pub(super) jobs: Option<JobSetup<'a>>,
}

/// What the job runner reads and writes.
pub(super) struct JobSetup<'a> {
    pub(super) inputs: &'a [OwnedArgument<PathBuf>],
    /// The directory of the `host` output store.
    pub(super) outputs: &'a Path,
}

impl Instructions<'_> {
    pub(super) fn print(&self, context: &Context) -> Result {
        if context.output.is_json() {
            // Print the JSON on a single line, because other programs read it while this process keeps running.
            return Ok(context.output.line(self.to_json())?);
        }
        let mut text = format!("{WARNING}\n\n{}", self.first_steps());
        if let Some((party, _)) = self.agents.first() {
            text += &format!(
                "To follow events in another terminal: cgs --profile-dir {} --profile {party} event follow {}\n",
                shell_path(self.profiles),
                self.contract
            );
        }
        text += "Press Ctrl-C to stop. Unless you passed --dir, this also deletes all files.";
        Ok(context.output.line(text)?)
    }

    fn to_json(&self) -> Value {
        let member =
            |(party, address): &(&str, SocketAddr)| json!({ "name": party, "agent": format!("http://{address}") });
        let members: Vec<Value> = self.agents.iter().map(member).collect();
        let sample = self
            .sample_with_url()
            .map(|(sample, url)| json!({ "contract": sample.contract, "analysis": sample.document, "url": url }));
        without_nulls(json!({
            "sidecar": self.sidecar_url(), "contract": self.contract, "members": members, "profiles": self.profiles,
            "data": self.data, "warning": WARNING, "sample": sample,
            "outputs": self.jobs.as_ref().map(|setup| setup.outputs),
        }))
    }

    fn first_steps(&self) -> String {
        let contract = self.contract;
        if let Some((sample, url)) = self.sample_with_url() {
            return format!(
                "The contract {} has synthetic tables and the approved analysis \"{}\".\n\
                 Next: {} runs the first query, and then {} reviews the answer. Start here:\n\n    {url}\n\n\
                 The contract {contract} is empty, for your own test tables. Each party has its own web UI:\n\n{}\n\
                 Encrypted tables are stored in {}\n",
                sample.contract,
                SAMPLE_TITLE,
                sample.asker,
                sample.reviewer,
                self.links(""),
                shell_path(self.data)
            );
        }
        if let Some(setup) = &self.jobs {
            return format!(
                "{}Each party can also do all of this in its own web UI:\n\n{}\n\
                 Jobs with `--store host` write their encrypted outputs to {}\n",
                job_steps::first_steps(contract, setup.inputs, self.profiles),
                self.links("/analyses"),
                shell_path(setup.outputs)
            );
        }
        let room = match self.port {
            local_api::PORT => "CleanRoom()".to_owned(),
            _ => format!("CleanRoom(\"{}\")", self.sidecar_url()),
        };
        let mut text = format!("    from cgs import CleanRoom\n    room = {room}\n\n");
        for (party, address) in &self.agents {
            text += &format!("{party}: member agent at http://{address}, web UI at http://{address}/ui\n");
        }
        text
    }

    /// Returns one line for each party, with the address of the contract's page and then `fragment`.
    fn links(&self, tab: &str) -> String {
        let contract = self.contract;
        let link = |(party, address): &(&str, SocketAddr)| {
            format!("    {party}: http://{address}/ui/contracts/{contract}{tab}\n")
        };
        self.agents.iter().map(link).collect()
    }

    fn sidecar_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the sample analysis, and the address of the page on which its asker can ask it.
    fn sample_with_url(&self) -> Option<(&SampleQuery, String)> {
        let sample = self.sample?;
        let (_, address) = self.agents.iter().find(|(party, _)| *party == sample.asker)?;
        Some((sample, format!("http://{address}{}", web_ui::sample_path(sample))))
    }
}
