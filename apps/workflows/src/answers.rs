//! A clean room's answer to a question: either counts of people by group, or the reason why the query failed.

mod text;

use std::collections::BTreeMap;

use client::{ClientError, ContractState, Service};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tabular::{Column, Rows, Table};

pub use text::{AnalysisText, MAX_TEXT_BYTES};

/// Explains the protection that noise provides, carefully worded not to overstate it.
pub const NOISE_NOTE: &str =
    "Random noise limits what an answer can reveal about any one person (differential privacy).";

/// The content of a clean room's answer to a question.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Answer {
    /// The query failed after the budget had been charged.
    Failure {
        /// The clean room's error message.
        failure: String,
    },
    /// The query succeeded.
    Counts(Counts),
}

/// Noisy counts of people by group, with optional sums.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// The grouping dimensions, one for each component of a group's name. Empty if all people form a single group.
    #[serde(default)]
    pub by: Vec<String>,
    /// The groups, in the order given by the table descriptions.
    pub groups: Vec<Group>,
    /// The margin of error for counts, at 95% confidence.
    pub people_within: u64,
    /// The margin of error for sums, at 95% confidence. `None` if the answer has no sums.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum_within: Option<u64>,
    /// The range to which each person's value is clamped in a sum. `None` if there are no sums, or if the clean room
    /// runs an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum_bounds: Option<SumBounds>,
    /// Per-row limits that can bias the results. Empty if the clean room runs an older version.
    #[serde(flatten)]
    pub row_cuts: RowLimits,
    /// The minimum count at which a group's figures are shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smallest_shown: Option<u64>,
}

/// The range to which values are clamped before being summed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SumBounds {
    pub least: i64,
    pub most: i64,
}

/// Limits from the table descriptions that are applied to individual rows, before each person's value is computed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RowLimits {
    /// The range to which each value was clamped when the table was encrypted, by `TABLE.COLUMN`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub row_bounds: BTreeMap<String, SumBounds>,
    /// The maximum number of rows per person that the clean room uses, by table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub row_limits: BTreeMap<String, u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The group's name, with one component for each grouping dimension.
    pub group: Vec<String>,
    /// The noisy number of people, or `None` if there are too few to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub people: Option<i64>,
    /// The noisy sum over the people in this group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum: Option<i64>,
}

impl Answer {
    /// Parses a result's content as an answer. Returns `None` if it is not an answer.
    #[must_use]
    pub fn parse(content: &[u8]) -> Option<Self> {
        serde_json::from_slice(content).ok()
    }
}

impl Counts {
    /// Returns the explanatory notes that must accompany the figures wherever they are shown.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let margin = margin_of_error(self.people_within, self.sum_within);
        let mut notes = vec![format!("{margin} {NOISE_NOTE}")];
        let has_sum = self.sum_within.is_some();
        if has_sum {
            notes.push(clamping_warning(self.sum_bounds));
        }
        notes.extend(self.row_cuts.warning());
        if has_sum || !self.by.is_empty() {
            notes.push(
                "People without a value to group by or sum are excluded, and a missing total counts as 0.".into(),
            );
        }
        notes
    }
}

impl RowLimits {
    /// Records the range of a column that is summed or grouped by, if the column is clamped.
    pub fn add_bounds(&mut self, full_name: &str, column: &Column) {
        if let Column::Integer {
            least,
            most,
            clamp: true,
            ..
        } = *column
        {
            self.row_bounds.insert(full_name.to_owned(), SumBounds { least, most });
        }
    }

    /// Records the row limit of a table that the query reads, if a person can have several rows in that table.
    pub fn add_limit(&mut self, name: &str, table: &Table) {
        if table.rows != Rows::One {
            self.row_limits.insert(name.to_owned(), table.row_limit());
        }
    }

