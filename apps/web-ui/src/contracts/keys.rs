//! Stores a member's data key for use by a contract's clean rooms.

use askama::Template;
use axum::extract::Path;
use base64::prelude::*;
use client::ClientError;
use crypto::{ExposedKey, Zeroizing};
use http::StatusCode;
use workflows::TextKind;

use crate::{
    context::PageContext,
    drafts::TextPages as _,
    error_page::Result,
    form::MultipartForm,
    page::{PageLayout, Section, page_with, redirect_to},
    text::segment,
};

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
}

/// Stores a data key. The key is sent only to the service and is never displayed again.
pub(super) async fn store(visit: PageContext, Path(id): Path<String>, form: MultipartForm) -> Result {
    let name = form.text("name").trim().to_owned();
    let is_replacing = !form.text("replace").is_empty();
    let may_be_private_key = !form.text("private").is_empty();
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
        };
        Ok(page_with(StatusCode::UNPROCESSABLE_ENTITY, &storing))
    };
    // Check that the contract exists. The service accepts keys for unknown contracts, where no clean room would find
    // them.
    visit.service().contract(&id).await?;
    let value = match secret_value(&form) {
        Ok(value) => value,
        Err(why) => return again(why, false, may_be_private_key),
    };
    if name.is_empty() {
        let problem = "Enter a name for the key. Clean rooms request the key by this name.";
        return again(problem.into(), false, may_be_private_key);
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
    let sent = visit.session.signed(|service| async move {
        if is_replacing {
            service.put_secret(&contract, &stored, &value).await
        } else {
            service.put_new_secret(&contract, &stored, &value).await
        }
    });
    match sent.await {
        Ok(_) => {
            let back = format!("{}?stored={}#secrets", TextKind::Contract.address(&id), segment(&name));
            Ok(redirect_to(&back))
        }
        Err(why) if why.code().as_deref() == Some("SecretExists") => {
            let problem = "You have already stored a different key with this name. If you replace it, clean rooms \
                 will no longer be able to decrypt data that was encrypted with the old key.";
            again(problem.into(), true, may_be_private_key)
        }
        Err(why) => again(crate::error_page::user_message(&why), false, may_be_private_key),
    }
}

/// Returns whether a value is a private key other than a data decryption key.
fn is_private_key(value: &str) -> bool {
    let found = ExposedKey::find(value.as_bytes());
    found.is_some_and(|key| !key.is_of_data())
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
