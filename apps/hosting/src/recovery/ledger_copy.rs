//! Finds the ledger files in a directory that the user specifies: a ledger, a backup or a node's directory.

use std::path::{Path, PathBuf};

use ledger::files;
use node::config::Config;
use tasks::error::{Result, bail, usage};

/// Name of the configuration file in a node's directory.
pub use crate::nodes::init::CONFIG_FILE;

/// What to do if a node's configuration refers to a directory that the node's own directory does not contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExternalPaths {
    /// Do not read it. In a copy of a node's directory, such a path leads to the original, so a check of those files
    /// would say nothing about the copy.
    Exclude,
    /// Read it, because a recovery should use every transaction that still exists.
    Follow,
}

/// The locations of a ledger and the files that belong to it.
pub struct LedgerCopy {
    pub ledger: PathBuf,
    /// The snapshot directory, which need not exist.
    pub snapshots: PathBuf,
    /// For a node's directory, the node's configuration with the paths at which its files were found.
    pub node: Option<Config>,
    /// Notes about configured paths that lead out of the node's directory.
    pub notes: Vec<String>,
}

impl LedgerCopy {
    /// Locates the files in `directory`. The ledger directory may turn out to be missing or empty.
    pub fn locate(directory: &Path, external: ExternalPaths) -> Result<Self> {
        if let Some((_, config)) = read_node_config(directory)? {
            return Self::in_node_directory(directory, config, external);
        }
        let below = directory.join("ledger");
        let is_below = below.is_dir() && files::check_ledger(directory).is_err();
        let ledger =
            if is_below || files::check_ledger(&below).is_ok() { below } else { client::backup::ledger_in(directory) };
        Ok(Self { snapshots: ledger.with_file_name("snapshots"), ledger, node: None, notes: Vec::new() })
    }

    fn in_node_directory(directory: &Path, mut config: Config, external: ExternalPaths) -> Result<Self> {
        let file = directory.join(CONFIG_FILE);
        let mut notes = Vec::new();
        for (path, is_required) in [
            (&mut config.ledger.directory, true),
            (&mut config.snapshots.directory, false),
            (&mut config.state_directory, false),
        ] {
            let configured = directory.join(&*path);
            if is_inside(&configured, directory) {
                *path = configured;
                continue;
            }
            let outside = format!(
                "{} refers to {}, which is outside {}",
                file.display(),
                configured.display(),
                directory.display()
            );
            *path = match (counterpart(&configured, directory), external) {
                (Some(inside), _) => {
                    notes.push(format!("{outside}. Reading {} instead", inside.display()));
                    inside
                }
                (None, ExternalPaths::Follow) => {
                    notes.push(format!("{outside}. Reading it from there"));
                    configured
                }
                (None, ExternalPaths::Exclude) if is_required => bail!(
                    "{} contains no ledger: {outside}. If this is a copy, add the ledger to it. To check the \
                     original files, pass the ledger directory itself",
                    directory.display()
                ),
                (None, ExternalPaths::Exclude) => {
                    notes.push(format!("{outside}. It was not read"));
                    directory.join("not-in-this-copy")
                }
            };
        }
        Ok(Self {
            ledger: config.ledger.directory.clone(),
            snapshots: config.snapshots.directory.clone(),
            node: Some(config),
            notes,
        })
    }
}

/// Reads the node configuration in `directory`, both as JSON and parsed. Returns `None` if there is none.
pub fn read_node_config(directory: &Path) -> Result<Option<(serde_json::Value, Config)>> {
    let file = directory.join(CONFIG_FILE);
    if !file.exists() {
        return Ok(None);
    }
    let text = tasks::files::json(&file)?;
    let config = Config::parse(&text.to_string()).map_err(|why| usage!("{}: {why}", file.display()))?;
    Ok(Some((text, config)))
}

/// Returns whether `path` is in `directory` once symbolic links are resolved. A path that does not exist is judged by
/// its closest existing ancestor.
fn is_inside(path: &Path, directory: &Path) -> bool {
    let resolved = path.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    resolved.zip(directory.canonicalize().ok()).is_some_and(|(path, directory)| path.starts_with(directory))
}

/// Finds the copy of `original` in `directory`, which is the longest suffix of the path that exists there.
fn counterpart(original: &Path, directory: &Path) -> Option<PathBuf> {
    let parts: Vec<_> = original.components().collect();
    let suffixes = (0..parts.len()).map(|skipped| parts.iter().skip(skipped).collect::<PathBuf>());
    suffixes
        .map(|suffix| directory.join(suffix))
        .find(|candidate| candidate.is_dir() && is_inside(candidate, directory))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn copy_of_node_directory_is_not_confused_with_original() {
        let scratch = tempfile::tempdir().unwrap();
        let [original, copy] = ["original", "copy"].map(|name| scratch.path().join(name));
        let mut config = node::config::example("127.0.0.1:8080", &["iPAddress:127.0.0.1"]);
        config["ledger"]["directory"] = original.join("data/ledger").to_str().into();
        fs::create_dir_all(original.join("data/ledger")).unwrap();
        fs::create_dir_all(copy.join("data")).unwrap();
        for directory in [&original, &copy] {
            fs::write(directory.join(CONFIG_FILE), config.to_string()).unwrap();
        }
        let ledger = |directory, external| LedgerCopy::locate(directory, external).ok().map(|found| found.ledger);
        let [of_original, of_copy] = [&original, &copy].map(|directory| directory.join("data/ledger"));

        assert_eq!(ledger(&original, ExternalPaths::Exclude), Some(of_original.clone()));
        assert_eq!(ledger(&copy, ExternalPaths::Exclude), None);
        assert_eq!(ledger(&copy, ExternalPaths::Follow), Some(of_original.clone()));
        std::os::unix::fs::symlink(&of_original, &of_copy).unwrap();
        assert_eq!(ledger(&copy, ExternalPaths::Exclude), None);
        fs::remove_file(&of_copy).unwrap();
        fs::create_dir(&of_copy).unwrap();
        for external in [ExternalPaths::Exclude, ExternalPaths::Follow] {
            assert_eq!(ledger(&copy, external), Some(of_copy.clone()));
        }
    }
}
