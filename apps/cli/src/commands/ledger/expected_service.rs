//! The service that a copy of a ledger must belong to.

use std::path::{Path, PathBuf};

use crypto::Certificate;
use tasks::{error::Result, members::key_files};

use crate::context::Context;

/// A service certificate that the user trusts.
pub(crate) struct ExpectedService {
    /// The file or profile directory that the certificate came from.
    origin: PathBuf,
    certificate: Certificate,
}

impl ExpectedService {
    /// Reads the certificate in `file`, or else the profile's. Returns `None` if there is neither a file nor a profile.
    pub(crate) fn read(file: Option<&Path>, context: &Context) -> Result<Option<Self>> {
        if let Some(file) = file {
            return Ok(Some(Self { origin: file.to_owned(), certificate: key_files::read_service_certificate(file)? }));
        }
        let (Ok(name), Ok(profiles)) = (context.profile(), context.profiles()) else {
            return Ok(None);
        };
        Ok(Some(Self { origin: profiles.directory().join(&name), certificate: profiles.load(&name)?.service()? }))
    }

    pub(crate) fn parts(&self) -> (&Path, &Certificate) {
        (&self.origin, &self.certificate)
    }
}
