use crypto::{
    Certificate, Curve, SigningKey,
    issue::{Validity, self_signed},
};
use serde_json::{Value, json};

use super::*;
use crate::{
    CheckInput, DeploymentFinding, INFRASTRUCTURE_VERSION, Level, Service, check::check_with, compare,
    image_references::references_in,
};

fn reference(name: &str) -> String {
    format!("registry.example.com/{name}@sha256:{}", hex::encode(crypto::sha256(name.as_bytes())))
}

fn contract() -> Value {
    let image = json!({
        "executable": {
            "documentType": "OCI",
            "authenticityReceipt": "",
            "backingResource": {
                "name": "train", "type": "AzureContainerRegistry", "id": reference("train"),
                "provider": {"protocol": "AzureContainerRegistry", "url": "registry.example.com"},
            },
        },
        "enforcementPolicy": {},
    });
    json!({
        "identities": [], "datasources": [], "datasinks": [],
        "applications": [{
            "name": "train", "image": image, "startType": "Auto", "command": ["/train", "[x]"],
            "environmentVariables": {"EPOCHS": "3", "HOME": "/tmp"},
            "runtimeSettings": {"ports": [8080], "resource": {"requests": {"cpu": 2, "memoryInGB": 8}}},
        }],
        "network": {"http": {"outbound": {"enabled": true}}},
    })
}

fn image(name: &str) -> Image {
    Image {
        reference: reference(name),
        layers: vec![hex::encode(crypto::sha256(b"layer")), "cd".repeat(32)],
        command: vec!["/default".into()],
        variables: vec!["PATH=/bin".into(), "HOME=/root".into()],
        working_dir: "/work".into(),
        user: "1000:7".into(),
        stop_signal: String::new(),
    }
}

fn certificate() -> Certificate {
    let key = SigningKey::generate(Curve::P384).unwrap();
    self_signed(&key, "service", &[], Validity { from: 0, days: 1 }).unwrap()
}

fn generate_for_test(data: &Value, certificate: &Certificate) -> Result<GeneratedDeployment, String> {
    let order = GenerateInput {
        contract: "trial",
        data,
        endpoint: "https://cgs.example.com",
        certificate: &certificate.to_pem(),
    };
    let sidecar = image("cgs");
    let evidence = image("skr");
    let programs = [image("train")];
    generate(&order, &images(&sidecar, &evidence, &programs))
}

fn images<'a>(sidecar: &'a Image, evidence: &'a Image, programs: &'a [Image]) -> Images<'a> {
    Images { sidecar, evidence, programs, infrastructure: INFRASTRUCTURE_VERSION }
}

/// Extracts the `containers` list from a container policy.
fn entries(policy: &str) -> Value {
    let (_, list) = policy.split_once("\ncontainers := ").unwrap();
    serde_json::Deserializer::from_str(list).into_iter().next().unwrap().unwrap()
}

fn generation_error(change: impl FnOnce(&mut Value)) -> String {
    let mut data = contract();
    change(&mut data);
    generate_for_test(&data, &certificate()).unwrap_err()
}

fn check_generated(
    template: &Value,
    generated: &GeneratedDeployment,
    certificate: &Certificate,
) -> Vec<DeploymentFinding> {
    check_generated_with(template, generated, certificate, None)
}

fn check_generated_with(
    template: &Value,
    generated: &GeneratedDeployment,
    certificate: &Certificate,
    images: Option<&Images<'_>>,
) -> Vec<DeploymentFinding> {
    let claims = json!({"x-ms-sevsnpvm-hostdata": [generated.host_data], "x-ms-sevsnpvm-is-debuggable": [false]});
    let input = CheckInput {
        contract: "trial",
        data: &contract(),
        template,
        policy: claims.as_object().unwrap(),
        accepted_policy: None,
        service: Some(Service { consortium: None, urls: &["https://cgs.example.com".to_owned()], certificate }),
        release: None,
    };
    check_with(&input, images, None)
}

fn wrong_messages(findings: &[DeploymentFinding]) -> Vec<&str> {
    findings.iter().filter(|finding| finding.level == Level::Wrong).map(|finding| finding.text.as_str()).collect()
}

#[test]
fn policy_lists_layers_of_each_container() {
    let generated = generate_for_test(&contract(), &certificate()).unwrap();
    let entries = entries(&generated.container_policy);
    let names: Vec<_> = entries.as_array().unwrap().iter().map(|entry| entry["name"].as_str()).collect();
    assert_eq!(names, [Some("train"), Some("cgs-sidecar"), Some("skr"), None], "and the pause container");
    let program = &entries[0];
    assert_eq!(program["layers"], json!(image("train").layers));
    assert_eq!(program["command"], json!(["/train", "[x]"]));
    assert_eq!(program["user"]["user_idname"], json!({"pattern": "1000", "strategy": "id"}));
    assert_eq!((&program["allow_elevated"], &program["allow_stdio_access"]), (&json!(false), &json!(false)));
    let rules: Vec<_> = program["env_rules"].as_array().unwrap().iter().map(|rule| &rule["pattern"]).collect();
    assert_eq!(rules, ["EPOCHS=3", "HOME=/tmp", "PATH=/bin", "TERM=xterm"], "nothing that the operator can choose");
    let template: Value = serde_json::from_str(&generated.template).unwrap();
    let properties = &template["resources"][0]["properties"];
    assert_eq!(properties["containers"][0]["properties"]["command"], json!(["/train", "[[x]"]));
    assert_eq!(properties.get("ipAddress"), None, "no port is open");
}

