//! Writes OCI image layouts, including the index that `docker save` writes.

use std::path::{Path, PathBuf};

use super::{DATA, Image, USER, compress};
use crate::{
    Result,
    dist::{
        Release,
        archive::Tree,
        digest,
        json::{Json, timestamp},
    },
};

const CONFIG: &str = "application/vnd.oci.image.config.v1+json";

const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

struct Blob {
    media_type: &'static str,
    digest: String,
    size: u64,
}

impl Blob {
    pub(super) fn path(&self) -> String {
        format!("blobs/sha256/{}", self.digest)
    }

    /// Returns the fields of the OCI descriptor that refers to this blob.
    fn descriptor(&self) -> [(&'static str, Json); 3] {
        let digest = format!("sha256:{}", self.digest);
        [("mediaType", self.media_type.into()), ("digest", digest.into()), ("size", self.size.into())]
    }
}

impl Image {
    /// Returns the files of the image's OCI layout. `parts` is a scratch directory for files that will be copied into
    /// the archive later.
    pub(super) fn layout(&self, parts: &Path, release: &Release) -> Result<Tree> {
        let archive = parts.join("layer.tar");
        self.files.write(&archive, release.epoch)?;
        let labels = self.labels(release)?;
        let mut tree = Tree::default();
        let mut add = |media_type: &'static str, file: &Path| -> Result<Blob> {
            let blob = Blob { media_type, digest: digest(file)?, size: std::fs::metadata(file)?.len() };
            tree.copy(&blob.path(), file, 0o644);
            Ok(blob)
        };
        let write = |name: &str, document: &Json| -> Result<PathBuf> {
            let file = parts.join(name);
            std::fs::write(&file, document.to_string())?;
            Ok(file)
        };
        let config = self.config(&digest(&archive)?, labels.clone(), release)?;
        let config = add(CONFIG, &write("config.json", &config)?)?;
        let compressed = parts.join("layer.tar.gz");
        compress(&archive, &compressed)?;
        let layer = add(LAYER, &compressed)?;
        let manifest = Json::object([
            ("schemaVersion", 2.into()),
            ("mediaType", MANIFEST.into()),
            ("config", Json::object(config.descriptor())),
            ("layers", [Json::object(layer.descriptor())].into_iter().collect()),
            ("annotations", labels),
        ]);
        let manifest = add(MANIFEST, &write("manifest.json", &manifest)?)?;

        let name = self.name;
        let tag = env!("CARGO_PKG_VERSION");
        let [media_type, digest, size] = manifest.descriptor();
        let names = Json::object([
            ("io.containerd.image.name", format!("docker.io/library/{name}:{tag}").into()),
            ("org.opencontainers.image.ref.name", tag.into()),
        ]);
        let platform = Json::object([("architecture", release.architecture.into()), ("os", "linux".into())]);
        let listed = Json::object([media_type, digest, size, ("annotations", names), ("platform", platform)]);
        let index = Json::object([("schemaVersion", 2.into()), ("manifests", [listed].into_iter().collect())]);
        let saved = Json::object([
            ("Config", config.path().into()),
            ("RepoTags", [format!("{name}:{tag}")].into_iter().collect()),
            ("Layers", [layer.path()].into_iter().collect()),
        ]);
        tree.text("oci-layout", Json::object([("imageLayoutVersion", "1.0.0".into())]).to_string());
        tree.text("index.json", index.to_string());
        tree.text("manifest.json", [saved].into_iter().collect::<Json>().to_string());
        Ok(tree)
    }

    /// Returns the OCI labels that registries and tools display for the image.
    fn labels(&self, release: &Release) -> Result<Json> {
        Ok(Json::object([
            ("org.opencontainers.image.created", timestamp(release.epoch)?.into()),
            ("org.opencontainers.image.description", self.description.into()),
            ("org.opencontainers.image.licenses", env!("CARGO_PKG_LICENSE").into()),
            ("org.opencontainers.image.revision", release.commit.as_str().into()),
            ("org.opencontainers.image.title", self.name.into()),
            ("org.opencontainers.image.version", release.version.as_str().into()),
        ]))
    }

    /// Returns the OCI image configuration. `layer` is the digest of the uncompressed layer.
    fn config(&self, layer: &str, labels: Json, release: &Release) -> Result<Json> {
        let created = Json::from(timestamp(release.epoch)?);
        let settings = Json::object([
            // Use numeric IDs, because Kubernetes does not resolve user names from an image.
            ("User", format!("{USER}:{USER}").into()),
            ("Env", self.variables.iter().map(String::as_str).collect()),
            ("Entrypoint", self.entrypoint.iter().map(String::as_str).collect()),
            ("WorkingDir", format!("/{DATA}").into()),
            ("Labels", labels),
        ]);
        let layers = [format!("sha256:{layer}")];
        let root = Json::object([("type", "layers".into()), ("diff_ids", layers.into_iter().collect())]);
        let history = [Json::object([("created", created.clone())])];
        Ok(Json::object([
            ("created", created),
            ("architecture", release.architecture.into()),
            ("os", "linux".into()),
            ("config", settings),
            ("rootfs", root),
            ("history", history.into_iter().collect()),
        ]))
    }
}
