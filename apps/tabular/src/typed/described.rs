//! The questions about a table for queries, and the changes to its description that answer them (D247).

use super::{
    choice::{ChosenType, ColumnChoice, Flag},
    error::{Question, QuestionKind},
    known_shapes::KnownShapes,
    survey::CodeCensus,
    value_type::ValueType,
};
use crate::{
    Column, ConversionSummary, JoinKey, KeyShape, MAX_ROW_LIMIT, PersonKind, Removal, Table, guess::step,
    wording::pluralise,
};

/// The share of a column's sum that its range can change without a question.
const MAX_CAPPED_SHARE: f64 = 0.01;

/// What a conversion has found in one column that could make a figure wrong.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    codes: CodeCensus,
    pub(crate) nonzero: u64,
    /// The sum of the numbers, and what the range takes from it.
    signed: (f64, f64),
    /// The same for their magnitudes, because changes at both ends can cancel out in the column but not in a group.
    absolute: (f64, f64),
    extremes: (f64, f64),
}

impl Doubts {
    #[expect(clippy::cast_precision_loss, reason = "a description's bounds are below 2^53")]
    pub(crate) fn add(&mut self, number: f64, has_symbol: bool, (least, most): (i64, i64)) {
        self.codes.add(number, has_symbol);
        let cut = number - number.min(most as f64).max(least as f64);
        self.nonzero += u64::from(number != 0.0);
        self.signed = (self.signed.0 + number, self.signed.1 + cut);
        self.absolute = (self.absolute.0 + number.abs(), self.absolute.1 + cut.abs());
        self.extremes = (self.extremes.0.min(number), self.extremes.1.max(number));
    }

    /// Returns the first question about the column `name` that its owner has not answered.
    pub(crate) fn question(
        &self,
        table: &Table,
        name: &str,
        has_mixed_units: bool,
        is_shifted: bool,
    ) -> Option<Question> {
        let column = table.columns.get(name)?;
        let answers = table.answers.get(name).cloned().unwrap_or_default();
        let ask = |kind, explanation: &str, choices: &[(&str, &str)]| {
            Some(ask(kind, column.header(name), explanation, choices))
        };
        if let Some(doubt) = self.codes.doubt(&answers.kept) {
            return Some(Question { choices: doubt.choices, ..ask(doubt.kind, &doubt.explanation, &[])? });
        }
        // `max` ignores the NaN of 0 / 0.
        let share = [self.signed, self.absolute].map(|(sum, cut)| (cut / sum).abs()).into_iter().fold(0.0, f64::max);
        match column {
            Column::Integer { .. } if has_mixed_units && !answers.has(Flag::AnyUnit) => ask(
                QuestionKind::Units,
                "The numbers have different currency symbols or percent signs, and are not converted.",
                &[("any-unit", "Remove all symbols, and keep the numbers as written.")],
            ),
            Column::Integer { least, most, .. } if share > MAX_CAPPED_SHARE && !answers.has(Flag::Capped) => {
                let percent = if share > 1.0 { "more than 100".to_owned() } else { format!("{:.0}", 100.0 * share) };
                let low = step(self.extremes.0.floor() as i64);
                let low = if low == 0 { *least } else { low.min(*least) };
                let high = step(self.extremes.1.ceil() as i64).max(*most);
                ask(
                    QuestionKind::Range,
                    &format!("Capping the values to the range {least} to {most} would change their sum by {percent}%."),
                    &[
                        (
                            &format!("range:{low}..{high}"),
                            "Publish this range, which reveals the size of the largest value.",
                        ),
                        ("capped", "Cap the values, now and in later files."),
                    ],
                )
            }
            Column::Date { time_zone, .. } if is_shifted && (answers.zone.is_none() || answers.zone != *time_zone) => {
                ask(
                    QuestionKind::TimeZone,
                    "The times have UTC offsets, and seem to belong to other days than in the column's time zone. State the \
                 zone in which they were recorded, as in zone:Europe/Berlin.",
                    &[(&format!("zone:{}", time_zone.as_deref().unwrap_or("UTC")), "Count the days in this zone.")],
                )
            }
            _ => None,
        }
    }

    /// Returns the question about the `rows` whose ID has leading zeros.
    pub(crate) fn about_zeros(table: &Table, rows: u64) -> Option<Question> {
        let who = pluralise(rows, "row has", "rows have");
        let explanation = format!("{who} an ID with leading zeros, so 0123 would not match 123 in another table.");
        let choices = [
            ("integer", "Remove the zeros. Every owner whose IDs have them must choose this."),
            ("text", "Keep the zeros. Every owner's IDs must have as many, and keep them."),
        ];
        let confirmed = table.answers.get(&table.person.column).and_then(|answers| answers.shape.as_ref());
        let is_open = rows > 0 && table.id_type().is_none() && confirmed.is_none_or(KeyShape::is_any);
        is_open.then(|| ask(QuestionKind::LeadingZeros, table.person.header(), &explanation, &choices))
    }

    /// Returns the question about the `people` with more rows than the limit, of whom the busiest has `most`.
    pub(crate) fn about_rows(table: &Table, people: u64, most: u32) -> Option<Question> {
        let limit = table.row_limit();
        let is_answered = table.answers.get(&table.person.column).is_some_and(|answers| answers.has(Flag::Capped));
        let who = pluralise(people, "person has", "people have");
        let explanation = format!("{who} more than {limit} rows, and queries would ignore the later ones.");
        let raised = format!("rows:{}", step(most.into()));
        let raising = (most <= MAX_ROW_LIMIT)
            .then_some((raised.as_str(), "Publish this limit, which reveals roughly the most rows that a person has."));
        let choices: Vec<_> =
            raising.into_iter().chain([("capped", "Ignore those rows, now and in later files.")]).collect();
        (people > 0 && !is_answered).then(|| ask(QuestionKind::RowLimit, table.person.header(), &explanation, &choices))
    }
}

