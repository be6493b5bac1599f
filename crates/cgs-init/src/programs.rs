//! Starts the image's programs without privileges, and supervises them until one ends.

use std::{
    io,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use rustix::{
    process::{Gid, Pid, Signal, Uid, WaitOptions, WaitStatus, kill_process, wait},
    system::{RebootCommand, reboot},
    thread::{
        CapabilitySet, CapabilitySets, configure_capability_in_ambient_set, set_capabilities, set_keep_capabilities,
        set_no_new_privs, set_thread_groups, set_thread_res_gid, set_thread_res_uid,
    },
};
use tokio::{
    signal::unix::{self, SignalKind, signal},
    time::timeout,
};

use crate::{
    console,
    error::{During, Result},
};

/// Time that a program has to exit after each signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// A program to start.
pub(crate) struct Program {
    /// The name in console messages.
    pub(crate) name: &'static str,
    pub(crate) executable: String,
    pub(crate) arguments: Vec<String>,
    /// The user and group ID.
    pub(crate) user: u32,
    /// The working directory and home directory.
    pub(crate) directory: &'static str,
    /// Whether the host can read the program's output.
    pub(crate) uses_console: bool,
    /// Whether the program can read files regardless of their owner (`CAP_DAC_READ_SEARCH`).
    pub(crate) reads_any_file: bool,
}

/// Runs the programs until one of them ends or a stop is requested, and then stops the others in reverse order.
pub(crate) fn run(programs: &[Program]) -> Result {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.during("start the supervisor")?.block_on(async {
        let mut supervisor =
            Supervisor { running: Vec::new(), exits: signal(SignalKind::child()).during("handle SIGCHLD")? };
        let outcome = supervisor.start_and_wait(programs).await;
        supervisor.stop_all().await;
        outcome
    })
}

struct Supervisor {
    running: Vec<(Pid, &'static str)>,
    exits: unix::Signal,
}

impl Supervisor {
    async fn start_and_wait(&mut self, programs: &[Program]) -> Result {
        let mut interrupts = signal(SignalKind::interrupt()).during("handle SIGINT")?;
        // Receive Ctrl-Alt-Del as SIGINT. Otherwise, the kernel would restart without writing its caches.
        reboot(RebootCommand::CadOff).during("handle Ctrl-Alt-Del")?;
        for program in programs {
            let pid = program.start().during(format!("start {}", program.executable))?;
            self.running.push((pid, program.name));
            console::print(format_args!("started the {}", program.name));
        }
        tokio::select! {
            () = self.wait_until(|running| running.len() < programs.len()) => {}
            _ = interrupts.recv() => console::print("the host requested a stop"),
        }
        Ok(())
    }

    async fn stop_all(&mut self) {
        while let Some(&(pid, _)) = self.running.last() {
            let has_ended = |running: &[(Pid, &str)]| running.iter().all(|(other, _)| *other != pid);
            for signal in [Signal::TERM, Signal::KILL] {
                // The process cannot disappear before it is reaped, so there is no failure to handle.
                let _ = kill_process(pid, signal);
                if timeout(STOP_TIMEOUT, self.wait_until(has_ended)).await.is_ok() {
                    break;
                }
            }
            // Abandon a process that is stuck in the kernel, for example on a disk that does not respond.
            self.running.retain(|(other, _)| *other != pid);
        }
    }

    /// Reaps child processes, including adopted orphans, until the programs that are still running satisfy `is_done`.
    async fn wait_until(&mut self, is_done: impl Fn(&[(Pid, &'static str)]) -> bool) {
        loop {
            while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
                for (_, name) in self.running.extract_if(.., |(other, _)| *other == pid) {
                    console::print(format_args!("the {name} {}", describe(status)));
                }
            }
            if is_done(&self.running) {
                return;
            }
            self.exits.recv().await;
        }
    }
}

fn describe(status: WaitStatus) -> String {
    match status.terminating_signal() {
        Some(signal) => format!("was killed by signal {signal}"),
        None => format!("exited with code {}", status.exit_status().unwrap_or_default()),
    }
}

impl Program {
    fn start(&self) -> io::Result<Pid> {
        let mut command = Command::new(&self.executable);
        command.args(&self.arguments).current_dir(self.directory).stdin(Stdio::null());
        // The console is a terminal to the guest, but the host usually writes it to a log file.
        command.env_clear().env("HOME", self.directory).env("NO_COLOR", "1");
        if !self.uses_console {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        // Linux keeps credentials per thread, and a process inherits those of the thread that starts it. Dropping them
        // in a short-lived thread therefore avoids `unsafe` code between `fork` and `exec`.
        thread::scope(|scope| {
            let starter = thread::Builder::new().spawn_scoped(scope, || {
                self.drop_privileges()?;
                command.spawn().map(|child| Pid::from_child(&child))
            })?;
            starter.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Gives the calling thread this program's credentials.
    fn drop_privileges(&self) -> rustix::io::Result<()> {
        let user = Uid::from_raw(self.user);
        let group = Gid::from_raw(self.user);
        set_no_new_privs(true)?;
        set_keep_capabilities(true)?;
        set_thread_groups(&[])?;
        set_thread_res_gid(group, group, group)?;
        set_thread_res_uid(user, user, user)?;
        let mut kept = CapabilitySet::empty();
        kept.set(CapabilitySet::DAC_READ_SEARCH, self.reads_any_file);
        let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: kept };
        set_capabilities(None, sets)?;
        // An unprivileged process keeps only its ambient capabilities across `exec`.
        kept.iter().try_for_each(|capability| configure_capability_in_ambient_set(capability, true))
    }
}
