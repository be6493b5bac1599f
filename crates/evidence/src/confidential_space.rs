//! Obtains Google Confidential Space attestation tokens from the launcher that runs alongside the container.

use std::path::{Path, PathBuf};

use attestation::{VerifierToken, report_data_of};
use base64::prelude::*;
use serde_json::json;

use crate::{EvidenceError, Http, Obtaining, Result, Source};

/// The audience requested for attestation tokens. An attestation policy that requires this audience rejects tokens that
/// the clean room obtained for other relying parties, which carry those parties' nonces.
const AUDIENCE: &str = "cgs";

/// An evidence source that calls the Google Confidential Space launcher.
///
/// **This source has not been tested in Confidential Space.**
#[derive(Debug)]
pub struct ConfidentialSpace {
    http: Http,
    socket: PathBuf,
}

impl ConfidentialSpace {
    /// The default path of the launcher's Unix socket.
    pub const DEFAULT_SOCKET: &str = "/run/container_launcher/teeserver.sock";

    /// Creates an evidence source for the launcher listening on `socket`.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(socket: &Path) -> Result<Self> {
        Ok(Self { http: Http::on_socket(socket)?, socket: socket.to_path_buf() })
    }

    async fn token(&self, report_data: [u8; 64]) -> Result<VerifierToken> {
        // Request a token of type `PKI`, which includes the certificates for its signing key. Google's API reference
        // limits a nonce to 74 characters, which is too short for the 64 bytes of report data in base64, so the data is
        // split across two nonces.
        let (key, nonce) = report_data.split_at(32);
        let request = json!({
            "audience": AUDIENCE, "token_type": "PKI", "nonces": [BASE64_STANDARD.encode(key), BASE64_STANDARD.encode(nonce)],
        });
        let token = self.http.post("http://localhost/v1/token", Some(&request)).await?;
        let place = self.socket.display().to_string();
        let token = String::from_utf8(token).map_err(|why| EvidenceError::malformed(place, why))?;
        Ok(VerifierToken::new(token.trim().to_owned(), None))
    }
}

impl Source for ConfidentialSpace {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(async move {
            let token = self.token(report_data_of(public_key_pem, nonce)).await?;
            Ok(Box::new(token) as _)
        })
    }
}
