//! Checks that a template deploys a built-in workload with published images.

use serde_json::Value;

use super::{
    CheckInput, admission, differences,
    release::{compare_with_generated_policy, entries, min_infrastructure_version, report_differences, without_policy},
};
use crate::{
    INFRASTRUCTURE_VERSION,
    built_in::{self, Layout, ReleaseImages, Workload, evidence_of, image_from_policy_entry},
    finding::{Findings, Level, TEMPLATE_PLACE, quote},
    standalone::{CleanRoomSettings, Container, EVIDENCE, Image, build_container_policy},
    template::{ContainerGroup, digest},
};

/// Regenerates the workload's template from the images, service URL and certificate that the given template uses, and
/// compares the two. Returns whether the container policy matches the policy generated from known images.
pub(super) fn check_built_in(
    input: &CheckInput<'_>,
    group: &ContainerGroup<'_>,
    layout: Layout,
    policies: &[String],
    release: Option<&ReleaseImages>,
    findings: &mut Findings,
) -> bool {
    let workload = layout.workload;
    if let Err(why) = built_in::check(input.data, workload) {
        findings.wrong("contract", why);
    }
    if layout.is_strict && !input.policy.is_empty() {
        admission::check_freshness(input.policy, Level::Open, findings);
    }
    let references = CleanRoomSettings::from_group(group);
    let program = group.container(workload.name()).map(|container| container.image());
    let made = layout
        .containers(program.unwrap_or_default(), input.contract, &references)
        .and_then(|containers| Ok((layout.template(&containers, input.contract, "")?, containers)));
    let (wanted, containers) = match made {
        Ok(made) => made,
        Err(why) => {
            findings.wrong(TEMPLATE_PLACE, why);
            return false;
        }
    };
    let found = without_policy(input.template);
    let compare_with = |wanted: &Value| differences(TEMPLATE_PLACE, &without_policy(wanted), &found);
    let different = compare_with(&wanted);
    if different.is_empty() || (!layout.is_strict && compare_with(&built_in::with_permanent_tokens(wanted)).is_empty())
    {
        findings.fits(
            TEMPLATE_PLACE,
            format!("the template deploys the {}, with storage for encrypted tables", workload.title()),
        );
    } else {
        report_differences(TEMPLATE_PLACE, different, findings);
    }
    let [policy] = policies else { return false };
    check_images(input, workload, &containers, policy, release, findings)
}

/// Compares the template's images with the published images, and the container policy with the policy generated from
/// those images.
fn check_images(
    input: &CheckInput<'_>,
    workload: Workload,
    containers: &[Container],
    policy: &str,
    release: Option<&ReleaseImages>,
    findings: &mut Findings,
) -> bool {
    let [program, sidecar, agent @ ..] = containers else {
        return false;
    };
    let known = release.and_then(|release| {
        let images = release.resolve_references(workload, &program.image, &sidecar.image)?;
        Some((release, images))
    });
    let Some((release, [program, sidecar])) = known else {
        let own = release.map_or_else(
            || {
                "this cgs build has no image list to check them against. Compare them with a published image list"
                    .to_owned()
            },
            |release| format!("they do not match the images for your cgs version ({})", release.version),
        );
        findings.unknown(
            TEMPLATE_PLACE,
            format!(
                "the {} image ({}) and sidecar image ({}) can read all data, and {own}",
                workload.title(),
                digest_of(program),
                digest_of(sidecar)
            ),
        );
        return false;
    };
    let mut images = vec![program, sidecar];
    for container in agent {
        let Some(image) = agent_image(input, container, policy, findings) else {
            return false;
        };
        images.push(image);
    }
    let infrastructure = min_infrastructure_version(policy).unwrap_or(INFRASTRUCTURE_VERSION);
    match build_container_policy(containers, &images, infrastructure) {
        Ok(generated) => {
            let source = format!("cgs version {}", release.version);
            compare_with_generated_policy(&generated, policy, &source, findings)
        }
        Err(why) => {
            findings.wrong("container policy", why);
            false
        }
    }
}

/// Returns the attestation agent's image, or `None` if it contradicts the Azure release. Without the release, the image
/// is taken from the container policy and reported as unchecked.
fn agent_image(input: &CheckInput<'_>, agent: &Container, policy: &str, findings: &mut Findings) -> Option<Image> {
    let place = format!("template, container {}", quote(EVIDENCE));
    match input.release.map(evidence_of) {
        Some(Ok(known)) if digest(&known.reference) == digest(&agent.image) => {
            Some(Image { reference: agent.image.clone(), ..known })
        }
        Some(_) => {
            findings.wrong(place, format!("the image {} does not match the Azure release", quote(&agent.image)));
            None
        }
        None => {
            findings.unknown(
                place,
                format!(
                    "the Azure release files are needed to check that the image {} comes from Microsoft",
                    digest_of(agent)
                ),
            );
            let entries = entries(policy).unwrap_or_default();
            let found = entries.as_array().into_iter().flatten();
            let mut found = found.filter(|entry| entry.get("name").is_some_and(|name| name == EVIDENCE));
            let entry = found.next().unwrap_or(&Value::Null);
            Some(image_from_policy_entry(entry, agent.image.clone()))
        }
    }
}

fn digest_of(container: &Container) -> String {
    format!("sha256:{}", digest(&container.image).unwrap_or_default())
}
