//! Maintains files that contain ID tokens, for cloud SDKs that read their token from a file.
//!
//! Of everything that the service releases to the sidecar, only these tokens are written to a file, so the file should
//! be on a tmpfs. It is readable only by its owner and, optionally, a chosen group, and it is removed on shutdown.

use std::{
    convert::Infallible,
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::fs::{PermissionsExt as _, fchown},
    path::{Path, PathBuf},
    time::Duration,
};

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use connection::RefusalCause;
use crypto::{Digest, sha256};
use tempfile::NamedTempFile;
use tokio::time::{Instant, sleep_until};

use crate::{CleanRoom, Result, Secret, SidecarError, TokenAlgorithm, TokenOptions, TokenRequest};

/// The default token lifetime, matching the Azure CGS sidecar.
///
/// It is short because a token remains valid after consent is withdrawn. If the members have voted for a shorter
/// maximum, the lifetime is halved until it fits.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(300);
/// The lowest maximum token lifetime that the members can set.
const MIN_LIFETIME: Duration = Duration::from_secs(60);
/// The shortest token lifetime that works with all SDKs. Some, such as `azure-identity`, reread the file only every ten
/// minutes, and a token is renewed after half its lifetime.
const MIN_USEFUL_LIFETIME: Duration = Duration::from_secs(20 * 60);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The delays after consecutive failures.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(2)).with_max_delay(MAX_BACKOFF).without_max_times();

/// A file that is kept up to date with a valid ID token. Tokens are signed with RS256, which all clouds accept.
///
/// Set `AZURE_FEDERATED_TOKEN_FILE` or `AWS_WEB_IDENTITY_TOKEN_FILE` to the file's path. Dropping this value removes
/// the file.
#[derive(Debug)]
pub struct TokenFile {
    path: PathBuf,
    request: TokenRequest,
    /// ID of a Unix group that is allowed to read the file.
    group: Option<u32>,
    lifetime: Duration,
    /// Digest of the last token written, to avoid removing the file if something else has replaced it.
    written: Option<Digest>,
    /// Time of the next renewal.
    due: Instant,
    retry: ExponentialBackoff,
}

/// Renews the tokens in `files` forever.
pub async fn keep_fresh(mut files: Vec<TokenFile>, room: &CleanRoom) -> Infallible {
    loop {
        let Some(file) = files.iter_mut().min_by_key(|file| file.due) else {
            return std::future::pending().await;
        };
        sleep_until(file.due).await;
        file.refresh(room).await;
    }
}

impl TokenFile {
    /// Configures a token file without writing it yet.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`] if `path` is a directory or its parent directory does not exist.
    pub fn new(path: impl Into<PathBuf>, request: TokenRequest) -> Result<Self> {
        let path = path.into();
        if path.is_dir() || path.file_name().is_none() {
            return Err(invalid_path(&path, "the path is a directory"));
        }
        if !directory(&path).is_dir() {
            return Err(invalid_path(&path, "the parent directory does not exist"));
        }
        Ok(Self {
            path,
            request,
            group: None,
            lifetime: DEFAULT_LIFETIME,
            written: None,
            due: Instant::now(),
            retry: BACKOFF.build(),
        })
    }

    /// Sets the requested token lifetime, for SDKs that cache the file's contents. The default is five minutes.
    ///
    /// The actual lifetime is at least one minute, and at most the maximum that the members have voted for.
    #[must_use]
    pub fn valid_for(mut self, lifetime: Duration) -> Self {
        self.lifetime = lifetime.max(MIN_LIFETIME);
        self
    }

    /// Makes the file readable by a Unix group, for workloads that run as a different user.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`] if this process cannot assign a file in that directory to the group.
    pub fn readable_by(mut self, group: u32) -> Result<Self> {
        self.group = Some(group);
        let refused = |why: io::Error| {
            let why = format!(
                "failed to set its group to {group}: {why}. Check that the sidecar's user belongs to that group."
            );
            invalid_path(&self.path, &why)
        };
        create_beside(&self.path, self.group).map_err(refused)?;
        Ok(self)
    }

