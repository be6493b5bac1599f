//! The container definitions from Azure Clean Room 8.0.0: commands, environment variables and mounts, with
//! placeholders.

use std::sync::LazyLock;

use serde::Deserialize;

use crate::composition::{TELEMETRY_PATH, VOLUME_STATUS_PATH};

/// The Azure Clean Room version that these definitions come from.
pub(crate) const RELEASE: &str = "8.0.0";

#[derive(Debug, Deserialize)]
pub(crate) struct Sidecar {
    /// The name of the sidecar's image and of its document in the release.
    pub(crate) name: &'static str,
    pub(crate) container: &'static str,
    pub(crate) command: Vec<&'static str>,
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    pub(crate) volumes: Vec<&'static str>,
    pub(crate) is_privileged: bool,
}

/// Returns a volume's mount path, which is the same in every container.
pub(crate) fn mount_path(volume: &str) -> Option<&'static str> {
    Some(match volume {
        "remotemounts" => "/mnt/remote",
        "telemetrymounts" => TELEMETRY_PATH,
        "volumestatusmounts" => VOLUME_STATUS_PATH,
        _ => return None,
    })
}

/// All sidecar definitions in the release. The `SkrSideCarArgs` variable points to Azure's cache of CPU certificates.
pub(crate) static SIDECARS: LazyLock<Vec<Sidecar>> =
    LazyLock::new(|| serde_json::from_str(include_str!("sidecars.json")).unwrap_or_default());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn embedded_release_has_ten_sidecars() {
        assert_eq!(SIDECARS.len(), 10);
    }
}
