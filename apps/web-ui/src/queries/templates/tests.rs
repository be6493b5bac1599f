use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use tasks::{data::tables::TableState, queries::Draft};

use super::*;

/// Returns tables for tests, which share one budget in rho.
pub(in crate::queries) fn sample_tables(names: &[&str]) -> AvailableTables {
    let day = json!({"type": "date", "least": "2025-01-01", "most": "2025-12-31"});
    let described = |name: &&str| {
        let (rows, columns) = match *name {
            "patients" => (
                json!("one"),
                json!({"ward": {"type": "text", "choices": ["heart", "lungs or heart", "not known"]},
                       "age": {"type": "integer", "least": 0, "most": 99},
                       "hba1c": {"type": "integer", "least": 0, "most": 20, "decimals": 1}}),
            ),
            "claims" => (
                json!({"several": "day"}),
                json!({"day": day, "amount": {"type": "integer", "least": 0, "most": 5000},
                       "kind": {"type": "text", "choices": ["drug", "device"]}}),
            ),
            _ => (json!({"several": "admitted"}), json!({"admitted": day, "discharged": day})),
        };
        let kind = if *name == "calls" { "phone" } else { "email" };
        let table = json!({
            "data": format!("ada/{name}"), "budget": "privacy", "person": {"column": "person", "kind": kind},
            "rows": rows, "columns": columns,
        });
        ((*name).to_owned(), table)
    };
    available(names.iter().map(described).collect())
}

fn available(descriptions: BTreeMap<String, Value>) -> AvailableTables {
    let described = |(name, table): (String, Value)| DescribedTable {
        document: format!("trial.{name}"),
        name,
        owner: "m".into(),
        time: None,
        state: TableState::Available,
        table: serde_json::from_value(table).unwrap(),
        versions: Vec::new(),
    };
    AvailableTables {
        all: descriptions.into_iter().map(described).collect(),
        rho_budgets: ["privacy".into()].into(),
        shapes: tasks::data::key_shapes::SharedShapes::default(),
    }
}

/// Gives the first table a column named `person`, with which the templates cannot use SQL.
fn without_sql(mut tables: AvailableTables) -> AvailableTables {
    let day = json!({"type": "date", "least": "2025-01-01", "most": "2025-12-31"});
    tables.all[0].table.columns.insert("person".into(), serde_json::from_value(day).unwrap());
    tables
}

/// Returns each template's name with its title and text, or with the reason why it has none.
fn outcomes(tables: &AvailableTables) -> Vec<String> {
    let outcome = |template: QueryTemplate| match template.choices {
        Ok(fields) => format!("{}: {}\n{}", template.name, Title::new(&fields).heading(), fields.value("text")),
        Err(why) => format!("{}: {why}", template.name),
    };
    templates(tables, None).into_iter().map(outcome).collect()
}

/// `packages/sql/tests/test_templates.py` checks that the translator and the query engine accept the same file.
#[test]
fn templates_are_the_recorded_queries() {
    #[derive(Deserialize)]
    struct Case {
        tables: BTreeMap<String, Value>,
        queries: Vec<String>,
    }
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/query-templates.json");
    let cases: Vec<Case> = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    let mut differences = Vec::new();
    for case in cases {
        let tables = available(case.tables);
        let offered = templates(&tables, None).into_iter().filter_map(|template| template.choices.ok());
        let all = offered.chain([count(&tables, &tables.all[0])]);
        let queries: Vec<String> = all.map(|fields| fields.value("text").to_owned()).collect();
        if queries != case.queries {
            differences.push(queries);
        }
    }
    assert!(differences.is_empty(), "{}", json!(differences));
}

#[test]
fn templates_follow_from_descriptions_and_propose_no_bound() {
    assert_eq!(
        outcomes(&without_sql(sample_tables(&["calls", "claims", "patients", "stays"]))),
        [
            "Overlap: Overlap of patients with claims\npeople in patients\nby claims",
            "Conversion: Conversion from stays to claims\npeople in stays\n\
             then claims 0 to 30 days after any stays.admitted",
            "Spend by segment: Total hba1c in patients by ward\npeople in patients\nby patients.ward\n\
             sum patients.hba1c 0 to 20",
            "Readmission: Readmission to calls within 30 days\npeople in calls\n\
             then calls 1 to 30 days after any calls.discharged",
            "Distribution of totals: Distribution of claims.amount per person\npeople in claims\n\
             by total claims.amount in powers of two",
        ]
    );
}

#[test]
fn conversion_leads_from_an_admission_to_claims() {
    let mut tables = sample_tables(&["claims", "patients"]);
    let day = json!({"type": "date", "least": "2025-01-01", "most": "2025-12-31"});
    tables.all[1].table.columns.insert("admitted".into(), serde_json::from_value(day).unwrap());
    assert!(outcomes(&tables).iter().any(|said| said.starts_with("Conversion: Conversion from patients to claims")));
}

#[test]
fn unavailable_templates_come_last_and_say_why() {
    let totals = outcomes(&without_sql(sample_tables(&["claims", "stays"])));
    assert!(totals[4].starts_with("Spend by segment: It needs SQL"), "{totals:?}");

    let mut tables = without_sql(sample_tables(&["calls", "patients"]));
    assert!(outcomes(&tables)[2].starts_with("Overlap: No two tables can be joined."));
    tables.all[0].state = TableState::Paused;
    let alone = outcomes(&tables);
    assert!(alone[0].ends_with("by patients.ward\nsum patients.hba1c 0 to 20"), "{alone:?}");
    assert_eq!(alone[1], "Overlap: It needs two tables.");
}

#[test]
fn spend_avoids_a_join_that_multiplies_rows() {
    let mut tables = sample_tables(&["claims", "patients"]);
    tables.all[0].table.columns.retain(|name, _| name != "kind");
    tables.all[1].table.columns.retain(|name, _| name == "ward");
    assert!(outcomes(&tables).iter().any(|said| said.contains("JOIN claims USING (person)")));
    tables.all[1].table.rows = Rows::Several(None);
    assert!(outcomes(&tables).iter().any(|said| said.starts_with("Spend by segment: It needs a column of categories")));
}

fn draft(text: &str) -> Draft<'static> {
    Draft { text: text.into(), ..Draft::default() }
}

#[test]
fn analysis_has_a_default_charge() {
    let text = "people in patients and claims";
    let tables = sample_tables(&["patients", "claims", "stays"]);
    let expected = json!({
        "title": "Analysis of claims and patients", "language": "people_3", "text": text,
        "smallestGroup": 10, "amounts": {"privacy": 20},
    });
    assert_eq!(json!(tables.compose(draft(text)).unwrap()), expected);
    let why = tables.compose(Draft { amount: "0", ..draft(text) }).unwrap_err();
    assert!(why.contains("The privacy budget for each answer"), "{why}");
}

#[test]
fn typed_text_charges_only_its_tables_in_rho() {
    let mut tables = sample_tables(&["patients", "claims"]);
    tables.all[1].table.budget = "older".into();
    let analysis = tables.compose(draft("people in claims\ncount claims, up to 5")).unwrap();
    assert_eq!(json!(analysis.amounts), json!({"privacy": 20}));
    let why = tables.compose(draft("people in patients\ncount claims, up to 5")).unwrap_err();
    assert!(why.contains("“older” of patients has no unit"), "{why}");
    let why = tables.compose(draft("people in patient")).unwrap_err();
    assert!(why.contains("tables, which are claims and patients"), "{why}");
}
