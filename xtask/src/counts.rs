//! `cargo xtask counts`: prints file and line statistics for the product's code. Pass the path of another checkout to
//! compare.

pub(crate) mod circles;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::places::{LAYERS, repository};

/// A file with fewer lines of code than this counts as small.
const SMALL_FILE_LINES: usize = 50;

/// Totals over a crate's files, excluding tests, comments and blank lines.
#[derive(Default)]
struct Counts {
    files: usize,
    small: usize,
    lines: usize,
    tokens: usize,
    /// Sum of the squared file lengths. Dividing it by `lines` gives the mean file length, weighted by line.
    squares: usize,
    /// Groups of files that depend on each other cyclically, directly or through other files.
    circles: Vec<Vec<String>>,
}

impl Counts {
    fn add(&mut self, text: &str) {
        let (lines, tokens) = measure(text);
        self.files += 1;
        self.small += usize::from(lines < SMALL_FILE_LINES);
        self.lines += lines;
        self.tokens += tokens;
        self.squares += lines * lines;
    }

    fn row(&self, name: &str) -> String {
        let lines = self.lines.max(1);
        let tokens = self.tokens as f64 / lines as f64;
        format!(
            "{name:<14}{:>6}{:>7}{:>9}{:>10}{:>10.1}{:>12}{:>9}",
            self.files,
            self.small,
            self.lines,
            self.tokens,
            tokens,
            self.squares / lines,
            self.circles.len()
        )
    }
}

/// Prints a row of statistics for each crate. Always returns `true`.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let root = match words {
        [] => repository(),
        [directory] => PathBuf::from(directory),
        _ => return Err(crate::USAGE.into()),
    };
    let mut crates: BTreeMap<String, Counts> = BTreeMap::new();
    let mut all = Counts::default();
    let layers = LAYERS
        .iter()
        .filter_map(|layer| std::fs::read_dir(root.join(layer)).ok());
    let folders: Vec<_> = layers.flatten().collect();
    if folders.is_empty() {
        return Err(format!("{}: no crates found", root.display()).into());
    }
    for folder in folders {
        let folder = folder?.path();
        let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let counts = crates.entry(name).or_default();
        let directory = folder.join("src");
        let mut texts = BTreeMap::new();
        for file in sources(&directory)? {
            let text = std::fs::read_to_string(&file)?;
            counts.add(&text);
            all.add(&text);
            let below = file.strip_prefix(&directory)?.to_string_lossy().into_owned();
            texts.insert(below, text);
        }
        counts.circles = circles::find(&texts);
        all.circles.extend(counts.circles.clone());
    }
    println!(
        "{:<14}{:>6}{:>7}{:>9}{:>10}{:>10}{:>12}{:>9}",
        "crate", "files", "small", "lines", "tokens", "tokens/l", "average in", "circles"
    );
    for (name, counts) in &crates {
        println!("{}", counts.row(name));
    }
    println!("{}", all.row("all"));
    for (name, counts) in &crates {
        for circle in &counts.circles {
            println!("\n{name}, {} files in a circle: {}", circle.len(), circle.join(", "));
        }
    }
    Ok(true)
}

/// Returns the number of lines in a crate's source files, including comments and blank lines. Tests are not counted,
/// and neither are modules that require a feature outside `features`.
pub(crate) fn lines_with_comments(package: &Path, features: &[String]) -> Result<usize> {
    let mut counts = Vec::new();
    let mut disabled = Vec::new();
    for file in sources(&package.join("src"))? {
        let text = std::fs::read_to_string(&file)?;
        let children = if file.ends_with("lib.rs") || file.ends_with("main.rs") {
            package.join("src")
        } else {
            file.with_extension("")
        };
        disabled.extend(disabled_modules(&text, features).map(|name| children.join(name)));
        counts.push((file.with_extension(""), lines_before_tests(&text).count()));
    }
    counts.retain(|(module, _)| !disabled.iter().any(|parent| module.starts_with(parent)));
    Ok(counts.iter().map(|(_, lines)| lines).sum())
}

/// Returns the modules that a source file declares under `#[cfg(feature = "…")]` with a feature outside `features`.
fn disabled_modules<'a>(text: &'a str, features: &'a [String]) -> impl Iterator<Item = &'a str> {
    text.lines().zip(text.lines().skip(1)).filter_map(|(attribute, item)| {
        let feature = attribute.strip_prefix("#[cfg(feature = \"")?.strip_suffix("\")]")?;
        let (_, name) = item.strip_suffix(';')?.split_once("mod ")?;
        (!features.iter().any(|enabled| enabled == feature)).then_some(name)
    })
}

fn lines_before_tests(text: &str) -> impl Iterator<Item = &str> {
    text.lines().take_while(|line| !line.ends_with("mod tests {"))
}

/// Returns whether a file or directory with this name contains only tests or their support code.
pub(crate) fn is_test_code(name: &str) -> bool {
    name == "tests" || name == "tests.rs" || name.starts_with("testing")
}

/// Returns the Rust source files under a directory, excluding test files.
fn sources(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let Ok(entries) = std::fs::read_dir(directory) else {
        return Ok(found);
    };
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if is_test_code(&name) {
            continue;
        }
        if path.is_dir() {
            found.extend(sources(&path)?);
        } else if name.ends_with(".rs") {
            found.push(path);
        }
    }
    Ok(found)
}

/// Returns the number of lines of code and tokens in a file, up to its test module. Tokens are identifiers, numbers,
/// strings and punctuation.
fn measure(text: &str) -> (usize, usize) {
    let mut lines = 0;
    let mut tokens = 0;
    for line in lines_before_tests(text) {
        let code = line.trim();
        if code.is_empty() || code.starts_with("//") {
            continue;
        }
        lines += 1;
        tokens += count_tokens(code);
    }
    (lines, tokens)
}

fn count_tokens(code: &str) -> usize {
    let mut count = 0;
    let mut letters = code.chars().peekable();
    while let Some(letter) = letters.next() {
        if letter.is_whitespace() {
            continue;
        }
        count += 1;
        if letter == '"' {
            while let Some(inner) = letters.next() {
                match inner {
                    '\\' => drop(letters.next()),
                    '"' => break,
                    _ => {}
                }
            }
        } else if letter.is_alphanumeric() || letter == '_' {
            while letters.next_if(|next| next.is_alphanumeric() || *next == '_').is_some() {}
        } else if matches!(letter, ':' | '-' | '=' | '&' | '|' | '.') {
            // Multi-character operators such as `::` and `->` count as one token.
            while letters
                .next_if(|next| *next == letter || (letter != ':' && *next == '>'))
                .is_some()
            {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::{count_tokens, measure};

    #[test]
    fn token_count_covers_identifiers_strings_and_operators() {
        assert_eq!(count_tokens(r#"let a = crate::b("x \" y", 1.5)?;"#), 15);
        assert_eq!(count_tokens("fn f() -> T {"), 7);
    }

    #[test]
    fn comments_and_tests_are_not_counted() {
        let text = "//! A file.\n\nfn f() {}\n// A remark.\n#[cfg(test)]\nmod tests {\n    fn g() {}\n}\n";
        assert_eq!(measure(text), (2, 13));
    }

    #[test]
    fn modules_behind_a_disabled_feature_are_found() {
        let text = "#[cfg(feature = \"a\")]\nmod on;\n#[cfg(feature = \"b\")]\npub mod off;\nmod always;\n";
        let features = ["a".to_owned()];
        assert_eq!(super::disabled_modules(text, &features).collect::<Vec<_>>(), ["off"]);
    }
}
