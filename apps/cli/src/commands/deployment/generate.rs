use std::path::{Path, PathBuf};

use client::{Action, ContractState, recovery::Anchor};
use deployment::{CheckInput, GenerateInput, GeneratedDeployment, Level, Release, Service, generate};
use itertools::Itertools;
use serde_json::{Value, json};
use tasks::{
    agreement::versions::has_voted_for,
    error::{Result, argument, usage},
    files,
    policies::{
        change::PolicyChange,
        plan::{ClaimOrigin, PolicyPlan},
    },
};

use super::{
    built_in::BuiltInDeploymentArgs, guest_room::GuestRoomArgs, release_files::AzureReleaseArgs,
    standalone_images::OwnImages,
};
use crate::{
    context::{Context, Session},
    support::{
        anchor,
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Generate a contract's deployment for Azure Container Instances or KVM
///
/// Use --jobs or --answers to run the job runner or the query engine on Azure. The clean room consists
/// of that workload and `cgs sidecar`, and its policy requires fresh evidence. The template also
/// creates storage for the encrypted data. Add --sidecars only if an owner keeps its key in Azure Key
/// Vault, which needs Microsoft's attestation agent as a third, privileged container.
///
/// Use --image to run either workload in a guest image on KVM. The command writes these files:
///
///   disk/         The data disk's contents. Put the encrypted data in disk/data, and create disk.img
///   start.sh      The script that starts QEMU with disk.img
///   policy.json   The attestation policy, which requires fresh evidence
///
/// For your own workload, the contract must contain a clean room specification in the format used by
/// Azure's tools. Given an Azure clean room release, this command generates the same files as
/// `az cleanroom governance deployment generate`, byte for byte:
///
///   cleanroom-arm-template.json        Template for `az deployment group create`
///   cleanroom-policy.rego              Container policy, also embedded in the template
///   cleanroom-governance-policy.json   Attestation policy, as proposed by Azure's tools
///   cleanroom-policy-in.json           Input for `az confcom acipolicygen`
///
/// Use --propose to submit the template and the attestation policy as a single proposal. On Azure, the
/// policy also requires Microsoft's endorsement of the utility VM that runs the containers.
///
/// If you omit --sidecars, the command explains how to download a release.
///
/// Use --images to generate a minimal clean room from your own images instead. It runs your workloads
/// as containers with measured layers, alongside `cgs sidecar` and the attestation agent. See "Deploy
/// your own images" in the manual.
///
///   cgs deployment generate study --jobs registry.example.com/cgs --to room --propose --vote
///   cgs deployment generate stats --answers registry.example.com/cgs --anchor --propose
///   cgs deployment generate study --image jobs.guest.json --anchor --to room --propose --vote
///   cgs deployment generate trial --sidecars release --to deployment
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
    built_in: BuiltInDeploymentArgs,
    #[command(flatten)]
    guest: GuestRoomArgs,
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
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(super) async fn run(args: &GenerateArgs, session: &Session, context: &Context) -> Result {
    args.accept.deposit(session, context, async |session| generate_room(args, session, context).await).await
}

async fn generate_room(args: &GenerateArgs, session: &Session, context: &Context) -> Result {
    let guest = args.guest.read()?;
    let built_in = args.built_in.read()?;
    let has_cgs_sidecar = guest.is_some() || built_in.is_some() || args.images.is_given();
    if args.anchor && !has_cgs_sidecar {
        return Err(argument!(
            "--anchor needs the cgs sidecar, but this deployment uses Azure's, which ignores anchors"
        ));
    }
    let release = if has_cgs_sidecar { args.source.read(true)? } else { Some(args.source.require()?) };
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
    let anchor = match args.anchor || (has_cgs_sidecar && Box::pin(anchor::offer(session, context)).await?) {
        true => Some(anchor::create(Some(&args.contract), session, context).await?),
        false => None,
    };
    let certificate = anchor.as_ref().map_or_else(|| connection.service().to_pem(), Anchor::to_pem);
    let order = GenerateInput { contract: &args.contract, data: &contract.data, endpoint, certificate: &certificate };
    if let Some((guest, directory)) = guest.zip(args.to.as_deref()) {
        let block = anchor.as_ref().map(Anchor::block);
        let host_data = cgs_init::host_data(connection.service(), block.as_deref(), &args.contract);
        let room = guest.write(&order, host_data, directory)?;
        let proposing = args.propose.then_some(args.proposing);
        return Box::pin(room.finish(&args.contract, proposing, session, context)).await;
    }
    let (generated, is_identified) = match (&built_in, &release) {
        (Some(room), _) => (room.generate(&order, release.as_ref(), context)?, true),
        (None, Some(release)) => {
            let generated = generate(&order, release);
            let generated = generated.map_err(|why| usage!("{}: {why}", args.contract))?;
            // This workload comes from the contract, which a copy of the service can have accepted without the caller.
            let is_sound = warn(&order, &generated, release, session, context);
            (generated, is_sound && has_voted_for(session, &contract))
        }
        (None, None) => (args.images.generate(&order)?, true),
    };
    if is_identified && contract.state == ContractState::Accepted {
        let scope = built_in.is_none().then_some(args.contract.as_str());
        session.trust_clean_rooms(scope, vec![generated.host_data.clone()])?;
    }
    Box::pin(finish(args, &generated, release.as_ref(), anchor.is_some(), session, context)).await
}

/// Writes or proposes a deployment for Azure, and prints the outcome.
async fn finish(
    args: &GenerateArgs,
    generated: &GeneratedDeployment,
    release: Option<&Release>,
    is_anchored: bool,
    session: &Session,
    context: &Context,
) -> Result {
    let mut files = Vec::new();
    if let Some(directory) = &args.to {
        files = write(directory, generated)?;
    }
    let origin = match release {
        Some(release) => format!("from release {} (release list SHA-256: {})", release.version, release.digest),
        None if args.images.is_given() => "computed from your image layers".to_owned(),
        None => "computed from the layers of the cgs images".to_owned(),
    };
    let remark = format!("host data: {}, {origin}", generated.host_data);
    if args.propose {
        context.note(remark);
        return propose(args, generated, session, context).await;
    }
    let value = json!({
        "contractId": args.contract,
        "hostData": generated.host_data,
        "release": release.map(|release| &release.version),
        "releaseDigest": release.map(|release| &release.digest),
        "files": files,
    });
    context.show(&value, || {
        let options = [
            args.built_in.options(),
            release.map(|_| "--sidecars DIR".to_owned()),
            args.images.is_given().then(|| "--images DIR".to_owned()),
            is_anchored.then(|| "--anchor".to_owned()),
        ];
        let options = options.into_iter().flatten().join(" ");
        let next = format!("deployment generate {} {options} --propose", args.contract);
        let next = context.command(&next);
        let files: String = files.iter().map(|file| format!("written: {}\n", file.display())).collect();
        format!("{files}{remark}\nnext: {next}")
    })
}

/// Warns about problems in the contract, and about anything that Azure may reject. Returns whether there are none.
fn warn(
    order: &GenerateInput<'_>,
    generated: &GeneratedDeployment,
    release: &Release,
    session: &Session,
    context: &Context,
) -> bool {
    let connection = session.connection();
    let urls: Vec<String> = connection.urls().map(str::to_owned).collect();
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let policy = parse(&generated.attestation_policy);
    let claims = policy.get("claims").and_then(Value::as_object).cloned().unwrap_or_default();
    let findings = deployment::check(&CheckInput {
        contract: order.contract,
        data: order.data,
        template: &parse(&generated.template),
        policy: &claims,
        accepted_policy: None,
        service: Some(Service { urls: &urls, consortium: None, certificate: connection.service() }),
        release: Some(release),
    });
    for finding in findings.iter().filter(|finding| finding.level <= Level::Unknown) {
        context.note(format!("warning: {}: {}", finding.place, finding.text));
    }
    findings.iter().all(|finding| finding.level > Level::Unknown)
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
    let mut actions = vec![Action::set_deployment_spec(contract, &template)];
    let voted = session.policy(contract).await?.claims;
    let change = PolicyChange::for_deployment(generated, &voted);
    let plan = PolicyPlan::new(contract, [(change, ClaimOrigin::Derived)], voted);
    // Without fresh evidence in the deployment, the warning's advice would shut its clean rooms out.
    context.warn_each(plan.warnings.into_iter().filter(|_| generated.has_fresh_evidence));
    actions.extend(plan.actions);
    voting::propose(session, context, &actions, args.proposing).await
}
