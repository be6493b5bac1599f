//! The storage to which a member uploads its encrypted files, and what the service needs before a grant can name it.

use std::{
    fs::{File, Permissions},
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use client::{ClientError, Profiles, Service};
use crypto::age::{AgeError, Decryptor};
use owner_services::{EarlierVersions, OwnerError, Store, StoredFile};
use protocol::owner_access::OwnerIdentity;
use serde::{Deserialize, Serialize};

use crate::{error::TaskError, hint::Hint, hint::Note};

/// The store has its own file in the profile's directory, because older cgs versions reject unknown profile fields.
const STORE_FILE: &str = "store.json";

/// Number of bytes copied to a folder between two progress reports.
const COPY_BYTES: u64 = 8 << 20;

/// The storage that a profile uploads to. It contains addresses and IDs, but no credentials.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::large_enum_variant, reason = "a program holds one store")]
pub enum ProfileStore {
    /// Storage that clean rooms read in place, because the member's grants name it.
    Remote(Store),
    /// A folder on this machine. Grants do not name it, so the clean room's host must supply the files.
    #[display("{}", _0.display())]
    Folder(PathBuf),
}

/// The reason why a file was not uploaded.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The file may contain plaintext, or no clean room could decrypt it.
    #[error("{} was not uploaded: {why}", file.display())]
    NotEncrypted { file: PathBuf, why: AgeError },
    /// The name could refer to a location outside the store.
    #[error("{0:?} is not a valid object name. Use a relative path such as patients.csv.age or 2026/patients.csv.age")]
    Name(String),
    /// The file could not be read, or its copy could not be written.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The storage refused the upload or could not be reached.
    #[error(transparent)]
    Store(#[from] OwnerError),
    /// The copy in a folder has another size than the file.
    #[error("{name} did not arrive completely: the store has {found} of its {expected} bytes. Upload it again")]
    Incomplete { name: String, found: u64, expected: u64 },
}

impl ProfileStore {
    /// Returns a profile's store, or `None` if it has none.
    ///
    /// # Errors
    /// See [`Profiles::recall`].
    pub fn load(profiles: &Profiles, profile: &str) -> client::Result<Option<Self>> {
        profiles.recall(profile, STORE_FILE)
    }

    /// Makes this the profile's store.
    ///
    /// # Errors
    /// See [`Profiles::remember`].
    pub fn save(&self, profiles: &Profiles, profile: &str) -> client::Result<()> {
        profiles.remember(profile, STORE_FILE, self)
    }

    /// Removes a profile's store, but none of the files in it.
    pub fn remove(profiles: &Profiles, profile: &str) -> client::Result<()> {
        profiles.forget(profile, STORE_FILE)
    }

    /// Returns the location that a grant gives for the object `name`, or `None` for a folder.
    pub fn stored_file(&self, name: &str) -> Option<StoredFile> {
        match self {
            Self::Remote(store) => Some(StoredFile { store: store.clone(), file: name.to_owned(), job_outputs: None }),
            Self::Folder(_) => None,
        }
    }

    /// Returns the size of the object `name`, or `None` if the store has no such object.
    pub async fn size_of(&self, name: &str) -> Result<Option<u64>, OwnerError> {
        match self {
            Self::Remote(store) => store.size_of(name).await,
            Self::Folder(folder) => Ok(folder.join(name).metadata().ok().map(|found| found.len())),
        }
    }

    /// Deletes the object `name`, if it exists, and the subfolder that this leaves empty.
    pub async fn delete(&self, name: &str) -> Result<EarlierVersions, UploadError> {
        let folder = match self {
            Self::Remote(store) => return Ok(store.delete(name).await?),
            Self::Folder(folder) => folder,
        };
        check_object_name(name)?;
        let path = folder.join(name);
        if let Err(source) = std::fs::remove_file(&path)
            && source.kind() != io::ErrorKind::NotFound
        {
            return Err(UploadError::File { path, source });
        }
        if let Some((subfolder, _)) = name.rsplit_once('/') {
            // This fails unless the subfolder is empty.
            let _ = std::fs::remove_dir(folder.join(subfolder));
        }
        Ok(EarlierVersions::NotReported)
    }

    /// Uploads an encrypted file as the object `name`, which it replaces, and checks that the whole file arrived.
    /// Returns the size in bytes. `progress` receives the number of bytes sent so far.
    pub async fn upload(
        &self,
        name: &str,
        file: &Path,
        progress: impl Fn(u64) + Send + Sync,
    ) -> Result<u64, UploadError> {
        let expected = encrypted_size(file)?;
        let folder = match self {
            Self::Remote(store) => return Ok(store.upload(name, file, progress).await?),
            Self::Folder(folder) => folder,
        };
        check_object_name(name)?;
        let target = folder.join(name);
        let copied = copy(file, &target, progress).await;
        let found = copied.map_err(|source| UploadError::File { path: target, source })?;
        if found == expected {
            return Ok(expected);
        }
        let name = name.to_owned();
        Err(UploadError::Incomplete { name, found, expected })
    }
}

/// Downloads the encrypted output `file` from the folder `location` in an owner's store, with the member's own
/// credentials. `store` is the store in the member's profile. Returns the file's size.
///
/// # Errors
/// See [`owner_services::download_output`].
pub async fn download_output(
    store: Option<&ProfileStore>,
    location: &str,
    file: &str,
    max_bytes: u64,
    to: &mut (impl io::Write + Send),
) -> Result<u64, OwnerError> {
    let own_store = match store {
        Some(ProfileStore::Remote(store)) => Some(store),
        _ => None,
    };
    owner_services::download_output(own_store, location, file, max_bytes, to).await
}

/// Checks that `name` is a relative path that stays within a folder.
fn check_object_name(name: &str) -> Result<(), UploadError> {
    let is_plain = |segment: &str| !matches!(segment, "" | "." | "..") && !segment.contains(char::is_control);
    if name.split('/').all(is_plain) {
        return Ok(());
    }
    Err(UploadError::Name(name.to_owned()))
}

/// Returns the size of a regular file that starts with a complete age header.
fn encrypted_size(file: &Path) -> Result<u64, UploadError> {
    let unreadable = |source| UploadError::File { path: file.to_owned(), source };
    let found = file.metadata().map_err(unreadable)?;
    if !found.is_file() {
        return Err(unreadable(io::Error::other("not a regular file")));
    }
    // Without a key, a well-formed header is reported as belonging to another key.
    match Decryptor::new(&[], File::open(file).map_err(unreadable)?) {
        Ok(_) | Err(AgeError::OtherKey) => Ok(found.len()),
        Err(AgeError::Io(source)) => Err(unreadable(source)),
        Err(why) => Err(UploadError::NotEncrypted { file: file.to_owned(), why }),
    }
}

/// Replaces `target` atomically, so that a clean room never reads half a file. Returns the size of the copy.
async fn copy(file: &Path, target: &Path, progress: impl Fn(u64)) -> io::Result<u64> {
    let folder = target.parent().unwrap_or(target);
    std::fs::create_dir_all(folder)?;
    // The file holds only ciphertext, and the clean room may run as another user.
    let (output, partial) =
        tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(folder)?.into_parts();
    let files = Arc::new((File::open(file)?, output));
    let mut sent = 0;
    loop {
        let files = files.clone();
        let piece = tokio::task::spawn_blocking(move || {
            let (input, output) = &*files;
            match io::copy(&mut input.take(COPY_BYTES), &mut &*output)? {
                0 => output.sync_all().map(|()| 0),
                copied => Ok(copied),
            }
        });
        match piece.await?? {
            0 => break,
            copied => sent += copied,
        }
        progress(sent);
    }
    partial.persist(target)?;
    Ok(target.metadata()?.len())
}

/// Something that the service needs before it issues tokens for an owner's key service or storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingStep {
    /// What the service lacks.
    pub problem: &'static str,
    /// The step that supplies it.
    pub fix: Hint,
}

