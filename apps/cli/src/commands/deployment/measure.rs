//! `cgs deployment measure`: computes the expected attestation claims for pods and for custom virtual machines.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use attestation::uvm::{AZURE_FEED, AZURE_ISSUER};
use measurement::machines::{Guest, Hypervisor, Platform, Pod, PodSpec};
use serde_json::{Map, Value, json};
use tasks::{
    error::{Result, argument, usage},
    files,
};

use crate::{context::Context, output::one_line};

/// Kernel parameter that configures which REST APIs the agent in a Kata guest serves.
const REST_API_PARAMETER: &str = "agent.guest_components_rest_api";

/// Prefix that the firmware adds to the measured kernel command line when there is an initrd. It therefore appears in a
/// copy of `/proc/cmdline`.
const FIRMWARE_CMDLINE_PREFIX: &str = "initrd=initrd ";

/// Compute the attestation policy for a pod or your own virtual machine
///
/// Prints the claims that the machine will attest to, in the format used by `cgs policy propose`.
///
/// A pod attests to its container policy, which is stored in an annotation: cc_init_data for Kata
/// Containers, or ccepolicy for Azure virtual nodes. An SEV-SNP guest attests to its firmware, kernel,
/// initrd and kernel command line, provided that the hypervisor boots the kernel directly (in QEMU,
/// -kernel and kernel-hashes=on). For Kata Containers, you must measure both the pod and the guest,
/// because anyone could start a different guest with the same pod:
///
///   cgs deployment measure --pod pod.yaml --firmware AMDSEV.fd --kernel vmlinuz \
///       --append "$(cat command-line)" --cpu-model EPYC-v4 > policy.json
///   cgs policy propose trial --file policy.json
///
/// The measurement also depends on the number of vCPUs. The number is derived from the pod's resource
/// limits if the pod uses the kata-qemu-snp or kata-qemu-snp-runtime-rs runtime class with Kata's
/// default settings. Otherwise, list every possible vCPU count with --cpus.
///
/// Pass the complete kernel command line to --append, ending with any `kernel_params` that the pod
/// adds. Kata versions before 3.29 also require --initrd.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(group(clap::ArgGroup::new("processors").multiple(true).args(["pod", "cpus"])))]
#[command(group(clap::ArgGroup::new("measured").required(true).multiple(true).args(["pod", "firmware"])))]
pub(crate) struct DeploymentMeasureArgs {
    /// YAML or JSON manifest of a pod, or of a resource that creates pods; use `-` to read from standard input
    #[arg(long, value_name = "FILE")]
    pod: Option<PathBuf>,
    /// Firmware image for the virtual machine (OVMF for AMD SEV)
    #[arg(long, value_name = "FILE", requires_all = ["processors", "cpu_model"])]
    firmware: Option<PathBuf>,
    /// Kernel image
    #[arg(long, value_name = "FILE", requires = "firmware")]
    kernel: Option<PathBuf>,
    /// Initial RAM disk
    #[arg(long, value_name = "FILE", requires = "kernel")]
    initrd: Option<PathBuf>,
    /// Kernel command line
    #[arg(long, value_name = "TEXT", requires = "kernel", allow_hyphen_values = true)]
    append: Option<String>,
    /// Number of vCPUs; can be repeated or comma-separated [default: derived from the pod]
    #[arg(long, value_name = "NUMBER", value_delimiter = ',', requires = "firmware")]
    cpus: Vec<u32>,
    /// QEMU CPU model, such as EPYC-v4
    #[arg(long, value_name = "MODEL", requires = "firmware")]
    cpu_model: Option<String>,
    /// Guest features (SEV_FEATURES) as a number: 1 enables only SEV-SNP, and 33 adds debug swap
    #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "firmware")]
    guest_features: u64,
    /// Hypervisor that starts the virtual machine
    #[arg(long, value_enum, default_value_t = Starter::Qemu, requires = "firmware")]
    hypervisor: Starter,
}

/// Programs that start virtual machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Starter {
    /// QEMU, including when used by Kata Containers
    Qemu,
    /// Amazon EC2
    Ec2,
    /// libkrun
    Krun,
}

pub(super) fn run(args: &DeploymentMeasureArgs, context: &Context) -> Result {
    let mut claims = Map::new();
    let mut processors = args.cpus.clone();
    let mut put = |name: &str, values: Value| drop(claims.insert(name.to_owned(), values));
    if let Some(file) = &args.pod {
        let failed = |why: measurement::machines::Error| usage!("{}: {why}", file.display());
        let manifest = files::text(file)?;
        let pod = Pod::read(&manifest).map_err(failed)?;
        let specs = PodSpec::read_all(&manifest).map_err(failed)?;
        put("x-ms-sevsnpvm-hostdata", json!([hex::encode(pod.host_data)]));
        warn_if_policy_permissive(&pod, context);
        match (pod.platform, &args.firmware) {
            (Platform::VirtualNode, Some(_)) => {
                return Err(argument!(
                    "--firmware does not apply to this pod, because it runs on an Azure virtual node whose machines \
                     Microsoft endorses"
                ));
            }
            (Platform::VirtualNode, None) => {
                put("uvm_endorsements-did", json!([AZURE_ISSUER]));
                put("uvm_endorsements-feed", json!([AZURE_FEED]));
            }
            (_, None) => context.note(
                "warning: the service will reject this pod if the policy contains only its host data, because a \
                 machine's owner can run any software with that host data. Add the launch measurement with \
                 --firmware, --kernel, --initrd, --append, --cpus and --cpu-model",
            ),
            (_, Some(_)) => {
                processors = vcpu_counts(&specs, args, context)?;
                let has_sidecar = specs.is_empty() || specs.iter().any(PodSpec::has_sidecar);
                warn_about_kernel_cmdline(&pod, has_sidecar, args.append.as_deref().unwrap_or_default(), context);
            }
        }
    }
    if let Some(firmware) = &args.firmware {
        put("x-ms-sevsnpvm-launchmeasurement", measurements(args, firmware, &processors, context)?.into());
    }
    put("x-ms-sevsnpvm-is-debuggable", json!([false]));
    Ok(context.output.json(&claims)?)
}

