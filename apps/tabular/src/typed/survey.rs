//! Decides a column's type and format from all of its values, for jobs and queries alike.

mod disguises;
mod numbers;
mod presumption;
mod times;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

pub(crate) use self::{
    disguises::{CodeCensus, is_placeholder_word, missing_code},
    presumption::{Content, Numbers, max_odd_values},
};
use self::{numbers::NumberSurvey, times::TimeSurvey};
use super::{
    cell::{Absence, Cell, Number, is_word, read_boolean, read_time},
    choice::{ChosenType, ColumnChoice, Flag},
    error::{QuestionKind, column_choice},
    report::{NormalisationKind as Code, Normalisations},
    schema::{SchemaColumn, Unit},
    value_type::ValueType,
};
use crate::{
    KeyShape, Setting,
    guess::topics::suggests_keys,
    key::ShapeCensus,
    values::{WrittenDay, is_missing_word},
    wording::pluralise,
};

/// A column with numbers or dates and at most this many distinct words is never taken for text without a question.
const FEW_WORDS: usize = 3;
/// Number of varied text values after which a column with hardly any numbers or dates is no longer parsed.
const CERTAIN_TEXTS: u64 = 10_000;
/// The length of the example that a question gives.
const MAX_SHAPE_CHARS: usize = 24;

/// The position of a value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) part: usize,
    pub(super) line: u64,
}

/// A number of values, and the place of the first.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Occurrences {
    pub(super) count: u64,
    place: Place,
}

impl Occurrences {
    pub(super) fn add_if(&mut self, occurs: bool, place: Place) {
        if occurs {
            if self.count == 0 {
                self.place = place;
            }
            self.count += 1;
        }
    }

    pub(super) fn first(self) -> Option<Place> {
        (self.count > 0).then_some(self.place)
    }
}

/// What is known about a column's type before its values are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Goal {
    #[default]
    Any,
    Numbers,
    Decimal,
    Times,
    Exactly(ValueType),
}

impl Goal {
    pub(super) fn exactly(self) -> Option<ValueType> {
        match self {
            Self::Exactly(kind) => Some(kind),
            _ => None,
        }
    }
}

/// A question that still lacks its column.
#[derive(Debug)]
pub(super) struct Doubt {
    pub(super) kind: QuestionKind,
    pub(super) place: Place,
    pub(super) explanation: String,
    pub(super) choices: Vec<(ColumnChoice, String)>,
}

impl Doubt {
    /// Creates a question whose only answer so far is to keep the column as text.
    pub(super) fn new(kind: QuestionKind, place: Place, explanation: impl Into<String>) -> Self {
        Self {
            kind,
            place,
            explanation: explanation.into(),
            choices: vec![(ValueType::Text.into(), "Keep the column as text.".to_owned())],
        }
    }

    /// Adds an answer before the last one.
    fn or(mut self, choice: impl Into<ColumnChoice>, meaning: impl Into<String>) -> Self {
        let at = self.choices.len().saturating_sub(1);
        self.choices.insert(at, (choice.into(), meaning.into()));
        self
    }

    fn only(mut self, choice: impl Into<ColumnChoice>, meaning: &str) -> Self {
        self.choices = vec![(choice.into(), meaning.to_owned())];
        self
    }

    pub(super) fn swallowed_rows(place: Place) -> Self {
        let explanation = "A quotation mark starts a value whose lines look like rows of the table. If the mark is \
                           part of the text, those rows would be lost.";
        Self::new(QuestionKind::SwallowedRows, place, explanation)
            .only(Flag::Quoted, "The lines belong to one value.")
            .or(Flag::Unquoted, "Read all quotation marks in the file as ordinary characters.")
    }

    /// `empty` is the number of rows without a value in the column.
    pub(super) fn unlabelled_totals(place: Place, empty: u64) -> Self {
        let explanation = "The last row has no value in this column, and another of its values is the sum of those \
                           above it. If it is a row of totals, a job would count the other rows twice.";
        Self::new(QuestionKind::Totals, place, explanation)
            .only(Flag::DropEmpty, &format!("Leave out every row without a value in this column ({empty} now)."))
            .or(Flag::KeepTotals, "Keep the row as data.")
    }

