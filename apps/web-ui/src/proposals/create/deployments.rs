//! Proposes a deployment together with its attestation policy, either from files written by `cgs deployment generate`
//! and Azure's tools, or for a built-in workload.

use askama::filters::Safe;
use attestation::{EvidenceKind, TrustedOperator};
use client::{Action, ContractState};
use crypto::PublicKey;
use deployment::{
    Files, GenerateInput, GeneratedDeployment, Release, ReleaseError,
    built_in::{self, ReleaseImages, Workload},
    change_policy,
};
use itertools::Itertools;
use protocol::{JsonFields as _, consent::PolicyEdit};
use serde_json::{Map, Value};
use tasks::policies::{
    change::{Operation, PolicyChange, SOFTWARE_PUBLISHER},
    lint::{HOST_DATA, container_policy::ContainerPolicy},
    plan::{ClaimOrigin, PolicyPlan},
};

use super::{ProposeError, fields::ProposalFields};
use crate::{
    context::PageContext, error_page::Result, findings, policy, proposals::change::proposed_policy_part, text::escape,
};

/// The first byte of a signed statement: CBOR tag 18 (COSE_Sign1).
const COSE_SIGN1_TAG: u8 = 0xd2;

/// The deployment template and policy changes parsed from the uploaded files.
#[derive(Debug, Default)]
struct UploadedDeployment {
    template: Option<Value>,
    /// The attestation policy change that admits the containers in the uploaded deployment template.
    of_template: Option<PolicyChange>,
    /// Explicit policy changes, one for each combination of evidence kind and operation.
    changes: Vec<PolicyChange>,
    /// The evidence kinds for which a claims file was uploaded.
    kinds_from_files: Vec<String>,
}

/// Returns the actions that set a contract's deployment and admit that deployment's clean rooms.
pub(super) async fn actions(fields: &ProposalFields, visit: &PageContext) -> Result<Vec<Action>, ProposeError> {
    let contract = fields.required("of", "a contract")?;
    let service = visit.service();
    let (state, policy) = tokio::join!(service.contract(&contract), service.policy(&contract));
    let accepted = state?;
    if accepted.state != ContractState::Accepted {
        return Err(ProposeError::input("The contract must be accepted before you can propose a deployment."));
    }
    let policy = policy?.claims;
    let mut chosen = UploadedDeployment::default();
    match (fields.text("registry"), ReleaseImages::installed()) {
        ("", _) | (_, None) => {
            for (name, content) in fields.contents() {
                chosen.add(name, content)?;
            }
        }
        (registry, Some(images)) => {
            let connection = service.connection();
            let order = GenerateInput {
                contract: &contract,
                data: &accepted.data,
                endpoint: connection.url(),
                certificate: &connection.service().to_pem(),
            };
            let workload = match fields.text("workload") {
                "jobs" => Workload::JobRunner,
                _ => Workload::QueryEngine,
            };
            let room = generate_built_in(&order, workload, images, registry, fields.contents())?;
            chosen.add("the template", room.template.as_bytes())?;
            chosen.merge_change(PolicyChange::for_deployment(&room, &policy));
        }
    }
    let actions = chosen.actions(&contract, policy);
    if actions.is_empty() {
        return Err(ProposeError::input("Choose a template, a policy or both."));
    }
    Ok(actions)
}

/// Returns the actions that admit a trusted host to a contract, given its operator's name and public key.
pub(super) async fn trusted_host_actions(
    fields: &ProposalFields,
    visit: &PageContext,
) -> Result<Vec<Action>, ProposeError> {
    let contract = fields.required("of", "a contract")?;
    let name = fields.required("operator", "the operator's name")?;
    let pem = fields.contents().next().and_then(|(_, content)| std::str::from_utf8(content).ok());
    let key = pem.and_then(|pem| PublicKey::from_pem(pem).ok()).ok_or_else(|| {
        let file = fields.file_name();
        ProposeError::input(format!("{file} is not a public key. Choose the operator's file that ends in .pub."))
    })?;
    let mut chosen = UploadedDeployment::default();
    chosen.merge_change(PolicyChange::for_trusted_host(&TrustedOperator::new(&key, &name)));
    let service = visit.service();
    Ok(chosen.actions(&contract, service.policy(&contract).await?.claims))
}

/// Returns whether this build knows the container images for the query engine's clean room.
pub(crate) fn has_query_engine_images() -> bool {
    ReleaseImages::installed().is_some()
}

