//! Lists the sources of the Python packages that the commands embed.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

/// The embedded Python modules, as pairs of source root and module name. Each is listed in `OUT_DIR/MODULE.rs`.
const MODULES: [(&str, &str); 4] = [
    ("packages/answers/src", "answers"),
    ("packages/jobs/src", "cgs_jobs"),
    ("packages/python/src", "cgs"),
    ("packages/sql/src", "cgs_sql"),
];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| env::var(name).map(PathBuf::from).map_err(io::Error::other);
    let project = variable("CARGO_MANIFEST_DIR")?.join("../..").canonicalize()?;
    for (directory, module) in MODULES {
        let root = project.join(directory);
        println!("cargo::rerun-if-changed={}", root.join(module).display());
        let mut files = Vec::new();
        find_sources(&root.join(module), &mut files)?;
        files.sort();
        let mut list = "&[\n".to_owned();
        for file in &files {
            let path = file.strip_prefix(&root).unwrap_or(file);
            // The list's digest affects the binary's build ID, so it must not contain the checkout's location.
            let suffix = format!("/../../{directory}/{}", path.display());
            list += &format!("({path:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {suffix:?}))),\n");
        }
        fs::write(variable("OUT_DIR")?.join(format!("{module}.rs")), list + "]\n")?;
    }
    Ok(())
}

fn find_sources(folder: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let is_source = path.extension().is_some_and(|end| end == "py" || end == "typed" || end == "java");
        if path.is_dir() {
            find_sources(&path, found)?;
        } else if is_source {
            found.push(path);
        }
    }
    Ok(())
}
