//! The specification of a clean room: the data of a contract that Azure's tools can deploy.
//!
//! Fields are checked and completed in the order in which the launcher of the clean room writes them, since their text
//! is part of what is measured.

mod shapes;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::yaml;

/// The members by which a specification is recognised.
const LISTS: [&str; 4] = ["identities", "datasources", "datasinks", "applications"];

/// A specification with all optional fields filled in.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Specification {
    pub(crate) identities: Vec<Value>,
    pub(crate) datasources: Vec<Value>,
    pub(crate) datasinks: Vec<Value>,
    pub(crate) applications: Vec<Value>,
    /// Network access; null without any.
    pub(crate) network: Value,
}

/// Why the data of a contract are no specification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unusable {
    /// The data are something else: prose, or terms of another kind.
    Other,
    /// The data are meant as a specification, and have a mistake.
    Mistake(String),
}

impl Unusable {
    /// Returns the error for a caller that needs a specification.
    pub(crate) fn explain(self) -> String {
        match self {
            Self::Other => {
                "the contract has no clean room specification (identities, datasources, datasinks and applications)"
                    .into()
            }
            Self::Mistake(why) => format!("the contract's clean room specification is invalid: {why}"),
        }
    }
}

impl Specification {
    /// Reads the data of a contract: a YAML document as text, or the same as JSON.
    pub(crate) fn read(data: &Value) -> Result<Self, Unusable> {
        let parsed;
        let document = match data {
            Value::String(text) => {
                let is_meant = LISTS.iter().all(|name| text.contains(name));
                parsed = yaml::read(text).map_err(|why| {
                    if is_meant {
                        Unusable::Mistake(why)
                    } else {
                        Unusable::Other
                    }
                })?;
                &parsed
            }
            other => other,
        };
        let Value::Object(members) = document else {
            return Err(Unusable::Other);
        };
        if !LISTS.iter().any(|name| members.contains_key(*name)) || !members.contains_key("applications") {
            return Err(Unusable::Other);
        }
        Self::of(document).map_err(Unusable::Mistake)
    }

    fn of(document: &Value) -> Result<Self, String> {
        let read = shapes::read("Specification", "", document)?;
        let specification: Self = serde_json::from_value(read).map_err(|why| why.to_string())?;
        specification.check_references()?;
        Ok(specification)
    }

    /// All places with data, those that are read first.
    pub(crate) fn access_points(&self) -> impl Iterator<Item = &Value> {
        self.datasources.iter().chain(&self.datasinks)
    }

    /// Returns an error if an application uses data that the specification lacks, or if a name occurs twice.
    fn check_references(&self) -> Result<(), String> {
        for (number, application) in self.applications.iter().enumerate() {
            for (kind, points) in [("datasources", &self.datasources), ("datasinks", &self.datasinks)] {
                let used = application
                    .get(kind)
                    .and_then(Value::as_object)
                    .into_iter()
                    .flat_map(Map::keys);
                for used in used {
                    if !points.iter().any(|point| name_of(point) == used) {
                        return Err(format!(
                            "applications[{number}].{kind} refers to {used:?}, which is not defined in {kind}"
                        ));
                    }
                }
            }
        }
        let mut names: Vec<&str> = self.access_points().map(name_of).collect();
        names.sort_unstable();
        let mut programs: Vec<&str> = self.applications.iter().map(name_of).collect();
        programs.sort_unstable();
        for (what, names) in [("data", names), ("application", programs)] {
            if let Some([twice, _]) = names.windows(2).find(|pair| pair.first() == pair.last()) {
                return Err(format!("the {what} name {twice:?} is used twice"));
            }
        }
        Ok(())
    }
}

/// The name of an access point, application or identity.
pub(crate) fn name_of(value: &Value) -> &str {
    value.get("name").and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::synthetic::{FULL_CONTRACT, SMALL_CONTRACT};

    #[test]
    fn a_specification_is_the_same_as_yaml_and_as_json() {
        let text = FULL_CONTRACT.to_owned();
        let as_text = Specification::read(&text.clone().into()).unwrap();
        let as_json = Specification::read(&yaml::read(&text).unwrap()).unwrap();
        assert_eq!(as_text.applications, as_json.applications);
        assert_eq!(
            as_text.applications[0]["runtimeSettings"]["resource"]["requests"]["cpu"].to_string(),
            "1.0"
        );
        assert_eq!(as_text.datasinks[0]["subdirectory"], "");
    }

    #[test]
    fn other_contracts_are_no_specifications() {
        for data in [
            json!("The parties agree."),
            json!({"purpose": "x"}),
            json!(null),
            json!({"sealed": "ab"}),
        ] {
            assert_eq!(Specification::read(&data).unwrap_err(), Unusable::Other, "{data}");
        }
    }

    #[test]
    fn mistakes_name_the_field() {
        let text = SMALL_CONTRACT.to_owned();
        for (old, new, says) in [
            (
                "cpu: 0.5",
                "cpu: much",
                "applications[0].runtimeSettings.resource.requests.cpu must be a number",
            ),
            (
                "startType: Auto",
                "startType: auto",
                "applications[0].startType must be one of Auto, Manual",
            ),
            (
                "name: hello\n    startType",
                "name: 7\n    startType",
                "applications[0].name must be a string",
            ),
            (
                "name: hello\n    startType",
                "name: 'a\"b'\n    startType",
                "applications[0].name contains a character",
            ),
            (
                "command: []",
                "command: [NO]",
                "applications[0].command[0] must be a string",
            ),
            (
                "command: []",
                "datasources: {x: /x}\n    command: []",
                "refers to \"x\", which is not defined in datasources",
            ),
            ("identities: []\n", "", "identities is missing"),
            (
                "startType: Auto",
                "startType: Auto\n    startType: Manual",
                "duplicate key",
            ),
        ] {
            assert!(text.contains(old), "{old}");
            let Unusable::Mistake(why) = Specification::read(&text.replacen(old, new, 1).into()).unwrap_err() else {
                panic!("{new} is not recognised")
            };
            assert!(why.contains(says), "{new}: {why}");
        }
    }
}
