//! The Python workloads that are embedded in this binary: the query engine, the SQL translator and the job runner.

pub(crate) mod analyst;
mod background;
mod libraries;
mod reuse;
#[cfg(test)]
#[path = "../../../crates/cgs/python_sources.rs"]
mod sources;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use crate::{
    error::{Result, TaskError, bail},
    new_file::make_directory,
    program,
    reporter::Reporter,
};
pub(crate) use background::BackgroundInstallation;
pub use libraries::{KillOnDrop, Libraries, POLL_INTERVAL, data_folder};

/// Source files, as pairs of relative path and contents.
pub type Sources = &'static [(&'static str, &'static str)];

/// The module of the Python SDK, which every workload imports.
const SDK: &str = "cgs";

static SOURCES: OnceLock<Sources> = OnceLock::new();

/// Supplies the sources of all embedded modules. The binary must call this at startup, because until then every
/// package is empty.
pub fn set_sources(sources: Sources) {
    SOURCES.get_or_init(|| sources);
}

/// A Python workload whose sources are embedded in this binary.
#[derive(Debug)]
pub struct EmbeddedPackage {
    /// The workload's name in messages.
    pub title: &'static str,
    /// The argument of `python3 -m`.
    pub module: &'static str,
    pub libraries: Libraries,
}

/// An embedded package that is ready to run.
#[derive(Debug, Clone)]
pub struct PythonWorkload {
    pub package: &'static EmbeddedPackage,
    pub python: PathBuf,
    /// Folder that contains the Python modules.
    pub sources: PathBuf,
}

impl EmbeddedPackage {
    /// Writes the sources into `folder`, and finds a suitable Python or creates a virtual environment.
    pub async fn install(&'static self, folder: &Path, reporter: &Reporter) -> Result<PythonWorkload> {
        self.write(self.libraries.find_or_install(reporter).await?, folder)
    }

    /// Returns the folder in the user's data directory that is reserved for this version of the sources.
    pub fn shared_folder(&self) -> Result<PathBuf> {
        let sources: String = self.files().map(|(path, text)| format!("{path}\n{text}\n")).collect();
        data_folder(self.module, &sources)
    }

    /// Writes the sources into [`Self::shared_folder`], to be run by `python`.
    pub(crate) fn write_shared(&'static self, python: PathBuf) -> Result<PythonWorkload> {
        self.write(python, &std::path::absolute(self.shared_folder()?)?)
    }

    /// Writes the sources into `folder`, to be run by `python`.
    pub fn write(&'static self, python: PathBuf, folder: &Path) -> Result<PythonWorkload> {
        if self.files().next().is_none() {
            bail!("this program does not contain the Python package {}", self.module);
        }
        for (path, text) in self.files() {
            let file = folder.join(path);
            // Do not rewrite a source file that is up to date, because another process may be reading it.
            if fs::read(&file).is_ok_and(|found| found == text.as_bytes()) {
                continue;
            }
            make_directory(file.parent().unwrap_or(folder))?;
            fs::write(&file, text).map_err(TaskError::file(&file))?;
        }
        Ok(PythonWorkload { package: self, python, sources: folder.to_owned() })
    }

    pub fn files(&self) -> impl Iterator<Item = &'static (&'static str, &'static str)> {
        let all = SOURCES.get().copied().unwrap_or_default();
        let files_of = move |module| all.iter().filter(move |(path, _)| Path::new(path).starts_with(module));
        files_of(self.module).chain(files_of(SDK))
    }

    #[cfg(test)]
    pub(crate) fn assert_complete(&self) {
        tests::load_sources();
        let own = ["__main__.py", "py.typed"].map(|file| format!("{}/{file}", self.module));
        for path in own.iter().map(String::as_str).chain(["cgs/testing/__init__.py"]) {
            assert!(self.files().any(|(source, _)| *source == path), "{path}");
        }
        let libraries = &self.libraries;
        assert_eq!(libraries.pinned_versions().len(), libraries.names.len());
        assert!(libraries.requirements.matches("--hash=sha256:").count() >= libraries.names.len());
    }
}

impl PythonWorkload {
    /// Returns whether all source files still exist. Users may clean up their data directories.
    pub(crate) fn is_complete(&self) -> bool {
        self.package.files().all(|(path, _)| self.sources.join(path).is_file())
    }

    /// Returns the command `python3 -m MODULE`, which receives SIGTERM when this process exits.
    pub fn command(&self) -> Command {
        let mut command = program::command(&self.command_line());
        command.envs(self.variables());
        if self.package.libraries.is_exact {
            command.env("PYTHONNOUSERSITE", "1").env_remove("PYTHONHOME");
        }
        command
    }

    pub fn command_line(&self) -> [&std::ffi::OsStr; 3] {
        [self.python.as_os_str(), "-m".as_ref(), self.package.module.as_ref()]
    }

    /// Returns the environment variables that make Python import the workload, and not modules from the working
    /// directory.
    pub fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("PYTHONPATH", self.sources.display().to_string()),
            ("PYTHONSAFEPATH", "1".to_owned()),
            ("PYTHONDONTWRITEBYTECODE", "1".to_owned()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkout() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    /// Supplies the files that the binary would embed, by reading them at run time.
    pub(super) fn load_sources() {
        let read = |(root, path): (&str, PathBuf)| {
            let text = fs::read_to_string(checkout().join(root).join(&path)).unwrap();
            (&*path.display().to_string().leak(), &*text.leak())
        };
        set_sources(sources::find(&checkout()).unwrap().into_iter().map(read).collect::<Vec<_>>().leak());
    }

    #[test]
    fn generated_list_does_not_depend_on_the_location_of_the_checkout() {
        let list = sources::expression(&checkout()).unwrap();
        let mut paths = list.split('"').filter(|text| text.contains("packages/")).peekable();
        assert!(paths.peek().is_some());
        assert!(paths.all(|path| path.starts_with("/../../packages/")), "{list}");
    }
}
