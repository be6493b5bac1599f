//! Prepares the machine for the job runner, which executes untrusted scripts in a bubblewrap sandbox.

use std::{env::set_current_dir, ffi::CString, fs, io, os::unix::fs::chroot};

use rustix::{
    mount::{MountFlags, mount, mount_bind_recursive, mount_move},
    system::sysinfo,
};

use crate::{
    console,
    error::{During, Result},
    system,
};

/// Kernel settings that replace or extend those of the other images, relative to `/proc/sys`.
const SYSCTLS: [(&str, &str); 2] = [
    // A run needs one user namespace, which the kernel frees some time after the run. A script's seccomp filter denies
    // further namespaces.
    ("user/max_user_namespaces", "32"),
    // Kernel messages contain process names and registers, which a script can fill with rows. The console level must be
    // zero, because the kernel raises any other level during a panic (`console_verbose` in kernel/printk/printk.c).
    ("kernel/printk", "0 4 0 0"),
];

/// The temporary mount point of the new root.
const NEW_ROOT: &str = "/root";

/// The work directory can hold one file for each of this many bytes, so that empty files cannot exhaust the memory.
const BYTES_PER_FILE: u64 = 16 << 10;

/// Allows the sandbox, silences the kernel, and mounts a tmpfs on `directory` that only `user` can enter.
pub(crate) fn prepare(directory: &str, user: u32) -> Result {
    remount_root().during("remount the root directory")?;
    for (name, value) in SYSCTLS {
        system::set_sysctl(name, value).during(format!("set /proc/sys/{name}"))?;
    }
    // The other half remains for the script's memory and scratch space.
    let bytes = free_memory() / 2;
    mount_work_directory(directory, user, bytes).during(format!("mount {directory}"))?;
    console::print(format_args!(
        "a run's inputs and output can take {} MiB. Kernel messages are now disabled",
        bytes >> 20
    ));
    Ok(())
}

/// Covers the initramfs with a bind mount of itself. `pivot_root`, which bubblewrap calls, fails on the initial root
/// mount, and a plain `chroot` would forbid user namespaces (see `pivot_root(2)` and `unshare(2)`).
fn remount_root() -> io::Result<()> {
    fs::create_dir_all(NEW_ROOT)?;
    mount_bind_recursive("/", NEW_ROOT)?;
    set_current_dir(NEW_ROOT)?;
    mount_move(".", "/")?;
    chroot(".")?;
    set_current_dir("/")
}

fn free_memory() -> u64 {
    let machine = sysinfo();
    machine.freeram.saturating_mul(machine.mem_unit.into())
}

fn mount_work_directory(directory: &str, user: u32, bytes: u64) -> io::Result<()> {
    let files = bytes / BYTES_PER_FILE;
    let options = CString::new(format!("size={bytes},nr_inodes={files},mode=0700,uid={user},gid={user}"))?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    Ok(mount("tmpfs", directory, "tmpfs", flags, options.as_c_str())?)
}
