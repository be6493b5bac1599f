//! Readable titles for groupings and columns. An analyst can choose a title, so the engine's own name for what was
//! computed is listed as well.

use std::collections::HashSet;

use itertools::Itertools;

use super::{
    report::{GroupingKind, Report, shorten_label},
    rounding::Detail,
};

/// The query engine's wording for sums and means, and what a reader would say.
const PHRASES: [(&str, &str); 5] = [
    ("Sum of total ", "Total "),
    ("Sum of each ", "Total "),
    ("Mean of total ", "Mean "),
    ("Mean of each ", "Mean "),
    ("Mean of ", "Mean "),
];

impl Report {
    /// Pairs each title with the engine's name for what was computed, where the two differ. A plain report relies on
    /// the query beside it instead, because these names can refer to the columns that it leaves out.
    pub fn definitions(&self, detail: Detail) -> Vec<(&str, &str)> {
        if self.is_plain && self.has_folded() {
            return Vec::new();
        }
        let is_full = detail == Detail::Full;
        let groupings = self.groupings.iter().filter(|grouping| is_full || grouping.kind != GroupingKind::Steps);
        let groupings = groupings.map(|grouping| (&grouping.title, &grouping.heading));
        let columns = self.ordered_columns().filter(|(_, one)| is_full || one.share_of.is_none());
        let quantiles = self.quantiles.iter().filter(|_| is_full);
        groupings
            .chain(columns.map(|(_, one)| (&one.title, &one.name)))
            .chain(quantiles.map(|quantile| (&quantile.title, &quantile.heading)))
            .filter(|(title, name)| !title.eq_ignore_ascii_case(name))
            .map(|(title, name)| (title.as_str(), name.as_str()))
            .collect()
    }

    /// Returns the [`Self::definitions`] as a sentence, if there are any.
    pub fn definition_note(&self) -> Option<String> {
        let pairs = self.definitions(Detail::Summary).into_iter();
        let pairs: Vec<String> = pairs.map(|(title, name)| format!("{} = {name}", quoted(title))).collect();
        (!pairs.is_empty()).then(|| format!("What was computed: {}.", pairs.join("; ")))
    }

    /// Completes the titles, which so far hold the answer's labels, and makes them distinct.
    pub(super) fn complete_titles(&mut self) {
        self.shorten_labels();
        let groupings = self.groupings.iter_mut().map(|grouping| (&mut grouping.title, &grouping.heading));
        let measures = self.columns.iter_mut().filter(|column| column.share_of.is_none());
        let mut titles: Vec<_> = groupings.chain(measures.map(|column| (&mut column.title, &column.name))).collect();
        for (title, name) in titles.iter_mut().filter(|(title, _)| title.trim().is_empty()) {
            **title = from_heading(name);
        }
        let chosen: Vec<String> = titles.iter().map(|(title, _)| title.to_lowercase()).collect();
        for ((title, name), own) in titles.into_iter().zip(&chosen) {
            if chosen.iter().filter(|other| *other == own).count() > 1 && !title.eq_ignore_ascii_case(name) {
                *title += &format!(" ({name})");
            }
        }
        self.name_shares();
        let groupings = self.groupings.iter_mut().map(|grouping| (&mut grouping.title, &grouping.unit));
        let mut used = HashSet::new();
        for (title, unit) in groupings.chain(self.columns.iter_mut().map(|column| (&mut column.title, &column.unit))) {
            if let Some(unit) = unit.as_ref().filter(|unit| !unit.is_empty()) {
                *title += &format!(" ({unit})");
            }
            shorten_label(title);
            let base = title.clone();
            let mut number = 1;
            while !used.insert(title.to_lowercase()) {
                number += 1;
                *title = format!("{base} ({number})");
            }
        }
        if let Some(last) = self.groupings.last() {
            let (heading, title) = (format!(" of {}", last.heading), format!(" of {}", in_sentence(&last.title)));
            for quantile in &mut self.quantiles {
                quantile.title = quantile.heading.replacen(&heading, &title, 1);
            }
        }
    }

    /// A share compares the groups that differ only in the last grouping.
    fn name_shares(&mut self) {
        let others = self.groupings.iter().rev().skip(1).rev();
        let others: Vec<String> = others.map(|grouping| in_sentence(&grouping.title)).collect();
        let measures: Vec<String> = self.columns.iter().map(|column| in_sentence(&column.title)).collect();
        for column in &mut self.columns {
            if let Some(measure) = column.share_of.and_then(|index| measures.get(index)) {
                column.title = format!("Share of {measure}");
                if !others.is_empty() {
                    column.title += &format!(" within {}", others.join(" and "));
                }
            }
        }
    }
}

/// Quotes another party's text, so that it cannot imitate the sentence around it.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

/// Derives a title for an answer without labels: `Sum of total claims.net_amount` becomes `Total net amount`.
fn from_heading(heading: &str) -> String {
    let mut phrases = PHRASES.iter();
    let phrase = phrases.find_map(|(code, words)| Some((*words, heading.strip_prefix(code)?)));
    let (start, rest) = phrase.unwrap_or(("", heading));
    let mut words = rest.split(' ').map(|word| match word.split_once('.') {
        Some((table, column)) if table.starts_with(char::is_alphabetic) => column.replace('_', " "),
        _ => word.to_owned(),
    });
    let title = format!("{start}{}", words.join(" "));
    let mut letters = title.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

/// Lowers a title's first letter, unless it has further capitals in its first word, as `HbA1c` does.
fn in_sentence(title: &str) -> String {
    let mut letters = title.chars();
    let first = letters.next();
    if letters.clone().take_while(|letter| *letter != ' ').any(char::is_uppercase) {
        return title.to_owned();
    }
    first.into_iter().flat_map(char::to_lowercase).chain(letters).collect()
}
