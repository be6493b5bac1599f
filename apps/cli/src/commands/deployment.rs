//! `cgs deployment`: generates, checks and proposes a contract's deployment.

mod built_in;
mod generate;
mod guest;
mod guest_room;
mod layers;
mod measure;
mod node;
mod release_files;
mod standalone_images;
mod status;

use std::path::PathBuf;

use client::{Action, Deployment};
use deployment::{Level, Plan, references_in};
use itertools::Itertools;
use serde_json::{Value, json};
use tasks::{
    error::{Exit, Result, TaskError, usage},
    files,
};

use crate::{
    context::{Context, Session},
    output::short,
    support::{
        deployment_check::CheckedDeployment,
        expected_programs::measure_clean_rooms,
        voting::{self, ProposeOptions},
    },
};
use release_files::AzureReleaseArgs;
use standalone_images::MeasuredImages;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DeploymentCommand {
    Check(CheckArgs),
    Generate(generate::GenerateArgs),
    Status(status::StatusArgs),
    /// Propose or show a contract's deployment template
    #[command(subcommand)]
    Spec(DeploymentDocumentCommand),
    /// Propose or show information about a contract's deployment, such as its URL
    #[command(subcommand)]
    Info(DeploymentDocumentCommand),
    Layers(layers::LayersArgs),
    Measure(measure::DeploymentMeasureArgs),
    Guest(guest::GuestArgs),
    Node(node::NodeDeploymentArgs),
}

/// Subcommands of both.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DeploymentDocumentCommand {
    Propose(ProposeArgs),
    /// Show the accepted document and any open proposals to change it
    ///
    ///   cgs deployment spec show trial
    ///   cgs deployment info show trial
    #[command(verbatim_doc_comment)]
    Show {
        /// Contract ID
        contract: String,
    },
}

/// Propose a deployment document for an accepted contract
///
/// The file can contain any JSON document. It is stored in the `data` field of the accepted record.
///
///   cgs deployment spec propose trial --file template.json --vote
///   cgs deployment info propose trial --file where.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// ID of an accepted contract
    contract: String,
    /// JSON file to propose; use `-` to read from standard input
    #[arg(long, short, value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// The two deployment documents that members vote on.
#[derive(Debug, Clone, Copy)]
enum DeploymentDocumentKind {
    Spec,
    Info,
}

impl DeploymentDocumentKind {
    fn noun(self) -> &'static str {
        match self {
            Self::Spec => "spec",
            Self::Info => "info",
        }
    }
}

pub(crate) async fn run(verb: &DeploymentCommand, context: &Context) -> Result {
    match verb {
        DeploymentCommand::Layers(args) => return layers::run_layers(args, context),
        DeploymentCommand::Measure(args) => return measure::run(args, context),
        DeploymentCommand::Guest(args) => return guest::run(args, context),
        DeploymentCommand::Node(args) => return node::run(args, context),
        _ => {}
    }
    context
        .online(async |session| match verb {
            DeploymentCommand::Check(args) => run_check(args, session, context).await,
            DeploymentCommand::Generate(args) => generate::run(args, session, context).await,
            DeploymentCommand::Status(args) => status::run(args, session, context).await,
            DeploymentCommand::Spec(of) => {
                run_document_command(DeploymentDocumentKind::Spec, of, session, context).await
            }
            DeploymentCommand::Info(of) => {
                run_document_command(DeploymentDocumentKind::Info, of, session, context).await
            }
            DeploymentCommand::Layers(_)
            | DeploymentCommand::Measure(_)
            | DeploymentCommand::Guest(_)
            | DeploymentCommand::Node(_) => Ok(()),
        })
        .await
}

async fn run_document_command(
    kind: DeploymentDocumentKind,
    of: &DeploymentDocumentCommand,
    session: &Session,
    context: &Context,
) -> Result {
    match of {
        DeploymentDocumentCommand::Propose(args) => propose(kind, args, session, context).await,
        DeploymentDocumentCommand::Show { contract } => show(kind, contract, session, context).await,
    }
}

