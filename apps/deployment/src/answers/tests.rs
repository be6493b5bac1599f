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
    let images = json!({"cgs": image("cgs", &["/usr/bin/cgs"]), "cgs-answers": image("cgs-answers", &program)});
    ReleaseImages::read(&json!({"version": version, "images": images}).to_string()).unwrap()
}

fn generated(data: &Value, images: &ReleaseImages) -> Result<GeneratedDeployment, String> {
    let order = GenerateInput {
        contract: "study",
        data,
        endpoint: "https://cgs.example",
        certificate: "the certificate\n",
    };
    generate(&order, images, "registry.example/cgs/", &with_agent())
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
    found
        .map(|finding| format!("{}: {}", finding.place, finding.text))
        .collect()
}

#[test]
fn generated_files_match_recorded_files() {
    let generated = generated(&json!("Ada and Birch count people."), &images("1.0")).unwrap();
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/answers");
    let files = [
        ("template.json", generated.template + "\n"),
        ("policy.rego", generated.container_policy + "\n"),
    ];
    if let Some(directory) = std::env::var_os(RECORD) {
        for (name, text) in &files {
            std::fs::write(Path::new(&directory).join(name), text).unwrap();
        }
    }
    for (name, text) in files {
        let expected = std::fs::read_to_string(recorded.join(name)).unwrap_or_default();
        assert!(text == expected, "{name} differs: {RECORD}=DIR writes the present one");
    }
}

#[test]
fn policy_for_one_version_does_not_admit_another() {
    let prose = json!("Ada and Birch count people.");
    let [one, other] = ["1.0", "1.1"].map(images);
    let first = generated(&prose, &one).unwrap();
    let second = generated(&prose, &other).unwrap();
    let agent = with_agent();
    let fits = check_template(&first.template, &one, &first.host_data, Some(&agent));
    assert_eq!(messages_at_level(&fits, Level::Wrong), [""; 0]);
    assert!(
        messages_at_level(&fits, Level::Fits)
            .iter()
            .any(|text| text.contains("from cgs version 1.0, byte for byte")),
        "{fits:#?}"
    );
    let wrong = check_template(&second.template, &other, &first.host_data, Some(&agent));
    assert!(
        messages_at_level(&wrong, Level::Wrong)
            .iter()
            .any(|text| text.starts_with("attestation policy: ")),
        "{wrong:#?}"
    );
    // A newer cgs version does not recognise an older version's images, and reports them as unknown.
    let unknown = check_template(&first.template, &other, &first.host_data, Some(&agent));
    assert!(
        messages_at_level(&unknown, Level::Unknown)
            .iter()
            .any(|text| text.contains("do not match the images for your cgs version (1.1)")),
        "{unknown:#?}"
    );
}

#[test]
fn check_reports_template_changes_and_unverified_agent() {
    let images = images("1.0");
    let generated = generated(&json!("Ada and Birch count people."), &images).unwrap();
    let judge = |template: &str| check_template(template, &images, &generated.host_data, None);
    let doubts = messages_at_level(&judge(&generated.template), Level::Unknown);
    assert!(
        doubts.iter().any(|text| text.contains("comes from Microsoft")),
        "{doubts:#?}"
    );
    for (old, new) in [
        ("\"publicAccess\": \"None\"", "\"publicAccess\": \"Container\""),
        ("\"signedPermission\": \"r\"", "\"signedPermission\": \"rw\""),
        ("app/contracts/study", "app/contracts/other"),
    ] {
        assert!(generated.template.contains(old), "{old}");
        let findings = judge(&generated.template.replacen(old, new, 1));
        assert!(
            !messages_at_level(&findings, Level::Wrong).is_empty(),
            "{new}: {findings:#?}"
        );
    }
}

#[test]
fn maximum_template_parameters_stay_within_azure_limits() {
    let generated = generated(&json!("Ada and Birch count people."), &images("1.0")).unwrap();
    let mut template: Value = serde_json::from_str(&generated.template).unwrap();
    let most = |name: &str| template["parameters"][name]["maxValue"].clone();
    let most = json!({"requests": {"cpu": most("processors"), "memoryInGB": most("memoryInGB")}});
    template["resources"][0]["properties"]["containers"][0]["properties"]["resources"] = most;
    assert_eq!(limits::check(&template), Ok(()));
}

#[test]
fn default_template_fits_small_regions_and_limits_its_tokens() {
    let text = generated(&json!("Ada and Birch count people."), &images("1.0"))
        .unwrap()
        .template;
    let template: Value = serde_json::from_str(&text).unwrap();
    let containers = template["resources"][0]["properties"]["containers"].as_array().unwrap();
    for (parameter, resource, limit) in [("processors", "cpu", 4.0), ("memoryInGB", "memoryInGB", 16.0)] {
        let default = template["parameters"][parameter]["defaultValue"].as_f64().unwrap();
        let requested = |container: &Value| container["properties"]["resources"]["requests"][resource].as_f64();
        let total: f64 = containers
            .iter()
            .map(|container| requested(container).unwrap_or(default))
            .sum();
        assert!(total <= limit, "{total} {resource}");
    }
    assert!(!text.contains("3000-01-01"));
    let data_url = containers[1]["properties"]["environmentVariables"]
        .as_array()
        .unwrap()
        .last()
        .unwrap();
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
        errors
            .filter(|text| text.starts_with(crate::finding::TEMPLATE_PLACE))
            .collect::<Vec<_>>()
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
    let template = generated(&json!("Ada and Birch count people."), &release)
        .unwrap()
        .template;
    assert!(template.contains(&format!("registry.example/cgs/cgs-sidecar@sha256:{}", "2".repeat(64))));
    assert!(!template.contains(&"1".repeat(64)));
}
