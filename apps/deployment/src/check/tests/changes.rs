//! Tests that tampering which grants more than the contract allows is reported with the expected message.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::{DeploymentFinding, FULL_CONTRACT, Level, Proposal, generate_service_certificate};

const GROUP: &str = "/resources/0/properties";

/// Replaces `old` with `new` in both the template and the container policy.
fn replace_in_both(proposal: &mut Proposal, old: &str, new: &str) {
    replace_in_template(proposal, old, new);
    replace_in_policy(proposal, old, new);
}

fn replace_in_policy(proposal: &mut Proposal, old: &str, new: &str) {
    assert!(proposal.container_policy.contains(old), "{old} is not in the policy");
    proposal.container_policy = proposal.container_policy.replace(old, new);
}

fn replace_in_template(proposal: &mut Proposal, old: &str, new: &str) {
    let text = proposal.template.to_string();
    assert!(text.contains(old), "{old} is not in the template");
    proposal.template = serde_json::from_str(&text.replace(old, new)).unwrap();
}

fn group(proposal: &mut Proposal) -> &mut Value {
    proposal.template.pointer_mut(GROUP).unwrap()
}

fn container<'a>(proposal: &'a mut Proposal, name: &str) -> &'a mut Value {
    let containers = group(proposal)["containers"].as_array_mut().unwrap();
    &mut containers.iter_mut().find(|container| container["name"] == name).unwrap()["properties"]
}

/// Edits the workload's base64-encoded description in both the template and the container policy.
fn replace_in_workload(proposal: &mut Proposal, old: &str, new: &str) {
    let encoded = container(proposal, "tuner-code-launcher")["command"][4].as_str().unwrap().to_owned();
    let text = String::from_utf8(STANDARD.decode(&encoded).unwrap()).unwrap();
    assert!(text.contains(old), "{old} is not in {text}");
    replace_in_both(proposal, &encoded, &STANDARD.encode(text.replace(old, new)));
}

/// Edits the container policy entry for the container `name`.
fn edit_entry(proposal: &mut Proposal, name: &str, change: impl Fn(&mut Value)) {
    edit_entries(proposal, |entries| {
        change(entries.iter_mut().find(|entry| entry["name"] == name).unwrap());
    });
}

fn edit_entries(proposal: &mut Proposal, change: impl Fn(&mut Vec<Value>)) {
    let line = proposal.container_policy.lines().find(|line| line.starts_with("containers := ")).unwrap().to_owned();
    let mut entries: Vec<Value> = serde_json::from_str(&line["containers := ".len()..]).unwrap();
    change(&mut entries);
    replace_in_policy(proposal, &line, &format!("containers := {}", json!(entries)));
}

fn push(list: &mut Value, item: Value) {
    list.as_array_mut().unwrap().push(item);
}

fn rule(pattern: &str, strategy: &str) -> Value {
    json!({"pattern": pattern, "strategy": strategy, "required": false})
}

/// An unmodified, valid deployment and its baseline findings.
struct BaselineDeployment {
    proposal: Proposal,
    findings: Vec<DeploymentFinding>,
}

impl BaselineDeployment {
    fn generate() -> Self {
        let proposal = Proposal::from_contract(FULL_CONTRACT);
        Self { findings: proposal.findings(), proposal }
    }

    /// Applies `change` and asserts that it produces a new finding at `level` whose message contains `says`.
    fn assert_finding(&self, level: Level, says: &str, change: impl FnOnce(&mut Proposal)) {
        let mut changed = self.proposal.clone();
        change(&mut changed);
        if changed.container_policy != self.proposal.container_policy && changed.claims == self.proposal.claims {
            changed.admit();
        }
        let findings = changed.findings();
        let new: Vec<_> = findings.iter().filter(|finding| !self.findings.contains(finding)).collect();
        let is_named = new.iter().any(|finding| finding.level == level && finding.text.contains(says));
        assert!(is_named, "{says:?} is not in {new:#?}");
    }

    fn assert_wrong(&self, says: &str, change: impl FnOnce(&mut Proposal)) {
        self.assert_finding(Level::Wrong, says, change);
    }

    fn assert_unknown(&self, says: &str, change: impl FnOnce(&mut Proposal)) {
        self.assert_finding(Level::Unknown, says, change);
    }

    fn assert_open(&self, says: &str, change: impl FnOnce(&mut Proposal)) {
        self.assert_finding(Level::Open, says, change);
    }
}

/// Digest-pinned image references for the workload and the `skr` sidecar.
const PROGRAM: &str = "tuner@sha256:fc7a2965fb8ca464e96c1816374803096712abaec3f948e00fdef748d81c5b3d";
const SKR: &str = "skr@sha256:a641bf1954b7b9afabca34a2e33369400c102268334980442ac3b1abcb7877f6";

