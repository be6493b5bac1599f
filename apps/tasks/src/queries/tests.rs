use serde_json::{Value, json};

use super::*;
use crate::{
    data::tables::{TableState, TableVersion},
    parameters::{Parameter, ParameterText},
};

/// Each table has a budget of the same name. The budget `old` is in epsilon, and `claims` has a second description.
fn tables() -> AvailableTables {
    let describe = |(name, versions): (&str, u32)| {
        let data = json!({"table": {
            "data": format!("ada/{name}"), "budget": name, "person": {"column": "id", "kind": "id"}, "rows": "one",
            "columns": {"age": {"type": "integer", "least": 0, "most": 99}},
        }});
        let table = tabular::Table::from_document(&data).unwrap();
        let version = |number: u32| TableVersion {
            document: name.into(),
            digest: number.to_string(),
            data: data.clone(),
            table: table.clone(),
        };
        DescribedTable {
            name: name.into(),
            document: name.into(),
            owner: "ada".into(),
            time: None,
            state: TableState::Available,
            versions: (1..=versions).map(version).collect(),
            table,
        }
    };
    AvailableTables {
        all: [("claims", 2), ("patients", 1), ("old", 1)].map(describe).into(),
        rho_budgets: ["claims".into(), "patients".into()].into(),
        shapes: crate::data::key_shapes::SharedShapes::default(),
    }
}

fn compose(text: &str) -> Result<QueryDefinition, String> {
    tables().compose(Draft { text: text.into(), ..Draft::default() })
}

#[test]
fn analysis_charges_and_pins_only_the_tables_that_it_reads() {
    let both = compose("people in patients\nwith (claims.age 1) or (patients.age 2)").unwrap();
    assert_eq!(Vec::from_iter(both.amounts.keys()), ["claims", "patients"]);
    assert_eq!(json!(both.tables), json!({"claims": "2"}));
    let labelled = compose("people in patients\ncount people as \"With claims or old ones\"").unwrap();
    assert_eq!(Vec::from_iter(labelled.amounts.keys()), ["patients"]);
}

#[test]
fn table_on_a_budget_in_epsilon_is_refused_with_the_cure() {
    for text in ["people in old", "people in old and claims"] {
        assert!(compose(text).unwrap_err().contains("“old” of old has no unit. Replace the contract"));
    }
}

#[test]
fn sql_is_told_apart_from_the_query_language() {
    for text in ["select*from a", " -- why\nSELECT 1", "/**/With a AS (", "(SELECT 1)", "DROP TABLE a"] {
        assert!(is_sql(text), "{text}");
    }
    for text in ["", "people in a", "update is a with a.b 1", "select_2 is a", "let a be 1", "é"] {
        assert!(!is_sql(text), "{text}");
    }
}

#[test]
fn parameters_are_lines_or_json() {
    let parameters = parse_parameters("youngest=40..70\nward=heart,lungs").unwrap();
    assert_eq!(Vec::from_iter(parameters.keys()), ["youngest", "ward"]);
    assert_eq!(parse_parameters(&json!(parameters).to_string()), Ok(parameters));
    for invalid in ["a", "a=2..1", "a=1..2\na=1..2", r#"{"a": 1}"#] {
        assert!(parse_parameters(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn default_values_give_the_widest_ranges() {
    let text = "people in claims\nwith (claims.age $a to $b) or (claims.age $c or less) or claims.age below $d";
    let mut analysis = compose(text).unwrap();
    assert_eq!(analysis.describe_values(&analysis.default_values()), "");
    analysis.parameters = parse_parameters("a=1..9\nb=1..9\nc=1..9\nd=1..9").unwrap();
    assert_eq!(json!(analysis.default_values()), json!({"a": 1, "b": 9, "c": 9, "d": 9}));
}

#[test]
fn dry_run_yields_answer_or_actionable_error() {
    let tried = |response: Value| DryRun::from_response(Ok::<_, &String>(&response));
    let counts = json!({"by": [], "groups": [{"group": [], "people": 12}], "peopleWithin": 6, "smallestShown": 22});
    assert!(matches!(tried(counts), DryRun::Answer(_)));
    let refused = json!({"refused": {"line": 2, "text": "No table is called `x`.", "wayOut": "Write another."}});
    assert!(matches!(tried(refused), DryRun::Refused(QueryMistake { line: 2, .. })));
    assert!(matches!(tried(json!({"groups": 7})), DryRun::Missing(_)));
    assert!(matches!(DryRun::from_response(Err(&"Install it.")), DryRun::Missing(why) if why == "Install it."));
}

#[test]
fn out_of_range_values_are_rejected_with_range() {
    let years = Parameter::Integer { least: 40, most: 70 };
    assert_eq!(years.read_field(" 60 "), Ok(60.into()));
    assert_eq!(years.read_field("71").unwrap_err(), "“71” is not a whole number from 40 to 70");
    let days = Parameter::Date { least: "2025-01-01".into(), most: "2025-12-31".into() };
    assert_eq!(days.read_field("2025-02-28"), Ok("2025-02-28".into()));
    assert!(days.read_field("2025-02-30").is_err() && days.read_field("20250228").is_err());
}
