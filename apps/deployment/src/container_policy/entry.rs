//! Containers that a policy allows.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

use regex::{Regex, RegexBuilder};
use serde::Deserialize;
use serde_json::Value;

/// Capabilities of a container without privileges.
pub(crate) const USUAL_CAPABILITIES: [&str; 14] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FSETID",
    "CAP_FOWNER",
    "CAP_MKNOD",
    "CAP_NET_RAW",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETFCAP",
    "CAP_SETPCAP",
    "CAP_NET_BIND_SERVICE",
    "CAP_SYS_CHROOT",
    "CAP_KILL",
    "CAP_AUDIT_WRITE",
];
/// Expressions for variables that Azure sets in every container.
const AZURE_VARIABLES: [&str; 10] = [
    "(?i)(FABRIC)_.+=.+",
    "((?i)FABRIC)_.+=.+",
    "HOSTNAME=.+",
    "T(E)?MP=.+",
    "FabricPackageFileName=.+",
    "HostedServiceName=.+",
    "IDENTITY_API_VERSION=.+",
    "IDENTITY_HEADER=.+",
    "IDENTITY_SERVER_THUMBPRINT=.+",
    "azurecontainerinstance_restarted_by=.+",
];
/// Largest compiled expression, in bytes.
const MAX_EXPRESSION_BYTES: usize = 1 << 16;
/// Most different expressions that are tried for a policy.
const MAX_EXPRESSIONS: usize = 256;

/// A container that may run. Members that are not known are errors, since they may allow more.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ContainerEntry {
    #[serde(default)]
    pub(crate) name: String,
    /// The image that the layers are from, by the word of the author of the policy.
    #[serde(default)]
    pub(crate) id: String,
    pub(crate) layers: Vec<String>,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) env_rules: Vec<Rule>,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) allow_elevated: bool,
    #[serde(default)]
    capabilities: Option<BTreeMap<String, Vec<String>>>,
    pub(crate) exec_processes: Vec<Process>,
    #[serde(rename = "allow_stdio_access")]
    pub(crate) is_readable: bool,
    /// Numbers of the signals for the first process.
    #[serde(default)]
    pub(crate) signals: Option<BTreeSet<u64>>,
    #[serde(default)]
    pub(crate) user: Value,
    #[serde(default)]
    pub(crate) no_new_privileges: bool,
    #[serde(default, rename = "seccomp_profile_sha256")]
    pub(crate) seccomp: String,
    pub(crate) working_dir: String,
}

/// A rule for environment variables, over `NAME=value` as a whole.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    pub(crate) pattern: String,
    strategy: Strategy,
    #[serde(default)]
    #[serde(rename = "required")]
    _required: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Strategy {
    String,
    Re2,
}

/// A directory from outside that a container may have.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Mount {
    pub(crate) destination: String,
    pub(crate) options: Vec<String>,
    pub(crate) source: String,
    #[serde(rename = "type")]
    _kind: String,
}

/// A program that may be started later in a container.
#[derive(Debug, Deserialize)]
pub(crate) struct Process {
    pub(crate) command: Vec<String>,
}

impl ContainerEntry {
    pub(super) fn read(value: &Value) -> Result<Self, String> {
        Self::deserialize(value).map_err(|why| why.to_string())
    }

    /// Returns the capabilities of all sets.
    pub(crate) fn capabilities(&self) -> BTreeSet<&str> {
        self.capabilities
            .iter()
            .flat_map(BTreeMap::values)
            .flatten()
            .map(String::as_str)
            .collect()
    }

    /// Capabilities beyond those of a container without privileges.
    pub(crate) fn more_capabilities(&self) -> BTreeSet<&str> {
        self.capabilities()
            .into_iter()
            .filter(|name| !USUAL_CAPABILITIES.contains(name))
            .collect()
    }

    /// Whether a mount needs nothing from outside of the machine.
    pub(crate) fn is_inner(mount: &Mount) -> bool {
        let inner = ["sandbox:///tmp/atlas/emptydir/.+", "sandbox:///tmp/atlas/resolvconf/.+"];
        inner.contains(&mount.source.as_str())
    }
}

impl Rule {
    /// The name and value of the only variable that the rule admits.
    pub(crate) fn fixed(&self) -> Option<(&str, &str)> {
        self.pattern
            .split_once('=')
            .filter(|_| self.strategy == Strategy::String)
    }

