//! Ballots on user documents. A member signs its ballot, so that an audit can verify who approved a document.
//!
//! The signature is an additional field of the ballot. A service that cannot store signatures ignores the field and
//! records an unsigned ballot.

mod carry_choices;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::path;
use protocol::{DocumentBallot, add_some, jobs};
use serde::Deserialize;
use serde_json::{Map, Value, json, value::RawValue};

use super::{UserBallot, UserDocument, UserProposal, documents::user_proposal_path, output_keys::check_output_keys};
use crate::{Body, ClientError, Result, Service};

const PROPOSAL: &str = "the proposal";

#[derive(Deserialize)]
struct StoredProposal {
    args: ProposedDocument,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProposedDocument {
    document_id: String,
    document: ProposedContent,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProposedContent {
    contract_id: String,
    /// The data exactly as the service serialised it, which is what the digest covers.
    data: Box<RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Signers {
    #[serde(default)]
    signed_by: Vec<String>,
}

impl ProposedDocument {
    fn is_same_as(&self, document: &UserDocument) -> bool {
        let data = serde_json::from_str::<Value>(self.document.data.get());
        self.document_id == document.id
            && self.document.contract_id == document.contract_id
            && data.is_ok_and(|data| data == document.data)
    }
}

impl Service {
    /// Votes on a user document proposal as one of its approvers. A member's ballot is signed. If the voter has already
    /// read the document, use [`Self::decide_user_document`] instead.
    ///
    /// # Errors
    /// 403 `NotProposalApprover`, 409 `BallotAlreadySubmitted`.
    pub async fn decide_user_proposal(&self, id: &str, ballot: UserBallot) -> Result<UserProposal> {
        let signed = self.sign_user_ballot(id, ballot).await?;
        self.submit_user_ballot(id, ballot_body(ballot, None, signed)).await
    }

    /// Like [`Self::decide_user_proposal`], but votes only if the proposal contains exactly `document`, which is the
    /// proposed document as the voter read it.
    ///
    /// # Errors
    /// See [`Self::decide_user_proposal`]. Returns [`ClientError::Malformed`] if the proposal has different content.
    pub async fn decide_user_document(&self, document: &UserDocument, ballot: UserBallot) -> Result<UserProposal> {
        self.decide_with_reason(document, ballot, None).await
    }

    /// Like [`Self::decide_user_document`], for a caller that shows the voter a job's warnings. Only this method can
    /// approve a job on Spark, whose reads and traffic can reveal rows to the hosts (D67).
    ///
    /// # Errors
    /// See [`Self::decide_user_document`].
    pub async fn decide_job(&self, document: &UserDocument, ballot: UserBallot) -> Result<UserProposal> {
        let mut body = self.ballot_on_document(document, ballot, None).await?;
        body.insert("jobLanguages".into(), json!(jobs::LANGUAGES));
        self.submit_user_ballot(&document.proposal_id, body).await
    }

    pub(super) async fn decide_with_reason(
        &self,
        document: &UserDocument,
        ballot: UserBallot,
        reason: Option<&str>,
    ) -> Result<UserProposal> {
        let body = self.ballot_on_document(document, ballot, reason).await?;
        self.submit_user_ballot(&document.proposal_id, body).await
    }

    async fn ballot_on_document(
        &self,
        document: &UserDocument,
        ballot: UserBallot,
        reason: Option<&str>,
    ) -> Result<Map<String, Value>> {
        let id = &document.proposal_id;
        let proposed = self.proposed_document(id).await?;
        if !proposed.is_same_as(document) {
            let why = format!("its content differs from the document {:?} that was read", document.id);
            return Err(ClientError::malformed(PROPOSAL, why));
        }
        let signed = self.sign_ballot_on(id, proposed, ballot, reason).await?;
        Ok(ballot_body(ballot, reason, signed))
    }

    /// Signs a ballot on a user document proposal without submitting it. Returns the value of the ballot's `request`
    /// field, or `None` if the caller has no signing key.
    ///
    /// # Errors
    /// 404 `ProposalNotFound`, [`ClientError::Signer`].
    pub async fn sign_user_ballot(&self, id: &str, ballot: UserBallot) -> Result<Option<String>> {
        if self.connection().identity().is_err() {
            return Ok(None);
        }
        self.sign_ballot_on(id, self.proposed_document(id).await?, ballot, None).await
    }

    /// Returns the IDs of the members that signed their ballots on a user document proposal. All other ballots are
    /// unsigned.
    ///
    /// # Errors
    /// 404 `ProposalNotFound`.
    pub async fn user_proposal_signers(&self, id: &str) -> Result<Vec<String>> {
        let signers: Signers = self.read(&user_proposal_path(id, "status")?, PROPOSAL).await?;
        Ok(signers.signed_by)
    }

    async fn proposed_document(&self, id: &str) -> Result<ProposedDocument> {
        let path = format!("/app/users/proposals/{}", path::segment("proposal", id)?);
        Ok(self.read::<StoredProposal>(&path, PROPOSAL).await?.args)
    }

    async fn sign_ballot_on(
        &self,
        id: &str,
        proposed: ProposedDocument,
        ballot: UserBallot,
        reason: Option<&str>,
    ) -> Result<Option<String>> {
        let Ok(identity) = self.connection().identity() else {
            return Ok(None);
        };
        if ballot == UserBallot::Accepted {
            let ProposedContent { contract_id, data } = &proposed.document;
            check_output_keys(identity, contract_id, data.get()).await?;
        }
        self.spend_carry_choice(&proposed.document.contract_id, &proposed.document_id)?;
        let payload = DocumentBallot {
            digest: crypto::sha256_hex(proposed.document.data.get()),
            contract_id: proposed.document.contract_id,
            document_id: proposed.document_id,
            proposal_id: id.to_owned(),
            ballot: json!(ballot).as_str().unwrap_or_default().to_owned(),
            reason: reason.map(str::to_owned),
        };
        let payload = json!(payload).to_string();
        let signed = identity.sign_request(DocumentBallot::MESSAGE_TYPE, None, payload.as_bytes());
        Ok(Some(STANDARD.encode(signed.await?)))
    }

    async fn submit_user_ballot(&self, id: &str, body: Map<String, Value>) -> Result<UserProposal> {
        self.post_to_user_proposal(id, "ballots/submit", Body::Json(body.into())).await
    }
}

fn ballot_body(ballot: UserBallot, reason: Option<&str>, signed: Option<String>) -> Map<String, Value> {
    let mut body = Map::from_iter([("ballot".to_owned(), json!(ballot))]);
    add_some(&mut body, "checksOutputKey", signed.is_some().then_some(true));
    add_some(&mut body, "request", signed);
    add_some(&mut body, "reason", reason);
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposal_must_contain_the_document_that_was_read() {
        let proposed = r#"{"documentId":"d","document":{"contractId":"c","data":{"a":1.5},"version":"2.3"}}"#;
        let proposed: ProposedDocument = serde_json::from_str(proposed).unwrap();
        let read = |id: &str, contract: &str, number: f64| {
            let document = json!({"id": id, "state": "Proposed", "contractId": contract, "data": {"a": number}});
            proposed.is_same_as(&serde_json::from_value(document).unwrap())
        };
        assert!(read("d", "c", 1.5));
        assert!(!read("e", "c", 1.5) && !read("d", "b", 1.5) && !read("d", "c", 2.5));
    }
}
