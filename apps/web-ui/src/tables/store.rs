//! Stores tables as encrypted files, whose keys are released only to clean rooms.
//!
//! A version normally has its own key. The secret in the service switches atomically from one key to the next, and a
//! sidecar uses whichever file its key decrypts. If the owner delivers the files by hand, that switch would stop all
//! questions until the delivery, so the version is encrypted for the current key instead. That needs only the public
//! key. No private key is retained on this machine.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use agent::{Agent, Failure};
use crypto::{
    Zeroizing,
    age::{Decryptor, Encryptor, Identity, Recipient},
    dataset::{DataLabel, DataVersion, GrantedFiles, InputVersion, TABLE_FORMAT},
};
use operations::data::{record::version_now, services::GrantedData};
use tabular::{ConversionSummary, FileError, Table, convert, convert_leaving_out};

use crate::uploads::PendingUpload;

const FILE_SUFFIX: &str = ".age";

/// The encrypted files of one table on this machine.
#[derive(Debug, Clone)]
pub(super) struct Store {
    folder: PathBuf,
    name: String,
    /// Common prefix of the table's file names.
    prefix: String,
    /// The key that clean rooms already receive, if the next version is to be opened with it.
    pub(super) reused_key: Option<Recipient>,
}

/// A newly encrypted version of a table, whose key has not been shared yet.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) file: PathBuf,
    /// The file's name, which no other version has.
    pub(super) name: String,
    /// The ID by which clean rooms report that they have opened the file.
    pub(super) id: String,
    /// Whether the key that clean rooms already receive opens the file, so that `key_file` is not released.
    pub(super) shares_key: bool,
    pub(super) public_key: Recipient,
    /// The key to release to clean rooms. It decrypts only this version.
    key_file: Zeroizing<String>,
    key: Identity,
    granted: GrantedFiles,
    /// The version that jobs read, unless the file is too large to have one.
    input: Option<InputVersion>,
    /// The import report, for the table's owner.
    pub(super) report: ConversionSummary,
}

impl Version {
    /// Describes the version's key and file for a grant.
    pub(super) fn data<'a>(&'a self, contract: &'a str, name: &'a str) -> GrantedData<'a> {
        GrantedData {
            input: self.input.as_ref(),
            ..GrantedData::with_new_key(contract, name, &self.key, &self.key_file, &self.granted)
        }
    }
}

impl Store {
    /// Opens the store for a table. File names include a hash of the contract and owner, because other tables in the
    /// same folder can have the same name.
    pub(super) fn new(agent: &Agent, contract: &str, owner: &str, name: &str) -> Result<Self, Failure> {
        let mark = hex::encode(crypto::sha256(format!("{contract}\n{owner}").as_bytes()));
        let shared = agent.data_store().map(Path::to_owned);
        Ok(Self {
            folder: match shared {
                Some(folder) => folder,
                None => agent.page_files()?,
            },
            name: name.to_owned(),
            prefix: format!("{name}.{}.", mark.get(..8).unwrap_or_default()),
            reused_key: None,
        })
    }

    /// Validates the rows of a file and encrypts them as the table's next version. Values that do not match the
    /// description are omitted if `leaves_out` is set, and are an error otherwise.
    ///
    /// # Errors
    /// Fails if the conversion fails, in which case no file is created.
    pub(super) fn add(&self, table: &Table, file: &PendingUpload, leaves_out: bool) -> Result<Version, FileError> {
        let source = file.table_source()?;
        let number = self.next_number().map_err(FileError::Write)?;
        let label = DataLabel::new(&self.name, number);
        let key = Identity::generate().map_err(|why| FileError::Write(io::Error::other(why)))?;
        let begun = tempfile::Builder::new()
            .prefix(".")
            .suffix(".part")
            // The file is encrypted, so it can be world-readable.
            .permissions(fs::Permissions::from_mode(0o644))
            .tempfile_in(&self.folder)
            .map_err(FileError::Write)?;
        let recipients: Vec<Recipient> = self.reused_key.into_iter().chain([key.recipient()]).collect();
        let output = Encryptor::labelled(&recipients, &label.to_bytes(), io::BufWriter::new(begun.as_file()));
        let mut output = output.map_err(|why| FileError::Write(why.into()))?;
        let converted = if leaves_out {
            convert_leaving_out(table, source, &mut output)?
        } else {
            convert(table, source, &mut output)?
        };
        let finished = output.finish().and_then(|mut output| output.flush());
        finished
            .and_then(|()| begun.as_file().sync_all())
            .map_err(FileError::Write)?;
        tracing::info!(
            table = self.name,
            rows = converted.rows,
            left_out = converted.left_out,
            "encrypted a table"
        );
        let id = file_id(begun.path(), &key).map_err(FileError::Write)?;
        let input = input_version(begun.path()).map_err(FileError::Write)?;
        let name = format!("{}{number}{FILE_SUFFIX}", self.prefix);
        let path = self.path_of(&name);
        begun
            .persist_noclobber(&path)
            .map_err(|why| FileError::Write(why.error))?;
        let key_file = key
            .to_key_file()
            .map_err(|why| FileError::Write(io::Error::other(why)))?;
        let granted = GrantedFiles::Since {
            first: label,
            is_asked: true,
        };
        Ok(Version {
            file: path,
            name,
            id,
            shares_key: self.reused_key.is_some(),
            public_key: key.recipient(),
            key,
            key_file,
            granted,
            input,
            report: converted,
        })
    }

