//! Derives a small clean room's containers from a contract.

use protocol::JsonFields as _;
use serde_json::{Map, Value, json};

use crate::{
    composition::{TELEMETRY_PATH, ports},
    finding::quote,
    placeholders::{Values, fill},
    sidecars::SIDECARS,
    specification::{Specification, name_of, part_at, text_at},
    template::{ContainerGroup, digest},
};

/// Name of the sidecar container, which calls the service.
pub(crate) const SIDECAR: &str = "cgs-sidecar";
/// Name of the attestation agent container.
pub(crate) const EVIDENCE: &str = "skr";
/// Azure's maximum length for a container name.
const MAX_NAME_BYTES: usize = 63;
/// Azure's maximum length for an environment variable name.
const MAX_VARIABLE_BYTES: usize = 63;

/// Clean room settings that do not come from the contract.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CleanRoomSettings<'a> {
    /// Image references for the sidecar and the attestation agent.
    pub(crate) sidecar: &'a str,
    pub(crate) evidence: &'a str,
    pub(crate) endpoint: &'a str,
    /// The service certificate, as base64-encoded PEM.
    pub(crate) certificate: &'a str,
}

impl<'a> CleanRoomSettings<'a> {
    /// Reads the settings from a template's container group. Missing settings are empty strings.
    pub(crate) fn from_group(group: &ContainerGroup<'a>) -> Self {
        let image = |name: &str| group.container(name).map(|container| container.image()).unwrap_or_default();
        Self {
            sidecar: image(SIDECAR),
            evidence: image(EVIDENCE),
            endpoint: group.variable(SIDECAR, "ccrgovEndpoint"),
            certificate: group.variable(SIDECAR, "serviceCert"),
        }
    }
}

#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent field of the container policy")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    /// The command to run. Empty means the image's default command.
    pub(crate) command: Vec<String>,
    pub(crate) variables: Vec<(String, String)>,
    /// Environment variables whose values are known only at deployment, so that the container policy allows any value.
    /// Each name is paired with the template expression from which Azure computes the value.
    pub(crate) chosen: Vec<(String, String)>,
    /// Ports that are open to the public.
    pub(crate) ports: Vec<u64>,
    pub(crate) resources: Value,
    pub(crate) is_privileged: bool,
    /// Whether the container runs as root instead of the image's user.
    pub(crate) runs_as_root: bool,
    /// Whether the guest drops the capabilities that Azure requests by default.
    pub(crate) drops_capabilities: bool,
    /// Whether the operator can read the container's output.
    pub(crate) is_readable: bool,
}

/// Returns whether a container group belongs to a small clean room.
pub(crate) fn is_small_clean_room(group: &ContainerGroup<'_>) -> bool {
    group.container(SIDECAR).is_some()
}

/// Returns the contract's workload containers, followed by the sidecar and the attestation agent.
pub(crate) fn containers(
    specification: &Specification,
    contract: &str,
    references: &CleanRoomSettings<'_>,
) -> Result<Vec<Container>, String> {
    check(specification)?;
    let is_reachable = part_at(&specification.network, "/http/inbound").is_some();
    let mut containers = Vec::new();
    for application in &specification.applications {
        let mut container = program(application)?;
        if !is_reachable {
            container.ports.clear();
        }
        containers.push(container);
    }
    containers.push(sidecar(contract, references)?);
    containers.push(evidence(references.evidence)?);
    Ok(containers)
}

/// Returns the resource requests for the sidecar and the attestation agent.
fn minimal_resources() -> Value {
    json!({"requests": {"cpu": 0.2, "memoryInGB": 0.5}})
}

pub(crate) fn sidecar(contract: &str, references: &CleanRoomSettings<'_>) -> Result<Container, String> {
    let told = [
        ("ccrgovEndpoint", references.endpoint.to_owned()),
        ("ccrgovApiPathPrefix", format!("app/contracts/{contract}")),
        ("serviceCert", references.certificate.to_owned()),
    ];
    Ok(Container {
        name: SIDECAR.into(),
        image: require_digest("the sidecar image", references.sidecar)?,
        command: vec!["cgs".into(), "sidecar".into()],
        variables: told.map(|(name, value)| (name.to_owned(), value)).into(),
        resources: minimal_resources(),
        is_readable: true,
        ..Container::default()
    })
}

/// Builds the attestation agent container, configured as in Azure Clean Room.
pub(crate) fn evidence(image: &str) -> Result<Container, String> {
    let sidecar = SIDECARS.iter().find(|sidecar| sidecar.name == EVIDENCE).ok_or("the attestation agent is missing")?;
    let values = Values::from([("telemetryMountPath", TELEMETRY_PATH.to_owned())]);
    let variables = sidecar.variables.iter().map(|(name, value)| Ok(((*name).to_owned(), fill(value, &values)?)));
    Ok(Container {
        name: EVIDENCE.into(),
        image: require_digest("the attestation agent image", image)?,
        command: sidecar.command.iter().map(|word| (*word).to_owned()).collect(),
        variables: variables.collect::<Result<_, String>>()?,
        resources: minimal_resources(),
        is_privileged: sidecar.is_privileged,
        is_readable: true,
        ..Container::default()
    })
}

