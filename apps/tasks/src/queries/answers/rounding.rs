//! Rounds an estimate to its margin of error, and writes it for a reader.

use super::{
    figure::{Figure, percentage},
    report::{Cell, Column, Estimate, Row, TOO_FEW, TOO_UNCERTAIN, Uncertainty},
};

/// Must accompany figures that are shown as a [`Detail::Summary`].
pub const ROUNDING_NOTE: &str = "Figures are rounded to match their margin of error.";

/// How much of an answer is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Rounded figures, without the groups that are too small to show.
    Summary,
    /// Every group and every digit.
    Full,
}

/// An estimate with the digits that are shown.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct RoundedEstimate {
    pub(super) estimate: Estimate,
    pub(super) decimals: u8,
    /// The lower end of the interval, if a bound has made its upper end meaningless.
    pub(super) at_least: Option<Figure>,
}

/// The text of a table cell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CellText {
    /// Empty if there is no figure.
    pub value: String,
    /// The margin or interval, or the reason why there is no figure.
    pub uncertainty: String,
    pub is_at_least: bool,
}

impl Column {
    /// Writes a cell of a group, or of the totals if there is no `row`.
    pub fn text(&self, cell: Cell, row: Option<&Row>, detail: Detail) -> CellText {
        let without_figure = |reason: &str| CellText { uncertainty: reason.to_owned(), ..CellText::default() };
        let rounded = match cell {
            Cell::Estimate(estimate) => self.round(estimate, row, detail),
            Cell::TooUncertain => return without_figure(TOO_UNCERTAIN),
            // A large group has no share if it is the only one shown.
            Cell::Empty if row.is_some_and(|row| row.is_hidden() || !self.is_share) => return without_figure(TOO_FEW),
            Cell::Empty => return CellText::default(),
        };
        let write = |figure| self.readable(figure, rounded.decimals);
        let noise = rounded.estimate.uncertainty.describe(write);
        CellText {
            value: write(rounded.estimate.value),
            uncertainty: match rounded.at_least.map(write) {
                None => noise,
                Some(least) => format!("{noise}, at least {least}"),
            },
            is_at_least: rounded.at_least.is_some(),
        }
    }

    /// Writes a figure with thousands separators. A share becomes a percentage, with two decimal places fewer.
    pub fn readable(&self, figure: Figure, decimals: u8) -> String {
        if self.is_share {
            percentage(figure, decimals.saturating_sub(2))
        } else {
            crate::format_number(figure.plain(decimals))
        }
    }

    /// For a summary, keeps two significant digits of the margin, and rounds the figure to the same place. Margins and
    /// intervals are rounded outwards.
    pub(super) fn round(&self, estimate: Estimate, row: Option<&Row>, detail: Detail) -> RoundedEstimate {
        let (low, high) = estimate.range();
        let margin = match estimate.uncertainty {
            Uncertainty::Margin(margin) => margin.to_f64(),
            Uncertainty::Interval(..) => (high - low) / 2.0,
        };
        let place = match detail {
            Detail::Full => -i32::from(self.stated_decimals),
            // A precise rate such as 0.04% must not appear as 0.0%.
            Detail::Summary if self.is_share && margin > 0.0 && margin < 0.001 => -4,
            Detail::Summary if self.is_share => -3,
            Detail::Summary => (margin.log10().floor() - 1.0).max(-f64::from(self.decimals)) as i32,
        };
        let down = |figure: Figure| figure.rounded(place, f64::floor);
        let up = |figure: Figure| figure.rounded(place, f64::ceil);
        // The interval of a group near the threshold does not hold, so it guarantees no minimum either.
        let has_minimum = self.is_at_least && !row.is_some_and(|row| row.is_probably_too_high);
        let minimum = if self.can_be_negative { low } else { low.max(0.0) };
        RoundedEstimate {
            estimate: Estimate {
                value: estimate.value.rounded(place, f64::round),
                uncertainty: match estimate.uncertainty {
                    Uncertainty::Margin(margin) => Uncertainty::Margin(up(margin)),
                    Uncertainty::Interval(low, high) => Uncertainty::Interval(down(low), up(high)),
                },
            },
            decimals: u8::try_from(-place).unwrap_or(0),
            at_least: has_minimum.then(|| down(Figure::Fraction(minimum))),
        }
    }
}
