//! Suggests the command to run after a node has refused to start.

use std::path::Path;

use crypto::shell_path;
use node::{JoinDetails, NodeError};

/// Returns a sentence, without its full stop, to append to the error's message. `file` is the configuration.
pub(super) fn advice(error: &NodeError, file: &Path) -> Option<String> {
    let create = format!("cgs node --config {} --new-service", shell_path(file));
    Some(match error {
        NodeError::OtherFolder { folder, config, .. } => format!(
            "Run `cd {} && cgs node --config {}` for the existing service, or `{create}` for a separate one",
            shell_path(folder),
            shell_path(config)
        ),
        NodeError::Emptied { is_untrusted: false, .. } => format!("That command is `{create}`"),
        NodeError::Damaged { ledger, .. } => format!("Run `cgs ledger verify {}`", shell_path(ledger)),
        NodeError::BelowBaseline { risk, .. } => {
            format!("To accept the risk, repeat `cgs service create` with `--accept {risk}`")
        }
        NodeError::NoProcessor { is_recovery: true, .. } => {
            "Run `cgs service recover NEW_DIRECTORY --from THIS_NODE_DIRECTORY`".into()
        }
        NodeError::ServiceLives { address, join } => format!("To join, run `{}`", join_command(address, join)),
        NodeError::Replaceable { address, join, .. } => {
            format!("To join, run `{}`. Then remove the old node with `cgs node replace`", join_command(address, join))
        }
        NodeError::Recovered { folder, .. } => {
            format!("To prepare the recovery, run `cgs service recover {}`", shell_path(folder))
        }
        NodeError::OneOfSeveral => "`cgs node init --join` writes the configuration for joining".into(),
        NodeError::HandedOver { .. } | NodeError::SuccessorInterrupted => "See `cgs service recover --help`".into(),
        NodeError::NoOther { why } => return advice(why, file),
        _ => return None,
    })
}

fn join_command(address: &str, join: &JoinDetails) -> String {
    format!(
        "cgs node init NEW_DIRECTORY --address {} --join {address} --service-cert {}",
        join.own_address.as_deref().unwrap_or("HOST:PORT"),
        shell_path(&join.service_certificate)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_error_suggests_its_command_with_a_quoted_directory() {
        let why = Box::new(NodeError::Recovered { service: "ab".into(), folder: "my service".into() });
        let advice = advice(&NodeError::NoOther { why }, Path::new("node.json")).unwrap();
        assert!(advice.contains("`cgs service recover 'my service'`"), "{advice}");
    }
}
