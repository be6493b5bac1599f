//! `cgs deployment generate --answers`: generates the clean room that runs the query engine.

use std::path::PathBuf;

use crypto::{shell_path, shell_word};
use deployment::{
    GenerateInput, GeneratedDeployment, Release,
    answers::{self, ReleaseImages},
};
use toolkit::{
    error::{Result, usage},
    files,
};

use crate::context::Context;

/// Options for the clean room that answers questions.
#[derive(Debug, clap::Args)]
pub(super) struct AnswersDeploymentArgs {
    /// Generate a clean room that runs the query engine, using the cgs images in this registry
    #[arg(long, value_name = "HOST/PATH", conflicts_with = "images")]
    answers: Option<String>,
    #[command(flatten)]
    images: ImagesFile,
}

/// Names the file with the digests of a release's images.
#[derive(Debug, clap::Args)]
pub(super) struct ImagesFile {
    /// Read the query engine's image digests from this cgs-*.images.json file [default: the digests of the installed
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

impl AnswersDeploymentArgs {
    /// Returns the query engine's images, or `None` if `--answers` was not given.
    pub(super) fn images(&self) -> Result<Option<ReleaseImages>> {
        if self.answers.is_none() {
            return Ok(None);
        }
        let images = self.images.read()?.or_else(|| ReleaseImages::installed().cloned());
        let missing = || {
            usage!(
                "this installation of cgs does not include the query engine's image digests. Install the Debian \
                 package, or use --release-images with the cgs-*.images.json file produced by `cargo xtask dist`"
            )
        };
        images.ok_or_else(missing).map(Some)
    }

    /// Generates the query engine's clean room if `--answers` was given, and reports which cgs version it uses.
    /// `release` supplies the attestation agent.
    pub(super) fn generate(
        &self,
        order: &GenerateInput<'_>,
        images: Option<&ReleaseImages>,
        release: &Release,
        context: &Context,
    ) -> Result<Option<GeneratedDeployment>> {
        let (Some(registry), Some(images)) = (&self.answers, images) else {
            return Ok(None);
        };
        let generated = answers::generate(order, images, registry, release);
        let generated = generated.map_err(|why| usage!("{}: {why}", order.contract))?;
        let version = &images.version;
        context.note(format!("note: using the images from cgs version {version}"));
        Ok(Some(generated))
    }

    /// Returns the command-line options to repeat in a suggested follow-up command.
    pub(super) fn options(&self) -> Option<String> {
        let answers = format!("--answers {}", shell_word(self.answers.as_ref()?));
        let images = self.images.release_images.as_deref();
        let images = images.map_or_else(String::new, |file| format!(" --release-images {}", shell_path(file)));
        Some(answers + &images)
    }
}
