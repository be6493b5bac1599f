//! Derives a clean room's Azure Container Instances containers from its specification.

use serde_json::{Value, json};

use crate::{
    placeholders::Values,
    specification::{Specification, name_of, part_at, text_at},
    template::ContainerGroup,
    text::{from_base64, to_base64, to_spaced_json},
};

/// The directory in which containers share logs and other telemetry.
pub(crate) const TELEMETRY_PATH: &str = "/mnt/telemetry";

/// The directory in which containers report whether data volumes are mounted.
pub(crate) const VOLUME_STATUS_PATH: &str = "/mnt/volumestatus";

pub(crate) const LAUNCHER_PORT: u64 = 8200;

/// The local port through which containers call the governance service.
const GOVERNANCE_PORT: &str = "8300";

/// The local port through which containers obtain keys from a key vault.
const KEY_RELEASE_PORT: &str = "8284";

/// The local port through which containers obtain Azure tokens.
const IDENTITY_PORT: &str = "8290";

/// Deployment settings that do not come from the specification.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeploymentSettings<'a> {
    pub(crate) contract: &'a str,
    /// The service URL that is passed to clean rooms.
    pub(crate) endpoint: &'a str,
    /// The service certificate, as base64-encoded PEM.
    pub(crate) certificate: &'a str,
    /// Reference to the policy bundle that governs requests to the service.
    pub(crate) governance_bundle: &'a str,
}

impl<'a> DeploymentSettings<'a> {
    /// Reads the settings from an existing template's container group.
    pub(crate) fn from_group(contract: &'a str, group: &ContainerGroup<'a>) -> Self {
        Self {
            contract,
            endpoint: group.variable("ccr-governance", "ccrgovEndpoint"),
            certificate: group.variable("ccr-governance", "serviceCert"),
            governance_bundle: group.variable("ccr-proxy-ext-processor-gov", "BUNDLE_RESOURCE_PATH"),
        }
    }
}

/// One container to be instantiated from a sidecar definition in the Azure Clean Room release.
#[derive(Debug, Clone, Default)]
pub(crate) struct SidecarInstance {
    pub(crate) sidecar: &'static str,
    /// Values for the placeholders in the sidecar definition.
    pub(crate) values: Values,
    /// Arguments to append to the sidecar's command.
    pub(crate) arguments: Vec<String>,
    /// Ports to expose in addition to the sidecar's own.
    pub(crate) ports: Vec<u64>,
}

impl SidecarInstance {
    fn new<const N: usize>(sidecar: &'static str, values: [(&'static str, &str); N]) -> Self {
        let common = [("telemetryMountPath", TELEMETRY_PATH), ("volumeStatusMountPath", VOLUME_STATUS_PATH)];
        let values = common.into_iter().chain(values).map(|(name, value)| (name, value.to_owned())).collect();
        Self { sidecar, values, ..Self::default() }
    }

    fn with_arguments(mut self, arguments: impl IntoIterator<Item = String>) -> Self {
        self.arguments.extend(arguments);
        self
    }

    /// Returns whether this is an init container, which runs to completion before the others start.
    pub(crate) fn is_init(&self) -> bool {
        self.sidecar == "ccr-init"
    }
}

/// Returns all of the clean room's containers, in container policy order.
pub(crate) fn parts(
    specification: &Specification,
    setting: &DeploymentSettings<'_>,
) -> Result<Vec<SidecarInstance>, String> {
    let mut parts = Vec::new();
    for application in &specification.applications {
        parts.push(launcher(application));
    }
    let identities = to_base64(&to_spaced_json(&identities(specification, setting.contract)));
    parts.push(SidecarInstance::new(
        "identity",
        [("IdentitySidecarArgsBase64", &identities), ("OtelMetricExportInterval", "5000")],
    ));
    let network = &specification.network;
    let inbound = part_at(network, "/http/inbound");
    let outbound = part_at(network, "/http/outbound");
    let tcp = part_at(network, "/tcp/outbound");
    for (name, port, traffic) in [("inbound", "8282", inbound), ("outbound", "8283", outbound)] {
        if let Some(traffic) = traffic {
            parts.push(proxy_rules(name, port, traffic)?);
        }
    }
    let is_on = |traffic: Option<&Value>| if traffic.is_some() { "true" } else { "false" };
    parts.push(SidecarInstance::new(
        "ccr-proxy",
        [
            ("allowHttpInboundAccess", is_on(inbound)),
            ("allowHttpOutboundAccess", is_on(outbound)),
            ("allowTcpOutboundAccess", is_on(tcp)),
        ],
    ));
    parts.push(SidecarInstance::new(
        "ccr-proxy-ext-processor",
        [("name", "gov"), ("port", "8281"), ("policyBundleUrl", setting.governance_bundle), ("allowAll", "false")],
    ));
    for point in specification.access_points() {
        parts.extend(data_containers(point)?);
    }
    parts.extend(common_sidecars(setting));
    parts.push(SidecarInstance::new("ccr-init", []).with_arguments(init_arguments(network)));
    Ok(parts)
}

