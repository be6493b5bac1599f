//! Voting rights tests (D32). They check the bundled constitution, running in real script hosts, against the table in
//! `tests/data/powers.tsv`, and search for sequences of proposals with which a single party could extend its rights.
//!
//! The table lists the expected decisions and is not derived from the constitution's rules. The test binary starts
//! itself as the script host, so it has its own `main`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test with its own main: a panic is the failure report"
)]

mod people;
mod permissive;
mod phases;
#[path = "../runner/mod.rs"]
mod runner;
mod runs;
mod search;
mod service;
mod table;
mod terms;
mod walk;

use std::process::ExitCode;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(service::SCRIPT_HOST) {
        return sandbox::script_host_main();
    }
    let tests: [(&str, fn()); 9] = [
        ("powers_table_is_complete", table::powers_table_is_complete),
        ("d32_voting_rights_match_powers_table", walk::d32_voting_rights_match_powers_table),
        ("d32_comparison_detects_gained_permissions", permissive::d32_comparison_detects_gained_permissions),
        ("d32_operators_alone_cannot_extend_rights", search::d32_operators_alone_cannot_extend_rights),
        ("d32_all_roles_combined_cannot_extend_rights", search::d32_all_roles_combined_cannot_extend_rights),
        (
            "d32_no_rights_gained_after_last_voting_member_leaves",
            search::d32_no_rights_gained_after_last_voting_member_leaves,
        ),
        ("d32_other_roles_have_no_rights_alone", search::d32_other_roles_have_no_rights_alone),
        ("parties_decide_on_contracts_with_terms", terms::parties_decide_on_contracts_with_terms),
        ("accepted_terms_are_in_force", terms::accepted_terms_are_in_force),
    ];
    runner::run(&tests)
}
