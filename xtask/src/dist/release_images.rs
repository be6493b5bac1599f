//! Builds `images.json`, from which an installed `cgs` identifies its own nodes and clean rooms and generates their
//! policies. Every package and image that contains the full `cgs` binary must include the file.

use std::path::Path;

use serde_json::Value;

use super::{
    Release,
    image::python::{JOB_RUNNER, QUERY_ENGINE},
    read_text,
};
use crate::{Result, binaries::Binary};

/// Where `client::installed` looks for the file if the binary is `/usr/bin/cgs`.
pub(super) const PATH: &str = "usr/share/cgs/images.json";

/// An `images.json` that lists every image that `cgs` must identify.
#[derive(Debug, Clone)]
pub(super) struct ReleaseImages(Value);

impl ReleaseImages {
    /// Fails if the document belongs to another version, or omits a node or a clean room.
    pub(super) fn new(document: Value, release: &Release) -> Result<Self> {
        let version = document.get("version").and_then(Value::as_str).ok_or("images.json has no version")?;
        if version != release.version {
            return Err(format!("images.json is for version {version}, but this build is {}", release.version).into());
        }
        let guests = ["/nodes", "/cleanRooms"].map(str::to_owned);
        let containers = [Binary::Node.name(), Binary::Sidecar.name(), QUERY_ENGINE.image, JOB_RUNNER.image];
        for list in guests.into_iter().chain(containers.map(|name| format!("/images/{name}/digests"))) {
            if document.pointer(&list).and_then(Value::as_array).is_none_or(Vec::is_empty) {
                return Err(format!("images.json lacks {list}, so cgs could not identify all of its own images").into());
            }
        }
        Ok(Self(document))
    }

    /// Reads the file that another build of this version wrote.
    pub(super) fn read(file: &Path, release: &Release) -> Result<Self> {
        Self::new(read_text(file)?.parse()?, release)
    }

    pub(super) fn text(&self) -> String {
        format!("{}\n", self.0)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::dist::testing::{sample_images, sample_release};

    #[test]
    fn incomplete_list_or_other_version_is_rejected() {
        for (field, value, reason) in [
            ("/version", json!("0.0.9"), "0.0.9"),
            ("/nodes", json!([]), "/nodes"),
            ("/cleanRooms", json!([]), "/cleanRooms"),
            ("/images/cgs-node", Value::Null, "cgs-node"),
            ("/images/cgs-sidecar/digests", json!([]), "cgs-sidecar"),
            ("/images/cgs-answers", Value::Null, "cgs-answers"),
            ("/images/cgs-jobs", Value::Null, "cgs-jobs"),
        ] {
            let mut document = sample_images().0;
            *document.pointer_mut(field).unwrap() = value;
            let error = ReleaseImages::new(document, &sample_release()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