    /// The name of the variable that may have any value.
    pub(crate) fn free(&self) -> Option<&str> {
        let (name, value) = self
            .without_anchors()
            .split_once('=')
            .filter(|_| self.strategy == Strategy::Re2)?;
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        (is_name && matches!(value, ".*" | ".+")).then_some(name)
    }

    /// The expression without the anchors that newer guests add.
    fn without_anchors(&self) -> &str {
        let text = self.pattern.strip_prefix('^').unwrap_or(&self.pattern);
        text.strip_suffix('$').unwrap_or(text)
    }

    /// Whether Azure needs the rule in every container.
    pub(crate) fn is_of_azure(&self) -> bool {
        self.strategy == Strategy::Re2 && AZURE_VARIABLES.contains(&self.pattern.as_str())
    }
}

/// Expressions of a policy, compiled once. Their number and size are limited, since anybody can propose them.
#[derive(Debug, Default)]
pub(crate) struct Expressions(RefCell<BTreeMap<String, Option<Regex>>>);

impl Expressions {
    /// Whether a rule admits `NAME=value` in every guest; `None` for expressions that are too large to try.
    ///
    /// Since version 0.14 of hcsshim, guests compare an expression with the whole text. Earlier ones look for it anywhere in the
    /// text, so they admit all of these and more.
    pub(crate) fn admits(&self, rule: &Rule, variable: &str) -> Option<bool> {
        if rule.strategy == Strategy::String {
            return Some(rule.pattern == variable);
        }
        if let Some(name) = rule.free() {
            let Some(value) = variable.strip_prefix(name).and_then(|rest| rest.strip_prefix('=')) else {
                return Some(false);
            };
            let needs_value = rule.without_anchors().ends_with('+');
            return Some(if value.is_empty() {
                !needs_value
            } else {
                !value.contains('\n')
            });
        }
        let mut known = self.0.borrow_mut();
        if !known.contains_key(&rule.pattern) {
            let whole = anchored(&rule.pattern);
            let compile = || {
                RegexBuilder::new(&whole)
                    .size_limit(MAX_EXPRESSION_BYTES)
                    .nest_limit(32)
                    .build()
            };
            let compiled = if known.len() < MAX_EXPRESSIONS {
                compile().ok()
            } else {
                None
            };
            known.insert(rule.pattern.clone(), compiled);
        }
        known
            .get(&rule.pattern)?
            .as_ref()
            .map(|expression| expression.is_match(variable))
    }
}

/// Adds `^` and `$` where an expression lacks them, as guests do. Of alternatives, the first and the last get one each.
fn anchored(pattern: &str) -> String {
    let start = if pattern.starts_with('^') { "" } else { "^" };
    let end = if pattern.ends_with('$') { "" } else { "$" };
    format!("{start}{pattern}{end}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_fit_only_if_old_and_new_guests_admit_them() {
        let admits = |pattern: &str, variable: &str| {
            let rule = json!({"pattern": pattern, "strategy": "re2", "required": false});
            Expressions::default().admits(&Rule::deserialize(rule).unwrap(), variable)
        };
        for (pattern, variable, is_admitted) in [
            ("T(E)?MP=.+", "TEMP=/x", true),
            ("T(E)?MP=.+", "APP_TMP=x", false),
            ("HOSTNAME=.+", "HOSTNAME=x", true),
            ("HOSTNAME=.+", "HOSTNAME=", false),
            ("HOSTNAME=.+", "MY_HOSTNAME=x", false),
            ("MODE=.*", "MODE=", true),
            ("^MODE=.+$", "MODE=x", true),
            ("^MODE=.+$", "MODE=", false),
            ("^MODE=.+$", "A=MODE=x", false),
            ("MODE=.*", "MODE=a\nb", false),
            ("[A-Z]+=x", "MODE=xy", false),
            ("^[A-Z]+=x$", "MODE=x", true),
            // A guest anchors the text of an expression, not its alternatives.
            ("A=1|B=2", "A=1, and more", true),
        ] {
            assert_eq!(admits(pattern, variable), Some(is_admitted), "{pattern} {variable:?}");
        }
        assert_eq!(admits("(a{1000}){1000}", "x"), None, "too large");
    }
}
