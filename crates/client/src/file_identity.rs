//! Detects a restored or copied file (D177). Each version records the inode and birth time of the file that it is written
//! to, which a copy does not share, and which neither a rename nor a change of owner or mode affects.

use std::{
    fs::{File, Metadata},
    io::{ErrorKind, Write as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
    time::SystemTime,
};

use connection::files;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use strict_input::text::{Access, replace_with};

use crate::Result;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct FileIdentity {
    inode: u64,
    /// Absent if the file system has no birth times.
    born: Option<SystemTime>,
}

/// The JSON content of a file that records its own identity.
pub(crate) trait SelfIdentifying: Serialize + DeserializeOwned {
    /// Describes the content in errors.
    const DESCRIPTION: &'static str;

    fn identity(&mut self) -> &mut Option<FileIdentity>;
}

/// Returns the content of a file, if that exists, and whether the file is a copy.
pub(crate) fn read<T: SelfIdentifying>(path: &Path) -> Result<Option<(T, bool)>> {
    let file = match File::open(path) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(files::io_error(path))?,
    };
    let metadata = file.metadata().map_err(files::io_error(path))?;
    let mut content: T = files::parse_json(path, file, T::DESCRIPTION)?;
    let is_copy = is_copy(content.identity().as_ref(), &metadata);
    Ok(Some((content, is_copy)))
}

pub(crate) fn write(path: &Path, mut content: impl SelfIdentifying) -> Result<()> {
    let fill = |file: &mut File| {
        let metadata = file.metadata()?;
        *content.identity() = Some(FileIdentity { inode: metadata.ino(), born: metadata.created().ok() });
        file.write_all(&serde_json::to_vec(&content)?)
    };
    replace_with(path, Access::Owner, fill).map_err(files::io_error(path))
}

fn is_copy(recorded: Option<&FileIdentity>, file: &Metadata) -> bool {
    let born = file.created().ok();
    match recorded {
        Some(recorded) => {
            recorded.inode != file.ino() || recorded.born.zip(born).is_some_and(|(then, now)| then != now)
        }
        // Older versions recorded nothing, but only a copy can have been modified before its birth.
        None => file.modified().is_ok_and(|modified| Some(modified) < born),
    }
}
