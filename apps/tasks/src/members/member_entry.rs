//! A new member, as `cgs member add` and `consortium.yaml` describe it.

use std::path::{Path, PathBuf};

use client::Action;
use crypto::{Certificate, KeyFile, PeerPublicKey};
use serde_json::json;

use crate::{
    error::Result,
    files,
    members::key_files::{self, take},
    reporter::Reporter,
};

/// What the members agree on about a new one, beside its name.
#[derive(Debug, clap::Args)]
pub struct MemberEntry {
    /// The member's certificate, in PEM, DER or PKCS#12 format
    #[arg(long, value_name = "FILE")]
    pub cert: PathBuf,
    /// The member's public recovery key (RSA), which encrypts its recovery share
    #[arg(long, value_name = "FILE")]
    pub encryption_key: Option<PathBuf>,
    /// Do not give the member a recovery share, even if it has a recovery key
    #[arg(long, conflicts_with = "encryption_key")]
    pub no_recovery_share: bool,
    /// The member's recovery role [default: Participant if it has a recovery key, otherwise NonParticipant]
    #[arg(long, value_parser = ["NonParticipant", "Participant", "Owner"], requires = "encryption_key")]
    recovery_role: Option<String>,
    /// A file containing additional member data as a JSON object
    #[arg(long, value_name = "FILE")]
    pub data: Option<PathBuf>,
    /// Add the member as an operator, which runs nodes but does not vote
    #[arg(long)]
    pub operator: bool,
}

impl MemberEntry {
    /// Describes a voting member whose public keys are both in `file`.
    pub(crate) fn from_request(file: &Path) -> Self {
        Self {
            cert: file.to_owned(),
            encryption_key: None,
            no_recovery_share: false,
            recovery_role: None,
            data: None,
            operator: false,
        }
    }

    /// Returns the file with the recovery share's encryption key: the specified file, the certificate file if it contains
    /// such a key, or the file next to the certificate.
    pub fn share_file(&self) -> Result<Option<PathBuf>> {
        let beside = || {
            let base = self.cert.to_str()?.strip_suffix("_cert.pem")?;
            Some(PathBuf::from(format!("{base}_enc_pubk.pem"))).filter(|file| file.is_file() && self.wants_share())
        };
        Ok(self.given_share_file()?.map(Path::to_path_buf).or_else(beside))
    }

    /// Returns the file with the recovery share's encryption key, if it is one of the specified files.
    pub fn given_share_file(&self) -> Result<Option<&Path>> {
        if self.encryption_key.is_some() || !self.wants_share() || !self.cert.is_file() {
            return Ok(self.encryption_key.as_deref());
        }
        let (has_key, _) = take(&self.cert, "a member certificate", |keys| Ok(has_own_encryption_key(keys)))?;
        Ok(has_key.then_some(self.cert.as_path()))
    }

    fn wants_share(&self) -> bool {
        !self.no_recovery_share && gets_share_by_default(self.operator)
    }

    /// Returns the action that adds the member, with a recovery share encrypted to the key in `share_file` if one is
    /// given.
    pub fn admission(
        &self,
        name: &str,
        share_file: Option<&Path>,
        certificate: &Certificate,
        reporter: &Reporter,
    ) -> Result<Action> {
        let mut data = self.data.as_deref().map(files::object).transpose()?.unwrap_or_default();
        data.insert("identifier".into(), json!(name));
        if self.operator {
            data.insert("isOperator".into(), true.into());
        }
        let share_key = share_file.map(|file| key_files::read_share_encryption_key(file, reporter)).transpose()?;
        Ok(Action::set_member(&certificate.to_pem(), &data.into(), share_key.as_deref(), self.recovery_role.as_deref()))
    }
}

/// Operators get a recovery share only on explicit request, because they also have access to the disks.
pub fn gets_share_by_default(is_operator: bool) -> bool {
    !is_operator
}

/// Returns whether a certificate file also contains an encryption key. The key of a certificate does not count, because it
/// may belong to the CA that issued the member's certificate.
fn has_own_encryption_key(keys: &KeyFile) -> bool {
    let key = keys.encryption_key().ok();
    let key = key.and_then(|pem| PeerPublicKey::from_pem(&pem).ok());
    key.is_some_and(|key| keys.certificates().iter().all(|certificate| certificate.spki_der() != key.spki_der()))
}
