//! Checks that product code never bases a decision on human-readable message text, because that text can be reworded.
//! Code should compare error codes or fields instead.
//!
//! A string search is flagged if its pattern contains words separated by a space, or if the searched value has a name
//! such as `message` or `reason`. [`ALLOWED`] lists the places where no code or field is available.

use std::collections::BTreeMap;

use super::tokens::{Token, tokens};

/// String methods that search for a substring.
const SEARCH_METHODS: [&str; 12] = [
    "contains",
    "ends_with",
    "find",
    "rfind",
    "rsplit_once",
    "split",
    "split_once",
    "starts_with",
    "strip_prefix",
    "strip_suffix",
    "trim_end_matches",
    "trim_start_matches",
];
/// Variable and field names that indicate a human-readable message.
const MESSAGE_NAMES: [&str; 7] = ["detail", "headline", "message", "reason", "sentence", "title", "why"];
/// Methods that can appear between a message's name and the search without changing the text.
const TRANSPARENT_METHODS: [&str; 6] = ["as_deref", "as_ref", "as_str", "message", "to_string", "trim"];

/// Exceptions to the rule that code must not search text written for people, because rewording would break it. Each
/// is (file, the string searched for or the variable searched in, reason). An exception that is no longer needed is
/// reported, so the list can only shrink.
const ALLOWED: [(&str, &str, &str); 24] = [
    (
        "apps/workflows/src/jobs/facts.rs",
        "message",
        "member IDs in a refusal are replaced with names, only for display",
    ),
    ("apps/audit/src/compare.rs", "reason", "recorded failures of scripts end with errors of libraries"),
    ("apps/audit/src/replay.rs", "reason", "the ledger records why a script failed as a sentence"),
    ("crates/process/src/report.rs", "Disk quota exceeded", "the operating system's text, in errors of any crate"),
    ("crates/process/src/report.rs", "No space left on device", "the operating system's text, in errors of any crate"),
    (
        "apps/operations/src/nodes/health.rs",
        "why",
        "the response of a node identifies the awaited node only in a sentence",
    ),
    ("apps/operations/src/terms/parse.rs", "only approved analyses", "words that people type for a budget"),
    ("apps/operations/src/terms/parse.rs", "warning at ", "words that people type for a budget"),
    (
        "crates/client/src/application/runtime_options.rs",
        "message",
        "services of earlier versions name the members in a sentence only",
    ),
    ("crates/client/src/error/reference.rs", "message", "the table of texts that have no code"),
    ("crates/client/src/error/reference.rs", "why", "the constitution throws texts"),
    ("apps/deployment/src/container_policy.rs", "package policy", "a line of a policy in Rego"),
    ("service/node/src/error.rs", "No such file", "the operating system's text"),
    ("service/node/src/run/jwt_refresh/fetch.rs", "why", "rustls wraps the error of the certificate in others"),
    ("service/node/src/run/metrics/process.rs", "Max open files", "a line of /proc/self/limits"),
    ("service/node/src/server/tls.rs", "why", "rustls gives this error as a text"),
    ("service/sandbox/src/host/script.rs", "InternalError: out of memory", "the script engine throws a text"),
    ("crates/signer/src/vault.rs", "Client address:", "a line in an answer of Azure Key Vault"),
    ("crates/signer/src/vault.rs", "message", "Azure Key Vault has no code for a missing role"),
    (
        "crates/owner-services/src/key/azure/skr.rs",
        "message",
        "Microsoft's skr responds with 403 and no code to every failure",
    ),
    ("crates/strict-input/src/json.rs", "why", "serde_json has no code for numbers out of range"),
    (
        "apps/web-ui/src/proposals/create/fields.rs",
        "why",
        "the public `KeyFileError` holds its advice and shell commands in one string",
    ),
    ("apps/web-ui/src/error_page.rs", "message", "the constitution throws texts"),
    ("apps/docx/src/styles.rs", "table of figures", "the name of a style in Word"),
];

/// Adds a problem to `found` for each search that is not allowed, and for each allowlist entry that no longer matches.
pub(super) fn complaints(files: &BTreeMap<String, String>, found: &mut Vec<String>) {
    let mut unused: Vec<(&str, &str)> = ALLOWED.iter().map(|(file, words, _)| (*file, *words)).collect();
    for (name, text) in files.iter().filter(|(name, _)| is_product(name)) {
        for Search { line, words } in searches(text) {
            let is_here = |(file, allowed): &(&str, &str)| *file == name.as_str() && *allowed == words.as_str();
            if ALLOWED.iter().any(|(file, allowed, _)| is_here(&(*file, *allowed))) {
                unused.retain(|row| !is_here(row));
                continue;
            }
            found.push(format!(
                "{name}:{line}: searches a sentence for {words:?}: compare a code or a field; `client::RefusalCause` knows the texts \
                 of the service that have none"
            ));
        }
    }
    for (file, words) in unused {
        found.push(format!("{file} no longer searches for {words:?}: delete its row in xtask/src/tidy/sentences.rs"));
    }
}

