//! Records the machine's load and disk latency, which are needed to interpret benchmark results.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use suites::Result;

const APPENDS: u64 = 300;
/// Size of each append in bytes, matching a transaction of about 1 KiB plus its signature.
const APPEND_SIZE: usize = 1536;

pub struct MachineConditions {
    /// The one-minute load average.
    load: String,
    /// The p50 and p90 latency of an append with `fdatasync` to a preallocated file, in milliseconds.
    sync: (f64, f64),
}

impl MachineConditions {
    /// Reads the load average and probes the disk that the benchmarked services write to.
    pub fn now(directory: &Path) -> Result<Self> {
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split(' ').next().unwrap_or("?").to_owned();
        Ok(Self { load, sync: probe(&directory.join("probe"))? })
    }

    /// Formats the conditions as one line for the benchmark report.
    pub fn describe(&self) -> String {
        let (median, most) = self.sync;
        format!("load average {}; 1.5 KiB append with fdatasync: p50 {median:.2} ms, p90 {most:.2} ms", self.load)
    }
}

fn probe(path: &Path) -> Result<(f64, f64)> {
    let file = File::create(path)?;
    let bytes = [7_u8; APPEND_SIZE];
    // Preallocate the file by writing to it, to match Raft log segments.
    file.write_all_at(&vec![0; APPEND_SIZE * usize::try_from(APPENDS)?], 0)?;
    file.sync_all()?;
    let mut times = Vec::new();
    for number in 0..APPENDS {
        let started = Instant::now();
        file.write_all_at(&bytes, number * APPEND_SIZE as u64)?;
        file.sync_data()?;
        times.push(started.elapsed().as_secs_f64() * 1000.0);
    }
    drop(file);
    std::fs::remove_file(path)?;
    times.sort_by(f64::total_cmp);
    Ok((times[times.len() / 2], times[times.len() * 9 / 10]))
}

pub fn describe_cpus() -> String {
    let processor = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let name = processor.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!("{processors} processors, {}", name.trim_start_matches(['\t', ' ', ':']))
}