async fn propose(kind: DeploymentDocumentKind, args: &ProposeArgs, session: &Session, context: &Context) -> Result {
    let data = files::json(&args.file)?;
    let id = &args.contract;
    session.require_accepted(id).await?;
    for other in fetch_accepted(kind, id, session).await?.proposal_ids {
        context.note(format!(
            "note: another deployment {} for {id} is open for voting. If both are accepted, the one accepted last \
             takes effect. To review it, run: {}",
            kind.noun(),
            context.command(&format!("proposal show {}", short(&other)))
        ));
    }
    let action = match kind {
        DeploymentDocumentKind::Spec => Action::set_deployment_spec(id, &data),
        DeploymentDocumentKind::Info => Action::set_deployment_info(id, &data),
    };
    voting::propose(session, context, &[action], args.proposing).await
}

async fn fetch_accepted(kind: DeploymentDocumentKind, contract: &str, session: &Session) -> Result<Deployment> {
    Ok(match kind {
        DeploymentDocumentKind::Spec => session.deployment_spec(contract).await?,
        DeploymentDocumentKind::Info => session.deployment_info(contract).await?,
    })
}

async fn show(kind: DeploymentDocumentKind, contract: &str, session: &Session, context: &Context) -> Result {
    let deployment = fetch_accepted(kind, contract, session).await?;
    context.show(&deployment, || text(kind, contract, &deployment, context))
}

fn text(kind: DeploymentDocumentKind, contract: &str, deployment: &Deployment, context: &Context) -> String {
    let noun = kind.noun();
    let mut text = if deployment.data.as_object().is_some_and(serde_json::Map::is_empty) {
        let next = context.command(&format!("deployment {noun} propose {contract} --file FILE"));
        format!("no deployment {noun} has been accepted for {contract}\nnext: {next}\n")
    } else {
        text_diff::lines(&deployment.data) + "\n"
    };
    for id in &deployment.proposal_ids {
        text += &format!("\nproposed: {}\n", context.command(&format!("proposal show {}", short(id))));
    }
    text
}

/// Check that a deployment does exactly what its contract specifies
///
/// Compares the contract with its accepted deployment template and attestation policy, and with any
/// template or policy in an open proposal. The check covers workloads, data, identities, networking,
/// the container policy, and this service's address and certificate. Each finding has one of these
/// levels:
///
///   wrong              Contradicts the contract, or provides no protection
///   cannot be judged   Needs more information; do not treat this as a pass
///   open               Is left to the operator who deploys the clean room
///   fits               Matches the contract
///
/// Use --sidecars to regenerate the deployment from an Azure release and compare the result. Without
/// it, the command cannot verify that the digests in the container policy belong to that release.
///
/// Use --image to check the policy for a clean room on KVM. The policy must admit the launch
/// measurement of your own copy of the guest image, bound to this service and this contract, and
/// nothing else. `cgs review --image` runs the same check, and refuses to approve a policy that is
/// wrong. Your profile then trusts the image, as it does a template that passes the check.
///
/// Use --container-policy to compare the template's container policy with one that another tool
/// generated for the same template. The template's policy is reported as wrong if it is more permissive
/// than the other policy.
///
///   cgs deployment check trial
///   cgs deployment check trial --sidecars release
///   cgs deployment check trial --images images       # a clean room built from your own images
///   cgs deployment check study                       # a built-in workload of your cgs version
///   cgs deployment check study --image jobs.guest.json
///   az confcom acipolicygen --template-file template.json --outraw > confcom.rego
///   cgs deployment check trial --container-policy confcom.rego
///
/// Exit codes:
///   0    Everything was checked and nothing is wrong
///   12   Something could not be checked
///   13   Something is wrong
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CheckArgs {
    /// Contract ID
    contract: String,
    #[command(flatten)]
    source: AzureReleaseArgs,
    #[command(flatten)]
    release_images: built_in::ImagesFile,
    /// Regenerate the clean room from the image archives or OCI layouts in this directory, and compare the result
    #[arg(long, value_name = "DIR", conflicts_with = "sidecars")]
    images: Option<PathBuf>,
    /// Compare with a container policy from another tool, given as text, as base64 or inside a template
    #[arg(long, value_name = "FILE")]
    container_policy: Option<PathBuf>,
    /// Compare the attestation policy with this manifest of a clean room's guest image (can be repeated)
    #[arg(long, value_name = "MANIFEST", conflicts_with_all = ["sidecars", "images", "release_images", "container_policy"])]
    image: Vec<PathBuf>,
    /// Number of vCPUs that the guest image runs with (can be repeated) [default: 2]
    #[arg(long, value_name = "N", requires = "image")]
    processors: Vec<u32>,
}

