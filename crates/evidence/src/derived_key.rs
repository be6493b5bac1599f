//! Keys that the CPU derives for an SEV-SNP guest (AMD 56860, "MSG_KEY_REQ"), used to seal the guest's files.
//!
//! **This module requires SEV-SNP hardware and has not been tested on it.**

use crypto::Zeroizing;

use crate::{EvidenceError, Result};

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
    /// Returns [`EvidenceError::DerivedKey`] if derivation fails, including when the committed firmware is older than
    /// `inputs.tcb`.
    fn derive(&self, inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>>;
}

/// Derives keys from the CPU through the `/dev/sev-guest` device.
#[derive(Debug, Clone, Copy, Default)]
pub struct GuestDevice;

impl DerivedKeys for GuestDevice {
    fn derive(&self, inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>> {
        request(inputs).map_err(|why| EvidenceError::DerivedKey { why })
    }
}

#[cfg(target_os = "linux")]
fn request(inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>, String> {
    use sev::firmware::guest::Firmware;

    // Use version 1 of the key request message, because a version 2 message is longer than the request that Linux
    // forwards to the firmware.
    const MESSAGE_VERSION: u32 = 1;
    let mut device = Firmware::open().map_err(|why| why.to_string())?;
    let key = device.get_derived_key(Some(MESSAGE_VERSION), message(inputs));
    key.map(Zeroizing::new).map_err(|why| why.to_string())
}

#[cfg(not(target_os = "linux"))]
fn request(_: KeyInputs) -> Result<Zeroizing<[u8; 32]>, String> {
    Err("this device is only available on Linux".into())
}

/// Builds a key request that uses the chip's root key, never a migration agent's, and mixes in every field that
/// identifies the guest. The firmware adds the host data automatically.
#[cfg(target_os = "linux")]
fn message(inputs: KeyInputs) -> sev::firmware::guest::DerivedKey {
    use sev::firmware::guest::{DerivedKey, GuestFieldSelect};

    const USE_MIGRATION_AGENT_KEY: bool = false;
    let mut fields = GuestFieldSelect::default();
    fields.set_guest_policy(true);
    fields.set_measurement(true);
    fields.set_tcb_version(true);
    DerivedKey::new(USE_MIGRATION_AGENT_KEY, fields, inputs.vmpl, 0, inputs.tcb, None)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn key_request_selects_chip_policy_measurement_and_tcb() {
        let message = message(KeyInputs {
            tcb: 0xdb18_0000_0000_0004,
            vmpl: 2,
        });
        assert_eq!(
            (message.get_root_key_select(), message.tcb_version, message.vmpl),
            (0, 0xdb18_0000_0000_0004, 2)
        );
        // Bits 0, 3 and 5 of GUEST_FIELD_SELECT.
        assert_eq!(message.guest_field_select.0, 0b10_1001);
    }
}
