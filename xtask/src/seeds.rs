//! `cargo xtask seeds`: runs the simulations at full length, runs Spark jobs, boots the guest images under QEMU, and
//! deploys the Kubernetes manifests. `cargo xtask test` runs short versions of the simulations.

mod guest;
mod hardware_check;
mod kubernetes;
mod spark;

use std::num::NonZeroUsize;

use crate::nextest::{prefix_filter, union};
use crate::places::repository;
use crate::report::Report;
use crate::test_build::{self, Build, Settings};
use crate::test_run::{self, Selection};
use crate::{Result, python};

/// `--only long` runs just these long end-to-end tests, which `cargo xtask test` also runs.
const LONG: &str = "long";
const LONG_TRIALS: [&str; 5] = [
    "nodes::service_survives_losing_all_nodes_twice",
    "nodes::node_restarts_cause_no_data_loss_or_false_alerts",
    "packages::installation",
    "recompute::growth::audit_memory_does_not_grow_with_decision_count",
    "years::d43_no_member_is_locked_out_over_two_years",
];

/// Selects the public workloads, including PyTorch, which is a download of several gigabytes.
const WORKLOADS: &str = "packages::public_workloads_run_as_jobs";

/// The names that `--only` accepts besides those of the simulations.
const OTHER_NAMES: [&str; 6] = [LONG, WORKLOADS, guest::NAME, hardware_check::NAME, kubernetes::NAME, spark::NAME];

/// The suite name that selects the Python tests in `packages/PACKAGE`.
const PYTHON: &str = "pytest";

/// A simulation test that supports a longer run than its default.
struct Simulation {
    package: &'static str,
    /// The name of the test file or directory under `tests`, or `lib` for unit tests.
    suite: &'static str,
    test: &'static str,
    length: Length,
}

impl Simulation {
    /// Runs the simulation with the variables that set its length.
    fn run(&self, settings: Settings, report: &mut Report) -> Result<()> {
        let Self { package, suite, test, .. } = *self;
        println!("\n=== {package} {suite} {test} with {settings:?}");
        if suite == PYTHON {
            let folder = repository().join("packages").join(package);
            // Every Python simulation runs the query engine.
            let engine = repository().join("packages/answers");
            let lists = [&engine, &folder].map(|package| package.join("requirements.txt"));
            let python = python::with_requirements(&lists, package)?;
            let mut pytest = python::tool(&python, &folder, &["pytest", "-q", "-p", "no:cacheprovider", "-k", test]);
            return report.check(test, &format!("cargo xtask seeds --only {test}"), pytest.envs(settings));
        }
        let binary = if suite == "lib" { package.to_owned() } else { format!("{package}::{suite}") };
        let selection = Selection {
            build: match package {
                "replication" => Build::Optimised(package),
                _ => Build::Packages(vec![package.into()]),
            },
            step: Some((test.to_owned(), format!("cargo xtask seeds --only {test}"))),
            jobs: Some(NonZeroUsize::MIN),
            shows_output: true,
            settings,
            ..Selection::new(format!("binary_id(={binary}) & test({test})"))
        };
        match test_run::run(&selection, report)? {
            Some(0) => Err(format!("{binary} has no test {test}").into()),
            _ => Ok(()),
        }
    }
}

/// How to make a simulation run at full length.
#[derive(Clone, Copy)]
enum Length {
    /// Run this many seeds unless `--count` is given. Each simulation's default is chosen to take a few minutes on two
    /// CPUs.
    Seeds(u64),
    /// Run all cases instead of a sample, by setting this environment variable to this value.
    Whole(&'static str, &'static str),
}

const fn power_loss(test: &'static str) -> Simulation {
    Simulation { package: "replication", suite: "power_loss", test, length: Length::Seeds(10_000) }
}

const fn cluster(test: &'static str) -> Simulation {
    Simulation { package: "replication", suite: "cluster", test, length: Length::Seeds(1_000) }
}

const fn start(test: &'static str) -> Simulation {
    Simulation { package: "node", suite: "lib", test, length: Length::Whole("EVERY_PLACE", "1") }
}

const fn group(test: &'static str) -> Simulation {
    Simulation { package: "replication", suite: "group", test, length: Length::Seeds(1_000) }
}

const fn ledgers(test: &'static str) -> Simulation {
    Simulation { package: "ledger", suite: "ledgers", test, length: Length::Whole("EVERY_BYTE", "1") }
}

const fn evidence(test: &'static str) -> Simulation {
    Simulation { package: "attestation", suite: "lib", test, length: Length::Whole("EVERY_BYTE", "1") }
}

/// Marks a simulation that has a fixed list of cases, and runs all of them whatever the number of seeds.
const fn all_cases(simulation: Simulation) -> Simulation {
    Simulation { length: Length::Whole("SEEDS", "1"), ..simulation }
}

