//! The parameters of an analysis, which each question fills in.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::parameters::{self, Parameter};

/// Parses parameter definitions: either one `NAME=RANGE` on each line, or the JSON object of an analysis.
///
/// # Errors
/// Returns a user-facing message that identifies the invalid definition.
pub fn parse_parameters(typed: &str) -> Result<Map<String, Value>, String> {
    if typed.trim_start().starts_with(['{', '[']) {
        return parse_json(typed);
    }
    let lines = typed.lines().filter(|line| !line.trim().is_empty());
    let mut parameters = Map::new();
    for line in lines {
        let parsed = parameters::parse_parameters(&[line.to_owned()]).map_err(|why| text_diff::sentence(&why))?;
        for (name, parameter) in parsed {
            if parameters.insert(name.clone(), json!(parameter)).is_some() {
                return Err(format!("The parameter {name} is declared more than once."));
            }
        }
    }
    Ok(parameters)
}

fn parse_json(typed: &str) -> Result<Map<String, Value>, String> {
    const EXAMPLE: &str = r#"{"youngest": {"type": "integer", "least": 40, "most": 70}}"#;
    match strict_input::json::from_storable_json(typed.as_bytes()) {
        Ok(Value::Object(parameters)) => {
            match parameters.iter().find(|(_, range)| Parameter::deserialize(*range).is_err()) {
                Some((name, _)) => Err(format!(
                    "The parameter {name} is not a range of whole numbers, a range of dates or a list of choices. For \
                     example, write {EXAMPLE}."
                )),
                None => Ok(parameters),
            }
        }
        Ok(_) => Err(format!("The parameters must be a JSON object, such as {EXAMPLE}.")),
        Err(why) => Err(format!("The parameters are not valid JSON: {why}.")),
    }
}
