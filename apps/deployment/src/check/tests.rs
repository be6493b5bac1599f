//! Deployments that this crate or Azure's tools generated, and what a proposer could change in them.

mod changes;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, Curve, SigningKey, issue, sha256};
use serde_json::{Value, json};

use super::*;
use crate::{
    GenerateInput,
    finding::Level,
    samples,
    synthetic::{self, FULL_CONTRACT, SMALL_CONTRACT},
};

/// A sample deployment proposal that tests can modify.
#[derive(Debug, Clone)]
struct Proposal {
    contract: String,
    /// The template, without its container policy.
    template: Value,
    container_policy: String,
    claims: Value,
    /// The attestation policy in force before the proposal.
    accepted: Option<Value>,
    certificate: Certificate,
}

impl Proposal {
    /// Reads a deployment that Azure's tools generated.
    fn sample(name: &str) -> Self {
        let read = |file: &str| samples::read(&format!("generated/{name}/{file}"));
        Self::new(
            read("contract.yaml"),
            &read("cleanroom-arm-template.json"),
            read("cleanroom-policy.rego"),
            &read("cleanroom-governance-policy.json"),
            Certificate::from_pem(&samples::read("generated/service_cert.pem")).unwrap(),
        )
    }

    /// Generates a deployment from the synthetic release.
    fn from_contract(contract: &str) -> Self {
        let certificate = generate_service_certificate();
        let order = GenerateInput {
            contract: "trial",
            data: &contract.into(),
            endpoint: "https://cgs.example.com:8080",
            certificate: &certificate.to_pem(),
        };
        let generated = crate::generate(&order, &read_synthetic_release()).unwrap();
        Self::new(
            contract.to_owned(),
            &generated.template,
            generated.container_policy,
            &generated.attestation_policy,
            certificate,
        )
    }

    fn new(
        contract: String,
        template: &str,
        container_policy: String,
        attestation_policy: &str,
        certificate: Certificate,
    ) -> Self {
        let mut template: Value = serde_json::from_str(template).unwrap();
        template["resources"][0]["properties"]["confidentialComputeProperties"]["ccePolicy"] = json!("");
        let attestation_policy: Value = serde_json::from_str(attestation_policy).unwrap();
        Self {
            contract,
            template,
            container_policy,
            claims: attestation_policy["claims"].clone(),
            accepted: None,
            certificate,
        }
    }

    /// Updates the attestation policy's host data to match the container policy, as a proposer would.
    fn admit(&mut self) {
        self.claims["x-ms-sevsnpvm-hostdata"] = json!([hex::encode(sha256(self.container_policy.as_bytes()))]);
    }

    fn findings(&self) -> Vec<DeploymentFinding> {
        self.findings_with(None)
    }

    fn findings_with(&self, release: Option<&Release>) -> Vec<DeploymentFinding> {
        let mut template = self.template.clone();
        if let Some(policy) = template.pointer_mut("/resources/0/properties/confidentialComputeProperties/ccePolicy") {
            *policy = STANDARD.encode(&self.container_policy).into();
        }
        check(&CheckInput {
            contract: "trial",
            data: &self.contract.clone().into(),
            template: &template,
            policy: self.claims.as_object().unwrap(),
            accepted_policy: self.accepted.as_ref().and_then(Value::as_object),
            service: Some(Service {
                consortium: None,
                urls: &["https://cgs.example.com:8080/".to_owned()],
                certificate: &self.certificate,
            }),
            release,
        })
    }
}

fn read_synthetic_release() -> Release {
    Release::read(&synthetic::generate_release(), None).unwrap()
}

fn generate_service_certificate() -> Certificate {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let validity = issue::Validity { from: 1_700_000_000, days: 9 };
    issue::self_signed(&key, "CCF Service", &[], validity).unwrap()
}

fn count(findings: &[DeploymentFinding], level: Level) -> usize {
    findings.iter().filter(|finding| finding.level == level).count()
}

#[test]
#[ignore = "needs $CGS_SAMPLES/deployment/generated"]
fn deployments_from_azure_tools_have_no_wrong_findings() {
    // Some findings are unknown: image layers and variables cannot be checked without the release files, and Azure may
    // not treat a bracketed list as a literal string.
    for (name, unknown) in [("small", 2), ("full", 3)] {
        let proposal = Proposal::sample(name);
        let findings = proposal.findings();
        assert_eq!(count(&findings, Level::Wrong), 0, "{name}: {findings:#?}");
        assert_eq!(count(&findings, Level::Unknown), unknown, "{name}: {findings:#?}");
        assert_eq!(count(&findings, Level::Fits), 5, "{name}: {findings:#?}");
    }
    let release = Release::read(&samples::read_release(), None).unwrap();
    let findings = Proposal::sample("small").findings_with(Some(&release));
    assert_eq!(count(&findings, Level::Wrong) + count(&findings, Level::Unknown), 0, "{findings:#?}");
}

