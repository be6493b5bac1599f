//! The software that an owner's services accept, whatever the contract's policy admits later.

use std::collections::BTreeSet;

use attestation::{
    Claims, EvidenceKind, Platform,
    pins::{host_data_claim, measurement, measurement_claims},
};
use protocol::owner_access::claim;
use serde_json::{Map, Value};
use tasks::error::{Result, bail, usage};

/// Maximum number of register combinations that are derived from a policy.
const MAX_MEASUREMENTS: usize = 64;

type Policy = Map<String, Value>;

#[derive(Debug, Default, clap::Args)]
pub(super) struct PinOptions {
    /// Accept only the software that the contract's policy admits today, so that a later vote cannot add any
    #[arg(long, conflicts_with_all = ["pin_host_data", "pin_measurement"])]
    pin_software: bool,
    /// Accept only clean rooms with this host data; can be repeated
    #[arg(long, value_name = "HEX", value_parser = parse_digest)]
    pin_host_data: Vec<String>,
    /// Accept only clean rooms with this measurement; can be repeated
    #[arg(long, value_name = "HEX", value_parser = parse_digest)]
    pin_measurement: Vec<String>,
}

/// The accepted values of a token's attestation claims. An empty set leaves its claim unrestricted.
#[derive(Debug, Default)]
pub(super) struct Pins {
    platforms: BTreeSet<String>,
    pub(super) measurements: BTreeSet<String>,
    host_data: BTreeSet<String>,
}

impl PinOptions {
    pub(super) fn read(&self, policy: &Policy) -> Result<Pins> {
        // Only these kinds of evidence give a token a claim that can be pinned.
        let kinds: Vec<&EvidenceKind> = EvidenceKind::of_clean_rooms()
            .filter(|kind| !measurement_claims(kind).is_empty() && !kind.part(policy).is_empty())
            .collect();
        let mut pins = Pins {
            platforms: BTreeSet::new(),
            measurements: self.pin_measurement.iter().cloned().collect(),
            host_data: self.pin_host_data.iter().cloned().collect(),
        };
        if self.pin_software {
            pins.measurements = of_every_kind(&kinds, "a measurement", |kind| measurements(kind, policy))?;
            pins.host_data = of_every_kind(&kinds, "host data", |kind| host_data(kind, policy))?;
            if pins.is_empty() {
                bail!(
                    "--pin-software: the contract's policy does not list a measurement or host data for every \
                     platform that it admits. Check it with `cgs policy show`, then use --pin-host-data or \
                     --pin-measurement"
                );
            }
        }
        if !pins.is_empty() {
            // The same digest means something else on another platform.
            pins.platforms = kinds.iter().map(|kind| kind.name.to_owned()).collect();
        }
        Ok(pins)
    }
}

impl Pins {
    pub(super) fn is_empty(&self) -> bool {
        self.measurements.is_empty() && self.host_data.is_empty()
    }

    /// Returns each restricted claim with its accepted values.
    pub(super) fn claims(&self) -> impl Iterator<Item = (&'static str, &BTreeSet<String>)> {
        let claims = [
            (claim::PLATFORM, &self.platforms),
            (claim::MEASUREMENT, &self.measurements),
            (claim::HOST_DATA, &self.host_data),
        ];
        claims.into_iter().filter(|(_, values)| !values.is_empty())
    }

    /// Returns the host data for a key release policy, which always pins the software.
    pub(super) fn for_release_policy(&self, policy: &Policy) -> Result<BTreeSet<String>> {
        let found = if self.host_data.is_empty() {
            host_data(Platform::SnpCaci.kind(), policy)
        } else {
            self.host_data.clone()
        };
        if found.is_empty() {
            bail!(
                "a key release policy needs the host data of a confidential container, but the contract's policy \
                 lists none. Agree on the policy first, or pass --pin-host-data HEX"
            );
        }
        Ok(found)
    }
}

