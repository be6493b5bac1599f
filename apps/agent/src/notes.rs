//! What pages keep in the directory of the agent: notes, for example which texts they have shown, and encrypted files.

use std::path::{Path, PathBuf};

use serde::{Serialize, de::DeserializeOwned};

use crate::{Agent, home::failed, private_files::create_directory, reply::Failure};

/// Directory for encrypted files of pages.
const FILES: &str = "page-files";

impl Agent {
    /// Returns a note; `None` if there is none, or if it has another form. `name` is that of a file, without its extension.
    #[must_use]
    pub fn note<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        self.0.home.read(&file(name)).ok().flatten()
    }

    /// Replaces a note.
    ///
    /// # Errors
    /// Those of the file.
    pub fn keep_note<T: Serialize>(&self, name: &str, note: &T) -> Result<(), Failure> {
        Ok(self.0.home.write(&file(name), note)?)
    }

    /// Returns the directory in which pages keep encrypted files. Only the owner of the agent can read it.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn page_files(&self) -> Result<PathBuf, Failure> {
        let directory = self.0.home.directory().join(FILES);
        create_directory(&directory).map_err(failed(&directory))?;
        Ok(directory)
    }

    /// Returns the folder from which clean rooms read encrypted data; `None` if the agent knows none.
    #[must_use]
    pub fn data_store(&self) -> Option<&Path> {
        self.0.data_store.as_deref()
    }
}

/// Returns the name of the file, which differs from those that the agent keeps for itself.
fn file(name: &str) -> String {
    format!("page-{name}.json")
}
