use std::path::Path;

use serde_json::json;

use super::*;
use crate::{CheckInput, DeploymentFinding, Level, check::check_with, release::tests::with_agent};

/// If this environment variable is set to a directory, the test writes the newly generated files there.
const RECORD: &str = "CGS_RECORD";

fn images(version: &str) -> ReleaseImages {
    let image = |name: &str, command: &[&str]| {
        let digest = |what: &str| hex::encode(crypto::sha256(format!("{version} {name} {what}").as_bytes()));
        json!({
            "digests": [format!("sha256:{}", digest("manifest"))],
            "layers": [digest("layer")],
            "names": [],
            "command": command,
            "variables": ["PATH=/usr/bin"],
            "workingDir": "/data",
            "user": "65532:65532",
        })
    };
    let program = ["/usr/bin/python3.11", "-I", "-B", "-m", "answers"];
    let runner = ["/usr/bin/python3.11", "-I", "-B", "-m", "cgs_jobs"];
    let images = json!({
        "cgs": image("cgs", &["/usr/bin/cgs"]),
        "cgs-answers": image("cgs-answers", &program),
        "cgs-jobs": image("cgs-jobs", &runner),
    });
    ReleaseImages::read(&json!({"version": version, "images": images}).to_string()).unwrap()
}

const WORKLOADS: [Workload; 2] = [Workload::QueryEngine, Workload::JobRunner];

fn prose() -> Value {
    json!("Ada and Birch count people.")
}

/// Generates the query engine's deployment, with the attestation agent.
fn generated(data: &Value, images: &ReleaseImages) -> Result<GeneratedDeployment, String> {
    generated_for(Workload::QueryEngine, data, images, Some(&with_agent()))
}

fn generated_for(
    workload: Workload,
    data: &Value,
    images: &ReleaseImages,
    release: Option<&Release>,
) -> Result<GeneratedDeployment, String> {
    let order =
        GenerateInput { contract: "study", data, endpoint: "https://cgs.example", certificate: "the certificate\n" };
    generate(&order, workload, images, "registry.example/cgs/", release)
}

fn check_template(
    template: &str,
    images: &ReleaseImages,
    admitted: &str,
    release: Option<&Release>,
) -> Vec<DeploymentFinding> {
    let policy = json!({"x-ms-sevsnpvm-hostdata": [admitted], "x-ms-sevsnpvm-is-debuggable": [false]});
    let input = CheckInput {
        contract: "study",
        data: &json!("Ada and Birch count people."),
        template: &serde_json::from_str(template).unwrap(),
        policy: policy.as_object().unwrap(),
        accepted_policy: None,
        service: None,
        release,
    };
    check_with(&input, None, Some(images))
}

fn messages_at_level(findings: &[DeploymentFinding], level: Level) -> Vec<String> {
    let found = findings.iter().filter(|finding| finding.level == level);
    found.map(|finding| format!("{}: {}", finding.place, finding.text)).collect()
}

#[test]
fn generated_files_match_recorded_files() {
    for (workload, folder) in WORKLOADS.into_iter().zip(["answers", "jobs"]) {
        let generated = generated_for(workload, &prose(), &images("1.0"), None).unwrap();
        let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment");
        let files = [
            (format!("{folder}/template.json"), generated.template + "\n"),
            (format!("{folder}/policy.rego"), generated.container_policy + "\n"),
        ];
        if let Some(directory) = std::env::var_os(RECORD) {
            std::fs::create_dir_all(Path::new(&directory).join(folder)).unwrap();
            for (name, text) in &files {
                std::fs::write(Path::new(&directory).join(name), text).unwrap();
            }
        }
        for (name, text) in files {
            let expected = std::fs::read_to_string(recorded.join(&name)).unwrap_or_default();
            assert!(text == expected, "{name} differs: {RECORD}=DIR writes the present one");
        }
    }
}

