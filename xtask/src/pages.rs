//! Checks that the documentation is consistent with itself and with the code: test names, decisions, settings and
//! metrics. `apps/cli/src/commands/reference/mention_tests.rs` checks the commands that the pages mention.

mod guides;
mod threats;

use std::collections::{BTreeMap, BTreeSet};

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag};

/// The decisions up to this number must each have a test.
const TESTED_DECISIONS: usize = 45;
/// The numbers that no decision has.
const UNUSED_DECISIONS: [usize; 2] = [50, 121];
const DECISIONS_PAGE: &str = "docs/internals/decisions.md";
const SETTINGS_PAGE: &str = "docs/reference/configuration.md";

/// A reference page, and the source files whose names it must document.
struct Reference {
    page: &'static str,
    sources: &'static [&'static str],
    /// Returns whether a word from the sources is a name that the page must document.
    is_name: fn(&str) -> bool,
}

/// Words that look like error codes but are not.
const NOT_ERROR_CODES: [&str; 17] = [
    "AttestedContext",
    "AzureLogin",
    "FromAuthHeader",
    "LocalIdp",
    "MsLogin",
    "OneTransaction",
    "PartOfNetwork",
    "PartOfPublicNetwork",
    "PlainValue",
    "ReadingPrivateLedger",
    "ServicePrincipal",
    "SigningCertPemFile",
    "SignedRequest",
    "SigningKeyPemFile",
    "UnsupportedCertVersion",
    "UpToDate",
    "UserDocument",
];

const REFERENCES: [Reference; 3] = [
    Reference {
        page: SETTINGS_PAGE,
        sources: &["service/node/src/config.rs", "service/node/src/config/"],
        is_name: |word| {
            let is_snake_case = word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
            is_snake_case && word.trim_matches('_') == word && word.contains('_')
        },
    },
    Reference {
        page: "docs/reference/metrics.md",
        // The node's metrics are generated, by `tests/suites/tests/admin/reference.rs`.
        sources: &["apps/agent/src/metrics.rs", "apps/cli/src/support/job_metrics.rs"],
        is_name: |word| word.starts_with("cgs_"),
    },
    Reference {
        page: "docs/reference/errors.md",
        sources: &[
            "apps/agent/src/endpoints/",
            "apps/agent/src/guard.rs",
            "apps/agent/src/call.rs",
            "apps/agent/src/call/",
            "apps/agent/src/onboarding.rs",
            "apps/agent/src/reply.rs",
            "apps/agent/src/server.rs",
            "apps/agent/src/workspace.rs",
            "crates/handler/src/",
            "crates/protocol/src/codes.rs",
            "service/application/src/",
            "service/governance/src/",
            "service/node/src/api/dispatcher",
            "service/node/src/api/node/",
            "service/node/src/cluster/",
            "service/node/src/execute/",
            "service/node/src/server/",
            "crates/sidecar/src/",
        ],
        is_name: is_error_code,
    },
];

/// Returns whether a word looks like an error code, which is a multi-word CamelCase name such as `ContractEnded`.
fn is_error_code(word: &str) -> bool {
    let mut pairs = word.as_bytes().windows(2);
    let is_compound = pairs
        .any(|pair| matches!(pair, [before, letter] if before.is_ascii_lowercase() && letter.is_ascii_uppercase()));
    let is_capital = word.starts_with(|letter: char| letter.is_ascii_uppercase());
    is_capital && is_compound && word.bytes().all(|byte| byte.is_ascii_alphabetic()) && !NOT_ERROR_CODES.contains(&word)
}

/// Returns one line for each problem in the documentation. `files` maps each repository path to its contents, and
/// `tests` contains the names of all functions.
pub(crate) fn complaints(files: &BTreeMap<String, String>, tests: &BTreeSet<String>) -> Vec<String> {
    let mut found = Vec::new();
    for (name, text) in files.iter().filter(|(name, _)| name.ends_with(".md")) {
        check_test_references(name, text, tests, &mut found);
        if guides::is_guide(name) {
            check_command_blocks(name, text, &mut found);
            guides::prerequisites_and_actors(name, text, &mut found);
        }
        guides::check_listed(name, files, &mut found);
    }
    check_decisions(files.get(DECISIONS_PAGE).map_or("", String::as_str), tests, &mut found);
    for reference in &REFERENCES {
        check_reference_names(reference, files, &mut found);
    }
    check_variables(files, &mut found);
    threats::check(files, tests, &mut found);
    found
}

/// Parses a page as GitHub does, and pairs each event with the number of the line on which it starts.
fn events(text: &str) -> impl Iterator<Item = (usize, Event<'_>)> {
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let parser = Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter();
    parser.map(move |(event, range)| (line_ends.partition_point(|end| *end < range.start) + 1, event))
}

