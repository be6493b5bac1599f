//! Reads attestation policies from claims files, host data and container policies.

use std::path::{Path, PathBuf};

use ::attestation::EvidenceKind;

use crate::{
    error::{Result, argument, usage},
    files,
    policies::{
        change::{Operation, PolicyChange},
        lint::{
            self,
            container_policy::{self, ContainerPolicy},
        },
        plan::ClaimOrigin,
    },
    reporter::Reporter,
};

/// The first policy of a contract, which is voted together with it.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub struct InitialPolicyArgs {
    /// Also propose the attestation policy in this JSON file, which lists the allowed values for each claim
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Also propose an attestation policy that allows this host data
    #[arg(long, value_name = "HEX")]
    host_data: Option<String>,
    /// Also propose an attestation policy that allows this container policy
    #[arg(long, value_name = "FILE")]
    container_policy: Option<PathBuf>,
}

impl InitialPolicyArgs {
    pub fn origin(&self) -> ClaimOrigin {
        if self.policy.is_some() { ClaimOrigin::File } else { ClaimOrigin::Derived }
    }

    /// Returns the attestation policy given in the arguments, as one part per kind of evidence, or an empty list if no
    /// policy was given. Missing claims are not errors here, because the service may have been using this policy for a
    /// long time.
    pub fn parts(&self, reporter: &Reporter) -> Result<Vec<PolicyChange>> {
        let (host_data, note) = match (&self.policy, &self.host_data, &self.container_policy) {
            (Some(file), ..) => {
                let kind = EvidenceKind::of_unnamed().name;
                return read_claims_file(file, kind, Operation::Add).map(PolicyChange::by_kind);
            }
            (None, Some(digest), _) => (parse_host_data(digest)?, None),
            (None, None, Some(file)) => container_policy_host_data(file)?,
            (None, None, None) => return Ok(Vec::new()),
        };
        if let Some(note) = note {
            reporter.note(note);
        }
        Ok(PolicyChange::for_host_data(&host_data).with_default_claims().by_kind())
    }
}

/// Computes the host data for a container policy file, with a note on how the file was interpreted.
pub fn container_policy_host_data(file: &Path) -> Result<(String, Option<String>)> {
    let failed = |why: String| usage!("{}: {why}", file.display());
    let ContainerPolicy { host_data, form, is_open, of_file, .. } =
        ContainerPolicy::find(&files::bytes(file)?).map_err(failed)?;
    let warning =
        if is_open { "\nwarning: this container policy allows every container, so any program can run" } else { "" };
    let other = of_file.map(|digest| {
        format!(
            "\nnote: if the machine is given the file itself in base64, its host data will be different. In that \
             case, use --host-data {digest}"
        )
    });
    let other = other.unwrap_or_default();
    let file = file.display();
    let note = format!("host data: {host_data}, the SHA-256 hash of the policy in {file} ({form}){other}{warning}");
    Ok((host_data, Some(note)))
}

/// Converts a SHA-256 digest to the lowercase hex form that host data has in evidence.
pub fn parse_host_data(text: &str) -> Result<String> {
    if let Some(digest) = lint::digest(text).filter(|digest| digest.len() == 32) {
        return Ok(hex::encode(digest));
    }
    let hint = match container_policy::decode_base64_policy(text) {
        Some(_) => ". This looks like a container policy; save it to a file and use --container-policy FILE",
        None => "",
    };
    let shown: String = text.chars().take(80).collect();
    Err(argument!("invalid host data {shown:?}: expected 64 hexadecimal digits{hint}"))
}

/// Reads a claims file. See [`PolicyChange::read`] for the format.
pub fn read_claims_file(file: &Path, kind: &str, operation: Operation) -> Result<PolicyChange> {
    let failed = |why: String| usage!("{} {why}", file.display());
    let change = PolicyChange::read(files::object(file)?, kind).map_err(failed)?;
    if operation != Operation::Remove && change.operation == Operation::Remove {
        let why = "removes claims. Pass --remove, or delete the \"type\" field from the file";
        return Err(failed(why.into()));
    }
    Ok(PolicyChange { operation, ..change })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_file_requires_remove_flag() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), r#"{"type": "remove", "claims": {"pcr4": ["x"]}}"#).unwrap();
        let read = |operation: Operation| read_claims_file(file.path(), "snp-cvm", operation);
        assert!(read(Operation::Add).unwrap_err().to_string().contains("--remove"));
        assert_eq!(read(Operation::Remove).unwrap().operation, Operation::Remove);
    }
}
