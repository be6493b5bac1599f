//! `cargo xtask test`: runs all tests, or the steps and tests that its arguments select.

use std::num::NonZeroUsize;

use crate::report::Report;
use crate::selection::{Filter, Selection};
use crate::suites::SUITES;
use crate::test_jobs::UNIT;
use crate::test_run::{self, Options};
use crate::{Result, changes, debian, gate, prerequisites, test_build};

/// tests/README.md says how these figures were measured.
const COSTS: &str = "\
This command builds and runs every test. `cargo test` is shorter, and needs only Rust and a C compiler.
  Time       about 40 minutes in a fresh clone on two recent cores, and up to twice that on older ones
  Disk       about 10 GB in target/, and 2 GB in the caches of Cargo, pip, npm and micromamba
  Downloads  about 2 GB of crates and test tools, from crates.io, PyPI, npm, conda-forge, Debian and Hugging Face";

/// Runs the selected tests. Returns `true` if all pass.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    if words == ["--print-env"] {
        println!("CARGO_TARGET_DIR={}", test_build::directory().display());
        for (name, value) in test_build::environment() {
            println!("{name}={}", value.display());
        }
        return Ok(true);
    }
    let (selection, options) = parse(words)?;
    if selection == Selection::everything() {
        if !options.only_rest {
            let verb = if debian::may_install() { "are" } else { "are not" };
            println!("{COSTS}\n  System     missing Debian packages {verb} installed ({})", debian::MAY_INSTALL);
        }
        prerequisites::basic::require()?;
    }
    let mut report = Report::default();
    test_run::run(&selection, &options, &mut report)?;
    Ok(report.finish())
}

/// Parses the arguments of `cargo xtask test`.
pub(crate) fn parse(words: &[&str]) -> Result<(Selection, Options)> {
    let mut options = Options::default();
    let mut steps = Vec::new();
    let mut names = Vec::new();
    let mut rest = words.iter().copied();
    while let Some(word) = rest.next() {
        let (option, attached) = word.split_once('=').map_or((word, None), |(option, value)| (option, Some(value)));
        let mut value = || attached.or_else(|| rest.next()).unwrap_or_default();
        match (option, attached) {
            ("--only", _) => steps.push(validate_step(value())?),
            ("--jobs", _) => {
                let width: NonZeroUsize = value().parse().map_err(|_| "--jobs needs a positive number")?;
                options.queue.width = width.get();
            }
            ("--since", _) => options.deferred = gate::unaffected(&changes::since(value())?),
            ("--keep-files", None) => options.queue.keeps_files = true,
            ("--no-run", None) => options.only_builds = true,
            ("--rest", None) => options.only_rest = true,
            _ if word.starts_with('-') => {
                return Err(format!("unknown option {word}; see `cargo xtask --help`").into());
            }
            _ => names.push(word.to_owned()),
        }
    }
    options.queue.shows_output = !names.is_empty() || options.queue.keeps_files;
    let mut selection = Selection::everything();
    if !steps.is_empty() {
        selection.suites.retain(|suite| steps.contains(&suite.name));
        selection.packages = (!steps.contains(&UNIT)).then(Vec::new);
    }
    if !names.is_empty() {
        selection.unit_tests = Filter::Containing(names);
        selection.suite_tests = selection.unit_tests.clone();
    }
    Ok((selection, options))
}

fn validate_step(name: &str) -> Result<&str> {
    let known: Vec<&str> = std::iter::once(UNIT).chain(SUITES.iter().map(|suite| suite.name)).collect();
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
        let selection = parse(&["--only", "crash", "--only=unit"]).unwrap().0;
        let suites: Vec<&str> = selection.suites.iter().map(|suite| suite.name).collect();
        assert_eq!(suites, ["crash"]);
        assert!(selection.has_unit_tests());
        assert!(!parse(&["--only", "crash"]).unwrap().0.has_unit_tests());
        assert_eq!(parse(&[]).unwrap().0, Selection::everything());
        assert!(parse(&["--only", "nothing"]).is_err());
        assert!(parse(&["--quick"]).is_err());
    }

    #[test]
    fn nothing_is_left_out_by_default_and_bad_values_are_refused() {
        let (_, options) = parse(&["--jobs=3"]).unwrap();
        assert!(options.deferred.is_empty() && !options.only_rest);
        assert_eq!(options.queue.width, 3);
        for wrong in ["--jobs", "--jobs=0", "--since", "--since=no-such-commit", "--rest=no"] {
            assert!(parse(&[wrong]).is_err(), "{wrong}");
        }
    }

    #[test]
    fn names_select_unit_and_suite_tests() {
        let selection = parse(&["sigkill"]).unwrap().0;
        for filter in [selection.unit_tests, selection.suite_tests] {
            assert!(filter.matches("crash::writes_survive_sigkill") && !filter.matches("crash::other"));
        }
    }
}