/// Checks that the settings page documents every environment variable that a CLI option reads, as in
/// `env = "CGS_PROFILE"`.
fn check_variables(files: &BTreeMap<String, String>, found: &mut Vec<String>) {
    let page = files.get(SETTINGS_PAGE).map_or("", String::as_str);
    let commands =
        ["apps/cli/src/", "apps/hosting/src/", "apps/tasks/src/", "crates/cgs-sidecar/src/", "service/cgs-node/src/"];
    let sources = files.iter().filter(|(name, _)| commands.iter().any(|directory| name.starts_with(directory)));
    let variables: BTreeSet<&str> =
        sources.flat_map(|(_, text)| text.split("env = ").skip(1).filter_map(variable_name)).collect();
    for variable in variables {
        if !page.contains(&format!("`{variable}`")) {
            found.push(format!("{SETTINGS_PAGE}: {variable} is missing"));
        }
    }
}

/// Returns the name in the value of an `env` attribute, which is either `"NAME"` or `unless_empty("NAME")`.
fn variable_name(value: &str) -> Option<&str> {
    let quoted = value.strip_prefix("unless_empty(").unwrap_or(value);
    quoted.strip_prefix('"')?.split('"').next()
}

/// Checks that each `` `test:NAME` `` refers to an existing test.
fn check_test_references(page: &str, text: &str, tests: &BTreeSet<String>, found: &mut Vec<String>) {
    for named in cited_tests(text).filter(|named| !tests.contains(*named)) {
        found.push(format!("{page}: there is no test {named}"));
    }
}

fn cited_tests(text: &str) -> impl Iterator<Item = &str> {
    let is_name =
        |named: &str| !named.is_empty() && named.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let cited = text.split("`test:").skip(1).filter_map(|rest| rest.split('`').next());
    cited.filter(move |named| is_name(named) && *named != "NAME")
}

/// Checks that each command in the manual is in a code block that specifies who runs it, or why it is not run. A test
/// runs these blocks (`crates/cgs/tests/command_line/manual`).
fn check_command_blocks(page: &str, text: &str, found: &mut Vec<String>) {
    let mut is_indented = false;
    for (line, event) in events(text) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) if &*info == "sh" => {
                found.push(format!("{page}:{line}: who types this block? (tests/README.md)"));
            }
            Event::Text(code) if is_indented && code.trim_start().starts_with("cgs ") => {
                found.push(format!("{page}:{line}: a command that no test types: put it in a block"));
            }
            Event::Text(_) => {}
            _ => is_indented = event == Event::Start(Tag::CodeBlock(CodeBlockKind::Indented)),
        }
    }
}

/// Checks that no decision's number is missing from the entries, which start like `- **D1, D29.**`, and that each early
/// decision has a test whose name starts with its number.
fn check_decisions(page: &str, tests: &BTreeSet<String>, found: &mut Vec<String>) {
    let lists = page.lines().filter_map(|line| line.strip_prefix("- **")?.split_once(".**"));
    let names = lists.flat_map(|(list, _)| list.split(", "));
    let numbers: BTreeSet<usize> = names.filter_map(|name| name.strip_prefix('D')?.parse().ok()).collect();
    let last = numbers.last().map_or(TESTED_DECISIONS, |last| TESTED_DECISIONS.max(*last));
    for number in (1..=last).filter(|number| !UNUSED_DECISIONS.contains(number)) {
        let prefix = format!("d{number:02}_");
        if !numbers.contains(&number) {
            found.push(format!("{DECISIONS_PAGE}: no entry for D{number}"));
        } else if number <= TESTED_DECISIONS && !tests.iter().any(|name| name.starts_with(&prefix)) {
            found.push(format!("{DECISIONS_PAGE}: D{number} has no test called {prefix}…"));
        }
    }
}

/// Checks that a reference page mentions every relevant name from its source files.
fn check_reference_names(reference: &Reference, files: &BTreeMap<String, String>, found: &mut Vec<String>) {
    let Reference { page, sources, is_name } = reference;
    let is_test = |name: &str| name.ends_with("tests.rs") || name.contains("/tests/") || name.ends_with("testing.rs");
    let is_source = |name: &str| sources.iter().any(|source| name.starts_with(source)) && !is_test(name);
    let code = files.iter().filter(|(name, _)| is_source(name)).flat_map(|(_, text)| words_of_code(text));
    let text = files.get(*page).map_or("", String::as_str);
    let words: BTreeSet<&str> = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').collect();
    let is_on_page = |name: &str| words.contains(name) || words.contains(format!("{name}_total").as_str());
    for name in code.filter(|word| is_name(word)).collect::<BTreeSet<_>>() {
        if !is_on_page(name) {
            found.push(format!("{page}: {name} is missing"));
        }
    }
}

