//! Checks what a contract's attestation policy admits. `cgs deployment check` and every vote run this check.

use attestation::claims::LAUNCH_MEASUREMENT;
use client::{Action, ClientError, Service};
use deployment::{DeploymentFinding, GuestBinding, GuestExpectation, Level, MeasuredGuest, Plan};
use protocol::action_names::{SET_CLEAN_ROOM_POLICY, SET_CONTRACT};
use serde_json::{Map, Value};
use strict_input::json::as_list;

use crate::{
    TextKind,
    agreement::parties::contract_parties,
    policies::lint::HOST_DATA,
    voting::check::{arguments_of, has_action, unless_refused},
};

/// The state of a clean room that starts from generated files, instead of with `cgs room run`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GeneratedRoom {
    Current,
    /// The template trusts only another service key.
    TrustsOtherKey,
    /// The policy binds a guest image to the contract that this one replaces.
    BoundToPredecessor,
    /// A replacement's policy pins a measurement, and host data that may be an earlier anchor's or a container policy's.
    Unrecognised,
}

impl GeneratedRoom {
    /// Returns `None` if the policy admits neither a template nor a guest image.
    pub(crate) async fn read(
        contract: &str,
        policy: &Map<String, Value>,
        predecessor: Option<&str>,
        service: &Service,
    ) -> client::Result<Option<Self>> {
        let Some(host_data) = policy.get(HOST_DATA) else {
            return Ok(None);
        };
        let template = unless_refused(service.deployment_spec(contract).await)?.map(|spec| spec.data);
        if let Some(template) = template.filter(|template| template.get("resources").is_some()) {
            let trusts_other_key = deployment::trusts_other_key(&template, service.connection().service());
            return Ok(Some(if trusts_other_key { Self::TrustsOtherKey } else { Self::Current }));
        }
        if !policy.contains_key(LAUNCH_MEASUREMENT) {
            return Ok(None);
        }
        let accepted = as_list(host_data);
        let is_accepted = |binding: &GuestBinding| accepted.iter().any(|value| *value == binding.host_data);
        if guest_bindings(contract, service).await?.iter().any(is_accepted) {
            return Ok(Some(Self::Current));
        }
        let Some(predecessor) = predecessor else {
            return Ok(None);
        };
        Ok(Some(match guest_bindings(predecessor, service).await?.iter().any(is_accepted) {
            true => Self::BoundToPredecessor,
            false => Self::Unrecognised,
        }))
    }
}

/// Checks a deployment against the caller's guest `images`, which its profile trusts from then on. Without images, a
/// template is checked against its contract, and a guest's policy against the trusted images.
pub async fn check_plan(
    plan: &Plan,
    images: &[MeasuredGuest],
    service: &Service,
) -> client::Result<Vec<DeploymentFinding>> {
    if images.is_empty() && !plan.admits_guests() {
        return trust_template(plan, plan.check(None), service);
    }
    let mut images = images.to_vec();
    let admitted = plan.policy.get(LAUNCH_MEASUREMENT).filter(|_| images.is_empty());
    for measurement in admitted.into_iter().flat_map(as_list).filter_map(Value::as_str) {
        if service.trusts_clean_room(measurement)? {
            images.push(MeasuredGuest { measurement: measurement.into(), description: "a trusted image".into() });
        }
    }
    let bindings = Box::pin(guest_bindings(&plan.contract, service)).await?;
    let replaced = unless_refused(Box::pin(replaced_bindings(&plan.contract, service)).await)?.unwrap_or_default();
    let measurements = images.iter().map(|image| image.measurement.clone());
    let host_data = bindings.iter().chain(&replaced).map(|binding| binding.host_data.clone());
    service.trust_clean_rooms(None, measurements.chain(host_data).collect())?;
    Ok(plan.check_guests(&GuestExpectation { images: &images, bindings: &bindings, replaced: &replaced }))
}

/// Trusts a template's container policy if its `findings` leave no doubt, and returns them. A custom workload is trusted
/// only for its own contract, because it could request another contract's keys.
pub fn trust_template(
    plan: &Plan,
    findings: Vec<DeploymentFinding>,
    service: &Service,
) -> client::Result<Vec<DeploymentFinding>> {
    if findings.iter().all(|finding| finding.level > Level::Unknown) {
        let contract = (!plan.is_built_in()).then_some(plan.contract.as_str());
        service.trust_clean_rooms(contract, Vec::from_iter(plan.host_data()))?;
    }
    Ok(findings)
}

/// Returns whether a review of `actions` needs `--image`. An amendment's policy is bound to the replaced contract, so
/// its clean room is generated and reviewed later.
pub fn needs_image(actions: &[Action], service: &Service) -> bool {
    let changes = arguments_of(actions, SET_CLEAN_ROOM_POLICY);
    let listed = changes.filter_map(|args| args.get("claims")?.get(LAUNCH_MEASUREMENT));
    let mut measurements = listed.flat_map(as_list).filter_map(Value::as_str);
    !has_action(actions, &[SET_CONTRACT])
        && measurements.any(|measurement| !service.trusts_clean_room(measurement).unwrap_or(true))
}

/// Checks each deployment that an open proposal would create. The result is empty if the proposal affects none.
///
/// # Errors
/// Without `images`, it fails if the service refuses to show a contract's deployment.
pub async fn check_proposal(
    id: &str,
    actions: &[Action],
    images: &[MeasuredGuest],
    service: &Service,
) -> client::Result<Vec<(Plan, Vec<DeploymentFinding>)>> {
    let plans = match Box::pin(deployment::plans_for_proposal(service, id, actions)).await {
        // A policy that is proposed together with its contract must not escape the comparison.
        Err(ClientError::Refused { status: 400..=405, .. }) if !images.is_empty() => {
            deployment::plans_for_new_contracts(service, id, actions)
        }
        plans => plans?,
    };
    let mut checked = Vec::new();
    for plan in plans {
        let findings = check_plan(&plan, images, service).await?;
        checked.push((plan, findings));
    }
    Ok(checked)
}

/// Computes the host data for the contracts that this one replaces, whose policy an amendment copies.
async fn replaced_bindings(contract: &str, service: &Service) -> client::Result<Vec<GuestBinding>> {
    let mut bindings = Vec::new();
    if let Some(predecessor) = TextKind::Contract.read(service, contract).await?.known_terms().replaces {
        for id in service.lineage(&predecessor).await? {
            bindings.extend(guest_bindings(&id, service).await?);
        }
    }
    Ok(bindings)
}

/// Computes the host data for each file that `cgs service certificate` would write for this contract now.
async fn guest_bindings(contract: &str, service: &Service) -> client::Result<Vec<GuestBinding>> {
    let binding = |anchor: Option<&[u8]>, description| GuestBinding {
        host_data: hex::encode(cgs_init::host_data(service.connection().service(), anchor, contract)),
        description,
    };
    let mut bindings = vec![binding(None, "this service's certificate")];
    let parties = unless_refused(contract_parties(service, contract).await)?;
    for (signers, description) in [
        (None, "this service, with an anchor in all voting members"),
        (parties.as_deref(), "this service, with an anchor in the contract's parties"),
    ] {
        if let Some(Ok(anchor)) = unless_refused(service.anchor(signers).await)? {
            bindings.push(binding(Some(&anchor.block()), description));
        }
    }
    bindings.dedup_by(|later, earlier| later.host_data == earlier.host_data);
    Ok(bindings)
}
