//! Reviewer decisions on clean room results.

use client::{CleanRoomResult, ResultState, Service};
use crypto::streaming_aead::Plaintext;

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
    ///
    /// # Errors
    /// Fails if the request to the service fails.
    pub async fn sign(
        self,
        service: &Service,
        contract: &str,
        result: &CleanRoomResult,
        reason: Option<&str>,
    ) -> client::Result<CleanRoomResult> {
        match self {
            Self::Approve => service.approve_result(contract, result, reason).await,
            Self::Reject => service.reject_result(contract, result, reason).await,
        }
    }
}

/// Records that the member has read a result's file, which is required before the member can approve it. Returns
/// `false` if `file` is not the file that was announced. A run's file only wraps its output, so reading that file
/// is not a review.
///
/// # Errors
/// Fails if the review record cannot be written.
pub fn record_review(
    service: &Service,
    contract: &str,
    result: &CleanRoomResult,
    file: &Plaintext,
) -> client::Result<bool> {
    let announced = result.description.as_ref();
    if !announced.is_some_and(|announced| announced.digest == hex::encode(file.digest) && announced.size == file.size) {
        return Ok(false);
    }
    if result.state == ResultState::Pending && !crate::jobs::output::is_run(result) {
        service.remember_review(contract, result)?;
    }
    Ok(true)
}

/// Returns whether the clean room submitted a result inline, so that the service stores its encrypted file.
#[must_use]
pub fn is_inline(result: &CleanRoomResult) -> bool {
    result
        .description
        .as_ref()
        .is_some_and(|description| description.location.as_deref() == Some(protocol::INLINE_LOCATION))
}
