//! `cargo xtask test`: runs all tests, or the steps and tests that its arguments select.

use crate::Result;
use crate::report::Report;
use crate::selection::{Filter, Selection};
use crate::suites::SUITES;
use crate::test_run::{self, UNIT};

/// Runs the selected tests. Returns `true` if all pass.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let mut report = Report::default();
    if words == ["--no-run"] {
        test_run::prepare(&Selection::everything(), &mut report)?;
    } else {
        test_run::run(&parse(words)?, &mut report)?;
    }
    Ok(report.finish())
}

/// Parses the arguments of `cargo xtask test`.
pub(crate) fn parse(words: &[&str]) -> Result<Selection> {
    let mut steps = Vec::new();
    let mut names = Vec::new();
    let mut rest = words.iter().copied();
    while let Some(word) = rest.next() {
        match (word, word.strip_prefix("--only=")) {
            ("--only", _) => steps.push(validate_step(rest.next().unwrap_or_default())?),
            (_, Some(step)) => steps.push(validate_step(step)?),
            (other, _) if other.starts_with('-') => {
                return Err(format!("unknown option {other}\n{}", crate::USAGE).into());
            }
            (name, _) => names.push(name.to_owned()),
        }
    }
    let mut selection = Selection::everything();
    if !steps.is_empty() {
        selection.suites.retain(|suite| steps.contains(&suite.name));
        selection.packages = (!steps.contains(&UNIT)).then(Vec::new);
    }
    if !names.is_empty() {
        selection.unit_tests = Filter::Containing(names);
        selection.suite_tests = selection.unit_tests.clone();
    }
    Ok(selection)
}

fn validate_step(name: &str) -> Result<&str> {
    let known: Vec<&str> = std::iter::once(UNIT)
        .chain(SUITES.iter().map(|suite| suite.name))
        .collect();
    if known.contains(&name) {
        return Ok(name);
    }
    Err(format!("there is no step `{name}`; there are {}", known.join(", ")).into())
}

#[cfg(test)]
mod tests {
    use super::{Selection, parse};

    #[test]
    fn options_accept_only_known_steps() {
        let selection = parse(&["--only", "crash", "--only=unit"]).unwrap();
        let suites: Vec<&str> = selection.suites.iter().map(|suite| suite.name).collect();
        assert_eq!(suites, ["crash"]);
        assert!(selection.has_unit_tests());
        assert!(!parse(&["--only", "crash"]).unwrap().has_unit_tests());
        assert_eq!(parse(&[]).unwrap(), Selection::everything());
        assert!(parse(&["--only", "nothing"]).is_err());
        assert!(parse(&["--quick"]).is_err());
    }

    #[test]
    fn names_select_unit_and_suite_tests() {
        let selection = parse(&["sigkill"]).unwrap();
        for filter in [selection.unit_tests, selection.suite_tests] {
            assert!(filter.matches("crash::writes_survive_sigkill") && !filter.matches("crash::other"));
        }
    }
}