#[test]
fn policy_for_one_version_does_not_admit_another() {
    let agent = with_agent();
    for workload in WORKLOADS {
        for release in [None, Some(&agent)] {
            let [one, other] = ["1.0", "1.1"].map(images);
            let first = generated_for(workload, &prose(), &one, release).unwrap();
            let second = generated_for(workload, &prose(), &other, release).unwrap();
            let fits = check_template(&first.template, &one, &first.host_data, release);
            assert_eq!(messages_at_level(&fits, Level::Wrong), [""; 0]);
            assert!(
                messages_at_level(&fits, Level::Fits)
                    .iter()
                    .any(|text| text.contains("from cgs version 1.0, byte for byte")),
                "{fits:#?}"
            );
            let wrong = check_template(&second.template, &other, &first.host_data, release);
            assert!(
                messages_at_level(&wrong, Level::Wrong).iter().any(|text| text.starts_with("attestation policy: ")),
                "{wrong:#?}"
            );
            // A newer cgs version does not recognise an older version's images, and reports them as unknown.
            let unknown = check_template(&first.template, &other, &first.host_data, release);
            assert!(
                messages_at_level(&unknown, Level::Unknown)
                    .iter()
                    .any(|text| text.contains("do not match the images for your cgs version (1.1)")),
                "{unknown:#?}"
            );
        }
    }
}

#[test]
fn d157_clean_room_has_two_containers_without_privileges_and_requires_fresh_evidence() {
    for workload in WORKLOADS {
        let generated = generated_for(workload, &prose(), &images("1.0"), None).unwrap();
        let (_, list) = generated.container_policy.split_once("\ncontainers := ").unwrap();
        let entries: Value = serde_json::Deserializer::from_str(list).into_iter().next().unwrap().unwrap();
        let [program, sidecar, pause] = entries.as_array().unwrap().as_slice() else { panic!("{entries:#}") };
        assert_eq!(pause["command"], json!(["/pause"]));
        assert_eq!(sidecar["command"], json!(["cgs", "sidecar", "--strict"]));
        for (entry, user) in [(program, "65532"), (sidecar, "0")] {
            assert_eq!(entry["user"]["user_idname"], json!({"pattern": user, "strategy": "id"}));
            assert_eq!(entry["allow_elevated"], false);
            assert_eq!(entry["exec_processes"], json!([]));
            assert!(entry["capabilities"].as_object().unwrap().values().all(|set| *set == json!([])));
        }
        // The working directory is in no volume, so it is on the scratch disk.
        assert_eq!(program["working_dir"], "/data");
        assert_eq!(program["mounts"].as_array().unwrap().len(), 1);
        assert!(generated.container_policy.contains("\nallow_unencrypted_scratch := false\n"));
        assert_eq!(program["allow_stdio_access"], workload == Workload::JobRunner);
        assert!(!generated.template.contains("privileged"));

        let policy: Value = serde_json::from_str(&generated.attestation_policy).unwrap();
        assert_eq!(policy["claims"]["container-nonce-bound"], true);
        let findings = check_template(&generated.template, &images("1.0"), &generated.host_data, None);
        let open = messages_at_level(&findings, Level::Open);
        assert!(open.iter().any(|text| text.contains("does not require fresh evidence")), "{open:#?}");
    }
}

#[test]
fn d157_check_reports_changes_to_the_job_runners_template_and_container_policy() {
    let images = images("1.0");
    let generated = generated_for(Workload::JobRunner, &prose(), &images, None).unwrap();
    let is_wrong = |template: &str, host_data: &str| {
        let findings = check_template(template, &images, host_data, None);
        !messages_at_level(&findings, Level::Wrong).is_empty()
    };
    for (old, new) in [
        ("\"--strict\"", "\"--verbose\""),
        ("\"runAsUser\": 0", "\"privileged\": true"),
        ("\"publicAccess\": \"None\"", "\"publicAccess\": \"Container\""),
        ("app/contracts/study", "app/contracts/other"),
    ] {
        assert!(generated.template.contains(old), "{old}");
        assert!(is_wrong(&generated.template.replacen(old, new, 1), &generated.host_data), "{new}");
    }
    for (old, new) in [
        ("\"pattern\":\"65532\"", "\"pattern\":\"0\""),
        ("\"allow_elevated\":false", "\"allow_elevated\":true"),
        ("\"bounding\":[]", "\"bounding\":[\"CAP_SYS_ADMIN\"]"),
        ("\"cgs_jobs\"", "\"other\""),
        ("allow_unencrypted_scratch := false", "allow_unencrypted_scratch := true"),
    ] {
        assert!(generated.container_policy.contains(old), "{old}");
        let policy = generated.container_policy.replacen(old, new, 1);
        let template = generated.template.replace(&to_base64(&generated.container_policy), &to_base64(&policy));
        assert!(is_wrong(&template, &hex::encode(crypto::sha256(policy.as_bytes()))), "{new}");
    }
}

