//! `cargo xtask lint`: runs rustfmt, clippy, rustdoc, the project's own rules and the manual's checks. Also runs ruff
//! and mypy on Python, tsc on JavaScript and TypeScript and javac on Java, and validates the Kubernetes manifests.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crate::places::{cargo, install_once, repository, succeed, target};
use crate::report::Report;
use crate::shell::command;
use crate::{Result, binaries, book, packages, python, tidy, tools};

const RERUN_COMMAND: &str = "cargo xtask lint";
/// Flags for rustdoc. Links to private items are allowed, because the documentation is built with private items. Bare
/// URLs are allowed, because doc comments on commands double as CLI help.
const RUSTDOC_FLAGS: &str = "-D warnings -A rustdoc::private-intra-doc-links -A rustdoc::bare_urls";

/// The folders of Python scripts outside the packages. Each has its own `ruff.toml`.
const SCRIPT_FOLDERS: [&str; 10] = [
    "apps/tasks/src/python",
    "tests/alarms",
    "tests/browser",
    "tests/clouds",
    "tests/cluster",
    "tests/guest",
    "tests/hardware-check",
    "tests/kubernetes",
    "tests/support",
    "tools/hardware-check",
];
/// Git pathspecs for the manifests that are complete resources.
const MANIFESTS: [&str; 7] = [
    "deploy/kubernetes/service/*.yaml",
    "deploy/kubernetes/further-node/*.yaml",
    "deploy/kubernetes/clean-room/base/*.yaml",
    "deploy/kubernetes/clean-room/jobs/*.yaml",
    "deploy/kubernetes/clean-room/key-broker/*.yaml",
    "deploy/kubernetes/clean-room/virtual-node/*.yaml",
    ":!*/kustomization.yaml",
];
/// The package whose lock file pins tsc and the types of Node.js.
const TYPESCRIPT_SDK: &str = "packages/typescript";

/// The interpreter of the environment that contains the Python linters.
static PYTHON: LazyLock<std::result::Result<PathBuf, String>> =
    LazyLock::new(|| python::environment().map_err(|why| why.to_string()));

type Group = fn(&mut Report) -> Result<()>;

/// The checks that need no build. They are ordered by their cost on a new machine, which includes installing the tools.
const GROUPS: [Group; 10] = [
    check_rust_format,
    check_project_rules,
    check_javascript,
    |report| with_python(report, "ruff", check_python_style),
    check_workflows,
    check_dependencies,
    book::check,
    |report| with_python(report, "kubernetes-validate", check_manifests),
    |report| with_python(report, "mypy", check_python_types),
    check_java,
];

/// Runs the lint checks, and returns `true` if they all pass. Unless `compiles` is set, rustdoc is skipped, clippy is
/// left to `cargo xtask test`, and the run stops after the first group that fails.
pub(crate) fn run(compiles: bool) -> Result<bool> {
    // The scope waits for the installation after the summary is printed, so that pip never outlives its lock.
    std::thread::scope(|scope| {
        scope.spawn(|| LazyLock::force(&PYTHON));
        let mut report = Report::default();
        for group in GROUPS {
            if !compiles && report.has_failed() {
                report.skip("the remaining lints", "an earlier lint failed");
                break;
            }
            group(&mut report)?;
        }
        if compiles {
            compilers(&mut report)?;
        } else {
            report.skip("rustdoc", "needs a separate build: run `cargo xtask lint`");
        }
        Ok(report.finish())
    })
}

fn check_rust_format(report: &mut Report) -> Result<()> {
    report.check("rustfmt", "cargo fmt --all", cargo().args(["fmt", "--all", "--check"]))?;
    let loadgen = ["fmt", "--manifest-path", "bench/loadgen/Cargo.toml", "--check"];
    report.check("rustfmt of the load generator", RERUN_COMMAND, cargo().args(loadgen))
}

fn check_project_rules(report: &mut Report) -> Result<()> {
    report.complaints("tidy: the project's own rules", RERUN_COMMAND, tidy::complaints)?;
    report.complaints("dependencies of the attested binaries", RERUN_COMMAND, binaries::complaints)
}

fn with_python(report: &mut Report, tool: &str, check: fn(&mut Report, &Path) -> Result<()>) -> Result<()> {
    let python = report.tool(tool, PYTHON.clone().map_err(Into::into));
    python.map_or(Ok(()), |python| check(report, &python))
}

fn compilers(report: &mut Report) -> Result<()> {
    // `--all-targets` omits the suites, which set `test = false`. A workspace build enables features that the released
    // binaries lack.
    let workspace = ["--all-targets", "--test=*"].map(|targets| ["--workspace", targets]);
    for selection in workspace.into_iter().chain(binaries::Binary::ATTESTED.map(|binary| ["--package", binary.name()]))
    {
        let title = format!("clippy {}", selection.join(" "));
        report.check(&title, RERUN_COMMAND, cargo().arg("clippy").args(selection).args(["--", "-D", "warnings"]))?;
    }
    let mut doc = cargo();
    // Include the examples, as clippy does, so that Cargo selects the same features and reuses the checked
    // dependencies.
    doc.args(["doc", "--workspace", "--no-deps", "--document-private-items", "--lib", "--bins", "--examples"]);
    doc.env("RUSTDOCFLAGS", RUSTDOC_FLAGS);
    report.check("rustdoc", RERUN_COMMAND, &mut doc)
}

