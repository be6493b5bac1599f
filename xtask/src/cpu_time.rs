//! Measures the CPU time of a child process. Steps run side by side, so their elapsed times say little about their cost.

use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

/// The unit of the times in `/proc/PID/stat` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

/// Waits for a process, and returns the CPU time that it and the descendants that it waited for have used. The time is
/// `None` on a system without Linux's `/proc`.
pub(crate) fn wait(child: &mut Child) -> io::Result<(ExitStatus, Option<Duration>)> {
    let cpu_time = read_after_exit(child.id());
    Ok((child.wait()?, cpu_time))
}

/// The kernel keeps the record of an exited process until its parent waits for it.
fn read_after_exit(process: u32) -> Option<Duration> {
    loop {
        let record = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        // These fields follow the program's name, which can contain spaces. See proc_pid_stat(5).
        let fields: Vec<&str> = record.rsplit_once(") ")?.1.split(' ').collect();
        if fields.first() == Some(&"Z") {
            let ticks = fields.get(11..15)?.iter().map(|field| field.parse::<u32>().ok());
            return Some(TICK * ticks.sum::<Option<u32>>()?);
        }
        std::thread::sleep(TICK);
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    fn cpu_time(script: &str) -> Duration {
        let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
        super::wait(&mut child).unwrap().1.unwrap()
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
