//! Builds the container image for a released binary. The image contains the binary, the shared libraries that it loads,
//! and the public CA certificates.

use std::path::Path;

use super::Image;
use crate::{Result, binaries::Binary, dist::system::System};

/// Path of the binary inside an image. Every image installs its binary as `cgs`, so that deployment manifests can use
/// the same command for all images.
pub(super) const PROGRAM: &str = "usr/bin/cgs";

pub(in crate::dist) fn image(kind: Binary, binary: &Path) -> Result<Image> {
    let mut image = Image::new(kind.name(), kind.description(), &System::Installed)?;
    let program = format!("/{PROGRAM}");
    image.add_program(kind, binary, &program)?;
    image.add_ca_certificates()?;
    image.entrypoint = vec![program];
    Ok(image)
}
