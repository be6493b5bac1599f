//! Collects statistics on a column's values in bounded memory.

use std::collections::BTreeMap;

use super::{
    choices::{ChoiceProposal, Words},
    dates::DateStatistics,
    key::KeyShapes,
    numbers::NumberStatistics,
    topics, vocabulary,
};
use crate::{
    Column, MIN_PEOPLE, NumberForm, Reason, TableWarning,
    description::{can_be_choice, find_other_choice},
    repeats::Repeats,
    tally::{PersonHash, Tally},
    typed::{Content, Numbers, Parsed, Survey, is_placeholder_word, max_odd_values},
    values::{NULL_MARKERS, WrittenDay, is_digits, is_missing, lower_case},
    warning::LeftOut,
};

/// Maximum number of distinct values, across all columns, that are remembered in order to detect repeats.
const MAX_REMEMBERED_VALUES: usize = 1_000_000;
/// Maximum number of distinct strings for which people are counted, per column and across all columns.
const MAX_WORDS_PER_COLUMN: usize = 5000;
const MAX_WORDS_TOTAL: usize = 200_000;
/// The lengths of whole numbers that can be recognised as codes without the help of the column's name.
const CODE_DIGITS: std::ops::RangeInclusive<usize> = 5..=10;
/// Minimum number of digits for numbers to be considered possible IDs. Ages and most amounts are shorter.
const MIN_ID_DIGITS: usize = 4;
/// Maximum number of distinct placeholders in a column. Further spellings count as ordinary values.
const MAX_PLACEHOLDERS: usize = 16;
/// Number of other words after which a column in which they are the majority is no longer searched for placeholders.
const CERTAIN_WORDS: u64 = 1000;

/// What is known about a column apart from its values.
pub(super) struct SourceColumn<'a> {
    /// The column's header in the file.
    pub(super) header: &'a str,
    /// The column's name in the description.
    pub(super) name: &'a str,
    /// The format that the rest of the file suggests for numbers such as `1.234`.
    pub(super) number_form: Option<NumberForm>,
    /// The current year, against which two-digit years are judged.
    pub(super) this_year: i64,
}

impl SourceColumn<'_> {
    /// Returns the `from` field of the column's description.
    pub(super) fn from(&self) -> Option<String> {
        (self.header != self.name).then(|| self.header.to_owned())
    }
}

#[derive(Debug)]
pub(super) struct ColumnStatistics {
    survey: Survey,
    filled: u64,
    /// Number of this column's values that come from rows with a person identifier.
    counted: u64,
    /// Length of the shortest value, in bytes.
    shortest: usize,
    /// For each distinct string that could be listed as a choice in the table description, a tally of its rows and
    /// people. `None` once there are more than `most_words` such strings.
    words: Option<Words>,
    most_words: usize,
    /// The words such as `NA`, which are values in a text column, but say nothing about the column's type.
    missing_words: Words,
    /// The distinct people with any value in this column. The next field holds the distinct people whose value cannot
    /// be listed as a choice. Counting stops once `words` is `None`.
    people: Repeats,
    unlistable_people: Repeats,
    /// The words and dates that stand for a missing value, and whether the survey has found each unreadable.
    placeholders: BTreeMap<String, (Tally, bool)>,
    /// The number of values that are neither numbers, dates nor placeholders.
    strays: u64,
    dates: DateStatistics,
    numbers: NumberStatistics,
    /// How many values are written like each kind of person identifier.
    pub(super) shapes: KeyShapes,
    repeats: Repeats,
}

impl ColumnStatistics {
    /// Creates empty statistics for a column. The memory limit is divided among the file's `columns`.
    pub(super) fn new(columns: usize) -> Self {
        let repeats = Repeats::new(MAX_REMEMBERED_VALUES / columns.max(100));
        Self {
            survey: Survey::default(),
            filled: 0,
            counted: 0,
            shortest: usize::MAX,
            words: Some(Words::default()),
            most_words: MAX_WORDS_PER_COLUMN.min(MAX_WORDS_TOTAL / columns.max(1)),
            missing_words: Words::default(),
            people: repeats.clone(),
            unlistable_people: repeats.clone(),
            placeholders: BTreeMap::new(),
            strays: 0,
            dates: DateStatistics::default(),
            numbers: NumberStatistics::default(),
            shapes: KeyShapes::default(),
            repeats,
        }
    }