#[test]
fn generated_clean_room_passes_check() {
    let certificate = certificate();
    let generated = generate_for_test(&contract(), &certificate).unwrap();
    let template = serde_json::from_str(&generated.template).unwrap();
    let findings = check_generated(&template, &generated, &certificate);
    assert_eq!(wrong_messages(&findings), [""; 0], "{findings:#?}");
    assert!(findings.iter().any(|finding| finding.text.contains("can read all secrets")));
}

#[test]
fn template_changes_are_reported() {
    let certificate = certificate();
    let generated = generate_for_test(&contract(), &certificate).unwrap();
    for (path, value, part) in [
        ("/containers/0/properties/image", json!(reference("other")), "image is"),
        ("/containers/0/properties/command/0", json!("/other"), "command[0] is"),
        ("/containers/0/properties/environmentVariables/0/value", json!("4"), "environmentVariables[0].value is"),
        ("/containers/0/name", json!("other"), "the container \"train\" is required by the contract, but is missing"),
        ("/containers/1/properties/environmentVariables/1/value", json!("app/contracts/x"), "app/contracts/x"),
        ("/containers/1/properties/command", json!(["sh"]), "command"),
    ] {
        let mut template: Value = serde_json::from_str(&generated.template).unwrap();
        *template.pointer_mut(&format!("/resources/0/properties{path}")).unwrap() = value;
        let findings = check_generated(&template, &generated, &certificate);
        assert!(wrong_messages(&findings).iter().any(|text| text.contains(part)), "{path}: {findings:#?}");
    }
}

#[test]
fn check_verifies_policy_layers_against_images() {
    let certificate = certificate();
    let generated = generate_for_test(&contract(), &certificate).unwrap();
    let template = serde_json::from_str(&generated.template).unwrap();
    assert_eq!(references_in(&template), Some([reference("cgs"), reference("skr")]));
    let sidecar = image("cgs");
    let evidence = image("skr");
    let mut program = image("train");
    let findings = |program: &Image| {
        let programs = [program.clone()];
        check_generated_with(&template, &generated, &certificate, Some(&images(&sidecar, &evidence, &programs)))
    };
    let same = findings(&program);
    assert!(
        wrong_messages(&same).is_empty() && same.iter().any(|finding| finding.text.contains("byte for byte")),
        "{same:#?}"
    );
    program.layers[1] = "ef".repeat(32);
    let other = findings(&program);
    assert!(wrong_messages(&other).iter().any(|text| text.contains("[0].layers[1] is")), "{other:#?}");
}

#[test]
fn contracts_with_unsupported_features_are_rejected() {
    type Change = fn(&mut Value);
    let changes: [(Change, &str); 12] = [
        (|data| data["network"] = json!(null), "requires network.http.outbound"),
        (|data| data["network"]["dns"] = json!({"enabled": true, "port": 53}), "rules in network.dns"),
        (|data| data["applications"] = json!([]), "no applications"),
        (|data| data["applications"][0]["startType"] = json!("Manual"), "startType to Auto"),
        (|data| data["applications"][0]["name"] = json!("skr"), "same name as another container"),
        (|data| data["applications"][0]["name"] = json!("Train_1"), "lowercase letters"),
        (
            |data| data["applications"][0]["image"]["executable"]["backingResource"]["id"] = json!("train:1"),
            "pinned by digest",
        ),
        (
            |data| data["applications"][0]["image"]["executable"]["backingResource"]["id"] = json!(reference("gone")),
            "is missing",
        ),
        (|data| data["applications"][0]["environmentVariables"] = json!({"a.b": "1"}), "the variable \"a.b\""),
        (|data| data["applications"][0]["environmentVariables"] = json!({"_A": "1"}), "the variable \"_A\""),
        (|data| data["applications"][0]["environmentVariables"] = json!({"A".repeat(64): "1"}), "up to 63"),
        (|data| *data = json!({"purpose": "x"}), "no clean room specification"),
    ];
    for (change, part) in changes {
        let why = generation_error(change);
        assert!(why.contains(part), "{why:?}, not {part:?}");
    }
}

#[test]
fn policy_allows_image_stop_signal() {
    let signals = |stop_signal: &str| {
        let program = Image { stop_signal: stop_signal.into(), ..image("train") };
        let certificate = certificate().to_pem();
        let order =
            GenerateInput { contract: "trial", data: &contract(), endpoint: "https://x", certificate: &certificate };
        let generated = generate(&order, &images(&image("cgs"), &image("skr"), &[program]))?;
        Ok::<_, String>(entries(&generated.container_policy)[0]["signals"].clone())
    };
    assert_eq!(signals(""), Ok(json!([9, 15])));
    assert_eq!(signals("SIGTERM"), Ok(json!([9, 15])));
    assert_eq!(signals("SIGQUIT"), Ok(json!([3, 9, 15])));
    assert!(signals("SIGNONE").unwrap_err().contains("unknown stop signal, \"SIGNONE\""));
}

