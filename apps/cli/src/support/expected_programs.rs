//! The options with which a member or auditor identifies the program that nodes must run.

use std::path::{Path, PathBuf};

use client::{
    AppVersion,
    protection::{TrustedImage, TrustedPrograms},
};
use deployment::MeasuredGuest;
use itertools::Itertools;
use measurement::machines::{GuestImage, GuestRole};
use process::arguments::hex;
use tasks::error::{Result, argument, usage};

use crate::output::{one_line, pluralise};

/// The vCPU counts that a release lists, and that are tried to explain a mismatch. Each one hashes the whole image.
const COMMON_PROCESSOR_COUNTS: [u32; 12] = [1, 2, 4, 8, 16, 3, 6, 12, 24, 32, 48, 64];

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ProgramArgs {
    /// Compute the nodes' expected launch measurement from this node image manifest (can be repeated)
    #[arg(long, value_name = "MANIFEST")]
    image: Vec<PathBuf>,
    /// Number of vCPUs that the image runs with (can be repeated) [default: 2]
    #[arg(long, value_name = "N", requires = "image")]
    processors: Vec<u32>,
    /// The nodes' expected host data (64 hex digits, can be repeated). On Azure, host data is the SHA-256 hash of the
    /// container policy
    #[arg(long, value_name = "HEX", value_parser = hex::<64>)]
    expect_host_data: Vec<String>,
}

/// The programs that the options identify.
#[derive(Debug)]
pub(crate) struct ExpectedPrograms {
    pub(crate) trusted: TrustedPrograms,
    images: Vec<GuestImage>,
    /// The launch measurements of the clean room images.
    pub(crate) clean_rooms: Vec<String>,
}

impl ProgramArgs {
    /// Returns each option as it would be typed.
    pub(crate) fn words(&self) -> Vec<String> {
        let images = self.image.iter().map(|file| format!("--image {}", crypto::shell_path(file)));
        let processors = self.processors.iter().map(|count| format!("--processors {count}"));
        let host_data = self.expect_host_data.iter().map(|digest| format!("--expect-host-data {digest}"));
        images.chain(processors).chain(host_data).collect()
    }

    /// Measures the images if the options identify clean rooms instead of nodes. Otherwise, the result is empty.
    pub(crate) fn clean_rooms(&self) -> Result<Vec<MeasuredGuest>> {
        let is_clean_room = |manifest: &PathBuf| open_clean_room_image(manifest).is_ok();
        if self.expect_host_data.is_empty() && self.image.iter().all(is_clean_room) {
            measure_clean_rooms(&self.image, &self.processors)
        } else {
            Ok(Vec::new())
        }
    }

    /// Checks each image's files, and computes its launch measurement for each vCPU count.
    pub(crate) fn load(&self) -> Result<ExpectedPrograms> {
        let images = self.image.iter().map(|manifest| open_node_image(manifest));
        let images = images.collect::<Result<Vec<_>>>()?;
        let mut trusted = TrustedPrograms::default();
        trusted.host_data.extend(self.expect_host_data.iter().cloned());
        for image in &images {
            for &processors in processor_counts(&self.processors) {
                let measured = measure(image, processors).map_err(|why| argument!("--image: {why}"))?;
                trusted.images.insert(measured);
            }
        }
        Ok(ExpectedPrograms { trusted, images, clean_rooms: Vec::new() })
    }

    /// Like [`Self::load`], but the images of clean rooms can accompany a node's program.
    pub(crate) fn load_with_clean_rooms(&self) -> Result<ExpectedPrograms> {
        let (rooms, image): (Vec<_>, _) =
            self.image.iter().cloned().partition(|manifest| open_clean_room_image(manifest).is_ok());
        let nodes = Self { image, ..self.clone() }.load()?;
        if nodes.trusted.is_empty() {
            return self.load();
        }
        let rooms = measure_clean_rooms(&rooms, &self.processors)?;
        Ok(ExpectedPrograms { clean_rooms: rooms.into_iter().map(|room| room.measurement).collect(), ..nodes })
    }
}

