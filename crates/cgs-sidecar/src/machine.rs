//! Sources of evidence and tokens on the machine of a clean room.

mod token_files;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use evidence::{Certificates, Certified, CvmAgent, FirstOf, KataAgent, KernelReports, Online, Server, SkrAgent};
use sidecar::{Credentials, Result};

pub(crate) use token_files::{TokenFiles, write_first_tokens};

/// Device of SEV-SNP guests without a paravisor.
const GUEST: &str = "/dev/sev-guest";

/// Time limit for each request for certificates.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(10);

/// Retries for a server that another one can stand in for.
const CERTIFICATES_RETRIES: u32 = 1;

/// Retries for the last server: about two and a half minutes if it limits its clients, as AMD's service does.
const LAST_CERTIFICATES_RETRIES: u32 = 6;

/// Path of Azure's service for the certificates of a machine, which is part of its address in pods.
const THIM_PATH: &str = "/metadata/THIM/amd/certification";

/// Sources of this machine's attestation evidence.
#[derive(Debug, clap::Args)]
pub(super) struct Machine {
    /// Set by Azure in confidential containers
    #[arg(long, env = "UVM_SECURITY_CONTEXT_DIR", hide = true)]
    uvm_security_context_dir: Option<PathBuf>,
    /// Port of the attestation agent in a confidential container group
    #[arg(long, env = "SKR_PORT", default_value_t = 8284, value_name = "PORT")]
    skr_port: u16,
    /// Port of the attestation agent in a confidential virtual machine
    #[arg(
        long,
        env = "CVM_ATTESTATION_AGENT_PORT",
        default_value_t = 8900,
        value_name = "PORT"
    )]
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
}

impl Machine {
    /// Selects the source: in a container the agent beside it; in a virtual machine the kernel, or else the agent for the virtual
    /// TPM, or that of a Kata guest.
    pub(super) fn credentials(&self) -> Result<Credentials> {
        let agent = |port: u16| format!("http://localhost:{port}");
        if self.uvm_security_context_dir.is_some() {
            let certificates = self.certificates(&["Azure", "AMD"])?;
            return Credentials::fresh(Certified::new(SkrAgent::at(&agent(self.skr_port))?, certificates));
        }
        let certificates = self.certificates(&["AMD"])?;
        if Path::new(GUEST).exists() {
            return Credentials::fresh(KernelReports::new(
                KernelReports::DEFAULT_DIRECTORY,
                certificates.into(),
            ));
        }
        let agents = FirstOf::new(vec![
            Box::new(CvmAgent::at(&agent(self.cvm_agent_port))?),
            Box::new(KataAgent::at(&agent(self.kata_port))?),
        ]);
        Credentials::fresh(Certified::new(agents, certificates))
    }

    /// Returns the source of certificates for processors.
    fn certificates(&self, usual: &[&str]) -> Result<Certificates> {
        Ok(Certificates::new(
            self.certificates_dir.clone(),
            self.servers(usual),
            CERTIFICATES_TIMEOUT,
        )?)
    }

    /// Returns the configured servers, or those of the `usual` types. A pod that is told the address of THIM asks that first: it
    /// has the certificates of this machine, and limits nobody.
    fn servers(&self, usual: &[&str]) -> Vec<Server> {
        let thim = self.thim();
        let mut servers = self.endorsements_server.clone();
        if servers.is_empty() {
            servers.extend(thim.clone());
            servers.extend(usual.iter().filter_map(|name| Online::of_type(name, None)));
        }
        let last = servers.len().saturating_sub(1);
        let retries = |at| {
            if at == last {
                LAST_CERTIFICATES_RETRIES
            } else {
                CERTIFICATES_RETRIES
            }
        };
        let with_address = |online| match (&thim, online) {
            (Some(thim), Online::Thim(url)) if url == Online::THIM => thim.clone(),
            (_, online) => online,
        };
        let servers = servers.into_iter().map(with_address).enumerate();
        servers
            .map(|(at, online)| Server {
                online,
                retries: retries(at),
            })
            .collect()
    }

    /// Returns Azure's service THIM at the address that this container was told.
    fn thim(&self) -> Option<Online> {
        let address = self.thim_endpoint.as_deref()?;
        // Outside of confidential pods nothing replaces the placeholder.
        if address.starts_with("===") {
            return None;
        }
        Online::of_type("THIM", Some(address.trim_end_matches('/').trim_end_matches(THIM_PATH)))
    }
}

fn server(text: &str) -> std::result::Result<Online, String> {
    let (name, address) = text
        .split_once('=')
        .map_or((text, None), |(name, address)| (name, Some(address)));
    Online::of_type(name, address).ok_or_else(|| format!("unknown server type {name:?}: expected AMD, Azure or THIM"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        machine: Machine,
    }

    fn servers(line: &str) -> Vec<Online> {
        let line = Line::try_parse_from(line.split(' ')).unwrap();
        line.machine
            .servers(&["Azure", "AMD"])
            .into_iter()
            .map(|server| server.online)
            .collect()
    }

    #[test]
    fn pods_of_virtual_nodes_ask_thim_where_azure_says_that_it_is() {
        let [azure, amd] = ["Azure", "AMD"].map(|name| Online::of_type(name, None).unwrap());
        let thim = Online::Thim("http://127.0.0.1:2377".into());
        for told in [
            "http://127.0.0.1:2377/metadata/THIM/amd/certification",
            "127.0.0.1:2377",
        ] {
            let line = format!("sidecar --thim-endpoint {told}");
            assert_eq!(servers(&line), [thim.clone(), azure.clone(), amd.clone()]);
            assert_eq!(
                servers(&format!("{line} --endorsements-server AMD,THIM")),
                [amd.clone(), thim.clone()]
            );
            let other = Online::Thim("http://127.0.0.2".into());
            assert_eq!(
                servers(&format!("{line} --endorsements-server THIM=127.0.0.2")),
                [other]
            );
        }
        let unreplaced = "sidecar --thim-endpoint ===VIRTUALNODE2.CC.THIM.ENDPOINT===";
        assert_eq!(servers(unreplaced), [azure, amd]);
    }
}
