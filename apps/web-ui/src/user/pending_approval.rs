//! Dual approvals as they are presented in the member's web UI.

use super::{FormPermission, PortalUser, current_user};

/// The state of a dual approval from one user's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApprovalStage {
    /// This user can act as the second approver.
    Confirm,
    /// The approval is waiting for another user.
    Asked,
    /// This user's request ended without a signature, and the user has not seen the outcome yet.
    Ended,
    /// This user's request was signed, and the user has not seen the outcome yet.
    Signed,
}

/// A dual approval that is pending, or whose outcome the requester has not seen yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingApproval {
    pub stage: ApprovalStage,
    /// A sentence that describes the request or its outcome, without a final full stop, such as
    /// `Lea wants to approve trial`.
    pub words: String,
    /// URL of the approval's own page.
    pub address: String,
    /// URL of the page that contains the form being approved.
    pub page: String,
    /// When the approval was requested or resolved, in Unix seconds.
    pub since: i64,
}

impl PortalUser {
    /// Describes what the user's roles allow, phrased to follow "You may".
    pub fn permissions_summary(&self) -> &'static str {
        let may = |act| self.acts.contains(&act);
        // Users who can sign can also ask questions, so the summary does not mention questions for them.
        match (may(FormPermission::Draft), may(FormPermission::Votes), may(FormPermission::Ask)) {
            (true, true, _) => "write drafts and sign",
            (true, false, true) => "write drafts and run queries",
            (true, false, false) => "write drafts",
            (false, true, _) => "sign",
            (false, false, true) => "run queries",
            (false, false, false) => "read",
        }
    }

    /// Returns the pending approval, if any, for the form on `page`.
    pub fn pending_approval_on(&self, page: &str) -> Option<&PendingApproval> {
        let mut errands = self.errands.iter();
        errands
            .find(|errand| matches!(errand.stage, ApprovalStage::Confirm | ApprovalStage::Asked) && errand.page == page)
    }
}

/// Returns the current user's dual approvals at the given stage.
pub(crate) fn approvals_at_stage(stage: ApprovalStage) -> Vec<PendingApproval> {
    let person = current_user();
    let errands = person.iter().flat_map(|person| &person.errands);
    errands.filter(|errand| errand.stage == stage).cloned().collect()
}

/// Returns the number of dual approvals that need the current user's attention. They count as inbox items.
pub(crate) fn approvals_needing_attention() -> usize {
    current_user().map_or(0, |person| {
        let stages = person.errands.iter().map(|errand| errand.stage);
        stages.filter(|stage| matches!(stage, ApprovalStage::Confirm | ApprovalStage::Ended)).count()
    })
}

/// Returns whether the form on `page` has already been submitted and is waiting for a second approver.
pub(crate) fn is_awaiting_approval(page: &str) -> bool {
    current_user().is_some_and(|person| person.pending_approval_on(page).is_some())
}
