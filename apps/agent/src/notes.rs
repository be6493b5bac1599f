//! Storage for the web UI in the agent's directory: notes, such as which documents it has displayed, and encrypted
//! files.

use std::path::{Path, PathBuf};

use serde::{Serialize, de::DeserializeOwned};

use crate::{Agent, home::file_error, private_files::create_directory, reply::Failure};

/// Subdirectory for the web UI's encrypted files.
const FILES: &str = "page-files";

impl Agent {
    /// Reads a note, or returns `None` if it is missing or cannot be deserialised as `T`. `name` is a file name without
    /// an extension.
    pub fn note<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        self.0.home.read(&note_file_name(name)).ok().flatten()
    }

    /// Writes a note, replacing any existing note with this name.
    pub fn save_note<T: Serialize>(&self, name: &str, note: &T) -> Result<(), Failure> {
        Ok(self.0.home.write(&note_file_name(name), note)?)
    }

    /// Returns the directory for the web UI's encrypted files. Only the agent's owner can read it.
    pub fn page_files(&self) -> Result<PathBuf, Failure> {
        let directory = self.0.home.directory().join(FILES);
        create_directory(&directory).map_err(file_error(&directory))?;
        Ok(directory)
    }

    /// Returns the folder from which clean rooms read encrypted data, if one is configured.
    pub fn data_store(&self) -> Option<&Path> {
        self.0.data_store.as_deref()
    }
}

/// Returns a note's file name. The prefix prevents collisions with the agent's own files.
fn note_file_name(name: &str) -> String {
    format!("page-{name}.json")
}
