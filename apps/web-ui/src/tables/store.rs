//! Encrypted tables: files that clean rooms open with a key which only they get.
//!
//! Each version has a key and a file of its own. The secret at the service changes from one key to the next at once, and a sidecar takes
//! the file that its key opens: no key stays on this machine. Unless clean rooms read this folder, they can open no version
//! from that moment until the owner delivers the new file.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use agent::{Agent, Failure};
use crypto::{
    Zeroizing,
    age::{Encryptor, Identity},
    dataset::{DataGrant, DataLabel, GrantedFiles},
};
use tabular::{FileError, Table, Warning, convert, convert_leaving_out};

use super::uploads::WaitingFile;

/// End of the names of encrypted files.
const END: &str = ".age";

/// The files of a table.
#[derive(Debug, Clone)]
pub(super) struct Store {
    folder: PathBuf,
    /// Whether clean rooms read the folder. Otherwise the owner takes the file to where they do.
    pub(super) is_read: bool,
    /// Name of the table.
    name: String,
    /// What the names of its files begin with.
    prefix: String,
}

/// An encrypted version of a table, whose key nobody has yet.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) file: PathBuf,
    /// The key for clean rooms, which opens only this version.
    pub(super) grant: Zeroizing<String>,
    /// What the owner should know about the rows.
    pub(super) warnings: Vec<Warning>,
}

impl Store {
    /// Returns the files of a table. Others can have tables of the same name in the same folder.
    pub(super) fn new(agent: &Agent, contract: &str, owner: &str, name: &str) -> Result<Self, Failure> {
        let mark = hex::encode(crypto::sha256(format!("{contract}\n{owner}").as_bytes()));
        let shared = agent.data_store().map(Path::to_owned);
        Ok(Self {
            is_read: shared.is_some(),
            folder: match shared {
                Some(folder) => folder,
                None => agent.page_files()?,
            },
            name: name.to_owned(),
            prefix: format!("{name}.{}.", mark.get(..8).unwrap_or_default()),
        })
    }

    /// Checks the rows of a file, and encrypts them as the next version of the table. Values that do not fit are left out, or an error.
    ///
    /// # Errors
    /// Those of the conversion. Then there is no new file.
    pub(super) fn add(&self, table: &Table, file: &WaitingFile, leaves_out: bool) -> Result<Version, FileError> {
        let source = file.open().map_err(FileError::Read)?;
        let number = self.next_number().map_err(FileError::Write)?;
        let label = DataLabel::new(&self.name, number);
        let key = Identity::generate().map_err(|why| FileError::Write(io::Error::other(why)))?;
        let begun = tempfile::Builder::new()
            .prefix(".")
            .suffix(".part")
            // Others may read it: it is encrypted.
            .permissions(fs::Permissions::from_mode(0o644))
            .tempfile_in(&self.folder)
            .map_err(FileError::Write)?;
        let output = Encryptor::labelled(
            &[key.recipient()],
            &label.to_bytes(),
            io::BufWriter::new(begun.as_file()),
        );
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
        let path = self.folder.join(format!("{}{number}{END}", self.prefix));
        begun
            .persist_noclobber(&path)
            .map_err(|why| FileError::Write(why.error))?;
        let text = key
            .to_key_file()
            .map_err(|why| FileError::Write(io::Error::other(why)))?;
        let files = GrantedFiles::Since {
            first: label,
            is_asked: true,
        };
        Ok(Version {
            file: path,
            grant: DataGrant::write(&text, &files),
            warnings: converted.warnings,
        })
    }

    /// Returns the files of the table with their numbers, the latest last.
    fn files(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name
                .to_str()
                .and_then(|name| name.strip_prefix(&self.prefix)?.strip_suffix(END));
            if let Some(number) = name.and_then(|number| number.parse().ok()) {
                found.push((number, entry.path()));
            }
        }
        found.sort();
        Ok(found)
    }

    /// Returns a number that is higher than those before, also if the clock was set back.
    fn next_number(&self) -> io::Result<u64> {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
        let latest = self.files()?.last().map_or(0, |(number, _)| *number);
        Ok(now.max(latest.saturating_add(1)))
    }

    /// Returns the latest file, with its time in seconds since 1970.
    pub(super) fn latest(&self) -> Option<(i64, PathBuf)> {
        let (number, path) = self.files().ok()?.pop()?;
        Some((i64::try_from(number / 1000).ok()?, path))
    }

    /// Removes a version whose key nobody has got.
    pub(super) fn forget(version: &Version) {
        if let Err(why) = fs::remove_file(&version.file) {
            tracing::warn!(file = %version.file.display(), %why, "failed to remove a table version whose key was not \
                stored");
        }
    }

    /// Removes all files but one. What cannot be removed is removed after the next version: nobody has a key for it.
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

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use crypto::age::Decryptor;
    use serde_json::json;

    use super::*;
    use crate::tables::uploads::tests::waiting;

    fn table() -> Table {
        let document = json!({"table": {
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"}, "rows": "one",
            "columns": {"age": {"type": "integer", "least": 0, "most": 110}},
        }});
        Table::from_document(&document).unwrap()
    }

    #[test]
    fn each_version_has_a_key_of_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store {
            folder: folder.path().to_owned(),
            is_read: true,
            name: "patients".into(),
            prefix: "patients.0a1b2c3d.".into(),
        };
        let others = folder.path().join("patients.ffffffff.1.age");
        fs::write(&others, "of somebody else").unwrap();
        let rows = "email;age\nann@ada.example;41\n";
        let first = store.add(&table(), &waiting(folder.path(), rows), false).unwrap();
        let second = store.add(&table(), &waiting(folder.path(), rows), false).unwrap();
        assert!(first.file < second.file);
        let opened = |version: &Version, key: &Version| {
            let grant = DataGrant::read(&key.grant).unwrap();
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
        assert_eq!(store.latest().unwrap().1, second.file);
        store.keep_only(Some(&second.file));
        assert!(!first.file.exists() && second.file.exists() && others.exists());
    }

    #[test]
    fn a_value_that_does_not_fit_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store {
            folder: folder.path().to_owned(),
            is_read: true,
            name: "patients".into(),
            prefix: "patients.0a1b2c3d.".into(),
        };
        let refused = store.add(
            &table(),
            &waiting(folder.path(), "email;age\nann@ada.example;411\n"),
            false,
        );
        assert!(matches!(refused, Err(FileError::Misfits(_))));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
