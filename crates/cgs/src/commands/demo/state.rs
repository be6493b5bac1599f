//! The state that all steps of the demo share.

use super::{Timeline, environment::Environment, parties::Party};

/// The parties at their service.
pub(super) struct Scenario<'a> {
    pub(super) environment: &'a mut Environment,
    pub(super) timeline: Timeline,
    pub(super) helio: Party,
    pub(super) ada: Party,
    pub(super) birch: Party,
}
