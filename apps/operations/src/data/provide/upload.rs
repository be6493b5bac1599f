//! Encrypts one file into a store.

use std::{
    fs::File,
    io::BufWriter,
    sync::{Arc, Mutex, PoisonError},
};

use crypto::{
    age::{Encryptor, Recipient},
    dataset::{DataLabel, DataVersion, VersionHasher},
};
use toolkit::{
    error::{CliError, Result, usage},
    new_file::{InterruptibleWork, directory, make_directory},
    output::ProgressLine,
};
use workflows::owner_store::ProfileStore;

use crate::data::copy::IoLocation;

/// The writer that takes the unencrypted content, and the file that it writes.
pub(super) type Output<'a, 'b, 'c> = (
    &'a mut Encryptor<VersionHasher<&'b mut BufWriter<&'c File>>>,
    &'a IoLocation,
);

/// A new object.
pub(super) struct Upload<'a> {
    pub(super) store: &'a ProfileStore,
    pub(super) object: &'a str,
    pub(super) key: Recipient,
    pub(super) label: Option<DataLabel>,
    pub(super) shows_progress: bool,
}

impl Upload<'_> {
    /// Encrypts the content that `write` produces, which has about `size` bytes, and checks that all of it arrives. Returns
    /// its version, unless it is too large to have one.
    pub(super) async fn send(
        self,
        size: u64,
        write: impl FnOnce(Output<'_, '_, '_>, &InterruptibleWork) -> Result + Send + 'static,
    ) -> Result<Option<Arc<DataVersion>>> {
        let mut staging = None;
        let path = match self.store {
            ProfileStore::Folder(folder) => folder.join(self.object),
            ProfileStore::Remote(_) => staging
                .insert(tempfile::tempdir().map_err(CliError::file(std::env::temp_dir()))?)
                .path()
                .join("upload.age"),
        };
        make_directory(directory(&path))?;
        let Self { key, label, .. } = self;
        let file = path.clone();
        let (length, version) = InterruptibleWork::run(move |work| {
            let to = IoLocation::File(file.clone());
            // The file holds only ciphertext, and the clean room may run as another user.
            let version = work.write_new(&file, 0o666, |output| {
                // age adds 16 bytes to every 64 KiB.
                let output = VersionHasher::new(output, size.saturating_add(size >> 12));
                let output = match label {
                    Some(label) => Encryptor::labelled(&[key], &label.to_bytes(), output),
                    None => Encryptor::new(&[key], output),
                };
                let mut output = output.map_err(|why| to.error_mapper()(why.into()))?;
                write((&mut output, &to), work)?;
                Ok(output.finish().map_err(to.error_mapper())?.finish())
            })?;
            let length = file.metadata().map_err(to.error_mapper())?.len();
            if version.is_some() || !DataVersion::supports(length) {
                return Ok((length, version));
            }
            let version = File::open(&file).and_then(|written| DataVersion::of(written, length));
            Ok((length, Some(version.map_err(to.error_mapper())?)))
        })
        .await?;
        if staging.is_some() {
            let line = Mutex::new(ProgressLine::for_bytes(length));
            let progress = |sent| {
                if self.shows_progress {
                    line.lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .show(sent, "uploaded")
                }
            };
            let uploaded = self.store.upload(self.object, &path, progress).await;
            line.into_inner().unwrap_or_else(PoisonError::into_inner).end();
            uploaded.map_err(|why| usage!("{why}"))?;
        }
        Ok(version.map(Arc::new))
    }
}
