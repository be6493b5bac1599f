//! The settings that a node accepts from a configuration file that its host wrote (`--untrusted-config`).
//!
//! A measurement covers the node's command line, but not its configuration. A setting is therefore allowed only if no
//! value of it can execute code, change what the node trusts, supply evidence or reveal a secret. A new setting is
//! refused until it is added to [`ALLOWED`].

use std::path::{Component, Path};

use serde_json::Value;

use super::{
    Config, ConfigError,
    setting::{Setting, join},
    unsupported,
};

/// The values that an allowed setting can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Any value that the setting normally accepts.
    Any,
    /// A relative path below the configuration's directory.
    Path,
    /// An address that does not start with an environment variable, whose value the node would send to the host.
    Literal,
    /// Any value except this JSON text.
    Except(&'static str),
}

/// The allowed settings, as (section, rule, names). `*` matches an interface name or an index. The names are separated
/// by spaces.
const ALLOWED: &[(&str, Rule, &str)] = &[
    ("", Rule::Any, "idle_connection_timeout worker_threads ignore_first_sigterm"),
    ("", Rule::Path, "node_data_json_file service_data_json_file"),
    ("network", Rule::Any, "other_nodes"),
    ("network.node_to_node_interface", Rule::Any, "bind_address published_address"),
    (
        "network.rpc_interfaces.*",
        Rule::Any,
        "bind_address published_address protocol app_protocol max_open_sessions_soft max_open_sessions_hard \
         enabled_operator_features forwarding_timeout_ms",
    ),
    // Without TLS, the host could read callers' tokens and the responses that they receive.
    ("network.rpc_interfaces.*.endorsement", Rule::Except("\"Unsecured\""), "authority"),
    (
        "network.rpc_interfaces.*.http_configuration",
        Rule::Any,
        "max_body_size max_header_size max_headers_count max_concurrent_streams_count initial_window_size \
         max_frame_size",
    ),
    (
        "network.rpc_interfaces.*.redirections",
        Rule::Any,
        "to_primary.kind to_primary.target.role to_primary.target.interface to_primary.target.address \
         to_backup.kind to_backup.target.role to_backup.target.interface to_backup.target.address",
    ),
    ("command", Rule::Any, "type"),
    // Only a joining node trusts this file, and it receives secrets from that service instead of sending any.
    ("command", Rule::Path, "service_certificate_file"),
    // These settings affect only a new service. They are recorded in its ledger, which members assess before they join.
    (
        "command.start",
        Rule::Any,
        "initial_service_certificate_validity_days service_subject_name cose_signatures.issuer \
         cose_signatures.subject resume strict members_only_governance",
    ),
    ("command.start.members.*", Rule::Any, "recovery_role"),
    ("command.start.members.*", Rule::Path, "certificate_file encryption_public_key_file data_json_file"),
    (
        "command.start.service_configuration",
        Rule::Any,
        "recovery_threshold maximum_node_certificate_validity_days maximum_service_certificate_validity_days \
         recent_cose_proposals_window_size",
    ),
    (
        "command.join",
        Rule::Any,
        "target_rpc_address retry_timeout follow_redirect fetch_recent_snapshot fetch_snapshot_max_attempts \
         fetch_snapshot_retry_interval fetch_snapshot_max_size successor",
    ),
    ("command.join", Rule::Path, "host_data_transparent_statement_path code_transparent_statement_path"),
    ("command.recover", Rule::Any, "initial_service_certificate_validity_days"),
    ("command.recover", Rule::Path, "previous_service_identity_file"),
    ("node_certificate", Rule::Any, "subject_name subject_alt_names curve_id initial_validity_days"),
    ("attestation", Rule::Except("false"), "require_tee"),
    // The key's origin shows which machines it admits, and members check that.
    ("attestation", Rule::Any, "require_baseline snp_other_processors"),
    // Certificates and collateral are verified against built-in roots, wherever they come from.
    ("attestation", Rule::Path, "snp_endorsements_file"),
    ("attestation", Rule::Literal, "tdx_collateral_url"),
    ("attestation.snp_endorsements_servers.*", Rule::Any, "type max_retries_count"),
    ("attestation.snp_endorsements_servers.*", Rule::Literal, "url"),
    ("ledger", Rule::Any, "chunk_size"),
    ("ledger", Rule::Path, "directory"),
    ("node_state", Rule::Path, "directory"),
    ("snapshots", Rule::Any, "tx_count cose_receipts"),
    ("snapshots", Rule::Path, "directory read_only_directory"),
    ("files_cleanup", Rule::Any, "max_snapshots"),
    ("output_files", Rule::Path, "node_certificate_file pid_file node_to_node_address_file rpc_addresses_file"),
    ("admin", Rule::Any, "bind_address"),
    ("logging", Rule::Any, "format"),
    ("jwt", Rule::Any, "key_refresh_interval"),
    ("clean_rooms", Rule::Any, "releases_per_second"),
];

