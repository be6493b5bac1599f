//! The file store that `cgs node` adds to a node (D185). [`application::delivery`] decides every request.
//!
//! Apart from the digests of unfinished uploads, the store remembers nothing that is not in its directory.

mod entry;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
    sync::Arc,
};

use application::delivery::{FileRequest, is_named};
use crypto::Hasher;
use handler::{ApiError, Body, CallerPolicy, Output, Result};
use kv::{State, Tx};
use node::{FileStore, config::FileStoreSettings};
use parking_lot::Mutex;
use protocol::{
    codes,
    delivery::{CHUNK_BYTES, DeliveredFile},
};
use serde_json::json;

use crate::nodes::init::CONFIG_FILE;
use entry::{COMPLETE, Entry, PARTIAL};

/// Maximum number of bytes that one request hashes, and that wait to be written to the disk before the ledger's.
const STEP_BYTES: u64 = 32 << 20;

/// The number of bytes hashed so far and their digest, by [`Entry::key`].
type Uploads = BTreeMap<String, (u64, Hasher)>;

struct DiskStore {
    settings: FileStoreSettings,
    /// Locked during every change to the directory.
    uploads: Mutex<Uploads>,
}

pub fn open(settings: &FileStoreSettings) -> Arc<dyn FileStore> {
    Arc::new(DiskStore { settings: settings.clone(), uploads: Mutex::default() })
}

/// Enables the store in the configuration of the node in `directory`. Returns `false` if it was already enabled.
pub fn enable(directory: &Path) -> tasks::error::Result<bool> {
    let file = directory.join(CONFIG_FILE);
    let mut configuration = tasks::files::json(&file)?;
    if configuration.get("file_store").is_some() {
        return Ok(false);
    }
    tasks::files::extend(&mut configuration, "", json!({ "file_store": { "directory": "files" } }));
    // The default window would limit an upload to 64 KiB for each round trip.
    let window = json!({ "http_configuration": { "initial_window_size": "1MB" } });
    tasks::files::extend(&mut configuration, "/network/rpc_interfaces/primary_rpc_interface", window);
    crate::local_service::write(&file, format!("{configuration:#}\n")).map(|()| true)
}

impl FileStore for DiskStore {
    fn respond(&self, request: &FileRequest) -> Result<Output> {
        let name = request.input.param("fileName");
        if name.is_empty() {
            return self.list(request);
        }
        let (file, offset) = requested_part(name, request).ok_or_else(|| {
            let message = "The file's name, size, sha256 or offset is invalid, or the body exceeds the size.";
            ApiError::bad_request(codes::INVALID_INPUT, message)
        })?;
        request.authorise(&file)?;
        let entry = Entry::new(file, request)?;
        if request.is_upload {
            return Ok(Output::json(&json!({ "received": self.append(&entry, offset, request)? })));
        }
        if !entry.is_stored(self.directory()) {
            let message = format!("The file {name} has not been uploaded completely, or was lost.");
            return Err(ApiError::not_found(codes::FILE_NOT_STORED, message));
        }
        let mut stored = File::open(entry.path(self.directory(), COMPLETE)).map_err(failure)?;
        stored.seek(SeekFrom::Start(offset)).map_err(failure)?;
        let mut chunk = Vec::new();
        stored.take(CHUNK_BYTES).read_to_end(&mut chunk).map_err(failure)?;
        Ok(Output::new(200, Body::Raw(chunk.into())).with_header("content-type", "application/octet-stream"))
    }

    fn sweep(&self, state: &State, clock: u64) {
        if let Err(why) = self.delete_unnamed(&mut self.uploads.lock(), state, clock) {
            tracing::warn!(%why, "failed to delete old files in file_store.directory");
        }
    }
}

impl DiskStore {
    fn directory(&self) -> &Path {
        &self.settings.directory
    }

    fn list(&self, request: &FileRequest) -> Result<Output> {
        let (granted, refusal) = match request.granted_files() {
            Ok(granted) => (granted, None),
            Err(why) if request.caller.policy == CallerPolicy::NoAuth => return Err(why),
            Err(why) => (Vec::new(), Some(why)),
        };
        let mut listed = granted.into_iter().map(|file| Entry::new(file, request)).collect::<Result<Vec<_>>>()?;
        let all = Entry::all(self.directory()).map_err(failure)?;
        let available = self.unused_quota(&all, &request.first_version()?, true).min(self.unreserved_space()?);
        listed.extend(all.into_iter().filter(|entry| entry.is_charged_to(request.contract(), false)));
        if let Some(refusal) = refusal {
            // A recipient that is not a party sees only the outputs that it can download.
            listed.retain(|entry| request.authorise(&entry.file).is_ok());
            if listed.is_empty() {
                return Err(refusal);
            }
        }
        let describe = |entry: &Entry| json!({ "file": entry.file, "isStored": entry.is_stored(self.directory()) });
        Ok(Output::json(&json!({ "files": Vec::from_iter(listed.iter().map(describe)), "available": available })))
    }

