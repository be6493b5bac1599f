//! The security context of a confidential container on Azure: a directory with the UVM endorsement and the CPU's
//! certificates. Both come from the host, so they count only once they verify a report.

use std::path::Path;

use base64::prelude::*;

use crate::{Certificates, EvidenceError, GuestDevice, Result, certificates::read_bounded};

/// Maximum size of a security context file, in bytes. Genuine files are smaller than 20 KiB.
const MAX_FILE_BYTES: u64 = 256 << 10;

/// The contents of a confidential container's security context.
#[derive(Debug, Clone)]
pub struct AzureContainer {
    pub(crate) uvm_endorsements: Option<Vec<u8>>,
    /// The CPU's certificates, in the response format of Azure's THIM service.
    host_certificates: Option<Vec<u8>>,
}

impl AzureContainer {
    /// Reads the security context that `UVM_SECURITY_CONTEXT_DIR` points to. Returns `None` if the variable is not set.
    pub fn from_environment() -> Option<Self> {
        let directory = std::env::var_os("UVM_SECURITY_CONTEXT_DIR").filter(|directory| !directory.is_empty());
        directory.map(|directory| Self::read(Path::new(&directory)))
    }

    /// Reads the security context in `directory`. An unreadable file is only logged, because an attestation agent or a
    /// certificate server can provide the same data.
    pub fn read(directory: &Path) -> Self {
        let read = |name| {
            read_base64(&directory.join(name))
                .inspect_err(|why| tracing::warn!(%why, "ignoring a file in the container's security context"))
                .ok()
        };
        Self { uvm_endorsements: read("reference-info-base64"), host_certificates: read("host-amd-cert-base64") }
    }

    /// Returns whether this process can obtain complete evidence without an attestation agent, and logs the reason if
    /// it cannot. The device is preferable, because the agent can neither bind a nonce nor derive keys.
    pub fn can_use_device(&self) -> bool {
        let access = GuestDevice.check_access();
        if let Err(why) = &access {
            tracing::warn!("using the attestation agent, which supports neither nonces nor sealed keys: {why}");
        }
        access.is_ok() && self.uvm_endorsements.is_some()
    }

    /// Offers the host's certificate chain to `certificates`.
    pub fn add_chain_to(&self, certificates: &Certificates) {
        if let Some(response) = &self.host_certificates
            && let Err(why) = certificates.remember_thim_response(response)
        {
            tracing::warn!(%why, "ignoring a file in the container's security context");
        }
    }
}

fn read_base64(file: &Path) -> Result<Vec<u8>> {
    let text = read_bounded(file, MAX_FILE_BYTES).map_err(EvidenceError::file(file))?;
    BASE64_STANDARD.decode(text.trim_ascii()).map_err(|why| EvidenceError::malformed(file.display().to_string(), why))
}
