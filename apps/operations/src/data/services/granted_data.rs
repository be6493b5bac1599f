//! The key and files that a grant concerns.

use crypto::{
    Zeroizing,
    age::Identity,
    dataset::{GrantedFiles, InputVersion, TableGrant},
};

use crate::commands::data::record::KeyRecord;

/// The data that is being granted.
pub(in crate::commands::data) struct GrantedData<'a> {
    pub(in crate::commands::data) contract: &'a str,
    pub(in crate::commands::data) name: &'a str,
    pub(in crate::commands::data) key_path: &'a std::path::Path,
    pub(in crate::commands::data) key_file: &'a Zeroizing<String>,
    pub(in crate::commands::data) keys: &'a [Identity],
    pub(in crate::commands::data) files: &'a GrantedFiles,
    /// The exact file that jobs read, if it is known.
    pub(in crate::commands::data) input: Option<&'a InputVersion>,
    /// The encrypted file that the owner selected with `--only` or `--since`.
    pub(in crate::commands::data) selected_file: Option<&'a std::path::Path>,
    pub(in crate::commands::data) record: &'a KeyRecord,
    pub(in crate::commands::data) is_replacing: bool,
}

impl GrantedData<'_> {
    pub(super) fn lacks_file(&self) -> bool {
        matches!(self.files, GrantedFiles::Table(table) if table.since == TableGrant::NO_FILE)
    }
}
