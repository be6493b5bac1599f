//! An organisation that shares no files with the others, and can answer prompts.

use std::{
    fs,
    io::{self, Write as _},
    ops::Deref,
};

use crypto::shell_word;
use tempfile::TempDir;

use crate::support::{CommandOutput, TestUser};

pub(super) struct Organisation {
    user: TestUser,
    _home: TempDir,
}

impl Organisation {
    pub(super) fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        Self { user: TestUser::new(home.path(), ".config").wary(), _home: home }
    }

    /// Runs a shell command on a terminal, and types one line for each answer.
    pub(super) fn answer(&self, command: &str, answers: &[&str]) -> CommandOutput {
        // The pipe stays open, because `script` otherwise waits up to two seconds for unread input to be read.
        let (input, mut keyboard) = io::pipe().unwrap();
        writeln!(keyboard, "{}", answers.join("\n")).unwrap();
        let mut shell = self.shell(&format!(
            "HOME=$PWD SHELL=/bin/sh timeout 120 script --quiet --return --command {} /dev/null",
            shell_word(command)
        ));
        CommandOutput::capture(shell.stdin(input))
    }

    pub(super) fn send(&self, file: &str, to: &Self) {
        fs::copy(self.directory.join(file), to.directory.join(file)).unwrap();
    }

    pub(super) fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[track_caller]
    pub(super) fn expect(&self, line: &str, code: i32, part: &str) {
        let said = self.run_line(line).expect_exit(code);
        assert!(said.contains(part), "{line}: {said}");
    }

    /// Kills the node that `cgs service create` has started, and waits until it has closed its files.
    pub(super) fn kill_node(&self) {
        self.paste(
            "id=$(cat service/node.pid) && rm service/node.pid && kill -9 $id && \
             while grep -qsv ') [ZX] ' /proc/$id/task/*/stat; do sleep 0.05; done",
        );
    }
}

impl Deref for Organisation {
    type Target = TestUser;

    fn deref(&self) -> &TestUser {
        &self.user
    }
}

impl Drop for Organisation {
    fn drop(&mut self) {
        self.kill_node();
    }
}