const SIMULATIONS: &[Simulation] = &[
    power_loss("random_crashes_lose_no_acknowledged_transaction"),
    power_loss("a_crash_at_any_operation_loses_no_acknowledged_transaction"),
    power_loss("an_io_error_at_any_operation_is_reported_and_recoverable"),
    Simulation { length: Length::Seeds(41), ..power_loss("an_io_error_at_any_read_is_recoverable") },
    Simulation { length: Length::Seeds(500), ..power_loss("d109_overlapping_batches_lose_no_acknowledged_write") },
    power_loss("renames_seen_by_a_restart_are_durable"),
    all_cases(power_loss("enabled_failpoints_are_detected")),
    all_cases(power_loss("every_sync_is_necessary_and_in_order")),
    cluster("network_faults_lose_no_acknowledged_write"),
    all_cases(cluster("enabled_failpoints_are_detected")),
    Simulation { length: Length::Seeds(100), ..cluster("simulations_are_reproducible_by_seed") },
    all_cases(cluster("group_restarts_while_most_voters_are_being_removed")),
    group("there_is_a_leader_soon_and_a_healthy_one_stays"),
    all_cases(group("enabled_failpoints_are_detected")),
    all_cases(group("leadership_can_be_handed_back_and_forth")),
    start("startup_survives_power_loss_at_every_disk_operation"),
    start("startup_detects_every_modified_byte_unless_listed_as_harmless"),
    start("acknowledged_rekeys_survive_power_loss"),
    start("corrupt_sealing_key_is_rejected_by_name"),
    Simulation { package: "governance", suite: "powers", test: "d32_", length: Length::Whole("EVERY_PLACE", "1") },
    ledgers("every_byte::"),
    ledgers("mutations::every_modified_byte_is_located"),
    ledgers("mutations::bit_flips_at_end_of_ledger_are_detected"),
    ledgers("snapshots::every_modified_byte_is_detected"),
    evidence("bit_flip_in_report_fails_check_for_its_field"),
    evidence("bit_flip_in_document_fails_corresponding_check"),
    evidence("bit_flip_in_quote_fails_corresponding_check"),
    evidence("bit_flip_in_gpu_report_fails_corresponding_check"),
    evidence("every_modified_quote_is_rejected"),
    evidence("modified_collateral_fails_corresponding_check"),
    evidence("modified_reference_values_are_rejected"),
    Simulation {
        package: "attestation",
        suite: "lib",
        test: "results_match_nvidia_verifier",
        length: Length::Whole("DIFFERENTIAL_CASES", "100"),
    },
    Simulation {
        package: "attestation",
        suite: "differential",
        test: "both_reject_modified",
        length: Length::Whole("DIFFERENTIAL_CASES", "4000"),
    },
    Simulation {
        package: "suites",
        suite: "suites",
        test: "recovery_drill_predicts_recovery_and_changes_nothing",
        length: Length::Whole("CGS_REHEARSALS", "100"),
    },
    Simulation {
        package: "suites",
        suite: "suites",
        test: "d40_acknowledged_writes_survive_sigkill",
        length: Length::Whole("CGS_KILLS", "100"),
    },
    Simulation {
        package: "suites",
        suite: "suites",
        test: "d64_only_accepted_quorums_decrypt_deposits_in_any_copy",
        length: Length::Whole("CGS_HISTORIES", "50"),
    },
    Simulation {
        package: "suites",
        suite: "suites",
        test: "d153_limits_and_withdrawals_hold_over_all_copies",
        length: Length::Whole("CGS_HISTORIES", "20"),
    },
    Simulation {
        package: "suites",
        suite: "suites",
        test: "responses_match_openapi_description",
        length: Length::Whole("EVERY_PLACE", "1"),
    },
    Simulation {
        package: "cgs",
        suite: "command_line",
        test: "drill_verdict_equals_outcome_of_recovery",
        length: Length::Seeds(500),
    },
    Simulation {
        package: "cgs",
        suite: "command_line",
        test: "check_fails_exactly_when_export_would_differ",
        length: Length::Seeds(30),
    },
    Simulation {
        package: "answers",
        suite: PYTHON,
        test: "test_d58_results_are_exact_and_neighbours_are_within_the_sensitivity",
        length: Length::Seeds(400),
    },
    Simulation {
        package: "answers",
        suite: PYTHON,
        test: "test_neighbours_are_within_the_charge_for_every_operation",
        length: Length::Seeds(30),
    },
    Simulation {
        package: "answers",
        suite: PYTHON,
        test: "test_people_2_work_does_not_depend_on_a_person_with_many_rows",
        length: Length::Whole("SEEDS", "1"),
    },
    Simulation {
        package: "answers",
        suite: PYTHON,
        test: "test_random_analyses_equal_the_oracle",
        length: Length::Seeds(100),
    },
    Simulation {
        package: "sql",
        suite: PYTHON,
        test: "test_random_accepted_queries_equal_duckdb",
        length: Length::Seeds(2_000),
    },
];