fn parse_digest(text: &str) -> Result<String, &'static str> {
    match hex::decode(text) {
        Ok(bytes) if matches!(bytes.len(), 32 | 48) => Ok(hex::encode(bytes)),
        _ => Err("expected 64 or 96 hexadecimal digits"),
    }
}

/// Returns the values of all kinds. Fails if only some kinds have values, because a pin would lock the others out, and
/// omitting it would admit software that the policy does not list.
fn of_every_kind(
    kinds: &[&EvidenceKind],
    what: &str,
    values: impl Fn(&EvidenceKind) -> BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    let all: BTreeSet<String> = kinds.iter().flat_map(|kind| values(kind)).collect();
    match kinds.iter().find(|kind| values(kind).is_empty()) {
        Some(kind) if !all.is_empty() => Err(usage!(
            "--pin-software: the contract's policy lists {what} for another platform, but not for {}, so one role \
             cannot pin both. Pin one platform with --pin-host-data and --pin-measurement",
            kind.name
        )),
        _ => Ok(all),
    }
}

fn accepted_values<'a>(policy: &'a Policy, claim: &str) -> &'a [Value] {
    policy.get(claim).map(strict_input::json::as_list).unwrap_or_default()
}

fn host_data(kind: &EvidenceKind, policy: &Policy) -> BTreeSet<String> {
    let values = host_data_claim(kind).map(|claim| accepted_values(policy, claim));
    let values = values.unwrap_or_default().iter();
    values.filter_map(|value| parse_digest(value.as_str()?).ok()).collect()
}

/// Returns the measurement of each combination of register values that the policy accepts.
fn measurements(kind: &EvidenceKind, policy: &Policy) -> BTreeSet<String> {
    let mut combinations = vec![Claims::new()];
    for name in measurement_claims(kind) {
        let values = accepted_values(policy, name);
        if combinations.len().saturating_mul(values.len()) > MAX_MEASUREMENTS {
            return BTreeSet::new();
        }
        let extend = |claims: Claims| {
            values.iter().map(move |value| {
                let mut claims = claims.clone();
                claims.insert((*name).to_owned(), value.clone());
                claims
            })
        };
        combinations = combinations.into_iter().flat_map(extend).collect();
    }
    let found = combinations.iter().filter_map(|claims| measurement(kind, claims));
    found.filter_map(|digest| parse_digest(&digest).ok()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pins(policy: &Value) -> Result<Value> {
        let options = PinOptions { pin_software: true, ..PinOptions::default() };
        let pins = options.read(policy.as_object().unwrap())?;
        Ok(pins.claims().map(|(claim, values)| (claim, json!(values))).collect())
    }

    #[test]
    fn pins_admit_everything_that_the_policy_admits() {
        let [a, b, c] = ["aa", "bb", "cc"].map(|byte| byte.repeat(48));
        let host = "0f".repeat(32);
        assert_eq!(
            pins(&json!({ "x-ms-sevsnpvm-hostdata": [host, "${any}"] })).unwrap(),
            json!({ "cgs_platform": ["snp-caci"], "cgs_host_data": [host] })
        );
        let digest = |second: &str| crypto::sha256_hex(format!("{a} {second} {c}"));
        let expected = BTreeSet::from([digest(&a), digest(&b), c.clone()]);
        let mixed = json!({ "tdx-mrtd": [a], "tdx-rtmr1": [a, b], "tdx-rtmr2": [c], "nitro-pcr0": [c] });
        assert_eq!(pins(&mixed).unwrap(), json!({ "cgs_platform": ["nitro", "tdx"], "cgs_measurement": expected }));
        assert!(pins(&json!({ "x-ms-sevsnpvm-hostdata": [host], "nitro-pcr0": [c] })).is_err());
        assert!(pins(&json!({})).is_err());
        // The measurement alone would admit any container that runs on the same utility VM.
        let containers =
            json!({ "x-ms-sevsnpvm-hostdata": [host], "x-ms-sevsnpvm-launchmeasurement": [a], "nitro-pcr0": [c] });
        assert!(pins(&containers).unwrap_err().to_string().contains("not for nitro"));
    }
}
