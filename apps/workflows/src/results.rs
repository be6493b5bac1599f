//! Results of clean rooms, as their reviewers decide on them.

use client::{CleanRoomResult, ResultState, Service};
use crypto::streaming_aead::Plaintext;

/// The decision of a reviewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultVerdict {
    /// The result may leave the clean room.
    Approve,
    /// It stays locked, for good.
    Reject,
}

impl ResultVerdict {
    /// Returns whether a member has signed this decision before. Then an answer was lost, or a form was sent twice.
    #[must_use]
    pub fn is_signed(self, result: &CleanRoomResult, me: Option<&str>) -> bool {
        me.is_some_and(|me| match self {
            Self::Approve => result.approvals.iter().any(|one| one == me),
            Self::Reject => result.rejected_by.as_deref() == Some(me),
        })
    }

    /// Signs the decision on a result as it was announced.
    ///
    /// # Errors
    /// Those of the service.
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

/// Notes that the member has read the file of a result, which its approval needs. Returns false for another file than the announced
/// one.
///
/// # Errors
/// The note cannot be written.
pub fn note_read(
    service: &Service,
    contract: &str,
    result: &CleanRoomResult,
    file: &Plaintext,
) -> client::Result<bool> {
    let announced = result.description.as_ref();
    if !announced.is_some_and(|announced| announced.digest == hex::encode(file.digest) && announced.size == file.size) {
        return Ok(false);
    }
    if result.state == ResultState::Pending {
        service.remember_review(contract, result)?;
    }
    Ok(true)
}
