//! Runs one test step for each processor, because most steps use about one. Steps that mostly wait run in an additional
//! lane.

use std::collections::VecDeque;
use std::process::Command;
use std::sync::{Mutex, PoisonError, mpsc};

use crate::Result;
use crate::report::{Outcome, Report};

pub(crate) struct Step {
    pub(crate) title: String,
    /// The command line that reruns this step.
    pub(crate) again: String,
    pub(crate) command: Command,
}

/// The steps that no lane has started yet.
struct Queue {
    /// CPU-heavy steps. One lane takes them from the front, and the others from the back.
    busy: VecDeque<Step>,
    /// Steps that mostly wait. They have their own lane. A lane whose queue is empty helps with the other queue.
    waiting: VecDeque<Step>,
}

#[derive(Clone, Copy)]
enum Lane {
    Front,
    Back,
    Waiting,
}

impl Queue {
    fn take(&mut self, lane: Lane) -> Option<Step> {
        let own = match lane {
            Lane::Front => self.busy.pop_front(),
            Lane::Back => self.busy.pop_back(),
            Lane::Waiting => None,
        };
        own.or_else(|| self.waiting.pop_front())
            .or_else(|| self.busy.pop_front())
    }
}

/// Returns the number of processors to plan for. Two busy lanes pay off even on one processor, and more than eight would
/// only wait for the longest suite.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(2, |count| count.get().clamp(2, 8))
}

/// Runs test steps in concurrent lanes. One lane for each processor takes the CPU-heavy steps from the ends of `busy`,
/// and a further lane takes the steps in `waiting`, which are mostly idle. The front lane's output is shown live. The
/// other lanes' output is buffered and printed between the front lane's steps.
pub(crate) fn run(busy: Vec<Step>, waiting: Vec<Step>, report: &mut Report) -> Result<()> {
    let queue = Mutex::new(Queue {
        busy: busy.into(),
        waiting: waiting.into(),
    });
    let take = |lane| queue.lock().unwrap_or_else(PoisonError::into_inner).take(lane);
    // Take the first step before the other lanes start. Only the front lane shows its output live, so a lone step must
    // run there.
    let mut next = take(Lane::Front);
    let (finished, results) = mpsc::channel();
    std::thread::scope(|scope| {
        for lane in std::iter::repeat_n(Lane::Back, processors() - 1).chain([Lane::Waiting]) {
            let finished = finished.clone();
            scope.spawn(move || {
                while let Some(mut step) = take(lane) {
                    println!("(beside it: {})", step.title);
                    let mut output = Vec::new();
                    let outcome = Outcome::from_command(&mut step.command, |line| output.push(line.to_owned()));
                    if finished
                        .send((step, outcome.map_err(|why| why.to_string()), output))
                        .is_err()
                    {
                        return;
                    }
                }
            });
        }
        drop(finished);
        while let Some(mut step) = next {
            report.tests(&step.title, &step.again, &mut step.command)?;
            for (step, outcome, output) in results.try_iter() {
                report.record_finished(&step.title, &step.again, outcome?, &output);
            }
            next = take(Lane::Front);
        }
        for (step, outcome, output) in results {
            report.record_finished(&step.title, &step.again, outcome?, &output);
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Lane, Queue, Step, run};
    use crate::report::Report;

    fn step(title: &str) -> Step {
        let mut command = Command::new("echo");
        command.arg("test result: ok. 1 passed; 0 failed");
        Step {
            title: title.to_owned(),
            again: String::new(),
            command,
        }
    }

    #[test]
    fn each_step_is_run_and_counted_once() {
        let mut busy: Vec<Step> = (0..9).map(|_| step("")).collect();
        busy[4].command = Command::new("false");
        let mut report = Report::default();
        run(busy, vec![step(""), step("")], &mut report).unwrap();
        run(vec![], vec![step("")], &mut report).unwrap();
        assert_eq!(report.counts(), (11, 1));
    }

    #[test]
    fn waiting_lane_takes_busy_steps_last() {
        let mut queue = Queue {
            busy: [step("a")].into(),
            waiting: [step("b")].into(),
        };
        let taken = std::iter::from_fn(|| queue.take(Lane::Waiting)).map(|step| step.title);
        assert_eq!(taken.collect::<Vec<_>>(), ["b", "a"]);
    }

    #[test]
    fn each_lane_prefers_its_own_steps() {
        let steps = |names: [&str; 2]| names.map(step).into();
        let mut queue = Queue {
            busy: steps(["a", "b"]),
            waiting: steps(["c", "d"]),
        };
        let lanes = [Lane::Waiting, Lane::Back, Lane::Front, Lane::Front, Lane::Waiting];
        let taken = lanes.map(|lane| queue.take(lane).map(|step| step.title));
        assert_eq!(
            taken.each_ref().map(|title| title.as_deref()),
            [Some("c"), Some("b"), Some("a"), Some("d"), None]
        );
    }
}
