//! Libraries that are linked into the binary but are not crates: C libraries inside crates, a web UI script and the
//! standard library.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    command_output,
    json::Json,
    sbom::{Crate, encoded, licences},
};
use crate::{Result, binaries::Binary, places::repository};

/// A bundled library and its detected version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Library {
    pub(super) name: &'static str,
    pub(super) version: String,
    /// The part of the package URL that precedes the version.
    origin: &'static str,
    pub(super) licence: &'static str,
}

/// Describes a C library that is bundled inside the crate `user`.
struct BundledLibrarySpec {
    user: &'static str,
    name: &'static str,
    origin: &'static str,
    licence: &'static str,
    /// Where to find each part of the library's version: a file in the crate, and the string that precedes the part. If
    /// empty, the version is taken from the crate's own version.
    version: &'static [(&'static str, &'static str)],
}

const BUNDLED_LIBRARIES: [BundledLibrarySpec; 4] = [
    BundledLibrarySpec {
        user: "aws-lc-sys",
        name: "aws-lc",
        origin: "pkg:github/aws/aws-lc@v",
        licence: "ISC AND (Apache-2.0 OR ISC) AND OpenSSL",
        version: &[("aws-lc/include/openssl/base.h", "#define AWSLC_VERSION_NUMBER_STRING \"")],
    },
    BundledLibrarySpec {
        user: "rquickjs-sys",
        name: "quickjs",
        origin: "pkg:github/quickjs-ng/quickjs@v",
        licence: "MIT",
        version: &[
            ("quickjs/quickjs.h", "#define QJS_VERSION_MAJOR "),
            ("quickjs/quickjs.h", "#define QJS_VERSION_MINOR "),
            ("quickjs/quickjs.h", "#define QJS_VERSION_PATCH "),
        ],
    },
    BundledLibrarySpec {
        user: "tikv-jemalloc-sys",
        name: "jemalloc",
        origin: "pkg:github/jemalloc/jemalloc@",
        licence: "BSD-2-Clause",
        version: &[],
    },
    BundledLibrarySpec {
        user: "zstd-sys",
        name: "zstd",
        origin: "pkg:github/facebook/zstd@v",
        licence: "BSD-3-Clause",
        version: &[
            ("zstd/lib/zstd.h", "#define ZSTD_VERSION_MAJOR    "),
            ("zstd/lib/zstd.h", "#define ZSTD_VERSION_MINOR    "),
            ("zstd/lib/zstd.h", "#define ZSTD_VERSION_RELEASE  "),
        ],
    },
];

impl Library {
    /// Returns the package URL, which also serves as the library's reference in the SBOM.
    pub(super) fn url(&self) -> String {
        format!("{}{}", self.origin, encoded(&self.version))
    }

    pub(super) fn component(&self) -> Json {
        Json::object([
            ("type", "library".into()),
            ("bom-ref", self.url().into()),
            ("name", self.name.into()),
            ("version", self.version.as_str().into()),
            ("licenses", licences(self.licence)),
            ("purl", self.url().into()),
        ])
    }
}

/// Returns all bundled libraries, each with the crate that contains it, if any.
pub(super) fn all<'a>(
    binary: Binary,
    crates: impl Iterator<Item = &'a Crate>,
) -> Result<Vec<(Option<&'a Crate>, Library)>> {
    let mut found = vec![(None, standard_library()?)];
    if binary == Binary::Full {
        found.push((None, htmx()?));
    }
    for user in crates {
        let Some(known) = BUNDLED_LIBRARIES.iter().find(|known| known.user == user.name) else {
            continue;
        };
        let BundledLibrarySpec { name, origin, licence, .. } = *known;
        found.push((Some(user), Library { name, version: version(known, user)?, origin, licence }));
    }
    Ok(found)
}

fn version(known: &BundledLibrarySpec, user: &Crate) -> Result<String> {
    if known.version.is_empty() {
        let (_, version) = user.version.split_once('+').ok_or_else(|| format!("{} names no version", user.name))?;
        return Ok(version.to_owned());
    }
    let source = source(user)?;
    let parts = known.version.iter().map(|(file, before)| read_version_after(&source.join(file), before));
    Ok(parts.collect::<Result<Vec<_>>>()?.join("."))
}

/// Returns the directory in which Cargo has unpacked a crate's sources.
pub(super) fn source(user: &Crate) -> Result<PathBuf> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home =
        home.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo"))).ok_or("HOME is not set")?;
    let name = format!("{}-{}", user.name, user.version);
    let registries = std::fs::read_dir(home.join("registry/src"))?;
    let mut places = registries.filter_map(|registry| Some(registry.ok()?.path().join(&name)));
    Ok(places
        .find(|place| place.exists())
        .ok_or_else(|| format!("the sources of {name} are missing: run cargo fetch"))?)
}

/// Returns the version number that follows the string `before` in a file.
fn read_version_after(file: &Path, before: &str) -> Result<String> {
    let text = std::fs::read_to_string(file).map_err(|why| format!("{}: {why}", file.display()))?;
    let rest = text.split_once(before).map(|(_, rest)| rest).unwrap_or_default();
    let version: String = rest.chars().take_while(|letter| letter.is_ascii_digit() || *letter == '.').collect();
    if version.is_empty() { Err(format!("{} has no version", file.display()).into()) } else { Ok(version) }
}

fn htmx() -> Result<Library> {
    let version = read_version_after(&repository().join("apps/web-ui/static/htmx.min.js"), "version:\"")?;
    Ok(Library { name: "htmx.org", version, origin: "pkg:npm/htmx.org@", licence: "0BSD" })
}

fn standard_library() -> Result<Library> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = command_output(Command::new(compiler).current_dir(repository()).arg("--version"))?;
    let version = version.split(' ').nth(1).ok_or("rustc does not say its version")?.to_owned();
    Ok(Library { name: "rust", version, origin: "pkg:github/rust-lang/rust@", licence: "MIT OR Apache-2.0" })
}
