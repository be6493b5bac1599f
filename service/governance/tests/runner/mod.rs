//! Runs the tests of a program that has its own `main`, with the most common options of libtest.

use std::process::ExitCode;

/// Runs the tests that the program's arguments select. A test fails by panicking.
pub(crate) fn run(tests: &[(&str, fn())]) -> ExitCode {
    let mut options = Vec::new();
    let mut filters = Vec::new();
    let mut skipped = Vec::new();
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--skip" => skipped.extend(arguments.next()),
            "--color" | "--format" | "--test-threads" => drop(arguments.next()),
            _ if argument.starts_with('-') => options.push(argument),
            _ => filters.push(argument),
        }
    }
    let has_option = |name: &str| options.iter().any(|option| option == name);
    // As in libtest, `--bench` lists the tests as ignored.
    if has_option("--bench") {
        tests.iter().for_each(|(name, _)| println!("test {name} ... ignored"));
        return ExitCode::SUCCESS;
    }
    let is_exact = has_option("--exact");
    let mut passed = 0;
    for (name, test) in tests {
        let matches = |filter: &String| {
            if is_exact { name == filter } else { name.contains(filter) }
        };
        if (filters.is_empty() || filters.iter().any(matches)) && !skipped.iter().any(matches) {
            test();
            println!("test {name} ... ok");
            passed += 1;
        }
    }
    println!("test result: ok. {passed} passed; 0 failed");
    ExitCode::SUCCESS
}
