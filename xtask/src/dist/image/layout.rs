//! Writes OCI image layouts, including the index that `docker save` writes.

use std::{fs, path::Path};

use serde_json::{Value, json};

use super::{DATA, Image, USER, compress};
use crate::{
    Result,
    dist::{Release, archive::Tree, digest},
};

const CONFIG: &str = "application/vnd.oci.image.config.v1+json";

const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// The OCI descriptor that refers to a blob.
#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: &'static str,
    digest: String,
    size: u64,
}

impl Descriptor {
    fn path(&self) -> String {
        format!("blobs/{}", self.digest.replace(':', "/"))
    }
}

impl Image {
    /// Returns the files of the image's OCI layout. `parts` is a scratch directory for files that will be copied into
    /// the archive later.
    pub(super) fn layout(&self, parts: &Path, release: &Release) -> Result<Tree> {
        let [archive, layer, config, manifest] = ["tar", "layer", "config", "manifest"].map(|name| parts.join(name));
        let mut tree = Tree::default();
        let mut add = |media_type, file: &Path| -> Result<Descriptor> {
            let blob =
                Descriptor { media_type, digest: format!("sha256:{}", digest(file)?), size: file.metadata()?.len() };
            tree.copy(&blob.path(), file, 0o644);
            Ok(blob)
        };
        self.files.write(&archive, release.epoch)?;
        compress(&archive, &layer)?;
        let layer = add(LAYER, &layer)?;
        fs::write(&config, self.config(&digest(&archive)?, release).to_string())?;
        let config = add(CONFIG, &config)?;
        let content = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": config,
            "layers": [layer],
            "annotations": self.labels(release),
        });
        fs::write(&manifest, content.to_string())?;
        let manifest = add(MANIFEST, &manifest)?;

        let tag = env!("CARGO_PKG_VERSION");
        let name = format!("{}:{tag}", self.name);
        let index = json!({
            "schemaVersion": 2,
            "manifests": [{
                "mediaType": MANIFEST,
                "digest": manifest.digest,
                "size": manifest.size,
                "annotations": {
                    "io.containerd.image.name": format!("docker.io/library/{name}"),
                    "org.opencontainers.image.ref.name": tag,
                },
                "platform": { "architecture": release.architecture, "os": "linux" },
            }],
        });
        let saved = json!([{ "Config": config.path(), "RepoTags": [name], "Layers": [layer.path()] }]);
        tree.text("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#);
        tree.text("index.json", index.to_string());
        tree.text("manifest.json", saved.to_string());
        Ok(tree)
    }

    /// Returns the OCI labels that registries and tools display for the image.
    fn labels(&self, release: &Release) -> Value {
        json!({
            "org.opencontainers.image.created": release.timestamp,
            "org.opencontainers.image.description": self.description,
            "org.opencontainers.image.licenses": env!("CARGO_PKG_LICENSE"),
            "org.opencontainers.image.revision": release.commit,
            "org.opencontainers.image.title": self.name,
            "org.opencontainers.image.version": release.version,
        })
    }

    /// Returns the OCI image configuration. `layer` is the digest of the uncompressed layer.
    fn config(&self, layer: &str, release: &Release) -> Value {
        json!({
            "created": release.timestamp,
            "architecture": release.architecture,
            "os": "linux",
            "config": {
                // Use numeric IDs, because Kubernetes does not resolve user names from an image.
                "User": format!("{USER}:{USER}"),
                "Env": self.variables,
                "Entrypoint": self.entrypoint,
                "WorkingDir": format!("/{DATA}"),
                "Labels": self.labels(release),
            },
            "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{layer}")] },
            "history": [{ "created": release.timestamp }],
        })
    }
}
