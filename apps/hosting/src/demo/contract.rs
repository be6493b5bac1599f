//! The demo's contract, its terms and its deployment.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Action, now};
use crypto::sha256_hex;
use deployment::{
    GenerateInput, INFRASTRUCTURE_VERSION, Level,
    standalone::{self, Images},
};
use protocol::{
    Principal, ResultTerms,
    terms::{Moment, Terms},
};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    files::extend,
    short,
};

use super::{environment::expect, state::Scenario};
use crate::local_service::{self, ISSUER};

pub const CONTRACT: &str = "sepsis-early-warning";

/// Name and version of the workload that the parties agree on.
const PROGRAM: [&str; 2] = ["sepsis-trainer", "1.4"];

/// JSON pointers into the deployment template.
const CONTAINER_POLICY: &str = "/resources/0/properties/confidentialComputeProperties/ccePolicy";

const PROGRAM_IMAGE: &str = "/resources/0/properties/containers/0/properties/image";

/// Returns the first draft of the contract: the parties' text, followed by the clean room specification from which the
/// deployment is generated.
///
/// The workload fetches the data itself and decrypts it with secrets from the sidecar. Deployment templates write whole
/// numbers as `1.0`, which the constitution's scripts record as `1`.
pub(super) fn draft() -> Result<Value> {
    let text = include_str!("contract.json").replace("IMAGE", &image(PROGRAM));
    serde_json::from_str(&text).map_err(|why| TaskError::Demo(format!("invalid contract: {why}")))
}

/// Returns a container image reference. The digest is synthetic, because the demo never pulls an image.
fn image([name, version]: [&str; 2]) -> String {
    let digest = sha256_hex(format!("{name} {version}"));
    format!("registry.helio.example/{name}:{version}@sha256:{digest}")
}

/// Generates the contract's deployment template for a service. The generated container policy is replaced with the
/// policy from the recorded genuine evidence, because no CPU in the demo could attest to a different policy.
fn spec(contract: &Value, endpoint: &str, certificate: &str) -> Result<Value> {
    let failed = |why: String| TaskError::Demo(format!("failed to generate a deployment from the contract: {why}"));
    let measured = |image: [&str; 2]| {
        let reference = self::image(image);
        standalone::Image { layers: vec![sha256_hex(&reference)], reference, ..standalone::Image::default() }
    };
    let [sidecar, evidence] = [["cgs", env!("CARGO_PKG_VERSION")], ["skr", "8.0.0"]].map(measured);
    let images = Images {
        sidecar: &sidecar,
        evidence: &evidence,
        programs: &[measured(PROGRAM)],
        infrastructure: INFRASTRUCTURE_VERSION,
    };
    let order = GenerateInput { contract: CONTRACT, data: contract, endpoint, certificate };
    let generated = standalone::generate(&order, &images).map_err(failed)?;
    let mut template: Value = serde_json::from_str(&generated.template).map_err(|why| failed(why.to_string()))?;
    let policy =
        template.pointer_mut(CONTAINER_POLICY).ok_or_else(|| failed("the container policy is missing".into()))?;
    *policy = local_service::evidence_value("ccepolicy:").into();
    Ok(template)
}

/// Applies the model owner's amendment: only adapter weights leave the clean room.
pub(super) fn with_sealed_weights(mut contract: Value) -> Value {
    let output = json!({ "what": "adapter weights; the base model stays sealed" });
    extend(&mut contract, "/output", output);
    contract
}

/// Applies the data owner's amendment: a privacy budget and a deletion deadline.
pub(super) fn with_privacy(mut contract: Value) -> Value {
    let privacy = json!({ "privacy": { "epsilon": 1.0, "deletedAfterDays": 30 } });
    extend(&mut contract, "/inputs/vitals-2025", privacy);
    contract
}

/// Updates a deployment template to use the next version of the workload.
pub(super) fn with_next_version(mut template: Value) -> Value {
    let [program, _] = PROGRAM;
    if let Some(reference) = template.pointer_mut(PROGRAM_IMAGE) {
        *reference = image([program, "1.5"]).into();
    }
    template
}

/// Returns the timestamp for 00:00 UTC on the day `years` years from now.
pub(super) fn in_years(years: i64) -> Moment {
    const DAY: i64 = 86_400;
    Moment((now().div_euclid(DAY) + years * 365) * DAY)
}