/// Returns the containers that are the same for every contract.
fn common_sidecars(setting: &DeploymentSettings<'_>) -> [SidecarInstance; 4] {
    [
        SidecarInstance::new(
            "otel-collector",
            [
                ("telemetryCollectionEnabled", "true"),
                ("telemetryPath", TELEMETRY_PATH),
                ("prometheusEndpoint", ""),
                ("lokiEndpoint", ""),
                ("tempoEndpoint", ""),
                ("sparkMetricsEndpoint", ""),
                ("resourceAttributes", ""),
            ],
        ),
        SidecarInstance::new(
            "ccr-governance",
            [
                ("cgsEndpoint", setting.endpoint),
                ("contractId", setting.contract),
                ("serviceCertBase64", setting.certificate),
            ],
        ),
        SidecarInstance::new("skr", []),
        SidecarInstance::new("ccr-secrets", [("identityPort", IDENTITY_PORT), ("skrPort", KEY_RELEASE_PORT)]),
    ]
}

/// Builds the `code-launcher` container that starts a workload. The workload's whole description is passed as one
/// command-line argument, so that the container policy, and therefore attestation, covers it.
fn launcher(application: &Value) -> SidecarInstance {
    let requests = |name: &str| {
        let value = application.pointer(&format!("/runtimeSettings/resource/requests/{name}"));
        value.map(Value::to_string).unwrap_or_default()
    };
    let mut part = SidecarInstance::new(
        "code-launcher",
        [("applicationName", name_of(application)), ("cpu", &requests("cpu")), ("memoryInGB", &requests("memoryInGB"))],
    );
    part.ports = ports(application).collect();
    part.with_arguments(["--application-base-64".into(), to_base64(&application.to_string())])
}

/// Returns the workload ports that are open to the public.
pub(crate) fn open_ports(specification: &Specification) -> impl Iterator<Item = u64> {
    let is_reachable = part_at(&specification.network, "/http/inbound").is_some();
    specification.applications.iter().filter(move |_| is_reachable).flat_map(ports)
}

pub(crate) fn ports(application: &Value) -> impl Iterator<Item = u64> {
    let ports = application.pointer("/runtimeSettings/ports").and_then(Value::as_array);
    ports.into_iter().flatten().filter_map(Value::as_u64)
}

/// Returns the Azure identities that the clean room can use.
fn identities(specification: &Specification, contract: &str) -> Value {
    let is_of = |identity: &&Value, kind: &str| text_at(identity, "/tokenIssuer/issuerType") == Some(kind);
    let client = |identity: &Value| identity.get("clientId").cloned().unwrap_or_default();
    let managed = specification.identities.iter().filter(|identity| {
        let protocol = text_at(identity, "/tokenIssuer/issuer/protocol");
        is_of(identity, "AttestationBasedTokenIssuer") && protocol == Some("AzureAD_ManagedIdentity")
    });
    let federated =
        specification.identities.iter().filter(|identity| is_of(identity, "FederatedIdentityBasedTokenIssuer"));
    let credential = json!({
        "CredentialType": "FederatedCredential",
        "FederationConfiguration": {
            "IdTokenEndpoint": format!("http://localhost:{GOVERNANCE_PORT}"),
            "Subject": contract,
            "Audience": "api://AzureADTokenExchange",
        },
    });
    json!({"Identities": {
        "ManagedIdentities": managed.map(|identity| json!({"ClientId": client(identity)})).collect::<Vec<_>>(),
        "ApplicationIdentities":
            federated.map(|identity| json!({"ClientId": client(identity), "Credential": credential})).collect::<Vec<_>>(),
    }})
}

/// Builds the container that enforces the HTTP policy for one traffic direction.
fn proxy_rules(name: &str, port: &str, traffic: &Value) -> Result<SidecarInstance, String> {
    let policy = part_at(traffic, "/policy/privacyPolicy/policy");
    let bundle = match policy {
        None => "",
        Some(policy) => text_at(policy, "/backingResource/provider/url")
            .ok_or_else(|| format!("network.http.{name}.policy does not specify a rule bundle"))?,
    };
    let allows_all = if policy.is_none() { "true" } else { "false" };
    Ok(SidecarInstance::new(
        "ccr-proxy-ext-processor",
        [("name", name), ("port", port), ("policyBundleUrl", bundle), ("allowAll", allows_all)],
    ))
}

/// Returns the arguments for the init container that sets up the network rules.
fn init_arguments(network: &Value) -> Vec<String> {
    let mut arguments = Vec::new();
    if let Some(port) = network.pointer("/dns/port") {
        arguments.extend(["--enable-dns".into(), "--dns-port".into(), port.to_string()]);
    }
    let allowed = network.pointer("/tcp/outbound/allowedIPs");
    if let Some(allowed) = allowed.filter(|allowed| allowed.as_array().is_some_and(|list| !list.is_empty())) {
        arguments.extend(["--allowed-ips".into(), to_spaced_json(allowed)]);
    }
    arguments
}

