//! Runs simulations for many seeds in parallel, or repeats a single seed.

#![allow(dead_code, reason = "each test uses its part")]

use std::{
    fmt::Display,
    future::Future,
    ops::Range,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use fastrand::Rng;
use replication::failpoints::{self, Failpoint};

/// Number of times to repeat an explicitly requested seed. The order of operations can differ between runs, because
/// signature lengths vary by a byte or two and openraft purges its log asynchronously.
const REPETITIONS: u64 = 20;

pub(crate) fn one_in(random: &mut Rng, n: u64) -> bool {
    random.u64(..n) == 0
}

/// Runs a future on a new single-threaded runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Returns whether the seeds were selected by an environment variable.
pub(crate) fn are_selected() -> bool {
    ["SEED", "SEEDS", "FROM"].into_iter().any(|name| number(name).is_some())
}

/// Returns `n` such that a test runs only every `n`th of its cases, such as failpoints. This is `many` by default, or 1
/// if seeds were selected explicitly.
pub(crate) fn sample_step(many: usize) -> usize {
    if are_selected() { 1 } else { many }
}

/// Returns the seeds to run, which are `SEEDS` seeds (default `usual`) starting at `FROM` (default 0).
fn range(usual: u64) -> Range<u64> {
    let first = number("FROM").unwrap_or(0);
    first..first + number("SEEDS").unwrap_or(usual)
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number: {text}")))
}

/// Runs the default seeds `0..usual`, or the seeds selected by `SEEDS`, `FROM` or `SEED`, and sums the results. On
/// failure, panics with the smallest failing seed and the command to reproduce it.
pub(crate) fn run_seeds<T: Default + Send + std::ops::AddAssign>(
    test: &str,
    usual: u64,
    run: impl Fn(u64) -> Result<T, String> + Sync,
) -> T {
    let begin = Instant::now();
    let only = number("SEED");
    let seeds = only.map_or_else(|| range(usual), |seed| seed..seed + 1);
    let (mut sum, mut failed) = search(seeds.clone(), None, &run);
    for _ in 1..only.map_or(1, |_| REPETITIONS) {
        if failed.is_none() {
            (sum, failed) = search(seeds.clone(), None, &run);
        }
    }
    if let Some((seed, why)) = failed {
        panic!(
            "seed {seed}: {why}\nagain: SEED={seed} cargo test -p replication --test {} {test} -- --include-ignored",
            env!("CARGO_CRATE_NAME")
        );
    }
    let seconds = begin.elapsed().as_secs_f64();
    let count = seeds.end - seeds.start;
    println!("{test}: {count} seeds in {seconds:.1} s, {:.0}/s", count as f64 / seconds);
    sum
}

/// Returns the first seed that detects the failpoint and its error, or `None` if no seed detects it.
pub(crate) fn find_failing<T: Default + Send + std::ops::AddAssign>(
    failpoint: Option<Failpoint>,
    seeds: u64,
    run: impl Fn(u64) -> Result<T, String> + Sync,
) -> Option<(u64, String)> {
    // Try seed 0 on its own first. It often detects the failpoint, and any seeds started in parallel with it would have
    // to run to completion.
    let first = search(0..1, failpoint, &run).1;
    first.or_else(|| search(1..seeds, failpoint, &run).1)
}

fn search<T: Default + Send + std::ops::AddAssign>(
    seeds: Range<u64>,
    failpoint: Option<Failpoint>,
    run: &(impl Fn(u64) -> Result<T, String> + Sync),
) -> (T, Option<(u64, String)>) {
    let next = AtomicU64::new(seeds.start);
    let end = AtomicU64::new(seeds.end);
    let result = Mutex::new((T::default(), None::<(u64, String)>));
    let last_report = Mutex::new(Instant::now());
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                failpoints::enable(failpoint);
                let mut mine = T::default();
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end.load(Ordering::Relaxed) {
                        break;
                    }
                    report_progress(&last_report, seed, &seeds);
                    match run(seed) {
                        Ok(done) => mine += done,
                        Err(why) => {
                            end.fetch_min(seed, Ordering::Relaxed);
                            let mut result = result.lock().unwrap();
                            if result.1.as_ref().is_none_or(|(found, _)| seed < *found) {
                                result.1 = Some((seed, why));
                            }
                        }
                    }
                }
                result.lock().unwrap().0 += mine;
            });
        }
    });
    result.into_inner().unwrap()
}

/// Periodically prints the progress of a long run.
fn report_progress(last_report: &Mutex<Instant>, seed: u64, seeds: &Range<u64>) {
    let mut last_report = last_report.lock().unwrap();
    if last_report.elapsed() >= PROGRESS_INTERVAL {
        *last_report = Instant::now();
        println!("seed {seed}: {} of {}", seed - seeds.start, seeds.end - seeds.start);
    }
}

pub(crate) fn text(why: impl Display) -> String {
    why.to_string()
}
