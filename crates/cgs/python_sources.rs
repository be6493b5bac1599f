//! Finds the sources of the Python packages that `cgs` embeds. The build script and the tests of `tasks` share this file.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The embedded Python modules, as pairs of source root and module name.
pub(crate) const MODULES: [(&str, &str); 4] = [
    ("packages/answers/src", "answers"),
    ("packages/jobs/src", "cgs_jobs"),
    ("packages/python/src", "cgs"),
    ("packages/sql/src", "cgs_sql"),
];

/// Returns the files to embed, as pairs of source root and path below it.
pub(crate) fn find(checkout: &Path) -> io::Result<Vec<(&'static str, PathBuf)>> {
    let mut all = Vec::new();
    for (root, module) in MODULES {
        let mut files = Vec::new();
        find_below(&checkout.join(root), module.as_ref(), &mut files)?;
        files.sort();
        all.extend(files.into_iter().map(|path| (root, path)));
    }
    Ok(all)
}

/// Returns a Rust expression with the path and contents of each file.
pub(crate) fn expression(checkout: &Path) -> io::Result<String> {
    let mut list = "&[\n".to_owned();
    for (root, path) in find(checkout)? {
        // The list's digest affects the binary's build ID, so it must not contain the checkout's location.
        let suffix = format!("/../../{root}/{}", path.display());
        list += &format!("({path:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {suffix:?}))),\n");
    }
    Ok(list + "]\n")
}

fn find_below(root: &Path, folder: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(folder))? {
        let path = folder.join(entry?.file_name());
        if root.join(&path).is_dir() {
            find_below(root, &path, found)?;
        } else if path.extension().is_some_and(|end| end == "py" || end == "typed" || end == "java") {
            found.push(path);
        }
    }
    Ok(())
}
