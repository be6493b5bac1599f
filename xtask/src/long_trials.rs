//! The end-to-end tests that are too long for `cargo xtask test`, and that `cargo xtask seeds` runs instead.

/// The name by which `cargo xtask seeds --only` selects these tests.
pub(crate) const NAME: &str = "long";

/// The reason that `cargo xtask test` gives for skipping these tests.
pub(crate) const SKIP_REASON: &str = "a long trial: run `cargo xtask seeds --only long`";

/// Tests of the `suites` binary. Each comment says which shorter tests cover the same behaviour in every run.
const TESTS: [&str; 5] = [
    // The `drill` suite and `recompute::network`.
    "nodes::service_survives_losing_all_nodes_twice",
    // The `crash` suite, the power loss simulations and `nodes::node_failures_cause_no_data_loss_or_false_alerts`.
    "nodes::node_restarts_cause_no_data_loss_or_false_alerts",
    // The other tests of the `packages` suite, which install the packages from their files.
    "packages::packages_install_from_files_and_git_url",
    // `recompute::d39_every_decision_in_long_history_is_recomputed_from_ledger`, which does not measure memory.
    "recompute::growth::audit_memory_does_not_grow_with_decision_count",
    // The certificate renewals in the `admin` suite, and the other tests whose names start with `d43`.
    "years::d43_no_member_is_locked_out_over_two_years",
];

pub(crate) fn contains(test: &str) -> bool {
    TESTS.contains(&test)
}

/// Returns the long trials of one suite.
pub(crate) fn in_suite(suite: &str) -> impl Iterator<Item = &'static str> {
    let is_in_suite = move |test: &&str| test.split("::").next() == Some(suite);
    TESTS.into_iter().filter(is_in_suite)
}

#[cfg(test)]
mod tests {
    use super::{TESTS, in_suite};
    use crate::suites::SUITES;

    #[test]
    fn each_long_trial_belongs_to_one_suite() {
        let found = SUITES.iter().flat_map(|suite| in_suite(suite.name));
        assert_eq!(found.count(), TESTS.len());
    }
}
