//! Exports an answer for a spreadsheet.

mod csv;
#[cfg(feature = "formats")]
mod workbook;

use tabular::Omitted;

use super::{Answer, Report};
use crate::queries::CheckedSql;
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
    /// The SQL from which the query was translated.
    pub sql: Option<&'a CheckedSql>,
}

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The answer exceeds a limit of the `.xlsx` format.
    #[cfg(feature = "formats")]
    #[error("the answer cannot be saved as a workbook: {0}")]
    Workbook(#[from] rust_xlsxwriter::XlsxError),
    /// A plain export would hide figures from a reviewer.
    #[error("a plain export leaves out figures that reviewers must see, so the answer must be approved first")]
    NotReleased,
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
        let adapt = |report: Report| if provenance.is_released { report } else { report.for_reviewer() };
        write(self.report().map(adapt), format, provenance)
    }

    /// Like [`Self::export`], but with only the requested columns, under their titles.
    ///
    /// # Errors
    /// Also fails if the answer has not been released.
    pub fn export_plain(&self, format: ExportFormat, provenance: Provenance<'_>) -> Result<Vec<u8>, ExportError> {
        if !provenance.is_released {
            return Err(ExportError::NotReleased);
        }
        let adapt = |mut report: Report| {
            report.is_plain = true;
            report.totals.clear();
            report.with_selection(provenance.sql.map_or(0, |sql| sql.selected)).for_recipient()
        };
        write(self.report().map(adapt), format, provenance)
    }

    /// Returns the warnings and notes of a full export, for a program that reads the figures itself.
    pub fn notes(&self, provenance: Provenance<'_>) -> Vec<String> {
        let Ok(report) = self.report().map(|report| provenance.annotate(report)) else { return Vec::new() };
        let losses = report.loss_notes().map(str::to_owned);
        report.warnings().into_iter().chain(losses).chain(report.notes.iter().cloned()).collect()
    }
}

impl Provenance<'_> {
    /// Adds the notes that the clean room does not write.
    fn annotate(self, mut report: Report) -> Report {
        report.cautions.extend(self.trusted_host.map(crate::policies::lint::describe_trusted_host_result));
        report.notes.extend(self.sql.iter().flat_map(|sql| sql.notes.clone()));
        report
    }
}

fn write(
    report: Result<Report, &str>,
    format: ExportFormat,
    provenance: Provenance<'_>,
) -> Result<Vec<u8>, ExportError> {
    let report = report.map(|report| provenance.annotate(report));
    Ok(match format {
        ExportFormat::Csv => csv::csv(report, &format!("{}. {}", provenance.title, provenance.question)).into(),
        #[cfg(feature = "formats")]
        ExportFormat::Xlsx => workbook::workbook(report, provenance)?,
        #[cfg(not(feature = "formats"))]
        ExportFormat::Xlsx => return Err(NO_WORKBOOKS.into()),
    })
}
