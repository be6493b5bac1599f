//! Generates a small, self-contained clean room. It consists of the contract's workloads as containers with measured
//! layers, `cgs sidecar` and the attestation agent. Nothing is loaded at run time, so the container policy lists every
//! program.
//!
//! This kind of clean room does not restrict network access or mount data. Contracts that require either are rejected.

mod containers;
mod entry;

use serde_json::Value;

pub(crate) use containers::{
    CleanRoomSettings, Container, EVIDENCE, SIDECAR, containers, evidence, is_small_clean_room, reference,
    require_digest, sidecar,
};
pub(crate) use entry::entry;

use crate::{
    container_policy, limits,
    placeholders::{Values, render_template},
    request::{GenerateInput, GeneratedDeployment},
    specification::{Specification, SpecificationError, part_at},
    text::to_base64,
};

/// A container image with its measured layers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// The digest-pinned reference that Azure uses to pull the image.
    pub reference: String,
    /// The hex-encoded root hash of each layer, starting with the base layer.
    pub layers: Vec<String>,
    /// The image's default command, used if the contract does not specify a command.
    pub command: Vec<String>,
    /// The image's environment variables, as `NAME=value`.
    pub variables: Vec<String>,
    /// The working directory. Empty means the root directory.
    pub working_dir: String,
    /// The user that the image runs as. Empty means root.
    pub user: String,
    /// The name or number of the signal that stops the container. Empty means SIGTERM.
    pub stop_signal: String,
}

/// The images that make up a small clean room.
#[derive(Debug, Clone, Copy)]
pub struct Images<'a> {
    /// The `cgs` image, which runs `cgs sidecar`.
    pub sidecar: &'a Image,
    /// The attestation agent image, `skr`.
    pub evidence: &'a Image,
    /// The workload images, looked up by reference.
    pub programs: &'a [Image],
    /// The minimum version of the Azure infrastructure containers that the host can add to the group. The default is
    /// [`INFRASTRUCTURE_VERSION`](crate::INFRASTRUCTURE_VERSION).
    pub infrastructure: u32,
}

/// Returns the image references of a contract's workloads.
///
/// # Errors
/// Returns a message that identifies the invalid contract field.
pub fn references(data: &Value) -> Result<Vec<String>, String> {
    let specification = Specification::read(data).map_err(SpecificationError::explain)?;
    Ok(specification.applications.iter().map(|application| reference(application).to_owned()).collect())
}

/// Generates a small clean room for Azure Container Instances. [`GeneratedDeployment::policy_input`] is left empty.
///
/// # Errors
/// Returns a message that identifies the unsupported contract field or the missing image.
pub fn generate(order: &GenerateInput<'_>, images: &Images<'_>) -> Result<GeneratedDeployment, String> {
    let specification = Specification::read(order.data).map_err(SpecificationError::explain)?;
    let certificate = to_base64(order.certificate);
    let references = CleanRoomSettings {
        sidecar: &images.sidecar.reference,
        evidence: &images.evidence.reference,
        endpoint: order.endpoint,
        certificate: &certificate,
    };
    let containers = containers(&specification, order.contract, &references)?;
    let all_images = images.programs.iter().chain([images.sidecar, images.evidence]);
    let container_policy = build_container_policy(&containers, all_images, images.infrastructure)?;
    let template = template(&containers, order.contract, &container_policy)?;
    limits::check(&template)?;
    Ok(GeneratedDeployment::new(&template, container_policy))
}

/// Returns a container policy that allows exactly these containers.
pub(crate) fn build_container_policy<'a>(
    containers: &[Container],
    images: impl IntoIterator<Item = &'a Image>,
    infrastructure: u32,
) -> Result<String, String> {
    let images: Vec<&Image> = images.into_iter().collect();
    let image = |reference: &str| {
        let known = images.iter().copied().find(|image| image.reference == reference);
        known.ok_or_else(|| format!("the image {reference} is missing"))
    };
    let entries = containers.iter().map(|container| entry(container, image(&container.image)?));
    let entries = entries.collect::<Result<Vec<_>, String>>()?;
    Ok(container_policy::write(&entries, infrastructure))
}

/// Returns whether a small clean room can implement the contract, meaning that it needs no features specific to Azure
/// Clean Room.
pub(crate) fn is_supported(specification: &Specification) -> bool {
    containers::check(specification).is_ok()
}

/// Returns the reason why a small clean room would reject the contract's workloads, if any. Contracts that require an
/// Azure Clean Room deployment are not checked.
pub(crate) fn mistake(specification: &Specification) -> Option<String> {
    const PLACEHOLDER_IMAGE: &str = "any@sha256:0000000000000000000000000000000000000000000000000000000000000000";
    containers::check(specification).ok()?;
    let is_for_azure = |application: &Value| {
        let is_protected = part_at(application, "/image/protection").is_some();
        is_protected || application.get("startType").is_some_and(|start| start != "Auto")
    };
    if specification.applications.iter().any(is_for_azure) {
        return None;
    }
    let references =
        CleanRoomSettings { sidecar: PLACEHOLDER_IMAGE, evidence: PLACEHOLDER_IMAGE, endpoint: "", certificate: "" };
    containers(specification, "", &references).err()
}

fn template(containers: &[Container], contract: &str, policy: &str) -> Result<Value, String> {
    let ports: Vec<Value> = containers.iter().flat_map(Container::ports).collect();
    let has_ports = !ports.is_empty();
    let mut template = render_template(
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