#[test]
fn unchanged_synthetic_deployments_pass_the_check() {
    for (contract, unknown) in [(SMALL_CONTRACT, 2), (FULL_CONTRACT, 3)] {
        let findings = Proposal::from_contract(contract).findings();
        let counts = [Level::Wrong, Level::Unknown, Level::Fits].map(|level| count(&findings, level));
        assert_eq!(counts, [0, unknown, 5], "{findings:#?}");
    }
}

#[test]
fn release_files_allow_verifying_image_layers() {
    let release = read_synthetic_release();
    let mut proposal = Proposal::from_contract(SMALL_CONTRACT);
    let findings = proposal.findings_with(Some(&release));
    assert_eq!(count(&findings, Level::Wrong) + count(&findings, Level::Unknown), 0, "{findings:#?}");
    // Without the release files, a layer digest is opaque, so the change goes undetected.
    let layer = synthetic::hash_layer("code-launcher");
    proposal.container_policy = proposal.container_policy.replace(&layer, &"ab".repeat(32));
    proposal.admit();
    assert_eq!(count(&proposal.findings(), Level::Wrong), 0);
    let findings = proposal.findings_with(Some(&release));
    assert!(findings.iter().any(|finding| finding.text.contains(".layers[0] is \"abab")), "{findings:#?}");
    let cpu = proposal.template.pointer_mut("/resources/0/properties/containers/1/properties/resources/requests/cpu");
    *cpu.unwrap() = json!(4);
    let findings = proposal.findings_with(Some(&release));
    assert!(findings.iter().any(|finding| finding.text.contains("requests.cpu is 4")), "{findings:#?}");
}

#[test]
fn policy_with_az_confcom_line_breaks_is_equivalent() {
    let release = read_synthetic_release();
    let mut proposal = Proposal::from_contract(SMALL_CONTRACT);
    let proper = proposal.container_policy.clone();
    proposal.container_policy += "\n\n\n";
    // Users mistakenly hash the printed policy, or its base64 encoding.
    let findings = proposal.findings_with(Some(&release));
    assert!(findings[0].text.contains("which no machine will report as host data"), "{findings:#?}");
    proposal.admit();
    let findings = proposal.findings_with(Some(&release));
    assert!(findings.iter().any(|finding| {
        finding.text.contains("matches the one generated for this contract from release 8.0.0")
            && finding.text.ends_with("except for line breaks")
    }));
    assert_eq!(count(&findings, Level::Wrong) + count(&findings, Level::Unknown), 0, "{findings:#?}");
    proposal.container_policy = proper;
    for digest in [
        sha256(format!("{}\n\n\n", proposal.container_policy).as_bytes()),
        sha256(STANDARD.encode(&proposal.container_policy).as_bytes()),
    ] {
        proposal.claims["x-ms-sevsnpvm-hostdata"] = json!([hex::encode(digest)]);
        let findings = proposal.findings_with(Some(&release));
        let wrong: Vec<_> = findings.iter().filter(|finding| finding.level == Level::Wrong).collect();
        assert!(wrong.len() == 1 && wrong[0].text.contains("which no machine will report as host data"), "{wrong:#?}");
    }
}

#[test]
fn cce_policy_field_name_is_case_insensitive() {
    let open = STANDARD.encode("package policy\ncreate_container := {\"allowed\": true}\n");
    let judged = |properties: Value| {
        let findings = check(&CheckInput {
            contract: "trial",
            data: &json!({}),
            template: &json!({"resources": [{
                "type": "Microsoft.ContainerInstance/containerGroups",
                "properties": {"sku": "Confidential", "containers": [], "confidentialComputeProperties": properties},
            }]}),
            policy: json!({"x-ms-sevsnpvm-hostdata": ["aa"]}).as_object().unwrap(),
            accepted_policy: None,
            service: None,
            release: None,
        });
        findings.iter().any(|finding| finding.text.starts_with("the policy allows any workload"))
    };
    let closed = STANDARD.encode("package policy\ncreate_container := data.framework.create_container\n");
    assert!(judged(json!({"CCEPolicy": open})));
    assert!(judged(json!({"ccePolicy": closed, "ccepolicy": open})));
    assert!(!judged(json!({"ccePolicy": closed})));
}

