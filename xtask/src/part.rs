//! Divides the tests among the core and its three extensions, for `cargo xtask test --part`.
//!
//! Extensions can share tests. The core has every test that no extension has, so the four parts are the whole.

use crate::nextest::{UNIT, prefix_filter, union};

/// A part of the product, as ARCHITECTURE.md describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Part {
    Core,
    Jobs,
    Queries,
    Web,
}

impl Part {
    /// Returns the filterset for the part's tests.
    pub(crate) fn filter(self) -> String {
        match self {
            Self::Core => format!("not {}", union(EXTENSIONS.map(Extension::filter))),
            Self::Jobs => JOBS.filter(),
            Self::Queries => QUERIES.filter(),
            Self::Web => WEB.filter(),
        }
    }
}

/// The tests of an extension.
pub(crate) struct Extension {
    /// The crates and modules whose unit and integration tests belong to the extension.
    sources: &'static [&'static str],
    /// The prefixes of end-to-end tests' names.
    pub(crate) end_to_end: &'static [&'static str],
}

pub(crate) const EXTENSIONS: [&Extension; 3] = [&JOBS, &QUERIES, &WEB];

const JOBS: Extension = Extension {
    sources: &[
        "apps/audit/src/groups.rs",
        "apps/audit/src/jobs.rs",
        "apps/cli/src/commands/dev/job_steps.rs",
        "apps/cli/src/commands/job.rs",
        "apps/cli/src/support/job_metrics.rs",
        "apps/tabular",
        "apps/tasks/src/jobs/runner.rs",
        "apps/web-ui/src/jobs.rs",
        "apps/tasks/src/jobs.rs",
        "crates/protocol/src/imported_tables.rs",
        "crates/protocol/src/jobs.rs",
        "service/application/src/run_consent.rs",
        "service/application/src/runs.rs",
    ],
    end_to_end: &[
        "browser::jobs",
        "packages::job_commands",
        "packages::job_examples",
        "packages::job_projects",
        "packages::job_runner",
        "packages::machine_learning",
        "packages::onnx_scoring",
        "packages::runner_groups",
        "packages::spark_join",
    ],
};

const QUERIES: Extension = Extension {
    sources: &[
        "apps/audit/src/runs.rs",
        "apps/cli/src/commands/data/table.rs",
        "apps/cli/src/commands/query_run.rs",
        "apps/tabular",
        "apps/tasks/src/queries/engine.rs",
        "apps/tasks/src/queries/translator.rs",
        "apps/web-ui/src/queries.rs",
        "apps/tasks/src/queries.rs",
        "apps/tasks/src/queries/answers.rs",
        "apps/tasks/src/data/tables.rs",
        "crates/client/src/application/runs.rs",
        "crates/protocol/src/table_documents.rs",
        "crates/sidecar/src/run_cache.rs",
        "crates/sidecar/src/requests/runs.rs",
        "service/application/src/queries.rs",
        "service/application/src/charges/tests/queries.rs",
        "service/application/src/run_consent.rs",
        "service/application/src/runs.rs",
        "service/application/src/table_documents.rs",
    ],
    end_to_end: &[
        "browser::web_ui_queries",
        "command_line::tables::",
        "packages::query_engine",
        "packages::query_engine_with_service",
        "packages::sql_translator",
    ],
};

const WEB: Extension = Extension {
    sources: &["apps/agent", "apps/cli/src/commands/ui.rs", "apps/portal", "apps/web-ui"],
    end_to_end: &[
        "agent::",
        "agent_server::",
        "browser::",
        "command_line::manual::agent",
        "command_line::manual::page",
        "command_line::manual::portal",
        "command_line::strict::interfaces::",
        "command_line::ui::",
        "portal::",
    ],
};

impl Extension {
    fn filter(&self) -> String {
        let sources = union(self.sources.iter().map(|path| source_filter(path)));
        let end_to_end = union(self.end_to_end.iter().map(|prefix| prefix_filter(prefix)));
        format!("({sources} & {UNIT} | {end_to_end})")
    }
}

/// Returns the filterset for the tests in a crate's directory, or in a module's file and its submodules.
fn source_filter(path: &str) -> String {
    let (directory, file) = path.split_once("/src/").unwrap_or((path, ""));
    let package = directory.rsplit('/').next().unwrap_or(directory);
    match file.strip_suffix(".rs") {
        Some(module) => format!("package(={package}) & test(/^{}::/)", module.replace('/', "::")),
        None => format!("package(={package})"),
    }
}

#[cfg(test)]
mod tests {
    use super::{EXTENSIONS, Part, source_filter};
    use crate::places::repository;

    #[test]
    fn core_is_the_complement_of_the_extensions() {
        let [jobs, queries, web] = [Part::Jobs, Part::Queries, Part::Web].map(Part::filter);
        assert_eq!(Part::Core.filter(), format!("not ({jobs} | {queries} | {web})"));
    }

    #[test]
    fn sources_select_a_crate_or_a_module() {
        assert_eq!(source_filter("apps/web-ui"), "package(=web-ui)");
        assert_eq!(source_filter("apps/cli/src/commands/job.rs"), "package(=cli) & test(/^commands::job::/)");
    }

    /// The tests of a renamed module would otherwise silently move to the core. `check::coverage` checks the names of
    /// the end-to-end tests.
    #[test]
    fn listed_sources_exist() {
        for path in EXTENSIONS.iter().flat_map(|extension| extension.sources) {
            assert!(repository().join(path).exists(), "{path}");
        }
    }
}
