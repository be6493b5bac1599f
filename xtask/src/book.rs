//! `cargo xtask book`: builds the manual with mdBook and checks the links in the result.

mod links;

use std::path::{Path, PathBuf};

use crate::Result;
use crate::dist::shell::command;
use crate::places::{cargo, install_once, repository, succeed, target};
use crate::report::Report;

/// The names and versions of the tools that build the manual. conda-forge and crates.io use the same package names.
const TOOLS: [(&str, &str); 2] = [("mdbook", "0.5.2"), ("mdbook-mermaid", "0.17.0")];
const RERUN_COMMAND: &str = "cargo xtask book";

/// Builds and checks the book. Returns whether both steps succeeded.
pub(crate) fn run() -> Result<bool> {
    let mut report = Report::default();
    check(&mut report)?;
    println!("the manual: {}", output().join("index.html").display());
    Ok(report.finish())
}

/// Builds the manual and checks its links, recording the outcome in `report`.
pub(crate) fn check(report: &mut Report) -> Result<()> {
    report.complaints("Book: build the manual and check its links", RERUN_COMMAND, || {
        match install_tools().and_then(|tools| build(&tools)) {
            Ok(()) => links::find_broken(&output()),
            Err(why) => Ok(vec![why.to_string()]),
        }
    })
}

fn output() -> PathBuf {
    target().join("book")
}

fn build(tools: &Path) -> Result<()> {
    let source = repository().join("docs");
    install_mermaid(tools, &source)?;
    // mdBook looks up its preprocessors in `PATH`.
    let (path, output) = (std::env::var_os("PATH").unwrap_or_default(), output());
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

/// Installs the tools under `target/` and returns their directory.
///
/// conda-forge has prebuilt binaries. Without micromamba, Cargo compiles them, which takes several minutes.
fn install_tools() -> Result<PathBuf> {
    let prefix = target().join("mdbook");
    let packages = TOOLS.map(|(name, version)| format!("{name}={version}"));
    install_once(&prefix, &packages.join("\n"), || {
        succeed(command!("micromamba create --yes --quiet --channel conda-forge --prefix {prefix}")?.args(&packages))
            .or_else(|_| {
                let mut install = cargo();
                install.args(["install", "--locked", "--debug", "--force", "--root"]).arg(&prefix);
                install.env_remove("RUSTC_WORKSPACE_WRAPPER");
                succeed(install.args(TOOLS.map(|(name, version)| format!("{name}@{version}"))))
            })
    })?;
    Ok(prefix.join("bin"))
}
