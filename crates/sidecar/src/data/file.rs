//! Locates encrypted files in local directories or at HTTP URLs.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read, Seek},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use crypto::dataset::is_file_of;
use futures_util::future::BoxFuture;

use super::{
    NOT_FOUND,
    remote::RemoteFile,
    url_folder::{RemoteFolder, first_found, parse},
};
use crate::{Result, SidecarError};

/// A seekable source of encrypted data.
pub(super) trait ReadSeek: Read + Seek + Send + fmt::Debug {}

impl<T: Read + Seek + Send + fmt::Debug> ReadSeek for T {}

/// A location that holds encrypted files, for [`crate::serve`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum DataPlace {
    /// A local directory.
    Folder(PathBuf),
    /// An HTTP or HTTPS base URL. If it contains `{file}`, the file name replaces that placeholder. Otherwise, the file
    /// name is appended to the path, before any query string.
    Url(String),
    /// A program that fetches each grant's file. It is asked before all other locations.
    Source(Arc<dyn FileSource>),
}

/// Fetches encrypted files when a workload opens them. The sidecar still verifies each file against its grant.
pub trait FileSource: fmt::Debug + Send + Sync {
    /// Returns a local copy of the file that the secret `secret_id` grants, or `None` if the file comes from elsewhere.
    fn file<'a>(&'a self, secret_id: &'a str) -> BoxFuture<'a, Result<Option<PathBuf>>>;
}

impl DataPlace {
    /// Validates `url` and returns it as a data location.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`] if the URL is invalid. The message omits the query string, which may contain a
    /// token.
    pub fn at(url: &str) -> Result<Self> {
        parse(url).map(|_| Self::Url(url.to_owned()))
    }
}

/// A local or remote encrypted file.
#[derive(Debug, Clone, derive_more::Display)]
pub(crate) enum EncryptedFile {
    /// A local file or pipe.
    #[display("{}", _0.display())]
    Local(PathBuf),
    // Show only a remote file's name, because its URL may contain an access token.
    #[display("{}", _0.name())]
    Remote(RemoteFile),
}

impl EncryptedFile {
    /// Returns the file's length in bytes, or `None` if it is unknown, as for a pipe.
    pub(super) fn length(&self) -> io::Result<Option<u64>> {
        match self {
            Self::Local(path) => {
                let found = fs::metadata(path)?;
                Ok(found.is_file().then_some(found.len()))
            }
            Self::Remote(file) => Ok(file.length()),
        }
    }

    /// Returns whether the file supports random access.
    pub(super) fn can_seek(&self) -> bool {
        match self {
            Self::Local(path) => path.is_file(),
            Self::Remote(file) => file.has_ranges(),
        }
    }

    /// Opens the file for reading. If `end` is given, a remote file is fetched only up to that offset.
    pub(super) fn open(&self, end: Option<u64>) -> io::Result<Box<dyn ReadSeek>> {
        Ok(match self {
            Self::Local(path) => Box::new(File::open(path)?),
            Self::Remote(file) => Box::new(file.open(end)),
        })
    }

    /// Returns the file at `path` within this file's folder, which should have `length` bytes.
    pub(super) fn sibling(&self, path: &str, length: u64) -> Self {
        match self {
            Self::Local(file) => Self::Local(file.with_file_name(path)),
            Self::Remote(file) => Self::Remote(file.sibling(path, length)),
        }
    }

    /// Returns the file name without its `.age` extension.
    pub(super) fn stem(&self) -> Option<&str> {
        let name = match self {
            Self::Local(path) => path.file_name()?.to_str()?,
            Self::Remote(file) => file.name().rsplit('/').next()?,
        };
        name.strip_suffix(".age")
    }
}

/// The candidate files for a data name. The data key determines which one is used.
#[derive(Debug)]
pub(crate) struct CandidateFiles {
    pub(super) files: Vec<EncryptedFile>,
    /// Whether the first file's name matches the data name exactly. If so, and the key decrypts it, the other
    /// candidates are ignored.
    pub(super) has_exact: bool,
}

impl From<EncryptedFile> for CandidateFiles {
    fn from(file: EncryptedFile) -> Self {
        Self { files: vec![file], has_exact: true }
    }
}

/// The sidecar's data locations, in search order.
#[derive(Debug, Default)]
pub(crate) struct DataPlaces {
    folders: Vec<PathBuf>,
    pub(super) remote: Vec<RemoteFolder>,
    pub(super) sources: Vec<Arc<dyn FileSource>>,
}

impl DataPlaces {
    pub(crate) fn new(places: Vec<DataPlace>) -> Result<Self> {
        let mut this = Self::default();
        for place in places {
            match place {
                DataPlace::Folder(folder) => this.folders.push(folder),
                DataPlace::Url(url) => this.remote.push(RemoteFolder::new(&url)?),
                DataPlace::Source(source) => this.sources.push(source),
            }
        }
        Ok(this)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.folders.is_empty() && self.remote.is_empty()
    }

