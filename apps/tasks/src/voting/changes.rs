use std::collections::BTreeMap;

use client::{Effect, Names, Write};
use strict_input::json::unquoted;

use crate::Phrase;

/// Maps governance table names, without their prefix, to a readable name for their records.
const RECORDS: [(&str, &str); 42] = [
    ("accepted_contracts", "accepted contract"),
    ("accepted_member_documents", "accepted document"),
    ("accepted_user_invitations", "accepted invitation"),
    ("cgs_consortium", "consortium formation record"),
    ("cgs_runtime_options", "option"),
    ("constitution", "constitution"),
    ("contract_terms", "terms in force for contract"),
    ("contracts_logging_status", "logging setting for contract"),
    ("contracts_telemetry_status", "telemetry setting for contract"),
    ("deployment_info", "deployment info for contract"),
    ("deployment_specs", "deployment spec for contract"),
    ("js_runtime_options", "script limits"),
    ("jwt.issuer_audiences", "audiences for token issuer"),
    ("jwt.issuers", "token issuer"),
    ("jwt.public_signing_keys_metadata_v2", "token issuer key"),
    ("members.acks", "state acknowledgement for member"),
    ("members.certs", "certificate for member"),
    ("members.encryption_public_keys", "recovery key for member"),
    ("members.info", "member"),
    ("next_policies", "scheduled policy replacement for contract"),
    ("nodes.claims", "attested claims for node"),
    ("nodes.endorsed_certificates", "certificate for node"),
    ("nodes.info", "node"),
    ("nodes.snp.host_data", "allowed host data"),
    ("nodes.snp.measurements", "allowed measurement"),
    ("nodes.snp.tcb_versions", "minimum TCB version for processor"),
    ("nodes.snp.uvm_endorsements", "trusted UVM endorsement issuer"),
    ("nodes.virtual.host_data", "allowed host data (virtual)"),
    ("nodes.virtual.measurements", "allowed measurement (virtual)"),
    ("nodes.without_unanimity", "admission without everybody's vote for node"),
    ("oidc_issuer", "setting for clean room tokens"),
    ("proposals_info", "proposal"),
    ("service.config", "service settings"),
    ("service.info", "service status"),
    ("software_rules", "software holds and withdrawals for contract"),
    ("tls.ca_cert_bundles", "CA bundle"),
    ("token_subjects", "contracts that can use the token subject"),
    ("transparency_ledgers", "keys for transparency ledger"),
    ("user_identities", "user identity"),
    ("user_invitations", "invitation"),
    ("users.certs", "certificate for user"),
    ("users.info", "user"),
];

/// Maps the prefixes of per-contract and per-invitation tables to a readable name for their records. The contract or
/// invitation ID follows the prefix.
const PREFIXED_RECORDS: [(&str, &str); 2] =
    [("policies.cleanroom-", "policy claim"), ("user_invitations-", "invitation claim")];

/// Returns the key of a written record, if it is a string.
pub(crate) fn key_of(write: &Write) -> Option<&str> {
    write.key.as_ref()?.as_str()
}

/// Describes a proposal's side effect, as opposed to a table write.
pub(crate) fn describe_effect(name: &str) -> &str {
    match name {
        "transitionServiceToOpen" => "the service opens and recovery shares are issued",
        "rekeyLedger" => "a new ledger secret and new recovery shares are issued",
        "deleteSecrets" => "a member's secrets are deleted",
        "refreshRecoveryShares" => "new recovery shares are issued and the old shares stop working",
        "chunkLedger" => "a new ledger chunk is started",
        "snapshot" => "a snapshot is written",
        "setJwtPublicSigningKeys" => "a token issuer's keys are replaced, as shown above",
        "removeJwtPublicSigningKeys" => "a token issuer's keys are removed, as shown above",
        other => other,
    }
}

/// Describes the changed records in a proposal's preview.
#[derive(Debug)]
pub(crate) struct RecordDescriber<'a> {
    names: &'a Names,
    /// Names of the members that the proposal adds, by member ID.
    new: BTreeMap<&'a str, &'a str>,
}

impl<'a> RecordDescriber<'a> {
    /// Creates a describer that knows the names of the current members and of any members that `effect` adds.
    pub(crate) fn new(names: &'a Names, effect: &'a Effect) -> Self {
        let members = effect.writes.iter().filter(|write| write.table == "public:ccf.gov.members.info");
        let name = |write: &'a Write| {
            let name = protocol::given_name(write.after.as_ref()?.get("member_data")?)?;
            Some((key_of(write)?, name))
        };
        Self { names, new: members.filter_map(name).collect() }
    }

    /// Describes the change that one write makes, such as `Changed: member ada`.
    pub(crate) fn describe(&self, write: &Write) -> Phrase {
        let change = match (&write.before, &write.after) {
            (None, _) => "New",
            (_, None) => "Removed",
            _ => "Changed",
        };
        let short = write.table.strip_prefix("public:ccf.gov.").unwrap_or_default();
        let key = write.key.as_ref().map(unquoted);
        let member = key.as_deref().filter(|_| short.starts_with("members."));
        let member = member.and_then(|id| self.names.get(id).or_else(|| self.new.get(id).copied())).map(str::to_owned);
        let part = PREFIXED_RECORDS.iter().find_map(|(prefix, kind)| Some((*kind, short.strip_prefix(prefix)?)));
        let (kind, key) = match part {
            Some((kind, whole)) => (kind, key.map(|key| format!("{key} of {whole}"))),
            None => (RECORDS.iter().find(|(table, _)| *table == short).map_or("record", |(_, words)| words), key),
        };
        let title = Phrase::new(&format!("{change}: {kind}"));
        member.or(key).into_iter().fold(title, |title, subject| title.text(" ").quote(subject))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tables_are_sorted_and_unique() {
        assert!(RECORDS.windows(2).all(|pair| pair[0].0 < pair[1].0));
    }

    #[test]
    fn new_members_are_shown_by_name() {
        let effect: Effect = serde_json::from_value(json!({
            "proposalId": "p", "wouldBe": "Accepted", "writes": [
                {"table": "public:ccf.gov.members.certs", "key": "cccc", "after": "PEM", "format": "text"},
                {"table": "public:ccf.gov.members.info", "key": "cccc", "format": "json",
                 "after": {"member_data": {"identifier": "cedar"}, "status": "Accepted"}},
                {"table": "public:other", "key": {"base64": "/w=="}, "after": 1, "format": "json"},
                {"table": "public:ccf.gov.policies.cleanroom-trial", "key": "sub", "after": 1, "format": "json"},
            ],
        }))
        .unwrap();
        let names = Names::default();
        let records = RecordDescriber::new(&names, &effect);
        assert_eq!(
            effect.writes.iter().map(|write| records.describe(write).to_string()).collect::<Vec<_>>(),
            [
                "New: certificate for member cedar",
                "New: member cedar",
                r#"New: record {"base64":"/w=="}"#,
                "New: policy claim sub of trial",
            ]
        );
    }
}
