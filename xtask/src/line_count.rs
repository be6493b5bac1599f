//! Counts the lines of a crate's product code, for the size of each binary's trusted computing base.

use std::path::Path;

use walkdir::{DirEntry, WalkDir};

use crate::Result;

/// Returns the number of lines in a crate's source files, including comments and blank lines. Tests are not counted,
/// and neither are modules that require a feature outside `features`.
pub(crate) fn lines_with_comments(package: &Path, features: &[String]) -> Result<usize> {
    let mut counts = Vec::new();
    let mut disabled = Vec::new();
    for entry in WalkDir::new(package.join("src")).into_iter().filter_entry(|entry| !is_test_code(entry)) {
        let file = entry?.into_path();
        if file.extension().is_none_or(|end| end != "rs") {
            continue;
        }
        let text = std::fs::read_to_string(&file)?;
        let children = if file.ends_with("lib.rs") || file.ends_with("main.rs") {
            package.join("src")
        } else {
            file.with_extension("")
        };
        disabled.extend(disabled_modules(&text, features).map(|name| children.join(name)));
        counts.push((file.with_extension(""), lines_before_tests(&text).count()));
    }
    counts.retain(|(module, _)| !disabled.iter().any(|parent| module.starts_with(parent)));
    Ok(counts.iter().map(|(_, lines)| lines).sum())
}

/// Returns the modules that a source file declares under `#[cfg(feature = "…")]` with a feature outside `features`.
fn disabled_modules<'a>(text: &'a str, features: &'a [String]) -> impl Iterator<Item = &'a str> {
    text.lines().zip(text.lines().skip(1)).filter_map(|(attribute, item)| {
        let feature = attribute.strip_prefix("#[cfg(feature = \"")?.strip_suffix("\")]")?;
        let (_, name) = item.strip_suffix(';')?.split_once("mod ")?;
        (!features.iter().any(|enabled| enabled == feature)).then_some(name)
    })
}

fn lines_before_tests(text: &str) -> impl Iterator<Item = &str> {
    text.lines().take_while(|line| !line.ends_with("mod tests {"))
}

/// Returns whether a file or directory contains only tests or their support code.
fn is_test_code(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    name == "tests" || name == "tests.rs" || name.starts_with("testing")
}

#[cfg(test)]
mod tests {
    #[test]
    fn tests_are_not_counted() {
        let text = "//! A file.\n\nfn f() {}\n#[cfg(test)]\nmod tests {\n    fn g() {}\n}\n";
        assert_eq!(super::lines_before_tests(text).count(), 4);
    }

    #[test]
    fn modules_behind_a_disabled_feature_are_found() {
        let text = "#[cfg(feature = \"a\")]\nmod on;\n#[cfg(feature = \"b\")]\npub mod off;\nmod always;\n";
        let features = ["a".to_owned()];
        assert_eq!(super::disabled_modules(text, &features).collect::<Vec<_>>(), ["off"]);
    }
}
