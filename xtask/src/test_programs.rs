//! Asks Cargo where the compiled test programs are.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::places::{cargo, command_output};

/// A test binary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Program {
    /// The name of an integration test, or `None` for a crate's unit tests.
    pub(crate) test_target: Option<String>,
    /// Whether plain `cargo test` runs this program.
    pub(crate) is_default: bool,
    package: PathBuf,
    executable: PathBuf,
}

impl Program {
    /// Returns the programs that a `cargo test` command selects.
    pub(crate) fn list(mut command: Command) -> Result<Vec<Self>> {
        let metadata = command_output(cargo().args(["metadata", "--no-deps", "--format-version=1"]))?;
        let defaults =
            between(&metadata, "\"workspace_default_members\":[", "\"]").ok_or("Cargo lists no default members")?;
        let defaults: Vec<&str> = defaults.split('"').collect();
        let messages = command_output(command.args(["--no-run", "--message-format=json"]))?;
        let mut programs: Vec<Self> = messages.lines().filter_map(|line| Self::parse(line, &defaults)).collect();
        if programs.is_empty() {
            return Err(format!("{command:?} lists no test programs").into());
        }
        programs.sort_by_key(Self::name);
        Ok(programs)
    }

    fn parse(message: &str, default_packages: &[&str]) -> Option<Self> {
        let field = |name: &str| between(message, &format!("\"{name}\":\""), "\"");
        between(message, "\"profile\":{", "}").filter(|profile| profile.contains("\"test\":true"))?;
        Some(Self {
            test_target: field("name").filter(|_| message.contains("\"kind\":[\"test\"]")).map(str::to_owned),
            is_default: default_packages.contains(&field("package_id")?),
            package: Path::new(field("manifest_path")?).parent()?.to_owned(),
            executable: field("executable")?.into(),
        })
    }

    /// Returns a name such as `governance` or `governance/powers`.
    pub(crate) fn name(&self) -> String {
        let package = self.package.file_name().unwrap_or_default().display();
        self.test_target.as_ref().map_or_else(|| package.to_string(), |target| format!("{package}/{target}"))
    }

    /// Starts the program as Cargo would. Cargo itself would first check the whole workspace again.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        command
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

#[cfg(test)]
mod tests {
    use super::Program;

    #[test]
    fn only_test_binaries_are_programs() {
        let message = r#"{"reason":"compiler-artifact","package_id":"path+file:///src/kv#0.1.1",
            "manifest_path":"/src/kv/Cargo.toml","target":{"kind":["test"],"name":"flow","test":true},
            "profile":{"opt_level":"0","test":true},"executable":"/builds (2)/deps/flow-8ae9"}"#;
        let program = Program::parse(message, &["path+file:///src/kv#0.1.1"]).unwrap();
        assert_eq!((program.name().as_str(), program.is_default), ("kv/flow", true));
        assert_eq!(program.command().get_program(), "/builds (2)/deps/flow-8ae9");
        assert!(!Program::parse(message, &[]).unwrap().is_default);
        assert_eq!(Program::parse(&message.replace(r#""0","test":true"#, r#""0","test":false"#), &[]), None);
    }
}
