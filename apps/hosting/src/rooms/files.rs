//! Exchanges a trusted host's encrypted files with the service's machine: granted data comes in, and the outputs of jobs go
//! out (D186). Several runners of a contract share one directory.

use std::{
    collections::HashMap,
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use client::{Connection, RunState, Service};
use crypto::{SigningKey, Zeroizing};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use protocol::{
    codes,
    delivery::{DeliveredFile, FileList},
};
use sidecar::{FileSource, SidecarError};
use tasks::{
    data::tables::replaced_contracts,
    error::{Result, TaskError, bail},
    format_size,
    new_file::make_directory,
    python::data_folder,
    voting::check::unless_refused,
};

use crate::ActiveProfile;

/// How long a workload's request waits for a download, which then continues in the background.
const REQUEST_WAIT: Duration = Duration::from_secs(10);

const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// Age at which an output is deleted if its run has still not been answered.
const UNANSWERED_AGE: Duration = Duration::from_secs(24 * 3600);

/// The disk space that a download leaves free, because the ledger is often on the same disk.
const DISK_RESERVE: u64 = 1 << 30;

const DATA: &str = "data";
const OUTPUTS: &str = "outputs";

#[derive(Debug)]
pub struct ServiceFiles {
    contract: String,
    directory: PathBuf,
    operator_key: PathBuf,
    connection: Mutex<Arc<Connection>>,
    /// Whether a store has ever responded. While a node is down, a service without a store cannot say that it has none.
    has_store: AtomicBool,
    /// The digests of the outputs that wait for their upload, so that each is read only once.
    outputs: Mutex<HashMap<PathBuf, DeliveredFile>>,
}

impl ServiceFiles {
    /// Returns `None` if the service keeps no files for this operator.
    pub async fn open(
        contract: &str,
        key: &Path,
        service: &Service,
        profile: &ActiveProfile<'_>,
    ) -> Result<Option<Self>> {
        let connection = connect(service, key)?;
        let listed = unless_refused(connection.delivered_files(contract).await);
        if matches!(listed, Ok(None | Some(None))) {
            return Ok(None);
        }
        let url = profile.profiles.load(&profile.name)?.url;
        let directory_of = |contract: &str| data_folder("files", &format!("{url} {contract}"));
        for replaced in replaced_contracts(service, contract).await.unwrap_or_default() {
            let _ = fs::remove_dir_all(directory_of(&replaced)?.join(DATA));
        }
        let directory = directory_of(contract)?;
        make_directory(&directory.join(DATA))?;
        make_directory(&directory.join(OUTPUTS))?;
        Ok(Some(Self {
            contract: contract.to_owned(),
            directory,
            operator_key: key.to_owned(),
            connection: Mutex::new(connection),
            has_store: AtomicBool::new(listed.is_ok()),
            outputs: Mutex::new(HashMap::new()),
        }))
    }

    /// Returns the directory whose files are uploaded as outputs.
    pub fn output_directory(&self) -> PathBuf {
        self.directory.join(OUTPUTS)
    }

    /// Uses the key and the addresses of a service that has been opened again.
    pub fn reconnect(&self, service: &Service) -> Result {
        *self.connection.lock() = connect(service, &self.operator_key)?;
        Ok(())
    }

    /// Uploads the new outputs, deletes the data that is no longer granted, and fetches the current files. One file's
    /// failure does not hold up the others.
    pub async fn synchronise(&self, service: &Service) -> Result {
        let Some(list) = self.list().await? else { return Ok(()) };
        let (data, outputs): (Vec<_>, Vec<_>) = list.files.iter().partition(|listed| listed.file.secret_id.is_some());
        let mut outcome = Ok(());
        for path in entries(&self.output_directory())? {
            // The store can have the start of a file that the runner was still writing.
            let size = path.metadata().map(|found| found.len()).ok();
            let is_same = |file: &DeliveredFile| path.ends_with(&file.name) && size == Some(file.size);
            if !outputs.iter().any(|listed| listed.is_stored && is_same(&listed.file)) {
                outcome = outcome.and(self.upload(path).await);
            }
        }
        let mut superseded = entries(&self.directory.join(DATA))?;
        superseded.retain(|folder| !data.iter().any(|listed| folder.ends_with(&listed.file.sha256)));
        if !superseded.is_empty() {
            // A run that has begun may still be reading an earlier version.
            let open = unless_refused(service.open_runs(&self.contract).await)?.unwrap_or_default();
            if !open.iter().any(|run| run.state == RunState::Begun && run.blocked.is_none()) {
                for folder in superseded {
                    let _ = fs::remove_dir_all(folder);
                }
            }
        }
        for listed in data.into_iter().filter(|listed| listed.is_stored) {
            outcome = outcome.and(self.download(&listed.file).await);
        }
        outcome
    }

    async fn list(&self) -> client::Result<Option<FileList>> {
        let listed = self.connection().delivered_files(&self.contract).await;
        let is_listed = matches!(listed, Ok(Some(_)));
        if self.has_store.fetch_or(is_listed, Ordering::Relaxed) || is_listed { listed } else { Ok(None) }
    }

    async fn download(&self, file: &DeliveredFile) -> Result {
        let path = self.path_of(file);
        if !path.exists() {
            let _only = self.lock(DATA).await?;
            let folder = tasks::new_file::directory(&path);
            make_directory(folder)?;
            if !path.exists() {
                check_space(folder, file)?;
                Box::pin(self.connection().download_file(&self.contract, file, &path, drop)).await?;
            }
        }
        Ok(())
    }

    /// The output stays on this machine until its result is closed, in case the service's machine loses it.
    async fn upload(&self, path: PathBuf) -> Result {
        let _only = self.lock(OUTPUTS).await?;
        let found = path.metadata().map_err(TaskError::file(&path))?;
        if found.len() == 0 {
            return Ok(());
        }
        // The runner may still have been writing the file when it was last read.
        let known = self.outputs.lock().remove(&path).filter(|file| file.size == found.len());
        let read = path.clone();
        let reading = move || known.map_or_else(|| DeliveredFile::read(&read, None), Ok);
        let file = tokio::task::spawn_blocking(reading).await.map_err(io::Error::other)??;
        let Err(why) = Box::pin(self.connection().upload_file(&self.contract, &file, &path, drop)).await else {
            return Ok(());
        };
        let is_unanswered = why.code() == Some(codes::RESULT_NOT_FOUND);
        let is_old = found.modified()?.elapsed().is_ok_and(|age| age > UNANSWERED_AGE);
        if why.code() == Some(codes::FILE_NOT_NAMED) || (is_unanswered && is_old) {
            return fs::remove_file(&path).map_err(TaskError::file(&path));
        }
        if why.code() != Some(codes::FILE_DIGEST_MISMATCH) {
            self.outputs.lock().insert(path, file);
        }
        if is_unanswered { Ok(()) } else { Err(why.into()) }
    }

    /// Each version has its own folder, because owners choose the names of their files.
    fn path_of(&self, file: &DeliveredFile) -> PathBuf {
        self.directory.join(DATA).join(&file.sha256).join(&file.name)
    }

    /// Waits until no other task or process transfers a file in `folder`.
    async fn lock(&self, folder: &str) -> io::Result<File> {
        let lock = File::create(self.directory.join(format!("{folder}.lock")))?;
        while matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            tokio::time::sleep(LOCK_INTERVAL).await;
        }
        Ok(lock)
    }

    fn connection(&self) -> Arc<Connection> {
        self.connection.lock().clone()
    }
}

