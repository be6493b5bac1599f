//! The file tree through which a guest reaches its simulated hardware.

use std::collections::BTreeMap;
use std::fs::File;

use rustix::io::{Errno, Result};

use crate::chip_directory::ChipDirectory;
use crate::driver::Driver;
use crate::profile::{GuestOptions, Profile};
use crate::security_context::{self, DEFAULT_SECURITY_POLICY};
use crate::tsm::{Attribute, MAX_INBLOB_SIZE, ReportRequest};

/// The file that takes the place of `/dev/sev-guest`.
pub const DEVICE: &str = "sev-guest";
/// The directory that takes the place of `/sys/kernel/config/tsm`.
pub const CONFIGFS: &str = "tsm";
/// The directory that takes the place of `$UVM_SECURITY_CONTEXT_DIR`.
pub const SECURITY_CONTEXT: &str = "security-context";

/// FUSE gives the root directory this inode number.
const ROOT: u64 = 1;

/// The files of one running guest. Only the files that the guest's platform provides exist.
pub struct GuestFiles {
    driver: Driver,
    inodes: BTreeMap<u64, Inode>,
    /// The report requests, by the inode number of their directory.
    requests: BTreeMap<u64, ReportRequest>,
    /// For each file handle, the content being read or the `inblob` being written.
    buffers: BTreeMap<u64, Vec<u8>>,
    /// The last number used for an inode or a file handle.
    last_number: u64,
}

pub(crate) struct Inode {
    parent: u64,
    pub(crate) name: Vec<u8>,
    kind: Kind,
    pub(crate) permissions: u32,
    pub(crate) user: u32,
    pub(crate) group: u32,
}

#[derive(PartialEq, Eq)]
enum Kind {
    Directory,
    /// `tsm/report`, in which each new directory is a report request.
    Reports,
    Device,
    Attribute(Attribute),
    Text(String),
}

impl Inode {
    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.kind, Kind::Directory | Kind::Reports)
    }

    pub(crate) fn size(&self) -> usize {
        match &self.kind {
            Kind::Text(text) => text.len(),
            _ => 0,
        }
    }
}

impl GuestFiles {
    /// Launches a guest on the chip and firmware in the options' chip directory.
    ///
    /// # Errors
    /// If the chip directory or the security policy cannot be read.
    pub fn launch(options: &GuestOptions) -> crate::Result<Self> {
        let directory = ChipDirectory::open(&options.chip)?;
        let chip = directory.chip(directory.firmware()?, options.endorsement_key())?;
        let policy = match &options.security_policy {
            Some(_) if options.profile != Profile::AzureContainer => {
                return Err("--security-policy requires --profile azure-container".into());
            }
            Some(file) => std::fs::read(file).map_err(|why| format!("{}: {why}", file.display()))?,
            None => DEFAULT_SECURITY_POLICY.into(),
        };
        let claims = options.claims(&chip, &policy);
        let context = (options.profile == Profile::AzureContainer)
            .then(|| security_context::files(&chip, &claims.measurement, &policy))
            .transpose()?;
        let mut files = Self {
            driver: Driver::new(chip, claims, options.host_certificates()),
            inodes: BTreeMap::new(),
            requests: BTreeMap::new(),
            buffers: BTreeMap::new(),
            last_number: 0,
        };
        files.add(0, "", Kind::Directory);
        if options.has_device() {
            files.add(ROOT, DEVICE, Kind::Device);
        }
        if options.has_configfs() {
            let tsm = files.add(ROOT, CONFIGFS, Kind::Directory);
            files.add(tsm, "report", Kind::Reports);
        }
        if let Some(context) = context {
            let parent = files.add(ROOT, SECURITY_CONTEXT, Kind::Directory);
            for (name, text) in context {
                files.add(parent, name, Kind::Text(text));
            }
        }
        Ok(files)
    }

    /// Adds a file. As in configfs, it belongs to root whoever caused its creation.
    fn add(&mut self, parent: u64, name: impl Into<Vec<u8>>, kind: Kind) -> u64 {
        let permissions = match kind {
            Kind::Directory | Kind::Reports => 0o755,
            Kind::Device => 0o600,
            Kind::Attribute(attribute) if attribute.is_input() => 0o200,
            Kind::Attribute(_) | Kind::Text(_) => 0o444,
        };
        let inode = Inode { parent, name: name.into(), kind, permissions, user: 0, group: 0 };
        self.last_number += 1;
        self.inodes.insert(self.last_number, inode);
        self.last_number
    }

    pub(crate) fn inode(&mut self, number: u64) -> Result<&mut Inode> {
        self.inodes.get_mut(&number).ok_or(Errno::NOENT)
    }