    /// Adds a trimmed value and the person that its row identifies. A value without a person is used only to infer the
    /// column's type.
    pub(super) fn add(&mut self, text: &str, person: Option<PersonHash>) {
        self.add_typed(text, person);
        if is_missing(text) {
            if let Some(person) = person.filter(|_| !text.is_empty() && !NULL_MARKERS.contains(&text)) {
                self.missing_words.entry(text.to_owned()).or_default().add(person);
            }
            return;
        }
        self.filled += 1;
        self.counted += u64::from(person.is_some());
        self.shortest = self.shortest.min(text.len());
        self.shapes.add(text);
        if !self.repeats.is_found {
            self.repeats.add(lower_case(text));
        }
        self.count(text, person);
    }

    fn add_typed(&mut self, text: &str, person: Option<PersonHash>) {
        let days = match self.survey.add_text(text) {
            Parsed::Missing => {
                if !is_missing(text) {
                    self.add_placeholder(text, false, person);
                }
                return;
            }
            Parsed::Number(numbers, day) => {
                self.numbers.add(&numbers, person);
                [day, None]
            }
            Parsed::Date([day_first, month_first, year_first]) => {
                [day_first.or(month_first), year_first.filter(|day| !day.has_century)]
            }
            Parsed::Other => {
                let is_text = self.strays > CERTAIN_WORDS.max(self.filled / 2);
                let is_added = !is_text && is_placeholder_word(text) && self.add_placeholder(text, true, person);
                self.strays += u64::from(!is_added);
                return;
            }
        };
        if !(days[0].is_some_and(WrittenDay::is_placeholder) && self.add_placeholder(text, false, person)) {
            self.dates.add(days, person);
        }
    }

    /// Returns whether there is room for the placeholder.
    fn add_placeholder(&mut self, text: &str, is_unreadable: bool, person: Option<PersonHash>) -> bool {
        let has_room = self.placeholders.len() < MAX_PLACEHOLDERS || self.placeholders.contains_key(text);
        let is_added = has_room && can_be_choice(text);
        if let Some(person) = person.filter(|_| is_added) {
            self.placeholders.entry(text.to_owned()).or_insert((Tally::default(), is_unreadable)).0.add(person);
        }
        is_added
    }

    /// Returns what the survey presumes, if the description can list the placeholders and hold the values.
    pub(super) fn content(&self, name: &str) -> Content {
        let rare = self.placeholders.values().filter(|(tally, is_word)| *is_word && tally.people() < MIN_PEOPLE);
        match self.survey.presume(name, self.strays + rare.map(|(tally, _)| tally.values).sum::<u64>()) {
            Content::Numbers(_) if self.numbers.unfit > max_odd_values(self.filled) => Content::Text,
            content => content,
        }
    }

