//! Writes the software bill of materials (SBOM) in CycloneDX 1.6 format. It lists the crates, the libraries bundled in
//! them, and the packages in the images.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    Release, bundled, digest,
    image::{Image, Wheel},
    libraries::Package,
    read_text, write_json,
};
use crate::{
    Result,
    binaries::{Binary, Dependency},
    places::repository,
};

/// The binary's `bom-ref` in the SBOM.
const BINARY: &str = "cgs";

/// The crates of the mimalloc allocator. Release builds use jemalloc instead, so the SBOM omits these crates.
const UNUSED_ALLOCATOR_CRATES: [&str; 2] = ["mimalloc", "libmimalloc-sys"];

/// The dependency graph, which maps each component's `bom-ref` to the references of its dependencies.
type Graph = BTreeMap<String, BTreeSet<String>>;

#[derive(Default, Serialize)]
pub(super) struct Component {
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(rename = "bom-ref")]
    reference: String,
    name: String,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hashes: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    licenses: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    purl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", rename = "externalReferences")]
    references: Option<Value>,
}

impl Component {
    /// Describes a library. Its package URL, which is also its `bom-ref`, consists of `origin` and the version.
    /// `licence` is an SPDX expression, or empty if it is unknown.
    pub(super) fn library(origin: &str, name: &str, version: &str, licence: &str) -> Self {
        let url = package_url(origin, version);
        // Older crates separate alternatives with a slash instead of `OR`.
        let licenses = (!licence.is_empty()).then(|| json!([{ "expression": licence.replace('/', " OR ") }]));
        let (name, version) = (name.into(), version.into());
        Self { kind: "library", reference: url.clone(), name, version, licenses, purl: Some(url), ..Self::default() }
    }

    fn from_binary(binary: Binary, digest: &str, release: &Release) -> Self {
        let name = binary.name();
        Self {
            kind: "application",
            description: Some(binary.description().into()),
            hashes: sha256(digest),
            ..Self::library(&format!("pkg:generic/{name}@"), name, &release.version, env!("CARGO_PKG_LICENSE"))
        }
    }

    fn from_crate(Dependency { name, version, licence, repository, .. }: &Dependency, lock: &LockFile) -> Self {
        Self {
            hashes: lock.checksum(name, version).and_then(sha256),
            references: (!repository.is_empty()).then(|| json!([{ "type": "vcs", "url": repository }])),
            ..Self::library(&format!("pkg:cargo/{name}@"), name, version, licence)
        }
    }

    fn from_package(Package { name, version, architecture, distribution: (id, release), .. }: &Package) -> Self {
        let licence = match name.as_str() {
            "libc6" => "LGPL-2.1-or-later",
            "libgcc-s1" => "GPL-3.0-or-later WITH GCC-exception-3.1",
            "ca-certificates" => "MPL-2.0",
            name if name.starts_with("linux-image-") => "GPL-2.0-only WITH Linux-syscall-note",
            _ => "",
        };
        let library = Self::library(&format!("pkg:deb/{id}/{name}@"), name, version, licence);
        let url = format!("{}?arch={architecture}&distro={id}-{release}", library.reference);
        Self { reference: url.clone(), purl: Some(url), ..library }
    }

    fn from_wheel(Wheel { name, version, digest }: &Wheel) -> Self {
        let licence = match name.as_str() {
            "duckdb" | "opendp" | "deprecated" => "MIT",
            "pyspark" => "Apache-2.0",
            "wrapt" => "BSD-2-Clause",
            _ => "",
        };
        Self { hashes: sha256(digest), ..Self::library(&format!("pkg:pypi/{name}@"), name, version, licence) }
    }
}

/// The content of `Cargo.lock`. `cargo metadata` does not report the checksums.
#[derive(Deserialize)]
struct LockFile {
    package: Vec<LockedPackage>,
}

#[derive(Deserialize)]
struct LockedPackage {
    name: String,
    version: String,
    checksum: Option<String>,
}

impl LockFile {
    fn checksum(&self, name: &str, version: &str) -> Option<&str> {
        self.package.iter().find(|package| package.name == name && package.version == version)?.checksum.as_deref()
    }
}

