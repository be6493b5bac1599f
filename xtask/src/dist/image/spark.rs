//! What the Spark runner's image contains beyond the job runner's: Debian's Java runtime, and the runner's compiled
//! classes and native codecs.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Image, relative};
use crate::{Result, places::command_output};

/// Where the runner looks for the output of `prepare-spark`, relative to the package directory.
pub(super) const SUPPORT_DIRECTORY: &str = "cgs_jobs/spark-support";

/// The Java versions that Spark supports, in order of preference.
const JAVA_VERSIONS: [u32; 2] = [17, 21];

/// The runtime's programs. Java starts every subprocess through `jspawnhelper`.
const PROGRAMS: [&str; 2] = ["bin/java", "lib/jspawnhelper"];

/// Path prefixes of the runtime's files that the image omits.
const UNUSED_FILES: [&str; 12] = [
    // This link leads to the build machine's trust store, which is in no package.
    "lib/security/cacerts",
    // Graphics, sound and smart cards would need many more system libraries.
    "lib/libawt",
    "lib/libfontmanager",
    "lib/libj2pcsc",
    "lib/libjavajpeg",
    "lib/libjsound",
    "lib/liblcms",
    "lib/libmlib_image",
    // Other tools.
    "bin/",
    "lib/ct.sym",
    "lib/jexec",
    "man/",
];

/// A headless Java runtime that is installed on the build machine.
pub(super) struct Java {
    package: String,
    home: String,
}

impl Java {
    pub(super) fn find() -> Result<Self> {
        let runtimes = JAVA_VERSIONS.map(|version| Self {
            package: format!("openjdk-{version}-jre-headless"),
            home: format!("/usr/lib/jvm/java-{version}-openjdk-amd64"),
        });
        let is_installed = |java: &Self| Path::new(&java.home).join("bin/java").is_file();
        let found = runtimes.into_iter().find(is_installed);
        Ok(found.ok_or("install the Debian package openjdk-17-jre-headless or openjdk-21-jre-headless")?)
    }

    /// Adds the runtime and the libraries that it loads. Its links into `/etc` become regular files.
    pub(super) fn add_to(&self, image: &mut Image) -> Result<()> {
        let prefix = format!("{}/", self.home);
        let is_in_image = |file: &str| file.strip_prefix(&prefix).is_some_and(is_needed);
        let package = image.system.package_with(&self.package, is_in_image)?;
        let programs = PROGRAMS.map(|program| Path::new(&self.home).join(program));
        let is_library = |file: &&PathBuf| file.extension().is_some_and(|end| end == "so");
        let binaries = package.files.iter().filter(is_library).chain(&programs);
        image.install(image.system.libraries_of(binaries.map(PathBuf::as_path))?)?;
        image.install(vec![package])?;
        for program in &programs {
            image.files.copy(relative(program)?, program, 0o755);
        }
        image.variables.push(format!("JAVA_HOME={}", self.home));
        Ok(())
    }

    /// Runs `prepare-spark` from the image's own `sources` and unpacked `wheels`. Returns the directory with the
    /// output, which is below `scratch`.
    pub(super) fn prepare(
        &self,
        mut python: Command,
        sources: &[(String, PathBuf)],
        wheels: impl Iterator<Item = PathBuf>,
        scratch: &Path,
    ) -> Result<PathBuf> {
        let [modules, output] = ["modules", "output"].map(|name| scratch.join(name));
        for (name, file) in sources {
            let copy = modules.join(name);
            fs::create_dir_all(copy.parent().unwrap_or(&modules))?;
            fs::copy(file, copy)?;
        }
        python.env("PYTHONPATH", std::env::join_paths(wheels.chain([modules]))?);
        python.env("JAVA_HOME", &self.home);
        python.args(["-S", "-B", "-P", "-m", "cgs_jobs", "prepare-spark"]);
        command_output(python.arg(&output))?;
        Ok(output)
    }
}

/// Returns whether the image contains the file with this path below the runtime's directory.
fn is_needed(path: &str) -> bool {
    PROGRAMS.contains(&path) || !UNUSED_FILES.iter().any(|start| path.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::is_needed;

    #[test]
    fn runtime_keeps_its_licences_but_not_the_build_machines_trust_store() {
        assert!(["bin/java", "legal/java.base/icu.md"].into_iter().all(is_needed));
        assert!(!["bin/keytool", "lib/security/cacerts"].into_iter().any(is_needed));
    }
}
