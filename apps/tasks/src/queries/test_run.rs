//! Translates SQL, test-runs analyses on synthetic rows and computes their margins of error.

mod error;

use std::{
    io::{Read, Write as _},
    path::PathBuf,
    process::{Command, Stdio},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use serde_json::Value;

use crate::{
    python::{
        BackgroundInstallation, KillOnDrop, POLL_INTERVAL, PythonWorkload,
        analyst::{self, OLDEST_FOR_QUERIES},
    },
    queries::{engine::QUERY_ENGINE, translator::SqlTranslator},
    reporter::Reporter,
};
pub use error::QueryDryRunError;

/// Timeout for a test run, which processes only a few synthetic rows.
const TEST_RUN_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for computing margins of error, which blocks a page load. The engine itself stops after two seconds of CPU
/// time.
const ACCURACY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the engine's output, in bytes.
const MAX_OUTPUT_BYTES: u64 = 1 << 20;
/// Maximum length of an engine error message that is shown, in characters.
const MAX_ERROR_CHARS: usize = 500;

/// Runs analyses on synthetic rows that are generated from the table descriptions alone, so that parties can see a
/// sample answer before they agree.
///
/// Runs `python3 -m answers try` and `python3 -m answers accuracy`. The web UI limits how many run at the same time.
#[derive(Debug, Default)]
pub struct QueryDryRun {
    for_trials: Mutex<Option<PythonWorkload>>,
    /// The query engine used for computing margins of error. It is cached apart from the engine for test runs, because
    /// it needs no third-party Python libraries.
    for_accuracy: Mutex<Option<PythonWorkload>>,
    translator: Mutex<Option<SqlTranslator>>,
    installation: BackgroundInstallation,
}

impl QueryDryRun {
    /// Creates a runner that uses an already installed engine.
    pub fn from_engine(answers: PythonWorkload) -> Self {
        Self {
            for_trials: Mutex::new(Some(answers.clone())),
            for_accuracy: Mutex::new(Some(answers)),
            ..Self::default()
        }
    }

    /// Installs DuckDB for [`Self::answer`], unless this machine has it.
    pub async fn install(reporter: &Reporter) -> crate::error::Result {
        let python = analyst::find_or_install_duckdb(OLDEST_FOR_QUERIES, reporter).await;
        python.map(drop)
    }

    /// Test-runs an analysis, blocking until it finishes. `request` has the fields `tables` (descriptions keyed by
    /// name), `analysis` and `parameters`. The response is an answer in the clean room's format, or
    /// `{"refused": {"line", "text", "wayOut"}}`.
    ///
    /// # Errors
    /// Fails if the program produces no response.
    pub fn answer(&self, request: &Value) -> Result<Value, QueryDryRunError> {
        run(&cached_or_find(&self.for_trials, python_with_duckdb)?, "try", request, TEST_RUN_TIMEOUT)
    }

    /// Returns the margins of error that every answer to an analysis will have, as the clean room computes them. This
    /// call blocks. `request` is the same as for [`Self::answer`].
    ///
    /// The response contains `peopleWithin`, `sumWithin`, `sumBounds` and `smallestShown`, each of which is null if it
    /// depends on the parameter values. It contains `refused` instead if the clean room would refuse all values.
    ///
    /// # Errors
    /// Fails if the program produces no response.
    pub fn accuracy(&self, request: &Value) -> Result<Value, QueryDryRunError> {
        run(&cached_or_find(&self.for_accuracy, any_python)?, "accuracy", request, ACCURACY_TIMEOUT)
    }

    /// Asks the engine which changes to their tables stop some queries. This call blocks.
    pub(super) fn outdated(&self, request: &Value) -> Result<Value, QueryDryRunError> {
        run(&cached_or_find(&self.for_accuracy, any_python)?, "outdated", request, TEST_RUN_TIMEOUT)
    }

    /// Sends a request from [`crate::queries::SqlQuery::request`] to the translator. This call blocks.
    ///
    /// # Errors
    /// Fails if the translator is not installed, or produces no response.
    pub fn translate(&self, request: &Value) -> Result<Value, QueryDryRunError> {
        let translator = {
            let mut known = self.translator.lock();
            if !known.as_ref().is_some_and(SqlTranslator::is_complete) {
                let unavailable = |why| QueryDryRunError::Unavailable(format!("SQL cannot be translated: {why}."));
                *known = SqlTranslator::find().map_err(unavailable)?;
            }
            known.clone().ok_or(QueryDryRunError::LibrariesMissing)?
        };
        exchange(&mut translator.command(), &translator.engine, request, TEST_RUN_TIMEOUT)
    }

    /// Like [`Self::translate`], but first installs the libraries if they are missing.
    pub async fn install_and_translate(
        &self,
        request: &Value,
        reporter: &Reporter,
    ) -> crate::error::Result<Result<Value, QueryDryRunError>> {
        let response = self.translate(request);
        if response != Err(QueryDryRunError::LibrariesMissing) {
            return Ok(response);
        }
        SqlTranslator::install(reporter).await?;
        Ok(self.translate(request))
    }

    /// Starts to install the libraries of the translator and the test runs, unless that is under way, and describes the progress.
    ///
    /// # Errors
    /// Says why the previous attempt failed. The next call tries again.
    pub fn install_translator_in_background(&self) -> Result<String, String> {
        self.installation.poll(|reporter| async move { SqlTranslator::install(&reporter).await })
    }
}

/// Returns the cached engine. If none is cached or its sources were deleted, sets it up for the Python that `find` returns.
fn cached_or_find(
    known: &Mutex<Option<PythonWorkload>>,
    find: fn() -> Result<PathBuf, QueryDryRunError>,
) -> Result<PythonWorkload, QueryDryRunError> {
    let mut program = known.lock();
    Ok(match &*program {
        Some(answers) if answers.is_complete() => answers.clone(),
        _ => program.insert(QUERY_ENGINE.write_shared(find()?).map_err(unavailable)?).clone(),
    })
}

fn any_python() -> Result<PathBuf, QueryDryRunError> {
    let python = QUERY_ENGINE.libraries.base_python();
    python.map_err(|_| unavailable("Python 3.10 or later must be installed on this machine as python3."))
}

/// A test run adds no noise, so it needs no other library.
fn python_with_duckdb() -> Result<PathBuf, QueryDryRunError> {
    analyst::find_duckdb(OLDEST_FOR_QUERIES).map_err(unavailable)?.ok_or(QueryDryRunError::LibrariesMissing)
}

fn unavailable(why: impl std::fmt::Display) -> QueryDryRunError {
    QueryDryRunError::Unavailable(why.to_string())
}

fn run(answers: &PythonWorkload, command: &str, request: &Value, timeout: Duration) -> Result<Value, QueryDryRunError> {
    let [python, arguments @ ..] = answers.command_line();
    exchange(crate::program::tool(python).args(arguments).arg(command), answers, request, timeout)
}

/// Sends a request to a Python program that can import the engine, and returns its response.
fn exchange(
    program: &mut Command,
    answers: &PythonWorkload,
    request: &Value,
    timeout: Duration,
) -> Result<Value, QueryDryRunError> {
    let failed =
        |why: std::io::Error| QueryDryRunError::Unavailable(format!("The analysis could not be tested: {why}."));
    let child = program
        .envs(answers.variables())
        // Run in the engine's source directory. Python before 3.11 ignores `PYTHONSAFEPATH`, and would otherwise prefer
        // modules in the user's working directory.
        .current_dir(&answers.sources)
        .env("PYTHONPATH", ".")
        // An author checks a query many times, so let Python cache the compiled modules.
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = KillOnDrop(child.map_err(failed)?);
    let request = request.to_string();
    if let Some(mut stdin) = child.0.stdin.take() {
        // Ignore write errors. If the engine does not read the request, it explains why on standard error.
        thread::spawn(move || stdin.write_all(request.as_bytes()));
    }
    let said = child.0.stdout.take().map(read);
    let errors = child.0.stderr.take().map(read);
    let deadline = Instant::now() + timeout;
    while child.0.try_wait().map_err(failed)?.is_none() {
        if Instant::now() > deadline {
            return Err(QueryDryRunError::TimedOut(timeout));
        }
        thread::sleep(POLL_INTERVAL);
    }
    let text = |reader: Option<JoinHandle<Vec<u8>>>| reader.and_then(|reader| reader.join().ok()).unwrap_or_default();
    // The engine also reports a refused request as valid JSON, so only output that cannot be parsed counts as a
    // failure.
    serde_json::from_slice(&text(said)).map_err(|_| {
        let errors = text(errors);
        let errors = String::from_utf8_lossy(&errors);
        let last: String = errors.lines().last().unwrap_or_default().chars().take(MAX_ERROR_CHARS).collect();
        QueryDryRunError::Failed(last)
    })
}

/// Reads a stream on a background thread while the engine runs.
fn read(stream: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut text = Vec::new();
        // Ignore read errors, since the partial output still helps to explain the failure.
        let _ = stream.take(MAX_OUTPUT_BYTES).read_to_end(&mut text);
        text
    })
}
