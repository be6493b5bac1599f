//! Generates the deployment of a built-in workload: the query engine or the job runner. It consists of the workload and
//! `cgs sidecar`, so the contract does not need to describe its containers. The template also creates the storage for
//! the encrypted data.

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
        CleanRoomSettings, Container, EVIDENCE, SIDECAR, build_container_policy, evidence, require_digest, sidecar,
    },
    template::ContainerGroup,
    text::to_base64,
};

/// The sidecar variable that locates the encrypted data, and the template expression for its value: a storage URL
/// with a read-only SAS token. Azure creates both the URL and the token when it deploys the template.
const DATA_URL: (&str, &str) = (
    "ccrgovDataUrl",
    "[concat(reference(variables('store'), '2023-05-01').primaryEndpoints.blob, 'tables?', \
     listServiceSas(variables('store'), '2023-05-01', variables('read')).serviceSasToken)]",
);

/// The variable that keeps the job runner from starting a run that cannot fit, and the template expression for its value.
const MEMORY_LIMIT: (&str, &str) = ("CGS_JOBS_MEMORY_LIMIT", "[string(mul(parameters('memoryInGB'), 1000000000))]");

const STRICT_OPTION: &str = "--strict";

/// A workload that is released with cgs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    QueryEngine,
    JobRunner,
}

impl Workload {
    /// Returns the name of the workload's container and image.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::QueryEngine => "cgs-answers",
            Self::JobRunner => "cgs-jobs",
        }
    }

    /// Returns the workload's name in messages.
    pub fn title(self) -> &'static str {
        match self {
            Self::QueryEngine => "query engine",
            Self::JobRunner => "job runner",
        }
    }
}

/// The containers of a built-in workload's clean room.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) workload: Workload,
    /// Whether the group contains the privileged attestation agent, which only Azure Key Vault needs.
    pub(crate) has_agent: bool,
    /// Whether the sidecar is strict, and obtains its evidence from `/dev/sev-guest`. Until cgs 0.2.0, it used the agent.
    pub(crate) is_strict: bool,
}

/// Generates a built-in workload's deployment for Azure Container Instances. The cgs images are pulled from `registry`,
/// such as `registry.example.com/cgs`. With an Azure Clean Room `release`, the group also contains its attestation
/// agent. [`GeneratedDeployment::policy_input`] is left empty.
///
/// # Errors
/// Returns a message that explains why the contract or an image is unsuitable.
pub fn generate(
    order: &GenerateInput<'_>,
    workload: Workload,
    images: &ReleaseImages,
    registry: &str,
    release: Option<&Release>,
) -> Result<GeneratedDeployment, String> {
    check(order.data, workload)?;
    let layout = Layout { workload, has_agent: release.is_some(), is_strict: images.has_strict_sidecar() };
    if !layout.is_recognisable() {
        return Err(format!(
            "the images of cgs {} support only the query engine, with Microsoft's attestation agent. Use the images \
             of a later version",
            images.version
        ));
    }
    let [program, sidecar] = images.in_registry(workload, registry)?;
    let agent = release.map(evidence_of).transpose()?;
    let certificate = to_base64(order.certificate);
    let references = CleanRoomSettings {
        sidecar: &sidecar.reference,
        evidence: agent.as_ref().map_or("", |agent| agent.reference.as_str()),
        endpoint: order.endpoint,
        certificate: &certificate,
    };
    let containers = layout.containers(&program.reference, order.contract, &references)?;
    let images = [&program, &sidecar].into_iter().chain(&agent);
    let policy = build_container_policy(&containers, images, INFRASTRUCTURE_VERSION)?;
    let template = layout.template(&containers, order.contract, &policy)?;
    limits::check(&template)?;
    Ok(GeneratedDeployment::with_freshness(&template, policy, layout.is_strict))
}

/// Rejects a contract that specifies its own clean room instead of a built-in workload.
pub(crate) fn check(data: &Value, workload: Workload) -> Result<(), String> {
    match Specification::read(data) {
        Err(SpecificationError::Other) => Ok(()),
        _ => Err(format!("the contract specifies its own clean room instead of the {}", workload.title())),
    }
}

impl Layout {
    /// Returns the layout that a container group claims to have, or `None` if it is not a built-in workload's.
    pub(crate) fn from_group(group: &ContainerGroup<'_>) -> Option<Self> {
        let mut workloads = [Workload::QueryEngine, Workload::JobRunner].into_iter();
        let layout = Self {
            workload: workloads.find(|workload| group.container(workload.name()).is_some())?,
            has_agent: group.container(EVIDENCE).is_some(),
            is_strict: group.container(SIDECAR)?.command().contains(&STRICT_OPTION),
        };
        layout.is_recognisable().then_some(layout)
    }

    /// A small clean room can also have a container called `cgs-jobs`, but its sidecar is never strict.
    fn is_recognisable(self) -> bool {
        self.is_strict || (self.workload == Workload::QueryEngine && self.has_agent)
    }

    /// Builds the workload's container, followed by the sidecar and any agent. `program` is the workload's image
    /// reference.
    pub(crate) fn containers(
        self,
        program: &str,
        contract: &str,
        references: &CleanRoomSettings<'_>,
    ) -> Result<Vec<Container>, String> {
        let chosen = |(name, expression): (&str, &str)| vec![(name.to_owned(), expression.to_owned())];
        let requests = json!({"cpu": "[parameters('processors')]", "memoryInGB": "[parameters('memoryInGB')]"});
        let mut workload = Container {
            name: self.workload.name().into(),
            image: require_digest(&format!("the {} image", self.workload.title()), program)?,
            resources: json!({ "requests": requests }),
            drops_capabilities: self.is_strict,
            ..Container::default()
        };
        if self.workload == Workload::JobRunner {
            workload.chosen = chosen(MEMORY_LIMIT);
            // The runner's log never contains a script's output, and is the only place where it reports a failed self-test.
            workload.is_readable = true;
        }
        let mut sidecar = sidecar(contract, references)?;
        sidecar.chosen = chosen(DATA_URL);
        // The sidecar needs extra resources because it decrypts all data.
        sidecar.resources = json!({"requests": {"cpu": 1, "memoryInGB": 1}});
        if self.is_strict {
            sidecar.command.push(STRICT_OPTION.into());
            // hcsshim adds `/dev/sev-guest` to every container. Root owns the device, and needs no capability to open it.
            sidecar.runs_as_root = true;
            sidecar.drops_capabilities = true;
        }
        let agent = self.has_agent.then(|| evidence(references.evidence)).transpose()?;
        Ok([workload, sidecar].into_iter().chain(agent).collect())
    }

    pub(crate) fn template(self, containers: &[Container], contract: &str, policy: &str) -> Result<Value, String> {
        let (program, memory) = match self.workload {
            Workload::QueryEngine => ("program that answers", "Tables may be larger"),
            Workload::JobRunner => ("job runner", "It must cover a job's limits on memory and scratch space"),
        };
        let values = [("contract", contract), ("program", program), ("memory", memory)];
        render_template(
            include_str!("built_in/template.json"),
            &Values::from(values.map(|(name, value)| (name, value.to_owned()))),
            [
                ("containers", containers.iter().map(Container::to_template).collect()),
                ("confidentialComputeProperties/ccePolicy", to_base64(policy).into()),
            ],
        )
    }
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
