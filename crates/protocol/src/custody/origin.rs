//! The origin of a service key, which states the program that the key never leaves (D80). The `key-origin` crate
//! verifies an origin's evidence.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

/// Starts the bytes whose digest an origin's evidence binds. No public key starts like this, so a node's ordinary
/// evidence cannot pass as an origin.
const ORIGIN_LABEL: &str = "cgs origin\0";

/// A node's statement about a service key that it has generated. Keys are given as the hex-encoded SHA-256 of their DER
/// encoding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Origin {
    pub service_key: String,
    /// The key of the node that generated the service key.
    pub node: String,
    /// The key that signed the ledger which this key continues, or `None` for a new service.
    pub previous_key: Option<String>,
    /// The hex-encoded Merkle root of the ledger that a recovery continues. A successor generates its key before the
    /// ledger ends, so its origin has no root.
    pub previous_root: Option<String>,
    /// `None` only for a successor without a TEE.
    pub binding: Option<Binding>,
}

/// The nodes that can receive a bound key. One node is described by the binding that admits nothing weaker than it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Binding {
    pub program: Program,
    /// The lowest TCB version (16 hexadecimal digits) for each admitted processor model (8 digits of CPUID).
    pub minimum_tcb: BTreeMap<String, String>,
}

/// A node program, as SEV-SNP evidence identifies it. Digests are in lower-case hex.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum Program {
    /// A guest that its launch measurement identifies.
    Image { measurement: String, host_data: String },
    /// A container policy that Microsoft's utility VM enforces, in the given version or a later one.
    Container { host_data: String, minimum_svn: u64 },
}

/// An origin with its evidence, which is present exactly if the key is bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttestedOrigin {
    pub origin: Origin,
    pub evidence: Option<SnpEvidence>,
}

/// A program's statement of the firmware baseline that it enforces for a key (D156). It is separate from the origin,
/// because clients of 0.2 refuse an origin with further fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttestedBaseline {
    /// The baseline's date, as `YYYY-MM-DD`.
    pub date: String,
    /// A base64-encoded report, whose certificates and endorsement are those of the origin's evidence.
    pub quote: String,
}

impl AttestedBaseline {
    /// Returns the bytes whose SHA-256 is the first half of the report data.
    pub fn attested_bytes(origin: &Origin, date: &str) -> Vec<u8> {
        format!("cgs baseline\0{} {date}", origin.service_key).into_bytes()
    }
}

/// SEV-SNP evidence, with the same base64-encoded fields as a node record's `quote_info`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnpEvidence {
    pub quote: String,
    pub endorsements: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uvm_endorsements: Option<String>,
}

impl Origin {
    /// Returns the bytes whose SHA-256 is the first half of the evidence's report data.
    pub fn attested_bytes(&self) -> Vec<u8> {
        // Serialisation cannot fail, because all map keys are strings.
        format!("{ORIGIN_LABEL}{}", serde_json::to_string(self).unwrap_or_default()).into_bytes()
    }

    /// Returns whether the key was generated for a handover.
    pub fn is_handover(&self) -> bool {
        self.previous_key.is_some() && self.previous_root.is_none()
    }
}

impl Binding {
    /// Returns whether this binding excludes a processor model, firmware or utility VM that `earlier` admits.
    #[must_use]
    pub fn tightens(&self, earlier: &Self) -> bool {
        let is_kept = |(model, version): (&String, &String)| {
            self.minimum_tcb.get(model).is_some_and(|least| meets_tcb(version, least))
        };
        let has_newer_vm = matches!(
            (&self.program, &earlier.program),
            (Program::Container { minimum_svn: now, .. }, Program::Container { minimum_svn: before, .. }) if now > before
        );
        has_newer_vm || !earlier.minimum_tcb.iter().all(is_kept)
    }

    /// Checks that this binding admits every node that `other` admits.
    ///
    /// # Errors
    /// Describes the first difference, as a clause about the other node.
    pub fn admits(&self, other: &Self) -> Result<(), String> {
        if !self.program.admits(&other.program) {
            return Err(format!("it runs {}, but the key is bound to {}", other.program, self.program));
        }
        other.minimum_tcb.iter().try_for_each(|(model, version)| match self.minimum_tcb.get(model) {
            None => Err(format!("the key is not bound to its processor model, {model}")),
            Some(minimum) if meets_tcb(version, minimum) => Ok(()),
            Some(minimum) => Err(format!("its firmware has TCB version {version}, but the key requires {minimum}")),
        })
    }
}

impl Program {
    /// Returns whether `other` is this program, or the same container on a later utility VM.
    #[must_use]
    pub fn admits(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Container { minimum_svn, .. }, Self::Container { minimum_svn: svn, .. }) => {
                self.host_data() == other.host_data() && svn >= minimum_svn
            }
            _ => self == other,
        }
    }

    /// Returns the launch measurement, unless the program is a container, which any endorsed utility VM can run.
    pub fn measurement(&self) -> Option<&str> {
        match self {
            Self::Image { measurement, .. } => Some(measurement),
            Self::Container { .. } => None,
        }
    }

    pub fn host_data(&self) -> &str {
        let (Self::Image { host_data, .. } | Self::Container { host_data, .. }) = self;
        host_data
    }
}

impl fmt::Display for Program {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Image { measurement, host_data } if host_data.bytes().all(|digit| digit == b'0') => {
                write!(formatter, "launch measurement {measurement}")
            }
            Self::Image { measurement, host_data } => {
                write!(formatter, "launch measurement {measurement} with host data {host_data}")
            }
            Self::Container { host_data, minimum_svn } => {
                write!(formatter, "container policy {host_data} on utility VM {minimum_svn} or later")
            }
        }
    }
}

/// Returns whether every component of a TCB version is at least as new as in `minimum`. A malformed version meets no
/// minimum.
#[must_use]
pub fn meets_tcb(version: &str, minimum: &str) -> bool {
    let bytes = |text: &str| hex::decode(text).ok().filter(|bytes| bytes.len() == 8);
    let both = bytes(version).zip(bytes(minimum));
    both.is_some_and(|(found, least)| found.iter().zip(&least).all(|(found, least)| found >= least))
}
