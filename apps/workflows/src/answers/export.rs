//! Exports an answer for a spreadsheet.

mod csv;
#[cfg(feature = "formats")]
mod workbook;

use tabular::Omitted;

use super::Answer;
pub use csv::csv_field;

const NO_WORKBOOKS: Omitted = Omitted("Excel workbooks");

/// The file format of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExportFormat {
    Csv,
    Xlsx,
}

/// Where an answer comes from. A file's name is no evidence of what was asked, so an export contains the question.
#[derive(Debug, Clone, Copy)]
pub struct Provenance<'a> {
    /// The title of the analysis.
    pub title: &'a str,
    /// The query and its parameter values.
    pub question: &'a str,
    /// The operator of the trusted host that computed the answer, if the clean room was not attested.
    pub trusted_host: Option<&'a str>,
    /// Whether the answer has been released. Until then, its reader is a reviewer and must get every group.
    pub is_released: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The answer exceeds a limit of the `.xlsx` format.
    #[cfg(feature = "formats")]
    #[error("the answer cannot be saved as a workbook: {0}")]
    Workbook(#[from] rust_xlsxwriter::XlsxError),
    #[error(transparent)]
    Omitted(#[from] Omitted),
}

impl ExportFormat {
    pub const ALL: [Self; 2] = [Self::Xlsx, Self::Csv];

    /// Lets a caller refuse an export before it fetches the answer.
    ///
    /// # Errors
    /// Fails if this build cannot write the format.
    pub fn check_supported(self) -> Result<(), Omitted> {
        if self == Self::Xlsx && !cfg!(feature = "formats") {
            return Err(NO_WORKBOOKS);
        }
        Ok(())
    }

    pub fn extension(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::Xlsx => "xlsx",
        }
    }

    pub fn media_type(self) -> &'static str {
        match self {
            Self::Csv => "text/csv; charset=utf-8",
            Self::Xlsx => "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
        }
    }
}

impl Answer {
    /// Returns the content of a file with the answer's figures, margins and notes.
    ///
    /// # Errors
    /// Fails if the answer does not fit into a workbook, or if this build omits workbooks.
    pub fn export(&self, format: ExportFormat, provenance: Provenance<'_>) -> Result<Vec<u8>, ExportError> {
        let report = self.report().map(|mut report| {
            let host = provenance.trusted_host.map(crate::policy_lint::describe_trusted_host_result);
            report.warnings.extend(host);
            if provenance.is_released { report } else { report.for_reviewer() }
        });
        Ok(match format {
            ExportFormat::Csv => csv::csv(report, &format!("{}. {}", provenance.title, provenance.question)).into(),
            #[cfg(feature = "formats")]
            ExportFormat::Xlsx => workbook::workbook(report, provenance)?,
            #[cfg(not(feature = "formats"))]
            ExportFormat::Xlsx => return Err(NO_WORKBOOKS.into()),
        })
    }
}