#[test]
fn check_reports_allowed_infrastructure_version() {
    let certificate = certificate();
    let sidecar = image("cgs");
    let evidence = image("skr");
    let programs = [image("train")];
    for (infrastructure, says) in [
        (INFRASTRUCTURE_VERSION, "of version \"4\" or later"),
        (2, "of version \"2\" or later. By comparison, `az confcom`"),
    ] {
        let chosen = Images { infrastructure, ..images(&sidecar, &evidence, &programs) };
        let pem = certificate.to_pem();
        let order = GenerateInput {
            contract: "trial",
            data: &contract(),
            endpoint: "https://cgs.example.com",
            certificate: &pem,
        };
        let generated = generate(&order, &chosen).unwrap();
        assert!(generated.container_policy.contains(&format!("\"minimum_svn\": \"{infrastructure}\"")));
        let template = serde_json::from_str(&generated.template).unwrap();
        let findings = check_generated(&template, &generated, &certificate);
        let said = findings.iter().find(|finding| finding.text.contains("Azure-signed")).unwrap();
        assert!(said.level == Level::Open && said.text.contains(says), "{said:?}");
        // When another party checks the deployment, it regenerates the clean room with the proposal's minimum version
        // of Azure's infrastructure containers, regardless of its own default.
        let usual = images(&sidecar, &evidence, &programs);
        let findings = check_generated_with(&template, &generated, &certificate, Some(&usual));
        assert!(findings.iter().any(|finding| finding.text.contains("byte for byte")), "{findings:#?}");
    }
}

/// Rewrites a policy as `az confcom` would write it, with Azure's variables and the image's group.
fn as_az_confcom_policy(policy: &str, change: impl Fn(&mut Value)) -> String {
    let mut list = entries(policy);
    for entry in list.as_array_mut().unwrap() {
        let rule = json!({"pattern": "HOSTNAME=.+", "required": false, "strategy": "re2"});
        entry["env_rules"].as_array_mut().unwrap().push(rule);
        entry["allow_stdio_access"] = json!(true);
        entry["user"]["group_idnames"] = json!([{"pattern": "7", "strategy": "id"}]);
    }
    change(&mut list);
    let old = entries(policy).to_string();
    assert!(policy.contains(&old), "the list is on one line");
    policy.replace(&old, &serde_json::to_string_pretty(&list).unwrap()) + "\n\n\n"
}

#[test]
fn compare_reports_differences_from_az_confcom_policy() {
    let generated = generate_for_test(&contract(), &certificate()).unwrap();
    let template: Value = serde_json::from_str(&generated.template).unwrap();
    let compared = |change: fn(&mut Value)| {
        let other = as_az_confcom_policy(&generated.container_policy, change);
        let findings = compare(&template, &other).unwrap();
        // The other policy can also be line-wrapped base64, or embedded in a template.
        let lines: Vec<String> =
            to_base64(&other).as_bytes().chunks(76).map(|line| String::from_utf8(line.into()).unwrap()).collect();
        assert_eq!(compare(&template, &lines.join("\r\n")).unwrap(), findings);
        assert_eq!(compare(&template, &json!({"ccePolicy": to_base64(&other)}).to_string()).unwrap(), findings);
        findings
    };
    let same = compared(|_| {});
    assert!(same.len() == 1 && same[0].level == Level::Fits, "{same:#?}");
    type Change = fn(&mut Value);
    let changes: [(Change, Level, &str); 8] = [
        (|list| list[0]["layers"][0] = json!("ab"), Level::Wrong, "the list of layers differs"),
        (|list| list[0]["command"] = json!(["/other"]), Level::Wrong, "the command differs"),
        (|list| list[0]["user"]["user_idname"]["pattern"] = json!("0"), Level::Wrong, "the user differs"),
        (
            |list| list[0]["env_rules"] = json!([]),
            Level::Wrong,
            "allows variables that the other policy does not: \"EPOCHS=3\"",
        ),
        (|list| list[2]["allow_elevated"] = json!(false), Level::Wrong, "privileged mode"),
        (|list| drop(list.as_array_mut().unwrap().remove(0)), Level::Wrong, "allows the container \"train\""),
        (
            |list| list[0]["name"] = json!("more"),
            Level::Wrong,
            "is missing containers that the other policy allows: \"more\"",
        ),
        (|list| list[0]["signals"] = json!([3, 9, 15]), Level::Open, "the signals 3"),
    ];
    for (change, level, says) in changes {
        let findings = compared(change);
        let is_named = findings.iter().any(|finding| finding.level == level && finding.text.contains(says));
        assert!(is_named, "{says:?} is not in {findings:#?}");
    }
    assert!(compare(&template, "hello").unwrap_err().contains("no container policy"));
    assert!(compare(&json!({}), &generated.container_policy).unwrap_err().starts_with("invalid template"));
}
