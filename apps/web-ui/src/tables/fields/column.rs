//! The fields of the table description form that describe a single column.

use serde::{Serialize, de::DeserializeOwned};
use tabular::{
    Column, DateForm, InferredColumn, MAX_DECIMALS, NumberForm, Reason, TableWarning, find_other_choice, is_name,
    parse_choices,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnFields {
    /// The column's header in the uploaded file.
    pub(crate) header: String,
    /// Name by which analyses refer to the column.
    pub(crate) name: String,
    pub(crate) kind: ColumnFieldKind,
    /// Start of the allowed date range, which ends at `last`.
    pub(crate) first: String,
    pub(crate) last: String,
    /// Minimum allowed number. `most` is the maximum.
    pub(crate) least: String,
    pub(crate) most: String,
    pub(crate) decimals: String,
    /// Allowed values, one per line.
    pub(crate) choices: String,
    date_form: Option<DateForm>,
    number_form: Option<NumberForm>,
    pub(crate) time_zone: String,
    pub(crate) has_time: bool,
    pub(crate) is_open_ended: bool,
    /// Missing-value codes, separated by semicolons.
    pub(crate) missing: String,
    pub(super) found: InferredColumn,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ColumnFieldKind {
    LeftOut,
    Text,
    Integer,
    Date,
}

/// An entry in the menu of date or number formats.
pub(crate) struct FormatOption {
    /// The format as the description specifies it.
    pub(crate) value: String,
    pub(crate) label: &'static str,
    pub(crate) is_selected: bool,
}

impl ColumnFieldKind {
    /// Every column type, with its form value and its label.
    pub(crate) const ALL: [(Self, &'static str, &'static str); 4] = [
        (Self::Text, "text", "one of these values"),
        (Self::Integer, "integer", "a number"),
        (Self::Date, "date", "a date"),
        (Self::LeftOut, "out", "leave out"),
    ];

    fn proposed_for(found: &InferredColumn) -> Self {
        match found.values {
            Ok(Column::Date { .. }) => Self::Date,
            Ok(Column::Integer { .. }) => Self::Integer,
            Ok(Column::Text { .. }) => Self::Text,
            Err(_) => Self::LeftOut,
        }
    }
}

impl ColumnFields {
    pub(super) fn new(found: &InferredColumn) -> Self {
        let mut fields = Self {
            header: found.header.clone(),
            name: found.name.clone(),
            kind: ColumnFieldKind::proposed_for(found),
            first: String::new(),
            last: String::new(),
            least: String::new(),
            most: String::new(),
            decimals: "0".into(),
            choices: found.common_values.join("\n"),
            date_form: None,
            number_form: None,
            time_zone: String::new(),
            has_time: found.values.as_ref().is_ok_and(Column::has_time),
            is_open_ended: found.values.as_ref().is_ok_and(Column::is_open_ended),
            missing: found.values.iter().flat_map(Column::certain_missing_codes).collect::<Vec<_>>().join("; "),
            found: found.clone(),
        };
        match &found.values {
            Ok(Column::Date { least, most, written, time_zone, .. }) => {
                fields.first.clone_from(least);
                fields.last.clone_from(most);
                fields.date_form = *written;
                fields.time_zone = time_zone.clone().unwrap_or_default();
            }
            Ok(Column::Integer { least, most, decimals, written, .. }) => {
                fields.least = least.to_string();
                fields.most = most.to_string();
                fields.decimals = decimals.to_string();
                fields.number_form = *written;
            }
            Ok(Column::Text { .. }) | Err(_) => {}
        }
        fields
    }

    /// Applies the values that the user submitted. `submitted` returns the trimmed value of one of this column's
    /// fields.
    pub(super) fn fill(&mut self, submitted: impl Fn(&str) -> Option<String>) {
        for (target, field) in [
            (&mut self.name, "name"),
            (&mut self.first, "first"),
            (&mut self.last, "last"),
            (&mut self.least, "least"),
            (&mut self.most, "most"),
            (&mut self.decimals, "decimals"),
            (&mut self.choices, "choices"),
            (&mut self.time_zone, "zone"),
            (&mut self.missing, "missing"),
        ] {
            if let Some(text) = submitted(field) {
                *target = text;
            }
        }
        // A cleared checkbox is not submitted, so a hidden field shows that the form has these checkboxes.
        if submitted("checkboxes").is_some() {
            self.has_time = submitted("time").is_some();
            self.is_open_ended = submitted("open").is_some();
        }
        self.date_form = submitted("written").map_or(self.date_form, parse_format);
        self.number_form = submitted("separators").map_or(self.number_form, parse_format);
        let kind = submitted("kind");
        let mut kinds = ColumnFieldKind::ALL.into_iter();
        if let Some((kind, ..)) = kinds.find(|(_, name, _)| kind.as_deref() == Some(*name)) {
            self.kind = kind;
        }
    }

    pub(crate) fn date_forms(&self) -> Vec<FormatOption> {
        format_options(&DateForm::ALL, self.date_form, DateForm::meaning)
    }

    pub(crate) fn number_forms(&self) -> Vec<FormatOption> {
        format_options(&NumberForm::ALL, self.number_form, NumberForm::meaning)
    }

    /// Returns the warnings about the proposal for this column that the user's changes have not settled.
    pub(super) fn doubts(&self) -> impl Iterator<Item = &TableWarning> {
        let is_as_proposed = self.kind == ColumnFieldKind::proposed_for(&self.found);
        self.found.doubts.iter().filter(move |doubt| match doubt {
            _ if !is_as_proposed || self.kind == ColumnFieldKind::LeftOut => false,
            TableWarning::Ambiguous { why: Reason::DayTwoWays, .. } => self.date_form.is_none(),
            TableWarning::MaybeMissingCode { code, .. } => !self.missing_codes().contains(&code.to_string()),
            _ => true,
        })
    }

    /// Returns `true` if the format settings contain a question or an assumption, so that they must not be collapsed.
    pub(crate) fn has_format_to_check(&self) -> bool {
        self.has_time
            || self.is_open_ended
            || self.doubts().next().is_some()
            || !self.time_zone.is_empty()
            || !self.missing.is_empty()
    }

    /// Returns the reason for suggesting that the column be left out, or an empty string if there is none.
    pub(crate) fn note(&self) -> String {
        self.found.values.as_ref().err().map(ToString::to_string).unwrap_or_default()
    }

    /// Returns `true` if the column's name in analyses differs from its header by more than letter case.
    pub(crate) fn is_renamed(&self) -> bool {
        !self.found.name.eq_ignore_ascii_case(&self.header)
    }

    /// Returns the column's header in the file, if analyses use a different name for the column.
    pub(super) fn from(&self) -> Option<String> {
        (self.header != self.name).then(|| self.header.clone())
    }

    pub(super) fn checked_name(&self) -> Result<String, String> {
        if is_name(&self.name) {
            return Ok(self.name.clone());
        }
        Err(format!(
            "{}: {:?} is not a valid column name. Start with a letter, and use only the letters a to z, digits and \
             underscores.",
            self.header, self.name
        ))
    }

    /// Builds the column's description, or returns a user-facing message about the first invalid field.
    pub(super) fn column(&self) -> Result<Column, String> {
        let column = match self.kind {
            ColumnFieldKind::Date => self.date_column(),
            ColumnFieldKind::Integer => self.number_column(),
            ColumnFieldKind::Text | ColumnFieldKind::LeftOut => self.text_column(),
        };
        column.map_err(|why| format!("{}: {why}", self.header))
    }

    fn date_column(&self) -> Result<Column, String> {
        if self.first.is_empty() || self.last.is_empty() || self.first > self.last {
            return Err("enter a start date and an end date, with the earlier date first.".into());
        }
        if self.doubts().any(|doubt| matches!(doubt, TableWarning::Ambiguous { .. })) {
            return Err("select the date format, because day and month could be in either order.".into());
        }
        Ok(Column::Date {
            least: self.first.clone(),
            most: self.last.clone(),
            clamp: true,
            from: self.from(),
            written: self.date_form,
            time_zone: Some(self.time_zone.clone()).filter(|zone| !zone.is_empty()),
            time: self.has_time,
            open_ended: self.is_open_ended,
            missing: self.missing_codes(),
        })
    }

    fn number_column(&self) -> Result<Column, String> {
        let whole_number = |text: &str| {
            text.parse::<i64>().map_err(|_| format!("{text:?} is not a whole number. Enter a value such as 110."))
        };
        let least = whole_number(&self.least)?;
        let most = whole_number(&self.most)?;
        if least > most {
            return Err("the minimum must not be greater than the maximum.".into());
        }
        let decimals = self.decimals.parse().ok().filter(|decimals| *decimals <= MAX_DECIMALS);
        Ok(Column::Integer {
            least,
            most,
            decimals: decimals.ok_or_else(|| format!("enter 0 to {MAX_DECIMALS} decimal places."))?,
            clamp: true,
            from: self.from(),
            written: self.number_form,
            missing: self.missing_codes(),
        })
    }

    fn text_column(&self) -> Result<Column, String> {
        let choices = parse_choices(&self.choices);
        if choices.is_empty() {
            return Err("enter the allowed values, one per line, or leave the column out.".into());
        }
        Ok(Column::Text { other: find_other_choice(&choices), choices, from: self.from() })
    }

    fn missing_codes(&self) -> Vec<String> {
        parse_choices(&self.missing.replace(';', "\n"))
    }
}

/// Parses the value of a [`FormatOption`]. The empty value means that the description specifies no format.
fn parse_format<F: DeserializeOwned>(value: String) -> Option<F> {
    serde_json::from_value(value.into()).ok()
}

fn format_options<F: Copy + PartialEq + Serialize>(
    formats: &[F],
    selected: Option<F>,
    label: fn(F) -> &'static str,
) -> Vec<FormatOption> {
    let option = |format: &F| FormatOption {
        value: serde_json::json!(format).as_str().unwrap_or_default().to_owned(),
        label: label(*format),
        is_selected: selected == Some(*format),
    };
    formats.iter().map(option).collect()
}
