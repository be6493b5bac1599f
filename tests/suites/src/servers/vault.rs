//! HashiCorp Vault. A test that starts it needs the prerequisite `Vault`.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{ServerProcess, isolated_command, tool_path};
use crate::{Api, Result, reserve_port};

const VARIABLE: &str = "CGS_VAULT";

/// An unsealed Vault in development mode, which keeps its data in memory. No auth method other than tokens is enabled,
/// and neither is the transit engine.
pub struct Vault {
    /// The address, as `https://127.0.0.1:PORT`.
    pub url: String,
    pub ca_file: PathBuf,
    /// The only key that `sys/unseal` needs.
    pub unseal_key: String,
    directory: PathBuf,
    process: ServerProcess,
}

impl Vault {
    pub const ROOT_TOKEN: &str = "root-token-of-the-owner";

    /// Starts a server that keeps its certificates and its log in `directory`.
    pub fn start(directory: &Path) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        // Vault also listens on the next port, for its cluster.
        let address = format!("127.0.0.1:{}", reserve_port()?);
        let mut command = isolated_command(tool_path(VARIABLE)?, directory);
        command
            .args(["server", "-dev-tls", "-dev-no-store-token", "-dev-tls-cert-dir=."])
            .arg(format!("-dev-listen-address={address}"))
            .arg(format!("-dev-root-token-id={}", Self::ROOT_TOKEN));
        let process = ServerProcess::start(&mut command, directory, "Root Token: ")?;
        let log = process.log();
        let unseal_key = log.lines().find_map(|line| line.strip_prefix("Unseal Key: "));
        Ok(Self {
            url: format!("https://{address}"),
            ca_file: directory.join("vault-ca.pem"),
            unseal_key: unseal_key.ok_or("Vault printed no unseal key")?.to_owned(),
            directory: directory.to_owned(),
            process,
        })
    }

    /// Returns an HTTP client with the root token. Paths start with `/v1/`.
    pub fn api(&self) -> Result<Api> {
        Ok(Api::new(&self.url, &self.ca_file, None)?.with_token(Self::ROOT_TOKEN))
    }

    /// Returns the environment variables with which a client acts as the administrator.
    pub fn environment(&self) -> [(&'static str, String); 3] {
        [
            ("VAULT_ADDR", self.url.clone()),
            ("VAULT_CACERT", self.ca_file.display().to_string()),
            ("VAULT_TOKEN", Self::ROOT_TOKEN.to_owned()),
        ]
    }

    /// Returns the path of the `vault` program.
    pub fn program() -> Result<PathBuf> {
        tool_path(VARIABLE)
    }

    /// Returns the `vault` command, signed in as the administrator. [`Self::api`] needs less CPU time.
    pub fn command(&self) -> Result<Command> {
        let mut command = isolated_command(Self::program()?, &self.directory);
        command.envs(self.environment());
        Ok(command)
    }

    pub fn log(&self) -> String {
        self.process.log()
    }
}
