//! Compares a verifier's copy of a job's code with a statement.

use std::path::{Path, PathBuf};

use super::verified::StatedJob;
use crate::jobs::{FileSelection, Script};

impl StatedJob {
    /// Checks that proposing the script, notebook or directory at `path` would give this job's code. Returns the path
    /// of the main script or notebook.
    ///
    /// # Errors
    /// A phrase that identifies what differs or cannot be read.
    pub fn compare(&self, path: &Path) -> Result<PathBuf, String> {
        if !path.is_dir() {
            return self.compare_script(&Script::read(path)?).map(|()| path.to_owned());
        }
        if let Some(missing) = self.files.keys().find(|file| !path.join(file).is_file()) {
            return Err(format!("{missing:?} is missing"));
        }
        let mut first_difference = None;
        for source in self.possible_sources(path).map_err(|why| why.to_string())? {
            let selection = FileSelection { main: Some(source.clone()), include: self.files.keys().cloned().collect() };
            match Script::read_project(path, &selection).and_then(|script| self.compare_script(&script)) {
                Ok(()) => return Ok(path.join(source)),
                Err(why) => first_difference = first_difference.or(Some(why)),
            }
        }
        Err(first_difference.unwrap_or_else(|| "the main script is missing".into()))
    }

    /// Lists the files from which the script can come, with the stated name first. A job records neither a notebook's
    /// name nor the name of its only file.
    fn possible_sources(&self, directory: &Path) -> std::io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in directory.read_dir()? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let has_extension = |extension: &str| name.to_ascii_lowercase().ends_with(extension);
            let is_script = has_extension(".py") || has_extension(".sql");
            if has_extension(".ipynb") || self.main.as_ref().map_or(is_script, |main| *main == name) {
                names.push(name);
            }
        }
        names.sort_by_key(|name| (self.main.as_ref() != Some(name), name.clone()));
        Ok(names)
    }

    fn compare_script(&self, copy: &Script) -> Result<(), String> {
        if copy.text != self.script {
            return Err("the main script differs".into());
        }
        for path in self.files.keys().chain(copy.files.keys()) {
            match (self.files.get(path), copy.files.get(path)) {
                (_, None) => return Err(format!("the job also has {path:?}, so compare the project's directory")),
                (None, _) => return Err(format!("{path:?} is not part of the job")),
                (stated, found) if stated != found => return Err(format!("{path:?} differs")),
                _ => {}
            }
        }
        Ok(())
    }
}
