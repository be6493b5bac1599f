use std::path::{Path, PathBuf};

use client::{Action, ContractState};
use deployment::{CheckInput, GenerateInput, GeneratedDeployment, Level, Release, Service, generate};
use serde_json::{Value, json};
use toolkit::{
    error::{Result, argument, usage},
    files,
};

use super::{answers::AnswersDeploymentArgs, release_files::AzureReleaseArgs, standalone_images::OwnImages};
use crate::{
    commands::policy,
    context::{Context, Session},
    support::voting::{self, ProposeOptions},
};

/// Generate a contract's deployment for Azure Container Instances
///
/// The contract must contain a clean room specification in the format used by Azure's tools. Given an
/// Azure clean room release, this command generates the same files as
/// `az cleanroom governance deployment generate`, byte for byte:
///
///   cleanroom-arm-template.json        Template for `az deployment group create`
///   cleanroom-policy.rego              Container policy, also embedded in the template
///   cleanroom-governance-policy.json   Attestation policy, as proposed by Azure's tools
///   cleanroom-policy-in.json           Input for `az confcom acipolicygen`
///
/// Use --propose to submit the template and the attestation policy as a single proposal. The proposed
/// policy also requires Microsoft's endorsement of the utility VM that runs the containers.
///
/// If you omit --sidecars, the command explains how to download a release.
///
/// Use --images to generate a minimal clean room from your own images instead. It runs your workloads
/// as containers with measured layers, alongside `cgs sidecar` and the attestation agent. See "Deploy
/// your own images" in the manual.
///
/// Use --answers to generate a clean room that runs the query engine. The contract can then be written
/// in plain language, without a clean room specification. The template also creates storage for the
/// encrypted tables. The attestation agent is taken from --sidecars.
///
///   cgs deployment generate trial --sidecars release --to deployment
///   cgs deployment generate trial --sidecars release --propose --vote
///   cgs deployment generate study --answers registry.example.com/cgs --sidecars release --propose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct GenerateArgs {
    /// Contract ID
    contract: String,
    #[command(flatten)]
    source: AzureReleaseArgs,
    #[command(flatten)]
    images: OwnImages,
    #[command(flatten)]
    answers: AnswersDeploymentArgs,
    /// Output directory, which is created if it does not exist
    #[arg(long, value_name = "DIR", required_unless_present = "propose")]
    to: Option<PathBuf>,
    /// URL that clean rooms use to reach the service [default: the URL in your profile]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Anchor the clean room in the contract's parties, so that it follows upgrades and recoveries
    #[arg(long)]
    anchor: bool,
    /// Propose the template and the attestation policy
    #[arg(long)]
    propose: bool,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(super) async fn run(args: &GenerateArgs, session: &Session, context: &Context) -> Result {
    // Resolve the query engine's images first, so that the user is not asked to download Azure's release files only to
    // hit an error about the images afterwards.
    let images = args.answers.images()?;
    if args.anchor && images.is_none() && !args.images.is_given() {
        return Err(argument!(
            "--anchor needs the cgs sidecar, but this deployment uses Azure's, which ignores anchors"
        ));
    }
    let release = if args.images.is_given() {
        None
    } else {
        Some(args.source.require(images.is_some())?)
    };
    let connection = session.connection();
    let endpoint = args.endpoint.as_deref().unwrap_or_else(|| connection.url());
    if !endpoint.starts_with("https://") {
        return Err(argument!("--endpoint must start with https://, but found {endpoint:?}"));
    }
    let contract = session.contract(&args.contract).await?;
    if args.propose {
        session.require_accepted(&args.contract).await?;
    } else if contract.state != ContractState::Accepted {
        let id = &args.contract;
        context.note(format!(
            "note: {id} has not been accepted yet (state: {}), so this deployment may still change",
            contract.state
        ));
    }
    let certificate = match args.anchor {
        true => crate::support::anchor::create(Some(&args.contract), session, context)
            .await?
            .to_pem(),
        false => connection.service().to_pem(),
    };
    let order = GenerateInput {
        contract: &args.contract,
        data: &contract.data,
        endpoint,
        certificate: &certificate,
    };
    let generated = match &release {
        Some(release) => match args.answers.generate(&order, images.as_ref(), release, context)? {
            Some(generated) => generated,
            None => {
                let generated = generate(&order, release);
                let generated = generated.map_err(|why| usage!("{}: {why}", args.contract))?;
                warn(&order, &generated, release, session, context);
                generated
            }
        },
        None => args.images.generate(&order)?,
    };
    let mut files = Vec::new();
    if let Some(directory) = &args.to {
        files = write(directory, &generated)?;
    }
    let origin = release.as_ref().map_or_else(
        || "computed from your image layers".to_owned(),
        |release| {
            format!(
                "from release {} (release list SHA-256: {})",
                release.version, release.digest
            )
        },
    );
    let remark = format!("host data: {}, {origin}", generated.host_data);
    if args.propose {
        context.note(remark);
        return propose(args, &generated, session, context).await;
    }
    let value = json!({
        "contractId": args.contract,
        "hostData": generated.host_data,
        "release": release.as_ref().map(|release| &release.version),
        "releaseDigest": release.as_ref().map(|release| &release.digest),
        "files": files,
    });
    context.show(&value, || {
        let source = if release.is_some() { "--sidecars" } else { "--images" };
        let kind = args
            .answers
            .options()
            .map_or_else(String::new, |option| format!("{option} "));
        let next = format!("deployment generate {} {kind}{source} DIR --propose", args.contract);
        let next = context.command(&next);
        let files: Vec<String> = files
            .iter()
            .map(|file| format!("written: {}\n", file.display()))
            .collect();
        format!("{}{remark}\nnext: {next}", files.concat())
    })
}

