//! Chooses the files of a directory that become a job.
//!
//! A job's files stay in the ledger for ever, and authors keep samples, outputs and credentials beside their code. Only
//! Python files are therefore taken without being asked for.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use protocol::jobs::{MAX_FILES, MAX_PROJECT_BYTES, ScriptKind, check_files};

use super::script::{Script, is_notebook};

/// Maximum number of directory entries that are examined.
const MAX_ENTRIES: usize = 100_000;

/// Maximum size of a file before it is decoded. UTF-16 with CRLF takes at most four bytes for each decoded byte.
const MAX_FILE_BYTES: u64 = 4 * MAX_PROJECT_BYTES as u64 + 2;

/// Directories that tools generate, at any depth.
const GENERATED_DIRECTORIES: [&str; 5] = ["__pycache__", "job-output", "node_modules", "site-packages", "venv"];

/// Directories that the runner creates beside the script, and in which authors keep their local equivalents.
const RUN_DIRECTORIES: [&str; 2] = ["inputs", "outputs"];

/// Files that identify a virtual environment, a conda environment and an unpacked run, whatever the directory's name.
const MARKERS: [&[&str]; 3] = [&["pyvenv.cfg"], &["conda-meta/history"], &["run.json", "stdout.txt"]];

/// An author's choices among the files of a directory. Paths are relative to that directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileSelection {
    /// The script or notebook to run. The default is `main.py`, or the only script in the top directory.
    pub main: Option<String>,
    /// Files and directories to take besides the Python files.
    pub include: Vec<String>,
}

/// The paths in a project's directory.
#[derive(Default)]
struct Listing {
    /// The regular files that can become part of the job.
    eligible: BTreeSet<String>,
    /// Everything else. A directory that was not entered ends with a slash.
    excluded: BTreeSet<String>,
}

impl Script {
    /// Builds a project from the content of a directory's files, keyed by their relative paths.
    ///
    /// # Errors
    /// A phrase that identifies the file or the limit.
    pub fn from_files(files: BTreeMap<String, Vec<u8>>, selection: &FileSelection) -> Result<Self, String> {
        let is_eligible = |path: &String| {
            let is_excluded = |directory| is_excluded_directory(directory, |marker| files.contains_key(marker));
            !is_hidden(path) && !parents(path).any(is_excluded)
        };
        let (eligible, excluded) = files.keys().cloned().partition(is_eligible);
        let listing = Listing { eligible, excluded };
        let content = |path: &str| files.get(path).cloned().unwrap_or_default();
        let main = listing.find_main(selection)?;
        listing.complete(Self::from_file(main, content(main))?, main, selection, |path| {
            strict_input::text::decode(content(path)).map_err(|why| why.to_string())
        })
    }

    /// Reads a script, a notebook or a project's directory. Symbolic links inside the directory are not followed.
    ///
    /// # Errors
    /// A phrase that identifies the file or the limit.
    pub fn read_project(path: &Path, selection: &FileSelection) -> Result<Self, String> {
        let shown = path.display();
        if !fs::metadata(path).map_err(|why| format!("{shown}: {why}"))?.is_dir() {
            if *selection != FileSelection::default() {
                return Err(format!("--main and --include need a directory, but {shown} is a file"));
            }
            return Self::read(path);
        }
        let listing = Listing::read(path)?;
        let main = listing.find_main(selection)?;
        listing.complete(Self::read(&path.join(main))?, main, selection, |file| {
            let text = fs::File::open(path.join(file)).and_then(|file| strict_input::text::read(file, MAX_FILE_BYTES));
            text.map_err(|why| why.to_string())
        })
    }
}

