//! Images whose digests and layers are known without having them: those of a release of `cgs`, and the agent for evidence of a release
//! of Azure's clean rooms.

use std::{fs::File, io::Read as _, path::Path, sync::LazyLock};

use serde::Deserialize;
use serde_json::Value;

use super::PROGRAM;
use crate::{
    Release,
    standalone::{EVIDENCE, Image},
    template::digest,
};

/// The file of the installed release, from the directory of its programs.
const INSTALLED: &str = "../share/cgs/images.json";

const MAX_BYTES: u64 = 1 << 20;

/// The images of a release of `cgs`, as `cargo xtask dist` measures them. No image has this file, since it has their digests.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReleaseImages {
    /// Version of the release.
    pub version: String,
    /// The image of the program that answers questions.
    pub(super) program: Measured,
    /// The image that runs `cgs sidecar`.
    pub(super) sidecar: Measured,
    /// The name of that image in the file and in registries.
    pub(super) sidecar_name: &'static str,
}

/// An image in the form of `cgs deployment layers --output json`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Measured {
    digests: Vec<String>,
    layers: Vec<String>,
    command: Vec<String>,
    variables: Vec<String>,
    working_dir: String,
    user: String,
}

impl Measured {
    /// Returns the image as it is in a registry.
    pub(super) fn at(&self, registry: &str, name: &str) -> Image {
        let digest = self.digests.first().map(String::as_str).unwrap_or_default();
        self.called(&format!("{}/{name}@{digest}", registry.trim_end_matches('/')))
    }

    fn called(&self, reference: &str) -> Image {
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

    fn is_called(&self, reference: &str) -> bool {
        let named = digest(reference).map(|digits| format!("sha256:{digits}"));
        named.is_some_and(|named| self.digests.contains(&named))
    }
}

impl ReleaseImages {
    /// Reads the file of a release.
    ///
    /// # Errors
    /// A text that says what is missing in it.
    pub fn read(text: &str) -> Result<Self, String> {
        let document: Value = strict_input::json::from_unique_json(text.as_bytes()).map_err(|why| why.to_string())?;
        let version = document.get("version").and_then(Value::as_str);
        let image = |name: &str| {
            let image = document.get("images").and_then(|images| images.get(name));
            let image = image.ok_or_else(|| format!("the image {name} is missing"))?;
            let image = Measured::deserialize(image).map_err(|why| format!("invalid image {name}: {why}"))?;
            if image.digests.is_empty() || image.layers.is_empty() {
                return Err(format!("the image {name} has no digest or no layers"));
            }
            Ok(image)
        };
        // Releases without a separate sidecar image run the sidecar from the full image.
        let sidecar_name = match document.pointer("/images/cgs-sidecar") {
            Some(_) => "cgs-sidecar",
            None => "cgs",
        };
        Ok(Self {
            version: version.ok_or("the version is missing")?.to_owned(),
            program: image(PROGRAM)?,
            sidecar: image(sidecar_name)?,
            sidecar_name,
        })
    }

    /// Returns the images of the release that this program was installed with. Packages have them, development builds do not.
    #[must_use]
    pub fn installed() -> Option<&'static Self> {
        static IMAGES: LazyLock<Option<ReleaseImages>> = LazyLock::new(|| {
            let program = std::env::current_exe().ok()?;
            ReleaseImages::in_file(&program.parent()?.join(INSTALLED)).ok()
        });
        IMAGES.as_ref()
    }

    fn in_file(path: &Path) -> Result<Self, String> {
        let mut text = String::new();
        let file = File::open(path).and_then(|file| file.take(MAX_BYTES).read_to_string(&mut text));
        file.map_err(|why| why.to_string())?;
        Self::read(&text)
    }

    /// Returns the images by the names that a template gives them: the program, then the sidecar. `None` if one of them is not of this
    /// release.
    pub(crate) fn called(&self, program: &str, sidecar: &str) -> Option<[Image; 2]> {
        let is_same = self.program.is_called(program) && self.sidecar.is_called(sidecar);
        is_same.then(|| [self.program.called(program), self.sidecar.called(sidecar)])
    }
}

/// Returns the agent for evidence of a release of Azure's clean rooms, whose files name its layers.
pub(crate) fn evidence(release: &Release) -> Result<Image, String> {
    let sidecar = release.sidecar(EVIDENCE)?;
    let reference = format!("{}/{EVIDENCE}@{}", release.registry, sidecar.digest);
    Ok(in_entry(sidecar.entry()?, reference))
}

/// Returns the image that an entry of a container policy describes.
pub(crate) fn in_entry(entry: &Value, reference: String) -> Image {
    let texts = |name: &str| -> Vec<String> {
        let values = entry.get(name).and_then(Value::as_array).into_iter().flatten();
        values.filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let rules = entry.get("env_rules").and_then(Value::as_array).into_iter().flatten();
    let fixed = rules.filter(|rule| rule.get("strategy").is_some_and(|strategy| strategy == "string"));
    let variables = fixed.filter_map(|rule| rule.get("pattern")?.as_str());
    let text = |path: &str| {
        entry
            .pointer(path)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    Image {
        reference,
        layers: texts("layers"),
        command: texts("command"),
        // Every container gets this one.
        variables: variables
            .filter(|variable| !variable.starts_with("TERM="))
            .map(str::to_owned)
            .collect(),
        working_dir: text("/working_dir"),
        user: text("/user/user_idname/pattern"),
        stop_signal: String::new(),
    }
}
