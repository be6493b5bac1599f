//! The SQL translator (`packages/sql`).
//!
//! The translator runs with the query engine's Python, but its sources and sqlglot are installed in folders of their
//! own. A clean room on the same machine therefore gets neither, and DuckDB is downloaded only once.

use std::{
    borrow::Cow,
    ffi::OsString,
    os::unix::ffi::OsStringExt as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::{
    error::{Result, bail},
    python::{EmbeddedPackage, Libraries, PythonWorkload},
    query_engine::QUERY_ENGINE,
    reporter::Reporter,
};

static PACKAGE: EmbeddedPackage = EmbeddedPackage {
    title: "the SQL translator",
    module: "cgs_sql",
    sources: include!(concat!(env!("OUT_DIR"), "/cgs_sql.rs")),
    libraries: Libraries {
        requirements: Cow::Borrowed(include_str!("../../../packages/sql/requirements.txt")),
        names: &["sqlglot"],
        oldest_python: 10,
        download_mb: None,
        is_exact: false,
    },
    // The translator reads only synthetic rows.
    plaintext_directory: "",
};

const LOCATE_SQLGLOT: &str =
    "import importlib.util, os; os.write(1, os.fsencode(importlib.util.find_spec('sqlglot').origin))";

/// The translator's Python, sources and library on this machine.
#[derive(Debug, Clone)]
pub struct SqlTranslator {
    pub(crate) engine: PythonWorkload,
    translator: PythonWorkload,
    /// Path of `sqlglot/__init__.py`.
    sqlglot: PathBuf,
}

impl SqlTranslator {
    /// Downloads the libraries that are missing.
    pub async fn install(reporter: &Reporter) -> Result {
        QUERY_ENGINE.libraries.find_or_install(reporter).await?;
        PACKAGE.libraries.find_or_install(reporter).await.map(drop)
    }

    /// Returns `None` if a library is missing.
    pub(crate) fn find() -> Result<Option<Self>> {
        let Some(with_sqlglot) = PACKAGE.libraries.find_python()? else {
            return Ok(None);
        };
        let Some(with_duckdb) = QUERY_ENGINE.libraries.find_python()? else {
            return Ok(None);
        };
        let translator = PACKAGE.write_shared(with_sqlglot)?;
        let located = Command::new(&translator.python)
            .args(["-c", LOCATE_SQLGLOT])
            .current_dir(&translator.sources)
            .stdin(Stdio::null())
            .output()?;
        if !located.status.success() {
            bail!(
                "{} cannot find sqlglot. Reinstall that package",
                translator.python.display()
            );
        }
        Ok(Some(Self {
            engine: QUERY_ENGINE.write_shared(with_duckdb)?,
            translator,
            sqlglot: OsString::from_vec(located.stdout).into(),
        }))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.engine.is_complete() && self.translator.is_complete() && self.sqlglot.is_file()
    }

    /// Returns the translator's command. The caller must make the engine importable.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.engine.python);
        command.args(["-c", include_str!("python/start_translator.py")]);
        command.args([&self.translator.sources, &self.sqlglot]);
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
