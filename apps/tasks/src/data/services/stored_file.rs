//! Finds the object that a grant names, and checks that clean rooms will accept it.

use std::{fs::File, io::Read as _, path::Path};

use crypto::{
    age::Decryptor,
    dataset::{DataLabel, GrantedFiles},
};
use itertools::Itertools;
use owner_services::{OUTPUT_FOLDER, Store, StoredFile};

use super::{
    granted_data::GrantedData,
    previous::{Location, PreviousGrant, oldest_version},
};
use crate::{
    data::{owner::Owner, owner_store::ProfileStore, record::file_time},
    error::{Result, TaskError, argument, usage},
    hint::Hint,
    note,
};

/// Number of bytes to read from an object. They cover the largest age header and the first chunk.
const START_BYTES: usize = 192 << 10;

/// What an owner specifies about a grant's storage.
#[derive(Debug)]
pub struct LocationChoices {
    pub placement: Placement,
    /// Whether jobs can store their outputs there, or `None` to keep the previous grant's choice.
    pub job_outputs: Option<bool>,
}

/// Where clean rooms find the encrypted file.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a grant has only one")]
pub enum Placement {
    /// Where the previous grant says, or otherwise in the profile's store.
    AsBefore,
    /// In the profile's store, under this name.
    Object(String),
    /// In another store, under this name.
    Published(Store, String),
    /// On their host, also for later grants.
    Declined,
    /// The caller uploads the file to this location before it stores the grant. `None` is the clean room's host.
    Upload(Option<StoredFile>),
}

impl LocationChoices {
    /// Returns the storage that the grant will name.
    pub(super) fn store(&self, previous: Option<&PreviousGrant>, owner: &Owner<'_>) -> Result<Option<Store>> {
        match &self.placement {
            Placement::Declined | Placement::Upload(None) => return Ok(None),
            Placement::Published(store, _) | Placement::Upload(Some(StoredFile { store, .. })) => {
                return Ok(Some(store.clone()));
            }
            Placement::AsBefore | Placement::Object(_) => {}
        }
        let in_profile = match owner.store()? {
            Some(ProfileStore::Remote(store)) => Some(store),
            _ => None,
        };
        if matches!(self.placement, Placement::Object(_)) {
            let missing = || argument!("--object needs an S3 or Azure Blob store").then(Hint::SetStore);
            return in_profile.map(Some).ok_or_else(missing);
        }
        match previous.map(|previous| &previous.location) {
            None | Some(Location::Unspecified) => Ok(in_profile),
            Some(Location::Declined) => Ok(None),
            Some(Location::Stored(stored)) => {
                let replacement = in_profile.filter(|_| stored.store.can_upload());
                Ok(Some(replacement.unwrap_or_else(|| stored.store.clone())))
            }
            Some(Location::SignedUrl) => {
                Err(usage!("the previous grant has a URL with a query string, which cgs does not save")
                    .then(Hint::RepeatUrl))
            }
        }
    }

    /// Returns what the grant says about the owner's storage, which is the result of [`Self::store`].
    pub(super) async fn stored_file(
        &self,
        store: Option<Store>,
        data: &GrantedData<'_>,
        previous: Option<&PreviousGrant>,
    ) -> Result<Option<StoredFile>> {
        let is_writable = store.as_ref().is_some_and(Store::can_upload);
        if self.job_outputs == Some(true) && !is_writable {
            let note = note!("--job-outputs needs a grant that names an S3 or Azure Blob store").then(Hint::SetStore);
            let note = note.text(", and select the granted file in it with --object NAME");
            return Err(TaskError::noted(TaskError::Argument, note));
        }
        let Some(store) = store else { return Ok(None) };
        let file = self.find(&store, data, previous).await?;
        let was_allowed = previous.is_some_and(
            |previous| matches!(&previous.location, Location::Stored(stored) if stored.job_outputs.is_some()),
        );
        let is_allowed = is_writable && self.job_outputs.unwrap_or(was_allowed);
        if is_allowed && file.split('/').next() == Some(OUTPUT_FOLDER) {
            return Err(usage!(
                "nothing was granted, because {file} is in the folder to which clean rooms can write. Upload the file \
                 outside {OUTPUT_FOLDER}"
            ));
        }
        Ok(Some(StoredFile { job_outputs: is_allowed.then(|| store.output_location()).transpose()?, store, file }))
    }

