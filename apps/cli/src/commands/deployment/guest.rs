//! `cgs deployment guest`: prints the QEMU command line and the policy for a guest image.

use std::{collections::BTreeSet, path::PathBuf};

use client::Action;
use crypto::{shell_path, shell_word};
use measurement::machines::{GuestImage, GuestRole, PortForward, QemuLaunch};
use process::input::key_files;
use serde_json::{Map, Value, json};
use tasks::{
    error::{Result, argument, usage},
    files,
    jobs::Lock,
    policies::change::PolicyChange,
};

use super::node::CONFIGURATION_NOTE;
use crate::{context::Context, support::expected_programs::release_measurements};

const QEMU: &str = "qemu-system-x86_64";

/// The port forward of a node that listens on the default port of `cgs node init`.
const DEFAULT_NODE_FORWARD: &str = "8080:8080";

/// Print the QEMU command line and the policy for a guest image
///
/// A guest image boots directly into a node or a clean room on a KVM host with SEV-SNP, so its launch
/// measurement covers cgs. This command checks the image's files against its manifest and computes
/// the measurement. It does not contact a service or start a virtual machine.
///
/// For a node image, the policy is a proposal that allows nodes with this measurement to join. A new
/// service allows its first node's measurement automatically, so you need it only for upgrades:
///
///   cgs deployment guest node.guest.json --disk node.img --forward 0.0.0.0:8080:8080 > start.sh
///   cgs deployment guest node.guest.json --policy join.json
///   cgs proposal create join.json
///
/// A clean room is bound to one service and one contract. Its policy is an attestation policy, which
/// requires fresh evidence:
///
///   cgs deployment guest clean-room.guest.json --service-cert service_cert.pem --contract study \
///       --disk room.img --policy policy.json > start.sh
///   cgs policy propose study --file policy.json
///
/// The job runner's image, jobs.guest.json, is a clean room too. It runs only the jobs that were
/// approved for its environment, which the script states in a comment.
///
/// `cgs deployment generate --image` does all of this for a clean room, and also prepares its disk.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct GuestArgs {
    /// Manifest of the guest image. The firmware, kernel and initramfs must be in the same directory
    manifest: PathBuf,
    /// Raw ext4 data disk of the virtual machine
    #[arg(long, value_name = "FILE", default_value = "data.img")]
    disk: PathBuf,
    /// Number of vCPUs, which is part of the measurement
    #[arg(long, value_name = "NUMBER", default_value_t = GuestImage::DEFAULT_PROCESSORS)]
    processors: u32,
    /// Memory of the virtual machine, in MiB. A node needs at least 1024, the query engine 2048, and the job runner
    /// an amount that depends on its libraries [default: 4096, or 4096 more than the job runner's minimum]
    #[arg(long, value_name = "MIB")]
    memory: Option<u32>,
    /// Forward a TCP port of the host to a node; can be repeated. ADDRESS defaults to 127.0.0.1 [default: 8080:8080]
    #[arg(long, value_name = "[ADDRESS:]PORT:GUEST_PORT")]
    forward: Vec<PortForward>,
    /// Certificate of the service that a clean room is bound to, with its anchor if it has one
    #[arg(long, value_name = "FILE", requires = "contract")]
    service_cert: Option<PathBuf>,
    /// Contract that a clean room is bound to
    #[arg(long, value_name = "ID", requires = "service_cert", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    contract: Option<String>,
    /// Also write the policy to this file
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Print only the entries that `cargo xtask dist` writes to images.json for this image
    #[arg(long, hide = true)]
    release_measurements: bool,
}

