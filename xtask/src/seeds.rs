//! `cargo xtask seeds`: runs the simulations at full length, runs Spark jobs, follows the operations guides, boots the
//! guest images under QEMU, and deploys the Kubernetes manifests. `cargo xtask test` runs short versions of the
//! simulations.

mod guest;
mod hardware_check;
mod kubernetes;
mod production;
mod spark;

use std::num::NonZeroUsize;

use self::Length::{Seeds, Whole};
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
const OTHER_NAMES: [&str; 7] =
    [LONG, WORKLOADS, guest::NAME, hardware_check::NAME, kubernetes::NAME, production::NAME, spark::NAME];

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
    fn run(&self, settings: Settings, binaries: &Settings, again: String, report: &mut Report) -> Result<()> {
        let Self { package, suite, test, .. } = *self;
        println!("\n=== {package} {suite} {test} with {settings:?}");
        if suite == PYTHON {
            let folder = repository().join("packages").join(package);
            // Every Python simulation runs the query engine.
            let engine = repository().join("packages/answers");
            let lists = [&engine, &folder].map(|package| package.join("requirements.txt"));
            let python = python::with_requirements(&lists, package)?;
            let mut pytest = python::tool(&python, &folder, &["pytest", "-q", "-p", "no:cacheprovider", "-k", test]);
            return report.check(test, &again, pytest.envs(settings).envs(binaries.clone()));
        }
        let binary = if suite == "lib" { package.to_owned() } else { format!("{package}::{suite}") };
        let selection = Selection {
            build: match package {
                "replication" => Build::Optimised(package),
                _ => Build::Packages(vec![package.into()]),
            },
            step: Some((test.to_owned(), again)),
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

const EVERY_PLACE: Length = Whole("EVERY_PLACE", "1");
const EVERY_BYTE: Length = Whole("EVERY_BYTE", "1");
/// For a simulation that has a fixed list of cases, and runs all of them whatever the number of seeds.
const ALL_CASES: Length = Whole("SEEDS", "1");

/// A package, one of its suites, and that suite's simulations.
type Suite = (&'static str, &'static str, &'static [(&'static str, Length)]);

