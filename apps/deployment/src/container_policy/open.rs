//! Detects policies that allow every container, even if they use comments, default rules, different version field
//! names, or the JSON format of early guests.
//!
//! Only unconditional rules are recognised. Anything else that a policy in an unknown format allows cannot be
//! determined.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

const BYTE_ORDER_MARK: char = '\u{feff}';
/// Rules that let a guest start containers. The first is for Azure guests. The others are for Kata guests, and include
/// the rules that let the host replace or bypass the policy.
const CONTAINER_START_RULES: [&str; 4] =
    ["create_container", "CreateContainerRequest", "SetPolicyRequest", "AllowRequestsFailingPolicy"];
/// The Rego packages in which guests look for policy rules.
const PACKAGES: [&str; 2] = ["policy", "agent_policy"];

/// Returns whether an Azure or Kata Containers policy allows every workload.
#[must_use]
pub fn allows_all(policy: &str) -> bool {
    let policy = policy.trim_start_matches(BYTE_ORDER_MARK).trim();
    if policy.starts_with('{') {
        return allows_all_in_json(policy);
    }
    RegoModule::read(policy).allows_all()
}

/// Returns whether `text` is a container policy: either a Rego module, optionally preceded by comments, or the JSON
/// format of early guests.
pub(crate) fn is_policy(text: &str) -> bool {
    let text = text.trim_start_matches(BYTE_ORDER_MARK).trim();
    if text.starts_with('{') {
        return text.to_ascii_lowercase().contains("allow_all") && allows_all_in_json(text);
    }
    let mut tokens = Tokens { rest: text };
    let package = (tokens.next(), tokens.next());
    matches!(package, (Some(Token::Word("package")), Some(Token::Word(name))) if PACKAGES.contains(&name))
}

/// Returns whether two policies are identical apart from comments and whitespace.
pub(crate) fn is_same(policy: &str, other: &str) -> bool {
    Tokens { rest: policy }.eq(Tokens { rest: other })
}

/// Returns whether a JSON policy enables `allow_all`. Guests treat field names as case-insensitive.
fn allows_all_in_json(text: &str) -> bool {
    let Ok(Value::Object(members)) = serde_json::from_str(text) else {
        return false;
    };
    members.iter().any(|(name, value)| name.eq_ignore_ascii_case("allow_all") && *value == Value::Bool(true))
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token<'a> {
    /// A name, keyword or number.
    Word(&'a str),
    /// The contents of a string literal.
    Text(String),
    Sign(char),
}

/// An iterator over Rego tokens that skips comments.
struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    /// Consumes and returns the next `length` bytes.
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, ""));
        self.rest = rest;
        taken
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.rest = self.rest.trim_start();
        while self.rest.starts_with('#') {
            self.take(self.rest.find('\n').unwrap_or(self.rest.len()));
            self.rest = self.rest.trim_start();
        }
        let first = self.rest.chars().next()?;
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if is_part(first) {
            let length = self.rest.find(|c: char| !is_part(c)).unwrap_or(self.rest.len());
            return Some(Token::Word(self.take(length)));
        }
        match first {
            '"' => {
                let quoted = self.take(quoted_length(self.rest));
                Some(Token::Text(serde_json::from_str(quoted).unwrap_or_else(|_| quoted.to_owned())))
            }
            '`' => {
                self.take(1);
                let raw = self.take(self.rest.find('`').unwrap_or(self.rest.len()));
                self.take(1);
                Some(Token::Text(raw.to_owned()))
            }
            sign => {
                self.take(sign.len_utf8());
                Some(Token::Sign(sign))
            }
        }
    }
}

/// Returns the length of the string literal at the start of `text`, including its quotes.
fn quoted_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, character) in text.char_indices().skip(1) {
        match character {
            '"' if !is_escaped => return at + 1,
            '\\' => is_escaped = !is_escaped,
            _ => is_escaped = false,
        }
    }
    text.len()
}

