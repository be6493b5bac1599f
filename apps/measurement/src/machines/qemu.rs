//! The QEMU command line that launches a guest image with the measurement that [`GuestImage::measurement`] predicts.

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    num::NonZeroU16,
    path::{Path, PathBuf},
    str::FromStr,
};

use base64::prelude::*;

use super::guest_image::{CPU_MODEL, GuestImage, GuestRole};
use crate::machines::{Error, Result};

/// The guest policy: SMT is allowed, and debugging and migration agents are not (AMD 56860, "Guest Policy").
const GUEST_POLICY: &str = "0x30000";

/// Position of the encryption bit in page table entries on Milan, Genoa and Turin.
const C_BIT: u32 = 51;

/// The host cannot read a guest's memory, so virtio devices must use the kernel's shared bounce buffers.
const VIRTIO_OPTIONS: &str = "disable-legacy=on,iommu_platform=on";

/// The host's choices for running a guest image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QemuLaunch {
    /// Number of vCPUs, which is part of the measurement.
    pub processors: u32,
    /// Guest memory, in MiB.
    pub memory: u32,
    /// The raw ext4 data disk.
    pub disk: PathBuf,
    pub forwards: Vec<PortForward>,
    /// The value that the guest's reports contain as host data, or `None` for zeros.
    pub host_data: Option<[u8; 32]>,
}

/// A TCP port on the host that leads to a port in the guest, written as `[ADDRESS:]PORT:GUEST_PORT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PortForward {
    pub host: SocketAddrV4,
    pub guest_port: u16,
}

impl FromStr for PortForward {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let port = |text: &str| text.parse().ok().map(NonZeroU16::get);
        let parse = || {
            let (address, host_port, guest_port) = match text.split(':').collect::<Vec<_>>()[..] {
                [host_port, guest_port] => (Ipv4Addr::LOCALHOST, host_port, guest_port),
                [address, host_port, guest_port] => (address.parse().ok()?, host_port, guest_port),
                _ => return None,
            };
            Some(Self { host: SocketAddrV4::new(address, port(host_port)?), guest_port: port(guest_port)? })
        };
        parse()
            .ok_or_else(|| "expected PORT:GUEST_PORT or IPV4_ADDRESS:PORT:GUEST_PORT, such as 0.0.0.0:443:8080".into())
    }
}

impl QemuLaunch {
    /// Returns QEMU's options, each with its value if it takes one. They require QEMU 9.2 or later.
    ///
    /// # Errors
    /// Returns [`Error::Setting`] if a path is not valid UTF-8.
    pub fn options(&self, image: &GuestImage) -> Result<Vec<(&'static str, Option<String>)>> {
        let memory = self.memory;
        let host_data = self.host_data.map(|data| BASE64_STANDARD.encode(data));
        let host_data = host_data.map(|data| format!(",host-data={data}")).unwrap_or_default();
        let forward = |forward: &PortForward| format!(",hostfwd=tcp:{}-:{}", forward.host, forward.guest_port);
        let forwards: String = self.forwards.iter().map(forward).collect();
        // A comma separates QEMU's suboptions unless it is doubled.
        let disk = absolute_text(&self.disk)?.replace(',', ",,");
        let access = match image.role() {
            GuestRole::Node => "",
            GuestRole::CleanRoom | GuestRole::Jobs => ",readonly=on",
        };
        let with_values = [
            ("-accel", "kvm".to_owned()),
            ("-machine", "q35,vmport=off,memory-backend=ram,confidential-guest-support=sev".to_owned()),
            ("-cpu", CPU_MODEL.to_owned()),
            ("-smp", self.processors.to_string()),
            ("-m", format!("{memory}M")),
            ("-object", format!("memory-backend-memfd,id=ram,size={memory}M,share=on")),
            (
                "-object",
                format!(
                    "sev-snp-guest,id=sev,policy={GUEST_POLICY},cbitpos={C_BIT},reduced-phys-bits=1,kernel-hashes=on\
                     {host_data}"
                ),
            ),
            ("-bios", absolute_text(&image.firmware)?),
            ("-kernel", absolute_text(&image.kernel)?),
            ("-initrd", absolute_text(&image.initrd)?),
            ("-append", image.command_line.clone()),
            ("-drive", format!("if=none,id=data,format=raw,file={disk}{access}")),
            ("-device", format!("virtio-blk-pci,drive=data,{VIRTIO_OPTIONS}")),
            ("-netdev", format!("user,id=net{forwards}")),
            ("-device", format!("virtio-net-pci,netdev=net,{VIRTIO_OPTIONS},romfile=")),
            ("-serial", "stdio".to_owned()),
            ("-display", "none".to_owned()),
        ];
        // The guest ends by requesting a reset, which `-no-reboot` turns into an exit.
        let flags = ["-nodefaults", "-no-user-config", "-no-reboot"].map(|flag| (flag, None));
        let with_values = with_values.map(|(option, value)| (option, Some(value)));
        Ok(with_values.into_iter().chain(flags).collect())
    }
}

/// Returns an absolute path, which works from any directory and which QEMU cannot mistake for a URL.
fn absolute_text(path: &Path) -> Result<String> {
    let absolute = std::path::absolute(path).map_err(|source| Error::unreadable(path, source))?;
    let text = absolute.into_os_string().into_string();
    text.map_err(|_| Error::Setting(format!("the path {} is not valid UTF-8", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_forward_listens_on_loopback_unless_an_address_is_given() {
        let host = |text: &str| text.parse::<PortForward>().unwrap().host.to_string();
        assert_eq!(host("443:8080"), "127.0.0.1:443");
        assert_eq!(host("0.0.0.0:443:8080"), "0.0.0.0:443");
        for invalid in ["", "8080", "0:1", "1:0", "1:65536", "host.example:1:2", "1:2,smb=/", "::1:1:2"] {
            assert!(invalid.parse::<PortForward>().is_err(), "{invalid}");
        }
    }
}
