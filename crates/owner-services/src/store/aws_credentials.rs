//! The owner's own AWS access key, from the places where the AWS CLI keeps one. Clean rooms never use this module.

use std::{fs::File, io::ErrorKind, path::PathBuf};

use crypto::Zeroizing;
use object_store::aws::AwsCredential;

use crate::{Cause, OwnerError, Result, Step};

const MAX_FILE_BYTES: u64 = 1 << 20;

const FIX: &str = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or run `aws configure`. If you use SSO or a role, \
                   run `eval \"$(aws configure export-credentials --format env)\"`.";

/// Returns the access key in the environment, or else in the shared credentials file. `variable` looks up an
/// environment variable.
pub(super) fn find(variable: impl Fn(&str) -> Option<String>) -> Result<AwsCredential> {
    let missing = |why: String| OwnerError::new(Step::StoreSignIn, Cause::Invalid, why, FIX);
    if variable("AWS_ACCESS_KEY_ID").is_some() || variable("AWS_SECRET_ACCESS_KEY").is_some() {
        return from_settings(|name| variable(&name.to_ascii_uppercase()))
            .ok_or_else(|| missing("the AWS credentials in the environment are incomplete or malformed".into()));
    }
    let in_home = || Some(PathBuf::from(variable("HOME")?).join(".aws/credentials"));
    let not_found = || missing("no AWS credentials were found".into());
    let path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
    let path = path.or_else(in_home).ok_or_else(not_found)?;
    let text = File::open(&path).and_then(|file| strict_input::text::read(file, MAX_FILE_BYTES));
    let text = Zeroizing::new(text.map_err(|why| match why.kind() {
        ErrorKind::NotFound => not_found(),
        _ => missing(format!("{} cannot be read: {why}", path.display())),
    })?);
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    from_settings(|name| setting(&text, &profile, name))
        .ok_or_else(|| missing(format!("{} has no access key for the profile {profile:?}", path.display())))
}

/// Returns a credential if its parts can be sent in HTTP headers. `object_store` panics on other values.
pub(super) fn credential(key_id: String, secret_key: String, token: Option<String>) -> Option<AwsCredential> {
    let is_valid = |part: &String| !part.is_empty() && part.chars().all(|c| c.is_ascii_graphic());
    (is_valid(&key_id) && !secret_key.is_empty() && token.iter().all(is_valid)).then_some(AwsCredential {
        key_id,
        secret_key,
        token,
    })
}

fn from_settings(setting: impl Fn(&str) -> Option<String>) -> Option<AwsCredential> {
    credential(setting("aws_access_key_id")?, setting("aws_secret_access_key")?, setting("aws_session_token"))
}

/// Returns a setting from the section `[profile]` of an INI file.
fn setting(file: &str, profile: &str, name: &str) -> Option<String> {
    let section_of = |line: &str| Some(line.strip_prefix('[')?.split_once(']')?.0.trim().to_owned());
    let lines = file.lines().map(str::trim);
    let section = lines.skip_while(|line| section_of(line).as_deref() != Some(profile));
    let (_, value) = section
        .skip(1)
        .take_while(|line| section_of(line).is_none())
        .filter_map(|line| line.split_once('='))
        .find(|(key, value)| key.trim().eq_ignore_ascii_case(name) && !value.is_empty())?;
    Some(value.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_takes_precedence_over_the_selected_profile() {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        let file = "[default]\n# aws_access_key_id = OLD\naws_access_key_id=A\naws_secret_access_key = a\n\
                    [sso]\nregion = home\n\
                    [ work ]\r\nAWS_ACCESS_KEY_ID = B\r\naws_secret_access_key = b\r\naws_session_token = t==\r\n";
        std::fs::write(home.path().join(".aws/credentials"), file).unwrap();
        let found = |variables: &[(&str, &str)]| {
            let all = [variables, &[("HOME", home.path().to_str().unwrap())]].concat();
            let found = find(|name| Some(all.iter().find(|(other, _)| *other == name)?.1.to_owned()));
            found.map(|key| format!("{} {} {}", key.key_id, key.secret_key, key.token.unwrap_or_default()))
        };
        assert_eq!(found(&[]).unwrap(), "A a ");
        assert_eq!(found(&[("AWS_PROFILE", "work")]).unwrap(), "B b t==");
        let (id, secret) = (("AWS_ACCESS_KEY_ID", "C"), ("AWS_SECRET_ACCESS_KEY", "c"));
        assert_eq!(found(&[id, secret, ("AWS_PROFILE", "work")]).unwrap(), "C c ");
        for variables in [
            &[id][..],
            &[id, secret, ("AWS_SESSION_TOKEN", "a\nb")],
            &[("AWS_PROFILE", "sso")],
            &[("HOME", "/nonexistent")],
        ] {
            let why = found(variables).unwrap_err().to_string();
            assert!(why.contains("aws configure export-credentials"), "{why}");
        }
    }
}
