//! The workload process that `cgs dev` and `cgs room run` start.

use std::{
    env,
    ffi::{OsStr, OsString},
    os::unix::process::CommandExt as _,
    os::unix::{fs::PermissionsExt as _, process::ExitStatusExt as _},
    path::Path,
    process::{Child, Command, ExitCode, ExitStatus},
    time::Duration,
};

use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::signal::unix::{SignalKind, signal};

use crate::error::{Result, TaskError, bail, usage};

/// Time allowed for the workload to exit after Ctrl-C, which the terminal also delivers to it.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// First argument that makes `cgs` exec another program, which is then terminated when its parent exits for any reason.
pub const WITH_PARENT: &str = "run-with-parent";

/// Path to the running executable, which stays valid even if its file has been replaced or deleted since startup.
pub const THIS_PROGRAM: &str = "/proc/self/exe";

/// Returns a command that runs the current executable, with `cgs` as its name in process listings.
pub fn this_program() -> Command {
    let mut command = Command::new(THIS_PROGRAM);
    command.arg0("cgs");
    command
}

/// Replaces this process with the program in `arguments`, which receives SIGTERM when its parent exits. Returns only if
/// the program cannot be started.
pub fn run_with_parent(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let program = arguments.next().unwrap_or_default();
    let _ = set_parent_process_death_signal(Some(Signal::TERM));
    let why = Command::new(&program).args(arguments).exec();
    process::logging::line(&format!("cgs: failed to start {}: {why}", program.display()));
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

/// Returns the name of the program in a command line, or an error if the program cannot be started.
pub fn require_runnable(words: &[OsString]) -> Result<String> {
    let program = words.first().ok_or_else(|| TaskError::usage("no command was given"))?;
    let name = program.display().to_string();
    if let Some(why) = why_not_runnable(program) {
        bail!("failed to start {name}: {why}");
    }
    Ok(name)
}

/// Returns a command that runs `words`, and that receives SIGTERM when this process exits for any reason.
pub fn command(words: &[impl AsRef<OsStr>]) -> Command {
    let mut command = this_program();
    command.arg(WITH_PARENT).args(words);
    command
}

/// Returns a command for a tool such as pip, which does not inherit the key's passphrase. Unlike cgs, such a tool lets
/// other processes of the user read its environment.
pub fn tool(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_remove(client::PASSPHRASE);
    command
}

/// A workload process, which shares this process's standard output and standard error.
pub struct Program {
    name: String,
    pub child: Child,
}

impl Program {
    /// Starts a command line, with `settings` added to this process's environment.
    pub fn start(words: &[OsString], settings: &[(&str, String)]) -> Result<Self> {
        let name = require_runnable(words)?;
        let mut command = command(words);
        command.envs(settings.iter().map(|(name, value)| (name, value)));
        Self::spawn(name, command)
    }

    /// Starts a command from [`command`]. Messages call the workload `name`.
    pub fn spawn(name: String, mut command: Command) -> Result<Self> {
        let child = command.spawn().map_err(|why| usage!("failed to start {name}: {why}"))?;
        Ok(Self { name, child })
    }

    /// Waits for the workload to exit.
    pub async fn wait(&mut self) -> Result<ExitStatus> {
        let mut exits = signal(SignalKind::child())?;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            exits.recv().await;
        }
    }

    pub fn outcome(&self, status: ExitStatus) -> Result {
        if status.success() {
            return Ok(());
        }
        // Follow the shell convention of reporting a signal as 128 plus its number.
        let by_signal = || status.signal().map(|signal| 128 + signal);
        let code = status.code().or_else(by_signal);
        Err(TaskError::Program {
            text: format!("{} failed ({status})", self.name),
            code: code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1),
        })
    }

    /// Waits for the workload to exit on the signal that it also received from the terminal, and kills it after a grace
    /// period.
    pub async fn stop(mut self) {
        if tokio::time::timeout(EXIT_GRACE_PERIOD, self.wait()).await.is_err() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d187_tool_does_not_inherit_the_passphrase() {
        assert_eq!(tool("pip").get_envs().collect::<Vec<_>>(), [(OsStr::new("CGS_PASSPHRASE"), None::<&OsStr>)]);
    }

    #[test]
    fn unrunnable_program_is_detected_before_start() {
        assert_eq!(why_not_runnable("sh".as_ref()), None);
        assert_eq!(why_not_runnable("/bin/sh".as_ref()), None);
        assert_eq!(why_not_runnable("/etc/passwd".as_ref()), Some("the file is not executable"));
        assert_eq!(why_not_runnable("no-such-program".as_ref()), Some("command not found"));
    }
}
