//! Runs a command in a mount namespace where the simulated files are in their usual places.
//!
//! The command replaces this process, so it receives all signals and its exit code is the result. A child process
//! serves the files until the command exits.

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::mount::{MountFlags, mount, mount_bind_recursive, mount_move};
use rustix::thread::{CapabilitySet, capabilities};
use simulated_guest::{CONFIGFS, DEVICE, Result, SECURITY_CONTEXT};

/// The line that `serve` prints when its files are ready.
pub(crate) const MOUNTED: &str = "mounted";

/// This directory is replaced as a whole, because `/sys/kernel/config` does not exist on every machine.
const KERNEL_DIRECTORY: &str = "/sys/kernel";
const CONTEXT_VARIABLE: &str = "UVM_SECURITY_CONTEXT_DIR";

/// Starts this program again in a new mount namespace, and in a new user namespace if it may not mount otherwise.
pub(crate) fn enter() -> Result<Infallible> {
    let mut unshare = Command::new("unshare");
    if !capabilities(None)?.effective.contains(CapabilitySet::SYS_ADMIN) {
        unshare.arg("--map-root-user");
    }
    unshare.args(["--mount", "--propagation=private", "--"]);
    unshare.arg(std::env::current_exe()?).arg("--in-namespace");
    let why = unshare.args(std::env::args_os().skip(1)).exec();
    Err(format!("cannot run `unshare`: {why}. Install util-linux").into())
}

/// Mounts the guest's files, and then replaces this process with the command.
pub(crate) fn run(program: &OsStr, arguments: &[OsString]) -> Result<Infallible> {
    let kernel = Path::new(KERNEL_DIRECTORY);
    mount_tmpfs(kernel)?;
    let served = kernel.join("simulated-guest");
    start_server(&served)?;
    replace_devices(&kernel.join("simulated-devices"), &served.join(DEVICE))?;
    let configfs = kernel.join("config");
    fs::create_dir(&configfs)?;
    if served.join(CONFIGFS).exists() {
        bind(&served.join(CONFIGFS), &configfs.join(CONFIGFS))?;
    }
    let mut command = Command::new(program);
    let context = served.join(SECURITY_CONTEXT);
    if context.exists() {
        command.env(CONTEXT_VARIABLE, context);
    } else {
        command.env_remove(CONTEXT_VARIABLE);
    }
    let why = command.args(arguments).exec();
    Err(format!("cannot run {}: {why}", program.display()).into())
}

/// Starts `serve` with this process's guest options, and waits until its files are mounted.
fn start_server(directory: &Path) -> Result {
    // The options are between `--in-namespace` and the command.
    let options = std::env::args_os().skip(2).take_while(|word| word != "--");
    let mut server = Command::new("/proc/self/exe");
    server.arg0("simulated-guest");
    server.args(["serve", "--exit-with-parent", "--mount"]).arg(directory).args(options);
    // In its own process group, the server survives a Ctrl-C that the command handles.
    server.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped());
    let output = server.spawn()?.stdout.ok_or("the server has no output")?;
    match BufReader::new(output).lines().next().transpose()? {
        Some(line) if line == MOUNTED => Ok(()),
        _ => Err("the guest's files could not be mounted".into()),
    }
}

/// Replaces `/dev` with a copy that contains the simulated device if there is one, and never a real `sev-guest`.
fn replace_devices(copy: &Path, device: &Path) -> Result {
    fs::create_dir(copy)?;
    mount_tmpfs(copy)?;
    for entry in fs::read_dir("/dev")? {
        let entry = entry?;
        let target = copy.join(entry.file_name());
        if entry.file_name() == DEVICE {
            continue;
        } else if entry.file_type()?.is_symlink() {
            symlink(fs::read_link(entry.path())?, target)?;
        } else {
            bind(&entry.path(), &target)?;
        }
    }
    if device.exists() {
        bind(device, &copy.join(DEVICE))?;
    }
    Ok(mount_move(copy, "/dev").map_err(|why| format!("cannot replace /dev: {why}"))?)
}

fn bind(source: &Path, target: &Path) -> Result {
    if source.is_dir() {
        fs::create_dir(target)?;
    } else {
        fs::File::create_new(target)?;
    }
    Ok(mount_bind_recursive(source, target).map_err(|why| format!("cannot bind {}: {why}", source.display()))?)
}

fn mount_tmpfs(directory: &Path) -> Result {
    let mounted = mount("tmpfs", directory, "tmpfs", MountFlags::NOSUID, c"mode=755");
    Ok(mounted.map_err(|why| format!("cannot mount a tmpfs on {}: {why}", directory.display()))?)
}
