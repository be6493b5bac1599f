//! Serves a guest's files through the kernel's FUSE protocol (`include/uapi/linux/fuse.h`, version 7.31).
//!
//! The few operations needed are implemented here, so that an initramfs needs neither a library nor `fusermount`.

use std::ffi::CString;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::Path;

use rustix::io::{Errno, Result};
use rustix::mount::MountFlags;

use crate::driver::{u32_at, u64_at};
use crate::files::{GuestFiles, Inode};

const LOOKUP: u32 = 1;
const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const SETATTR: u32 = 4;
const MKNOD: u32 = 8;
const MKDIR: u32 = 9;
const UNLINK: u32 = 10;
const RMDIR: u32 = 11;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const RELEASE: u32 = 18;
const FLUSH: u32 = 25;
const INIT: u32 = 26;
const OPENDIR: u32 = 27;
const READDIR: u32 = 28;
const RELEASEDIR: u32 = 29;
const INTERRUPT: u32 = 36;
const IOCTL: u32 = 39;
const BATCH_FORGET: u32 = 42;

const REQUEST_HEADER_SIZE: usize = 40;
const REPLY_HEADER_SIZE: usize = 16;
const MAX_WRITE_SIZE: u32 = 4096;
/// Makes the kernel pass every read to the server, whatever the file's size.
const FOPEN_DIRECT_IO: u32 = 1;

/// A mounted FUSE file system. Access to its files blocks until [`Self::serve`] runs.
pub struct Mount(File);

impl Mount {
    /// Mounts a file system on `directory`. All users can reach it, and the kernel checks each file's permissions.
    ///
    /// # Errors
    /// If `/dev/fuse` cannot be opened, or the process is not root in its user namespace.
    pub fn new(directory: &Path) -> crate::Result<Self> {
        let device = File::options().read(true).write(true).open("/dev/fuse");
        let device = device.map_err(|why| format!("cannot open /dev/fuse: {why}"))?;
        let descriptor = device.as_raw_fd();
        let options = format!("fd={descriptor},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions");
        let options = CString::new(options)?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV;
        rustix::mount::mount("simulated-guest", directory, "fuse", flags, options.as_c_str())
            .map_err(|why| format!("cannot mount FUSE on {}: {why}", directory.display()))?;
        Ok(Self(device))
    }

    /// Handles requests until the file system is unmounted.
    ///
    /// # Errors
    /// If the connection to the kernel fails.
    pub fn serve(self, mut files: GuestFiles) -> crate::Result {
        let mut buffer = vec![0; 16 * MAX_WRITE_SIZE as usize];
        loop {
            let request = match rustix::io::read(&self.0, &mut buffer[..]) {
                Ok(length) => &buffer[..length],
                Err(Errno::NODEV) => return Ok(()),
                // ENOENT means that the caller was interrupted, both here and below.
                Err(Errno::INTR | Errno::NOENT) => continue,
                Err(why) => return Err(why.into()),
            };
            if matches!(u32_at(request, 4), FORGET | BATCH_FORGET | INTERRUPT) {
                continue;
            }
            let result = handle(&mut files, request);
            let status = status(&result);
            let body = result.unwrap_or_default();
            let header = words(&[(REPLY_HEADER_SIZE + body.len()) as u32, status]);
            match rustix::io::write(&self.0, &[&header[..], &request[8..16], &body].concat()) {
                Ok(_) | Err(Errno::NOENT) => {}
                Err(why) => return Err(why.into()),
            }
        }
    }
}