    /// Asks whether `count` values that are `code` are missing.
    fn placeholder(place: Place, code: &str, count: u64) -> Self {
        let values = pluralise(count, "value is", "values are");
        let explanation = format!("{values} {code}, which is often a code for a missing value.");
        let choice = |kind: &str| format!("{kind}:{code}").parse::<ColumnChoice>().unwrap_or_default();
        Self::new(QuestionKind::Placeholder, place, explanation)
            .only(choice("keep"), "It is a real value.")
            .or(choice("missing"), "Read it as missing.")
    }

    fn misfit(place: Place, kind: impl std::fmt::Display) -> Self {
        let explanation = format!("The value does not fit the type {kind}.");
        Self::new(QuestionKind::Misfit, place, explanation)
    }
}

/// The outcome for a column.
#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) kind: ValueType,
    pub(super) reading: ColumnChoice,
    pub(super) unit: Option<Unit>,
    pub(super) missing: u64,
    pub(super) normalisations: Normalisations,
    /// A question about values that can be stored, but may mean something else.
    pub(super) doubt: Option<Doubt>,
}

impl Verdict {
    /// Records a question, unless the column already raises one.
    fn ask(&mut self, doubt: Option<Doubt>) {
        self.doubt = self.doubt.take().or(doubt);
    }
}

/// What the survey has made of a value.
pub(crate) enum Parsed {
    Missing,
    /// The number with a decimal point and with a decimal comma, and the date that it can stand for.
    Number([Option<Number>; 2], Option<WrittenDay>),
    /// The date with the day first, the month first and the year first.
    Date([Option<WrittenDay>; 3]),
    Other,
}

/// The kind of values that a column mostly has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    Booleans,
    Codes,
    Text,
    Times,
    Numbers,
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(super) goal: Goal,
    pub(super) reading: ColumnChoice,
    agreed: Option<(ValueType, Option<Unit>)>,
    pub(super) nulls: u64,
    /// The place of the last null or marker for one.
    last_null: Option<Place>,
    declared: u64,
    null_markers: u64,
    missing_words: u64,
    /// The number of values such as `NA` that a text column keeps.
    kept_words: u64,
    /// The number of values that are missing in no type of column.
    filled: u64,
    booleans: u64,
    /// Boxed, because most columns of a wide table need at most one of them.
    numbers: Option<Box<NumberSurvey>>,
    times: Option<Box<TimeSurvey>>,
    /// The values that are neither numbers nor dates, or that do not fit a goal other than those.
    others: Occurrences,
    /// The hashes of the first distinct `others`.
    distinct_others: Vec<u64>,
    /// The number of `others` that resemble a number or date.
    lookalikes: Occurrences,
    /// The first of them, with 9 for each digit and A for each letter.
    lookalike_shape: String,
    /// Whether the agreed type is text only because the column has been empty.
    was_untyped: bool,
    has_other_nonwords: bool,
    is_certainly_text: bool,
    pub(super) trimmed: u64,
    pub(super) recomposed: u64,
    pub(super) line_breaks: u64,
    pub(super) formula_errors: u64,
    /// The number of values that a merged cell covers.
    pub(super) hidden: u64,
    /// The cells that have a value which cannot be read.
    pub(super) unreadable: Occurrences,
    pub(super) totals: Occurrences,
    pub(super) subtotals: Occurrences,
    /// The numbers in a workbook that have more digits than a spreadsheet keeps.
    pub(super) long_numbers: Occurrences,
    /// A sample of the values, if the column seems to hold IDs.
    pub(super) ids: Option<Box<ShapeCensus>>,
}

impl Survey {
    pub(super) fn new(name: &str, choice: &ColumnChoice, agreed: Option<&SchemaColumn>) -> Self {
        let mut reading = agreed.map(|agreed| agreed.reading.clone()).unwrap_or_default();
        let kind = agreed.filter(|agreed| !agreed.is_untyped).map(|agreed| agreed.kind);
        let implies_numbers = choice.number.is_some() || choice.has(Flag::AnyUnit);
        let implies_times = choice.date.is_some() || choice.first_year.is_some();
        let goal = match choice.kind {
            _ if choice.has(Flag::Removed) => Goal::Exactly(ValueType::Text),
            Some(ChosenType::Exactly(kind)) => Goal::Exactly(kind),
            Some(ChosenType::Decimal) => Goal::Decimal,
            None if choice.has(Flag::Verbatim) => Goal::Exactly(ValueType::Text),
            None if choice.has(Flag::Utc) => Goal::Exactly(ValueType::TimestampTz),
            None if implies_numbers && !kind.is_some_and(ValueType::is_number) => Goal::Numbers,
            None if implies_times && !kind.is_some_and(ValueType::is_time) => Goal::Times,
            None => kind.map_or(Goal::Any, Goal::Exactly),
        };
        if goal.exactly() != kind {
            reading.kind = None;
        }
        let reading = reading.merged(choice);
        let has_ids = suggests_keys(name) || reading.prefix.is_some() || reading.shape.is_some();
        Self {
            goal,
            ids: has_ids.then(Box::default),
            reading,
            agreed: agreed.map(|agreed| (agreed.kind, agreed.unit)),
            was_untyped: goal == Goal::Any && agreed.is_some(),
            ..Self::default()
        }
    }

