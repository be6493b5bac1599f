use std::{
    fs,
    panic::{catch_unwind, resume_unwind},
    path::{Path, PathBuf},
};

use crate::mutate::Mutator;

/// Default number of mutated inputs per target in a regular test run.
const EXECUTIONS: u64 = 1500;

/// Runs a fuzz target on the files in `corpus/name/`, and then on mutations of those files.
///
/// # Panics
/// Panics if there is no corpus, or if the target panics. In that case the failing input is saved first.
pub fn drive(name: &str, run: fn(&[u8])) {
    drive_with_executions(name, run, EXECUTIONS);
}

/// Like [`drive`], but with a custom default number of mutations, for slow targets. `FUZZ_EXECUTIONS` overrides the
/// number.
///
/// # Panics
/// See [`drive`].
pub fn drive_with_executions(name: &str, run: fn(&[u8]), executions: u64) {
    let corpus = corpus(name);
    for input in &corpus {
        execute(name, run, input);
    }
    let mut mutator = Mutator::new(env_number("FUZZ_SEED").unwrap_or(1));
    for _ in 0..env_number("FUZZ_EXECUTIONS").unwrap_or(executions) {
        execute(name, run, &mutator.input(&corpus));
    }
}

/// Returns the files of a corpus, sorted by name.
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let directory = manifest_dir().join("corpus").join(name);
    let entries = fs::read_dir(&directory).unwrap_or_else(|why| panic!("{}: {why}", directory.display()));
    let mut files: Vec<PathBuf> = entries
        .map(|entry| entry.expect("a file of the corpus").path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "{} is empty", directory.display());
    files
        .iter()
        .map(|file| fs::read(file).unwrap_or_else(|why| panic!("{}: {why}", file.display())))
        .collect()
}

fn execute(name: &str, run: fn(&[u8]), input: &[u8]) {
    let Err(panic) = catch_unwind(|| run(input)) else {
        return;
    };
    let directory =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| manifest_dir().join("../target"), PathBuf::from);
    let file = directory.join("fuzz").join(format!("{name}-{}", short_digest(input)));
    // Ignore errors from saving the input, so that they do not mask the original panic.
    let _ = fs::create_dir_all(directory.join("fuzz")).and_then(|()| fs::write(&file, input));
    eprintln!(
        "{name}: an input of {} bytes fails, saved as {}",
        input.len(),
        file.display()
    );
    resume_unwind(panic);
}

fn short_digest(input: &[u8]) -> String {
    crypto::sha256(input)
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is {text:?}, must be a number")),
    )
}

fn manifest_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "only the corpus is short")]
    fn failing_target_is_reported() {
        drive("jwt", |input| assert!(input.len() < 4096, "only the corpus is short"));
    }
}
