//! The only path by which a secret, a grant or a sealed text is sent. It passes the deposit gate first, and attaches
//! what the gate checked as the deposit's conditions.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::Zeroizing;
use http::Method;
use kv::TxId;
use protocol::{
    SecretId, add_some, codes,
    consent::{ConsentAction, ConsentItem, DepositConditions, code},
    imported_tables::split_exclusions,
    locks::{DepositLock, outline},
    owner_access::excess_length,
};
use serde_json::{Map, Value, json};

use crate::{
    Answer, Body, ClientError, Result, Service,
    custody::{Clearance, Exposure},
};

/// Maximum number of times that a deposit passes the gate while the custody chain is changing.
const MAX_ATTEMPTS: u32 = 6;

/// The pause before another attempt while the service replaces its ledger secret.
const REKEY_PAUSE: Duration = Duration::from_secs(1);

/// A deposit that has not been sent. It has no `Debug`, because it contains the secret.
pub(super) struct DepositRequest<'a> {
    pub(super) contract: &'a str,
    pub(super) item: ConsentItem,
    pub(super) path: String,
    /// The route's ordinary body.
    pub(super) body: Map<String, Value>,
    /// The transaction that the caller last read.
    pub(super) read_at: TxId,
}

impl DepositRequest<'_> {
    fn allows_trusted_host(&self) -> bool {
        self.body.get("allowTrustedHost") == Some(&Value::Bool(true))
    }
}

/// Replaces the value in a secret's `body` with its outline, and returns the locked value. The node cannot check a locked
/// value, so this refuses what the node would refuse.
fn lock_value(body: &mut Map<String, Value>, lock: impl FnOnce(&str) -> Result<DepositLock>) -> Result<DepositLock> {
    let refusal = |code: &str, message: String| ClientError::Refused { status: 400, code: code.into(), message };
    let field = if body.contains_key("valueIfAbsent") { "valueIfAbsent" } else { "value" };
    let text = match body.shift_remove(field) {
        Some(Value::String(text)) if !text.is_empty() => Zeroizing::new(text),
        _ => return Err(refusal(codes::VALUE_MISSING, "Value must be supplied as a string.".into())),
    };
    if let Some(message) = excess_length(&text) {
        return Err(refusal(codes::VALUE_TOO_LARGE, message));
    }
    if body.get("encoding") == Some(&json!("base64")) && STANDARD.decode(&*text).map(Zeroizing::new).is_err() {
        let message = "The encoding is set to base64, but the value is not valid base64.";
        return Err(refusal(codes::INVALID_INPUT, message.into()));
    }
    // The node keeps the exclusions apart from the grant.
    let (value, exclusions) = text.split_at(split_exclusions(&text).map_or(text.len(), |(grant, _)| grant.len()));
    let locked = lock(value)?;
    body.shift_remove("value");
    body.insert(field.into(), (outline(&locked.value.id, value) + exclusions).into());
    Ok(locked)
}

impl Service {
    /// Sends a deposit, and returns the response whatever its status.
    pub(super) async fn send_deposit(&self, mut deposit: DepositRequest<'_>) -> Result<Answer> {
        let (conditions, clearance) = self.deposit_conditions(&deposit).await?;
        let mut nomination = None;
        let mut attachments = Map::new();
        if let ConsentItem::Secret { name } = &deposit.item {
            nomination = Box::pin(self.prepare_nomination(deposit.contract, clearance.locking)).await?;
            if let Some(nomination) = &nomination {
                attachments.insert("countersigner".into(), nomination.request.as_str().into());
                if clearance.has_locks {
                    let id = SecretId::new(self.connection().identity()?.id(), name).to_string();
                    let custody = conditions.custody.unwrap_or_default();
                    let lock = lock_value(&mut deposit.body, |value| nomination.lock((&id, name), value, custody));
                    attachments.insert("lock".into(), json!(lock.inspect_err(|_| drop(nomination.withdraw()))?));
                }
            }
            if !attachments.contains_key("lock") {
                self.note_exposure(deposit.contract, Exposure::Countersigning)?;
            }
        }
        let answer = self.retry_deposit(&deposit, conditions, &attachments).await?;
        match nomination {
            Some(nomination) if (400..500).contains(&answer.status) => nomination.withdraw()?,
            // The first checkpoint settles which copy the profile follows. Otherwise, its next round signs it.
            Some(_) => drop(Box::pin(self.countersign(None)).await),
            None => {}
        }
        Ok(answer)
    }

