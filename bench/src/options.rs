//! Command-line options for the benchmarks.

use suites::Result;

/// All benchmark steps, in execution order.
const STEPS: [&str; 17] = [
    "load",
    "rooms",
    "lives",
    "memory",
    "restart",
    "recovery",
    "custody",
    "countersigning",
    "nodes",
    "cuts",
    "decisions",
    "pages",
    "questions",
    "storage",
    "proofs",
    "evidence",
    STEADY,
];
/// The sustained-load step. It takes an hour, so it runs only when selected explicitly.
pub const STEADY: &str = "steady";
const USAGE: &str = "--rounds N, --seconds S, --transactions N, --minutes N, --quick, --only load,rooms,lives,memory,restart,recovery,custody,countersigning,nodes,cuts,decisions,pages,questions,storage,proofs,evidence,steady, --write";

/// Selects which benchmarks run, and for how long.
pub struct Options {
    /// Number of load rounds. Each load result is the median across rounds.
    pub rounds: usize,
    /// Duration of each load run, in seconds.
    pub seconds: u64,
    /// Number of transactions in the services used for the restart and recovery benchmarks.
    pub transactions: u32,
    /// Duration of the [`STEADY`] step, in minutes.
    pub minutes: u64,
    /// Whether to write the result tables to `bench/README.md`.
    pub write: bool,
    /// Whether steps with fixed sizes use small ones.
    pub is_quick: bool,
    only: Vec<String>,
}

impl Options {
    pub fn parse() -> Result<Self> {
        Self::from_args(std::env::args().skip(1))
    }

    fn from_args(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut options = Self {
            rounds: 5,
            seconds: 3,
            transactions: 1_000_000,
            minutes: 60,
            write: false,
            is_quick: false,
            only: Vec::new(),
        };
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value: {USAGE}"));
            match word.as_str() {
                "--rounds" => options.rounds = value()?.parse::<usize>()?.max(1),
                "--seconds" => options.seconds = value()?.parse::<u64>()?.max(1),
                "--transactions" => options.transactions = value()?.parse::<u32>()?.max(1),
                "--minutes" => options.minutes = value()?.parse::<u64>()?.max(1),
                "--quick" => {
                    (options.rounds, options.seconds, options.transactions) = (1, 1, 20_000);
                    options.is_quick = true;
                }
                "--only" => options.only = parse_steps(&value()?)?,
                "--write" => options.write = true,
                other => return Err(format!("unknown option {other}: {USAGE}").into()),
            }
        }
        if options.write && !options.only.is_empty() {
            return Err("--write replaces every table on the page, so it cannot be combined with --only".into());
        }
        Ok(options)
    }

    /// Returns whether the benchmark step should run.
    pub fn wants(&self, step: &str) -> bool {
        (self.only.is_empty() && step != STEADY) || self.only.iter().any(|selected| selected == step)
    }

    /// Describes the number and length of rounds for the benchmark report.
    pub fn describe(&self) -> String {
        format!("median of {} alternating rounds of {} s, each after a 1 s warm-up", self.rounds, self.seconds)
    }
}

fn parse_steps(text: &str) -> Result<Vec<String>> {
    let steps: Vec<String> = text.split(',').map(str::to_owned).collect();
    match steps.iter().find(|step| !STEPS.contains(&step.as_str())) {
        Some(unknown) => Err(format!("unknown step {unknown}: {USAGE}").into()),
        None => Ok(steps),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<Options> {
        Options::from_args(words.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn only_selects_steps_and_conflicts_with_write() {
        let options = parse("--quick --only memory,lives --rounds 2").unwrap();
        assert_eq!((options.rounds, options.seconds, options.transactions), (2, 1, 20_000));
        assert!(options.wants("memory") && options.wants("lives") && !options.wants("load"));
        assert!(parse("").unwrap().wants("load") && !parse("").unwrap().wants(STEADY));
        assert_eq!(parse("--only steady --minutes 2").unwrap().minutes, 2);
        for refused in ["--only nothing", "--only memory --write", "--rounds", "--rounds x", "--nope"] {
            assert!(parse(refused).is_err(), "{refused}");
        }
    }
}
