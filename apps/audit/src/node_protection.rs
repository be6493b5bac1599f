//! Determines the protection level of every node that this copy of the ledger records, and of the service as a whole.

use std::collections::{BTreeMap, BTreeSet};

use client::protection::{
    AdmittedNodes, NodeProtection, Protection, ProtectionLimit, ServiceProtection, TrustedPrograms,
};
use crypto::{Certificate, Digest};
use handler::Body;
use kv::{State, Tx, TxId};
use ledger::{entry::Entry, tables};
use protocol::{
    JsonFields as _,
    nodes::{NodeRecord, NodeStatus},
};
use serde_json::Value;

use crate::{
    findings::{ChecklistAnswer, FindingList, TableFinding},
    formatting::short_id,
    records::{json, table_writes, utf8, writes_to},
};

/// The table name in the form that `cgs ledger show --table` accepts.
const NODES_TABLE_ARG: &str = "nodes.info";

/// Tracks the nodes of a ledger.
#[derive(Debug, Default)]
pub(crate) struct NodeHistory {
    trusted: TrustedPrograms,
    /// The nodes that were admitted, by ID.
    nodes: BTreeMap<String, AdmittedNode>,
    /// The first signature transaction that no node signed.
    signed_without_node: Option<TxId>,
}

#[derive(Debug)]
struct AdmittedNode {
    /// The lowest level that any of the node's evidence had. A node presents new evidence whenever it restarts.
    weakest: NodeProtection,
    /// The transaction that recorded the weakest evidence.
    at: TxId,
    /// Digest of the most recent evidence, which later writes to the node's record repeat.
    latest: Digest,
}

impl NodeHistory {
    pub(crate) fn new(trusted: Option<&TrustedPrograms>) -> Self {
        Self { trusted: trusted.cloned().unwrap_or_default(), ..Self::default() }
    }

    pub(crate) fn record_transaction(&mut self, entry: &Entry<'_>) {
        // Evidence binds node keys, but not the service key. Anyone can therefore copy the records of genuine nodes
        // into a ledger of their own, and sign it as the service. A cgs node always adds its own signature.
        if writes_to(entry, tables::COSE_SIGNATURES) && !writes_to(entry, tables::SIGNATURES) {
            self.signed_without_node.get_or_insert(entry.tx_id);
        }
        for (id, record) in table_writes(entry, tables::NODES_INFO) {
            let Some(record) = record else { continue };
            let record = json(record);
            let id = utf8(id);
            let node = NodeRecord::new(&record);
            // Every node except a pending one can sign the ledger, even if its record was never `Trusted`.
            if node.status() != Some(NodeStatus::Pending) {
                self.record_evidence(&id, node.quote_info, entry.tx_id);
            }
            // A pending node's certificate still verifies signatures after the node's status has changed.
            if let Some(certificate) = record.text("cert") {
                self.check_certificate(&id, certificate, entry.tx_id);
            }
        }
        for (id, certificate) in table_writes(entry, tables::NODES_ENDORSED_CERTIFICATES) {
            if let Some(certificate) = certificate {
                self.check_certificate(&utf8(id), &utf8(certificate), entry.tx_id);
            }
        }
    }

    fn record_evidence(&mut self, id: &str, evidence: &Value, at: TxId) {
        let digest = crypto::sha256(evidence.to_string().as_bytes());
        if self.nodes.get(id).is_none_or(|node| node.latest != digest) {
            let found = NodeProtection::from_quote_info(id, evidence, &self.trusted);
            self.lower_to(found, at).latest = digest;
        }
    }

    /// Evidence is public, so a forger could copy another node's ID and evidence, and sign with a key of its own.
    fn check_certificate(&mut self, id: &str, pem: &str, at: TxId) {
        let key = Certificate::from_pem(pem).and_then(|certificate| certificate.public_key());
        if !key.is_ok_and(|key| key.id() == id) {
            let reason = "its certificate is not for the key that its evidence must bind";
            self.lower_to(NodeProtection::unprotected(id, reason), at);
        }
    }

    fn lower_to(&mut self, found: NodeProtection, at: TxId) -> &mut AdmittedNode {
        let node = self.nodes.entry(found.node_id.clone()).or_insert_with(|| AdmittedNode {
            weakest: found.clone(),
            at,
            latest: Digest::default(),
        });
        if found.level < node.weakest.level {
            node.weakest = found;
            node.at = at;
        }
        node
    }