/// Returns the body of the reply to a request.
fn handle(files: &mut GuestFiles, request: &[u8]) -> Result<Vec<u8>> {
    let number = u64_at(request, 16);
    let body = &request[REQUEST_HEADER_SIZE..];
    let name_at = |at: usize| &body[at..body.len() - 1];
    match u32_at(request, 4) {
        INIT => Ok(padded(words(&[7, 31, 0, 0, 0, MAX_WRITE_SIZE]), 64)),
        STATFS => Ok(vec![0; 80]),
        LOOKUP => {
            let child = files.look_up(number, name_at(0))?;
            Ok(entry_reply(child, files.inode(child)?))
        }
        MKDIR => {
            let child = files.create_directory(number, name_at(8))?;
            Ok(entry_reply(child, files.inode(child)?))
        }
        RMDIR => files.remove_directory(number, name_at(0)).map(|()| Vec::new()),
        MKNOD => Err(Errno::ACCESS),
        UNLINK => Err(Errno::PERM),
        GETATTR => Ok(attribute_reply(number, files.inode(number)?)),
        SETATTR => {
            let inode = files.inode(number)?;
            set_attributes(inode, body);
            Ok(attribute_reply(number, inode))
        }
        OPEN => {
            let access = u32_at(body, 0) & 3;
            let handle = files.open(number, access != 1, access != 0)?;
            Ok([handle.to_le_bytes().to_vec(), words(&[FOPEN_DIRECT_IO, 0])].concat())
        }
        READ => files.read(number, u64_at(body, 0), u64_at(body, 8) as usize, u32_at(body, 16) as usize),
        WRITE => {
            files.write(number, u64_at(body, 0), u64_at(body, 8) as usize, &body[40..])?;
            Ok(words(&[u32_at(body, 16), 0]))
        }
        // `close` waits for FLUSH, but not for RELEASE.
        FLUSH | RELEASE => files.close(number, u64_at(body, 0)).map(|()| Vec::new()),
        OPENDIR => Ok(vec![0; 16]),
        READDIR => Ok(list_directory(files, number, u64_at(body, 8), u32_at(body, 16) as usize)),
        RELEASEDIR => Ok(Vec::new()),
        IOCTL => {
            let mut argument = body[32..].to_vec();
            let result = files.ioctl(number, u32_at(request, 32), u32_at(body, 12), &mut argument);
            // The error goes in the body, because the kernel would not copy the argument back after a failed request.
            argument.truncate(u32_at(body, 28) as usize);
            Ok([words(&[status(&result), 0, 0, 0]), argument].concat())
        }
        _ => Err(Errno::NOSYS),
    }
}

/// Applies `chmod` and `chown`. Truncation and timestamps are ignored.
fn set_attributes(inode: &mut Inode, body: &[u8]) {
    let value = |bit: u32, at: usize| (u32_at(body, 0) & bit != 0).then(|| u32_at(body, at));
    inode.permissions = value(1, 68).unwrap_or(inode.permissions) & 0o7777;
    inode.user = value(2, 76).unwrap_or(inode.user);
    inode.group = value(4, 80).unwrap_or(inode.group);
}

/// Encodes a `fuse_dirent` for each child whose inode number is above `after`, up to `limit` bytes.
fn list_directory(files: &GuestFiles, directory: u64, after: u64, limit: usize) -> Vec<u8> {
    let mut listing = Vec::new();
    for (number, inode) in files.children(directory).filter(|(number, _)| *number > after) {
        let number = number.to_le_bytes();
        let name_and_type = words(&[inode.name.len() as u32, mode(inode) >> 12]);
        let entry = [&number[..], &number, &name_and_type, &inode.name].concat();
        let size = entry.len().next_multiple_of(8);
        if listing.len() + size > limit {
            break;
        }
        listing.extend(padded(entry, size));
    }
    listing
}

/// Encodes `fuse_entry_out`. Its validity periods are zero, so the kernel caches nothing.
fn entry_reply(number: u64, inode: &Inode) -> Vec<u8> {
    [padded(number.to_le_bytes().to_vec(), 40), attributes(number, inode)].concat()
}

/// Encodes `fuse_attr_out`.
fn attribute_reply(number: u64, inode: &Inode) -> Vec<u8> {
    [vec![0; 16], attributes(number, inode)].concat()
}

/// Encodes `fuse_attr`.
fn attributes(number: u64, inode: &Inode) -> Vec<u8> {
    let number_and_size = [number, inode.size() as u64].map(u64::to_le_bytes).concat();
    let ownership = words(&[mode(inode), 1, inode.user, inode.group]);
    padded([padded(number_and_size, 60), ownership].concat(), 88)
}

/// The device is a regular file, because the kernel does not pass the operations on a character device to FUSE.
fn mode(inode: &Inode) -> u32 {
    inode.permissions | if inode.is_directory() { 0o040_000 } else { 0o100_000 }
}

fn status<T>(result: &Result<T>) -> u32 {
    result.as_ref().err().map_or(0, |why| (-why.raw_os_error()).cast_unsigned())
}

fn words(values: &[u32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

fn padded(mut bytes: Vec<u8>, size: usize) -> Vec<u8> {
    bytes.resize(size, 0);
    bytes
}
