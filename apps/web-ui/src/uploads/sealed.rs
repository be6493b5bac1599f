//! The content of an upload, which is one file or the parts of a folder. It is encrypted before it reaches the disk.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read, Write as _},
    path::Path,
    sync::Arc,
};

use axum::{
    body::Bytes,
    extract::multipart::{Field, MultipartError},
};
use crypto::age::{Decryptor, Encryptor, Identity};
use tabular::{FileError, PartFolder, Source};
use tempfile::TempPath;
use tokio::sync::mpsc;

pub(super) const PREFIX: &str = "waiting-";
/// Number of upload chunks buffered while waiting to be written to disk.
const QUEUE: usize = 4;

pub(super) enum SealedContent {
    File(SealedFile),
    /// The parts by their paths within the folder, which are never used as paths on this machine.
    Folder(Arc<BTreeMap<String, SealedPart>>),
}

/// An encrypted temporary file that is deleted when its last reference is dropped.
pub(super) struct SealedFile {
    path: TempPath,
    key: Identity,
}

pub(super) struct SealedPart {
    pub(super) length: u64,
    pub(super) file: SealedFile,
}

impl SealedContent {
    pub(super) fn open(&self) -> io::Result<Decryptor<fs::File>> {
        match self {
            Self::File(file) => file.open(),
            Self::Folder(_) => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    pub(super) fn table_source(&self) -> Result<Source<'static>, FileError> {
        let parts = match self {
            Self::File(file) => return file.open().map(Source::from).map_err(FileError::Read),
            Self::Folder(parts) => parts,
        };
        let lengths = parts.iter().map(|(name, part)| (name.clone(), part.length)).collect();
        let parts = Arc::clone(parts);
        let open = move |name: &str| -> io::Result<Box<dyn Read>> {
            Ok(Box::new(parts.get(name).ok_or(io::ErrorKind::NotFound)?.file.open()?))
        };
        PartFolder::from_uploads(lengths, open).map(Source::folder)
    }
}

impl SealedFile {
    /// Reads a form field to its end, and returns its length and the result of storing at most `room` bytes of it.
    pub(super) async fn receive(
        directory: &Path,
        mut field: Field<'_>,
        room: u64,
    ) -> Result<(u64, io::Result<Self>), MultipartError> {
        let (sender, receiver) = mpsc::channel(QUEUE);
        let directory = directory.to_owned();
        let writing = tokio::task::spawn_blocking(move || seal(&directory, receiver));
        let mut length = 0;
        while let Some(part) = field.chunk().await? {
            length += part.len() as u64;
            // Once the size limit is exceeded or a disk write fails, the rest of the upload is read and discarded.
            if length <= room {
                let _ = sender.send(part).await;
            }
        }
        drop(sender);
        Ok((length, writing.await.map_err(io::Error::other).flatten()))
    }

    fn open(&self) -> io::Result<Decryptor<fs::File>> {
        let file = fs::File::open(&self.path)?;
        Ok(Decryptor::new(std::slice::from_ref(&self.key), file)?)
    }
}

/// Encrypts the chunks of an upload as they arrive.
pub(super) fn seal(directory: &Path, mut parts: mpsc::Receiver<Bytes>) -> io::Result<SealedFile> {
    let key = Identity::generate().map_err(io::Error::other)?;
    let (file, path) = tempfile::Builder::new().prefix(PREFIX).tempfile_in(directory)?.into_parts();
    let mut output = Encryptor::new(&[key.recipient()], io::BufWriter::new(file))?;
    while let Some(part) = parts.blocking_recv() {
        output.write_all(&part)?;
    }
    output.finish()?;
    Ok(SealedFile { path, key })
}
