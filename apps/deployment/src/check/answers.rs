//! Checks that a template deploys the query engine with published images.

use serde_json::Value;

use super::{
    CheckInput, differences,
    release::{compare_with_generated_policy, entries, min_infrastructure_version, report_differences, without_policy},
};
use crate::{
    INFRASTRUCTURE_VERSION,
    answers::{self, QUERY_ENGINE, ReleaseImages, containers, evidence_of, image_from_policy_entry, template},
    finding::{Findings, TEMPLATE_PLACE, quote},
    standalone::{CleanRoomSettings, Container, EVIDENCE, Image, Images, build_container_policy},
    template::{ContainerGroup, digest},
};

/// Regenerates the query engine's template from the images, service URL and certificate that the given template uses,
/// and compares the two. Returns whether the container policy matches the policy generated from known images.
pub(super) fn check_query_engine(
    input: &CheckInput<'_>,
    group: &ContainerGroup<'_>,
    policies: &[String],
    release: Option<&ReleaseImages>,
    findings: &mut Findings,
) -> bool {
    if let Err(why) = answers::check(input.data) {
        findings.wrong("contract", why);
    }
    let references = CleanRoomSettings::from_group(group);
    let program = group.container(QUERY_ENGINE).map(|container| container.image());
    let made = containers(program.unwrap_or_default(), input.contract, &references)
        .and_then(|containers| Ok((template(&containers, input.contract, "")?, containers)));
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
    if different.is_empty() || compare_with(&answers::with_permanent_tokens(wanted)).is_empty() {
        findings.fits(
            TEMPLATE_PLACE,
            "the template deploys the query engine, with storage for encrypted tables",
        );
    } else {
        report_differences(TEMPLATE_PLACE, different, findings);
    }
    let [policy] = policies else { return false };
    check_images(input, &containers, policy, release, findings)
}

/// Compares the template's images with the published images, and the container policy with the policy generated from
/// those images.
fn check_images(
    input: &CheckInput<'_>,
    containers: &[Container],
    policy: &str,
    release: Option<&ReleaseImages>,
    findings: &mut Findings,
) -> bool {
    let [program, sidecar, agent] = containers else {
        return false;
    };
    let digest_of = |container: &Container| format!("sha256:{}", digest(&container.image).unwrap_or_default());
    let known =
        release.and_then(|release| Some((release, release.resolve_references(&program.image, &sidecar.image)?)));
    let Some((release, [program, sidecar])) = known else {
        let own = release.map_or_else(
            || {
                "this cgs build has no image list to check them against. Compare them with a published image list"
                    .to_owned()
            },
            |release| {
                format!(
                    "they do not match the images for your cgs version ({})",
                    release.version
                )
            },
        );
        findings.unknown(
            TEMPLATE_PLACE,
            format!(
                "the query engine image ({}) and sidecar image ({}) can read all data, and {own}",
                digest_of(program),
                digest_of(sidecar)
            ),
        );
        return false;
    };
    let evidence = match input.release.map(evidence_of) {
        Some(Ok(known)) if digest(&known.reference) == digest(&agent.image) => Image {
            reference: agent.image.clone(),
            ..known
        },
        Some(_) => {
            findings.wrong(
                agent_place(),
                format!("the image {} does not match the Azure release", quote(&agent.image)),
            );
            return false;
        }
        None => {
            findings.unknown(
                agent_place(),
                format!(
                    "the Azure release files are needed to check that the image {} comes from Microsoft",
                    digest_of(agent)
                ),
            );
            let entries = entries(policy).unwrap_or_default();
            let found = entries.as_array().into_iter().flatten();
            let mut found = found.filter(|entry| entry.get("name").is_some_and(|name| name == EVIDENCE));
            image_from_policy_entry(found.next().unwrap_or(&Value::Null), agent.image.clone())
        }
    };
    let images = Images {
        sidecar: &sidecar,
        evidence: &evidence,
        programs: &[program],
        infrastructure: min_infrastructure_version(policy).unwrap_or(INFRASTRUCTURE_VERSION),
    };
    match build_container_policy(containers, &images) {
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

fn agent_place() -> String {
    format!("template, container {}", quote(EVIDENCE))
}
