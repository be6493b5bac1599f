//! Writes the software bill of materials (SBOM) in CycloneDX 1.6 format. It lists the crates, the libraries bundled in
//! them, and the packages in the images.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{
    Release, bundled, digest,
    image::{Image, Wheel},
    json::{Json, timestamp},
    libraries::Package,
};
use crate::{Result, binaries::Binary, places::repository};

/// The binary's `bom-ref` in the SBOM.
const BINARY: &str = "cgs";

/// The crates of the mimalloc allocator. Release builds use jemalloc instead, so the SBOM omits these crates.
const UNUSED_ALLOCATOR_CRATES: [&str; 2] = ["mimalloc", "libmimalloc-sys"];

/// The dependency graph, which maps each component's `bom-ref` to the references of its dependencies.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// A crate from a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) licence: String,
    repository: String,
}

impl Crate {
    /// Returns the package URL, which also serves as the crate's `bom-ref`.
    pub(super) fn url(&self) -> String {
        format!("pkg:cargo/{}@{}", self.name, encoded(&self.version))
    }

    fn component(&self, checksums: &BTreeMap<(String, String), String>) -> Json {
        let Self { name, version, licence, repository } = self;
        let mut members = vec![
            ("type", Json::from("library")),
            ("bom-ref", self.url().into()),
            ("name", name.as_str().into()),
            ("version", version.as_str().into()),
        ];
        members.extend(checksums.get(&(name.clone(), version.clone())).map(|checksum| ("hashes", sha256(checksum))));
        members.extend((!licence.is_empty()).then(|| ("licenses", licences(licence))));
        members.push(("purl", self.url().into()));
        let source = Json::object([("type", "vcs".into()), ("url", repository.as_str().into())]);
        members.extend((!repository.is_empty()).then(|| ("externalReferences", [source].into_iter().collect())));
        Json::object(members)
    }
}

/// Writes the bill of materials of a binary, and of the given images.
pub(super) fn write(kind: Binary, binary: &Path, images: &[Image], to: &Path, release: &Release) -> Result<()> {
    let (crates, mut graph) = crates(&tree(kind)?);
    let checksums = checksums(&std::fs::read_to_string(repository().join("Cargo.lock"))?);
    let mut components: Vec<Json> = crates.values().map(|krate| krate.component(&checksums)).collect();
    for (user, library) in bundled::all(kind, crates.values())? {
        graph.entry(user.map_or_else(|| BINARY.to_owned(), Crate::url)).or_default().insert(library.url());
        components.push(library.component());
    }
    // Deduplicate packages, because one package can be in several images.
    let mut in_images = BTreeMap::new();
    for image in images {
        let reference = format!("image of {}", image.name);
        let used = graph.entry(reference.clone()).or_default();
        for (program, digest) in &image.programs {
            if *program == kind {
                used.insert(BINARY.to_owned());
            } else {
                // The other binary's crates are listed in its own bill of materials.
                let url = binary_url(*program, release);
                in_images.insert(url.clone(), binary_component(*program, &url, digest, release));
                used.insert(url);
            }
        }
        let packages = image.packages.iter().map(|package| (package_url(package), package_component(package)));
        let wheels = image.wheels.iter().map(|wheel| (wheel_url(wheel), wheel_component(wheel)));
        for (url, component) in packages.chain(wheels) {
            used.insert(url.clone());
            in_images.insert(url, component);
        }
        let (component_type, label) = match kind {
            Binary::Init => ("operating-system", "Guest image"),
            Binary::Full | Binary::Node | Binary::Sidecar => ("container", "Container image"),
        };
        components.push(Json::object([
            ("type", component_type.into()),
            ("bom-ref", reference.into()),
            ("name", image.name.into()),
            ("version", release.version.as_str().into()),
            ("description", format!("{label}: {}", image.description).into()),
        ]));
    }
    components.extend(in_images.into_values());
    let subject = binary_component(kind, BINARY, &digest(binary)?, release);
    let content = [
        ("metadata", Json::object([("timestamp", timestamp(release.epoch)?.into()), ("component", subject)])),
        ("components", components.into_iter().collect()),
        ("dependencies", graph.into_iter().map(dependency).collect()),
    ];
    // Derive the serial number from the content, so that the SBOM is reproducible.
    std::fs::write(to, Json::object(content.clone()).to_string())?;
    let number = serial_number(&digest(to)?);
    let [metadata, components, dependencies] = content;
    let document = Json::object([
        ("$schema", "http://cyclonedx.org/schema/bom-1.6.schema.json".into()),
        ("bomFormat", "CycloneDX".into()),
        ("specVersion", "1.6".into()),
        ("serialNumber", number.into()),
        ("version", 1.into()),
        metadata,
        components,
        dependencies,
    ]);
    Ok(std::fs::write(to, format!("{document}\n"))?)
}

fn binary_url(binary: Binary, release: &Release) -> String {
    format!("pkg:generic/{}@{}", binary.name(), encoded(&release.version))
}

