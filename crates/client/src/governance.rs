//! Endpoints under `/gov`: members, proposals and ballots.

use std::collections::BTreeMap;

use connection::path::segment;
use http::Method;
use protocol::{AckStatement, consent::service_key_digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    API_VERSION, Action, Answer, Body, ClientError, ListPage, Proposal, ProposalState, Result, ScriptFailure, Service,
    ballot::Ballot,
};

/// Maximum length of the reason given with a vote, in characters.
pub const MAX_REASON_CHARS: usize = 1000;

/// Message type of a signed proposal.
const PROPOSAL_TYPE: &str = "proposal";

/// A governance request that must be signed by a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberRequest<'a> {
    /// Submits a proposal, given as JSON that is signed byte for byte.
    Proposal(&'a str),
    /// Votes on a proposal.
    Ballot {
        /// ID of the proposal to vote on.
        proposal: &'a str,
        /// The ballot script wrapped in JSON: `{"ballot": "…"}`.
        ballot: &'a str,
        /// An optional public reason, which is signed together with the ballot.
        reason: Option<&'a str>,
    },
    /// Withdraws the caller's proposal with the given ID.
    Withdrawal(&'a str),
    /// Requests a new state digest.
    StateDigest,
    /// Acknowledges a state digest, given as the JSON `{"stateDigest": "…"}`.
    Acknowledgement(&'a str),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StateDigestResponse {
    state_digest: String,
}

impl Service {
    /// Signs a request without sending it, and returns the path and body to pass to
    /// [`Connection::post`](crate::Connection::post). The service executes the request at most once, however often it
    /// is sent.
    ///
    /// If the profile has accepted a rollback, the rollback is [reported](Self::report_rollback) first. Otherwise the
    /// service would treat the signature as a confirmation of its state.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], [`ClientError::PrivateKey`], or an error from the signing key. For a proposal or
    /// ballot, [`ClientError::ServiceLives`] if the members are recovering a copy of a service that is still running.
    pub async fn sign(&self, request: MemberRequest<'_>) -> Result<(String, Body)> {
        if let MemberRequest::Proposal(_) | MemberRequest::Ballot { .. } = request {
            self.check_predecessor().await?;
            Box::pin(self.record_withdrawals_lost_in_recovery()).await?;
        }
        if let MemberRequest::Acknowledgement(_) = request {
            self.deliver_withdrawals_before_ack().await?;
        }
        self.report_rollback().await?;
        let digests = || Ok::<_, ClientError>(format!("members/state-digests/{}", self.connection().identity()?.id()));
        match request {
            MemberRequest::Proposal(text) => {
                let path = "members/proposals:create";
                self.sign_for(path, PROPOSAL_TYPE, None, None, text.as_bytes()).await
            }
            MemberRequest::Ballot { proposal, ballot, reason } => {
                self.check_ballot(proposal, ballot).await?;
                let member = self.connection().identity()?.id();
                let path = format!("{}/ballots/{member}:submit", proposal_path(proposal)?);
                self.sign_for(&path, "ballot", Some(proposal), reason, ballot.as_bytes()).await
            }
            MemberRequest::Withdrawal(proposal) => {
                let path = proposal_path(proposal)? + ":withdraw";
                self.sign_for(&path, "withdrawal", Some(proposal), None, b"").await
            }
            MemberRequest::StateDigest => {
                let path = digests()? + ":update";
                self.sign_for(&path, "state_digest", None, None, b"").await
            }
            MemberRequest::Acknowledgement(digest) => {
                let path = digests()? + ":ack";
                self.sign_for(&path, "ack", None, None, digest.as_bytes()).await
            }
        }
    }

    async fn sign_for(
        &self,
        path: &str,
        kind: &str,
        proposal: Option<&str>,
        reason: Option<&str>,
        payload: &[u8],
    ) -> Result<(String, Body)> {
        ClientError::check_public(payload)?;
        ClientError::check_public(reason.unwrap_or_default().as_bytes())?;
        // Ballots and withdrawals contain a proposal ID, which already depends on the service's ledger (D86).
        let service_key = (kind == PROPOSAL_TYPE).then(|| service_key_digest(self.connection().service()));
        let message = self
            .connection()
            .identity()?
            .sign_with_headers(kind, proposal, reason, service_key.as_deref(), None, payload)
            .await?;
        Ok((format!("/gov/{path}?{API_VERSION}"), Body::Cose(message)))
    }

    pub(crate) async fn submit(&self, request: MemberRequest<'_>) -> Result<Answer> {
        if let MemberRequest::Acknowledgement(_) = request {
            self.approve_missed_recovery().await;
        }
        let (path, body) = self.sign(request).await?;
        self.connection().post(&path, body).await
    }

    /// Signs and sends a governance API request. `path` is relative to `/gov/`.
    pub(crate) async fn sign_and_post(&self, path: &str, kind: &str, payload: &[u8]) -> Result<Answer> {
        let (path, body) = self.sign_for(path, kind, None, None, payload).await?;
        self.connection().post(&path, body).await
    }

    /// Returns the constitution's source code, byte for byte (`GET /gov/service/constitution`).
    pub async fn constitution(&self) -> Result<String> {
        self.get_governance("service/constitution").await?.text("/gov/service/constitution")
    }

    /// Requests a new state digest for the caller. The service stores the digest until the caller acknowledges it.
    pub async fn update_state_digest(&self) -> Result<String> {
        let answer = self.submit(MemberRequest::StateDigest).await?;
        Ok(answer.json::<StateDigestResponse>("the state digest")?.state_digest)
    }

    /// Acknowledges a state digest.
    ///
    /// # Errors
    /// Returns [`ClientError::Blocked`] if the member is not yet active, because that requires
    /// [`Self::activate`].
    pub async fn acknowledge(&self, state_digest: &str) -> Result<()> {
        self.check_not_activating().await?;
        let payload = json!({ "stateDigest": state_digest }).to_string();
        self.submit(MemberRequest::Acknowledgement(&payload)).await.map(|_| ())
    }

    /// Requests a state digest and acknowledges it, under the JSON field that `statement` selects. Unlike
    /// [`Self::sign`], this does not first report a rollback that the profile has accepted.
    pub(crate) async fn acknowledge_with(&self, statement: AckStatement) -> Result<()> {
        let digests = format!("members/state-digests/{}", self.connection().identity()?.id());
        let (update, ack) = (format!("{digests}:update"), format!("{digests}:ack"));
        let answer = self.sign_and_post(&update, "state_digest", b"").await?;
        let digest = answer.json::<StateDigestResponse>("the state digest")?.state_digest;
        let payload = json!({ statement.field(): digest }).to_string();
        self.sign_and_post(&ack, "ack", payload.as_bytes()).await.map(drop)
    }

    /// Submits a proposal.
    pub async fn propose(&self, actions: &[Action]) -> Result<Proposal> {
        self.propose_text(&json!({ "actions": actions }).to_string()).await
    }

    /// Submits a proposal from raw JSON, which is signed byte for byte.
    pub async fn propose_text(&self, text: &str) -> Result<Proposal> {
        self.submit(MemberRequest::Proposal(text)).await?.json("the proposal")
    }

    /// Returns all proposals.
    pub async fn proposals(&self) -> Result<Vec<Proposal>> {
        self.get_governance("members/proposals").await?.list("/gov/members/proposals")
    }

    /// Returns the open proposals, sorted by ID.
    pub async fn open_proposals(&self) -> Result<Vec<Proposal>> {
        let path = format!("/gov/members/proposals?{API_VERSION}&state=open");
        self.connection().get(&path).await?.list("/gov/members/proposals")
    }

    /// Returns up to `limit` (1 to 1,000) proposals, most recently changed first. `after` is the cursor from the
    /// previous page.
    pub async fn newest_proposals(&self, limit: usize, after: Option<&str>) -> Result<ListPage<Proposal>> {
        let list = format!("/gov/members/proposals?{API_VERSION}");
        self.newest_page(&list, (limit, after), "/gov/members/proposals").await
    }

    /// Returns the proposal with the given ID.
    pub async fn proposal(&self, id: &str) -> Result<Proposal> {
        let proposal: Proposal = self.get_governance(&proposal_path(id)?).await?.json("the proposal")?;
        if proposal.id == id {
            return Ok(proposal);
        }
        Err(ClientError::malformed("the response", format!("expected proposal {id}, but received {}", proposal.id)))
    }

    /// Returns a proposal's actions.
    pub async fn proposal_actions(&self, id: &str) -> Result<Vec<Action>> {
        #[derive(Deserialize)]
        struct Actions {
            #[serde(default)]
            actions: Vec<Action>,
        }
        let answer = self.get_governance(&(proposal_path(id)? + "/actions")).await?;
        Ok(answer.json::<Actions>("the proposal's actions")?.actions)
    }

    /// Returns a member's ballot on a proposal, or `None` if the member has not voted.
    pub async fn ballot(&self, proposal: &str, member: &str) -> Result<Option<Ballot>> {
        let path = format!("/gov/{}/ballots/{member}?{API_VERSION}", proposal_path(proposal)?);
        let answer = self.connection().send(Method::GET, &path, Body::Empty).await?;
        match answer.success() {
            Err(ClientError::Refused { code, .. }) if code == "VoteNotFound" => Ok(None),
            answer => Ok(Some(Ballot::from_script(answer?.text("the ballot")?))),
        }
    }

    /// Votes on a proposal.
    pub async fn vote(&self, proposal: &str, ballot: &Ballot) -> Result<Proposal> {
        self.cast(proposal, ballot, None).await
    }

    /// Votes on a proposal and gives a public reason, which is signed together with the ballot. The ballot script is
    /// the same as for [`Self::vote`].
    ///
    /// # Errors
    /// Returns [`ClientError::VoteReason`] if the reason is empty, exceeds [`MAX_REASON_CHARS`] characters or contains
    /// control characters.
    pub async fn vote_with_reason(&self, proposal: &str, ballot: &Ballot, reason: &str) -> Result<Proposal> {
        let length = reason.chars().count();
        let why = match length {
            0 => "the reason is empty".to_owned(),
            _ if length > MAX_REASON_CHARS => format!("the reason is {length} characters long"),
            _ if reason.chars().any(char::is_control) => {
                "the reason contains line breaks or other control characters".to_owned()
            }
            _ => return self.cast(proposal, ballot, Some(reason)).await,
        };
        Err(ClientError::VoteReason { why })
    }

    async fn cast(&self, proposal: &str, ballot: &Ballot, reason: Option<&str>) -> Result<Proposal> {
        let ballot = json!({ "ballot": ballot.script() }).to_string();
        let request = MemberRequest::Ballot { proposal, ballot: &ballot, reason };
        self.submit(request).await?.json("the proposal")
    }

    /// Withdraws one of the caller's proposals.
    pub async fn withdraw(&self, proposal: &str) -> Result<Proposal> {
        let answer = self.submit(MemberRequest::Withdrawal(proposal)).await?;
        answer.json("the proposal")
    }
}

/// Returns a proposal's path, relative to `/gov`.
///
/// # Errors
/// [`ClientError::Id`] if the ID is not a safe path segment.
pub(crate) fn proposal_path(id: &str) -> Result<String> {
    Ok(format!("members/proposals/{}", segment("proposal", id)?))
}

// Previews of open proposals.

/// A preview of what an open proposal would change (`GET /gov/members/proposals/{proposalId}/effect`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Effect {
    /// Hex-encoded proposal ID.
    pub proposal_id: String,
    /// The state that the proposal would reach if all remaining members voted in favour.
    pub would_be: ProposalState,
    /// The members whose approval is still needed, or `None` if the service cannot determine them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<Vec<String>>,
    /// The votes cast so far, by member ID.
    #[serde(default)]
    pub votes: BTreeMap<String, bool>,
    /// Errors from ballots that could not be evaluated, by member ID.
    #[serde(default)]
    pub vote_failures: BTreeMap<String, ScriptFailure>,
    /// The records that the proposal would change.
    #[serde(default)]
    pub writes: Vec<Write>,
    /// Side effects other than writes, such as `rekeyLedger`.
    #[serde(default)]
    pub effects: Vec<String>,
    /// The error that would prevent the proposal from being applied, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<ScriptFailure>,
}

/// A record's value before and after a proposal is applied.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Write {
    /// Name of the key-value table that holds the record.
    pub table: String,
    /// The record's key, as a string or `{"base64": …}`. `None` for a single-value table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// The current value, or `None` if the record does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub before: Option<Value>,
    /// The new value, or `None` if the record would be removed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub after: Option<Value>,
    /// Encoding of the values: `json`, `text` or `base64`.
    pub format: String,
}

/// Deserialises an explicit JSON `null` as `Some`, to distinguish it from a missing field.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

impl Service {
    /// Previews what an open proposal would change. The caller must be a member.
    ///
    /// # Errors
    /// `ProposalNotOpen` if the proposal is closed.
    pub async fn effect(&self, proposal: &str) -> Result<Effect> {
        let path = format!("/gov/{}/effect?{API_VERSION}", proposal_path(proposal)?);
        self.connection().get(&path).await?.json("the proposal's effect")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ballots_round_trip_through_their_script() {
        for ballot in [Ballot::Accept, Ballot::Reject, Ballot::Script("export const vote = () => true".into())] {
            assert_eq!(Ballot::from_script(ballot.script().to_owned()), ballot);
        }
    }

    #[test]
    fn write_distinguishes_null_from_missing_field() {
        let read = |value: Value| serde_json::from_value::<Write>(value).unwrap();
        let both = read(json!({"table": "t", "before": null, "format": "json"}));
        assert_eq!((&both.before, &both.after, &both.key), (&Some(Value::Null), &None, &None));
        assert_eq!(json!(both), json!({"table": "t", "before": null, "format": "json"}));
    }
}
