//! The containers of release 8.0.0 of Azure's clean rooms: commands, variables and mounts, with placeholders.

use std::sync::LazyLock;

use serde::Deserialize;

use crate::composition::{TELEMETRY, VOLUME_STATUS};

/// The release whose containers these are.
pub(crate) const RELEASE: &str = "8.0.0";

/// A container as a template starts it.
#[derive(Debug, Deserialize)]
pub(crate) struct Sidecar {
    /// Name of the image, and of its document in a release.
    pub(crate) name: &'static str,
    pub(crate) container: &'static str,
    pub(crate) command: Vec<&'static str>,
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    /// Names of the volumes.
    pub(crate) volumes: Vec<&'static str>,
    pub(crate) is_privileged: bool,
}

/// The path at which a volume is mounted everywhere.
pub(crate) fn mount_path(volume: &str) -> Option<&'static str> {
    Some(match volume {
        "remotemounts" => "/mnt/remote",
        "telemetrymounts" => TELEMETRY,
        "volumestatusmounts" => VOLUME_STATUS,
        _ => return None,
    })
}

/// All containers of the release. `SkrSideCarArgs` says where Azure caches certificates of processors.
pub(crate) static SIDECARS: LazyLock<Vec<Sidecar>> =
    LazyLock::new(|| serde_json::from_str(include_str!("sidecars.json")).unwrap_or_default());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_has_ten_containers() {
        assert_eq!(SIDECARS.len(), 10);
    }
}
