//! Locates the test samples that are stored outside the repository. The `README.md` of this package lists them.

use std::path::{Path, PathBuf};

/// The default sample directory, relative to the repository.
const DEFAULT_DIRECTORY: &str = "../shared/testdata";

/// Returns the path of a file or directory in the sample directory, which `CGS_SAMPLES` specifies. A relative
/// `CGS_SAMPLES` is resolved against the repository, because Cargo runs each test in its own package's directory.
///
/// A test that calls this function must declare the sample with `#[ignore = "needs $CGS_SAMPLES/NAME"]`.
#[must_use]
pub fn path(name: &str) -> PathBuf {
    let directory = std::env::var_os("CGS_SAMPLES").filter(|directory| !directory.is_empty());
    repository()
        .join(directory.unwrap_or_else(|| DEFAULT_DIRECTORY.into()))
        .join(name)
}

/// Returns the path of a file of attestation evidence, such as `genoa/report.bin`. The evidence in `caci` and
/// `simulated` is in the repository. All other evidence is in the sample directory, and must be declared as for [`path`].
#[must_use]
pub fn evidence(name: &str) -> PathBuf {
    match name.split('/').next() {
        Some("caci" | "simulated") => repository().join("tests/data/attestation").join(name),
        _ => path("attestation").join(name),
    }
}

fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap_or(package)
}