/// Warns if a pod's policy may allow any program to run.
fn warn_if_policy_permissive(pod: &Pod, context: &Context) {
    match pod.policy() {
        Some(policy) if deployment::allows_all(policy) => context.note(
            "warning: this pod's policy allows any program to run, so the cluster operator can obtain everything \
             that the contract grants to clean rooms",
        ),
        Some(_) => {}
        None => context.note(
            "warning: the pod's annotation contains no policy.rego, so the guest uses the policy built into its \
             image, which usually allows any program to run",
        ),
    }
}

/// Returns the possible vCPU counts of the pods' guests, taken from the arguments or derived from the pods' limits.
fn vcpu_counts(specs: &[PodSpec], args: &DeploymentMeasureArgs, context: &Context) -> Result<Vec<u32>> {
    let counts: Result<BTreeSet<u32>, _> = specs.iter().map(PodSpec::vcpu_count).collect();
    let unknown = match counts {
        Ok(counts) if !counts.is_empty() => {
            let missing: Vec<String> =
                counts.iter().filter(|count| !args.cpus.contains(count)).map(u32::to_string).collect();
            let missing = missing.join(" or ");
            if args.cpus.is_empty() {
                context.note(format!("note: based on the pod's limits, the guest has {missing} vCPUs"));
                return Ok(counts.into_iter().collect());
            }
            if !missing.is_empty() {
                context.note(format!(
                    "warning: based on the pod's limits, the guest has {missing} vCPUs, which --cpus does not \
                     include. With the default Kata Containers settings, the guest will not match this measurement"
                ));
            }
            return Ok(args.cpus.clone());
        }
        Ok(_) => "the file contains no pod spec".to_owned(),
        Err(why) => why.to_string(),
    };
    if args.cpus.is_empty() {
        return Err(argument!("{}. Use --cpus to list the possible vCPU counts for the guest", one_line(&unknown)));
    }
    Ok(args.cpus.clone())
}

/// Warns if the kernel command line differs from what the pod's guest will have, or would prevent the guest from
/// providing evidence to a sidecar.
fn warn_about_kernel_cmdline(pod: &Pod, has_sidecar: bool, append: &str, context: &Context) {
    let words: Vec<&str> = append.split_ascii_whitespace().collect();
    let is_missing = |parameter: &&String| !words.contains(&parameter.as_str());
    let missing: Vec<&str> = pod.kernel_parameters.iter().filter(is_missing).map(String::as_str).collect();
    if !missing.is_empty() {
        context.note(format!(
            "warning: no guest will match this measurement, because the pod adds {} to the kernel command line and \
             --append does not include it. Kata Containers adds these parameters at the end",
            one_line(&missing.join(" "))
        ));
        return;
    }
    let is_answering = |word: &&str| {
        word.split_once('=').is_some_and(|(name, value)| name == REST_API_PARAMETER && value != "resource")
    };
    if has_sidecar && !words.iter().any(is_answering) {
        context.note(format!(
            "warning: with this kernel command line, the guest will not provide evidence to the sidecar. Add \
             {REST_API_PARAMETER}=all to both --append and the pod's io.katacontainers.config.hypervisor.kernel_params \
             annotation"
        ));
    }
}

/// Returns one launch measurement for each vCPU count.
fn measurements(
    args: &DeploymentMeasureArgs,
    firmware: &Path,
    processors: &[u32],
    context: &Context,
) -> Result<Vec<String>> {
    let measured = args.append.as_deref().and_then(|append| append.strip_prefix(FIRMWARE_CMDLINE_PREFIX));
    if measured.is_some() {
        context.note(
            "note: ignoring initrd=initrd at the start of --append, because the firmware adds it and it is not \
             measured",
        );
    }
    let command_line = measured.or(args.append.as_deref()).map(str::to_owned);
    let measure = |processors: &u32| {
        let guest = Guest {
            firmware: firmware.to_path_buf(),
            kernel: args.kernel.clone(),
            initrd: args.initrd.clone(),
            command_line: command_line.clone(),
            processors: *processors,
            model: args.cpu_model.clone().unwrap_or_default(),
            features: args.guest_features,
            hypervisor: match args.hypervisor {
                Starter::Qemu => Hypervisor::Qemu,
                Starter::Ec2 => Hypervisor::Ec2,
                Starter::Krun => Hypervisor::Krun,
            },
        };
        guest.measurement().map_err(|why| usage!("{why}"))
    };
    processors.iter().map(measure).collect()
}
