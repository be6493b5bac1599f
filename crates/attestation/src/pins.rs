//! The values from verified evidence that a relying party can pin, whatever the platform calls them.

use crate::{Claims, EvidenceKind};

/// The claims that together identify the software that a machine has booted, for each kind of evidence that has them.
const MEASUREMENTS: [(&str, &[&str]); 5] = [
    ("snp-caci", &["x-ms-sevsnpvm-launchmeasurement"]),
    ("snp-cvm", &["pcr4", "pcr9", "pcr11"]),
    ("tdx", &["tdx-mrtd", "tdx-rtmr1", "tdx-rtmr2"]),
    ("tdx-cvm", &["tdx-cvm-pcr4", "tdx-cvm-pcr9", "tdx-cvm-pcr11"]),
    ("nitro", &["nitro-pcr0"]),
];

/// The claim with the configuration digest that the host fixed at launch, for each kind of evidence that has one.
const HOST_DATA: [(&str, &str); 2] = [("snp-caci", "x-ms-sevsnpvm-hostdata"), ("tdx", "tdx-mrconfigid")];

/// Returns the claims from which [`measurement`] is derived. The list is empty if the kind of evidence has none.
pub fn measurement_claims(kind: &EvidenceKind) -> &'static [&'static str] {
    let found = MEASUREMENTS.iter().find(|(name, _)| *name == kind.name);
    found.map_or(&[], |(_, claims)| claims)
}

/// Returns one value that identifies the booted software, for relying parties to pin. If the platform measures the boot
/// in several registers, the value is the hexadecimal SHA-256 of their values, joined by spaces. Returns `None` if one
/// of the [`measurement_claims`] is missing.
pub fn measurement(kind: &EvidenceKind, claims: &Claims) -> Option<String> {
    let values = measurement_claims(kind).iter().map(|name| claims.get(*name)?.as_str());
    match values.collect::<Option<Vec<_>>>()?.as_slice() {
        [] => None,
        [only] => Some((*only).to_owned()),
        several => Some(crypto::sha256_hex(several.join(" "))),
    }
}

/// Returns the name of the claim that [`host_data`] reads, if the kind of evidence has one.
pub fn host_data_claim(kind: &EvidenceKind) -> Option<&'static str> {
    let found = HOST_DATA.iter().find(|(name, _)| *name == kind.name);
    found.map(|(_, claim)| *claim)
}

/// Returns the configuration digest that the host fixed at launch, such as the digest of a container group's policy.
pub fn host_data(kind: &EvidenceKind, claims: &Claims) -> Option<String> {
    claims.get(host_data_claim(kind)?)?.as_str().map(str::to_owned)
}
