//! A node that is started as the template from `cgs deployment node` and its container policy specify.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use suites::{ChildGuard, Result, cgs_binary, launched_by, node_binary, repository, run};

use super::host::{Host, isolated, spawn_node};

const INIT: &str = "--founder ada --address 0.0.0.0:8080 --published-address localhost:8080";
const URL: &str = "https://localhost:8080";

/// Runs a `cgs` command in the host's directory, and returns its output.
fn cgs(host: &Host, line: &str) -> Result<String> {
    let mut command = Command::new(cgs_binary());
    command.args(["--profile-dir", "profiles"]).args(line.split(' '));
    run(command.current_dir(&host.directory))?.expect_success(line)
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Starts the template's container with `share` as its volume, and waits until the node serves requests. If the node
/// exits instead, returns its log as the error.
fn start(host: &Host, share: &str) -> Result<ChildGuard> {
    let template: Value = serde_json::from_slice(&fs::read(host.directory.join("azure/node-template.json"))?)?;
    let container = &template["resources"][0]["properties"]["containers"][0]["properties"];
    let policy = fs::read_to_string(host.directory.join("azure/policy.rego"))?;
    let entries = policy.lines().find_map(|line| line.strip_prefix("containers := "));
    let entries: Value = serde_json::from_str(entries.ok_or("the policy lists no containers")?)?;
    let entry = &entries[0];

    let mut launcher = host.launcher("azure-container --security-policy azure/policy.rego");
    let capabilities = strings(&entry["capabilities"]["bounding"]).map(|name| name.replace("CAP_", ",+"));
    let bounding_set = format!("--bounding-set=-all{}", capabilities.collect::<String>().to_lowercase());
    launcher.extend(["setpriv", "--inh-caps=-all", &bounding_set].map(OsString::from));
    let mut command = launched_by(&launcher, &node_binary());
    let mount_path = container["volumeMounts"][0]["mountPath"].as_str().ok_or("no volume")?;
    for argument in strings(&container["command"]).skip(1) {
        match Path::new(argument).strip_prefix(mount_path) {
            Ok(file) => command.arg(host.directory.join(share).join(file)),
            Err(_) => command.arg(argument),
        };
    }
    let rules = entry["env_rules"].as_array().into_iter().flatten();
    let variables = rules.filter_map(|rule| rule["pattern"].as_str()?.split_once('='));
    command.env_clear().envs(variables).current_dir(&host.directory);

    spawn_node(&mut command)
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn template_founds_restarts_and_recovers_a_service_with_the_printed_host_data() -> Result<()> {
    isolated(async |host| {
        let path = |name: &str| host.directory.join(name);
        fs::copy(repository().join("tests/data/deployment/node/images.json"), path("images.json"))?;
        let generated = cgs(&host, "deployment node --release-images images.json --to azure --output json")?;
        let generated: Value = serde_json::from_str(&generated)?;
        let host_data = generated["hostData"].as_str().ok_or("no host data")?;
        cgs(&host, "member keygen ada")?;
        cgs(&host, &format!("node init first {INIT}"))?;
        for file in ["ada_cert.pem", "ada_enc_pubk.pem"] {
            fs::copy(path(file), path("first").join(file))?;
        }

        let node = start(&host, "first")?;
        // Microsoft does not endorse the simulated utility VM, so the profile must also pin its measurement.
        let expected = format!("--expect-host-data {host_data} --expect-measurement {}", "22".repeat(48));
        let files = "--service-cert first/service_cert.pem --member-cert ada_cert.pem --member-key ada_privk.pem";
        cgs(&host, &format!("login ada --url {URL} {expected} {files}"))?;
        for line in ["service verify", "member activate", "service open"] {
            cgs(&host, line)?;
        }
        cgs(&host, "proposal create azure/proposal.json --vote")?;
        drop(node);

        let node = start(&host, "first")?;
        cgs(&host, "member confirm-restart")?;
        drop(node);

        // Azure has moved the container group to another processor.
        fs::remove_dir_all(path("chip"))?;
        let refusal = start(&host, "first").err().ok_or("another chip unsealed the keys")?;
        assert!(refusal.to_string().contains("cannot unseal"), "{refusal}");
        cgs(&host, &format!("node init second {INIT}"))?;
        cgs(&host, "service recover second --from first")?;
        let _node = start(&host, "second")?;
        let mut propose = Command::new(cgs_binary());
        propose.args(["--profile-dir", "profiles", "service", "recover", "--no-wait", "--url", URL]);
        // Without Microsoft's endorsement, the host data does not identify the program.
        let refused = run(propose.current_dir(&host.directory))?;
        assert!(refused.code == 13 && refused.stderr.contains("--accept unattested-program"), "{refused:?}");
        let proposed = run(propose.args(["--accept", "unattested-program"]))?;
        assert_eq!(proposed.code, 6, "{}", proposed.stderr);
        cgs(&host, "member recover --accept unattested-program")?;
        cgs(&host, "service verify").map(drop)
    })
}