fn binary_component(binary: Binary, reference: &str, digest: &str, release: &Release) -> Json {
    Json::object([
        ("type", "application".into()),
        ("bom-ref", reference.into()),
        ("name", binary.name().into()),
        ("version", release.version.as_str().into()),
        ("description", binary.description().into()),
        ("hashes", sha256(digest)),
        ("licenses", licences(env!("CARGO_PKG_LICENSE"))),
        ("purl", binary_url(binary, release).into()),
    ])
}

/// Returns `cargo tree` output for the crates linked into the binary. Each line contains the depth, package, licence
/// and repository.
pub(super) fn tree(binary: Binary) -> Result<String> {
    binary.tree(&["--prefix=depth", "--format= {p}|{l}|{r}"])
}

/// Parses `cargo tree` output into the registry crates, keyed by package URL, and their dependency graph. This
/// repository's crates are treated as part of the binary.
pub(super) fn crates(tree: &str) -> (BTreeMap<String, Crate>, Graph) {
    let mut crates = BTreeMap::new();
    let mut graph = Graph::new();
    // The `bom-ref` of each ancestor of the current line's package.
    let mut above: Vec<String> = Vec::new();
    for line in tree.lines() {
        let Some((depth, package)) = line.split_once(' ') else {
            continue;
        };
        let mut fields = package.trim_end_matches(" (*)").split('|').map(str::to_owned);
        let mut next = || fields.next().unwrap_or_default();
        let package = next();
        let licence = next();
        let repository = next();
        let mut words = package.split(' ');
        let name = words.next().unwrap_or_default().to_owned();
        let version = words.next().unwrap_or_default().trim_start_matches('v').to_owned();
        let is_own = words.next().is_some_and(|place| place.starts_with("(/"));
        above.truncate(depth.parse().unwrap_or_default());
        let parent = above.last().cloned().unwrap_or_else(|| BINARY.to_owned());
        if is_own {
            above.push(BINARY.to_owned());
            continue;
        }
        let package = Crate { name, version, licence, repository };
        let url = package.url();
        above.push(url.clone());
        if !UNUSED_ALLOCATOR_CRATES.contains(&package.name.as_str()) {
            graph.entry(parent).or_default().insert(url.clone());
            crates.insert(url, package);
        }
    }
    (crates, graph)
}

/// Returns the crate checksums from a `Cargo.lock`, keyed by name and version.
fn checksums(lock: &str) -> BTreeMap<(String, String), String> {
    let read = |package: &str| {
        let field = |name: &str| {
            let start = format!("{name} = \"");
            let value = package.lines().find_map(|line| line.strip_prefix(&start)?.strip_suffix('"'));
            value.map(str::to_owned)
        };
        Some(((field("name")?, field("version")?), field("checksum")?))
    };
    lock.split("[[package]]").filter_map(read).collect()
}

fn package_url(package: &Package) -> String {
    let Package { name, version, architecture, distribution: (id, release), .. } = package;
    format!("pkg:deb/{id}/{name}@{}?arch={architecture}&distro={id}-{release}", encoded(version))
}

fn package_component(package: &Package) -> Json {
    let mut members = vec![
        ("type", Json::from("library")),
        ("bom-ref", package_url(package).into()),
        ("name", package.name.as_str().into()),
        ("version", package.version.as_str().into()),
    ];
    let licence = match package.name.as_str() {
        "libc6" => Some("LGPL-2.1-or-later"),
        "libgcc-s1" => Some("GPL-3.0-or-later WITH GCC-exception-3.1"),
        "ca-certificates" => Some("MPL-2.0"),
        name if name.starts_with("linux-image-") => Some("GPL-2.0-only WITH Linux-syscall-note"),
        _ => None,
    };
    members.extend(licence.map(|licence| ("licenses", licences(licence))));
    members.push(("purl", package_url(package).into()));
    Json::object(members)
}

fn wheel_url(wheel: &Wheel) -> String {
    format!("pkg:pypi/{}@{}", wheel.name, encoded(&wheel.version))
}

fn wheel_component(wheel: &Wheel) -> Json {
    let mut members = vec![
        ("type", Json::from("library")),
        ("bom-ref", wheel_url(wheel).into()),
        ("name", wheel.name.as_str().into()),
        ("version", wheel.version.as_str().into()),
        ("hashes", sha256(&wheel.digest)),
    ];
    let licence = match wheel.name.as_str() {
        "duckdb" | "opendp" | "deprecated" => Some("MIT"),
        "pyspark" => Some("Apache-2.0"),
        "wrapt" => Some("BSD-2-Clause"),
        _ => None,
    };
    members.extend(licence.map(|licence| ("licenses", licences(licence))));
    members.push(("purl", wheel_url(wheel).into()));
    Json::object(members)
}

fn dependency((user, used): (String, BTreeSet<String>)) -> Json {
    Json::object([("ref", user.into()), ("dependsOn", used.into_iter().collect())])
}