#[test]
fn contract_without_specification_is_reported_as_unknown() {
    let mut proposal = Proposal::from_contract(SMALL_CONTRACT);
    proposal.contract = "The parties agree.".into();
    let findings = proposal.findings();
    assert!(findings.iter().any(|finding| finding.level == Level::Unknown && finding.place == "contract"));
    assert!(!findings.iter().any(|finding| finding.text.contains("workloads, data, identities")), "{findings:#?}");
}

#[test]
#[ignore = "needs $CGS_SAMPLES/deployment/published-template"]
fn early_published_template_produces_warning() {
    let text = samples::read("published-template/arm_template.json");
    let template = serde_json::from_str(&text).unwrap();
    let policy =
        json!({"x-ms-sevsnpvm-hostdata": ["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"]});
    let input = CheckInput {
        contract: "collab1",
        data: &json!("x"),
        template: &template,
        policy: policy.as_object().unwrap(),
        accepted_policy: None,
        service: None,
        release: None,
    };
    let findings = check(&input);
    assert!(findings.iter().any(|finding| finding.text.starts_with("the policy allows any workload")), "{findings:#?}");
}

#[test]
fn container_policy_is_found_in_every_base64_variant() {
    let open =
        "package policy\n\napi_version := \"0.10.0\"\n\ncreate_container := {\"allowed\": true, \"env_list\": null}\n";
    let base64 = STANDARD.encode(open);
    let lines: Vec<&str> = base64.as_bytes().chunks(76).map(|line| std::str::from_utf8(line).unwrap()).collect();
    let judged = |policy: &str| {
        let template = json!({
            "parameters": {"policy": {"type": "string", "defaultValue": base64}},
            "resources": [{"type": "Microsoft.ContainerInstance/containerGroups", "properties": {
                "sku": "Confidential", "confidentialComputeProperties": {"ccePolicy": policy}, "containers": [],
            }}],
        });
        let findings = check(&CheckInput {
            contract: "trial",
            data: &json!({}),
            template: &template,
            policy: json!({"x-ms-sevsnpvm-hostdata": ["aa"]}).as_object().unwrap(),
            accepted_policy: None,
            service: None,
            release: None,
        });
        let of_policy = findings.iter().filter(|finding| finding.place == "container policy");
        of_policy.map(|finding| format!("{}: {}\n", finding.level.name(), finding.text)).collect::<String>()
    };
    for policy in [base64.clone(), lines.join("\n"), lines.join("\r\n") + "\r\n", open.to_owned()] {
        assert!(judged(&policy).contains("wrong: the policy allows any workload"), "{policy}: {}", judged(&policy));
    }
    for policy in [
        open.replace('\n', "\r\n") + "\r\n\r\n\r\n",
        open.replace("create_container := {", "# for tests\ndefault create_container = { # all\n"),
        open.replace("api_version", "api_svn"),
        open.replace(r#""allowed": true, "env_list": null"#, r#""env_list": null, "allowed": true"#),
        r#"{"allow_all": true, "containers": {}}"#.to_owned(),
    ] {
        let found = judged(&STANDARD.encode(&policy));
        assert!(found.contains("wrong: the policy allows any workload"), "{policy}: {found}");
    }
    let expression = judged("[parameters('policy')]");
    assert!(
        expression.contains("lets the deployer choose") && expression.contains("the policy allows any workload"),
        "{expression}"
    );
    assert!(judged("<CCE_POLICY>").contains("wrong: the template's ccePolicy is the placeholder"));
    assert!(judged("").contains("is empty"));
}

#[test]
fn unknown_template_format_is_checked_by_container_policy_only() {
    let proposal = Proposal::from_contract(SMALL_CONTRACT);
    let of = |template: Value| {
        check(&CheckInput {
            contract: "trial",
            data: &json!({}),
            template: &template,
            policy: proposal.claims.as_object().unwrap(),
            accepted_policy: None,
            service: None,
            release: None,
        })
    };
    let pod = json!({"metadata": {"annotations": {"x.ccepolicy": STANDARD.encode(&proposal.container_policy)}}});
    let findings = of(pod);
    assert_eq!((count(&findings, Level::Wrong), count(&findings, Level::Fits)), (0, 2), "{findings:#?}");
    assert!(findings[0].text.contains("only its container policy was checked"));
    for nothing in [json!({}), json!(null), json!({"chart": "x"}), json!([1])] {
        let findings = of(nothing);
        assert!(count(&findings, Level::Unknown) > 0 && count(&findings, Level::Fits) == 0, "{findings:#?}");
    }
}
