//! The real servers in which a data owner keeps keys and data. Each server listens on 127.0.0.1 with TLS, has its own
//! CA and is killed when its value is dropped.
//!
//! `cargo xtask test` installs the programs, and passes their locations in `CGS_VAULT`, `CGS_MINIO` and `CGS_AZURITE`.

mod azurite;
mod certificate;
mod minio;
mod vault;

use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub use azurite::Azurite;
pub use certificate::ServerCertificate;
pub use minio::Minio;
pub use vault::Vault;

use crate::{ChildGuard, Result};

const START_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running server, whose output goes to `server.log` in its directory.
struct ServerProcess {
    child: ChildGuard,
    log_file: PathBuf,
}

impl ServerProcess {
    /// Starts a server, and waits until its log contains `ready_text`.
    fn start(command: &mut Command, directory: &Path, ready_text: &str) -> Result<Self> {
        let log_file = directory.join("server.log");
        let log = File::create(&log_file)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let name = command.get_program().display().to_string();
        let child = command.spawn().map_err(|why| format!("{name} cannot be started: {why}"))?;
        let mut process = Self { child: ChildGuard(child), log_file };
        let started = Instant::now();
        while !process.log().contains(ready_text) {
            if process.child.0.try_wait()?.is_some() || started.elapsed() > START_TIMEOUT {
                return Err(format!("{name} did not become ready:\n{}", process.log()).into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(process)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log_file).unwrap_or_default()
    }
}

/// Returns the path in an environment variable that `cargo xtask test` sets.
fn tool_path(variable: &str) -> Result<PathBuf> {
    let path = std::env::var_os(variable);
    Ok(path.ok_or(format!("{variable} is not set: run this test with `cargo xtask test`"))?.into())
}

/// Returns a command that runs in `home` and inherits only `PATH`, so that it cannot pick up the developer's proxies,
/// credentials or server addresses.
fn isolated_command(program: impl AsRef<OsStr>, home: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().current_dir(home).env("HOME", home);
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command
}
