//! Locates the test samples that are stored outside the repository. The `README.md` of this package lists them.

mod manifest;

use std::path::{Path, PathBuf};

pub use manifest::has;

/// Replaces the sample directory if none is specified. It does not exist, and tells the reader of an error why.
const UNSET: &str = "CGS_SAMPLES-is-not-set";

/// Returns the path of a file or directory in the sample directory, which `CGS_SAMPLES` specifies. A relative
/// `CGS_SAMPLES` is resolved against the repository, because Cargo runs each test in its own package's directory.
/// Without the variable, the path does not exist.
///
/// A test that calls this function must declare the sample with `#[ignore = "needs $CGS_SAMPLES/NAME"]`.
#[must_use]
pub fn path(name: &str) -> PathBuf {
    let directory = std::env::var_os("CGS_SAMPLES").filter(|directory| !directory.is_empty());
    repository().join(directory.unwrap_or_else(|| UNSET.into())).join(name)
}

/// Returns the path of a file of attestation evidence, such as `genoa/report.bin`. The evidence in `caci` and
/// `simulated` is in the repository. All other evidence is in the sample directory, and must be declared as for [`path`].
#[must_use]
pub fn evidence(name: &str) -> PathBuf {
    match name.split('/').next() {
        Some("caci" | "simulated") => repository().join("tests/data/attestation").join(name),
        _ => path("attestation").join(name),
    }
}

/// Where a test gets its attestation evidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// `tests/data/attestation`, which every clone has.
    Repository,
    /// The sample directory, with evidence of real machines.
    Outside,
}

impl Origin {
    /// Returns the name for [`evidence`] of an outside sample, such as `genoa`, or of its simulated counterpart.
    #[must_use]
    pub fn name(self, sample: &str) -> String {
        format!("{}{sample}", self.pick("simulated/", ""))
    }

    /// Returns the value that applies to this origin.
    pub fn pick<T>(self, repository: T, outside: T) -> T {
        match self {
            Self::Repository => repository,
            Self::Outside => outside,
        }
    }
}

/// Declares the tests `NAME::repository` and `NAME::outside`, which call the function `NAME` with their [`Origin`].
/// Write `async NAME` for an asynchronous function.
#[macro_export]
macro_rules! test_each_origin {
    ($name:ident) => {
        mod $name {
            #[test]
            fn repository() {
                super::$name($crate::Origin::Repository);
            }

            #[test]
            #[ignore = "needs $CGS_SAMPLES/attestation"]
            fn outside() {
                super::$name($crate::Origin::Outside);
            }
        }
    };
    (async $name:ident) => {
        mod $name {
            #[tokio::test]
            async fn repository() {
                super::$name($crate::Origin::Repository).await;
            }

            #[tokio::test]
            #[ignore = "needs $CGS_SAMPLES/attestation"]
            async fn outside() {
                super::$name($crate::Origin::Outside).await;
            }
        }
    };
}

fn repository() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap_or(package)
}