/// Returns the words in string literals, and the serialised names of struct fields that serde deserialises.
fn words_of_code(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut derives_deserialize = false;
    let mut is_struct = false;
    let mut is_renamed = false;
    let mut is_in_attribute = false;
    for line in text.lines().take_while(|line| *line != "mod tests {") {
        let code = line.trim_start();
        if code.starts_with("//") {
            continue;
        }
        if code.starts_with("#[") || is_in_attribute {
            is_in_attribute = !code.ends_with(']');
            derives_deserialize |= code.starts_with("#[derive") && code.contains("Deserialize");
            // Ignore schemars renames, because schema names are neither settings nor error codes.
            if let Some((_, name)) = code.split_once("rename = \"")
                && !code.starts_with("#[schemars")
            {
                words.extend(name.split('"').next());
                is_renamed = true;
            }
            is_renamed |= code == "#[serde(skip)]";
            continue;
        }
        words.extend(code.split('"').skip(1).step_by(2).flat_map(|literal| literal.split('.')));
        if !line.starts_with(' ') {
            is_struct = derives_deserialize && line.contains("struct ");
            derives_deserialize = false;
        } else if is_struct && !is_renamed {
            let field = code.split_once(": ").map(|(field, _)| field.rsplit(' ').next().unwrap_or(field));
            words.extend(field);
        }
        is_renamed = false;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(texts: &[(&str, &str)]) -> BTreeMap<String, String> {
        texts.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn unknown_tests_are_reported() {
        let tests = BTreeSet::from(["there".to_owned()]);
        let mut found = Vec::new();
        check_test_references("a.md", "| `test:there` | `test:gone` | `test:NAME` |", &tests, &mut found);
        assert_eq!(found, ["a.md: there is no test gone"]);
    }

    #[test]
    fn manual_commands_must_be_in_blocks_with_actor() {
        let mut found = Vec::new();
        check_command_blocks("a.md", "```sh ada\n    cgs a\n```\n```sh\ncgs b\n```\n\n    cgs c\n", &mut found);
        assert_eq!(found.len(), 2, "{found:#?}");
        assert!(found[0].starts_with("a.md:4: who") && found[1].starts_with("a.md:8: a command"), "{found:#?}");
    }

    #[test]
    fn option_environment_variables_must_be_on_settings_page() {
        let source = "#[arg(long, env = \"CGS_A\")]\n#[arg(env = unless_empty(\"CGS_B\"), long)]\n";
        let files = files(&[("apps/cli/src/a.rs", source), (SETTINGS_PAGE, "| `CGS_A` |")]);
        let mut found = Vec::new();
        check_variables(&files, &mut found);
        assert_eq!(found, ["docs/reference/configuration.md: CGS_B is missing"]);
    }

    #[test]
    fn error_codes_are_recognised() {
        let codes = ["ContractEnded", "CANotEnabled", "Ended", "MsLogin", "contractEnded", "Contract ended"];
        let found: Vec<&str> = codes.into_iter().filter(|word| is_error_code(word)).collect();
        assert_eq!(found, ["ContractEnded", "CANotEnabled"]);
    }

    #[test]
    fn decision_needs_entry_and_test() {
        let check = |page: &str, tests: &BTreeSet<String>| {
            let mut found = Vec::new();
            check_decisions(page, tests, &mut found);
            found
        };
        let page = (1..=TESTED_DECISIONS).map(|n| format!("- **D{n}.** A rule.\n")).collect::<String>();
        let tests: BTreeSet<String> = (1..=TESTED_DECISIONS).map(|n| format!("d{n:02}_rule")).collect();
        assert!(check(&page, &tests).is_empty());
        assert_eq!(check(&page, &BTreeSet::from(["d07_quorum".to_owned()])).len(), TESTED_DECISIONS - 1);
        assert_eq!(check("", &tests).len(), TESTED_DECISIONS);
        let with_gap = format!("{page}- **D46, D48.** A rule that mentions D47.\n- **D49, D51.** A rule.\n");
        assert_eq!(check(&with_gap, &tests), ["docs/internals/decisions.md: no entry for D47"]);
    }

    #[test]
    fn words_of_code_extracts_literals_and_serde_names() {
        let text = "#[derive(Debug, Deserialize)]\n#[serde(default = \"no\")]\npub struct A {\n    /// \"No\"\n    pub(super) b_c: u8,\n    \
                    #[serde(rename = \"d_e\")]\n    no: u8,\n}\nstruct B {\n    no: u8,\n}\nconst F: &str = \"g.h_i\";\n";
        assert_eq!(words_of_code(text), ["b_c", "d_e", "g", "h_i"]);
    }

    #[test]
    fn names_in_code_must_appear_on_reference_page() {
        let sources = ("apps/agent/src/metrics.rs", "gauge(\"cgs_view\"); counter(\"cgs_errors\", \"cgs_new\")\n");
        let files = files(&[sources, ("docs/reference/metrics.md", "| `cgs_view{a}` | `cgs_errors_total` |")]);
        let mut found = Vec::new();
        check_reference_names(&REFERENCES[1], &files, &mut found);
        assert_eq!(found, ["docs/reference/metrics.md: cgs_new is missing"]);
    }
}
