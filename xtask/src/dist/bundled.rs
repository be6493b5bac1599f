//! Libraries that are linked into the binary but are not crates: C libraries inside crates, a web UI script and the
//! standard library.

use std::path::Path;

use regex::Regex;

use super::{build::rustc_version, notices::source, read_text, sbom::Component};
use crate::{
    Result,
    binaries::{Binary, Dependency},
};

struct Library {
    /// The crate that contains the library.
    user: &'static str,
    name: &'static str,
    /// The part of the package URL that precedes the version.
    origin: &'static str,
    licence: &'static str,
    /// The crate's file that states the library's version, and a pattern that captures each part of the version.
    version: (&'static str, &'static str),
}

const C_LIBRARIES: [Library; 4] = [
    Library {
        user: "aws-lc-sys",
        name: "aws-lc",
        origin: "pkg:github/aws/aws-lc@v",
        licence: "ISC AND (Apache-2.0 OR ISC) AND OpenSSL",
        version: ("aws-lc/include/openssl/base.h", r#"#define AWSLC_VERSION_NUMBER_STRING "([\d.]+)""#),
    },
    Library {
        user: "rquickjs-sys",
        name: "quickjs",
        origin: "pkg:github/quickjs-ng/quickjs@v",
        licence: "MIT",
        version: ("quickjs/quickjs.h", r"QJS_VERSION_MAJOR +(\d+)\n.*_MINOR +(\d+)\n.*_PATCH +(\d+)"),
    },
    Library {
        user: "tikv-jemalloc-sys",
        name: "jemalloc",
        origin: "pkg:github/jemalloc/jemalloc@",
        licence: "BSD-2-Clause",
        // The crate's build metadata is the library's version.
        version: ("Cargo.toml", r#"\nversion = "[\d.]+\+(.+)""#),
    },
    Library {
        user: "zstd-sys",
        name: "zstd",
        origin: "pkg:github/facebook/zstd@v",
        licence: "BSD-3-Clause",
        version: ("zstd/lib/zstd.h", r"ZSTD_VERSION_MAJOR +(\d+)\n.*_MINOR +(\d+)\n.*_RELEASE +(\d+)"),
    },
];

/// Returns the libraries that are linked into a binary, but belong to no third-party crate.
pub(super) fn in_binary(binary: Binary) -> Result<Vec<Component>> {
    let rustc = rustc_version()?;
    let version = rustc.split(' ').nth(1).ok_or("rustc does not say its version")?;
    let mut found = vec![Component::library("pkg:github/rust-lang/rust@", "rust", version, "MIT OR Apache-2.0")];
    if binary == Binary::Full {
        let version = read_version(Path::new("apps/web-ui/static/htmx.min.js"), r#"version:"([\d.]+)""#)?;
        found.push(Component::library("pkg:npm/htmx.org@", "htmx.org", &version, "0BSD"));
    }
    Ok(found)
}

/// Returns the C library that a crate contains.
pub(super) fn in_crate(user: &Dependency) -> Result<Option<Component>> {
    let Some(library) = C_LIBRARIES.iter().find(|library| library.user == user.name) else {
        return Ok(None);
    };
    let (file, pattern) = library.version;
    let version = read_version(&source(user)?.join(file), pattern)?;
    Ok(Some(Component::library(library.origin, library.name, &version, library.licence)))
}

fn read_version(file: &Path, pattern: &str) -> Result<String> {
    let text = read_text(file)?;
    let parts = Regex::new(pattern)?.captures(&text).ok_or_else(|| format!("{} has no version", file.display()))?;
    Ok(Vec::from_iter(parts.iter().skip(1).flatten().map(|part| part.as_str())).join("."))
}