fn is_product(name: &str) -> bool {
    let is_test = |part: &str| part == "tests" || part == "tests.rs" || part.starts_with("testing");
    crate::places::LAYERS.iter().any(|layer| name.split('/').next() == Some(layer))
        && name.contains("/src/")
        && name.ends_with(".rs")
        && !name.split('/').any(is_test)
}

/// A place in the source code that searches a human-readable message.
#[derive(Debug, PartialEq, Eq)]
struct Search {
    line: usize,
    /// The search pattern, or the name of the searched value.
    words: String,
}

fn searches(text: &str) -> Vec<Search> {
    let code: String =
        text.split_inclusive('\n').take_while(|line| !line.trim_end().ends_with("mod tests {")).collect();
    let tokens = tokens(&code);
    let mut found = Vec::new();
    for (at, (line, _)) in tokens.iter().enumerate() {
        let (before, after) = tokens.split_at(at);
        let words = match search(after) {
            Some((_, Token::Text(words))) if is_prose(words) => Some(words.clone()),
            Some((_, Token::Text(_)) | (true, Token::Name(_))) => sentence_before(before),
            _ => None,
        };
        found.extend(words.map(|words| Search { line: *line, words }));
    }
    found
}

/// If `tokens` starts with a search such as `.contains(` or `==`, returns whether it is a method call, and the first
/// token of its argument.
fn search(tokens: &[(usize, Token)]) -> Option<(bool, &Token)> {
    let mut tokens = tokens.iter().map(|(_, token)| token);
    let is_call = match (tokens.next()?, tokens.next()?) {
        (Token::Sign('.'), Token::Name(method)) if SEARCH_METHODS.contains(&method.as_str()) => {
            tokens.next().filter(|token| **token == Token::Sign('('))?;
            true
        }
        (Token::Sign('=' | '!'), Token::Sign('=')) => false,
        _ => return None,
    };
    let argument = tokens.find(|token| !matches!(token, Token::Sign('&' | '*')))?;
    Some((is_call, argument))
}

/// Returns whether a string contains at least two words separated by spaces. This distinguishes prose from identifiers,
/// labels and markup.
fn is_prose(text: &str) -> bool {
    let is_word = |word: &&str| {
        let letters = word.trim_matches(|c: char| c.is_ascii_punctuation() && !"<>{}=".contains(c));
        letters.contains(|c: char| c.is_ascii_lowercase()) && letters.chars().all(char::is_alphabetic)
    };
    text.split(' ').filter(is_word).count() > 1
}

/// If `tokens` ends with an expression that yields a message, such as `failure.message()` or `why.to_string()`, returns
/// the message's name.
fn sentence_before(tokens: &[(usize, Token)]) -> Option<String> {
    let mut rest = tokens;
    loop {
        let (before, name) = match rest {
            [before @ .., (_, Token::Name(name)), (_, Token::Sign('(')), (_, Token::Sign(')'))] => (before, name),
            [before @ .., (_, Token::Name(name))] => (before, name),
            _ => return None,
        };
        if MESSAGE_NAMES.contains(&name.as_str()) {
            return Some(name.clone());
        }
        let [before @ .., (_, Token::Sign('.'))] = before else {
            return None;
        };
        if !TRANSPARENT_METHODS.contains(&name.as_str()) {
            return None;
        }
        rest = before;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(code: &str) -> Vec<String> {
        searches(code).into_iter().map(|search| search.words).collect()
    }

    #[test]
    fn searches_in_messages_are_detected() {
        for (code, expected) in [
            (r#"text.contains("policy is missing")"#, "policy is missing"),
            ("rest\n    .strip_prefix(\n        \"warning at \",\n    )", "warning at "),
            (r#"if headline == "The service does not accept this." {}"#, "The service does not accept this."),
            ("error.message.contains(&member.id)", "message"),
            ("why.to_string().starts_with(RANGE)", "why"),
            ("failure.message().find(x)", "message"),
        ] {
            assert_eq!(words(code), [expected], "{code}");
        }
    }

    #[test]
    fn codes_labels_and_comments_are_not_flagged() {
        for code in [
            r#"code == "NotFound""#,
            r#"header.strip_prefix("Bearer ")"#,
            r#"tag.ends_with("PRIVATE KEY")"#,
            "reason == Reason::Changed && message == other",
            r#"why.trim_end_matches('.')"#,
            r#"html.find("<p class=\"acts\">")"#,
            r#"// text.contains("policy is missing")"#,
            r#"let text = "x.contains(\"a b\")";"#,
            "fn f() {}\nmod tests {\n    fn g() { x.contains(\"a b c\") }\n}",
        ] {
            assert_eq!(words(code), [""; 0], "{code}");
        }
    }

    #[test]
    fn only_product_code_is_checked() {
        assert!(is_product("apps/web-ui/src/error_page.rs"));
        for name in
            ["apps/web-ui/src/page/tests.rs", "crates/cgs/tests/a.rs", "xtask/src/tidy.rs", "apps/web-ui/src/a.html"]
        {
            assert!(!is_product(name), "{name}");
        }
    }

    #[test]
    fn stale_allowlist_entry_is_reported() {
        let mut found = Vec::new();
        complaints(&BTreeMap::new(), &mut found);
        assert_eq!(found.len(), ALLOWED.len());
    }
}
