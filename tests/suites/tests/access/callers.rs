//! The kinds of caller to test, in the same order as the columns of the access table.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use reqwest::Method;
use serde_json::{Value, json};
use suites::{Api, ApiResponse, CleanRoom, Member, Result, World};

use crate::access::table::CALLERS;

/// The name of the caller that presents no credentials.
pub const ANONYMOUS: &str = "no one";

/// One kind of caller, with its credentials.
pub struct Caller<'a> {
    /// The caller's description, for use in failure messages.
    pub name: &'static str,
    /// The contract ID to substitute for `c` in the access table.
    pub contract: &'static str,
    /// The identity that the caller uses for its client certificate and for signing.
    pub certificate: Option<&'a Member>,
    api: Api,
    evidence: Option<CleanRoom>,
}

/// Returns one caller for each column of the access table.
pub fn callers(world: &World) -> Result<[Caller<'_>; CALLERS]> {
    let certified = |name, certificate| -> Result<Caller<'_>> {
        let api = world.node.api(certificate)?;
        Ok(Caller { name, contract: "c", certificate, api, evidence: None })
    };
    let with_token = |name, claims: Value| -> Result<Caller<'_>> {
        let caller = certified(name, None)?;
        Ok(Caller { api: caller.api.with_token(&world.token(&claims)?), ..caller })
    };
    let with_evidence = |name, contract, room| -> Result<Caller<'_>> {
        Ok(Caller { contract, evidence: Some(room), ..certified(name, None)? })
    };
    Ok([
        certified(ANONYMOUS, None)?,
        certified("a stranger", Some(&world.stranger))?,
        certified("an invited member", Some(&world.invited))?,
        certified("an active member", Some(world.consortium.first()))?,
        certified("a removed member", Some(&world.removed))?,
        certified("a user with a certificate", Some(&world.user))?,
        with_token("a user with a token", json!({}))?,
        with_token("a user of another tenant", json!({"tid": "t2"}))?,
        with_token("a token of nobody registered", json!({"oid": "u9", "sub": "invitee"}))?,
        with_evidence("a clean room", "c", CleanRoom::genuine()?)?,
        with_evidence("a clean room with changed evidence", "c", world.room.tampered()?)?,
        with_evidence("a clean room of another contract", "d", CleanRoom::genuine()?)?,
        with_evidence("evidence with another key", "c", world.room.replayed()?)?,
    ])
}

impl Caller<'_> {
    /// Sends a request to an application route as this caller. For POST and PUT, every caller sends the same signed
    /// body, and clean rooms also attach their evidence.
    pub async fn send_app_request(
        &self,
        world: &World,
        method: Method,
        path: &str,
        said: &Value,
    ) -> Result<ApiResponse> {
        if method != Method::POST && method != Method::PUT {
            return self.api.send(method, path, "application/json", Vec::new()).await;
        }
        let mut body = self.evidence.as_ref().unwrap_or(&world.room).full_request(said)?;
        let members = body.as_object_mut().ok_or("an object")?;
        if self.evidence.is_none() {
            members.remove("attestation");
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        members.insert("timestamp".into(), now.to_string().into());
        members.extend(said.as_object().ok_or("what is said is an object")?.clone());
        self.api.send(method, path, "application/json", body.to_string().into()).await
    }

    /// Sends a governance request, signed if the caller has a key.
    pub async fn send_governance_request(
        &self,
        kind: &str,
        proposal: Option<&str>,
        path: &str,
        said: &Value,
    ) -> Result<ApiResponse> {
        let said = said.to_string().into_bytes();
        match self.certificate {
            Some(signer) => self.api.post_signed(path, signer.sign(kind, proposal, &said)?).await,
            None => self.api.send(Method::POST, path, "application/json", said).await,
        }
    }
    /// Sends a proposal in the request format that also carries personal data. The proposal is included only if the
    /// caller has a key to sign it.
    pub async fn propose_privately(&self, path: &str, said: &Value) -> Result<ApiResponse> {
        let mut body = json!({"personalData": []});
        if let Some(signer) = self.certificate {
            let message = signer.sign("proposal", None, said.to_string().as_bytes())?;
            body["proposal"] = STANDARD.encode(message).into();
        }
        self.api.post_json(path, &body).await
    }
}
