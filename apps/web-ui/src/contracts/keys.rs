//! Stores a member's data key for use by a contract's clean rooms.

use std::collections::BTreeSet;

use askama::{Template, filters::Safe};
use axum::extract::Path;
use base64::prelude::*;
use client::{ClientError, SecretOptions};
use crypto::{
    ExposedKey, Zeroizing,
    dataset::{DataGrant, GrantedFiles},
};
use http::StatusCode;
use protocol::owner_access::OwnGrant;
use tasks::TextKind;

use crate::{
    context::PageContext,
    error_page::{Result, stop_if_blocked, user_message},
    form::MultipartForm,
    host_permission::{self, HostPermission},
    own_grant::own_grant,
    page::{PageLayout, Section, page_with, redirect_to},
    risks::deposit_notice,
    text::segment,
    text_pages::TextPages as _,
};

const ROWS: &str = "This looks like the rows of a table, not a key. The service would store them permanently, and a \
    recovery quorum could read them. Provide the file on the Data tab instead. If you do mean to store these \
    rows, choose them again and tick the box to confirm.";

const UNPINNED: &str = "A key alone does not identify a file, so the host could supply an outdated file, and jobs \
    cannot read the data. Provide the file on the Data tab instead. To store the key anyway, choose it again and tick \
    the box.";

/// The key upload form, shown again with a validation error.
#[derive(Template)]
#[template(path = "contracts/store.html")]
struct ContractsKeysPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    address: String,
    name: &'a str,
    problem: String,
    /// Whether a different secret with this name already exists.
    is_taken: bool,
    /// Whether the value may be a private key used for signing or authentication.
    is_private_key: bool,
    /// Whether the user confirmed that storing a private key is intended.
    is_meant: bool,
    /// Whether the value looks like the rows of a table.
    is_table: bool,
    /// Whether the value is a data key without a file version.
    is_unpinned: bool,
    risks: Safe<String>,
    host: &'a HostPermission,
}

/// Stores a data key. The key is sent only to the service and is never displayed again.
pub(super) async fn store(visit: PageContext, Path(id): Path<String>, form: MultipartForm) -> Result {
    let name = form.text("name").trim().to_owned();
    let is_replacing = !form.text("replace").is_empty();
    let may_be_private_key = !form.text("private").is_empty();
    // Check that the contract exists. The service accepts keys for unknown contracts, where no clean room would find
    // them.
    visit.service().contract(&id).await?;
    let mut host = HostPermission::read(visit.service(), &id).await?;
    let choice = host.choose(form.text(host_permission::FIELD));
    let value = secret_value(&form);
    let is_table = value.as_ref().is_ok_and(|value| looks_like_rows(value));
    let is_unpinned =
        value.as_ref().is_ok_and(|value| DataGrant::read(value).is_ok_and(|grant| grant.files == GrantedFiles::Any));
    let risks = deposit_notice(&visit, &id).await?;
    let again = |problem: String, is_taken: bool, is_private_key: bool| {
        let storing = ContractsKeysPage {
            frame: visit.frame(Section::Contracts),
            contract: &id,
            address: TextKind::Contract.address(&id),
            name: &name,
            problem,
            is_taken,
            is_private_key,
            is_meant: may_be_private_key,
            is_table,
            is_unpinned,
            risks,
            host: &host,
        };
        Ok(page_with(StatusCode::UNPROCESSABLE_ENTITY, &storing))
    };
    if let Err(why) = choice {
        return again(why.into(), false, may_be_private_key);
    }
    let value = match value {
        Ok(value) => value,
        Err(why) => return again(why, false, may_be_private_key),
    };
    if name.is_empty() {
        let problem = "Enter a name for the key. Clean rooms request the key by this name.";
        return again(problem.into(), false, may_be_private_key);
    }
    if is_table && form.text("rows").is_empty() {
        return again(ROWS.into(), false, may_be_private_key);
    }
    if is_unpinned && form.text("any").is_empty() {
        return again(UNPINNED.into(), false, may_be_private_key);
    }
    if is_private_key(&value) {
        match visit.service().check_secret(&value).await {
            Err(ClientError::MemberKey { owner }) => {
                let problem = format!(
                    "This is the private key for the member {owner}, and anyone who holds it can act as that \
                     organisation. Choose the key that your data is encrypted with."
                );
                return again(problem, false, false);
            }
            checked => checked?,
        }
        if !may_be_private_key {
            let problem = "This looks like a private key used for signing or authentication, not a data key. Clean \
                 rooms would receive it, and if the service runs without a TEE, its host could read it. Choose the \
                 key that your data is encrypted with. If you do mean to store this key, choose it again and tick \
                 the box to confirm.";
            return again(problem.into(), false, true);
        }
    }
    let contract = id.clone();
    let stored = name.clone();
    crate::user::describe_signature(&format!("store the key {name} in {id}{}", host.intent_suffix()));
    host.declare(visit.service(), &id, &name).await?;
    let options = SecretOptions::default().replace(is_replacing).allow_trusted_host(host.is_allowed);
    let sent = visit
        .session
        .signed(|service| async move { service.put_secret_with(&contract, &stored, &value, options).await });
    match sent.await {
        Ok(_) => {
            let back = format!("{}/data?stored={}", TextKind::Contract.address(&id), segment(&name));
            Ok(redirect_to(&back))
        }
        Err(why) if why.code().as_deref() == Some("SecretExists") => {
            again(replacement_warning(&own_grant(visit.service(), &id, &name).await?), true, may_be_private_key)
        }
        Err(why) => {
            stop_if_blocked(&why, &id)?;
            again(user_message(&why), false, may_be_private_key)
        }
    }
}

