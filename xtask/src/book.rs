//! `cargo xtask book`: builds the manual with mdBook and checks the links in the result.

use std::path::{Path, PathBuf};

use crate::places::{repository, succeed, target};
use crate::report::Report;
use crate::shell::command;
use crate::{Result, tidy, tools};

/// The conda-forge packages that build the manual.
const TOOLS: [&str; 2] = ["mdbook=0.5.2", "mdbook-mermaid=0.17.0"];
const RERUN_COMMAND: &str = "cargo xtask book";

/// Builds and checks the book. Returns whether both steps succeeded.
pub(crate) fn run() -> Result<bool> {
    let mut report = Report::default();
    check(&mut report)?;
    println!("the manual: {}", directory().join("index.html").display());
    Ok(report.finish())
}

/// Builds the manual, and checks the links in it and in all Markdown files. The book differs from the files on a Git
/// host: it contains only the pages listed in `SUMMARY.md`, and mdBook derives its own heading IDs.
pub(crate) fn check(report: &mut Report) -> Result<()> {
    let Some(prefix) = report.tool("mdBook", tools::conda_packages("mdbook", &TOOLS)) else { return Ok(()) };
    report.complaints("mdBook", RERUN_COMMAND, || {
        Ok(Vec::from_iter(build(&prefix.join("bin")).err().map(|why| why.to_string())))
    })?;
    let Some(lychee) = report.tool("lychee", tools::program("lychee", ">=0.23")) else { return Ok(()) };
    let mut links = command!("{lychee} --config .config/lychee.toml")?;
    report.check(
        "lychee",
        RERUN_COMMAND,
        links.current_dir(repository()).arg(directory()).args(tidy::files(&["*.md"])?),
    )
}

fn directory() -> PathBuf {
    target().join("book")
}

fn build(tools: &Path) -> Result<()> {
    let source = repository().join("docs");
    install_mermaid(tools, &source)?;
    // mdBook looks up its preprocessors in `PATH`.
    let (path, output) = (std::env::var_os("PATH").unwrap_or_default(), directory());
    succeed(&mut command!("env PATH={tools}:{path} {tools}/mdbook build {source} --dest-dir {output}")?)
}

/// Writes the Mermaid diagram scripts next to `book.toml`.
fn install_mermaid(tools: &Path, source: &Path) -> Result<()> {
    succeed(command!("{tools}/mdbook-mermaid install {source}")?.env("RUST_LOG", "warn"))?;
    // The Mermaid script looks up the theme buttons by their mdBook 0.4 IDs, but mdBook 0.5 adds a prefix to those IDs.
    let script = source.join("mermaid-init.js");
    let mut text = std::fs::read_to_string(&script)?;
    for theme in ["darkTheme", "lightTheme"] {
        text = text.replace(&format!("ById({theme})"), &format!("ById('mdbook-theme-' + {theme})"));
    }
    Ok(std::fs::write(script, text)?)
}
