//! A job's files as a reviewer reads them, and their changes between versions.

use std::collections::BTreeMap;

use protocol::jobs::ScriptKind;
use serde::Serialize;

use super::{
    definition::JobDefinition,
    script::{HiddenCharacter, hidden_characters, visible_script},
};

/// The script or another file of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SourceFile {
    /// The path in the project. A script without a name is `script.py` or `script.sql`.
    pub path: String,
    pub is_main: bool,
    pub text: String,
    /// The text with its hidden characters escaped.
    pub visible_text: String,
    pub hidden_characters: Vec<HiddenCharacter>,
}

/// A file that differs between two versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FileChange {
    pub path: String,
    pub change: FileChangeKind,
    #[serde(skip)]
    pub old: String,
    #[serde(skip)]
    pub new: String,
    /// A unified diff with hidden characters escaped. It is empty if an empty file was added or removed.
    pub diff: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FileChangeKind {
    Added,
    Removed,
    Changed,
}

impl JobDefinition {
    /// Returns the script, followed by the other files in the order of their paths.
    pub fn source_files(&self) -> Vec<SourceFile> {
        let main = self.main_path();
        let describe = |(path, text): (&str, &str)| SourceFile {
            path: path.to_owned(),
            is_main: path == main,
            text: text.to_owned(),
            visible_text: visible_script(text),
            hidden_characters: hidden_characters(text),
        };
        self.texts(main).map(describe).collect()
    }

    /// Returns all of the code as one text, so that a program that checks or displays only a job's `script` misses no
    /// file. In a project, each line has a margin, so that code cannot imitate a file's heading.
    pub fn whole_code(&self) -> String {
        if self.job.files.is_empty() {
            return self.script.clone();
        }
        let main = self.main_path();
        let mut lines = Vec::new();
        for (path, text) in self.texts(main) {
            let role = if path == main { "Main script" } else { "File" };
            lines.push(format!("{role} {path:?}:"));
            let numbered = text.lines().zip(1_usize..);
            lines.extend(numbered.map(|(line, number)| format!("{number:4} | {line}")));
        }
        lines.join("\n")
    }

    fn main_path(&self) -> &str {
        self.job.main.as_deref().unwrap_or(match self.job.kind {
            ScriptKind::Python | ScriptKind::PySpark => "script.py",
            ScriptKind::Sql | ScriptKind::SparkSql => "script.sql",
        })
    }

    fn texts<'a>(&'a self, main: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let others = self.job.files.iter().map(|(path, text)| (path.as_str(), text.as_str()));
        [(main, self.script.as_str())].into_iter().chain(others)
    }
}

/// Compares the files with the same path. A script without a name is compared with the other version's script.
pub fn changed_files(old: &JobDefinition, new: &JobDefinition) -> Vec<FileChange> {
    let unnamed = old.job.main.is_none() || new.job.main.is_none();
    let old_main = match unnamed && !old.job.files.contains_key(new.main_path()) {
        true => new.main_path(),
        false => old.main_path(),
    };
    let mut previous: BTreeMap<&str, &str> = old.texts(old_main).collect();
    let mut changes = Vec::new();
    for (path, text) in new.texts(new.main_path()) {
        match previous.remove(path) {
            Some(before) if before == text => {}
            Some(before) => changes.push(FileChange::between(path, FileChangeKind::Changed, before, text)),
            None => changes.push(FileChange::between(path, FileChangeKind::Added, "", text)),
        }
    }
    let removed = previous.into_iter();
    changes.extend(removed.map(|(path, text)| FileChange::between(path, FileChangeKind::Removed, text, "")));
    changes
}

impl FileChange {
    fn between(path: &str, change: FileChangeKind, old: &str, new: &str) -> Self {
        let [before, after] = [old, new].map(visible_script);
        Self {
            path: path.to_owned(),
            change,
            diff: text_diff::texts(&format!("old/{path}"), &format!("new/{path}"), &before, &after),
            old: old.to_owned(),
            new: new.to_owned(),
        }
    }
}