/// A tokenised Rego module, with its rules indexed by name.
struct RegoModule<'a> {
    tokens: Vec<Token<'a>>,
    /// For each rule name, the token position just after the name in each definition.
    rules: BTreeMap<&'a str, Vec<usize>>,
}

/// The value that a rule evaluates to.
enum Outcome<'a> {
    Allowed,
    /// The rule has the same value as the named rule.
    As(&'a str),
    Other,
}

impl<'a> RegoModule<'a> {
    fn read(text: &'a str) -> Self {
        let tokens: Vec<Token<'a>> = Tokens { rest: text }.collect();
        let mut rules: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let mut depth = 0_usize;
        let mut before: Option<&Token<'_>> = None;
        for (at, token) in tokens.iter().enumerate() {
            match token {
                Token::Sign('{' | '[' | '(') => depth += 1,
                Token::Sign('}' | ']' | ')') => depth = depth.saturating_sub(1),
                // A name that follows `.` or `=` is part of a value, not the start of a rule.
                Token::Word(name) if depth == 0 && !matches!(before, Some(Token::Sign('.' | '='))) => {
                    rules.entry(name).or_default().push(at + 1);
                }
                _ => {}
            }
            before = Some(token);
        }
        Self { tokens, rules }
    }

    /// Returns whether any rule that starts containers is unconditionally allowed, following references to other rules.
    fn allows_all(&self) -> bool {
        let mut waiting = CONTAINER_START_RULES.to_vec();
        let mut seen = BTreeSet::new();
        while let Some(name) = waiting.pop() {
            if !seen.insert(name) {
                continue;
            }
            for at in self.rules.get(name).into_iter().flatten() {
                match self.outcome(*at) {
                    Outcome::Allowed => return true,
                    Outcome::As(other) => waiting.push(other),
                    Outcome::Other => {}
                }
            }
        }
        false
    }

    fn is_sign(&self, at: usize, sign: char) -> bool {
        self.tokens.get(at) == Some(&Token::Sign(sign))
    }

    fn is_word(&self, at: usize, word: &str) -> bool {
        self.tokens.get(at) == Some(&Token::Word(word))
    }

