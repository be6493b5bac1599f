//! What each platform provides to its guests, and the options that vary one boot.

use std::path::PathBuf;

use attestation::snp::ChipKey;
use clap::{Args, ValueEnum};

use crate::chip::{Chip, Claims};

/// The measurement of a provider's UEFI firmware, which is the same whatever the guest boots from its disk.
const FIRMWARE_MEASUREMENT: [u8; 48] = [0x44; 48];
/// The guest policy that allows multithreading and nothing else, which is QEMU's default.
const DEFAULT_POLICY: u64 = 0x3_0000;

/// A platform that runs SEV-SNP guests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// KVM: the device and configfs-tsm, with an empty certificate table
    Kvm,
    /// Azure confidential containers: the device without configfs-tsm, and a security context directory
    AzureContainer,
    /// Amazon EC2: a VLEK certificate without its issuers, and a constant measurement
    Aws,
    /// Google Cloud: the complete chain, and a constant measurement
    Google,
    /// Azure confidential VMs: no device, because a paravisor owns the processor's interface
    AzureVm,
}

/// The content of the certificate table that the host attaches to a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum HostCertificates {
    /// An empty table
    None,
    /// Only the VCEK or VLEK certificate
    Leaf,
    /// The VCEK or VLEK certificate, the intermediate and the root
    Chain,
}

/// The options for one boot of a guest.
#[derive(Debug, Clone, Args)]
pub struct GuestOptions {
    /// The platform to simulate
    #[arg(long)]
    pub profile: Profile,
    /// Directory with the chip's secret and its firmware version (the file `firmware`), created on first use
    #[arg(long, value_name = "DIR")]
    pub chip: PathBuf,
    /// Launch measurement. Ignored on aws and google, which measure only their own firmware [default: 2222...]
    #[arg(long, value_name = "HEX", value_parser = from_hex::<48>)]
    pub measurement: Option<[u8; 48]>,
    /// Host data. Ignored on aws and google [default: zeros, or the security policy's digest on azure-container]
    #[arg(long, value_name = "HEX", value_parser = from_hex::<32>)]
    pub host_data: Option<[u8; 32]>,
    /// Container policy for azure-container, as plain text [default: a policy that allows nothing]
    #[arg(long, value_name = "FILE")]
    pub security_policy: Option<PathBuf>,
    /// Replace the profile's certificate table
    #[arg(long)]
    pub certificates: Option<HostCertificates>,
    /// Privilege level of the guest's kernel, which is above 0 under an SVSM
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=3))]
    pub vmpl: u32,
    /// Boot without the sev-guest module, so that neither the device nor configfs-tsm exists
    #[arg(long)]
    pub without_driver: bool,
    /// Boot a kernel older than Linux 6.7, which has the device but not configfs-tsm
    #[arg(long)]
    pub without_configfs: bool,
}

impl GuestOptions {
    pub(crate) fn has_device(&self) -> bool {
        !self.without_driver && self.profile != Profile::AzureVm
    }

    pub(crate) fn has_configfs(&self) -> bool {
        self.has_device() && !self.without_configfs && self.profile != Profile::AzureContainer
    }

    pub(crate) fn endorsement_key(&self) -> ChipKey {
        match self.profile {
            Profile::Aws => ChipKey::Vlek,
            _ => ChipKey::Vcek,
        }
    }

    pub(crate) fn host_certificates(&self) -> HostCertificates {
        self.certificates.unwrap_or(match self.profile {
            Profile::Kvm | Profile::AzureContainer | Profile::AzureVm => HostCertificates::None,
            Profile::Aws => HostCertificates::Leaf,
            Profile::Google => HostCertificates::Chain,
        })
    }

    /// Returns the guest's claims on `chip`. `security_policy` is used only for Azure's containers.
    pub(crate) fn claims(&self, chip: &Chip, security_policy: &[u8]) -> Claims {
        let usual = Claims::default();
        let measurement = self.measurement.unwrap_or(usual.measurement);
        let (measurement, host_data, policy) = match self.profile {
            Profile::Kvm | Profile::AzureVm => (measurement, self.host_data.unwrap_or_default(), DEFAULT_POLICY),
            Profile::AzureContainer => {
                let host_data = self.host_data.unwrap_or_else(|| crypto::sha256(security_policy));
                (measurement, host_data, usual.policy)
            }
            Profile::Aws | Profile::Google => (FIRMWARE_MEASUREMENT, [0; 32], DEFAULT_POLICY),
        };
        Claims { measurement, host_data, policy, vmpl: self.vmpl, committed: chip.tcb().to_bits().to_le_bytes() }
    }
}

fn from_hex<const N: usize>(text: &str) -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| format!("expected {} hexadecimal digits", 2 * N))?;
    Ok(bytes)
}
