//! Measures the CPU time of a child process. Tests run side by side, so their elapsed times say little about their cost.

use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// The unit of the times in `/proc/PID/stat` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// Returns the CPU time that a process and the descendants that it waited for have used. The time is zero on a system
/// without Linux's `/proc`.
pub(crate) fn so_far(child: &Child) -> Duration {
    read(child).map_or(Duration::ZERO, |(_, time)| time)
}

/// Waits for a process, and returns its status and its final CPU time.
pub(crate) fn wait(child: &mut Child) -> io::Result<(ExitStatus, Duration)> {
    // The kernel keeps the record of an exited process until its parent waits for it.
    while read(child).is_some_and(|(has_exited, _)| !has_exited) {
        std::thread::sleep(TICK);
    }
    let cpu_time = so_far(child);
    Ok((child.wait()?, cpu_time))
}

/// Returns whether a process has exited, and its CPU time.
fn read(child: &Child) -> Option<(bool, Duration)> {
    let record = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    // These fields follow the program's name, which can contain spaces. See proc_pid_stat(5).
    let fields: Vec<&str> = record.rsplit_once(") ")?.1.split(' ').collect();
    let ticks = fields.get(11..15)?.iter().map(|field| field.parse::<u32>().ok());
    Some((fields.first() == Some(&"Z"), TICK * ticks.sum::<Option<u32>>()?))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    fn cpu_time(script: &str) -> Duration {
        let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
        super::wait(&mut child).unwrap().1
    }

    #[test]
    fn work_of_descendants_counts_and_sleep_does_not() {
        // The loop reads its own CPU time. `ulimit -t` counts timer ticks instead, and stops it early on a busy machine.
        let work =
            "(while read -r stat </proc/self/stat; set -- $stat; [ $((${14} + ${15})) -lt 100 ]; do :; done); true";
        assert!(cpu_time(work) > Duration::from_millis(800));
        assert!(cpu_time("sleep 1") < Duration::from_millis(200));
    }
}
