//! The workload process that `cgs dev` runs, attached to the same terminal.

use std::{
    env,
    ffi::{OsStr, OsString},
    os::unix::{
        fs::PermissionsExt as _,
        process::{CommandExt as _, ExitStatusExt as _},
    },
    path::Path,
    process::{Child, Command, ExitCode, ExitStatus},
    time::Duration,
};

use rustix::process::{Signal, set_parent_process_death_signal};

use super::POLL_INTERVAL;
use crate::{
    error::{CliError, Result, bail, usage},
    support::local_service::this_program,
};

/// Time allowed for the workload to exit after Ctrl-C, which the terminal also delivers to it.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// First argument that makes `cgs` exec another program, which is then terminated when its parent exits for any reason.
pub(crate) const WITH_PARENT: &str = "run-with-parent";

/// Replaces this process with the program in `arguments`, which receives SIGTERM when its parent exits. Returns only if
/// the program cannot be started.
pub(crate) fn run_with_parent(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let program = arguments.next().unwrap_or_default();
    let _ = set_parent_process_death_signal(Some(Signal::TERM));
    let why = Command::new(&program).args(arguments).exec();
    crate::logging::line(&format!("cgs: failed to start {}: {why}", program.display()));
    ExitCode::from(127)
}

/// Returns the reason why a program cannot be started, or `None` if its file exists and is executable.
fn why_not_runnable(program: &OsStr) -> Option<&'static str> {
    let can_run = |file: &Path| {
        let found = file.metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some(found.permissions().mode() & 0o111 != 0)
    };
    let path = env::var_os("PATH").unwrap_or_default();
    let found = if Path::new(program).components().count() > 1 {
        can_run(Path::new(program))
    } else {
        env::split_paths(&path).find_map(|folder| can_run(&folder.join(program)))
    };
    match found {
        Some(true) => None,
        Some(false) => Some("the file is not executable"),
        None => Some("command not found"),
    }
}

/// The user's workload process, which shares this process's terminal.
pub(super) struct Program {
    name: String,
    pub(super) child: Child,
}

impl Program {
    pub(super) fn start(words: &[OsString], settings: &[(&str, String)]) -> Result<Self> {
        let (program, arguments) = words
            .split_first()
            .ok_or_else(|| CliError::usage("no command was given"))?;
        let name = program.display().to_string();
        if let Some(why) = why_not_runnable(program) {
            bail!("failed to start {name}: {why}");
        }
        let child = this_program()
            .arg(WITH_PARENT)
            .arg(program)
            .args(arguments)
            .envs(settings.iter().map(|(name, value)| (name, value)))
            .spawn()
            .map_err(|why| usage!("failed to start {name}: {why}"))?;
        Ok(Self { name, child })
    }

    pub(super) fn outcome(&self, status: ExitStatus) -> Result {
        if status.success() {
            return Ok(());
        }
        // Follow the shell convention of reporting a signal as 128 plus its number.
        let by_signal = || status.signal().map(|signal| 128 + signal);
        let code = status.code().or_else(by_signal);
        Err(CliError::Program {
            text: format!("{} failed ({status})", self.name),
            code: code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1),
        })
    }

    /// Waits for the workload to exit on the signal that it also received from the terminal, and kills it after a grace
    /// period.
    pub(super) async fn stop(mut self) {
        let ending = async {
            while matches!(self.child.try_wait(), Ok(None)) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(EXIT_GRACE_PERIOD, ending).await.is_err() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unrunnable_program_is_detected_before_start() {
        assert_eq!(why_not_runnable("sh".as_ref()), None);
        assert_eq!(why_not_runnable("/bin/sh".as_ref()), None);
        assert_eq!(
            why_not_runnable("/etc/passwd".as_ref()),
            Some("the file is not executable")
        );
        assert_eq!(why_not_runnable("no-such-program".as_ref()), Some("command not found"));
    }
}
