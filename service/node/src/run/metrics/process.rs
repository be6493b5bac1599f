//! Operating system metrics for the node's process.

use std::{fmt, fs};

use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};

use super::{HAS_PRIMARY, Page};

/// Clock ticks per second in `/proc/self/stat`, which is 100 on all Linux architectures.
const TICKS_PER_SECOND: f64 = 100.0;

/// Collects process metrics under the standard Prometheus client names. Values that cannot be read are omitted.
#[derive(Debug)]
pub(super) struct Process {
    /// Whether the node serves requests.
    pub(super) serves: bool,
}

impl Collector for Process {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page(encoder);
        let help = "1 if this node is serving requests, 0 while it is starting or waiting to join";
        page.gauge("cgs_node_serving", help, u64::from(self.serves))?;
        if !self.serves {
            page.gauge(HAS_PRIMARY.0, HAS_PRIMARY.1, 0_u64)?;
        }
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        if let Some(bytes) = parse_kilobyte_field(&read("/proc/self/status"), "VmRSS:") {
            page.gauge("process_resident_memory_bytes", "Resident memory size in bytes", bytes)?;
        }
        if let Ok(files) = fs::read_dir("/proc/self/fd") {
            let open = u64::try_from(files.count()).unwrap_or(u64::MAX);
            page.gauge("process_open_fds", "Number of open file descriptors", open)?;
        }
        if let Some(most) = parse_max_open_files(&read("/proc/self/limits")) {
            page.gauge("process_max_fds", "Maximum number of open file descriptors", most)?;
        }
        let stat = read("/proc/self/stat");
        if let (Some(user), Some(system), Some(threads)) = (field(&stat, 14), field(&stat, 15), field(&stat, 20)) {
            page.counter(
                "process_cpu_seconds",
                "Total user and system CPU time in seconds",
                (user + system) / TICKS_PER_SECOND,
            )?;
            page.gauge("process_threads", "Threads", threads)?;
        }
        let booted =
            read("/proc/stat").lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
        if let (Some(booted), Some(started)) = (booted, field(&stat, 22)) {
            let help = "Process start time in Unix seconds";
            page.gauge("process_start_time_seconds", help, booted + started / TICKS_PER_SECOND)?;
        }
        Ok(())
    }
}

/// Finds a line such as `VmRSS:  12 kB` and returns its value in bytes.
fn parse_kilobyte_field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the soft limit from a line such as `Max open files   1024   4096   files`.
fn parse_max_open_files(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns a numbered field of `/proc/self/stat` (proc_pid_stat(5)). Counting starts after the second field, a process
/// name that may contain any character.
fn field(text: &str, number: usize) -> Option<f64> {
    let (_, rest) = text.rsplit_once(')')?;
    rest.split_whitespace().nth(number.checked_sub(3)?)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        assert_eq!(parse_kilobyte_field("Name:\tx\nVmRSS:\t  12 kB\n", "VmRSS:"), Some(12 * 1024));
        assert_eq!(parse_max_open_files("Limit  Soft\nMax open files            1024   4096  files\n"), Some(1024));
        let stat = "17 (a) b) S 1 17 17 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 9 0 12345 1000 77";
        assert_eq!((field(stat, 14), field(stat, 15)), (Some(250.0), Some(50.0)));
        assert_eq!((field(stat, 20), field(stat, 22), field(stat, 99)), (Some(9.0), Some(12345.0), None));
    }
}
