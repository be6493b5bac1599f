//! Recovers a service from its ledger, using CCF's recovery API.

use std::path::Path;
use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{API_VERSION, Api, ApiResponse, Consortium, KeyFolder, Node, Result, Settings, action, copy_directory};

/// Maximum time to wait for a recovering node to read the private tables.
const PRIVATE_RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// File name for the copy of the previous service certificate.
const PREVIOUS_CERTIFICATE_FILE: &str = "previous_service_cert.pem";

impl Node {
    /// Prepares a node that recovers a service from a copy of its ledger chunks, in a directory with no other files.
    /// `earlier` is the previous service certificate.
    ///
    /// # Errors
    /// If a file system operation fails.
    pub fn for_recovery(directory: &Path, ledger: &Path, earlier: &str, settings: Settings) -> Result<Self> {
        copy_directory(ledger, &directory.join("ledger"))?;
        std::fs::write(directory.join(PREVIOUS_CERTIFICATE_FILE), earlier)?;
        let recover = json!({"previous_service_identity_file": PREVIOUS_CERTIFICATE_FILE, "initial_service_certificate_validity_days": 90});
        Self::prepare(directory, directory, Settings { recover: Some(recover), ..settings })
    }

    /// Returns the service certificate that the node has written.
    ///
    /// # Errors
    /// If the node has not written the certificate yet.
    pub fn identity(&self) -> Result<String> {
        Ok(std::fs::read_to_string(self.service_certificate())?)
    }

    /// Returns the `service_status` field from `/node/network`.
    ///
    /// # Errors
    /// If the node does not respond.
    pub async fn status(&self) -> Result<String> {
        let network = self.api(None)?.get("/node/network").await?.expect_status(200)?.json()?;
        Ok(network["service_status"].as_str().unwrap_or_default().to_owned())
    }
}

impl Consortium {
    /// Votes to open a recovered service. The proposal specifies both the previous service certificate (`earlier`) and
    /// the new one.
    ///
    /// # Errors
    /// See [`Self::pass`].
    pub async fn approve_recovery(&self, node: &Node, earlier: &str) -> Result<()> {
        let identities = json!({"previous_service_identity": earlier, "next_service_identity": node.identity()?});
        self.pass(&node.api(None)?, &[action("transition_service_to_open", &identities)]).await.map(drop)
    }

    /// Fetches and decrypts the recovery share of the member at index `member`.
    ///
    /// # Errors
    /// If the member has no share, or no key to decrypt it.
    pub async fn share(&self, api: &Api, keys: &KeyFolder, member: usize) -> Result<Vec<u8>> {
        let path = format!("/gov/recovery/encrypted-shares/{}?{API_VERSION}", self.members[member].id);
        let answer = api.get(&path).await?.expect_status(200)?.json()?;
        let encrypted = STANDARD.decode(answer["encryptedShare"].as_str().ok_or("no share")?)?;
        let key = std::fs::read_to_string(keys.share_key_file(member))?;
        Ok(crypto::wrap::rsa_oaep_decrypt(&key, &encrypted)?.to_vec())
    }

    /// Submits a recovery share as the member at index `member`.
    ///
    /// # Errors
    /// If the service does not respond.
    pub async fn submit_share(&self, api: &Api, member: usize, share: &[u8]) -> Result<ApiResponse> {
        let member = &self.members[member];
        let payload = json!({"share": STANDARD.encode(share)}).to_string();
        let request = member.sign("recovery_share", None, payload.as_bytes())?;
        api.post_signed(&format!("/gov/recovery/members/{}:recover?{API_VERSION}", member.id), request).await
    }

    /// Performs the remaining recovery steps: votes to open the service, submits shares starting with the first member,
    /// and waits for the private tables to be read. The other members then confirm the recovered state, so that their
    /// resources can be released to clean rooms.
    ///
    /// # Errors
    /// If the service rejects a request, or does not open in time.
    pub async fn recover(&self, node: &Node, keys: &KeyFolder, earlier: &str) -> Result<()> {
        if node.status().await? == "Recovering" {
            self.approve_recovery(node, earlier).await?;
        }
        let api = node.api(None)?;
        let mut members = 0..self.members.len();
        while node.status().await? == "WaitingForRecoveryShares" {
            let Some(member) = members.next() else { break };
            let share = self.share(&api, keys, member).await?;
            let answer = self.submit_share(&api, member, &share).await?.expect_status(200)?.json()?;
            if answer["fullKeySubmitted"] == Value::Bool(true)
                || answer["submittedCount"] == answer["recoveryThreshold"]
            {
                break;
            }
        }
        wait_until_recovered(node).await?;
        for member in members {
            self.acknowledge(&api, &self.members[member]).await?;
        }
        Ok(())
    }
}

/// Waits until the application of a recovered service is ready.
///
/// # Errors
/// If the node exits, or is not ready within a minute.
pub async fn wait_until_recovered(node: &Node) -> Result<()> {
    if node.api(None)?.opens_within(PRIVATE_RECOVERY_TIMEOUT).await? {
        return Ok(());
    }
    Err(format!("the service is not open {PRIVATE_RECOVERY_TIMEOUT:?} after the last share:\n{}", node.log_tail())
        .into())
}
