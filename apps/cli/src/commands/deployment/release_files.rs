//! Loads the files of an Azure clean room release.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _},
    path::{Path, PathBuf},
};

use deployment::{Artifact, Files, Release, ReleaseError};
use tasks::error::{Result, TaskError, argument, bail, usage};

/// Maximum size of a file to read. Larger files in an OCI image layout are image layers.
const MAX_FILE_BYTES: u64 = 1 << 20;

const MAX_FILES: usize = 1000;

/// Options that name a release.
#[derive(Debug, clap::Args)]
pub(super) struct AzureReleaseArgs {
    /// Directory that contains an Azure clean room release, as an OCI image layout or its YAML files
    #[arg(long, value_name = "DIR")]
    sidecars: Option<PathBuf>,
    /// Release to use if the directory contains several [default: 8.0.0, or the tag in the image layout]
    #[arg(long, value_name = "VERSION", requires = "sidecars")]
    release: Option<String>,
    /// Pull the images from this mirror instead of Microsoft's registry
    #[arg(long, value_name = "HOST/PATH", requires = "sidecars")]
    registry: Option<String>,
}

impl AzureReleaseArgs {
    /// Reads and verifies the Azure release, or returns `None` if `--sidecars` was not given. A built-in workload
    /// needs only part of the release.
    pub(super) fn read(&self, is_built_in: bool) -> Result<Option<Release>> {
        let Some(directory) = &self.sidecars else {
            return Ok(None);
        };
        let mut files = Files::new();
        read_small_files(directory, "", &mut files)?;
        read_small_files(&directory.join("blobs/sha256"), "blobs/sha256/", &mut files)?;
        let read = if is_built_in { Release::read_agent } else { Release::read };
        let mut release = read(&files, self.release.as_deref()).map_err(|why| match why {
            ReleaseError::Missing(artifacts) => TaskError::usage(download_instructions(directory, &artifacts)),
            ReleaseError::Invalid(why) => usage!("{}: {why}", directory.display()),
            other => usage!("{}: {other:?}", directory.display()),
        })?;
        if let Some(registry) = &self.registry {
            registry.trim_end_matches('/').clone_into(&mut release.registry);
        }
        Ok(Some(release))
    }

    /// Reads the Azure release, or fails with instructions for downloading it.
    pub(super) fn require(&self) -> Result<Release> {
        let artifacts = match Release::read(&Files::new(), None) {
            Err(ReleaseError::Missing(artifacts)) => artifacts,
            _ => Vec::new(),
        };
        self.read(false)?.ok_or_else(|| {
            let text = download_instructions(Path::new("release"), &artifacts);
            argument!("an Azure clean room release is required; specify its directory with --sidecars. {text}")
        })
    }
}

/// Adds a directory's small files to `files`. A missing directory is treated as empty.
fn read_small_files(directory: &Path, prefix: &str, files: &mut Files) -> Result {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(TaskError::file(directory))?,
    };
    for entry in entries {
        let path = entry.map_err(TaskError::file(directory))?.path();
        let metadata = fs::metadata(&path).map_err(TaskError::file(&path))?;
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
            continue;
        };
        if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
            continue;
        }
        if files.len() >= MAX_FILES {
            bail!("{} contains more than {MAX_FILES} files", directory.display());
        }
        let mut bytes = Vec::new();
        let file = File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
        file.map_err(TaskError::file(&path))?;
        files.insert(format!("{prefix}{name}"), bytes);
    }
    Ok(())
}

/// Returns a message listing the commands that copy the missing artifacts into an OCI image layout.
fn download_instructions(directory: &Path, artifacts: &[Artifact]) -> String {
    let directory = directory.display().to_string();
    let commands = artifacts.iter().map(|artifact| artifact.copy_command(&directory));
    let commands: String = commands.map(|command| format!("\n  {command}")).collect();
    format!("Download the missing files with ORAS (https://oras.land), then try again:{commands}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(directory: &Path) -> AzureReleaseArgs {
        AzureReleaseArgs { sidecars: Some(directory.to_owned()), release: None, registry: None }
    }

    #[test]
    fn missing_artifacts_error_lists_copy_commands() {
        let directory = tempfile::tempdir().unwrap();
        let why = source(&directory.path().join("new")).read(false).unwrap_err().to_string();
        let command = "oras cp --to-oci-layout mcr.microsoft.com/azurecleanroom/sidecar-digests:8.0.0 ";
        assert!(why.contains(command) && why.ends_with("/new:8.0.0"), "{why}");
        let none = AzureReleaseArgs { sidecars: None, release: None, registry: None };
        assert!(none.read(false).unwrap().is_none());
        let why = none.require().unwrap_err().to_string();
        assert!(why.contains("--sidecars") && why.ends_with(&format!("{command}release:8.0.0")), "{why}");
    }
}
