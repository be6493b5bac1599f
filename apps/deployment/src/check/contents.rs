//! Checks that a template's containers match the contract.

use serde_json::Value;

use super::{CheckInput, check_ports, explain_difference, release};
use crate::{
    built_in::Layout,
    check,
    composition::{self, DeploymentSettings, LAUNCHER_PORT, SidecarInstance, open_ports},
    finding::{Findings, TEMPLATE_PLACE, quote, quote_all, show},
    placeholders::fill,
    sidecars::{RELEASE, SIDECARS, Sidecar, mount_path},
    specification::{Specification, SpecificationError, name_of, part_at, text_at},
    standalone::{is_small_clean_room, reference},
    template::{Container, ContainerGroup, digest, image_name, is_expression, unescape},
};

/// The registry where Microsoft publishes the Azure Clean Room images.
const REGISTRY: &str = "mcr.microsoft.com/azurecleanroom/";

/// Builds the containers that the contract specifies and compares them with the template's containers.
pub(super) fn check_contents(input: &CheckInput<'_>, group: &ContainerGroup<'_>, findings: &mut Findings) {
    let setting = DeploymentSettings::from_group(input.contract, group);
    if let Some(container) = group.containers.iter().find(|container| container.variable("ccrgovEndpoint").is_some()) {
        let told = |name: &str| container.variable(name).unwrap_or_default();
        check::check_service(told("ccrgovEndpoint"), told("serviceCert"), input, &container.place(), findings);
    }
    if Layout::from_group(group).is_some() {
        return;
    }
    let specification = match Specification::read(input.data) {
        Ok(specification) => specification,
        Err(SpecificationError::Other) => {
            findings.unknown(
                "contract",
                "the contract has no clean room specification, so the template cannot be checked against it",
            );
            return;
        }
        Err(SpecificationError::Mistake(why)) => {
            findings.unknown("contract", format!("the clean room specification is invalid: {why}"));
            return;
        }
    };
    check_specification(&specification, findings);
    if is_small_clean_room(group) {
        return release::check_small_clean_room(&specification, input.contract, group, findings);
    }
    match composition::parts(&specification, &setting) {
        Ok(parts) => compare(&specification, &parts, input.contract, group, findings),
        Err(why) => findings.unknown("contract", format!("cannot generate a template from the contract: {why}")),
    }
}

/// Reports potentially surprising properties of the contract's clean room specification, such as images that are not
/// pinned by digest.
fn check_specification(specification: &Specification, findings: &mut Findings) {
    let place = "contract";
    for application in &specification.applications {
        let image = reference(application);
        if digest(image).is_none() {
            findings.wrong(
                place,
                format!(
                    "the image for {} is not pinned by digest, so its publisher can replace it at any time: {}",
                    quote(name_of(application)),
                    quote(image)
                ),
            );
        }
    }
    for path in ["/http/inbound", "/http/outbound", "/tcp/outbound", "/dns"] {
        let Some(part) = part_at(&specification.network, path) else {
            continue;
        };
        let name = format!("network{}", path.replace('/', "."));
        if part.get("enabled") == Some(&Value::Bool(false)) {
            findings
                .wrong(place, format!("{name} sets \"enabled: false\", which has no effect, so it remains enabled"));
        }
        if path.starts_with("/http") {
            match text_at(part, "/policy/privacyPolicy/policy/backingResource/provider/url") {
                None => findings.open(place, format!("{name} has no rules, so all of this traffic is allowed")),
                Some(bundle) if digest(bundle).is_none() => {
                    findings.wrong(
                        place,
                        format!("the rules for {name} are not pinned by digest, so they can be replaced"),
                    );
                }
                Some(_) => {}
            }
        }
    }
}

fn compare(
    specification: &Specification,
    parts: &[SidecarInstance],
    contract: &str,
    group: &ContainerGroup<'_>,
    findings: &mut Findings,
) {
    let doubts = findings.problem_count();
    let tag = |name: &str| group.resource.get("tags").and_then(|tags| tags.get(name));
    if let Some(release) = tag("accr-version").filter(|release| *release != RELEASE) {
        findings.unknown(
            TEMPLATE_PLACE,
            format!(
                "the template specifies release {}, but was compared with the containers in release {RELEASE}",
                show(Some(release))
            ),
        );
    }
    if let Some(other) = tag("accr-contract-id").filter(|id| *id != contract) {
        findings.wrong(TEMPLATE_PLACE, format!("the template is for a different contract, {}", show(Some(other))));
    }
    let mut rest = group.containers.clone();
    for part in parts {
        let Some((sidecar, name)) = expected(part) else {
            continue;
        };
        match rest.iter().position(|container| container.name == name) {
            Some(position) => ContainerComparison { container: rest.remove(position), part, sidecar }.check(findings),
            None => findings.wrong(
                TEMPLATE_PLACE,
                format!("the container {} is required by the contract, but is missing", quote(&name)),
            ),
        }
    }
    for container in rest {
        findings.wrong(
            container.place(),
            format!("the contract does not require this container (image {})", quote(container.image())),
        );
    }
    let ports: Vec<u64> = std::iter::once(LAUNCHER_PORT).chain(open_ports(specification)).collect();
    let is_expected = |open: &Value| {
        open.get("port").is_none_or(|port| {
            let number = port.as_u64().or_else(|| port.as_str()?.parse().ok());
            number.is_some_and(|number| ports.contains(&number))
        })
    };
    check_ports(group, is_expected, findings);
    if findings.problem_count() == doubts {
        findings.fits(TEMPLATE_PLACE, "the workloads, data, identities and network settings match the contract");
    }
}

