//! Endpoints under `/gov`: members, proposals and ballots.

use std::collections::BTreeMap;

use http::Method;
use protocol::AckStatement;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    Action, Answer, Body, ClientError, Member, Proposal, Result, Service, ServiceInfo, application::path::segment,
    ballot::Ballot,
};

/// Query parameter with the version of the governance API.
pub const API_VERSION: &str = "api-version=2024-07-01";

/// Longest reason for a ballot, in characters.
pub const MAX_REASON_CHARS: usize = 1000;

/// A request that only a member can make, with its signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberRequest<'a> {
    /// Submits a proposal: its JSON text, which is signed byte for byte.
    Proposal(&'a str),
    /// Votes on a proposal.
    Ballot {
        /// Id of the proposal.
        proposal: &'a str,
        /// JSON text with the script: `{"ballot": "…"}`.
        ballot: &'a str,
        /// Reason, which is signed with the ballot and public.
        reason: Option<&'a str>,
    },
    /// Withdraws a proposal of the caller, by its id.
    Withdrawal(&'a str),
    /// Asks for a new state digest.
    StateDigest,
    /// Acknowledges a state digest: the JSON text `{"stateDigest": "…"}`.
    Acknowledgement(&'a str),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StateDigest {
    state_digest: String,
}

impl Service {
    pub(crate) async fn gov(&self, path: &str) -> Result<Answer> {
        self.connection().get(&format!("/gov/{path}?{API_VERSION}")).await
    }

    /// Signs a request without sending it, and returns its path and body for [`Connection::post`](crate::Connection::post). The
    /// service executes it once, however often it arrives. A rollback that the profile has accepted is
    /// [reported](Self::report_rollback) first, since the service would take the signature for a confirmation.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], [`ClientError::PrivateKey`], and errors of the key; [`ClientError::ServiceLives`] for a proposal
    /// or ballot, if the members are recovering a copy of a service that is not lost.
    pub async fn sign(&self, request: MemberRequest<'_>) -> Result<(String, Body)> {
        if let MemberRequest::Proposal(_) | MemberRequest::Ballot { .. } = request {
            self.check_predecessor().await?;
        }
        self.report_rollback().await?;
        let digests = || Ok::<_, ClientError>(format!("members/state-digests/{}", self.connection().identity()?.id()));
        match request {
            MemberRequest::Proposal(text) => {
                let path = "members/proposals:create";
                self.sign_for(path, "proposal", None, None, text.as_bytes()).await
            }
            MemberRequest::Ballot {
                proposal,
                ballot,
                reason,
            } => {
                let member = self.connection().identity()?.id();
                let path = format!("{}/ballots/{member}:submit", proposal_path(proposal)?);
                self.sign_for(&path, "ballot", Some(proposal), reason, ballot.as_bytes())
                    .await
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
        let message = self
            .connection()
            .identity()?
            .sign_with_reason(kind, proposal, reason, payload)
            .await?;
        Ok((format!("/gov/{path}?{API_VERSION}"), Body::Cose(message)))
    }

    async fn submit(&self, request: MemberRequest<'_>) -> Result<Answer> {
        let (path, body) = self.sign(request).await?;
        self.connection().post(&path, body).await
    }

    /// Signs a request to the governance API, and sends it. `path` begins after `/gov/`.
    pub(crate) async fn sign_and_post(&self, path: &str, kind: &str, payload: &[u8]) -> Result<Answer> {
        let (path, body) = self.sign_for(path, kind, None, None, payload).await?;
        self.connection().post(&path, body).await
    }

    /// Returns certificate, status and settings of the service (`GET /gov/service/info`).
    ///
    /// # Errors
    /// See [`ClientError`]; this holds for every method.
    pub async fn service_info(&self) -> Result<ServiceInfo> {
        self.gov("service/info").await?.json("/gov/service/info")
    }

    /// Returns the text of the constitution, byte for byte (`GET /gov/service/constitution`).
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn constitution(&self) -> Result<String> {
        self.gov("service/constitution")
            .await?
            .text("/gov/service/constitution")
    }

    /// Returns the members, sorted by id (`GET /gov/service/members`).
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn members(&self) -> Result<Vec<Member>> {
        let mut members: Vec<Member> = self.gov("service/members").await?.list("/gov/service/members")?;
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(members)
    }

    /// Requests a new state digest for the caller, which the service stores until it is acknowledged.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn update_state_digest(&self) -> Result<String> {
        let answer = self.submit(MemberRequest::StateDigest).await?;
        Ok(answer.json::<StateDigest>("the state digest")?.state_digest)
    }

    /// Acknowledges a state digest. This activates an accepted member.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn acknowledge(&self, state_digest: &str) -> Result<()> {
        let payload = json!({ "stateDigest": state_digest }).to_string();
        self.submit(MemberRequest::Acknowledgement(&payload)).await.map(|_| ())
    }

    /// Requests a state digest and signs a statement about it, without reporting a rollback first.
    pub(crate) async fn acknowledge_with(&self, statement: AckStatement) -> Result<()> {
        let digests = format!("members/state-digests/{}", self.connection().identity()?.id());
        let (update, ack) = (format!("{digests}:update"), format!("{digests}:ack"));
        let answer = self.sign_and_post(&update, "state_digest", b"").await?;
        let digest = answer.json::<StateDigest>("the state digest")?.state_digest;
        let payload = json!({ statement.field(): digest }).to_string();
        self.sign_and_post(&ack, "ack", payload.as_bytes()).await.map(drop)
    }

    /// Submits a proposal.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn propose(&self, actions: &[Action]) -> Result<Proposal> {
        self.propose_text(&json!({ "actions": actions }).to_string()).await
    }

    /// Submits the text of a proposal, byte for byte.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn propose_text(&self, text: &str) -> Result<Proposal> {
        self.submit(MemberRequest::Proposal(text)).await?.json("the proposal")
    }

    /// Returns all proposals.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn proposals(&self) -> Result<Vec<Proposal>> {
        self.gov("members/proposals").await?.list("/gov/members/proposals")
    }

    /// Returns a proposal.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn proposal(&self, id: &str) -> Result<Proposal> {
        let proposal: Proposal = self.gov(&proposal_path(id)?).await?.json("the proposal")?;
        if proposal.id == id {
            return Ok(proposal);
        }
        Err(ClientError::malformed(
            "the response",
            format!("expected proposal {id}, but received {}", proposal.id),
        ))
    }

    /// Returns the actions of a proposal.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn proposal_actions(&self, id: &str) -> Result<Vec<Action>> {
        #[derive(Deserialize)]
        struct Actions {
            #[serde(default)]
            actions: Vec<Action>,
        }
        let answer = self.gov(&(proposal_path(id)? + "/actions")).await?;
        Ok(answer.json::<Actions>("the proposal's actions")?.actions)
    }

    /// Returns the ballot of a member; `None` if the member has not voted.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn ballot(&self, proposal: &str, member: &str) -> Result<Option<Ballot>> {
        let path = format!("/gov/{}/ballots/{member}?{API_VERSION}", proposal_path(proposal)?);
        let answer = self.connection().send(Method::GET, &path, Body::Empty).await?;
        match answer.success() {
            Err(ClientError::Refused { code, .. }) if code == "VoteNotFound" => Ok(None),
            answer => Ok(Some(Ballot::from_script(answer?.text("the ballot")?))),
        }
    }

    /// Submits a ballot.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn vote(&self, proposal: &str, ballot: &Ballot) -> Result<Proposal> {
        self.cast(proposal, ballot, None).await
    }

    /// Submits a ballot with a reason, which is signed with it and public. The text of the ballot is that of
    /// [`Self::vote`].
    ///
    /// # Errors
    /// As [`Self::service_info`]; [`ClientError::VoteReason`] for an empty reason, one with more than
    /// [`MAX_REASON_CHARS`] characters, or one with control characters.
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
        let request = MemberRequest::Ballot {
            proposal,
            ballot: &ballot,
            reason,
        };
        self.submit(request).await?.json("the proposal")
    }

    /// Withdraws a proposal of the caller.
    ///
    /// # Errors
    /// As [`Self::service_info`].
    pub async fn withdraw(&self, proposal: &str) -> Result<Proposal> {
        let answer = self.submit(MemberRequest::Withdrawal(proposal)).await?;
        answer.json("the proposal")
    }
}

