//! Determines the protection level of a running service, and reports it as findings.

use connection::concurrent::join_all;
use protocol::nodes::NodeStatus;
use serde_json::Value;

use super::{
    ServiceFacts,
    finding::{
        ACPI, Finding, IMAGE, IMAGE_BUILD, LIMITS, Level, NO_PROTECTION, PROGRAM_ATTESTED, PROGRAM_NOT_ATTESTED,
        REMOVED_NODES,
    },
};
use crate::{
    API_VERSION, Action, AppVersion, Hint, ProposalState, Result, Service,
    custody::KeyCustody,
    protection::{AdmittedNodes, NodeProtection, Protection, ProtectionLimit, ServiceProtection, TrustedPrograms},
};

/// The limits of every service in a TEE. They are notes, because they do not depend on the service being verified.
const KNOWN_LIMITS: [&str; 4] = [
    "whoever has physical access to a machine, or controls its BIOS, may defeat the TEE",
    "a host of most nodes can keep a copy of the service that ignores later withdrawals, and counts budgets and key \
     releases separately, for a key without a lock. Its review then protects you only if that host reads last",
    "a second machine of yours, such as an agent, that has not seen your withdrawal can confirm a restart that undoes it",
    "Spark has run only on trusted hosts, never in a TEE",
];

/// Returns the name of the finding that reports a level.
pub(super) fn finding_name(level: Protection) -> &'static str {
    match level {
        Protection::None => NO_PROTECTION,
        Protection::MemoryEncrypted => PROGRAM_NOT_ATTESTED,
        Protection::ProgramAttested => PROGRAM_ATTESTED,
    }
}

/// Evaluates the connected node, every other node that the service records as having held the keys, and the join
/// policy. The connected node is the first in the result.
pub(super) async fn evaluate(
    service: &Service,
    facts: &ServiceFacts,
    cluster: ClusterFacts,
    trusted: &TrustedPrograms,
) -> Result<ServiceProtection> {
    let connected = match &facts.tls {
        Some(tls) => NodeProtection::evaluate(&tls.public_key()?.id(), &facts.quote, trusted),
        None => NodeProtection::unprotected(&facts.quote.node_id, "it presented no TLS certificate"),
    };
    let mut others = cluster.nodes;
    others.retain(|node| node.status != NodeStatus::Pending && node.id != connected.node_id);
    let others = others.iter().map(|node| NodeProtection::from_record(node, trusted));
    let nodes = [connected].into_iter().chain(others).collect();

    let mut admitted = AdmittedNodes::from_join_policy(&cluster.join_policy);
    let protection = ServiceProtection::new(nodes, admitted.limits(trusted));
    if protection.level < Protection::ProgramAttested {
        return Ok(protection);
    }

    // The records of replaced nodes are deleted, and a recovery deletes all of them. Those nodes can have run anything
    // that the join policy has ever admitted, and only a proposal can remove a value from the join policy.
    let removals = accepted_removals(service).await?;
    if facts.info.recovery_count == 0 && !removals.iter().any(|action| action.name == "remove_node") {
        return Ok(protection);
    }
    removals.iter().for_each(|action| admitted.restore(action));
    let subject = "nodes that have since been removed held the service keys, and the join policy used to admit";
    let limits = admitted.describe_limits(subject, trusted);
    Ok(limits.into_iter().fold(protection, ServiceProtection::with_limit))
}

/// A service's nodes, and the policy under which further nodes can join.
pub(super) struct ClusterFacts {
    nodes: Vec<crate::NodeRecord>,
    join_policy: Value,
}

impl ClusterFacts {
    pub(super) async fn read(service: &Service) -> Result<Self> {
        let path = format!("/gov/service/join-policy?{API_VERSION}");
        let (nodes, policy) = tokio::try_join!(service.nodes(), service.connection().get(&path))?;
        Ok(Self { nodes, join_policy: policy.json("the join policy")? })
    }
}