/// Rejects a specification that needs features a small clean room does not provide.
pub(crate) fn check(specification: &Specification) -> Result<(), String> {
    if let Some(point) = specification.access_points().next() {
        return Err(format!(
            "the contract specifies the data {}, but this kind of clean room does not mount data. Its workloads \
             fetch their own data, using secrets and tokens from the sidecar",
            quote(name_of(point))
        ));
    }
    let is_there = |path: &str| part_at(&specification.network, path).is_some();
    for path in ["/http/inbound/policy", "/http/outbound/policy", "/tcp", "/dns"] {
        if is_there(path) {
            let field = path.replace('/', ".");
            return Err(format!(
                "the contract has rules in network{field}, but this kind of clean room cannot enforce them"
            ));
        }
    }
    if !is_there("/http/outbound") {
        return Err(
            "the contract does not allow outbound requests, but this kind of clean room cannot block them. It \
             requires network.http.outbound without a policy"
                .into(),
        );
    }
    if specification.applications.is_empty() { Err("the contract has no applications".into()) } else { Ok(()) }
}

pub(crate) fn reference(application: &Value) -> &str {
    text_at(application, "/image/executable/backingResource/id").unwrap_or_default()
}

fn program(application: &Value) -> Result<Container, String> {
    let name = name_of(application);
    let refused = |why: &str| Err(format!("the application {} {why}", quote(name)));
    let is_part = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if name.len() > MAX_NAME_BYTES || !name.bytes().all(is_part) || name.starts_with('-') || name.ends_with('-') {
        return refused("must have a name of up to 63 lowercase letters, digits and hyphens");
    }
    if [SIDECAR, EVIDENCE].contains(&name) {
        return refused("has the same name as another container");
    }
    if application.text("startType") != Some("Auto") {
        return refused("must set startType to Auto, because this kind of clean room starts workloads immediately");
    }
    if part_at(application, "/image/protection").is_some() {
        return refused("uses a protected image, which this kind of clean room cannot decrypt");
    }
    let variables = application.get("environmentVariables").and_then(Value::as_object);
    if let Some(name) = variables.into_iter().flat_map(Map::keys).find(|name| !is_valid_variable_name(name)) {
        return refused(&format!(
            "sets the variable {}, but Azure only accepts names of up to 63 letters, digits and underscores that do \
             not start or end with an underscore",
            quote(name)
        ));
    }
    let variable = |(name, value): (&String, &Value)| (name.clone(), value.as_str().unwrap_or_default().to_owned());
    Ok(Container {
        name: name.to_owned(),
        image: require_digest(&format!("the image for {}", quote(name)), reference(application))?,
        command: application.list("command").iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        variables: variables.into_iter().flat_map(Map::iter).map(variable).collect(),
        ports: ports(application).collect(),
        resources: application.pointer("/runtimeSettings/resource").cloned().unwrap_or_default(),
        ..Container::default()
    })
}

/// Returns whether Azure accepts `name` as an environment variable name.
fn is_valid_variable_name(name: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    (1..=MAX_VARIABLE_BYTES).contains(&name.len())
        && name.bytes().all(is_part)
        && !name.starts_with('_')
        && !name.ends_with('_')
}

pub(crate) fn require_digest(what: &str, reference: &str) -> Result<String, String> {
    match digest(reference) {
        Some(_) => Ok(reference.to_owned()),
        None => Err(format!("{what} must be pinned by digest (NAME@sha256:…), but is {}", quote(reference))),
    }
}

impl Container {
    /// Returns the container's public ports in template format.
    pub(crate) fn ports(&self) -> impl Iterator<Item = Value> {
        self.ports.iter().map(|port| json!({"port": port, "protocol": "TCP"}))
    }

    /// Serialises the container for a deployment template.
    pub(crate) fn to_template(&self) -> Value {
        let variable = |(name, value): &(String, String)| json!({"name": name, "value": escape(value)});
        let mut properties = Map::new();
        properties.insert("image".into(), self.image.clone().into());
        if !self.command.is_empty() {
            properties.insert("command".into(), self.command.iter().map(|word| escape(word)).collect());
        }
        // These values can contain tokens. Azure shows a plain `value` to every reader of the resource group.
        let chosen = |(name, expression): &(String, String)| json!({"name": name, "secureValue": expression});
        let variables = self.variables.iter().map(variable);
        properties.insert("environmentVariables".into(), variables.chain(self.chosen.iter().map(chosen)).collect());
        if !self.ports.is_empty() {
            properties.insert("ports".into(), self.ports().collect());
        }
        properties.insert("resources".into(), self.resources.clone());
        if self.is_privileged {
            properties.insert("securityContext".into(), json!({"privileged": true}));
        } else if self.runs_as_root {
            properties.insert("securityContext".into(), json!({"runAsUser": 0, "runAsGroup": 0}));
        }
        json!({"name": self.name, "properties": properties})
    }
}

/// Escapes a bracketed string so that Azure does not evaluate it as a template expression.
fn escape(text: &str) -> String {
    if text.starts_with('[') && text.ends_with(']') { format!("[{text}") } else { text.to_owned() }
}