fn ask(kind: QuestionKind, column: &str, explanation: &str, choices: &[(&str, &str)]) -> Question {
    let choices = choices.iter().filter_map(|(choice, meaning)| Some((choice.parse().ok()?, (*meaning).to_owned())));
    Question {
        kind,
        column: column.to_owned(),
        part: None,
        line: 0,
        explanation: explanation.to_owned(),
        choices: choices.collect(),
    }
}

impl Table {
    /// Returns the type that the owner has chosen for the IDs of people.
    fn id_type(&self) -> Option<ChosenType> {
        self.answers.get(&self.person.column)?.kind
    }

    /// Returns the rules by which the person column is read. Unlike a matching rule, the answer `integer` only says how
    /// this owner writes its IDs, so other tables need not agree on it.
    pub(crate) fn key_in_files(&self) -> JoinKey {
        let mut key = self.person.key();
        if self.id_type() == Some(ChosenType::Exactly(ValueType::Integer)) {
            key.matching.leading_zeros = Removal::Remove;
        }
        key
    }

    /// Returns the text that is removed from before the number in each ID.
    pub(crate) fn id_prefix(&self) -> Option<&str> {
        self.answers.get(&self.person.column)?.prefix.as_deref()
    }

    /// Returns the shape that the other parties see of the IDs in the file with this `report`.
    pub fn shared_shape<'a>(&self, report: &'a ConversionSummary) -> Option<&'a KeyShape> {
        report.shape.as_ref().filter(|shape| self.shape_refusal().is_none() && !shape.is_any())
    }

    /// Returns the choice that keeps the shape of the IDs private, if the owner has made it.
    pub fn shape_refusal(&self) -> Option<ColumnChoice> {
        self.answers.get(&self.person.column)?.has(Flag::NoShape).then(|| Flag::NoShape.into())
    }

    /// Adds to a file's `report` the question about IDs that would not match the `known` ones.
    pub fn compare_shape(&self, known: &KnownShapes, report: &mut ConversionSummary) {
        let answers = self.answers.get(&self.person.column).cloned().unwrap_or_default();
        let shape = report.shape.as_ref();
        if let Some(question) = shape.and_then(|own| known.question(self.person.header(), own, &answers)) {
            // This question has the answer that suits the other table.
            report.questions.retain(|question| question.kind != QuestionKind::LeadingZeros);
            report.questions.push(question);
        }
    }

    /// Applies a choice to the column with this name or header. Returns `None` if there is no such column, and
    /// otherwise whether the whole choice suits it. The caller must [check](Self::check) the description afterwards.
    pub fn apply(&mut self, named: &str, choice: &ColumnChoice) -> Option<bool> {
        let is_named = |name: &str, header: &str| name == named || header.eq_ignore_ascii_case(named);
        // Whatever the column takes is moved out of `rest`.
        let mut rest = choice.clone();
        let mut answers = ColumnChoice::default();
        let mut take = |flag| {
            if rest.has(flag) {
                rest.remove(flag);
                answers = std::mem::take(&mut answers).merged(&flag.into());
            }
        };
        let name = if is_named(&self.person.column, self.person.header()) {
            take(Flag::Capped);
            take(Flag::NoShape);
            rest.remove(Flag::Person);
            let has_ids = self.person.key().kind == PersonKind::Id;
            answers.kind = rest.kind.take_if(|kind| has_ids && kind.suits_ids());
            answers.prefix = rest.prefix.take_if(|_| has_ids);
            answers.shape = rest.shape.take();
            self.most_rows = rest.row_limit.take().or(self.most_rows);
            self.person.column.clone()
        } else if choice.has(Flag::Removed) {
            return self.remove_column(named).then_some(true);
        } else {
            let (name, column) = self.columns.iter_mut().find(|(name, column)| is_named(name, column.header(name)))?;
            let codes = match column {
                Column::Integer { least, most, written, missing, .. } => {
                    take(Flag::Capped);
                    take(Flag::AnyUnit);
                    (*least, *most) = rest.range.take().unwrap_or((*least, *most));
                    *written = rest.number.take().or(*written);
                    Some(missing)
                }
                Column::Date { written, time_zone, missing, .. } => {
                    *written = rest.date.take().or(*written);
                    answers.zone = rest.zone.take();
                    *time_zone = answers.zone.clone().or(time_zone.take());
                    Some(missing)
                }
                Column::Text { .. } => None,
            };
            if let Some(codes) = codes {
                answers.kept = std::mem::take(&mut rest.kept);
                codes.retain(|code| !answers.kept.contains(code));
                rest.missing.retain(|code| !codes.contains(code));
                codes.append(&mut rest.missing);
            }
            name.clone()
        };
        if !answers.is_empty() {
            let stored = self.answers.entry(name).or_default();
            *stored = std::mem::take(stored).merged(&answers);
        }
        Some(rest.is_empty())
    }
}

impl Column {
    /// Returns the codes of a proposed column that need no question. Whether a number stands for a missing value is for
    /// the owner to say.
    pub fn certain_missing_codes(&self) -> impl Iterator<Item = &str> {
        let has_numbers = matches!(self, Self::Integer { .. });
        self.missing_codes().iter().map(String::as_str).filter(move |code| !has_numbers || code.parse::<i64>().is_err())
    }
}
