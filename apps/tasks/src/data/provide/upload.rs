//! Encrypts one file into a store.

use std::{
    fs::File,
    io::{self, BufWriter},
    path::Path,
    sync::Arc,
};

use crypto::{
    age::{Decryptor, Encryptor, Identity, Recipient},
    dataset::{DataLabel, DataVersion, VersionHasher},
};

use crate::{
    data::{copy::IoLocation, owner_store::ProfileStore},
    error::{Result, TaskError, usage},
    new_file::{InterruptibleWork, directory, make_directory},
    progress::ProgressLine,
};

/// The writer that takes the unencrypted content, and the file that it writes.
pub(super) type Output<'a, 'b, 'c> = (&'a mut Encryptor<VersionHasher<&'b mut BufWriter<&'c File>>>, &'a IoLocation);

/// A new object.
pub(super) struct Upload<'a> {
    pub(super) store: &'a ProfileStore,
    pub(super) object: &'a str,
    pub(super) key: Identity,
    /// A further key that opens the object.
    pub(super) other_key: Option<Recipient>,
    pub(super) label: Option<DataLabel>,
    pub(super) shows_progress: bool,
}

/// An object that has arrived in its store.
pub(super) struct UploadedObject {
    /// Absent if the object is too large to have a version.
    pub(super) version: Option<Arc<DataVersion>>,
    /// The ID by which clean rooms report that they have opened the object.
    pub(super) id: String,
    /// The size of the unencrypted content.
    pub(super) size: u64,
}

impl Upload<'_> {
    /// Encrypts the content that `write` produces, which has about `size` bytes, and checks that all of it arrives.
    pub(super) async fn send(
        self,
        size: u64,
        write: impl FnOnce(Output<'_, '_, '_>, &InterruptibleWork) -> Result + Send + 'static,
    ) -> Result<UploadedObject> {
        let mut staging = None;
        let path = match self.store {
            ProfileStore::Folder(folder) => folder.join(self.object),
            ProfileStore::Remote(_) => staging
                .insert(tempfile::tempdir().map_err(TaskError::file(std::env::temp_dir()))?)
                .path()
                .join("upload.age"),
        };
        make_directory(directory(&path))?;
        let Self { key, label, .. } = self;
        let keys: Vec<Recipient> = self.other_key.into_iter().chain([key.recipient()]).collect();
        let file = path.clone();
        let (length, uploaded) = InterruptibleWork::run(move |work| {
            let to = IoLocation::File(file.clone());
            // The file holds only ciphertext, and the clean room may run as another user.
            let version = work.write_new(&file, 0o666, |output| {
                // age adds 16 bytes to every 64 KiB.
                let output = VersionHasher::new(output, size.saturating_add(size >> 12));
                let output = match label {
                    Some(label) => Encryptor::labelled(&keys, &label.to_bytes(), output),
                    None => Encryptor::new(&keys, output),
                };
                let mut output = output.map_err(|why| to.error_mapper()(why.into()))?;
                write((&mut output, &to), work)?;
                Ok(output.finish().map_err(to.error_mapper())?.finish())
            })?;
            inspect(&file, key, version).map_err(to.error_mapper())
        })
        .await?;
        if staging.is_some() {
            let line = ProgressLine::for_bytes(length);
            let progress = |sent| {
                if self.shows_progress {
                    line.show(sent, "uploaded")
                }
            };
            let uploaded = self.store.upload(self.object, &path, progress).await;
            line.end();
            uploaded.map_err(|why| usage!("the encrypted file did not reach {}: {why}", self.store))?;
        }
        Ok(uploaded)
    }
}

/// Returns the length and the description of an encrypted file. `version` is absent if it was computed for another size.
fn inspect(path: &Path, key: Identity, mut version: Option<DataVersion>) -> io::Result<(u64, UploadedObject)> {
    let length = path.metadata()?.len();
    if version.is_none() && DataVersion::supports(length) {
        version = Some(DataVersion::of(File::open(path)?, length)?);
    }
    let parts = Decryptor::new(&[key], File::open(path)?)?.parts(length);
    let parts = parts.ok_or(io::ErrorKind::UnexpectedEof)?;
    let uploaded =
        UploadedObject { version: version.map(Arc::new), id: hex::encode(parts.id()), size: parts.content_length() };
    Ok((length, uploaded))
}
