//! Reads ID tokens from files.

use std::{path::PathBuf, time::Duration};

use process::input::is_in_memory;
use sidecar::{CleanRoom, TokenFile, TokenRequest};

use crate::error::CommandError;

/// Time limit for fetching the first ID token for a token file. The sidecar's port stays closed in the meantime. The
/// wait is limited because the service may not have a token signing key yet.
const FIRST_TOKEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Options for files with ID tokens.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct TokenFiles {
    /// Keep an up-to-date ID token in a file for cloud SDKs to read; can be repeated. Put the file on a tmpfs. Only the
    /// sidecar's user and --token-group can read it
    #[arg(
        long = "token-file", env = "ccrgovTokenFiles", value_name = "PATH=AUDIENCE", value_delimiter = ',',
        value_parser = file
    )]
    files: Vec<(PathBuf, String)>,
    /// Name or ID of a group that can read the token files, for workloads that run as a different user
    #[arg(long, env = "ccrgovTokenGroup", value_name = "GROUP", value_parser = group)]
    token_group: Option<u32>,
    /// Subject claim for the tokens [default: the contract ID]
    #[arg(long, env = "ccrgovTokenSubject", value_name = "SUB")]
    token_subject: Option<String>,
    /// Use this tenant's issuer in the tokens [default: the service's issuer]
    #[arg(long, env = "ccrgovTokenTenant", value_name = "TID")]
    token_tenant: Option<String>,
    /// Token lifetime, up to the maximum that members have approved. Tokens remain valid after consent is withdrawn.
    /// Use 1200 for SDKs that read the file only every ten minutes, such as azure-identity [default: 300]
    #[arg(
        long, env = "ccrgovTokenLifetime", value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(60..=86_400)
    )]
    token_lifetime: Option<u64>,
}

/// Writes each file's first token before the clean room reports that it is ready.
pub(crate) async fn write_first_tokens(files: &mut [TokenFile], room: &CleanRoom) {
    for file in files {
        // Ignore a failure or timeout, because the token request is retried later.
        let _ = tokio::time::timeout(FIRST_TOKEN_TIMEOUT, file.refresh(room)).await;
    }
}

fn file(text: &str) -> std::result::Result<(PathBuf, String), String> {
    match text.split_once('=') {
        Some((path, audience)) if !path.is_empty() && !audience.is_empty() => Ok((path.into(), audience.to_owned())),
        _ => Err("expected PATH=AUDIENCE, for example /run/tokens/aws=sts.amazonaws.com".into()),
    }
}

/// Parses a numeric group ID, or looks up a group name in `/etc/group`.
fn group(text: &str) -> std::result::Result<u32, String> {
    if let Ok(number) = text.parse() {
        return Ok(number);
    }
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let mut found = groups.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let number = found.find_map(|fields| match fields.as_slice() {
        [name, _, number, ..] if *name == text => number.parse().ok(),
        _ => None,
    });
    number.ok_or_else(|| format!("the group {text:?} was not found in /etc/group. Use its numeric ID instead"))
}

impl TokenFiles {
    /// Prepares the token files without writing any tokens yet.
    pub(crate) fn prepare(&self, room: &CleanRoom) -> std::result::Result<Vec<TokenFile>, CommandError> {
        let one = |(path, audience): &(PathBuf, String)| {
            let usual = room.token_for(audience)?;
            let mut file = TokenFile::new(
                path,
                TokenRequest {
                    subject: self.token_subject.clone().unwrap_or(usual.subject),
                    tenant_id: self.token_tenant.clone().unwrap_or(usual.tenant_id),
                    ..usual
                },
            )?;
            if let Some(seconds) = self.token_lifetime {
                file = file.valid_for(Duration::from_secs(seconds));
            }
            if let Some(group) = self.token_group {
                file = file.readable_by(group)?;
            }
            if !is_in_memory(file.directory()) {
                let file = path.display();
                tracing::warn!(%file, "the token file is on a disk, which may expose valid tokens; use a tmpfs \
                    instead");
            }
            Ok(file)
        };
        self.files.iter().map(one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_file_requires_path_and_audience() {
        let of = |text: &str| file(text).map(|(path, audience)| (path.display().to_string(), audience));
        assert_eq!(of("/t/a=api://X"), Ok(("/t/a".into(), "api://X".into())));
        assert_eq!(of("a=b=c"), Ok(("a".into(), "b=c".into())));
        for bad in ["", "a", "a=", "=a"] {
            assert!(of(bad).unwrap_err().contains("PATH=AUDIENCE"), "{bad}");
        }
        assert_eq!([group("1000"), group("root")], [Ok(1000), Ok(0)]);
        assert!(group("no-such-group").unwrap_err().contains("Use its numeric ID"));
    }
}
