//! Renders a clean room's answer as a table with an inline bar chart, or as CSV.

use askama::{Template, filters::Safe};
use workflows::answers::{Answer, Counts};

use super::analysis::number;
use crate::{error_page::Result, page::render, text::csv_field};

/// Width of the bar chart in its own coordinate units.
const CHART_WIDTH: i64 = 1000;

#[derive(Template)]
#[template(path = "questions/answer.html")]
struct AnswerTable<'a> {
    /// Names of the grouping columns, as HTML.
    by: Vec<Safe<String>>,
    rows: Vec<AnswerRow<'a>>,
    /// The margin of error for counts.
    people_within: String,
    /// The margin of error for sums, or `None` if the answer has no sums.
    sum_within: Option<String>,
    /// Whether some groups are too small to show. `hides_all` is set if every group is.
    hides: bool,
    hides_all: bool,
    /// The minimum number of people for a group to be shown.
    smallest_shown: Option<u64>,
    /// Notes on what the margins of error cover and what the figures omit.
    notes: Vec<String>,
}

struct AnswerRow<'a> {
    names: &'a [String],
    shown: Option<ShownRow>,
}

struct ShownRow {
    people: String,
    /// The position at which this row's bar in the chart turns pale to show the uncertainty of the count. The bar stops
    /// at `end`.
    sure: i64,
    end: i64,
    sum: Option<String>,
    mean: Option<String>,
}

/// Renders an answer as HTML.
///
/// # Errors
/// Returns a 500 refusal if the template fails to render.
pub(crate) fn html(answer: &Answer) -> Result<Safe<String>> {
    match answer {
        Answer::Failure { failure } => {
            let why = crate::text::escape(failure);
            Ok(Safe(format!(
                r#"<p>The clean room could not answer this question. It reported: <q dir="auto">{why}</q></p>"#
            )))
        }
        Answer::Counts(counts) => Ok(Safe(render(&AnswerTable::new(counts))?)),
    }
}

/// Makes Excel read a CSV file as UTF-8 instead of the locale's encoding.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Maximum size that repeating the question and notes on every row may add to a CSV file.
const MAX_REPEATED_BYTES: usize = 4 << 20;

/// Formats an answer as CSV (RFC 4180). Each row repeats the question and notes so that they survive sorting and
/// copying. A very long question appears only in the first row.
pub(crate) fn csv(answer: &Answer, question: &str) -> String {
    let counts = match answer {
        Answer::Failure { failure } => {
            return format!(
                "{BYTE_ORDER_MARK}{}",
                row(["failure".into(), csv_field(failure), csv_field(question)])
            );
        }
        Answer::Counts(counts) => counts,
    };
    let head = counts.by.iter().map(|name| csv_field(name));
    let has_sum = counts.sum_within.is_some();
    let of_sum = ["sum", "sum within"].iter().filter(|_| has_sum);
    let titles = ["people", "people within"]
        .iter()
        .chain(of_sum)
        .chain(&["question", "note"]);
    let mut about = [csv_field(question), csv_field(&counts.notes().join(" "))];
    let about_bytes: usize = about.iter().map(String::len).sum();
    let is_repeated = about_bytes.saturating_mul(counts.groups.len()) <= MAX_REPEATED_BYTES;
    let mut csv = BYTE_ORDER_MARK.to_owned();
    csv += &row(head.chain(titles.map(|title| csv_field(title))));
    for group in &counts.groups {
        let names = group.group.iter().map(|name| csv_field(name));
        let number = |number: Option<i64>| number.map_or_else(String::new, |number| number.to_string());
        let within = |within: Option<u64>| within.map_or_else(String::new, |within| within.to_string());
        let is_shown = group.people.is_some();
        let mut numbers = vec![number(group.people), within(is_shown.then_some(counts.people_within))];
        if has_sum {
            numbers.extend([number(group.sum), within(counts.sum_within.filter(|_| is_shown))]);
        }
        csv += &row(names.chain(numbers).chain(about.clone()));
        if !is_repeated {
            about = Default::default();
        }
    }
    csv
}

fn row(fields: impl IntoIterator<Item = String>) -> String {
    let fields: Vec<String> = fields.into_iter().collect();
    fields.join(",") + "\r\n"
}

