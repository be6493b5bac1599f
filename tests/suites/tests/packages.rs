//! Runs the tests in `tests/packages`, which install the Python and TypeScript packages as users would and run them
//! against a service and a sidecar.

use std::process::Command;

use suites::{Result, cgs_binary, python, repository, run};

fn test(script: &str) -> Result<()> {
    let mut command = Command::new(python());
    command.args(["-m", "pytest", "-q", "--tb=short", "-rs", "-p", "no:cacheprovider"]);
    command
        .env("CGS_BIN", cgs_binary())
        // Do not load other packages' pytest plugins, which would only slow the run down.
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("PYTHONDONTWRITEBYTECODE", "1");
    print!(
        "{}",
        run(command.arg(repository().join("tests/packages").join(script)))?.succeeded(script)?
    );
    Ok(())
}

/// Runs the commands in `docs/workloads/write.md` with the example that the guide shows.
#[test]
fn the_guide_for_programs_works_as_it_is_written() -> Result<()> {
    test("test_guide.py")
}

/// Runs the clean room from `docs/tutorials/three-organisations.md` using the Python package.
#[test]
#[ignore = "needs user namespaces"]
fn the_clean_room_of_the_tutorial_runs_in_python() -> Result<()> {
    test("test_tutorial.py")
}

#[test]
fn programs_get_what_the_contract_grants_and_nothing_without_consent() -> Result<()> {
    test("test_room.py")
}

#[test]
fn programs_for_earlier_releases_run_unchanged() -> Result<()> {
    test("test_released.py")
}

/// Sends the same requests to `cgs dev` and to the in-memory clean rooms, and also tests result review.
#[test]
fn clean_rooms_in_memory_answer_as_real_ones() -> Result<()> {
    test("test_fakes.py")
}

#[test]
fn lost_answers_and_restarts_of_the_sidecar_repeat_nothing_that_counts() -> Result<()> {
    test("test_requests.py")
}

/// Uses a scripted sidecar that drops responses, and compares the requests that workloads retry.
#[test]
fn what_a_program_repeats_counts_once() -> Result<()> {
    test("test_repeats.py")
}

#[test]
fn programs_read_data_in_any_order_although_transfers_are_interrupted() -> Result<()> {
    test("test_data.py")
}

#[test]
#[ignore = "needs JavaScript runtimes"]
fn secrets_and_tokens_go_to_no_proxy_and_to_no_other_server() -> Result<()> {
    test("test_destinations.py")
}

/// Charges budgets from each language's package, and runs `examples/approved-analyses`.
#[test]
fn programs_run_only_the_analyses_that_all_owners_have_approved() -> Result<()> {
    test("test_analyses.py")
}

/// Asks, starts and answers questions from each language's package, over connections that drop responses.
#[test]
fn a_question_is_charged_and_answered_once() -> Result<()> {
    test("test_questions.py")
}

#[test]
fn packages_are_installed_from_their_files_and_from_a_git_url() -> Result<()> {
    test("test_install.py")
}

/// Runs the query engine's own tests and the commands in `docs/tutorials/private-query.md`.
#[test]
fn query_engine_passes_its_tests_and_its_tutorial() -> Result<()> {
    test("test_answers.py")
}

#[test]
fn every_test_script_is_run() -> Result<()> {
    for entry in std::fs::read_dir(repository().join("tests/packages"))? {
        let name = entry?.file_name().display().to_string();
        let is_run = include_str!("packages.rs").contains(&format!("test({name:?})"));
        assert!(is_run || !name.starts_with("test_"), "no test runs {name}");
    }
    Ok(())
}
