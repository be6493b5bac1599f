//! The nodes that a join policy admits. An operator can add any of them without a vote, and each receives the keys.

use std::collections::BTreeSet;

use serde_json::Value;
use text_diff::one_line;

use super::{
    level::{Protection, ProtectionLimit},
    node::ALLOW_ALL_HOST_DATA,
    programs::{TrustedPrograms, is_microsoft_uvm},
};
use crate::Action;

/// The values that a join policy accepts. An SEV-SNP node needs an accepted measurement or endorser, and accepted host
/// data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AdmittedNodes {
    measurements: BTreeSet<String>,
    /// The DID and feed of each utility VM endorser.
    endorsers: BTreeSet<(String, String)>,
    host_data: BTreeSet<String>,
    /// Whether a join program admits further host data.
    has_join_program: bool,
    has_virtual_nodes: bool,
}

impl AdmittedNodes {
    /// Reads the response to `GET /gov/service/join-policy`.
    pub fn from_join_policy(policy: &Value) -> Self {
        let list = |pointer: &str| policy.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
        let map = |pointer: &str| policy.pointer(pointer).and_then(Value::as_object).into_iter().flatten();
        let endorsers = map("/snp/uvmEndorsements").flat_map(|(did, feeds)| {
            let feeds = feeds.as_object().into_iter().flatten();
            feeds.map(move |(feed, _)| (did.clone(), feed.clone()))
        });
        let measurements = list("/snp/measurements").filter_map(Value::as_str);
        Self {
            measurements: measurements.map(str::to_owned).collect(),
            endorsers: endorsers.collect(),
            host_data: map("/snp/hostData").map(|(digest, _)| digest.clone()).collect(),
            has_join_program: policy.pointer("/snp/joinProgram").is_some_and(Value::is_string),
            has_virtual_nodes: list("/virtual/measurements").next().is_some(),
        }
    }

    /// Adds the value that an accepted action removed from the join policy. Other actions are ignored.
    pub(crate) fn restore(&mut self, action: &Action) {
        let argument = |name: &str| {
            let value = action.args.as_ref().and_then(|arguments| arguments.get(name));
            value.and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        match action.name.as_str() {
            "remove_snp_measurement" => self.measurements.extend([argument("measurement")]),
            "remove_snp_host_data" => self.host_data.extend([argument("host_data")]),
            "remove_snp_uvm_endorsement" => self.endorsers.extend([(argument("did"), argument("feed"))]),
            "remove_node_join_policy" => self.has_join_program = true,
            _ => {}
        }
    }

    /// Returns the limits that the join policy places on the service's level.
    pub fn limits(&self, trusted: &TrustedPrograms) -> Vec<ProtectionLimit> {
        self.describe_limits("the join policy admits", trusted)
    }

    /// Returns a limit for each kind of admitted node whose program is not attested. Each reason starts with `subject`.
    pub(crate) fn describe_limits(&self, subject: &str, trusted: &TrustedPrograms) -> Vec<ProtectionLimit> {
        let limit = |level, nodes: &str| ProtectionLimit::new(level, format!("{subject} {}", one_line(nodes)));
        let unprotected = self.has_virtual_nodes.then(|| limit(Protection::None, "nodes without a TEE"));
        let unattested = self.unattested_nodes(trusted);
        let unattested = unattested.iter().map(|nodes| limit(Protection::MemoryEncrypted, nodes));
        unprotected.into_iter().chain(unattested).collect()
    }

    fn unattested_nodes(&self, trusted: &TrustedPrograms) -> Vec<String> {
        let mut found = Vec::new();
        for measurement in self.measurements.iter().filter(|value| trusted.image(value).is_none()) {
            found.push(format!(
                "the launch measurement {measurement}, which was not computed from an image that you supplied"
            ));
        }
        let (microsoft, others): (Vec<_>, Vec<_>) =
            self.endorsers.iter().partition(|(did, feed)| is_microsoft_uvm(did, feed));
        for (did, feed) in others {
            found.push(format!("any utility VM that {did} endorses as {feed}"));
        }
        // A node image runs the same program with any host data, so host data matters only for utility VMs.
        if microsoft.is_empty() {
            return found;
        }
        for digest in &self.host_data {
            if ALLOW_ALL_HOST_DATA.contains(&digest.as_str()) {
                found.push(format!("the container policy {digest}, which allows any program"));
            } else if !trusted.host_data.contains(digest) {
                found.push(format!("the container policy {digest}, which you did not supply"));
            }
        }
        if self.has_join_program {
            found.push("any container policy that the members' join program accepts".to_owned());
        }
        found
    }
}
