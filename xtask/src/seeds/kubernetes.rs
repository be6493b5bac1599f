//! Installs Kubernetes under `target/`, and runs `tests/kubernetes` in a cluster with the images of `cargo xtask dist`.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::places::{install_once, remove_directory, repository, target};
use crate::report::Report;
use crate::{Result, debian, python, test_build, tools};

/// The name by which `--only` selects these tests.
pub(super) const NAME: &str = "kubernetes";

const TITLE: &str = "Manifests on a Kubernetes cluster";

const RERUN_COMMAND: &str = "cargo xtask seeds --only kubernetes";

/// Environment variable with a directory of images to test, such as a release's, instead of images of the test build.
const IMAGES_VARIABLE: &str = "CGS_CONTAINER_IMAGES";

const CONDA_PACKAGES: [&str; 3] = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd=3.4"];

/// These are only unpacked, because installing them would start system services.
const DEBIAN_PACKAGES: [&str; 8] =
    ["containerd", "runc", "containernetworking-plugins", "dnsmasq-base", "iproute2", "nftables", "curl", "jq"];

/// Runs the tests, or reports them as skipped if this machine cannot run them. The binaries must have been built.
pub(super) fn run(report: &mut Report) -> Result<()> {
    let check = cluster()?.arg("--check").output()?;
    if !check.status.success() {
        return Err(String::from_utf8_lossy(&check.stderr).into());
    }
    if let Some(reason) = String::from_utf8_lossy(&check.stdout).lines().next() {
        report.skip(TITLE, reason);
        return Ok(());
    }
    let prefixes = match install() {
        Ok(prefixes) => prefixes,
        Err(why) => {
            report.missing_tool("Kubernetes", &why.to_string(), RERUN_COMMAND);
            report.skip(TITLE, "needs Kubernetes");
            return Ok(());
        }
    };
    let binary = test_build::program("cgs");
    let Some(images) = images(&binary, report)? else {
        return Ok(());
    };
    let mut tests = cluster()?;
    for prefix in prefixes {
        tests.arg("--prefix").arg(prefix);
    }
    tests.arg("--images").arg(&images);
    tests.arg("--logs").arg(target().join("kubernetes-logs"));
    tests.arg("--").arg(python::environment()?);
    tests.args(["-m", "pytest", "--verbose", "-p", "no:cacheprovider"]);
    let mut archives = std::fs::read_dir(&images)?.flatten();
    if !archives.any(|archive| archive.file_name().to_string_lossy().starts_with("spark-")) {
        report.skip("Spark on a Kubernetes cluster", "needs the image cgs-spark");
        tests.arg("--ignore=test_spark.py");
    }
    report.check(TITLE, RERUN_COMMAND, tests.env("CGS_BIN", binary))
}

/// Returns the command that starts a cluster.
fn cluster() -> Result<Command> {
    let mut command = Command::new(python::environment()?);
    command
        .arg("with_cluster.py")
        .current_dir(repository().join("tests/kubernetes"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(command)
}

/// Installs the cluster's programs, and returns the directories that contain their `bin`, `sbin` and `lib`.
fn install() -> Result<[PathBuf; 3]> {
    let root = target().join("container-runtime");
    install_once(&root, &DEBIAN_PACKAGES.join("\n"), || {
        (DEBIAN_PACKAGES.iter()).try_for_each(|package| debian::unpack(package, &root))
    })?;
    Ok([tools::conda_packages(NAME, &CONDA_PACKAGES)?, root.join("usr"), root])
}

/// Returns the directory of the images, or `None` if they could not be built.
fn images(binary: &Path, report: &mut Report) -> Result<Option<PathBuf>> {
    if let Some(directory) = std::env::var_os(IMAGES_VARIABLE) {
        return Ok(Some(std::path::absolute(directory)?));
    }
    let directory = target().join("kubernetes-test-images");
    remove_directory(&directory)?;
    let mut pack = Command::new(std::env::current_exe()?);
    pack.args(["dist", "--only", NAME, "--binary"]).arg(binary);
    pack.arg("--to").arg(&directory);
    let is_built = report.build("Container images", RERUN_COMMAND, &mut pack)?;
    Ok(is_built.then_some(directory))
}
