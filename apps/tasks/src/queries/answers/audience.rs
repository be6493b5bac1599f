//! Adapts a report to its reader. A recipient sees what the analysis asks for, and a reviewer all that it releases.

use itertools::Itertools;

use super::{
    losses::footnotes,
    report::{Column, Report},
};

impl Report {
    /// Takes only the first `selected` measures as requested, because the translator appends those that the SQL needs
    /// for its calculations and conditions. Pass 0 if no SQL has been checked.
    #[must_use]
    pub fn with_selection(mut self, selected: usize) -> Self {
        if selected > 0 {
            self.is_plain = true;
            for column in &mut self.columns {
                column.rank = column.rank.filter(|rank| *rank < selected);
            }
        }
        self
    }

    /// Leaves out the measures that the analysis does not ask for.
    #[must_use]
    pub fn for_recipient(mut self) -> Self {
        self.fold();
        self.number_footnotes();
        self
    }

    /// Includes the groups that the analysis does not list, because recipients can read them. If recipients are shown
    /// less, their view becomes [`Self::requested`].
    #[must_use]
    pub fn for_reviewer(mut self) -> Self {
        let mut requested = self.clone();
        requested.fold();
        self.requested = (requested.has_folded() || self.has_listing()).then(|| Box::new(requested));
        if let Some(listing) = self.listing.take() {
            self.cautions.push(format!(
                "The analysis lists {} of the groups. Any others remain in the answer's JSON, where recipients can \
                 read them, so all groups are shown here.",
                listing.groups.len()
            ));
        }
        self
    }

    /// Returns the biases and caveats that must be shown prominently. They refer only to columns that are shown.
    pub fn warnings(&self) -> Vec<String> {
        let cut = self.ordered_columns().filter(|(_, column)| column.is_cut);
        let affected = cut
            .map(|(index, column)| {
                let has_shares = self.ordered_columns().any(|(_, other)| other.share_of == Some(index));
                format!("{}{}", column.title, if has_shares { " and its shares" } else { "" })
            })
            .join("; ");
        let bias = (!affected.is_empty()).then(|| {
            format!(
                "The margins of error and intervals cover only the noise, so the true figures can lie well outside \
                 them for: {affected}. An analysis with wider bounds cuts fewer people, but adds more noise."
            )
        });
        [self.cuts.as_slice(), bias.as_slice(), self.cautions.as_slice()].concat()
    }

    /// Names the measures that [`Self::for_recipient`] has left out.
    pub fn folded_note(&self) -> Option<String> {
        let folded = self.columns.iter().filter(|column| column.is_folded && column.share_of.is_none());
        let titles: Vec<&str> = folded.map(|column| column.title.as_str()).collect();
        (!titles.is_empty()).then(|| format!("The full exports also have: {}.", titles.join("; ")))
    }

    /// Says how many groups the analysis has selected, and whether the noise could have changed its choice.
    pub fn listing_note(&self) -> Option<String> {
        let listing = self.listing.as_ref()?;
        let shown = self.rows.iter().filter(|row| !row.is_hidden()).count();
        let mut note = format!(
            "The analysis lists {} of the {shown} groups that are large enough to show, by their noisy figures.",
            listing.groups.len()
        );
        if listing.without_figure > 0 {
            note += &format!(
                " In {} of them, a figure that the list needs is too small or too uncertain to show, so they fail that \
                 condition or sort as missing, whatever the true figure is.",
                listing.without_figure
            );
        }
        if !listing.is_settled {
            note += " The margins of error do not settle this list, so the true order or selection can differ. Groups \
                     that are chosen for extreme figures miss their margins more often.";
        }
        Some(note)
    }

    pub(super) fn has_folded(&self) -> bool {
        self.columns.iter().any(|column| column.is_folded)
    }

    /// Unless the report is plain, a single measure keeps its shares, and the other measures stand in for requested
    /// ones that have no figure.
    fn fold(&mut self) {
        let is_requested = |column: &Column| column.rank.is_some() && column.share_of.is_none();
        let requested = self.columns.iter().filter(|column| is_requested(column)).count();
        let has_figures = self.columns.get(self.leading_column()).is_some_and(is_requested);
        let folds_measures = self.can_fold && !self.is_funnel() && requested > 0 && (has_figures || self.is_plain);
        let folds_shares = self.is_plain || (folds_measures && requested > 1);
        for column in &mut self.columns {
            column.is_folded = (folds_measures && column.rank.is_none()) || (folds_shares && column.share_of.is_some());
        }
    }

    /// Numbers the losses of the columns that are shown.
    pub(super) fn number_footnotes(&mut self) {
        let order: Vec<usize> = self.ordered_columns().map(|(index, _)| index).collect();
        let mut columns: Vec<_> = self.columns.iter_mut().enumerate().collect();
        columns.retain(|(index, _)| order.contains(index));
        columns.sort_by_key(|(index, _)| order.iter().position(|place| place == index));
        let columns = columns.into_iter().map(|(_, column)| &mut column.caveat);
        let quantiles = self.quantiles.iter_mut().map(|quantile| &mut quantile.caveat);
        self.footnotes = footnotes(&self.losses, columns.chain(quantiles).collect());
    }
}