    /// Returns the directory that contains the token file.
    pub fn directory(&self) -> &Path {
        directory(&self.path)
    }

    /// Fetches a new token and writes it atomically. Errors are logged, and [`keep_fresh`] retries with backoff.
    pub async fn refresh(&mut self, room: &CleanRoom) {
        let outcome = self.write(room).await;
        let delay = self.next_delay(&outcome);
        let file = self.path.display();
        match &outcome {
            Ok(lifetime) => tracing::debug!(%file, ?lifetime, "wrote a new token"),
            Err(why) => tracing::warn!(%file, %why, "failed to renew the token file; retrying in {delay:?}"),
        }
        self.due = Instant::now() + delay;
    }

    /// Returns the delay until the next renewal: half the token's lifetime, or the current backoff after an error.
    fn next_delay(&mut self, outcome: &Result<Duration>) -> Duration {
        match outcome {
            Ok(lifetime) => {
                self.retry = BACKOFF.build();
                *lifetime / 2
            }
            Err(_) => self.retry.next().unwrap_or(MAX_BACKOFF),
        }
    }

    /// Fetches and writes a new token, and returns its lifetime.
    async fn write(&mut self, room: &CleanRoom) -> Result<Duration> {
        let token = loop {
            let options = TokenOptions::default().signed_with(TokenAlgorithm::Rs256).valid_for(self.lifetime);
            match room.token_with(&self.request, &options).await {
                Err(why) if is_too_long(&why) && self.lifetime > MIN_LIFETIME => self.shorten(),
                token => break token?,
            }
        };
        write(&self.path, &token.value, self.group).map_err(|why| invalid_path(&self.path, &why.to_string()))?;
        self.written = Some(sha256(token.value.as_bytes()));
        Ok(self.lifetime)
    }