/// Returns the path of a proposal, relative to `/gov`.
///
/// # Errors
/// [`ClientError::Id`] for an id that would change the path.
pub(crate) fn proposal_path(id: &str) -> Result<String> {
    Ok(format!("members/proposals/{}", segment("proposal", id)?))
}

// Previews of open proposals.

/// Preview of an open proposal (`GET /gov/members/proposals/{proposalId}/effect`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Effect {
    /// Id of the proposal, hex.
    pub proposal_id: String,
    /// State of the proposal if all members that can still agree did.
    pub would_be: String,
    /// Members whose agreement is missing; `None` if the service cannot determine them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<Vec<String>>,
    /// Ballots so far, by member.
    #[serde(default)]
    pub votes: BTreeMap<String, bool>,
    /// Errors of ballots that cannot be evaluated, by member.
    #[serde(default)]
    pub vote_failures: BTreeMap<String, Value>,
    /// Records that would change.
    #[serde(default)]
    pub writes: Vec<Write>,
    /// Other effects, for example `rekeyLedger`.
    #[serde(default)]
    pub effects: Vec<String>,
    /// Error that would keep the proposal from being applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Value>,
}

/// A record before and after a proposal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Write {
    /// Table.
    pub table: String,
    /// Key: text or `{"base64": …}`; `None` in a table with a single value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Value>,
    /// Current value; `None` if the record does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub before: Option<Value>,
    /// New value; `None` if the record would be removed.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub after: Option<Value>,
    /// Format of the values: `json`, `text` or `base64`.
    pub format: String,
}

/// Keeps `null` apart from a missing member.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

impl Service {
    /// Returns the preview of an open proposal. The caller must be a member.
    ///
    /// # Errors
    /// As [`Self::service_info`]; `ProposalNotOpen` if the proposal is closed.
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
    fn ballots_are_recognized_by_their_script() {
        for ballot in [
            Ballot::Accept,
            Ballot::Reject,
            Ballot::Script("export const vote = () => true".into()),
        ] {
            assert_eq!(Ballot::from_script(ballot.script().to_owned()), ballot);
        }
    }

    #[test]
    fn null_differs_from_a_missing_member() {
        let read = |value: Value| serde_json::from_value::<Write>(value).unwrap();
        let both = read(json!({"table": "t", "before": null, "format": "json"}));
        assert_eq!(
            (&both.before, &both.after, &both.key),
            (&Some(Value::Null), &None, &None)
        );
        assert_eq!(json!(both), json!({"table": "t", "before": null, "format": "json"}));
    }
}
