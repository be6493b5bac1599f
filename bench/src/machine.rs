//! Reads the machine's conditions and its processes' resource use from the operating system.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use suites::Result;

use crate::statistics::percentile;

const APPENDS: u64 = 300;
/// Size of each append in bytes, matching a transaction of about 1 KiB plus its signature.
const APPEND_SIZE: usize = 1536;

/// Describes the one-minute load average, and the latency of the disk that the benchmarked services write to.
pub fn conditions(directory: &Path) -> Result<String> {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or("?");
    let path = &directory.join("probe");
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
    let [p50, p90] = [50, 90].map(|percent| percentile(&mut times, percent));
    Ok(format!("load average {load}; 1.5 KiB append with fdatasync: p50 {p50:.2} ms, p90 {p90:.2} ms"))
}

pub fn describe_cpus() -> String {
    let processor = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let name = processor.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let processors = std::thread::available_parallelism().map_or(0, usize::from);
    format!("{processors} processors, {}", name.trim_start_matches(['\t', ' ', ':']))
}

/// Reads the field `name` from `/proc/PID/status` and converts it to MiB.
pub fn memory_mebibytes(pid: Option<u32>, name: &str) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.ok_or("the process has exited")?))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)).ok_or("the process reports no memory use")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? / 1024.0)
}

/// A process's parent and CPU times. See `stat` in proc(5).
pub struct ProcessTimes {
    pub parent: u32,
    pub own_seconds: f64,
    /// The CPU time of the children that have exited, including their own children.
    pub children_seconds: f64,
}

impl ProcessTimes {
    /// Reads the times from the process's directory in `/proc`.
    pub fn read(process: impl AsRef<Path>) -> Result<Self> {
        let stat = std::fs::read_to_string(process.as_ref().join("stat"))?;
        // The executable name can contain any character, so split at the last closing parenthesis.
        let fields: Vec<&str> = stat.rsplit_once(") ").ok_or("not a process")?.1.split(' ').collect();
        // Linux reports user and system time in ticks of 10 ms.
        let seconds =
            |at: usize| -> Result<f64> { Ok((fields[at].parse::<f64>()? + fields[at + 1].parse::<f64>()?) / 100.0) };
        Ok(Self { parent: fields[1].parse()?, own_seconds: seconds(11)?, children_seconds: seconds(13)? })
    }
}
