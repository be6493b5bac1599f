//! An owner's unencrypted table, which can be read several times.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use tabular::{FileError, HiddenCells, HiddenChoice, PartFolder, Source, typed};

use super::{copy::IoLocation, folder::Folder};
use crate::error::{Result, TaskError, argument};

type Opener = Arc<dyn Fn() -> Result<Source<'static>, FileError> + Send + Sync>;

/// What is known about the encoding of a table whose description or schema names none (D229).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TableEncoding {
    /// Version 0.4 or earlier provided the table without recording an encoding, and no file has shown one since.
    #[default]
    Undecided,
    /// Windows-1252, because that is how version 0.4 would have read one of the table's files.
    Guessed,
    /// UTF-8, as for every new table.
    Utf8,
    /// The encoding that the owner has chosen, by its name.
    Chosen(String),
}

impl TableEncoding {
    /// Returns the name of the encoding, or `None` for the default.
    pub fn name(&self) -> Option<String> {
        match self {
            Self::Undecided | Self::Utf8 => None,
            Self::Guessed => Some("windows-1252".to_owned()),
            Self::Chosen(name) => Some(name.clone()),
        }
    }
}

/// A file, a folder of parts or an upload that can be opened repeatedly.
#[derive(Clone)]
pub struct Original {
    /// The name of the file or folder.
    pub name: String,
    /// The size in bytes.
    pub(super) size: Option<u64>,
    /// Whether quotation marks can enclose the values of a table for queries.
    pub has_quotes: bool,
    /// The decision about the hidden cells of a table for queries.
    pub hidden: Option<HiddenChoice>,
    /// The encoding of a table whose description or schema names none.
    pub encoding: TableEncoding,
    location: Location,
}

#[derive(Clone)]
enum Location {
    Path { path: PathBuf, follows_links: bool },
    Upload(Opener),
}

impl Original {
    /// Fails for a pipe, and for a folder with entries that cannot be read.
    pub fn from_path(path: &Path, follows_links: bool) -> Result<Self> {
        let found = path.metadata().map_err(TaskError::file(path))?;
        let (name, size) = if found.is_dir() {
            let folder = Folder::new(path, follows_links)?;
            (folder.name(), folder.size())
        } else if found.is_file() {
            let name = path.file_name().unwrap_or_default();
            (name.to_string_lossy().into_owned(), found.len())
        } else {
            return Err(argument!(
                "{} cannot be imported, because a table is read twice and a pipe only once. Save it as a file first",
                path.display()
            ));
        };
        Ok(Self {
            name,
            size: Some(size),
            has_quotes: true,
            hidden: None,
            encoding: TableEncoding::Utf8,
            location: Location::Path { path: path.to_owned(), follows_links },
        })
    }

    /// Describes a file that the web UI has received.
    pub fn from_upload(
        name: &str,
        open: impl Fn() -> Result<Source<'static>, FileError> + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.to_owned(),
            size: None,
            has_quotes: true,
            hidden: None,
            encoding: TableEncoding::Utf8,
            location: Location::Upload(Arc::new(open)),
        }
    }

    /// Returns whether the data has a table's format, unlike a model or an image.
    pub fn is_table(&self) -> bool {
        typed::is_table(&self.input())
    }

    /// Returns the hidden cells of a sheet, unless the owner has decided about them.
    pub fn undecided_cells(&self, sheet: Option<String>) -> Option<HiddenCells> {
        self.open().ok().filter(|_| self.hidden.is_none())?.with_sheet(sheet).undecided_cells()
    }

    /// Returns the path or name for messages.
    pub fn place(&self) -> IoLocation {
        IoLocation::File(match &self.location {
            Location::Path { path, .. } => path.clone(),
            Location::Upload(_) => self.name.as_str().into(),
        })
    }

    pub(super) fn open(&self) -> Result<Source<'static>, FileError> {
        let source = match &self.location {
            Location::Path { path, .. } if path.is_dir() => PartFolder::open(path).map(Source::folder),
            Location::Path { path, .. } => File::open(path).map(Source::file).map_err(FileError::Read),
            Location::Upload(open) => open(),
        };
        let source = source?.with_quotes(self.has_quotes).with_hidden(self.hidden);
        Ok(source.with_encoding(self.encoding.name()).with_guessed_encoding(self.encoding == TableEncoding::Guessed))
    }

    pub(super) fn input(&self) -> typed::Input {
        match &self.location {
            Location::Path { path, follows_links } => typed::Input::path(path, *follows_links),
            Location::Upload(open) => {
                let open = Arc::clone(open);
                typed::Input::opener(
                    self.name.as_str(),
                    self.size.unwrap_or_default(),
                    Arc::new(move || open().map_err(io::Error::other)),
                )
            }
        }
    }
}