impl ExpectedPrograms {
    /// Suggests why a node's launch measurement matches none of the images. Returns `None` if it matches, or if no
    /// image was given.
    pub(crate) fn explain_mismatch(&self, measurement: &str, reported: &AppVersion) -> Option<String> {
        if self.images.is_empty() || self.trusted.image(measurement).is_some() {
            return None;
        }
        let Some(image) = self.images.iter().find(|image| node_build(image) == reported.build) else {
            let describe = |image: &GuestImage| format!("cgs {}, build {}", image.version(), node_build(image));
            let images = self.images.iter().map(describe).join(", or ");
            return Some(format!(
                "the node reports cgs {}, build {}, but the image contains {}. If the members agreed on the node's \
                 version, pass the manifest of that version",
                one_line(&reported.version),
                one_line(&reported.build),
                images
            ));
        };
        let matches = |count: &u32| image.measurement(*count).is_ok_and(|computed| computed == measurement);
        Some(match COMMON_PROCESSOR_COUNTS.into_iter().find(matches) {
            Some(count) => format!(
                "the node booted this image with a different number of vCPUs, which changes the launch measurement. \
                 Pass --processors {count}"
            ),
            None => "the node reports the image's cgs-node binary, but its launch measurement differs. It may have \
                     an unusual number of vCPUs (--processors), or a different firmware, kernel, command line or CPU \
                     model. Ask the operator to start it with the command that `cgs deployment guest` prints"
                .to_owned(),
        })
    }
}

/// Measures an image for every common vCPU count.
pub(crate) fn release_measurements(manifest: &Path) -> Result<Vec<TrustedImage>> {
    let image = GuestImage::open(manifest).map_err(|why| usage!("{why}"))?;
    let measured = COMMON_PROCESSOR_COUNTS.into_iter().map(|count| measure(&image, count));
    measured.map(|image| image.map_err(|why| usage!("{why}"))).collect()
}

/// Checks each clean room image's files, and computes its launch measurement for each vCPU count.
pub(crate) fn measure_clean_rooms(manifests: &[PathBuf], processors: &[u32]) -> Result<Vec<MeasuredGuest>> {
    let mut measured = Vec::new();
    for manifest in manifests {
        let image = open_clean_room_image(manifest)?;
        let workload = match image.role() {
            GuestRole::Jobs => "job runner",
            _ => "query engine",
        };
        for &count in processor_counts(processors) {
            let processors = pluralise(count.into(), "vCPU");
            measured.push(MeasuredGuest {
                measurement: image.measurement(count).map_err(|why| argument!("--image: {why}"))?,
                description: format!("your image of the {workload} (cgs {}) with {processors}", image.version()),
            });
        }
    }
    Ok(measured)
}

pub(crate) fn open_clean_room_image(manifest: &Path) -> Result<GuestImage> {
    let image = GuestImage::open(manifest).map_err(|why| usage!("--image: {why}"))?;
    if image.role() == GuestRole::Node {
        return Err(argument!(
            "--image: {} describes a node, not a clean room. Pass the manifest jobs-VERSION-amd64.guest.json or \
             clean-room-VERSION-amd64.guest.json",
            manifest.display()
        ));
    }
    Ok(image)
}

fn processor_counts(given: &[u32]) -> &[u32] {
    match given {
        [] => &[GuestImage::DEFAULT_PROCESSORS],
        counts => counts,
    }
}

fn measure(image: &GuestImage, processors: u32) -> std::result::Result<TrustedImage, measurement::machines::Error> {
    Ok(TrustedImage {
        measurement: image.measurement(processors)?,
        version: image.version().to_owned(),
        processors,
        build: node_build(image).to_owned(),
        manifest_digest: image.manifest_digest().to_owned(),
        runs_aml: image.runs_aml(),
    })
}

fn open_node_image(manifest: &Path) -> Result<GuestImage> {
    let image = GuestImage::open(manifest).map_err(|why| usage!("--image: {why}"))?;
    if image.role() == GuestRole::Node {
        return Ok(image);
    }
    Err(argument!(
        "--image: {} describes a clean room, not a node. Pass the manifest node-VERSION-amd64.guest.json",
        manifest.display()
    ))
}

fn node_build(image: &GuestImage) -> &str {
    image.program_digest("cgs-node").unwrap_or_default()
}