#[test]
fn d157_job_runner_needs_an_image_with_an_unprivileged_user() {
    let image = |user: &str| {
        json!({
            "digests": [format!("sha256:{}", "1".repeat(64))], "layers": ["1".repeat(64)],
            "command": ["/usr/bin/cgs"], "variables": [], "workingDir": "/data", "user": user,
        })
    };
    for (name, user, says) in [
        ("other", "65532", "the image cgs-jobs is missing"),
        ("cgs-jobs", "0:65532", "unprivileged user"),
        ("cgs-jobs", "", "unprivileged user"),
    ] {
        let listed = json!({"cgs": image("1"), "cgs-answers": image("1"), name: image(user)});
        let release = ReleaseImages::read(&json!({"version": "1.0", "images": listed}).to_string()).unwrap();
        let why = generated_for(Workload::JobRunner, &prose(), &release, None).unwrap_err();
        assert!(why.contains(says), "{why}");
    }
}

#[test]
fn d157_template_of_version_0_2_0_still_passes_the_check() {
    let template = include_str!("../../../../tests/data/deployment/answers/version-0.2.0.json");
    let parsed: Value = serde_json::from_str(template).unwrap();
    let policy = crate::text::from_base64(ContainerGroup::find(&parsed).unwrap().policies()[0]).unwrap();
    let host_data = hex::encode(crypto::sha256(policy.as_bytes()));
    let findings = check_template(template, &images("1.0"), &host_data, Some(&with_agent()));
    assert_eq!(messages_at_level(&findings, Level::Wrong), [""; 0]);
    let fits = messages_at_level(&findings, Level::Fits);
    assert!(fits.iter().any(|text| text.ends_with("byte for byte")), "{fits:#?}");
}

#[test]
fn d157_sidecar_of_version_0_1_keeps_using_the_agent() {
    let earlier = images("0.1.4");
    let generated = generated(&prose(), &earlier).unwrap();
    assert!(!generated.has_fresh_evidence && !generated.template.contains("--strict"));
    assert!(generated_for(Workload::QueryEngine, &prose(), &earlier, None).is_err());
}

#[test]
fn check_reports_template_changes_and_unverified_agent() {
    let images = images("1.0");
    let generated = generated(&json!("Ada and Birch count people."), &images).unwrap();
    let judge = |template: &str| check_template(template, &images, &generated.host_data, None);
    let doubts = messages_at_level(&judge(&generated.template), Level::Unknown);
    assert!(doubts.iter().any(|text| text.contains("comes from Microsoft")), "{doubts:#?}");
    for (old, new) in [
        ("\"publicAccess\": \"None\"", "\"publicAccess\": \"Container\""),
        ("\"signedPermission\": \"r\"", "\"signedPermission\": \"rw\""),
        ("app/contracts/study", "app/contracts/other"),
    ] {
        assert!(generated.template.contains(old), "{old}");
        let findings = judge(&generated.template.replacen(old, new, 1));
        assert!(!messages_at_level(&findings, Level::Wrong).is_empty(), "{new}: {findings:#?}");
    }
}