    /// Returns a warning that lists the row limits and says that the margin of error excludes their bias. Returns
    /// `None` if there are no limits.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let bounds = self.row_bounds.iter().map(|(column, SumBounds { least, most })| {
            format!("In each row, {column} is capped to the range {least} to {most}. ")
        });
        let limits = self.row_limits.iter().map(|(table, limit)| {
            let rows = if *limit == 1 { "row" } else { "rows" };
            format!("The clean room uses at most {limit} {rows} per person in {table}. ")
        });
        let sentences: String = bounds.chain(limits).collect();
        (!sentences.is_empty())
            .then(|| format!("{sentences}The margin of error does not account for the effect of these limits."))
    }
}

/// Formats the margins of error computed by a clean room as a sentence.
#[must_use]
pub fn margin_of_error(people_within: u64, sum_within: Option<u64>) -> String {
    let people = if people_within == 1 { "person" } else { "people" };
    let sums = sum_within.map_or_else(String::new, |within| format!(" and ±{within} for sums"));
    format!("Margin of error: ±{people_within} {people}{sums}, at 95% confidence.")
}

/// Returns a warning that each person's value in a sum is clamped, and that the margin of error excludes the resulting
/// bias.
#[must_use]
pub fn clamping_warning(bounds: Option<SumBounds>) -> String {
    let (least, most) = bounds.map_or_else(
        || ("the lower bound".to_owned(), "the upper bound".to_owned()),
        |bounds| (bounds.least.to_string(), bounds.most.to_string()),
    );
    format!(
        "Values are capped, so a person above {most} counts as {most} and a person below {least} counts as {least}. \
         The margin of error covers only the noise, so the true sum and mean may fall well outside it."
    )
}

/// Fetches the accepted descriptions of the tables that an analysis can read, keyed by table name. `data` is the
/// content of the analysis document.
///
/// # Errors
/// Fails if a request to the service fails.
pub async fn tables_of_analysis(
    service: &Service,
    contract: &str,
    data: &Value,
) -> client::Result<BTreeMap<String, Table>> {
    let mut tables = BTreeMap::new();
    let Some(text) = AnalysisText::from_document(data) else {
        return Ok(tables);
    };
    let names = text.possible_tables().into_iter().filter(|name| tabular::is_name(name));
    let candidates: Vec<_> = names
        .map(|name| (name, crate::tables::document(contract, name)))
        .collect();
    // Listing the user documents only avoids requests for tables that do not exist, so tolerate a failure. Any member
    // can make the list too large to read by adding large labels to its own drafts.
    let ids: Vec<&str> = candidates.iter().map(|(_, id)| id.as_str()).collect();
    let listed = service.existing_user_documents(&ids).await.ok();
    for (name, id) in candidates {
        if listed.as_ref().is_some_and(|listed| !listed.contains(&id)) {
            continue;
        }
        let document = match service.user_document(&id).await {
            Err(ClientError::Refused { status: 404, .. }) => continue,
            document => document?,
        };
        if document.state == ContractState::Accepted && document.contract_id == contract {
            let table = document
                .data
                .get("table")
                .and_then(|table| Table::deserialize(table).ok());
            tables.extend(table.map(|table| (name.to_owned(), table)));
        }
    }
    Ok(tables)
}

/// Returns the labelled warnings that must be shown to the approvers of an analysis document. `tables` is the result of
/// [`tables_of_analysis`].
#[must_use]
pub fn warnings_for_approvers(data: &Value, tables: &BTreeMap<String, Table>) -> Vec<(&'static str, String)> {
    let Some(text) = AnalysisText::from_document(data) else {
        return Vec::new();
    };
    let warnings = [
        ("size", text.check_size().err()),
        ("sum", text.has_sum().then(|| clamping_warning(None))),
        ("rows", text.row_cuts(|name| tables.get(name)).warning()),
    ];
    warnings
        .into_iter()
        .filter_map(|(label, warning)| Some((label, warning?)))
        .collect()
}

impl Group {
    /// Returns the mean per person, in tenths and rounded. Returns `None` if the group has no people or no sum.
    #[must_use]
    pub fn mean_in_tenths(&self) -> Option<i64> {
        let people = self.people.filter(|people| *people > 0).map(i128::from)?;
        let tenths = i128::from(self.sum?) * 10;
        i64::try_from((tenths + people / 2).div_euclid(people)).ok()
    }
}

