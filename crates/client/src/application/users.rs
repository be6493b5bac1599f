//! Users who authenticate with tokens, and their invitations.

use std::collections::BTreeMap;

use connection::path;
use protocol::api::{Extensible, InvitationState};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Body, Result, Service};

/// A user that authenticates with tokens.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserIdentity {
    /// The `oid` claim in the user's tokens.
    pub id: String,
    /// Account type: `microsoft`.
    #[serde(default)]
    pub account_type: String,
    /// ID of the invitation that the user accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invitation_id: Option<String>,
    /// The user's registered tenant and display name.
    #[serde(default)]
    pub data: UserData,
}

/// The tenant and display name registered for a user.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserData {
    /// The `tid` claim in the user's tokens.
    #[serde(default)]
    pub tenant_id: String,
    /// Display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identifier: Option<String>,
}

/// An invitation to become a user. Any caller whose token contains the required claims can accept it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserInvitation {
    /// Invitation ID.
    #[serde(rename = "invitationId")]
    pub id: String,
    /// Account type: `microsoft`.
    #[serde(default)]
    pub account_type: String,
    /// Required claims, each with its accepted values.
    #[serde(default)]
    pub claims: BTreeMap<String, Vec<Value>>,
    /// The invitation's state.
    pub status: Extensible<InvitationState>,
    /// The user that accepted the invitation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_info: Option<UserInfo>,
}

/// The user that accepted an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserInfo {
    /// The `oid` claim in the user's token.
    pub user_id: String,
    /// The user's tenant.
    #[serde(default)]
    pub data: UserData,
}

impl Service {
    /// Returns the token-authenticated users, sorted by ID.
    pub async fn user_identities(&self) -> Result<Vec<UserIdentity>> {
        let answer = self.connection().get("/app/users/identities").await?;
        let mut users: Vec<UserIdentity> = answer.list("the list of users")?;
        users.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(users)
    }

    /// Returns the user invitations, sorted by ID. A caller that is not yet a user sees only the invitations that its
    /// token can accept.
    pub async fn user_invitations(&self) -> Result<Vec<UserInvitation>> {
        let answer = self.connection().get("/app/users/invitations").await?;
        let mut invitations: Vec<UserInvitation> = answer.list("the list of invitations")?;
        invitations.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(invitations)
    }

    /// Returns the user invitation with the given ID.
    pub async fn user_invitation(&self, id: &str) -> Result<UserInvitation> {
        let path = format!("/app/users/invitations/{}", path::segment("invitation", id)?);
        self.read(&path, "the invitation").await
    }

    /// Accepts an invitation using the caller's token.
    ///
    /// # Errors
    /// 403 `TokenClaimMismatch` and 409 `InvitationNotOpen`.
    pub async fn accept_invitation(&self, id: &str) -> Result<()> {
        let path = format!("/app/users/invitations/{}/accept", path::segment("invitation", id)?);
        self.connection().post(&path, Body::Empty).await.map(drop)
    }
}