    /// Finds the candidate files for the data called `name`.
    pub(crate) fn find(&self, name: &str) -> Result<CandidateFiles> {
        // The name is empty if the workload gave neither OWNER/NAME nor a secret ID.
        if name.is_empty() {
            let message = "A data name must have the form OWNER/NAME, such as ada/patients, or be a secret ID.";
            return Err(SidecarError::input(NOT_FOUND, message));
        }
        for folder in &self.folders {
            let unreadable = |why| SidecarError::input("DataInvalid", format!("{}: {why}.", folder.display()));
            let found = find_in(folder, name).map_err(unreadable)?;
            if !found.files.is_empty() {
                return Ok(found);
            }
        }
        let found = first_found(self.remote.iter().map(|remote| remote.find(name)))?;
        found
            .map(|file| EncryptedFile::Remote(file).into())
            .ok_or_else(|| self.missing(&format!("{name}.age or {name}.*.age")))
    }

    /// Finds the file `sent`, which the grant for the data `name` states. `is_exact` means that no later file will do.
    pub(super) fn find_sent(&self, name: &str, sent: &str, is_exact: bool) -> Result<CandidateFiles> {
        let file = match self.file(sent) {
            Ok(file) => file,
            // The operator may have renamed the file.
            Err(why) => return self.find(name).or(Err(why)),
        };
        // A refresh that keeps its key leaves the grant as it is, and its file has this name (D186).
        let refreshed = if is_exact { None } else { self.file(&format!("{name}.age")).ok() };
        Ok(CandidateFiles { files: refreshed.into_iter().chain([file]).collect(), has_exact: true })
    }

    /// Returns the file at a relative path within one of the data locations.
    pub(crate) fn file(&self, path: &str) -> Result<EncryptedFile> {
        if !is_safe_relative_path(path) {
            let message = format!("{path:?} is not a valid file path within the data directory.");
            return Err(SidecarError::input(NOT_FOUND, message));
        }
        let found = self.folders.iter().map(|folder| folder.join(path)).find(|file| file.exists());
        if let Some(file) = found {
            return Ok(EncryptedFile::Local(file));
        }
        let found = first_found(self.remote.iter().map(|remote| remote.file(path)))?;
        found.map(EncryptedFile::Remote).ok_or_else(|| self.missing(path))
    }

    fn missing(&self, what: &str) -> SidecarError {
        let message = match (self.folders.is_empty(), self.remote.is_empty()) {
            (true, true) => "The sidecar has no data location. Start it with --data-dir or --data-url.".to_owned(),
            (_, true) => format!("The sidecar's data directory contains no file named {what}."),
            _ => format!("The locations given by --data-dir and --data-url contain no file named {what}."),
        };
        SidecarError::input(NOT_FOUND, message)
    }
}

/// Finds the encrypted files for `name` in a directory, allowing any extensions before `.age`.
fn find_in(folder: &Path, name: &str) -> io::Result<CandidateFiles> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let file = entry?.file_name();
        let text = file.to_string_lossy();
        let stem = text.strip_suffix(".age").filter(|stem| is_file_of(stem, name));
        if let Some(stem) = stem {
            files.push((stem != name, folder.join(&file)));
        }
    }
    files.sort();
    Ok(CandidateFiles {
        has_exact: files.first().is_some_and(|(has_ends, _)| !has_ends),
        files: files.into_iter().map(|(_, file)| EncryptedFile::Local(file)).collect(),
    })
}

/// Returns whether `path` is a plain relative path that cannot escape its base directory.
fn is_safe_relative_path(path: &str) -> bool {
    let is_plain = |component: Component<'_>| matches!(component, Component::Normal(_));
    !path.is_empty() && Path::new(path).components().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_data_name_error_shows_expected_form() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(".age"), "").unwrap();
        let places = DataPlaces::new(vec![DataPlace::Folder(folder.path().to_owned())]).unwrap();
        let error = places.find("").unwrap_err();
        assert!(matches!(error, SidecarError::Input { code: NOT_FOUND, .. }));
        assert!(error.to_string().contains("the form OWNER/NAME"), "{error}");
    }

    #[test]
    fn files_are_found_by_name_only_within_data_directory() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a.csv.age", "b.age", "b.csv", "c.1.age", "c.2.age", "ab.age", "p.csv.age", "p.csv.gz.age"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        let places = DataPlaces::new(vec![DataPlace::Folder(folder.path().to_owned())]).unwrap();
        let stems = |name: &str| {
            let found = places.find(name).unwrap();
            found.files.iter().map(|file| file.stem().unwrap().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(stems("a"), ["a.csv"]);
        assert_eq!(stems("a.csv"), ["a.csv"]);
        assert_eq!(stems("b"), ["b"]);
        assert_eq!(stems("c"), ["c.1", "c.2"]);
        assert_eq!(stems("p.csv"), ["p.csv", "p.csv.gz"]);
        for missing in ["d", "../a", "a/.."] {
            assert!(places.find(missing).unwrap_err().to_string().contains("no file"), "{missing}");
        }
        assert!(places.file("b.age").is_ok());
        for outside in ["", "/etc/passwd", "../a", "a/../../b", ".", "x/b.age"] {
            assert!(places.file(outside).is_err(), "{outside}");
        }
    }
}