    async fn retry_deposit(
        &self,
        deposit: &DepositRequest<'_>,
        mut conditions: DepositConditions,
        attachments: &Map<String, Value>,
    ) -> Result<Answer> {
        for _ in 1..MAX_ATTEMPTS {
            let answer = self.attempt_deposit(deposit, &conditions, attachments).await?;
            if !matches!(answer.status, 412 | 503) {
                return Ok(answer);
            }
            match answer.refusal().code() {
                Some(code::CUSTODY_CHANGED) => {}
                Some(code::REKEY_PENDING) => tokio::time::sleep(REKEY_PAUSE).await,
                _ => return Ok(answer),
            }
            // Keep the first policy, so that an acceptance of that policy cannot pass for a later one.
            let (next, _) = self.deposit_conditions(deposit).await?;
            conditions = DepositConditions {
                custody: next.custody.or(conditions.custody),
                policy: conditions.policy.or(next.policy),
            };
        }
        self.attempt_deposit(deposit, &conditions, attachments).await
    }

    /// Runs the gate, and returns the conditions that follow from its clearance.
    async fn deposit_conditions(&self, deposit: &DepositRequest<'_>) -> Result<(DepositConditions, Clearance)> {
        let is_tied = deposit.item != ConsentItem::SealedText;
        let clearance = match is_tied {
            true => self.check_secret_deposit(deposit.contract).await?,
            false => self.check_deposit(deposit.contract).await?,
        };
        let policy = clearance.release_policy().filter(|_| is_tied);
        if clearance.head().is_none() || (is_tied && policy.is_none()) {
            return Err(ClientError::Refused {
                status: 400,
                code: "UpgradeIncomplete".into(),
                message: "Nothing was sent, because a node runs a cgs version that would ignore the conditions of a \
                     deposit. Upgrade all nodes, then try again."
                    .into(),
            });
        }
        if is_tied {
            let loose = deposit.allows_trusted_host().then_some(Exposure::Policy);
            for condition in clearance.broken.iter().copied().chain(loose) {
                self.note_exposure(deposit.contract, condition)?;
            }
        }
        let conditions = DepositConditions {
            custody: clearance.head(),
            policy: policy.map(protocol::consent::ReleasePolicy::digest),
        };
        Ok((conditions, clearance))
    }

    async fn attempt_deposit(
        &self,
        deposit: &DepositRequest<'_>,
        conditions: &DepositConditions,
        attachments: &Map<String, Value>,
    ) -> Result<Answer> {
        let action = ConsentAction::Deposit {
            conditions: conditions.clone(),
            allow_trusted_host: deposit.allows_trusted_host(),
        };
        let signed = self.sign_consent(deposit.contract, (deposit.item.clone(), action), deposit.read_at).await?;
        let mut body =
            Map::from_iter([("deposit".into(), deposit.body.clone().into()), ("conditions".into(), json!(conditions))]);
        add_some(&mut body, "request", signed);
        body.extend(attachments.clone());
        let connection = self.connection();
        let body = Body::Json(body.into());
        // Writing a draft twice fails on the draft's version.
        if deposit.item == ConsentItem::SealedText {
            connection.send(Method::PUT, &deposit.path, body).await
        } else {
            connection.send_repeatable(Method::PUT, &deposit.path, body).await
        }
    }
}