    /// Returns whether neither a value nor the owner has decided the column's type.
    pub(super) fn is_untyped(&self) -> bool {
        self.goal == Goal::Any && self.filled == 0
    }

    pub(super) fn is_empty(&self) -> bool {
        let absent = self.declared + self.null_markers + self.missing_words;
        self.filled + absent + self.formula_errors + self.unreadable.count == 0
    }

    pub(super) fn add(&mut self, cell: Cell<'_>, place: Place) -> Parsed {
        let cell = cell.without_prefix(&self.reading);
        match (cell, cell.absence(&self.reading)) {
            (Cell::Null, _) => (self.nulls, self.last_null) = (self.nulls + 1, Some(place)),
            (_, Some(Absence::Declared)) => self.declared += 1,
            (_, Some(Absence::Marker)) => (self.null_markers, self.last_null) = (self.null_markers + 1, Some(place)),
            (_, Some(Absence::Word)) => {
                self.missing_words += 1;
                self.kept_words += u64::from(cell.text().is_some_and(is_missing_word));
            }
            (_, None) => {
                self.filled += 1;
                if let Some((ids, id)) = self.ids.as_mut().zip(cell.text()) {
                    ids.add(id);
                }
                self.kept_words += u64::from(matches!(cell, Cell::Typed(text) if is_missing_word(text)));
                if self.is_certainly_text {
                    self.add_lookalike(cell, place);
                } else if let Some(parsed) = self.add_typed(cell, place) {
                    return parsed;
                } else {
                    self.add_other(cell, place);
                }
                return Parsed::Other;
            }
        }
        Parsed::Missing
    }

    /// Adds a number that is stored without a conversion, which only needs to be examined for codes.
    pub(super) fn add_copied(&mut self, number: f64) {
        self.numbers.get_or_insert_default().add_copied(number);
    }

    /// Returns the shape that the column's IDs have when they are stored with the type `kind`.
    pub(super) fn shape(&self, kind: ValueType) -> Option<KeyShape> {
        let ids = self.ids.as_ref()?;
        match kind {
            ValueType::Text => ids.shape(|id| id),
            ValueType::Integer | ValueType::Int => ids.shape(|id| id.trim_end_matches(".0").trim_start_matches('0')),
            _ => None,
        }
    }

    /// Returns `None` unless the value is of a kind that the goal allows.
    fn add_typed(&mut self, cell: Cell<'_>, place: Place) -> Option<Parsed> {
        match self.goal {
            Goal::Any => {
                let parsed = self.add_number(cell, place).or_else(|| self.add_time(cell, place));
                self.booleans += u64::from(parsed.is_none() && cell.text().and_then(read_boolean).is_some());
                parsed
            }
            Goal::Numbers | Goal::Decimal => self.add_number(cell, place),
            Goal::Times => self.add_time(cell, place),
            Goal::Exactly(kind) if kind.is_number() => self.add_number(cell, place),
            Goal::Exactly(kind) if kind.is_time() => self.add_time(cell, place),
            Goal::Exactly(kind) => cell.convert(kind, &self.reading).map(|_| Parsed::Other),
        }
    }

    fn add_number(&mut self, cell: Cell<'_>, place: Place) -> Option<Parsed> {
        let readings = numbers::read(cell)?;
        let unit = self.agreed.and_then(|(_, unit)| unit);
        let numbers = self.numbers.get_or_insert_with(|| Box::new(NumberSurvey::new(unit)));
        numbers.add(cell, &readings, place, self.goal, &self.reading);
        let day = cell.text().filter(|_| self.goal == Goal::Any).and_then(|text| numbers.dates.add(text, place));
        Some(Parsed::Number(readings, day))
    }

