//! A small clean room of one's own: the programs of the contract as containers with measured layers, `cgs sidecar`, and the
//! agent that obtains evidence. Nothing is loaded at run time, so the container policy names every program.
//!
//! Nothing in it restricts the network or mounts data. Contracts that need this are refused.

mod containers;
mod entry;

use serde_json::Value;

pub(crate) use containers::{
    Container, EVIDENCE, References, SIDECAR, by_digest, containers, evidence, is_own, sidecar,
};

use crate::{
    container_policy, limits,
    placeholders::{Values, filled},
    request::{Generated, Order},
    specification::{Specification, Unusable},
    text::to_base64,
};
use entry::entry;

/// An image with its measured layers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// Reference by which Azure loads it, with a digest.
    pub reference: String,
    /// Root hashes of the layers in hexadecimal, the lowest first.
    pub layers: Vec<String>,
    /// Command of the image, used where the contract gives none.
    pub command: Vec<String>,
    /// Variables of the image, as `NAME=value`.
    pub variables: Vec<String>,
    /// Working directory; empty for the root.
    pub working_dir: String,
    /// User of the image; empty for root.
    pub user: String,
    /// Signal that asks the program to end, by its name or number; empty for SIGTERM.
    pub stop_signal: String,
}

/// The images of a small clean room.
#[derive(Debug, Clone, Copy)]
pub struct Images<'a> {
    /// Image with `cgs`, for `cgs sidecar`.
    pub sidecar: &'a Image,
    /// Image of the agent that obtains evidence, `skr`.
    pub evidence: &'a Image,
    /// Images of the programs, found by their references.
    pub programs: &'a [Image],
    /// First version of Azure's own containers that the host may add to the group; by default
    /// [`INFRASTRUCTURE_VERSION`](crate::INFRASTRUCTURE_VERSION).
    pub infrastructure: u32,
}

/// Returns the references of the programs in a contract.
///
/// # Errors
/// A text that names the field of the contract.
pub fn references(data: &Value) -> Result<Vec<String>, String> {
    let specification = Specification::read(data).map_err(Unusable::explain)?;
    Ok(specification
        .applications
        .iter()
        .map(|application| containers::reference(application).to_owned())
        .collect())
}

/// Generates a small clean room for Azure Container Instances. [`Generated::policy_input`] is empty.
///
/// # Errors
/// A text that names the field of the contract which this clean room cannot fulfil, or the image that is missing.
pub fn generate(order: &Order<'_>, images: &Images<'_>) -> Result<Generated, String> {
    let specification = Specification::read(order.data).map_err(Unusable::explain)?;
    let certificate = to_base64(order.certificate);
    let references = References {
        sidecar: &images.sidecar.reference,
        evidence: &images.evidence.reference,
        endpoint: order.endpoint,
        certificate: &certificate,
    };
    let containers = containers(&specification, order.contract, &references)?;
    let container_policy = policy_of(&containers, images)?;
    let template = template(&containers, order.contract, &container_policy)?;
    limits::check(&template)?;
    Ok(Generated::new(&template, container_policy))
}

/// Returns the container policy that admits these containers, and no others.
pub(crate) fn policy_of(containers: &[Container], images: &Images<'_>) -> Result<String, String> {
    let image = |reference: &str| {
        let known = images.programs.iter().chain([images.sidecar, images.evidence]);
        let mut known = known.filter(|image| image.reference == reference);
        known.next().ok_or_else(|| format!("the image {reference} is missing"))
    };
    let entries = containers
        .iter()
        .map(|container| entry(container, image(&container.image)?));
    let entries = entries.collect::<Result<Vec<_>, String>>()?;
    Ok(container_policy::write(&entries, images.infrastructure))
}

/// Whether a contract asks for nothing that only Azure's own clean rooms do.
pub(crate) fn is_possible(specification: &Specification) -> bool {
    containers::check(specification).is_ok()
}

/// Returns what this clean room would refuse in the programs of a contract. Contracts that only Azure's own clean rooms can
/// fulfil are not judged.
pub(crate) fn mistake(specification: &Specification) -> Option<String> {
    const ANY: &str = "any@sha256:0000000000000000000000000000000000000000000000000000000000000000";
    containers::check(specification).ok()?;
    let is_for_azure = |application: &Value| {
        let is_protected = application
            .pointer("/image/protection")
            .is_some_and(|protection| !protection.is_null());
        is_protected || application.get("startType").is_some_and(|start| start != "Auto")
    };
    if specification.applications.iter().any(is_for_azure) {
        return None;
    }
    let references = References {
        sidecar: ANY,
        evidence: ANY,
        endpoint: "",
        certificate: "",
    };
    containers(specification, "", &references).err()
}

fn template(containers: &[Container], contract: &str, policy: &str) -> Result<Value, String> {
    let ports: Vec<Value> = containers.iter().flat_map(Container::ports).collect();
    let has_ports = !ports.is_empty();
    let mut template = filled(
        include_str!("standalone/template.json"),
        &Values::from([("contract", contract.to_owned())]),
        [
            ("containers", containers.iter().map(Container::to_template).collect()),
            ("confidentialComputeProperties/ccePolicy", to_base64(policy).into()),
            ("ipAddress/ports", ports.into()),
        ],
    )?;
    let properties = template.pointer_mut("/resources/0/properties");
    if let Some(properties) = properties.and_then(Value::as_object_mut).filter(|_| !has_ports) {
        properties.shift_remove("ipAddress");
    }
    Ok(template)
}

#[cfg(test)]
mod tests;
