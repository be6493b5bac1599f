//! Compiles an image's Python modules reproducibly.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{Result, places::command_output};

/// Reads lines of the form `PATH<tab>FILE` from the file in the first argument, writes the bytecode below the directory
/// in the second argument, and prints each new file's path in the image. Hash-based bytecode (PEP 552) contains no
/// timestamp. Files with syntax errors are skipped, because libraries ship templates that end in `.py`.
const SCRIPT: &str = "\
import importlib.util, py_compile, sys
mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
for line in open(sys.argv[1], encoding='utf-8'):
    path, file = line.rstrip('\\n').split('\\t')
    cached = importlib.util.cache_from_source(path)
    if py_compile.compile(file, f'{sys.argv[2]}/{cached}', f'/{path}', invalidation_mode=mode, quiet=2):
        print(cached)
";

/// Compiles the modules among `files` with the interpreter `python`, except for the libraries' own tests. Both the
/// argument and the result pair a path in the image with a file on the build machine.
pub(super) fn compile(
    mut python: Command,
    files: &[(String, PathBuf)],
    directory: &Path,
) -> Result<Vec<(String, PathBuf)>> {
    let mut lines: Vec<String> = files
        .iter()
        .filter(|(path, _)| path.ends_with(".py") && !path.contains("/tests/"))
        .map(|(path, file)| format!("{path}\t{}\n", file.display()))
        .collect();
    // The serialised bytecode can depend on what the process has compiled before, and on the hash seed.
    lines.sort();
    fs::create_dir_all(directory)?;
    let list = directory.join("modules.txt");
    fs::write(&list, lines.concat())?;
    python.env("PYTHONHASHSEED", "0");
    python.args(["-S", "-B", "-P", "-X", "utf8", "-W", "ignore", "-c", SCRIPT]);
    let compiled = command_output(python.arg(&list).arg(directory))?;
    let pair = |path: &str| (path.to_owned(), directory.join(path));
    Ok(compiled.lines().map(pair).collect())
}
