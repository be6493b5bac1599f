//! Fixtures for the tests of the packages.

use std::path::{Path, PathBuf};

use serde_json::json;
use tempfile::TempDir;

use super::{Release, ReleaseImages, architecture, output};

/// Returns the path that the test runner passes in an environment variable.
pub(super) fn program(variable: &str) -> PathBuf {
    std::env::var_os(variable).expect(variable).into()
}

/// Describes a release without running git.
pub(super) fn sample_release() -> Release {
    Release {
        commit: "abcdef0123".repeat(4),
        version: "0.1.0+202601020304.abcdef012".to_owned(),
        architecture: architecture(std::env::consts::ARCH).unwrap(),
        epoch: 1_767_323_040,
        timestamp: "2026-01-02T03:04:00Z".to_owned(),
        maintainer: "Ada <ada@cgs.example>".to_owned(),
        is_strict: false,
    }
}

/// Lists the images of [`sample_release`], without their measurements.
pub(super) fn sample_images() -> ReleaseImages {
    let (release, image) = (sample_release(), json!({ "digests": ["sha256:00"] }));
    let images = json!({ "cgs-node": image, "cgs-sidecar": image, "cgs-answers": image, "cgs-jobs": image });
    let document = json!({ "version": release.version, "nodes": [{}], "cleanRooms": [{}], "images": images });
    ReleaseImages::new(document, &release).unwrap()
}

/// Checks that [`sample_images`] is installed where `client::installed` looks for it.
#[track_caller]
pub(super) fn assert_has_sample_images(cgs: &Path) {
    let file = cgs.with_file_name("../share/cgs/images.json");
    assert_eq!(std::fs::read_to_string(file).unwrap(), sample_images().text());
}

/// Returns a directory with two pages in the place of the manual.
pub(super) fn sample_manual() -> TempDir {
    let manual = tempfile::tempdir().unwrap();
    std::fs::create_dir(manual.path().join("start")).unwrap();
    for page in ["index.html", "start/install.html"] {
        std::fs::write(manual.path().join(page), page).unwrap();
    }
    manual
}

/// Compares the bytes, which is much faster than hashing two unoptimised binaries.
#[track_caller]
pub(super) fn assert_same_content(one: &Path, other: &Path) {
    output!("cmp {one} {other}").unwrap();
}