    /// Returns the service's protection, and the findings for the checklist fact `protected`. `state` is the state
    /// after the last transaction.
    pub(crate) fn finish(self, state: &State) -> (ServiceProtection, FindingList) {
        let mut nodes: Vec<AdmittedNode> = self.nodes.into_values().collect();
        nodes.sort_by_key(|node| node.at.seqno);
        let mut findings = FindingList::default();
        for AdmittedNode { weakest, at, .. } in &nodes {
            let text = format!("node {}: {}, because {}", short_id(&weakest.node_id), weakest.level, weakest.reason);
            let answer = match weakest.level {
                Protection::ProgramAttested => ChecklistAnswer::Shown,
                Protection::MemoryEncrypted | Protection::None => ChecklistAnswer::NotShown,
            };
            findings.add(TableFinding::new(answer, text, NODES_TABLE_ARG, *at));
        }
        // Earlier join policies matter only through the nodes that they admitted, and those are all in the ledger.
        let mut limits = join_policy_limits(state, &self.trusted);
        limits.extend(self.signed_without_node.map(|at| {
            let reason =
                format!("no node signed transaction {at}, so the listed nodes may not have written the ledger");
            ProtectionLimit::new(Protection::None, reason)
        }));
        let protection = ServiceProtection::new(nodes.into_iter().map(|node| node.weakest).collect(), limits);
        if protection.level < Protection::ProgramAttested
            && protection.nodes.iter().all(|node| node.level > protection.level)
        {
            let text = protection.explanation();
            findings.add(TableFinding::new(ChecklistAnswer::NotShown, text, None, state.tx_id()));
        }
        (protection, findings)
    }
}

fn join_policy_limits(state: &State, trusted: &TrustedPrograms) -> Vec<ProtectionLimit> {
    let response = governance::nodes::join_policy(&mut Tx::new(state.clone()));
    match response.map(|response| response.body) {
        Ok(Body::Json(policy)) => AdmittedNodes::from_join_policy(&json(policy.as_bytes())).limits(trusted),
        _ => vec![ProtectionLimit::new(Protection::None, "the join policy cannot be read")],
    }
}

/// Returns the remarks that qualify a level.
pub(crate) fn caveats(protection: &ServiceProtection) -> Vec<String> {
    let images = protection.images().into_iter();
    let caveats = images.flat_map(|image| [image.source_caveat(), image.acpi_caveat().to_owned()]);
    let caveats: BTreeSet<String> = caveats.chain(protection.test_build_warning().map(str::to_owned)).collect();
    caveats.iter().map(|caveat| text_diff::sentence(caveat)).collect()
}

#[cfg(test)]
mod tests {
    use attestation::{Bound, EvidenceKind, Trail, Verifier};
    use kv::WriteSet;
    use ledger::{
        entry::{EntryInput, decode, encode},
        secrets::LedgerSecrets,
    };
    use serde_json::json;

    use super::*;

    /// Returns genuine evidence as a node records it, and the node ID that it binds.
    fn genuine_evidence() -> (Value, String) {
        let evidence = std::fs::read("../../tests/data/attestation/caci/encryption/attestation.json").unwrap();
        let parsed = EvidenceKind::parse_any(&evidence).unwrap();
        let request = parsed.to_json();
        let proven = parsed.verify(&mut Verifier::new(0), &mut Trail::default()).unwrap();
        let Bound::ReportData(digits) = proven.bound else { panic!("no report data") };
        let quote = json!({"format": "AMD_SEV_SNP_v1", "quote": request["evidence"],
            "endorsements": request["endorsements"], "uvm_endorsements": request["uvm_endorsements"]});
        (quote, digits[..64].to_owned())
    }

    fn level(history: &NodeHistory, id: &str) -> Protection {
        history.nodes[id].weakest.level
    }

    #[test]
    fn node_keeps_level_of_its_weakest_evidence() {
        let (evidence, id) = genuine_evidence();
        let mut history = NodeHistory::default();
        history.record_evidence(&id, &evidence, TxId::new(2, 1));
        assert_eq!(level(&history, &id), Protection::MemoryEncrypted);
        history.record_evidence(&id, &json!({"format": "Insecure_Virtual"}), TxId::new(2, 5));
        history.record_evidence(&id, &evidence, TxId::new(2, 9));
        assert_eq!((level(&history, &id), history.nodes[&id].at.seqno), (Protection::None, 5));
    }

    #[test]
    fn copied_evidence_gives_no_protection() {
        let (evidence, id) = genuine_evidence();
        let other = "ab".repeat(32);
        let mut history = NodeHistory::default();
        history.record_evidence(&other, &evidence, TxId::new(2, 1));
        assert_eq!(level(&history, &other), Protection::None);

        let own = std::fs::read_to_string("../../tests/data/attestation/caci/signing/cert.pem").unwrap();
        history.record_evidence(&id, &evidence, TxId::new(2, 1));
        assert_eq!(level(&history, &id), Protection::MemoryEncrypted);
        let mut writes = WriteSet::default();
        let pending = json!({"status": "Pending", "cert": own});
        writes.put(tables::NODES_INFO, id.clone(), pending.to_string());
        let secrets = LedgerSecrets::from_keys([(1, crypto::AesKey::from_bytes([7; 32]).unwrap())]).unwrap();
        let input =
            EntryInput { tx_id: TxId::new(2, 2), flags: 0, writes: &writes, claims_digest: [0; 32], secrets: &secrets };
        history.record_transaction(&decode(&encode(input).unwrap().bytes).unwrap());
        assert_eq!(level(&history, &id), Protection::None);
    }
}