#[test]
fn maximum_template_parameters_stay_within_azure_limits() {
    for workload in WORKLOADS {
        let generated = generated_for(workload, &prose(), &images("1.0"), Some(&with_agent())).unwrap();
        let mut template: Value = serde_json::from_str(&generated.template).unwrap();
        let most = |name: &str| template["parameters"][name]["maxValue"].clone();
        let most = json!({"requests": {"cpu": most("processors"), "memoryInGB": most("memoryInGB")}});
        template["resources"][0]["properties"]["containers"][0]["properties"]["resources"] = most;
        assert_eq!(limits::check(&template), Ok(()));
    }
}

#[test]
fn default_template_fits_small_regions_and_limits_its_tokens() {
    let text = generated(&json!("Ada and Birch count people."), &images("1.0")).unwrap().template;
    let template: Value = serde_json::from_str(&text).unwrap();
    let containers = template["resources"][0]["properties"]["containers"].as_array().unwrap();
    for (parameter, resource, limit) in [("processors", "cpu", 4.0), ("memoryInGB", "memoryInGB", 16.0)] {
        let default = template["parameters"][parameter]["defaultValue"].as_f64().unwrap();
        let requested = |container: &Value| container["properties"]["resources"]["requests"][resource].as_f64();
        let total: f64 = containers.iter().map(|container| requested(container).unwrap_or(default)).sum();
        assert!(total <= limit, "{total} {resource}");
    }
    assert!(!text.contains("3000-01-01"));
    let data_url = containers[1]["properties"]["environmentVariables"].as_array().unwrap().last().unwrap();
    assert_eq!(data_url, &json!({"name": DATA_URL.0, "secureValue": DATA_URL.1}));
    // Without this parameter, the token's version 2015-04-05 limits an upload to 64 MiB.
    let upload_url = template["outputs"]["tables"]["value"].as_str().unwrap();
    assert!(upload_url.ends_with("'&api-version=2021-08-06')]"), "{upload_url}");
}

#[test]
fn check_accepts_template_of_earlier_versions() {
    let images = images("1.0");
    let generated = generated(&json!("Ada and Birch count people."), &images).unwrap();
    let earlier = include_str!("../../../../tests/data/deployment/answers/permanent-tokens.json");
    let errors = |template: &str| {
        let findings = check_template(template, &images, &generated.host_data, Some(&with_agent()));
        let errors = messages_at_level(&findings, Level::Wrong).into_iter();
        errors.filter(|text| text.starts_with(crate::finding::TEMPLATE_PLACE)).collect::<Vec<_>>()
    };
    assert_eq!(errors(earlier), [""; 0]);
    assert_ne!(errors(&earlier.replace("\"None\"", "\"Container\"")), [""; 0]);
}

#[test]
fn custom_clean_room_and_invalid_image_files_are_rejected() {
    let own = json!({"identities": [], "datasources": [], "datasinks": [], "applications": []});
    let why = generated(&own, &images("1.0")).unwrap_err();
    assert!(why.contains("its own clean room"), "{why}");
    for (text, says) in [
        ("{}", "the version is missing"),
        (r#"{"version": "1", "images": {}}"#, "the image cgs-answers is missing"),
        (r#"{"version": "1", "images": {"cgs-answers": {}}}"#, "missing field"),
    ] {
        let why = ReleaseImages::read(text).unwrap_err();
        assert!(why.contains(says), "{why}");
    }
}

#[test]
fn template_uses_the_sidecar_image_if_the_release_has_one() {
    let image = |digit: &str| {
        json!({
            "digests": [format!("sha256:{}", digit.repeat(64))], "layers": [digit.repeat(64)],
            "command": ["/usr/bin/cgs"], "variables": [], "workingDir": "/data", "user": "65532:65532",
        })
    };
    let listed = json!({"cgs": image("1"), "cgs-sidecar": image("2"), "cgs-answers": image("3")});
    let release = ReleaseImages::read(&json!({"version": "1.0", "images": listed}).to_string()).unwrap();
    let template = generated(&json!("Ada and Birch count people."), &release).unwrap().template;
    assert!(template.contains(&format!("registry.example/cgs/cgs-sidecar@sha256:{}", "2".repeat(64))));
    assert!(!template.contains(&"1".repeat(64)));
}
