//! The conditions and the signature that can accompany a secret or a sealed text.

use handler::{ApiError, Caller, Input, Result};
use kv::Tx;
use protocol::{
    consent::{ConsentAction, ConsentItem, DepositConditions, code},
    custody,
    locks::DepositLock,
    owner_access::MAX_SECRET_UTF16_UNITS,
};
use schemars::JsonSchema;
use serde::Deserialize as _;
use serde_json::Value;

use crate::{
    format_level::{require_level, require_level_3},
    records::{self, SERVICE, ServiceRecord, invalid},
    signed_consent::SignedConsent,
};

/// Maximum length of a lock's ID and ciphertext, in bytes. A UTF-16 code unit takes up to four in base64.
const MAX_LOCK_BYTES: usize = 4 * MAX_SECRET_UTF16_UNITS + 128;

/// A deposit with conditions. Nodes that do not enforce conditions reject this form.
#[derive(JsonSchema)]
pub struct ConditionalDeposit {
    /// The body that the route takes without conditions.
    pub deposit: serde_json::Map<String, Value>,
    pub conditions: Option<DepositConditions>,
    /// A base64-encoded `COSE_Sign1` message of type `consent` over `{serviceKey, contractId, item, action, readAt,
    /// nonce}`. It is ignored if the caller is a user.
    pub request: Option<String>,
    /// A base64-encoded `COSE_Sign1` message of type `countersigner` over `{contractId, publicKey}`, with the ID of the
    /// lineage's first contract. Nothing is then disclosed under the lineage without that key's checkpoint. Only for secrets.
    pub countersigner: Option<String>,
    /// The locked secret, which needs `countersigner`. The value in `deposit` is then its outline.
    pub lock: Option<DepositLock>,
}

/// The body of a request that stores a deposit, in either form. It has no `Debug`, because it contains the deposit.
pub(crate) struct DepositRequest {
    /// The route's ordinary body.
    pub(crate) body: Value,
    pub(crate) conditions: DepositConditions,
    pub(crate) countersigner: Option<Value>,
    pub(crate) lock: Option<DepositLock>,
    request: Option<Value>,
}

impl DepositRequest {
    /// Wraps a body that cannot have conditions.
    pub(crate) fn unconditional(body: Value) -> Self {
        Self { body, conditions: DepositConditions::default(), countersigner: None, lock: None, request: None }
    }

    /// Parses a request's body. `value_fields` are the fields that can hold the deposit in the ordinary body.
    ///
    /// # Errors
    /// 400 `InvalidInput` or `UpgradeIncomplete`.
    pub(crate) fn read(tx: &mut Tx, input: &Input, value_fields: &[&str]) -> Result<Self> {
        let mut body = records::read_body(input)?;
        let is_ordinary = value_fields.iter().any(|field| body.get(field).is_some());
        if is_ordinary || body.get("deposit").is_none() {
            // An older node would store such a deposit, and ignore its conditions.
            let conditions = body.get("conditions");
            let has_conditions = conditions.is_some_and(|given| given.get("custody").or(given.get("policy")).is_some());
            if has_conditions || body.get("countersigner").is_some() {
                require_level_3(tx, "conditional deposits")?;
                return Err(invalid(
                    "Nothing was stored, because a request with conditions must have the form {deposit, conditions}. \
                     Move the other fields into deposit.",
                ));
            }
            return Ok(Self::unconditional(body));
        }
        require_level_3(tx, "conditional deposits")?;
        let mut take = |name: &str| body.get_mut(name).map(Value::take).unwrap_or_default();
        let deposit = take("deposit");
        let conditions = take("conditions");
        let request = take("request");
        let countersigner = Some(take("countersigner")).filter(|given| !given.is_null());
        let lock = Option::<DepositLock>::deserialize(take("lock"));
        let lock = lock.map_err(|why| invalid(format!("lock is malformed: {why}.")))?;
        if let Some(DepositLock { value, .. }) = &lock {
            require_level(tx, protocol::LEVEL_9, "locked deposits")?;
            if countersigner.is_none() || value.id.len() + value.sealed.len() > MAX_LOCK_BYTES {
                return Err(invalid("lock is too long, or comes without countersigner."));
            }
        }
        let conditions = Option::<DepositConditions>::deserialize(conditions);
        let conditions = conditions.map_err(|why| invalid(format!("conditions is malformed: {why}.")))?;
        let is_known =
            |name: &String| ["deposit", "conditions", "request", "countersigner", "lock"].contains(&name.as_str());
        if !deposit.is_object() || !body.as_object().is_some_and(|fields| fields.keys().all(is_known)) {
            return Err(invalid(
                "deposit must be an object, and only conditions, request, countersigner and lock can accompany it.",
            ));
        }
        Ok(Self {
            body: deposit,
            conditions: conditions.unwrap_or_default(),
            countersigner,
            lock,
            request: Some(request),
        })
    }

    /// Verifies the request's signature, if it has one.
    ///
    /// # Errors
    /// See [`SignedConsent::read`].
    pub(crate) fn signature(
        &self,
        tx: &mut Tx,
        caller: &Caller,
        input: &Input,
        item: ConsentItem,
    ) -> Result<Option<SignedConsent>> {
        let action = ConsentAction::Deposit {
            conditions: self.conditions.clone(),
            allow_trusted_host: self.body.get("allowTrustedHost") == Some(&Value::Bool(true)),
        };
        SignedConsent::read(tx, caller, input, self.request.as_ref(), (item, action))
    }
}

/// Rejects a deposit unless the custody chain describes the ledger secret that would encrypt it, and ends where the
/// owner expects. Reading the chain's end also makes the deposit conflict with a concurrent rekey.
///
/// # Errors
/// 503 `RekeyPending`; 412 `CustodyChanged`.
pub(crate) fn check_custody(tx: &mut Tx, conditions: &DepositConditions) -> Result {
    if !custody::has_level(tx) {
        return Ok(());
    }
    let tip = custody::tip(tx).map_err(ApiError::internal)?;
    if !tip.is_settled() && is_open(tx)? {
        let message =
            "Nothing was stored, because the service is replacing its ledger secret. Try again in a few seconds.";
        return Err(ApiError::new(503, code::REKEY_PENDING, message).with_header("retry-after", "1"));
    }
    match conditions.custody {
        Some(expected) if expected != tip.head => {
            let message = format!(
                "Nothing was stored, because the custody chain ends at {}, but the request expects {expected}. Check \
                 who can decrypt the ledger, then try again.",
                tip.head
            );
            Err(ApiError::new(412, code::CUSTODY_CHANGED, message))
        }
        _ => Ok(()),
    }
}

fn is_open(tx: &mut Tx) -> Result<bool> {
    let service = SERVICE.single(tx)?;
    Ok(service.is_some_and(|service| ServiceRecord::new(&service).status == Some("Open")))
}

#[cfg(test)]
mod tests;
