//! Reads the shared libraries and symbol versions that an ELF binary needs.

use std::{collections::BTreeMap, path::Path};

use super::output;
use crate::Result;

/// The newest glibc version that the binary may require, which is the version in RHEL 9. Debian 12 and Ubuntu 22.04
/// have newer versions.
const MAX_GLIBC_VERSION: [u32; 2] = [2, 34];

/// The shared libraries and symbol versions that an ELF binary requires.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ElfRequirements {
    /// The architecture as readelf reports it, such as `AArch64`.
    machine: String,
    libraries: Vec<String>,
    /// The highest required version for each symbol family, such as `GLIBC` and `GCC`.
    versions: BTreeMap<String, Vec<u32>>,
}

impl ElfRequirements {
    pub(super) fn from_binary(binary: &Path) -> Result<Self> {
        Self::parse(&output!("env LC_ALL=C readelf --wide --file-header --dynamic --version-info {binary}")?)
    }

    fn parse(readelf: &str) -> Result<Self> {
        let mut needs = Self { libraries: libraries(readelf), ..Self::default() };
        for line in readelf.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["Machine:", .., machine] => needs.machine = machine.into(),
                [_, "Name:", symbols, ..] => needs.add(symbols)?,
                _ => {}
            }
        }
        if needs.libraries.is_empty() { Err("no dynamically linked ELF file".into()) } else { Ok(needs) }
    }

    fn add(&mut self, symbols: &str) -> Result<()> {
        let (family, version) = symbols.rsplit_once('_').unwrap_or_default();
        let version: std::result::Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        let version = version.map_err(|_| format!("symbols {symbols} are private to their library"))?;
        let highest = self.versions.entry(family.to_owned()).or_default();
        if *highest < version {
            *highest = version;
        }
        Ok(())
    }

    /// Fails if the binary needs a newer glibc than some supported system has.
    pub(super) fn check(&self) -> Result<()> {
        match self.versions.get("GLIBC") {
            Some(needed) if needed.as_slice() > MAX_GLIBC_VERSION.as_slice() => {
                let needed = dotted(needed);
                let allowed = dotted(&MAX_GLIBC_VERSION);
                Err(format!(
                    "the binary needs glibc {needed}, and may need {allowed} at most: `readelf --dyn-syms` lists the \
                     symbols, and xtask/src/dist/baseline.c can choose earlier ones"
                )
                .into())
            }
            _ => Ok(()),
        }
    }

    /// Returns the platform tag of a wheel that contains the binary (PEP 600). A binary that `dist` did not build can need
    /// a newer glibc than the releases do.
    pub(super) fn wheel_platform(&self) -> Result<String> {
        if let Some(library) = self.libraries.iter().find(|library| base_package(library).is_none()) {
            return Err(format!("a wheel can rely only on glibc and libgcc, but the binary needs {library}").into());
        }
        let architecture = match self.machine.as_str() {
            "X86-64" => "x86_64",
            "AArch64" => "aarch64",
            other => return Err(format!("wheels are built for x86_64 and aarch64 only, not for {other}").into()),
        };
        let needed = self.versions.get("GLIBC").and_then(|version| version.first_chunk());
        let [major, minor] = needed.copied().unwrap_or_default().max(MAX_GLIBC_VERSION);
        Ok(format!("manylinux_{major}_{minor}_{architecture}"))
    }

    /// Returns the `Depends` field for the Debian package.
    pub(super) fn debian(&self) -> Result<String> {
        let mut packages = BTreeMap::new();
        for library in &self.libraries {
            let (package, family) =
                base_package(library).ok_or_else(|| format!("the Debian package of {library} is not known"))?;
            packages.insert(package, family);
        }
        let depends = packages.into_iter().map(|(package, family)| match self.versions.get(family) {
            Some(version) => format!("{package} (>= {})", dotted(version)),
            None => package.to_owned(),
        });
        Ok(depends.collect::<Vec<_>>().join(", "))
    }
}

