//! Runs shell scripts from the documentation.

use std::{
    fs::{self, File},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group};

/// Time limit for a script, long enough for a busy machine. Without a limit, a script waiting for a node that failed to
/// start would hang.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(180);

/// A shell process whose whole process group is killed on drop.
struct Shell(Child);

impl Drop for Shell {
    fn drop(&mut self) {
        // Kill the whole group, so that nothing the script started survives.
        stop_process_group(&mut self.0, Signal::KILL);
    }
}

/// Signals the process group that `leader` heads, and waits until all its processes have exited. A shell can exit
/// before the node that it started has released its ports and file locks.
pub fn stop_process_group(leader: &mut Child, signal: Signal) {
    let _ = kill_process_group(Pid::from_child(leader), signal);
    leader.wait().unwrap();
    let group = leader.id().to_string();
    let started = Instant::now();
    while has_live_thread(&group) {
        assert!(started.elapsed() < SCRIPT_TIMEOUT, "process group {group} is still running");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Checks threads because a process keeps its files open until its last thread exits. Zombies do not count, because a
/// container may have no init process that reaps them.
fn has_live_thread(group: &str) -> bool {
    let list = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let threads = list("/proc".into()).flat_map(|process| list(process.path().join("task")));
    threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok()).any(|stat| {
        // proc_pid_stat(5): the state, parent and process group follow the parenthesised command name.
        let fields: Vec<&str> = stat.rsplit(") ").next().unwrap().split(' ').collect();
        matches!(fields[..], [state, _, found, ..] if found == group && !matches!(state, "Z" | "X"))
    })
}

impl Shell {
    fn has_succeeded(&mut self) -> bool {
        let started = Instant::now();
        while started.elapsed() < SCRIPT_TIMEOUT {
            if let Some(status) = self.0.try_wait().unwrap() {
                return status.success();
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        false
    }
}

pub fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// Runs a bash script with `cgs` on the `PATH` and a separate home directory, and returns its output. Panics with the
/// output if the script fails.
pub fn run(script: &str, directory: &Path, home: &Path) -> String {
    let log = home.join("said");
    let said = File::create(&log).unwrap();
    let programs = Path::new(super::CGS).parent().unwrap().display();
    let mut command = Command::new("bash");
    command.args(["-eu", "-c", script]).current_dir(directory).process_group(0);
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    command.env("HOME", home).env("TMPDIR", home).env_remove("XDG_CONFIG_HOME");
    command.stdin(Stdio::null()).stdout(said.try_clone().unwrap()).stderr(said);
    let mut shell = Shell(command.spawn().unwrap());
    let has_succeeded = shell.has_succeeded();
    let said = fs::read_to_string(log).unwrap();
    assert!(has_succeeded, "{said}");
    said
}
