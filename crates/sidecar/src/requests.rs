//! The requests that a clean room sends to the service.

mod budgets;
mod grants;
mod id_tokens;
mod results;
mod runs;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::prelude::*;
use connection::{API_VERSION, Answer, Body, ClientError, RefusalCause};
use futures_util::future::BoxFuture;
use http::Method;
use protocol::{
    JsonFields, Reason,
    api::{Member, Switch},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use strict_input::visible::{one_line, visible};

use crate::{
    CleanRoom, Committed, Result, Secret, SidecarError,
    credentials::BodyFields,
    path::{query, segment},
    pending_retries::{DEDUPLICATION_WINDOW, PendingRequest},
};
pub use budgets::{Charged, QueryRun, QueryText};
pub use id_tokens::{TokenAlgorithm, TokenOptions};
pub use results::{Announced, NewResult};
pub(crate) use runs::LeaseHolder;

/// Maximum number of nonces to fetch for one request: one if the policy requires fresh evidence, and another if a
/// response is lost after the service has consumed the first.
const MAX_NONCES: usize = 2;

/// Maximum length of a workload-supplied request ID, in bytes.
const MAX_ID_BYTES: usize = 200;

/// The parties' consent status for an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// Whether the operation is allowed.
    pub status: Switch,
    /// The reason why the operation is not allowed, if it is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
}

/// The claims to request in an ID token.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenRequest {
    /// The token's subject (`sub`).
    #[serde(rename = "sub")]
    pub subject: String,
    /// The tenant whose issuer URL is used as `iss`.
    pub tenant_id: String,
    /// The token's audience (`aud`).
    #[serde(rename = "aud")]
    pub audience: String,
    /// An issuer URL (`iss`) that overrides the tenant's issuer URL.
    #[serde(default, rename = "iss")]
    pub issuer: Option<String>,
}

impl CleanRoom {
    /// Requests the secret with the given ID.
    ///
    /// # Errors
    /// Fails if the service is unreachable or rejects the request. For this and every other method, a rejection
    /// identifies the requirement that was not met.
    pub async fn secret(&self, id: &str) -> Result<Committed<Secret>> {
        self.fetch_wrapped(&format!("secrets/{}", segment("secret ID", id)?)).await
    }

