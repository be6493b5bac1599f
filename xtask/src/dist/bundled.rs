//! Libraries that are linked into the binary without being crates, and the licences of all that is linked. Such libraries
//! are those in C inside crates, a script of the web page, and the standard library.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{
    said,
    sbom::{Crate, Json, crates, encoded, licences, tree},
};
use crate::{Result, binaries::Binary, places::repository};

/// How the names of such files begin.
const NAMES: [&str; 6] = ["license", "licence", "copying", "copyright", "notice", "unlicense"];

/// Folders of crates whose content is not linked.
const UNUSED: [&str; 6] = ["tests", "benches", "examples", "fuzz", "googletest", "wasi-libc"];

const RULE: &str = "\n--------------------------------------------------------------------------------\n\n";

/// A library with the version that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Library {
    name: &'static str,
    version: String,
    /// Package URL up to the version.
    origin: &'static str,
    licence: &'static str,
}

/// A library inside a crate.
struct Known {
    user: &'static str,
    name: &'static str,
    origin: &'static str,
    licence: &'static str,
    /// Files of the crate, each with the text before a part of the version. Without any, the crate's own version has it.
    version: &'static [(&'static str, &'static str)],
}

const KNOWN: [Known; 3] = [
    Known {
        user: "aws-lc-sys",
        name: "aws-lc",
        origin: "pkg:github/aws/aws-lc@v",
        licence: "ISC AND (Apache-2.0 OR ISC) AND OpenSSL",
        version: &[(
            "aws-lc/include/openssl/base.h",
            "#define AWSLC_VERSION_NUMBER_STRING \"",
        )],
    },
    Known {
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
    Known {
        user: "tikv-jemalloc-sys",
        name: "jemalloc",
        origin: "pkg:github/jemalloc/jemalloc@",
        licence: "BSD-2-Clause",
        version: &[],
    },
];

impl Library {
    /// Returns the package URL, which is also the reference within the document.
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

/// Returns the libraries, each with the crate that contains it.
pub(super) fn all<'a>(
    binary: Binary,
    crates: impl Iterator<Item = &'a Crate>,
) -> Result<Vec<(Option<&'a Crate>, Library)>> {
    let mut found = vec![(None, standard_library()?)];
    if binary == Binary::Full {
        found.push((None, htmx()?));
    }
    for user in crates {
        let Some(known) = KNOWN.iter().find(|known| known.user == user.name) else {
            continue;
        };
        let Known {
            name, origin, licence, ..
        } = *known;
        found.push((
            Some(user),
            Library {
                name,
                version: version(known, user)?,
                origin,
                licence,
            },
        ));
    }
    Ok(found)
}

fn version(known: &Known, user: &Crate) -> Result<String> {
    if known.version.is_empty() {
        let (_, version) = user
            .version
            .split_once('+')
            .ok_or_else(|| format!("{} names no version", user.name))?;
        return Ok(version.to_owned());
    }
    let source = source(user)?;
    let parts = known
        .version
        .iter()
        .map(|(file, before)| after(&source.join(file), before));
    Ok(parts.collect::<Result<Vec<_>>>()?.join("."))
}

/// Returns the directory into which cargo has unpacked a crate.
pub(super) fn source(user: &Crate) -> Result<PathBuf> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home
        .or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")))
        .ok_or("HOME is not set")?;
    let name = format!("{}-{}", user.name, user.version);
    let registries = std::fs::read_dir(home.join("registry/src"))?;
    let mut places = registries.filter_map(|registry| Some(registry.ok()?.path().join(&name)));
    Ok(places
        .find(|place| place.exists())
        .ok_or_else(|| format!("the sources of {name} are missing: run cargo fetch"))?)
}

/// Returns the version after a text in a file.
fn after(file: &Path, before: &str) -> Result<String> {
    let text = std::fs::read_to_string(file).map_err(|why| format!("{}: {why}", file.display()))?;
    let rest = text.split_once(before).map(|(_, rest)| rest).unwrap_or_default();
    let version: String = rest
        .chars()
        .take_while(|letter| letter.is_ascii_digit() || *letter == '.')
        .collect();
    if version.is_empty() {
        Err(format!("{} has no version", file.display()).into())
    } else {
        Ok(version)
    }
}

fn htmx() -> Result<Library> {
    let version = after(&repository().join("apps/web-ui/static/htmx.min.js"), "version:\"")?;
    Ok(Library {
        name: "htmx.org",
        version,
        origin: "pkg:npm/htmx.org@",
        licence: "0BSD",
    })
}

fn standard_library() -> Result<Library> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let version = said(Command::new(compiler).current_dir(repository()).arg("--version"))?;
    let version = version
        .split(' ')
        .nth(1)
        .ok_or("rustc does not say its version")?
        .to_owned();
    Ok(Library {
        name: "rust",
        version,
        origin: "pkg:github/rust-lang/rust@",
        licence: "MIT OR Apache-2.0",
    })
}

// Copyright notices and licences: most authors ask for them beside each copy.

/// Returns the project's licence, then each other text once, after the names of the crates that have it.
pub(super) fn notices(binary: Binary) -> Result<String> {
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in crates(&tree(binary)?).0.values() {
        let name = format!("{} {}", one.name, one.version);
        let mut files = Vec::new();
        find(&source(one)?, &mut files)?;
        let mut texts = files
            .iter()
            .map(fs::read_to_string)
            .collect::<std::io::Result<Vec<_>>>()?;
        if texts.is_empty() {
            texts.push(format!(
                "The crate has no text of its licence, which is {}.",
                one.licence
            ));
        }
        for text in texts {
            let users = users.entry(text.replace('\r', "").trim().to_owned()).or_default();
            if users.last() != Some(&name) {
                users.push(name.clone());
            }
        }
    }
    let mut parts: Vec<(Vec<String>, String)> = users.into_iter().map(|(text, users)| (users, text)).collect();
    parts.sort_unstable();
    let own = fs::read_to_string(repository().join("LICENSE"))?;
    let others = parts
        .iter()
        .map(|(users, text)| format!("{RULE}{}:\n\n{text}\n", users.join(", ")));
    Ok(own
        + "\nThe binary also contains the following, and the standard library of Rust (MIT OR Apache-2.0).\n"
        + &others.collect::<String>())
}

/// Adds the files with licences in a directory, in the order of their names.
fn find(directory: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    let mut entries = fs::read_dir(directory)?.collect::<std::io::Result<Vec<_>>>()?;
    entries.sort_unstable_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let kind = entry.file_type()?;
        if kind.is_dir() && !UNUSED.contains(&name.as_str()) {
            find(&entry.path(), found)?;
        } else if kind.is_file() && NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".rs") {
            found.push(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Binary, notices};

    #[test]
    fn notices_name_libraries_inside_crates() {
        let text = notices(Binary::Full).unwrap();
        assert!(text.starts_with("MIT License"));
        for holder in ["Fabrice Bellard", "Jason Evans", "The OpenSSL Project", "Sean McArthur"] {
            assert!(text.contains(holder), "{holder}");
        }
        assert!(!text.contains(env!("CARGO_MANIFEST_DIR")));
    }

    #[test]
    fn sidecar_notices_omit_the_script_engine() {
        let text = notices(Binary::Sidecar).unwrap();
        assert!(text.contains("The OpenSSL Project") && !text.contains("Fabrice Bellard"));
    }
}