/// Warns about problems in the contract, and about anything that Azure may reject.
fn warn(
    order: &GenerateInput<'_>,
    generated: &GeneratedDeployment,
    release: &Release,
    session: &Session,
    context: &Context,
) {
    let connection = session.connection();
    let urls: Vec<String> = connection.urls().map(str::to_owned).collect();
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let policy = parse(&generated.attestation_policy);
    let claims = policy
        .get("claims")
        .and_then(Value::as_object)
        .cloned()
        .unwrap_or_default();
    let findings = deployment::check(&CheckInput {
        contract: order.contract,
        data: order.data,
        template: &parse(&generated.template),
        policy: &claims,
        accepted_policy: None,
        service: Some(Service {
            urls: &urls,
            consortium: None,
            certificate: connection.service(),
        }),
        release: Some(release),
    });
    for finding in findings.iter().filter(|finding| finding.level <= Level::Unknown) {
        context.note(format!("warning: {}: {}", finding.place, finding.text));
    }
}

fn write(directory: &Path, generated: &GeneratedDeployment) -> Result<Vec<PathBuf>> {
    let files = [
        ("cleanroom-arm-template.json", &generated.template),
        ("cleanroom-policy.rego", &generated.container_policy),
        ("cleanroom-governance-policy.json", &generated.attestation_policy),
        ("cleanroom-policy-in.json", &generated.policy_input),
    ];
    // Skip empty files: a small standalone clean room generates no input files for other tools.
    files::save_all(directory, files.into_iter().filter(|(_, text)| !text.is_empty()))
}

async fn propose(args: &GenerateArgs, generated: &GeneratedDeployment, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    let template: Value = serde_json::from_str(&generated.template).unwrap_or_default();
    let spec = json!({ "contractId": contract, "spec": { "data": template } });
    let mut actions = vec![Action::new("set_deployment_spec", spec)];
    actions.extend(policy::admit(&generated.host_data, contract, session, context).await?);
    voting::propose(session, context, &actions, args.proposing).await
}
