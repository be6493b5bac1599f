//! Manages the virtual environment under `target/` that contains the Python packages for the tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::places::{command_output, install_once, repository, succeed, target};

pub(crate) const PYTEST: &str = "pytest==9.2.0";

const PACKAGES: [&str; 20] = [
    "ccf==6.0.28",
    // The `ccf` package is incompatible with cbor2 version 6.
    "cbor2<6",
    // gmpy2 halves the time that `ccf` takes to verify signatures.
    "gmpy2==2.3.2",
    // Required by the conformance kit.
    "cryptography>=42",
    // Two independent OIDC relying parties.
    "authlib==1.9.11",
    "requests>=2.32",
    "pyjwt[crypto]==2.15.1",
    // schemathesis generates requests from the OpenAPI description. It is pinned because each version generates
    // different requests.
    "schemathesis==4.32.5",
    // The official client libraries for signing in to Azure, AWS and Google Cloud.
    "azure-identity==1.27.1",
    "botocore==1.45.5",
    "google-auth==2.63.7",
    // An independent verifier for COSE receipts.
    "scitt-cose==0.5.0",
    // An independent implementation of the SEV-SNP launch measurement.
    "sev-snp-measure==0.0.13",
    // Playwright drives Chromium, and axe-playwright provides the axe-core accessibility checks.
    "playwright==1.64.1",
    "axe-playwright-python==0.1.8",
    // Tools that run, lint and type-check the scripts in `tests/browser` and `tests/cluster`.
    PYTEST,
    "ruff==0.17.8",
    "mypy==2.5.0",
    // Schema validators for Kubernetes manifests and the SBOM.
    "kubernetes-validate==1.37.0",
    "cyclonedx-python-lib[json-validation]==11.14.0",
];

/// The latest `ccf` package, installed in a separate directory from the older version. It declares that it requires
/// Python 3.12, but runs on 3.11.
const NEWER_CCF: &str = "ccf==7.0.22";

/// pyscitt, Microsoft's client for registering and verifying signed statements, and its dependencies that are not in
/// `PACKAGES`. It declares that it requires Python 3.12, but runs on 3.11.
const SCITT_PACKAGES: [&str; 7] = [
    "pyscitt==0.15.0",
    "azure-confidentialledger==1.1.1",
    "h11==0.16.0",
    "httpcore==1.0.9",
    "httpx==0.29.0",
    "isodate==0.7.2",
    "jwcrypto==1.5.9",
];

/// NVIDIA's GPU attestation verifier.
const GPU_VERIFIER: &str = "nv-local-gpu-verifier==2.7.3";

/// Returns a Python interpreter that has NVIDIA's GPU verifier installed. The environment variable `variable` overrides
/// the path. By default the verifier gets its own virtual environment, because it needs older versions of the packages
/// in `PACKAGES`.
pub(crate) fn gpu_verifier(variable: &str) -> Result<PathBuf> {
    std::env::var_os(variable).map_or_else(|| with_packages("gpu-verifier", GPU_VERIFIER), |python| Ok(python.into()))
}

/// Returns the Python interpreter of the virtual environment `name`, which contains only the `packages`, separated by
/// spaces.
pub(crate) fn with_packages(name: &str, packages: &str) -> Result<PathBuf> {
    let directory = target().join(name);
    let python = directory.join("bin/python");
    install_once(&directory, packages, || {
        make_environment(&directory)?;
        succeed(pip_install(&python).args(packages.split(' ')))
    })?;
    Ok(python)
}

/// Returns the Python interpreter of the virtual environment `name`, which contains pytest and the packages in the
/// requirements files `lists`.
pub(crate) fn with_requirements(lists: &[PathBuf], name: &str) -> Result<PathBuf> {
    let directory = target().join(name);
    let python = directory.join("bin/python");
    let requirements = lists.iter().map(std::fs::read_to_string).collect::<std::io::Result<String>>()?;
    let packages: Vec<_> =
        requirements.lines().filter_map(|line| line.strip_suffix(" \\")).filter(|line| line.contains("==")).collect();
    install_once(&directory, &packages.join("\n"), || {
        make_environment(&directory)?;
        for list in lists {
            succeed(pip_install(&python).arg("--requirement").arg(list))?;
        }
        succeed(pip_install(&python).arg("pytest"))
    })?;
    Ok(python)
}

