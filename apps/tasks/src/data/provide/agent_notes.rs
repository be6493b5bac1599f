//! Moves the web UI's records of tables, as versions up to 0.2 wrote them, into the journal.
//!
//! Those versions kept a note for each table in the agent's directory, and a copy of its encrypted file in a folder. The
//! earliest versions kept only the file.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use serde::Deserialize;

use super::{
    journal::{self, Journal},
    version::{ProvidedData, TableFile},
};
use crate::{
    data::{AgentFiles, Owner, TableEncoding, owner_store::ProfileStore},
    error::{Result, TaskError},
};

/// The web UI's folder within a profile's directory.
const DEFAULT_FOLDER: &str = "agent/page-files";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Note {
    /// The file whose key the web UI stored last.
    current: Option<String>,
    uploads: Vec<NotedUpload>,
    current_id: Option<String>,
    shares_key: bool,
    key: Option<NotedKey>,
}

#[derive(Debug, Deserialize)]
struct NotedUpload {
    store: ProfileStore,
    file: String,
}

#[derive(Debug, Deserialize)]
struct NotedKey {
    public: String,
    transaction: String,
}

/// The places in which the web UI kept one table.
struct OldTable<'a> {
    name: &'a str,
    note: PathBuf,
    folder: PathBuf,
    /// The start of the names of the table's files, which continue with the version number.
    prefix: String,
}

/// Records the table `name` of `contract` in the journal, if an older web UI has published it. Only the note is deleted.
pub(super) fn migrate(contract: &str, name: &str, owner: &Owner<'_>) -> Result {
    // Two pages can be requested at once.
    static MIGRATING: Mutex<()> = Mutex::new(());
    let _only = MIGRATING.lock();
    let default = owner.records().map(|directory| AgentFiles { own: directory.join(DEFAULT_FOLDER), shared: None });
    let (Some(files), Ok(member)) = (owner.agent.or(default.as_ref()), owner.service.connection().identity()) else {
        return Ok(());
    };
    let old = OldTable::new(files, contract, member.id(), name);
    let note: Option<Note> = fs::read(&old.note).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let has_note = note.is_some();
    if !has_note && journal::has_objects(contract, name, owner)? {
        return Ok(());
    }
    let (objects, granted) = old.read(note);
    if !objects.is_empty() {
        Journal::open(contract, name, owner)?.adopt(objects, granted)?;
    }
    match fs::remove_file(&old.note) {
        Err(why) if has_note && why.kind() != std::io::ErrorKind::NotFound => Err(TaskError::file(&old.note)(why)),
        _ => Ok(()),
    }
}

impl<'a> OldTable<'a> {
    fn new(files: &AgentFiles, contract: &str, member: &str, name: &'a str) -> Self {
        let note = format!("page-table-{}.json", crypto::sha256_hex(format!("{contract}\n{member}\n{name}")));
        Self {
            name,
            note: files.own.with_file_name(note),
            folder: files.shared.as_ref().unwrap_or(&files.own).clone(),
            prefix: format!("{name}.{:.8}.", crypto::sha256_hex(format!("{contract}\n{member}"))),
        }
    }

    /// Returns the table's objects, and the version that was granted last.
    fn read(&self, note: Option<Note>) -> (Vec<(ProfileStore, String)>, Option<ProvidedData>) {
        let local = self.files_in(&self.folder);
        let note = note.unwrap_or_else(|| Note {
            current: local.iter().max_by_key(|file| self.number_of(file)).cloned(),
            ..Note::default()
        });
        let uploads = note.uploads.into_iter().map(|upload| (upload.store, upload.file));
        let here = ProfileStore::Folder(self.folder.clone());
        // A file's upload precedes its local copy, because clean rooms read the upload.
        let objects: Vec<_> = uploads.chain(local.into_iter().map(|file| (here.clone(), file))).collect();
        let current = objects.iter().find(|(_, file)| Some(file) == note.current.as_ref());
        let granted = current.map(|(store, file)| ProvidedData {
            name: self.name.to_owned(),
            store: store.clone(),
            object: file.clone(),
            parts: BTreeSet::new(),
            number: self.number_of(file).unwrap_or_default(),
            table: Some(TableFile {
                id: note.current_id,
                public_key: note.key.as_ref().map(|key| key.public.clone()),
                shares_key: note.shares_key,
                has_key_service: false,
            }),
            import: None,
            encoding: TableEncoding::Undecided,
            source: String::new(),
            root: None,
            transaction: note.key.map(|key| key.transaction),
        });
        (objects, granted)
    }

    fn files_in(&self, folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names.filter(|file| self.number_of(file).is_some()).collect()
    }

    fn number_of(&self, file: &str) -> Option<u64> {
        file.strip_prefix(&self.prefix)?.strip_suffix(".age")?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn d134_old_record_yields_the_current_file_and_only_the_tables_objects() {
        let directory = tempfile::tempdir().unwrap();
        let files = AgentFiles { own: directory.path().to_owned(), shared: None };
        let old = OldTable::new(&files, "trial", "ada", "patients");
        let [first, second] = [9, 10].map(|number| format!("{}{number}.age", old.prefix));
        for file in [first.as_str(), &second, "patients.ffffffff.11.age", "patients.age"] {
            fs::write(files.own.join(file), "").unwrap();
        }
        let (objects, granted) = old.read(None);
        assert_eq!(objects.len(), 2);
        assert_eq!(granted.unwrap().local_file(), Some(files.own.join(&second)));

        // The service refused the key of the second file.
        let key = crypto::age::Identity::generate().unwrap().recipient();
        let note = json!({
            "current": first, "uploads": [{"store": {"folder": "/srv/tables"}, "file": first}], "current_id": "ab",
            "shares_key": true, "key": {"public": key.to_string(), "transaction": "2.9"}, "origin": null,
        });
        let (objects, granted) = old.read(serde_json::from_value(note).unwrap());
        let granted = granted.unwrap();
        assert_eq!(objects.len(), 3);
        assert_eq!(granted.address(), format!("/srv/tables/{first}"));
        assert!(granted.is_stored_by(Some("2.9")) && granted.reusable_key() == Some(key));

        let withdrawn = json!({"current": null, "uploads": []});
        assert!(old.read(serde_json::from_value(withdrawn).unwrap()).1.is_none());
    }
}