/// Explains what is lost by replacing the stored key that `grant` describes.
fn replacement_warning(grant: &OwnGrant) -> String {
    let mut warning = "You have already stored a different key with this name. If you replace it, clean rooms will no \
         longer be able to decrypt data that was encrypted with the old key."
        .to_owned();
    if grant.has_key_service {
        warning += " Your key service holds the old key, but the service would hold the new key.";
    }
    if let Some(file) = &grant.file {
        warning = format!("{warning} Clean rooms would also no longer read {file} from your storage.");
    }
    warning
}

/// Returns whether a value is a private key other than a data decryption key.
fn is_private_key(value: &str) -> bool {
    let found = ExposedKey::find(value.as_bytes());
    found.is_some_and(|key| !key.is_of_data())
}

/// Returns whether a value begins with several lines that have the same number of columns.
fn looks_like_rows(value: &str) -> bool {
    const SAMPLE_LINES: usize = 3;
    let lines: Vec<&str> = value.lines().take(SAMPLE_LINES).collect();
    let has_columns = |separator: char| {
        let counts: BTreeSet<usize> = lines.iter().map(|line| line.matches(separator).count()).collect();
        counts.len() == 1 && !counts.contains(&0)
    };
    lines.len() == SAMPLE_LINES && !value.starts_with(['{', '[']) && [',', ';', '\t'].into_iter().any(has_columns)
}

/// Returns the secret to store, from either the text field or the uploaded file. Binary files are base64-encoded, as
/// clean rooms expect.
fn secret_value(form: &MultipartForm) -> Result<Zeroizing<String>, String> {
    let typed = form.text("value");
    let file = form.file("file").map(|file| file.content.as_ref()).unwrap_or_default();
    match (typed.is_empty(), file) {
        (true, []) => Err("Choose a key file or paste the key.".into()),
        (false, [_, ..]) => Err("Choose a key file or paste the key, but not both.".into()),
        (false, []) => Ok(Zeroizing::new(typed.to_owned())),
        (true, file) => Ok(Zeroizing::new(match std::str::from_utf8(file) {
            Ok(text) => text.to_owned(),
            Err(_) => BASE64_STANDARD.encode(file),
        })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_told_from_keys() {
        for rows in ["a,b\n1,2\n3,4\n", "a;b\r\n1,5;2\r\n3;4", "a\tb\n1\t2\n3\t4"] {
            assert!(looks_like_rows(rows), "{rows}");
        }
        let age = "# created: today\n# public key: age1x\nAGE-SECRET-KEY-1X\n";
        for key in [age, "a,b", "{\"a\": 1,\n\"b\": 2,\n\"c\": 3,\n\"d\": 4}"] {
            assert!(!looks_like_rows(key), "{key}");
        }
    }
}
