//! Confines a node to a directory whose contents the host controls.
//!
//! A symbolic link in that directory could redirect the node's reads and writes to its own memory, its pipes or the
//! system's libraries. The host can create a link at any moment, so checking paths is not enough. Instead, the
//! directory is mounted so that the kernel follows no link in it. That option does not stop code that resolves links
//! itself, so a node must never open a path that `canonicalize` or `read_link` returned.

use std::{env::set_current_dir, io, path::Path};

use rustix::{
    fs::{StatVfsMountFlags, statvfs},
    mount::{MountFlags, MountPropagationFlags, mount_bind, mount_change, mount_remount},
    thread::{CapabilitySet, UnshareFlags, capabilities, set_capabilities, set_no_new_privs},
};

/// `ST_NOSYMFOLLOW` (statfs(2)), for which rustix has no constant.
const NOSYMFOLLOW: StatVfsMountFlags = StatVfsMountFlags::from_bits_retain(0x2000);

/// Ensures that the working directory is mounted with `nosymfollow`, `nodev` and `noexec`.
///
/// Call this function before starting any thread that opens files, because mount namespaces and capabilities belong to
/// a thread and to the threads that it starts later.
pub(crate) fn confine() -> io::Result<()> {
    if !is_confined()? {
        remount(&std::env::current_dir()?)?;
    }
    // Check the working directory itself, because the host may have changed what its path refers to. Kernels older
    // than Linux 5.10 also ignore `nosymfollow` silently.
    if !is_confined()? {
        return Err(io::Error::other("the kernel did not apply the mount options"));
    }
    drop_mount_capability()
}

fn is_confined() -> io::Result<bool> {
    let required = NOSYMFOLLOW | StatVfsMountFlags::NODEV | StatVfsMountFlags::NOEXEC;
    Ok(statvfs(".")?.f_flag.contains(required))
}

/// Mounts `directory` over itself in a new mount namespace, and enters the new mount.
fn remount(directory: &Path) -> io::Result<()> {
    #[expect(deprecated, reason = "only unsharing the file descriptor table is unsound")]
    rustix::thread::unshare(UnshareFlags::NEWNS)?;
    // Keep the new mount out of other namespaces, and keep the host's later mounts out of this one.
    mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
    mount_bind(directory, directory)?;
    let options = MountFlags::NOSYMFOLLOW | MountFlags::NODEV | MountFlags::NOEXEC | MountFlags::NOSUID;
    mount_remount(directory, MountFlags::BIND | options, "")?;
    set_current_dir(directory)
}

fn drop_mount_capability() -> io::Result<()> {
    // Otherwise, the script hosts of a node that runs as root would regain the capability when they are executed.
    set_no_new_privs(true)?;
    let mut sets = capabilities(None)?;
    for set in [&mut sets.effective, &mut sets.permitted, &mut sets.inheritable] {
        set.remove(CapabilitySet::SYS_ADMIN);
    }
    Ok(set_capabilities(None, sets)?)
}
