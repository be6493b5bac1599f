//! The life of a guest, from the kernel's handover to the end of the VM.

use std::{
    panic,
    path::{Path, PathBuf},
    process::ExitCode,
};

use rustix::{
    process::getpid,
    system::{RebootCommand, reboot},
};
use serde::Deserialize;

use crate::{
    clean_room, console,
    data_disk::{self, Access},
    error::{InitError, Result},
    job_runner,
    network::NetworkSettings,
    programs::{self, Program},
    settings, system,
};

/// The file in which the image describes itself.
const GUEST_FILE: &str = "/etc/cgs/guest.json";

/// The user that runs the node or the sidecar. It can use the data disk and the guest device.
const PROGRAM_USER: u32 = 65532;

/// The user that runs a clean room's workload.
const WORKLOAD_USER: u32 = 65533;

/// The workload's scratch space, which is in memory.
const WORKLOAD_DIRECTORY: &str = "/tmp/workload";

/// The contents of [`GUEST_FILE`].
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Guest {
    role: Role,
    /// Uncompressed kernel modules, in load order.
    modules: Vec<PathBuf>,
    /// The path of `cgs-node` or `cgs-sidecar`.
    program: String,
    /// The command line of a clean room's workload.
    #[serde(default)]
    workload: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Role {
    Node,
    CleanRoom,
    Jobs,
}

/// Runs the guest, and ends the VM. Returns only if this process is not PID 1, because the kernel panics if PID 1
/// exits.
#[must_use]
pub fn run() -> ExitCode {
    if !getpid().is_init() {
        console::print("this program runs only as the first process of a guest image");
        return ExitCode::from(2);
    }
    panic::set_hook(Box::new(|panic| console::print(panic)));
    if let Ok(Err(why)) = panic::catch_unwind(run_guest) {
        console::print(why);
    }
    data_disk::unmount();
    console::flush();
    // Powering off needs the host's ACPI code, so request a restart instead. QEMU's `-no-reboot` turns it into an exit.
    if let Err(why) = reboot(RebootCommand::Restart) {
        console::print(format_args!("failed to end the VM: {why}. Stop it from the host"));
    }
    loop {
        std::thread::park();
    }
}

fn run_guest() -> Result {
    system::mount_file_systems()?;
    let guest: Guest = settings::required(Path::new(GUEST_FILE), settings::json)?;
    system::load_modules(&guest.modules)?;
    // A node does not need the host data, but a machine without SEV-SNP is reported before its disk is modified.
    let host_data = system::launch_host_data()?;
    system::harden()?;
    system::grant_guest_device(PROGRAM_USER)?;
    let programs = match guest.role {
        Role::Node => prepare_node(guest)?,
        Role::CleanRoom | Role::Jobs => prepare_clean_room(guest, host_data)?,
    };
    NetworkSettings::read(&data_disk::file("network.json"))?.apply()?;
    programs::run(&programs)
}

fn prepare_node(guest: Guest) -> Result<Vec<Program>> {
    data_disk::mount(PROGRAM_USER, Access::ReadWrite)?;
    let config = format!("--config={}", data_disk::file("node.json").display());
    Ok(vec![Program {
        name: "node",
        executable: guest.program,
        arguments: vec!["node".into(), config, "--untrusted-config".into()],
        user: PROGRAM_USER,
        directory: "/",
        uses_console: true,
        reads_any_file: false,
    }])
}

fn prepare_clean_room(guest: Guest, host_data: [u8; 32]) -> Result<Vec<Program>> {
    let mut workload = guest.workload.into_iter();
    let executable = workload
        .next()
        .ok_or_else(|| InitError::File { file: GUEST_FILE.into(), why: "a clean room requires a workload".into() })?;
    system::create_private_directory(WORKLOAD_DIRECTORY, WORKLOAD_USER)?;
    let runs_jobs = guest.role == Role::Jobs;
    if runs_jobs {
        job_runner::prepare(WORKLOAD_DIRECTORY, WORKLOAD_USER)?;
    }
    data_disk::mount(PROGRAM_USER, Access::ReadOnly)?;
    let sidecar = Program {
        name: "sidecar",
        executable: guest.program,
        arguments: clean_room::sidecar_arguments(Path::new(data_disk::MOUNT_POINT), host_data)?,
        user: PROGRAM_USER,
        directory: "/",
        uses_console: true,
        // The tables belong to whoever built the disk, and their owner cannot be changed on a read-only mount.
        reads_any_file: true,
    };
    let workload = Program {
        name: "workload",
        executable,
        arguments: workload.collect(),
        user: WORKLOAD_USER,
        directory: WORKLOAD_DIRECTORY,
        // A library that crashes in the query engine could print values from a row. The job runner's log is written for
        // the host, and a script's output goes only to the runner's pipes.
        uses_console: runs_jobs,
        reads_any_file: false,
    };
    Ok(vec![sidecar, workload])
}
