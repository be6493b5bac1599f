//! Writes a template as a query for the editor.

use tabular::{Column, Rows};
use workflows::analyses::AvailableTables;

use crate::questions::{
    catalog::DescribedTable,
    compose::{compose, suggest_title},
    parameters::{Choices, ColumnRef, row_date},
    selection::{FunnelStep, Selection},
    sql_names::{identifier, qualified, takes_sql},
    title::Title,
};

/// Returns the fields that open a template in the editor, or `None` if it starts from the form. `form` must come from
/// a template, because other settings of the form are not read.
pub(in crate::questions) fn in_editor(form: &Choices, tables: &AvailableTables) -> Option<Choices> {
    let selection = Selection::new(form, tables);
    let first = *selection.chosen.first().filter(|first| takes_sql(tables, first))?;
    let text = if let Some(step) = selection.steps.first() {
        next_step(step)?
    } else if let Some(amount) = selection.column("sum") {
        spend(amount, selection.column("by1")?)?
    } else if let Some(other) = tables.find(form.value("by1")) {
        overlap(&first.name, &other.name)
    } else if selection.grouping(1).is_some() {
        // The subset of SQL has no bands in powers of two.
        compose(form, tables).ok()?.text
    } else {
        format!("SELECT COUNT(DISTINCT person) AS people\nFROM {}", identifier(&first.name))
    };
    let mut fields = Title::with_query(&suggest_title(&selection), &text);
    fields.add("amount", form.value("amount"));
    Some(fields)
}

fn overlap(first: &str, other: &str) -> String {
    format!(
        "SELECT CASE WHEN person IN (SELECT person FROM {})
            THEN 'in {other}' ELSE 'not in {other}'
       END AS overlap,
       COUNT(DISTINCT person) AS people
FROM {}
GROUP BY 1",
        identifier(other),
        identifier(first)
    )
}

fn spend(amount: ColumnRef<'_>, segment: ColumnRef<'_>) -> Option<String> {
    let mut from = identifier(&segment.table.name);
    if amount.table.name != segment.table.name {
        // SQL would repeat each amount for every row of the other table.
        if segment.table.table.rows != Rows::One {
            return None;
        }
        from += &format!("\nJOIN {} USING (person)", identifier(&amount.table.name));
    }
    let group = qualified(segment);
    Some(format!(
        "SELECT {group},\n       SUM({}) AS total_{}\nFROM {from}\nGROUP BY {group}",
        qualified(amount),
        amount.name
    ))
}

fn next_step(step: &FunnelStep<'_>) -> Option<String> {
    let FunnelStep { least, most, .. } = step;
    let date = row_date(step.table)?;
    let start = format!("a.{}", identifier(&step.since));
    let end = format!("b.{}", identifier(date));
    let has_time = |table: &DescribedTable, name: &str| {
        matches!(table.table.columns.get(name), Some(Column::Date { time: true, .. }))
    };
    let order = if least == "0" && has_time(step.previous, &step.since) && has_time(step.table, date) {
        format!("\n      AND {end} >= {start}")
    } else {
        String::new()
    };
    let first = identifier(&step.previous.name);
    let next = identifier(&step.table.name);
    let outcome = if first == next { "returned" } else { "converted" };
    Some(format!(
        "WITH {outcome} AS (
  SELECT a.person FROM {first} a
  WHERE EXISTS (
    SELECT 1 FROM {next} b
    WHERE b.person = a.person{order}
      AND date_diff('day', {start}, {end})
          BETWEEN {least} AND {most}))
SELECT CASE WHEN person IN (SELECT person FROM {outcome})
            THEN 'yes' ELSE 'no' END AS {outcome},
       COUNT(DISTINCT person) AS people
FROM {first}
GROUP BY 1"
    ))
}

#[cfg(test)]
mod tests {
    use workflows::{analyses::is_sql, answers::Language};

    use super::*;
    use crate::questions::{parameters::sample_tables, templates::templates};

    fn queries(language: Language, names: &[&str]) -> Vec<String> {
        let tables = sample_tables(language, names);
        let forms = templates(&tables, None).into_iter().filter_map(|template| template.choices.ok());
        forms.filter_map(|form| Some(in_editor(&form, &tables)?.value("text").to_owned())).collect()
    }

    #[test]
    fn templates_start_from_sql_only_in_people_3() {
        let names = ["claims", "order", "patients"];
        assert!(queries(Language::People1, &names).is_empty() && queries(Language::People2, &names).is_empty());
        let texts = queries(Language::People3, &names);
        assert_eq!(texts.iter().map(|text| is_sql(text)).collect::<Vec<_>>(), [true, true, true, true, false]);
        assert!(texts[3].contains("FROM \"order\" b") && texts[3].contains("a.discharged, b.admitted"), "{texts:?}");
    }

    #[test]
    fn spend_avoids_a_join_that_multiplies_rows() {
        let mut tables = sample_tables(Language::People3, &["claims", "patients"]);
        tables.all[1].table.rows = Rows::Several(None);
        let form = Choices::new(&[
            ("table", "claims"),
            ("table", "patients"),
            ("by1", "patients.ward"),
            ("sum", "claims.amount"),
        ]);
        assert!(in_editor(&form, &tables).is_none());
    }
}
