mod node_policy;

use std::path::Path;

use connection::files;
use serde::{Deserialize, Serialize};

use crate::{AppVersion, NodePolicy, Result, Service};
use node_policy::fetch_node_policy;
pub(crate) use node_policy::join_policy;
pub use node_policy::trust_on_first_use;

/// An invitation to become a member. It lists the properties that the invited party checks the service against (D42).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invitation {
    /// The service URL, as `https://HOST:PORT`.
    pub url: String,
    /// PEM-encoded service certificate.
    pub service_certificate: String,
    /// Hex-encoded SHA-256 hash of the constitution.
    pub constitution_digest: String,
    /// Version and build of the application.
    pub application: AppVersion,
    /// The service's resume mode: `auto`, `witnessed` or `recovery`.
    pub resume: String,
    /// ID of the invited member.
    pub member_id: String,
    /// The attestation policy that nodes must satisfy. `None` on the `virtual` platform.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<NodePolicy>,
}

impl Invitation {
    /// Creates an invitation from the service's current state.
    pub async fn of(service: &Service, member_id: &str) -> Result<Self> {
        let constitution = service.constitution().await?;
        let resume = service.node_state().await?.resume.map_or_else(|| "unknown".into(), |resume| resume.mode);
        let nodes = match service.quote().await?.is_virtual() {
            true => None,
            false => Some(NodePolicy { promised: true, ..fetch_node_policy(service.connection()).await? }),
        };
        Ok(Self {
            url: service.connection().url().to_owned(),
            service_certificate: service.connection().service().to_pem(),
            constitution_digest: crypto::sha256_hex(&constitution),
            application: service.application().await?,
            resume,
            member_id: member_id.to_owned(),
            nodes,
        })
    }

    /// Reads an invitation file.
    ///
    /// # Errors
    /// [`ClientError::File`](crate::ClientError::File) or [`ClientError::Content`](crate::ClientError::Content).
    pub fn read(path: &Path) -> Result<Self> {
        files::read_json(path, "an invitation file")
    }

    /// Writes the invitation as indented JSON.
    pub fn write(&self, path: &Path) -> Result<()> {
        let text =
            serde_json::to_string_pretty(self).map_err(|why| crate::ClientError::malformed("the invitation", why))?;
        std::fs::write(path, text + "\n").map_err(files::io_error(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitation_round_trips_and_malformed_file_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("invitation.json");
        let invitation = Invitation {
            url: "https://127.0.0.1:1".into(),
            service_certificate: "PEM".into(),
            constitution_digest: "00".repeat(32),
            application: AppVersion { name: "cgs".into(), version: "0.1.0".into(), build: "11".repeat(32) },
            resume: "auto".into(),
            member_id: "22".repeat(32),
            nodes: None,
        };
        invitation.write(&path).unwrap();
        assert_eq!(Invitation::read(&path).unwrap(), invitation);
        std::fs::write(&path, "{}").unwrap();
        let error = Invitation::read(&path).unwrap_err().to_string();
        assert!(error.contains("invitation.json") && error.contains("not an invitation file"), "{error}");
    }
}
