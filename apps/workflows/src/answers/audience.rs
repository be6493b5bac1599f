//! Adapts a report to its reader. A recipient sees what the analysis asks for, and a reviewer all that it releases.

use super::{
    losses::footnotes,
    report::{Column, Report},
};

impl Report {
    /// Leaves out the measures that the analysis does not ask for. A single measure keeps its shares.
    #[must_use]
    pub fn for_recipient(mut self) -> Self {
        let is_requested = |column: &Column| column.rank.is_some() && column.share_of.is_none();
        let requested = self.columns.iter().filter(|column| is_requested(column)).count();
        let has_figures = self.columns.get(self.leading_column()).is_some_and(is_requested);
        if self.can_fold && has_figures && !self.is_funnel() {
            for column in &mut self.columns {
                column.is_folded = column.rank.is_none() || (column.share_of.is_some() && requested > 1);
            }
            self.number_footnotes();
        }
        self
    }

    /// Includes the groups that the analysis does not list, because recipients can read them.
    #[must_use]
    pub fn for_reviewer(mut self) -> Self {
        if let Some(listing) = self.listing.take() {
            self.warnings.push(format!(
                "The analysis lists {} of the groups. The others remain in the answer's JSON, where recipients can \
                 read them, so all groups are shown here.",
                listing.groups.len()
            ));
        }
        self
    }

    /// Names the measures that [`Self::for_recipient`] has left out.
    pub fn folded_note(&self) -> Option<String> {
        let folded = self.columns.iter().filter(|column| column.is_folded && column.share_of.is_none());
        let titles: Vec<&str> = folded.map(|column| column.title.as_str()).collect();
        (!titles.is_empty()).then(|| format!("The exports also have: {}.", titles.join("; ")))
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
