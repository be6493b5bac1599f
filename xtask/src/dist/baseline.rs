//! Reminds whoever builds a release to compare the firmware baseline with the vendors' bulletins.

use super::{output, read_text};
use crate::Result;

const FILE: &str = "crates/key-origin/baseline.json";
const MAX_AGE_IN_DAYS: u64 = 90;
const SECONDS_PER_DAY: u64 = 86_400;

#[derive(serde::Deserialize)]
struct Baseline {
    reviewed: String,
}

/// Warns if the baseline was last reviewed long before the commit time `epoch`.
pub(super) fn warn_if_old(epoch: u64) -> Result<()> {
    let day = day_of_review(&read_text(FILE)?).map_err(|why| format!("{FILE}: {why}"))?;
    let age = (epoch / SECONDS_PER_DAY).saturating_sub(day);
    if age > MAX_AGE_IN_DAYS {
        eprintln!("warning: {FILE} was last reviewed {age} days before this commit. Check for newer bulletins");
    }
    Ok(())
}

/// Returns the field `reviewed` in days since 1970.
fn day_of_review(text: &str) -> Result<u64> {
    let Baseline { reviewed } = serde_json::from_str(text)?;
    Ok(output!("date --utc --date={reviewed} +%s")?.parse::<u64>()? / SECONDS_PER_DAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_of_review_is_read_from_the_baseline() {
        for (date, day) in [("1970-01-01", 0), ("2024-02-29", 19_782), ("2027-01-02", 20_820)] {
            assert_eq!(day_of_review(&format!("{{\"reviewed\": \"{date}\"}}")).unwrap(), day);
        }
        assert!(day_of_review(&read_text(FILE).unwrap()).unwrap() >= 20_820);
    }
}