    fn shorten(&mut self) {
        let shorter = (self.lifetime / 2).max(MIN_LIFETIME);
        if shorter < MIN_USEFUL_LIFETIME && self.lifetime >= MIN_USEFUL_LIFETIME {
            tracing::warn!(
                "this service issues short-lived tokens, so an SDK that rereads the file every ten minutes may use \
                 an expired token. The members can vote for a token lifetime of 3600 seconds"
            );
        }
        self.lifetime = shorter;
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        // Remove the token file only if it still holds the token that this process wrote, since another process may
        // have taken the file over.
        let is_ours = |text: &Vec<u8>| Some(sha256(text)) == self.written;
        if self.written.is_some() && fs::read(&self.path).is_ok_and(|text| is_ours(&text)) {
            // Ignore a failure to remove the file, since the token expires anyway.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns whether the service rejected the requested token lifetime as too long.
fn is_too_long(why: &SidecarError) -> bool {
    matches!(why, SidecarError::Service(refusal) if refusal.cause() == Some(RefusalCause::LifetimeTooLong))
}

fn directory(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Creates a temporary file beside `path` that only its owner, and `group` if given, can read.
fn create_beside(path: &Path, group: Option<u32>) -> io::Result<NamedTempFile> {
    let name = format!(".{}.{}", path.file_name().unwrap_or_default().display(), std::process::id());
    // A killed process can have left a token behind, and a restarted container has the same process ID.
    let _ = fs::remove_file(directory(path).join(&name));
    let file = tempfile::Builder::new().prefix(&name).rand_bytes(0).tempfile_in(directory(path))?;
    if group.is_some() {
        fchown(&file, None, group)?;
        file.as_file().set_permissions(Permissions::from_mode(0o640))?;
    }
    Ok(file)
}

fn write(path: &Path, token: &Secret, group: Option<u32>) -> io::Result<()> {
    let mut file = create_beside(path, group)?;
    file.write_all(token.as_bytes())?;
    file.persist(path)?;
    Ok(())
}

fn invalid_path(path: &Path, why: &str) -> SidecarError {
    let message = format!("cannot write the token file {}: {why}", path.display());
    SidecarError::input("TokenFileInvalid", message)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use connection::ClientError;
    use crypto::Zeroizing;

    use super::*;

    fn secret(text: &str) -> Secret {
        Zeroizing::new(text.as_bytes().to_vec()).into()
    }

    fn request() -> TokenRequest {
        TokenRequest { subject: "s".into(), tenant_id: "t".into(), audience: "a".into(), issuer: None }
    }

    #[test]
    fn token_file_is_replaced_atomically_with_mode_0600() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        fs::write(&path, "older, and open to everybody").unwrap();
        fs::write(directory.path().join(format!(".token.{}", std::process::id())), "left behind").unwrap();
        for text in ["one", "another"] {
            write(&path, &secret(text), None).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        let group = fs::metadata(&path).unwrap().gid();
        let file = TokenFile::new(&path, request()).unwrap().readable_by(group).unwrap();
        write(&path, &secret("shared"), file.group).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing else is left");
    }

    #[test]
    fn drop_removes_token_file_unless_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        for (later, stays) in [(None, false), (Some("of another"), true)] {
            let mut file = TokenFile::new(&path, request()).unwrap();
            write(&path, &secret("ours"), None).unwrap();
            file.written = Some(sha256(b"ours"));
            if let Some(later) = later {
                fs::write(&path, later).unwrap();
            }
            drop(file);
            assert_eq!(path.exists(), stays);
        }
        drop(TokenFile::new(&path, request()).unwrap());
        assert!(path.exists(), "a file that was never written is not removed");
    }

    #[test]
    fn invalid_token_file_path_is_rejected_immediately() {
        let directory = tempfile::tempdir().unwrap();
        for (path, says) in [
            (directory.path().to_path_buf(), "the path is a directory"),
            (directory.path().join("none/token"), "the parent directory does not exist"),
            ("/".into(), "the path is a directory"),
        ] {
            let why = TokenFile::new(&path, request()).unwrap_err().to_string();
            assert!(why.contains(says) && why.contains(&path.display().to_string()), "{why}");
        }
        TokenFile::new("token", request()).unwrap();
    }

    #[test]
    fn token_renews_at_half_lifetime_and_retries_with_backoff() {
        let mut file = TokenFile::new("token", request()).unwrap();
        let seconds = |file: &mut TokenFile, outcome| file.next_delay(&outcome).as_secs();
        let failure = || Err(SidecarError::invalid_response("x"));
        assert_eq!(file.lifetime.as_secs(), 300);
        assert_eq!(seconds(&mut file, Ok(DEFAULT_LIFETIME)), 150);
        let pauses: Vec<_> = (0..7).map(|_| seconds(&mut file, failure())).collect();
        assert_eq!(pauses, [2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(seconds(&mut file, Ok(MIN_LIFETIME)), 30);
        assert_eq!(seconds(&mut file, failure()), 2);
        let mut file = file.valid_for(Duration::from_secs(3600));
        let mut lifetimes = Vec::new();
        while file.lifetime > MIN_LIFETIME {
            file.shorten();
            lifetimes.push(file.lifetime.as_secs());
        }
        assert_eq!(lifetimes, [1800, 900, 450, 225, 112, 60]);
    }

    #[test]
    fn only_lifetime_error_shortens_token_lifetime() {
        let invalid_path = |status, code: &str, message: &str| {
            let code = code.to_owned();
            let message = message.to_owned();
            SidecarError::Service(ClientError::Refused { status, code, message })
        };
        assert!(is_too_long(&invalid_path(
            400,
            "InvalidInput",
            "Value for exp '5' is invalid: a token is valid for …"
        )));
        assert!(!is_too_long(&invalid_path(400, "InvalidInput", "Value for alg 'x' is invalid")));
        assert!(!is_too_long(&invalid_path(403, "SubjectNotAllowed", "Value for exp")));
    }
}