pub(super) fn run(args: &GuestArgs, context: &Context) -> Result {
    if args.release_measurements {
        let images = json!(release_measurements(&args.manifest)?);
        return context.show(&images, || format!("{images}\n"));
    }
    let failed = |why: measurement::machines::Error| usage!("{why}");
    let image = GuestImage::open(&args.manifest).map_err(failed)?;
    let launch = args.launch(&image)?;
    let options = launch.options(&image).map_err(failed)?;
    let measurement = image.measurement(args.processors).map_err(failed)?;
    let host_data = hex::encode(launch.host_data.unwrap_or_default());
    let policy = policy(image.role(), &measurement, &host_data);
    if image.role() == GuestRole::Node {
        context.note(CONFIGURATION_NOTE);
    }
    if let Some(file) = &args.policy {
        files::write(file, &policy)?;
        let file = shell_path(file);
        let next = match &args.contract {
            Some(contract) => format!("policy propose {} --file {file}", shell_word(contract)),
            None => format!("proposal create {file}"),
        };
        context.note(format!("wrote the policy. To propose it, run: {}", context.command(&next)));
    }
    let mut command = vec![QEMU];
    for (option, value) in &options {
        command.push(option);
        command.extend(value.as_deref());
    }
    let value = json!({
        "role": image.role(),
        "version": image.version(),
        "environment": image.environment(),
        "command": command,
        "measurement": measurement,
        "hostData": host_data,
        "policy": policy,
    });
    context.show(&value, || shell_script(&image, &options, &policy))
}

impl GuestArgs {
    fn launch(&self, image: &GuestImage) -> Result<QemuLaunch> {
        let memory = checked_memory(image, self.memory)?;
        let mut forwards = self.forward.clone();
        let mut hosts = BTreeSet::new();
        if let Some(repeated) = forwards.iter().find(|forward| !hosts.insert(forward.host)) {
            return Err(argument!("--forward uses the host address {} twice", repeated.host));
        }
        let host_data = match (image.role(), self.service_cert.as_ref().zip(self.contract.as_ref())) {
            (GuestRole::Node, None) => {
                if forwards.is_empty() {
                    forwards.extend(DEFAULT_NODE_FORWARD.parse::<PortForward>());
                }
                None
            }
            (GuestRole::Node, Some(_)) => {
                return Err(argument!(
                    "--service-cert and --contract apply only to clean rooms, but this manifest describes a node"
                ));
            }
            (_, None) => {
                return Err(argument!(
                    "a clean room is bound to one service and one contract. Add --service-cert and --contract"
                ));
            }
            _ if !forwards.is_empty() => {
                return Err(argument!("--forward applies only to nodes, because a clean room accepts no connections"));
            }
            (_, Some((file, contract))) => {
                let (certificate, anchor) = key_files::of_clean_room(file, client::passphrase_for)?;
                Some(cgs_init::host_data(&certificate, anchor.map(|anchor| anchor.block()).as_deref(), contract))
            }
        };
        Ok(QemuLaunch { processors: self.processors, memory, disk: self.disk.clone(), forwards, host_data })
    }
}

/// Returns the guest's memory in MiB, given the value of `--memory`.
pub(super) fn checked_memory(image: &GuestImage, memory: Option<u32>) -> Result<u32> {
    let memory = memory.unwrap_or_else(|| image.default_memory());
    let min_memory = image.min_memory();
    if memory < min_memory {
        return Err(argument!("--memory is {memory}, but this image needs at least {min_memory} MiB"));
    }
    Ok(memory)
}

/// Returns the proposal that admits a node, or the attestation policy that admits a clean room.
pub(super) fn policy(role: GuestRole, measurement: &str, host_data: &str) -> Value {
    match role {
        GuestRole::Node => json!({"actions": [
            Action::add_snp_measurement(measurement),
            Action::add_snp_host_data(host_data),
        ]}),
        GuestRole::CleanRoom | GuestRole::Jobs => {
            PolicyChange::for_guest(measurement, host_data).requiring_nonce(&Map::new()).claims.into()
        }
    }
}

/// Formats the command line as a shell script, with the policy in a comment.
pub(super) fn shell_script(image: &GuestImage, options: &[(&str, Option<String>)], policy: &Value) -> String {
    let mut script = format!("#!/bin/sh\n# Starts cgs {}, which meets this policy:\n", image.version());
    for line in format!("{policy:#}").lines() {
        script += &format!("# {line}\n");
    }
    if let Some(digest) = image.environment() {
        let is_in_image = |name: &&str| Lock::named(name).is_some_and(|lock| lock.environment().digest == digest);
        let name = ["standard", "ml"].into_iter().find(is_in_image).unwrap_or("custom");
        script += &format!("# Environment for jobs: {name} (lock file with SHA-256 {digest})\n");
    }
    script += &format!("exec {QEMU}");
    for (option, value) in options {
        script += &format!(" \\\n  {option}");
        if let Some(value) = value {
            script += &format!(" {}", shell_word(value));
        }
    }
    script + " \"$@\"\n"
}
