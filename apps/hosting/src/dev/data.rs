//! Provides the data of `cgs dev --data` as its owner would.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use tabular::typed::{Input, is_table};
use tasks::{
    data::{
        copy::IoLocation,
        folder::{Folder, pack},
    },
    error::{Result, TaskError},
    new_file::{InterruptibleWork, temporary_directory},
};

use super::{CONTRACT, DevOptions, options::OwnedArgument};
use crate::local_service::{run_cgs, utf8};

/// Runs `cgs data provide` with the owner's profile below `place`, which writes the encrypted files to `store`.
pub(super) fn provide(data: &OwnedArgument<PathBuf>, args: &DevOptions, place: &Path, store: &Path) -> Result {
    let is_imported = args.jobs && is_table(&Input::path(&data.value, false));
    let profiles = place.join("profiles");
    let owner = ["--profile-dir", utf8(&profiles)?, "--profile", &data.owner];
    let form = if is_imported { "--table" } else { "--raw" };
    let command = [owner.as_slice(), &["data", "provide", CONTRACT, form, "--name", &data.name, "--to"]].concat();
    if is_imported || args.parts || !data.value.is_dir() {
        return run_cgs(&command, &[store, data.value.as_path()]).map(drop);
    }
    let directory = temporary_directory("cgs-dev-")?;
    let archive = directory.path().join("data.tar");
    let mut file = File::create_new(&archive).map_err(TaskError::file(&archive))?;
    let location = IoLocation::File(archive.clone());
    pack(&Folder::new(&data.value, false)?, (&mut file, &location), &InterruptibleWork::default())?;
    run_cgs(&command, &[store, archive.as_path()]).map(drop)
}
