//! MinIO, an S3 server that also has the STS API. A test that starts it needs the prerequisite `MinIO`.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{ServerCertificate, ServerProcess, isolated_command, tool_path};
use crate::{Result, reserve_port, run};

const VARIABLE: &str = "CGS_MINIO";

/// A MinIO server without buckets.
pub struct Minio {
    /// The address of both S3 and STS, as `https://127.0.0.1:PORT`.
    pub url: String,
    pub ca_file: PathBuf,
    directory: PathBuf,
    process: ServerProcess,
}

impl Minio {
    pub const ACCESS_KEY: &str = "owner";
    pub const SECRET_KEY: &str = "secret-key-of-the-owner";
    /// The region that clients sign for. The server has none, so its role ARNs have none either.
    pub const REGION: &str = "us-east-1";
    /// The name of the server in the arguments of [`Self::mc`].
    pub const ALIAS: &str = "store";

    /// Starts a server that keeps its files in `directory`. The server trusts the certificates in the PEM files
    /// `issuer_cas` when it fetches an OpenID provider's keys. `settings` are further environment variables, such as
    /// `MINIO_IDENTITY_OPENID_CONFIG_URL`.
    pub fn start(directory: &Path, issuer_cas: &[&Path], settings: &[(&str, &str)]) -> Result<Self> {
        let certificate = ServerCertificate::generate(&directory.join("certs"))?;
        let trusted = directory.join("certs/CAs");
        std::fs::create_dir_all(&trusted)?;
        for (index, file) in issuer_cas.iter().enumerate() {
            std::fs::copy(file, trusted.join(format!("issuer-{index}.pem")))?;
        }
        let address = format!("127.0.0.1:{}", reserve_port()?);
        let mut command = isolated_command(Self::programs()?.join("minio"), directory);
        command
            .args(["server", "data", "--certs-dir", "certs", "--address", &address])
            .env("MINIO_ROOT_USER", Self::ACCESS_KEY)
            .env("MINIO_ROOT_PASSWORD", Self::SECRET_KEY)
            .env("MINIO_UPDATE", "off")
            .env("MINIO_BROWSER", "off")
            .envs(settings.iter().copied());
        Ok(Self {
            url: format!("https://{address}"),
            ca_file: certificate.ca_file,
            directory: directory.to_owned(),
            process: ServerProcess::start(&mut command, directory, "Docs: ")?,
        })
    }

    /// Returns the directory that contains the programs `minio` and `mc`.
    pub fn programs() -> Result<PathBuf> {
        Ok(tool_path(VARIABLE)?.join("bin"))
    }

    /// Returns the environment variables with which `mc` reaches this server as its administrator, under the name
    /// [`Self::ALIAS`].
    pub fn mc_environment(&self) -> [(String, String); 3] {
        let credentials = format!("://{}:{}@", Self::ACCESS_KEY, Self::SECRET_KEY);
        [
            (format!("MC_HOST_{}", Self::ALIAS), self.url.replacen("://", &credentials, 1)),
            ("MC_CONFIG_DIR".into(), self.directory.join("mc").display().to_string()),
            ("SSL_CERT_FILE".into(), self.ca_file.display().to_string()),
        ]
    }

    /// Returns the `mc` command, signed in as the administrator.
    pub fn command(&self) -> Result<Command> {
        let mut command = isolated_command(Self::programs()?.join("mc"), &self.directory);
        command.envs(self.mc_environment());
        Ok(command)
    }

    /// Runs `mc` and returns its output, as in `mc(&["mb", "store/bucket"])`.
    pub fn mc(&self, arguments: &[&str]) -> Result<String> {
        run(self.command()?.args(arguments))?.expect_success(&format!("mc {}", arguments.join(" ")))
    }

    pub fn log(&self) -> String {
        self.process.log()
    }
}
