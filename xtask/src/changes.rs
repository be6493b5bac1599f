//! Asks Git which files have changed.

use std::process::Command;

use crate::Result;
use crate::places::{command_output, repository};

/// Returns the files that differ from the upstream branch, or from HEAD if there is no upstream.
pub(crate) fn unpushed() -> Result<Vec<String>> {
    let base = git(&["merge-base", "HEAD", "@{upstream}"]).unwrap_or_else(|_| "HEAD".into());
    since(&base)
}

/// Returns the files that differ from a commit, including untracked files.
pub(crate) fn since(commit: &str) -> Result<Vec<String>> {
    let mut files = git(&["diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"])?;
    files += &git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok(files.split_terminator('\0').map(str::to_owned).collect())
}

fn git(words: &[&str]) -> Result<String> {
    command_output(Command::new("git").current_dir(repository()).args(words))
}
