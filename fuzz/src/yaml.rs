//! Fuzz target for the YAML reader, which parses contracts written by other members.

use deployment::yaml;
use serde_json::Value;

/// The YAML reader's documented limit on nesting depth.
const MAX_NESTING: usize = 128;
const MAX_VALUES: usize = 250_000;

/// Parses the input as YAML with `yaml::check`, `yaml::read` and `yaml::read_as_strings`.
///
/// # Panics
/// Panics if a parsed value exceeds the reader's limits, or if the three functions disagree about whether the document
/// is a scalar or a collection.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let is_structured = yaml::check(&text);
    for value in [yaml::read(&text), yaml::read_as_strings(&text)].iter().flatten() {
        assert!(height(value) <= MAX_NESTING, "{} levels", height(value));
        assert!(count(value) <= MAX_VALUES, "{} values", count(value));
        if let Ok(is_structured) = is_structured {
            assert_eq!(is_structured, height(value) > 0);
        }
    }
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    let items = value.as_array().into_iter().flatten();
    items.chain(value.as_object().into_iter().flat_map(|members| members.values()))
}

/// Returns the nesting depth of arrays and objects in `value`.
fn height(value: &Value) -> usize {
    usize::from(value.is_array() || value.is_object()) + children(value).map(height).max().unwrap_or(0)
}

fn count(value: &Value) -> usize {
    1 + children(value).map(count).sum::<usize>()
}
