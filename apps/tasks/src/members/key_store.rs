//! The keys that cgs keeps beside the profiles, away from the files that a member sends to others.

use std::{
    fs,
    path::{Path, PathBuf},
};

use client::Profiles;
use crypto::Certificate;

use crate::error::{Result, TaskError};

/// It is not a valid profile name, so removing a profile never deletes a key.
const DIRECTORY: &str = ".keys";

/// Returns the directory as an absolute path, because profiles refer to its files.
pub fn directory(profiles: &Profiles) -> Result<PathBuf> {
    let directory = profiles.directory().join(DIRECTORY);
    std::path::absolute(&directory).map_err(TaskError::file(&directory))
}

/// Returns the paths of the certificate and the signing key that are named `name`.
pub fn credentials(directory: &Path, name: &str) -> [PathBuf; 2] {
    ["cert", "privk"].map(|ending| directory.join(format!("{name}_{ending}.pem")))
}

/// Returns the sorted names of the certificates in the directory.
pub fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix("_cert.pem")?.to_owned())).collect();
    names.sort();
    names
}

/// Returns the ID of the member whose certificate is in `file`. A renewed certificate keeps the ID.
pub fn member_id(file: &Path) -> Option<String> {
    Some(Certificate::from_pem(&fs::read_to_string(file).ok()?).ok()?.member_id())
}

/// Returns the names of the keys whose member has no profile, such as those of a request that awaits its invitation.
pub fn unused(profiles: &Profiles) -> Result<Vec<String>> {
    let directory = directory(profiles)?;
    let member_of = |name: &String| member_id(&profiles.load(name).ok()?.member_certificate_file?);
    let members: Vec<String> = profiles.names()?.iter().filter_map(member_of).collect();
    let mut names = names(&directory);
    names.retain(|name| {
        let [certificate, key] = credentials(&directory, name);
        key.exists() && member_id(&certificate).is_some_and(|id| !members.contains(&id))
    });
    Ok(names)
}