impl Scenario<'_> {
    /// Returns the terms that the service enforces: an expiry date, and approval of results by the data owner and the
    /// model owner.
    pub(super) fn terms(&self) -> Terms {
        let [helio, ada, birch] = self.parties().map(|party| &party.id);
        let results = ResultTerms {
            reviewers: vec![ada.clone(), birch.clone()],
            needs: 2,
            recipients: [helio, ada].map(Principal::member).into(),
            ..ResultTerms::default()
        };
        Terms {
            parties: Some([helio, ada, birch].map(String::clone).into()),
            valid_until: Some(in_years(1)),
            results: Some(results),
            ..Terms::default()
        }
    }

    /// Votes in the deployment and its attestation policy, and has the service generate the keys that the deployment
    /// needs.
    pub(super) async fn deploy(&self) -> Result {
        let Self { helio, ada, birch, .. } = self;
        let contract = helio.contract(CONTRACT).await?.data;
        let url = self.environment.node()?.url();
        let spec = spec(&contract, &url, &helio.connection().service().to_pem())?;
        let info = json!({ "where": "germany-west", "url": "https://sepsis.example" });
        let mut actions = vec![
            Action::set_deployment_spec(CONTRACT, &spec),
            Action::set_deployment_info(CONTRACT, &info),
            Action::enable_ca(CONTRACT),
            Action::enable_oidc_issuer("clean-rooms"),
            Action::set_oidc_issuer_url(ISSUER),
        ];
        for policy in &self.environment.machine.policies {
            let mut policy = policy.clone();
            extend(&mut policy, "", json!({ "contractId": CONTRACT, "type": "add" }));
            actions.push(Action::new("set_clean_room_policy", policy));
        }
        let proposal = helio.propose(&actions).await?;
        helio.print_step("generates a deployment from the contract and proposes it with an attestation policy").await?;
        let proposed = ada.proposal_actions(&proposal.id).await?;
        let effect = ada.effect(&proposal.id).await?;
        ada.print_step(format!(
            "confirms that host data {}… is the SHA-256 hash of the container policy\nsees a warning about the \
             deployment:\n{}expects this warning, because the demo's evidence comes from a permissive Azure \
             sample\npreviews the proposal's effect: {} records would change, {} votes are needed",
            short(&check_policy(&proposed)?),
            warnings(ada, &proposal.id, &proposed).await?,
            effect.writes.len(),
            effect.waiting_for.map_or(0, |members| members.len())
        ))
        .await?;
        self.accept(proposal, "the deployment proposal").await?;
        if birch.deployment_spec(CONTRACT).await?.data != spec {
            return Err(TaskError::Demo("the stored deployment spec differs from the one that was approved".into()));
        }
        helio.generate_issuer_key().await?;
        helio.generate_authority_key(CONTRACT).await?;
        self.timeline.print_step("all", "vote to accept the deployment and the attestation policy").await?;
        self.timeline
            .summarise("They also approve an attestation policy, which defines the clean rooms that can get keys.")
            .await
    }
}

/// Checks, before the vote, that the attestation policy's host data matches the container policy being deployed.
fn check_policy(actions: &[Action]) -> Result<String> {
    let part = |action: &str, pointer: &str| {
        let action = actions.iter().find(|candidate| candidate.name == action);
        action.and_then(|action| action.args.as_ref()?.pointer(pointer)).and_then(Value::as_str).unwrap_or_default()
    };
    let policy = part("set_deployment_spec", &format!("/spec/data{CONTAINER_POLICY}"));
    let digest = sha256_hex(STANDARD.decode(policy).unwrap_or_default());
    let asked = part("set_clean_room_policy", "/claims/x-ms-sevsnpvm-hostdata/0");
    expect(asked, &digest, "the required host data")?;
    Ok(digest)
}

/// Returns the deployment warnings that a member sees before voting, one per line.
async fn warnings(service: &client::Service, proposal: &str, actions: &[Action]) -> Result<String> {
    let mut lines = String::new();
    for plan in deployment::plans_for_proposal(service, proposal, actions).await? {
        for finding in plan.check(None).iter().filter(|finding| finding.level == Level::Wrong) {
            lines += &format!("  {}: {}\n", finding.place, finding.text);
        }
    }
    if lines.is_empty() {
        return Err(TaskError::Demo("the deployment check did not produce the expected warning".into()));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use deployment::{CheckInput, Level};

    use super::*;

    fn template() -> Value {
        spec(&draft().unwrap(), "https://cgs.example:8080", "PEM").unwrap()
    }

    #[test]
    fn attestation_policy_requires_deployed_container_policy() {
        let policy = STANDARD.decode(template().pointer(CONTAINER_POLICY).unwrap().as_str().unwrap()).unwrap();
        assert!(policy.len() > 100);
        assert_eq!(local_service::policy()["x-ms-sevsnpvm-hostdata"][0], crypto::sha256_hex(&policy));
    }

    /// Returns the location and message of each warning that a member would see for `template`.
    fn warnings(template: &Value) -> Vec<String> {
        let data = with_privacy(with_sealed_weights(draft().unwrap()));
        let policy = local_service::policy();
        let input = CheckInput {
            contract: CONTRACT,
            data: &data,
            template,
            policy: policy.as_object().unwrap(),
            accepted_policy: None,
            service: None,
            release: None,
        };
        let wrong = deployment::check(&input).into_iter().filter(|finding| finding.level == Level::Wrong);
        wrong.map(|finding| format!("{}: {}", finding.place, finding.text)).collect()
    }

    #[test]
    fn template_only_warns_about_recorded_container_policy() {
        let found = warnings(&template());
        assert!(matches!(found.as_slice(), [only] if only.contains("allows any workload")), "{found:#?}");
    }

    #[test]
    fn next_version_warns_about_unagreed_image() {
        let found = warnings(&with_next_version(template()));
        assert!(found.iter().any(|text| text.contains("sepsis-trainer:1.5")), "{found:#?}");
    }

    #[test]
    fn amendments_change_different_parts() {
        let both = with_privacy(with_sealed_weights(draft().unwrap()));
        assert_eq!(both, with_sealed_weights(with_privacy(draft().unwrap())));
        assert_ne!(both, with_privacy(draft().unwrap()));
        assert_eq!(both["inputs"]["vitals-2025"]["privacy"]["deletedAfterDays"], 30);
    }
}
