//! A virtual environment below `target/` with the Python packages of the tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::places::{install_once, succeed, target};

/// Packages, each with its reason.
const PACKAGES: [&str; 19] = [
    "ccf==6.0.28",
    // `ccf` is incompatible with version 6.
    "cbor2<6",
    // `ccf` verifies signatures in half the time with it.
    "gmpy2==2.3.2",
    // The conformance kit.
    "cryptography>=42",
    // Two relying parties.
    "authlib==1.9.11",
    "requests>=2.32",
    "pyjwt[crypto]==2.15.1",
    // Generates requests from the OpenAPI description, others in each version.
    "schemathesis==4.32.5",
    // They sign in to clouds.
    "azure-identity==1.27.1",
    "botocore==1.45.5",
    "google-auth==2.63.7",
    // Verifies receipts.
    "scitt-cose==0.5.0",
    // Drives Chromium, and brings axe-core.
    "playwright==1.64.1",
    "axe-playwright-python==0.1.8",
    // Run and read the scripts of `tests/browser` and `tests/cluster`.
    "pytest==9.2.0",
    "ruff==0.17.8",
    "mypy==2.5.0",
    // Know the schemas of Kubernetes, and of the bill of materials.
    "kubernetes-validate==1.37.0",
    "cyclonedx-python-lib[json-validation]==11.14.0",
];

/// The newest package of CCF, in a folder of its own beside the other one. It asks for Python 3.12, and runs on 3.11.
const NEWER_CCF: &str = "ccf==7.0.22";

/// The client of Microsoft's ledger for signed statements, which also verifies them, with what it needs beside the packages above. It asks
/// for Python 3.12, and runs on 3.11.
const STATEMENTS: [&str; 7] = [
    "pyscitt==0.15.0",
    "azure-confidentialledger==1.1.1",
    "h11==0.16.0",
    "httpcore==1.0.9",
    "httpx==0.29.0",
    "isodate==0.7.2",
    "jwcrypto==1.5.9",
];

/// NVIDIA's verifier for GPUs.
const GPU_VERIFIER: &str = "nv-local-gpu-verifier==2.7.3";

/// Returns a Python with NVIDIA's verifier: that in `variable`, or one in an environment of its own, since it asks for earlier versions of the
/// packages above.
pub(crate) fn gpu_verifier(variable: &str) -> Result<PathBuf> {
    if let Some(python) = std::env::var_os(variable) {
        return Ok(python.into());
    }
    let directory = target().join("gpu-verifier");
    let python = directory.join("bin/python");
    install_once(&directory, GPU_VERIFIER, || {
        make_environment(&directory)?;
        succeed(pip_install(&python).arg(GPU_VERIFIER))
    })?;
    Ok(python)
}

/// Returns a Python with the packages of a list and pytest, in an environment of this name.
pub(crate) fn with_requirements(list: &Path, name: &str) -> Result<PathBuf> {
    let directory = target().join(name);
    let python = directory.join("bin/python");
    let requirements = std::fs::read_to_string(list)?;
    let packages: Vec<_> = requirements
        .lines()
        .filter_map(|line| line.strip_suffix(" \\"))
        .filter(|line| line.contains("=="))
        .collect();
    install_once(&directory, &packages.join("\n"), || {
        make_environment(&directory)?;
        succeed(pip_install(&python).arg("--requirement").arg(list))?;
        succeed(pip_install(&python).arg("pytest"))
    })?;
    Ok(python)
}

/// Creates the environment if it is missing or has other packages, and returns its Python.
pub(crate) fn environment() -> Result<PathBuf> {
    let directory = target().join("venv");
    let python = directory.join("bin/python");
    let wanted = format!("{}\n{NEWER_CCF}", PACKAGES.join("\n"));
    install_once(&directory, &wanted, || {
        make_environment(&directory)?;
        succeed(pip_install(&python).args(PACKAGES))?;
        let mut apart = pip_install(&python);
        apart.args(["--ignore-requires-python", NEWER_CCF, "--target"]);
        succeed(apart.arg(directory.join("ccf7")))
    })?;
    add_statements(&python, &directory.join("pyscitt"))?;
    Ok(python)
}

/// Adds the packages for signed statements in a folder of their own.
fn add_statements(python: &Path, folder: &Path) -> Result<()> {
    install_once(folder, &STATEMENTS.join("\n"), || {
        let mut install = pip_install(python);
        install.args(["--upgrade", "--no-deps", "--ignore-requires-python"]);
        succeed(install.args(STATEMENTS).arg("--target").arg(folder))
    })
}

/// Returns a command that runs a Python tool in a folder, and keeps its caches out of it.
pub(crate) fn tool(python: &Path, folder: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(python);
    command.current_dir(folder).arg("-m").args(words);
    command
        .env("RUFF_NO_CACHE", "true")
        .env("MYPY_CACHE_DIR", target().join("mypy"));
    command
}

fn make_environment(directory: &Path) -> Result<()> {
    succeed(Command::new("python3").args(["-m", "venv", "--clear"]).arg(directory))
}

fn pip_install(python: &Path) -> Command {
    let mut command = Command::new(python);
    // Python compiles a module when it is first imported. Most never are.
    command.args(["-m", "pip", "install", "--quiet", "--no-compile"]);
    command
}
