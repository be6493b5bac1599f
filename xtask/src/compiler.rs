//! The Rust version with which releases are built and the code is linted.
//!
//! There is no `rust-toolchain.toml`, because rustup would download that toolchain for every build, including the
//! builds of users whose newer compiler works.

use std::process::Command;

use crate::Result;

/// Members reproduce a release's digests with exactly this version of rustc.
const RELEASE_VERSION: &str = "1.95.0";

/// Checks the output of `rustc --version`, and explains how to get the release compiler if it is another one.
pub(crate) fn require_release_version(rustc_version: &str) -> Result<()> {
    if is_release_version(rustc_version) {
        return Ok(());
    }
    Err(format!(
        "reproducible builds need rustc {RELEASE_VERSION}, but the compiler is {rustc_version}. Run `rustup toolchain \
         install {RELEASE_VERSION}`, and then repeat the command as `cargo +{RELEASE_VERSION} xtask dist`"
    )
    .into())
}

/// Returns whether `clippy-driver` is installed and belongs to the release compiler. Other versions have other lints.
pub(crate) fn has_release_clippy() -> bool {
    let version = Command::new("clippy-driver").args(["--rustc", "--version"]).output();
    version.is_ok_and(|version| is_release_version(&String::from_utf8_lossy(&version.stdout)))
}

fn is_release_version(rustc_version: &str) -> bool {
    rustc_version.split_whitespace().nth(1) == Some(RELEASE_VERSION)
}

#[cfg(test)]
mod tests {
    use super::{RELEASE_VERSION, require_release_version};
    use crate::places::repository;

    #[test]
    fn only_the_exact_release_compiler_is_accepted() {
        require_release_version(&format!("rustc {RELEASE_VERSION} (59807616e 2026-04-14)")).unwrap();
        for other in [&format!("rustc {RELEASE_VERSION}-nightly"), "rustc 1.200.0", ""] {
            let error = require_release_version(other).unwrap_err().to_string();
            assert!(error.contains(&format!("cargo +{RELEASE_VERSION} xtask dist")));
        }
    }

    #[test]
    fn workflow_and_manual_use_the_release_compiler() {
        for file in [".github/workflows/ci.yml", ".github/workflows/release.yml", "docs/start/install.md"] {
            let text = std::fs::read_to_string(repository().join(file)).unwrap();
            assert!(text.contains(&format!("install {RELEASE_VERSION}")), "{file}");
        }
    }
}
