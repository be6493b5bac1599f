//! Reminds whoever builds a release to compare the firmware baseline with the vendors' bulletins.

use std::fs;

use crate::{Result, places::repository};

const FILE: &str = "crates/key-origin/baseline.json";
const MAX_AGE_IN_DAYS: i64 = 90;

/// Warns if the baseline was last reviewed long before the current commit.
pub(super) fn warn_if_old() -> Result<()> {
    let text = fs::read_to_string(repository().join(FILE))?;
    let committed: i64 = super::git(&["show", "--no-patch", "--format=%ct", "HEAD"])?.parse()?;
    let age = committed / 86_400 - day_of_review(&text).ok_or(format!("{FILE} has no date of review"))?;
    if age > MAX_AGE_IN_DAYS {
        eprintln!("warning: {FILE} was last reviewed {age} days before this commit. Check for newer bulletins");
    }
    Ok(())
}

/// Returns the field `reviewed` in days since 1970.
fn day_of_review(text: &str) -> Option<i64> {
    let date = text.split_once("\"reviewed\": \"")?.1.get(..10)?;
    let mut parts = date.split('-').map(|part| part.parse::<i64>().ok());
    let (year, month, day) = (parts.next()??, parts.next()??, parts.next()??);
    // Years start in March here, which puts the leap day last.
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    Some(year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_of_review_is_read_from_the_baseline() {
        for (date, day) in [("1970-01-01", 0), ("2024-02-29", 19_782), ("2027-01-02", 20_820)] {
            assert_eq!(day_of_review(&format!("\"reviewed\": \"{date}\"")), Some(day));
        }
        assert!(day_of_review(&fs::read_to_string(repository().join(FILE)).unwrap()) >= Some(20_820));
    }
}
