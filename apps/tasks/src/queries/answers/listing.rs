//! The outcome of an analysis's `show groups` lines.

use itertools::Itertools;
use serde::Deserialize;

/// The groups that an analysis selects by their noisy figures, in its order.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Listing {
    pub(super) groups: Vec<usize>,
    pub(super) is_settled: bool,
    /// The number of shown groups that lack a figure by which groups are selected or ordered.
    #[serde(default)]
    pub(super) without_figure: usize,
}

impl Listing {
    /// Returns whether each entry is a different one of this many groups.
    pub(super) fn fits(&self, groups: usize) -> bool {
        self.groups.iter().all_unique() && self.groups.iter().all(|group| *group < groups)
    }
}
