//! The SEV-SNP guest device, which passes report and key requests to the CPU (`Documentation/virt/coco/sev-guest.rst`
//! in Linux).
//!
//! Failed requests are not repeated. The driver itself retries for a minute if the host throttles the guest, and it
//! disables the device after any other failure that the host reports.
//!
//! **This module requires SEV-SNP hardware and has not been tested on it.**

#[cfg(target_os = "linux")]
mod ioctl;

use std::{fs, path::Path};

use crypto::Zeroizing;

use crate::{DerivedKeys, EvidenceError, KeyInputs, Result, table::CertificateTable};

/// The platform device that Linux registers in an SEV-SNP guest, whether or not the driver is loaded.
const PLATFORM_DEVICE: &str = "/sys/devices/platform/sev-guest";

/// Obtains reports and derived keys from the CPU through the `/dev/sev-guest` device.
#[derive(Debug, Clone, Copy, Default)]
pub struct GuestDevice;

impl GuestDevice {
    /// The device's path.
    pub const PATH: &str = "/dev/sev-guest";

    /// Returns whether the device exists, even if this process cannot open it.
    pub fn exists(&self) -> bool {
        Path::new(Self::PATH).exists()
    }

    /// Returns whether the kernel identifies this machine as an SEV-SNP guest, even if the device does not exist.
    pub fn is_expected(&self) -> bool {
        Path::new(PLATFORM_DEVICE).exists()
            || fs::read_to_string("/proc/cpuinfo").is_ok_and(|cpuinfo| has_guest_flags(&cpuinfo))
    }

    /// Checks that this process can open the device. Sends no request to the CPU.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Device`], whose message explains how to make the device available.
    pub fn check_access(&self) -> Result<()> {
        fs::File::open(Self::PATH).map(drop).map_err(EvidenceError::Device)
    }

    /// Returns a raw attestation report that contains `data`, without certificates. Blocks for up to a minute if the
    /// host throttles the guest.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Device`] or [`EvidenceError::Report`].
    pub fn report(&self, data: &[u8; 64]) -> Result<Vec<u8>> {
        ioctl::report(data).map(|(_, report)| report)
    }

    /// Returns the certificates that the host provides with an extended report.
    ///
    /// Call this only while the process holds no secrets. The `sev` crate follows the offsets in the host's table
    /// without checking them, so a malicious host can make it read outside its buffer.
    pub(crate) fn host_certificates(&self) -> Result<CertificateTable> {
        ioctl::host_certificates()
    }
}

impl DerivedKeys for GuestDevice {
    fn derive(&self, inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>> {
        ioctl::derive_key(inputs)
    }

    fn vmpl(&self) -> Result<u32> {
        ioctl::report(&[0; 64]).map(|(vmpl, _)| vmpl)
    }
}

/// Returns whether `/proc/cpuinfo` shows SEV-SNP inside a virtual machine. Hosts have the `sev_snp` flag too.
fn has_guest_flags(cpuinfo: &str) -> bool {
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags"));
    let has_flag = |wanted| flags.is_some_and(|flags| flags.split_whitespace().any(|flag| flag == wanted));
    has_flag("sev_snp") && has_flag("hypervisor")
}

/// Other operating systems have no such device.
#[cfg(not(target_os = "linux"))]
mod ioctl {
    use super::{CertificateTable, EvidenceError, KeyInputs, Result, Zeroizing};

    pub(super) fn report(_: &[u8; 64]) -> Result<(u32, Vec<u8>)> {
        unsupported()
    }

    pub(super) fn host_certificates() -> Result<CertificateTable> {
        unsupported()
    }

    pub(super) fn derive_key(_: KeyInputs) -> Result<Zeroizing<[u8; 32]>> {
        unsupported()
    }

    fn unsupported<T>() -> Result<T> {
        Err(EvidenceError::Device(std::io::ErrorKind::Unsupported.into()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn cpu_flags_distinguish_guests_from_hosts() {
        let with_flags = |flags| has_guest_flags(&format!("processor\t: 0\nflags\t\t: fpu {flags}\nbugs\t\t:\n"));
        assert!(with_flags("hypervisor sev sev_es sev_snp"));
        assert!(!with_flags("svm sev sev_es sev_snp"));
        assert!(!with_flags("hypervisor sev"));
        assert!(!has_guest_flags(""));
    }

    #[test]
    fn open_errors_give_device_and_fix() {
        for (kind, fix) in
            [(ErrorKind::NotFound, "`modprobe sev-guest`"), (ErrorKind::PermissionDenied, "give this user read access")]
        {
            let message = EvidenceError::Device(kind.into()).to_string();
            assert!(message.contains(GuestDevice::PATH) && message.contains(fix), "{message}");
        }
    }
}
