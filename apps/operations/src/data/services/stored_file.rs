//! Finds the object that a grant names, and checks that clean rooms will accept it.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use crypto::{
    age::Decryptor,
    dataset::{DataLabel, GrantedFiles},
};
use owner_services::{Endpoint, OUTPUT_FOLDER, Store, StoredFile};
use toolkit::error::{CliError, Result, argument, usage};
use workflows::owner_store::ProfileStore;

use super::{
    granted_data::GrantedData,
    previous::{Location, PreviousGrant},
};
use crate::{
    commands::data::{
        kek_options::{invalid, read_ca},
        record::file_time,
    },
    context::Context,
};

/// Number of bytes to read from an object. They cover the largest age header and the first chunk.
const START_BYTES: usize = 192 << 10;

/// The options that say where clean rooms find the encrypted file.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Storage options")]
pub(super) struct LocationOptions {
    /// Name of the encrypted file in your profile's store [default: the name of the granted file]
    #[arg(long, value_name = "NAME")]
    pub(super) object: Option<String>,
    /// HTTPS address of the encrypted file, instead of your profile's store. It can have a signature in its query
    /// string
    #[arg(long, value_name = "URL", conflicts_with = "object")]
    url: Option<String>,
    /// The CA certificate for --url, if the server is not publicly trusted
    #[arg(long, value_name = "FILE", requires = "url")]
    url_ca: Option<PathBuf>,
    /// Name no storage in the grant, so that the clean room's host must supply the file
    #[arg(long, conflicts_with_all = ["object", "url"])]
    pub(super) no_store: bool,
    /// Let jobs that you approve store their encrypted outputs in the folder job-outputs of your store. The contract's
    /// parties will see the folder's address
    #[arg(long, conflicts_with_all = ["url", "no_store", "no_job_outputs"])]
    job_outputs: bool,
    /// Withdraw a previous --job-outputs
    #[arg(long)]
    no_job_outputs: bool,
}

impl LocationOptions {
    /// Returns the storage that the grant will name.
    pub(super) fn store(&self, previous: Option<&PreviousGrant>, context: &Context) -> Result<Option<Store>> {
        if self.no_store {
            return Ok(None);
        }
        if let Some(url) = &self.url {
            let ca = read_ca(self.url_ca.as_deref())?;
            let url = Endpoint::new(&split_url(url)?.0, ca.as_deref()).map_err(invalid("--url"))?;
            return Ok(Some(Store::Https { url }));
        }
        let in_profile = match ProfileStore::load(context.profiles()?, &context.profile()?)? {
            Some(ProfileStore::Remote(store)) => Some(store),
            _ => None,
        };
        if self.object.is_some() {
            let missing = || argument!("--object needs an S3 or Azure Blob store. Set one with `cgs data store`");
            return in_profile.map(Some).ok_or_else(missing);
        }
        match previous.map(|previous| &previous.location) {
            None | Some(Location::Unspecified) => Ok(in_profile),
            Some(Location::Declined) => Ok(None),
            Some(Location::Stored(stored)) => {
                let replacement = in_profile.filter(|_| stored.store.can_upload());
                Ok(Some(replacement.unwrap_or_else(|| stored.store.clone())))
            }
            Some(Location::SignedUrl) => Err(usage!(
                "the previous grant has a URL with a query string, which cgs does not save. Pass --url again, or pass \
                 --object or --no-store"
            )),
        }
    }

    /// Returns what the grant says about the owner's storage, which is the result of [`Self::store`].
    pub(super) async fn stored_file(
        &self,
        store: Option<Store>,
        data: &GrantedData<'_>,
        previous: Option<&PreviousGrant>,
        context: &Context,
    ) -> Result<Option<StoredFile>> {
        let is_writable = store.as_ref().is_some_and(Store::can_upload);
        if self.job_outputs && !is_writable {
            return Err(argument!(
                "--job-outputs needs a grant that names an S3 or Azure Blob store. Set one with `cgs data store`, and \
                 select the granted file in it with --object NAME"
            ));
        }
        let Some(store) = store else { return Ok(None) };
        let file = self.find(&store, data, previous, context).await?;
        let was_allowed = previous.is_some_and(
            |previous| matches!(&previous.location, Location::Stored(stored) if stored.job_outputs.is_some()),
        );
        let is_allowed = is_writable && (self.job_outputs || (was_allowed && !self.no_job_outputs));
        if is_allowed && file.split('/').next() == Some(OUTPUT_FOLDER) {
            return Err(usage!(
                "nothing was granted, because {file} is in the folder to which clean rooms can write. Upload the file \
                 outside {OUTPUT_FOLDER}"
            ));
        }
        Ok(Some(StoredFile {
            job_outputs: is_allowed.then(|| store.output_location()).transpose()?,
            store,
            file,
        }))
    }