/// Returns the Python interpreter of the main test environment, creating the environment if it is missing or its
/// packages are out of date.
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
    install_scitt_packages(&python, &directory.join("pyscitt"))?;
    // mypy checks the SQL translator against the types of its parser.
    let parser = repository().join("packages/sql/requirements.txt");
    install_once(&directory.join("sql"), &std::fs::read_to_string(&parser)?, || {
        std::fs::create_dir_all(directory.join("sql"))?;
        succeed(pip_install(&python).arg("--requirement").arg(&parser))
    })?;
    Ok(python)
}

/// Installs pyscitt and its dependencies, which the tests of signed statements need, into `folder` instead of the
/// virtual environment.
fn install_scitt_packages(python: &Path, folder: &Path) -> Result<()> {
    install_once(folder, &SCITT_PACKAGES.join("\n"), || {
        let mut install = pip_install(python);
        install.args(["--upgrade", "--no-deps", "--ignore-requires-python"]);
        succeed(install.args(SCITT_PACKAGES).arg("--target").arg(folder))
    })
}

/// Installs the environments of `tests/packages` and of jobs, which `tests/browser` also uses. Otherwise the first test
/// would install them while the others wait.
pub(crate) fn prepare_package_tests(python: &Path) -> Result<()> {
    let mut command = Command::new(python);
    succeed(command.arg(repository().join("tests/packages/tools.py")).envs(bytecode_cache()))
}

/// Installs the job environment `spark` where cgs looks for it, and returns its Python interpreter.
pub(crate) fn spark() -> Result<PathBuf> {
    let mut command = Command::new(environment()?);
    printed_path(command.arg(repository().join("tests/packages/tools.py")).arg("spark"))
}

/// Returns the directory of Spark's jars, after installing them if necessary.
pub(crate) fn spark_jars() -> Result<PathBuf> {
    let script = "import sysconfig; print(sysconfig.get_path('purelib'))";
    Ok(printed_path(Command::new(spark()?).args(["-c", script]))?.join("pyspark/jars"))
}

fn printed_path(python: &mut Command) -> Result<PathBuf> {
    command_output(python.envs(bytecode_cache())).map(PathBuf::from)
}

/// Returns the variable that makes cgs keep its Python environments under `target/`, where all tests share them.
pub(crate) fn data_directory() -> (&'static str, PathBuf) {
    ("XDG_DATA_HOME", target().join("data"))
}

/// Returns the environment variables that make Python keep compiled modules under `target/`. Packages are installed
/// without bytecode, so every process would compile them again on a machine that sets `PYTHONDONTWRITEBYTECODE`.
pub(crate) fn bytecode_cache() -> [(&'static str, PathBuf); 2] {
    [("PYTHONDONTWRITEBYTECODE", PathBuf::new()), ("PYTHONPYCACHEPREFIX", target().join("pycache"))]
}

pub(crate) fn mypy_cache() -> (&'static str, PathBuf) {
    ("MYPY_CACHE_DIR", target().join("mypy"))
}

/// Returns a command that runs a Python tool in `folder` without writing caches there.
pub(crate) fn tool(python: &Path, folder: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(python);
    command.current_dir(folder).arg("-m").args(words);
    command.env("RUFF_NO_CACHE", "true").envs([mypy_cache()]).envs(bytecode_cache());
    command
}

pub(crate) fn make_environment(directory: &Path) -> Result<()> {
    succeed(Command::new("python3").args(["-m", "venv", "--clear"]).arg(directory))
}

pub(crate) fn pip_install(python: &Path) -> Command {
    let mut command = Command::new(python);
    // Skip precompilation. Python compiles a module on first import, and most modules are never imported.
    command.args(["-m", "pip", "install", "--quiet", "--no-compile"]);
    command
}
