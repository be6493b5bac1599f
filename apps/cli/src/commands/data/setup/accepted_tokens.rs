//! The clean room tokens that an owner's key service and storage must accept.

use protocol::owner_access::OwnerIdentity;
use tasks::error::{Result, bail};

use super::pins::Pins;
use crate::commands::data::kek_options::name_for;

/// The tokens that the owner's services must accept.
pub(super) struct AcceptedTokens {
    pub(super) issuer: String,
    /// The subject of attested clean rooms, followed by that of trusted hosts if they are allowed.
    pub(super) subjects: Vec<String>,
    /// The subjects of attested clean rooms and of trusted hosts, both of which a previous setup may have allowed.
    pub(super) possible_subjects: [String; 2],
    pub(super) allows_trusted_host: bool,
    pub(super) pins: Pins,
    /// A name for the roles and policies that belong to this owner and contract.
    pub(super) name: String,
}

impl AcceptedTokens {
    pub(super) fn new(issuer: &str, identity: &OwnerIdentity, pins: Pins, allows_trusted_host: bool) -> Result<Self> {
        let possible_subjects = [identity.subject.clone(), identity.trusted_host_subject.clone()];
        let mut subjects = vec![identity.subject.clone()];
        subjects.extend(allows_trusted_host.then(|| identity.trusted_host_subject.clone()));
        // Other members choose these values. Shell quoting alone is not enough, because IAM expands `${…}` in a policy
        // and MinIO looks for `name=` inside the value of a setting.
        let is_plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-._~/:%[]".contains(c));
        if !issuer.starts_with("https://") || issuer.ends_with('/') || !is_plain(issuer) {
            bail!(
                "the issuer URL {issuer:?} cannot be used safely in a configuration. Propose an HTTPS URL without \
                 special characters or a final slash: cgs oidc issuer set URL --vote"
            );
        }
        if let Some(subject) = possible_subjects.iter().find(|subject| !is_plain(subject)) {
            bail!(
                "the service reported the subject {subject:?}, which cgs never issues. Check the service with `cgs \
                 service verify`"
            );
        }
        Ok(Self {
            issuer: issuer.to_owned(),
            subjects,
            possible_subjects,
            allows_trusted_host,
            pins,
            name: name_for(&identity.subject),
        })
    }
}
