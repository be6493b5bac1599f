//! The key and files that a grant concerns.

use std::sync::LazyLock;

use crypto::{
    Zeroizing,
    age::Identity,
    dataset::{GrantedFiles, InputVersion},
};
use protocol::imported_tables::SharedColumn;

use crate::data::record::KeyRecord;

/// The data that is being granted.
#[derive(Clone, Copy)]
pub struct GrantedData<'a> {
    pub contract: &'a str,
    pub name: &'a str,
    /// The owner's key file, unless the key was generated for this grant.
    pub key_path: Option<&'a std::path::Path>,
    pub key_file: &'a Zeroizing<String>,
    pub keys: &'a [Identity],
    pub files: &'a GrantedFiles,
    /// The exact file that jobs read, if it is known.
    pub input: Option<&'a InputVersion>,
    /// The columns that the owner shows to the contract's parties.
    pub columns: Option<&'a [SharedColumn]>,
    /// The names of the columns that the owner shows as complete.
    pub complete: &'a [String],
    /// The columns whose shape the owner shows, each with that shape.
    pub shapes: &'a [(String, String)],
    /// The line that says how the encrypted file reaches the clean room, or an empty string.
    pub route_line: &'a str,
    /// The record of what the owner has left out, if it changes.
    pub exclusions: Option<&'a str>,
    /// The encrypted file that the owner selected with `--only` or `--since`.
    pub selected_file: Option<&'a std::path::Path>,
    pub record: &'a KeyRecord,
    pub is_replacing: bool,
}

impl<'a> GrantedData<'a> {
    /// Describes a grant whose key was generated for it, and which replaces any previous grant.
    pub fn with_new_key(
        contract: &'a str,
        name: &'a str,
        key: &'a Identity,
        key_file: &'a Zeroizing<String>,
        files: &'a GrantedFiles,
    ) -> Self {
        static NO_RECORD: LazyLock<KeyRecord> = LazyLock::new(KeyRecord::default);
        Self {
            contract,
            name,
            key_path: None,
            key_file,
            keys: std::slice::from_ref(key),
            files,
            input: None,
            columns: None,
            complete: &[],
            shapes: &[],
            route_line: "",
            exclusions: None,
            selected_file: None,
            record: &NO_RECORD,
            is_replacing: true,
        }
    }

    pub(super) fn key_name(&self) -> String {
        self.key_path.map_or_else(|| "the key".to_owned(), |path| path.display().to_string())
    }
}
