//! Recognises a dated file, such as `patients-2027-02.csv`, as a new version of a table that the owner has provided.

use super::provided;
use crate::{data::owner::Owner, error::Result};

const MONTHS: &str = "january february march april may june july august september october november december";

/// Returns the only table whose name or previous file differs from `file_name` just by a date. Returns `None` if `name`,
/// which the file would otherwise get, is already that of a data set.
pub async fn table_to_refresh(
    contract: &str,
    file_name: &str,
    name: &str,
    owner: &Owner<'_>,
) -> Result<Option<String>> {
    let (subject, is_dated) = without_date(file_name);
    if !is_dated {
        return Ok(None);
    }
    let mut all = provided(contract, owner).await?;
    let is_new = all.iter().all(|data| data.name != name);
    all.retain(|data| {
        let is_table = data.table.is_some() || data.import.is_some();
        is_new && is_table && (without_date(&data.name).0 == subject || without_date(&data.source).0 == subject)
    });
    Ok(all.pop().filter(|_| all.is_empty()).map(|data| data.name))
}

/// Returns the words of a name apart from its date, and whether it has a date.
fn without_date(name: &str) -> (String, bool) {
    let stem = name.split('.').next().unwrap_or_default().to_lowercase();
    let is_date = |word: &&str| {
        word.chars().all(|c| c.is_ascii_digit() || c == 'q')
            || (word.len() > 2 && MONTHS.split(' ').any(|month| month.starts_with(*word)))
    };
    let (date, others): (Vec<&str>, Vec<&str>) = stem.split(|c: char| !c.is_alphanumeric()).partition(is_date);
    (others.join(" "), date.iter().any(|word| word.len() > 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d190_dates_are_not_part_of_a_files_subject() {
        for name in ["visits-2027-02.csv", "20270201_Visits.csv.gz", "visits Feb.xlsx", "visits_2027Q1.parquet"] {
            assert_eq!(without_date(name), ("visits".to_owned(), true), "{name}");
        }
        assert_eq!(without_date("site2-2027.csv"), ("site2".to_owned(), true));
        for name in ["visits.csv", "visits-2.csv", "wave2.csv", "markets.csv", ""] {
            assert!(!without_date(name).1, "{name}");
        }
    }
}