/// Explains why no clean room could start a question, and who can fix the problem. `code` comes from
/// [`client::Question::failure`].
#[must_use]
pub fn explain_start_failure(code: &str) -> String {
    let why = match code {
        "DataMissing" => {
            "The clean room could not find the data for a table. The table's owner must provide the data again."
        }
        "KeyDoesNotOpen" => {
            "The clean room could not decrypt a table. Either the file in storage is not the one that its owner \
             granted access to, or the stored key is wrong. The owner must put the granted file where the clean room \
             reads it, or grant access to the file that is there."
        }
        "ConsentMissing" => {
            "A party has withdrawn its consent to the contract, a table or the analysis. If the clean room runs on a \
             trusted host, a table's owner may instead not have allowed trusted hosts."
        }
        "TableNotAccepted" => "The analysis uses a table whose owner has not published a table description.",
        "AnalysisNotUnderstood" => "The clean room could not parse the analysis. Create and approve a new analysis.",
        "BudgetNotCharged" => {
            "The analysis does not charge the privacy budget of every table that it reads. Create and approve an \
             analysis that does."
        }
        _ => return format!("The clean room could not start on the question: {code}."),
    };
    why.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_parses_as_counts_or_failure() {
        let content = br#"{"by": ["patients.ward"], "groups": [{"group": ["heart"], "people": 390, "sum": 120345},
            {"group": ["lungs"]}], "peopleWithin": 6, "sumWithin": 160000, "smallestShown": 13}    "#;
        let Some(Answer::Counts(counts)) = Answer::parse(content) else {
            panic!("no counts")
        };
        let means: Vec<Option<i64>> = counts.groups.iter().map(Group::mean_in_tenths).collect();
        assert_eq!((means, counts.people_within), (vec![Some(3086), None], 6));
        let failure = Answer::parse(br#"{"failure": "it took too long"}"#);
        assert_eq!(
            failure,
            Some(Answer::Failure {
                failure: "it took too long".into()
            })
        );
        assert_eq!(Answer::parse(b"PK"), None);
    }

    #[test]
    fn sum_notes_warn_about_clamping() {
        let notes = |more: &str| {
            let content = format!(r#"{{"groups": [], "peopleWithin": 24{more}}}"#);
            serde_json::from_str::<Counts>(&content).unwrap().notes().join(" ")
        };
        assert_eq!(
            notes(""),
            format!("Margin of error: ±24 people, at 95% confidence. {NOISE_NOTE}")
        );
        let with_bounds = notes(r#", "sumWithin": 330, "sumBounds": {"least": 0, "most": 20}"#);
        for part in [
            "±24 people and ±330 for sums",
            "above 20 counts as 20",
            "covers only the noise",
        ] {
            assert!(with_bounds.contains(part), "{with_bounds}");
        }
        assert!(notes(r#", "sumWithin": 330"#).contains("above the upper bound counts as the upper bound"));
    }

    #[test]
    fn notes_list_row_limits() {
        let content =
            br#"{"groups": [], "peopleWithin": 3, "sumWithin": 610000, "sumBounds": {"least": 0, "most": 300000},
            "rowBounds": {"claims.amount": {"least": 0, "most": 1000}}, "rowLimits": {"claims": 30}}"#;
        let Some(Answer::Counts(counts)) = Answer::parse(content) else {
            panic!("no counts")
        };
        assert_eq!(
            counts.notes()[2],
            "In each row, claims.amount is capped to the range 0 to 1000. The clean room uses at most 30 rows per \
             person in claims. The margin of error does not account for the effect of these limits."
        );
        assert_eq!(serde_json::json!(counts)["rowLimits"]["claims"], 30);
    }

    #[test]
    fn approvers_are_warned_only_about_sums() {
        let warnings = |text: &str| {
            let data = serde_json::json!({"analysis": {"language": "people_1", "text": text}});
            warnings_for_approvers(&data, &BTreeMap::new())
        };
        assert_eq!(
            warnings("people in a\n sum\ttotal a.b 0 to 9"),
            [("sum", clamping_warning(None))]
        );
        assert_eq!(warnings("people in sum\nby sum.b"), []);
    }
}
