//! The SQL translator (`packages/sql`).
//!
//! The translator imports the query engine, but a clean room gets neither its sources nor sqlglot.

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    error::Result,
    python::{
        EmbeddedPackage, Libraries, PythonWorkload,
        analyst::{self, OLDEST_FOR_QUERIES, blocking},
    },
    queries::engine::QUERY_ENGINE,
    reporter::Reporter,
};

static PACKAGE: EmbeddedPackage = EmbeddedPackage {
    title: "the SQL translator",
    module: "cgs_sql",
    // What a `python3` on the `PATH` needs. Otherwise the translator runs in the analyst's environment.
    libraries: Libraries {
        requirements: Cow::Borrowed(concat!(
            include_str!("../../../../packages/jobs/requirements-sql.txt"),
            include_str!("../../../../packages/sql/requirements.txt")
        )),
        beside: None,
        names: &["duckdb", "sqlglot"],
        oldest_python: OLDEST_FOR_QUERIES,
        download_mb: None,
        is_exact: false,
    },
    // The translator reads only synthetic rows.
};

/// Takes the folders to import from as arguments, because `PYTHONPATH` cannot hold a path with a colon.
const START: &str = "import runpy, sys; sys.path[:0] = sys.argv[1:]; del sys.argv[1:]; \
                     runpy.run_module('cgs_sql', run_name='__main__')";

/// The translator's Python, sources and library on this machine.
#[derive(Debug, Clone)]
pub struct SqlTranslator {
    pub(crate) engine: PythonWorkload,
    translator: PythonWorkload,
    /// The folder that contains sqlglot, unless the Python itself has it.
    parser: Option<PathBuf>,
}

impl SqlTranslator {
    /// Downloads the libraries that are missing.
    pub async fn install(reporter: &Reporter) -> Result {
        if blocking(Self::find).await?.is_none() {
            analyst::libraries(OLDEST_FOR_QUERIES).install(reporter).await?;
        }
        Ok(())
    }

    /// Returns `None` if a library is missing.
    pub(crate) fn find() -> Result<Option<Self>> {
        let environment = analyst::libraries(OLDEST_FOR_QUERIES);
        let (python, parser) = if PACKAGE.libraries.are_installed_for(Path::new("python3")) {
            ("python3".into(), None)
        } else if let Some(python) = environment.find_python()? {
            (python, Some(std::path::absolute(environment.beside_folder()?)?))
        } else {
            return Ok(None);
        };
        Ok(Some(Self {
            engine: QUERY_ENGINE.write_shared(python.clone())?,
            translator: PACKAGE.write_shared(python)?,
            parser,
        }))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.engine.is_complete() && self.translator.is_complete() && self.parser.iter().all(|folder| folder.is_dir())
    }

    /// Returns the translator's command. The caller must make the engine importable.
    pub(crate) fn command(&self) -> Command {
        let mut command = crate::program::tool(&self.engine.python);
        command.args(["-c", START]);
        command.arg(&self.translator.sources).args(&self.parser);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_embeds_the_translator_apart_from_the_engine() {
        PACKAGE.assert_complete();
        assert!(!QUERY_ENGINE.libraries.requirements.contains("sqlglot"));
        assert!(QUERY_ENGINE.files().all(|(path, _)| !path.starts_with(PACKAGE.module)));
    }
}
