use std::{
    fs,
    panic::{RefUnwindSafe, catch_unwind, resume_unwind},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use nix::time::{ClockId, clock_gettime};

use crate::mutate::Mutator;

/// Default number of mutated inputs per target in a regular test run.
const EXECUTIONS: u64 = 1500;

/// Maximum CPU time for one input of a measured target. Elapsed time would depend on the machine's load.
const MAX_CPU_TIME: Duration = Duration::from_secs(5);

/// Minimum share of a measured target's mutated inputs that get past the first checks, in percent.
const MIN_ENTERED_PERCENT: u64 = 20;

/// How far an input got. Each target documents what its first checks are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The input failed the first checks.
    Stopped,
    /// The input passed the first checks, and was rejected later.
    Entered,
    /// The input was accepted.
    Accepted,
}

impl Reach {
    pub(crate) fn of_rejected(has_entered: bool) -> Self {
        if has_entered { Self::Entered } else { Self::Stopped }
    }
}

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
    execute_all(name, &corpus(name), run, executions, drop);
}

/// Like [`drive`], but adds inputs that are stored elsewhere to the corpus.
///
/// # Panics
/// See [`drive`].
pub fn drive_with_samples(name: &str, run: fn(&[u8]), samples: Vec<Vec<u8>>) {
    execute_all(name, &[corpus(name), samples].concat(), run, EXECUTIONS, drop);
}

/// Like [`drive_with_executions`], for a target that reports how far each input got. Prints the totals.
///
/// # Panics
/// Also panics if an input takes too much CPU time, if too few mutated inputs get past the first checks, or if none is
/// accepted.
pub fn drive_measured(name: &str, run: fn(&[u8]) -> Reach, executions: u64) {
    let timed = |input: &[u8]| {
        let start = cpu_time();
        let reach = run(input);
        let spent = cpu_time() - start;
        assert!(spent < MAX_CPU_TIME, "the input took {spent:.1?} of CPU time");
        (reach, spent)
    };
    let start = cpu_time();
    let (mut tried, mut entered, mut accepted, mut slowest) = (0, 0, 0, Duration::ZERO);
    execute_all(name, &corpus(name), timed, executions, |(reach, spent)| {
        tried += 1;
        entered += u64::from(reach != Reach::Stopped);
        accepted += u64::from(reach == Reach::Accepted);
        slowest = slowest.max(spent);
    });
    println!(
        "{name}: {tried} inputs, {entered} past the first checks, {accepted} accepted, {:.1?} of CPU time, at most \
         {slowest:.1?} for one input",
        cpu_time() - start
    );
    assert!(entered * 100 >= tried * MIN_ENTERED_PERCENT && accepted > 0, "too few inputs reach the parser");
}

/// Runs a target on its corpus and on mutations, and passes the outcome of each mutation to `record`.
fn execute_all<T>(
    name: &str,
    corpus: &[Vec<u8>],
    run: impl Fn(&[u8]) -> T + RefUnwindSafe,
    executions: u64,
    mut record: impl FnMut(T),
) {
    for input in corpus {
        execute(name, &run, input);
    }
    let mut mutator = Mutator::new(env_number("FUZZ_SEED").unwrap_or(1));
    let end = env_number("FUZZ_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let executions = env_number("FUZZ_EXECUTIONS").unwrap_or(if end.is_some() { u64::MAX } else { executions });
    for _ in (0..executions).take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
        record(execute(name, &run, &mutator.input(corpus)));
    }
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID);
    time.expect("the thread's CPU time").into()
}

/// Returns the files of a corpus, sorted by name.
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let directory = manifest_dir().join("corpus").join(name);
    let entries = fs::read_dir(&directory).unwrap_or_else(|why| panic!("{}: {why}", directory.display()));
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("a file of the corpus").path()).collect();
    files.sort();
    assert!(!files.is_empty(), "{} is empty", directory.display());
    files.iter().map(|file| fs::read(file).unwrap_or_else(|why| panic!("{}: {why}", file.display()))).collect()
}

fn execute<T>(name: &str, run: &(impl Fn(&[u8]) -> T + RefUnwindSafe), input: &[u8]) -> T {
    let panic = match catch_unwind(|| run(input)) {
        Ok(outcome) => return outcome,
        Err(panic) => panic,
    };
    let directory =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| manifest_dir().join("../target"), PathBuf::from);
    let file = directory.join("fuzz").join(format!("{name}-{}", short_digest(input)));
    // Ignore errors from saving the input, so that they do not mask the original panic.
    let _ = fs::create_dir_all(directory.join("fuzz")).and_then(|()| fs::write(&file, input));
    eprintln!("{name}: an input of {} bytes fails, saved as {}", input.len(), file.display());
    resume_unwind(panic);
}

fn short_digest(input: &[u8]) -> String {
    crypto::sha256(input).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is {text:?}, must be a number")))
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

    #[test]
    #[should_panic(expected = "too few inputs reach the parser")]
    fn target_that_stops_every_input_is_reported() {
        drive_measured("yaml", |_| Reach::Stopped, 10);
    }
}
