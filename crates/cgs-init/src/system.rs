//! The kernel's file systems, drivers and settings, and the SEV-SNP guest device.

use std::{
    ffi::CStr,
    fs::{self, File, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use attestation::{Trail, snp::Report};
use evidence::GuestDevice;
use rustix::{
    io::Errno,
    mount::{MountFlags, mount},
    process::{Resource, Rlimit, setrlimit},
    system::finit_module,
};

use crate::error::{During, InitError, Result};

/// Time that a driver has to find its device.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(30);
const DEVICE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The limit on open files. The kernel's default of 4096 is too low for a node with several interfaces.
const MAX_OPEN_FILES: u64 = 1 << 16;

/// Kernel settings, relative to `/proc/sys`.
const SYSCTLS: [(&str, &str); 12] = [
    // The host can send SysRq commands over the serial line, and some of them print registers.
    ("kernel/sysrq", "0"),
    // The report of a crashed process contains its addresses.
    ("debug/exception-trace", "0"),
    // Do not continue in an unknown state that the host may have provoked. End the VM instead.
    ("kernel/panic_on_oops", "1"),
    ("kernel/panic", "-1"),
    // No unmeasured code can enter the kernel.
    ("kernel/modules_disabled", "1"),
    ("kernel/kexec_load_disabled", "1"),
    ("kernel/unprivileged_bpf_disabled", "1"),
    // The programs need none of these interfaces, which would help a compromised process to reach another.
    ("kernel/io_uring_disabled", "2"),
    ("kernel/yama/ptrace_scope", "3"),
    ("kernel/dmesg_restrict", "1"),
    ("user/max_user_namespaces", "0"),
    // A node can listen on port 443 without a capability.
    ("net/ipv4/ip_unprivileged_port_start", "0"),
];

/// Mounts the kernel's file systems, and `/tmp` in memory.
pub(crate) fn mount_file_systems() -> Result {
    // Unless the archive says otherwise, every user can write to the root of an initramfs.
    fs::set_permissions("/", Permissions::from_mode(0o755)).during("protect the root directory")?;
    let devices = MountFlags::NOSUID | MountFlags::NOEXEC;
    let file_systems: [(&str, &str, MountFlags, &CStr); 4] = [
        ("proc", "/proc", devices | MountFlags::NODEV, c""),
        ("sysfs", "/sys", devices | MountFlags::NODEV, c""),
        ("devtmpfs", "/dev", devices, c""),
        ("tmpfs", "/tmp", devices | MountFlags::NODEV, c"mode=1777"),
    ];
    for (kind, directory, flags, options) in file_systems {
        fs::create_dir_all(directory).during(format!("create {directory}"))?;
        match mount(kind, directory, kind, flags, options) {
            // The same file system is already mounted there.
            Err(Errno::BUSY) => {}
            mounted => mounted.during(format!("mount {directory}"))?,
        }
    }
    Ok(())
}

/// Loads kernel modules in the given order.
pub(crate) fn load_modules(modules: &[PathBuf]) -> Result {
    for module in modules {
        let action = format!("load the kernel module {}", module.display());
        let file = File::open(module).during(&action)?;
        match finit_module(&file, c"", 0) {
            // A driver without its hardware is not an error, because each required device is checked when it is used.
            Err(Errno::NODEV | Errno::EXIST) => {}
            loaded => loaded.during(action)?,
        }
    }
    Ok(())
}

/// Applies the kernel settings, and the resource limits that the programs inherit. No module can be loaded afterwards.
pub(crate) fn harden() -> Result {
    for (name, value) in SYSCTLS {
        match set_sysctl(name, value) {
            // The kernel was built without the feature.
            Err(why) if why.kind() == ErrorKind::NotFound => {}
            written => written.during(format!("set /proc/sys/{name}"))?,
        }
    }
    let limit = |value| Rlimit { current: Some(value), maximum: Some(value) };
    setrlimit(Resource::Core, limit(0)).during("disable core dumps")?;
    setrlimit(Resource::Nofile, limit(MAX_OPEN_FILES)).during("raise the limit on open files")
}

/// Changes a kernel setting. `name` is relative to `/proc/sys`.
pub(crate) fn set_sysctl(name: &str, value: &str) -> io::Result<()> {
    fs::write(Path::new("/proc/sys").join(name), value)
}

/// Returns the host data with which this VM was launched. The report needs no signature check, because the kernel
/// receives it from the processor over an authenticated channel.
pub(crate) fn launch_host_data() -> Result<[u8; 32]> {
    let no_report = |why: String| InitError::NoReport { why };
    let bytes = GuestDevice.report(&[0; 64]).map_err(|why| no_report(why.to_string()))?;
    let report = Report::parse(&bytes, &mut Trail::new()).map_err(|why| no_report(why.to_string()))?;
    Ok(report.host_data())
}

/// Lets `user` request reports and derived keys. The kernel creates the device with access for its owner only.
pub(crate) fn grant_guest_device(user: u32) -> Result {
    let device = GuestDevice::PATH;
    chown(device, Some(user), Some(user)).during(format!("change the owner of {device}"))
}

/// Creates a directory that only `user` can enter.
pub(crate) fn create_private_directory(directory: &str, user: u32) -> Result {
    fs::create_dir_all(directory)
        .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o700)))
        .and_then(|()| chown(directory, Some(user), Some(user)))
        .during(format!("create {directory}"))
}

/// Waits until `find` returns the device called `name`. `hardware` describes what the host must attach.
pub(crate) fn wait_for_device<T>(
    name: &'static str,
    hardware: &'static str,
    find: impl Fn() -> Option<T>,
) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(device) = find() {
            return Ok(device);
        }
        if started.elapsed() > DEVICE_TIMEOUT {
            return Err(InitError::MissingDevice { name, hardware, seconds: DEVICE_TIMEOUT.as_secs() });
        }
        sleep(DEVICE_POLL_INTERVAL);
    }
}
