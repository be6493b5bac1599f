//! Divides the Python tests into pytest runs.

use std::process::Command;

use crate::gate::Topic;
use crate::places::{repository, target};
use crate::python;

/// One pytest process, whose tests have the same environment, prerequisites and topic.
pub(crate) struct Run {
    /// The suite's name, followed by `::` and a name within the suite.
    pub(crate) name: &'static str,
    /// The prerequisites, apart from the Python environments.
    pub(crate) needs: &'static [&'static str],
    pub(crate) topic: Option<Topic>,
    /// A virtual environment under `target/`.
    environment: &'static str,
    directory: &'static str,
    files: Files,
    /// An expression for `pytest -m`. An empty expression selects every test.
    markers: &'static str,
}

/// A selection of the test files in a directory.
enum Files {
    Only(&'static [&'static str]),
    Except(&'static [&'static str]),
}

/// The environment with the libraries of the query engine and the job runner, which `tests/packages/tools.py` installs.
const LIBRARY_ENVIRONMENT: &str = "packages/venv";

const DEFAULT: Run = Run {
    name: "",
    needs: &[],
    topic: None,
    environment: "venv",
    directory: "",
    files: Files::Except(&[]),
    markers: "",
};

/// Within each suite, the longest runs come first.
pub(crate) const RUNS: &[Run] = &[
    Run {
        name: "browser::web_ui",
        needs: &["Chromium", "Node.js", "openssl", "oidc-provider"],
        directory: "tests/browser",
        files: Files::Except(&[
            "test_answers.py",
            "test_jobs.py",
            "test_pages.py",
            "test_pilot.py",
            "test_sample.py",
            "test_workspace.py",
        ]),
        ..DEFAULT
    },
    Run {
        name: "browser::web_ui_queries",
        needs: &["Chromium"],
        directory: "tests/browser",
        files: Files::Only(&["test_answers.py", "test_pilot.py", "test_sample.py", "test_workspace.py"]),
        ..DEFAULT
    },
    Run {
        name: "browser::web_ui_pages",
        needs: &["Chromium"],
        directory: "tests/browser",
        files: Files::Only(&["test_pages.py"]),
        markers: "not accessibility",
        ..DEFAULT
    },
    Run {
        name: "browser::accessibility",
        needs: &["Chromium"],
        topic: Some(Topic::Accessibility),
        directory: "tests/browser",
        files: Files::Only(&["test_pages.py"]),
        markers: "accessibility",
        ..DEFAULT
    },
    Run {
        name: "browser::jobs",
        needs: &["Chromium", "bubblewrap", "a working job sandbox"],
        directory: "tests/browser",
        files: Files::Only(&["test_jobs.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::runner_groups",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "PySpark"],
        directory: "tests/packages",
        files: Files::Only(&["test_groups.py", "test_job_projects.py"]),
        markers: "spark",
        ..DEFAULT
    },
    Run {
        name: "packages::query_engine",
        needs: &["Node.js"],
        directory: "packages/answers/tests",
        environment: LIBRARY_ENVIRONMENT,
        ..DEFAULT
    },
    Run {
        name: "packages::job_commands",
        needs: &["Node.js", "bubblewrap", "a working job sandbox"],
        directory: "tests/packages",
        files: Files::Only(&["test_jobs.py", "test_member_jobs.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::pilot",
        needs: &["Node.js", "bubblewrap", "a working job sandbox"],
        directory: "tests/packages",
        files: Files::Only(&["test_pilot.py", "test_decisions.py", "test_member_guides.py", "test_round_trips.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::collaborations",
        needs: &["Node.js", "bubblewrap", "a working job sandbox"],
        directory: "tests/packages",
        files: Files::Only(&["test_collaboration.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::spark_join",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "Java", "PySpark"],
        topic: Some(Topic::Spark),
        directory: "tests/packages",
        files: Files::Only(&["test_spark_join.py", "test_spark_readers.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::job_runner",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "user namespaces"],
        directory: "packages/jobs/tests",
        files: Files::Except(&["test_spark_scripts.py"]),
        environment: LIBRARY_ENVIRONMENT,
        ..DEFAULT
    },
    Run {
        name: "packages::job_projects",
        needs: &["Node.js", "bubblewrap", "a working job sandbox"],
        directory: "tests/packages",
        files: Files::Only(&["test_job_environments.py", "test_job_projects.py", "test_private_outputs.py"]),
        markers: "not spark",
        ..DEFAULT
    },
    Run {
        name: "packages::hardware_check",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "user namespaces", "/dev/fuse", "mke2fs"],
        directory: "tests/hardware-check",
        files: Files::Only(&["test_kvm.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::job_examples",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "user namespaces"],
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py", "test_job_workloads.py"]),
        markers: "not machine_learning",
        ..DEFAULT
    },
    Run {
        name: "packages::sdk",
        needs: &["Node.js", "openssl"],
        directory: "tests/packages",
        files: Files::Only(&[
            "test_analyses.py",
            "test_data.py",
            "test_data_versions.py",
            "test_destinations.py",
            "test_fakes.py",
            "test_frames.py",
            "test_guide.py",
            "test_leases.py",
            "test_questions.py",
            "test_released.py",
            "test_repeats.py",
            "test_requests.py",
            "test_room.py",
        ]),
        markers: "not javascript_runtimes",
        ..DEFAULT
    },
    Run {
        name: "packages::machine_learning",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "user namespaces"],
        topic: Some(Topic::MachineLearning),
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py", "test_job_workloads.py"]),
        markers: "machine_learning and not onnx",
        ..DEFAULT
    },
    Run {
        name: "packages::query_engine_with_service",
        needs: &["Node.js", "curl"],
        directory: "tests/packages",
        files: Files::Only(&["test_answers.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::installation",
        needs: &["Node.js", "git"],
        directory: "tests/packages",
        files: Files::Only(&["test_install.py"]),
        ..DEFAULT
    },
    Run {
        name: "packages::onnx_scoring",
        needs: &["Node.js", "bubblewrap", "a working job sandbox", "an ONNX model"],
        topic: Some(Topic::MachineLearning),
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py"]),
        markers: "onnx",
        ..DEFAULT
    },
    Run {
        name: "packages::sql_translator",
        needs: &["Node.js"],
        directory: "packages/sql/tests",
        environment: LIBRARY_ENVIRONMENT,
        ..DEFAULT
    },
    Run {
        name: "packages::javascript_runtimes",
        needs: &["Node.js", "openssl", "JavaScript runtimes"],
        topic: Some(Topic::JavaScriptRuntimes),
        directory: "tests/packages",
        files: Files::Only(&["test_destinations.py"]),
        markers: "javascript_runtimes",
        ..DEFAULT
    },
    Run {
        name: "packages::trusted_host",
        needs: &["Node.js", "user namespaces"],
        directory: "tests/packages",
        files: Files::Only(&["test_tutorial.py"]),
        ..DEFAULT
    },
    Run { name: "admin::alerts", needs: &["Prometheus"], directory: "tests/alarms", ..DEFAULT },
    Run { name: "nodes::cluster_checks", directory: "tests/cluster", ..DEFAULT },
];

impl Run {
    /// Returns a command that prints one line for each test. The caller adds the variables for binaries and tools.
    pub(crate) fn command(&self) -> Command {
        let interpreter = target().join(self.environment).join("bin/python");
        let words = ["pytest", "-v", "--tb=short", "--color=no", "-p", "no:cacheprovider"];
        let mut command = python::tool(&interpreter, &repository(), &words);
        // Other packages' plugins would only slow the run down.
        command.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
        command.args(["-o", "console_output_style=classic", "-m", self.markers]);
        // A test that hangs prints its stack and ends the run.
        command.args(["-o", "faulthandler_timeout=1200"]);
        command.args(["-o", "faulthandler_exit_on_timeout=true"]);
        let directory = self.directory;
        match self.files {
            Files::Only(files) => command.args(files.iter().map(|file| format!("{directory}/{file}"))),
            Files::Except(files) => {
                command.arg(directory).args(files.iter().map(|file| format!("--ignore={directory}/{file}")))
            }
        };
        command
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::{Path, PathBuf};

    use super::*;

    /// The tests that only `cargo xtask seeds` runs.
    const SEEDS: [&str; 6] = [
        "packages/jobs/tests/test_spark_scripts.py",
        "tests/guest",
        "tests/hardware-check/test_azure.py",
        "tests/hardware-check/test_shortfalls.py",
        "tests/kubernetes",
        "tests/packages/spark",
    ];

    fn test_files(directory: &Path) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(repository().join(directory)).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().display().to_string();
            let path = directory.join(&name);
            if entry.file_type().unwrap().is_dir() && !name.starts_with('.') && name != "node_modules" {
                files.extend(test_files(&path));
            } else if name.starts_with("test_") && path.extension() == Some("py".as_ref()) {
                files.push(path);
            }
        }
        files
    }

    fn has_file(run: &Run, file: &Path) -> bool {
        file.strip_prefix(run.directory).is_ok_and(|name| match run.files {
            Files::Only(files) => files.contains(&name.to_str().unwrap()),
            Files::Except(files) => !files.contains(&name.to_str().unwrap()),
        })
    }

    #[test]
    fn every_python_test_file_belongs_to_a_run_or_to_seeds() {
        for file in ["packages", "tests"].iter().flat_map(|top| test_files(Path::new(top))) {
            let is_in_run = RUNS.iter().any(|run| has_file(run, &file));
            let is_in_seeds = SEEDS.iter().any(|path| file.starts_with(path));
            assert!(is_in_run != is_in_seeds, "list {} in either RUNS or SEEDS", file.display());
        }
    }

    /// A marker in another file would silently remove its test from every run.
    #[test]
    fn tests_that_a_marker_excludes_belong_to_another_run() {
        for run in RUNS {
            let Some((_, marker)) = run.markers.split_once("not ") else {
                continue;
            };
            for file in test_files(Path::new(run.directory)) {
                let source = std::fs::read_to_string(repository().join(&file)).unwrap();
                if has_file(run, &file) && source.contains(&format!("pytest.mark.{marker}")) {
                    let is_run = RUNS.iter().any(|other| other.markers.starts_with(marker) && has_file(other, &file));
                    assert!(is_run, "no run selects {marker} in {}", file.display());
                }
            }
        }
    }

    #[test]
    fn runs_have_distinct_names_and_known_prerequisites() {
        let names: BTreeSet<&str> = RUNS.iter().map(|run| run.name).collect();
        assert_eq!(names.len(), RUNS.len());
        for name in RUNS.iter().flat_map(|run| run.needs) {
            assert!(crate::prerequisites::parse(&format!("needs {name}")).is_some(), "{name}");
        }
    }
}
