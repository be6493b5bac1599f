//! `cargo xtask bench`: builds with the `release` profile and jemalloc, and runs the `bench` crate.

use crate::binaries::{Binary, RELEASE_FEATURE};
use crate::places::{cargo, target};
use crate::{Result, python};

/// Builds the node, the load generator and the baseline, and runs the benchmarks. Returns `true` on success.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
    if compares_with_python(options) {
        python::environment()?;
    }
    let loadgen = target().join("loadgen");
    let mut build = cargo();
    build
        .args([
            "build",
            "--release",
            "--manifest-path",
            "bench/loadgen/Cargo.toml",
            "--target-dir",
        ])
        .arg(&loadgen);
    let mut pages = cargo();
    pages.args(["build", "--release", "-p", "replication", "--example", "pages"]);
    for binary in Binary::ALL {
        let mut release = cargo();
        release.args(["build", "--release", "--features", RELEASE_FEATURE, "-p", binary.name()]);
        if !release.status()?.success() {
            return Ok(false);
        }
    }
    if !build.status()?.success() || !pages.status()?.success() {
        return Ok(false);
    }
    let mut measure = cargo();
    measure
        .args(["run", "--release", "--quiet", "-p", "bench", "--"])
        .args(options);
    measure
        .env("CGS_BIN", target().join("release/cgs"))
        .env("CGS_NODE_BIN", target().join("release/cgs-node"))
        .env("CGS_SIDECAR_BIN", target().join("release/cgs-sidecar"))
        .env("CGS_LOADGEN", loadgen.join("release"));
    measure.env("CGS_PAGES", target().join("release/examples/pages"));
    Ok(measure.status()?.success())
}

/// Returns whether the selected steps include `proofs`, which needs CCF's Python package. The other steps need no
/// network access.
fn compares_with_python(options: &[&str]) -> bool {
    !options.contains(&"--only") || options.iter().any(|word| word.split(',').any(|step| step == "proofs"))
}