/// Writes the bill of materials of a binary, and of the given images.
pub(super) fn write(kind: Binary, binary: &Path, images: &[Image], to: &Path, release: &Release) -> Result<()> {
    let (crates, mut graph) = crates(kind)?;
    let lock = toml::from_str(&read_text("Cargo.lock")?)?;
    let mut components = Vec::from_iter(crates.values().map(|krate| Component::from_crate(krate, &lock)));
    let mut add_library = |user: &str, library: Component| {
        graph.entry(user.into()).or_default().insert(library.reference.clone());
        components.push(library);
    };
    for library in bundled::in_binary(kind)? {
        add_library(BINARY, library);
    }
    for (url, krate) in &crates {
        if let Some(library) = bundled::in_crate(krate)? {
            add_library(url, library);
        }
    }
    // Deduplicate packages, because one package can be in several images.
    let mut in_images = BTreeMap::new();
    for image in images {
        let reference = format!("image of {}", image.name);
        let used = graph.entry(reference.clone()).or_default();
        let mut parts = Vec::from_iter(image.packages.iter().map(Component::from_package));
        parts.extend(image.wheels.iter().map(Component::from_wheel));
        for (program, digest) in &image.programs {
            if *program == kind {
                used.insert(BINARY.into());
            } else {
                // The other binary's crates are listed in its own bill of materials.
                parts.push(Component::from_binary(*program, digest, release));
            }
        }
        for part in parts {
            used.insert(part.reference.clone());
            in_images.insert(part.reference.clone(), part);
        }
        let (kind, label) =
            if kind == Binary::Init { ("operating-system", "Guest image") } else { ("container", "Container image") };
        let (name, version) = (image.name.into(), release.version.clone());
        let description = Some(format!("{label}: {}", image.description));
        components.push(Component { kind, reference, name, version, description, ..Component::default() });
    }
    components.extend(in_images.into_values());
    let subject = Component { reference: BINARY.into(), ..Component::from_binary(kind, &digest(binary)?, release) };
    let metadata = json!({ "timestamp": release.timestamp, "component": subject });
    let graph = Value::from_iter(graph.iter().map(|(user, used)| json!({ "ref": user, "dependsOn": used })));
    // Derive the serial number from the content, so that the SBOM is reproducible.
    fs::write(to, json!({ "metadata": metadata, "components": components, "dependencies": graph }).to_string())?;
    let document = json!({
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": serial_number(&digest(to)?),
        "version": 1,
        "metadata": metadata,
        "components": components,
        "dependencies": graph,
    });
    write_json(to, &document)
}

/// Returns the registry crates that a binary links, keyed by package URL, and their dependency graph.
pub(super) fn crates(binary: Binary) -> Result<(BTreeMap<String, Dependency>, Graph)> {
    Ok(parse_tree(&binary.tree(&["--prefix=depth"])?, &repository()))
}

/// Parses `cargo tree` output whose lines start with their depth. The crates below `root` count as part of the binary.
fn parse_tree(tree: &str, root: &Path) -> (BTreeMap<String, Dependency>, Graph) {
    let mut crates = BTreeMap::new();
    let mut graph = Graph::new();
    // The `bom-ref` of each ancestor of the current line's package.
    let mut above: Vec<String> = Vec::new();
    for (depth, line) in tree.lines().filter_map(|line| line.split_once(' ')) {
        above.truncate(depth.parse().unwrap_or_default());
        let Some(krate) = Dependency::parse(line, root).filter(|krate| krate.directory.is_none()) else {
            above.push(BINARY.into());
            continue;
        };
        let url = package_url(&format!("pkg:cargo/{}@", krate.name), &krate.version);
        if !UNUSED_ALLOCATOR_CRATES.contains(&krate.name.as_str()) {
            graph.entry(above.last().map_or(BINARY, String::as_str).into()).or_default().insert(url.clone());
            crates.insert(url.clone(), krate);
        }
        above.push(url);
    }
    (crates, graph)
}

fn sha256(digest: &str) -> Option<Value> {
    Some(json!([{ "alg": "SHA-256", "content": digest }]))
}

/// Appends a percent-encoded version to the start of a package URL.
fn package_url(origin: &str, version: &str) -> String {
    origin.to_owned() + &version.replace('+', "%2B").replace(':', "%3A")
}

