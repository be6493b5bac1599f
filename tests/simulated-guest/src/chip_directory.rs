//! The state of a simulated chip that outlives a boot.

use std::path::{Path, PathBuf};
use std::{fs, io};

use attestation::snp::{ChipKey, Family, Tcb};

use crate::Result;
use crate::chip::Chip;

/// The file from whose 32 bytes all the chip's keys are derived.
const SECRET: &str = "secret";
/// The file with the firmware versions, as 16 hexadecimal digits such as `db18000000000004`. Without it, the
/// chip has its family's default versions.
const FIRMWARE: &str = "firmware";
/// The file with the name of the processor's family.
const FAMILY: &str = "family";
/// A file whose presence means that the firmware has not checked the memory for aliases.
const NO_ALIAS_CHECK: &str = "no-alias-check";
/// The families that can be simulated. Their firmware versions have the same layout.
const FAMILIES: [Family; 2] = [Family::Milan, Family::Genoa];

/// A directory that holds a chip's secret, family and firmware version.
#[derive(Debug, Clone)]
pub struct ChipDirectory(PathBuf);

impl ChipDirectory {
    /// Opens the directory, and creates a new Milan chip in it on first use.
    ///
    /// # Errors
    /// If the files cannot be created.
    pub fn open(path: &Path) -> Result<Self> {
        let directory = Self(path.to_owned());
        let secret = crypto::random_bytes::<32>()?;
        fs::create_dir_all(path)
            .and_then(|()| directory.create_once(SECRET, &secret))
            .and_then(|()| directory.create_once(FAMILY, b"Milan\n"))
            .map_err(|why| format!("cannot create a chip in {}: {why}", path.display()))?;
        Ok(directory)
    }

    pub(crate) fn family(&self) -> Result<Family> {
        let text = String::from_utf8(self.read(FAMILY)?)?;
        let family = FAMILIES.into_iter().find(|family| family.name() == text.trim());
        let file = self.0.join(FAMILY);
        Ok(family.ok_or_else(|| format!("{}: expected one of {FAMILIES:?}, but found {text:?}", file.display()))?)
    }

    /// Changes the processor's family, which takes effect at the next boot.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn set_family(&self, family: Family) -> Result {
        Ok(fs::write(self.0.join(FAMILY), format!("{family}\n"))?)
    }

    /// Returns the installed firmware versions.
    ///
    /// # Errors
    /// If a file is malformed.
    pub fn firmware(&self) -> Result<[u8; 8]> {
        if !self.0.join(FIRMWARE).exists() {
            return Ok(match self.family()? {
                Family::Milan => Chip::DEFAULT_TCB,
                _ => Chip::GENOA_TCB,
            });
        }
        let text = String::from_utf8(self.read(FIRMWARE)?)?;
        let tcb = Tcb::from_hex(Family::Milan, text.trim()).ok_or_else(|| {
            let file = self.0.join(FIRMWARE);
            format!("{}: expected 16 hexadecimal digits, but found {text:?}", file.display())
        })?;
        Ok(tcb.to_bits().to_le_bytes())
    }

    /// Installs and commits another firmware version, which takes effect at the next boot.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn install_firmware(&self, tcb: [u8; 8]) -> Result {
        Ok(fs::write(self.0.join(FIRMWARE), Tcb::new(Family::Milan, tcb).to_hex() + "\n")?)
    }

    /// Turns off the firmware's check for aliased memory, from the next boot.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn skip_alias_check(&self) -> Result {
        Ok(fs::write(self.0.join(NO_ALIAS_CHECK), "")?)
    }

    /// Returns the chip as it would be with the firmware `tcb`.
    ///
    /// # Errors
    /// If the secret or family is missing or malformed.
    pub fn chip(&self, tcb: [u8; 8], kind: ChipKey) -> Result<Chip> {
        let secret = self.read(SECRET)?.try_into();
        let secret = secret.map_err(|_| format!("{} must contain 32 bytes", self.0.join(SECRET).display()))?;
        let mut chip = Chip::from_secret(secret, self.family()?, tcb, kind)?;
        if self.0.join(NO_ALIAS_CHECK).exists() {
            chip.platform = 0;
        }
        Ok(chip)
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        let file = self.0.join(name);
        Ok(fs::read(&file).map_err(|why| format!("{}: {why}", file.display()))?)
    }

    /// Creates a complete file unless it exists. A guest and its certificate server may be started at the same time.
    fn create_once(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let file = self.0.join(name);
        if file.exists() {
            return Ok(());
        }
        let draft = self.0.join(format!(".{name}-{}", std::process::id()));
        fs::write(&draft, content)?;
        let linked = fs::hard_link(&draft, file);
        fs::remove_file(draft)?;
        match linked {
            Err(why) if why.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            linked => linked,
        }
    }
}