/// Returns the `remove_…` actions of the accepted proposals. This needs one request for each proposal that `service`
/// has not examined yet.
async fn accepted_removals(service: &Service) -> Result<Vec<Action>> {
    let examined = || service.examined_proposals().lock();
    let mut new = service.proposals().await?;
    new.retain(|proposal| proposal.state == ProposalState::Accepted && !examined().contains_key(&proposal.id));
    let mut requests = Vec::new();
    for proposal in &new {
        requests.push(service.proposal_actions(&proposal.id));
    }
    let responses = join_all(requests).await;
    for (proposal, actions) in new.iter().zip(responses) {
        let mut actions = actions?;
        actions.retain(|action| action.name.starts_with("remove_"));
        examined().insert(proposal.id.clone(), actions);
    }
    Ok(examined().values().flatten().cloned().collect())
}

/// Compares the build that the connected node reports with the manifest of the image that it booted. They differ only
/// if the manifest misdescribes the image, in which case the node's program is unknown.
pub(super) fn check_image_build(
    protection: ServiceProtection,
    reported: &AppVersion,
) -> (ServiceProtection, Option<Finding>) {
    let Some(image) = protection.nodes.first().and_then(|node| node.image.as_ref()) else {
        return (protection, None);
    };
    let finding = Finding::from_comparison(IMAGE_BUILD, &image.build, &reported.build);
    if finding.level == Level::Good {
        return (protection, Some(finding));
    }
    let reason = "the node reports a different cgs-node binary than the manifest of its image lists";
    let limit = ProtectionLimit::new(Protection::MemoryEncrypted, reason);
    (protection.with_limit(limit), Some(finding))
}

/// Reports the level and what it depends on. On the `virtual` platform, the finding about the evidence says it all.
pub(super) fn findings(
    protection: &ServiceProtection,
    facts: &ServiceFacts,
    trusted: &TrustedPrograms,
    keys: KeyCustody,
) -> Vec<Finding> {
    if facts.quote.is_virtual() {
        return Vec::new();
    }
    let severity = match protection.level {
        Protection::ProgramAttested => Level::Good,
        // A caller that supplies an image asks for proof of the program. Other callers ask only for matching values.
        _ if !trusted.images.is_empty() => Level::NotVerifiable,
        _ => Level::Warning,
    };
    let name = finding_name(protection.level);
    let mut findings = vec![Finding::new(severity, name, protection.explanation())];
    for image in protection.images() {
        findings.push(Finding::new(Level::Note, IMAGE, image.source_caveat()));
        let severity = if image.runs_aml { Level::Warning } else { Level::Note };
        let acpi = Finding::new(severity, ACPI, image.acpi_caveat());
        if !findings.contains(&acpi) {
            findings.push(acpi);
        }
    }
    if protection.level == Protection::ProgramAttested && keys >= KeyCustody::Transferable {
        let text = "this check cannot detect a founder that created the service on an unprotected node, kept the keys \
                    and removed that node's records";
        let mut finding = Finding::new(Level::Warning, REMOVED_NODES, text).then([Hint::AuditNodes]);
        finding.text +=
            ". An audit does not cover a node that the founder admitted to a copy of the service from an old disk";
        findings.push(finding);
    }
    let unproven: Vec<&str> = key_origin::BASELINE.unproven.iter().map(|fix| &*fix.id).collect();
    let text = format!(
        "the firmware baseline dates from {}. A report cannot prove the fixes for {}",
        key_origin::BASELINE.date,
        unproven.join(", ")
    );
    findings.push(Finding::new(Level::Note, LIMITS, text));
    findings.extend(KNOWN_LIMITS.map(|text| Finding::new(Level::Note, LIMITS, text)));
    let test_build = protection.test_build_warning();
    findings.extend(test_build.map(|text| Finding::new(Level::Warning, "test build", text)));
    findings
}
