//! Images whose digests and layers are known without pulling them: the images published with each cgs version, and the
//! attestation agent from an Azure Clean Room release.

use std::sync::LazyLock;

use client::protection::InstalledImages;
use protocol::JsonFields as _;
use serde::Deserialize;
use serde_json::Value;

use super::Workload;
use crate::{
    Release,
    finding::quote,
    standalone::{EVIDENCE, Image},
    template::digest,
};

/// The images published with a cgs version, as measured by `cargo xtask dist`. The file that lists them cannot be part
/// of these images, because it contains their digests.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReleaseImages {
    pub version: String,
    query_engine: MeasuredImage,
    /// The job runner's image, or the reason why this version has none.
    job_runner: Result<MeasuredImage, String>,
    /// The image that runs `cgs sidecar`.
    sidecar: MeasuredImage,
    /// Name of the sidecar's image in `images.json` and in registries: `cgs-sidecar`, or `cgs` if the version has no
    /// separate sidecar image.
    sidecar_name: &'static str,
}

/// An image description in the format of `cgs deployment layers --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MeasuredImage {
    digests: Vec<String>,
    layers: Vec<String>,
    command: Vec<String>,
    variables: Vec<String>,
    working_dir: String,
    user: String,
}

impl MeasuredImage {
    /// Reads the image called `name` from a parsed `images.json`.
    pub(crate) fn from_images_file(document: &Value, name: &str) -> Result<Self, String> {
        let image = document.get("images").and_then(|images| images.get(name));
        let image = image.ok_or_else(|| format!("the image {name} is missing"))?;
        let image = Self::deserialize(image).map_err(|why| format!("invalid image {name}: {why}"))?;
        if image.digests.is_empty() || image.layers.is_empty() {
            return Err(format!("the image {name} has no digest or no layers"));
        }
        Ok(image)
    }

    /// Rejects an image whose processes could open `/dev/sev-guest`.
    fn require_unprivileged_user(self) -> Result<Self, String> {
        let user = self.user.split(':').next().unwrap_or_default();
        if user.parse::<u32>().is_ok_and(|id| id != 0) {
            Ok(self)
        } else {
            Err(format!("its image must run as an unprivileged user, not as {}", quote(&self.user)))
        }
    }

    /// Returns the image with a digest-pinned reference to `name` in `registry`.
    fn in_registry(&self, registry: &str, name: &str) -> Image {
        self.named(&format!("{}/{name}", registry.trim_end_matches('/')))
    }

    /// Returns the image with a digest-pinned reference to `name`.
    pub(crate) fn named(&self, name: &str) -> Image {
        let digest = self.digests.first().map(String::as_str).unwrap_or_default();
        self.with_reference(&format!("{name}@{digest}"))
    }

    fn with_reference(&self, reference: &str) -> Image {
        Image {
            reference: reference.to_owned(),
            layers: self.layers.clone(),
            command: self.command.clone(),
            variables: self.variables.clone(),
            working_dir: self.working_dir.clone(),
            user: self.user.clone(),
            stop_signal: String::new(),
        }
    }

    fn matches_reference(&self, reference: &str) -> bool {
        let named = digest(reference).map(|digits| format!("sha256:{digits}"));
        named.is_some_and(|named| self.digests.contains(&named))
    }
}

impl ReleaseImages {
    /// Parses the contents of `images.json`.
    ///
    /// # Errors
    /// Returns a message that says what is missing or invalid.
    pub fn read(text: &str) -> Result<Self, String> {
        let (version, document) = parse_images_file(text)?;
        // Versions of cgs that publish no `cgs-sidecar` image run the sidecar from the full `cgs` image.
        let sidecar_name = match document.pointer("/images/cgs-sidecar") {
            Some(_) => "cgs-sidecar",
            None => "cgs",
        };
        Ok(Self {
            version,
            query_engine: MeasuredImage::from_images_file(&document, Workload::QueryEngine.name())?,
            job_runner: MeasuredImage::from_images_file(&document, Workload::JobRunner.name())
                .and_then(MeasuredImage::require_unprivileged_user),
            sidecar: MeasuredImage::from_images_file(&document, sidecar_name)?,
            sidecar_name,
        })
    }

