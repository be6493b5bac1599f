//! One file in the store's directory: `KEY.json` describes it, and its bytes are in `KEY.part` and then in `KEY.file`.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use application::delivery::FileRequest;
use protocol::delivery::{CHUNK_BYTES, DeliveredFile};
use serde::{Deserialize, Serialize};
use serde_json::json;

pub(super) const PARTIAL: &str = "part";
pub(super) const COMPLETE: &str = "file";
const DESCRIPTION: &str = "json";

#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    /// An output's contract, or the first version of the contract to which data was granted.
    pub(super) contract: String,
    pub(super) file: DeliveredFile,
    /// The ledger position at which the upload was allowed.
    pub(super) seqno: u64,
}

impl Entry {
    pub(super) fn new(file: DeliveredFile, request: &FileRequest) -> handler::Result<Self> {
        let contract = if file.secret_id.is_some() { request.first_version()? } else { request.contract().to_owned() };
        Ok(Self { contract, file, seqno: request.state.tx_id().seqno })
    }

    /// Reads every description, and creates a private directory if it is missing. Other files are left alone.
    pub(super) fn all(directory: &Path) -> io::Result<Vec<Self>> {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let paths = fs::read_dir(directory)?.filter_map(|found| Some(found.ok()?.path()));
        let descriptions = paths.filter(|path| path.extension().is_some_and(|extension| extension == DESCRIPTION));
        Ok(descriptions.filter_map(|path| serde_json::from_slice(&fs::read(path).ok()?).ok()).collect())
    }

    pub(super) fn key(&self) -> String {
        crypto::sha256_hex(json!([self.contract, self.file]).to_string())
    }

    pub(super) fn path(&self, directory: &Path, extension: &str) -> PathBuf {
        directory.join(self.key()).with_extension(extension)
    }

    pub(super) fn is_stored(&self, directory: &Path) -> bool {
        self.path(directory, COMPLETE).metadata().is_ok_and(|found| found.len() == self.file.size)
    }

    /// Data and outputs have separate quotas, so that accumulated outputs never block a refresh.
    pub(super) fn is_charged_to(&self, contract: &str, is_data: bool) -> bool {
        self.contract == contract && self.file.secret_id.is_some() == is_data
    }

    /// Small files are rounded up, so that the quota also limits their number.
    pub(super) fn charge(&self) -> u64 {
        self.file.size.max(CHUNK_BYTES)
    }

    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let mut description = File::create(self.path(directory, DESCRIPTION))?;
        description.write_all(&serde_json::to_vec(self)?)?;
        description.sync_all()
    }

    /// Deletes the description last, so that a sweep repeats an interrupted deletion.
    pub(super) fn delete(&self, directory: &Path) -> io::Result<()> {
        let paths = [PARTIAL, COMPLETE, DESCRIPTION].map(|extension| self.path(directory, extension));
        paths.iter().filter(|path| path.exists()).try_for_each(fs::remove_file)
    }
}
