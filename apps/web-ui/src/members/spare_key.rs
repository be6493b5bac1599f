//! Creates the viewer's spare key. The key is generated locally and downloaded for safe storage, and only then
//! registered with the service.

use agent::Session;
use axum::response::IntoResponse;
use client::{ClientError, Member, SpareKey};
use crypto::{Curve, SigningKey, encrypt_private_key};
use http::header;
use serde::Deserialize;

use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::{EmptyForm, Form},
    page::redirect_to,
    state::{PendingSpareKey, Site},
    text::file_name,
};

/// Returns whether the viewer has registered a spare key. Returns `None` on another member's page, or if the service
/// version does not support spare keys.
pub(super) async fn is_registered(visit: &PageContext, member: &Member) -> client::Result<Option<bool>> {
    if !visit.is_me(&member.id) || !member.is_active() {
        return Ok(None);
    }
    let keys = visit.service().members_keys().await?;
    let is_mine = |keys: &client::MemberKeys| keys.member_id == member.id && keys.spare_key.is_some();
    Ok(keys.map(|keys| keys.iter().any(is_mine)))
}

/// The form that generates a spare key.
#[derive(Deserialize)]
pub(crate) struct PassphraseForm {
    passphrase: String,
    again: String,
}

/// Generates a spare key and serves it as a file. The key is not registered until the user confirms that the file is
/// stored safely.
pub(super) async fn generate(visit: PageContext, Form(form): Form<PassphraseForm>) -> Result {
    let me = visit.session.member_id().map_or("member", |id| visit.names.of(id));
    download(&visit.site, me, &form)
}

/// Serves the spare key that has not been registered yet, and generates it first if necessary. `me` is the member's name.
pub(crate) fn download(site: &Site, me: &str, form: &PassphraseForm) -> Result {
    let PassphraseForm { passphrase, again } = form;
    if passphrase != again {
        let why = "The passphrases do not match. Go back and enter them again.";
        return Err(Refusal::invalid("The spare key was not created.", why));
    }
    let key = SigningKey::generate(Curve::P384).map_err(ClientError::from)?;
    let pem = key.to_pem().map_err(ClientError::from)?;
    let key = SpareKey::new(key);
    // Reuse any key that is not yet registered, so that repeated downloads all contain the same key.
    let kept = site.spare_key_or(PendingSpareKey { key, pem });
    let file = if passphrase.is_empty() {
        kept.pem.clone()
    } else {
        encrypt_private_key(&kept.pem, passphrase).map_err(ClientError::from)?
    };
    let headers = [
        (header::CONTENT_TYPE, "application/x-pem-file".to_owned()),
        (header::CACHE_CONTROL, "no-store".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}_spare_privk.pem\"", file_name(me))),
    ];
    Ok((headers, file.as_str().to_owned()).into_response())
}

/// Registers the most recently generated spare key with the service.
pub(super) async fn register(visit: PageContext, _: Form<EmptyForm>) -> Result {
    register_downloaded(&visit.site, &visit.session).await?;
    let me = visit.session.member_id().unwrap_or_default();
    Ok(redirect_to(&format!("/ui/members/{me}#spare")))
}

/// Registers the key that [`download`] served.
///
/// # Errors
/// Fails if there is no such key, or if the service refuses it.
pub(crate) async fn register_downloaded(site: &Site, session: &Session) -> Result<()> {
    let (Some(me), Some(spare)) = (session.member_id(), site.spare_key()) else {
        return Err(Refusal::changed(
            "No spare key has been created since your member agent started. Go back, create a spare key and download \
             it first.",
        ));
    };
    session.signed(|service| async move { service.name_spare_key(me, &spare.key, None).await }).await?;
    site.forget_spare_key();
    Ok(())
}