    fn add_time(&mut self, cell: Cell<'_>, place: Place) -> Option<Parsed> {
        let text = cell.text().filter(|text| times::may_be_time(text))?;
        self.times.get_or_insert_default().add(text, place, self.goal, &self.reading).map(Parsed::Date)
    }

    fn add_other(&mut self, cell: Cell<'_>, place: Place) {
        self.others.add_if(true, place);
        self.add_lookalike(cell, place);
        self.has_other_nonwords = self.has_other_nonwords || !cell.text().is_some_and(is_word);
        if self.distinct_others.len() <= FEW_WORDS {
            let mut hasher = DefaultHasher::new();
            cell.text().hash(&mut hasher);
            let hash = hasher.finish();
            if !self.distinct_others.contains(&hash) {
                self.distinct_others.push(hash);
            }
        } else if self.goal == Goal::Any && self.others.count >= CERTAIN_TEXTS {
            self.is_certainly_text = (self.filled - self.others.count) * 100 < self.filled;
        }
    }

    fn add_lookalike(&mut self, cell: Cell<'_>, place: Place) {
        if let Some(text) = cell.text().filter(|text| is_lookalike(text)) {
            if self.lookalikes.count == 0 {
                let hide = |c: char| match c {
                    _ if c.is_numeric() => '9',
                    _ if c.is_alphabetic() => 'A',
                    _ => c,
                };
                self.lookalike_shape = text.chars().take(MAX_SHAPE_CHARS).map(hide).collect();
            }
            self.lookalikes.add_if(true, place);
        }
    }

    /// Returns the number of finite numbers, and of dates.
    fn typed(&self) -> (u64, u64) {
        (self.numbers.as_ref().map_or(0, |numbers| numbers.finite), self.times.as_ref().map_or(0, |times| times.count))
    }

    /// `excused` is the number of other values that do not speak against numbers or dates.
    fn family(&self, excused: u64) -> Family {
        let (numbers, times) = self.typed();
        let typed = numbers.max(times);
        // Where most values are numbers or dates, the others are mistakes or placeholders.
        let has_few_words = !self.has_other_nonwords && self.distinct_others.len() <= FEW_WORDS;
        let is_mostly_typed = (typed + excused) * 2 >= self.filled || has_few_words;
        match self.goal {
            Goal::Any if self.filled > 0 && self.booleans == self.filled => Family::Booleans,
            Goal::Any if times <= numbers && self.numbers.as_deref().is_some_and(NumberSurvey::are_codes) => {
                Family::Codes
            }
            Goal::Any if typed == 0 || self.is_certainly_text || !is_mostly_typed => Family::Text,
            Goal::Any if times > numbers => Family::Times,
            Goal::Times => Family::Times,
            Goal::Exactly(kind) if kind.is_time() => Family::Times,
            _ => Family::Numbers,
        }
    }

    /// Returns whether nearly all values resemble numbers or dates, whether or not they can be read.
    fn has_lookalikes(&self) -> bool {
        let (numbers, times) = self.typed();
        (self.lookalikes.count + numbers + times) * 10 >= self.filled * 9
    }

