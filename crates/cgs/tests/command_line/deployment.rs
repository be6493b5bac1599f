//! Tests generating, proposing and checking deployments.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, path::PathBuf};

use serde_json::{Value, json};

use crate::support::{TestUser, open_service, shell::project};

/// Returns the path of a synthetic contract or of the synthetic release.
pub(crate) fn locate_fixture(name: &str) -> PathBuf {
    project().join("tests/data/deployment/synthetic").join(name)
}

/// Runs a command and returns each finding about the last deployment as `level: text`.
fn findings(person: &TestUser, line: &str, code: i32) -> Vec<String> {
    let checked = person.run_line(&format!("{line} --output json")).json(code);
    let findings = checked["deployments"].as_array().unwrap().last().unwrap()["findings"].as_array().unwrap().clone();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    findings.iter().map(|finding| format!("{}: {}", text(&finding["level"]), text(&finding["text"]))).collect()
}

#[test]
#[ignore = "slow"]
fn generated_deployment_is_accepted_and_changes_are_reported() {
    let (_scratch, _node, founder) = open_service();
    fs::copy(locate_fixture("small.yaml"), founder.directory.join("trial.yaml")).unwrap();
    founder.run_line("contract create trial --file trial.yaml").expect_exit(0);
    let sidecars = format!("--sidecars {}", locate_fixture("release").display());
    let is_trusted = |generated: &Value| {
        let state = fs::read_to_string(founder.profiles.join("me/gate.json")).unwrap_or_default();
        state.contains(&format!("{}/trial", generated["hostData"].as_str().unwrap()))
    };
    // Another member can still change a draft's workload.
    assert!(!is_trusted(&founder.run_json(&format!("deployment generate trial {sidecars} --to draft"))));
    founder.decide("contract propose trial");
    let nothing = findings(&founder, "deployment check trial", 12);
    assert_eq!(nothing, ["cannot be judged: no template has been set yet, so the workload is unknown"]);

    let generated = founder.run_json(&format!("deployment generate trial {sidecars} --to made"));
    assert!(is_trusted(&generated));
    let policy = fs::read(founder.directory.join("made/cleanroom-policy.rego")).unwrap();
    assert_eq!(generated["hostData"], hex::encode(crypto::sha256(&policy)));
    assert_eq!(generated["files"].as_array().unwrap().len(), 4);
    founder.decide(&format!("deployment generate trial {sidecars} --propose"));
    let fits = findings(&founder, &format!("deployment check trial {sidecars}"), 0);
    assert!(
        fits.iter().any(|text| text.starts_with("fits: the policy matches") && text.ends_with("byte for byte")),
        "{fits:#?}"
    );
    findings(&founder, "deployment check trial", 12);

    // `az confcom --outraw` prints trailing newlines after the policy.
    let printed = String::from_utf8(policy).unwrap() + "\n\n\n";
    let compare = format!("deployment check trial {sidecars} --container-policy confcom.rego");
    fs::write(founder.directory.join("confcom.rego"), &printed).unwrap();
    let same = findings(&founder, &compare, 0);
    assert!(
        same.iter()
            .any(|text| text.starts_with("fits: this policy has the same layers and commands as the other policy")),
        "{same:#?}"
    );
    let stricter = printed.replace(r#""allow_elevated":true"#, r#""allow_elevated":false"#);
    fs::write(founder.directory.join("confcom.rego"), stricter).unwrap();
    let more = findings(&founder, &compare, 13);
    assert!(more[0].contains("privileged mode"), "the most urgent first: {more:#?}");

    // Change the template to run a workload that the parties did not agree on.
    let template = fs::read_to_string(founder.directory.join("made/cleanroom-arm-template.json")).unwrap();
    let mut template: Value = serde_json::from_str(&template).unwrap();
    template["resources"][0]["properties"]["containers"][0]["properties"]["command"][2] = json!("other");
    founder.write("changed.json", &template);
    let proposed = founder.run_json("deployment spec propose trial --file changed.json");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    let shown = founder.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(shown.contains("\nwrong:\n") && shown.contains("the command has \"other\""), "{shown}");
    findings(&founder, "deployment check trial", 13);
    let vote = founder.approve(id).expect_exit(0);
    assert!(vote.contains("the command has \"other\"") && vote.contains("is Accepted"), "{vote}");
}

/// Writes a minimal Azure clean room release that contains only the attestation agent, and the images file for a `cgs`
/// version.
fn write_releases(person: &TestUser) {
    let digest = |text: &str| format!("sha256:{}", hex::encode(crypto::sha256(text.as_bytes())));
    let layer = |text: &str| digest(text).replace("sha256:", "");
    let entry = json!({"layers": [layer("agent")], "env_rules": [], "working_dir": "/"});
    let document = json!({"image": "skr", "policy": {"rego": entry}}).to_string();
    let list = json!([
        {"image": "policies/ccr-governance-opa-policy", "digest": digest("bundle")},
        {"image": "skr", "digest": digest("skr"), "policyDocument": "skr-policy", "policyDocumentDigest": digest(&document)},
        {"image": "identity", "digest": digest("identity"), "policyDocument": "identity-policy",
         "policyDocumentDigest": digest("not copied")},
    ]);
    let release = person.directory.join("release");
    fs::create_dir_all(&release).unwrap();
    fs::write(release.join("skr-policy.yaml"), document).unwrap();
    fs::write(release.join("sidecar-digests.yaml"), list.to_string()).unwrap();
    for version in ["1.0", "1.1"] {
        let image = |name: &str| {
            let about = format!("{name} {version}");
            json!({"digests": [digest(&about)], "layers": [layer(&about)], "command": ["/program"],
                   "variables": ["PATH=/usr/bin"], "workingDir": "/data", "user": "65532:65532"})
        };
        let images = json!({"cgs": image("cgs"), "cgs-answers": image("cgs-answers"), "cgs-jobs": image("cgs-jobs")});
        person.write(&format!("{version}.json"), &json!({"version": version, "images": images}));
    }
}

#[test]
fn plain_contract_generates_query_engine_deployment() {
    let (_scratch, _node, founder) = open_service();
    founder.write("study.json", &json!({"purpose": "count people"}));
    founder.run_line("contract create study --file study.json").expect_exit(0);
    founder.decide("contract propose study");
    write_releases(&founder);
    let generate = "deployment generate study --answers registry.example/cgs --sidecars release";
    let without = founder.run_line(&format!("{generate} --to made")).expect_exit(1);
    assert!(without.contains("use --release-images"), "{without}");
    assert!(!founder.directory.join("made").exists());

    founder.decide(&format!("{generate} --release-images 1.0.json --propose"));
    let check = "deployment check study --sidecars release";
    let fits = findings(&founder, &format!("{check} --release-images 1.0.json"), 0);
    assert!(fits.iter().any(|text| text.contains("from cgs version 1.0, byte for byte")), "{fits:#?}");
    let passing = format!("{check} --release-images 1.0.json");
    let brief = founder.run_line(&passing).expect_exit(0);
    assert!(brief.starts_with("no problems found: 0 wrong") && !brief.contains("\nfits:"), "{brief}");
    assert!(founder.run_line(&format!("{passing} --verbose")).expect_exit(0).contains("\nfits:"));
    let incomplete = founder.run_line(check).expect_exit(12);
    assert!(
        incomplete.starts_with("the check is incomplete") && incomplete.contains("\ncannot be judged:"),
        "{incomplete}"
    );
    for (line, says) in [
        (format!("{check} --release-images 1.1.json"), "do not match the images for your cgs version (1.1)"),
        (check.to_owned(), "has no image list"),
        ("deployment check study --release-images 1.0.json".to_owned(), "comes from Microsoft"),
    ] {
        let unknown = findings(&founder, &line, 12);
        assert!(unknown[0].contains(says), "{line}: {unknown:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn d157_job_runner_is_generated_and_checked_without_microsofts_release() {
    let (_scratch, _node, founder) = open_service();
    founder.write("study.json", &json!({"purpose": "count people"}));
    for contract in ["study", "earlier"] {
        founder.run_line(&format!("contract create {contract} --file study.json")).expect_exit(0);
        founder.decide(&format!("contract propose {contract}"));
    }
    write_releases(&founder);
    let options = "--jobs registry.example/cgs --release-images 1.0.json";
    let written = founder.run_line(&format!("deployment generate study {options} --to made")).expect_exit(0);
    assert!(written.contains(&format!("{options} --propose")), "{written}");
    founder.decide(&format!("deployment generate study {options} --propose"));
    let fits = findings(&founder, "deployment check study --release-images 1.0.json", 0);
    for expected in ["fits: the template deploys the job runner", "fits: the policy requires fresh evidence"] {
        assert!(fits.iter().any(|text| text.starts_with(expected)), "{fits:#?}");
    }
    findings(&founder, "deployment check study --release-images 1.1.json", 12);
    founder.decide("policy replace study --file made/cleanroom-governance-policy.json");
    let replaced = findings(&founder, "deployment check study --release-images 1.0.json", 0);
    assert!(replaced.contains(&"fits: the policy requires fresh evidence".to_owned()), "{replaced:#?}");

    // A clean room that is already admitted may be unable to supply fresh evidence, and must keep its access.
    founder.decide(&format!("policy propose earlier --host-data {}", "ab".repeat(32)));
    founder.decide(&format!("deployment generate earlier {options} --propose"));
    let added = findings(&founder, "deployment check earlier --release-images 1.0.json", 0);
    let is_replayable = |text: &String| text.starts_with("open: the policy does not require fresh evidence");
    assert!(added.iter().any(is_replayable), "{added:#?}");

    founder
        .run_line("contract create stats --file study.json --for queries --party member0 --reviewer member0 --recipient member0")
        .expect_exit(0);
    let refused = founder.run_line(&format!("deployment generate stats {options} --to stats")).expect_exit(1);
    assert!(refused.contains("contract for queries"), "{refused}");
}

#[test]
fn generate_errors_suggest_fix() {
    let (_scratch, _node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    let how = founder.run_line("deployment generate trial --to made").expect_exit(2);
    assert!(how.contains("oras cp --to-oci-layout mcr.microsoft.com/azurecleanroom/sidecar-digests:8.0.0"), "{how}");
    founder.run_line("deployment generate trial").expect_exit(2);
    let sidecars = format!("--sidecars {}", locate_fixture("release").display());
    let draft = founder.run_line(&format!("deployment generate trial {sidecars} --propose")).expect_exit(1);
    assert!(draft.contains("trial is Draft"), "{draft}");
    let other = founder.run_line(&format!("deployment generate trial {sidecars} --to made")).expect_exit(1);
    assert!(other.contains("no clean room specification"), "{other}");
    let endpoint =
        founder.run_line(&format!("deployment generate trial {sidecars} --to made --endpoint cgs:80")).expect_exit(2);
    assert!(endpoint.contains("must start with https://"), "{endpoint}");
    assert!(!founder.directory.join("made").exists());
}

#[test]
fn measure_warns_about_insecure_or_unattestable_pods() {
    const PARAMETERS: &str = "io.katacontainers.config.hypervisor.kernel_params";
    let project = project();
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    let pod = |name: &str, value: &str, more: &str| {
        let text = format!("metadata:\n  annotations:\n    {name}: {value}\n    {more}\n");
        fs::write(person.directory.join("pod.yaml"), text).unwrap();
    };
    let warning = |line: &str| {
        let measured = person.run_line(line);
        assert_eq!(measured.code, 0, "{measured:?}");
        measured.err
    };
    let open = person.paste("printf 'package policy\\ncreate_container := {\"allowed\": true}\\n' | base64 --wrap 0");
    pod("microsoft.containerinstance.virtualnode.ccepolicy", open.out.trim(), "");
    assert!(warning("deployment measure --pod pod.yaml").contains("allows any program"));

    // Check a Kata pod's policy and its guest's kernel command line.
    let kata = |policy: &str| {
        let toml = format!("algorithm = \"sha256\"\nversion = \"0.1.0\"\n[data]\n{policy}");
        fs::write(person.directory.join("initdata.toml"), toml).unwrap();
        person.paste("gzip --stdout initdata.toml | base64 --wrap 0").out.trim().to_owned()
    };
    let shipped = fs::read_to_string(project.join("deploy/kubernetes/clean-room/kata/kustomization.yaml")).unwrap();
    let shipped = shipped.lines().find(|line| line.contains(PARAMETERS)).unwrap().trim().to_owned();
    let name = "io.katacontainers.config.hypervisor.cc_init_data";
    let firmware = project.join("tests/data/deployment/launch/firmware.bin");
    fs::write(person.directory.join("kernel"), "kernel").unwrap();
    let measure = format!(
        "deployment measure --pod pod.yaml --cpus 1 --cpu-model EPYC-v4 --kernel kernel --firmware {}",
        firmware.display()
    );
    let with = format!("{measure} --append agent.guest_components_rest_api=all");
    for (policy, says) in [
        (
            "\"policy.rego\" = '''\npackage agent_policy\ndefault CreateContainerRequest := true\n'''\n",
            "allows any program",
        ),
        ("\"aa.toml\" = '''\n'''\n", "no policy.rego"),
        ("\"policy.rego\" = '''\npackage agent_policy\n'''\n", ""),
    ] {
        pod(name, &kata(policy), &shipped);
        let warned = warning(&with);
        assert!(warned.contains(says) && warned.is_empty() == says.is_empty(), "{policy}: {warned}");
    }
    assert!(warning(&format!("{measure} --append quiet")).contains("--append does not include it"));
    pod(name, &kata("\"policy.rego\" = '''\npackage agent_policy\n'''\n"), "");
    assert!(warning(&format!("{measure} --append quiet")).contains("will not provide evidence"));

    // The key broker pod in `deploy/` has no sidecar, and its vCPU count is derived from its limits.
    let shipped = project.join("deploy/kubernetes/clean-room/key-broker/pod.yaml");
    let text = fs::read_to_string(shipped).unwrap();
    let text = text.replace(
        &format!("{name}: \"\""),
        &format!("{name}: {}", kata("\"policy.rego\" = '''\npackage agent_policy\n'''\n")),
    );
    fs::write(person.directory.join("pod.yaml"), text).unwrap();
    let measure = measure.replace("--cpus 1 ", "");
    let counted = person.run_line(&format!("{measure} --append quiet"));
    assert_eq!((counted.code, counted.err.trim()), (0, "note: based on the pod's limits, the guest has 2 vCPUs"));
    let mut copied: Vec<&str> = measure.split_whitespace().collect();
    copied.extend(["--cpus", "2", "--append", "initrd=initrd quiet"]);
    assert_eq!(person.cgs(&copied).out, counted.out);
    assert!(warning(&format!("{measure} --cpus 1 --append quiet")).contains("has 2 vCPUs"));
}