impl Listing {
    fn read(root: &Path) -> Result<Self, String> {
        let mut listing = Self::default();
        let mut pending = vec![String::new()];
        let mut examined = 0;
        while let Some(prefix) = pending.pop() {
            let directory = root.join(&prefix);
            let unreadable = |why| format!("{}: {why}", directory.display());
            for entry in fs::read_dir(&directory).map_err(unreadable)? {
                examined += 1;
                if examined > MAX_ENTRIES {
                    return Err(format!(
                        "{} contains more than {MAX_ENTRIES} files. Move the code to a directory of its own",
                        root.display()
                    ));
                }
                let entry = entry.map_err(unreadable)?;
                let kind = entry.file_type().map_err(unreadable)?;
                let path = format!("{prefix}{}", entry.file_name().display());
                if kind.is_file() && !is_hidden(&path) {
                    listing.eligible.insert(path);
                } else if !kind.is_dir() {
                    listing.excluded.insert(path);
                } else if is_excluded_directory(&path, |marker| root.join(marker).exists()) {
                    listing.excluded.insert(path + "/");
                } else {
                    pending.push(path + "/");
                }
            }
        }
        Ok(listing)
    }

    fn find_main(&self, selection: &FileSelection) -> Result<&str, String> {
        let is_script = |path: &&str| {
            let name = path.to_ascii_lowercase();
            !name.contains('/') && [".py", ".sql", ".ipynb"].iter().any(|end| name.ends_with(end))
        };
        let scripts: Vec<&str> = self.eligible.iter().map(String::as_str).filter(is_script).collect();
        let wanted = match (&selection.main, scripts.as_slice()) {
            (_, []) => return Err("the project has no .py, .sql or .ipynb file in its top directory".into()),
            (Some(main), _) => normalise(main),
            (None, [only]) => only,
            (None, _) => "main.py",
        };
        scripts.iter().copied().find(|path| *path == wanted).ok_or_else(|| {
            format!(
                "the project's top directory has no script {wanted}. Choose the main script (--main) from: {}",
                scripts.join(", ")
            )
        })
    }

    /// Adds the other files to the script that was read from `source`, and records what is left out.
    fn complete(
        &self,
        mut script: Script,
        source: &str,
        selection: &FileSelection,
        read: impl Fn(&str) -> Result<String, String>,
    ) -> Result<Script, String> {
        let main = match is_notebook(source) {
            true => format!("{}.py", script.default_name),
            false => source.to_owned(),
        };
        // A notebook's file contains its outputs. A script with the notebook's name is an export of the same code.
        let others = self.eligible.iter().map(String::as_str);
        let others = others.filter(|path| !is_notebook(path) && *path != main);
        let is_module = |path: &&str| script.kind == ScriptKind::Python && path.ends_with(".py");
        let mut chosen: BTreeSet<&str> = others.clone().filter(is_module).collect();
        for wanted in selection.include.iter().map(|path| normalise(path)) {
            let is_wanted = |path: &&str| *path == wanted || parents(path).any(|parent| parent == wanted);
            let found: Vec<&str> = others.clone().filter(is_wanted).collect();
            if found.is_empty() && wanted != source {
                return Err(format!(
                    "cannot include {wanted:?}. Give the path of a file or a subdirectory, relative to the project. \
                     Hidden files, links, other notebooks, virtual environments and outputs cannot be included"
                ));
            }
            chosen.extend(found);
        }
        if chosen.len() >= MAX_FILES {
            return Err(format!(
                "the project has {} files, but the limit is {MAX_FILES}. Move unused files out of its directory",
                chosen.len() + 1
            ));
        }
        for path in &chosen {
            let text = read(path).map_err(|why| format!("{path}: {why}"))?;
            script.files.insert((*path).to_owned(), text);
        }
        if !script.files.is_empty() {
            check_files(script.kind, &main, &script.text, &script.files)?;
            script.main = Some(main);
        }
        chosen.insert(source);
        script.left_out = self.all_except(&chosen);
        Ok(script)
    }

