//! The state that all steps of the demo share.

use super::{Timeline, environment::Environment, parties::Party};

/// The state of a running demo: its environment and the three logged-in parties.
pub(super) struct Scenario<'a> {
    pub(super) environment: &'a mut Environment,
    pub(super) timeline: Timeline<'a>,
    pub(super) helio: Party<'a>,
    pub(super) ada: Party<'a>,
    pub(super) birch: Party<'a>,
}