/// Derives a version 8 UUID from a digest.
fn serial_number(digest: &str) -> String {
    let part = |start: usize, end: usize| digest.get(start..end).unwrap_or_default();
    format!("urn:uuid:{}-{}-8{}-8{}-{}", part(0, 8), part(8, 12), part(13, 16), part(17, 20), part(20, 32))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::{
        image, output,
        testing::{program, sample_release},
    };

    const TREE: &str = "0 cgs v0.1.0 (/src/crates/cgs)||MIT|
1 node v0.1.0 (/src/crates/node)||MIT|
2 hyper v1.2.3|http1|MIT|https://example.com/hyper
3 bytes v1.0.0||MIT/Apache-2.0|
1 bytes v1.0.0||MIT/Apache-2.0| (*)
1 mimalloc v0.1.0||MIT|
2 libmimalloc-sys v0.1.0||MIT|";

    #[test]
    fn workspace_crates_are_merged_into_binary_component() {
        let (crates, graph) = parse_tree(TREE, Path::new("/src"));
        assert_eq!(crates.keys().collect::<Vec<_>>(), ["pkg:cargo/bytes@1.0.0", "pkg:cargo/hyper@1.2.3"]);
        assert_eq!(Vec::from_iter(&graph[BINARY]), ["pkg:cargo/bytes@1.0.0", "pkg:cargo/hyper@1.2.3"]);
        assert_eq!(Vec::from_iter(&graph["pkg:cargo/hyper@1.2.3"]), ["pkg:cargo/bytes@1.0.0"]);
    }

    #[test]
    fn checksums_are_read_from_lock_file() {
        let lock =
            "package = [{ name = 'a', version = '1.0.0', checksum = '00ff' }, { name = 'own', version = '1.0.0' }]";
        let lock: LockFile = toml::from_str(lock).unwrap();
        assert_eq!(["a", "own"].map(|name| lock.checksum(name, "1.0.0")), [Some("00ff"), None]);
    }

    /// Guards against a bundled C library being missing from the SBOM.
    #[test]
    #[ignore = "needs cargo fetch"]
    fn native_libraries_are_listed() {
        let (crates, _) = crates(Binary::Full).unwrap();
        assert!(crates.len() > 100, "{}", crates.len());
        // These crates contain only bindings, and bundle no library.
        let bindings = ["cryptoki-sys", "dirs-sys", "linux-raw-sys"];
        let is_unlisted =
            |krate: &&Dependency| krate.name.ends_with("-sys") && bundled::in_crate(krate).unwrap().is_none();
        let unlisted = BTreeSet::from_iter(crates.values().filter(is_unlisted).map(|krate| krate.name.as_str()));
        assert_eq!(unlisted, bindings.into());
    }

    #[test]
    #[ignore = "needs CGS_PYTHON, ca-certificates"]
    fn sbom_is_valid_cyclonedx() {
        let binary = std::env::current_exe().unwrap();
        let release = sample_release();
        let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let mut image = image::service::image(Binary::Full, &binary).unwrap();
        image.wheels.push(Wheel { name: "duckdb".into(), version: "2.0.1".into(), digest: digest(&binary).unwrap() });
        let images = [image];
        write(Binary::Full, &binary, &images, &file, &release).unwrap();
        let text = read_text(&file).unwrap();
        write(Binary::Full, &binary, &images, &file, &release).unwrap();
        assert_eq!(text, read_text(&file).unwrap());
        for name in [
            "pkg:github/aws/aws-lc@v",
            "pkg:deb/debian/libc6@",
            "pkg:pypi/duckdb@2.0.1",
            &release.timestamp,
            &digest(&binary).unwrap(),
        ] {
            assert!(text.contains(name), "{name}");
        }
        let python = program("CGS_PYTHON");
        assert_eq!(output!("{python} -c {VALIDATE} {file}").unwrap(), "None");
    }

    /// A Python script that validates the SBOM. It checks only one component of each shape and licence, because
    /// validating all of them takes 30 seconds.
    const VALIDATE: &str = "import json, sys\n\
from cyclonedx.schema import SchemaVersion\n\
from cyclonedx.validation.json import JsonStrictValidator\n\
document = json.load(open(sys.argv[1]))\n\
forms = {json.dumps([sorted(one), one['type'], one.get('licenses')]): one for one in document['components']}\n\
document['components'] = list(forms.values())\n\
print(JsonStrictValidator(SchemaVersion.V1_6).validate_str(json.dumps(document)))";
}
