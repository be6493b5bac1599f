//! Runs test processes from one queue, under one limit on concurrency.

mod files;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use crate::outcome::{Outcome, TimedTest};
use crate::report::{headline, verdict};
use files::Files;

/// After this long without a result, the queue names the jobs that it waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// A process that runs one test, or several tests in turn.
pub(crate) struct Job {
    /// The argument of `--only` that selects this job.
    pub(crate) step: &'static str,
    pub(crate) name: String,
    pub(crate) command: Command,
    /// The job fails if fewer tests pass, because a filter that matches nothing is no error for libtest.
    pub(crate) minimum: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Queue {
    /// The number of jobs that run at once.
    pub(crate) width: usize,
    /// Whether to show the output of jobs that pass.
    pub(crate) shows_output: bool,
    /// Whether to keep the files of jobs that pass.
    pub(crate) keeps_files: bool,
}

impl Default for Queue {
    fn default() -> Self {
        // Tests wait for processes and disks about half of the time. The upper limit bounds their use of memory.
        let processors = std::thread::available_parallelism().map_or(2, |count| count.get().min(8));
        Self { width: 2 * processors, shows_output: false, keeps_files: false }
    }
}

impl Queue {
    /// Starts the jobs in the given order, and returns them with their outcomes.
    pub(crate) fn run(self, jobs: Vec<Job>) -> Vec<(Job, Outcome)> {
        let total = jobs.len();
        let mut waiting = jobs.into_iter().enumerate();
        let mut running = BTreeSet::new();
        let mut finished = Vec::new();
        let (sender, results) = mpsc::channel();
        while finished.len() < total {
            for (number, mut job) in waiting.by_ref().take(self.width - running.len()) {
                running.insert((number, job.name.clone()));
                let sender = sender.clone();
                std::thread::spawn(move || {
                    let (outcome, output) = self.run_one(&mut job);
                    // The receiver outlives all jobs.
                    let _ = sender.send((number, job, outcome, output));
                });
            }
            let Ok((number, job, outcome, output)) = results.recv_timeout(PROGRESS_INTERVAL) else {
                let names: Vec<&str> = running.iter().map(|(_, name)| name.as_str()).collect();
                println!("still running: {}", names.join(", "));
                continue;
            };
            running.retain(|(other, _)| *other != number);
            if outcome.failed > 0 || self.shows_output {
                headline(&job.name);
                output.iter().for_each(|line| println!("{line}"));
            }
            let seconds = outcome.took.as_secs_f64();
            println!(
                "{} after {seconds:.1} s: {} ({} of {total})",
                verdict(outcome.failed),
                job.name,
                finished.len() + 1
            );
            finished.push((job, outcome));
        }
        finished
    }

    /// Runs a job with directories of its own, and returns its outcome and output.
    pub(crate) fn run_one(self, job: &mut Job) -> (Outcome, Vec<String>) {
        let mut output = Vec::new();
        let result = Files::create().and_then(|files| {
            job.command.envs(files.variables()).env("RUST_TEST_THREADS", "1");
            let mut outcome = Outcome::from_command(&mut job.command, |line| output.push(line.to_owned()))?;
            if outcome.failed == 0 && outcome.passed < job.minimum as u64 {
                output.push(format!("Error: only {} of {} tests ran", outcome.passed, job.minimum));
                outcome.failed = 1;
            }
            if outcome.failed > 0 || self.keeps_files {
                output.extend(files.used().map(|path| format!("The test's files are in {}", path.display())));
            } else {
                files.remove();
            }
            Ok(outcome)
        });
        let mut outcome = result.unwrap_or_else(|why| {
            output.push(format!("Error: cannot run {}: {why}", job.command.get_program().display()));
            Outcome { failed: 1, ..Outcome::default() }
        });
        name_tests(&job.name, &mut outcome);
        (outcome, output)
    }
}

/// Qualifies the tests' names with the job's name. The job itself stands for a single test, and for a failure that
/// belongs to no test.
fn name_tests(job: &str, outcome: &mut Outcome) {
    let has_failed = outcome.failed > 0;
    outcome.tests.retain(|test| !job.ends_with(&test.name));
    for test in &mut outcome.tests {
        test.name = format!("{job} {}", test.name);
    }
    if outcome.tests.is_empty() || has_failed != outcome.tests.iter().any(|test| test.has_failed) {
        outcome.tests.push(TimedTest {
            name: job.to_owned(),
            took: outcome.took,
            cpu_time: outcome.cpu_time,
            has_failed,
        });
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const PASS: &str = "echo 'test result: ok. 1 passed; 0 failed'";

    fn job(script: &str) -> Job {
        let mut command = Command::new("sh");
        command.args(["-ec", script]);
        Job { step: "unit", name: "job".to_owned(), command, minimum: 1 }
    }

    #[test]
    fn each_job_runs_once_within_the_limit() {
        let shared = Files::create().unwrap();
        let script = format!("touch $$; sleep 0.05; set -- *; rm $$; [ $# -le 2 ]; {PASS}");
        let mut jobs: Vec<Job> = (0..9).map(|_| job(&script)).collect();
        for job in &mut jobs {
            job.command.current_dir(shared.variables()[0].1);
        }
        let finished = Queue { width: 2, ..Queue::default() }.run(jobs);
        shared.remove();
        assert_eq!(finished.iter().map(|(_, outcome)| outcome.passed).sum::<u64>(), 9);
    }

    #[test]
    fn job_fails_unless_its_tests_run_and_it_exits_cleanly() {
        let missing = Job { command: Command::new("/no/such/program"), ..job("") };
        for mut job in [job("true"), job(&format!("{PASS}; exit 1")), missing] {
            let (outcome, _) = Queue::default().run_one(&mut job);
            assert_eq!(outcome.failed, 1);
            assert!(outcome.tests[0].has_failed);
        }
    }

    #[test]
    fn files_remain_only_after_a_failure() {
        let write = r#"for d in "$TMPDIR" "$CGS_SCRATCH"; do echo "$d"; mkdir -p "$d/a/b"; done"#;
        for (end, remain) in [(format!(r#"chmod 0 "$TMPDIR/a"; {PASS}"#), false), ("false".to_owned(), true)] {
            let (_, output) = Queue::default().run_one(&mut job(&format!("{write}; {end}")));
            for directory in output[..2].iter().map(Path::new) {
                assert_eq!(directory.exists(), remain);
                crate::places::remove_directory(directory).unwrap();
            }
        }
    }
}
