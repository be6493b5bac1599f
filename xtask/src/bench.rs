//! `cargo xtask bench`: builds with the `bench` profile, and runs the `bench` crate.

use std::path::PathBuf;
use std::process::Command;

use crate::binaries::{Binary, RELEASE_FEATURE};
use crate::places::{cargo, target};
use crate::{Result, python, tools};

/// The option that selects the allocator of the release packages instead of the default allocator.
const JEMALLOC: &str = "--jemalloc";
/// The option that measures the binaries which `cargo xtask dist` has built.
const DIST: &str = "--dist";

/// Builds the node, the load generator and the baseline, and runs the benchmarks. Returns `true` on success.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
    // Only these two steps need something that has to be installed from the network.
    if is_selected("proofs", options) {
        python::environment()?;
    }
    let minio = is_selected("storage", options).then(|| tools::minio(tools::MINIO_VARIABLE));
    let minio = minio.transpose()?;
    let release = target().join("release");
    let mut builds = Vec::new();
    let mut programs = release_build(&["-p", "bench", "-p", "replication", "--bins", "--example", "pages"]);
    let (binaries, description) = if options.contains(&DIST) {
        (dist_binaries()?, "as `cargo xtask dist` builds it")
    } else {
        // The node is built alone, so that it has the same features as when it is installed. The other programs share
        // one build, which saves compiling their common dependencies three times.
        programs.args(["-p", Binary::Full.name(), "-p", Binary::Sidecar.name()]);
        let mut node = release_build(&["-p", Binary::Node.name()]);
        let description = if options.contains(&JEMALLOC) {
            node.args(["--features", RELEASE_FEATURE]);
            "a release build with jemalloc"
        } else {
            "a release build with mimalloc"
        };
        builds.push(node);
        (release.clone(), description)
    };
    let loadgen = target().join("loadgen");
    let mut load_tools = release_build(&["--manifest-path", "bench/loadgen/Cargo.toml", "--target-dir"]);
    load_tools.arg(&loadgen);
    for mut build in builds.into_iter().chain([programs, load_tools]) {
        if !build.status()?.success() {
            return Ok(false);
        }
    }
    let mut measure = Command::new(release.join("bench"));
    measure
        .args(options.iter().filter(|option| ![JEMALLOC, DIST].contains(option)))
        .env("CGS_BIN", binaries.join(Binary::Full.name()))
        .env("CGS_NODE_BIN", binaries.join(Binary::Node.name()))
        .env("CGS_SIDECAR_BIN", binaries.join(Binary::Sidecar.name()))
        .envs(minio.map(|directory| (tools::MINIO_VARIABLE, directory)))
        .env("CGS_BUILD", description)
        .env("CGS_LOADGEN", loadgen.join("release"))
        .env("CGS_PAGES", release.join("examples/pages"));
    Ok(measure.status()?.success())
}

/// Returns the directory of the binaries that ship.
fn dist_binaries() -> Result<PathBuf> {
    let directory = target().join("dist");
    match Binary::ALL.iter().find(|binary| !directory.join(binary.name()).is_file()) {
        Some(missing) => {
            Err(format!("{} has no {}: run `cargo xtask dist` first", directory.display(), missing.name()).into())
        }
        None => Ok(directory),
    }
}

fn release_build(arguments: &[&str]) -> Command {
    let mut command = cargo();
    command.args(["build", "--profile=bench"]).args(arguments);
    command
}

fn is_selected(wanted: &str, options: &[&str]) -> bool {
    !options.contains(&"--only") || options.iter().any(|word| word.split(',').any(|step| step == wanted))
}
