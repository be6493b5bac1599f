use std::{
    fs::File,
    io::{self, Read as _},
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
};

use sev::measurement::{
    snp::{SnpMeasurementArgs, snp_calc_launch_digest},
    vcpu_types::CpuType,
    vmsa::{GuestFeatures, VMMType},
};

use crate::machines::{Error, Result, ec2, firmware};

const MAX_VCPUS: u32 = 1024;

/// Maximum size of a kernel or initrd, in bytes. Both are loaded below 2 GiB in guest memory, and the `sev` crate reads
/// them entirely into memory.
const MAX_BOOT_BYTES: u64 = 2 << 30;

/// A virtual machine that uses direct kernel boot (QEMU's `-kernel` and `kernel-hashes=on`), so that the launch
/// measurement also covers the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guest {
    /// Firmware image. Must be an OVMF build that reserves space for kernel hashes, such as `OVMF.amdsev.fd`.
    pub firmware: PathBuf,
    /// Kernel image. If `None`, only the firmware is measured.
    pub kernel: Option<PathBuf>,
    pub initrd: Option<PathBuf>,
    pub command_line: Option<String>,
    /// Number of vCPUs. The measurement differs for each count.
    pub processors: u32,
    /// QEMU's name for the CPU model, such as `EPYC-v4` or `EPYC-Milan`.
    pub model: String,
    /// The guest's `SEV_FEATURES` bits. A value of 1 enables only SEV-SNP.
    pub features: u64,
    pub hypervisor: Hypervisor,
}

/// The hypervisor that launches a guest. Each hypervisor initialises the vCPUs differently.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Hypervisor {
    /// QEMU, including when it is run by Kata Containers.
    #[default]
    Qemu,
    Ec2,
    Krun,
}

impl Guest {
    /// Returns the hex-encoded launch measurement that the guest's attestation reports will contain.
    ///
    /// # Errors
    /// Returns an [`Error`] that identifies the offending file or setting.
    pub fn measurement(&self) -> Result<String> {
        self.check()?;
        let arguments = SnpMeasurementArgs {
            vcpus: self.processors,
            vcpu_type: CpuType::try_from(self.model.as_str()).map_err(|_| unknown_model(&self.model))?,
            ovmf_file: self.firmware.clone(),
            guest_features: GuestFeatures(self.features),
            kernel_file: self.kernel.clone(),
            initrd_file: self.initrd.clone(),
            append: self.command_line.as_deref(),
            ovmf_hash_str: None,
            vmm_type: Some(match self.hypervisor {
                Hypervisor::Qemu => VMMType::QEMU,
                Hypervisor::Ec2 => VMMType::EC2,
                Hypervisor::Krun => VMMType::KRUN,
            }),
        };
        let digest = match self.hypervisor {
            Hypervisor::Ec2 => ec2::launch_digest(arguments),
            Hypervisor::Qemu | Hypervisor::Krun => snp_calc_launch_digest(arguments),
        };
        let file = self.firmware.display().to_string();
        digest.map(|digest| digest.get_hex_ld()).map_err(|why| Error::Firmware { file, why: why.to_string() })
    }

    fn check(&self) -> Result<()> {
        if !(1..=MAX_VCPUS).contains(&self.processors) {
            return Err(Error::Setting(format!(
                "the processor count must be between 1 and {MAX_VCPUS}, but is {}",
                self.processors
            )));
        }
        if self.kernel.is_none() && (self.initrd.is_some() || self.command_line.is_some()) {
            let why = "an initrd or kernel command line can only be measured together with a kernel";
            return Err(Error::Setting(why.into()));
        }
        let image = read_firmware(&self.firmware).map_err(|source| Error::unreadable(&self.firmware, source))?;
        firmware::check(&image).map_err(|why| Error::Firmware { file: self.firmware.display().to_string(), why })?;
        for file in self.kernel.iter().chain(&self.initrd) {
            if exceeds_size(file, MAX_BOOT_BYTES).map_err(|source| Error::unreadable(file, source))? {
                let file = file.display();
                return Err(Error::Setting(format!(
                    "{file} is larger than 2 GiB, which is the most that a guest can load"
                )));
            }
        }
        Ok(())
    }
}

/// Reads a firmware image. Stops one byte past the size limit if the file is too large.
fn read_firmware(file: &Path) -> io::Result<Vec<u8>> {
    let most = u64::try_from(firmware::MAX_BYTES).unwrap_or(u64::MAX);
    let mut image = Vec::new();
    File::open(file)?.take(most.saturating_add(1)).read_to_end(&mut image)?;
    Ok(image)
}

/// Returns whether a file is larger than `most` bytes. Character devices report no size, so they are read to find out.
/// Pipes are not read, because the consumed bytes would be missing from the measurement.
fn exceeds_size(file: &Path, most: u64) -> io::Result<bool> {
    let opened = File::open(file)?;
    let metadata = opened.metadata()?;
    if !metadata.file_type().is_char_device() {
        return Ok(metadata.len() > most);
    }
    Ok(io::copy(&mut opened.take(most.saturating_add(1)), &mut io::sink())? > most)
}

