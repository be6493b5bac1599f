//! Clean room attestation evidence, which a contract's parties can read.

use connection::path;
use protocol::api::CleanRoomEvidence;
use serde::Deserialize;

use crate::{Result, Service};

#[derive(Deserialize)]
struct StoredEvidenceEntry {
    digest: String,
}

impl Service {
    /// Returns the hex-encoded digests of the evidence stored for a contract. Key release and budget charge records
    /// refer to evidence by these digests.
    ///
    /// # Errors
    /// 403 `NotParty`.
    pub async fn evidence_digests(&self, contract: &str) -> Result<Vec<String>> {
        let path = path::contract(contract)? + "/evidence";
        let kept: Vec<StoredEvidenceEntry> = self.connection().get(&path).await?.list("the list of evidence")?;
        Ok(kept.into_iter().map(|kept| kept.digest).collect())
    }

    /// Returns the clean room evidence with the given digest.
    ///
    /// # Errors
    /// 403 `NotParty` and 404 `EvidenceNotFound`.
    pub async fn evidence(&self, contract: &str, digest: &str) -> Result<CleanRoomEvidence> {
        let path = format!("{}/evidence/{}", path::contract(contract)?, path::segment("the digest", digest)?);
        self.fetch(&path, "the evidence").await
    }
}