/// Returns the names of the shared libraries that a binary or library loads directly.
pub(super) fn needed_libraries(binary: &Path) -> Result<Vec<String>> {
    Ok(libraries(&output!("env LC_ALL=C readelf --wide --dynamic {binary}")?))
}

fn libraries(readelf: &str) -> Vec<String> {
    readelf.lines().filter_map(|line| Some(line.split_once("Shared library: [")?.1.strip_suffix(']')?.into())).collect()
}

/// Returns the Debian package and the symbol family of a library that every supported system has.
fn base_package(library: &str) -> Option<(&'static str, &'static str)> {
    match library.split('.').next()? {
        "libc" | "libm" | "libdl" | "libpthread" | "librt" => Some(("libc6", "GLIBC")),
        loader if loader.starts_with("ld-linux") => Some(("libc6", "GLIBC")),
        "libgcc_s" => Some(("libgcc-s1", "GCC")),
        _ => None,
    }
}

fn dotted(version: &[u32]) -> String {
    version.iter().map(u32::to_string).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADERS: &str = "
ELF Header:
  Machine:                           Advanced Micro Devices X86-64

Dynamic section at offset 0x7dd8 contains 26 entries:
  Tag        Type                         Name/Value
 0x0000000000000001 (NEEDED)             Shared library: [libgcc_s.so.1]
 0x0000000000000001 (NEEDED)             Shared library: [libm.so.6]
 0x0000000000000001 (NEEDED)             Shared library: [ld-linux-x86-64.so.2]
 0x000000000000000c (INIT)               0x2000

Version needs section '.gnu.version_r' contains 2 entries:
  000000: Version: 1  File: libgcc_s.so.1  Cnt: 2
  0x0010:   Name: GCC_3.0  Flags: none  Version: 6
  0x0020:   Name: GCC_4.2.0  Flags: none  Version: 5
  0x0030: Version: 1  File: libm.so.6  Cnt: 3
  0x0040:   Name: GLIBC_2.2.5  Flags: none  Version: 4
  0x0050:   Name: GLIBC_2.34  Flags: none  Version: 3
  0x0060:   Name: GLIBC_2.9  Flags: none  Version: 2
";

    #[test]
    fn debian_dependencies_are_derived_from_libraries_and_symbols() {
        let needs = ElfRequirements::parse(HEADERS).unwrap();
        assert_eq!(needs.debian().unwrap(), "libc6 (>= 2.34), libgcc-s1 (>= 4.2.0)");
        needs.check().unwrap();
        let other = HEADERS.replace("libm.so.6", "libssl.so.3");
        assert!(ElfRequirements::parse(&other).unwrap().debian().unwrap_err().to_string().contains("libssl.so.3"));
    }

    #[test]
    fn wheel_platform_follows_the_binary() {
        let platform = |from, to| ElfRequirements::parse(&HEADERS.replace(from, to))?.wheel_platform();
        assert_eq!(platform("2.34", "2.17").unwrap(), "manylinux_2_34_x86_64");
        assert_eq!(platform("2.9", "2.35").unwrap(), "manylinux_2_35_x86_64");
        assert_eq!(platform("Advanced Micro Devices X86-64", "AArch64").unwrap(), "manylinux_2_34_aarch64");
        assert!(platform("Advanced Micro Devices X86-64", "Intel 80386").is_err());
        assert!(platform("libm.so.6", "libssl.so.3").is_err());
    }

    #[test]
    fn symbols_from_newer_glibc_are_rejected() {
        let needs = ElfRequirements::parse(&HEADERS.replace("GLIBC_2.9", "GLIBC_2.35")).unwrap();
        assert!(needs.check().unwrap_err().to_string().contains("needs glibc 2.35"));
        assert!(ElfRequirements::parse(&HEADERS.replace("GLIBC_2.9", "GLIBC_PRIVATE")).is_err());
        assert!(ElfRequirements::parse("").is_err());
    }
}