fn unknown_model(model: &str) -> Error {
    let known = "EPYC, EPYC-v1 to EPYC-v4, EPYC-Rome, EPYC-Milan, EPYC-Genoa, EPYC-Turin and their versions";
    Error::Setting(format!("unknown processor model {model:?}. Supported models are {known}"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use proptest::prelude::*;

    use super::*;

    fn firmware() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/launch/firmware.bin")
    }

    fn guest() -> Guest {
        Guest {
            firmware: firmware(),
            kernel: Some("/dev/null".into()),
            initrd: Some("/dev/null".into()),
            command_line: Some("console=ttyS0 loglevel=7".into()),
            processors: 1,
            model: "EPYC-v4".into(),
            features: 1,
            hypervisor: Hypervisor::Qemu,
        }
    }

    /// The expected values come from `sev-snp-measure`, as described in the README next to the firmware.
    #[test]
    fn measurements_match_other_tools() {
        let with_features = Guest { features: 0x21, ..guest() };
        let on_ec2 = Guest { command_line: None, hypervisor: Hypervisor::Ec2, ..guest() };
        let larger_on_ec2 = Guest { kernel: None, initrd: None, processors: 4, ..on_ec2.clone() };
        let expected = [
            "2524edec80b7db43bfb15e5a2080be45768e43b4446e8d44d62adf8d456d120fecda26b0908caa59229337bbb1a8d84d",
            "3495d74775874eb0f5ddc3666c4a63b51cb37d2e00e85f8d9e3149a554847304f3337b15d12c3b7d43e4736f56bd4c89",
            "7e6deace305b7449175bd70b07e707da934d9635d99d875d9088cc4179e3b030601778ebff80d45530df46480bb26349",
            "c0f3302d12119b09ea433023870337fafb63c11e755d18d4e086e4f6d228f052a672acda8626a1c0dc1687477c6e81a9",
        ];
        let guests = [guest(), with_features, on_ec2, larger_on_ec2];
        assert_eq!(guests.map(|guest| guest.measurement().unwrap()), expected);
    }

    #[test]
    fn every_guest_component_affects_measurement() {
        let place = tempfile::tempdir().unwrap();
        let other = place.path().join("other");
        fs::write(&other, "x").unwrap();
        let base = guest().measurement().unwrap();
        for changed in [
            Guest { kernel: Some(other.clone()), ..guest() },
            Guest { initrd: Some(other), ..guest() },
            Guest { command_line: Some("debug".into()), ..guest() },
            Guest { processors: 2, ..guest() },
            Guest { model: "EPYC-Genoa".into(), ..guest() },
        ] {
            assert_ne!(changed.measurement().unwrap(), base, "{changed:?}");
        }
    }

    #[test]
    fn invalid_settings_and_files_are_rejected_by_name() {
        let gone = PathBuf::from("/nonexistent/file");
        for (guest, part) in [
            (Guest { processors: 0, ..guest() }, "1024, but is 0"),
            (Guest { model: "Xeon".into(), ..guest() }, "unknown processor model \"Xeon\""),
            (Guest { kernel: None, ..guest() }, "together with a kernel"),
            (Guest { kernel: Some(gone.clone()), ..guest() }, "/nonexistent/file"),
            (Guest { firmware: gone, ..guest() }, "/nonexistent/file"),
            (Guest { firmware: "/dev/null".into(), ..guest() }, "0 bytes"),
        ] {
            let error = guest.measurement().unwrap_err().to_string();
            assert!(error.contains(part), "{error:?}, not {part:?}");
        }
    }

    #[test]
    fn oversized_files_are_read_only_up_to_limit() {
        let endless = Path::new("/dev/zero");
        assert_eq!(read_firmware(endless).unwrap().len(), firmware::MAX_BYTES + 1);
        let refused = |guest: Guest| guest.measurement().unwrap_err().to_string();
        let error = refused(Guest { firmware: endless.into(), ..guest() });
        assert!(error.ends_with("the file is larger than 64 MiB"), "{error}");
        let place = tempfile::tempdir().unwrap();
        let large = place.path().join("large");
        File::create(&large).unwrap().set_len(MAX_BOOT_BYTES + 1).unwrap();
        let error = refused(Guest { initrd: Some(large), ..guest() });
        assert!(error.contains("large is larger than 2 GiB"), "{error}");
        assert!(exceeds_size(endless, 1 << 20).unwrap() && !exceeds_size(Path::new("/dev/null"), 0).unwrap());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(500))]

        /// Corrupting the firmware tables yields an error or a different measurement, but never a panic.
        #[test]
        fn damaged_firmware_never_panics(changes in prop::collection::vec((0usize..300, any::<u8>()), 1..4), far: bool) {
            let place = tempfile::tempdir().unwrap();
            let mut image = fs::read(firmware()).unwrap();
            let length = image.len();
            for (at, byte) in changes {
                image[length - 1 - if far { at * 13 } else { at }] = byte;
            }
            let file = place.path().join("firmware");
            fs::write(&file, image).unwrap();
            let _ = Guest { firmware: file, ..guest() }.measurement();
        }
    }
}
