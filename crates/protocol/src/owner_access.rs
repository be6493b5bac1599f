//! Access to a data owner's own key service and storage: the grant lines that name these services, and the subjects and
//! claims of the ID tokens with which a clean room signs in to them.
//!
//! An owner chooses the addresses in its grant, so it can read every token that is sent there. Each token's subject
//! therefore identifies the owner, which makes the token useless at another owner's services.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{JsonFields as _, locks::KEY_DIGEST_LINE};

/// Prefix of a data key in a grant.
const AGE_KEY_LINE: &str = "AGE-SECRET-KEY-1";

/// Maximum length of an output folder's address, in bytes.
const MAX_LOCATION_BYTES: usize = 1024;

/// Prefix of the grant line that describes the owner's key service. The line takes the place of the data keys.
pub const KEY_LINE: &str = "cgs-key: ";

/// Prefix of the grant line that describes the owner's storage. The line is a comment in an age key file, so older
/// sidecars ignore it and still enforce the granted version.
pub const STORE_LINE: &str = "# cgs-store: ";

/// Prefix of the grant line that identifies the exact file that jobs read. The line is a comment too.
pub const INPUT_LINE: &str = "# cgs-input: ";

/// Prefix of the grant line with the name of an encrypted file that its owner sends to the clean room's operator. The line
/// is a comment too.
pub const FILE_LINE: &str = "# cgs-file: ";

/// The field of the [`STORE_LINE`] with the address of the folder in which jobs can store their outputs.
pub const OUTPUTS_FIELD: &str = "jobOutputs";

/// Maximum length of a secret, and therefore of a grant, in UTF-16 code units. It matches Azure CGS.
pub const MAX_SECRET_UTF16_UNITS: usize = 25_600;

/// The `access` field of a release record for storing a job's output.
pub const OUTPUTS_ACCESS: &str = "outputs";

/// Prefix of the token subjects that only the service can choose.
pub const RESERVED_PREFIX: &str = "urn:cgs:";

/// Lifetime of an owner token, in seconds.
pub const TOKEN_SECONDS: u64 = 300;

/// The audience that AWS STS expects. Tokens with this audience also carry their claims as session tags.
pub const AWS_AUDIENCE: &str = "sts.amazonaws.com";

/// The audience that Microsoft Entra expects of a federated credential.
pub const AZURE_AUDIENCE: &str = "api://AzureADTokenExchange";

/// The names of the claims that describe the clean room.
pub mod claim {
    /// The ID of the contract version under which the token was released.
    pub const CONTRACT: &str = "cgs_contract";
    /// The kind of evidence, such as `snp-caci` or `trusted-host`.
    pub const PLATFORM: &str = "cgs_platform";
    /// The attested launch measurement, in lower-case hexadecimal.
    pub const MEASUREMENT: &str = "cgs_measurement";
    /// The attested host data, in lower-case hexadecimal.
    pub const HOST_DATA: &str = "cgs_host_data";
    /// The name of a trusted host's operator.
    pub const OPERATOR: &str = "cgs_operator";
    /// The ledger transaction that recorded the token's release.
    pub const TRANSACTION: &str = "cgs_transaction";
}

/// The error codes with which the service tells a clean room how to open a grant.
pub mod code {
    /// The secret is not a data grant.
    pub const NOT_DATA_GRANT: &str = "NotDataGrant";
    /// The grant does not name the service that the request's purpose needs.
    pub const NO_SERVICE: &str = "GrantHasNoService";
    /// The secret was requested directly, but its key is held by the owner's key service.
    pub const NEEDS_KEY_SERVICE: &str = "GrantNeedsKeyService";
    /// The grant does not allow jobs to store their outputs in the owner's storage.
    pub const OUTPUTS_NOT_ALLOWED: &str = "OutputsNotAllowed";
}

/// The kind of a release record for new tokens that a clean room obtains for a grant that it has already received. No
/// limit counts this kind.
pub const RENEWAL_KIND: &str = "owner-token";

/// The reason that a clean room requests access to an owner's services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessPurpose {
    /// To open the file in the owner's storage, unwrapping the key too if the grant names a key service.
    Store,
    /// To unwrap the key for a file that the clean room already has.
    Key,
    /// To continue a read whose storage session has expired.
    Renew,
    /// To store a job's output in the owner's storage. The clean room receives no key.
    Output,
}

impl AccessPurpose {
    /// Every purpose.
    pub const ALL: [Self; 4] = [Self::Store, Self::Key, Self::Renew, Self::Output];

    /// Returns the value of the `purpose` query parameter.
    pub fn name(self) -> &'static str {
        match self {
            Self::Store => "store",
            Self::Key => "key",
            Self::Renew => "renew",
            Self::Output => "output",
        }
    }
}

/// Describes the `access` field of a release record, as a list such as "wrapped key, KEK and data".
pub fn describe_access(access: &str) -> String {
    let words = access.split(' ').map(|word| match word {
        "wrapped-key" => "wrapped key",
        "kek" => "KEK",
        OUTPUTS_ACCESS => "folder for job outputs",
        other => other,
    });
    match words.collect::<Vec<_>>().split_last() {
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
        None => String::new(),
    }
}

/// Returns the rest of the first line of `grant` that starts with `prefix`.
pub fn grant_line<'a>(grant: &'a str, prefix: &str) -> Option<&'a str> {
    grant.lines().find_map(|line| line.strip_prefix(prefix))
}

