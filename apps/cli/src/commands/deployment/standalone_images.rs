//! Images for a small standalone clean room.

use std::{
    fs,
    path::{Path, PathBuf},
};

use deployment::{
    GenerateInput, GeneratedDeployment, INFRASTRUCTURE_VERSION,
    standalone::{self, Images},
};
use measurement::images::Image;
use serde_json::Value;
use tasks::error::{Result, TaskError, bail, usage};

const MAX_FILES: usize = 1000;

/// Options for a clean room whose programs are measured containers.
#[derive(Debug, clap::Args)]
pub(super) struct OwnImages {
    /// Generate a minimal clean room from the image archives or OCI layouts in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "sidecars", requires_all = ["sidecar_image", "evidence_image"])]
    images: Option<PathBuf>,
    /// The `cgs-sidecar` or `cgs` image, as NAME@sha256:DIGEST
    #[arg(long, value_name = "REFERENCE", requires = "images")]
    sidecar_image: Option<String>,
    /// Image of Microsoft's attestation agent (skr), as NAME@sha256:DIGEST
    #[arg(long, value_name = "REFERENCE", requires = "images")]
    evidence_image: Option<String>,
    /// Minimum version of the Azure infrastructure containers that the host can add (`minimum_svn` in the
    /// infrastructure fragment)
    #[arg(long, value_name = "VERSION", default_value_t = INFRASTRUCTURE_VERSION, requires = "images")]
    infrastructure_svn: u32,
}

impl OwnImages {
    pub(super) fn is_given(&self) -> bool {
        self.images.is_some()
    }

    /// Generates the clean room's deployment from the images in the `--images` directory.
    pub(super) fn generate(&self, order: &GenerateInput<'_>) -> Result<GeneratedDeployment> {
        let directory = self.images.as_deref().unwrap_or(Path::new("."));
        let [sidecar, evidence] =
            [&self.sidecar_image, &self.evidence_image].map(|image| image.as_deref().unwrap_or_default());
        let found = MeasuredImages::read(directory, order.data, [sidecar, evidence])?;
        let images = Images { infrastructure: self.infrastructure_svn, ..found.images() };
        standalone::generate(order, &images).map_err(|why| usage!("{}: {why}", order.contract))
    }
}

pub(super) struct MeasuredImages {
    sidecar: standalone::Image,
    evidence: standalone::Image,
    programs: Vec<standalone::Image>,
}

impl MeasuredImages {
    /// Finds and measures the images of the contract's workloads, the sidecar and the attestation agent.
    pub(super) fn read(directory: &Path, data: &Value, [sidecar, evidence]: [&str; 2]) -> Result<Self> {
        // Search the directory itself as well as its entries, because it may be an OCI image layout.
        let mut files = vec![directory.to_path_buf()];
        for entry in fs::read_dir(directory).map_err(TaskError::file(directory))? {
            files.push(entry.map_err(TaskError::file(directory))?.path());
            if files.len() > MAX_FILES {
                bail!("{} contains more than {MAX_FILES} files", directory.display());
            }
        }
        let programs = standalone::references(data).map_err(TaskError::usage)?;
        let programs = programs.iter().map(|reference| find(&files, reference)).collect::<Result<_, _>>()?;
        Ok(Self { sidecar: find(&files, sidecar)?, evidence: find(&files, evidence)?, programs })
    }

    pub(super) fn images(&self) -> Images<'_> {
        Images {
            sidecar: &self.sidecar,
            evidence: &self.evidence,
            programs: &self.programs,
            infrastructure: INFRASTRUCTURE_VERSION,
        }
    }
}

/// Finds an image by the digest in its reference, and measures it.
fn find(files: &[PathBuf], reference: &str) -> Result<standalone::Image> {
    if !reference.contains("@sha256:") {
        bail!("the image reference {reference:?} has no digest; expected NAME@sha256:DIGEST");
    }
    // Ignore files that cannot be read as image archives or layouts.
    let file = files.iter().find(|file| Image::is_in(file, reference).unwrap_or(false));
    let file = file.ok_or_else(|| {
        usage!(
            "the image {reference} was not found in the directory. To download it, run: skopeo copy \
             --preserve-digests docker://{reference} oci-archive:DIR/NAME.tar"
        )
    })?;
    let image = Image::read(file, Some(reference));
    let image = image.map_err(|why| usage!("{}: {why}", file.display()))?;
    Ok(standalone::Image {
        reference: reference.to_owned(),
        layers: image.root_hashes(),
        command: image.config.command(),
        variables: image.config.env,
        working_dir: image.config.working_dir,
        user: image.config.user,
        stop_signal: image.config.stop_signal,
    })
}