/// Returns the names of the simulations among the packages' own tests. Even their short versions take longer than all
/// other tests of their packages. The `powers` tests are not listed, because nothing else checks who must approve each
/// action.
pub(crate) fn among_package_tests() -> impl Iterator<Item = &'static str> {
    SIMULATIONS
        .iter()
        .filter(|simulation| ![PYTHON, "suites", "command_line", "powers"].contains(&simulation.suite))
        .map(|simulation| simulation.test)
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The number of seeds. The default depends on the simulation
    #[arg(long)]
    count: Option<u64>,
    /// The first seed
    #[arg(long, value_name = "SEED", default_value_t = 0)]
    from: u64,
    /// Run only this suite or test. An unknown name lists them all
    #[arg(long, value_name = "TEST", value_parser = validate_name)]
    only: Option<String>,
}

impl Options {
    fn includes(&self, simulation: &Simulation) -> bool {
        self.only.as_ref().is_none_or(|only| only == simulation.suite || only == simulation.test)
    }
}

fn validate_name(name: &str) -> std::result::Result<String, String> {
    let is_named = |simulation: &Simulation| simulation.suite == name || simulation.test == name;
    if OTHER_NAMES.contains(&name) || SIMULATIONS.iter().any(is_named) {
        return Ok(name.to_owned());
    }
    let all: Vec<_> = SIMULATIONS
        .iter()
        .map(|simulation| format!("{} {}", simulation.suite, simulation.test))
        .chain(OTHER_NAMES.map(str::to_owned))
        .collect();
    Err(format!("there is no simulation `{name}`; there are (suite and test):\n{}", all.join("\n")))
}

/// Runs the simulations one at a time, each on all CPUs. Returns `true` if none fails. A failing seed is printed with
/// the command that reproduces it.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let mut report = Report::default();
    if options.only.as_deref() == Some(LONG) {
        test_run::run(&Selection::new(union(LONG_TRIALS.map(prefix_filter))), &mut report)?;
        return Ok(report.finish());
    }
    let Some(binaries) = test_build::build_binaries(&mut report)? else {
        return Ok(report.finish());
    };
    for simulation in SIMULATIONS.iter().filter(|candidate| options.includes(candidate)) {
        let settings = match simulation.length {
            Length::Seeds(usual) => {
                let numbers = [("SEEDS", options.count.unwrap_or(usual)), ("FROM", options.from)];
                numbers.map(|(variable, number)| (variable, number.to_string().into())).into()
            }
            Length::Whole(variable, value) => vec![(variable, value.into())],
        };
        simulation.run(settings, &mut report)?;
    }
    if options.only.as_deref().is_none_or(|only| [WORKLOADS, "suites"].contains(&only)) {
        let filter = union(["packages::job_examples", "packages::machine_learning"].map(prefix_filter));
        let settings = vec![("EVERY_WORKLOAD", "1".into())];
        test_run::run(&Selection { settings, ..Selection::new(filter) }, &mut report)?;
    }
    if options.only.as_ref().is_none_or(|only| only == spark::NAME) {
        spark::run(&binaries, &mut report)?;
    }
    if options.only.as_ref().is_none_or(|only| only == hardware_check::NAME) {
        hardware_check::run(&binaries, &mut report)?;
    }
    if options.only.as_ref().is_none_or(|only| only == guest::NAME) {
        guest::run(&mut report)?;
    }
    if options.only.as_ref().is_none_or(|only| only == kubernetes::NAME) {
        kubernetes::run(&mut report)?;
    }
    Ok(report.finish())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Options, PYTHON, SIMULATIONS, validate_name};
    use crate::places::repository;

    #[test]
    fn options_accept_only_known_simulations() {
        let options = Options { count: None, from: 0, only: Some(validate_name("power_loss").unwrap()) };
        assert!(SIMULATIONS.iter().any(|simulation| options.includes(simulation)));
        assert!(validate_name("nothing").is_err());
    }

    /// Returns the concatenated contents of all files under `place`, or of the single source file with that name.
    fn sources(place: &Path) -> String {
        match std::fs::read_dir(place) {
            Ok(entries) => entries.map(|entry| sources(&entry.unwrap().path())).collect(),
            // Ignore read errors, because compiled Python files are not UTF-8.
            Err(_) if place.is_file() => std::fs::read_to_string(place).unwrap_or_default(),
            Err(_) => std::fs::read_to_string(place.with_extension("rs")).unwrap(),
        }
    }

    /// A misspelt name would otherwise be found only hours into a run.
    #[test]
    fn every_simulation_exists() {
        for one in SIMULATIONS {
            let package = || crate::places::package_directory(one.package).unwrap();
            let (folder, word) = match one.suite {
                "lib" => (package().join("src"), "fn"),
                PYTHON => (repository().join("packages").join(one.package).join("tests"), "def"),
                "suites" => (package().join("tests"), "fn"),
                suite => (package().join("tests").join(suite), "fn"),
            };
            let source = sources(&folder);
            let name = one.test.rsplit("::").next().unwrap();
            assert!(source.contains(&format!("{word} {name}")), "{}", one.test);
        }
    }
}
