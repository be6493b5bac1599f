//! Detects members that renewed their keys after a backup was taken. A service that is recovered from that backup knows
//! only the previous keys.

use std::{fs, path::Path};

use client::{EarlierKey, Service, SignedWitnesses, Witness};
use crypto::Certificate;
use kv::State;
use ledger::tables;
use tasks::{hint::Hint, hint::Note, note};
use text_diff::one_line;

use crate::ActiveProfile;

/// Returns the names of the members whose certificate in the running service differs from the certificate in `backup`.
/// Returns `None` if the service does not list its members.
pub async fn renewed_since(backup: &State, service: &Service) -> Option<Vec<String>> {
    let is_renewed = |member: &&Witness| {
        let stored = backup.get(tables::MEMBERS_CERTS, member.id.as_bytes());
        stored.is_some_and(|stored| {
            Certificate::from_pem(&String::from_utf8_lossy(&stored.value)).ok()
                != Certificate::from_pem(&member.certificate).ok()
        })
    };
    let members = active_members(service).await?;
    let renewed = members.iter().filter(is_renewed);
    Some(renewed.map(|member| member.label().to_owned()).collect())
}

/// Returns a recovery drill's warning about the members from [`renewed_since`], or `None` if there are none.
pub fn drill_warning(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| {
        format!(
            "warning: {} renewed a certificate or keys after this backup was taken. A service that is recovered from \
             this backup accepts only the previous certificate, signing key and recovery key. Take a new \
             backup, and ask the members to keep their previous keys while older backups exist",
            one_line(&names.join(", "))
        )
    })
}

/// Explains how to take part in a recovery if the recovered service has a previous certificate of the caller. Returns
/// `None` otherwise, or if the service does not list its members.
pub async fn explain_to_member(service: &Service, caller: &ActiveProfile<'_>) -> Option<Note> {
    let identity = service.connection().identity().ok()?;
    let members = active_members(service).await?;
    let me = members.iter().find(|member| member.id == identity.id())?;
    let recovered = Certificate::from_pem(&me.certificate).ok()?;
    if &recovered == identity.certificate() {
        return None;
    }
    let profile = &caller.name;
    let earlier: Option<Vec<EarlierKey>> = caller.profiles.recall(profile, EarlierKey::FILE).ok()?;
    let read = |file: &Path| Certificate::from_pem(&fs::read_to_string(file).ok()?).ok();
    let mut earlier = earlier.into_iter().flatten();
    let files = match earlier.find(|key| read(&key.certificate_file).as_ref() == Some(&recovered)) {
        Some(key) => Some((key.certificate_file, key.key_file)),
        None if recovered.not_before() < identity.certificate().not_before() => None,
        // The profile is outdated, not the service.
        None => return None,
    };
    let url = service.connection().url().to_owned();
    let note = note!(
        "the service was recovered from a backup taken before you renewed your certificate, so it accepts only your \
         previous certificate and keys. Use a newer backup if there is one. Otherwise, get the recovered node's \
         service_cert.pem from its operator over a trusted channel, and take part with the previous keys"
    )
    .then(Hint::UsePreviousKeys { profile: profile.clone(), url, files });
    Some(note.text(". If the previous key was lost or stolen, tell the other members before they open the service"))
}

/// Reads the signed member list, which unauthenticated callers can read even under members-only governance.
async fn active_members(service: &Service) -> Option<Vec<Witness>> {
    let signed = SignedWitnesses::of(service).await.ok()?;
    Some(signed.verify(service.connection().service()).ok()?.members)
}
