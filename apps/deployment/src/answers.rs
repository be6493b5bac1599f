//! Generates the deployment for the query engine, the built-in clean room that answers questions. It always consists of
//! the query engine, `cgs sidecar` and the attestation agent, so the contract does not need to describe its containers.
//! The template also creates the storage for the encrypted tables.

pub(crate) mod images;

use serde_json::{Value, json};

pub use images::ReleaseImages;
pub(crate) use images::{evidence as evidence_of, image_from_policy_entry};

use crate::{
    INFRASTRUCTURE_VERSION, Release, limits,
    placeholders::{Values, render_template},
    request::{GenerateInput, GeneratedDeployment},
    specification::{Specification, SpecificationError},
    standalone::{
        CleanRoomSettings, Container, EVIDENCE, Images, SIDECAR, build_container_policy, evidence, require_digest,
        sidecar,
    },
    template::ContainerGroup,
    text::to_base64,
};

/// Name of the query engine's container and image.
pub(crate) const QUERY_ENGINE: &str = "cgs-answers";

/// The sidecar variable that locates the encrypted tables, and the template expression for its value: a storage URL
/// with a read-only SAS token. Azure creates both the URL and the token when it deploys the template.
const DATA_URL: (&str, &str) = (
    "ccrgovDataUrl",
    "[concat(reference(variables('store'), '2023-05-01').primaryEndpoints.blob, 'tables?', \
     listServiceSas(variables('store'), '2023-05-01', variables('read')).serviceSasToken)]",
);

/// Generates the query engine's deployment for Azure Container Instances. The cgs images are pulled from `registry`,
/// such as `registry.example.com/cgs`, and the attestation agent comes from the Azure Clean Room `release`.
/// [`GeneratedDeployment::policy_input`] is left empty.
///
/// # Errors
/// Returns a message that explains why the contract or an image is unsuitable.
pub fn generate(
    order: &GenerateInput<'_>,
    images: &ReleaseImages,
    registry: &str,
    release: &Release,
) -> Result<GeneratedDeployment, String> {
    check(order.data)?;
    let program = images.program.in_registry(registry, QUERY_ENGINE);
    let sidecar = images.sidecar.in_registry(registry, images.sidecar_name);
    let evidence = evidence_of(release)?;
    let certificate = to_base64(order.certificate);
    let references = CleanRoomSettings {
        sidecar: &sidecar.reference,
        evidence: &evidence.reference,
        endpoint: order.endpoint,
        certificate: &certificate,
    };
    let containers = containers(&program.reference, order.contract, &references)?;
    let images = Images {
        sidecar: &sidecar,
        evidence: &evidence,
        programs: &[program],
        infrastructure: INFRASTRUCTURE_VERSION,
    };
    let policy = build_container_policy(&containers, &images)?;
    let template = template(&containers, order.contract, &policy)?;
    limits::check(&template)?;
    Ok(GeneratedDeployment::new(&template, policy))
}

/// Rejects a contract that specifies its own clean room instead of the query engine.
pub(crate) fn check(data: &Value) -> Result<(), String> {
    match Specification::read(data) {
        Err(SpecificationError::Other) => Ok(()),
        _ => Err("the contract specifies its own clean room instead of the query engine".into()),
    }
}

/// Returns whether the container group contains the query engine's three containers.
pub(crate) fn is_query_engine(group: &ContainerGroup<'_>) -> bool {
    [QUERY_ENGINE, SIDECAR, EVIDENCE]
        .iter()
        .all(|name| group.containers.iter().any(|container| container.name == *name))
}

/// Builds the query engine's containers. `program` is the query engine's image reference.
pub(crate) fn containers(
    program: &str,
    contract: &str,
    references: &CleanRoomSettings<'_>,
) -> Result<Vec<Container>, String> {
    let chosen = json!({"requests": {"cpu": "[parameters('processors')]", "memoryInGB": "[parameters('memoryInGB')]"}});
    let mut sidecar = sidecar(contract, references)?;
    let (name, expression) = DATA_URL;
    sidecar.chosen = vec![(name.to_owned(), expression.to_owned())];
    // The sidecar needs extra resources because it decrypts all tables.
    sidecar.resources = json!({"requests": {"cpu": 1, "memoryInGB": 1}});
    Ok(vec![
        Container {
            name: QUERY_ENGINE.into(),
            image: require_digest("the query engine image", program)?,
            resources: chosen,
            ..Container::default()
        },
        sidecar,
        evidence(references.evidence)?,
    ])
}

pub(crate) fn template(containers: &[Container], contract: &str, policy: &str) -> Result<Value, String> {
    render_template(
        include_str!("answers/template.json"),
        &Values::from([("contract", contract.to_owned())]),
        [
            ("containers", containers.iter().map(Container::to_template).collect()),
            ("confidentialComputeProperties/ccePolicy", to_base64(policy).into()),
        ],
    )
}

/// Converts a generated template to the form that earlier cgs versions generated, whose storage tokens do not expire.
/// Templates of that form remain in force in existing contracts.
pub(crate) fn with_permanent_tokens(mut template: Value) -> Value {
    const NEVER: &str = "3000-01-01T00:00:00Z";
    const UPLOAD_URL: &str = "[concat(reference(variables('store'), '2023-05-01').primaryEndpoints.blob, 'tables?', \
                              listServiceSas(variables('store'), '2023-05-01', variables('write')).serviceSasToken)]";
    for (pointer, value) in [
        ("/parameters/processors/defaultValue", json!(4)),
        ("/parameters/memoryInGB/defaultValue", json!(16)),
        ("/variables/read/signedExpiry", json!(NEVER)),
        ("/variables/write/signedExpiry", json!(NEVER)),
        ("/outputs/tables/value", json!(UPLOAD_URL)),
    ] {
        if let Some(place) = template.pointer_mut(pointer) {
            *place = value;
        }
    }
    if let Some(parameters) = template.get_mut("parameters").and_then(Value::as_object_mut) {
        parameters.retain(|name, _| !matches!(name.as_str(), "readExpiry" | "uploadExpiry"));
    }
    let variables = template.pointer_mut("/resources/0/properties/containers/1/properties/environmentVariables");
    let (name, expression) = DATA_URL;
    if let Some(data_url) = variables.and_then(|variables| variables.as_array_mut()?.last_mut()) {
        *data_url = json!({"name": name, "value": expression});
    }
    template
}

#[cfg(test)]
mod tests;
