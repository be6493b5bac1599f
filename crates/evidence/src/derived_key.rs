//! Keys that the CPU derives for an SEV-SNP guest (AMD 56860, "MSG_KEY_REQ"), used to seal the guest's files.

use crypto::Zeroizing;

use crate::Result;

/// The key derivation inputs that the guest chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyInputs {
    /// The firmware versions, encoded as a `TCB_VERSION`. They must not exceed the CPU's committed versions.
    pub tcb: u64,
    /// The VM privilege level (VMPL). It must be at least the caller's VMPL.
    pub vmpl: u32,
}

/// Derives keys from a secret that is unique to the chip.
///
/// The chip mixes the guest policy, launch measurement and host data into each key. A different guest, or the same
/// guest on a different chip, therefore gets different keys.
pub trait DerivedKeys: Send + Sync {
    /// Derives the key for `inputs`. The same guest always gets the same key for the same inputs.
    ///
    /// # Errors
    /// Returns [`DerivedKey`](crate::EvidenceError::DerivedKey) if derivation fails, including when the committed
    /// firmware is older than `inputs.tcb`.
    fn derive(&self, inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>>;

    /// Returns the VMPL at which this guest runs. Less privileged code can derive the keys for any higher number.
    ///
    /// # Errors
    /// Fails if the CPU cannot be reached.
    fn vmpl(&self) -> Result<u32>;
}