/// Returns the fields of a grant's line for one of its owner's services.
pub fn service_line(grant: &str, prefix: &str) -> Option<Map<String, Value>> {
    serde_json::from_str(grant_line(grant, prefix)?).ok()
}

/// Returns whether a secret or its outline has a data key.
pub fn has_data_key(value: &str) -> bool {
    grant_line(value, AGE_KEY_LINE).or(grant_line(value, KEY_DIGEST_LINE)).is_some()
}

/// Returns whether an owner's secret or its outline has a data key, or names the key service that holds one.
pub fn is_grant(value: &str) -> bool {
    has_data_key(value) || service_line(value, KEY_LINE).is_some_and(|fields| fields.text("audience").is_some())
}

/// Returns the data keys in a secret.
pub fn data_keys(value: &str) -> impl Iterator<Item = &str> {
    value.lines().map(str::trim).filter(|line| line.starts_with(AGE_KEY_LINE))
}

/// Returns the address of the folder in which the grant allows jobs to store their outputs. The parties can read the
/// address, so it is ignored if it could contain a credential.
pub fn output_location(grant: &str) -> Option<String> {
    let stored = service_line(grant, STORE_LINE)?;
    let location = stored.text(OUTPUTS_FIELD)?;
    let host = location.strip_prefix("https://")?.split('/').next()?;
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'?' | b'#');
    let is_plain = location.len() <= MAX_LOCATION_BYTES && location.bytes().all(is_allowed) && !host.contains('@');
    is_plain.then(|| location.to_owned())
}

/// Returns Azure CGS's message for a secret that is too long.
pub fn excess_length(value: &str) -> Option<String> {
    let units = value.encode_utf16().count();
    (units > MAX_SECRET_UTF16_UNITS).then(|| {
        format!(
            "Length of the value should not exceed {MAX_SECRET_UTF16_UNITS} characters. Input is {units} characters."
        )
    })
}

/// Returns whether only the service can choose this subject. Case is ignored, because some relying parties ignore it.
pub fn is_reserved(subject: &str) -> bool {
    let start = subject.trim_start().get(..RESERVED_PREFIX.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(RESERVED_PREFIX))
}

/// Returns the subject of the tokens for `owner`'s services. `first_contract` is the ID of the contract's first
/// version, so that the subject stays the same when the contract is replaced.
pub fn owner_subject(owner: &str, first_contract: &str, is_trusted_host: bool) -> String {
    let host = if is_trusted_host { "trusted-host:" } else { "" };
    format!("{RESERVED_PREFIX}{host}owner:{}:{}", escape(owner), escape(first_contract))
}

/// Returns the subject that a trusted host receives when it requests an ordinary token for `subject`.
pub fn trusted_host_subject(subject: &str) -> String {
    format!("{RESERVED_PREFIX}trusted-host:subject:{}", escape(subject))
}

/// Percent-encodes everything that could be taken for a separator, or for a wildcard in a relying party's policy.
fn escape(text: &str) -> String {
    text.bytes().fold(String::new(), |mut escaped, byte| {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            let _ = write!(escaped, "%{byte:02X}");
        }
        escaped
    })
}

/// The values that a data owner configures in its key service and storage, so that they accept a contract's clean
/// rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct OwnerIdentity {
    /// The tokens' issuer URL. Absent until the members have voted for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The subject of the tokens for the caller's services.
    pub subject: String,
    /// The subject that a trusted host's tokens have instead.
    pub trusted_host_subject: String,
    /// Whether the service has a key with which to sign tokens.
    pub has_signing_key: bool,
    /// Whether all nodes run a cgs version that reserves these subjects. No owner token is issued until they do.
    pub is_reserved: bool,
    /// The caller's own grants under the contract that name a key service or storage, sorted by name.
    #[serde(default)]
    pub grants: Vec<OwnGrant>,
}

/// The encrypted file that a grant's owner sends to the clean room's operator.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SentFile {
    /// The file's name. Absent if the grant does not state it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// What an owner can find out about one of its grants. It contains no key and no address, since a URL can be a
/// credential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct OwnGrant {
    /// The name under which the grant is stored.
    pub name: String,
    /// Whether the owner's key service holds the key.
    pub has_key_service: bool,
    /// The encrypted file's path within the owner's storage. Absent if the grant names no storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_pairs_never_share_a_subject() {
        assert_eq!(owner_subject("ada", "trial", false), "urn:cgs:owner:ada:trial");
        assert_eq!(owner_subject("ada", "trial", true), "urn:cgs:trusted-host:owner:ada:trial");
        assert_ne!(owner_subject("a:b", "c", false), owner_subject("a", "b:c", false));
        assert_ne!(owner_subject("a", "%3A", false), owner_subject("a", ":", false));
        assert_eq!(owner_subject("a", "*?${é}", false), "urn:cgs:owner:a:%2A%3F%24%7B%C3%A9%7D");
        assert_ne!(trusted_host_subject("owner:a:c"), owner_subject("a", "c", true));
    }

    #[test]
    fn the_prefix_is_reserved_in_any_case() {
        for subject in ["urn:cgs:", "urn:cgs:owner:a:b", "URN:CGS:owner:a:b", " urn:cgs:x"] {
            assert!(is_reserved(subject), "{subject}");
        }
        for subject in ["", "trial", "urn:cgs", "urn:cgsé", "x urn:cgs:"] {
            assert!(!is_reserved(subject), "{subject}");
        }
    }
}
