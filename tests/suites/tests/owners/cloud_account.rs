//! A mock Azure or AWS account, which the scripts from `cgs data setup` configure through `tests/clouds/cloud_cli.py`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use suites::{ProgramOutput, Result, python, repository, run};

pub struct CloudAccount {
    directory: PathBuf,
}

impl CloudAccount {
    pub fn new(directory: &Path, state: &Value) -> Result<Self> {
        fs::create_dir_all(directory)?;
        fs::write(directory.join("cloud.json"), state.to_string())?;
        for tool in ["az", "aws"] {
            let file = directory.join(tool);
            fs::write(&file, format!("#!/bin/sh\nexec \"$PYTHON\" \"$MOCK\" {tool} \"$@\"\n"))?;
            fs::set_permissions(file, fs::Permissions::from_mode(0o755))?;
        }
        Ok(Self { directory: directory.to_owned() })
    }

    pub fn run(&self, script: &str) -> Result<ProgramOutput> {
        let mut shell = Command::new("sh");
        shell.args(["-e", "-c", script]).current_dir(&self.directory).env_clear();
        shell.env("PATH", format!("{}:/usr/bin:/bin", self.directory.display())).env("HOME", &self.directory);
        shell.env("PYTHON", python()).env("MOCK", repository().join("tests/clouds/cloud_cli.py"));
        run(&mut shell)
    }

    /// Runs a script that must succeed, and returns the account's new state.
    pub fn apply(&self, script: &str) -> Result<Value> {
        self.run(script)?.expect_success(script)?;
        self.state()
    }

    pub fn state(&self) -> Result<Value> {
        Ok(serde_json::from_slice(&fs::read(self.directory.join("cloud.json"))?)?)
    }
}

/// Returns the values of a JSON object.
pub fn values(object: &Value) -> Vec<&Value> {
    object.as_object().into_iter().flat_map(|fields| fields.values()).collect()
}
