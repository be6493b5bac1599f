//! The merge gate, which defers the tests of a few expensive topics unless their files have changed (D130).

/// The only topics whose tests may depend on what has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topic {
    Spark,
    MachineLearning,
    JavaScriptRuntimes,
    Accessibility,
}

/// These files select and install what every topic runs.
const COMMON_PATHS: &[&str] = &["xtask/src/gate.rs", "xtask/src/pytest", "xtask/src/python.rs", "xtask/src/tools.rs"];

const JOB_PATHS: &[&str] = &[
    "apps/cli/src/commands/dev",
    "apps/cli/src/commands/job",
    "apps/toolkit/",
    "apps/workflows/src/jobs",
    "crates/protocol/src/jobs",
    "examples/jobs/",
    "packages/jobs/",
    "packages/python/",
    "tests/packages/",
    "tests/workloads/",
];

impl Topic {
    const ALL: [Self; 4] = [Self::Spark, Self::MachineLearning, Self::JavaScriptRuntimes, Self::Accessibility];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Spark => "Spark",
            Self::MachineLearning => "the machine-learning libraries",
            Self::JavaScriptRuntimes => "the extra JavaScript runtimes",
            Self::Accessibility => "the accessibility crawl",
        }
    }

    /// Returns the prefixes of the paths that affect this topic.
    fn paths(self) -> Vec<&'static str> {
        let own: &[&[&str]] = match self {
            Self::Spark => &[JOB_PATHS, &["apps/tabular/", "crates/sidecar/"]],
            Self::MachineLearning => &[JOB_PATHS],
            Self::JavaScriptRuntimes => &[&["packages/build_packages.py", "packages/typescript/", "tests/packages/"]],
            Self::Accessibility => &[&["apps/web-desk/", "apps/web-ui/", "tests/browser/", "xtask/src/chromium.rs"]],
        };
        [COMMON_PATHS, &own.concat()].concat()
    }
}

/// Returns the topics that none of the changed files affects.
pub(crate) fn unaffected(files: &[String]) -> Vec<Topic> {
    let has_changed = |prefix| files.iter().any(|file| file.starts_with(prefix));
    Topic::ALL.into_iter().filter(|topic| !topic.paths().into_iter().any(has_changed)).collect()
}

#[cfg(test)]
mod tests {
    use super::{Topic, unaffected};
    use crate::places::repository;

    #[test]
    fn d130_topic_is_deferred_only_while_its_files_are_unchanged() {
        let after = |file: &str| unaffected(&["README.md".to_owned(), file.to_owned()]);
        assert_eq!(after("crates/ledger/src/lib.rs"), Topic::ALL);
        assert_eq!(after("packages/jobs/requirements.txt"), [Topic::JavaScriptRuntimes, Topic::Accessibility]);
        assert!(!after("apps/web-ui/templates/base.html").contains(&Topic::Accessibility));
        assert!(!after("packages/typescript/src/index.ts").contains(&Topic::JavaScriptRuntimes));
        assert_eq!(after("xtask/src/tools.rs"), []);
    }

    /// After a rename, the gate would otherwise defer a topic whose files have changed.
    #[test]
    fn listed_paths_exist() {
        for prefix in Topic::ALL.into_iter().flat_map(Topic::paths) {
            let path = repository().join(prefix);
            assert!(path.exists() || path.with_extension("rs").exists(), "{prefix}");
        }
    }
}
