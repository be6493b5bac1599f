//! Azurite, Microsoft's emulator of Azure Blob Storage. A test that starts it needs the prerequisite `Azurite`.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::{Certificate, Method, RequestBuilder};
use serde_json::json;

use super::{ServerCertificate, ServerProcess, isolated_command, tool_path};
use crate::{Result, http_client, reserve_port};

const VARIABLE: &str = "CGS_AZURITE";
const API_VERSION: &str = "2023-11-03";

/// A Blob service without containers, which keeps its data in memory and accepts bearer tokens.
pub struct Azurite {
    /// The account's address, as `https://127.0.0.1:PORT/devstoreaccount1`.
    pub url: String,
    pub ca_file: PathBuf,
    process: ServerProcess,
}

impl Azurite {
    pub const ACCOUNT: &str = "devstoreaccount1";

    /// Starts a server that keeps its certificates and its access log in `directory`.
    pub fn start(directory: &Path) -> Result<Self> {
        let certificate = ServerCertificate::generate(directory)?;
        let port = reserve_port()?.to_string();
        let mut command = isolated_command(tool_path(VARIABLE)?.join("node_modules/.bin/azurite-blob"), directory);
        command
            .args(["--blobHost", "127.0.0.1", "--blobPort", &port, "--oauth", "basic"])
            .args(["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck"])
            .arg("--cert")
            .arg(&certificate.certificate_file)
            .arg("--key")
            .arg(&certificate.key_file);
        Ok(Self {
            url: format!("https://127.0.0.1:{port}/{}", Self::ACCOUNT),
            ca_file: certificate.ca_file,
            process: ServerProcess::start(&mut command, directory, "successfully listens")?,
        })
    }

    /// Returns an access token that is valid for `seconds`. Azurite checks a token's times, issuer and audience, but
    /// neither its signature nor any role (Azure/Azurite, `src/blob/authentication/BlobTokenAuthenticator.ts`).
    pub fn access_token(seconds: u64) -> Result<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        let claims = json!({
            "iss": "https://sts.windows.net/tenant/", "aud": "https://storage.azure.com",
            "iat": now - 1, "nbf": now - 1, "exp": now + seconds,
        });
        let parts = [json!({"alg": "RS256", "typ": "JWT"}), claims, json!("unsigned")];
        Ok(parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join("."))
    }

    pub async fn create_container(&self, name: &str) -> Result<()> {
        let request = self.request(Method::PUT, &format!("{name}?restype=container"))?;
        request.body("").send().await?.error_for_status()?;
        Ok(())
    }

    /// Stores a block blob. `path` is `CONTAINER/NAME`.
    pub async fn put_blob(&self, path: &str, content: Vec<u8>) -> Result<()> {
        let request = self.request(Method::PUT, path)?.header("x-ms-blob-type", "BlockBlob");
        request.body(content).send().await?.error_for_status()?;
        Ok(())
    }

    /// Starts an authenticated request for a path below the account.
    pub fn request(&self, method: Method, path: &str) -> Result<RequestBuilder> {
        let trusted = Certificate::from_pem(&std::fs::read(&self.ca_file)?)?;
        let client = http_client().no_proxy().tls_certs_only([trusted]).build()?;
        let request = client.request(method, format!("{}/{path}", self.url));
        Ok(request.bearer_auth(Self::access_token(300)?).header("x-ms-version", API_VERSION))
    }

    /// Returns the server's output, which has one line for each request.
    pub fn log(&self) -> String {
        self.process.log()
    }
}
