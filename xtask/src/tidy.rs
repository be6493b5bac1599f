//! Enforces the project's own rules, which no other tool checks.

mod skips;

use std::collections::{BTreeMap, BTreeSet};

use crate::places::repository;
use crate::shell::output;
use crate::{Result, pages};

const MAX_LINES: usize = 800;
/// Paths that are not checked, because they contain recorded or third-party data.
const EXCLUDED: [&str; 3] = ["tests/conformance/", "tests/data/", "Cargo.lock"];
/// Strings that must not be committed: reminders, debugging aids and machine-specific paths.
const LEFTOVERS: [&str; 6] = [
    concat!("FIX", "ME"),
    concat!("todo", "!("),
    concat!("unimplemented", "!("),
    concat!("dbg", "!("),
    concat!("/ho", "me/"),
    concat!("/wo", "rk/"),
];
const SUGGESTED_COMMAND: &str = "only a front end names a command: say it in words, or state a hint (D239)";
/// The front ends, and the audit, whose report lists the commands that reproduce it.
const NAME_COMMANDS: [&str; 5] = ["apps/agent/", "apps/audit/", "apps/cli/", "apps/web-ui/", "crates/cgs/"];

/// Returns one line for each rule violation.
pub(crate) fn complaints() -> Result<Vec<String>> {
    let root = repository();
    let mut found = Vec::new();
    let mut tests = BTreeSet::new();
    let files: BTreeMap<String, String> = files(&[])?
        .into_iter()
        .map(|name| (std::fs::read_to_string(root.join(&name)).unwrap_or_default(), name))
        .map(|(text, name)| (name, text))
        .collect();
    for (name, text) in files.iter().filter(|(name, _)| is_checked(name)) {
        if name.ends_with(".rs") {
            check_length(name, text, &mut found);
            tests.extend(functions(text, "fn "));
        } else if name.ends_with(".py") {
            tests.extend(functions(text, "def "));
        }
        if is_library(name) {
            found.extend(suggested_commands(text).map(|line| format!("{name}:{line}: {SUGGESTED_COMMAND}")));
        }
        check_leftovers(name, text, &mut found);
        skips::check(name, text, &mut found);
    }
    found.extend(pages::complaints(&files, &tests));
    Ok(found)
}

/// Returns the files that match Git pathspecs, including untracked files that are not ignored. No pathspec means all.
pub(crate) fn files(pathspecs: &[&str]) -> Result<Vec<String>> {
    let root = repository();
    let names = output!("git -C {root} ls-files --cached --others --exclude-standard -- {pathspecs...}")?;
    Ok(names.lines().filter(|name| root.join(name).exists()).map(str::to_owned).collect())
}

fn is_checked(name: &str) -> bool {
    !EXCLUDED.iter().any(|other| name.starts_with(other) || name.ends_with(other))
}

fn check_length(name: &str, text: &str, found: &mut Vec<String>) {
    let lines = text.lines().count();
    if lines > MAX_LINES {
        found.push(format!("{name}: {lines} lines, more than {MAX_LINES}: it probably has two responsibilities"));
    }
}

fn check_leftovers(name: &str, text: &str, found: &mut Vec<String>) {
    for (number, line) in text.lines().enumerate() {
        for word in LEFTOVERS.iter().filter(|word| line.contains(**word)) {
            found.push(format!("{name}:{}: left over: {word}", number + 1));
        }
    }
}

fn is_library(name: &str) -> bool {
    let is_product = ["apps/", "crates/", "service/"].iter().any(|part| name.starts_with(part));
    let is_source = name.ends_with(".rs") && name.contains("/src/");
    is_product && is_source && !NAME_COMMANDS.iter().any(|part| name.starts_with(part))
}

/// Returns the numbers of the lines that suggest a command, apart from comments.
fn suggested_commands(text: &str) -> impl Iterator<Item = usize> {
    let suggests = |line: &str| line.contains("`cgs ") || line.contains("run: cgs ");
    let code = (1..).zip(text.lines()).filter(|(_, line)| !line.trim_start().starts_with("//"));
    code.filter(move |(_, line)| suggests(line)).map(|(number, _)| number)
}

/// Returns the names of all functions in a source file. `word` is the language's function keyword, such as `fn `.
fn functions(text: &str, word: &str) -> Vec<String> {
    let name = |line: &str| {
        let (_, rest) = line.split_once(word)?;
        let end = rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_')?;
        Some(rest.get(..end)?.to_owned())
    };
    text.lines().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::{functions, suggested_commands};

    #[test]
    fn commands_are_found_outside_comments() {
        let text = "/// See `cgs status`.\n\"Run `cgs status`.\"\nb\"cgs raft log\"\n\"To see it, run: cgs status\"\n";
        assert_eq!(suggested_commands(text).collect::<Vec<_>>(), [2, 4]);
    }

    #[test]
    fn function_names_are_extracted() {
        let text = "    #[test]\n    fn finds_it() {}\npub async fn other<T>(t: T) {\n// no function here\n";
        assert_eq!(functions(text, "fn "), ["finds_it", "other"]);
        assert_eq!(functions("def test_it(page: Page) -> None:\n", "def "), ["test_it"]);
    }
}