    /// Stores a secret for the contract's clean rooms, and returns the secret's ID.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn store_secret(&self, name: &str, value: &str) -> Result<Committed<String>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct StoreSecretResponse {
            secret_id: String,
        }
        let path = format!("secrets/{}", segment("secret name", name)?);
        let answer = self.send_signed(Method::PUT, &path, &serde_json::json!({ "value": value })).await?;
        Ok(parse::<StoreSecretResponse>(&answer)?.map(|stored| stored.secret_id))
    }

    /// Adds claims to or removes claims from a delegate's policy.
    ///
    /// `change` has the form `{type: "add" | "remove", policyType, claims}`. If `kind` is `secrets`, `id` is the
    /// secret's ID.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn delegate(&self, kind: &str, id: &str, change: &Value) -> Result<Committed<()>> {
        let kind = segment("delegate type", kind)?;
        let id = segment("delegate ID", id)?;
        let path = format!("cleanroompolicy/delegates/{kind}/{id}");
        Ok(without_value(&self.send_signed(Method::PUT, &path, change).await?))
    }

    /// Checks the parties' consent for a contract option: `execution`, `logging` or `telemetry`.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn consent(&self, option: &str) -> Result<Committed<Consent>> {
        self.fetch(&format!("runtimeoptions/{}/status", segment("option", option)?)).await
    }

    /// Returns whether the contract has a clean room policy, regardless of whether this clean room satisfies it.
    ///
    /// If the service does not respond, a policy is assumed to exist. The request records nothing in the ledger.
    pub async fn has_policy(&self) -> bool {
        // Check consent for an option that does not exist, so that the request always fails. The service looks up the
        // contract's clean room policy first, so the error reveals whether the contract has one.
        match self.consent("none").await {
            Err(SidecarError::Service(refusal)) => refusal.cause() != Some(RefusalCause::PolicyMissing),
            _ => true,
        }
    }

    /// Checks the consent for an option of a user document, as [`Self::consent`] does for the contract.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn document_consent(&self, document: &str, option: &str) -> Result<Committed<Consent>> {
        let document = segment("document ID", document)?;
        let option = segment("option", option)?;
        self.fetch(&format!("userdocuments/{document}/runtimeoptions/{option}/status")).await
    }

    /// Records an audit event. Events can later be filtered by `id` and `scope`.
    ///
    /// If the response is lost, repeating the same event within ten minutes records it only once.
    ///
    /// # Errors
    /// See [`Self::secret`]. After [`ClientError::OutcomeUnknown`], the event may have been recorded.
    pub async fn event(&self, data: &Value, id: Option<&str>, scope: Option<&str>) -> Result<Committed<()>> {
        self.record_event(data, (id, scope), None).await
    }

    /// Like [`Self::event`], but with an idempotency key, `request`, which can be any string.
    ///
    /// For ten minutes, repeating the same event with the same key records nothing, whether or not the first response
    /// arrived.
    ///
    /// # Errors
    /// See [`Self::event`].
    pub async fn event_once(
        &self,
        data: &Value,
        id: Option<&str>,
        scope: Option<&str>,
        request: &str,
    ) -> Result<Committed<()>> {
        self.record_event(data, (id, scope), Some(request)).await
    }

    async fn record_event(
        &self,
        data: &Value,
        (id, scope): (Option<&str>, Option<&str>),
        request: Option<&str>,
    ) -> Result<Committed<()>> {
        let given: Vec<(&str, &str)> =
            [("id", id), ("scope", scope)].into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        let path = self.path(&format!("events{}", query(&given)?))?;
        let item = format!("{path} {}", crypto::sha256_hex(data.to_string()));
        let body = self.credentials.signed_body(data, unix_time().as_millis()).await?;
        recorded_event(&self.send_once(&item, path, body, request).await?)
    }

    /// Requests an ID token that is valid for five minutes and signed with the algorithm that the members have
    /// accepted.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn token(&self, wanted: &TokenRequest) -> Result<Committed<Secret>> {
        self.token_with(wanted, &TokenOptions::default()).await
    }

    /// Requests a certificate, which is returned in the response's `cert` field.
    ///
    /// `wanted` has the form `{publicKey, subjectName, subjectAlternateNames, validityPeriodDays}`, with the key in
    /// PEM.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn certificate(&self, wanted: &Value) -> Result<Committed<Value>> {
        let path = self.path("ca/generateEndorsedCert")?;
        let body = self.credentials.signed_body(wanted, unix_time().as_millis()).await?;
        let answer = self.send_counted(&format!("{path} {wanted}"), path, body, DEDUPLICATION_WINDOW).await?;
        self.unwrap(&answer)?.try_map(json)
    }

    /// Fetches the status of the contract's certificate authority, as `{enabled, proposalIds, caCert?, publicKey?}`.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn certificate_authority(&self) -> Result<Committed<Value>> {
        self.fetch("ca/info").await
    }

    /// Signs a payload with the service's signing key (RSASSA-PSS with SHA-256), and returns the signature in base64.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn sign(&self, payload: &[u8]) -> Result<Committed<Secret>> {
        let mut body = self.credentials.body_with_key().await?;
        body.insert("payload".into(), BASE64_STANDARD.encode(payload).into());
        let path = self.path("signing/sign")?;
        let item = format!("{path} {}", crypto::sha256_hex(payload));
        let answer = self.send_counted(&item, path, body, DEDUPLICATION_WINDOW).await?;
        self.unwrap(&answer)
    }

    /// Fetches an accepted member document.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn member_document(&self, id: &str) -> Result<Committed<Value>> {
        self.fetch_wrapped(&format!("memberdocuments/accepted/{}", segment("document ID", id)?)).await?.try_map(json)
    }

    /// Fetches an accepted user document.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn user_document(&self, id: &str) -> Result<Committed<Value>> {
        self.fetch_wrapped(&format!("userdocuments/accepted/{}", segment("document ID", id)?)).await?.try_map(json)
    }

    /// Fetches the contract's sealed text, as `{contractId, terms, data}`.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn contract_text(&self) -> Result<Committed<Value>> {
        let told = self.fetch_wrapped("text").await?.try_map(json)?;
        told.try_map(|sealed| {
            let document = sealed.text("document").unwrap_or_default();
            serde_json::from_str(document)
                .map_err(|_| SidecarError::invalid_response("the contract text is not valid JSON"))
        })
    }

    /// Fetches the member list, in the format of `GET /gov/service/members`. Under members-only governance, the clean
    /// room must meet its contract's policy.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn members(&self) -> Result<Committed<Value>> {
        let path = format!("/gov/service/members?{API_VERSION}");
        let public = self.link.send((Method::GET, &path), Body::Empty, None);
        match public.await {
            Err(closed) if closed.has_code("SignInNeeded") => {
                // The future is boxed because callers nest it deeply, and the compiler limits the depth of types.
                let attested: BoxFuture<'_, _> = Box::pin(self.fetch("members"));
                attested.await
            }
            answer => parse(&answer?),
        }
    }

    /// Checks whether the holder of `token` is a registered user of the service.
    ///
    /// # Errors
    /// See [`Self::secret`].
    pub async fn user_status(&self, token: &Secret) -> Result<Committed<Value>> {
        let request = (Method::POST, "/app/users/identities/self/status");
        parse(&self.link.send(request, Body::Empty, Some(token)).await?)
    }

    /// Sends a request with evidence and decrypts the response.
    async fn fetch_wrapped(&self, rest: &str) -> Result<Committed<Secret>> {
        let path = self.path(rest)?;
        let answer = self
            .send_counted(&path.clone(), path, self.credentials.body_with_key().await?, DEDUPLICATION_WINDOW)
            .await?;
        self.unwrap(&answer)
    }

    /// Sends a request for an item that may count towards the contract's release limits.
    ///
    /// The request carries an ID so that it is counted only once. If the response is lost, the ID is reused, both for
    /// retries here and when the workload requests the same item again within `max_age`.
    async fn send_counted(&self, item: &str, path: String, body: BodyFields, max_age: Duration) -> Result<Answer> {
        let pending = self.unanswered.next(item, path, max_age)?;
        self.send_pending(pending, body).await
    }

    /// Like [`Self::send_counted`], but uses the workload's own request ID if it supplied one.
    async fn send_once(&self, item: &str, path: String, body: BodyFields, id: Option<&str>) -> Result<Answer> {
        let Some(id) = id else {
            return self.send_counted(item, path, body, DEDUPLICATION_WINDOW).await;
        };
        if id.is_empty() || id.len() > MAX_ID_BYTES {
            let message = format!("requestId must be 1 to {MAX_ID_BYTES} bytes long.");
            return Err(SidecarError::input("InvalidInput", message));
        }
        // Hash the workload's ID, because the service accepts only hex digits.
        let id = crypto::sha256_hex(id);
        let item = format!("{item} {id}");
        let pending = self.unanswered.next_with_id(&item, path, DEDUPLICATION_WINDOW, id);
        self.send_pending(pending, body).await
    }

    async fn send_pending(&self, pending: PendingRequest<'_>, mut body: BodyFields) -> Result<Answer> {
        body.insert("requestId".into(), pending.request.id.as_str().into());
        let outcome = self.send(Method::POST, &pending.request.path, body).await;
        pending.settle(outcome)
    }

    /// Sends a request with evidence and parses its unencrypted response.
    async fn fetch<T: DeserializeOwned>(&self, rest: &str) -> Result<Committed<T>> {
        let path = self.path(rest)?;
        // The key shows the service which anchor the evidence declares, if any (D152).
        let body = self.credentials.body_with_key().await?;
        parse(&self.send(Method::POST, &path, body).await?)
    }

    /// Sends signed data with evidence.
    async fn send_signed(&self, method: Method, rest: &str, data: &Value) -> Result<Answer> {
        let path = self.path(rest)?;
        let body = self.credentials.signed_body(data, unix_time().as_millis()).await?;
        self.send(method, &path, body).await
    }

    /// Sends a request, retrying once if the service rejects the evidence and newer evidence is available. The policy
    /// may require a firmware update that the machine has already received.
    async fn send(&self, method: Method, path: &str, mut body: BodyFields) -> Result<Answer> {
        self.send_with(method, path, &mut body).await
    }

    /// Like [`Self::send`], but updates `body` with the evidence that the service finally accepted.
    async fn send_with(&self, method: Method, path: &str, body: &mut BodyFields) -> Result<Answer> {
        match self.send_with_nonce(method.clone(), path, body).await {
            Err(why) if why.rejects_evidence() => match self.credentials.replacement_proof().await {
                Some(members) => {
                    body.extend(members);
                    self.send_with_nonce(method, path, body).await
                }
                None => Err(why),
            },
            settled => settled,
        }
    }

    /// Sends a request, retrying with nonce-bound evidence if the policy requires fresh evidence. The rejected attempt
    /// has no effect.
    async fn send_with_nonce(&self, method: Method, path: &str, body: &mut BodyFields) -> Result<Answer> {
        let token = self.credentials.token().await?;
        let send = async |body: &BodyFields| {
            self.link.send((method.clone(), path), Body::Json(body.clone().into()), token.as_ref()).await
        };
        let mut lost = None;
        let attempts = async {
            for _ in 0..MAX_NONCES {
                match send(body).await {
                    Err(why) if why.needs_nonce() => {}
                    // A temporary refusal may have used up the nonce.
                    Err(SidecarError::Service(why @ ClientError::Refused { status: 503, .. }))
                        if body.contains_key("nonce") =>
                    {
                        if why.is_outcome_unknown() {
                            lost = Some(why);
                        }
                    }
                    settled => return settled,
                }
                body.extend(self.credentials.fresh_proof(&self.nonce().await?).await?);
            }
            send(body).await
        };
        let outcome = attempts.await;
        // A later failure says nothing about an attempt that may have taken effect.
        outcome.map_err(|why| lost.map_or(why, SidecarError::Service))
    }

    /// Requests a single-use nonce, which is valid for a few minutes.
    async fn nonce(&self) -> Result<[u8; 32]> {
        #[derive(Deserialize)]
        struct NonceResponse {
            nonce: String,
        }
        let answer = self.link.send((Method::GET, "/app/nonce"), Body::Empty, None).await?;
        let nonce = BASE64_STANDARD
            .decode(parse::<NonceResponse>(&answer)?.value.nonce)
            .map_err(SidecarError::invalid_response)?;
        nonce.try_into().map_err(|_| SidecarError::invalid_response("the nonce is not 32 bytes long"))
    }

    fn unwrap(&self, answer: &Answer) -> Result<Committed<Secret>> {
        parse::<Value>(answer)?.try_map(|wrapped| self.credentials.unwrap(&wrapped))
    }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn without_value(answer: &Answer) -> Committed<()> {
    Committed { value: (), transaction: answer.tx_id }
}

