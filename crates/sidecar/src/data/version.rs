//! The exact file version that a workload requests with `?version=`.

use crypto::dataset::DataVersion;

use crate::{Result, SidecarError};

/// The error code for a grant that identifies another version than the requested one, or no version.
const NOT_GRANTED: &str = "DataVersionNotGranted";

/// The value of the `version` parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestedVersion {
    /// Whichever file the owner granted last.
    Granted,
    /// The file with this hex-encoded root digest, provided that the owner granted it last.
    Root(String),
}

impl RequestedVersion {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        match text {
            "granted" => Ok(Self::Granted),
            root if crypto::is_sha256(root) => Ok(Self::Root(root.to_ascii_lowercase())),
            _ => Err(SidecarError::input(
                "InvalidInput",
                "The version parameter must be `granted` or 64 hexadecimal digits.",
            )),
        }
    }

    /// Checks that the version in the grant is the requested version.
    pub(super) fn check(&self, granted: Option<&DataVersion>) -> Result<()> {
        let message = match (self, granted.map(|version| hex::encode(version.root()))) {
            (_, None) => "The grant does not identify an exact file. The owner must replace it with a grant for \
                          only the encrypted file."
                .to_owned(),
            (Self::Root(requested), Some(granted)) if *requested != granted => format!(
                "Version {requested} was requested, but the owner now grants version {granted}. Request that version, \
                 or ask the owner to grant the previous file again."
            ),
            _ => return Ok(()),
        };
        Err(SidecarError::input(NOT_GRANTED, message))
    }
}