    pub(super) fn conclude(&self, name: &str) -> Result<Verdict, Doubt> {
        self.check_cells()?;
        let mut verdict = Verdict {
            kind: self.goal.exactly().unwrap_or(ValueType::Text),
            reading: self.reading.clone(),
            unit: self.agreed.and_then(|(_, unit)| unit),
            missing: self.nulls + self.declared + self.null_markers,
            normalisations: Normalisations::default(),
            doubt: None,
        };
        match self.family(0) {
            Family::Booleans => verdict.kind = ValueType::Boolean,
            Family::Codes => {
                let why = "kept as text, because the column seems to hold codes, such as numbers with leading zeros";
                verdict.normalisations.values(Code::KeptAsText, self.typed().0, why);
            }
            Family::Text if self.has_lookalikes() => {
                let rest = "kept as text despite resembling numbers or dates, so jobs will compare the column \
                            alphabetically. If that is wrong, export it in a form such as 1.50 or 2025-01-31";
                verdict.normalisations.values(Code::Lookalikes, self.lookalikes.count, rest);
                let explanation = format!(
                    "Values of the form {:?} resemble numbers or dates, but cannot be read as such, so jobs would \
                     compare them alphabetically. Numbers and dates need a form such as 1.50 or 2025-01-31.",
                    self.lookalike_shape
                );
                verdict
                    .ask(self.lookalikes.first().map(|place| Doubt::new(QuestionKind::Lookalikes, place, explanation)));
            }
            Family::Text => {}
            Family::Times => {
                self.check_others("dates", self.numbers.as_ref().and_then(|numbers| numbers.first))?;
                let times = self.times.as_deref().cloned().unwrap_or_default();
                times.conclude(self.goal, &mut verdict)?;
            }
            Family::Numbers => {
                self.check_others("numbers", self.times.as_ref().and_then(|times| times.first))?;
                if self.goal.exactly().is_none_or(ValueType::is_number) {
                    let numbers = self.numbers.as_deref().cloned().unwrap_or_else(|| NumberSurvey::new(verdict.unit));
                    numbers.conclude(name, self.goal, self.agreed.map(|(kind, _)| kind), &mut verdict)?;
                }
            }
        }
        if self.was_untyped && verdict.kind != ValueType::Text {
            let explanation =
                "The column was stored as text because it was empty, but its new values have another type.";
            let doubt = Doubt::new(QuestionKind::NoLongerEmpty, Place::default(), explanation);
            return Err(doubt.or(verdict.kind, "Change the type."));
        }
        self.report(name, &mut verdict);
        Ok(verdict)
    }

    /// Returns the number of nulls, if the value at `place` is the last of them.
    pub(super) fn nulls_until(&self, place: Place) -> Option<u64> {
        (self.last_null == Some(place)).then_some(self.nulls + self.null_markers)
    }

    /// Tests whether the value at `place` is the total of those above it in its part.
    pub(super) fn sum_at(&self, place: Place) -> Option<disguises::Sum> {
        self.numbers.as_ref()?.sum_at(place)
    }

    /// Returns the question about rows whose label in this column suggests totals.
    pub(super) fn doubt_about_totals(&self) -> Option<Doubt> {
        // A name such as `Colgate Total` raises no question unless the file has a row of totals too.
        if let Some(place) = self.subtotals.first()
            && self.reading.has(Flag::DropTotals)
            && !self.reading.has(Flag::KeepSubtotals)
        {
            let explanation =
                "The row's label ends with \"Total\". If it is a subtotal, a job would count its group twice.";
            let doubt = Doubt::new(QuestionKind::Totals, place, explanation);
            return Some(
                doubt
                    .only(Flag::DropSubtotals, "Leave out such rows.")
                    .or(Flag::KeepSubtotals, "Keep such rows as data."),
            );
        }
        let place = self.totals.first().filter(|_| !self.reading.has(Flag::KeepTotals))?;
        let explanation =
            "The row starts with a label such as \"Total\". If it sums up other rows, a job would count those twice.";
        let doubt = Doubt::new(QuestionKind::Totals, place, explanation);
        Some(doubt.only(Flag::DropTotals, "Leave out such rows.").or(Flag::KeepTotals, "Keep such rows as data."))
    }

    fn check_cells(&self) -> Result<(), Doubt> {
        if let Some(place) = self.long_numbers.first().filter(|_| self.reading.kind.is_none()) {
            let explanation = "The number has more than the 15 digits that a spreadsheet keeps. If it is an ID, its \
                               last digits can be wrong, unless the workbook stores it as text.";
            let doubt = Doubt::new(QuestionKind::ShortenedNumbers, place, explanation);
            return Err(doubt.or(ChosenType::Decimal, "Read the values as numbers."));
        }
        match self.unreadable.first().filter(|_| !self.reading.has(Flag::MissingWords)) {
            Some(place) => {
                let explanation = "The cell holds a date outside the calendar, or a formula without a stored result. \
                                   To compute formulas, open the workbook in a spreadsheet program and save it.";
                let doubt = Doubt::new(QuestionKind::UnreadableCells, place, explanation);
                Err(doubt.only(Flag::MissingWords, "Read such cells, and words among numbers or dates, as missing."))
            }
            None => Ok(()),
        }
    }

