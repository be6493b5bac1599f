//! What the builder's form currently selects, with defaults filled in. The form's fields and the analysis text are both
//! derived from this selection, so they cannot disagree.

use tabular::Column;
use workflows::{analyses::AvailableTables, answers::Language};

use super::{
    catalog::DescribedTable,
    parameters::{Choices, ColumnRef, EACH, MAX_STEPS, SelectOption, date_columns, row_date},
};

/// The default for the number of groups in which one person can count.
const DEFAULT_MOST_GROUPS: u64 = 3;

const DEFAULT_WINDOW_DAYS: u64 = 30;

pub(super) struct Selection<'a> {
    pub(super) choices: &'a Choices,
    pub(super) tables: &'a AvailableTables,
    pub(super) language: Language,
    /// The tables whose people are counted.
    pub(super) chosen: Vec<&'a DescribedTable>,
    /// The steps of a funnel that follow the first table.
    pub(super) steps: Vec<FunnelStep<'a>>,
    /// The columns of the chosen tables and of the steps.
    pub(super) columns: Vec<ColumnRef<'a>>,
}

/// A funnel step, which a person reaches by having a row within a window of days.
pub(super) struct FunnelStep<'a> {
    /// The suffix of the step's form fields.
    pub(super) number: usize,
    pub(super) table: &'a DescribedTable,
    pub(super) previous: &'a DescribedTable,
    pub(super) least: String,
    pub(super) most: String,
    /// `any` or `first`: which of the previous step's rows open a window.
    pub(super) after: String,
    /// The previous step's date column from which the window is measured.
    pub(super) since: String,
}

/// A `by` line for a column.
pub(super) struct ColumnGrouping<'a> {
    pub(super) column: ColumnRef<'a>,
    /// The keyword before the column, or empty if the table has one row per person.
    pub(super) pick: String,
    pub(super) scale: Scale,
}

/// How a column's values are divided into groups.
pub(super) enum Scale {
    /// The language has only one way for this column.
    Fixed,
    Period(String),
    /// Bands of equal width. A total has no maximum, so its last band is open and starts at `top`.
    Bands {
        width: String,
        top: Option<String>,
    },
    PowersOfTwo,
}

impl<'a> Selection<'a> {
    pub(super) fn new(choices: &'a Choices, tables: &'a AvailableTables) -> Self {
        let is_chosen = |table: &&DescribedTable| choices.has("table", &table.name);
        let chosen: Vec<&DescribedTable> = tables.all.iter().filter(is_chosen).collect();
        let steps = chosen.first().map(|first| steps(choices, tables, first)).unwrap_or_default();
        let mut read = chosen.clone();
        for step in &steps {
            if read.iter().all(|table| table.name != step.table.name) {
                read.push(step.table);
            }
        }
        Self { choices, tables, language: tables.language_for(&chosen), columns: ColumnRef::all(&read), chosen, steps }
    }

    /// Returns the column that is selected in a drop-down list.
    pub(super) fn column(&self, field: &str) -> Option<ColumnRef<'a>> {
        ColumnRef::find(&self.columns, self.choices.value(field))
    }

    /// Returns the number of `by` lines that the form offers.
    pub(super) fn max_groupings(&self) -> usize {
        match self.language {
            Language::People1 => 2,
            Language::People2 | Language::People3 => 4,
        }
    }

    /// Returns whether a person must be in every chosen table.
    pub(super) fn needs_all(&self) -> bool {
        self.choices.value("join") != "or" || self.chosen.len() < 2
    }

    /// Returns the tables by whose presence people can be grouped. A table that contains every counted person is left
    /// out.
    pub(super) fn presence_tables(&self) -> Vec<&'a DescribedTable> {
        let is_possible = |table: &&DescribedTable| {
            let is_required = self.needs_all() && self.chosen.iter().any(|chosen| chosen.name == table.name);
            !is_required && self.chosen.iter().all(|chosen| self.tables.can_join(chosen, table))
        };
        self.tables.all.iter().filter(is_possible).collect()
    }

    /// Returns the grouping with the given field suffix, or `None` unless a column is selected for it.
    pub(super) fn grouping(&self, number: usize) -> Option<ColumnGrouping<'a>> {
        let column = self.column(&format!("by{number}"))?;
        let pick = self.choices.one_of(&format!("pick{number}"), &column.picks(self.language));
        Some(self.scaled(column, pick, self.choices, number))
    }

    /// Returns the default grouping of a column in which each person belongs to one group.
    pub(super) fn single_grouping(&self, column: ColumnRef<'a>) -> ColumnGrouping<'a> {
        let mut picks = column.picks(self.language).into_iter().map(|pick| pick.value);
        let pick = picks.find(|pick| pick != EACH).unwrap_or_default();
        self.scaled(column, pick, &Choices::default(), 0)
    }

    fn scaled(&self, column: ColumnRef<'a>, pick: String, choices: &Choices, number: usize) -> ColumnGrouping<'a> {
        let field = |name: &str| format!("{name}{number}");
        let wants_powers = self.language != Language::People1 && !choices.value(&field("powers")).is_empty();
        let periods = column.periods(self.language);
        let scale = match column.column {
            Column::Integer { .. } if wants_powers => Scale::PowersOfTwo,
            Column::Integer { most, .. } => Scale::Bands {
                width: choices.value_or(&field("each"), column.usual_width()),
                top: (pick == "total").then(|| choices.value_or(&field("top"), most)),
            },
            _ if periods.is_empty() => Scale::Fixed,
            _ => Scale::Period(choices.one_of(&field("period"), &periods)),
        };
        ColumnGrouping { column, pick, scale }
    }

    /// Returns the number of groups in which one person can count.
    pub(super) fn most_groups(&self) -> String {
        self.choices.value_or("most_groups", DEFAULT_MOST_GROUPS)
    }
}

/// Returns the options for which rows of the previous step open a window, starting with the default.
pub(super) fn window_openers() -> [SelectOption; 2] {
    [SelectOption::new("any", "any row"), SelectOption::new("first", "the first row")]
}

/// Returns the date columns from which a window can be measured, starting with the default.
pub(super) fn window_starts(table: &DescribedTable) -> Vec<SelectOption> {
    let mut dates = date_columns(table);
    dates.sort_by_key(|name| Some(*name) != row_date(table));
    let option = |name: &str| SelectOption::new(name, format!("{}.{name}", table.name));
    dates.into_iter().map(option).collect()
}

fn steps<'a>(choices: &Choices, tables: &'a AvailableTables, first: &'a DescribedTable) -> Vec<FunnelStep<'a>> {
    let mut steps: Vec<FunnelStep<'a>> = Vec::new();
    for number in 1..=MAX_STEPS {
        let field = |name: &str| format!("{name}{number}");
        let Some(table) = tables.find(choices.value(&field("then"))) else {
            break;
        };
        let previous = steps.last().map_or(first, |step| step.table);
        steps.push(FunnelStep {
            number,
            table,
            previous,
            // On day 0, a row of the same table would match itself.
            least: choices.value_or(&field("least"), u8::from(table.name == previous.name)),
            most: choices.value_or(&field("days"), DEFAULT_WINDOW_DAYS),
            after: choices.one_of(&field("after"), &window_openers()),
            since: choices.one_of(&field("since"), &window_starts(previous)),
        });
    }
    steps
}