async fn run_check(args: &CheckArgs, session: &Session, context: &Context) -> Result {
    let guests = measure_clean_rooms(&args.image, &args.processors)?;
    let built_in = args.release_images.read()?;
    let other = args.container_policy.as_deref().map(|file| files::text(file).map(|text| (file, text))).transpose()?;
    let plans = deployment::plans(session, &args.contract).await?;
    let release = args.source.read(plans.iter().all(Plan::is_built_in))?;
    let check_template = |plan: &Plan| -> Result<_> {
        if let (Some(directory), Some([sidecar, evidence])) = (&args.images, references_in(&plan.template)) {
            let found = MeasuredImages::read(directory, &plan.data, [&sidecar, &evidence])?;
            return Ok(plan.check_images(&found.images()));
        }
        Ok(match &built_in {
            Some(images) => plan.check_release(release.as_ref(), images),
            None => plan.check(release.as_ref()),
        })
    };
    let mut judged = Vec::new();
    for plan in plans {
        let findings = if guests.is_empty() && !plan.admits_guests() {
            tasks::policies::deployments::trust_template(&plan, check_template(&plan)?, session)?
        } else {
            Box::pin(tasks::policies::deployments::check_plan(&plan, &guests, session)).await?
        };
        judged.push(CheckedDeployment { plan, findings });
    }
    if let Some((file, text)) = &other {
        for judged in &mut judged {
            let findings = deployment::compare(&judged.plan.template, text);
            let findings = findings.map_err(|why| usage!("{}: {why}", file.display()))?;
            judged.add(findings);
        }
    }
    let value: Vec<Value> = judged.iter().map(CheckedDeployment::value).collect();
    let text = || report(&judged, context.verbose);
    context.show(&json!({ "contractId": args.contract, "deployments": value }), text)?;
    for (level, exit) in [(Level::Wrong, Exit::NotAsExpected), (Level::Unknown, Exit::NotVerifiable)] {
        if judged.iter().any(|judged| judged.has(level)) {
            return Err(TaskError::Verdict(exit));
        }
    }
    Ok(())
}

/// Formats the result of a check, followed by the findings. Checks that passed are only counted unless `verbose`
/// is set.
fn report(judged: &[CheckedDeployment], verbose: bool) -> String {
    let count = |level: Level| {
        let findings = judged.iter().flat_map(|judged| &judged.findings);
        findings.filter(|finding| finding.level == level).count()
    };
    let [wrong, unknown, open, passed] = [Level::Wrong, Level::Unknown, Level::Open, Level::Fits].map(count);
    let result = match (wrong, unknown) {
        (0, 0) => "no problems found",
        (0, _) => "the check is incomplete",
        _ => "problems found",
    };
    let is_shown = |level| verbose || level != Level::Fits;
    let findings = judged.iter().map(|judged| judged.format_findings(is_shown)).join("\n");
    let hint = if verbose || passed == 0 { "" } else { "\nUse --verbose to list the checks that passed" };
    format!(
        "{result}: {wrong} wrong, {unknown} could not be checked, {open} left to the operator, {passed} \
         passed\n\n{findings}{hint}"
    )
}
