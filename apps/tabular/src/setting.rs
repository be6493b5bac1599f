//! The settings that can settle a problem. Messages name no option or field, so each front end says where a setting is.

use crate::{
    FileError, FileNote, KeyNote, PersonKind, Reason, TableWarning,
    typed::{ImportError, Report},
};

/// A choice about how a file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    /// How one column of a table for jobs is read.
    Column,
    /// The names of the columns.
    Header,
    /// The sheet of a workbook.
    Sheet,
    /// The character encoding.
    Encoding,
    /// Whether a workbook's hidden cells are read.
    HiddenCells,
    /// Reading quotation marks as ordinary characters.
    Unquoted,
    /// Emptying a table with a file that has no rows.
    AllowEmpty,
    /// Storing the file without importing it.
    Raw,
    /// The country of phone numbers without a calling code.
    Region,
    /// The matching rule for letter case.
    LetterCase,
    /// The matching rule for Gmail addresses.
    Gmail,
}

impl FileError {
    /// Returns the setting that can settle the problem.
    pub fn setting(&self) -> Option<Setting> {
        match self {
            Self::Part(_, why) => why.setting(),
            Self::UnknownSheet { .. } | Self::HiddenSheets(_) => Some(Setting::Sheet),
            Self::HiddenCells(_) => Some(Setting::HiddenCells),
            Self::Encoding(_)
            | Self::Undecodable { .. }
            | Self::UnmarkedUtf16(_)
            | Self::UnexpectedUtf8(_)
            | Self::GuessedEncoding(_) => Some(Setting::Encoding),
            Self::Misfits(misfits) => misfits.first.iter().find_map(|misfit| misfit.reason.setting()),
            _ => None,
        }
    }
}

impl ImportError {
    /// Returns the settings that can settle the problem, the best one first. A question lists its own choices.
    pub fn settings(&self) -> Vec<Setting> {
        match self {
            Self::Part(_, why) => why.settings(),
            Self::MissingColumn(_)
            | Self::RenamedColumn { .. }
            | Self::UnknownColumn { .. }
            | Self::AllRemoved
            | Self::ParquetRows(_) => vec![Setting::Column],
            Self::NoHeader | Self::DoubtfulTitle(_) | Self::OtherNames | Self::HeaderLength(_) => vec![Setting::Header],
            Self::NoRows => vec![Setting::AllowEmpty],
            Self::SeveralSheets(_) => vec![Setting::Sheet],
            Self::HiddenCells(_) => vec![Setting::HiddenCells],
            Self::ShortRow(_) | Self::OpenQuote(_) => vec![Setting::Unquoted, Setting::Raw],
            Self::LongRow(_) | Self::UnsupportedColumn(_) | Self::NestedColumn(_) | Self::NotRepeatable => {
                vec![Setting::Raw]
            }
            Self::InvalidOption(why) => why.setting().into_iter().collect(),
            Self::File(why) => why.setting().into_iter().chain([Setting::Raw]).collect(),
            _ => Vec::new(),
        }
    }
}

impl Report {
    /// Returns the settings that the report suggests, each of them once.
    pub fn settings(&self) -> Vec<Setting> {
        let all = self.columns.iter().flat_map(|column| &column.normalisations).chain(&self.normalisations);
        let mut settings: Vec<Setting> = all.filter_map(|normalisation| normalisation.setting).collect();
        settings.dedup();
        settings
    }
}

impl TableWarning {
    /// Returns the setting that the warning suggests.
    pub fn setting(&self) -> Option<Setting> {
        match self {
            Self::InvalidValues { reason, .. } | Self::InvalidRows { reason, .. } => reason.setting(),
            Self::File(FileNote::Sheets { .. }) => Some(Setting::Sheet),
            Self::Key(KeyNote::Collisions { kind: PersonKind::Id, .. } | KeyNote::CaseKept) => {
                Some(Setting::LetterCase)
            }
            Self::Key(KeyNote::GmailDots { .. } | KeyNote::AssumedHash { .. }) => Some(Setting::Gmail),
            Self::Key(KeyNote::AssumedRegion { .. } | KeyNote::UnknownRegion) => Some(Setting::Region),
            _ => None,
        }
    }
}

impl Reason {
    fn setting(&self) -> Option<Setting> {
        match self {
            Self::SwallowedRows => Some(Setting::Unquoted),
            Self::NoRegion => Some(Setting::Region),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_neutral(message: &str) -> bool {
        !message.contains("--") && !message.contains("\": ") && !message.contains('{')
    }

    #[test]
    fn messages_leave_options_and_json_to_the_front_ends() {
        let undecodable = FileError::Undecodable { line: 2, encoding: "UTF-8" };
        for (why, settings) in [
            (ImportError::MissingColumn("ssn".into()), vec![Setting::Column]),
            (ImportError::NoHeader, vec![Setting::Header]),
            (ImportError::SeveralSheets(vec!["a".into(), "b".into()]), vec![Setting::Sheet]),
            (ImportError::ShortRow(3), vec![Setting::Unquoted, Setting::Raw]),
            (undecodable.in_part("a.csv").into(), vec![Setting::Encoding, Setting::Raw]),
        ] {
            assert!(is_neutral(why.to_string().trim_start_matches("\"a.csv\": ")), "{why}");
            assert_eq!(why.settings(), settings, "{why}");
        }
        for (warning, setting) in [
            (TableWarning::Key(KeyNote::GmailDots { rows: 2 }), Setting::Gmail),
            (TableWarning::Key(KeyNote::CaseKept), Setting::LetterCase),
            (TableWarning::Key(KeyNote::UnknownRegion), Setting::Region),
            (TableWarning::InvalidRows { rows: 1, line: 2, reason: Reason::NoRegion }, Setting::Region),
            (TableWarning::InvalidRows { rows: 1, line: 2, reason: Reason::SwallowedRows }, Setting::Unquoted),
        ] {
            assert!(is_neutral(&warning.to_string()), "{warning}");
            assert_eq!(warning.setting(), Some(setting), "{warning}");
        }
    }
}