impl FileSource for ServiceFiles {
    fn file<'a>(&'a self, secret_id: &'a str) -> BoxFuture<'a, sidecar::Result<Option<PathBuf>>> {
        Box::pin(async move {
            let list = unless_refused(self.list().await)?.flatten();
            let mut files = list.map(|list| list.files).unwrap_or_default();
            files.retain(|listed| listed.file.secret_id.as_deref() == Some(secret_id));
            let Some(listed) = files.pop() else { return Ok(None) };
            let mut cause = "Its owner must deliver it".to_owned();
            if listed.is_stored {
                cause = match tokio::time::timeout(REQUEST_WAIT, self.download(&listed.file)).await {
                    Ok(Err(TaskError::Client(why))) if why.code() != Some(codes::FILE_NOT_STORED) => {
                        return Err(why.into());
                    }
                    Ok(Err(why)) => why.to_string(),
                    _ => "It is being downloaded".to_owned(),
                };
            }
            let path = self.path_of(&listed.file);
            if path.exists() {
                return Ok(Some(path));
            }
            let message = format!("The file {} has not arrived yet. {cause}.", listed.file.name);
            Err(SidecarError::Input { code: "DataArriving", message })
        })
    }
}

fn connect(service: &Service, key: &Path) -> Result<Arc<Connection>> {
    let pem = Zeroizing::new(tasks::files::text(key)?);
    Ok(Arc::new(service.connection().for_operator(SigningKey::from_pem(&pem)?)?))
}

/// Refuses a download for whose remainder the disk has no room. `folder` holds the part that has already arrived.
fn check_space(folder: &Path, file: &DeliveredFile) -> Result {
    let arrived: u64 = entries(folder)?.iter().filter_map(|path| path.metadata().ok()).map(|found| found.len()).sum();
    let disk = rustix::fs::statvfs(folder).map_err(io::Error::from)?;
    let needed = file.size.saturating_sub(arrived).saturating_add(DISK_RESERVE);
    if needed > disk.f_bavail.saturating_mul(disk.f_frsize) {
        bail!("{} needs {} of free disk space on the clean room's host", file.name, format_size(needed));
    }
    Ok(())
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let listed = fs::read_dir(directory).map_err(TaskError::file(directory))?;
    Ok(listed.flatten().map(|entry| entry.path()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d186_download_must_fit_on_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let file = |size| DeliveredFile::new(None, "visits.age", size, &"a".repeat(64)).unwrap();
        check_space(folder.path(), &file(1)).unwrap();
        assert!(check_space(folder.path(), &file(u64::MAX)).unwrap_err().to_string().contains("free disk space"));
    }
}
