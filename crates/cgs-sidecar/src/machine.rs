//! Evidence sources and token files on the machine that runs a clean room.

mod token_files;

use std::{path::PathBuf, time::Duration};

use evidence::{
    AzureContainer, Certificates, Certified, CvmAgent, FirstOf, GuestDevice, GuestReports, KataAgent, Online, Server,
    SkrAgent,
};
use sidecar::{Credentials, Result};

pub(crate) use token_files::{TokenFiles, write_first_tokens};

/// Time limit for each request to an endorsement certificate server.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(10);

/// URL path of THIM, Azure's service for a machine's certificates. The endpoint given to pods includes this path.
const THIM_PATH: &str = "/metadata/THIM/amd/certification";

/// Sources of this machine's attestation evidence.
#[derive(Debug, clap::Args)]
pub(super) struct EvidenceSourceArgs {
    /// Set by Azure in confidential containers
    #[arg(long, env = "UVM_SECURITY_CONTEXT_DIR", hide = true)]
    uvm_security_context_dir: Option<PathBuf>,
    /// Port of the attestation agent in a confidential container group, which also performs secure key release
    #[arg(long, env = "SKR_PORT", default_value_t = 8284, value_name = "PORT")]
    pub(super) skr_port: u16,
    /// Port of the attestation agent in a confidential virtual machine
    #[arg(long, env = "CVM_ATTESTATION_AGENT_PORT", default_value_t = 8900, value_name = "PORT")]
    cvm_agent_port: u16,
    /// Port of the attestation agent in a Kata guest, used if the confidential VM agent does not respond
    #[arg(long, env = "KATA_EVIDENCE_PORT", default_value_t = 8006, value_name = "PORT")]
    kata_port: u16,
    /// Servers to fetch processor certificates from if the host's certificates are missing or do not match its
    /// firmware. The servers are tried in order. TYPE is AMD, Azure or THIM, optionally followed by a custom address
    #[arg(long, env = "ccrgovEndorsementsServers", value_name = "TYPE[=HOST:PORT]", value_delimiter = ',', value_parser = server)]
    endorsements_server: Vec<Online>,
    /// Custom address for Azure's THIM service. On virtual nodes, use ===VIRTUALNODE2.CC.THIM.ENDPOINT===, which Azure
    /// replaces with the actual address
    #[arg(long, env = "THIM_ENDPOINT", value_name = "URL")]
    thim_endpoint: Option<String>,
    /// Cache processor certificates in this directory across restarts, to avoid AMD's rate limit
    #[arg(long, env = "ccrgovCertificatesDir", value_name = "DIR")]
    certificates_dir: Option<PathBuf>,
    /// Use the processor's certificate chain in this PEM file if it verifies the report, before asking a server
    #[arg(long, value_name = "FILE")]
    processor_chain: Option<PathBuf>,
}

impl EvidenceSourceArgs {
    /// Selects the evidence source. A confidential container uses the guest device if it can, and otherwise the SKR
    /// agent that runs next to it. A virtual machine uses the kernel if possible, then the vTPM agent, then the Kata
    /// guest agent.
    pub(super) fn credentials(&self) -> Result<Credentials> {
        let agent = |port: u16| format!("http://localhost:{port}");
        let certificates = Certificates::new(self.certificates_dir.clone(), self.servers(), CERTIFICATES_TIMEOUT)?
            .configured_by("--endorsements-server");
        if let Some(file) = &self.processor_chain {
            certificates.remember_file(file);
        }
        let container = self.uvm_security_context_dir.as_deref().map(AzureContainer::read);
        if container.as_ref().is_some_and(|container| !container.can_use_device()) {
            return Credentials::fresh(Certified::new(SkrAgent::at(&agent(self.skr_port))?, certificates));
        }
        if GuestDevice.exists() {
            return Credentials::fresh(GuestReports::open(certificates, container)?.with_host_certificates());
        }
        let agents = FirstOf::new(vec![
            Box::new(CvmAgent::at(&agent(self.cvm_agent_port))?),
            Box::new(KataAgent::at(&agent(self.kata_port))?),
        ]);
        Credentials::fresh(Certified::new(agents, certificates))
    }

    /// Returns the configured certificate servers, or the platform's default servers. A pod that was given a THIM
    /// endpoint tries THIM first, because THIM has this machine's certificates and no rate limit.
    fn servers(&self) -> Vec<Server> {
        let thim = self.thim();
        let mut servers = self.endorsements_server.clone();
        if servers.is_empty() {
            servers.extend(thim.clone());
            servers.extend(Online::defaults(self.uvm_security_context_dir.is_some()));
        }
        let with_address = |online| match (&thim, online) {
            (Some(thim), Online::Thim(url)) if url == Online::THIM => thim.clone(),
            (_, online) => online,
        };
        Server::with_default_retries(servers.into_iter().map(with_address).collect())
    }

    /// Returns Azure's THIM service at the endpoint given to this container, if there is one.
    fn thim(&self) -> Option<Online> {
        let address = self.thim_endpoint.as_deref()?;
        // Outside confidential pods, the endpoint is an unreplaced `===` placeholder.
        if address.starts_with("===") {
            return None;
        }
        Online::of_type("THIM", Some(address.trim_end_matches('/').trim_end_matches(THIM_PATH)))
    }
}

fn server(text: &str) -> std::result::Result<Online, String> {
    let (name, address) = text.split_once('=').map_or((text, None), |(name, address)| (name, Some(address)));
    Online::of_type(name, address).ok_or_else(|| format!("unknown server type {name:?}: expected AMD, Azure or THIM"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        machine: EvidenceSourceArgs,
    }

    fn servers(line: &str) -> Vec<Online> {
        let line = Line::try_parse_from(line.split(' ').chain(["--uvm-security-context-dir", "context"])).unwrap();
        line.machine.servers().into_iter().map(|server| server.online).collect()
    }

    #[test]
    fn thim_endpoint_is_used_as_certificate_server() {
        let [azure, amd] = ["Azure", "AMD"].map(|name| Online::of_type(name, None).unwrap());
        let thim = Online::Thim("http://127.0.0.1:2377".into());
        for told in ["http://127.0.0.1:2377/metadata/THIM/amd/certification", "127.0.0.1:2377"] {
            let line = format!("sidecar --thim-endpoint {told}");
            assert_eq!(servers(&line), [thim.clone(), azure.clone(), amd.clone()]);
            assert_eq!(servers(&format!("{line} --endorsements-server AMD,THIM")), [amd.clone(), thim.clone()]);
            let other = Online::Thim("http://127.0.0.2".into());
            assert_eq!(servers(&format!("{line} --endorsements-server THIM=127.0.0.2")), [other]);
        }
        let unreplaced = "sidecar --thim-endpoint ===VIRTUALNODE2.CC.THIM.ENDPOINT===";
        assert_eq!(servers(unreplaced), [azure, amd]);
    }
}
