//! Links debug builds of `cgs` at a fixed address, and lists the Python sources that `answers` embeds.
//!
//! The test suites start this program thousands of times. With address randomisation, the dynamic linker must first
//! relocate four megabytes of pointers, which takes a quarter of a short command's run time. Release builds keep
//! address randomisation.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

/// Source directories of the Python modules that the query engine in `packages/answers` needs.
const MODULES: [&str; 2] = ["packages/answers/src/answers", "packages/python/src/cgs"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |variable: &str, value: &str| env::var(variable).is_ok_and(|found| found == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    let variable = |name| env::var(name).map(PathBuf::from).map_err(io::Error::other);
    let project = variable("CARGO_MANIFEST_DIR")?.join("../..").canonicalize()?;
    let mut files = Vec::new();
    for module in MODULES {
        let module = project.join(module);
        println!("cargo::rerun-if-changed={}", module.display());
        find_sources(&module, &mut files)?;
    }
    files.sort();
    let mut list = "&[\n".to_owned();
    for file in &files {
        let named = file.ancestors().find(|folder| folder.ends_with("src"));
        let path = named.and_then(|folder| file.strip_prefix(folder).ok()).unwrap_or(file);
        list += &format!("({path:?}, include_str!({file:?})),\n");
    }
    fs::write(variable("OUT_DIR")?.join("answers.rs"), list + "]\n")
}

fn find_sources(folder: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let is_source = path.extension().is_some_and(|end| end == "py" || end == "typed");
        if path.is_dir() {
            find_sources(&path, found)?;
        } else if is_source {
            found.push(path);
        }
    }
    Ok(())
}