impl<'a> AnswerTable<'a> {
    fn new(counts: &'a Counts) -> Self {
        let within = i64::try_from(counts.people_within).unwrap_or(i64::MAX);
        let largest = counts.groups.iter().filter_map(|group| group.people).max();
        let longest = largest.unwrap_or_default().saturating_add(within).max(1);
        let at = |people: i64| {
            let place = i128::from(people.clamp(0, longest)) * i128::from(CHART_WIDTH) / i128::from(longest);
            i64::try_from(place).unwrap_or(CHART_WIDTH)
        };
        let rows = counts.groups.iter().map(|group| AnswerRow {
            names: &group.group,
            shown: group.people.map(|people| ShownRow {
                people: number(people),
                sure: at(people.saturating_sub(within)),
                end: at(people.saturating_add(within)),
                sum: group.sum.map(number),
                mean: group.mean_in_tenths().map(mean),
            }),
        });
        let rows: Vec<AnswerRow<'_>> = rows.collect();
        Self {
            by: counts.by.iter().map(|name| with_word_breaks(name)).collect(),
            people_within: number(within),
            sum_within: counts
                .sum_within
                .map(|within| number(i64::try_from(within).unwrap_or(i64::MAX))),
            hides: rows.iter().any(|row| row.shown.is_none()),
            hides_all: rows.iter().all(|row| row.shown.is_none()),
            smallest_shown: counts.smallest_shown,
            notes: counts.notes(),
            rows,
        }
    }
}

/// Renders a column name such as `patients.admitted_on` as HTML with line break opportunities between its words.
fn with_word_breaks(name: &str) -> Safe<String> {
    Safe(crate::text::escape(name).replace('.', ".<wbr>").replace('_', "_<wbr>"))
}

/// Formats a mean, given in tenths, with one decimal place.
fn mean(tenths: i64) -> String {
    let sign = if tenths < 0 { "−" } else { "" };
    format!("{sign}{}.{}", number((tenths / 10).abs()), (tenths % 10).abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONTENT: &str = r#"{"by": ["patients.ward"], "groups": [
        {"group": ["=1+1"], "people": 390, "sum": 120345}, {"group": ["<lungs>"]}],
        "peopleWithin": 6, "sumWithin": 160000, "sumBounds": {"least": 0, "most": 900},
        "rowBounds": {"claims.amount": {"least": 0, "most": 50}}, "rowLimits": {"claims": 30}, "smallestShown": 13}   "#;

    #[test]
    fn answer_shows_figures_and_hides_small_groups() {
        let html = html(&Answer::parse(CONTENT.as_bytes()).unwrap()).unwrap().0;
        assert!(
            html.contains("390") && html.contains("± 6") && html.contains("120,345"),
            "{html}"
        );
        assert!(
            html.contains("&#60;lungs&#62;") && html.contains("too few to show"),
            "{html}"
        );
        assert!(
            html.contains("patients.<wbr>ward") && !html.contains("style="),
            "{html}"
        );
    }

    #[test]
    fn csv_has_plain_numbers_and_escapes_formulas() {
        let csv = csv(&Answer::parse(CONTENT.as_bytes()).unwrap(), "=wards");
        let lines: Vec<&str> = csv.split("\r\n").collect();
        assert!(lines[0].ends_with(r#""sum","sum within","question","note""#), "{csv}");
        assert!(
            lines[1].starts_with(r#""'=1+1",390,6,120345,160000,"'=wards","Margin"#),
            "{csv}"
        );
        assert!(lines[2].starts_with(r#""<lungs>",,,,,"'=wards","Margin"#), "{csv}");
    }

    #[test]
    fn html_and_csv_disclose_clamping() {
        let answer = Answer::parse(CONTENT.as_bytes()).unwrap();
        for text in [html(&answer).unwrap().0, csv(&answer, "wards")] {
            assert!(
                text.contains("above 900 counts as 900") && text.contains("covers only the noise"),
                "{text}"
            );
            assert!(
                text.contains("claims.amount is capped to the range 0 to 50") && text.contains("at most 30 rows"),
                "{text}"
            );
        }
    }

    #[test]
    fn long_question_is_not_repeated_in_each_csv_row() {
        let content = format!(
            r#"{{"groups": [{}], "peopleWithin": 6}}"#,
            [r#"{"group": []}"#; 100].join(",")
        );
        let csv = csv(&Answer::parse(content.as_bytes()).unwrap(), &"long ".repeat(10_000));
        assert_eq!((csv.matches("long").count(), csv.lines().count()), (10_000, 101));
    }

    #[test]
    fn failure_is_rendered_as_answer() {
        let answer = Answer::parse(br#"{"failure": "it took <10> minutes"}"#).unwrap();
        assert!(html(&answer).unwrap().0.contains("it took &#60;10&#62; minutes"));
    }

    #[test]
    fn means_have_one_decimal_place() {
        assert_eq!(
            [25, 43_086, 3, -25, -3].map(mean),
            ["2.5", "4,308.6", "0.3", "−2.5", "−0.3"]
        );
    }
}
