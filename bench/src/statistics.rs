//! Times operations, and summarises repeated measurements.

use std::process::Command;
use std::time::Instant;

use suites::Result;

/// Returns the seconds that `work` takes.
pub async fn seconds<T>(work: impl Future<Output = Result<T>>) -> Result<f64> {
    let started = Instant::now();
    work.await?;
    Ok(started.elapsed().as_secs_f64())
}

/// Runs a command that must succeed, and returns its run time in seconds and its output.
pub fn time(command: &mut Command) -> Result<(f64, String)> {
    let started = Instant::now();
    let output = command.output()?;
    if !output.status.success() {
        return Err(format!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok((started.elapsed().as_secs_f64(), String::from_utf8(output.stdout)?))
}

/// Returns the median. For an even number of values, this is the mean of the middle two.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}

/// Returns the median of each figure across the rounds.
pub fn medians<const FIGURES: usize>(rounds: &[[f64; FIGURES]]) -> [f64; FIGURES] {
    std::array::from_fn(|figure| median(rounds.iter().map(|round| round[figure]).collect()))
}

/// Returns a percentile below 100 of one or more values.
pub fn percentile(values: &mut [f64], percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() * percent / 100]
}
