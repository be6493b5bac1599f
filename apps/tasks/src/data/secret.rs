//! Stores a secret, and explains a conflict with the stored value.

use client::{ChangeKind, ClientError, SecretOptions, Service};
use text_diff::one_line;

use crate::error::{Result, TaskError};

/// Stores a secret with the given options and returns its ID.
pub async fn store_with(
    contract: &str,
    name: &str,
    value: &str,
    options: SecretOptions,
    service: &Service,
) -> Result<String> {
    let stored = service.put_secret_with(contract, name, value, options).await;
    stored.map_err(|why| explain_conflict(contract, name, why))
}

fn explain_conflict(contract: &str, name: &str, why: ClientError) -> TaskError {
    match why {
        ClientError::Refused { code, .. } if code == "SecretExists" => TaskError::Conflict(format!(
            "nothing was stored, because your secret {} already exists in {contract} with a different value. Use \
             --replace to overwrite it, or choose another name to keep both. If you overwrite it, clean rooms will \
             no longer be able to decrypt data that needs the old value",
            one_line(name)
        )),
        why => why.into(),
    }
}

/// Returns the transaction that last wrote a secret. Wrapping is randomised and a URL can expire, so the value of a
/// previous grant cannot always be rebuilt and compared.
pub(super) async fn last_change(contract: &str, secret_id: &str, service: &Service) -> Result<Option<String>> {
    let kind = ChangeKind::Secrets(contract.to_owned());
    let changes = service.changes_to(&kind, &[secret_id]).await?;
    Ok(changes.into_iter().next().map(|change| change.transaction_id))
}

/// Returns the contract that has replaced `contract`, and has inherited its secrets.
pub(super) async fn successor(contract: &str, service: &Service) -> Result<Option<String>> {
    // A contract has no terms until it is accepted.
    Ok(crate::if_found(service.contract_terms(contract).await)?.and_then(|terms| terms.replaced_by))
}

/// A secret that was passed as an argument. Its `Debug` output omits the value.
#[derive(Clone)]
pub struct SecretArgument(pub crypto::Zeroizing<String>);

impl From<String> for SecretArgument {
    fn from(value: String) -> Self {
        Self(crypto::Zeroizing::new(value))
    }
}

impl std::fmt::Debug for SecretArgument {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Typed")
    }
}