fn sha256(digest: &str) -> Json {
    [Json::object([("alg", "SHA-256".into()), ("content", digest.into())])].into_iter().collect()
}

/// Converts a licence expression to a component's `licenses` field. Older crates separate alternatives with a slash
/// instead of `OR`.
pub(super) fn licences(expression: &str) -> Json {
    let expression = expression.replace('/', " OR ");
    [Json::object([("expression", expression.into())])].into_iter().collect()
}

/// Percent-encodes a version for use in a package URL.
pub(super) fn encoded(version: &str) -> String {
    version.replace('+', "%2B").replace(':', "%3A")
}

/// Derives a version 8 UUID from a digest.
fn serial_number(digest: &str) -> String {
    let part = |start: usize, end: usize| digest.get(start..end).unwrap_or_default();
    format!("urn:uuid:{}-{}-8{}-8{}-{}", part(0, 8), part(8, 12), part(13, 16), part(17, 20), part(20, 32))
}

#[cfg(test)]
mod tests {

    use std::process::Command;

    use super::*;
    use crate::dist::{image, testing::sample_release};

    const TREE: &str = "0 cgs v0.1.0 (/src/crates/cgs)|MIT|\n\
1 node v0.1.0 (/src/crates/node)|MIT|\n\
2 hyper v1.2.3|MIT|https://example.com/hyper\n\
3 bytes v1.0.0|MIT/Apache-2.0|\n\
1 bytes v1.0.0|MIT/Apache-2.0| (*)\n\
1 mimalloc v0.1.0|MIT|\n\
2 libmimalloc-sys v0.1.0|MIT|";

    #[test]
    fn workspace_crates_are_merged_into_binary_component() {
        let (crates, graph) = crates(TREE);
        assert_eq!(crates.keys().collect::<Vec<_>>(), ["pkg:cargo/bytes@1.0.0", "pkg:cargo/hyper@1.2.3"]);
        assert_eq!(graph[BINARY].iter().collect::<Vec<_>>(), ["pkg:cargo/bytes@1.0.0", "pkg:cargo/hyper@1.2.3"]);
        assert_eq!(graph["pkg:cargo/hyper@1.2.3"].iter().collect::<Vec<_>>(), ["pkg:cargo/bytes@1.0.0"]);
    }

    #[test]
    fn checksums_are_read_from_lock_file() {
        let lock = "version = 4\n\n[[package]]\nname = \"a\"\nversion = \"1.0.0\"\nchecksum = \"00ff\"\n\n\
            [[package]]\nname = \"own\"\nversion = \"1.0.0\"\n";
        assert_eq!(checksums(lock).into_iter().collect::<Vec<_>>(), [(("a".into(), "1.0.0".into()), "00ff".into())]);
    }

    /// Guards against a bundled C library being missing from the SBOM.
    #[test]
    #[ignore = "needs cargo fetch"]
    fn native_libraries_are_listed() {
        let (crates, _) = crates(&tree(Binary::Full).unwrap());
        assert!(crates.len() > 100, "{}", crates.len());
        // These crates contain only bindings, and bundle no library.
        let bindings = ["cryptoki-sys", "dirs-sys", "linux-raw-sys"];
        let users: BTreeSet<&str> =
            crates.values().map(|krate| krate.name.as_str()).filter(|name| name.ends_with("-sys")).collect();
        let listed = bundled::all(Binary::Full, crates.values()).unwrap();
        let mut known: BTreeSet<&str> =
            listed.iter().filter_map(|(user, _)| Some(user.as_ref()?.name.as_str())).collect();
        known.extend(bindings);
        assert_eq!(users, known);
    }

    #[test]
    #[ignore = "needs CGS_PYTHON, ca-certificates"]
    fn sbom_is_valid_cyclonedx() {
        let binary = std::env::current_exe().unwrap();
        let release = sample_release();
        let file = std::env::temp_dir().join(format!("xtask-sbom-{}.json", std::process::id()));
        let mut image = image::service::image(Binary::Full, &binary).unwrap();
        image.wheels.push(Wheel { name: "duckdb".into(), version: "2.0.1".into(), digest: digest(&binary).unwrap() });
        let images = [image];
        write(Binary::Full, &binary, &images, &file, &release).unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        write(Binary::Full, &binary, &images, &file, &release).unwrap();
        assert_eq!(text, std::fs::read_to_string(&file).unwrap());
        for name in [
            "pkg:github/aws/aws-lc@v",
            "pkg:deb/debian/libc6@",
            "pkg:pypi/duckdb@2.0.1",
            &timestamp(release.epoch).unwrap(),
            &digest(&binary).unwrap(),
        ] {
            assert!(text.contains(name), "{name}");
        }
        let python = std::env::var_os("CGS_PYTHON").expect("CGS_PYTHON is not set");
        let validated = crate::dist::command_output(Command::new(python).args(["-c", VALIDATE]).arg(&file));
        std::fs::remove_file(&file).unwrap();
        assert_eq!(validated.unwrap(), "None");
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