const UPGRADE: MissingStep = MissingStep {
    problem: "not all nodes run a cgs version that issues tokens for an owner's services",
    fix: Hint::UpgradeNodes,
};

const ENABLE: MissingStep = MissingStep { problem: "ID tokens are not enabled", fix: Hint::EnableTokens };

const GENERATE_KEY: MissingStep =
    MissingStep { problem: "the token signing key has not been generated", fix: Hint::GenerateTokenKey };

const SET_ISSUER: MissingStep =
    MissingStep { problem: "the members have not voted for an issuer URL", fix: Hint::SetIssuer };

/// The reason why a contract's clean rooms cannot sign in to an owner's services.
#[derive(Debug, thiserror::Error)]
pub enum OwnerTokenError {
    /// A request to the service failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The service is not set up to issue the tokens.
    #[error("{}", list_steps(.0))]
    NotReady(Vec<MissingStep>),
}

impl From<OwnerTokenError> for TaskError {
    fn from(error: OwnerTokenError) -> Self {
        match error {
            OwnerTokenError::Client(why) => why.into(),
            OwnerTokenError::NotReady(steps) => Self::noted(Self::Usage, list_steps(&steps)),
        }
    }
}

/// Says what keeps clean rooms from signing in to an owner's services, with one line for each step.
pub fn list_steps(steps: &[MissingStep]) -> Note {
    let head = Note::new("clean rooms cannot sign in to your key service or storage yet:");
    steps
        .iter()
        .fold(head, |note, step| note.text("\n  ").text(step.problem).text(". To fix this: ").hint(step.fix.clone()))
}

/// Returns the issuer and subjects of the tokens for the caller's services, and what the service still lacks. The
/// subjects are `None` until the contract is accepted.
///
/// # Errors
/// Returns [`OwnerTokenError::NotReady`] only if the service is too old to issue the tokens.
pub async fn owner_tokens(
    service: &Service,
    contract: &str,
) -> Result<(Option<OwnerIdentity>, Vec<MissingStep>), OwnerTokenError> {
    let identity = match service.owner_identity(contract).await {
        Ok(identity) => Some(identity),
        Err(why) if why.code() == Some("ContractNotFound") => service.contract(contract).await.map(|_| None)?,
        Err(ClientError::Refused { status: 404, .. }) => return Err(OwnerTokenError::NotReady(vec![UPGRADE])),
        Err(why) => return Err(why.into()),
    };
    let issuer = service.issuer().await?;
    let known = identity.as_ref();
    let steps = [
        (UPGRADE, known.is_some_and(|identity| !identity.is_reserved)),
        (ENABLE, !issuer.enabled),
        (GENERATE_KEY, issuer.enabled && known.is_some_and(|identity| !identity.has_signing_key)),
        (SET_ISSUER, known.map_or(&issuer.issuer_url, |identity| &identity.issuer).is_none()),
    ];
    let missing = steps.into_iter().filter_map(|(step, is_missing)| is_missing.then_some(step));
    Ok((identity, missing.collect()))
}

/// Like [`owner_tokens`], but fails if the service lacks anything.
pub async fn require_owner_tokens(service: &Service, contract: &str) -> Result<Option<OwnerIdentity>, OwnerTokenError> {
    match owner_tokens(service, contract).await? {
        (identity, missing) if missing.is_empty() => Ok(identity),
        (_, missing) => Err(OwnerTokenError::NotReady(missing)),
    }
}
