//! Programs and libraries that tests need. Each is taken from the system, or installed below `target/`.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::places::{install_once, succeed, target};
use crate::{Result, bubblewrap, chromium, debian, python};

/// Names umoci, a tool of the Open Container Initiative, to the tests.
pub(crate) const UMOCI: &str = "CGS_UMOCI";

/// A certified OpenID Connect provider, a package of Node.js.
const OIDC_PROVIDER: &str = "oidc-provider@9.16.1";

/// Runtimes for JavaScript that take a proxy from the environment, as conda-forge has them.
const JAVASCRIPT: [&str; 3] = ["nodejs=24", "bun=1.3", "deno=2"];

/// A program or library.
pub(crate) struct Tool {
    /// Environment variable that names it to the tests.
    pub(crate) variable: &'static str,
    /// The name by which a test declares the tool as a prerequisite.
    pub(crate) name: &'static str,
    /// Returns its path, which the variable can override.
    pub(crate) find: fn(&str) -> Result<PathBuf>,
}

pub(crate) static TOOLS: [Tool; 10] = [
    Tool {
        variable: chromium::VARIABLE,
        name: "Chromium",
        find: |_| chromium::program(),
    },
    Tool {
        variable: "CGS_PROMTOOL",
        name: "Prometheus",
        find: |variable| debian::provide(variable, "prometheus", "usr/bin/promtool"),
    },
    Tool {
        variable: "CGS_SOFTHSM2",
        name: "SoftHSM2",
        find: |variable| debian::provide(variable, "libsofthsm2", "usr/lib/softhsm/libsofthsm2.so"),
    },
    Tool {
        variable: bubblewrap::VARIABLE,
        name: "bubblewrap",
        find: |_| bubblewrap::program(),
    },
    Tool {
        variable: "CGS_AGE",
        name: "age",
        find: |variable| debian::provide(variable, "age", "usr/bin/age"),
    },
    Tool {
        variable: "CGS_FAKETIME",
        name: "libfaketime",
        find: |variable| {
            let file = format!("usr/lib/{ARCH}-linux-gnu/faketime/libfaketimeMT.so.1");
            debian::provide(variable, "libfaketime", &file)
        },
    },
    Tool {
        variable: "CGS_GPU_VERIFIER",
        name: "nv-local-gpu-verifier",
        find: python::gpu_verifier,
    },
    Tool {
        variable: "CGS_OIDC_PROVIDER",
        name: "oidc-provider",
        find: oidc_provider,
    },
    Tool {
        variable: "CGS_JAVASCRIPT_RUNTIMES",
        name: "JavaScript runtimes",
        find: javascript_runtimes,
    },
    Tool {
        variable: UMOCI,
        name: "umoci",
        find: |variable| debian::provide(variable, "umoci", "usr/bin/umoci"),
    },
];

/// A program that tests expect in its usual place, so it cannot be unpacked below `target/`.
pub(crate) struct SystemProgram {
    /// The name by which a test declares the program as a prerequisite.
    pub(crate) name: &'static str,
    path: &'static str,
    package: &'static str,
}

pub(crate) static SYSTEM_PROGRAMS: [SystemProgram; 4] = [
    SystemProgram {
        name: "Debian's Python",
        path: "/usr/bin/python3",
        package: "python3",
    },
    SystemProgram {
        name: "dpkg-deb",
        path: "/usr/bin/dpkg-deb",
        package: "dpkg",
    },
    SystemProgram {
        name: "strace",
        path: "/usr/bin/strace",
        package: "strace",
    },
    SystemProgram {
        name: "systemd-analyze",
        path: "/usr/bin/systemd-analyze",
        package: "systemd",
    },
];

impl SystemProgram {
    /// Installs the Debian package if the program is missing, which requires root.
    pub(crate) fn ensure_installed(&self) -> Result<()> {
        if Path::new(self.path).exists() {
            Ok(())
        } else if debian::is_root() {
            debian::install(&[self.package])
        } else {
            Err(format!("{} is missing: install the package {}", self.path, self.package).into())
        }
    }
}

/// Returns the folder with oidc-provider in its `node_modules`: the one in `variable`, or one below `target/`.
fn oidc_provider(variable: &str) -> Result<PathBuf> {
    if let Some(directory) = std::env::var_os(variable) {
        return Ok(directory.into());
    }
    let directory = target().join("oidc-provider");
    install_once(&directory, OIDC_PROVIDER, || {
        std::fs::create_dir_all(&directory)?;
        std::fs::write(directory.join("package.json"), "{}")?;
        let quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock"];
        let output = Command::new("npm")
            .current_dir(&directory)
            .arg("install")
            .args(quiet)
            .arg(OIDC_PROVIDER)
            .output()
            .map_err(|why| format!("npm: {why}"))?;
        if !output.status.success() {
            return Err(format!("npm install: {}", String::from_utf8_lossy(&output.stderr).trim()).into());
        }
        Ok(())
    })?;
    Ok(directory)
}

/// Returns the folder with `JAVASCRIPT` in its `bin`: the one in `variable`, or one below `target/`.
fn javascript_runtimes(variable: &str) -> Result<PathBuf> {
    if let Some(directory) = std::env::var_os(variable) {
        return Ok(directory.into());
    }
    let directory = target().join("javascript");
    install_once(&directory, &JAVASCRIPT.join("\n"), || {
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        succeed(create.arg(&directory).args(JAVASCRIPT))
    })?;
    Ok(directory)
}