    /// Returns the table's files and their version numbers, oldest first.
    fn files(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            if let Some(number) = entry.file_name().to_str().and_then(|name| self.number_of(name)) {
                found.push((number, entry.path()));
            }
        }
        found.sort();
        Ok(found)
    }

    /// Returns a version number greater than all existing versions, even if the clock was set back.
    fn next_number(&self) -> io::Result<u64> {
        let latest = self.files()?.last().map_or(0, |(number, _)| *number);
        Ok(version_now().max(latest.saturating_add(1)))
    }

    /// Returns the version number in the name of one of the table's files.
    pub(super) fn number_of(&self, file: &str) -> Option<u64> {
        file.strip_prefix(&self.prefix)?.strip_suffix(FILE_SUFFIX)?.parse().ok()
    }

    /// Returns the time at which one of the table's files was encrypted, in seconds since the Unix epoch.
    pub(super) fn time_of(&self, file: &str) -> Option<i64> {
        i64::try_from(self.number_of(file)? / 1000).ok()
    }

    pub(super) fn path_of(&self, file: &str) -> PathBuf {
        self.folder.join(file)
    }

    /// Returns the name of the latest file.
    pub(super) fn latest(&self) -> Option<String> {
        let (_, path) = self.files().ok()?.pop()?;
        Some(path.file_name()?.to_str()?.to_owned())
    }

    /// Deletes a version whose key was never shared.
    pub(super) fn discard(version: &Version) {
        if let Err(why) = fs::remove_file(&version.file) {
            tracing::warn!(file = %version.file.display(), %why, "failed to remove a table version whose key was not \
                stored");
        }
    }

    /// Deletes all of the table's files except `file`. A failed deletion is retried after the next version, and is
    /// harmless because the file is encrypted.
    pub(super) fn keep_only(&self, file: Option<&Path>) {
        for (_, path) in self.files().unwrap_or_default() {
            if file != Some(path.as_path())
                && let Err(why) = fs::remove_file(&path)
            {
                tracing::warn!(file = %path.display(), %why, "failed to remove a previous table version");
            }
        }
    }
}

/// Returns the ID that a sidecar gives to an encrypted file.
fn file_id(path: &Path, key: &Identity) -> io::Result<String> {
    let file = fs::File::open(path)?;
    let length = file.metadata()?.len();
    let parts = Decryptor::new(std::slice::from_ref(key), file)?.parts(length);
    Ok(hex::encode(parts.ok_or(io::ErrorKind::UnexpectedEof)?.id()))
}

fn input_version(path: &Path) -> io::Result<Option<InputVersion>> {
    let file = fs::File::open(path)?;
    let length = file.metadata()?.len();
    if !DataVersion::supports(length) {
        return Ok(None);
    }
    Ok(Some(InputVersion {
        version: Arc::new(DataVersion::of(file, length)?),
        format: TABLE_FORMAT.to_owned(),
    }))
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Read as _;

    use crypto::dataset::DataGrant;
    use serde_json::json;

    use super::*;
    use crate::uploads::tests::pending_upload;

    pub(in crate::tables) fn table() -> Table {
        let document = json!({"table": {
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"}, "rows": "one",
            "columns": {"age": {"type": "integer", "least": 0, "most": 110}},
        }});
        Table::from_document(&document).unwrap()
    }

    #[test]
    fn each_version_has_own_key() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store {
            folder: folder.path().to_owned(),
            name: "patients".into(),
            prefix: "patients.0a1b2c3d.".into(),
            reused_key: None,
        };
        let others = folder.path().join("patients.ffffffff.1.age");
        fs::write(&others, "of somebody else").unwrap();
        let rows = "email;age\nann@ada.example;41\n";
        let first = store
            .add(&table(), &pending_upload(folder.path(), rows), false)
            .unwrap();
        let second = store
            .add(&table(), &pending_upload(folder.path(), rows), false)
            .unwrap();
        assert!(first.file < second.file);
        let input = first.input.clone().unwrap();
        let bytes = fs::read(&first.file).unwrap();
        assert_eq!(*input.version, DataVersion::of(&*bytes, bytes.len() as u64).unwrap());
        assert_eq!(input.format, "tsv");
        let opened = |version: &Version, key: &Version| {
            let grant = DataGrant::read(&DataGrant::write(&key.key_file, &key.granted)).unwrap();
            let mut text = String::new();
            let mut content = Decryptor::new(&grant.keys, fs::File::open(&version.file).unwrap()).ok()?;
            let label = content.label().and_then(DataLabel::from_bytes).unwrap();
            let GrantedFiles::Since { first, .. } = &grant.files else {
                panic!("{grant:?}")
            };
            assert!(label.is_of("patients") && label == *first);
            content.read_to_string(&mut text).unwrap();
            Some(text)
        };
        assert_eq!(
            opened(&first, &first).as_deref(),
            Some("email\tage\nann@ada.example\t41\n")
        );
        assert_eq!(opened(&second, &first), None);
        assert_eq!(store.path_of(&store.latest().unwrap()), second.file);

        let reusing = Store {
            reused_key: Some(first.public_key),
            ..store.clone()
        };
        let third = reusing
            .add(&table(), &pending_upload(folder.path(), rows), false)
            .unwrap();
        let grant = DataGrant::read(&first.key_file).unwrap();
        assert_eq!(file_id(&third.file, &grant.keys[0]).unwrap(), third.id);
        assert!(third.shares_key && third.id != first.id);

        store.keep_only(Some(&second.file));
        assert!(!first.file.exists() && second.file.exists() && others.exists());
    }

    #[test]
    fn mismatched_value_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store {
            folder: folder.path().to_owned(),
            name: "patients".into(),
            prefix: "patients.0a1b2c3d.".into(),
            reused_key: None,
        };
        let refused = store.add(
            &table(),
            &pending_upload(folder.path(), "email;age\nann@ada.example;411\n"),
            false,
        );
        assert!(matches!(refused, Err(FileError::Misfits(_))));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