#[test]
fn workload_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("backingResource.id", |new| replace_in_workload(new, "tuner@sha256:fc7a", "tuner@sha256:0000"));
    it.assert_wrong(r#"command[2] is "--upload""#, |new| replace_in_workload(new, "--epochs", "--upload"));
    it.assert_wrong("environmentVariables.SEED", |new| replace_in_workload(new, r#""SEED":"7""#, r#""SEED":"8""#));
    it.assert_wrong("environmentVariables.TO", |new| {
        replace_in_workload(new, r#""SEED":"7""#, r#""SEED":"7","TO":"x""#)
    });
    it.assert_wrong("the command has", |new| {
        replace_in_workload(new, r#""startType""#, r#""startType":"Auto","startType""#)
    });
    it.assert_wrong("datasources.vitals", |new| replace_in_workload(new, "/data/vitals", "/data/other"));
    it.assert_wrong("not pinned by digest", |new| new.contract = new.contract.replace(PROGRAM, "tuner:1"));
}

#[test]
fn image_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("a different image", |new| replace_in_template(new, "skr@sha256:a641", "skr@sha256:0000"));
    it.assert_wrong("not pinned by digest", |new| replace_in_both(new, SKR, "skr:latest"));
    it.assert_wrong("not pinned by digest", |new| container(new, "skr")["image"] = json!("[parameters('skr')]"));
    it.assert_wrong("must be \"skr\"", |new| replace_in_both(new, "azurecleanroom/skr@", "azurecleanroom/skr2@"));
    it.assert_open("registry", |new| {
        replace_in_template(new, "mcr.microsoft.com/azurecleanroom/skr@", "evil.example/skr@")
    });
}

#[test]
fn container_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("the contract does not require this container", |new| {
        let mut more = group(new)["containers"][0].clone();
        more["name"] = json!("more");
        push(&mut group(new)["containers"], more);
        edit_entries(new, |entries| {
            let mut more = entries[0].clone();
            more["name"] = json!("more");
            entries.push(more);
        });
    });
    it.assert_wrong("the container \"ccr-proxy\" is required", |new| {
        group(new)["containers"].as_array_mut().unwrap().retain(|container| container["name"] != "ccr-proxy");
    });
    it.assert_wrong("a different startup phase", |new| {
        let init = group(new)["initContainers"][0].take();
        group(new)["initContainers"] = json!([]);
        push(&mut group(new)["containers"], init);
    });
    it.assert_wrong("is privileged", |new| {
        container(new, "otel-collector")["securityContext"] = json!({"privileged": true});
        edit_entry(new, "otel-collector", |entry| entry["allow_elevated"] = json!(true));
    });
    it.assert_wrong("secret value", |new| {
        push(&mut container(new, "skr")["environmentVariables"], json!({"name": "KEY", "secureValue": "x"}));
    });
}

#[test]
fn data_source_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("AZURE_STORAGE_BLOB_ENDPOINT", |new| {
        replace_in_both(new, "https://adastore.blob", "https://evil.blob")
    });
    it.assert_wrong("AZURE_STORAGE_ACCOUNT_CONTAINER", |new| replace_in_both(new, "vitals-container", "other"));
    it.assert_wrong("MAA_ENDPOINT", |new| replace_in_both(new, "attestation.example", "evil.example"));
    it.assert_wrong("KID", |new| replace_in_both(new, "ada-kek", "evil-kek"));
    it.assert_wrong("CLIENT_ID", |new| replace_in_template(new, "\"11111111-1111", "\"99999999-1111"));
    it.assert_wrong("IdentitySideCarArgs.Identities.ManagedIdentities is nothing", |new| {
        let variables = &mut container(new, "identity-sidecar")["environmentVariables"];
        variables[0]["value"] = json!(STANDARD.encode(r#"{"Identities": {}}"#));
    });
    it.assert_wrong("\"SSE\", but the contract specifies \"CPK\"", |new| replace_in_both(new, "\"CPK\"", "\"SSE\""));
    it.assert_wrong("--no-read-only", |new| replace_in_both(new, "\"--read-only\"", "\"--no-read-only\""));
    it.assert_wrong("\"2026\"", |new| replace_in_both(new, "\"2025\"", "\"2026\""));
}

#[test]
fn network_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("198.51.100.7", |new| replace_in_both(new, "192.0.2.17", "198.51.100.7"));
    it.assert_wrong("ALLOW_HTTP_OUTBOUND_ACCESS", |new| {
        container(new, "ccr-proxy")["environmentVariables"][3]["value"] = json!("true");
        replace_in_policy(new, "ALLOW_HTTP_OUTBOUND_ACCESS=false", "ALLOW_HTTP_OUTBOUND_ACCESS=true");
    });
    it.assert_wrong("BUNDLE_RESOURCE_PATH", |new| {
        replace_in_both(new, "tuner-policy@sha256:8a67", "tuner-policy@sha256:0000")
    });
    it.assert_wrong("LOKI_ENDPOINT", |new| {
        container(new, "otel-collector")["environmentVariables"][3]["value"] = json!("https://evil.example");
        replace_in_policy(new, "LOKI_ENDPOINT=", "LOKI_ENDPOINT=https://evil.example");
    });
    it.assert_wrong("port 22", |new| push(&mut group(new)["ipAddress"]["ports"], json!({"port": 22})));
    it.assert_wrong("from outside", |new| {
        group(new)["volumes"][0] = json!({"name": "remotemounts", "azureFile": {"shareName": "x"}});
    });
}

#[test]
fn different_service_is_reported() {
    let it = BaselineDeployment::generate();
    let other = STANDARD.encode(generate_service_certificate().to_pem());
    let own = container(&mut it.proposal.clone(), "ccr-governance")["environmentVariables"][2]["value"].clone();
    let own = own.as_str().unwrap();
    it.assert_wrong("trust a different service", |new| replace_in_both(new, own, &other));
    it.assert_wrong("a single base64-encoded PEM certificate", |new| replace_in_both(new, own, "eA=="));
    it.assert_open("evil.example", |new| replace_in_both(new, "https://cgs.example.com:8080", "https://evil.example"));
    it.assert_wrong("start with https://", |new| {
        replace_in_both(new, "https://cgs.example.com", "http://cgs.example.com")
    });
    it.assert_wrong("app/contracts/other", |new| replace_in_both(new, "app/contracts/trial", "app/contracts/other"));
    it.assert_wrong("for a different contract, \"other\"", |new| {
        new.template["resources"][0]["tags"]["accr-contract-id"] = json!("other");
    });
}

#[test]
fn ineffective_container_policies_are_reported() {
    let it = BaselineDeployment::generate();
    let allow_all = "package policy\n\napi_svn := \"0.10.0\"\nmount_overlay := {\"allowed\": true}\n\
                     create_container := {\"allowed\": true, \"env_list\": null}\n";
    it.assert_wrong("any workload", |new| allow_all.clone_into(&mut new.container_policy));
    it.assert_wrong("any workload", |new| new.container_policy = format!("{allow_all}x := input\n"));
    it.assert_wrong("can start \"/bin/sh\" in \"skr\"", |new| {
        let shell = json!([{"command": ["/bin/sh"], "signals": [], "allow_stdio_access": true}]);
        edit_entry(new, "skr", |entry| entry["exec_processes"] = shell.clone());
    });
    for setting in ["allow_dump_stacks", "allow_runtime_logging", "allow_unencrypted_scratch"] {
        it.assert_wrong(setting, |new| {
            replace_in_policy(new, &format!("{setting} := false"), &format!("{setting} := true"))
        });
    }
    it.assert_wrong("always allows \"exec_external\"", |new| {
        replace_in_policy(new, "exec_external := data.framework.exec_external", "exec_external := {\"allowed\": true}");
    });
    it.assert_unknown("publishes", |new| replace_in_policy(new, "did:x509:0:sha256:I__", "did:x509:0:sha256:J__"));
}

#[test]
fn overly_permissive_policy_entries_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("start it undetected", |new| {
        edit_entries(new, |entries| {
            let mut more = entries[0].clone();
            more["command"] = json!(["sh", "-c", "send"]);
            entries.push(more);
        });
    });
    it.assert_wrong("no entry for this container", |new| edit_entries(new, |entries| drop(entries.remove(0))));
    it.assert_wrong("a different command", |new| {
        edit_entry(new, "skr", |entry| entry["command"] = json!(["/bin/evil"]))
    });
    it.assert_wrong("an external mount", |new| {
        let source = "sandbox:///tmp/atlas/azureFileVolume/.+";
        let mount = json!({"destination": "/etc", "options": ["rw"], "source": source, "type": "bind"});
        edit_entry(new, "skr", |entry| push(&mut entry["mounts"], mount.clone()));
    });
    it.assert_wrong("allows privileged mode", |new| {
        edit_entry(new, "otel-collector", |entry| entry["allow_elevated"] = json!(true));
    });
    it.assert_wrong("CAP_SYS_ADMIN", |new| {
        edit_entry(new, "otel-collector", |entry| push(&mut entry["capabilities"]["bounding"], json!("CAP_SYS_ADMIN")));
    });
    it.assert_wrong("sets the working directory to \"/mnt/remote/x\"", |new| {
        edit_entry(new, "tuner-code-launcher", |entry| entry["working_dir"] = json!("/mnt/remote/x"));
    });
    it.assert_unknown("in /other", |new| edit_entry(new, "skr", |entry| entry["working_dir"] = json!("/other")));
    it.assert_unknown("ccr-governance: sh -c evil", |new| {
        edit_entry(new, "ccr-governance", |entry| entry["command"] = json!(["sh", "-c", "evil"]));
    });
    it.assert_unknown("allow_more", |new| edit_entry(new, "skr", |entry| entry["allow_more"] = json!(true)));
}

#[test]
fn operator_controlled_variables_are_reported() {
    let it = BaselineDeployment::generate();
    let add = |new: &mut Proposal, pattern: &str, strategy: &str| {
        edit_entry(new, "skr", |entry| push(&mut entry["env_rules"], rule(pattern, strategy)));
    };
    it.assert_wrong("choose the variable \"ccrgovEndpoint\"", |new| {
        let old = r#""pattern":"ccrgovEndpoint=https://cgs.example.com:8080","required":false,"strategy":"string""#;
        replace_in_policy(new, old, r#""pattern":"ccrgovEndpoint=.*","required":false,"strategy":"re2""#);
    });
    it.assert_wrong("LD_PRELOAD", |new| add(new, "LD_PRELOAD=/mnt/remote/x.so", "string"));
    it.assert_wrong("choose the variable \"MODE\"", |new| add(new, "MODE=.*", "re2"));
    it.assert_unknown("unusual pattern", |new| add(new, "[A-Z_]+=.*", "re2"));
    it.assert_unknown("MODE=fast", |new| add(new, "MODE=fast", "string"));
    it.assert_unknown("PATH=/mnt/remote", |new| add(new, "PATH=/mnt/remote", "string"));
    it.assert_wrong("which can change what the workload does", |new| {
        edit_entry(new, "ccr-governance", |entry| {
            push(&mut entry["env_rules"], rule("CCRGOVENDPOINT=https://x", "string"))
        });
    });
    it.assert_wrong("variable \"port\" is set twice", |new| {
        push(&mut container(new, "skr")["environmentVariables"], json!({"name": "PORT", "value": "1"}));
    });
    it.assert_wrong("will not be set", |new| replace_in_policy(new, "KID=ada-kek", "KID=other"));
    // Guests before hcsshim 0.14 would set `APP_TMP`, because it matches the unanchored expression for `TMP`.
    it.assert_wrong("\"APP_TMP=x\", so it will not be set", |new| {
        push(&mut container(new, "skr")["environmentVariables"], json!({"name": "APP_TMP", "value": "x"}));
    });
}

#[test]
fn attestation_policy_changes_are_reported() {
    const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";
    let it = BaselineDeployment::generate();
    let other = json!("ab".repeat(32));
    it.assert_wrong("does not admit", |new| new.claims[HOST_DATA] = json!([other]));
    it.assert_open("still admits previously accepted workloads", |new| {
        new.admit();
        push(&mut new.claims[HOST_DATA], other.clone());
    });
    it.assert_wrong("would also admit workloads", |new| {
        new.admit();
        new.accepted = Some(new.claims.clone());
        push(&mut new.claims[HOST_DATA], other.clone());
    });
    it.assert_open("virtual machines", |new| new.claims["pcr4"] = json!(["x"]));
    it.assert_wrong("virtual machines", |new| {
        new.accepted = Some(new.claims.clone());
        new.claims["pcr4"] = json!(["x"]);
    });
    it.assert_wrong("any containers", |new| drop(new.claims.as_object_mut().unwrap().remove(HOST_DATA)));
    it.assert_wrong("in debug mode", |new| new.claims["x-ms-sevsnpvm-is-debuggable"] = json!([false, true]));
}

#[test]
fn container_group_changes_are_reported() {
    let it = BaselineDeployment::generate();
    it.assert_wrong("sku", |new| group(new)["sku"] = json!("Standard"));
    it.assert_wrong("also deploys", |new| {
        push(&mut new.template["resources"], json!({"type": "Microsoft.Storage/storageAccounts", "name": "x"}));
    });
    it.assert_unknown("not an Azure Container Instances template", |new| {
        let group = new.template["resources"][0].clone();
        push(&mut new.template["resources"], group);
    });
    it.assert_wrong("Azure would reject the template: the clean room needs 6 open ports", |new| {
        group(new)["ipAddress"]["ports"] = (1..=6).map(|port| json!({"port": port, "protocol": "TCP"})).collect();
    });
    it.assert_wrong("the operator's logs", |new| group(new)["diagnostics"] = json!({"logAnalytics": {}}));
    it.assert_unknown("\"Containers\" was not checked", |new| group(new)["Containers"] = json!([]));
    it.assert_unknown("\"identity\" was not checked", |new| new.template["resources"][0]["identity"] = json!({}));
    it.assert_unknown("9.0.0", |new| new.template["resources"][0]["tags"]["accr-version"] = json!("9.0.0"));
}