// Containers that mount encrypted data.

/// Key vault settings for encrypted data. All fields are empty if the clean room needs no keys.
#[derive(Debug, Default)]
struct DataKeySettings {
    authority: String,
    key_vault: String,
    key: String,
    secret: String,
    secret_vault: String,
}

/// Returns the containers that mount a data source or sink: two if the clean room decrypts the data itself, otherwise
/// one.
fn data_containers(point: &Value) -> Result<Vec<SidecarInstance>, String> {
    let name = name_of(point);
    let failed = |why: &str| format!("data {name:?}: {why}");
    let mode = read_encoded_setting(text_at(point, "/protection/configuration"), "EncryptionMode")
        .ok_or_else(|| failed("protection.configuration must be the base64 encoding of {\"EncryptionMode\": …}"))?;
    match mode.as_str() {
        "SSE" => Ok(vec![data_container(point, name, "SSE", &DataKeySettings::default())]),
        "CPK" => Ok(vec![data_container(point, name, "CPK", &data_keys(point).map_err(|why| failed(&why))?)]),
        "CSE" => {
            let keys = data_keys(point).map_err(|why| failed(&why))?;
            let plain = data_container(point, &format!("{name}-plain"), "SSE", &DataKeySettings::default());
            Ok(vec![plain, data_container(point, name, "CSE", &keys)])
        }
        _ => Err(failed(&format!("EncryptionMode must be SSE, CPK or CSE, but is {mode:?}"))),
    }
}

/// Reads the string field `member` from base64-encoded JSON settings.
fn read_encoded_setting(settings: Option<&str>, member: &str) -> Option<String> {
    let settings: Value = serde_json::from_str(&from_base64(settings?)?).ok()?;
    settings.get(member)?.as_str().map(str::to_owned)
}

fn data_keys(point: &Value) -> Result<DataKeySettings, String> {
    let part = |path: &str| {
        text_at(point, &format!("/protection/encryptionSecrets/{path}"))
            .ok_or_else(|| format!("encrypted data requires protection.encryptionSecrets.{path}"))
    };
    let authority = text_at(point, "/protection/encryptionSecrets/kek/secret/backingResource/provider/configuration");
    let authority = read_encoded_setting(authority, "authority")
        .ok_or("the KEK's provider.configuration must be the base64 encoding of {\"authority\": …}")?;
    Ok(DataKeySettings {
        authority: host(&authority).into(),
        key_vault: host(part("kek/secret/backingResource/provider/url")?).into(),
        key: part("kek/secret/backingResource/name")?.into(),
        secret: part("dek/secret/backingResource/name")?.into(),
        secret_vault: part("dek/secret/backingResource/provider/url")?.into(),
    })
}

fn split_url(url: &str) -> (&str, &str) {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').unwrap_or((rest, ""))
}

fn host(url: &str) -> &str {
    split_url(url).0
}

fn data_container(point: &Value, name: &str, mode: &str, keys: &DataKeySettings) -> SidecarInstance {
    let text = |path: &str| text_at(point, path).unwrap_or_default();
    let kind = text("/store/type");
    let url = text("/store/provider/url");
    let given = text("/subdirectory");
    let (account, endpoint, store, directory) = if kind == "Azure_OneLake" {
        let (host, path) = split_url(url);
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        ("onelake", host, first, if given.is_empty() { rest } else { given })
    } else {
        (host(url).split('.').next().unwrap_or_default(), url, text("/store/name"), given)
    };
    let is_read_only = text("/type") == "Volume_ReadOnly";
    let is_data_lake = matches!(kind, "Azure_OneLake" | "Azure_BlobStorage_DataLakeGen2");
    let part = SidecarInstance::new(
        "blobfuse-launcher",
        [
            ("datasetName", name),
            ("mountPath", "/mnt/remote"),
            ("storageContainerName", store),
            ("storageBlobEndpoint", endpoint),
            ("storageAccountName", account),
            ("readOnly", if is_read_only { "--read-only" } else { "--no-read-only" }),
            ("useAdls", if is_data_lake { "--use-adls" } else { "--no-use-adls" }),
            ("encryptionMode", mode),
            ("clientId", text("/identity/clientId")),
            ("tenantId", text("/identity/tenantId")),
            ("cgsDekSecretId", ""),
            ("traceContextJsonBase64", ""),
            ("maaUrl", &keys.authority),
            ("kekVaultUrl", &keys.key_vault),
            ("kekKid", &keys.key),
            ("dekSecretName", &keys.secret),
            ("dekVaultUrl", &keys.secret_vault),
        ],
    );
    let directory = (!directory.is_empty()).then(|| ["--sub-directory".to_owned(), directory.to_owned()]);
    part.with_arguments(directory.into_iter().flatten())
}
