//! Builds the sidecar's command line from the files that the host put on a clean room's data disk.
//!
//! The sidecar never reads these settings from the disk, because the host could change them after they were checked.

use std::path::Path;

use base64::prelude::*;
use crypto::{Certificate, anchor_pem};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::{
    binding::host_data,
    error::{InitError, Result},
    settings,
};

/// The contents of `clean-room.json`. A setting belongs here only if no value of it can supply evidence, expose the
/// sidecar's port or change which service the sidecar trusts.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CleanRoomSettings {
    /// The service's URLs. Whoever responds there must have the service key.
    endpoints: Vec<String>,
    /// The contract ID, which the host data binds.
    contract: String,
    /// Locations of encrypted tables, which the sidecar authenticates as it decrypts them.
    #[serde(default)]
    data_urls: Vec<String>,
    /// Servers for the processor's certificates, which are verified against AMD's root.
    #[serde(default)]
    endorsements_servers: Vec<String>,
    /// Requirements for the service's nodes, which apply in addition to the service certificate.
    expect_measurement: Option<String>,
    expect_host_data: Option<String>,
}

/// Returns the sidecar's arguments, if the service and contract on `disk` are those that `launch_host_data` binds.
pub(crate) fn sidecar_arguments(disk: &Path, launch_host_data: [u8; 32]) -> Result<Vec<String>> {
    let room = settings::required(&disk.join("clean-room.json"), parse_settings)?;
    let (certificate, anchor) = settings::required(&disk.join("service_cert.pem"), |text| {
        let certificate = Certificate::from_pem(text).map_err(|why| why.to_string())?;
        Ok((certificate, anchor_pem::find(text.as_bytes())?))
    })?;
    let expected = host_data(&certificate, anchor.as_deref(), &room.contract);
    if expected != launch_host_data {
        return Err(InitError::WrongHostData {
            contract: room.contract,
            expected: hex::encode(expected),
            found: hex::encode(launch_host_data),
        });
    }
    let pin = settings::optional(&disk.join("pin.json"), parse_pin)?;
    let tables = Some(disk.join("data")).filter(|directory| directory.is_dir());
    // The sidecar uses this chain only if it leads to AMD's root and verifies the report.
    let chain = Some(disk.join("processor_chain.pem")).filter(|file| file.is_file());
    let anchor = anchor.as_deref().map(anchor_pem::encode).unwrap_or_default();
    let options = [
        ("address", vec!["127.0.0.1".to_owned()]),
        ("service-cert-base64", vec![BASE64_STANDARD.encode(certificate.to_pem() + &anchor)]),
        ("contract", vec![room.contract]),
        ("endpoint", room.endpoints),
        ("data-dir", Vec::from_iter(tables.map(|directory| directory.display().to_string()))),
        ("data-url", room.data_urls),
        ("endorsements-server", room.endorsements_servers),
        ("processor-chain", Vec::from_iter(chain.map(|file| file.display().to_string()))),
        ("expect-measurement", Vec::from_iter(room.expect_measurement)),
        ("expect-host-data", Vec::from_iter(room.expect_host_data)),
        ("pin-json", Vec::from_iter(pin)),
    ];
    // Each value shares an argument with its option, so that no value can be parsed as another option.
    let arguments = options
        .into_iter()
        .flat_map(|(option, values)| values.into_iter().map(move |value| format!("--{option}={value}")));
    Ok(["sidecar", "--strict"].map(str::to_owned).into_iter().chain(arguments).collect())
}

fn parse_settings(text: &str) -> std::result::Result<CleanRoomSettings, String> {
    let room: CleanRoomSettings = settings::json(text)?;
    if room.endpoints.is_empty() {
        return Err("endpoints is empty. List the URL of at least one node".into());
    }
    Ok(room)
}

/// Keeps the pinned receipt and the node addresses from what a previous sidecar printed.
///
/// The signed member list is dropped. Its members can move the sidecar to a successor service, and the host could
/// supply an old list whose members have since been removed.
fn parse_pin(text: &str) -> std::result::Result<String, String> {
    let mut pin: Map<String, Value> = settings::json(text)?;
    pin.retain(|field, _| ["transaction_id", "receipt", "addresses"].contains(&field.as_str()));
    Ok(Value::Object(pin).to_string())
}

#[cfg(test)]
mod tests;
