//! `cargo xtask bench`: builds with the `bench` profile, and runs the `bench` crate.

use std::process::Command;

use crate::binaries::{Binary, RELEASE_FEATURE};
use crate::places::{cargo, target};
use crate::{Result, python, tools};

/// The option that selects the allocator of the release packages instead of the default allocator.
const JEMALLOC: &str = "--jemalloc";

/// Builds the node, the load generator and the baseline, and runs the benchmarks. Returns `true` on success.
pub(crate) fn run(options: &[&str]) -> Result<bool> {
    // Only these two steps need something that has to be installed from the network.
    if is_selected("proofs", options) {
        python::environment()?;
    }
    let minio = is_selected("storage", options).then(|| tools::minio(tools::MINIO_VARIABLE));
    let minio = minio.transpose()?;
    let uses_jemalloc = options.contains(&JEMALLOC);
    // The node is built alone, so that it has the same features as when it is installed.
    let mut node = release_build(&["-p", Binary::Node.name()]);
    if uses_jemalloc {
        node.args(["--features", RELEASE_FEATURE]);
    }
    // The other programs share one build, which saves compiling their common dependencies three times.
    let mut programs = release_build(&["-p", Binary::Full.name(), "-p", "bench", "-p", "replication"]);
    programs.args(["-p", Binary::Sidecar.name(), "--bins", "--example", "pages"]);
    let loadgen = target().join("loadgen");
    let mut load_tools = release_build(&["--manifest-path", "bench/loadgen/Cargo.toml", "--target-dir"]);
    load_tools.arg(&loadgen);
    for mut build in [node, programs, load_tools] {
        if !build.status()?.success() {
            return Ok(false);
        }
    }
    let release = target().join("release");
    let mut measure = Command::new(release.join("bench"));
    measure
        .args(options.iter().filter(|option| **option != JEMALLOC))
        .env("CGS_BIN", release.join(Binary::Full.name()))
        .env("CGS_NODE_BIN", release.join(Binary::Node.name()))
        .env("CGS_SIDECAR_BIN", release.join(Binary::Sidecar.name()))
        .envs(minio.map(|directory| (tools::MINIO_VARIABLE, directory)))
        .env("CGS_ALLOCATOR", if uses_jemalloc { "jemalloc" } else { "mimalloc" })
        .env("CGS_LOADGEN", loadgen.join("release"))
        .env("CGS_PAGES", release.join("examples/pages"));
    Ok(measure.status()?.success())
}

fn release_build(arguments: &[&str]) -> Command {
    let mut command = cargo();
    command.args(["build", "--profile=bench"]).args(arguments);
    command
}

fn is_selected(wanted: &str, options: &[&str]) -> bool {
    !options.contains(&"--only") || options.iter().any(|word| word.split(',').any(|step| step == wanted))
}
