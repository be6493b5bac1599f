//! What the owner's machine remembers about a data set.

use std::{collections::BTreeSet, path::PathBuf};

use crypto::age::Recipient;
use serde::{Deserialize, Serialize};
use tabular::{Letters, typed::Schema};

use super::delivery::is_outbox;
use crate::{
    data::{Original, TableEncoding, owner::Owner, owner_store::ProfileStore, table::with_progress},
    error::Result,
    new_file::InterruptibleWork,
};

/// What the owner's machine has recorded about a data set.
#[derive(Debug, Default)]
pub struct RecordedData {
    /// The version that was granted last from this machine.
    pub granted: Option<ProvidedData>,
    /// The addresses of the encrypted files that a removal could not delete.
    pub leftovers: Vec<String>,
}

/// A version of a data set.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProvidedData {
    pub name: String,
    pub store: ProfileStore,
    /// The encrypted file or index.
    pub object: String,
    /// The parts' objects.
    pub parts: BTreeSet<String>,
    /// The time of encryption in milliseconds since the Unix epoch, or 0 if version 0.2 provided the data.
    #[serde(default)]
    pub number: u64,
    /// Present for a table for queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<TableFile>,
    /// Present for a table that was imported for jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportRecord>,
    /// The encoding of a table whose description or schema names none. Records of 0.4 and earlier lack it.
    #[serde(default)]
    pub(super) encoding: TableEncoding,
    /// The name of the owner's file or folder.
    pub(super) source: String,
    /// The transaction that stored the grant.
    pub(super) transaction: Option<String>,
    /// The version that the grant states, by which it is recognised if the service's reply is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) root: Option<String>,
}

/// The encrypted file of a table for queries.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableFile {
    /// The ID by which clean rooms report that they have opened the file.
    pub id: Option<String>,
    /// The public half of the granted key, which can encrypt files but not read them.
    pub(super) public_key: Option<String>,
    pub(super) shares_key: bool,
    pub has_key_service: bool,
}

/// The choices that a refresh of an imported table keeps.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportRecord {
    pub schema: Schema,
    pub shares_columns: bool,
    /// The columns that are shared as complete, which a node of 0.3 does not report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub complete: Vec<String>,
    /// Whether nothing has confirmed the names yet.
    pub is_header_doubtful: bool,
    /// The number of rows, which earlier versions of cgs did not record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
}

impl ProvidedData {
    /// Returns the encoding of `next`, the table's next file. If the record states none, the file can settle it (D229).
    pub async fn encoding_of(&self, next: &Original) -> Result<TableEncoding> {
        if let Some(chosen) = self.import.as_ref().and_then(|import| import.schema.encoding()) {
            return Ok(TableEncoding::Chosen(chosen.to_owned()));
        }
        if self.table.is_none() && self.import.is_none() {
            return Ok(TableEncoding::Utf8);
        }
        if self.encoding != TableEncoding::Undecided {
            return Ok(self.encoding.clone());
        }
        let next = next.clone();
        InterruptibleWork::run(move |work| {
            let found = next.open().and_then(|source| with_progress(source, work, |source| source.letters()));
            Ok(match found {
                Ok(Letters::Western) => TableEncoding::Guessed,
                Ok(Letters::Other) => TableEncoding::Utf8,
                // The import reports why the file cannot be read.
                Ok(Letters::Neutral) | Err(_) => TableEncoding::Undecided,
            })
        })
        .await
    }

    /// Returns the path of the encrypted file, if the data set is a single file on this machine.
    pub fn local_file(&self) -> Option<PathBuf> {
        match &self.store {
            ProfileStore::Folder(folder) if self.parts.is_empty() => Some(folder.join(&self.object)),
            _ => None,
        }
    }

    /// Returns the name under which the encrypted file must reach the clean room. A file that shares its key with earlier
    /// files has the one name that takes precedence over theirs.
    pub fn file_name(&self) -> String {
        if self.shares_key() { format!("{}.age", self.name) } else { self.object.clone() }
    }

    /// Returns the path or URL of the encrypted file.
    pub fn address(&self) -> String {
        address(&self.store, &self.object)
    }

    /// Returns the time of encryption, in seconds since the Unix epoch.
    pub fn time(&self) -> i64 {
        i64::try_from(self.number / 1000).unwrap_or_default()
    }

    /// Returns whether the granted key also opens the file before this one.
    pub fn shares_key(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.shares_key)
    }

    pub(super) fn has(&self, object: &str) -> bool {
        self.object == object || self.parts.contains(object)
    }

    /// Returns whether the secret that `transaction` wrote is this version's grant.
    pub(super) fn is_stored_by(&self, transaction: Option<&str>) -> bool {
        transaction.is_some() && self.transaction.as_deref() == transaction
    }

    /// Like [`Self::reusable_key`], unless the grant names the bytes of a file on the service's machine.
    pub(super) fn reusable_key_of(&self, owner: &Owner<'_>) -> Option<Recipient> {
        self.reusable_key().filter(|_| !is_outbox(&self.store, owner.profile))
    }

    /// Returns the key for which a table's next file can be encrypted without a new grant. The grant of a file in a remote
    /// store names that file.
    pub(super) fn reusable_key(&self) -> Option<Recipient> {
        let table = self.table.as_ref()?;
        let is_plain = !table.has_key_service && matches!(self.store, ProfileStore::Folder(_));
        table.public_key.as_ref().filter(|_| is_plain)?.parse().ok()
    }
}

pub(super) fn address(store: &ProfileStore, object: &str) -> String {
    format!("{}/{object}", store.to_string().trim_end_matches('/'))
}