    /// Fails if any value is not one of the `expected` kind. `rival` is the first value of the other parsed kind.
    fn check_others(&self, expected: &str, rival: Option<Place>) -> Result<(), Doubt> {
        let Some(place) = self.others.first().into_iter().chain(rival).min() else {
            return Ok(());
        };
        let mut doubt = match self.goal.exactly() {
            Some(ValueType::Text) => {
                let doubt = Doubt::new(QuestionKind::Misfit, place, "The value is not valid UTF-8.");
                return Err(doubt.only(ValueType::Binary, "Keep the column as bytes."));
            }
            Some(kind) => Doubt::misfit(place, kind),
            None => {
                let explanation = format!("The column has {expected}, but this value is something else.");
                Doubt::new(QuestionKind::MixedValues, place, explanation)
            }
        };
        doubt.explanation += " To read one particular value as missing, use the choice missing:VALUE.";
        if !self.has_other_nonwords && rival.is_none() && !self.reading.has(Flag::MissingWords) {
            let meaning = format!("Read every value without a digit as missing ({} now).", self.others.count);
            doubt = doubt.or(Flag::MissingWords, meaning);
        }
        Err(doubt)
    }

    fn report(&self, name: &str, verdict: &mut Verdict) {
        let notes = &mut verdict.normalisations;
        if matches!(verdict.kind, ValueType::Text | ValueType::Binary) {
            let keep = column_choice(name, "keep-null");
            let rest = format!("read as missing (NULL or \\N without quotation marks). To keep them, use {keep}");
            notes.values(Code::MissingWords, self.null_markers, rest);
            notes.suggests(Code::MissingWords, Setting::Column);
            let declare = column_choice(name, "missing:WORD");
            let rest = format!("kept as text (words such as NA and None). To read a word as missing, use {declare}");
            notes.values(Code::KeptWords, self.kept_words, rest);
            notes.suggests(Code::KeptWords, Setting::Column);
            notes.values(Code::UnicodeForm, self.recomposed, "converted to the composed form of Unicode (NFC)");
            notes.values(Code::LineBreaks, self.line_breaks, "stored with \\n for each line break");
        } else {
            verdict.missing += self.missing_words;
            let words = if self.reading.has(Flag::MissingWords) { "words" } else { "words such as NA and NULL" };
            notes.values(
                Code::MissingWords,
                self.missing_words + self.null_markers,
                format_args!("read as missing ({words})"),
            );
        }
        notes.values(Code::DeclaredMissing, self.declared, "declared as missing");
        notes.values(Code::MergedCells, self.hidden, "hidden under a merged cell, and not stored");
        notes.values(Code::Padding, self.trimmed, "trimmed of surrounding spaces");
        let kept = "kept as data despite a label such as \"Total\"";
        notes.count(Code::Totals, self.totals.count + self.subtotals.count, "row", kept);
        let rounded = "longer than the 15 digits that a spreadsheet keeps, so the last digits can be wrong";
        notes.count(Code::Rounded, self.long_numbers.count, "number", rounded);
        let unreadable = self.formula_errors + self.unreadable.count;
        notes.count(
            Code::UnreadableCells,
            unreadable,
            "cell",
            "read as missing, because of a formula error or no readable value",
        );
    }
}

/// Returns whether text is a number or date in a notation that cannot be read, such as `CHF 1.50`, `70kg`, `02JAN2025`
/// or `2025-01-31 10:00 PST`. Codes such as `P17` and `12B` are neither.
fn is_lookalike(text: &str) -> bool {
    let is_number = |text| numbers::read(Cell::Written(text)).is_some();
    let is_unit = |text: &str| text.len() <= 3 && text.chars().all(char::is_alphabetic);
    let digits = text.trim_end_matches(char::is_alphabetic);
    let is_ordinal = ["st", "nd", "rd", "th"].iter().any(|ending| text.strip_prefix(digits) == Some(ending));
    let has_unit_after =
        (2..=4).contains(&(text.len() - digits.trim_end().len())) && !is_ordinal && is_number(digits.trim_end());
    let starts_typed = text.split_once(' ').is_some_and(|(first, rest)| {
        (is_unit(first) && is_number(rest)) || (first.contains(['-', '/', '.']) && read_time(first, None).is_ok())
    });
    let class = |byte: u8| match byte {
        b'0'..=b'9' => b'9',
        b'A'..=b'Z' | b'a'..=b'z' => b'A',
        other => other,
    };
    has_unit_after || starts_typed || text.bytes().take(7).map(class).eq(*b"99AAA99")
}
