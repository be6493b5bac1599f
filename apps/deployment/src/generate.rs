//! Generates a clean room's template and policies from a contract and an Azure Clean Room release.

use serde_json::{Value, json};

use crate::{
    composition::{self, DeploymentSettings, LAUNCHER_PORT, SidecarInstance, open_ports},
    container_policy::{self, RELEASE_INFRASTRUCTURE_VERSION},
    limits,
    placeholders::{Values, fill_all, render_template},
    release::Release,
    request::{GenerateInput, GeneratedDeployment},
    specification::{Specification, SpecificationError},
    text::{to_base64, to_indented_json},
};

/// Generates a deployment for Azure Container Instances that is byte-for-byte identical to the output of Azure's tools.
///
/// # Errors
/// Returns a message that identifies the invalid contract field or release component.
pub fn generate(order: &GenerateInput<'_>, release: &Release) -> Result<GeneratedDeployment, String> {
    let specification = Specification::read(order.data).map_err(SpecificationError::explain)?;
    let certificate = to_base64(order.certificate);
    let setting = DeploymentSettings {
        contract: order.contract,
        endpoint: order.endpoint,
        certificate: &certificate,
        governance_bundle: &release.governance_bundle(),
    };
    let generated = compose(&specification, &setting, release)?;
    limits::check(&serde_json::from_str(&generated.template).unwrap_or_default())?;
    Ok(generated)
}

/// Like [`generate`], but takes the settings in the form in which they appear in a template.
pub(crate) fn compose(
    specification: &Specification,
    setting: &DeploymentSettings<'_>,
    release: &Release,
) -> Result<GeneratedDeployment, String> {
    let mut containers = Vec::new();
    let mut first = Vec::new();
    let mut inputs = Vec::new();
    let mut entries = Vec::new();
    for part in composition::parts(specification, setting)? {
        let filled = RenderedContainer::new(&part, release).map_err(|why| format!("{}: {why}", part.sidecar))?;
        if part.is_init() { &mut first } else { &mut containers }.push(filled.container);
        inputs.push(filled.input);
        entries.push(filled.entry);
    }
    let container_policy = container_policy::write(&entries, RELEASE_INFRASTRUCTURE_VERSION);
    let ports = std::iter::once(LAUNCHER_PORT).chain(open_ports(specification));
    let values = Values::from([("contract", setting.contract.to_owned()), ("release", release.version.clone())]);
    let template = render_template(
        include_str!("generate/template.json"),
        &values,
        [
            ("initContainers", first.into()),
            ("containers", containers.into()),
            ("confidentialComputeProperties/ccePolicy", to_base64(&container_policy).into()),
            ("ipAddress/ports", ports.map(tcp_port).collect()),
        ],
    )?;
    Ok(GeneratedDeployment {
        policy_input: to_indented_json(&json!({"version": "1.0", "containers": inputs})),
        ..GeneratedDeployment::new(&template, container_policy)
    })
}

/// One container rendered for each output document: the template, the policy input and the container policy.
struct RenderedContainer {
    container: Value,
    input: Value,
    entry: Value,
}

impl RenderedContainer {
    fn new(part: &SidecarInstance, release: &Release) -> Result<Self, String> {
        let sidecar = release.sidecar(part.sidecar)?;
        let mut values = part.values.clone();
        values.insert("containerRegistryUrl", release.registry.clone());
        values.insert("digest", sidecar.digest.clone());
        let mut filled = Self {
            container: fill_all(sidecar.container()?, &values)?,
            input: fill_all(sidecar.input()?, &values)?,
            entry: fill_all(sidecar.entry()?, &values)?,
        };
        let missing = || "the container's release document has no field for arguments".to_owned();
        if !part.arguments.is_empty() {
            for (document, path) in [
                (&mut filled.container, "/properties/command"),
                (&mut filled.input, "/properties/command"),
                (&mut filled.entry, "/command"),
            ] {
                let command = document.pointer_mut(path).and_then(Value::as_array_mut).ok_or_else(missing)?;
                command.extend(part.arguments.iter().cloned().map(Value::from));
            }
        }
        if !part.ports.is_empty() {
            let ports = filled.container.pointer_mut("/properties/ports").and_then(Value::as_array_mut);
            ports.ok_or_else(missing)?.extend(part.ports.iter().map(|port| tcp_port(*port)));
        }
        Ok(filled)
    }
}

fn tcp_port(port: u64) -> Value {
    json!({"port": port.to_string(), "protocol": "TCP"})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{samples, synthetic};

    #[test]
    #[ignore = "needs $CGS_SAMPLES/deployment/generated"]
    fn generated_files_match_azure_tools_byte_for_byte() {
        let release = Release::read(&samples::read_release(), None).unwrap();
        for (sample, host_data) in [
            ("small", "c28ac51f0a4c582cdd331614cb2be44ec143fbee0e05e354f9849db69f6fa368"),
            ("full", "48e9bbfde40312188ab087be6aa8cb7b5707f39b530d5857a505e70f5f8bd8f2"),
        ] {
            let read = |file: &str| samples::read(&format!("generated/{sample}/{file}"));
            let certificate = samples::read("generated/service_cert.pem");
            assert_eq!(crypto::Certificate::from_pem(&certificate).unwrap().to_pem(), certificate);
            let generated = generate(
                &GenerateInput {
                    contract: "trial",
                    data: &read("contract.yaml").into(),
                    endpoint: "https://cgs.example.com:8080",
                    certificate: &certificate,
                },
                &release,
            )
            .unwrap();
            for (file, text) in [
                ("cleanroom-policy.rego", &generated.container_policy),
                ("cleanroom-policy-in.json", &generated.policy_input),
                ("cleanroom-governance-policy.json", &generated.attestation_policy),
                ("cleanroom-arm-template.json", &generated.template),
            ] {
                let expected = read(file);
                let differs = expected.bytes().zip(text.bytes()).position(|(expected, found)| expected != found);
                let at = differs.unwrap_or(expected.len().min(text.len()));
                let around = |text: &str| text.get(at.saturating_sub(40)..(at + 80).min(text.len())).map(str::to_owned);
                assert!(expected == *text, "{sample}/{file}: {:?} and {:?}", around(&expected), around(text));
            }
            assert_eq!(generated.host_data, host_data);
        }
    }

    #[test]
    fn contract_without_specification_is_rejected() {
        let release = Release::read(&synthetic::generate_release(), None).unwrap();
        let of = |data: Value| {
            let order = GenerateInput { contract: "trial", data: &data, endpoint: "https://x", certificate: "PEM" };
            generate(&order, &release).unwrap_err()
        };
        assert!(of(json!({"purpose": "x"})).contains("no clean room specification"));
        assert!(
            of(json!({"applications": 1, "identities": [], "datasources": [], "datasinks": []}))
                .contains("specification is invalid")
        );
    }
}