/// Returns the transaction that recorded an event. For a repeated request, this is the transaction of the original
/// request.
fn recorded_event(answer: &Answer) -> Result<Committed<()>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct RecordEventResponse {
        transaction_id: Option<String>,
    }
    let recorded: RecordEventResponse = answer.json("the response")?;
    let earlier = recorded.transaction_id.and_then(|id| id.parse().ok());
    Ok(Committed { value: (), transaction: earlier.or(answer.tx_id) })
}

fn parse<T: DeserializeOwned>(answer: &Answer) -> Result<Committed<T>> {
    Ok(Committed { value: answer.json("the response")?, transaction: answer.tx_id })
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that try_map wants")]
fn json(secret: Secret) -> Result<Value> {
    // Discard the parser's error, which could quote the secret.
    serde_json::from_slice(secret.as_bytes())
        .map_err(|_| SidecarError::invalid_response("the decrypted value is not valid JSON"))
}

impl<T> Committed<T> {
    pub(crate) fn map<U>(self, change: impl FnOnce(T) -> U) -> Committed<U> {
        Committed { value: change(self.value), transaction: self.transaction }
    }

    fn try_map<U>(self, change: impl FnOnce(T) -> Result<U>) -> Result<Committed<U>> {
        Ok(Committed { value: change(self.value)?, transaction: self.transaction })
    }
}

// Looking up secrets by owner and name. A secret's ID is the owner's 64-digit member ID, an underscore and the name.

impl CleanRoom {
    /// Requests the secret that a member stored under `name`. `owner` is the member's name or ID.
    ///
    /// # Errors
    /// See [`Self::secret`]. Also returns a [`SidecarError`] with code `MemberNotFound` unless exactly one member
    /// matches `owner`.
    pub async fn secret_of(&self, owner: &str, name: &str) -> Result<Committed<Secret>> {
        self.secret(&self.secret_id(owner, name).await?).await
    }

    /// Returns the ID of the secret that the member `owner` stored under `name`.
    pub(crate) async fn secret_id(&self, owner: &str, name: &str) -> Result<String> {
        match self.members().await {
            // A delegate can receive a secret without being allowed to list the members.
            Err(why) if why.rejects_evidence() && crypto::is_sha256(owner) => Ok(format!("{owner}_{name}")),
            members => Ok(format!("{}_{name}", resolve_member_id(owner, &members?.value)?)),
        }
    }

    /// Returns the name of a secret's owner for error messages, or its ID if the name is unknown.
    pub(crate) async fn owner_name(&self, secret: &str) -> String {
        let id = secret.split_once('_').map_or(secret, |(owner, _)| owner);
        let members = self.members().await.and_then(|members| parse_members(&members.value));
        let member = members.iter().flatten().find(|member| member.id == id);
        visible(&one_line(member.and_then(Member::name).unwrap_or(id))).into_owned()
    }
}

fn parse_members(members: &Value) -> Result<Vec<Member>> {
    let members = members.get("value").cloned().unwrap_or_default();
    serde_json::from_value(members).map_err(|_| SidecarError::invalid_response("the list of members is invalid"))
}

fn resolve_member_id(owner: &str, members: &Value) -> Result<String> {
    let members = parse_members(members)?;
    if members.iter().any(|member| member.id == owner) {
        return Ok(owner.to_owned());
    }
    let mut named = members.into_iter().filter(|member| member.name() == Some(owner));
    match (named.next(), named.next()) {
        (Some(only), None) => Ok(only.id),
        (found, _) => {
            let message = if found.is_some() {
                format!("More than one member is named {owner:?}. Use the secret ID instead.")
            } else {
                format!(
                    "No member is named {owner:?}. If the owner has left, the service withholds its data. Otherwise, \
                     use the secret ID instead."
                )
            };
            Err(SidecarError::input("MemberNotFound", message))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn owner_resolves_by_member_id_or_unique_name() {
        let member = |id: &str, name: &str| {
            json!({
                "memberId": id, "certificate": "", "recoveryRole": "NonParticipant", "status": "Active",
                "memberData": { "identifier": name },
            })
        };
        // A member must not be able to impersonate another secret owner through its choice of name.
        let members = [member("a1", "ada"), member("b2", "birch"), member("b3", "birch"), member("c4", "a1")];
        let members = json!({ "value": members });
        assert_eq!(resolve_member_id("ada", &members).unwrap(), "a1");
        assert_eq!(resolve_member_id("a1", &members).unwrap(), "a1");
        for (unclear, count) in [("birch", "More than one"), ("cedar", "No member"), ("cedar", "has left")] {
            let said = resolve_member_id(unclear, &members).unwrap_err().to_string();
            assert!(said.contains(count), "{said}");
        }
        assert!(resolve_member_id("ada", &json!({})).is_err());
    }
}
