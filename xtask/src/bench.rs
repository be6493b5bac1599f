//! `cargo xtask bench`: builds with the `bench` profile, and runs the `bench` crate.

#[allow(dead_code, reason = "the `bench` crate reads the other options")]
#[path = "../../bench/src/options.rs"]
mod options;

use std::path::PathBuf;
use std::process::Command;

pub(crate) use self::options::Options;
use self::options::Step;
use crate::binaries::{Binary, RELEASE_FEATURE};
use crate::places::{cargo, target};
use crate::{Result, python, tools};

/// Builds the node, the load generator and the baseline, and runs the benchmarks. Returns `true` on success.
pub(crate) fn run(options: &Options) -> Result<bool> {
    // Only these two steps need something that has to be installed from the network.
    if options.wants(Step::Proofs) {
        python::environment()?;
    }
    let minio = options.wants(Step::Storage).then(|| tools::minio(tools::MINIO_VARIABLE));
    let minio = minio.transpose()?;
    let release = target().join("release");
    let mut builds = Vec::new();
    let mut programs = release_build(&["-p", "bench", "-p", "replication", "--bins", "--example", "pages"]);
    let binaries = if options.dist {
        dist_binaries()?
    } else {
        // The node is built alone, so that it has the same features as when it is installed. The other programs share
        // one build, which saves compiling their common dependencies three times.
        programs.args(["-p", Binary::Full.name(), "-p", Binary::Sidecar.name()]);
        let mut node = release_build(&["-p", Binary::Node.name()]);
        if options.jemalloc {
            node.args(["--features", RELEASE_FEATURE]);
        }
        builds.push(node);
        release.clone()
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
        .args(std::env::args_os().skip_while(|word| word != "bench").skip(1))
        .env("CGS_BIN", binaries.join(Binary::Full.name()))
        .env("CGS_NODE_BIN", binaries.join(Binary::Node.name()))
        .env("CGS_SIDECAR_BIN", binaries.join(Binary::Sidecar.name()))
        .envs(minio.map(|directory| (tools::MINIO_VARIABLE, directory)))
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