/// Type-checks the TypeScript SDK and the independent audit.
fn check_javascript(report: &mut Report) -> Result<()> {
    let Some(modules) = report.tool("tsc", install_typescript()) else { return Ok(()) };
    for project in [TYPESCRIPT_SDK, "tools/audit"] {
        let mut tsc = command!("{modules}/.bin/tsc --noEmit --project {project} --typeRoots {modules}/@types")?;
        report.check(&format!("tsc {project}"), RERUN_COMMAND, tsc.current_dir(repository()))?;
    }
    Ok(())
}

/// Installs the SDK's development dependencies under `target/`, and returns their `node_modules` directory.
fn install_typescript() -> Result<PathBuf> {
    let sdk = repository().join(TYPESCRIPT_SDK);
    let directory = target().join("typescript");
    let lock = std::fs::read_to_string(sdk.join("package-lock.json"))?;
    install_once(&directory, &lock, || {
        std::fs::create_dir_all(&directory)?;
        for file in ["package.json", "package-lock.json"] {
            std::fs::copy(sdk.join(file), directory.join(file))?;
        }
        succeed(command!("npm ci --ignore-scripts --no-audit --no-fund")?.current_dir(&directory))
    })?;
    Ok(directory.join("node_modules"))
}

fn check_python_types(report: &mut Report, python: &Path) -> Result<()> {
    packages::check(report, python)?;
    for folder in SCRIPT_FOLDERS {
        let mut mypy = python::tool(python, &repository().join(folder), &["mypy", "--strict", "."]);
        report.check(&format!("mypy {folder}"), RERUN_COMMAND, &mut mypy)?;
    }
    Ok(())
}

/// Runs ruff, which applies the nearest `ruff.toml` to each file.
fn check_python_style(report: &mut Report, python: &Path) -> Result<()> {
    let paths = [SCRIPT_FOLDERS.as_slice(), &packages::PYTHON_SOURCES].concat();
    // The other scripts in `tests/interop` do not follow the lint rules.
    let interop = ["--config=tests/browser/ruff.toml", "tests/interop/entra.py"];
    for files in [paths.as_slice(), &interop] {
        for task in [["ruff", "format", "--check"].as_slice(), &["ruff", "check"]] {
            let words = [task, files].concat();
            report.check(&task.join(" "), &words.join(" "), &mut python::tool(python, &repository(), &words))?;
        }
    }
    Ok(())
}

/// Compiles the job runner's Java classes with warnings as errors. Runners use the compiler in Spark's jars, which
/// checks much less.
fn check_java(report: &mut Report) -> Result<()> {
    let jars = tools::JAVA.ensure_installed().and_then(|()| python::spark_jars());
    let Some(jars) = report.tool("javac with PySpark", jars) else { return Ok(()) };
    let (javac, classes) = (tools::JAVA.path, target().join("java-lint"));
    // The `path` and `classfile` warnings are about Spark's jars.
    let mut javac = command!(
        "{javac} --release 17 -proc:none -Werror -Xlint:all,-path,-classfile -classpath {jars}/* -d {classes}"
    )?;
    javac.args(tidy::files(&["packages/jobs/src/cgs_jobs/java/*.java"])?);
    report.check("javac", RERUN_COMMAND, javac.current_dir(repository()))
}

/// Runs actionlint on the GitHub workflows.
fn check_workflows(report: &mut Report) -> Result<()> {
    let Some(program) = report.tool("actionlint", tools::program("actionlint", "=1")) else { return Ok(()) };
    report.check("actionlint", RERUN_COMMAND, Command::new(program).current_dir(repository()))
}

/// Checks the dependencies' licences and sources, and their security advisories if there is a copy of the database.
fn check_dependencies(report: &mut Report) -> Result<()> {
    let Some(program) = report.tool("cargo-deny", tools::program("cargo-deny", "")) else { return Ok(()) };
    let deny = |words: &[&str]| {
        let mut command = Command::new(&program);
        command.current_dir(repository()).arg("--log-level=error").args(words);
        command
    };
    report.check("cargo-deny", RERUN_COMMAND, &mut deny(&["check", "bans", "licenses", "sources"]))?;
    let title = "security advisories";
    // The path is `db-path` in deny.toml.
    if std::env::var_os("CGS_FETCH_ADVISORIES").is_some() {
        report.check(title, RERUN_COMMAND, &mut deny(&["check", "advisories"]))
    } else if repository().join("target/advisory-dbs").read_dir().is_ok_and(|mut all| all.next().is_some()) {
        report.check(title, RERUN_COMMAND, &mut deny(&["--offline", "check", "advisories"]))
    } else {
        report.skip(title, "needs the RustSec database (set CGS_FETCH_ADVISORIES=1)");
        Ok(())
    }
}

/// Validates the manifests in `deploy/kubernetes` against the Kubernetes schemas.
fn check_manifests(report: &mut Report, python: &Path) -> Result<()> {
    let mut command = Command::new(python.with_file_name("kubernetes-validate"));
    let files = tidy::files(&MANIFESTS)?;
    command.current_dir(repository()).args(["--strict", "--quiet", "--no-warn"]).args(files);
    report.check("kubernetes-validate", RERUN_COMMAND, &mut command)
}
