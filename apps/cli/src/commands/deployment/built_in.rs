//! `cgs deployment generate --answers` and `--jobs`: generates the clean room of a built-in workload.

use std::path::PathBuf;

use crypto::{shell_path, shell_word};
use deployment::{
    GenerateInput, GeneratedDeployment, Release,
    built_in::{self, ReleaseImages, Workload},
};
use tasks::{
    agreement::purpose::{self, Purpose},
    error::{Result, bail, usage},
    files,
};

use crate::context::Context;

/// Options for the clean room of a built-in workload.
#[derive(Debug, clap::Args)]
pub(super) struct BuiltInDeploymentArgs {
    /// Generate a clean room that runs the query engine, using the cgs images in this registry
    #[arg(long, value_name = "HOST/PATH", conflicts_with = "images")]
    answers: Option<String>,
    /// Generate a clean room that runs the job runner, using the cgs images in this registry
    #[arg(long, value_name = "HOST/PATH", conflicts_with_all = ["images", "answers"])]
    jobs: Option<String>,
    #[command(flatten)]
    images: ImagesFile,
}

/// A built-in workload, with its images and their registry.
pub(super) struct BuiltInRoom<'a> {
    workload: Workload,
    registry: &'a str,
    images: ReleaseImages,
}

/// Names the file with the digests of a release's images.
#[derive(Debug, clap::Args)]
pub(super) struct ImagesFile {
    /// Read the built-in workloads' image digests from this cgs-*.images.json file [default: the digests of the installed
    /// cgs version]
    #[arg(long, value_name = "FILE")]
    release_images: Option<PathBuf>,
}

impl ImagesFile {
    /// Reads the `--release-images` file, or returns `None` if the option was not given.
    pub(super) fn read(&self) -> Result<Option<ReleaseImages>> {
        let read = |file: &PathBuf| {
            let images = ReleaseImages::read(&files::text(file)?);
            images.map_err(|why| usage!("{}: {why}", file.display()))
        };
        self.release_images.as_ref().map(read).transpose()
    }
}

impl BuiltInDeploymentArgs {
    /// Returns the option that selects a workload, with the workload and the registry.
    fn selection(&self) -> Option<(&'static str, Workload, &str)> {
        let answers = self.answers.as_deref().map(|registry| ("--answers", Workload::QueryEngine, registry));
        answers.or(self.jobs.as_deref().map(|registry| ("--jobs", Workload::JobRunner, registry)))
    }

    /// Returns the selected workload, or `None` if neither `--answers` nor `--jobs` was given.
    pub(super) fn read(&self) -> Result<Option<BuiltInRoom<'_>>> {
        let Some((_, workload, registry)) = self.selection() else {
            return Ok(None);
        };
        let Some(images) = self.images.read()?.or_else(|| ReleaseImages::installed().cloned()) else {
            bail!(
                "this installation of cgs does not include the {}'s image digests. Install the Debian package, or \
                 use --release-images with the cgs-*.images.json file produced by `cargo xtask dist`",
                workload.title()
            );
        };
        Ok(Some(BuiltInRoom { workload, registry, images }))
    }

    /// Returns the command-line options to repeat in a suggested follow-up command.
    pub(super) fn options(&self) -> Option<String> {
        let (option, _, registry) = self.selection()?;
        let images = self.images.release_images.as_deref();
        let images = images.map_or_else(String::new, |file| format!(" --release-images {}", shell_path(file)));
        Some(format!("{option} {}{images}", shell_word(registry)))
    }
}

impl BuiltInRoom<'_> {
    /// Generates the clean room, and reports which cgs version it uses. `release` supplies the attestation agent.
    pub(super) fn generate(
        &self,
        order: &GenerateInput<'_>,
        release: Option<&Release>,
        context: &Context,
    ) -> Result<GeneratedDeployment> {
        if self.workload == Workload::JobRunner && purpose::split(order.data).1 == Some(Purpose::Queries) {
            bail!(
                "{} is a contract for queries, whose privacy budget a job would bypass. Use --answers instead of --jobs",
                order.contract
            );
        }
        let generated = built_in::generate(order, self.workload, &self.images, self.registry, release);
        let generated = generated.map_err(|why| usage!("{}: {why}", order.contract))?;
        context.note(format!("note: using the images from cgs version {}", self.images.version));
        Ok(generated)
    }
}
