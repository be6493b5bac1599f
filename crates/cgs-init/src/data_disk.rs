//! The data disk, on which the host supplies settings and a node stores its ledger.

use std::{
    fs, io,
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
};

use rustix::mount::{self, MountFlags, UnmountFlags};

use crate::{
    error::{During, Result},
    system,
};

const DEVICE: &str = "/dev/vda";

/// The parent of the mount point. Its permissions keep other users out, since the host chooses those on the disk.
const PARENT: &str = "/mnt";

pub(crate) const MOUNT_POINT: &str = "/mnt/data";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    ReadOnly,
    ReadWrite,
}

/// Mounts the disk where only `user` can reach it. On a writable disk, `user` also becomes the owner of every file.
pub(crate) fn mount(user: u32, access: Access) -> Result {
    system::wait_for_device(DEVICE, "a virtio data disk", || fs::metadata(DEVICE).ok())?;
    system::create_private_directory(PARENT, user)?;
    system::create_private_directory(MOUNT_POINT, user)?;
    // The host must not be able to supply a program, or to redirect a path to a device or to a process's memory.
    let mut flags = MountFlags::NOEXEC | MountFlags::NODEV | MountFlags::NOSUID | MountFlags::NOSYMFOLLOW;
    flags.set(MountFlags::RDONLY, access == Access::ReadOnly);
    mount::mount(DEVICE, MOUNT_POINT, "ext4", flags | MountFlags::NOATIME, c"errors=remount-ro")
        .during(format!("mount {DEVICE}, which must contain an ext4 file system without a partition table"))?;
    if access == Access::ReadWrite {
        change_owner(MOUNT_POINT.into(), user).during("change the owner of the files on the data disk")?;
    }
    Ok(())
}

/// Writes all changes to the disk, and marks its file system as clean.
pub(crate) fn unmount() {
    rustix::fs::sync();
    // If the disk is not mounted there is nothing to do, and if it is busy, ext4 replays its journal at the next boot.
    let _ = mount::unmount(MOUNT_POINT, UnmountFlags::empty());
}

/// Gives a directory tree to `user`, without following symbolic links.
fn change_owner(root: PathBuf, user: u32) -> io::Result<()> {
    let mut pending = vec![root];
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.uid() != user {
            lchown(&path, Some(user), Some(user))?;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
    }
    Ok(())
}

/// Returns the path of a file at the root of the disk.
pub(crate) fn file(name: &str) -> PathBuf {
    Path::new(MOUNT_POINT).join(name)
}
