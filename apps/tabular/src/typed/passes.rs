//! The two passes over a table, for the reader that its format needs.

use std::io::{self, Write};

use super::{
    Input, Options,
    error::ImportError,
    input::{Listing, Meter, Progress},
    plan::{Findings, PartFacts, Plan},
};

/// Reads every row of a table, and decides how to store it. `progress` receives the number of bytes read since its
/// last call, and stops the reading by returning an error.
///
/// # Errors
/// Returns [`ImportError::Ambiguous`] if the data owner must choose how to read some columns, and another error if the
/// table cannot be imported without loss.
pub fn inspect(
    input: &Input,
    options: &Options,
    progress: &mut dyn FnMut(u64) -> io::Result<()>,
) -> Result<Plan, ImportError> {
    let (listing, findings) = read_all(input, options, progress)?;
    Plan::new(listing, findings, options)
}

#[cfg(feature = "formats")]
fn read_all(input: &Input, options: &Options, progress: Progress<'_>) -> Result<(Listing, Findings), ImportError> {
    let listing = Listing::new(input)?;
    let is_parquet = listing.open(0).and_then(crate::Source::starts_like_parquet);
    let findings = if is_parquet.map_err(|why| ImportError::from(why).in_part(listing.name(0)))? {
        super::stored::inspect(&listing, options, progress)?
    } else {
        super::rows::inspect(&listing, options, progress)?
    };
    Ok((listing, findings))
}

#[cfg(not(feature = "formats"))]
fn read_all(_: &Input, _: &Options, _: Progress<'_>) -> Result<(Listing, Findings), ImportError> {
    Err(crate::Omitted("the import of tables for jobs").into())
}

impl Plan {
    /// Reads a part again, and writes it as a Parquet file. `progress` works as for [`inspect`].
    ///
    /// # Errors
    /// Returns [`ImportError::Changed`] if the source differs from the first pass. After any error, the output is
    /// incomplete or wrong and must be discarded.
    pub fn write_part(
        &self,
        index: usize,
        output: &mut (dyn Write + Send),
        progress: &mut dyn FnMut(u64) -> io::Result<()>,
    ) -> Result<(), ImportError> {
        let missing = || ImportError::Read(io::Error::new(io::ErrorKind::NotFound, "the table has no such part"));
        let facts = self.parts().get(index).ok_or_else(missing)?.facts;
        Meter::measure(&self.listing, index, progress, |meter| {
            let checksum = self.convert(index, facts, output, meter)?;
            (checksum == facts.checksum).then_some(()).ok_or(ImportError::Changed)
        })
    }

    /// Returns the checksum of the source.
    #[cfg(feature = "formats")]
    fn convert(
        &self,
        part: usize,
        facts: PartFacts,
        output: &mut (dyn Write + Send),
        meter: &mut Meter<'_>,
    ) -> Result<u32, ImportError> {
        match self.mixed_units {
            Some(_) => super::stored::write(self, part, facts, output, meter),
            None => super::rows::write(self, part, facts, output, meter),
        }
    }

    #[cfg(not(feature = "formats"))]
    fn convert(
        &self,
        _: usize,
        _: PartFacts,
        _: &mut (dyn Write + Send),
        _: &mut Meter<'_>,
    ) -> Result<u32, ImportError> {
        Err(crate::Omitted("the import of tables for jobs").into())
    }
}
