//! Finds the manifest of an image.

use std::collections::HashMap;

use serde::Deserialize;

use super::{Store, parse};
use crate::images::{Error, Result, shown};

/// Maximum depth of lists of manifests.
const MAX_DEPTH: usize = 4;
/// Maximum number of manifests in a file.
const MAX_MANIFESTS: usize = 1000;
/// Number of names that an error text shows.
const SHOWN_NAMES: usize = 10;

/// The files of an image.
pub(super) struct Choice {
    pub(super) config: String,
    pub(super) layers: Vec<String>,
    pub(super) digests: Vec<String>,
    pub(super) names: Vec<String>,
}

/// A list of manifests, or a manifest.
#[derive(Deserialize)]
struct Document {
    #[serde(default)]
    manifests: Option<Vec<Descriptor>>,
    #[serde(default)]
    config: Option<Descriptor>,
    #[serde(default)]
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize, Clone)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    digest: String,
    #[serde(default)]
    media_type: Option<String>,
    #[serde(default)]
    platform: Option<Platform>,
    #[serde(default)]
    annotations: Option<HashMap<String, String>>,
}

#[derive(Deserialize, Clone)]
struct Platform {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
}

/// An image in `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

impl Choice {
    pub(super) fn of(store: &Store, name: Option<&str>) -> Result<Self> {
        Self::choose(Self::all(store)?, name)
    }

    /// Returns all images for this platform.
    ///
    /// Archives of `docker save` have them in `manifest.json` and, since Docker 25, in `index.json` as well. The second lacks images
    /// that were saved by their digest, and the manifests of Docker 25.0.0 lack the layers.
    pub(super) fn all(store: &Store) -> Result<Vec<Self>> {
        if !store.has("index.json") && !store.has("manifest.json") {
            let why = "neither index.json nor manifest.json was found. Create an image archive with docker save or \
                 skopeo copy";
            return Err(Error::image("the archive", why));
        }
        let mut images = if store.has("index.json") {
            listed(store)?
        } else {
            Vec::new()
        };
        if !store.has("manifest.json") {
            return Ok(images);
        }
        let saved: Vec<Saved> = parse(&store.text("manifest.json")?, "manifest.json")?;
        for saved in saved.into_iter().map(Self::from) {
            match images.iter_mut().find(|image| image.config == saved.config) {
                Some(known) => known.complete(saved),
                // An image for another platform is an error where it is the only one, which tells the caller more.
                None if store.has("index.json") && !is_for_this_platform(store, &saved.config)? => {}
                None => images.push(saved),
            }
        }
        Ok(images)
    }

    /// Adds what only `manifest.json` says: the short names of Docker, and sometimes the layers.
    fn complete(&mut self, saved: Self) {
        if self.layers.is_empty() {
            self.layers = saved.layers;
        }
        let new: Vec<String> = saved
            .names
            .into_iter()
            .filter(|name| !self.names.contains(name))
            .collect();
        self.names.extend(new);
    }

    fn choose(mut images: Vec<Self>, name: Option<&str>) -> Result<Self> {
        let known: Vec<String> = images.iter().map(Self::label).take(SHOWN_NAMES).collect();
        let known = known.join(", ");
        if let Some(name) = name {
            images.retain(|image| image.is_called(name));
        }
        match (images.pop(), images.is_empty(), name) {
            (Some(image), true, _) => Ok(image),
            (Some(_), false, _) => Err(Error::image(
                "the archive",
                format!("several images were found. Specify one of them ({known})"),
            )),
            (None, _, Some(name)) if !known.is_empty() => {
                let name = shown(name.as_bytes());
                Err(Error::image(
                    "the archive",
                    format!("no image {name} was found for linux on amd64. Available images: {known}"),
                ))
            }
            (None, ..) => Err(Error::image("the archive", "no image was found for linux on amd64")),
        }
    }

    /// Whether a name, a digest, or the digest in a reference is that of the image.
    pub(super) fn is_called(&self, name: &str) -> bool {
        let digest = name.rsplit_once('@').map_or(name, |(_, digest)| digest);
        self.digests.iter().any(|own| own == digest) || self.names.iter().any(|own| own == name)
    }

    fn label(&self) -> String {
        let label = self.names.first().or(self.digests.first()).unwrap_or(&self.config);
        shown(label.as_bytes())
    }
}

