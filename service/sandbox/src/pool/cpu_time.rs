//! Reads the CPU time of other processes from `/proc/PID/stat` (proc(5)).

use std::{fs::File, os::unix::fs::FileExt, time::Duration};

/// Unit of the times in `/proc/PID/stat`. `USER_HZ` is 100 on all supported architectures.
pub(super) const TICK: Duration = Duration::from_millis(10);

/// Number of bytes to read from `/proc/PID/stat`. The file is at most about 1,000 bytes long, and the CPU times are
/// within the first 200.
const STAT_BYTES: usize = 1024;

/// Measures a process's CPU time. Keeps `/proc/PID/stat` open, because it is read after every call and many calls take
/// less than a millisecond.
pub(super) struct CpuClock(Option<File>);

impl CpuClock {
    pub(super) fn for_pid(pid: u32) -> Self {
        Self(File::open(format!("/proc/{pid}/stat")).ok())
    }

    /// Returns the CPU time that the process has used, accurate to two [`TICK`]s. Returns `None` if the process no
    /// longer exists or its `stat` file cannot be parsed.
    pub(super) fn used(&self) -> Option<Duration> {
        let mut stat = [0; STAT_BYTES];
        let length = self.0.as_ref()?.read_at(&mut stat, 0).ok()?;
        parse_cpu_time(std::str::from_utf8(stat.get(..length)?).ok()?)
    }
}

/// Returns the sum of fields 14 (`utime`) and 15 (`stime`) of a `stat` line. Field 2 is the process name in
/// parentheses, which can contain any character.
fn parse_cpu_time(stat: &str) -> Option<Duration> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_ascii_whitespace().skip(11).map(str::parse::<u32>);
    let ticks = times.next()?.ok()?.checked_add(times.next()?.ok()?)?;
    Some(TICK * ticks)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn process_names_may_contain_parentheses_and_spaces() {
        let line = "7 (a) R 1 (b) S 2 2 2 0 -1 0 99 0 0 0 250 17 0 0 20 0 1";
        assert_eq!(parse_cpu_time(line), Some(Duration::from_millis(2670)));
        assert_eq!(
            (parse_cpu_time(""), parse_cpu_time("7 (a) S 1 2"), parse_cpu_time("7 (a) S 2 2 2 0 -1 0 99 0 0 0 x 17")),
            (None, None, None)
        );
    }

    #[test]
    fn cpu_time_of_busy_process_grows() {
        let clock = CpuClock::for_pid(std::process::id());
        let before = clock.used().unwrap();
        while clock.used().unwrap() < before + TICK * 3 {
            std::hint::black_box((0..100_000_u64).sum::<u64>());
        }
        assert_eq!(CpuClock::for_pid(u32::MAX).used(), None);
    }

    #[test]
    fn reaped_process_has_no_cpu_time() {
        let mut process = Command::new("sleep").arg("60").spawn().unwrap();
        let clock = CpuClock::for_pid(process.id());
        assert!(clock.used().is_some());
        process.kill().unwrap();
        process.wait().unwrap();
        assert_eq!(clock.used(), None);
    }
}