    fn count(&mut self, text: &str, person: Option<PersonHash>) {
        let Some(words) = &mut self.words else { return };
        if let Some(person) = person {
            self.people.add(person);
        }
        let tally = match words.get_mut(text) {
            Some(tally) => tally,
            None if !can_be_choice(text) => {
                if let Some(person) = person {
                    self.unlistable_people.add(person);
                }
                return;
            }
            None => words.entry(text.to_owned()).or_default(),
        };
        if let Some(person) = person {
            tally.add(person);
        }
        if words.len() > self.most_words {
            self.words = None;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.filled == 0
    }

    /// Returns whether any value occurs in more than one row.
    pub(super) fn repeats(&self) -> bool {
        self.repeats.is_found
    }

    /// Returns whether the column is a flag, meaning that its rows share at most two distinct values, such as yes and
    /// no.
    pub(super) fn is_flag(&self) -> bool {
        !self.is_varied() && self.words.as_ref().is_some_and(|words| words.len() <= 2)
    }

    pub(super) fn has_booleans(&self) -> bool {
        matches!(self.content(""), Content::Booleans)
    }

    /// Returns whether the column has many distinct values, either in absolute terms or relative to the number of rows.
    pub(super) fn is_varied(&self) -> bool {
        let different = self.words.as_ref().map(Words::len);
        different.is_none_or(|different| different > MIN_PEOPLE || different as u64 * 2 > self.filled)
    }

    /// Returns whether the values could be IDs: many distinct strings, or many distinct long numbers.
    pub(super) fn resembles_ids(&self, name: &str) -> bool {
        self.is_varied()
            && match self.content(name) {
                Content::Numbers(numbers) => numbers.forms.is_empty() && self.shortest >= MIN_ID_DIGITS,
                content => !matches!(content, Content::Dates { .. }),
            }
    }

    /// Returns whether the column holds many distinct integers, of any length, that are not dates.
    pub(super) fn has_varied_whole_numbers(&self, name: &str) -> bool {
        self.is_varied() && matches!(self.content(name), Content::Numbers(numbers) if numbers.forms.is_empty())
    }

    /// Returns the proposed column description, and warnings about values that it may misinterpret.
    pub(super) fn propose(&self, source: &SourceColumn<'_>) -> (Result<Column, LeftOut>, Vec<TableWarning>) {
        let column = source.header.to_owned();
        let common = self.placeholders.iter().filter(|(_, (tally, _))| tally.people() >= MIN_PEOPLE);
        let missing = common.map(|(text, _)| text.clone()).collect();
        let as_codes = |column| (self.propose_choices(source), Some(TableWarning::Codes { column }));
        let (proposal, doubt) = match self.content(source.name) {
            _ if self.is_empty() => (Err(LeftOut::Empty), None),
            Content::Booleans | Content::Text => (self.propose_choices(source), None),
            Content::Unreadable => (self.propose_choices(source).or(Err(LeftOut::Unreadable)), None),
            Content::Dates { form, is_ambiguous } => {
                let doubt = is_ambiguous.then_some(TableWarning::Ambiguous { column, why: Reason::DayTwoWays });
                (self.dates.propose(form, source, missing), doubt)
            }
            Content::Numbers(_) if topics::suggests_codes(source.name) => as_codes(column),
            Content::Numbers(numbers) if self.has_numeric_ids(&numbers, source.name) => (Err(LeftOut::Ids), None),
            Content::Numbers(Numbers { dates: Some((form, true)), .. }) => {
                (self.dates.propose(Some(form), source, missing), None)
            }
            Content::Numbers(Numbers { dates: None, .. }) if self.resembles_codes(source.name) => as_codes(column),
            Content::Numbers(numbers) => {
                let (proposal, mut doubts) = self.numbers.propose(&numbers, source, missing);
                doubts.extend(numbers.dates.map(|_| TableWarning::MaybeDates { column }));
                return (proposal, doubts);
            }
        };
        (proposal, Vec::from_iter(doubt))
    }

    /// Returns the choices that the column could have as a text column, whichever type is proposed for it.
    pub(super) fn common_values(&self) -> Vec<String> {
        let Some(mut words) = self.words.clone() else { return Vec::new() };
        // `NA` is missing among booleans.
        if !self.has_booleans() {
            words.extend(self.missing_words.clone());
        }
        ChoiceProposal::new(&words).choices()
    }

    fn has_numeric_ids(&self, numbers: &Numbers, name: &str) -> bool {
        let are_long = self.shortest >= MIN_ID_DIGITS && vocabulary::suggests_ids(name);
        numbers.forms.is_empty() && (are_long || topics::suggests_numeric_ids(name))
    }

    /// Returns whether a number column's values look like codes: a few long numbers that recur and are not round.
    fn resembles_codes(&self, name: &str) -> bool {
        let Some(words) = self.words.as_ref().filter(|_| !vocabulary::suggests_quantity(name)) else {
            return false;
        };
        let is_long = |word: &String| CODE_DIGITS.contains(&word.len()) && is_digits(word);
        let round = words.keys().filter(|word| word.ends_with('0')).count();
        (words.len() * MIN_PEOPLE) as u64 <= self.filled && words.keys().all(is_long) && round * 2 < words.len()
    }

    fn propose_choices(&self, source: &SourceColumn<'_>) -> Result<Column, LeftOut> {
        let proposal = ChoiceProposal::new(self.words.as_ref().ok_or(LeftOut::TooManyTexts)?);
        let mut rare_people = self.unlistable_people.clone();
        for person in proposal.rare.iter().flat_map(Tally::remembered) {
            rare_people.add(person);
        }
        // Omit a column of mostly rare values from the description, because a column of personal names would otherwise
        // publish its few common names as choices. People are counted as well as rows, because a few people can account
        // for most rows.
        let is_mostly_rare = proposal.listed_values() * 2 < self.counted
            && rare_people.distinct_count() * 2 > self.people.distinct_count();
        if proposal.listed_values() == 0 || is_mostly_rare {
            return Err(LeftOut::RareWords);
        }
        let choices = self.common_values();
        let other = find_other_choice(&choices);
        Ok(Column::Text { choices, other, from: source.from() })
    }
}
