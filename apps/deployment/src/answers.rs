//! The clean room that answers questions: its program, `cgs sidecar`, and the agent that obtains evidence. All three are known, so the
//! contract need not describe them. The template also makes the store for the encrypted tables.

mod images;

use serde_json::{Value, json};

pub use images::ReleaseImages;
pub(crate) use images::{evidence as evidence_of, in_entry};

use crate::{
    INFRASTRUCTURE_VERSION, Release, limits,
    placeholders::{Values, filled},
    request::{Generated, Order},
    specification::{Specification, Unusable},
    standalone::{Container, EVIDENCE, Images, References, SIDECAR, by_digest, evidence, policy_of, sidecar},
    template::Group,
    text::to_base64,
};

/// Name of the container with the program, and of its image.
pub(crate) const PROGRAM: &str = "cgs-answers";

/// Where the sidecar finds the encrypted tables: below an address with a token that can only read. Azure makes both when it deploys the
/// template.
const DATA_URL: (&str, &str) = (
    "ccrgovDataUrl",
    "[concat(reference(variables('store'), '2023-05-01').primaryEndpoints.blob, 'tables?', \
     listServiceSas(variables('store'), '2023-05-01', variables('read')).serviceSasToken)]",
);

/// Generates the clean room for Azure Container Instances. The images of `cgs` are in `registry`, such as
/// `registry.example.com/cgs`; the agent for evidence is that of a release of Azure's clean rooms.
/// [`Generated::policy_input`] is empty.
///
/// # Errors
/// A text that says why the contract or an image does not fit.
pub fn generate(
    order: &Order<'_>,
    images: &ReleaseImages,
    registry: &str,
    release: &Release,
) -> Result<Generated, String> {
    check(order.data)?;
    let program = images.program.at(registry, PROGRAM);
    let sidecar = images.sidecar.at(registry, images.sidecar_name);
    let evidence = evidence_of(release)?;
    let certificate = to_base64(order.certificate);
    let references = References {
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
    let policy = policy_of(&containers, &images)?;
    let template = template(&containers, order.contract, &policy)?;
    limits::check(&template)?;
    Ok(Generated::new(&template, policy))
}

/// Refuses a contract that describes another clean room.
pub(crate) fn check(data: &Value) -> Result<(), String> {
    match Specification::read(data) {
        Err(Unusable::Other) => Ok(()),
        _ => Err("the contract specifies its own clean room instead of the query engine".into()),
    }
}

/// Whether a template is that of this clean room.
pub(crate) fn is_room(group: &Group<'_>) -> bool {
    [PROGRAM, SIDECAR, EVIDENCE]
        .iter()
        .all(|name| group.containers.iter().any(|container| container.name == *name))
}

/// Returns the containers. `program` is the reference of the image that answers.
pub(crate) fn containers(program: &str, contract: &str, references: &References<'_>) -> Result<Vec<Container>, String> {
    let chosen = json!({"requests": {"cpu": "[parameters('processors')]", "memoryInGB": "[parameters('memoryInGB')]"}});
    let mut sidecar = sidecar(contract, references)?;
    let (name, expression) = DATA_URL;
    sidecar.chosen = vec![(name.to_owned(), expression.to_owned())];
    // It decrypts all tables.
    sidecar.resources = json!({"requests": {"cpu": 1, "memoryInGB": 1}});
    Ok(vec![
        Container {
            name: PROGRAM.into(),
            image: by_digest("the query engine image", program)?,
            resources: chosen,
            ..Container::default()
        },
        sidecar,
        evidence(references.evidence)?,
    ])
}

/// Returns the template.
pub(crate) fn template(containers: &[Container], contract: &str, policy: &str) -> Result<Value, String> {
    filled(
        include_str!("answers/template.json"),
        &Values::from([("contract", contract.to_owned())]),
        [
            ("containers", containers.iter().map(Container::to_template).collect()),
            ("confidentialComputeProperties/ccePolicy", to_base64(policy).into()),
        ],
    )
}

#[cfg(test)]
mod tests;
