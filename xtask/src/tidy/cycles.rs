//! Rejects import cycles between the files of a product crate. [`circles`] defines what counts as a cycle.

use std::collections::BTreeMap;

use crate::counts::{circles, is_test_code};
use crate::places::LAYERS;

/// Returns one message per cycle. `files` maps paths from the repository root to file contents.
pub(super) fn complaints(files: &BTreeMap<String, String>) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<String, String>> = BTreeMap::new();
    for (path, text) in files {
        if let Some((directory, file)) = split_source_path(path) {
            let sources = crates.entry(directory).or_default();
            sources.insert(file.to_owned(), text.clone());
        }
    }
    let mut messages = Vec::new();
    for (directory, sources) in &crates {
        for cycle in circles::find(sources) {
            messages.push(format!(
                "{directory}/src: import cycle between {}. Move the shared items to their own module, or pass a \
                 value in",
                cycle.join(", ")
            ));
        }
    }
    messages
}

/// Splits the path of a product source file into its crate directory and its path below `src`.
fn split_source_path(path: &str) -> Option<(&str, &str)> {
    let (directory, file) = path.split_once("/src/")?;
    let (layer, _) = directory.split_once('/')?;
    let is_product = LAYERS.contains(&layer) && file.ends_with(".rs") && !file.split('/').any(is_test_code);
    is_product.then_some((directory, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the cycle check's messages for a crate in which the files `first` and `second` import from the modules
    /// `b` and `a` respectively.
    fn check_pair(first: &str, second: &str) -> Vec<String> {
        complaints(&BTreeMap::from([
            (first.to_owned(), "pub struct A(crate::b::B);".to_owned()),
            (second.to_owned(), "pub struct B(crate::a::A);".to_owned()),
        ]))
    }

    #[test]
    fn cycle_is_reported_with_its_crate_and_files() {
        let messages = check_pair("service/node/src/a.rs", "service/node/src/b.rs");
        assert_eq!(messages.len(), 1);
        assert!(messages[0].starts_with("service/node/src: import cycle between a.rs, b.rs."));
    }

    #[test]
    fn files_of_different_crates_form_no_cycle() {
        assert!(check_pair("service/node/src/a.rs", "crates/kv/src/b.rs").is_empty());
    }

    #[test]
    fn tests_and_tools_are_not_checked() {
        for path in [
            "crates/kv/src/tests/a.rs",
            "crates/kv/src/state/tests.rs",
            "tests/suites/src/a.rs",
            "xtask/src/a.rs",
        ] {
            assert_eq!(split_source_path(path), None, "{path}");
        }
    }
}
