//! One report request in configfs-tsm (`Documentation/ABI/testing/configfs-tsm`).

use rustix::io::{Errno, Result};

use crate::driver::Driver;

/// `TSM_INBLOB_MAX`
pub(crate) const MAX_INBLOB_SIZE: usize = 64;

/// A file in a request's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attribute {
    Inblob,
    Outblob,
    Auxblob,
    Generation,
    Provider,
    Privlevel,
    PrivlevelFloor,
}

impl Attribute {
    pub(crate) const ALL: [(&str, Self); 7] = [
        ("inblob", Self::Inblob),
        ("outblob", Self::Outblob),
        ("auxblob", Self::Auxblob),
        ("generation", Self::Generation),
        ("provider", Self::Provider),
        ("privlevel", Self::Privlevel),
        ("privlevel_floor", Self::PrivlevelFloor),
    ];

    /// Each attribute is either write-only or read-only.
    pub(crate) fn is_input(self) -> bool {
        matches!(self, Self::Inblob | Self::Privlevel)
    }
}

/// The state behind a request's directory.
#[derive(Default)]
pub(crate) struct ReportRequest {
    data: Vec<u8>,
    /// Starts at 0 even if the floor is higher, so a guest under an SVSM must set it.
    privilege_level: u32,
    generation: u64,
    /// The report and certificate table, which are kept until an input changes.
    output: Option<(Vec<u8>, Vec<u8>)>,
}

impl ReportRequest {
    pub(crate) fn store(&mut self, attribute: Attribute, value: &[u8], driver: &Driver) -> Result<()> {
        match attribute {
            Attribute::Inblob => self.data = value.to_vec(),
            Attribute::Privlevel => {
                let level = String::from_utf8_lossy(value).trim_end_matches('\n').parse().ok();
                let allowed = level.filter(|level| (driver.vmpl()..=3).contains(level));
                self.privilege_level = allowed.ok_or(Errno::INVAL)?;
            }
            _ => return Err(Errno::ACCESS),
        }
        self.generation += 1;
        self.output = None;
        Ok(())
    }

    pub(crate) fn show(&mut self, attribute: Attribute, driver: &Driver) -> Result<Vec<u8>> {
        Ok(match attribute {
            Attribute::Outblob => self.output(driver)?.0,
            Attribute::Auxblob => self.output(driver)?.1,
            Attribute::Generation => format!("{}\n", self.generation).into(),
            Attribute::Provider => "sev_guest\n".into(),
            Attribute::PrivlevelFloor => format!("{}\n", driver.vmpl()).into(),
            Attribute::Inblob | Attribute::Privlevel => return Err(Errno::ACCESS),
        })
    }

    fn output(&mut self, driver: &Driver) -> Result<(Vec<u8>, Vec<u8>)> {
        let output = match self.output.take() {
            Some(output) => output,
            None => driver.tsm_report(&self.data, self.privilege_level)?,
        };
        Ok(self.output.insert(output).clone())
    }
}
