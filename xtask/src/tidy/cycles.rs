//! Rejects import cycles between the files of a product crate. [`circles`] defines what counts as a cycle.

use std::collections::BTreeMap;
use std::path::Path;

use super::circles;
use crate::line_count::is_test_code;
use crate::places::LAYERS;

/// A cycle that has not been broken yet: its crate's directory, and the modules that it is confined to.
type KnownCycle = (&'static str, &'static [&'static str]);

/// Do not add to this list. An entry must be removed once its cycle is gone.
const KNOWN_CYCLES: &[KnownCycle] = &[
    ("apps/tabular", &["description", "key", "values"]),
    ("crates/client", &["custody_head", "endpoint", "same_copy"]),
    ("service/node", &["api/node", "api/routes"]),
    ("service/node", &["execute/service", "execute/signed"]),
];

/// Returns one message per new cycle, and one per obsolete exception. `files` maps paths from the repository root to
/// file contents.
pub(super) fn complaints(files: &BTreeMap<String, String>) -> Vec<String> {
    complaints_except(files, KNOWN_CYCLES)
}

fn complaints_except(files: &BTreeMap<String, String>, known: &[KnownCycle]) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<String, String>> = BTreeMap::new();
    for (path, text) in files {
        if let Some((directory, file)) = split_source_path(path) {
            let sources = crates.entry(directory).or_default();
            sources.insert(file.to_owned(), text.clone());
        }
    }
    let mut messages = Vec::new();
    let mut unmatched = known.to_vec();
    for (directory, sources) in &crates {
        for cycle in circles::find(sources) {
            let covers = |(home, modules): &KnownCycle| {
                home == directory && cycle.iter().all(|file| is_in_modules(file, modules))
            };
            if let Some(index) = unmatched.iter().position(covers) {
                unmatched.remove(index);
                continue;
            }
            messages.push(format!(
                "{directory}/src: import cycle between {}. Move the shared items to their own module, or pass a \
                 value in",
                cycle.join(", ")
            ));
        }
    }
    messages.extend(unmatched.iter().map(|(directory, modules)| {
        format!(
            "{directory}/src: there is no longer an import cycle confined to {}. Remove its entry from \
             xtask/src/tidy/cycles.rs",
            modules.join(", ")
        )
    }));
    messages
}

/// Returns whether a file defines one of `modules`, or one of their descendants.
fn is_in_modules(file: &str, modules: &[&str]) -> bool {
    let module = Path::new(file).with_extension("");
    modules.iter().any(|parent| module.starts_with(parent))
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
    fn check_pair(first: &str, second: &str, known: &[KnownCycle]) -> Vec<String> {
        let files = BTreeMap::from([
            (first.to_owned(), "pub struct A(crate::b::B);".to_owned()),
            (second.to_owned(), "pub struct B(crate::a::A);".to_owned()),
        ]);
        complaints_except(&files, known)
    }

    #[test]
    fn cycle_is_reported_with_its_crate_and_files() {
        let messages = check_pair("service/node/src/a.rs", "service/node/src/b.rs", &[]);
        assert_eq!(messages.len(), 1);
        assert!(messages[0].starts_with("service/node/src: import cycle between a.rs, b.rs."));
    }

    #[test]
    fn files_of_different_crates_form_no_cycle() {
        assert!(check_pair("service/node/src/a.rs", "crates/kv/src/b.rs", &[]).is_empty());
    }

    #[test]
    fn exception_covers_only_its_crate_and_modules() {
        let check = |known| check_pair("crates/kv/src/a.rs", "crates/kv/src/b.rs", &[known]);
        assert!(check(("crates/kv", &["a", "b"])).is_empty());
        let others: [KnownCycle; 2] = [("crates/kv", &["a", "c"]), ("crates/net", &["a", "b"])];
        for other in others {
            let messages = check(other);
            assert_eq!(messages.len(), 2, "{messages:?}");
            assert!(messages[0].contains("import cycle between a.rs, b.rs"));
            assert!(messages[1].contains("Remove its entry"));
        }
    }

    #[test]
    fn tests_and_tools_are_not_checked() {
        for path in
            ["crates/kv/src/tests/a.rs", "crates/kv/src/state/tests.rs", "tests/suites/src/a.rs", "xtask/src/a.rs"]
        {
            assert_eq!(split_source_path(path), None, "{path}");
        }
    }
}
