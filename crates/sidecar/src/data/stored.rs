//! Finds the encrypted file in the storage that an owner's grant names.

use owner_services::StoreClient;

use super::{
    EncryptedFile, NOT_FOUND,
    remote::{RemoteFile, Source},
};
use crate::{Result, SidecarError};

/// Returns the file at `path` in the storage of the member `owner`. The client refuses a path that would leave the
/// granted folder.
pub(super) async fn find(client: StoreClient, owner: &str, path: &str) -> Result<EncryptedFile> {
    let owner = owner.to_owned();
    let file = RemoteFile::find(Source::Store { client, owner }, path).await?;
    file.map(EncryptedFile::Remote)
        .ok_or_else(|| SidecarError::input(NOT_FOUND, format!("The file {path} was not found.")))
}
