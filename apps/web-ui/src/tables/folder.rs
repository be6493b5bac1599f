//! The form that makes a folder on this machine the profile's store, to which encrypted tables are then copied.

use std::path::PathBuf;

use axum::extract::Path;
use serde::Deserialize;
use tasks::data::owner_store::ProfileStore;

use crate::{
    context::PageContext,
    contract_tabs::Tab,
    error_page::{Refusal, Result},
    form::Form,
    page::redirect_to,
};

#[derive(Debug, Deserialize)]
pub(super) struct FolderFields {
    /// An absolute path, or an empty string to remove the store.
    folder: String,
}

pub(super) async fn choose(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(fields): Form<FolderFields>,
) -> Result {
    let back = Tab::Data.url(&contract);
    let refuse = |why: String| {
        Refusal::invalid("The folder was not changed.", why).with_next_step(back.clone(), "Back to the contract")
    };
    let (profiles, profile) = visit
        .site
        .agent
        .profile()
        .ok_or_else(|| refuse("This web UI has no profile in which to save the folder.".into()))?;
    match fields.folder.trim() {
        "" => ProfileStore::remove(&profiles, &profile)?,
        typed => ProfileStore::Folder(usable_folder(typed).map_err(refuse)?).save(&profiles, &profile)?,
    }
    Ok(redirect_to(&back))
}

/// Returns the canonical path of an existing folder in which files can be created.
fn usable_folder(typed: &str) -> Result<PathBuf, String> {
    let path = std::path::Path::new(typed);
    if !path.is_absolute() {
        return Err(format!(
            "{typed:?} is not a full path. Enter a folder on the machine that runs the web UI, such as /srv/tables."
        ));
    }
    let folder = tempfile::tempfile_in(path).and_then(|_| path.canonicalize());
    folder.map_err(|why| {
        format!("Files cannot be written to {typed}: {why}. Create or mount the folder, then try again.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_must_exist_and_have_a_full_path() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        assert_eq!(usable_folder(path), Ok(folder.path().canonicalize().unwrap()));
        assert!(usable_folder("tables").unwrap_err().contains("not a full path"));
        assert!(usable_folder(&format!("{path}/missing")).unwrap_err().contains("cannot be written"));
    }
}