    /// Appends the request's body if it starts where the file ends, and returns the offset that the sender must continue
    /// from. After a restart, that offset first climbs through the existing bytes while they are hashed again.
    fn append(&self, entry: &Entry, offset: u64, request: &FileRequest) -> Result<u64> {
        let mut uploads = self.uploads.lock();
        let size = entry.file.size;
        if entry.is_stored(self.directory()) {
            return Ok(size);
        }
        let path = entry.path(self.directory(), PARTIAL);
        if !path.exists() {
            self.begin(&mut uploads, entry, request)?;
        }
        let mut partial = File::options().read(true).append(true).create(true).open(&path).map_err(failure)?;
        let length = partial.metadata().map_err(failure)?.len();
        self.check_space(size.saturating_sub(length))?;
        let body = &request.input.body;
        if offset == length {
            partial.write_all(body).map_err(failure)?;
            if length / STEP_BYTES != (length + body.len() as u64) / STEP_BYTES {
                partial.sync_data().map_err(failure)?;
            }
        }
        let (mut hashed, mut hasher) = uploads.remove(&entry.key()).unwrap_or_default();
        partial.seek(SeekFrom::Start(hashed)).map_err(failure)?;
        hashed += io::copy(&mut (&partial).take(STEP_BYTES), &mut hasher).map_err(failure)?;
        if hashed < size {
            uploads.insert(entry.key(), (hashed, hasher));
            return Ok(hashed);
        }
        if hex::encode(hasher.finish()) != entry.file.sha256 {
            entry.delete(self.directory()).map_err(failure)?;
            let message = format!("The uploaded {} does not have the stated digest, and was deleted.", entry.file.name);
            return Err(ApiError::bad_request(codes::FILE_DIGEST_MISMATCH, message));
        }
        partial.sync_data().map_err(failure)?;
        fs::rename(path, entry.path(self.directory(), COMPLETE)).map_err(failure)?;
        File::open(self.directory()).and_then(|directory| directory.sync_all()).map_err(failure)?;
        Ok(size)
    }

    /// Charges the whole file to the quota, from which a replaced file is removed first.
    fn begin(&self, uploads: &mut Uploads, entry: &Entry, request: &FileRequest) -> Result {
        uploads.remove(&entry.key());
        entry.delete(self.directory()).map_err(failure)?;
        let kept = self.delete_unnamed(uploads, &request.state, request.input.now).map_err(failure)?;
        let unused = self.unused_quota(&kept, &entry.contract, entry.file.secret_id.is_some());
        if entry.charge() > unused {
            let quota = &self.settings.contract_quota.text;
            let message = format!(
                "The file exceeds the contract's quota of {quota} (file_store.contract_quota), of which {unused} bytes \
                 are unused."
            );
            return Err(ApiError::new(507, codes::FILE_STORE_FULL, message));
        }
        self.check_space(entry.file.size)?;
        entry.save(self.directory()).map_err(failure)
    }

    /// Returns the entries that remain.
    fn delete_unnamed(&self, uploads: &mut Uploads, state: &State, clock: u64) -> io::Result<Vec<Entry>> {
        let tx = &mut Tx::new(state.clone());
        let mut kept = Vec::new();
        for entry in Entry::all(self.directory())? {
            let named = is_named(tx, &entry.contract, &entry.file, clock);
            // A node that is catching up may not have the grant yet.
            if entry.seqno <= state.tx_id().seqno && matches!(named, Ok(false) | Err(ApiError { status: 404, .. })) {
                uploads.remove(&entry.key());
                entry.delete(self.directory())?;
            } else {
                kept.push(entry);
            }
        }
        Ok(kept)
    }

    fn unused_quota(&self, entries: &[Entry], contract: &str, is_data: bool) -> u64 {
        let charged = entries.iter().filter(|entry| entry.is_charged_to(contract, is_data));
        charged.map(Entry::charge).fold(self.settings.contract_quota.bytes, u64::saturating_sub)
    }

    fn unreserved_space(&self) -> Result<u64> {
        let disk = rustix::fs::statvfs(self.directory()).map_err(|why| failure(why.into()))?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(self.settings.disk_reserve.bytes))
    }

    fn check_space(&self, needed: u64) -> Result {
        if needed <= self.unreserved_space()? {
            return Ok(());
        }
        let reserve = &self.settings.disk_reserve.text;
        let message = format!("The file would leave the node less than {reserve} of disk (file_store.disk_reserve).");
        Err(ApiError::new(507, codes::FILE_STORE_FULL, message))
    }
}

fn requested_part(name: &str, request: &FileRequest) -> Option<(DeliveredFile, u64)> {
    let query = &request.input.query;
    let number = |name: &str| query.get(name)?.parse::<u64>().ok();
    let file = DeliveredFile::new(query.get("secret").map(str::to_owned), name, number("size")?, query.get("sha256")?)?;
    let offset = number("offset")?;
    (offset.checked_add(request.input.body.len() as u64)? <= file.size).then_some((file, offset))
}

fn failure(why: io::Error) -> ApiError {
    ApiError::internal(format!("The node cannot use file_store.directory: {why}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d185_enabling_the_store_keeps_its_existing_settings() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(CONFIG_FILE);
        std::fs::write(&file, r#"{"network": {"rpc_interfaces": {"primary_rpc_interface": {}}}}"#).unwrap();
        assert!(enable(directory.path()).unwrap());
        let moved = std::fs::read_to_string(&file).unwrap().replace("\"files\"", "\"elsewhere\"");
        std::fs::write(&file, &moved).unwrap();
        assert!(!enable(directory.path()).unwrap());
        assert!(moved.contains("elsewhere") && std::fs::read_to_string(&file).unwrap() == moved);
    }
}
