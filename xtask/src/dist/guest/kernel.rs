//! The guest kernel: its command line, and the modules that the images contain.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::xz;
use crate::{
    Result,
    dist::{libraries::Package, system::System},
};

/// The kernel command line, which is part of the launch measurement.
///
/// It does not set `swiotlb`, because Linux gives an SEV-SNP guest bounce buffers of 6% of its memory, and at least
/// 64 MiB.
pub(super) const COMMAND_LINE: [&str; 13] = [
    "console=ttyS0",
    // The host supplies the ACPI tables unmeasured, and their AML code can access all of the guest's memory. Only
    // `acpi_init` loads that code. `acpi=off` and `pci=noacpi` would also discard the list of processors in the MADT.
    "initcall_blacklist=acpi_init",
    "pnpacpi=off",
    // AML normally describes the PCI bus. `lastbus` makes Linux probe the bus instead, but only if it is not zero.
    // Devices must use MSI-X, because AML also describes the routing of legacy interrupts.
    "pci=lastbus=1,nommconf",
    // These static tables would also let the host select memory: the ERST contains instructions that the kernel
    // executes, the BERT specifies a region that the kernel prints, and the DMAR describes an IOMMU.
    "erst_disable",
    "bert_disable",
    "intel_iommu=off",
    // The host can send SysRq commands over the serial line.
    "sysctl.kernel.sysrq=0",
    "lockdown=confidentiality",
    // A guest cannot power off without AML. It resets instead, which ends QEMU under `-no-reboot`. The reset uses port
    // 0xcf9, because an SEV-ES guest cannot return to real mode for a BIOS reset.
    "oops=panic",
    "panic=-1",
    "reboot=pci",
    // The guest has no use for EFI variables, and never calls the firmware again.
    "efi=noruntime",
];

/// The drivers that a guest needs. Their dependencies are added automatically, and built-in drivers are skipped.
///
/// The images have no `modprobe`, so this list must include every module that the kernel would request at run time:
/// ext4 requests `crc32c`, and `sev-guest` requests `gcm(aes)` to encrypt its messages to the AMD Secure Processor.
/// `aesni-intel` provides that cipher on every SEV-SNP processor, without the key-dependent memory accesses of the
/// generic implementation.
const DRIVERS: [&str; 7] =
    ["virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4", "aesni_intel", "sev_guest"];

/// An uncompressed kernel module.
pub(super) struct Module {
    pub(super) name: String,
    pub(super) content: Vec<u8>,
}

/// Returns the kernel's path on the build machine.
pub(super) fn executable(system: &System, kernel: &Package) -> Result<PathBuf> {
    let found = kernel.files.iter().find(|file| file_name(file).starts_with("vmlinuz-"));
    Ok(system.locate(found.ok_or_else(|| format!("{} contains no kernel", kernel.name))?))
}

/// Returns the modules that the guest needs, in load order.
pub(super) fn modules(system: &System, kernel: &Package) -> Result<Vec<Module>> {
    let list = kernel.files.iter().find(|file| file.ends_with("modules.builtin"));
    let list = list.ok_or_else(|| format!("{} has no modules.builtin", kernel.name))?;
    let list = std::fs::read_to_string(system.locate(list))?;
    let built_in = list.lines().filter_map(|file| module_name(Path::new(file))).collect();
    load_order(&DRIVERS, built_in, &|name| {
        let is_module = |file: &&PathBuf| module_name(file).is_some_and(|found| found == name);
        let file = kernel.files.iter().find(is_module);
        let file = file.ok_or_else(|| format!("{} has no module {name}", kernel.name))?;
        xz(&["--decompress"], &std::fs::read(system.locate(file))?)
    })
}

/// Returns `drivers` and their dependencies, with each module after the modules that it depends on. Modules in
/// `present` are omitted.
fn load_order(
    drivers: &[&str],
    mut present: BTreeSet<String>,
    read: &impl Fn(&str) -> Result<Vec<u8>>,
) -> Result<Vec<Module>> {
    let mut modules = Vec::new();
    for driver in drivers {
        add_module(driver, &mut present, read, &mut modules)?;
    }
    Ok(modules)
}

fn add_module(
    name: &str,
    present: &mut BTreeSet<String>,
    read: &impl Fn(&str) -> Result<Vec<u8>>,
    modules: &mut Vec<Module>,
) -> Result<()> {
    if present.insert(name.to_owned()) {
        let content = read(name)?;
        for dependency in dependencies(&content).ok_or_else(|| format!("{name} is not a kernel module"))? {
            add_module(&dependency, present, read, modules)?;
        }
        let name = name.to_owned();
        modules.push(Module { name, content });
    }
    Ok(())
}

/// Reads the `depends` entry of a module's `.modinfo` section, which consists of NUL-terminated `key=value` strings.
/// Debian's package has no `modules.dep`, because `depmod` generates that file during installation.
fn dependencies(module: &[u8]) -> Option<Vec<String>> {
    let mut strings = module.split(|byte| *byte == 0);
    let names = str::from_utf8(strings.find_map(|string| string.strip_prefix(b"depends="))?).ok()?;
    Some(names.split_terminator(',').map(|name| name.replace('-', "_")).collect())
}

/// Returns the name of the module in `file`. The kernel treats `-` and `_` in module names as equal.
fn module_name(file: &Path) -> Option<String> {
    let name = file_name(file).trim_end_matches(".xz").strip_suffix(".ko")?;
    Some(name.replace('-', "_"))
}

fn file_name(file: &Path) -> &str {
    file.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(drivers: &[&str]) -> Result<Vec<String>> {
        let read = |name: &str| {
            let depends = match name {
                "net" => "net-failover,ring",
                "net_failover" => "failover",
                "disk" => "ring,core",
                "failover" | "ring" => "",
                _ => return Ok(b"text".to_vec()),
            };
            Ok(format!("\x7fELF\0softdepends=other\0depends={depends}\0name={name}\0").into_bytes())
        };
        let modules = load_order(drivers, BTreeSet::from(["core".to_owned()]), &read)?;
        Ok(modules.into_iter().map(|module| module.name).collect())
    }

    #[test]
    fn modules_are_loaded_once_and_after_their_dependencies() {
        assert_eq!(
            order(&["core", "disk", "net", "ring"]).unwrap(),
            ["ring", "disk", "failover", "net_failover", "net"]
        );
        assert!(order(&["readme"]).is_err());
    }

    #[test]
    fn module_names_ignore_compression_and_dashes() {
        let name = |file: &str| module_name(Path::new(file));
        assert_eq!(name("kernel/sev-guest/sev-guest.ko.xz").unwrap(), "sev_guest");
        assert_eq!(name("kernel/fs/ext4/ext4.ko").unwrap(), "ext4");
        assert_eq!(name("modules.order"), None);
    }
}