    /// Lists the other paths. A directory stands for its content if none of that is in `chosen`.
    fn all_except(&self, chosen: &BTreeSet<&str>) -> Vec<String> {
        let used: BTreeSet<&str> = chosen.iter().flat_map(|path| parents(path)).collect();
        let shorten = |path: &String| match parents(path).find(|parent| !used.contains(parent)) {
            Some(directory) => format!("{directory}/"),
            None => path.clone(),
        };
        let paths = self.eligible.union(&self.excluded);
        let paths: BTreeSet<String> = paths.filter(|path| !chosen.contains(path.as_str())).map(shorten).collect();
        paths.into_iter().collect()
    }
}

fn is_excluded_directory(path: &str, exists: impl Fn(&str) -> bool) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_marked = |markers: &&[&str]| markers.iter().all(|marker| exists(&format!("{path}/{marker}")));
    is_hidden(name)
        || GENERATED_DIRECTORIES.contains(&name)
        || RUN_DIRECTORIES.contains(&path)
        || MARKERS.iter().any(is_marked)
}

fn is_hidden(path: &str) -> bool {
    path.split('/').any(|name| name.starts_with('.'))
}

/// Returns the directories that contain `path`, outermost first.
fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').filter_map(|(at, _)| path.get(..at))
}

fn normalise(path: &str) -> &str {
    path.trim_start_matches("./").trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUTTERED: &str = "train.py lib/a.py lib/rows.csv sql/join.sql dump.sql .env .git/hook.py My.ipynb \
        e/pyvenv.cfg e/bin/a.py job-output/a.py tried/run.json tried/stdout.txt tried/outputs/a.py inputs/a.py";

    /// Loads the same files from memory and from disk, which must agree.
    fn load(paths: &str, main: Option<&str>, include: &[&str]) -> Result<Script, String> {
        let content = br#"{"cells": [{"cell_type": "code", "source": "1"}]}"#;
        let root = tempfile::tempdir().unwrap();
        for path in paths.split(' ').map(|path| root.path().join(path)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let selection = FileSelection {
            main: main.map(str::to_owned),
            include: include.iter().map(|path| (*path).to_owned()).collect(),
        };
        let files = paths.split(' ').map(|path| (path.to_owned(), content.to_vec()));
        let script = Script::from_files(files.collect(), &selection);
        assert_eq!(script, Script::read_project(root.path(), &selection));
        script
    }

    #[test]
    fn project_takes_only_python_files_and_what_is_included() {
        let script = load(CLUTTERED, Some("./train.py"), &["sql/"]).unwrap();
        assert_eq!(Vec::from_iter(script.files.keys()), ["lib/a.py", "sql/join.sql"]);
        let expected = ".env .git/ My.ipynb dump.sql e/ inputs/ job-output/ lib/rows.csv tried/";
        assert_eq!(script.left_out.join(" "), expected);
        for path in [".env", "e", "My.ipynb", "tried/run.json", "../a", ".", "absent"] {
            assert!(load(CLUTTERED, Some("train.py"), &[path]).is_err(), "{path}");
        }
    }

    #[test]
    fn main_script_must_be_unambiguous() {
        let main = |paths, main| load(paths, main, &[]).map(|script| script.main.unwrap_or_default());
        assert_eq!(main("a.py main.py", None).unwrap(), "main.py");
        assert_eq!(main("a.ipynb lib/b.py", None).unwrap(), "a.py");
        assert_eq!(main("a.sql b.py", Some("a.sql")).unwrap(), "");
        assert!(main("a.py b.py", None).unwrap_err().ends_with("a.py, b.py"));
        assert!(main("a.py lib/b.py", Some("lib/b.py")).is_err());
        assert!(main("rows.csv", None).is_err());
    }

    #[test]
    fn links_are_left_out() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a.py"), "1").unwrap();
        std::os::unix::fs::symlink("a.py", root.path().join("b.py")).unwrap();
        std::os::unix::fs::symlink(".", root.path().join("loop")).unwrap();
        let script = Script::read_project(root.path(), &FileSelection::default()).unwrap();
        assert_eq!(script.left_out, ["b.py", "loop"]);
    }
}
