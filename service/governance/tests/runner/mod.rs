//! Runs the tests of a program that has its own `main`.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

/// Runs the tests that the program's arguments select. A test fails by panicking.
pub(crate) fn run(tests: &[(&str, fn())]) -> ExitCode {
    let trials = tests.iter().map(|&(name, test)| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    });
    // The tests share a pool of script hosts, so they run one at a time.
    let arguments = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