    /// Evaluates the rule whose name ends just before token position `at`.
    fn outcome(&self, mut at: usize) -> Outcome<'a> {
        let is_allowed = |at| {
            matches!(self.tokens.get(at), Some(Token::Word("allowed")))
                || matches!(self.tokens.get(at), Some(Token::Text(text)) if text == "allowed")
        };
        // `create_container.allowed`, or `create_container["allowed"]`.
        if self.is_sign(at, '.') && is_allowed(at + 1) {
            at += 2;
        } else if self.is_sign(at, '[') && is_allowed(at + 1) && self.is_sign(at + 2, ']') {
            at += 3;
        }
        if self.is_sign(at, ':') {
            at += 1;
        }
        if !self.is_sign(at, '=') {
            // A rule without an explicit value evaluates to true.
            let has_body = self.is_sign(at, '{') || self.is_word(at, "if");
            return if has_body && self.is_unconditional(at) { Outcome::Allowed } else { Outcome::Other };
        }
        at += 1;
        let end = self.end_of_value(at);
        if !self.is_unconditional(end) {
            return Outcome::Other;
        }
        match self.tokens.get(at) {
            Some(Token::Word("true")) => Outcome::Allowed,
            Some(Token::Sign('{')) if self.has_allowed(at, end) => Outcome::Allowed,
            Some(Token::Word("data")) if self.is_word(at + 2, "policy") => match self.tokens.get(at + 4) {
                Some(Token::Word(name)) => Outcome::As(name),
                _ => Outcome::Other,
            },
            Some(Token::Word(name)) if end == at + 1 => Outcome::As(name),
            _ => Outcome::Other,
        }
    }

    /// Returns the token position after the value at `start`, which is either an object or a dotted name.
    fn end_of_value(&self, start: usize) -> usize {
        let mut depth = 0_usize;
        for (at, token) in self.tokens.iter().enumerate().skip(start) {
            match token {
                Token::Sign('{' | '[' | '(') => depth += 1,
                Token::Sign('}' | ']' | ')') => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 && !self.is_sign(at, '.') && !self.is_sign(at + 1, '.') {
                return at + 1;
            }
        }
        self.tokens.len()
    }

    /// Returns whether the object between `start` and `end` contains `"allowed": true`.
    fn has_allowed(&self, start: usize, end: usize) -> bool {
        let mut is_allowed = false;
        let mut depth = 0_usize;
        for at in start..end {
            match self.tokens.get(at) {
                Some(Token::Sign('{' | '[' | '(')) => depth += 1,
                Some(Token::Sign('}' | ']' | ')')) => depth = depth.saturating_sub(1),
                Some(Token::Text(name)) if depth == 1 && name == "allowed" => {
                    is_allowed |= self.is_sign(at + 1, ':') && self.is_word(at + 2, "true");
                }
                _ => {}
            }
        }
        is_allowed
    }

    /// Returns whether the rule at `at` has no condition, or only the trivial condition `{ true }`.
    fn is_unconditional(&self, mut at: usize) -> bool {
        let has_if = self.is_word(at, "if");
        if has_if {
            at += 1;
        }
        if self.is_sign(at, '{') {
            self.is_word(at + 1, "true") && self.is_sign(at + 2, '}')
        } else {
            !has_if || self.is_word(at, "true")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allow_all_policies_are_recognised_in_every_form() {
        for rule in [
            r#"create_container := {"allowed": true, "env_list": null}"#,
            r#"create_container = { "env_list" : null , "allowed" : true }"#,
            "create_container := # {\"allowed\": false}\n  {\n  \"allowed\": # all\n  true}",
            r#"default create_container := {"allowed": true}"#,
            r#"create_container := {`allowed`: true}"#,
            r#"create_container := {"\u0061llowed": true}"#,
            r#"create_container := {"allowed": true} { true }"#,
            r#"create_container := {"allowed": true} if true"#,
            "create_container.allowed := true",
            r#"create_container["allowed"] = true"#,
            "allow_all := {\"allowed\": true}\ncreate_container := allow_all",
            "create_container := data.policy.open\nopen := {\"allowed\": true}",
            "default CreateContainerRequest := true",
            "CreateContainerRequest { true }",
            "default SetPolicyRequest := true",
        ] {
            for version in ["", "api_svn := \"0.10.0\"\n", "api_version := \"0.11.0\"\nframework_svn := \"0.1.0\"\n"] {
                let policy = format!("# For tests: \"create_container\n\npackage policy\n\n{version}{rule}\nx := 1\n");
                for policy in [policy.replace('\n', "\r\n"), format!("\u{feff}{policy}"), policy] {
                    assert!(allows_all(&policy) && is_policy(&policy), "{policy}");
                }
            }
        }
        for json in
            [r#"{"allow_all":true,"containers":{"length":0}}"#, " {\n\"containers\": {}, \"Allow_All\" : true }\n"]
        {
            assert!(allows_all(json) && is_policy(json), "{json}");
        }
    }

    #[test]
    fn restrictive_policies_are_not_reported_as_allow_all() {
        for policy in [
            "create_container := data.framework.create_container",
            r#"create_container := {"allowed": false}"#,
            r#"create_container := {"allowed": true} { input.argList == ["/app"] }"#,
            r#"create_container := {"allowed": true} if { input.x }"#,
            r#"create_container := {"containers": {"allowed": true}}"#,
            r##"reason := "create_container := {\"allowed\": true}" # create_container := {"allowed": true}"##,
            r#"get_properties := {"allowed": true}"#,
            "create_container := a\na := b\nb := a",
            "CreateContainerRequest := {\"ops\": ops, \"allowed\": true} {\n  ops := []\n}",
            r#"{"allow_all": false}"#,
            r#"{"containers": {"allow_all": true}}"#,
            "create_container :=",
            "\"",
            "",
        ] {
            assert!(!allows_all(policy), "{policy}");
        }
        for text in ["package delivered", "the package policy", "", "{}", "# package policy"] {
            assert!(!is_policy(text), "{text}");
        }
    }
}
