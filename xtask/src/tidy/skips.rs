//! Finds tests that could count as passed without running.
//!
//! The only accepted way to skip a test is `#[ignore = "needs …"]`, because both libtest and xtask report it.

use super::tokens::{Token, tokens};
use crate::prerequisites;

/// Prefix of a comment that exempts an early `return` in a test from being reported as a hidden skip. The comment must
/// be on the line before the `return`.
const EXEMPTION: &str = "// Not a skip: ";
/// The text that a test would print when it skips itself. It is split here so that the check does not flag this file.
const SKIP_MESSAGE: &str = concat!("skipped", ":");
/// Source files that may print a skip message, because they implement xtask steps that are optional and are not tests.
const MAY_PRINT_SKIPS: [&str; 3] = ["xtask/src/dist/image/python.rs", "xtask/src/docs.rs", "xtask/src/packages.rs"];
/// Patterns that indicate a skipped test in a Python, JavaScript or shell test script. These scripts run inside a Rust
/// test, which would count their skipped cases as passed.
const SCRIPT_SKIPS: [&str; 10] = [
    "pytest.skip",
    "pytest.xfail",
    "importorskip",
    "mark.skip",
    "mark.xfail",
    "unittest.skip",
    "skipTest(",
    "test.skip(",
    "it.skip(",
    SKIP_MESSAGE,
];
const ADVICE: &str = r#"a test must fail without its prerequisite, and declare it with #[ignore = "needs …"]"#;

pub(super) fn check(file: &str, text: &str, complaints: &mut Vec<String>) {
    let lines = match file.rsplit_once('.') {
        Some((_, "rs")) => rust_skips(file, text),
        Some((_, "py" | "js" | "mjs" | "ts" | "sh")) if file.contains("tests/") => script_skips(text),
        _ => Vec::new(),
    };
    complaints
        .extend(lines.iter().map(|(line, problem)| format!("{file}:{line}: {problem}: {ADVICE} (tests/README.md)")));
}

fn script_skips(text: &str) -> Vec<(usize, &'static str)> {
    (1..)
        .zip(text.lines())
        .filter(|(_, line)| SCRIPT_SKIPS.iter().any(|skip| line.contains(skip)))
        .map(|(number, _)| (number, "skip in a script"))
        .collect()
}

fn rust_skips(file: &str, text: &str) -> Vec<(usize, &'static str)> {
    let (lines, tokens): (Vec<usize>, Vec<Token>) = tokens(text).into_iter().unzip();
    let is_exempt = |line: usize| {
        let previous = text.lines().nth(line.saturating_sub(2));
        previous.is_some_and(|previous| previous.trim_start().starts_with(EXEMPTION))
    };
    let mut skips = Vec::new();
    let mut end_of_test = 0;
    for (index, line) in lines.into_iter().enumerate() {
        let rest = tokens.get(index..).unwrap_or_default();
        match rest {
            [Token::Sign('#'), Token::Sign('['), attribute @ ..] if is_test_attribute(attribute) => {
                end_of_test = index + end_of_first_block(attribute);
            }
            [Token::Sign('#'), Token::Sign('['), Token::Name(name), value @ ..]
                if name == "ignore" && !lists_prerequisites(value) =>
            {
                skips.push((line, "unknown reason to ignore a test"));
            }
            [Token::Name(name), value @ ..]
                if name == "return" && index < end_of_test && is_success(value) && !is_exempt(line) =>
            {
                skips.push((line, "early return from a test"));
            }
            [Token::Text(message), ..] if message.starts_with(SKIP_MESSAGE) && !MAY_PRINT_SKIPS.contains(&file) => {
                skips.push((line, "skip that is only printed"));
            }
            _ => {}
        }
    }
    skips
}

/// Returns whether an attribute is `#[test]`, or has a path that ends in `test`, such as `#[tokio::test]`.
fn is_test_attribute(attribute: &[Token]) -> bool {
    let path = attribute.iter().take_while(|token| matches!(token, Token::Name(_) | Token::Sign(':')));
    matches!(path.last(), Some(Token::Name(name)) if name == "test")
}

fn lists_prerequisites(value: &[Token]) -> bool {
    matches!(value, [Token::Sign('='), Token::Text(reason), ..] if prerequisites::parse(reason).is_some())
}

fn end_of_first_block(tokens: &[Token]) -> usize {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        match token {
            Token::Sign('{') => depth += 1,
            Token::Sign('}') => depth -= 1,
            _ => return false,
        }
        depth == 0
    });
    end.map_or(tokens.len(), |end| end + 2)
}

/// Returns whether the tokens after `return` are nothing, `Ok(())` or a print macro.
fn is_success(value: &[Token]) -> bool {
    match value {
        [Token::Sign(';' | '}' | ','), ..] => true,
        [Token::Name(name), Token::Sign('('), Token::Sign('('), Token::Sign(')'), ..] => name == "Ok",
        [Token::Name(name), Token::Sign('!'), ..] => name.ends_with("println"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{SKIP_MESSAGE, check};

    fn count(file: &str, text: &str) -> usize {
        let mut complaints = Vec::new();
        check(file, text, &mut complaints);
        complaints.len()
    }

    #[test]
    fn silent_skips_are_reported() {
        for code in [
            "#[test] fn t() { let Some(x) = sample() else { return }; }",
            "#[test] fn t() { if a { b() } if c { return; } }",
            "#[tokio::test(flavor = \"multi_thread\")] async fn t() -> Result<()> { if a { return Ok(()); } b() }",
            "#[test] fn t() { if a { return println!(\"no tool\"); } }",
            "#[test] #[ignore] fn t() {}",
            "#[test] #[ignore = \"flaky\"] fn t() {}",
            &format!("fn helper() {{ println!(\"{SKIP_MESSAGE} no tool\"); }}"),
        ] {
            assert_eq!(count("a.rs", code), 1, "{code}");
        }
        assert_eq!(count("tests/test_a.py", "@pytest.mark.skipif(a)\ndef test_a(): ..."), 1);
    }

    #[test]
    fn declared_prerequisites_and_other_returns_are_accepted() {
        for code in [
            "#[test] #[ignore = \"needs age, root\"] fn t() {}",
            "#[test] fn t() {} fn helper() { return; }",
            "#[cfg(test)] mod tests { fn helper() { return; } }",
            "#[test] fn t() -> Result<()> { if a { return Err(b); } run(\"return;\") }",
            "#[test] fn t() {\n    // Not a skip: a child process ran the test.\n    return;\n}",
        ] {
            assert_eq!(count("a.rs", code), 0, "{code}");
        }
    }
}
