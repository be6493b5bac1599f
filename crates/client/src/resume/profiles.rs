//! Finds restarts at no cost to other commands, and whether a profile has seen all of its member's withdrawals (D216).

use http::Method;
use protocol::api::ProfileStanding;
use serde_json::json;

use super::Checked;
use crate::{Body, ClientError, PinPolicy, Profiles, Result, Service};

const PROFILES_PATH: &str = "/app/profiles";

/// Why a profile's pinned receipts may not cover a withdrawal that a restart has lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum ProfileDoubt {
    /// The profile's files are a copy, and it has confirmed no restart since.
    #[display("this profile was restored or copied, so it may have missed a withdrawal")]
    Restored,
    /// The member has registered another profile, or the service is too old to tell.
    #[display("the service does not list this profile as your only one, so it may have missed a withdrawal")]
    NotOnly,
}

impl Service {
    /// Like [`Self::check_resume`], but sends nothing if the profile has already checked the current Raft view, because
    /// every restart starts a new view. Otherwise it also registers the profile.
    ///
    /// # Errors
    /// See [`Self::check_resume`].
    pub async fn check_new_restart(&self) -> Result<Option<Checked>> {
        let (Some((profiles, name)), Some(_)) = (self.profile(), self.calling_member()) else {
            return Ok(None);
        };
        let file = profiles.pin_file(name)?;
        let view = self.connection().highest_seen().map(|seen| seen.view);
        if view.is_some() && file.notes()?.checked_view == view {
            return Ok(None);
        }
        let (checked, registered) =
            tokio::join!(self.check_resume(PinPolicy::Enforce), self.register_profile(profiles, name, false));
        if matches!(checked, Ok(None)) && registered.is_ok() {
            file.update_notes(|notes| notes.checked_view = view)?;
        }
        checked
    }

    /// Tells the service that the calling member uses this profile, so that its other profiles stop confirming restarts
    /// automatically. With `replaces_others`, the member declares that it no longer uses them, nor the original of a
    /// restored profile. Returns whether the profile is the member's only one.
    ///
    /// # Errors
    /// [`ClientError::Refused`] unless the service is open and the member is active, or [`ClientError::File`].
    pub async fn register_profile(&self, profiles: &Profiles, name: &str, replaces_others: bool) -> Result<bool> {
        let standing = self.profile_standing(profiles, name, replaces_others).await?;
        if replaces_others {
            profiles.pin_file(name)?.update_notes(|notes| notes.is_restored = false)?;
        }
        Ok(standing.is_only)
    }

    /// Returns why only the member can tell whether a checked restart has lost a withdrawal, if that is so.
    ///
    /// # Errors
    /// See [`Self::register_profile`].
    pub async fn profile_doubt(&self, checked: &Checked) -> Result<Option<ProfileDoubt>> {
        let Some((profiles, name)) = self.profile() else {
            return Ok(Some(ProfileDoubt::NotOnly));
        };
        if profiles.pin_file(name)?.notes()?.is_restored {
            return Ok(Some(ProfileDoubt::Restored));
        }
        let standing = match self.profile_standing(profiles, name, false).await {
            // A service that is not open yet lists no profiles.
            Err(ClientError::Refused { status: 404, .. }) => ProfileStanding::default(),
            standing => standing?,
        };
        // The host could let a copy from before the second profile respond.
        let is_same_copy = standing.restart_nonce.as_ref() == Some(&checked.status.statement.nonce);
        Ok((!standing.is_only || !is_same_copy).then_some(ProfileDoubt::NotOnly))
    }

    async fn profile_standing(&self, profiles: &Profiles, name: &str, replaces: bool) -> Result<ProfileStanding> {
        let body = json!({ "id": profiles.pin_file(name)?.profile_id()?, "replacesOthers": replaces });
        let answer = self.connection().send_idempotent(Method::POST, PROFILES_PATH, Body::Json(body)).await?;
        if answer.refusal().code() == Some(protocol::codes::RESOURCE_NOT_FOUND) {
            return Ok(ProfileStanding::default());
        }
        answer.success()?.json(PROFILES_PATH)
    }
}