impl From<Saved> for Choice {
    fn from(saved: Saved) -> Self {
        let Saved {
            config,
            repo_tags,
            layers,
        } = saved;
        Self {
            config,
            layers,
            digests: Vec::new(),
            names: repo_tags.unwrap_or_default(),
        }
    }
}

/// Returns whether the configuration of an image is for Linux on AMD64.
fn is_for_this_platform(store: &Store, config: &str) -> Result<bool> {
    let platform: Platform = parse(&store.text(config)?, config)?;
    Ok(platform.is_this())
}

/// Returns the images of an OCI layout that run on Linux and AMD64.
fn listed(store: &Store) -> Result<Vec<Choice>> {
    let index: Document = parse(&store.text("index.json")?, "index.json")?;
    let mut waiting: Vec<(Descriptor, Vec<String>, Vec<String>)> = index
        .manifests
        .unwrap_or_default()
        .into_iter()
        .map(|one| (one, Vec::new(), Vec::new()))
        .collect();
    let mut images: Vec<Choice> = Vec::new();
    let mut seen = 0;
    while let Some((descriptor, mut digests, mut names)) = waiting.pop() {
        seen += 1;
        if seen > MAX_MANIFESTS || digests.len() >= MAX_DEPTH {
            return Err(Error::image("index.json", "too many manifests"));
        }
        if !descriptor.may_run() {
            continue;
        }
        let file = blob(&descriptor.digest)?;
        let document: Document = parse(&store.text(&file)?, &file)?;
        digests.insert(0, descriptor.digest.clone());
        names.extend(descriptor.names());
        if let Some(manifests) = document.manifests {
            waiting.extend(manifests.into_iter().map(|one| (one, digests.clone(), names.clone())));
        } else if let Some(config) = document.config {
            if !config.is_of_image() {
                continue;
            }
            let layers = document.layers.unwrap_or_default();
            let layers = layers.iter().map(|layer| blob(&layer.digest)).collect::<Result<_>>()?;
            match images.iter_mut().find(|image| image.digests.first() == digests.first()) {
                // The same image by another name.
                Some(known) => known.names.append(&mut names),
                None => images.push(Choice {
                    config: blob(&config.digest)?,
                    layers,
                    digests,
                    names,
                }),
            }
        } else {
            return Err(Error::image(file, "expected an image manifest or a manifest list"));
        }
    }
    Ok(images)
}

impl Platform {
    fn is_this(&self) -> bool {
        (self.os.as_str(), self.architecture.as_str()) == ("linux", "amd64")
    }
}

impl Descriptor {
    /// Whether it can be an image for this platform. Attestations have the platform `unknown`, which some tools leave out.
    fn may_run(&self) -> bool {
        let is_about_another = self
            .annotations
            .iter()
            .flatten()
            .any(|(key, _)| key == "vnd.docker.reference.type");
        !is_about_another && self.platform.as_ref().is_none_or(Platform::is_this)
    }

    /// Whether it is the configuration of an image. Signatures and lists of components have other ones.
    fn is_of_image(&self) -> bool {
        const KNOWN: [&str; 2] = [
            "application/vnd.oci.image.config.v1+json",
            "application/vnd.docker.container.image.v1+json",
        ];
        self.media_type.as_deref().is_none_or(|kind| KNOWN.contains(&kind))
    }

    fn names(&self) -> Vec<String> {
        let annotations = self.annotations.iter().flatten();
        let is_name = |key: &str| matches!(key, "org.opencontainers.image.ref.name" | "io.containerd.image.name");
        let mut names: Vec<String> = annotations
            .filter(|(key, _)| is_name(key))
            .map(|(_, name)| name.clone())
            .collect();
        // The longer one is the whole reference.
        names.sort_by_key(|name| std::cmp::Reverse(name.len()));
        names
    }
}

/// Returns the file with a digest.
fn blob(digest: &str) -> Result<String> {
    let hex = digest.strip_prefix("sha256:").filter(|hex| crypto::is_sha256(hex));
    let hex = hex.ok_or_else(|| Error::image(shown(digest.as_bytes()), "not a SHA-256 digest"))?;
    Ok(format!("blobs/sha256/{hex}"))
}