/// Generates the deployment for a built-in workload's clean room. `chosen` holds the files of an Azure clean room
/// release, uploaded individually or as a folder, if the clean room needs the attestation agent.
fn generate_built_in<'a>(
    order: &GenerateInput<'_>,
    workload: Workload,
    images: &ReleaseImages,
    registry: &str,
    chosen: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> Result<GeneratedDeployment, ProposeError> {
    // A browser sends a file without a name if none was selected.
    let files: Files = chosen
        .filter(|(name, _)| !name.is_empty())
        .map(|(name, content)| (name_in_release(name), content.to_vec()))
        .collect();
    let release = (!files.is_empty()).then(|| Release::read_agent(&files, None));
    let release = release.transpose().map_err(|why| {
        ProposeError::input(match why {
            ReleaseError::Missing(artifacts) => {
                let copies = artifacts.iter().map(|artifact| artifact.copy_command("release")).join(" && ");
                format!("The selected folder is missing a file from Microsoft's release. To download it, run: {copies}")
            }
            ReleaseError::Invalid(why) => {
                format!("The selected folder does not contain a valid Microsoft release: {why}.")
            }
            _ => "The selected folder cannot be used.".to_owned(),
        })
    })?;
    built_in::generate(order, workload, images, registry, release.as_ref()).map_err(|why| {
        ProposeError::input(format!("The clean room for the {} could not be generated: {why}.", workload.title()))
    })
}

/// Returns an uploaded file's path within a release. Browsers may or may not include folder names in the file name.
fn name_in_release(name: &str) -> String {
    let name = name.rsplit('/').next().unwrap_or(name);
    if crypto::is_sha256(name) { format!("blobs/sha256/{name}") } else { name.to_owned() }
}

impl UploadedDeployment {
    /// Adds an uploaded file, detecting its type from its content.
    fn add(&mut self, name: &str, content: &[u8]) -> Result<(), ProposeError> {
        // COSE_Sign1 messages begin with this tag.
        if content.first() == Some(&COSE_SIGN1_TAG) {
            let change = PolicyChange::from_statement(content);
            self.merge_change(change.map_err(|why| ProposeError::input(format!("{name} {why}.")))?);
            return Ok(());
        }
        match serde_json::from_slice(content) {
            Ok(Value::Object(template)) if template.contains_key("resources") => {
                self.template = Some(template.into());
                // A template embeds its container policy, whose digest a clean room attests to.
                let policy = ContainerPolicy::find(content).ok();
                self.of_template = policy.map(|policy| PolicyChange::for_host_data(&policy.host_data));
            }
            // Ignore a JSON file with a `containers` field. It is only the input from which Azure's tool generated the
            // container policy.
            Ok(Value::Object(input)) if input.contains_key("containers") => {}
            Ok(Value::Object(claims)) => {
                let change = PolicyChange::read(claims, EvidenceKind::of_unnamed().name);
                let change = change.and_then(require_known_claims);
                let change = change.map_err(|why| ProposeError::input(format!("{name} {why}.")))?;
                self.kinds_from_files.push(change.kind.clone());
                self.merge_change(change);
            }
            _ => {
                let policy = ContainerPolicy::find(content).map_err(|why| {
                    ProposeError::input(format!(
                        "{name} is not a template or a policy: {why}. To create these files, run `cgs deployment \
                         generate`."
                    ))
                })?;
                self.merge_change(PolicyChange::for_host_data(&policy.host_data));
            }
        }
        Ok(())
    }

    /// Merges a policy change into any existing change with the same evidence kind and operation.
    fn merge_change(&mut self, change: PolicyChange) {
        let same =
            |existing: &&mut PolicyChange| existing.operation == change.operation && existing.kind == change.kind;
        match self.changes.iter_mut().find(same) {
            Some(one) => change_policy(&mut one.claims, Operation::Add.name(), &change.claims),
            None => self.changes.push(change),
        }
    }

    /// Returns the proposal's actions for a contract whose current policy is `policy`. Host data from an uploaded
    /// policy file takes precedence over the template's.
    fn actions(self, contract: &str, policy: Map<String, Value>) -> Vec<Action> {
        let names_software = |change: &PolicyChange| {
            [HOST_DATA, SOFTWARE_PUBLISHER].iter().any(|claim| change.claims.contains_key(*claim))
        };
        let admits = |change: &PolicyChange| change.operation != Operation::Remove && names_software(change);
        let of_template = self.of_template.filter(|_| !self.changes.iter().any(admits));
        let wanted = self.changes.into_iter().map(|change| {
            let is_stated = self.kinds_from_files.contains(&change.kind);
            (change, if is_stated { ClaimOrigin::File } else { ClaimOrigin::Derived })
        });
        // The page shows the resulting policy and its warnings, so the signature also agrees to a replacement.
        let plan =
            PolicyPlan::new(contract, wanted.chain(of_template.map(|change| (change, ClaimOrigin::Derived))), policy);
        let template = self.template.map(|template| Action::set_deployment_spec(contract, &template));
        template.into_iter().chain(plan.actions).collect()
    }
}

