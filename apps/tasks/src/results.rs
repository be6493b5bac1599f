//! Opening clean room results, and the reviewers' decisions on them.

mod consent;
mod opening;

use client::{CleanRoomResult, ResultState, ReviewNotes, Service};

pub use consent::read_for_opening;
pub(crate) use opening::record_review;
pub use opening::{OpenError, UnlockedResult, VerifiedResult};

/// Tells a reviewer who can read the message of a rejection.
pub const MESSAGE_READERS: &str =
    "The requester, the recipients and all reviewers can read the message, so do not quote the result in it.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultVerdict {
    /// The result may leave the clean room.
    Approve,
    /// The result stays locked permanently.
    Reject,
}

impl ResultVerdict {
    /// Returns whether the member `me` has already signed this decision, as happens if a response was lost or a form
    /// was submitted twice.
    #[must_use]
    pub fn is_signed(self, result: &CleanRoomResult, me: Option<&str>) -> bool {
        me.is_some_and(|me| match self {
            Self::Approve => result.approvals.iter().any(|approver| approver == me),
            Self::Reject => result.rejected_by.as_deref() == Some(me),
        })
    }

    /// Signs this decision on the result, exactly as the result was announced.
    pub async fn sign(
        self,
        service: &Service,
        contract: &str,
        result: &CleanRoomResult,
        notes: ReviewNotes<'_>,
    ) -> client::Result<CleanRoomResult> {
        match self {
            Self::Approve => service.approve_result(contract, result, notes.reason).await,
            Self::Reject => service.reject_result(contract, result, notes).await,
        }
    }
}

/// Returns whether `me` has requested a released result. The service recorded its review as an opening, so it need not
/// open the result again.
pub fn is_opened_by_approval(result: &CleanRoomResult, me: Option<&str>) -> bool {
    result.state == ResultState::Approved && me.is_some() && result.requester.as_deref() == me
}

/// Returns whether the clean room submitted a result inline, so that the service stores its encrypted file.
pub fn is_inline(result: &CleanRoomResult) -> bool {
    result
        .description
        .as_ref()
        .is_some_and(|description| description.location.as_deref() == Some(protocol::INLINE_LOCATION))
}
