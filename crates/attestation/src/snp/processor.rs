//! AMD CPU families, each with its own root certificate, and the types of key that sign reports. Debug builds for tests
//! also accept a simulated CPU.

use std::fmt;

/// A CPU family that supports SEV-SNP. Each family has its own root certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Family {
    /// EPYC 7003 ("Milan").
    Milan,
    /// EPYC 9004 and 8004 ("Genoa", with "Bergamo" and "Siena").
    Genoa,
    /// EPYC 9005 ("Turin").
    Turin,
}

impl Family {
    /// All families.
    pub const ALL: [Self; 3] = [Self::Milan, Self::Genoa, Self::Turin];

    /// Returns the family name as it appears in AMD's certificates.
    pub fn name(self) -> &'static str {
        match self {
            Self::Milan => "Milan",
            Self::Genoa => "Genoa",
            Self::Turin => "Turin",
        }
    }

    /// Returns SHA-256 of the SubjectPublicKeyInfo of the family's root key (ARK), published by AMD.
    pub fn root(self) -> &'static str {
        match self {
            Self::Milan => "9f056bee44377e29308cb5ffa895bdfb62d18881fa6bed8d6f075b0204089cb9",
            Self::Genoa => "429a69c9422aa258ee4d8db5fcda9c6470ef15f8cd5a9cebd6cbc7d90b863831",
            Self::Turin => "4f125410563a2ab9a50356f9243f6fe0b6f73de98603f53f90339c70e9d7ad08",
        }
    }

    /// Returns the family for a CPUID family and model, both including their extended parts. Reports contain these
    /// values from version 3 onwards.
    pub fn of_cpuid(family: u8, model: u8) -> Option<Self> {
        match (family, model) {
            (0x19, 0x00..=0x0f) => Some(Self::Milan),
            (0x19, 0x10..=0x1f | 0xa0..=0xaf) => Some(Self::Genoa),
            (0x1a, 0x00..=0x11) => Some(Self::Turin),
            _ => None,
        }
    }

    /// Returns whether a product name in a certificate (`Milan-B0`, `Genoa`) belongs to this family.
    pub fn makes(self, product: &str) -> bool {
        let name = product.split('-').next().unwrap_or_default();
        // Bergamo and Siena share Genoa's root.
        let siblings: &[&str] = if self == Self::Genoa { &["Bergamo", "Siena"] } else { &[] };
        name == self.name() || siblings.contains(&name)
    }

    /// Returns the number of significant bytes in the chip ID. The remaining bytes are zero.
    pub fn chip_id_bytes(self) -> usize {
        match self {
            Self::Milan | Self::Genoa => 64,
            Self::Turin => 8,
        }
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The kind of key that signs a chip's reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChipKey {
    /// *Versioned chip endorsement key*, derived from secrets of the chip.
    Vcek,
    /// *Versioned loaded endorsement key*, issued by AMD to a cloud provider.
    Vlek,
}

impl ChipKey {
    /// Returns AMD's abbreviation for the key type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Vcek => "VCEK",
            Self::Vlek => "VLEK",
        }
    }

    /// Value of the report's `SIGNING_KEY` field.
    pub(super) fn signing_key_value(self) -> u32 {
        match self {
            Self::Vcek => 0,
            Self::Vlek => 1,
        }
    }

    /// Common names of the key's certificate and of the intermediate that issues it.
    pub(super) fn common_names(self, family: Family) -> (String, String) {
        match self {
            Self::Vcek => ("SEV-VCEK".to_owned(), format!("SEV-{family}")),
            Self::Vlek => ("SEV-VLEK".to_owned(), format!("SEV-VLEK-{family}")),
        }
    }
}

/// Whether this build accepts reports from the simulated CPU that the test suites use. The simulated root key is
/// public, so anyone can forge such reports.
///
/// True only in debug builds with the `simulated-processor` feature, and in this crate's own unit tests.
pub const ACCEPTS_SIMULATED_PROCESSOR: bool = cfg!(any(test, all(feature = "simulated-processor", debug_assertions)));

/// SHA-256 of the SubjectPublicKeyInfo of the simulated CPU's root key,
/// `tests/data/attestation/simulated/root_privk.pem`.
const SIMULATED_ROOT: &str = "3f5140c972bc2fca2ff1be122c8f8df4e28041ef5a623abd0ac700fd536e3082";

/// Returns the family that a root certificate's `subject` claims, if `root` is the simulated root and this build accepts
/// it.
pub(super) fn simulated_family(root: &str, subject: &str) -> Option<Family> {
    let claimed = Family::ALL.into_iter().find(|family| subject.ends_with(family.name()));
    claimed.filter(|_| ACCEPTS_SIMULATED_PROCESSOR && root == SIMULATED_ROOT)
}
