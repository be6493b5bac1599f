//! A synthetic release and contracts, for tests that do not compare with the output of Azure's tools.

use std::path::Path;

use crypto::sha256_hex;
use serde_json::{Value, json};

use crate::{
    composition::LAUNCHER_PORT,
    release::Files,
    sidecars::{SIDECARS, Sidecar, mount_path},
};

/// A contract with one workload, no data and no network access.
pub(crate) const SMALL_CONTRACT: &str = include_str!("../../../tests/data/deployment/synthetic/small.yaml");

/// A contract with identities, encrypted input, an output location and network rules.
pub(crate) const FULL_CONTRACT: &str = include_str!("../../../tests/data/deployment/synthetic/full.yaml");

/// Environment variables for which the synthetic release's container policy admits any value. Only comparing the
/// template with the contract detects a change to them.
const UNMEASURED_VARIABLES: [&str; 3] = ["CCR_FQDN", "CLIENT_ID", "IdentitySideCarArgs"];

/// Generates the index of a release and one document for each sidecar.
pub(crate) fn generate_release() -> Files {
    let mut files = Files::new();
    let mut index =
        format!("- image: policies/ccr-governance-opa-policy\n  digest: sha256:{}\n", sha256_hex("governance bundle"));
    for sidecar in SIDECARS.iter() {
        let name = sidecar.name;
        let container = build_container(sidecar);
        let policy = json!({"json": container, "rego": build_policy_entry(sidecar)});
        let document = format!("image: {name}\ntemplateJson: {container}\npolicy: {policy}\n");
        let listing = format!(
            "- image: {name}\n  digest: sha256:{}\n  policyDocument: {name}-policy\n  policyDocumentDigest: sha256:{}\n",
            sha256_hex(format!("{name} image")),
            sha256_hex(&document)
        );
        index += &listing;
        files.insert(format!("{name}-policy.yaml"), document.into_bytes());
    }
    files.insert("sidecar-digests.yaml".into(), index.into_bytes());
    files
}

/// Returns the hash of the only layer in a sidecar's image.
pub(crate) fn hash_layer(sidecar: &str) -> String {
    sha256_hex(format!("{sidecar} layer"))
}

fn format_image(sidecar: &Sidecar) -> String {
    format!("$containerRegistryUrl/{}@$digest", sidecar.name)
}

fn build_container(sidecar: &Sidecar) -> Value {
    let variables = sidecar.variables.iter();
    let variables: Value = variables.map(|(name, value)| json!({"name": name, "value": value})).collect();
    let volumes = sidecar.volumes.iter();
    let mounts: Value = volumes.map(|volume| json!({"name": volume, "mountPath": mount_path(volume)})).collect();
    let mut properties = json!({
        "image": format_image(sidecar),
        "command": sidecar.command,
        "environmentVariables": variables,
        "volumeMounts": mounts,
        "securityContext": {"privileged": sidecar.is_privileged},
        "resources": {"requests": {"cpu": 0.1, "memoryInGB": 0.1}},
    });
    if sidecar.name == "code-launcher" {
        properties["ports"] = json!([{"port": LAUNCHER_PORT, "protocol": "TCP"}]);
        properties["resources"]["requests"] = json!({"cpu": "$cpu", "memoryInGB": "$memoryInGB"});
    }
    json!({"name": sidecar.container, "properties": properties})
}

fn build_policy_entry(sidecar: &Sidecar) -> Value {
    let rule = |pattern: &str, strategy: &str| json!({"pattern": pattern, "strategy": strategy, "required": false});
    let rules = sidecar.variables.iter().map(|(name, value)| {
        if UNMEASURED_VARIABLES.contains(name) {
            rule(&format!("{name}=.*"), "re2")
        } else {
            rule(&format!("{name}={value}"), "string")
        }
    });
    let rules: Value = rules.chain([rule("T(E)?MP=.+", "re2")]).collect();
    let mount = |volume: &&str| {
        let source = "sandbox:///tmp/atlas/emptydir/.+";
        json!({"destination": mount_path(volume), "options": ["rw"], "source": source, "type": "bind"})
    };
    // A container without a command runs the entry point of its image.
    let command = if sidecar.command.is_empty() { json!(["/entrypoint"]) } else { json!(sidecar.command) };
    json!({
        "name": sidecar.container,
        "id": format_image(sidecar),
        "layers": [hash_layer(sidecar.name)],
        "command": command,
        "working_dir": "/",
        "env_rules": rules,
        "mounts": sidecar.volumes.iter().map(mount).collect::<Value>(),
        "exec_processes": [],
        "allow_elevated": sidecar.is_privileged,
        "allow_stdio_access": false,
        "capabilities": {"bounding": ["CAP_KILL"]},
    })
}

/// The command line tests and the manual use a copy of the synthetic release in `tests/data`, so that copy must match
/// what the generator produces.
#[test]
fn stored_release_matches_generator() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/synthetic/release");
    for (name, bytes) in generate_release() {
        if let Some(directory) = std::env::var_os("CGS_RECORD") {
            std::fs::write(Path::new(&directory).join(&name), &bytes).unwrap();
        }
        let is_current = std::fs::read(stored.join(&name)).is_ok_and(|stored| stored == bytes);
        assert!(is_current, "{name} is out of date: CGS_RECORD=DIR regenerates it");
    }
}
