//! The oldest firmware under which a key counts as protected.

use protocol::custody::meets_tcb;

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
const MILAN: &str = "00a00f1";

/// Returns whether admitting `model` would expose a service that only admitted the `earlier` models to forged Milan
/// evidence (D111).
pub fn introduces_milan<'a>(model: &str, earlier: impl IntoIterator<Item = &'a String>) -> bool {
    model.starts_with(MILAN) && !earlier.into_iter().any(|known| known.starts_with(MILAN))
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
    use super::check_firmware;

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
}