const SUITES: &[Suite] = &[
    (
        "replication",
        "power_loss",
        &[
            ("random_crashes_lose_no_acknowledged_transaction", Seeds(10_000)),
            ("a_crash_at_any_operation_loses_no_acknowledged_transaction", Seeds(10_000)),
            ("an_io_error_at_any_operation_is_reported_and_recoverable", Seeds(10_000)),
            ("an_io_error_at_any_read_is_recoverable", Seeds(41)),
            ("d109_overlapping_batches_lose_no_acknowledged_write", Seeds(500)),
            ("renames_seen_by_a_restart_are_durable", Seeds(10_000)),
            ("enabled_failpoints_are_detected", ALL_CASES),
            ("every_sync_is_necessary_and_in_order", ALL_CASES),
        ],
    ),
    (
        "replication",
        "cluster",
        &[
            ("network_faults_lose_no_acknowledged_write", Seeds(1_000)),
            ("enabled_failpoints_are_detected", ALL_CASES),
            ("simulations_are_reproducible_by_seed", Seeds(100)),
            ("group_restarts_while_most_voters_are_being_removed", ALL_CASES),
        ],
    ),
    (
        "replication",
        "group",
        &[
            ("there_is_a_leader_soon_and_a_healthy_one_stays", Seeds(1_000)),
            ("enabled_failpoints_are_detected", ALL_CASES),
            ("leadership_can_be_handed_back_and_forth", ALL_CASES),
        ],
    ),
    (
        "node",
        "lib",
        &[
            ("startup_survives_power_loss_at_every_disk_operation", EVERY_PLACE),
            ("startup_detects_every_modified_byte_unless_listed_as_harmless", EVERY_PLACE),
            ("acknowledged_rekeys_survive_power_loss", EVERY_PLACE),
            ("corrupt_sealing_key_is_rejected_by_name", EVERY_PLACE),
        ],
    ),
    ("governance", "powers", &[("d32_", EVERY_PLACE)]),
    (
        "ledger",
        "ledgers",
        &[
            ("every_byte::", EVERY_BYTE),
            ("mutations::every_modified_byte_is_located", EVERY_BYTE),
            ("mutations::bit_flips_at_end_of_ledger_are_detected", EVERY_BYTE),
            ("snapshots::every_modified_byte_is_detected", EVERY_BYTE),
        ],
    ),
    (
        "attestation",
        "lib",
        &[
            ("bit_flip_in_report_fails_check_for_its_field", EVERY_BYTE),
            ("bit_flip_in_document_fails_corresponding_check", EVERY_BYTE),
            ("bit_flip_in_quote_fails_corresponding_check", EVERY_BYTE),
            ("bit_flip_in_gpu_report_fails_corresponding_check", EVERY_BYTE),
            ("every_modified_quote_is_rejected", EVERY_BYTE),
            ("modified_collateral_fails_corresponding_check", EVERY_BYTE),
            ("modified_reference_values_are_rejected", EVERY_BYTE),
            ("results_match_nvidia_verifier", Whole("DIFFERENTIAL_CASES", "100")),
        ],
    ),
    ("attestation", "differential", &[("both_reject_modified", Whole("DIFFERENTIAL_CASES", "4000"))]),
    (
        "suites",
        "suites",
        &[
            ("recovery_drill_predicts_recovery_and_changes_nothing", Whole("CGS_REHEARSALS", "100")),
            ("d40_acknowledged_writes_survive_sigkill", Whole("CGS_KILLS", "100")),
            ("d64_only_accepted_quorums_decrypt_deposits_in_any_copy", Whole("CGS_HISTORIES", "50")),
            ("d153_limits_and_withdrawals_hold_over_all_copies", Whole("CGS_HISTORIES", "20")),
            ("d183_line_never_claims_what_a_copy_can_break", Whole("CGS_HISTORIES", "30")),
            ("d185_file_arrives_after_its_upload_and_its_node_are_killed", Whole("CGS_FILE_MIB", "5120")),
            ("responses_match_openapi_description", EVERY_PLACE),
        ],
    ),
    (
        "cgs",
        "command_line",
        &[
            ("drill_verdict_equals_outcome_of_recovery", Seeds(500)),
            ("check_fails_exactly_when_export_would_differ", Seeds(30)),
        ],
    ),
    (
        "answers",
        PYTHON,
        &[
            ("test_neighbours_are_within_the_charge_for_every_operation", Seeds(30)),
            ("test_work_does_not_depend_on_a_person_with_many_rows", ALL_CASES),
            ("test_random_analyses_equal_the_oracle", Seeds(100)),
        ],
    ),
    (
        "sql",
        PYTHON,
        &[("test_random_accepted_queries_equal_duckdb", Seeds(2_000)), ("test_exported_files", Seeds(200))],
    ),
];

fn simulations() -> impl Iterator<Item = Simulation> {
    SUITES.iter().flat_map(|&(package, suite, tests)| {
        tests.iter().map(move |&(test, length)| Simulation { package, suite, test, length })
    })
}

/// Returns the names of the simulations among the packages' own tests. Even their short versions take longer than all
/// other tests of their packages. The `powers` tests are not listed, because nothing else checks who must approve each
/// action.
pub(crate) fn among_package_tests() -> impl Iterator<Item = &'static str> {
    simulations()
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
    let is_named = |simulation: Simulation| simulation.suite == name || simulation.test == name;
    if OTHER_NAMES.contains(&name) || simulations().any(is_named) {
        return Ok(name.to_owned());
    }
    let all: Vec<_> = simulations()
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
    for simulation in simulations().filter(|candidate| options.includes(candidate)) {
        let mut again = format!("cargo xtask seeds --only {}", simulation.test);
        let settings = match simulation.length {
            Seeds(usual) => {
                let count = options.count.unwrap_or(usual);
                again += &format!(" --from {} --count {count}", options.from);
                vec![("SEEDS", count.to_string().into()), ("FROM", options.from.to_string().into())]
            }
            Whole(variable, value) => vec![(variable, value.into())],
        };
        simulation.run(settings, &binaries, again, &mut report)?;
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
    if options.only.as_ref().is_none_or(|only| only == production::NAME) {
        production::run(&binaries, &mut report)?;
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

    use super::{Options, PYTHON, simulations, validate_name};
    use crate::places::repository;

    #[test]
    fn options_accept_only_known_simulations() {
        let options = Options { count: None, from: 0, only: Some(validate_name("power_loss").unwrap()) };
        assert!(simulations().any(|simulation| options.includes(&simulation)));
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
        for one in simulations() {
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
