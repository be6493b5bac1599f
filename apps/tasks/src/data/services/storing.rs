//! Stores a grant without replacing another key by accident.

use client::{SecretOptions, Service};
use crypto::dataset::{DataGrant, GrantedFiles};
use owner_services::Grant;

use super::granted_data::GrantedData;
use crate::{
    data::secret::store_with,
    error::{Result, TaskError},
};

/// Stores the grant `text`. An existing grant of the same key is replaced if it allows the same files or any file.
/// Any other grant is replaced only with `--replace`.
pub(super) async fn store(
    data: &GrantedData<'_>,
    text: &str,
    grant: &Grant,
    options: SecretOptions,
    service: &Service,
) -> Result<String> {
    let GrantedData { contract, name, key_file, .. } = data;
    let refused = match store_with(contract, name, text, options, service).await {
        // The comparison below sends the key to the service, which must never see a key that a key service holds.
        Err(why @ TaskError::Conflict(_)) if grant.key.is_none() => why,
        settled => return settled,
    };
    // The service never reveals a secret, but it does report whether a value equals the stored value. Use that to
    // detect a grant of this key. An older cgs version may have made the same grant, without the file's version.
    for earlier in [DataGrant::write(key_file, &GrantedFiles::Any), grant.write(key_file, data.files)?] {
        match store_with(contract, name, &earlier, options.replace(false), service).await {
            Err(TaskError::Conflict(_)) => {}
            Err(why) => return Err(why),
            Ok(_) => return store_with(contract, name, text, options.replace(true), service).await,
        }
    }
    Err(refused)
}
