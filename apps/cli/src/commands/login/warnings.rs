//! Warnings about a profile's credentials.

use std::path::Path;

use client::Profile;
use signer::KeyReference;

use crate::context::Context;

pub(super) fn warn_if_anonymous(member: Option<&str>, profile: &Profile, context: &Context) {
    if member.is_none() && profile.token_file.is_none() {
        context.note(
            "warning: this profile has no credentials, so it can read only public information. To log in as a \
             member, pass --member-cert and --member-key. Users can also log in with --token-file",
        );
    }
}

/// Warns if the profile's key file or token file is readable by other users.
pub(super) fn warn_if_secrets_readable(profile: &Profile, context: &Context) {
    for secret in [&profile.member_key_file, &profile.token_file].into_iter().flatten() {
        warn_if_readable(secret, context);
    }
}

fn warn_if_readable(key: &Path, context: &Context) {
    use std::os::unix::fs::PermissionsExt;
    let reference = KeyReference::parse(key).and_then(Result::ok);
    let key = match &reference {
        Some(KeyReference::Token(token)) => token.pin_file().unwrap_or(key),
        _ => key,
    };
    let mode = std::fs::metadata(key).map_or(0, |metadata| metadata.permissions().mode());
    if mode & 0o077 != 0 {
        context.note(format!(
            "warning: {} is readable by other users. To fix this, run: chmod 600 {}",
            key.display(),
            crypto::shell_path(key)
        ));
    }
}
