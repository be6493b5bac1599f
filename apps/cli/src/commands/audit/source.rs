//! The ledger and the service certificate that an audit reads. The profile supplies whichever is not given.

use std::path::{Path, PathBuf};

use client::{backup::Backup, protection::TrustedPrograms};
use crypto::Certificate;
use tasks::{
    error::{Result, argument},
    members::key_files,
};
use tempfile::TempDir;

use crate::{context::Context, runtime::async_runtime};

pub(super) struct AuditSource {
    pub(super) ledger: PathBuf,
    pub(super) service: Certificate,
    /// The file or profile directory that the certificate came from.
    pub(super) origin: PathBuf,
    /// The programs that the profile trusts, if the certificate is the profile's.
    pub(super) programs: TrustedPrograms,
    /// Deletes a downloaded ledger on drop.
    _download: Option<TempDir>,
}

impl AuditSource {
    pub(super) fn open(ledger: Option<&Path>, certificate: Option<&Path>, context: &Context) -> Result<Self> {
        let profile = || {
            let missing = |why| argument!("without a profile, pass a ledger directory and --service-cert PEM ({why})");
            context.profile().map_err(missing)
        };
        if ledger.is_some_and(|ledger| !ledger.exists()) {
            context.note("note: the argument is a ledger directory. To select a contract, pass --contract");
        }
        let given = certificate.map(key_files::read_service_certificate).transpose()?;
        // Connecting can update the profile's certificate after a recovery, so the download comes first.
        let (ledger, download) = if let Some(ledger) = ledger {
            (ledger.to_owned(), None)
        } else {
            profile()?;
            let directory = tempfile::Builder::new().prefix("cgs-audit").tempdir()?;
            async_runtime()?.block_on(download(directory.path(), context))?;
            (directory.path().to_owned(), Some(directory))
        };
        let (service, origin, programs) = if let Some((service, file)) = given.zip(certificate) {
            (service, file.to_owned(), TrustedPrograms::default())
        } else {
            let name = profile()?;
            let profiles = context.profiles()?;
            (profiles.load(&name)?.service()?, profiles.directory().join(&name), profiles.trusted_programs(&name)?)
        };
        Ok(Self { ledger, service, origin, programs, _download: download })
    }
}

async fn download(directory: &Path, context: &Context) -> Result {
    context
        .online(async |session| {
            context.note(format!("downloading the ledger from {}", session.connection().url()));
            let update = Backup::open(directory).await?.update(session, &mut |_| ()).await?;
            if !update.is_confirmed {
                context.note("warning: no primary confirmed this copy, so it may lack recent transactions");
            }
            Ok(())
        })
        .await
}
