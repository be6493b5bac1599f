use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use client::{Action, ContractState};
use deployment::{Artifact, CheckInput, Files, Generated, Level, Order, Release, ReleaseError, Service, generate};
use serde_json::{Value, json};

use super::{answers::AnswersRoom, measure::OwnImages};
use crate::{
    commands::policy,
    context::{Context, Session},
    error::{CliError, Result, argument, bail, usage},
    support::{
        files,
        new_file::make_directory,
        voting::{self, Proposing},
    },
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
    source: Source,
    #[command(flatten)]
    images: OwnImages,
    #[command(flatten)]
    answers: AnswersRoom,
    /// Output directory, which is created if it does not exist
    #[arg(long, value_name = "DIR", required_unless_present = "propose")]
    to: Option<PathBuf>,
    /// URL that clean rooms use to reach the service [default: the URL in your profile]
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Propose the template and the attestation policy
    #[arg(long)]
    propose: bool,
    #[command(flatten)]
    proposing: Proposing,
}

pub(super) async fn run(args: &GenerateArgs, session: &Session, context: &Context) -> Result {
    // Before the files of Azure's release, which nobody should fetch in vain.
    let images = args.answers.images()?;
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
    let order = Order {
        contract: &args.contract,
        data: &contract.data,
        endpoint,
        certificate: &connection.service().to_pem(),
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

/// Names what is wrong with the contract, and what Azure may not take.
fn warn(order: &Order<'_>, generated: &Generated, release: &Release, session: &Session, context: &Context) {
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
            certificate: connection.service(),
        }),
        release: Some(release),
    });
    for finding in findings.iter().filter(|finding| finding.level <= Level::Unknown) {
        context.note(format!("warning: {}: {}", finding.place, finding.text));
    }
}

fn write(directory: &Path, generated: &Generated) -> Result<Vec<PathBuf>> {
    make_directory(directory)?;
    let files = [
        ("cleanroom-arm-template.json", &generated.template),
        ("cleanroom-policy.rego", &generated.container_policy),
        ("cleanroom-governance-policy.json", &generated.attestation_policy),
        ("cleanroom-policy-in.json", &generated.policy_input),
    ];
    let write = |(name, text): (&str, &String)| {
        let path = directory.join(name);
        files::save(&path, text)?;
        Ok(path)
    };
    // A small clean room has no input for other tools.
    files
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .map(write)
        .collect()
}

async fn propose(args: &GenerateArgs, generated: &Generated, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    let template: Value = serde_json::from_str(&generated.template).unwrap_or_default();
    let spec = json!({ "contractId": contract, "spec": { "data": template } });
    let mut actions = vec![Action::new("set_deployment_spec", spec)];
    actions.extend(policy::admit(&generated.host_data, contract, session, context).await?);
    voting::propose(session, context, &actions, args.proposing).await
}

// The files of a release of Azure's clean rooms.

/// Largest file that is read. Others in an image layout are layers of images.
const MAX_BYTES: u64 = 1 << 20;

/// Most files that are read.
const MAX_FILES: usize = 1000;

/// Options that name a release.
#[derive(Debug, clap::Args)]
pub(super) struct Source {
    /// Directory that contains an Azure clean room release, as an OCI image layout or its YAML files
    #[arg(long, value_name = "DIR")]
    sidecars: Option<PathBuf>,
    /// Release to use if the directory contains several [default: 8.0.0, or the tag in the image layout]
    #[arg(long, value_name = "VERSION", requires = "sidecars")]
    release: Option<String>,
    /// Pull the images from this mirror instead of Microsoft's registry
    #[arg(long, value_name = "HOST/PATH", requires = "sidecars")]
    registry: Option<String>,
}

impl Source {
    /// Reads and verifies the release; `None` if none was named. The clean room that answers questions needs only a part of it.
    pub(super) fn read(&self, is_for_answers: bool) -> Result<Option<Release>> {
        let Some(directory) = &self.sidecars else {
            return Ok(None);
        };
        let mut files = Files::new();
        read(directory, "", &mut files)?;
        read(&directory.join("blobs/sha256"), "blobs/sha256/", &mut files)?;
        let read = if is_for_answers {
            Release::read_agent
        } else {
            Release::read
        };
        let mut release = read(&files, self.release.as_deref()).map_err(|why| match why {
            ReleaseError::Missing(artifacts) => CliError::usage(missing(directory, &artifacts)),
            ReleaseError::Invalid(why) => usage!("{}: {why}", directory.display()),
            other => usage!("{}: {other:?}", directory.display()),
        })?;
        if let Some(registry) = &self.registry {
            registry.trim_end_matches('/').clone_into(&mut release.registry);
        }
        Ok(Some(release))
    }

    /// Reads the release, or says how to get one.
    pub(super) fn require(&self, is_for_answers: bool) -> Result<Release> {
        let latest = ReleaseError::Missing(Vec::new());
        let first = Release::read(&Files::new(), None).err().unwrap_or(latest);
        let artifacts = if let ReleaseError::Missing(artifacts) = first {
            artifacts
        } else {
            Vec::new()
        };
        self.read(is_for_answers)?.ok_or_else(|| {
            let text = missing(Path::new("release"), &artifacts);
            argument!("an Azure clean room release is required; specify its directory with --sidecars. {text}")
        })
    }
}

/// Reads the small files of a directory. A missing one has none.
fn read(directory: &Path, prefix: &str, files: &mut Files) -> Result {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(CliError::file(directory))?,
    };
    for entry in entries {
        let path = entry.map_err(CliError::file(directory))?.path();
        let metadata = fs::metadata(&path).map_err(CliError::file(&path))?;
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        if !metadata.is_file() || metadata.len() > MAX_BYTES {
            continue;
        }
        if files.len() >= MAX_FILES {
            bail!("{} contains more than {MAX_FILES} files", directory.display());
        }
        let mut bytes = Vec::new();
        let file = File::open(&path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes));
        file.map_err(CliError::file(&path))?;
        files.insert(format!("{prefix}{name}"), bytes);
    }
    Ok(())
}

/// Names the commands that copy artifacts to an image layout.
fn missing(directory: &Path, artifacts: &[Artifact]) -> String {
    let directory = directory.display().to_string();
    let commands = artifacts.iter().map(|artifact| artifact.copy_command(&directory));
    let commands: Vec<String> = commands.map(|command| format!("\n  {command}")).collect();
    format!(
        "Download the missing files with ORAS (https://oras.land), then try again:{}",
        commands.concat()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(directory: &Path) -> Source {
        Source {
            sidecars: Some(directory.to_owned()),
            release: None,
            registry: None,
        }
    }

    #[test]
    fn missing_artifacts_come_with_the_commands_to_copy_them() {
        let directory = tempfile::tempdir().unwrap();
        let why = source(&directory.path().join("new"))
            .read(false)
            .unwrap_err()
            .to_string();
        let command = "oras cp --to-oci-layout mcr.microsoft.com/azurecleanroom/sidecar-digests:8.0.0 ";
        assert!(why.contains(command) && why.ends_with("/new:8.0.0"), "{why}");
        let none = Source {
            sidecars: None,
            release: None,
            registry: None,
        };
        assert!(none.read(false).unwrap().is_none());
        let why = none.require(false).unwrap_err().to_string();
        assert!(
            why.contains("--sidecars") && why.ends_with(&format!("{command}release:8.0.0")),
            "{why}"
        );
    }
}