/// Rejects a policy change that contains a claim which no clean room can attest to.
fn require_known_claims(change: PolicyChange) -> Result<PolicyChange, String> {
    let is_unknown = |claim: &&String| EvidenceKind::of_claim(claim).is_none();
    let unknown = change.claims.keys().find(is_unknown).cloned();
    match unknown {
        None => Ok(change),
        Some(_) if change.claims.keys().all(|claim| is_unknown(&claim)) => {
            Err("is not a template or a policy. To create these files, run `cgs deployment generate`".into())
        }
        Some(claim) => {
            Err(format!("contains the unknown claim \"{claim}\", which no clean room can satisfy. Check the spelling"))
        }
    }
}

/// Renders whether a proposed deployment matches its contract, and what its clean rooms must attest to. Returns `None`
/// for other proposals.
pub(super) async fn render_deployment_check(actions: &[Action], visit: &PageContext) -> Result<Option<Safe<String>>> {
    let arguments = |name| tasks::voting::check::arguments_of(actions, name);
    let spec = arguments("set_deployment_spec").next();
    // A trusted host runs no deployment that could be checked.
    let is_deployed =
        |change: &&Value| change.get("claims").is_none_or(|claims| claims.get(TrustedOperator::CLAIM).is_none());
    let contract = spec.or_else(|| arguments("set_clean_room_policy").find(is_deployed));
    let Some(contract) = contract.and_then(|arguments| arguments.text("contractId")) else {
        return Ok(None);
    };
    let service = visit.service();
    // The proposal has no ID yet.
    let checking = Box::pin(tasks::policies::deployments::check_proposal("", actions, &[], service));
    let (voted, plans) = tokio::try_join!(service.policy(contract), checking)?;
    let voted = voted.claims;
    let policy = PolicyEdit::new(contract, actions).apply(&voted);
    // Describe the policy exactly as the voters will see it.
    let policy = match proposed_policy_part(contract, voted, policy.clone()) {
        Some(part) => format!("<p>{}</p>{}", escape(&part.note), part.body.0),
        None => format!("<p>The policy is unchanged.</p>{}", policy::html(&policy)?.0),
    };
    let mut html = String::new();
    for (_, found) in &plans {
        html += &format!("<p><b>{}</b></p>{}", findings::verdict(found), findings::html(found)?.0);
    }
    Ok(Some(Safe(format!("{html}<h3>Attestation policy</h3>{policy}"))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tasks::policies::lint::NO_HOST_DATA;

    use super::*;

    const DIGEST: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn query_engine_deployment_is_generated_from_release() {
        let image = json!({
            "digests": [format!("sha256:{DIGEST}")], "layers": [DIGEST], "command": ["/usr/bin/cgs"], "variables": [],
            "workingDir": "/", "user": "65532:65532",
        });
        let images = json!({"version": "1.0", "images": {"cgs": image, "cgs-answers": image}});
        let images = ReleaseImages::read(&images.to_string()).unwrap();
        let entry = json!({"layers": [DIGEST], "command": ["/skr.sh"], "env_rules": [], "working_dir": "/"});
        let agent = json!({"image": "skr", "policy": {"rego": entry}}).to_string();
        let digest = crypto::sha256_hex(&agent);
        let list = json!([
            {"image": "policies/ccr-governance-opa-policy", "digest": format!("sha256:{DIGEST}")},
            {"image": "skr", "digest": format!("sha256:{DIGEST}"),
             "policyDocument": "skr-policy", "policyDocumentDigest": format!("sha256:{digest}")},
        ])
        .to_string();
        let files = [("release/sidecar-digests.yaml", list.as_bytes()), ("release/skr-policy.yaml", agent.as_bytes())];
        let order = GenerateInput {
            contract: "study",
            data: &json!("Ada and Birch count people."),
            endpoint: "https://cgs.example",
            certificate: "the certificate",
        };
        let Ok(room) =
            generate_built_in(&order, Workload::QueryEngine, &images, "registry.example/cgs", files.into_iter())
        else {
            panic!("no clean room")
        };
        let template: Value = serde_json::from_str(&room.template).unwrap();
        let policy: Value = serde_json::from_str(&room.attestation_policy).unwrap();
        let proposed = changes(&[template, policy], &json!({}));
        assert_eq!(proposed[0][2][HOST_DATA], room.host_data.as_str());
        let Err(ProposeError::Input(why)) = generate_built_in(
            &order,
            Workload::QueryEngine,
            &images,
            "registry.example/cgs",
            files.into_iter().take(1),
        ) else {
            panic!("no problem")
        };
        assert!(why.contains("oras cp --to-oci-layout mcr.microsoft.com/azurecleanroom/policies/skr-policy@"), "{why}");
        assert_eq!(name_in_release(&format!("release/blobs/sha256/{DIGEST}")), format!("blobs/sha256/{DIGEST}"));
    }

    /// Returns the arguments of the policy changes that uploading `files` would propose.
    fn changes(files: &[Value], present: &Value) -> Vec<Value> {
        let mut chosen = UploadedDeployment::default();
        for file in files {
            assert!(chosen.add("a.json", file.to_string().as_bytes()).is_ok(), "{file}");
        }
        let actions = chosen.actions("trial", present.as_object().unwrap().clone());
        let arguments = actions.into_iter().filter_map(|action| action.args);
        arguments
            .filter(|arguments| arguments.get("claims").is_some())
            .map(|arguments| json!([arguments["type"], arguments["policyType"], arguments["claims"]]))
            .collect()
    }

    #[test]
    fn uploaded_files_are_recognised_by_content() {
        let mut chosen = UploadedDeployment::default();
        assert!(chosen.add("b.json", br#"{"resources": []}"#).is_ok());
        assert!(chosen.template.is_some());
        assert!(chosen.add("d.json", br#"{"version": "1.0", "containers": []}"#).is_ok());
        assert!(chosen.changes.is_empty());
        let Err(ProposeError::Input(why)) = chosen.add("c.txt", b"hello") else { panic!("no problem") };
        assert!(why.starts_with("c.txt is not a template"), "{why}");
        for (content, said) in
            [(&br#"{"a": 1}"#[..], "e.json is not a template"), (br#"{"oid": ["u"], "pcr99": [1]}"#, "\"pcr99\"")]
        {
            let Err(ProposeError::Input(why)) = chosen.add("e.json", content) else { panic!("no problem") };
            assert!(why.contains(said), "{why}");
        }
    }

    #[test]
    fn policy_file_determines_proposed_change() {
        let present = json!({HOST_DATA: ["aa"], "x-ms-sevsnpvm-is-debuggable": [false]});
        let generated = json!({HOST_DATA: "bb", "x-ms-sevsnpvm-is-debuggable": false});
        let file = |change: &str| json!({"type": change, "policyType": "snp-caci", "claims": generated});
        assert_eq!(changes(&[file("add")], &present), [json!(["add", "snp-caci", {HOST_DATA: "bb"}])]);
        let removed =
            [json!(["add", "snp-caci", {HOST_DATA: [NO_HOST_DATA]}]), json!(["remove", "snp-caci", generated])];
        assert_eq!(changes(&[file("remove")], &present), removed);
        let of_users = json!({"type": "add", "policyType": "jwt", "claims": {"oid": ["u"]}});
        let both = changes(&[file("add"), of_users], &present);
        assert_eq!(both[1], json!(["add", "jwt", {"oid": ["u"]}]));
    }

    #[test]
    fn nonce_is_required_only_in_generated_claims() {
        let guest = || PolicyChange::for_guest("aa", "bb");
        let has_nonce = |value: Value| value.to_string().contains("nonce-bound");
        let mut chosen = UploadedDeployment::default();
        chosen.merge_change(guest());
        assert!(has_nonce(json!(chosen.actions("trial", Map::new()))));
        assert!(!has_nonce(json!(changes(&[guest().claims.into()], &json!({})))));
    }

    #[test]
    fn first_policy_of_a_template_includes_uvm_endorsement_claims() {
        let chosen = UploadedDeployment { of_template: Some(PolicyChange::for_host_data("aa")), ..Default::default() };
        let first = json!(chosen.actions("trial", Map::new()));
        assert_eq!(first[0]["args"]["claims"].as_object().unwrap().len(), 4);
    }
}
