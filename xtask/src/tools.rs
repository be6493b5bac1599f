//! External programs and libraries that the tests need. Each is taken from the system or installed under `target/`.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::places::{command_output, install_once, on_path, succeed, target};
use crate::{Result, bubblewrap, chromium, debian, python};

/// Environment variable that passes the path of umoci, the Open Container Initiative's image tool, to the tests.
pub(crate) const UMOCI: &str = "CGS_UMOCI";

/// The npm package of a certified OpenID Connect provider.
const OIDC_PROVIDER: &str = "oidc-provider@9.16.1";

/// The conda-forge packages of JavaScript runtimes that read proxy settings from the environment.
const JAVASCRIPT: [&str; 3] = ["nodejs=24", "bun=1.3", "deno=2"];

/// The conda-forge package of HashiCorp Vault.
const VAULT: &str = "vault=2.0.1";

/// The conda-forge packages of an S3 server with STS, and of its administration client.
const MINIO: [&str; 2] = ["minio-server=2025.01.20.14.49.07", "minio-client=2025.08.13.08.35.41"];

pub(crate) const MINIO_VARIABLE: &str = "CGS_MINIO";

/// The npm package of Microsoft's emulator of Azure Blob Storage.
const AZURITE: &str = "azurite@3.35.0";

/// The PyPI packages of Hugging Face's client. With httpx2 2.19, a long `HF_HUB_ETAG_TIMEOUT` fails every connection.
const HUB_CLIENT: &str = "huggingface_hub==2.8.0 httpx2==2.18.5";

/// The name of the model that `examples/jobs/scoring` uses, followed by its files.
const ONNX_MODEL: [&str; 3] = ["Xenova/all-MiniLM-L6-v2", "tokenizer.json", "onnx/model.onnx"];

/// The name by which a test declares the job environment `spark`.
pub(crate) const SPARK: &str = "PySpark";

/// An external program or library that some tests need.
pub(crate) struct Tool {
    /// Environment variable that passes the tool's path to the tests.
    pub(crate) variable: &'static str,
    /// The name by which a test declares the tool as a prerequisite.
    pub(crate) name: &'static str,
    /// Returns the tool's path. The argument is the name of the environment variable that can override it.
    pub(crate) find: fn(&str) -> Result<PathBuf>,
}

pub(crate) static TOOLS: [Tool; 17] = [
    Tool { variable: chromium::VARIABLE, name: "Chromium", find: |_| chromium::for_tests() },
    Tool {
        variable: "CGS_PROMTOOL",
        name: "Prometheus",
        find: |variable| debian::provide(variable, "prometheus", "usr/bin/promtool"),
    },
    Tool {
        variable: "CGS_NODE_EXPORTER",
        name: "the node exporter",
        find: |variable| debian::provide(variable, "prometheus-node-exporter", "usr/bin/prometheus-node-exporter"),
    },
    Tool {
        variable: "CGS_HAPROXY",
        name: "HAProxy",
        find: |variable| debian::provide(variable, "haproxy", "usr/sbin/haproxy"),
    },
    Tool {
        variable: "CGS_SOFTHSM2",
        name: "SoftHSM2",
        find: |variable| debian::provide(variable, "libsofthsm2", "usr/lib/softhsm/libsofthsm2.so"),
    },
    Tool { variable: bubblewrap::VARIABLE, name: "bubblewrap", find: |_| bubblewrap::program() },
    Tool { variable: "CGS_AGE", name: "age", find: |variable| debian::provide(variable, "age", "usr/bin/age") },
    Tool {
        variable: "CGS_FAKETIME",
        name: "libfaketime",
        find: |variable| {
            let file = format!("usr/lib/{ARCH}-linux-gnu/faketime/libfaketimeMT.so.1");
            debian::provide(variable, "libfaketime", &file)
        },
    },
    Tool { variable: "CGS_GPU_VERIFIER", name: "nv-local-gpu-verifier", find: python::gpu_verifier },
    Tool {
        variable: "CGS_OIDC_PROVIDER",
        name: "oidc-provider",
        find: |variable| provide(variable, || npm_package("oidc-provider", OIDC_PROVIDER)),
    },
    Tool {
        variable: "CGS_JAVASCRIPT_RUNTIMES",
        name: "JavaScript runtimes",
        find: |variable| provide(variable, || conda_packages("javascript", &JAVASCRIPT)),
    },
    Tool { variable: UMOCI, name: "umoci", find: |variable| debian::provide(variable, "umoci", "usr/bin/umoci") },
    Tool {
        variable: "CGS_VAULT",
        name: "Vault",
        find: |variable| provide(variable, || Ok(conda_packages("vault", &[VAULT])?.join("bin/vault"))),
    },
    Tool { variable: MINIO_VARIABLE, name: "MinIO", find: minio },
    Tool {
        variable: "CGS_AZURITE",
        name: "Azurite",
        find: |variable| provide(variable, || npm_package("azurite", AZURITE)),
    },
    Tool { variable: "CGS_ONNX_MODEL", name: "an ONNX model", find: |variable| provide(variable, onnx_model) },
    Tool { variable: "CGS_SPARK_PYTHON", name: SPARK, find: |_| python::spark() },
];

