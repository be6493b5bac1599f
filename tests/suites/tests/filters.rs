//! Checks the filters in `.config/nextest.toml`.

use suites::repository;

/// A renamed test would otherwise silently leave the merge gate, or stop using the shipped binaries.
#[test]
fn filters_name_existing_tests() {
    let read = |file: &str| std::fs::read_to_string(repository().join(file)).unwrap();
    let suites =
        ["main.rs", "packages.rs", "drill/mod.rs"].map(|file| read(&format!("tests/suites/tests/{file}"))).concat();
    let command_line = read("crates/cgs/tests/command_line/main.rs");
    let settings = read(".config/nextest.toml");
    let filters: Vec<_> = settings.lines().filter_map(|line| line.split_once(" & test(/")).collect();
    assert!(!filters.is_empty());
    for (binary, pattern) in filters {
        let source = if binary.ends_with("command_line)") { &command_line } else { &suites };
        for name in
            pattern.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|name| !name.is_empty())
        {
            assert!(source.contains(&format!("mod {name};")) || source.contains(&format!(" {name}: Run")), "{name}");
        }
    }
}
