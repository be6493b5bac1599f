use std::path::Path;

use super::*;
use crate::{container_policy::ContainerPolicy, template::ContainerGroup, text::from_base64};

fn recorded(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/node");
    std::fs::read_to_string(directory.join(name)).unwrap()
}

/// Generates the deployment for the recorded images file, with one field of the node's image replaced.
fn generate_with(field: &str, value: Value) -> Result<NodeDeployment, String> {
    let mut images: Value = serde_json::from_str(&recorded("images.json")).unwrap();
    images["images"][NODE][field] = value;
    NodeImage::read(&images.to_string())?.generate()
}

fn generate() -> NodeDeployment {
    NodeImage::read(&recorded("images.json")).unwrap().generate().unwrap()
}

/// Members recompute the host data of a running service with whichever cgs version they have, so the policy for a given
/// image must not change.
#[test]
fn policy_matches_recorded_policy() {
    assert_eq!(generate().container_policy, recorded("policy.rego"));
}

#[test]
fn host_data_is_the_digest_of_the_deployed_policy_and_depends_on_the_layers() {
    let generated = generate();
    let template: Value = serde_json::from_str(&generated.node_template).unwrap();
    let deployed = from_base64(ContainerGroup::find(&template).unwrap().policies()[0]).unwrap();
    assert_eq!(generated.host_data, hex::encode(crypto::sha256(deployed.as_bytes())));
    let other = generate_with("layers", json!(["0".repeat(64)])).unwrap();
    assert_ne!(other.host_data, generated.host_data);
}

#[test]
fn policy_admits_only_the_container_in_the_template() {
    let generated = generate();
    let template: Value = serde_json::from_str(&generated.node_template).unwrap();
    let group = ContainerGroup::find(&template).unwrap();
    let policy = ContainerPolicy::read(&generated.container_policy).unwrap();
    assert!(policy.always.is_empty() && policy.debugging.is_empty());
    let ([container], [entry]) = (group.containers.as_slice(), policy.entries.as_slice()) else {
        panic!("expected one container and one policy entry");
    };

    let command = "/usr/bin/cgs node --config /data/node.json --untrusted-config";
    assert_eq!(container.command().join(" "), command);
    assert_eq!(entry.command.as_ref().unwrap().join(" "), command);
    assert_eq!(container.variables().count(), 0);
    let variables: Vec<_> = entry.env_rules.iter().map(|rule| rule.fixed()).collect();
    assert_eq!(variables, [Some(("PATH", "/usr/bin")), Some(("TERM", "xterm"))]);
    assert_eq!(container.mounts().collect::<Vec<_>>(), [("/data", "node", false)]);
    let mounts: Vec<_> = entry.mounts.iter().map(|mount| mount.destination.as_str()).collect();
    assert_eq!(mounts, ["/etc/resolv.conf", "/data"]);
    assert!(entry.exec_processes.is_empty() && !entry.allow_elevated);
    assert_eq!(entry.signals, Some([9, 15].into()));
    assert_eq!(
        container.properties["securityContext"],
        json!({"runAsUser": 0, "runAsGroup": 0, "capabilities": {"add": ["CAP_SYS_ADMIN"]}})
    );
    assert_eq!(entry.user["user_idname"], json!({"pattern": "0", "strategy": "id"}));
    assert_eq!(entry.capabilities(), ["CAP_SYS_ADMIN"].into());
}

#[test]
fn templates_agree_on_the_share_and_stay_within_azure_limits() {
    let generated = generate();
    let mut node: Value = serde_json::from_str(&generated.node_template).unwrap();
    let storage: Value = serde_json::from_str(&generated.storage_template).unwrap();
    for (name, parameter) in storage["parameters"].as_object().unwrap() {
        assert_eq!(node["parameters"][name], *parameter, "{name}");
    }
    // Anyone who can read the resource group can read a deployment's outputs.
    for template in [&node, &storage] {
        assert!(!template["outputs"].to_string().contains("listKeys"));
    }
    let most = |name: &str| node["parameters"][name]["maxValue"].clone();
    let most = json!({"requests": {"cpu": most("processors"), "memoryInGB": most("memoryInGB")}});
    node["resources"][0]["properties"]["containers"][0]["properties"]["resources"] = most;
    assert_eq!(limits::check(&node), Ok(()));
}

#[test]
fn unsuitable_images_are_rejected() {
    for (field, value, says) in [
        ("command", json!([]), "no command"),
        ("layers", json!([]), "no layers"),
        ("digests", json!(["latest"]), "pinned by digest"),
    ] {
        let why = generate_with(field, value).unwrap_err();
        assert!(why.contains(says), "{field}: {why}");
    }
    let why = NodeImage::read(r#"{"version": "1", "images": {}}"#).unwrap_err();
    assert_eq!(why, "the image cgs-node is missing");
}
