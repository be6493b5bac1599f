//! Suggests corrections for misspelt names.

use strsim::damerau_levenshtein;
use text_diff::one_line;

/// Returns the name most similar to `word`, or `None` if no name is close enough. An exact match is never returned.
fn closest<'a>(word: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let typed = word.to_lowercase();
    let length = typed.chars().count();
    let distance = |name: &&str| damerau_levenshtein(&typed, &name.to_lowercase());
    let nearest = names.into_iter().filter(|name| *name != word).map(|name| (distance(&name), name)).min()?;
    let most = (length / 3).max(1);
    Some(nearest).filter(|(distance, _)| *distance <= most && *distance < length).map(|(_, name)| name)
}

/// Returns a "Did you mean …?" suffix for an error message, or an empty string if no name is similar.
pub fn did_you_mean<'a>(word: &str, names: impl IntoIterator<Item = &'a str>) -> String {
    closest(word, names).map(|name| format!(". Did you mean {}?", one_line(name))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closest_name_tolerates_small_typos() {
        let names = ["trial", "diabetes-2027", "x"];
        for (typed, meant) in [
            ("trail", Some("trial")),
            ("Trial", Some("trial")),
            ("diabetis-2072", Some("diabetes-2027")),
            ("model", None),
            ("y", None),
            ("trial", None),
        ] {
            assert_eq!(closest(typed, names), meant, "{typed}");
        }
        assert_eq!(did_you_mean("trail", names), ". Did you mean trial?");
    }
}