    /// Returns the name of the object in `store` that is the granted file.
    async fn find(&self, store: &Store, data: &GrantedData<'_>, previous: Option<&PreviousGrant>) -> Result<String> {
        if let Placement::Upload(Some(upload)) = &self.placement {
            return Ok(upload.file.clone());
        }
        let names = self.candidates(data, previous);
        let mut mismatch = None;
        for file in names.iter().cloned() {
            let Some((size, start)) = store.read_start(&file, START_BYTES).await? else {
                continue;
            };
            match find_mismatch(data, size, &start)? {
                None => return Ok(file),
                Some(why) => mismatch = mismatch.or(Some(format!("{file} in {store} {why}"))),
            }
        }
        let problem = mismatch.unwrap_or_else(|| format!("{store} has no object {}", names.join(" or ")));
        let fix = if store.can_upload() {
            "Copy the granted file there, or select another object with --object NAME"
        } else {
            "Publish the granted file there, or correct --url"
        };
        Err(usage!(
            "nothing was granted, because {problem}. {fix}. If the clean room's host supplies the file, pass --no-store"
        ))
    }

    /// Returns the names under which the granted file may be stored, most likely first.
    fn candidates(&self, data: &GrantedData<'_>, previous: Option<&PreviousGrant>) -> Vec<String> {
        if let Placement::Published(_, file) | Placement::Object(file) = &self.placement {
            return vec![file.clone()];
        }
        let selected = data.selected_file.and_then(Path::file_name);
        let selected = selected.and_then(|name| name.to_str()).map(str::to_owned);
        let granted = match previous.map(|previous| &previous.location) {
            Some(Location::Stored(stored)) => Some(stored.file.clone()),
            _ => None,
        };
        let encrypted = format!("{}.age", data.name);
        selected.into_iter().chain(granted).chain([encrypted]).unique().collect()
    }

    /// Returns what the next grant needs to know about this grant's location.
    pub(super) fn to_remember(&self, stored: Option<&StoredFile>, previous: Option<&PreviousGrant>) -> Location {
        let was_declined = previous.is_some_and(|previous| matches!(previous.location, Location::Declined));
        match stored {
            Some(StoredFile { store: Store::Https { url }, .. }) if url.url().query().is_some() => Location::SignedUrl,
            Some(stored) => Location::Stored(Box::new(stored.clone())),
            None if matches!(self.placement, Placement::Declined) || was_declined => Location::Declined,
            None => Location::Unspecified,
        }
    }
}

/// Returns why clean rooms would reject an object of `size` bytes that begins with `start`.
fn find_mismatch(data: &GrantedData<'_>, size: u64, start: &[u8]) -> Result<Option<String>> {
    let opened = match Decryptor::new(data.keys, start) {
        Ok(opened) => opened,
        Err(why) => {
            return Ok(Some(format!("cannot be decrypted with {}: {why}", data.key_name())));
        }
    };
    let label = opened.label().and_then(DataLabel::from_bytes);
    let is_first = label.as_ref().is_some_and(|label| Some(label.number) == oldest_version(data.files));
    if let Some(input) = data.input.filter(|input| is_first && input.version.length() > size) {
        return Ok(Some(format!("is incomplete: it has {size} of {} bytes", input.version.length())));
    }
    let is_granted = match (data.files, data.selected_file) {
        (GrantedFiles::Since { first, .. }, _) => label
            .as_ref()
            .is_some_and(|label| label.is_of(&first.name) && label.number >= first.number && label.contract.is_none()),
        (GrantedFiles::Table(table), _) => label.as_ref().is_some_and(|label| table.check(label).is_ok()),
        // Each encryption has a random header, so two versions never begin with the same bytes.
        (GrantedFiles::Only(_), Some(path)) => {
            let mut own = Vec::new();
            let file = File::open(path).map_err(TaskError::file(path))?;
            let read = (&file).take(START_BYTES as u64).read_to_end(&mut own);
            read.and_then(|_| file.metadata()).map_err(TaskError::file(path))?.len() == size && own == start
        }
        _ => true,
    };
    Ok((!is_granted).then(|| match label {
        Some(label) => {
            format!("is not the granted version: it was encrypted as {:?} at {}", label.name, file_time(label.number))
        }
        None => "is not the granted version".to_owned(),
    }))
}