    /// Returns the images for the installed cgs version. Packaged builds include this information, but development
    /// builds do not.
    pub fn installed() -> Option<&'static Self> {
        static IMAGES: LazyLock<Option<ReleaseImages>> =
            LazyLock::new(|| ReleaseImages::read(&installed_images_file()?).ok());
        IMAGES.as_ref()
    }

    /// Returns whether the sidecar has `--strict`, which cgs 0.2.0 introduced.
    pub(super) fn has_strict_sidecar(&self) -> bool {
        !self.version.starts_with("0.1.")
    }

    fn program(&self, workload: Workload) -> Result<&MeasuredImage, String> {
        match workload {
            Workload::QueryEngine => Ok(&self.query_engine),
            Workload::JobRunner => {
                let image = self.job_runner.as_ref();
                image.map_err(|why| format!("cannot use the job runner of cgs {}: {why}", self.version))
            }
        }
    }

    /// Returns the workload and sidecar images, with references to `registry`.
    pub(super) fn in_registry(&self, workload: Workload, registry: &str) -> Result<[Image; 2], String> {
        Ok([
            self.program(workload)?.in_registry(registry, workload.name()),
            self.sidecar.in_registry(registry, self.sidecar_name),
        ])
    }

    /// Returns the workload and sidecar images under the references that a template uses. Returns `None` if either
    /// reference does not belong to this cgs version.
    pub(crate) fn resolve_references(&self, workload: Workload, program: &str, sidecar: &str) -> Option<[Image; 2]> {
        let image = self.program(workload).ok()?;
        let is_same = image.matches_reference(program) && self.sidecar.matches_reference(sidecar);
        is_same.then(|| [image.with_reference(program), self.sidecar.with_reference(sidecar)])
    }
}

/// Parses the contents of `images.json`, and returns the cgs version together with the document.
pub(crate) fn parse_images_file(text: &str) -> Result<(String, Value), String> {
    let document: Value = strict_input::json::from_unique_json(text.as_bytes()).map_err(|why| why.to_string())?;
    let version = document.text("version");
    Ok((version.ok_or("the version is missing")?.to_owned(), document))
}

/// Returns the contents of the `images.json` that was installed with this binary, if there is one.
pub(crate) fn installed_images_file() -> Option<String> {
    InstalledImages::read().map(|file| file.text)
}

/// Returns the attestation agent image from an Azure Clean Room release, whose files list the image's layers.
pub(crate) fn evidence(release: &Release) -> Result<Image, String> {
    let sidecar = release.sidecar(EVIDENCE)?;
    let reference = format!("{}/{EVIDENCE}@{}", release.registry, sidecar.digest);
    Ok(image_from_policy_entry(sidecar.entry()?, reference))
}

/// Builds an image description from a container policy entry.
pub(crate) fn image_from_policy_entry(entry: &Value, reference: String) -> Image {
    let texts = |name: &str| -> Vec<String> {
        let values = entry.list(name).iter();
        values.filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let rules = entry.list("env_rules").iter();
    let fixed = rules.filter(|rule| rule.get("strategy").is_some_and(|strategy| strategy == "string"));
    let variables = fixed.filter_map(|rule| rule.text("pattern"));
    let text = |path: &str| entry.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
    Image {
        reference,
        layers: texts("layers"),
        command: texts("command"),
        // Omit `TERM` from the image's variables. The policy entry lists it because it is set for every container, not
        // because the image sets it.
        variables: variables.filter(|variable| !variable.starts_with("TERM=")).map(str::to_owned).collect(),
        working_dir: text("/working_dir"),
        user: text("/user/user_idname/pattern"),
        stop_signal: String::new(),
    }
}