    pub(crate) fn children(&self, parent: u64) -> impl Iterator<Item = (u64, &Inode)> {
        let all = self.inodes.iter().map(|(number, inode)| (*number, inode));
        all.filter(move |(_, inode)| inode.parent == parent)
    }

    pub(crate) fn look_up(&self, parent: u64, name: &[u8]) -> Result<u64> {
        let found = self.children(parent).find(|(_, inode)| inode.name == name);
        found.map(|(number, _)| number).ok_or(Errno::NOENT)
    }

    pub(crate) fn create_directory(&mut self, parent: u64, name: &[u8]) -> Result<u64> {
        if self.inode(parent)?.kind != Kind::Reports {
            return Err(Errno::PERM);
        }
        let directory = self.add(parent, name, Kind::Directory);
        for (name, attribute) in Attribute::ALL {
            self.add(directory, name, Kind::Attribute(attribute));
        }
        self.requests.insert(directory, ReportRequest::default());
        Ok(directory)
    }

    pub(crate) fn remove_directory(&mut self, parent: u64, name: &[u8]) -> Result<()> {
        let directory = self.look_up(parent, name)?;
        self.requests.remove(&directory).ok_or(Errno::PERM)?;
        self.inodes.retain(|number, inode| *number != directory && inode.parent != directory);
        Ok(())
    }

    /// Opens a file and returns its handle. configfs refuses the wrong direction even for root.
    pub(crate) fn open(&mut self, number: u64, reads: bool, writes: bool) -> Result<u64> {
        let is_allowed = match self.inode(number)?.kind {
            Kind::Device => true,
            Kind::Attribute(attribute) if attribute.is_input() => !reads,
            _ => !writes,
        };
        self.last_number += 1;
        is_allowed.then_some(self.last_number).ok_or(Errno::ACCESS)
    }

    pub(crate) fn read(&mut self, number: u64, handle: u64, offset: usize, length: usize) -> Result<Vec<u8>> {
        if !self.buffers.contains_key(&handle) {
            let inode = self.inodes.get(&number).ok_or(Errno::NOENT)?;
            let content = match (&inode.kind, self.requests.get_mut(&inode.parent)) {
                (Kind::Text(text), _) => text.clone().into_bytes(),
                (Kind::Attribute(attribute), Some(request)) => request.show(*attribute, &self.driver)?,
                _ => return Err(Errno::INVAL),
            };
            self.buffers.insert(handle, content);
        }
        Ok(self.buffers[&handle].iter().skip(offset).take(length).copied().collect())
    }

    pub(crate) fn write(&mut self, number: u64, handle: u64, offset: usize, bytes: &[u8]) -> Result<()> {
        if self.inode(number)?.kind != Kind::Attribute(Attribute::Inblob) {
            return self.store(number, bytes);
        }
        let end = offset + bytes.len();
        if end > MAX_INBLOB_SIZE {
            return Err(Errno::FBIG);
        }
        let buffer = self.buffers.entry(handle).or_default();
        buffer.resize(end.max(buffer.len()), 0);
        buffer[offset..end].copy_from_slice(bytes);
        Ok(())
    }

    /// Closes a file. configfs passes a binary attribute such as `inblob` to the driver only at this point.
    pub(crate) fn close(&mut self, number: u64, handle: u64) -> Result<()> {
        let is_inblob = self.inode(number).is_ok_and(|inode| inode.kind == Kind::Attribute(Attribute::Inblob));
        match self.buffers.remove(&handle) {
            Some(bytes) if is_inblob => self.store(number, &bytes),
            _ => Ok(()),
        }
    }

    fn store(&mut self, number: u64, value: &[u8]) -> Result<()> {
        let inode = self.inodes.get(&number).ok_or(Errno::NOENT)?;
        match (&inode.kind, self.requests.get_mut(&inode.parent)) {
            (Kind::Attribute(attribute), Some(request)) => request.store(*attribute, value, &self.driver),
            _ => Err(Errno::INVAL),
        }
    }

    /// Handles an ioctl from the thread `caller`.
    pub(crate) fn ioctl(&mut self, number: u64, caller: u32, command: u32, argument: &mut [u8]) -> Result<()> {
        if self.inode(number)?.kind != Kind::Device {
            return Err(Errno::NOTTY);
        }
        // FUSE copies only the argument itself, not the request and response to which the argument points.
        let path = format!("/proc/{caller}/mem");
        let memory = File::options().read(true).write(true).open(&path).map_err(|why| {
            eprintln!("simulated-guest: cannot open {path}: {why}. The simulator needs /proc and CAP_SYS_PTRACE");
            Errno::FAULT
        })?;
        self.driver.ioctl(command, argument, &memory)
    }
}