    /// Returns the name of the object in `store` that is the granted file.
    async fn find(
        &self,
        store: &Store,
        data: &GrantedData<'_>,
        previous: Option<&PreviousGrant>,
        context: &Context,
    ) -> Result<String> {
        let names = self.candidates(data, previous)?;
        let mut mismatch = None;
        for file in names.iter().cloned() {
            let found = store.read_start(&file, START_BYTES).await?;
            // A table can be published before its first file is encrypted.
            if data.lacks_file() {
                return Ok(file);
            }
            let Some((size, start)) = found else {
                continue;
            };
            match find_mismatch(data, size, &start)? {
                None => return Ok(file),
                Some(why) => mismatch = mismatch.or(Some(format!("{file} in {store} {why}"))),
            }
        }
        let problem = mismatch.unwrap_or_else(|| format!("{store} has no object {}", names.join(" or ")));
        let fix = if store.can_upload() {
            "Upload the granted file with `cgs data upload FILE`, or select another object with --object NAME"
        } else {
            "Publish the granted file there, or correct --url"
        };
        Err(usage!(
            "nothing was granted, because {problem}. {}. If the clean room's host supplies the file, pass --no-store",
            context.complete(fix)
        ))
    }

    /// Returns the names under which the granted file may be stored, most likely first.
    fn candidates(&self, data: &GrantedData<'_>, previous: Option<&PreviousGrant>) -> Result<Vec<String>> {
        if let Some(url) = &self.url {
            return Ok(vec![split_url(url)?.1]);
        }
        if let Some(object) = &self.object {
            return Ok(vec![object.clone()]);
        }
        let selected = data.selected_file.and_then(Path::file_name);
        let selected = selected.and_then(|name| name.to_str()).map(str::to_owned);
        let granted = match previous.map(|previous| &previous.location) {
            Some(Location::Stored(stored)) => Some(stored.file.clone()),
            _ => None,
        };
        let newest = data.record.newest(data.name).map(|label| label.name);
        let encrypted = format!("{}.age", newest.as_deref().unwrap_or(data.name));
        let mut names = Vec::new();
        for name in selected.into_iter().chain(granted).chain([encrypted]) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Returns what the next grant needs to know about this grant's location.
    pub(super) fn to_remember(&self, stored: Option<&StoredFile>, previous: Option<&PreviousGrant>) -> Location {
        let was_declined = previous.is_some_and(|previous| matches!(previous.location, Location::Declined));
        match stored {
            Some(StoredFile {
                store: Store::Https { url },
                ..
            }) if url.url().query().is_some() => Location::SignedUrl,
            Some(stored) => Location::Stored(Box::new(stored.clone())),
            None if self.no_store || was_declined => Location::Declined,
            None => Location::Unspecified,
        }
    }
}

/// Splits a file's URL into its folder's URL, which keeps the query string, and the file's name.
fn split_url(url: &str) -> Result<(String, String)> {
    let endpoint = Endpoint::new(url, None).map_err(invalid("--url"))?;
    let mut folder = endpoint.url().clone();
    let (path, file) = endpoint.url().path().rsplit_once('/').unwrap_or_default();
    if file.is_empty() || file.contains('%') {
        return Err(argument!(
            "--url: {endpoint} must end with the name of the encrypted file, without spaces or other escaped characters"
        ));
    }
    folder.set_path(path);
    Ok((folder.into(), file.to_owned()))
}

/// Returns why clean rooms would reject an object of `size` bytes that begins with `start`.
fn find_mismatch(data: &GrantedData<'_>, size: u64, start: &[u8]) -> Result<Option<String>> {
    let opened = match Decryptor::new(data.keys, start) {
        Ok(opened) => opened,
        Err(why) => {
            return Ok(Some(format!(
                "cannot be decrypted with {}: {why}",
                data.key_path.display()
            )));
        }
    };
    let label = opened.label().and_then(DataLabel::from_bytes);
    let is_granted = match (data.files, data.selected_file) {
        (GrantedFiles::Since { first, .. }, _) => label
            .as_ref()
            .is_some_and(|label| label.is_of(&first.name) && label.number >= first.number && label.contract.is_none()),
        (GrantedFiles::Table(table), _) => label.as_ref().is_some_and(|label| table.check(label).is_ok()),
        // Each encryption has a random header, so two versions never begin with the same bytes.
        (GrantedFiles::Only(_), Some(path)) => {
            let mut own = Vec::new();
            let file = File::open(path).map_err(CliError::file(path))?;
            let read = (&file).take(START_BYTES as u64).read_to_end(&mut own);
            read.and_then(|_| file.metadata()).map_err(CliError::file(path))?.len() == size && own == start
        }
        _ => true,
    };
    Ok((!is_granted).then(|| match label {
        Some(label) => format!(
            "is not the granted version: it was encrypted as {:?} at {}",
            label.name,
            file_time(label.number)
        ),
        None => "is not the granted version".to_owned(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_url_keeps_its_query_string_out_of_the_file_name() {
        let (folder, file) = split_url("https://store.example/a/patients.age?sig=x/y").unwrap();
        assert_eq!((&*folder, &*file), ("https://store.example/a?sig=x/y", "patients.age"));
        let refused = split_url("https://store.example/a/?sig=hunter2").unwrap_err();
        assert!(!refused.to_string().contains("hunter2"), "{refused}");
    }
}