/// Returns the sidecar definition and the expected container name for `part`.
fn expected(part: &SidecarInstance) -> Option<(&'static Sidecar, String)> {
    let sidecar = SIDECARS.iter().find(|sidecar| sidecar.name == part.sidecar)?;
    Some((sidecar, fill(sidecar.container, &part.values).ok()?))
}

/// A template container paired with the part of the contract that it implements.
struct ContainerComparison<'a> {
    container: Container<'a>,
    part: &'a SidecarInstance,
    sidecar: &'static Sidecar,
}

impl ContainerComparison<'_> {
    fn report_wrong(&self, text: impl Into<String>, findings: &mut Findings) {
        findings.wrong(self.container.place(), text);
    }

    fn fill_placeholders(&self, text: &str) -> String {
        fill(text, &self.part.values).unwrap_or_default()
    }

    fn check(&self, findings: &mut Findings) {
        let image = self.container.image();
        if is_expression(image) || digest(image).is_none() {
            self.report_wrong(
                format!("the image is not pinned by digest, so it can be replaced: {}", quote(image)),
                findings,
            );
        }
        if image_name(image) != self.sidecar.name {
            self.report_wrong(
                format!("the image must be {}, but is {}", quote(self.sidecar.name), quote(image)),
                findings,
            );
        } else if !image.starts_with(REGISTRY) {
            findings
                .open(self.container.place(), format!("the image is not from Microsoft's registry: {}", quote(image)));
        }
        if self.container.is_init != self.part.is_init() {
            self.report_wrong("the container runs in a different startup phase than the contract requires", findings);
        }
        self.check_command(findings);
        self.check_variables(findings);
        self.check_mounts_ports_and_privileges(findings);
    }

    fn check_command(&self, findings: &mut Findings) {
        let own = self.sidecar.command.iter().map(|word| self.fill_placeholders(word));
        let expected: Vec<String> = own.chain(self.part.arguments.iter().cloned()).collect();
        let command = self.container.command();
        for number in 0..expected.len().max(command.len()) {
            let wanted = expected.get(number).map(String::as_str);
            let found = command.get(number).copied();
            if wanted != found {
                let text = explain_difference("the command", wanted, found);
                if let Some(text) = text {
                    return self.report_wrong(text, findings);
                }
            }
        }
    }

    fn check_variables(&self, findings: &mut Findings) {
        let mut expected: Vec<(&str, String)> =
            self.sidecar.variables.iter().map(|(name, value)| (*name, self.fill_placeholders(value))).collect();
        for (name, found) in self.container.variables() {
            let found = unescape(found);
            let Some(position) = expected.iter().position(|(other, _)| *other == name) else {
                self.report_wrong(
                    format!(
                        "the container sets {} to {}, which the contract does not specify",
                        quote(name),
                        quote(found)
                    ),
                    findings,
                );
                continue;
            };
            let (_, wanted) = expected.remove(position);
            if let Some(text) = explain_difference(name, Some(&wanted), Some(found)).filter(|_| wanted != found) {
                self.report_wrong(text, findings);
            }
        }
        if !expected.is_empty() {
            self.report_wrong(
                format!("these variables are missing: {}", quote_all(expected.iter().map(|(name, _)| *name))),
                findings,
            );
        }
    }

    /// Compares the container's mounts, ports and privileges with the contract.
    fn check_mounts_ports_and_privileges(&self, findings: &mut Findings) {
        let mut volumes = self.sidecar.volumes.clone();
        for (path, volume, _) in self.container.mounts() {
            match volumes.iter().position(|other| *other == volume && mount_path(volume) == Some(path)) {
                Some(position) => drop(volumes.remove(position)),
                None => self.report_wrong(
                    format!(
                        "the container mounts {} at {}, which the contract does not specify",
                        quote(volume),
                        quote(path)
                    ),
                    findings,
                ),
            }
        }
        if !volumes.is_empty() {
            self.report_wrong(format!("these mounts are missing: {}", quote_all(volumes)), findings);
        }
        if self.container.is_privileged() && !self.sidecar.is_privileged {
            self.report_wrong("the container is privileged, but does not need to be", findings);
        }
    }
}
