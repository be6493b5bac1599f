//! Builds the shell script that `cgs data setup` prints.

use crypto::shell_word;
use itertools::Itertools;
use serde_json::{Map, Value};

use super::accepted_tokens::AcceptedTokens;

const HEADER: &str = "# Review this script, then run it as an administrator of the services below.\n";

/// The commands run in their own shell, so that a failed check stops them even if they are pasted into a terminal. That
/// shell does not read them from standard input, where a command could consume them.
const START: &str = "sh -e /dev/fd/3 3<<'END_OF_SETUP'\n";
const END: &str = "END_OF_SETUP\n";

/// The configuration of one of the owner's services, as commands and as the values in them.
pub(super) struct Section {
    /// The section's field in the JSON output.
    name: &'static str,
    fields: Map<String, Value>,
    commands: Vec<String>,
    text: String,
    /// The name of a storage service that accepts any software with the right subject.
    pub(super) ignores_pins: Option<&'static str>,
}

impl Section {
    pub(super) fn new(name: &'static str) -> Self {
        Self { name, fields: Map::new(), commands: Vec::new(), text: String::new(), ignores_pins: None }
    }

    /// Adds a comment. An interactive zsh runs a comment as a command if part of the script is pasted, so the text is a
    /// constant without any characters that are special to a shell.
    pub(super) fn comment(&mut self, text: &'static str) {
        self.text.push('\n');
        self.text.extend(text.lines().flat_map(|line| ["# ", line, "\n"]));
    }

    /// Adds a command, in which the caller has quoted every value with [`words`] or [`with_input`].
    pub(super) fn command(&mut self, command: String) {
        self.text.extend([command.as_str(), "\n"]);
        self.commands.push(command);
    }

    /// Adds commands that stop the script if `find_source` prints another address than `expected`. Replacing the source
    /// of the token signing keys would let this service sign in to the roles that belong to another service.
    pub(super) fn keep_other_key_source(&mut self, find_source: &str, expected: &str, fix: &str) {
        let problem = format!("Another source of token signing keys is already configured. {fix}");
        self.command(format!("current=$({find_source})"));
        self.command(format!(
            "[ -z \"$current\" ] || [ \"$current\" = {} ] ||\n    {}",
            shell_word(expected),
            fail(&problem)
        ));
    }

    /// Adds the fields of a JSON object to the section's JSON output.
    pub(super) fn add_fields(&mut self, object: Value) {
        if let Value::Object(fields) = object {
            self.fields.extend(fields);
        }
    }

    fn to_json(&self) -> (String, Value) {
        let mut fields = self.fields.clone();
        fields.insert("commands".into(), self.commands.clone().into());
        (self.name.to_owned(), fields.into())
    }
}

pub(super) fn join(sections: &[Section]) -> String {
    let texts = sections.iter().map(|section| section.text.as_str());
    [HEADER, START].into_iter().chain(texts).chain([END]).collect()
}

pub(super) fn to_json(sections: &[Section], tokens: &AcceptedTokens) -> Map<String, Value> {
    let common = [
        ("issuer".to_owned(), tokens.issuer.as_str().into()),
        ("subjects".to_owned(), tokens.subjects.clone().into()),
        ("script".to_owned(), join(sections).into()),
    ];
    sections.iter().map(Section::to_json).chain(common).collect()
}

/// Returns a command that stops the script with a message.
pub(super) fn fail(message: &str) -> String {
    format!("{{ echo {} >&2; false; }}", shell_word(message))
}

/// Returns an `if` command. Lines are indented, so a value can span lines only if it is JSON or JMESPath.
pub(super) fn branch(condition: &str, then: &[String], otherwise: &[String]) -> String {
    let block = |commands: &[String]| commands.join("\n").replace('\n', "\n    ");
    match otherwise {
        [] => format!("if {condition}; then\n    {}\nfi", block(then)),
        _ => format!("if {condition}; then\n    {}\nelse\n    {}\nfi", block(then), block(otherwise)),
    }
}

/// Returns a condition that holds if a shell variable contains `text`.
pub(super) fn contains(variable: &str, text: &str) -> String {
    format!("printf %s \"${variable}\" | grep -qF -e {}", shell_word(text))
}

/// Returns the `--query` option of `az` and `aws`. JMESPath has single quotes, so double quotes are easier to review.
pub(super) fn query(expression: &str) -> String {
    match expression.contains(['"', '$', '`', '\\', '!']) {
        true => format!("--query {}", shell_word(expression)),
        false => format!("--query \"{expression}\""),
    }
}

/// Quotes each word, and joins them with spaces.
pub(super) fn words(words: &[&str]) -> String {
    words.iter().map(|word| shell_word(word)).join(" ")
}

/// Gives a command a JSON document as its standard input. The shell expands nothing in it, and no line of JSON can
/// equal the delimiter.
pub(super) fn with_input(command: &str, input: &Value) -> String {
    format!("{command} <<'EOF'\n{input:#}\nEOF")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use serde_json::json;

    use super::*;

    #[test]
    fn failed_check_stops_a_shell_that_ignores_errors() {
        let run = |source: &str| {
            let mut section = Section::new("vault");
            section.keep_other_key_source(&format!("echo {source}"), "ours", "Use another mount.");
            section.command("cat".into());
            section.command("echo replaced".into());
            let output = Command::new("sh").args(["-c", &join(&[section])]).output().unwrap();
            (output.status.success(), String::from_utf8(output.stdout).unwrap())
        };
        assert_eq!(run("ours"), (true, "replaced\n".into()));
        assert_eq!(run("theirs"), (false, String::new()));
    }

    #[test]
    fn shell_receives_values_unchanged() {
        let text = "a' \"$(echo b)\" `echo c` ${d}\\\nEOF\necho e";
        let input = json!({ "value": text });
        let script = format!("{}\n{}", words(&["printf", "%s", text]), with_input("cat", &input));
        let output = Command::new("sh").args(["-ec", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{text}{input:#}\n"));
    }
}
