//! Handles profiles that still refer to a certificate that has since been renewed.

use std::path::Path;

use client::{Member, Profile};
use crypto::{Certificate, shell_path, shell_word};
use signer::KeyReference;

/// Returns the `cgs login` command that switches a profile to a different certificate and key.
pub(crate) fn login_command(profile: &str, url: &str, certificate: &Path, key: &Path) -> String {
    format!(
        "cgs login {profile} --url {url} --member-cert {} --member-key {}",
        shell_path(certificate),
        shell_path(key)
    )
}

/// Strips the numeric suffix that a renewal adds to a name, for example `ada-2` becomes `ada`.
pub(crate) fn without_number(name: &str) -> &str {
    let numbered = name.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok());
    numbered.map_or(name, |(base, _)| base)
}

/// For a member that the service does not recognise, explains that its certificate was renewed, if the new files are
/// found next to the old ones.
///
/// A renewal does not update profiles in other profile directories, and updates none if the machine stopped part-way
/// through.
pub(crate) fn explain_renewed_files(name: &str, profile: &Profile, members: &[Member]) -> Option<String> {
    const MAX_RENEWALS: u32 = 100;
    let earlier = profile.member_certificate_file.as_deref()?;
    let base = without_number(earlier.file_name()?.to_str()?.strip_suffix("_cert.pem")?);
    let read = |file: &Path| Certificate::from_pem(&std::fs::read_to_string(file).ok()?).ok();
    // Find the renewed certificate through the member ID rather than by file name alone, because other members' files
    // can have the same naming pattern.
    let id = read(earlier)?.member_id();
    let me = members.iter().find(|member| member.id == id)?;
    let present = Certificate::from_pem(&me.certificate).ok()?;
    let file = |number: u32, ending: &str| earlier.with_file_name(format!("{base}-{number}_{ending}.pem"));
    let number = (2..=MAX_RENEWALS).rev().find(|number| read(&file(*number, "cert")).as_ref() == Some(&present))?;
    let key = Some(file(number, "privk")).filter(|key| key.exists());
    let key = key.or_else(|| profile.member_key_file.clone())?;
    Some(format!(
        "Your certificate was renewed, but this profile still uses the previous one. To switch to the new files, \
         run: {}",
        login_command(name, &profile.url, &file(number, "cert"), &key)
    ))
}

/// For a member that the service does not recognise, explains that its vault has renewed the certificate. This happens
/// if the profile refers to the certificate without a version, as profiles from older cgs versions do.
pub(crate) async fn explain_vault_renewal(name: &str, profile: Profile, members: Vec<Member>) -> Option<String> {
    let find = move || {
        let file = profile.member_certificate_file?;
        let reference = KeyReference::parse(&file)?.ok()?;
        if !reference.follows_versions() {
            return None;
        }
        let versions = signer::versions(&reference).ok()?;
        let (newest, earlier) = versions.split_first()?;
        let is_known = |certificate: Certificate| members.iter().any(|member| member.id == certificate.id());
        let known = earlier.iter().find(|version| signer::certificate(version).is_ok_and(is_known))?;
        let key = profile.member_key_file.filter(|key| *key != file);
        let identity = match key.as_ref().and_then(|key| key.to_str()) {
            Some(key) => format!("--member-cert {known} --member-key {}", shell_word(key)),
            None => format!("--member-key {known}"),
        };
        Some((newest.to_string(), identity, profile.url))
    };
    let (newest, identity, url) = tokio::task::spawn_blocking(find).await.ok()??;
    Some(format!(
        "The vault renewed your certificate, so the profile now uses {newest}, which the service does not recognise. \
         To use the registered version, run: cgs login {name} --url {url} {identity}"
    ))
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, member_certificate},
    };

    use super::*;

    #[test]
    fn renewal_hint_ignores_other_members_certificates() {
        let directory = tempfile::tempdir().unwrap();
        let file = |number: u32| directory.path().join(format!("team-{number}_cert.pem"));
        let make = |member_id: Option<&str>| {
            let key = SigningKey::generate(Curve::P384).unwrap();
            let validity = Validity { from: 0, days: 1 };
            member_certificate(key.public(), "x", member_id, validity, |data| key.sign(data).ok()).unwrap()
        };
        let member = |id: &str, present: &Certificate| -> Member {
            let member = serde_json::json!({
                "memberId": id, "certificate": present.to_pem(), "recoveryRole": "NonParticipant", "status": "Active",
            });
            serde_json::from_value(member).unwrap()
        };
        let mine = make(None);
        let other = make(None);
        let renewed = make(Some(&mine.id()));
        for (number, certificate) in [(1, &mine), (2, &other)] {
            std::fs::write(file(number), certificate.to_pem()).unwrap();
        }
        let profile = Profile {
            url: "https://127.0.0.1:1".into(),
            service_certificate: String::new(),
            member_certificate_file: Some(file(1)),
            member_key_file: Some(directory.path().join("team-1_privk.pem")),
            nodes: None,
            token_file: None,
        };
        let members = [member(&other.id(), &other), member(&mine.id(), &renewed)];
        assert_eq!(explain_renewed_files("me", &profile, &members), None);
        std::fs::write(file(3), renewed.to_pem()).unwrap();
        let said = explain_renewed_files("me", &profile, &members).unwrap();
        assert!(said.contains("team-3_cert.pem"), "{said}");
    }
}
