//! Builds the container image for a released binary. The image contains the binary, the shared libraries that it loads,
//! and the public CA certificates.

use std::path::Path;

use super::Image;
use crate::{Result, binaries::Binary, dist::libraries};

/// Path of the binary inside an image. Every image installs its binary as `cgs`, so that deployment manifests can use
/// the same command for all images.
pub(super) const PROGRAM: &str = "usr/bin/cgs";

pub(in crate::dist) fn image(kind: Binary, binary: &Path) -> Result<Image> {
    let mut image = Image::new(kind.name(), kind.description(), &[&format!("/{PROGRAM}")])?;
    image.files.copy(PROGRAM, binary, 0o755);
    image.install(libraries::packages_of([binary])?)?;
    // Use the certificates from the Debian package, because the build machine's trust store may contain other CAs.
    let authorities = libraries::ca_certificates()?;
    let certificates = authorities
        .files
        .iter()
        .map(std::fs::read_to_string)
        .collect::<std::io::Result<Vec<_>>>()?;
    let certificates: String = certificates
        .iter()
        .map(|certificate| format!("{}\n", certificate.trim_end()))
        .collect();
    image.files.text("etc/ssl/certs/ca-certificates.crt", certificates);
    image.record(authorities)?;
    Ok(image)
}