const SUPPLIES_EVIDENCE: &str = "evidence must come from this machine's processor. Remove the setting";

const FROM_CONTEXT: &str = "the node reads this file from $UVM_SECURITY_CONTEXT_DIR. Remove the setting";

/// The settings that are refused deliberately, each with the reason and the fix.
const REFUSED: &[(&str, &str)] = &[
    (
        "command.start.constitution_files",
        "the files contain code. Start with the built-in constitution, and replace it by a vote",
    ),
    ("attestation.insecure_evidence_file", SUPPLIES_EVIDENCE),
    ("attestation.snp_agent_url", SUPPLIES_EVIDENCE),
    ("attestation.snp_security_policy_file", FROM_CONTEXT),
    ("attestation.snp_uvm_endorsements_file", FROM_CONTEXT),
    ("file_store", "an attested node stores no files. Remove the setting"),
];

impl Config {
    /// Loads a configuration file that the host wrote. The file must be in the working directory.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::load`], or [`ConfigError::Field`] for a setting that is not allowed.
    pub fn load_untrusted(file: &Path) -> Result<Self, ConfigError> {
        Ok(Self { is_untrusted: true, ..Self::load_with(file, parse)? })
    }
}

fn parse(text: &str) -> Result<Config, ConfigError> {
    let value = handler::from_unique_json(text.as_bytes())?;
    let config = Config::from_json(&value)?;
    check(&Setting::root(&value))?;
    Ok(config)
}

fn check(setting: &Setting<'_>) -> Result<(), ConfigError> {
    let Setting { path, pattern, value } = setting;
    if value.is_null() || unsupported::why_ignored(pattern).is_some() {
        return Ok(());
    }
    let refuse =
        |why: &str| ConfigError::invalid_setting(path, &format!("is not allowed with --untrusted-config: {why}"));
    if let Some((_, rule)) = allowed().find(|(allowed, _)| allowed == pattern) {
        return rule.check(value).map_err(|why| refuse(&why));
    }
    if let Some((_, why)) = REFUSED.iter().find(|(refused, _)| refused == pattern) {
        return Err(refuse(why));
    }
    match value {
        Value::Object(members) if is_section(pattern) => {
            members.keys().try_for_each(|name| check(&setting.member(name)))
        }
        Value::Array(items) if is_section(pattern) => {
            (0..items.len()).try_for_each(|index| check(&setting.element(index)))
        }
        _ => Err(refuse("it is not on the list of harmless settings. Remove the setting")),
    }
}

/// Returns the pattern and rule of every allowed setting.
fn allowed() -> impl Iterator<Item = (String, Rule)> {
    ALLOWED.iter().flat_map(|(section, rule, names)| names.split(' ').map(|name| (join(section, name), *rule)))
}

/// Returns whether `pattern` is a section that contains allowed or ignored settings.
fn is_section(pattern: &str) -> bool {
    let prefix = join(pattern, "");
    allowed().any(|(setting, _)| setting.starts_with(&prefix))
        || unsupported::ignored().any(|setting| setting.starts_with(&prefix))
}

impl Rule {
    /// Returns the reason and the fix if `value` breaks this rule.
    fn check(self, value: &Value) -> Result<(), String> {
        let literal = value.as_str().filter(|text| !text.starts_with('$'));
        match self {
            Self::Path if !literal.is_some_and(is_below) => Err(format!(
                "{value} is not below the directory of the configuration file. Use a relative path without `..` or \
                 an environment variable"
            )),
            Self::Literal if literal.is_none() => {
                Err(format!("{value} refers to an environment variable. Write the address itself"))
            }
            Self::Except(refused) if serde_json::from_str::<Value>(refused).is_ok_and(|refused| refused == *value) => {
                Err(format!("{value} would disable a protection. Remove the setting"))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether `path` is strictly below the working directory, provided that symbolic links are not followed.
fn is_below(path: &str) -> bool {
    let mut parts = Path::new(path).components().filter(|part| *part != Component::CurDir).peekable();
    parts.peek().is_some() && parts.all(|part| matches!(part, Component::Normal(_)))
}

#[cfg(test)]
mod tests;