/// A program that the tests expect at its standard system path, so it must be installed and cannot be unpacked below
/// `target/`.
pub(crate) struct SystemProgram {
    /// The name by which a test declares the program as a prerequisite.
    pub(crate) name: &'static str,
    pub(crate) path: &'static str,
    package: &'static str,
}

/// Spark needs only the runtime, but the lints need the compiler.
pub(crate) const JAVA: SystemProgram =
    SystemProgram { name: "Java", path: "/usr/bin/javac", package: "default-jdk-headless" };

const MKE2FS: SystemProgram = SystemProgram { name: "mke2fs", path: "/sbin/mke2fs", package: "e2fsprogs" };

pub(crate) static SYSTEM_PROGRAMS: [SystemProgram; 6] = [
    JAVA,
    MKE2FS,
    SystemProgram { name: "Debian's Python", path: "/usr/bin/python3", package: "python3" },
    SystemProgram { name: "dpkg-deb", path: "/usr/bin/dpkg-deb", package: "dpkg" },
    SystemProgram { name: "strace", path: "/usr/bin/strace", package: "strace" },
    SystemProgram { name: "systemd-analyze", path: "/usr/bin/systemd-analyze", package: "systemd" },
];

/// The programs that `tests/guest` needs. Only `cargo xtask seeds` installs them.
pub(crate) static GUEST_TEST_PROGRAMS: [SystemProgram; 4] = [
    SystemProgram { name: "QEMU", path: "/usr/bin/qemu-system-x86_64", package: "qemu-system-x86" },
    MKE2FS,
    SystemProgram { name: "iasl", path: "/usr/bin/iasl", package: "acpica-tools" },
    SystemProgram { name: "curl", path: "/usr/bin/curl", package: "curl" },
];

impl SystemProgram {
    /// Installs the Debian package if the program is missing and installing is allowed.
    pub(crate) fn ensure_installed(&self) -> Result<()> {
        if Path::new(self.path).exists() {
            return Ok(());
        }
        debian::install(&[self.package])
    }
}

/// Returns the path in the environment variable `variable`, or else the path of the tool that `install` installs.
fn provide(variable: &str, install: impl FnOnce() -> Result<PathBuf>) -> Result<PathBuf> {
    std::env::var_os(variable).map_or_else(install, |path| Ok(path.into()))
}

/// Returns the directory whose `bin` contains `minio` and `mc`.
pub(crate) fn minio(variable: &str) -> Result<PathBuf> {
    provide(variable, || conda_packages("minio", &MINIO))
}

/// Returns the path of cargo-nextest. `.config/nextest.toml` has the same minimum version.
pub(crate) fn nextest() -> Result<PathBuf> {
    program("cargo-nextest", ">=0.9.132")
}

/// Returns the path of a program. If it is not on `PATH`, installs it from conda-forge.
pub(crate) fn program(name: &str, version: &str) -> Result<PathBuf> {
    let install = || match conda_packages(name, &[&format!("{name}{version}")]) {
        Ok(directory) => Ok(directory.join("bin").join(name)),
        Err(why) => Err(format!("{why}. Install micromamba or {name}").into()),
    };
    on_path(name).map_or_else(install, Ok)
}

/// Downloads [`ONNX_MODEL`], and returns the model's directory.
fn onnx_model() -> Result<PathBuf> {
    let directory = target().join("onnx-model");
    let model = directory.join("model");
    install_once(&directory, &ONNX_MODEL.join("\n"), || {
        let mut download = Command::new(python::with_packages("hub-client", HUB_CLIENT)?.with_file_name("hf"));
        succeed(download.args(["download", "--quiet"]).args(ONNX_MODEL).arg("--local-dir").arg(&model))
    })?;
    Ok(model)
}

/// Installs an npm package in `target/NAME`, and returns that directory, which contains `node_modules`.
fn npm_package(name: &str, package: &str) -> Result<PathBuf> {
    let directory = target().join(name);
    install_once(&directory, package, || {
        std::fs::create_dir_all(&directory)?;
        std::fs::write(directory.join("package.json"), "{}")?;
        let install = ["install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock", package];
        command_output(Command::new("npm").current_dir(&directory).args(install)).map(drop)
    })?;
    Ok(directory)
}

/// Installs conda-forge packages in `target/NAME`, and returns that directory, which contains `bin`.
pub(crate) fn conda_packages(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let directory = target().join(name);
    install_once(&directory, &packages.join("\n"), || {
        // A micromamba process can fail if another one rewrites their cached copy of the channel's index.
        let turn = std::fs::File::create(target().join("micromamba.lock"))?;
        turn.lock()?;
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        succeed(create.arg(&directory).args(packages))
    })?;
    Ok(directory)
}
