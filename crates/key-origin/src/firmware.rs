//! The processors and the oldest firmware under which a key counts as protected.

use attestation::{Check, Proven, Rejection, snp::Family};
use protocol::custody::{Binding, meets_tcb};

use crate::evidence::{UNKNOWN_MODEL, describe_node};

/// The TCB versions that fix AMD-SB-3019, by processor model. Under earlier versions, a host can load its own microcode.
pub const MINIMUM_TCB: [(&str, &str); 7] = [
    ("00a00f10", "db18000000000000"), // Milan's first stepping, which is held to the same versions
    ("00a00f11", "db18000000000000"), // Milan
    ("00a00f12", "4418000000000000"), // Milan-X
    ("00a10f11", "5417000000000000"), // Genoa
    ("00a10f12", "4f17000000000000"), // Genoa-X
    ("00aa0f02", "1917000000000000"), // Bergamo and Siena
    ("00b00f21", "4700000000000000"), // Turin
];

/// The start of the CPUID of every Milan processor, whose evidence a published attack can forge under any firmware.
const MILAN: &str = "00a00f";

/// Returns whether admitting `model` would expose a service that only admitted the `earlier` models to forged Milan
/// evidence (D111).
pub fn introduces_milan<'a>(model: &str, earlier: impl IntoIterator<Item = &'a String>) -> bool {
    model.starts_with(MILAN) && !earlier.into_iter().any(|known| known.starts_with(MILAN))
}

/// Returns whether a key with this binding can reach a Milan processor. A report that states no model may be from one.
#[must_use]
pub fn admits_milan(binding: &Binding) -> bool {
    milan_models(binding).next().is_some() || binding.minimum_tcb.contains_key(UNKNOWN_MODEL)
}

/// Returns the Milan models that a binding lists, with their minimum TCB versions.
pub fn milan_models(binding: &Binding) -> impl Iterator<Item = (&String, &String)> {
    binding.minimum_tcb.iter().filter(|(model, _)| model.starts_with(MILAN))
}

/// Checks a clean room's processor and firmware for a service with a bound key (D114, D123). No attestation policy can
/// omit these checks.
///
/// # Errors
/// The evidence is from Milan, which the binding excludes, or from firmware that would not protect a service key.
pub fn check_clean_room(binding: &Binding, proven: &Proven) -> Result<(), Rejection> {
    let family = proven.snp.as_ref().map(|snp| snp.chain.family());
    if family == Some(Family::Milan) && !admits_milan(binding) {
        return Err(Rejection {
            check: Check::MinimumTcb,
            expected: "Genoa or later (this service excludes Milan processors, whose evidence can be forged)".into(),
            found: Family::Milan.to_string(),
        });
    }
    let mut versions = describe_node(proven).into_iter().flat_map(|room| room.minimum_tcb);
    versions
        .try_for_each(|(model, version)| check_clean_room_firmware(binding, &model, &version))
        .map_err(|found| Rejection {
            check: Check::MinimumTcb,
            expected: "a known processor model with patched firmware (update the host, and restart the clean room)"
                .into(),
            found,
        })
}

/// Requires the minimum of this cgs version, unless the service key itself can reach this firmware. The custody of such
/// a key is unproven, so strict profiles have accepted the risk.
fn check_clean_room_firmware(binding: &Binding, model: &str, version: &str) -> Result<(), String> {
    match binding.minimum_tcb.get(model) {
        Some(minimum) if meets_tcb(version, minimum) => Ok(()),
        _ => check_firmware(model, version),
    }
}

/// Checks a processor model's TCB version against the minimum of this cgs version.
///
/// # Errors
/// Describes the firmware and the minimum, as a noun phrase.
pub fn check_firmware(model: &str, version: &str) -> Result<(), String> {
    match MINIMUM_TCB.iter().find(|(known, _)| *known == model) {
        Some((_, minimum)) if meets_tcb(version, minimum) => Ok(()),
        Some((_, minimum)) => Err(format!(
            "TCB version {version} on processor model {model}, which is below the minimum of {minimum}"
        )),
        None => Err(format!(
            "processor model {model}, for which this cgs version knows no minimum firmware"
        )),
    }
}

#[cfg(test)]
mod tests {
    use protocol::custody::{Binding, Program};

    use super::{UNKNOWN_MODEL, admits_milan, check_clean_room_firmware, check_firmware};

    fn binding(models: &[&str], version: &str) -> Binding {
        Binding {
            program: Program::Container {
                host_data: String::new(),
                minimum_svn: 0,
            },
            minimum_tcb: models.iter().map(|&model| (model.into(), version.into())).collect(),
        }
    }

    #[test]
    fn d123_clean_room_needs_the_minimum_firmware_unless_the_key_admits_less() {
        let genoa = "00a10f11";
        for (of_key, model, version, is_accepted) in [
            ("db18000000000004", genoa, "5417000000000000", true),
            ("db18000000000004", genoa, "5317000000000004", false),
            ("db18000000000004", "00b00f21", "4700000000000000", true),
            ("db18000000000004", UNKNOWN_MODEL, "db18000000000004", false),
            ("2108000000000004", genoa, "2108000000000004", true),
            ("2108000000000004", genoa, "2107000000000004", false),
            ("2108000000000004", "00a10f12", "2108000000000004", false),
        ] {
            let checked = check_clean_room_firmware(&binding(&[genoa], of_key), model, version);
            assert_eq!(checked.is_ok(), is_accepted, "{of_key} {model} {version}");
        }
    }

    #[test]
    fn every_component_must_meet_the_minimum_of_a_known_model() {
        for (model, version, is_accepted) in [
            ("00a00f11", "db18000000000000", true),
            ("00a00f11", "dc18000000000004", true),
            ("00a00f11", "da18000000000004", false),
            ("00a00f11", "ff17000000000004", false),
            ("00a00f11", "db18", false),
            ("00c00f00", "ffffffffffffffff", false),
        ] {
            assert_eq!(check_firmware(model, version).is_ok(), is_accepted, "{model} {version}");
        }
    }

    #[test]
    fn d114_every_model_that_milan_can_report_counts_as_milan() {
        for (model, is_milan) in [
            ("00a00f11", true),
            ("00a00ff0", true),
            (UNKNOWN_MODEL, true),
            ("00aa0f02", false),
        ] {
            let binding = binding(&["00a10f11", model], "");
            assert_eq!(admits_milan(&binding), is_milan, "{model}");
        }
    }
}
