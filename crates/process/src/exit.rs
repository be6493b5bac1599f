//! The exit codes in the help.

use std::fmt::Write as _;

pub use protocol::exit::{Exit, MEANINGS};

/// Returns the final section of the long help: `before`, followed by the list of exit codes.
pub fn help(before: &str) -> String {
    let mut text = format!("{before}\nExit codes:\n");
    for (code, meaning) in MEANINGS {
        let _ = writeln!(text, "  {code:>3}  {}", wrap_meaning(meaning));
    }
    text
}

/// Wraps an exit code's description that is too long for one line of help, and indents the continuation.
fn wrap_meaning(meaning: &str) -> String {
    const WIDTH: usize = 92;
    let space = meaning.get(..=WIDTH).and_then(|first| first.rfind(' '));
    match space.map(|at| meaning.split_at(at)) {
        Some((first, rest)) => format!("{first}\n      {rest}"),
        None => meaning.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_distinct_and_in_order() {
        assert!(MEANINGS.windows(2).all(|pair| pair[0].0 < pair[1].0));
        assert!(help("").contains(" 11  rolled back or forked"));
    }

    #[test]
    fn the_help_wraps_long_meanings() {
        assert!(help("").lines().all(|line| line.chars().count() <= 100), "{}", help(""));
    }
}
