use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use disk::{Disk, DiskFile, Lock, Result, SimDisk};

/// A disk that panics when creating or reading a file whose path contains a given substring.
#[derive(Clone)]
pub(crate) struct PanickingDisk {
    disk: SimDisk,
    panics_at: Arc<Mutex<Option<&'static str>>>,
}

impl PanickingDisk {
    /// Creates a disk that contains the directory `/node`.
    pub(crate) fn new() -> Self {
        let disk = SimDisk::new();
        disk.create_dir(Path::new("/node")).unwrap();
        Self { disk, panics_at: Arc::default() }
    }

    /// Sets the path substring that triggers a panic. `None` disables panics.
    pub(crate) fn panic_at(&self, text: Option<&'static str>) {
        *self.panics_at.lock().unwrap() = text;
    }

    fn check(&self, path: &Path) {
        let panics_at = *self.panics_at.lock().unwrap();
        assert!(
            panics_at.is_none_or(|text| !path.to_str().unwrap().contains(text)),
            "injected panic at {}",
            path.display()
        );
    }
}

impl Disk for PanickingDisk {
    fn create_new(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        self.check(path);
        self.disk.create_new(path)
    }

    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        self.disk.open(path)
    }

    fn open_read(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        self.disk.open_read(path)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        self.check(path);
        self.disk.read(path)
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.disk.exists(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.disk.remove(path)
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.disk.create_dir(path)
    }

    fn sync_dir(&self, dir: &Path, what: &'static str) -> Result<()> {
        self.disk.sync_dir(dir, what)
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        self.disk.lock(path)
    }
}
